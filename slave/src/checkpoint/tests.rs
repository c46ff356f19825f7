use libprocess::testing::{Sim, seeds, simulate};
use mesos_protocol::status::TaskState;

use super::*;

/// Written by an agent that was killed with two tasks: one running, and one whose failure was not yet acknowledged.
const JOURNAL_V1: &[u8] = include_bytes!("../../fixtures/journal-v1.log");

/// Written by an agent with two task groups on the second run of a default executor.
const JOURNAL_V1_GROUPS: &[u8] = include_bytes!("../../fixtures/journal-v1-groups.log");

/// Also checks that compaction loses nothing.
async fn open(sim: &Sim, journal: &[u8]) -> Checkpoint {
    let node = sim.node("10.0.0.1:5051").start().await;
    let directory = Path::new("/w/meta/journal");
    node.disk().create_dir_all(directory).await.unwrap();
    node.disk().write_atomic(&directory.join("journal-0000000000000001.log"), journal.to_vec()).await.unwrap();
    open_journal(&node, Path::new("/w"), true).await.unwrap();
    let actor = node.spawn::<Checkpoint>("checkpoint", ()).await.unwrap();
    let stored = actor.ask(Message::Load, secs(1)).await.unwrap();

    let mut compacted = Checkpoint::default();
    stored.compact().unwrap().iter().for_each(|event| compacted.apply(event));
    assert_eq!(compacted, stored);
    stored
}

#[test]
fn version_1_opens_and_compacts_without_loss() {
    simulate(seeds(1), async |sim| {
        let stored = open(&sim, JOURNAL_V1).await;
        assert_eq!(stored.identity.as_ref().unwrap().info.hostname, "host-1");
        let states =
            |task: &StoredTask| (task.acknowledged.last().unwrap().state, task.pending.back().map(|status| status.state));
        let tasks: Vec<_> = stored.tasks.values().map(states).collect();
        assert_eq!(tasks, [(TaskState::Running, None), (TaskState::Running, Some(TaskState::Failed))]);
    });
}

#[test]
fn executors_and_groups_open() {
    simulate(seeds(1), async |sim| {
        let stored = open(&sim, JOURNAL_V1_GROUPS).await;
        let runs: Vec<_> =
            stored.executors.values().map(|executor| (executor.run.executor_id.as_str(), executor.run.sequence)).collect();
        assert_eq!(runs, [("pod", 2)]);
        let groups: Vec<_> = stored.tasks.keys().map(|key| (key.1.as_str(), stored.groups[key].as_str())).collect();
        assert_eq!(groups, [("main", "main"), ("other", "other"), ("sidecar", "main")]);
    });
}

#[test]
fn events_have_a_layout() {
    assert!(!libprocess::WireType::of::<super::Event>().layout().unwrap().text().contains("(unknown)"));
}
