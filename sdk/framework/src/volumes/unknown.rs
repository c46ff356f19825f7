//! Reservations that have neither an owner nor a request to destroy them, as after restoring a backup.

use std::{collections::BTreeMap, time::Duration};

use mesos_protocol::{ids::TaskId, offer::Offer};

use super::Reserved;

/// Further reservations are kept on their agents, but listed only when others have left the list.
const MAX_LISTED: usize = 10_000;

/// An unknown reservation, as it was last offered.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Unknown {
    /// The reservation.
    pub reserved: Reserved,
    /// An offer of it, which describes the agent. It is no longer valid.
    pub offer: Offer,
    /// When it was offered.
    pub seen: Duration,
    /// The tasks that run on it, if it was not offered but listed by the master.
    #[doc(hidden)]
    pub tasks: Vec<TaskId>,
}

impl Unknown {
    /// A reservation as an offer shows it.
    #[doc(hidden)]
    pub fn offered(reserved: Reserved, offer: &Offer, now: Duration) -> Unknown {
        let offer = Offer { resources: reserved.resources.clone(), ..offer.clone() };
        Unknown { reserved, offer, seen: now, tasks: Vec::new() }
    }
}

/// The unknown reservations that were offered lately. It is not stored: a new leader fills it from offers.
#[derive(Debug, Default)]
pub struct UnknownVolumes(BTreeMap<String, Unknown>);

impl UnknownVolumes {
    /// Adds or updates a reservation. Returns whether it is new.
    pub fn insert(&mut self, reserved: Reserved, offer: &Offer, now: Duration) -> bool {
        self.add(Unknown::offered(reserved, offer, now))
    }

    /// Like [`insert`](Self::insert), for a reservation that the master has listed.
    #[doc(hidden)]
    pub fn add(&mut self, unknown: Unknown) -> bool {
        if self.0.len() >= MAX_LISTED && !self.0.contains_key(&unknown.reserved.owner) {
            return false;
        }
        self.0.insert(unknown.reserved.owner.clone(), unknown).is_none()
    }

    /// Removes a reservation that was adopted, or is to be destroyed.
    pub fn remove(&mut self, owner: &str) {
        self.0.remove(owner);
    }

    /// Removes the reservations that were last offered before `time`.
    pub fn expire(&mut self, time: Duration) {
        self.0.retain(|_, unknown| unknown.seen >= time);
    }

    /// The reservations whose owner id starts with `prefix`, in order.
    pub fn list(&self, prefix: &str) -> Vec<Unknown> {
        let following = self.0.range(prefix.to_owned()..);
        following.take_while(|(owner, _)| owner.starts_with(prefix)).map(|(_, unknown)| unknown.clone()).collect()
    }
}
