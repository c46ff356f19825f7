//! [`Ledger`]: which task began and ended where, as the machines saw it.

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc, time::Duration};

use mesos_protocol::{
    ids::{ExecutorId, FrameworkId, TaskId},
    task::TaskInfo,
};
use parking_lot::Mutex;

use crate::Volumes;

/// A command that began to run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Start {
    /// The task's framework.
    pub framework_id: FrameworkId,
    /// The task's id.
    pub task_id: TaskId,
    /// The agent's node.
    pub agent: SocketAddr,
    /// When, on the run's clock.
    pub at: Duration,
    /// When it ended, if it has.
    pub ended: Option<Duration>,
}

/// An item that a batch executor began to run.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ItemStart {
    /// Which executor ran it.
    pub executor_id: ExecutorId,
    /// The agent's node.
    pub agent: SocketAddr,
    /// The Unix user, if the agent switches users.
    pub user: Option<String>,
    /// All of its variables, such as `MESOS_JOB_ID` and `MESOS_ARRAY_INDEX`.
    pub environment: BTreeMap<String, String>,
    /// When, on the run's clock.
    pub at: Duration,
    /// When it ended, if it has.
    pub ended: Option<Duration>,
}

/// All commands of a cluster. Clones share it.
#[derive(Clone, Default)]
pub struct Ledger {
    starts: Arc<Mutex<Vec<Start>>>,
    items: Arc<Mutex<Vec<ItemStart>>>,
    tasks: Arc<Mutex<BTreeMap<TaskId, Arc<TaskInfo>>>>,
    volumes: Volumes,
}

impl Ledger {
    pub(crate) fn began(&self, start: Start) -> usize {
        let mut starts = self.starts.lock();
        starts.push(start);
        starts.len() - 1
    }

    pub(crate) fn ended(&self, entry: usize, at: Duration) {
        if let Some(start) = self.starts.lock().get_mut(entry) {
            start.ended.get_or_insert(at);
        }
    }

    pub(crate) fn item_began(&self, start: ItemStart) -> usize {
        let mut items = self.items.lock();
        items.push(start);
        items.len() - 1
    }

    pub(crate) fn item_ended(&self, entry: usize, at: Duration) {
        self.items.lock()[entry].ended = Some(at);
    }

    pub(crate) fn describe(&self, task: &TaskInfo) {
        self.tasks.lock().insert(task.task_id.clone(), Arc::new(task.clone()));
    }

    /// A command task as its executor got it.
    #[doc(hidden)]
    pub fn task(&self, id: &TaskId) -> Option<Arc<TaskInfo>> {
        self.tasks.lock().get(id).cloned()
    }

    /// What the persistent volumes hold.
    #[doc(hidden)]
    pub fn volumes(&self) -> &Volumes {
        &self.volumes
    }

    /// All items of batch jobs that began, in order. The other methods know neither them nor their slots.
    pub fn items(&self) -> Vec<ItemStart> {
        self.items.lock().clone()
    }

    /// All commands that began, in order.
    pub fn starts(&self) -> Vec<Start> {
        self.starts.lock().clone()
    }

    /// How often each task began.
    pub fn counts(&self) -> BTreeMap<TaskId, usize> {
        let mut counts = BTreeMap::new();
        for start in self.starts.lock().iter() {
            *counts.entry(start.task_id.clone()).or_default() += 1;
        }
        counts
    }

    /// Commands that run now.
    pub fn running(&self) -> Vec<Start> {
        self.starts.lock().iter().filter(|start| start.ended.is_none()).cloned().collect()
    }
}
