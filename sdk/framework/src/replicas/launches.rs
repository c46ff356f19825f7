//! Queues the reservations and launches that a group lacks, and records their placements.

use std::time::Duration;

use mesos_driver::placement::Needs;
use mesos_protocol::{resources::Name, task::TaskDraft, values::Scalar};

use super::{
    Home, Replica, Replicas, Run, Site, Target,
    homes::RESERVATION_TIMEOUT,
    index_of,
    plan::{Plan, Removal},
};
use crate::{
    Step,
    offers::{Claim, Demand, Kind, Placement, Spread},
};

/// A replica's demand in the launch queue.
#[derive(Debug)]
pub(super) struct Queued {
    version: u64,
    kind: Kind,
    pub(super) since: Duration,
    pub(super) is_deferred: bool,
}

impl Replicas {
    /// Records a launch. `describe` gets the replica's index, version and site, and returns the task with its
    /// [configuration](Run::configuration). Its error counts as a failure of the replica.
    pub fn on_placed(
        &mut self,
        placement: &Placement,
        step: &mut Step,
        describe: impl FnOnce(&Replicas, u32, u64, &Site) -> Result<(TaskDraft, String), String>,
    ) -> Option<TaskDraft> {
        let index = index_of(&placement.owner)?;
        let member = placement.member();
        let site = Site::from(member);
        let replica = self.edit(index)?;
        let Queued { version, kind, .. } = replica.queued.take()?;
        if let Some(home) = &mut replica.home {
            home.site = site.clone();
            if let Kind::OnReservation(claim) = kind {
                home.volume = claim.volume.map(Scalar::as_f64);
            }
            // Its reservation is on offer, so no task runs on it.
            replica.give_up_unreachable(step);
        }
        let described = describe(self, index, version, &site);
        let replica = self.replicas.get_mut(&index)?;
        let draft = match described {
            Ok((draft, configuration)) => {
                let info = draft.clone().on(member.agent.clone(), placement.task_id.clone());
                let run = replica.run.insert(Run::new(&info, version, configuration, site));
                if self.needs_approval {
                    run.require_approval();
                }
                Some(draft)
            }
            Err(message) => {
                replica.on_failed(message.clone(), step.now);
                self.count_failure(version, message, step);
                None
            }
        };
        self.save(step);
        draft
    }

    pub(super) fn queue_launches(&mut self, plan: &Plan<'_>, step: &mut Step) {
        let target = plan.target;
        let policy = target.policy;
        // The members of a stateful group need each other's addresses, so none starts before all have a place.
        let lacks_homes =
            policy.is_stateful && self.replicas.range(..target.count).any(|(_, replica)| replica.home.is_none());
        let mut new_ones_wait = target.is_held || lacks_homes;
        let mut needs_spread = false;
        for (&index, replica) in &mut self.replicas {
            // A surplus replica has to run in order to leave.
            let must_leave = plan.removal == Removal::AfterLeaving && replica.is_member();
            let is_wanted = target.version_of(index).is_some() || must_leave;
            let is_new = replica.stage().is_new();
            // Its tasks may have failed because the volume was full.
            if replica.home.as_ref().is_some_and(|home| home.has_volume() && home.volume < policy.volume.map(f64::floor)) {
                replica.backoff.reset();
            }
            let launch_at = target.launches_after.max(step.now + replica.backoff.remaining(step.now));
            let kind = if !is_wanted || replica.run.is_some() || target.waiting.contains(&index) {
                None
            } else if policy.is_stateful && (replica.home.is_none() || replica.seeks_new_home()) {
                let data_set = target.data_set.map(Into::into);
                Some(Kind::Reserve { group: self.group.clone(), volume: policy.volume, data_set })
            } else if (is_new && new_ones_wait) || !self.alarm.check(launch_at, step) {
                None
            } else if let Some(agent) = self.coverage.as_ref().and_then(|coverage| coverage.agent(index)) {
                Some(Kind::OnAgent(agent.clone()))
            } else {
                Some(launch_on(replica.home.as_ref(), policy.volume, &self.group))
            };
            if let Some(home) = &replica.home {
                step.own(&home.id, &home.role, is_wanted || replica.run.is_some());
                if kind.is_some() || !is_wanted {
                    step.kill_strays(&home.id);
                }
            }
            if policy.starts_in_order && is_new && !replica.is_deferred() {
                new_ones_wait = true;
            }
            if matches!(kind, Some(Kind::Reserve { .. } | Kind::Launch { .. })) {
                needs_spread = true;
            }
            if replica.has_queued(kind.as_ref()) {
                continue;
            }
            let owner = format!("{}/{index}", self.group);
            match &kind {
                Some(kind) => step.want(&owner, demand(target, index, replica.version, kind, step.now)),
                None => step.withdraw(&owner),
            }
            replica.queued = kind.map(|kind| Queued { version: replica.version, kind, since: step.now, is_deferred: false });
            if replica.home.is_some() {
                self.alarm.set(step.now + RESERVATION_TIMEOUT);
            }
        }
        if needs_spread {
            self.declare_spread(target, step);
        } else {
            step.spreads.remove(&self.group);
        }
    }

    /// Tasks that are being replaced do not count, or a constraint could leave no place for their replacements.
    fn declare_spread(&self, target: &Target<'_>, step: &mut Step) {
        let policy = target.policy;
        let constraints = (target.demand)(target.version).constraints;
        let mut spread = Spread::new(&constraints, &policy.spread, policy.is_one_per_agent);
        spread.awaits_free_agents = policy.awaits_free_agents;
        if let Some(principal) = &target.stands_in_for {
            for other in &principal.others {
                spread.add(&other.agent, &other.location);
            }
            spread.principal = Some(principal.clone());
        }
        for replica in self.replicas.values() {
            spread.has_unreachable |= replica.run.is_none() && replica.unreachable().is_some();
            if let Some(home) = &replica.home
                && !replica.seeks_new_home()
            {
                spread.add(&home.site.agent, &home.site.location);
            } else if let Some(run) = &replica.run {
                spread.add(&run.site.agent, &run.site.location);
            }
            if policy.counts_replaced
                && let Some(old) = &replica.old
            {
                spread.occupy(&old.site.agent);
            }
        }
        step.spreads.insert(self.group.clone(), spread);
    }
}

impl Replica {
    /// Whether its group on every agent has stopped waiting for its launch, because its agent is full.
    pub fn is_deferred(&self) -> bool {
        self.queued.as_ref().is_some_and(|queued| queued.is_deferred)
    }

    /// Whether the launch queue has exactly this demand for it, or none if `kind` is `None`.
    fn has_queued(&self, kind: Option<&Kind>) -> bool {
        match &self.queued {
            Some(queued) => kind == Some(&queued.kind) && queued.version == self.version,
            None => kind.is_none(),
        }
    }
}

fn launch_on(home: Option<&Home>, volume: Option<f64>, group: &str) -> Kind {
    let Some(home) = home else { return Kind::Launch { group: group.to_owned() } };
    Kind::OnReservation(Claim {
        id: home.id.clone(),
        hostname: home.site.location.hostname().to_owned(),
        ports: home.site.ports.clone(),
        volume: home.volume.map(|size| Needs::new(0.0, 0.0, size.max(volume.unwrap_or(0.0))).amount(&Name::DISK)),
    })
}

fn demand(target: &Target<'_>, index: u32, version: u64, kind: &Kind, now: Duration) -> Demand {
    // Lower indexes go first, so that scaling down leaves the others well spread.
    let since = now + Duration::from_micros(index.into());
    let mut demand = (target.demand)(version).for_replica(kind.clone()).since(since);
    demand.spreads_over_regions = target.policy.spread.iter().any(|field| field == "@region");
    if let Some(constraints) = target.constraints {
        demand.constraints.extend(constraints(index));
    }
    demand
}
