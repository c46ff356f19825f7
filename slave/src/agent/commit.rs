//! Group commit: batches checkpoint events, and holds back the actions that depend on them until they are synced.
//!
//! While the journal is stalled, as on a full or hung disk, launches fail and status updates are forwarded unsynced. Executors get no
//! acknowledgement then, so they keep their copy.

use std::collections::BTreeSet;

use libprocess::prelude::*;
use mesos_protocol::{
    ids::{ContainerId, TaskId, UpdateUuid},
    status::{Reason, TaskState},
};

use super::{Agent, Message};
use crate::{
    checkpoint::{self, Event},
    state::Phase,
    status_updates::{self, TaskKey},
};

/// Its size is bounded by the checkpointed tasks, each of which has one update and one acknowledgement under way.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) events: Vec<Event>,
    pub(super) launches: Vec<ContainerId>,
    /// Tasks for executors that were launched earlier.
    pub(super) tasks: Vec<(ContainerId, TaskKey)>,
    pub(super) to_streams: Vec<status_updates::Message>,
    pub(super) acknowledgements: BTreeSet<(ContainerId, TaskId, UpdateUuid)>,
}

#[derive(Default)]
pub(super) struct Commits {
    pub(super) next: Batch,
    writing: Option<Batch>,
    /// Why the journal cannot write.
    pub(super) stalled: Option<String>,
}

impl Commits {
    /// Drops the actions of an agent that has left its cluster.
    pub(super) fn reset(&mut self) {
        self.next = Batch { events: vec![Event::Reset], ..Batch::default() };
        self.writing.iter_mut().for_each(|batch| *batch = Batch::default());
    }
}

impl Agent {
    /// Starts the next write, if there is none under way. Runs after every message.
    pub(super) fn commit(&mut self, ctx: &mut Context<Self>) {
        if self.commits.writing.is_some() {
            return self.bypass_stall(ctx);
        }
        let mut batch = std::mem::take(&mut self.commits.next);
        let Some(checkpoint) = self.args.checkpoint.clone().filter(|_| !batch.events.is_empty()) else {
            return self.run_actions(batch, ctx);
        };
        let (reply, synced) = Reply::pair();
        let commit = checkpoint::Message::Commit(std::mem::take(&mut batch.events), reply);
        self.commits.writing = Some(batch);
        ctx.pipe(async move { checkpoint.send(commit).await.is_ok() && synced.await.is_ok() }, Message::Committed);
    }

    pub(super) fn on_committed(&mut self, ctx: &mut Context<Self>) {
        if self.commits.stalled.take().is_some() {
            tracing::info!("the journal is writable again");
        }
        if let Some(batch) = self.commits.writing.take() {
            self.run_actions(batch, ctx);
        }
    }

    fn run_actions(&mut self, batch: Batch, ctx: &mut Context<Self>) {
        for (container_id, task_id, uuid) in batch.acknowledgements {
            self.acknowledge_to_executor(&container_id, task_id, uuid, ctx);
        }
        for message in batch.to_streams {
            self.status_updates.post(message, ctx);
        }
        self.launches.waiting.extend(batch.launches);
        let mut containers = BTreeSet::new();
        for (container_id, key) in batch.tasks {
            self.state.task_mut(&key).into_iter().for_each(|entry| entry.storing = false);
            containers.insert(container_id);
        }
        containers.iter().for_each(|container_id| self.deliver(container_id, ctx));
    }

    pub(super) fn on_stalled(&mut self, cause: String) {
        if self.commits.writing.is_some() && self.commits.stalled.is_none() {
            tracing::error!(cause, "cannot write the journal; new checkpointed tasks fail until it is writable");
            self.commits.stalled = Some(cause);
        }
    }

    /// Drops the tasks that no executor has received, so that their frameworks launch them elsewhere. It does not wait for
    /// their containers to end, which needs the disk.
    pub(super) fn on_disk_hangs(&mut self, ctx: &mut Context<Self>) {
        let cause = format!("the disk of {} does not respond", self.args.work_dir.display());
        let mut dropped = Vec::new();
        let mut unneeded = BTreeSet::new();
        for (framework_id, task_id, entry) in self.state.tasks().filter(|(.., entry)| !entry.sent && !entry.is_over()) {
            let Some(executor) = self.state.executor_named(framework_id, &entry.executor_id) else { continue };
            if executor.phase() == Phase::Registering {
                unneeded.insert(executor.container_id.clone());
            }
            dropped.push((framework_id.clone(), task_id.clone()));
        }
        for key in dropped {
            self.report(&key, TaskState::Dropped, Reason::ContainerLaunchFailed, &format!("Task not started: {cause}"), ctx);
        }
        for container_id in unneeded {
            self.destroy(&container_id, ctx);
        }
        // Only a write that is under way can be marked as stalled.
        self.commit(ctx);
        self.on_stalled(cause);
    }

    fn bypass_stall(&mut self, ctx: &mut Context<Self>) {
        let Commits { next, writing: Some(writing), stalled: Some(cause) } = &mut self.commits else { return };
        let cause = cause.clone();
        let launches: Vec<_> = writing.launches.drain(..).chain(next.launches.drain(..)).collect();
        let older = std::mem::take(&mut writing.to_streams);
        let tasks: Vec<_> = writing.tasks.drain(..).chain(next.tasks.drain(..)).collect();
        for (_, key) in tasks {
            self.report(
                &key,
                TaskState::Failed,
                Reason::ContainerLaunchFailed,
                &format!("Failed to checkpoint the task: {cause}"),
                ctx,
            );
        }
        for container_id in launches {
            self.fail_launch(&container_id, &cause, ctx);
        }
        for message in older.into_iter().chain(self.commits.next.to_streams.drain(..)) {
            self.status_updates.post(message, ctx);
        }
    }
}
