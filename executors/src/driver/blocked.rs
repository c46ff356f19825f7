//! Notices a killed task that cannot end, because the executor's thread is blocked.

use std::{collections::BTreeMap, time::Duration};

use libprocess::prelude::*;
use mesos_protocol::{
    ids::TaskId,
    task::{KillPolicy, TaskInfo},
};

use crate::kill_policy::{self, Kill};

pub(super) const PROBE_INTERVAL: Duration = secs(1);
/// A thread that runs nothing else for this long is blocked.
const PROBE_TIMEOUT: Duration = secs(2);

/// The tasks for which the executor has not reported a terminal state.
#[derive(Default)]
pub(super) struct LiveTasks(BTreeMap<TaskId, LiveTask>);

struct LiveTask {
    kill_policy: Option<KillPolicy>,
    kill: Option<Kill>,
}

impl LiveTasks {
    pub(super) fn insert(&mut self, task: &TaskInfo) {
        self.0.insert(task.task_id.clone(), LiveTask { kill_policy: task.kill_policy, kill: None });
    }

    pub(super) fn remove(&mut self, id: &TaskId) {
        self.0.remove(id);
    }

    pub(super) fn contains(&self, id: &TaskId) -> bool {
        self.0.contains_key(id)
    }

    /// The time left for the task to end, if this kill sets or shortens it.
    pub(super) fn on_kill(&mut self, id: &TaskId, policy: Option<KillPolicy>, now: Duration) -> Option<Duration> {
        let task = self.0.get_mut(id)?;
        let grace = kill_policy::grace(policy, task.kill_policy);
        if let Some(kill) = &mut task.kill {
            return kill.again(now, grace);
        }
        task.kill = Some(Kill::begin(now, grace));
        Some(grace)
    }
}

/// Whether the node's first thread, on which the executor runs, is blocked.
pub(super) async fn probe(node: Node) -> bool {
    let (reply, has_run) = Reply::pair();
    node.spawn_future(async move { reply.send(()) });
    node.within(PROBE_TIMEOUT, has_run).await.is_none()
}
