//! Agents crash, restart and get partitioned while tasks of a checkpointing framework run.

use std::{cell::Cell, path::Path, pin::pin};

use futures_util::future::{Either, select};
use libprocess::{
    prelude::*,
    testing::{Seeds, Sim, seeds, simulate},
};
use mesos_kit::{Cluster, Order, Running, Shop, violations};
use mesos_protocol::{
    framework::{FrameworkCapability, FrameworkInfo},
    ids::{AgentId, TaskId},
    status::{
        Reason,
        TaskState::{self, Failed, Finished, Gone, Killed, Lost, Starting, Unreachable},
        TaskStatus,
    },
};

const FOREVER: &str = "sleep 100000";

fn some_seeds(count: u64) -> Seeds {
    seeds(if std::env::var_os("MESOS_TEST_FULL").is_some() { 20 * count } else { count })
}

fn checkpointing() -> FrameworkInfo {
    FrameworkInfo { checkpoint: true, ..FrameworkInfo::named("shop") }
}

fn partition_aware() -> FrameworkInfo {
    checkpointing().capability(FrameworkCapability::PartitionAware)
}

struct Scene {
    cluster: Cluster,
    shop: Running<Shop>,
    id: AgentId,
}

impl Scene {
    async fn running(sim: &Sim, framework: FrameworkInfo, scripts: &[&str]) -> Scene {
        let capacity = crate::CAPACITIES[sim.seed() as usize % 2];
        let mut cluster = Cluster::new(sim).agents(1).capacity(capacity).start().await;
        let shop = cluster.shop_as(framework).await;
        shop.order(scripts.iter().map(|script| Order::of(*script))).await;
        shop.running(&cluster, scripts.len()).await;
        sim.clock().advance(secs(1)).await;
        Scene { id: cluster.id_of(cluster.agent(0)).await.unwrap(), cluster, shop }
    }

    fn task(&self, number: usize) -> TaskId {
        self.shop.journal.launched().remove(number).0
    }

    fn last(&self, number: usize) -> TaskStatus {
        self.shop.journal.last(&self.task(number)).unwrap().status
    }

    async fn kept_its_id(&self) -> bool {
        self.cluster.sim().clock().advance(secs(5)).await;
        self.cluster.id_of(self.cluster.agent(0)).await.unwrap() == self.id
    }

    /// Waits for the terminal states, and checks that each task ran at most once and left nothing.
    async fn outcomes(&self, tasks: usize) -> Vec<TaskState> {
        self.shop.finished(&self.cluster, tasks).await;
        self.cluster.until("all containers are released", async |cluster| cluster.agent(0).machine.containers() == 0).await;
        assert_eq!(violations(&self.shop.journal), [""; 0]);
        assert!(self.cluster.ledger().counts().values().all(|starts| *starts == 1));
        assert_eq!(self.cluster.ledger().running(), []);
        (0..tasks).map(|number| self.last(number).state).collect()
    }
}

#[test]
fn restart_keeps_tasks_and_delivers_what_happened_meanwhile() {
    simulate(some_seeds(4), async |sim| {
        let mut scene = Scene::running(&sim, checkpointing(), &["sleep 5; exit 3", "sleep 30", FOREVER, FOREVER]).await;
        scene.cluster.kill_agent(0);
        scene.shop.kill(&scene.task(2)).await;
        assert!(scene.cluster.agent(0).machine.kill_executor(&scene.task(3)));
        sim.clock().advance(secs(10)).await;
        scene.cluster.restart_agent(0).await;
        assert_eq!(scene.outcomes(4).await, [Failed, Finished, Killed, Failed]);
        assert_eq!(scene.last(0).message.unwrap(), "Command exited with status 3");
        assert_eq!(scene.last(3).reason, Some(Reason::ExecutorTerminated));
        assert!(scene.kept_its_id().await);
    });
}

#[test]
fn crash_at_every_journal_write() {
    for step in 1.. {
        let crashed = Cell::new(false);
        simulate(seeds(40).quick(1), async |sim| {
            let mut scene = Scene::running(&sim, checkpointing(), &[]).await;
            let work = async {
                scene.shop.order([Order::of("sleep 2; exit 3"), Order::of("true")]).await;
                scene.outcomes(2).await
            };
            if matches!(select(pin!(scene.cluster.crash_agent_at_step(0, step)), pin!(work)).await, Either::Right(_)) {
                return;
            }
            crashed.set(true);
            sim.clock().advance(sim.random().duration(secs(3))).await;
            scene.cluster.restart_agent(0).await;
            scene.outcomes(2).await;
            for (number, end) in [Failed, Finished].into_iter().enumerate() {
                let task = scene.task(number);
                let mut states = scene.shop.journal.states(&task);
                states.retain(|state| *state != TaskState::Staging);
                let ran = scene.cluster.ledger().counts().contains_key(&task);
                assert_eq!(states, if ran { vec![Starting, TaskState::Running, end] } else { vec![Lost] }, "step {step}");
            }
            assert!(scene.kept_its_id().await);
        });
        if !crashed.get() {
            return assert!(step > 14, "a task takes seven writes and syncs, but there were {step} steps");
        }
    }
}

#[test]
fn tasks_survive_panics_of_every_actor() {
    for actor in ["agent", "checkpoint", "status_updates", "containerizer", "gc", "usage"] {
        simulate(some_seeds(2), async |sim| {
            let scene = Scene::running(&sim, checkpointing(), &["sleep 65; exit 3"]).await;
            let node = &scene.cluster.agent(0).node;
            assert!(sim.panic(&node.untyped(&Address::new(actor, node.address())), "injected"));
            scene.shop.order([Order::of("true")]).await;
            scene.outcomes(2).await;
            assert!(node.exits().all().iter().any(|exit| exit.reason == "panic: injected"), "{actor}");
            assert_eq!(scene.last(0).message.unwrap(), "Command exited with status 3", "{actor}");
            assert!(scene.kept_its_id().await);
        });
    }
}

#[test]
fn supervisor_backs_off_and_never_gives_up() {
    simulate(some_seeds(1), async |sim| {
        let scene = Scene::running(&sim, checkpointing(), &["sleep 50"]).await;
        let node = &scene.cluster.agent(0).node;
        for _ in 0..300 {
            node.kill(&node.untyped(&Address::new("agent", node.address())));
            sim.clock().advance(millis(100)).await;
        }
        let kills = node.exits().all().iter().filter(|exit| exit.reason == Exit::Killed.to_string()).count();
        assert!((5..20).contains(&kills), "{kills}");
        assert_eq!(scene.outcomes(1).await, [Finished]);
    });
}

#[test]
fn reboot_keeps_the_id_and_ends_the_tasks() {
    simulate(some_seeds(2), async |sim| {
        let mut scene = Scene::running(&sim, partition_aware(), &[FOREVER]).await;
        scene.cluster.reboot_agent(0);
        scene.cluster.restart_agent(0).await;
        assert_eq!(scene.outcomes(1).await, [Gone]);
        assert!(scene.last(0).message.unwrap().contains("rebooted") && scene.kept_its_id().await);
    });
}

#[test]
fn unresponsive_executor_is_destroyed() {
    simulate(some_seeds(2), async |sim| {
        let mut scene = Scene::running(&sim, checkpointing(), &[FOREVER]).await;
        scene.cluster.kill_agent(0);
        sim.pause(&scene.cluster.agent(0).machine.executors()[0]);
        scene.cluster.restart_agent_with(0, "--executor_reregistration_timeout=2secs").await.unwrap();
        assert_eq!(scene.outcomes(1).await, [Lost]);
        assert_eq!(scene.last(0).reason, Some(Reason::ExecutorReregistrationTimeout));
    });
}

#[test]
fn agent_that_stands_still_after_its_restart_keeps_its_tasks() {
    simulate(some_seeds(2), async |sim| {
        let mut scene = Scene::running(&sim, partition_aware(), &[FOREVER]).await;
        scene.cluster.kill_agent(0);
        sim.clock().advance(secs(5)).await;
        scene.cluster.restart_agent(0).await;
        sim.clock().advance(millis(50)).await;
        sim.pause(&scene.cluster.agent(0).node);
        sim.clock().advance(secs(70)).await;
        sim.resume(&scene.cluster.agent(0).node);
        sim.clock().advance(secs(120)).await;
        assert_eq!((scene.cluster.ledger().running().len(), scene.last(0).state), (1, TaskState::Running));
    });
}

#[test]
fn reconfiguration_follows_the_policy() {
    simulate(some_seeds(1), async |sim| {
        let mut scene = Scene::running(&sim, checkpointing(), &[FOREVER]).await;
        scene.cluster.kill_agent(0);
        for (flags, cause) in [
            ("--resources=cpus:8", "resources changed"),
            ("--attributes=rack:r1", "attributes changed"),
            ("--reconfiguration_policy=additive --resources=cpus:2", "resources changed"),
            ("--reconfiguration_policy=additive --hostname=other", "host name changed"),
        ] {
            let error = scene.cluster.restart_agent_with(0, flags).await.unwrap_err().to_string();
            assert!(error.contains(cause) && error.contains("--recover=cleanup"), "{error}");
        }
        let added = "--reconfiguration_policy=additive --resources=cpus:8 --attributes=rack:r1";
        scene.cluster.restart_agent_with(0, added).await.unwrap();
        assert!(scene.kept_its_id().await);
        scene.shop.order([Order::of(FOREVER).cpus(7.0)]).await;
        scene.shop.running(&scene.cluster, 2).await;
        assert_eq!(scene.cluster.ledger().running().len(), 2);

        scene.cluster.reboot_agent(0);
        scene.cluster.restart_agent_with(0, "--resources=cpus:2").await.unwrap();
        assert_eq!(scene.outcomes(2).await, [Lost, Lost]);
        assert!(!scene.kept_its_id().await);
    });
}

#[test]
fn damaged_journal_is_refused_unless_not_strict() {
    simulate(some_seeds(1), async |sim| {
        let mut scene = Scene::running(&sim, checkpointing(), &[FOREVER]).await;
        let path = "/var/lib/mesos/meta/journal/journal-0000000000000001.log";
        let disk = scene.cluster.agent(0).node.disk();
        let mut bytes = disk.read(Path::new(path)).await.unwrap();
        bytes[60] ^= 1;
        disk.write_atomic(Path::new(path), bytes.clone()).await.unwrap();
        scene.cluster.kill_agent(0);
        let error = scene.cluster.restart_agent_with(0, "").await.unwrap_err().to_string();
        assert!(error.contains(path) && error.contains("--no-strict"), "{error}");
        assert_eq!(scene.cluster.ledger().running().len(), 1);
        scene.cluster.restart_agent_with(0, "--strict=false").await.unwrap();
        assert_eq!(scene.outcomes(1).await, [Lost]);
        let copy = path.replace("/journal/", "/journal.damaged/");
        assert_eq!(scene.cluster.agent(0).node.disk().read(Path::new(&copy)).await.unwrap(), bytes);
    });
}

#[test]
fn failed_sync_ends_the_agent_but_not_its_tasks() {
    simulate(some_seeds(4), async |sim| {
        let mut scene = Scene::running(&sim, checkpointing(), &["sleep 5", "sleep 20"]).await;
        let node = scene.cluster.agent(0).node.clone();
        sim.disk(&node).fail_next_sync();
        assert!(node.wait_for_shutdown().await.is_err());
        scene.cluster.kill_agent(0);
        scene.cluster.restart_agent(0).await;
        assert_eq!(scene.outcomes(2).await, [Finished, Finished]);
    });
}

#[test]
fn full_disk_fails_only_new_tasks() {
    simulate(some_seeds(4), async |sim| {
        let mut scene = Scene::running(&sim, checkpointing(), &["sleep 5", "sleep 40"]).await;
        let disk = sim.disk(&scene.cluster.agent(0).node);
        disk.limit(Some(0));
        scene.shop.order([Order::of(format!("echo {}", "x".repeat(10_000)))]).await;
        sim.clock().advance(secs(15)).await;
        assert_eq!((scene.last(0).state, scene.last(2).reason), (Finished, Some(Reason::ContainerLaunchFailed)));
        assert!(scene.last(2).message.unwrap().contains("meta/journal"));
        disk.limit(None);
        // The crash comes before or after the journal has caught up.
        sim.clock().advance(secs(5 * (sim.seed() / 2 % 2))).await;
        scene.cluster.kill_agent(0);
        scene.cluster.restart_agent(0).await;
        assert!(scene.kept_its_id().await);
        scene.shop.order([Order::of("true")]).await;
        assert_eq!(scene.outcomes(4).await, [Finished, Finished, Failed, Finished]);
    });
}

#[test]
fn unreachable_tasks_resume() {
    simulate(some_seeds(2), async |sim| {
        let scene = Scene::running(&sim, partition_aware(), &["sleep 130", "sleep 50; exit 3"]).await;
        scene.cluster.cut(scene.cluster.agent(0));
        sim.clock().advance(secs(100)).await;
        assert_eq!([0, 1].map(|task| scene.last(task).state), [Unreachable; 2]);
        scene.cluster.heal();
        scene.cluster.until("the task resumes", async |_| scene.last(0).state != Unreachable).await;
        assert_eq!((scene.last(0).state, scene.last(0).reason), (TaskState::Running, Some(Reason::AgentReregistered)));
        assert_eq!(scene.outcomes(2).await, [Finished, Failed]);
    });
}

#[test]
fn unreachable_task_is_gone_if_its_agent_returns_without_it() {
    simulate(some_seeds(2), async |sim| {
        let mut scene = Scene::running(&sim, FrameworkInfo { checkpoint: false, ..partition_aware() }, &[FOREVER]).await;
        scene.cluster.kill_agent(0);
        scene.cluster.until("the task is unreachable", async |_| scene.last(0).state == Unreachable).await;
        scene.cluster.restart_agent(0).await;
        assert_eq!(scene.outcomes(1).await, [Gone]);
    });
}

#[test]
fn random_restarts_of_agent_and_master() {
    simulate(some_seeds(6), async |sim| {
        let mut scene = Scene::running(&sim, checkpointing(), &[]).await;
        let random = sim.random();
        scene.shop.order((0..12).map(|_| Order::of(format!("sleep {}ms; exit 3", random.below(4000))))).await;
        for _ in 0..6 {
            sim.clock().advance(random.duration(secs(3))).await;
            scene.cluster.kill_agent(0);
            if random.below(3) == 0 {
                scene.cluster.kill_master();
                scene.cluster.restart_master().await;
            }
            sim.clock().advance(random.duration(secs(2))).await;
            scene.cluster.restart_agent(0).await;
        }
        scene.outcomes(12).await;
        for start in scene.cluster.ledger().starts() {
            let last = scene.shop.journal.last(&start.task_id).unwrap().status;
            assert_eq!(last.message.as_deref(), Some("Command exited with status 3"), "{last:?}");
        }
    });
}

#[test]
fn agent_follows_an_election_promptly() {
    for fault in [Sim::kill, Sim::pause] {
        simulate(some_seeds(2), async |sim| {
            let cluster = Cluster::new(&sim).masters(3).agents(1).start().await;
            // An agent that has not received its id yet would register as a new one.
            sim.clock().advance(secs(1)).await;
            let old = cluster.leader().await.unwrap();
            fault(&sim, &cluster.masters()[old]);
            sim.clock().advance(secs(4)).await;
            let returns =
                cluster.masters().iter().map(|node| node.metrics().counter("master/slave_reregistrations").value());
            assert!(returns.sum::<u64>() > 0);
        });
    }
}
