//! Volumes and tasks that the stored state has lost, as by restoring a backup. They are left alone until a user decides.
//!
//! A volume that a user gave up is *released*, which is stored. Any other volume without an owner is *lost*.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
    time::Duration,
};

use libprocess::{Exit, collections::Collect};
use mesos_protocol::ids::TaskId;

use super::{
    Unknown,
    inventory::{ActiveTask, Inventory, Listing, Restore, Ticket},
    requests,
};
use crate::{Step, table::Snapshot};

const RELEASED_PREFIX: &str = "mesos/released/";

#[derive(Default)]
pub(crate) struct Lost {
    pub(crate) inventory: Inventory,
    /// The first read from the current master.
    first_read: Option<Ticket>,
    /// When each record of a released volume expires.
    released: BTreeMap<String, Duration>,
    /// The tasks that run on a reservation and are not recorded, by the reservation's id.
    strays: BTreeMap<String, Vec<TaskId>>,
    /// The reservations in the last read that have a request to destroy them.
    undestroyed: Vec<Unknown>,
    /// The groups of replicas that wait for a read.
    waiting: BTreeSet<String>,
}

impl Lost {
    pub(super) fn load(&mut self, stored: &Snapshot) {
        let records = stored.bytes(RELEASED_PREFIX);
        self.released = records.filter_map(|(id, value)| Some((id.to_owned(), requests::expiry(value)?))).collect_map();
    }

    /// Whether a group must not reserve now, because it may be about to find a volume.
    pub(crate) fn holds(&self, group: &str) -> bool {
        self.waiting.contains(group)
    }

    pub(crate) fn on_subscribed(&mut self) {
        self.first_read = Some(self.inventory.on_subscribed());
    }
}

/// The group in a reservation's id, which is `GROUP.INDEX.UNIQUE`.
fn group_of(id: &str) -> Option<&str> {
    id.rsplitn(3, '.').nth(2)
}

impl Step {
    /// The lost volumes whose ids start with `prefix`, as far as they have been listed or offered.
    pub fn lost_volumes(&self, prefix: &str) -> Vec<Unknown> {
        let mut volumes = self.claims.unknown.list(prefix);
        volumes.retain(|unknown| self.is_lost(unknown));
        volumes
    }

    /// Whether an unknown reservation has a volume that no user has given up.
    pub fn is_lost(&self, unknown: &Unknown) -> bool {
        !self.claims.lost.released.contains_key(&unknown.reserved.owner) && !unknown.reserved.volume_ids().is_empty()
    }

    /// The reservations that are to be destroyed, and that the master's last list still had.
    pub fn undestroyed_volumes(&self) -> &[Unknown] {
        &self.claims.lost.undestroyed
    }

    /// Asks the master for its list of volumes.
    pub fn list_volumes(&mut self) -> Ticket {
        self.claims.lost.inventory.request()
    }

    /// Whether the current master has listed its volumes, and has done so for `ticket`. If not, the timer with the group's name
    /// is due when it has.
    pub fn await_volumes(&mut self, group: &str, ticket: Ticket) -> bool {
        let lost = &mut self.claims.lost;
        let is_listed = lost.first_read.is_some_and(|first| lost.inventory.is_complete(first.max(ticket)));
        if !is_listed {
            lost.waiting.insert(group.to_owned());
        }
        is_listed
    }

    /// See [`Inventory::has_searched_tasks`].
    pub fn has_searched_tasks(&self) -> bool {
        self.claims.lost.inventory.has_searched_tasks()
    }

    /// See [`Inventory::recent_restore`].
    pub fn recent_restore(&self) -> Option<&Restore> {
        self.claims.lost.inventory.recent_restore(self.now)
    }

    /// See [`Inventory::on_agents_awaited`].
    #[doc(hidden)]
    pub fn on_agents_awaited(&mut self) {
        self.claims.lost.inventory.on_agents_awaited(self.now);
    }

    /// Whether a group may launch, because no unrecorded task is about to be found. If not, the timer with the group's name is
    /// due when that has changed.
    pub fn await_tasks(&mut self, group: &str) -> bool {
        let lost = &mut self.claims.lost;
        let is_searching = lost.inventory.is_searching_tasks();
        if is_searching {
            lost.waiting.insert(group.to_owned());
        }
        !is_searching
    }

    /// Records that a user has given a volume up, and kills a task that still runs on it.
    pub fn release_volume(&mut self, id: &str) {
        self.release_until(id, self.now + requests::LIFETIME);
    }

    pub(crate) fn release_until(&mut self, id: &str, expires: Duration) {
        self.claims.lost.released.insert(id.to_owned(), expires);
        self.write_record(requests::expiring(format!("{RELEASED_PREFIX}{id}"), expires));
        self.kill_strays(id);
    }

    pub(super) fn forget_release(&mut self, id: &str) {
        if self.claims.lost.released.remove(id).is_some() {
            self.remove_record(format!("{RELEASED_PREFIX}{id}"));
        }
    }

    /// Keeps the record of a released volume that still exists.
    pub(super) fn renew_release(&mut self, id: &str) {
        if self.claims.lost.released.get(id).is_some_and(|expires| *expires < self.now + requests::LIFETIME / 2) {
            self.release_volume(id);
        }
    }

    pub(super) fn expire_releases(&mut self) {
        let expired = self.claims.lost.released.iter().filter(|(_, expires)| **expires <= self.now);
        for id in Vec::from_iter(expired.map(|(id, _)| id.clone())) {
            self.forget_release(&id);
            self.end_transaction();
        }
    }

    /// Its group is advanced after the next read, and reserves nothing until then.
    pub(super) fn on_lost_volume(&mut self, id: &str) {
        self.list_volumes();
        self.claims.lost.waiting.extend(group_of(id).map(str::to_owned));
    }

    /// Kills the tasks on a reservation that are not recorded.
    pub(crate) fn kill_strays(&mut self, id: &str) {
        for task in self.claims.lost.strays.remove(id).unwrap_or_default() {
            self.kill(&task);
        }
    }

    /// Kills a running task that is not recorded, unless it turns out to have a volume.
    pub(crate) fn on_unknown_task(&mut self, task: &TaskId) {
        if self.claims.has_reserved() {
            self.claims.lost.inventory.note_unknown_task(task);
        } else {
            self.kill(task);
        }
    }

    /// Kills the listed tasks without volumes that the framework has not taken over. A reconciliation misses those whose agents
    /// return after it.
    pub(crate) fn kill_unrecorded(&mut self, listed: &[ActiveTask]) {
        for task in listed.iter().filter(|task| task.offer.resources.persistent_volumes().is_empty()) {
            if self.task(&task.status.task_id).is_none() {
                self.kill(&task.status.task_id);
            }
        }
    }

    pub(crate) fn on_listing(&mut self, result: Result<Listing, Exit>) {
        let is_complete = result.as_ref().is_ok_and(|listing| !listing.is_partial);
        let lost = &mut self.claims.lost;
        let unknown_tasks = lost.inventory.finish(is_complete, self.now);
        let was_searching = lost.inventory.is_searching_tasks();
        lost.inventory.finish_search(result.as_ref().ok());
        if is_complete || (was_searching && !lost.inventory.is_searching_tasks()) {
            for group in take(&mut lost.waiting) {
                self.wake_at(group, self.now);
            }
        }
        let listing = match result {
            Ok(listing) => listing,
            Err(error) => return tracing::warn!(%error, "cannot read the master's list of volumes; retrying"),
        };
        self.claims.lost.strays.clear();
        self.claims.lost.undestroyed.clear();
        for reservation in listing.reservations {
            self.on_listed(reservation);
        }
        let kept = self.claims.lost.strays.values().flatten().cloned().collect_set();
        for task in unknown_tasks.iter().filter(|task| !kept.contains(*task)) {
            // The framework may have taken it over.
            if self.task(task).is_none() {
                self.kill(task);
            }
        }
    }

    fn on_listed(&mut self, mut listed: Unknown) {
        let id = listed.reserved.owner.clone();
        if self.claims.is_being_destroyed(&id) {
            self.claims.lost.undestroyed.push(listed);
            return;
        }
        listed.tasks.retain(|task| self.task(task).is_none());
        let is_owned = self.claims.is_owned(&id);
        // A replica stops the task on its reservation when it is about to launch its own.
        if !listed.tasks.is_empty() && (is_owned || self.is_lost(&listed)) {
            self.claims.lost.strays.insert(id.clone(), listed.tasks.clone());
            if is_owned && let Some(group) = group_of(&id) {
                self.wake_at(group, self.now);
            }
        }
        if !is_owned {
            self.note_unknown(listed);
        }
    }
}
