//! Very many agents at once.

use std::collections::BTreeSet;
use std::sync::Arc;

use libprocess::prelude::*;
use libprocess::testing::{Sim, seeds, simulate};
use libprocess::time::mins;
use mesos_protocol::prelude::*;

use super::kit::*;
use crate::registrar::registry::{Change, Registry};
use crate::{Flags, RegistryKind};

/// More than an outbox holds.
const AGENTS: usize = 12_000;

/// A master that begins with the registry of one that had many agents.
async fn successor(sim: &Sim) -> Stage {
    let node = sim.node("10.0.0.1:5050").start().await;
    let mut registry = Registry::new(ClusterId::new("cluster").unwrap());
    for n in 0..AGENTS {
        let id = AgentId::new(format!("former-S{n}")).unwrap();
        let info = Arc::new(AgentInfo { id: Some(id.clone()), ..info("a") });
        registry.apply(&Change::Admit { id, info }).unwrap();
    }
    let disk = node.disk();
    disk.create_dir_all("/var/lib/mesos".as_ref()).await.unwrap();
    disk.write_atomic("/var/lib/mesos/registry".as_ref(), registry.encode().unwrap()).await.unwrap();
    let flags = Flags { work_dir: Some("/var/lib/mesos".into()), registry: RegistryKind::ReplicatedLog, ..flags() };
    Stage::on(node, flags).await
}

#[test]
fn a_framework_that_asks_about_more_tasks_than_fit_on_its_line_is_told_of_all_in_order_and_stays_connected() {
    const TASKS: usize = 25_000;
    simulate(seeds(1), async |sim| {
        let stage = Stage::new(&sim, flags()).await;
        let (mut shop, framework_id) = stage.subscribed(FrameworkInfo::named("shop")).await;
        let (_agent, agent_id) = stage.admitted("db-7").await;
        let name = |n: usize| TaskId::new(format!("task-{n}")).unwrap();
        let tasks = (0..TASKS).map(|n| (name(n), Some(agent_id.clone()))).collect();
        shop.drain();
        shop.say(FromScheduler::Reconcile { framework_id: framework_id.clone(), tasks }).await;
        // Repeating a pending request causes no duplicate replies.
        let again = (0..TASKS).rev().take(10).map(|n| (name(n), None)).collect();
        shop.say(FromScheduler::Reconcile { framework_id, tasks: again }).await;
        for n in 0..TASKS {
            let status = shop.next("Update", update).await;
            assert_eq!((status.task_id, status.state), (name(n), TaskState::Lost));
        }
        sim.clock().advance(secs(1)).await;
        assert!(shop.drain().iter().all(|message| update(message).is_none()), "told twice");
        assert_eq!(stage.read("/master/state").await["frameworks"][0]["connected"], true);
    });
}

/// A framework that subscribes, and never reads what it is told.
struct Deaf;

impl Actor for Deaf {
    type Args = Pid<FromScheduler>;
    type Message = ToScheduler;

    async fn start(master: Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port(|_, message| message);
        master.send(subscribe(FrameworkInfo::named("idle"))).await.map_err(Exit::failed)?;
        Ok(Deaf)
    }

    async fn handle(&mut self, _message: ToScheduler, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        std::future::pending().await
    }
}

fn lost(message: &ToScheduler) -> Option<AgentId> {
    match message {
        ToScheduler::Failure { agent_id, .. } => agent_id.clone(),
        _ => None,
    }
}

#[test]
fn the_loss_of_more_agents_than_fit_on_a_line_is_told_completely_and_disconnects_nobody() {
    simulate(seeds(1), async |sim| {
        let stage = successor(&sim).await;
        let (mut shop, _) = stage.subscribed(FrameworkInfo::named("shop")).await;
        let mut heard = BTreeSet::new();
        heard.insert(shop.within(mins(11), "Failure", lost).await);
        while heard.len() < AGENTS {
            assert!(heard.insert(shop.next("Failure", lost).await), "told twice");
        }
        let state = stage.read("/master/state").await;
        assert_eq!(state["frameworks"][0]["connected"], true);
        assert_eq!(state["unreachable_slaves"], AGENTS);
    });
}

#[test]
fn a_stalled_framework_delays_nobody() {
    simulate(seeds(1), async |sim| {
        let stage = successor(&sim).await;
        let master = stage.node.connect(format!("master@{}", stage.node.address())).await.unwrap();
        stage.node.spawn::<Deaf>("idle", master).await.unwrap();
        let (mut shop, _) = stage.subscribed(FrameworkInfo::named("shop")).await;
        shop.within(mins(11), "Failure", lost).await;
        for _ in 1..AGENTS {
            shop.within(millis(500), "Failure", lost).await;
        }
        // Later agents are still admitted.
        stage.admitted("db-7").await;
        sim.clock().advance(secs(31)).await;
        let connected = |name: &str, state: &serde_json::Value| {
            let all =
                state["frameworks"].as_array().unwrap().iter().chain(state["completed_frameworks"].as_array().unwrap());
            let mut named = all.filter(|framework| framework["name"] == name);
            named.next().unwrap()["connected"].clone()
        };
        let state = stage.read("/master/state").await;
        assert_eq!((connected("idle", &state), connected("shop", &state)), (false.into(), true.into()));
    });
}

#[test]
fn slow_framework_gets_every_update() {
    const UPDATES: usize = 20_000;
    simulate(seeds(1), async |sim| {
        let stage = Stage::new(&sim, flags()).await;
        let (mut agent, agent_id) = stage.admitted("a").await;
        let (mut shop, id) = stage.subscribed(FrameworkInfo::named("shop")).await;
        let offer = shop.next("Offers", offers).await.remove(0);
        shop.say(launch(&id, &offer, "t")).await;
        agent.next("RunTask", run_task).await;
        let node = stage.node.clone();
        let scheduler = node.untyped(&Address::new("shop", node.address()));
        assert!(node.suspend(&scheduler, true));
        for _ in 0..UPDATES {
            agent.say(news(&agent_id, &id, "t", TaskState::Running, 1)).await;
        }
        sim.clock().advance(secs(5)).await;
        node.suspend(&scheduler, false);
        for _ in 0..UPDATES {
            shop.next("Update", update).await;
        }
        assert_eq!(stage.read("/master/state").await["frameworks"][0]["connected"], true);
    });
}

#[test]
fn view_shows_a_port_that_moved_between_reads() {
    simulate(seeds(1), async |sim| {
        let stage = Stage::new(&sim, flags()).await;
        let mut agent = stage.agent("a").await;
        let resources: Resources = "cpus:1;mem:64;ports:[80-80]".parse().unwrap();
        let info = Box::new(AgentInfo::named("a").resources(resources).build());
        agent.say(FromAgent::Register { info, version: "1.11.0".into() }).await;
        let agent_id = agent.next("Registered", registered).await;
        let (mut shop, framework_id) = stage.subscribed(FrameworkInfo::named("shop")).await;
        // The successor sorts first, so the view sees it before the release.
        for task in ["2", "1"] {
            let offer = shop.next("Offers", offers).await.remove(0);
            let task_info = TaskInfo::command("true").on(agent_id.clone(), TaskId::new(task).unwrap());
            let operations = vec![Operation::launch([TaskInfo { resources: offer.resources, ..task_info }])];
            let (framework_id, filters) = (framework_id.clone(), Filters::none());
            shop.say(FromScheduler::Accept {
                framework_id: framework_id.clone(),
                offer_ids: vec![offer.id],
                operations,
                filters,
            })
            .await;
            agent.next("RunTask", run_task).await;
            assert_eq!(stage.read("/slaves").await["slaves"][0]["used_resources"]["ports"], "[80-80]");
            agent.say(news(&agent_id, &framework_id, task, TaskState::Finished, 1)).await;
        }
    });
}
