//! Runs one replica on every agent. Each agent is assigned an index, and the usual strategies then apply to those indexes.
//!
//! The assignments are not stored. A new leader takes them from the sites of the tasks.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
};

use mesos_protocol::ids::AgentId;

use super::{Replica, Replicas, Target};
use crate::{Step, agents::READ_INTERVAL, maintenance::Phase, offers::Demand};

/// Why an index is in service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    /// It should have the target's version.
    Wanted,
    /// Its agent is unreachable or takes no new tasks, so its task of this version is not updated.
    Frozen(u64),
    /// The target's constraints exclude its agent. Its task of this version serves until the other replicas are in place.
    Excluded(u64),
}

struct Assignment {
    agent: AgentId,
    standing: Standing,
}

#[derive(Default)]
pub(super) struct Coverage {
    assignments: BTreeMap<u32, Assignment>,
    /// The listed agents that can and should get a task.
    eligible: BTreeSet<AgentId>,
    /// The generation of the list and the version from which `eligible` was computed.
    source: Option<(u64, u64)>,
    /// An eligible agent has no replica, because of the target's count.
    is_at_limit: bool,
}

impl Coverage {
    pub(super) fn agent(&self, index: u32) -> Option<&AgentId> {
        self.assignments.get(&index).map(|assignment| &assignment.agent)
    }

    /// Whether the replica's task could not be replaced on its agent.
    pub(super) fn keeps_task(&self, index: u32) -> bool {
        self.standing(index).is_some_and(|standing| standing != Standing::Wanted)
    }

    fn standing(&self, index: u32) -> Option<Standing> {
        self.assignments.get(&index).map(|assignment| assignment.standing)
    }

    fn excluded(&self) -> Vec<u32> {
        let excluded = self.assignments.iter().filter(|(_, one)| matches!(one.standing, Standing::Excluded(_)));
        excluded.map(|(index, _)| *index).collect()
    }

    /// It visits all agents only after a change of their list, or of the version.
    fn find_eligible(&mut self, version: u64, demand: &Demand, step: &Step) {
        let Some(connected) = &step.agents.connected else { return };
        let source = Some((step.agents.generation, version));
        if self.source == source {
            return;
        }
        self.source = source;
        self.eligible.clear();
        let role = demand.role.as_ref().unwrap_or(&step.settings.role);
        for (id, agent) in connected {
            let cpus = agent.total.named(&mesos_protocol::resources::Name::CPUS).allocatable_to(role);
            if agent.takes_tasks && demand.allows(&agent.location) && !cpus.is_empty() {
                self.eligible.insert(id.clone());
            }
        }
    }

    /// `None` if the replica has to go.
    fn standing_on(&self, agent: &AgentId, replica: &Replica, demand: &Demand, step: &Step) -> Option<Standing> {
        if let Some(run) = replica.unreachable() {
            return if self.is_at_limit { None } else { Some(Standing::Frozen(run.version)) };
        }
        match step.maintenance.phase(agent) {
            Some(Phase::Begun) => return None,
            None if self.eligible.contains(agent) => return Some(Standing::Wanted),
            Some(Phase::Near) | None => {}
        }
        // Of two tasks, the older one has proved itself.
        let run = replica.runs().filter(|run| !run.is_stopping).last()?;
        Some(match step.agents.get(agent) {
            Some(listed) if demand.allows(&listed.location) => Standing::Frozen(run.version),
            Some(_) => Standing::Excluded(run.version),
            // The agent will return or be reported as lost. After a master failover, all agents are missing for a moment.
            None => Standing::Wanted,
        })
    }
}

impl Replicas {
    /// The number of replicas that should run. [On every agent](Target::is_on_every_agent), it follows the agents.
    pub fn wanted(&self) -> u32 {
        let Some(coverage) = &self.coverage else { return self.count };
        let is_unreachable = |index: &u32| self.replicas.get(index).is_some_and(|replica| replica.unreachable().is_some());
        coverage.assignments.keys().filter(|index| !is_unreachable(index)).count() as u32
    }

    /// The id and host name of the agent that a replica of a group on every agent is meant for.
    pub fn assigned_agent<'a>(&'a self, index: u32, step: &'a Step) -> Option<(&'a AgentId, &'a str)> {
        let agent = self.coverage.as_ref()?.agent(index)?;
        Some((agent, step.agents.get(agent)?.location.hostname()))
    }

    /// Why a group [on every agent](Target::is_on_every_agent) may lack replicas, apart from those that wait for resources.
    pub fn why_incomplete<'a>(&self, step: &'a Step) -> Option<&'a str> {
        let coverage = self.coverage.as_ref()?;
        if step.agents.failure.is_some() {
            step.agents.failure.as_deref()
        } else if coverage.source.is_none() {
            Some("waiting for the list of agents")
        } else if coverage.eligible.is_empty() {
            Some("no active agent satisfies the constraints and can be used by this role")
        } else if coverage.is_at_limit {
            Some("some agents have no instance, because the limit is reached; divide the agents by constraints")
        } else {
            None
        }
    }

    pub(super) fn advance_on_every_agent(&mut self, target: &Target<'_>, step: &mut Step) {
        step.agents.watch(&self.group);
        self.assign_agents(target, step);
        self.advance_assigned(target, step);

        if target.is_held || !self.are_wanted_in_place(target) {
            return;
        }
        let Some(coverage) = &mut self.coverage else { return };
        let excluded = coverage.excluded();
        for index in &excluded {
            coverage.assignments.remove(index);
        }
        if !excluded.is_empty() {
            self.advance_assigned(target, step);
        }
    }

    pub(super) fn has_converged_on_every_agent(&self, target: &Target<'_>) -> bool {
        self.are_wanted_in_place(target) && self.coverage.as_ref().is_some_and(|coverage| coverage.excluded().is_empty())
    }

    fn are_wanted_in_place(&self, target: &Target<'_>) -> bool {
        let Some(coverage) = &self.coverage else { return false };
        let mut has_version = false;
        for (index, replica) in &self.replicas {
            let is_in_place = replica.is_in_place(target.version);
            match coverage.standing(*index) {
                Some(Standing::Wanted) if !is_in_place && !replica.is_deferred() => return false,
                None if replica.has_tasks() => return false,
                _ => has_version |= is_in_place,
            }
        }
        // Otherwise an update with a mistyped constraint would succeed, by stopping all replicas.
        has_version && coverage.source.is_some()
    }

    fn assign_agents(&mut self, target: &Target<'_>, step: &Step) {
        let demand = (target.demand)(target.version);
        let coverage = self.coverage.get_or_insert_default();
        coverage.find_eligible(target.version, &demand, step);

        let previous = take(&mut coverage.assignments);
        let mut covered = BTreeSet::new();
        // A task that is found after a restore may run on an agent that another index was waiting for.
        let (running, idle): (Vec<_>, Vec<_>) = self.replicas.range(..target.count).partition(|(_, one)| one.has_tasks());
        for (index, replica) in running.into_iter().chain(idle) {
            let running_on = replica.runs().next().map(|run| &run.site.agent);
            if let Some(agent) = running_on.or(previous.get(index).map(|assignment| &assignment.agent))
                && !covered.contains(agent)
                && let Some(standing) = coverage.standing_on(agent, replica, &demand, step)
            {
                covered.insert(agent);
                coverage.assignments.insert(*index, Assignment { agent: agent.clone(), standing });
            }
        }

        let mut indexes = 0..target.count;
        coverage.is_at_limit = false;
        for agent in coverage.eligible.iter().filter(|agent| !covered.contains(agent)) {
            if step.maintenance.phase(agent).is_some() {
                // No callback reports the end of the maintenance of an agent without tasks.
                self.alarm.set(step.now + READ_INTERVAL);
                continue;
            }
            let is_free = |index: &u32| {
                !coverage.assignments.contains_key(index) && !self.replicas.get(index).is_some_and(Replica::has_tasks)
            };
            let Some(index) = indexes.find(is_free) else {
                coverage.is_at_limit = true;
                break;
            };
            coverage.assignments.insert(index, Assignment { agent: agent.clone(), standing: Standing::Wanted });
        }
    }

    fn advance_assigned(&mut self, target: &Target<'_>, step: &mut Step) {
        let mut versions = BTreeMap::new();
        for (index, assignment) in self.coverage.iter().flat_map(|coverage| &coverage.assignments) {
            let version = match assignment.standing {
                Standing::Wanted => target.version,
                Standing::Frozen(version) | Standing::Excluded(version) => version,
            };
            versions.insert(*index, version);
        }
        let count = versions.last_key_value().map_or(0, |(index, _)| index + 1);
        let version_of = |index| versions.get(&index).copied();
        // An index means no particular agent, so only the whole group can wait.
        let waits = (0..target.count).all(|index| target.waiting.contains(&index));
        let waiting = if waits { BTreeSet::from_iter(0..count) } else { BTreeSet::new() };
        let assigned = Target {
            count,
            versions: Some(&version_of),
            skips_leaving: true,
            order: None,
            stands_in_for: None,
            waiting,
            last: target.last.clone(),
            ..*target
        };
        self.advance_indexes(&assigned, step);
    }
}
