//! Gives stateful replicas their reservations, and takes those away.

use std::time::Duration;

use libprocess::time::mins;
use mesos_protocol::resources::Name;

use super::{Home, Replica, Replicas, Site, index_of, replica::VolumeFate};
use crate::{Step, volumes::Unknown};

/// A reservation that holds no data is given up if it is not offered for this long.
pub(super) const RESERVATION_TIMEOUT: Duration = mins(1);

impl Replicas {
    /// Records a reservation that was made for `owner`. `ports` are those of the demand.
    pub fn on_reserved(&mut self, owner: &str, mut home: Home, ports: &[u16], step: &mut Step) {
        let Some(replica) = index_of(owner).and_then(|index| self.edit(index)) else { return };
        if replica.seeks_new_home() {
            replica.give_up_unreachable(step);
            replica.give_up_home(VolumeFate::Keep, step);
        }
        home.site.ports = assign_ports(ports, &home.site.ports);
        step.own(&home.id, &home.role, true);
        replica.home = Some(home);
        replica.queued = None;
        self.save(step);
    }

    /// Whether the first `count` replicas of a stateful group have reservations, and no other one runs.
    pub fn is_placed(&self, count: u32) -> bool {
        let is_in_place = |(index, replica): (&u32, &Replica)| {
            if *index < count { replica.home.is_some() } else { replica.run.is_none() }
        };
        self.replicas.range(..count).count() == count as usize && self.replicas.iter().all(is_in_place)
    }

    /// Gives up a stateful replica's reservation, so that it starts empty wherever it fits.
    pub fn replace(&mut self, index: u32, destroys_data: bool, step: &mut Step) {
        if let Some(replica) = self.edit(index) {
            replica.stop_all_tasks(step);
            replica.give_up_home(VolumeFate::of_request(destroys_data), step);
            replica.message = None;
        }
        self.save(step);
    }

    /// Makes a replica without a reservation the replacement of one whose site is not known.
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
        let assigned = Self::ports_of(unknown, ports).map_err(|error| error.to_string())?;
        let site = Site::of(&unknown.offer, assigned);
        let role = unknown.offer.role.clone();
        let home = Home::new(unknown.reserved.owner.clone(), site, role, &resources.persistent_volumes());
        self.replace(index, false, step);
        step.own(&home.id, &home.role, true);
        let replica = self.replicas.entry(index).or_insert_with(|| Replica::new(self.rollout.version));
        replica.home = Some(Home { is_confirmed: true, ..home });
        replica.replaced = None;
        self.edited.insert(index);
        self.save(step);
        Ok(())
    }

    /// The ports that a replica would have on a reservation, or why it cannot [adopt](Self::adopt) that.
    pub fn ports_of(unknown: &Unknown, ports: &[u16]) -> Result<Vec<u16>, OtherPorts> {
        let ranges = unknown.reserved.resources.ranges(&Name::PORTS);
        let reserved: Vec<u16> = ranges.numbers().filter_map(|port| port.try_into().ok()).collect();
        let assigned = assign_ports(ports, &reserved);
        if assigned.len() != ports.len() || assigned.iter().any(|port| !reserved.contains(port)) {
            return Err(OtherPorts(reserved));
        }
        Ok(assigned)
    }

    /// Gives up the reservations that are not offered and hold no data, because their operations may have been lost. Should a
    /// volume exist after all, it is listed as unknown.
    pub(super) fn give_up_missing_homes(&mut self, step: &mut Step) {
        for (index, replica) in &mut self.replicas {
            if replica.home.is_some()
                && replica.run.is_none()
                && !replica.may_have_data()
                && !replica.seeks_new_home()
                && let Some(queued) = &replica.queued
                && self.alarm.check(queued.since + RESERVATION_TIMEOUT, step)
            {
                replica.give_up_home(VolumeFate::Keep, step);
                self.edited.insert(*index);
            }
        }
    }
}

/// A reservation has these ports, and a replica needs others.
#[derive(Debug, thiserror::Error)]
#[error("its ports {0:?} do not match the service's")]
pub struct OtherPorts(Vec<u16>);

/// Gives the reserved ports to the zeros in `wanted` in ascending order, so that they can be told from the reservation alone.
fn assign_ports(wanted: &[u16], reserved: &[u16]) -> Vec<u16> {
    let mut free: Vec<u16> = reserved.iter().copied().filter(|port| !wanted.contains(port)).collect();
    free.sort_unstable();
    let mut free = free.into_iter();
    wanted.iter().filter_map(|&port| if port == 0 { free.next() } else { Some(port) }).collect()
}
