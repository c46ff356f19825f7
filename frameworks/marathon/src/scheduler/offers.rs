//! The launch queue: shows offers to the apps that wait for them, and to no others.
//!
//! A pass takes the pending offers through the queue, one batch of apps at a time. An app that asks again moves to the end of
//! the queue, so an offer is declined only after every request has seen it.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
    sync::Arc,
    time::Duration,
};

use futures_util::future::join_all;
use libprocess::{
    collections::{Collect, LookupMap},
    prelude::*,
};
use mesos_framework::{
    offers::{AgentOffers, RoleChange, Work},
    volumes::{Reserved, Unknown},
};
use mesos_protocol::prelude::{Filters, Offer, OfferId, Operation, Role};

use super::{Message::Queue, Scheduler, volumes};
use crate::{app, model::Id, registry::Apps, shared::Shared};

const APPS_PER_BATCH: usize = 128;
/// How long offers keep coming after a reservation was given up.
const SWEEP_TIME: Duration = mins(1);
const SWEEP_INTERVAL: Duration = mins(10);
const COMMIT_TIMEOUT: Duration = secs(15);

/// An agent's offers during a pass.
#[derive(Clone, Debug)]
pub(crate) struct Slot {
    pub(crate) agent: AgentOffers,
    /// The instances that all apps have placed on them.
    pub(crate) launches: usize,
}

/// An app's reply to offers.
#[derive(Debug)]
pub(crate) struct Placement {
    /// The slots, less what the app took.
    pub(crate) slots: Vec<Slot>,
    /// Each with the index of its slot.
    pub(crate) operations: Vec<(usize, Operation)>,
    /// The incarnation that is storing the new instances.
    pub(crate) app: Pid<app::Message>,
    pub(crate) wants_more: bool,
}

#[derive(Debug)]
pub(crate) enum Message {
    /// An app has instances to launch.
    Wanted(Id),
    BatchDone(Batch),
    MayRevive,
    /// The master has not accepted every role yet.
    RetryRoles,
    /// Looks for reservations that no instance owns.
    Sweep,
    SweepOver,
    RequestsPruned,
    /// An unknown reservation was adopted, or is to be destroyed.
    Resolved(String),
}

#[derive(Debug)]
pub(crate) struct Batch {
    unused: Vec<Slot>,
    /// The queue positions of the apps that need no more offers.
    satisfied: Vec<u64>,
    unknown: Vec<(Reserved, Offer)>,
    /// An offer was used or an app did not reply, so the remaining apps need a new offer.
    incomplete: bool,
}

#[derive(Default)]
pub(super) struct LaunchQueue {
    waiting: BTreeMap<u64, Id>,
    positions: LookupMap<Id, u64>,
    next_position: u64,
    pending: BTreeMap<OfferId, Offer>,
    /// During a pass, the first position that has not seen its offers.
    cursor: Option<u64>,
    needs_revive: bool,
    revived_recently: bool,
    sweeping: bool,
}

impl LaunchQueue {
    pub(super) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn rescind(&mut self, offer: &OfferId) {
        self.pending.remove(offer);
    }
}

impl Scheduler {
    pub(super) fn on_offers(&mut self, offers: Vec<Offer>, ctx: &mut Context<Self>) {
        self.note_available(&offers);
        self.shared.recent_offers.lock().note(&offers, ctx.clock().since_epoch());
        self.queue.pending.extend(offers.into_iter().map(|offer| (offer.id.clone(), offer)));
        self.advance(ctx);
    }

    pub(super) fn on_queue(&mut self, message: Message, ctx: &mut Context<Self>) {
        match message {
            Message::Wanted(id) => {
                let queue = &mut self.queue;
                if let Some(old) = queue.positions.insert(id.clone(), queue.next_position) {
                    queue.waiting.remove(&old);
                }
                queue.waiting.insert(queue.next_position, id);
                queue.next_position += 1;
                queue.needs_revive = true;
            }
            Message::BatchDone(batch) => self.on_batch_done(batch, ctx),
            Message::MayRevive => self.queue.revived_recently = false,
            Message::Sweep if self.roles().iter().all(Role::is_any) => {}
            Message::Sweep => {
                self.queue.sweeping = true;
                self.queue.needs_revive = true;
                ctx.after(SWEEP_TIME, "sweep", Queue(Message::SweepOver));
            }
            Message::SweepOver => {
                self.queue.sweeping = false;
                ctx.after(SWEEP_INTERVAL, "sweep", Queue(Message::Sweep));
                self.unknown_volumes.expire(self.shared.node.clock().since_epoch().saturating_sub(2 * SWEEP_INTERVAL));
                // Volumes that tasks use are not offered, and would expire.
                self.shared.volumes.lock().inventory.request();
                self.list_volumes(ctx);
                let shared = self.shared.clone();
                ctx.pipe(async move { volumes::prune_requests(&shared).await }, |()| Queue(Message::RequestsPruned));
            }
            Message::RetryRoles | Message::RequestsPruned => {}
            Message::Resolved(instance) => {
                self.unknown_volumes.remove(&instance);
                self.shared.volumes.lock().ownerless.remove(&instance);
                return self.on_queue(Message::Sweep, ctx);
            }
        }
        self.advance(ctx);
    }

    /// Between passes: updates the subscription, and starts the next pass.
    pub(super) fn advance(&mut self, ctx: &mut Context<Self>) {
        if self.queue.cursor.is_some() {
            return;
        }
        self.update_subscription(ctx);
        let agents = AgentOffers::merge(take(&mut self.queue.pending).into_values());
        if !agents.is_empty() {
            self.start_batch(agents.into_iter().map(|agent| Slot { agent, launches: 0 }).collect(), 0, ctx);
        }
    }

    /// `--mesos_role`, and the roles of groups. An unused role stays, so that its reservations are offered for release.
    fn roles(&self) -> BTreeSet<Role> {
        self.group_roles.union(self.subscription.roles()).cloned().collect_set()
    }

    fn update_subscription(&mut self, ctx: &mut Context<Self>) {
        let wants_offers = !self.queue.waiting.is_empty() || self.queue.sweeping;
        if wants_offers && self.queue.revived_recently {
            // `MayRevive` leads here again.
            return;
        }
        let used = self.roles();
        let waiting = if wants_offers { used.clone() } else { BTreeSet::new() };
        let new = if take(&mut self.queue.needs_revive) { waiting.clone() } else { BTreeSet::new() };
        for change in self.subscription.update(Work { used, waiting, new }, ctx.clock().now()) {
            if matches!(change, RoleChange::Revive(_)) {
                self.queue.revived_recently = true;
                ctx.after(millis(self.shared.config.min_revive_offers_interval), "revive", Queue(Message::MayRevive));
            }
            change.send(&self.shared.driver, &self.info);
        }
        if !self.group_roles.is_subset(self.subscription.roles()) {
            ctx.without_deadline(|ctx| ctx.after(secs(1), "roles", Queue(Message::RetryRoles)));
        }
    }

    fn start_batch(&mut self, slots: Vec<Slot>, from: u64, ctx: &mut Context<Self>) {
        let waiting: Vec<_> =
            self.queue.waiting.range(from..).take(APPS_PER_BATCH).map(|(at, id)| (*at, id.clone())).collect();
        self.queue.cursor = Some(waiting.last().map_or(from, |(position, _)| position + 1));
        let batch = run_batch(self.shared.clone(), self.apps.clone(), waiting, slots);
        ctx.without_deadline(|ctx| ctx.pipe(batch, |batch| Queue(Message::BatchDone(batch))));
    }

    fn on_batch_done(&mut self, Batch { unused, satisfied, unknown, incomplete }: Batch, ctx: &mut Context<Self>) {
        for (reserved, offer) in unknown {
            if self.note_unknown(Unknown::offered(reserved, &offer, self.shared.node.clock().since_epoch())) {
                self.shared.volumes.lock().inventory.request();
                self.list_volumes(ctx);
            }
        }
        let queue = &mut self.queue;
        for id in satisfied.iter().filter_map(|position| queue.waiting.remove(position)) {
            queue.positions.remove(&id);
        }
        queue.needs_revive |= incomplete;
        let cursor = queue.cursor.take().unwrap_or(0);
        if !unused.is_empty() && queue.waiting.range(cursor..).next().is_some() {
            return self.start_batch(unused, cursor, ctx);
        }
        for offer in unused.iter().flat_map(|slot| slot.agent.offers()) {
            self.shared.count("offers/declined");
            self.shared.driver.decline(offer.clone(), Filters::refuse(millis(self.shared.config.decline_offer_duration)));
        }
    }
}

async fn run_batch(shared: Arc<Shared>, apps: Apps, waiting: Vec<(u64, Id)>, mut slots: Vec<Slot>) -> Batch {
    let timeout = millis(shared.config.offer_matching_timeout);
    let mut batch = Batch { unused: Vec::new(), satisfied: Vec::new(), unknown: Vec::new(), incomplete: false };
    let mut operations = Vec::new();
    for slot in &slots {
        let ownerless = volumes::find_ownerless(&shared, &apps, &slot.agent, timeout).await;
        operations.push(ownerless.operations);
        batch.unknown.extend(ownerless.unknown.into_iter().map(|reserved| (reserved, slot.agent.offer().clone())));
    }
    let (mut launches, mut commits) = (Vec::new(), Vec::new());
    for (position, id) in waiting {
        let Some(app) = apps.get(&id) else {
            batch.satisfied.push(position);
            continue;
        };
        let Ok(placement) = app.ask(|reply| app::Message::Offers(slots.clone(), reply), timeout).await else {
            batch.incomplete = true;
            continue;
        };
        slots = placement.slots;
        batch.satisfied.extend((!placement.wants_more).then_some(position));
        if !placement.operations.is_empty() {
            launches.push(placement.operations);
            commits.push(placement.app.ask(app::Message::Flush, COMMIT_TIMEOUT));
        }
    }
    // An instance is stored before it is launched, so that the next leader knows every task.
    for (launch, commit) in launches.into_iter().zip(join_all(commits).await) {
        batch.incomplete = true;
        if commit.is_ok() {
            for (slot, operation) in launch {
                operations[slot].push(operation);
            }
        }
    }
    for (slot, operations) in slots.into_iter().zip(operations) {
        if operations.is_empty() {
            batch.unused.push(slot);
        } else {
            shared.count("offers/used");
            shared.driver.accept(slot.agent.offers().iter().cloned(), operations, Filters::none());
        }
    }
    batch
}
