//! Decides from an app's instances alone how many to launch and which to kill, so any incarnation can continue an upgrade.

use std::{collections::BTreeSet, time::Duration};

use libprocess::collections::Collect;
use mesos_driver::placement::{Constraint, Placed};
use mesos_framework::maintenance::Phase;

use super::instance::Instance;
use crate::{
    model::{
        App, Time,
        app::{EVERY_AGENT, KillSelection, SINGLE_INSTANCE, UpgradeStrategy},
    },
    scheduler::maintenance::Leaving,
};

/// How long an instance of a watched version must stay ready before it replaces an old one.
pub(super) const WATCH_TIME: Duration = Duration::from_secs(5);

pub(super) struct Rollout<'a> {
    pub(super) rules: &'a App,
    pub(super) constraints: &'a [Constraint],
    /// If set, instances of other generations are replaced.
    pub(super) generation: Option<Time>,
    /// The present time, if a new instance counts as ready only after [`WATCH_TIME`].
    pub(super) watched_at: Option<Time>,
    pub(super) agents: usize,
    /// Scaling down does not wait for the remaining instances.
    pub(super) shrinks: bool,
    pub(super) leaving: &'a Leaving,
}

#[derive(Default)]
pub(super) struct Decision {
    pub(super) kill: Vec<String>,
    pub(super) launch: usize,
    /// Apart from `launch`, each agent without an instance gets one.
    pub(super) every_agent: bool,
    /// An instance with volumes is unreachable. Its host may return with a new agent id, and offer them.
    seeks_volumes: bool,
    pub(super) converged: bool,
}

impl Decision {
    pub(super) fn wants_offers(&self) -> bool {
        self.launch > 0 || self.every_agent || self.seeks_volumes
    }
}

pub(super) fn agents<'a>(instances: impl Iterator<Item = &'a Instance>) -> usize {
    instances.filter(|instance| instance.is_active()).map(|instance| &instance.agent_id).collect_set().len()
}

/// The fewest ready instances and the most instances during an upgrade to `wanted`.
pub(crate) fn limits(rules: &App, strategy: &UpgradeStrategy, wanted: usize, ready: usize) -> (usize, usize) {
    // The margin keeps rounding errors, as in 100 × 0.07, from crossing a whole number.
    let min = (wanted as f64 * strategy.minimum_health_capacity - 1e-9).ceil() as usize;
    let max = wanted + (wanted as f64 * strategy.maximum_over_capacity + 1e-9) as usize;
    // Equal limits would allow no progress.
    match min == max && ready >= max {
        true if rules.has_exclusive_volumes() => (min.saturating_sub(1), max),
        true => (min, max + 1),
        false => (min, max),
    }
}

impl Rollout<'_> {
    pub(super) fn decide<'a>(&self, instances: impl Iterator<Item = &'a Instance> + Clone) -> Decision {
        let mut decision = self.plan(instances.clone(), &self.rules.upgrade_strategy, |_| false);
        let phase = |one: &Instance| self.leaving.get(&one.agent_id).copied();
        let must_move = |one: &Instance| phase(one).is_some() || one.has_unknown_generation();
        if !instances.clone().any(|one| one.is_live() && must_move(one)) {
            return decision;
        }
        if self.rules.is_resident() || decision.every_agent {
            // These instances belong to their agents, so they only stop.
            let stopping = instances.filter(|one| one.is_active() && phase(one) == Some(Phase::Begun));
            decision.kill.extend(stopping.map(|one| one.id.clone()));
            return decision;
        }
        // Outside an upgrade, an instance stops only when its replacement is ready.
        let mut strategy = self.rules.upgrade_strategy.clone();
        let may_overlap = !self.rules.has_flag(SINGLE_INSTANCE) && !self.rules.has_exclusive_volumes();
        if may_overlap && instances.clone().all(|one| self.is_up_to_date(one) || one.inactive) {
            strategy.minimum_health_capacity = 1.0;
        }
        // A deployment does not wait for instances that have nowhere to move.
        Decision { converged: decision.converged, ..self.plan(instances, &strategy, must_move) }
    }

    fn is_up_to_date(&self, instance: &Instance) -> bool {
        self.generation.is_none_or(|generation| instance.generation == generation)
    }

    fn is_proven(&self, instance: &Instance) -> bool {
        let has_stayed_ready = |now| instance.ready_since.is_some_and(|since| since + WATCH_TIME <= now);
        instance.is_ready() && self.watched_at.is_none_or(has_stayed_ready)
    }

    /// Replaces the instances that are outdated or have to move.
    fn plan<'a>(
        &self,
        instances: impl Iterator<Item = &'a Instance> + Clone,
        strategy: &UpgradeStrategy,
        must_move: impl Fn(&Instance) -> bool,
    ) -> Decision {
        let is_current = |one: &&Instance| self.is_up_to_date(one) && !must_move(one);
        let seeks_volumes = instances.clone().any(|one| one.keeps_its_place() && one.unreachable_since.is_some());
        let (current, old): (Vec<_>, Vec<_>) = instances.clone().filter(|one| one.is_active()).partition(is_current);
        let dying: Vec<_> = instances
            .clone()
            .filter(|one| one.is_live() && one.kill_at.is_some() && one.unreachable_since.is_none())
            .collect();
        let ready: Vec<_> = current.iter().filter(|one| self.is_proven(one)).map(|one| &one.agent_id).collect();
        let upgrading = !old.is_empty() || !dying.iter().all(is_current);

        let every_agent = self.rules.has_flag(EVERY_AGENT) && self.rules.instances > 0;
        let wanted = match every_agent {
            true => agents(instances).max(if upgrading { self.agents } else { 0 }).max(1),
            false => self.rules.instances as usize,
        };
        let replaced: BTreeSet<_> = if every_agent { ready.iter().copied().collect_set() } else { BTreeSet::new() };
        let (serving, mut kill): (Vec<&Instance>, Vec<&Instance>) =
            old.iter().copied().partition(|one| one.is_ready() && !replaced.contains(&one.agent_id));
        let (min, max) = limits(self.rules, strategy, wanted, serving.len() + ready.len());

        let mut launch = wanted.saturating_sub(current.len());
        if upgrading || self.rules.has_flag(SINGLE_INSTANCE) {
            launch = launch.min(max.saturating_sub(current.len() + old.len() + dying.len()));
        }
        let converged =
            old.is_empty() && dying.is_empty() && current.len() <= wanted && (self.shrinks || ready.len() == wanted);
        kill.extend(self.victims((serving.len() + ready.len()).saturating_sub(min), serving, every_agent));
        kill.extend(self.victims(current.len().saturating_sub(wanted), current, every_agent));
        Decision {
            kill: kill.into_iter().map(|one| one.id.clone()).collect(),
            launch,
            every_agent,
            seeks_volumes,
            converged,
        }
    }

    /// Picks the least useful instances, then those of the largest `GROUP_BY` group, then by `killSelection`.
    fn victims<'a>(&self, count: usize, mut candidates: Vec<&'a Instance>, every_agent: bool) -> Vec<&'a Instance> {
        if count == 0 {
            return Vec::new();
        }
        // An instance that was unreachable during an upgrade may return with the old version.
        let latest = candidates.iter().map(|one| one.generation).max();
        let usefulness = |one: &Instance| {
            (one.unreachable_since.is_none(), one.is_running(), one.is_ready(), Some(one.generation) == latest)
        };
        candidates.sort_by_key(|one| one.staged_at);
        if self.rules.kill_selection == KillSelection::YoungestFirst {
            candidates.reverse();
        }
        candidates.sort_by_key(|one| usefulness(one));
        if every_agent {
            // The best instance on each agent goes last.
            let best: std::collections::BTreeMap<_, _> =
                candidates.iter().map(|&one| (&one.agent_id, &one.id)).collect_map();
            candidates.sort_by_key(|one| *best[&one.agent_id] == one.id);
        }
        let fields: Vec<_> =
            self.constraints.iter().filter(|one| one.operator() == "GROUP_BY").map(Constraint::field).collect();
        if !fields.is_empty() && !every_agent && count < candidates.len() {
            let mut placed = Placed::new(self.constraints, candidates.iter().map(|one| &one.location));
            for picked in 0..count {
                let peers = |one: &Instance| fields.iter().map(|field| placed.count(field, &one.location)).sum::<usize>();
                let rank = |at: &usize| (usefulness(candidates[*at]), std::cmp::Reverse(peers(candidates[*at])));
                let next = (picked..candidates.len()).min_by_key(rank).unwrap_or(picked);
                candidates[picked..=next].rotate_right(1);
                placed.remove(&candidates[picked].location);
            }
        }
        candidates.truncate(count);
        candidates
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn upgrade_limits() {
        for (wanted, ready, minimum_health_capacity, maximum_over_capacity, expected) in [
            (4, 4, 1.0, 1.0, (4, 8)),
            (4, 4, 1.0, 0.0, (4, 5)),
            (4, 4, 0.5, 0.0, (2, 4)),
            (10, 10, 0.75, 0.1, (8, 11)),
            (1, 1, 0.0, 0.0, (0, 1)),
            (6, 4, 1.0, 0.0, (6, 6)),
            (100, 100, 0.07, 0.29, (7, 129)),
        ] {
            let rules = App {
                upgrade_strategy: UpgradeStrategy { minimum_health_capacity, maximum_over_capacity },
                ..App::default()
            };
            assert_eq!(limits(&rules, &rules.upgrade_strategy, wanted, ready), expected);
        }
    }
}
