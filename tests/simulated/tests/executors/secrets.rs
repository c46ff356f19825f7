//! The agent does not store the values of secrets, and must recover without them.

use libprocess::testing::Verdict;
use mesos_kit::filters;
use mesos_protocol::{
    container::Secret,
    messages::agent_executor,
    status::Reason,
    task::{Variable, VariableValue},
};

use super::{custom::words, *};

fn with_secret(line: &str) -> CommandInfo {
    let value = VariableValue::Secret(Secret::Value(b"hush".as_slice().into()));
    CommandInfo { environment: vec![Variable { name: "A".into(), value }], ..CommandInfo::shell(line) }
}

#[test]
fn executor_with_secrets_is_reused_after_restarts() {
    simulate(seeds(10).quick(2), async |sim| {
        let mut scene = Scene::start(&sim).await;
        scene.cluster.agent(0).machine.install::<words::Words>("words");
        let executor = ExecutorInfo { kind: None, command: Some(with_secret("words")), ..default_executor() };
        let task = |name| TaskDraft::by(executor.clone()).id(id(name)).cpus(0.25).data(b"one".to_vec());
        scene.launch([task("a")]).await;
        let first = scene.reaches("a", Finished).await;
        let started = scene.cluster.agent(0).machine.spec("e").unwrap().executor;
        assert_eq!(started, mesos_containerizer::ExecutorProgram::Custom(with_secret("words")));
        scene.expect_free_cpus(3.0).await;

        scene.cluster.kill_master();
        scene.restart_agent(15).await;
        scene.cluster.restart_master().await;
        scene.expect_free_cpus(3.0).await;
        scene.launch([task("b")]).await;
        assert_eq!(scene.reaches("b", Finished).await.container_status, first.container_status);
    });
}

#[test]
fn only_undelivered_tasks_with_secrets_are_dropped() {
    simulate(seeds(10).quick(2), async |sim| {
        let mut scene = Scene::start(&sim).await;
        let secret_task = |name| TaskDraft::new(with_secret(FOREVER)).id(id(name)).cpus(0.25).mem(MiB(32));
        scene.launch([secret_task("running")]).await;
        scene.reaches("running", Running).await;

        sim.network().filter(filters::of(|_: &agent_executor::ToExecutor, _| Verdict::Drop));
        scene.launch([secret_task("single"), command("plain", FOREVER)]).await;
        scene.launch_group([command("sibling", FOREVER), secret_task("member")]).await;
        scene.sleep(1).await;
        scene.cluster.kill_agent(0);
        sim.network().no_filters();
        scene.cluster.restart_agent(0).await;

        for task in ["single", "sibling", "member"] {
            assert_eq!(scene.reaches(task, Dropped).await.reason, Some(Reason::AgentRestarted));
        }
        for task in ["running", "plain"] {
            scene.reaches(task, Running).await;
            scene.driver().kill(&id(task));
            scene.reaches(task, Killed).await;
        }
        scene.expect_clean().await;
    });
}
