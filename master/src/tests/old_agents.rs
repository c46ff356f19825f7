//! Launches on agents of release 0.1.0.

use libprocess::testing::{seeds, simulate};
use mesos_protocol::checks::{CheckInfo, CheckProbe};
use mesos_protocol::executor::ExecutorInfo;
use mesos_protocol::prelude::*;
use mesos_protocol::task::TaskDraft;

use super::kit::*;

#[test]
fn only_plain_commands_are_launched() {
    simulate(seeds(1), async |sim| {
        let stage = Stage::new(&sim, flags()).await;
        let (mut agent, agent_id) = stage.admitted("db-7").await;
        let (mut shop, framework_id) = stage.subscribed(FrameworkInfo::named("shop")).await;
        let offer_ids = vec![shop.next("Offers", offers).await.remove(0).id];
        let executor = ExecutorInfo { command: Some(CommandInfo::shell("e")), ..ExecutorInfo::new("e".parse().unwrap()) };
        let checked = TaskInfo::command("true").check(CheckInfo::new(CheckProbe::Tcp { port: 80 }));
        let tasks = [("a", TaskDraft::by(executor)), ("b", checked), ("plain", TaskInfo::command("true"))];
        let operations =
            vec![Operation::launch(tasks.map(|(id, task)| task.cpus(1).on(agent_id.clone(), id.parse().unwrap())))];
        shop.say(FromScheduler::Accept { framework_id, offer_ids, operations, filters: Filters::default() }).await;
        for feature in ["custom executors or task groups", "checks"] {
            let status = shop.next("Update", update).await;
            let message = format!("agent db-7 runs version 0.1.0, which does not support {feature}; upgrade the agent");
            assert_eq!((status.state, status.message), (TaskState::Error, Some(message)));
        }
        assert_eq!(agent.next("RunTask", run_task).await.task_id.as_str(), "plain");
    });
}
