//! A custom executor that is an actor, and the master's accounting for it.

use super::*;

#[path = "../../../../executors/examples/words.rs"]
#[allow(dead_code, reason = "its main function is not called")]
pub(super) mod words;

fn custom(command: CommandInfo) -> ExecutorInfo {
    ExecutorInfo { kind: None, command: Some(command), ..default_executor() }
}

fn count(task: &str, text: &str) -> TaskDraft {
    TaskDraft::by(custom(CommandInfo::shell("words"))).id(id(task)).cpus(0.25).data(text.as_bytes().to_vec())
}

/// A scene whose executor has finished two tasks.
async fn idle(sim: &Sim) -> (Scene, AgentId, ExecutorId) {
    let scene = Scene::start(sim).await;
    scene.cluster.agent(0).machine.install::<words::Words>("words");
    scene.launch([count("a", "one two"), count("b", "one two three")]).await;
    assert_eq!(scene.reaches("a", Finished).await.message.unwrap(), "2 words");
    let status = scene.reaches("b", Finished).await;
    scene.expect_free_cpus(3.0).await;
    (scene, status.agent_id.unwrap(), status.executor_id.unwrap())
}

#[test]
fn the_manual_shows_the_example() {
    let example = include_str!("../../../../executors/examples/words.rs");
    assert!(include_str!("../../../../docs/executors.md").contains(example));
}

#[test]
fn idle_executors_hold_resources_across_restarts() {
    simulate(seeds(40).quick(2), async |sim| {
        let (mut scene, agent, executor) = idle(&sim).await;
        scene.cluster.kill_master();
        scene.restart_agent(15).await;
        scene.cluster.restart_master().await;
        scene.expect_free_cpus(3.0).await;
        assert_eq!(scene.log().offers[0].executor_ids, std::slice::from_ref(&executor));
        scene.driver().send_message(&agent, &executor, vec![0, 255]);
        scene.launch([count("c", "")]).await;
        assert_eq!(scene.reaches("c", Finished).await.container_status, scene.updates("a")[0].container_status);
        assert_eq!(scene.log().messages, [[0, 255]]);

        scene.driver().shut_down_executor(&agent, &executor);
        scene.expect_clean().await;
        assert_eq!(scene.log().exits, [("e".to_owned(), 0)]);
        scene.launch([count("d", "")]).await;
        assert_ne!(scene.reaches("d", Finished).await.container_status, scene.updates("a")[0].container_status);
    });
}

#[test]
fn teardown_ends_idle_executors() {
    simulate(seeds(20).quick(4), async |sim| {
        let (mut scene, ..) = idle(&sim).await;
        scene.driver().teardown();
        match sim.seed() % 3 {
            0 => {}
            1 => scene.restart_agent(5).await,
            // Long enough to become unreachable.
            _ => scene.restart_agent(120).await,
        }
        Scene::join(scene.cluster).await.expect_clean().await;
    });
}

#[test]
fn bad_executors_fail_only_their_tasks() {
    simulate(seeds(2), async |sim| {
        let (scene, ..) = idle(&sim).await;
        let named = |command| ExecutorInfo { executor_id: ExecutorId::new("other").unwrap(), ..custom(command) };
        for (task, executor, state, cause) in [
            ("changed", custom(CommandInfo::shell("other")), Error, "different ExecutorInfo"),
            ("default", default_executor(), Error, "needs LAUNCH_GROUP"),
            ("root", named(CommandInfo::shell("words").user("root")), Error, "may not run as root"),
            ("missing", named(CommandInfo::shell("missing")), Failed, "exited with status 1"),
        ] {
            scene.launch([TaskDraft::by(executor).id(id(task)).cpus(0.25)]).await;
            assert!(scene.reaches(task, state).await.message.unwrap().contains(cause), "{task}");
        }
        scene.expect_free_cpus(3.0).await;
        assert_eq!(scene.log().exits, [("other".to_owned(), 1 << 8)]);
    });
}

#[test]
fn executors_exit_after_the_recovery_timeout() {
    simulate(seeds(10).quick(1), async |sim| {
        let (scene, ..) = idle(&sim).await;
        scene.cluster.kill_agent(0);
        for (minutes, executors) in [(14, 1), (2, 0)] {
            scene.sleep(60 * minutes).await;
            assert_eq!(scene.cluster.agent(0).machine.executors().len(), executors);
        }
    });
}
