//! Translates a long-running request and its deploys into a target for the library's replicas.

use std::{collections::BTreeSet, mem::replace, time::Duration};

use mesos_framework::{
    prelude::*,
    replicas::{Policy, Replicas, Target},
};

use super::{By, CleanupType, Entry, ExpiringKind, Shared, State};
use crate::model::{AgentPlacement, RunNow, time};

const DEFAULT_DEPLOY_TIMEOUT_SECONDS: u32 = 120;

impl Entry {
    pub(super) fn advance_instances(&mut self, shared: &mut Shared, step: &mut Step) {
        let mut may_switch = self.switches_at_once();
        // A further round follows only the end of a step or of a switch, and the next one needs new tasks.
        loop {
            self.advance_replicas(may_switch, shared, step);
            let is_balanced = self.advance_balancer(shared, step);
            if is_balanced && self.replicas.awaits_switch() && !may_switch {
                if !self.needs_acceptance() {
                    may_switch = true;
                    continue;
                }
                self.poll_acceptance(shared, step);
                // The deploy has failed, and the replicas have to follow.
                if !self.needs_acceptance() {
                    may_switch = self.switches_at_once();
                    continue;
                }
            }
            self.explain_kills(shared, step);
            if !self.advance_deploy(shared, step) {
                break;
            }
            may_switch = self.switches_at_once();
        }
        if !self.tasks.values().any(|task| task.is_bouncing()) {
            self.record.expiring.remove(&ExpiringKind::Bounce);
        }
    }

    /// Whether the old tasks of a step may go as soon as the new ones are healthy.
    fn switches_at_once(&self) -> bool {
        !self.record.definition.is_load_balanced() && !self.needs_acceptance()
    }

    pub(super) fn deploy_timeout(&self) -> Duration {
        let seconds = self.pending_deploy().and_then(|deploy| deploy.deploy_health_timeout_seconds);
        secs(seconds.unwrap_or(DEFAULT_DEPLOY_TIMEOUT_SECONDS).into())
    }

    fn advance_replicas(&mut self, may_switch: bool, shared: &Shared, step: &mut Step) {
        let mut replicas = replace(&mut self.replicas, Replicas::new(""));
        replicas.review(|_, run| self.tasks.get(&run.task).is_some_and(|task| task.awaits_replacement()));
        let (record, pending) = (&self.record, self.record.pending.as_ref());
        let active = record.active.as_ref().map(|marker| marker.version);
        let version = pending.map(|pending| pending.marker.version).or(active).unwrap_or(0);
        let new_count = pending.map_or(0, |pending| pending.target.min(self.definition_of(version).count()));
        let old_count = record.definition.count();

        // A paused request starts no instance of its active deploy.
        let is_paused = matches!(record.state, State::Paused | State::DeployingToUnpause | State::Deleting);
        let has_tasks = replicas.all().iter().filter(|(_, replica)| replica.runs().any(|run| !run.is_stopping));
        let kept = if is_paused && record.keeps_tasks {
            BTreeSet::from_iter(has_tasks.map(|(index, _)| *index))
        } else {
            BTreeSet::new()
        };
        let versions = |index: u32| match index {
            _ if index < new_count => Some(version),
            _ if index >= old_count || (is_paused && !kept.contains(&index)) => None,
            _ => active,
        };
        let demand = |version| self.demand(version, &RunNow::default(), shared);
        let constraints = |index| self.definition_of(version).minimums_for(index);
        let policy = self.policy(version, shared);

        let mut target = Target::new(version, new_count.max(old_count), &policy, &demand);
        target.versions = Some(&versions);
        target.constraints = Some(&constraints);
        target.may_fail = pending.is_some();
        target.holds_switch = pending.is_some() && !may_switch;
        target.launches_after = time(if pending.is_some() { 0 } else { record.launches_after });
        if self.deploys.contains_key(&version) || !replicas.all().is_empty() {
            replicas.advance(&target, step);
        }
        let has_converged = replicas.has_converged(&target);
        self.replicas = replicas;
        self.record.skips_checks &= !has_converged;
    }

    pub(super) fn policy(&self, version: u64, shared: &Shared) -> Policy {
        let (definition, is_deploying) = (self.definition_of(version), self.record.pending.is_some());
        let bounce = self.record.expiring.get(&ExpiringKind::Bounce);
        let mut policy = Policy::default();
        policy.batch = Policy::UNLIMITED;
        policy.switches_together = is_deploying || bounce.is_some_and(|bounce| bounce.action.incremental != Some(true));
        policy.needs_approval = true;
        policy.watch = secs(0);
        policy.timeout = self.deploy_timeout();
        // The deploy counts failures itself, for each step.
        policy.max_failures = Policy::UNLIMITED;
        policy.is_one_per_agent = definition.agent_placement > Some(AgentPlacement::Optimistic);
        policy.counts_replaced = definition.agent_placement == Some(AgentPlacement::SeparateByRequest)
            || (policy.is_one_per_agent && !is_deploying && definition.allow_bounce_to_same_host != Some(true));
        if definition.rack_sensitive == Some(true) {
            policy.spread = vec![shared.config.rack_attribute.clone()];
        }
        policy
    }

    /// Gives a cleanup to each task that the replicas have killed.
    fn explain_kills(&mut self, shared: &mut Shared, step: &mut Step) {
        let active = self.record.active.as_ref().map_or(0, |marker| marker.version);
        let pending = self.record.pending.as_ref().map(|pending| pending.marker.version);
        let killed = self
            .tasks
            .values()
            .filter(|task| task.cleanup.is_none() && step.task(&task.id).is_some_and(|task| task.is_killing));
        let explain = |task: &super::TaskRecord| {
            let was_canceled =
                || shared.journal.deploy(self.id(), &task.deploy_id).is_some_and(|ended| ended.was_canceled());
            let kind = match self.record.state {
                State::Deleting => CleanupType::RequestDeleting,
                _ if Some(task.version) == pending => CleanupType::DeployStepFinished,
                _ if task.version > active && was_canceled() => CleanupType::DeployCanceled,
                _ if task.version > active => CleanupType::DeployFailed,
                State::Paused => CleanupType::Pause,
                _ if task.version < active || self.is_last_step() => CleanupType::NewDeploySucceeded,
                _ if pending.is_some() => CleanupType::DeployStepFinished,
                _ if task.instance > self.record.definition.count() => CleanupType::ScalingDown,
                _ => CleanupType::Bouncing,
            };
            (task.id.clone(), kind)
        };
        for (id, kind) in Vec::from_iter(killed.map(explain)) {
            self.clean(&id, kind, &By::default(), shared, step);
        }
    }

    fn is_last_step(&self) -> bool {
        self.record
            .pending
            .as_ref()
            .is_some_and(|pending| pending.target >= self.definition_of(pending.marker.version).count())
    }
}
