//! The agent's fetcher, provisioner and container actors: slow and failing downloads, and panics.

use libprocess::{
    prelude::*,
    testing::{Sim, seeds, simulate},
};
use mesos_kit::{Cluster, Download, Order, Running, Shop, violations};
use mesos_protocol::{
    framework::FrameworkInfo,
    status::{Reason, TaskState, TaskStatus},
};
use serde_json::Value;

/// One agent, and a framework that does not checkpoint.
struct Scene {
    cluster: Cluster,
    shop: Running<Shop>,
}

impl Scene {
    async fn new(sim: &Sim) -> Scene {
        let capacity = crate::CAPACITIES[sim.seed() as usize % 2];
        let mut cluster = Cluster::new(sim).agents(1).capacity(capacity).start().await;
        Scene { shop: cluster.shop("shop").await, cluster }
    }

    fn actor(&self, name: &str) -> Pid {
        let node = &self.cluster.agent(0).node;
        node.untyped(&Address::new(name, node.address()))
    }

    async fn state(&self, name: &str) -> Option<Value> {
        Some(self.cluster.agent(0).node.inspect(&self.actor(name), secs(1)).await.ok()?.0)
    }

    /// Launches a task that needs these downloads, and waits until the first is under way.
    async fn launch(&self, script: &str, downloads: &[Download]) {
        let before = self.cluster.agent(0).machine.transfers();
        self.cluster.agent(0).machine.set_downloads(downloads);
        self.shop.order([Order::of(script)]).await;
        self.cluster.until("a download begins", async |cluster| cluster.agent(0).machine.transfers() > before).await;
        self.cluster.agent(0).machine.set_downloads(&[]);
    }

    /// The terminal updates. Also checks that no task ran twice, and that nothing is left.
    async fn ends(&self, tasks: usize) -> Vec<TaskStatus> {
        self.shop.finished(&self.cluster, tasks).await;
        let is_idle = async |_: &Cluster| {
            let counts = [("fetcher", "active"), ("provisioner", "active"), ("containerizer", "containers")];
            for (actor, count) in counts {
                if self.state(actor).await.is_none_or(|state| state[count] != 0) {
                    return false;
                }
            }
            self.cluster.agent(0).machine.containers() == 0
        };
        self.cluster.until("no actor or container is left", is_idle).await;
        assert_eq!(violations(&self.shop.journal), [""; 0]);
        assert!(self.cluster.ledger().counts().values().all(|starts| *starts == 1));
        self.shop.journal.launched().iter().map(|(task, ..)| self.shop.journal.last(task).unwrap().status).collect()
    }
}

#[test]
fn slow_downloads_show_their_progress_and_hold_up_no_other_task() {
    simulate(seeds(20).quick(2), async |sim| {
        let scene = Scene::new(&sim).await;
        scene.launch("true", &[Download::image("app:1", 20), Download::file("http://files/app.tgz", 20)]).await;
        scene.shop.order([Order::of("true")]).await;
        sim.clock().advance(secs(10)).await;
        assert_eq!((scene.shop.journal.launched().len(), scene.shop.journal.unfinished().len()), (2, 1));
        let pull = scene.state("pull(1)").await.unwrap();
        assert_eq!((&pull["source"], scene.state("download(1)").await), (&"app:1".into(), None));

        scene
            .cluster
            .until("the file is half done", async |_| {
                scene.state("download(1)").await.is_some_and(|state| state["age_secs"] == 10)
            })
            .await;
        let download = scene.state("download(1)").await.unwrap();
        assert_eq!((&download["source"], &download["progress"]), (&"http://files/app.tgz".into(), &"10 of 20".into()));
        let container = scene.state(&format!("container({})", download["container"].as_str().unwrap())).await.unwrap();
        assert_eq!(container["phase"], "preparing");
        assert!(scene.ends(2).await.iter().all(|end| end.state == TaskState::Finished));
    });
}

#[test]
fn only_failed_stuck_and_killed_downloads_end_their_tasks() {
    simulate(seeds(5).quick(1), async |sim| {
        let scene = Scene::new(&sim).await;
        scene.launch("true", &[Download::file("a", 1), Download::image("b", 3).failing("no such image")]).await;
        scene.launch("true", &[Download::image("stuck", 70).stalling()]).await;
        scene.launch("true", &[Download::image("killed", 100_000)]).await;
        scene.shop.kill(&scene.shop.journal.launched()[2].0).await;
        scene.launch("true", &[Download::file("slow", 70), Download::image("slower", 400)]).await;
        sim.clock().advance(secs(3600)).await;
        let [failed, stuck, killed, slow] = &scene.ends(4).await[..] else { panic!("expected four tasks") };
        assert_eq!(failed.reason, Some(Reason::ContainerLaunchFailed));
        assert!(failed.message.as_ref().unwrap().ends_with("no such image"), "{failed:?}");
        assert!(stuck.message.as_ref().unwrap().contains("no progress for 1hrs"), "{stuck:?}");
        assert_eq!([killed.state, slow.state], [TaskState::Killed, TaskState::Finished]);
        assert_eq!(scene.cluster.ledger().starts().len(), 1);
    });
}

#[test]
fn panics_lose_no_task() {
    for actor in ["fetcher", "download(1)", "provisioner", "pull(1)", "container", "containerizer"] {
        simulate(seeds(20).quick(2), async |sim| {
            let scene = Scene::new(&sim).await;
            scene.shop.order([Order::of("sleep 50; exit 3"), Order::of("sleep 100000")]).await;
            scene.shop.running(&scene.cluster, 2).await;
            let containers = scene.state("containerizer").await.unwrap()["some_containers"].take();
            scene.launch("true", &[Download::file("a", 5)]).await;
            scene.launch("true", &[Download::image("b", 5)]).await;
            let names = containers.as_array().unwrap().iter().map(|name| name.as_str().unwrap());
            for name in if actor == "container" { names.collect() } else { vec![actor] } {
                assert!(sim.panic(&scene.actor(name), "injected"), "{name}");
            }
            // An actor panics at its next message.
            scene.launch("true", &[Download::file("c", 1), Download::image("d", 1)]).await;
            scene.shop.kill(&scene.shop.journal.launched()[1].0).await;
            let ends = scene.ends(5).await;
            assert!(
                scene.cluster.agent(0).node.exits().all().iter().any(|exit| exit.reason == "panic: injected"),
                "{actor}"
            );
            assert_eq!(
                (ends[0].message.as_deref(), ends[1].state),
                (Some("Command exited with status 3"), TaskState::Killed)
            );
            assert_eq!([2, 3, 4].map(|task| ends[task].state), [TaskState::Finished; 3], "{actor}");
        });
    }
}

#[test]
fn checkpointed_task_survives_a_panic_in_its_launch() {
    simulate(seeds(5).quick(1), async |sim| {
        let mut cluster = Cluster::new(&sim).agents(1).start().await;
        let mut framework = FrameworkInfo::named("shop");
        framework.checkpoint = true;
        let scene = Scene { shop: cluster.shop_as(framework).await, cluster };
        sim.expect_panics("injected");
        scene.cluster.agent(0).machine.panic_at_next_launch();
        scene.shop.order([Order::of("true")]).await;
        assert_eq!(scene.ends(1).await[0].state, TaskState::Finished);
        let exits = scene.cluster.agent(0).node.exits().all();
        assert_eq!(exits.iter().filter(|exit| exit.reason == "panic: injected").count(), 1);
    });
}
