//! One attempt of a gang. No member starts before all executors are ready, and the first failure ends the rest.

use mesos_framework::prelude::*;
use mesos_protocol::ids::ExecutorId;
use serde::{Deserialize, Serialize};

use super::Job;
use crate::{
    model::JobState,
    progress::{Cell, Status},
};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct GangRun {
    master_address: String,
    master_port: u16,
    /// The number of members on each agent, in order of rank.
    layout: Vec<u32>,
    /// The members have been told to start.
    has_begun: bool,
    /// Why the attempt is being ended.
    failure: Option<String>,
    /// A member was evicted. The others may have failed because of that, even before the eviction was reported.
    #[serde(default)]
    pub(super) was_evicted: bool,
}

impl GangRun {
    fn new(placement: &Placement) -> GangRun {
        let first = &placement.members[0];
        // Other agents can reach this address, whereas they may not resolve the host name.
        let host = first.address.as_deref().and_then(|address| address.rsplit_once(':')).map(|(host, _)| host);
        GangRun {
            master_address: host.unwrap_or(&first.hostname).trim_matches(['[', ']']).to_owned(),
            master_port: first.ports.first().copied().unwrap_or(0),
            layout: placement
                .members
                .chunk_by(|one, next| one.agent == next.agent)
                .map(|local| local.len() as u32)
                .collect(),
            has_begun: false,
            failure: None,
            was_evicted: false,
        }
    }

    pub(super) fn is_running(&self) -> bool {
        self.has_begun && self.failure.is_none()
    }

    pub(super) fn variables(&self, rank: u32) -> Vec<(String, String)> {
        let mut local = self.layout.iter().flat_map(|&size| (0..size).map(move |local_rank| (local_rank, size)));
        let (local_rank, local_size) = local.nth(rank as usize).unwrap_or_default();
        let variables = [
            ("RANK", rank.to_string()),
            ("WORLD_SIZE", self.layout.iter().sum::<u32>().to_string()),
            ("LOCAL_RANK", local_rank.to_string()),
            ("LOCAL_WORLD_SIZE", local_size.to_string()),
            ("MASTER_ADDR", self.master_address.clone()),
            ("MASTER_PORT", self.master_port.to_string()),
        ];
        variables.map(|(name, value)| (name.to_owned(), value)).into()
    }
}

impl Job {
    pub(super) fn add_member(&mut self, placement: &Placement, id: &ExecutorId) {
        let Some(executor) = self.executors.live.get_mut(id) else { return };
        self.state.gang.get_or_insert_with(|| GangRun::new(placement));
        let position = placement.rank as u32;
        executor.items.insert(position);
        let cell = self.progress.get(position);
        self.progress.set(position, Cell { status: Status::Assigned, executor: executor.number, ..cell });
    }

    /// Lets the members start, once every slot is running and every executor is ready.
    pub(super) fn begin_gang(&mut self, step: &mut Step) {
        let size = self.spec().total();
        let Some(gang) = self.state.gang.as_mut().filter(|gang| !gang.has_begun && gang.failure.is_none()) else { return };
        if self.executors.live.values().any(|executor| executor.timing.is_too_late(step.now())) {
            return self.abort_gang("it was not ready in time to run ahead of another job".to_owned(), step);
        }
        let are_ready = self.executors.live.values().all(|executor| executor.is_ready);
        let are_complete = self.executors.slots() == size && self.progress.count(Status::Assigned) == size;
        if are_ready && are_complete && step.tasks_of(&self.owner).all(|slot| slot.has_started) {
            gang.has_begun = true;
            self.executors.poll(step);
        }
    }

    /// Kills the slots of the current attempt, if the job is a gang.
    pub(super) fn abort_gang(&mut self, cause: String, step: &mut Step) {
        if let Some(gang) = self.state.gang.as_mut().filter(|gang| gang.failure.is_none()) {
            gang.failure = Some(cause);
            step.cancel(&self.owner);
        }
    }

    /// After the last slot of an attempt, queues the next attempt or fails the job.
    pub(super) fn settle_gang(&mut self, step: &mut Step) {
        let Some(gang) = self.state.gang.take_if(|_| self.executors.slots() == 0) else { return };
        let size = self.spec().total();
        if self.state.verdict.is_some() || self.progress.count(Status::Succeeded) == size {
            return;
        }
        // An attempt in which no member started, or one was evicted, does not count.
        let attempt = self.progress.get(0).attempt + u8::from(gang.has_begun && !gang.was_evicted);
        if attempt > self.spec().retries {
            return self.stop(JobState::Failed, gang.failure, step);
        }
        for position in 0..size {
            self.progress.set(position, Cell { attempt, ..Cell::default() });
        }
        self.drop_tails(step);
    }
}
