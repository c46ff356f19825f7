//! Reads the master's list of volumes. A task that no instance owns keeps running if it has a volume.

use std::collections::BTreeMap;

use libprocess::{collections::Collect, prelude::*};
use mesos_framework::volumes::{
    Unknown,
    inventory::{ActiveTask, Inventory, Listing},
    requests,
};
use mesos_protocol::ids::{FrameworkId, TaskId};

use super::{Message, Scheduler, offers, volumes::is_owned};
use crate::{
    app::{self, volumes::LABELS},
    model::Id,
    registry::Apps,
    shared::Shared,
};

const OWNER_TIMEOUT: std::time::Duration = secs(15);

/// What the scheduler and the apps know of the master's list.
#[derive(Default)]
pub(crate) struct Volumes {
    pub(crate) inventory: Inventory,
    /// This framework's volumes that had no owner at the last read, by instance id.
    pub(crate) ownerless: BTreeMap<String, Unknown>,
}

impl Scheduler {
    /// Starts a read if one is wanted.
    pub(super) fn list_volumes(&mut self, ctx: &mut Context<Self>) {
        let Some(framework) = self.framework_id.clone() else { return };
        let now = ctx.clock().now();
        let inventory = &mut self.shared.volumes.lock().inventory;
        if inventory.start(now) {
            let read = read_ownerless(self.shared.clone(), self.apps.clone(), framework);
            ctx.without_deadline(|ctx| ctx.pipe(read, Message::Listed));
        } else if let Some(time) = inventory.next_start() {
            ctx.without_deadline(|ctx| ctx.after(time.saturating_sub(now), "inventory", Message::ListVolumes(None)));
        }
    }

    pub(super) fn on_listed(&mut self, result: Result<Listing, Exit>, ctx: &mut Context<Self>) {
        let is_complete = result.as_ref().is_ok_and(|listing| !listing.is_partial);
        let listed =
            result.inspect_err(|error| tracing::warn!(%error, "cannot read the master's list of volumes; retrying"));
        let shown = listed.as_ref().map(|listing| self.show_tasks(&listing.tasks)).unwrap_or_default();
        let was_searching = self.shared.volumes.lock().inventory.is_searching_tasks();
        self.shared.volumes.lock().inventory.finish_search(listed.as_ref().ok());
        let is_search_over = was_searching && !self.shared.volumes.lock().inventory.is_searching_tasks();
        let mut reservations = listed.unwrap_or_default().reservations;
        for unknown in &reservations {
            self.note_unknown(unknown.clone());
        }
        reservations.retain(|unknown| !unknown.reserved.volume_ids().is_empty());
        let kept = reservations.iter().flat_map(|unknown| unknown.tasks.clone()).chain(shown).collect_set();
        reservations.retain(|unknown| unknown.reserved.framework_id == unknown.offer.framework_id.as_str());

        let mut volumes = self.shared.volumes.lock();
        let unknown_tasks = volumes.inventory.finish(is_complete, ctx.clock().now());
        if is_complete {
            volumes.ownerless =
                reservations.into_iter().map(|unknown| (unknown.reserved.owner.clone(), unknown)).collect_map();
        }
        drop(volumes);
        for task in unknown_tasks.iter().filter(|task| !kept.contains(*task)) {
            tracing::warn!(%task, "killing a task that belongs to no instance");
            self.shared.driver.kill(task);
            // It may leave a reservation that is to be destroyed.
            self.on_queue(offers::Message::Sweep, ctx);
        }
        if is_complete || is_search_over {
            for app in std::mem::take(&mut self.awaiting_volumes) {
                self.on_queue(offers::Message::Wanted(app), ctx);
            }
        }
        self.list_volumes(ctx);
    }

    /// Shows each app its tasks after a restore. Returns those that an app is going to keep or kill.
    fn show_tasks(&self, tasks: &[ActiveTask]) -> Vec<TaskId> {
        let mut by_app: BTreeMap<Id, Vec<ActiveTask>> = BTreeMap::new();
        for task in tasks {
            if let Some((app, _)) = Id::of_task(task.status.task_id.as_str()) {
                by_app.entry(app).or_default().push(task.clone());
            }
        }
        let mut shown = Vec::new();
        for (app, tasks) in by_app {
            let ids = Vec::from_iter(tasks.iter().map(|task| task.status.task_id.clone()));
            if self.apps.get(&app).is_some_and(|app| app.tell(app::Message::Restored(tasks)).is_ok()) {
                shown.extend(ids);
            }
        }
        shown
    }

    /// Returns whether it is new.
    pub(super) fn note_unknown(&mut self, unknown: Unknown) -> bool {
        let (instance, host) = (unknown.reserved.owner.clone(), unknown.offer.hostname.clone());
        let is_new = self.unknown_volumes.add(unknown);
        if is_new {
            tracing::warn!(%instance, %host, "keeping the volumes of an unknown instance; see `mesos app volumes`");
        }
        is_new
    }
}

/// The reservations that have neither an instance nor a request to destroy them.
async fn read_ownerless(shared: std::sync::Arc<Shared>, apps: Apps, framework: FrameworkId) -> Result<Listing, Exit> {
    let mut listing = Listing::read(&shared.node, LABELS, &framework).await?;
    for unknown in std::mem::take(&mut listing.reservations) {
        let instance = &unknown.reserved.owner;
        if !is_owned(&apps, instance, OWNER_TIMEOUT).await? && !requests::exists(&shared.store, instance).await? {
            listing.reservations.push(unknown);
        }
    }
    Ok(listing)
}
