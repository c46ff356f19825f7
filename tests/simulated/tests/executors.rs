//! Custom executors, task groups and checks, from the scheduler's point of view.

mod checks;
mod custom;
mod groups;
mod modules;
mod nodes;
mod secrets;
mod thermos;

use std::sync::{Arc, Mutex, MutexGuard};

use libprocess::testing::{Sim, seeds, simulate};
use mesos_driver::prelude::*;
use mesos_kit::Cluster;
use mesos_protocol::{
    executor::{ExecutorInfo, ExecutorKind},
    framework::FrameworkCapability,
    resources::Name,
    status::TaskState::{Dropped, Error, Failed, Finished, Gone, Killed, Running},
    task::TaskDraft,
};

const FOREVER: &str = "sleep 100000";

#[derive(Default)]
struct Log {
    driver: Option<Driver>,
    offers: Vec<Offer>,
    updates: Vec<TaskStatus>,
    exits: Vec<(String, i32)>,
    messages: Vec<Vec<u8>>,
}

/// Keeps its offers and records its events. The test makes its calls.
struct Recorder(Arc<Mutex<Log>>);

impl Actor for Recorder {
    type Args = Arc<Mutex<Log>>;
    type Message = Event;

    async fn start(log: Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let info = FrameworkInfo::named("test")
            .user("www")
            .capability(FrameworkCapability::PartitionAware)
            .failover_timeout(mins(60));
        if log.lock().unwrap().driver.is_none() {
            let driver = Driver::subscribe(FrameworkInfo { checkpoint: true, ..info }, ctx).await?;
            log.lock().unwrap().driver = Some(driver);
        }
        Ok(Recorder(log))
    }

    async fn handle(&mut self, event: Event, _: &mut Context<Self>) -> Result<(), Exit> {
        let mut log = self.0.lock().unwrap();
        match event {
            Event::Offers(offers) => log.offers.extend(offers),
            Event::Rescinded(id) => log.offers.retain(|offer| offer.id != id),
            Event::Disconnected => log.offers.clear(),
            Event::Update(update) => log.updates.push(TaskStatus::clone(&update)),
            Event::Failure { executor_id: Some(id), status: Some(status), .. } => log.exits.push((id.to_string(), status)),
            Event::Message { data, .. } => log.messages.push(data.to_vec()),
            _ => {}
        }
        Ok(())
    }
}

fn id(task: &str) -> TaskId {
    TaskId::new(task).unwrap()
}

fn command(task: &str, script: &str) -> TaskDraft {
    TaskInfo::command(script).id(id(task)).cpus(0.25).mem(MiB(32))
}

fn default_executor() -> ExecutorInfo {
    let resources = Resources::none().cpus(1).mem(MiB(32));
    ExecutorInfo { kind: Some(ExecutorKind::Default), resources, ..ExecutorInfo::new(ExecutorId::new("e").unwrap()) }
}

/// One framework and one agent with 4 cpus.
struct Scene {
    cluster: Cluster,
    log: Arc<Mutex<Log>>,
}

impl Scene {
    async fn start(sim: &Sim) -> Scene {
        let cluster = Cluster::new(sim).agents(1).capacity(crate::CAPACITIES[sim.seed() as usize % 2]);
        Scene::join(cluster.master_flags(|flags| flags.root_submissions = false).start().await).await
    }

    async fn join(mut cluster: Cluster) -> Scene {
        let log = Arc::<Mutex<Log>>::default();
        cluster.run::<Recorder>(log.clone()).await;
        Scene { cluster, log }
    }

    fn log(&self) -> MutexGuard<'_, Log> {
        self.log.lock().unwrap()
    }

    fn driver(&self) -> Driver {
        self.log().driver.clone().unwrap()
    }

    async fn sleep(&self, seconds: u64) {
        self.cluster.sim().clock().advance(secs(seconds)).await;
    }

    /// Takes an offer that has enough for an executor and two tasks.
    async fn offer(&self) -> Offer {
        self.cluster
            .until("an offer arrives", async |_| {
                let small = |offer: &mut Offer| offer.resources.scalar(&Name::CPUS) < Some(Scalar::from(1.5));
                let small: Vec<_> = self.log().offers.extract_if(.., small).collect();
                small.into_iter().for_each(|offer| self.driver().decline(offer, Filters::refuse(secs(0))));
                !self.log().offers.is_empty()
            })
            .await;
        self.log().offers.remove(0)
    }

    async fn launch(&self, tasks: impl IntoIterator<Item = TaskDraft>) {
        self.driver().launch(self.offer().await, tasks);
    }

    async fn launch_group(&self, tasks: impl IntoIterator<Item = TaskDraft>) {
        self.driver().launch_group(self.offer().await, default_executor(), tasks);
    }

    /// Waits until at least this much is offered, and checks that no more follows.
    async fn expect_free_cpus(&self, cpus: f64) {
        let free = || {
            self.log().offers.iter().filter_map(|offer| offer.resources.scalar(&Name::CPUS)).map(Scalar::as_f64).sum::<f64>()
        };
        self.cluster.until("the cpus are offered", async |_| free() >= cpus).await;
        self.sleep(7).await;
        assert_eq!(free(), cpus);
    }

    fn updates(&self, task: &str) -> Vec<TaskStatus> {
        self.log().updates.iter().filter(|status| status.task_id.as_str() == task).cloned().collect()
    }

    async fn first(&self, task: &str, wanted: impl Fn(TaskState) -> bool) -> TaskStatus {
        let find = || self.updates(task).into_iter().find(|status| wanted(status.state));
        self.cluster.until(&format!("{task} changes its state"), async |_| find().is_some()).await;
        find().unwrap()
    }

    async fn reaches(&self, task: &str, state: TaskState) -> TaskStatus {
        let status = self.first(task, |seen| seen == state || seen.is_terminal()).await;
        assert_eq!(status.state, state, "{status:?}");
        status
    }

    async fn restart_agent(&mut self, downtime: u64) {
        self.cluster.kill_agent(0);
        self.sleep(downtime).await;
        self.cluster.restart_agent(0).await;
    }

    /// Every task has started at most once, and all resources and containers are released.
    async fn expect_clean(&self) {
        self.cluster.until("no container is left", async |cluster| cluster.agent(0).machine.containers() == 0).await;
        self.expect_free_cpus(4.0).await;
        assert!(self.cluster.ledger().counts().values().all(|starts| *starts == 1));
        assert_eq!(self.cluster.ledger().running(), []);
    }
}

#[test]
fn restricted_frameworks_never_run_as_the_agents_user() {
    simulate(seeds(2), async |sim| {
        let switch_user = sim.seed() % 2 == 0;
        let mut cluster = Cluster::new(&sim).agents(1).agent_flags(|flags| flags.switch_user = switch_user).start().await;
        let mut info = FrameworkInfo::named("shop").user("www");
        info.labels = info.labels.with("mesos.restricted_user", "www");
        let shop = cluster.shop_as(info).await;
        shop.order([mesos_kit::Order::of("true")]).await;
        shop.finished(&cluster, 1).await;
        assert_eq!(cluster.ledger().starts().len(), usize::from(switch_user));
    });
}
