//! Keeps a job's tasks off agents on which they fail. Nothing here is stored: a new leader finds such an agent again.

use std::{collections::BTreeMap, time::Duration};

use libprocess::collections::LookupMap;
use mesos_framework::prelude::*;

use super::{Definition, Job, slots::Executor};
use crate::model::AvoidedAgent;

/// An agent is avoided if the job's usual rate of failures makes its streak less likely than this.
const IMPLAUSIBLE: f64 = 0.001;
const MIN_STREAK: u32 = 5;
/// The first time for which an agent is avoided, by whether a task has ever succeeded there. It doubles each time.
const AVOID_WORKING: Duration = secs(10);
const AVOID_BROKEN: Duration = mins(10);
const MAX_DOUBLINGS: u32 = 7;
/// How long retries wait for another agent, likewise.
const DIVERT_WORKING: Duration = secs(5);
const DIVERT_BROKEN: Duration = mins(1);
/// The number of tasks whose failed attempts are remembered, and the number of agents for each.
const MAX_DIVERTED: usize = 1024;
const MAX_REMEMBERED_AGENTS: usize = 4;

#[derive(Default)]
pub(crate) struct Hosts {
    records: LookupMap<AgentId, Record>,
    avoided: BTreeMap<AgentId, Avoidance>,
    /// Where each task that is being retried has failed, latest first.
    failed_on: LookupMap<u32, Vec<AgentId>>,
    diversion: Option<Diversion>,
    /// A few agents that fit the job and are not avoided. `None` after a change.
    candidates: Option<Vec<AgentId>>,
    successes: u32,
    /// Failures after which the same agent had a success, and which were therefore the tasks' own.
    usual_failures: u32,
    /// Tasks have failed on all of the job's agents since the last success.
    fails_everywhere: bool,
    /// The [excluded](Hosts::excluded) agents have changed.
    pub(super) has_changed: bool,
}

#[derive(Default)]
struct Record {
    has_succeeded: bool,
    /// Failures since the last success.
    streak: u32,
    times_avoided: u32,
}

struct Avoidance {
    host: String,
    reason: String,
    until: Duration,
}

/// The first waiting task has failed on these agents, so the job looks for slots elsewhere.
struct Diversion {
    agents: Vec<AgentId>,
    /// `None` once the job has given that up.
    until: Option<Duration>,
}

impl Hosts {
    /// The agents that a retry is waiting to get away from.
    pub(crate) fn diverted_from(&self) -> &[AgentId] {
        match &self.diversion {
            Some(Diversion { agents, until: Some(_) }) => agents,
            _ => &[],
        }
    }

    /// The agents on which the job wants no slots.
    pub(super) fn excluded(&self) -> impl Iterator<Item = AgentId> {
        self.avoided.keys().chain(self.diverted_from()).cloned()
    }

    pub(super) fn avoids(&self, agent: &AgentId) -> bool {
        self.avoided.contains_key(agent)
    }

    pub(crate) fn describe(&self) -> impl Iterator<Item = AvoidedAgent> {
        self.avoided.iter().map(|(agent, avoidance)| AvoidedAgent {
            agent_id: agent.to_string(),
            host: avoidance.host.clone(),
            reason: avoidance.reason.clone(),
            until: avoidance.until.as_secs_f64(),
        })
    }

    pub(super) fn next_expiry(&self) -> Option<Duration> {
        let diversion = self.diversion.as_ref().and_then(|diversion| diversion.until);
        self.avoided.values().map(|avoidance| avoidance.until).chain(diversion).min()
    }

    pub(super) fn expire(&mut self, now: Duration) {
        self.avoided.retain(|_, avoidance| avoidance.until > now);
        if let Some(diversion) = &mut self.diversion {
            diversion.until.take_if(|until| *until <= now);
        }
        self.note_change();
    }

    fn note_change(&mut self) {
        self.candidates = None;
        self.has_changed = true;
    }

    fn avoid_none(&mut self) {
        if !self.avoided.is_empty() {
            self.avoided.clear();
            self.note_change();
        }
    }

    fn candidates(&mut self, definition: &Definition, step: &Step) -> &[AgentId] {
        self.candidates.get_or_insert_with(|| {
            let demand = definition.demand(1).excluding(self.avoided.keys().cloned());
            step.agents_for(&demand).take(MAX_REMEMBERED_AGENTS + 1).cloned().collect()
        })
    }

    fn has_alternative(&mut self, agent: &AgentId, definition: &Definition, step: &Step) -> bool {
        self.candidates(definition, step).iter().any(|other| other != agent)
    }

    /// A job never avoids the last agents that it can use.
    pub(super) fn on_agents(&mut self, definition: &Definition, step: &Step) {
        self.candidates = None;
        if !self.avoided.is_empty() && self.candidates(definition, step).is_empty() {
            self.avoid_none();
        }
    }

    pub(super) fn on_success(&mut self, agent: &AgentId) {
        let record = self.records.entry(agent.clone()).or_default();
        self.usual_failures += record.streak;
        record.has_succeeded = true;
        record.streak = 0;
        self.successes += 1;
        self.fails_everywhere = false;
    }

    pub(super) fn on_retry(&mut self, position: u32, agent: &AgentId) {
        if self.failed_on.len() < MAX_DIVERTED || self.failed_on.contains_key(&position) {
            let agents = self.failed_on.entry(position).or_default();
            agents.insert(0, agent.clone());
            agents.truncate(MAX_REMEMBERED_AGENTS);
        }
    }

    /// A task will not run again.
    pub(super) fn forget(&mut self, position: u32) {
        self.failed_on.remove(&position);
    }

    /// No retry waits for another agent any more.
    pub(super) fn end_diversion(&mut self) {
        self.has_changed |= self.diversion.take().is_some();
    }

    /// Whether a task should go to another agent than this one.
    pub(super) fn diverts(&mut self, position: u32, agent: &AgentId, definition: &Definition, step: &Step) -> bool {
        let Some(tried) = self.failed_on.get(&position).filter(|tried| tried.contains(agent)).cloned() else { return false };
        let has_given_up = self.diversion.as_ref().is_some_and(|diversion| diversion.until.is_none());
        !has_given_up && self.candidates(definition, step).iter().any(|other| !tried.contains(other))
    }

    /// Looks for a slot for a task that is [diverted](Self::diverts).
    pub(super) fn begin_diversion(&mut self, position: u32, now: Duration) {
        let Some(agents) = self.failed_on.get(&position) else { return };
        if self.diverted_from() != agents {
            let works = |agent: &AgentId| self.records.get(agent).is_some_and(|record| record.has_succeeded);
            let period = if agents.iter().all(works) { DIVERT_WORKING } else { DIVERT_BROKEN };
            self.diversion = Some(Diversion { agents: agents.clone(), until: Some(now + period) });
            self.has_changed = true;
        }
    }
}

impl Job {
    /// Counts the failure of a task's command. `executor` is not among the live ones during this call.
    pub(super) fn suspect(&mut self, executor: &Executor, how: &str, step: &Step) {
        let hosts = &mut self.hosts;
        let record = hosts.records.entry(executor.agent.clone()).or_default();
        record.streak += 1;
        let streak = record.streak;
        // Before the first results, one task in four is assumed to fail.
        let rate = f64::from(hosts.usual_failures + 1) / f64::from(hosts.usual_failures + hosts.successes + 4);
        let is_plausible = streak < MIN_STREAK || rate.powf(streak.into()) >= IMPLAUSIBLE;
        if is_plausible || hosts.fails_everywhere || hosts.avoids(&executor.agent) {
            return;
        }
        let is_elsewhere = |agent: &AgentId| *agent != executor.agent && !hosts.avoids(agent);
        let runs_elsewhere = self.executors.live.values().any(|other| is_elsewhere(&other.agent));
        if runs_elsewhere {
            let reason = format!("{streak} tasks in a row failed there; the last {how}");
            self.avoid(&executor.agent, self.host_of(executor), reason, step);
        } else if hosts.successes == 0 && !hosts.avoided.is_empty() {
            hosts.fails_everywhere = true;
            hosts.avoid_none();
        }
    }

    pub(super) fn host_of(&self, executor: &Executor) -> String {
        self.sandboxes.get(&executor.number).map(|sandbox| sandbox.host.clone()).unwrap_or_default()
    }

    /// If no other agent is left, all are tried again instead. A gang avoids none, since it may need them all.
    pub(super) fn avoid(&mut self, agent: &AgentId, host: String, reason: String, step: &Step) {
        if self.spec().gang.is_some() || self.hosts.avoids(agent) {
            return;
        }
        if !self.hosts.has_alternative(agent, &self.definition, step) {
            return self.hosts.avoid_none();
        }
        tracing::warn!(job = self.id, %agent, reason, "avoiding an agent");
        let record = self.hosts.records.entry(agent.clone()).or_default();
        let period = if record.has_succeeded { AVOID_WORKING } else { AVOID_BROKEN };
        let until =
            step.now() + libprocess::backoff::doubled_times(period, record.times_avoided.min(MAX_DOUBLINGS), Duration::MAX);
        record.times_avoided += 1;
        self.hosts.avoided.insert(agent.clone(), Avoidance { host, reason, until });
        self.hosts.diversion = None;
        self.hosts.note_change();
    }
}
