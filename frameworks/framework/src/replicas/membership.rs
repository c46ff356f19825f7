//! Replicas enter and leave service, and change their homes.

use mesos_protocol::resources::Name;

use super::{Home, Replica, Replicas, Site, Target, launches::assign_ports};
use crate::{Step, volumes::Unknown};

pub(super) fn must_leave(target: &Target<'_>) -> bool {
    target.policy.leaves && target.count > 0 && !target.skips_leaving
}

impl Replicas {
    /// The replica whose turn it is to join, if its task runs. Report success with [`joined`](Self::joined).
    pub fn joining(&self) -> Option<u32> {
        let (index, replica) = self.replicas.range(..self.count).find(|(_, replica)| !replica.has_joined)?;
        replica.run.as_ref().filter(|run| run.is_running && !run.is_stopping).map(|_| *index)
    }

    /// The replica whose turn it is to leave, if its task runs. Report success with [`left`](Self::left).
    pub fn leaving(&self) -> Option<u32> {
        let (index, replica) = self.replicas.range(self.count..).rfind(|(_, replica)| replica.is_leaving)?;
        replica.run.as_ref().filter(|run| run.is_running && !run.is_stopping).map(|_| *index)
    }

    /// Records that a replica has joined.
    pub fn joined(&mut self, index: u32, step: &mut Step) {
        self.edit(index).into_iter().for_each(|replica| replica.has_joined = true);
        self.save(step);
    }

    /// Records that a replica has left, and stops it. It has to join again if it returns.
    pub fn left(&mut self, index: u32, step: &mut Step) {
        if let Some(replica) = self.edit(index) {
            (replica.has_joined, replica.is_leaving) = (false, false);
            replica.runs_mut().for_each(|run| run.stop(step));
        }
        self.save(step);
    }

    /// Gives up a stateful replica's reservation, so that it starts empty wherever it fits.
    pub fn replace(&mut self, index: u32, destroys_data: bool, step: &mut Step) {
        if let Some(replica) = self.edit(index) {
            replica.runs_mut().for_each(|run| run.stop(step));
            replica.give_up_home(destroys_data, step);
            replica.message = None;
        }
        self.save(step);
    }

    /// Makes a replica without a reservation the replacement of one whose site is not known.
    #[doc(hidden)]
    pub fn replace_unknown(&mut self, index: u32, ports: usize, step: &mut Step) {
        if let Some(replica) = self.edit(index) {
            replica.replaced = Some(Site::unknown(ports));
        }
        self.save(step);
    }

    /// Makes an unknown reservation a replica's home, in place of the one that it has. `ports` are those of the demand.
    ///
    /// # Errors
    /// The reservation has other ports.
    pub fn adopt(&mut self, index: u32, unknown: &Unknown, ports: &[u16], step: &mut Step) -> Result<(), String> {
        let resources = &unknown.reserved.resources;
        let assigned = Self::ports_of(unknown, ports)?;
        let (site, role) = (Site::of(&unknown.offer, assigned), unknown.offer.role.clone());
        let home = Home::new(unknown.reserved.owner.clone(), site, role, &resources.persistent_volumes());
        self.replace(index, false, step);
        step.own(&home.id, &home.role, true);
        let replica = self.replicas.entry(index).or_insert_with(|| Replica::new(self.rollout.version));
        (replica.home, replica.replaced) = (Some(Home { is_confirmed: true, ..home }), None);
        self.edited.insert(index);
        self.save(step);
        Ok(())
    }

    /// The ports that a replica would have on a reservation, or why it cannot [adopt](Self::adopt) that.
    #[doc(hidden)]
    pub fn ports_of(unknown: &Unknown, ports: &[u16]) -> Result<Vec<u16>, String> {
        let ranges = unknown.reserved.resources.ranges(&Name::PORTS);
        let reserved: Vec<u16> = ranges.numbers().filter_map(|port| port.try_into().ok()).collect();
        let assigned = assign_ports(ports, &reserved);
        if assigned.len() != ports.len() || assigned.iter().any(|port| !reserved.contains(port)) {
            return Err(format!("its ports {reserved:?} do not match the service's"));
        }
        Ok(assigned)
    }

    pub(super) fn add_replicas(&mut self, target: &Target<'_>, step: &mut Step) {
        for index in 0..target.count {
            let Some(version) = target.version_of(index) else { continue };
            if !self.replicas.contains_key(&index) && target.order.as_ref().is_some_and(|order| (order.covers)(index)) {
                continue;
            }
            let replica = self.replicas.entry(index).or_insert_with(|| Replica::new(version));
            if replica.is_leaving {
                // The restart ends the attempt to leave, and joining undoes what that has done.
                (replica.is_leaving, replica.has_joined, replica.is_new) = (false, false, true);
                replica.runs_mut().for_each(|run| run.stop(step));
                self.edited.insert(index);
            }
            if !replica.has_joined && !target.policy.joins && replica.run.as_ref().is_some_and(|run| !run.is_stopping) {
                replica.has_joined = true;
                self.edited.insert(index);
            }
        }
    }

    /// Stateful replicas, and those that have to leave, go one at a time from the highest index.
    pub(super) fn remove_surplus(&mut self, target: &Target<'_>, step: &mut Step) {
        let is_gradual = must_leave(target) || (target.policy.is_stateful && target.count > 0 && !target.skips_leaving);
        let mut may_begin = !is_gradual || self.unavailable(true, target.policy, step) < target.policy.max_unavailable;
        for index in Vec::from_iter(self.replicas.keys().rev().copied().filter(|index| target.version_of(*index).is_none()))
        {
            let Some(replica) = self.replicas.get_mut(&index) else { continue };
            self.is_disrupting |= is_gradual && replica.run.is_some() && !replica.is_leaving;
            if must_leave(target) && replica.has_joined {
                if may_begin && !replica.is_leaving {
                    replica.is_leaving = true;
                    self.edited.insert(index);
                }
                may_begin = false;
            } else if replica.runs().next().is_some() {
                if may_begin || !replica.is_ready() {
                    replica.runs_mut().for_each(|run| run.stop(step));
                }
                may_begin &= !is_gradual;
            } else if replica.home.as_ref().is_none_or(|home| home.volume.is_none()) {
                replica.give_up_home(true, step);
                self.delete(index, step);
            } else {
                // One that was removed from a running group must not be started again in order to leave.
                let has_joined = replica.has_joined && target.count == 0 && !replica.is_leaving;
                if !replica.is_new || replica.has_joined != has_joined {
                    (replica.is_new, replica.has_joined) = (true, has_joined);
                    (replica.is_leaving, replica.is_updating) = (false, false);
                    self.edited.insert(index);
                }
            }
        }
    }
}
