//! Queues the reservations and launches that a group lacks, and records their placements.

use std::time::Duration;

use libprocess::time::mins;
use mesos_protocol::task::TaskDraft;

use super::{Home, Replica, Replicas, Run, Site, Target, index_of};
use crate::{
    Step,
    offers::{Claim, Kind, Placement, Spread},
};

/// A reservation that holds no data is given up if it is not offered for this long.
const RESERVATION_TIMEOUT: Duration = mins(1);

/// A replica's demand in the launch queue.
#[derive(Debug)]
pub(super) struct Queued {
    version: u64,
    kind: Kind,
    since: Duration,
}

impl Replicas {
    /// Records a reservation that was made for `owner`. `ports` are those of the demand.
    pub fn on_reserved(&mut self, owner: &str, mut home: Home, ports: &[u16], step: &mut Step) {
        let Some(replica) = index_of(owner).and_then(|index| self.edit(index)) else { return };
        home.site.ports = assign_ports(ports, &home.site.ports);
        step.own(&home.id, &home.role, true);
        (replica.home, replica.queued) = (Some(home), None);
        self.save(step);
    }

    /// Records a launch. `describe` gets the replica's index, version and site, and returns the task with its
    /// [configuration](Run::configuration). Its error counts as a failure of the replica.
    pub fn on_placed(
        &mut self,
        placement: &Placement,
        step: &mut Step,
        describe: impl FnOnce(&Replicas, u32, u64, &Site) -> Result<(TaskDraft, String), String>,
    ) -> Option<TaskDraft> {
        let (index, member) = (index_of(&placement.owner)?, placement.member());
        let site = Site::from(member);
        let replica = self.edit(index)?;
        let version = replica.queued.take()?.version;
        if let Some(home) = &mut replica.home {
            (home.site, home.is_confirmed) = (site.clone(), true);
        }
        let described = describe(self, index, version, &site);
        let needs_approval = self.needs_approval;
        let replica = self.edit(index)?;
        let draft = match described {
            Ok((draft, configuration)) => {
                let info = draft.clone().on(member.agent.clone(), placement.task_id.clone());
                let run = replica.run.insert(Run::new(&info, version, configuration, site));
                run.passes_check &= !needs_approval;
                Some(draft)
            }
            Err(message) => {
                replica.fail(message.clone(), step.now);
                self.count_failure(version, message, step);
                None
            }
        };
        self.save(step);
        draft
    }

    /// Whether the first `count` replicas of a stateful group have reservations, and no other one runs.
    pub fn is_placed(&self, count: u32) -> bool {
        let is_in_place = |(index, replica): (&u32, &Replica)| {
            if *index < count { replica.home.is_some() } else { replica.run.is_none() }
        };
        self.replicas.range(..count).count() == count as usize && self.replicas.iter().all(is_in_place)
    }

    pub(super) fn queue_launches(&mut self, target: &Target<'_>, step: &mut Step) {
        self.give_up_missing_homes(step);
        let policy = target.policy;
        let lacks_homes =
            policy.is_stateful && self.replicas.range(..target.count).any(|(_, replica)| replica.home.is_none());
        let mut new_ones_wait = target.is_held || lacks_homes;
        let mut needs_spread = false;
        for (index, replica) in &mut self.replicas {
            // A surplus replica has to run in order to leave.
            let is_wanted =
                target.version_of(*index).is_some() || (replica.has_joined && super::membership::must_leave(target));
            if let Some(home) = &replica.home {
                step.own(&home.id, &home.role, is_wanted || replica.run.is_some());
            }
            let group = || self.group.clone();
            let launch_at = target.launches_after.max(step.now + replica.backoff.remaining(step.now));
            let kind = match &replica.home {
                _ if !is_wanted || replica.run.is_some() || target.waiting.contains(index) => None,
                None if policy.is_stateful => {
                    Some(Kind::Reserve { group: group(), volume: policy.volume, data_set: target.data_set.map(Into::into) })
                }
                _ if replica.is_new && new_ones_wait => None,
                _ if !Self::is_due(&mut self.wake_at, launch_at, step) => None,
                None => Some(Kind::Launch { group: group() }),
                Some(Home { id, site, volume, .. }) => Some(Kind::OnReservation(Claim {
                    id: id.clone(),
                    hostname: site.location.hostname().to_owned(),
                    ports: site.ports.clone(),
                    has_volume: volume.is_some(),
                })),
            };
            if let Some(home) = replica.home.as_ref().filter(|_| kind.is_some() || !is_wanted) {
                step.kill_strays(&home.id);
            }
            new_ones_wait |= policy.starts_in_order && replica.is_new;
            needs_spread |= matches!(kind, Some(Kind::Reserve { .. } | Kind::Launch { .. }));

            let queued = replica.queued.as_ref().map(|queued| (&queued.kind, queued.version));
            if queued == kind.as_ref().map(|kind| (kind, replica.version)) {
                continue;
            }
            let owner = format!("{}/{index}", self.group);
            match &kind {
                // Lower indexes go first, so that scaling down leaves the others well spread.
                Some(kind) => {
                    let since = step.now + Duration::from_micros((*index).into());
                    let mut demand = (target.demand)(replica.version).for_replica(kind.clone()).since(since);
                    demand.spreads_over_regions = policy.spread.iter().any(|field| field == "@region");
                    demand.constraints.extend(target.constraints.into_iter().flat_map(|of_index| of_index(*index)));
                    step.want(&owner, demand);
                }
                None => step.withdraw(&owner),
            }
            replica.queued = kind.map(|kind| Queued { version: replica.version, kind, since: step.now });
            if replica.home.is_some() {
                Self::is_due(&mut self.wake_at, step.now + RESERVATION_TIMEOUT, step);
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
        let (policy, demand) = (target.policy, (target.demand)(target.version));
        let mut spread = Spread::new(&demand.constraints, &policy.spread, policy.is_one_per_agent);
        for replica in self.replicas.values() {
            let site = replica.home.as_ref().map(|home| &home.site).or(replica.run.as_ref().map(|run| &run.site));
            site.into_iter().for_each(|site| spread.add(&site.agent, &site.location));
            replica.old.iter().filter(|_| policy.counts_replaced).for_each(|old| spread.occupy(&old.site.agent));
        }
        step.spreads.insert(self.group.clone(), spread);
    }

    /// The operations may have been lost. Should a volume exist after all, it is listed as unknown.
    fn give_up_missing_homes(&mut self, step: &mut Step) {
        for (index, replica) in &mut self.replicas {
            let has_no_data = replica.home.as_ref().is_some_and(|home| !home.is_confirmed || home.volume.is_none());
            let Some(queued) = replica.queued.as_ref().filter(|_| has_no_data) else { continue };
            if Self::is_due(&mut self.wake_at, queued.since + RESERVATION_TIMEOUT, step) {
                replica.give_up_home(false, step);
                self.edited.insert(*index);
            }
        }
    }
}

/// Gives the reserved ports to the zeros in `wanted` in ascending order, so that they can be told from the reservation alone.
pub(super) fn assign_ports(wanted: &[u16], reserved: &[u16]) -> Vec<u16> {
    let mut free: Vec<u16> = reserved.iter().copied().filter(|port| !wanted.contains(port)).collect();
    free.sort_unstable();
    let mut free = free.into_iter();
    wanted.iter().filter_map(|&port| if port == 0 { free.next() } else { Some(port) }).collect()
}
