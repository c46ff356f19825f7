//! The reservations of a framework's [replicas](crate::replicas): which have an owner, and what happens to the others.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use libprocess::{
    collections::{Collect, LookupMap},
    time::{mins, secs},
};
use mesos_protocol::{labels::ReservationLabel, offer::Offer, operation::Operation, roles::Role};

use super::{LabelKeys, Reserved, Unknown, UnknownVolumes, lost::Lost, requests};
use crate::{
    Step,
    table::{LoadError, Snapshot},
};

/// Each role in which the framework has ever reserved has a key with this prefix.
const ROLE_PREFIX: &str = "mesos/role/";
const SCAN_INTERVAL: Duration = mins(10);
/// How long a role gets offers without a demand, in a scan and after a change.
const WATCH_TIME: Duration = secs(30);

pub(crate) struct Claims {
    pub(crate) keys: LabelKeys,
    /// The reservations that replicas own, each with whether its replica is in service.
    owned: LookupMap<String, bool>,
    /// When each request to destroy a reservation expires.
    requests: BTreeMap<String, Duration>,
    pub(super) unknown: UnknownVolumes,
    pub(crate) lost: Lost,
    roles: BTreeSet<Role>,
    /// Until when each role gets offers.
    watched: BTreeMap<Role, Duration>,
    next_scan: Duration,
}

impl Claims {
    /// The framework's name is the key of the label with the reservation's id.
    pub(crate) fn new(framework: &'static str) -> Claims {
        Claims {
            keys: LabelKeys::new(ReservationLabel::FrameworkId.key(), framework),
            owned: LookupMap::new(),
            requests: BTreeMap::new(),
            unknown: UnknownVolumes::default(),
            lost: Lost::default(),
            roles: BTreeSet::new(),
            watched: BTreeMap::new(),
            next_scan: Duration::ZERO,
        }
    }

    pub(crate) fn load(&mut self, stored: &Snapshot) -> Result<(), LoadError> {
        self.roles = stored.list(ROLE_PREFIX)?.into_values().collect_set();
        let expiry = |(owner, value): (&str, &[u8])| Some((owner.to_owned(), requests::expiry(value)?));
        self.requests = stored.bytes(requests::PREFIX).filter_map(|(owner, value)| expiry((owner, value))).collect_map();
        self.lost.load(stored);
        Ok(())
    }

    /// Whether the framework makes reservations at all.
    pub(crate) fn has_reserved(&self) -> bool {
        !self.roles.is_empty()
    }

    pub(super) fn is_owned(&self, id: &str) -> bool {
        self.owned.contains_key(id)
    }

    pub(super) fn is_being_destroyed(&self, id: &str) -> bool {
        self.requests.contains_key(id) && !self.is_owned(id)
    }
}

impl Step {
    /// Reservations that were offered or listed lately, and that no replica owns.
    pub fn unknown_volumes(&self) -> Vec<Unknown> {
        self.claims.unknown.list("")
    }

    /// Also looks for unknown volumes in this role, from now on.
    pub fn look_for_volumes(&mut self, role: &Role) {
        if self.claims.roles.insert(role.clone()) {
            self.put_record(format!("{ROLE_PREFIX}{role}"), role);
            self.watch(role);
        }
    }

    /// Records a request to destroy a reservation and its volume, which is applied when they are offered.
    pub fn destroy_volume(&mut self, id: &str, role: &Role) {
        self.disown(id, role);
        self.claims.unknown.remove(id);
        self.set_request(id, self.now + requests::LIFETIME);
        self.forget_release(id);
        self.kill_strays(id);
    }

    /// The reservation of a replica that is out of service keeps only its volume and ports.
    pub(crate) fn own(&mut self, id: &str, role: &Role, is_in_service: bool) {
        if self.claims.owned.get(id) != Some(&is_in_service) {
            self.claims.owned.insert(id.to_owned(), is_in_service);
            self.claims.unknown.remove(id);
            self.forget_release(id);
            self.look_for_volumes(role);
            if !is_in_service {
                self.watch(role);
            }
        }
    }

    pub(crate) fn disown(&mut self, id: &str, role: &Role) {
        self.claims.owned.remove(id);
        self.watch(role);
    }

    /// Returns the operations for an offered reservation, or `None` if a replica may run on it.
    pub(crate) fn settle_reservation(&mut self, reserved: &Reserved, offer: &Offer) -> Option<Vec<Operation>> {
        let id = &reserved.owner;
        match (self.claims.owned.get(id), self.claims.requests.get(id).copied()) {
            (Some(true), _) => None,
            (Some(false), _) => {
                let resources = reserved.resources.filter(|one| one.scalar().is_some() && !one.is_persistent_volume());
                Some(Vec::from_iter((!resources.is_empty()).then_some(Operation::Unreserve { resources })))
            }
            (None, Some(expires)) => {
                if expires > self.now + requests::REPEAT_TIME {
                    self.set_request(id, self.now + requests::REPEAT_TIME);
                }
                Some(reserved.release())
            }
            (None, None) => {
                self.note_unknown(Unknown::offered(reserved.clone(), offer, self.now));
                Some(Vec::new())
            }
        }
    }

    pub(super) fn note_unknown(&mut self, unknown: Unknown) {
        let (id, host) = (unknown.reserved.owner.clone(), unknown.offer.hostname.clone());
        self.renew_release(&id);
        let is_lost = self.is_lost(&unknown);
        if self.claims.unknown.add(unknown) {
            tracing::warn!(%id, %host, "keeping a reservation that no instance owns");
            if is_lost {
                self.on_lost_volume(&id);
            }
        }
    }

    /// Starts and ends the periods in which roles get offers without a demand.
    pub(crate) fn review_claims(&mut self) {
        let now = self.now;
        if now >= self.claims.next_scan && self.framework_id.is_some() {
            self.claims.next_scan = now + SCAN_INTERVAL;
            self.claims.unknown.expire(now.saturating_sub(SCAN_INTERVAL * 3));
            for role in self.claims.roles.clone() {
                self.watch(&role);
            }
            if self.claims.has_reserved() {
                self.list_volumes();
            }
            self.expire_releases();
            for (id, _) in Vec::from_iter(self.claims.requests.extract_if(.., |_, expires| *expires <= now)) {
                self.remove_record(format!("{}{id}", requests::PREFIX));
                self.end_transaction();
            }
        }
        for (role, _) in self.claims.watched.extract_if(.., |_, until| *until <= now) {
            self.queue.remove_interest(&role);
        }
    }

    fn watch(&mut self, role: &Role) {
        let is_new = self.claims.watched.insert(role.clone(), self.now + WATCH_TIME).is_none();
        if is_new {
            self.queue.add_interest(role);
        }
        self.queue.revive(role);
    }

    fn set_request(&mut self, id: &str, expires: Duration) {
        self.claims.requests.insert(id.to_owned(), expires);
        self.write_record(requests::put(id, expires));
    }
}
