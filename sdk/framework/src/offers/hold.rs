//! The agents that are held for a demand until tasks there have ended, and what later demands may still run on them.

use std::{collections::BTreeMap, time::Duration};

use libprocess::time::secs;
use mesos_protocol::ids::{AgentId, TaskId};

use super::{Demand, plan::Plan};
use crate::tasks::{Task, Tasks};

/// How often the earliest start is searched for.
const SEARCH_INTERVAL: Duration = secs(1);
/// After a launch or the end of a task, an agent's free resources are missing until the master offers them again. So a hold
/// without a plan lasts until its agents' tasks have not changed for this time.
const OFFER_DELAY: Duration = secs(5);
/// The time that a backfilled task is given to start.
const LAUNCH_TIME: Duration = secs(2);

pub(super) struct Hold {
    pub(super) agents: Vec<AgentId>,
    /// The number of tasks that have to end.
    pub(super) ending: usize,
    /// When they will have ended, if all have a time limit.
    pub(super) start: Option<Duration>,
    searched_at: Duration,
    /// Set while there is no plan that starts as early.
    unconfirmed: Option<Unconfirmed>,
}

struct Unconfirmed {
    /// The tasks on the held agents.
    tasks: Vec<TaskId>,
    since: Duration,
}

impl Hold {
    /// Finds the agents on which `size` tasks fit first. `any` is a plan that may rely on all tasks, `ends` has those with a
    /// time limit, and `plan` makes a plan that relies on the given tasks only.
    pub(super) fn earliest(
        any: &Plan,
        size: u32,
        ends: &BTreeMap<&TaskId, Duration>,
        plan: impl Fn(&dyn Fn(&Task) -> bool) -> Plan,
        now: Duration,
    ) -> Hold {
        let plan_at = |time: Duration| plan(&|task| ends.get(&task.id).is_some_and(|end| *end <= time));
        let mut times = Vec::from_iter(ends.values().copied());
        times.sort_unstable();
        times.dedup();
        let start = times.get(times.partition_point(|time| plan_at(*time).fitting < size)).copied();
        let timed = start.map(plan_at);
        let chosen = timed.as_ref().unwrap_or(any);
        Hold { agents: chosen.agents.clone(), ending: chosen.ending.len(), start, searched_at: now, unconfirmed: None }
    }

    /// Whether it needs no new search yet.
    pub(super) fn is_recent(&self, now: Duration) -> bool {
        now.abs_diff(self.searched_at) < SEARCH_INTERVAL
    }

    pub(super) fn moved_to(&self, plan: &Plan) -> Hold {
        Hold { agents: plan.agents.clone(), ending: plan.ending.len(), unconfirmed: None, ..*self }
    }

    /// Chooses between this hold and the result of a new search.
    pub(super) fn renew(mut self, found: Option<Hold>, tasks: &Tasks, now: Duration) -> Option<Hold> {
        let Some(start) = self.start else { return found };
        let is_confirmed =
            found.as_ref().and_then(|found| found.start).is_some_and(|new| new <= start.max(now) + SEARCH_INTERVAL);
        if is_confirmed {
            return found;
        }
        let tasks = Vec::from_iter(self.agents.iter().flat_map(|agent| tasks.on_agent(agent)).map(|task| task.id.clone()));
        let since = match &self.unconfirmed {
            Some(earlier) if earlier.tasks == tasks || earlier.since > start => earlier.since,
            _ => now,
        };
        self.unconfirmed = Some(Unconfirmed { tasks, since });
        self.searched_at = now;
        if now.abs_diff(since) < OFFER_DELAY { Some(self) } else { found }
    }
}

/// The terms on which one agent is held.
#[derive(Clone, Copy)]
pub(super) struct Held {
    /// See [`Hold::start`].
    pub(super) start: Option<Duration>,
    /// The holder can use the revocable resources too.
    pub(super) includes_revocable: bool,
}

impl Held {
    /// The holder's start, if a task of a later demand would have ended by then.
    pub(super) fn deadline_for(&self, demand: &Demand, now: Duration) -> Option<Duration> {
        let end = now + LAUNCH_TIME + demand.time_limit?;
        self.start.filter(|start| end <= *start)
    }
}
