//! The durable actor that holds the agent's identity, its checkpointed executors and tasks, and their status update streams.
//!
//! They share one history, so that a crash at any write leaves them consistent. The agent keeps a working copy and never
//! blocks on the disk; see `agent/commit.rs`.

#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, VecDeque},
    io,
    net::SocketAddr,
    path::Path,
    sync::Arc,
};

use libprocess::{Durable, prelude::*};
use mesos_protocol::{
    agent::AgentInfo,
    executor::ExecutorInfo,
    framework::FrameworkInfo,
    ids::{AgentId, ClusterId, ContainerId, FrameworkId, TaskId, Term, UpdateUuid},
    messages::executors::RunId,
    status::TaskStatus,
    task::TaskInfo,
};

use crate::{agent, status_updates::TaskKey};

/// The stored format. Append new variants, and never change a field.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, Wire)]
#[wire(name = "mesos.agent.checkpoint", version = 1)]
pub(crate) enum Event {
    Registered(Identity),
    /// The agent has left the cluster. Its remaining containers are orphans.
    Reset,
    Launched(FrameworkId, StoredTask),
    Updated(FrameworkId, TaskStatus),
    Acknowledged(TaskKey, UpdateUuid),
    FrameworkUpdated(FrameworkId, Arc<FrameworkInfo>),
    FrameworkRemoved(FrameworkId),
    ExecutorLaunched(StoredExecutor),
    ExecutorExited(ContainerId),
    /// A launched task belongs to the group that starts with the second task.
    Grouped(TaskKey, TaskId),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub(crate) agent_id: AgentId,
    pub(crate) cluster_id: ClusterId,
    pub(crate) term: Term,
    pub(crate) info: Arc<AgentInfo>,
    /// Where executors reconnect.
    pub(crate) address: SocketAddr,
    pub(crate) boot_id: Option<String>,
}

/// A custom or default executor, until it exits. A command executor is derived from its task.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct StoredExecutor {
    pub(crate) framework: Arc<FrameworkInfo>,
    pub(crate) run: RunId,
    pub(crate) info: Arc<ExecutorInfo>,
    pub(crate) container_id: ContainerId,
}

/// A task, until its terminal update is acknowledged.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct StoredTask {
    pub(crate) framework: Arc<FrameworkInfo>,
    pub(crate) info: Arc<TaskInfo>,
    pub(crate) container_id: ContainerId,
    /// The user that it really runs as.
    pub(crate) user: Option<String>,
    /// Of consecutive updates with the same state, only the last is kept.
    pub(crate) acknowledged: Vec<TaskStatus>,
    pub(crate) pending: VecDeque<TaskStatus>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Checkpoint {
    pub(crate) identity: Option<Identity>,
    pub(crate) tasks: BTreeMap<TaskKey, StoredTask>,
    pub(crate) executors: BTreeMap<ContainerId, StoredExecutor>,
    pub(crate) groups: BTreeMap<TaskKey, TaskId>,
}

#[derive(Debug)]
pub(crate) enum Message {
    Load(Reply<Checkpoint>),
    /// Writes the events atomically, and replies when they are synced.
    Commit(Vec<Event>, Reply<()>),
}

impl Durable for Checkpoint {
    type Event = Event;

    fn apply(&mut self, event: &Event) {
        match event.clone() {
            Event::Registered(identity) => self.identity = Some(identity),
            Event::Reset => *self = Checkpoint::default(),
            Event::Launched(id, task) => drop(self.tasks.insert((id, task.info.task_id.clone()), task)),
            Event::Updated(id, status) => {
                if let Some(task) = self.tasks.get_mut(&(id, status.task_id.clone())) {
                    task.pending.push_back(status);
                }
            }
            Event::Acknowledged(key, uuid) => self.acknowledge(&key, uuid),
            Event::FrameworkUpdated(id, info) => {
                self.tasks.iter_mut().filter(|(key, _)| key.0 == id).for_each(|(_, task)| task.framework = info.clone());
                let executors = self.executors.values_mut().filter(|executor| executor.run.framework_id == id);
                executors.for_each(|executor| executor.framework = info.clone());
            }
            Event::FrameworkRemoved(id) => {
                self.tasks.retain(|key, _| key.0 != id);
                self.groups.retain(|key, _| key.0 != id);
                self.executors.retain(|_, executor| executor.run.framework_id != id);
            }
            Event::ExecutorLaunched(executor) => drop(self.executors.insert(executor.container_id.clone(), executor)),
            Event::ExecutorExited(container_id) => drop(self.executors.remove(&container_id)),
            Event::Grouped(key, first) => drop(self.groups.insert(key, first)),
        }
    }

    fn compact(&self) -> Option<Vec<Event>> {
        let tasks = self.tasks.iter().map(|(key, task)| Event::Launched(key.0.clone(), task.clone()));
        let groups = self.groups.iter().map(|(key, first)| Event::Grouped(key.clone(), first.clone()));
        let tasks = self.executors.values().cloned().map(Event::ExecutorLaunched).chain(tasks).chain(groups);
        Some([self.identity.clone().map_or(Event::Reset, Event::Registered)].into_iter().chain(tasks).collect())
    }
}

impl Checkpoint {
    fn acknowledge(&mut self, key: &TaskKey, uuid: UpdateUuid) {
        let Some(task) = self.tasks.get_mut(key) else { return };
        let Some(status) = task.pending.pop_front_if(|status| status.uuid == Some(uuid)) else { return };
        if status.state.is_terminal() {
            self.tasks.remove(key);
            self.groups.remove(key);
        } else {
            task.acknowledged.pop_if(|last| last.state == status.state);
            task.acknowledged.truncate(crate::state::HISTORY_MAX - 1);
            task.acknowledged.push(TaskStatus { data: None, ..status });
        }
    }
}

impl Actor for Checkpoint {
    type Args = ();
    type Message = Message;

    async fn start(_: (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.recover(Checkpoint::default()).await
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Load(reply) => reply.send(self.clone()),
            Message::Commit(events, reply) => {
                ctx.persist_all(self, events).await?;
                reply.send(());
            }
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        let id = self.identity.as_ref().map(|identity| &identity.agent_id);
        Inspection(serde_json::json!({ "id": id, "tasks": self.tasks.len() }))
    }
}

/// Opens `meta/journal`, unless the node has a journal. Without `strict`, an unreadable one moves to `meta/journal.damaged`.
pub(crate) async fn open_journal(node: &Node, work_dir: &Path, strict: bool) -> Result<(), Exit> {
    if node.has_journal() {
        return Ok(());
    }
    let (path, aside) = (work_dir.join("meta/journal"), work_dir.join("meta/journal.damaged"));
    let Err(error) = node.open_journal_retrying(&path, on_stall).await else { return Ok(()) };
    if strict {
        return Err(Exit::failed(format!(
            "{error}. With --no-strict, the agent kills its old tasks and registers under a new id"
        )));
    }
    tracing::warn!(%error, moved_to = %aside.display(), "cannot read the journal; starting as a new agent");
    node.metrics().counter("slave/recovery_errors").increment();
    let disk = node.disk();
    disk.create_dir_all(&aside).await?;
    for entry in disk.list(&path).await? {
        disk.write_atomic(&aside.join(&entry.name), disk.read(&path.join(&entry.name)).await?).await?;
    }
    disk.remove(&path).await?;
    Ok(node.open_journal_retrying(&path, on_stall).await?)
}

fn on_stall(node: &Node, error: &io::Error) {
    if let Some(agent) = node.find("agent") {
        // The next failed attempt repeats a message that did not fit.
        let _ = agent.tell(agent::Message::Stalled(error.to_string()));
    }
}
