//! Operator calls and offer operations, seen by a framework that the test drives.

mod agents;
mod allocation;
mod health;
mod lending;
mod offers;
mod volumes;

use std::sync::{Arc, Mutex, MutexGuard};

use libprocess::{
    http::Request,
    testing::{Sim, Verdict, seeds, simulate},
};
use mesos_driver::prelude::*;
use mesos_kit::{Cluster, filters};
use mesos_protocol::{framework::FrameworkCapability as Capability, resources::Name, task::TaskDraft};
use serde_json::{Value, json};

#[derive(Default)]
struct Log {
    driver: Option<Driver>,
    id: Option<FrameworkId>,
    /// Outstanding.
    offers: Vec<Offer>,
    inverse_offers: Vec<InverseOffer>,
    rescinded: usize,
    updates: Vec<TaskStatus>,
    operations: Vec<OperationStatus>,
}

/// Records its events, and holds its offers until the test uses them.
#[derive(Clone, Default)]
struct Framework(Arc<Mutex<Log>>);

impl Actor for Framework {
    type Args = (FrameworkInfo, Framework);
    type Message = Event;

    async fn start((info, this): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let driver = Driver::subscribe(info, ctx).await?;
        this.log().driver = Some(driver);
        Ok(this)
    }

    async fn handle(&mut self, event: Event, _: &mut Context<Self>) -> Result<(), Exit> {
        let mut log = self.log();
        match event {
            Event::Subscribed { framework_id, .. } => log.id = Some(framework_id),
            Event::Disconnected => (log.offers, log.inverse_offers) = Default::default(),
            Event::Offers(offers) => {
                // A faulty network delivers some twice.
                log.offers.retain(|known| !offers.contains(known));
                log.offers.extend(offers);
            }
            Event::Rescinded(id) => {
                log.offers.retain(|offer| offer.id != id);
                log.rescinded += 1;
            }
            Event::InverseOffers(offers) => log.inverse_offers.extend(offers),
            Event::InverseRescinded(id) => log.inverse_offers.retain(|offer| offer.id != id),
            Event::Update(update) => log.updates.push(TaskStatus::clone(&update)),
            Event::Operation(status) => log.operations.push(*status),
            _ => {}
        }
        Ok(())
    }
}

fn role(name: &str) -> Role {
    Role::new(name).unwrap()
}

/// A framework that is named after its role.
fn info(name: &str) -> FrameworkInfo {
    let info = FrameworkInfo::named(name).roles([role(name)]).capability(Capability::PartitionAware);
    FrameworkInfo { checkpoint: true, ..info.capability(Capability::SharedResources) }
}

fn res(text: &str) -> Resources {
    text.parse().unwrap()
}

fn id(text: &str) -> TaskId {
    TaskId::new(text).unwrap()
}

const FOREVER: &str = "sleep 100000";

fn task(name: &str, script: &str, resources: Resources) -> TaskDraft {
    TaskInfo::command(script).id(id(name)).resources(resources)
}

fn launch(offer: &Offer, tasks: impl IntoIterator<Item = TaskDraft>) -> Operation {
    Operation::launch(tasks.into_iter().map(|task| task.on(offer.agent_id.clone(), id("unnamed"))))
}

impl Framework {
    async fn join(cluster: &mut Cluster, info: FrameworkInfo) -> Framework {
        let this = Framework::default();
        cluster.run::<Framework>((info, this.clone())).await;
        this.wait(cluster, "a subscription", |log| log.id.clone()).await;
        this
    }

    fn log(&self) -> MutexGuard<'_, Log> {
        self.0.lock().unwrap()
    }

    fn driver(&self) -> Driver {
        self.log().driver.clone().unwrap()
    }

    async fn wait<T>(&self, cluster: &Cluster, what: &str, mut pick: impl FnMut(&mut Log) -> Option<T>) -> T {
        for _ in 0..3000 {
            if let Some(found) = pick(&mut self.log()) {
                return found;
            }
            cluster.sim().clock().advance(millis(100)).await;
        }
        let log = self.log();
        panic!("timed out waiting for {what}: {:?} {:?} {:?}", log.offers, log.updates.last(), log.operations);
    }

    fn offered(&self) -> Resources {
        self.log().offers.iter().flat_map(|offer| offer.resources.iter().cloned().map(Resource::unallocated)).collect()
    }

    /// Declines offers until one has the resources.
    async fn offer(&self, cluster: &Cluster, wanted: &Resources) -> Offer {
        let driver = self.driver();
        let pick = |log: &mut Log| {
            let found = log.offers.iter().position(|offer| offer.resources.map(Resource::unallocated).contains(wanted));
            let found = found.map(|index| log.offers.remove(index));
            log.offers.drain(..).for_each(|offer| driver.decline(offer, Filters::none()));
            found
        };
        self.wait(cluster, &format!("an offer of {wanted}"), pick).await
    }

    async fn status(&self, cluster: &Cluster, name: &str, state: TaskState) -> TaskStatus {
        let pick = |log: &mut Log| {
            log.updates.iter().rfind(|one| one.task_id == id(name)).filter(|last| last.state == state).cloned()
        };
        self.wait(cluster, &format!("{name} to be {state}"), pick).await
    }

    /// Returns the agent of the running task.
    async fn run(&self, cluster: &Cluster, task: TaskDraft) -> AgentId {
        let wanted = task.clone().on(AgentId::new("any").unwrap(), id("unnamed"));
        let offer = self.offer(cluster, &wanted.resources).await;
        self.driver().launch_filtered(offer, [task], Filters::none());
        self.status(cluster, wanted.task_id.as_str(), TaskState::Running).await.agent_id.unwrap()
    }

    fn ended(&self) -> Vec<String> {
        self.log().updates.iter().filter(|one| one.state.is_terminal()).map(|one| one.task_id.to_string()).collect()
    }
}

async fn http(cluster: &Cluster, method: &str, path: &str, body: impl ToString) -> (u16, String) {
    let mut request = Request { method: method.into(), body: body.to_string().into(), ..Request::get(path) };
    request.headers.insert("content-type".into(), "application/json".into());
    let leader = cluster.leader().await.unwrap();
    // With a mailbox capacity of 1, the previous request must have left no message.
    cluster.sim().settle().await;
    let response = cluster.masters()[leader].handle_request(request).await;
    (response.status, String::from_utf8(response.body).unwrap())
}

/// Makes a call of the operator API, checks its status and returns the body.
async fn call(cluster: &Cluster, name: &str, member: Value, status: u16) -> String {
    let (actual, body) = http(cluster, "POST", "/api/v1", json!({ "type": name.to_uppercase(), name: member })).await;
    assert_eq!(actual, status, "{name} {member}: {body}");
    body
}

async fn get(cluster: &Cluster, name: &str) -> Value {
    serde_json::from_str::<Value>(&call(cluster, name, json!({}), 200).await).unwrap()[name].take()
}

fn on(agent: &AgentId) -> Value {
    json!({ "agent_id": { "value": agent } })
}

async fn fail_over(cluster: &mut Cluster) {
    cluster.crash_master();
    cluster.restart_master().await;
    cluster.sim().clock().advance(secs(30)).await;
}

async fn one_agent(sim: &Sim, master_args: &str) -> (Cluster, Framework) {
    let mut cluster = Cluster::new(sim).agents(1).master_args(master_args).start().await;
    let framework = Framework::join(&mut cluster, info("db")).await;
    (cluster, framework)
}

/// A supervisor would hide a violated invariant by restarting the master or the allocator.
async fn assert_no_restart(cluster: &Cluster) {
    let exits = cluster.read("/inspect/exits").await;
    assert!(!exits.is_null() && !["invariant", "conflicts"].iter().any(|word| exits.to_string().contains(word)), "{exits}");
}
