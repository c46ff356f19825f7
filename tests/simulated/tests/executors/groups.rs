//! The default executor.

use std::pin::pin;

use futures_util::future::{Either, select};
use libprocess::testing::Verdict;
use mesos_kit::filters;
use mesos_protocol::messages::{agent_executor, executors};

use super::*;

#[test]
fn a_failure_kills_only_its_own_group() {
    simulate(seeds(40).quick(2), async |sim| {
        let scene = Scene::start(&sim).await;
        scene.launch_group([command("init", "echo ready"), command("web", FOREVER)]).await;
        let init = scene.reaches("init", Finished).await.container_status.unwrap();
        scene.launch_group([command("late", FOREVER).max_completion_time(secs(9)), command("sibling", FOREVER)]).await;
        let sibling = scene.reaches("sibling", Running).await.container_status.unwrap();
        assert_eq!(sibling.networks[0].ip_addresses[0].ip, Some(scene.cluster.agent(0).node.address().ip().to_string()));
        let [one, other] = [init, sibling].map(|status| status.container_id.unwrap());
        assert!(one != other && one.parent().unwrap() == other.parent().unwrap());
        let cpus = || scene.cluster.agent(0).machine.spec("e").unwrap().resources.scalar(&Name::CPUS).unwrap().as_f64();
        assert_eq!(cpus(), 1.75);

        assert_eq!(scene.reaches("late", Failed).await.reason, Some(Reason::MaxCompletionTimeReached));
        assert!(scene.reaches("sibling", Killed).await.message.unwrap().contains("task late of its group"));
        scene.expect_free_cpus(2.75).await;
        assert_eq!(cpus(), 1.25);
        scene.driver().kill(&id("web"));
        assert_eq!(scene.reaches("web", Killed).await.executor_id.unwrap().as_str(), "e");
        scene.expect_clean().await;
        assert_eq!(scene.log().exits, [("e".to_owned(), 0)]);
    });
}

#[test]
fn each_task_has_its_own_kill_policy() {
    simulate(seeds(20).quick(2), async |sim| {
        let scene = Scene::start(&sim).await;
        let stubborn = |task| command(task, "trap; sleep 1000");
        scene.launch_group([stubborn("a").kill_grace(secs(20)), stubborn("b")]).await;
        scene.sleep(2).await;
        let start = sim.clock().now();
        scene.driver().kill(&id("a"));
        for (task, seconds) in [("a", 20), ("b", 23)] {
            scene.reaches(task, Killed).await;
            assert_eq!((sim.clock().now() - start).as_secs(), seconds);
        }
    });
}

#[test]
fn killing_a_queued_task_kills_its_group() {
    simulate(seeds(20).quick(2), async |sim| {
        let scene = Scene::start(&sim).await;
        sim.network().filter(filters::of(|_: &agent_executor::ToAgent, _| Verdict::Drop));
        scene.launch_group([command("a", FOREVER), command("b", FOREVER)]).await;
        scene.sleep(1).await;
        scene.driver().kill(&id("b"));
        for task in ["a", "b"] {
            assert_eq!(scene.reaches(task, Killed).await.reason, Some(Reason::TaskKilledDuringLaunch));
        }
        scene.expect_clean().await;
        assert_eq!(scene.cluster.ledger().starts(), []);
    });
}

#[test]
fn invalid_groups_fail_as_a_whole() {
    simulate(seeds(1), async |sim| {
        let scene = Scene::start(&sim).await;
        let (valid, other) = (default_executor, || command("other", "true"));
        let cases = [
            (ExecutorInfo { resources: Resources::none(), ..valid() }, other(), "at least 0.01 cpus"),
            (ExecutorInfo { command: Some(CommandInfo::shell("x")), ..valid() }, other(), "takes no command"),
            (ExecutorInfo { kind: None, command: Some(CommandInfo::shell("x")), ..valid() }, other(), "DEFAULT or CUSTOM"),
            (ExecutorInfo { framework_id: FrameworkId::new("f").ok(), ..valid() }, other(), "another framework"),
            (valid(), other().cpus(3), "the offer has"),
            (valid(), other().user("root"), "may not run as root"),
            (valid(), TaskDraft::by(valid()).cpus(1), "nothing to run"),
            (valid(), command("7", "true"), "appears twice"),
        ];
        for (number, (executor, other, cause)) in cases.into_iter().enumerate() {
            scene.driver().launch_group(scene.offer().await, executor, [command(&number.to_string(), "true"), other]);
            let status = scene.reaches(&number.to_string(), Error).await;
            assert!(
                status.reason == Some(Reason::TaskGroupInvalid) && status.message.as_ref().unwrap().contains(cause),
                "{status:?}"
            );
        }
        scene.expect_clean().await;
        assert_eq!(scene.cluster.ledger().starts(), []);
    });
}

#[test]
fn lost_launches_and_exits_leak_no_resources() {
    simulate(seeds(20).quick(2), async |sim| {
        let scene = Scene::start(&sim).await;
        sim.network()
            .filter(filters::first(1, Verdict::Drop, |message| matches!(message, executors::ToAgent::Launch { .. })));
        scene.launch_group([command("lost", "true")]).await;
        scene.reaches("lost", Dropped).await;
        scene.expect_clean().await;
        sim.network()
            .filter(filters::first(1, Verdict::Drop, |message| matches!(message, executors::ToMaster::Exited { .. })));
        scene.launch_group([command("short", "true")]).await;
        scene.reaches("short", Finished).await;
        scene.expect_clean().await;
        assert_eq!(scene.log().exits, [("e".to_owned(), -1), ("e".to_owned(), 0)]);
    });
}

#[test]
fn groups_survive_an_agent_restart_but_not_a_reboot() {
    simulate(seeds(40).quick(2), async |sim| {
        let mut scene = Scene::start(&sim).await;
        scene.launch_group([command("long", FOREVER)]).await;
        scene.launch_group([command("short", "sleep 5; exit 3"), command("sibling", FOREVER)]).await;
        scene.reaches("sibling", Running).await;
        scene.restart_agent(10).await;
        assert_eq!(scene.reaches("short", Failed).await.message.unwrap(), "Command exited with status 3");
        scene.reaches("sibling", Killed).await;
        scene.launch_group([command("new", "true")]).await;
        scene.reaches("new", Finished).await;
        scene.cluster.reboot_agent(0);
        scene.cluster.restart_agent(0).await;
        assert_eq!(scene.reaches("long", Gone).await.reason, Some(Reason::AgentRestarted));
        scene.expect_clean().await;
    });
}

#[test]
fn groups_start_whole_whenever_the_agent_crashes() {
    simulate(seeds(200).quick(8), async |sim| {
        let mut scene = Scene::start(&sim).await;
        let offer = scene.offer().await;
        let groups = [["a", "b"], ["c", "d"]];
        let operations = groups.map(|group| {
            let tasks = group.map(|task| command(task, "sleep 3").on(offer.agent_id.clone(), id(task)));
            Operation::LaunchGroup { executor: Box::new(default_executor()), tasks: tasks.into() }
        });
        scene.driver().accept([offer], operations, Filters::default());
        let step = 1 + sim.seed() % 25;
        if matches!(select(pin!(scene.cluster.crash_agent_at_step(0, step)), pin!(scene.sleep(30))).await, Either::Left(_)) {
            scene.cluster.restart_agent(0).await;
        }
        for group in groups {
            let state = scene.first(group[0], TaskState::is_terminal).await.state;
            let other = scene.first(group[1], TaskState::is_terminal).await.state;
            // An agent that has forgotten the framework reports TASK_LOST where the master reports TASK_DROPPED.
            assert_eq!(state.without_partition_awareness(), other.without_partition_awareness());
            assert_eq!(group.map(|task| scene.cluster.ledger().counts().contains_key(&id(task))), [state == Finished; 2]);
        }
        scene.expect_clean().await;
    });
}

#[test]
fn groups_end_cleanly_on_a_faulty_network() {
    simulate(seeds(200).quick(4), async |sim| {
        let scene = Scene::start(&sim).await;
        let set_faults = |rate| {
            sim.network().lose(rate);
            sim.network().duplicate(rate);
            sim.network().reorder(rate, millis(1)..=secs(30));
        };
        set_faults(0.04);
        for number in 0..5 {
            scene.launch_group([command(&format!("a{number}"), "sleep 7"), command(&format!("b{number}"), "true")]).await;
        }
        for task in (0..5).flat_map(|number| [format!("a{number}"), format!("b{number}")]) {
            scene.first(&task, TaskState::is_terminal).await;
        }
        set_faults(0.0);
        scene.sleep(60).await;
        // The framework may hold a late copy of an offer that it has already used.
        let held = std::mem::take(&mut scene.log().offers);
        held.into_iter().for_each(|offer| scene.driver().decline(offer, Filters::default()));
        scene.expect_clean().await;
    });
}
