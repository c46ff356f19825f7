//! Moves committed messages to the partitions of their receivers.
//!
//! A *lane* has the messages for one partition, in the order of their serials, and ships its first ones until they are
//! confirmed. The receiver keeps the last serial from each partition, and so ignores a message that comes again.

use std::{
    collections::{BTreeMap, VecDeque, btree_map},
    sync::Arc,
    time::Duration,
};

use libprocess::prelude::*;

use super::{Message, Owner, PendingWrite, Tenure};
use crate::{
    KeySummary,
    formats::Format,
    protocol::{KeyRange, Parcel, Ship, Shipment, actor_name, owner_name, partition_of},
    state::{
        batch::{Effects, Operation},
        mail::{self, Incoming, OutboxKey, Outgoing},
        rows,
    },
};

const MAX_PARCELS: usize = 512;
/// A shipment ends with the message that exceeds this size.
const SHIPMENT_BYTES: usize = 256 << 10;
const TIMEOUT: Duration = secs(3);
/// Longer than an election.
const WARN_AFTER: Duration = secs(10);

/// A keyed type and one of its partitions.
pub(super) type LaneId = (Arc<str>, u32);

#[derive(Default)]
pub(super) struct Outbox {
    /// Those that are stored, or queued to be.
    formats: BTreeMap<u32, Format>,
    /// By type, the messages that have no lane yet. They stay while this node has not started the type.
    unrouted: BTreeMap<Arc<str>, Vec<Entry>>,
    lanes: BTreeMap<LaneId, Lane>,
}

struct Entry {
    row: Vec<u8>,
    serial: u64,
    size: usize,
    from: Arc<str>,
}

#[derive(Default)]
struct Lane {
    entries: VecDeque<Entry>,
    /// The number of messages in flight.
    shipping: usize,
    /// Since when no shipment has arrived whole, and why. After one of which nothing arrives, it waits for the next tick.
    stalled: Option<(Duration, String)>,
}

impl Outbox {
    /// Takes note of a committed row, in the order of the serials.
    pub(super) fn add_row(&mut self, row: &[u8], value: &[u8]) -> Result<(), String> {
        if let [mail::FORMAT, id @ ..] = row {
            self.formats.insert(u32::from_be_bytes(id.try_into().map_err(|_| "a format has no id")?), mail::decode(value)?);
        } else {
            let OutboxKey { serial, type_name, .. } = OutboxKey::decode(row)?;
            let Outgoing { from, .. } = mail::decode(value)?;
            let entry = Entry { row: row.to_vec(), serial, size: value.len(), from };
            self.unrouted.entry(type_name.into()).or_default().push(entry);
        }
        Ok(())
    }

    /// The limit of the outbox bounds this.
    fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.lanes.values().flat_map(|lane| &lane.entries).chain(self.unrouted.values().flatten())
    }

    /// The rows of one key's messages, oldest first.
    pub(super) fn rows_from(&self, key: &str) -> Vec<Vec<u8>> {
        let mut rows = Vec::from_iter(self.entries().filter(|entry| *entry.from == *key).map(|entry| entry.row.clone()));
        rows.sort();
        rows
    }

    /// One for each message.
    pub(super) fn summaries(&self, range: &KeyRange) -> Vec<KeySummary> {
        let summarise =
            |entry: &Entry| KeySummary { key: entry.from.to_string(), stored_messages: 1, ..KeySummary::default() };
        self.entries().filter(|entry| range.contains(&entry.from)).map(summarise).collect()
    }

    pub(super) fn problem(&self, now: Duration) -> Option<String> {
        self.find_problem(now, &|_| true)
    }

    /// Why messages of this key do not arrive.
    pub(super) fn problem_of(&self, key: &str, now: Duration) -> Option<String> {
        self.find_problem(now, &|entry| *entry.from == *key)
    }

    fn find_problem(&self, now: Duration, is_of_interest: &dyn Fn(&Entry) -> bool) -> Option<String> {
        if let Some((name, entries)) = self.unrouted.iter().find(|(_, entries)| entries.iter().any(is_of_interest)) {
            return Some(format!(
                "{} stored messages wait for the keyed type {name}; start it in this program",
                entries.len()
            ));
        }
        self.lanes.iter().find_map(|((name, partition), lane)| {
            let (_, cause) = lane.stalled.as_ref().filter(|(since, _)| now >= *since + WARN_AFTER)?;
            let problem =
                format!("{} stored messages wait for partition {partition} of {name}: {cause}", lane.entries.len());
            lane.entries.iter().any(is_of_interest).then_some(problem)
        })
    }
}

impl Owner {
    /// Queues the formats that these messages are the first to have.
    pub(super) fn store_formats(&mut self, effects: &Effects, ctx: &mut Context<Self>) {
        for send in &effects.sends {
            let id = send.outgoing.format;
            if let btree_map::Entry::Vacant(free) = self.outbox.formats.entry(id) {
                let format = Format::of(send.wire);
                let operation = Operation::Put { row: mail::format_row(id), value: rows::encode(&format) };
                free.insert(format);
                self.write(PendingWrite::own(operation), ctx);
            }
        }
    }

    /// Puts new messages into their lanes, and ships them.
    pub(super) fn route_outbox(&mut self, ctx: &mut Context<Self>) {
        for (name, entries) in std::mem::take(&mut self.outbox.unrouted) {
            let Some(target) = self.tenure.keyed.sibling(&name) else {
                self.outbox.unrouted.insert(name, entries);
                continue;
            };
            let mut started = Vec::new();
            for entry in entries {
                let key = OutboxKey::decode(&entry.row).expect("the row was decoded before").key;
                let id = (name.clone(), partition_of(key, target.config.partitions));
                let lane = self.outbox.lanes.entry(id.clone()).or_default();
                if lane.entries.is_empty() {
                    started.push(id);
                }
                lane.entries.push_back(entry);
            }
            for id in started {
                self.ship(id, ctx);
            }
        }
    }

    pub(super) fn retry_outbox(&mut self, ctx: &mut Context<Self>) {
        self.route_outbox(ctx);
        for id in Vec::from_iter(self.outbox.lanes.keys().cloned()) {
            self.ship(id, ctx);
        }
    }

    fn ship(&mut self, id: LaneId, ctx: &mut Context<Self>) {
        let Some(lane) = self.outbox.lanes.get_mut(&id) else { return };
        if lane.shipping > 0 || self.handover.is_some() {
            return;
        }
        let mut rows = Vec::new();
        let mut bytes = 0;
        for entry in lane.entries.iter().take(MAX_PARCELS) {
            rows.push(entry.row.clone());
            bytes += entry.size;
            if bytes >= SHIPMENT_BYTES {
                break;
            }
        }
        lane.shipping = rows.len();
        let shipping = self.tenure.clone().ship(id.clone(), rows, self.outbox.formats.clone());
        ctx.pipe(shipping, move |result| Message::Shipped(id, result));
    }

    /// `result` has the last serial that the receiver has.
    pub(super) fn on_shipped(&mut self, id: LaneId, result: Result<u64, String>, ctx: &mut Context<Self>) {
        let Some(lane) = self.outbox.lanes.get_mut(&id) else { return };
        let shipped = std::mem::take(&mut lane.shipping);
        let arrived = result.as_ref().map_or(0, |mark| lane.entries.partition_point(|entry| entry.serial <= *mark));
        let since = lane.stalled.take().map_or(ctx.clock().now(), |(since, _)| since);
        if arrived < shipped {
            let cause = result.err().unwrap_or_else(|| "its inbox or its volume is full; see its own problem".to_owned());
            lane.stalled = Some((since, cause));
        }
        if arrived == 0 {
            return;
        }
        let rows = lane.entries.drain(..arrived).map(|entry| entry.row).collect();
        if lane.entries.is_empty() {
            self.outbox.lanes.remove(&id);
        }
        self.write(PendingWrite::own(Operation::Remove(rows)), ctx);
        self.ship(id, ctx);
    }
}

impl Tenure {
    async fn ship(self: Arc<Self>, lane: LaneId, rows: Vec<Vec<u8>>, formats: BTreeMap<u32, Format>) -> Result<u64, String> {
        let (type_name, partition) = lane;
        let target = self.keyed.sibling(&type_name).ok_or("the type has stopped")?;
        let leader = target.leader_of(partition).ok_or("it has no leader")?;

        let values = self.read(rows.clone()).await.map_err(|error| error.to_string())?;
        let mut used = BTreeMap::new();
        let mut parcels = Vec::new();
        for (row, value) in rows.iter().zip(values) {
            let OutboxKey { serial, key, .. } = OutboxKey::decode(row)?;
            let Outgoing { from, stamp, format, message } = mail::decode(&value.unwrap_or_default())?;
            used.insert(format, formats.get(&format).ok_or("the format of a message is missing")?);
            let incoming = Incoming { from: actor_name(&self.keyed.name, &from), stamp, message };
            parcels.push(Parcel { serial, key: key.into(), incoming });
        }
        let formats = used.into_values().cloned().collect();
        let shipment = Shipment { type_name: self.keyed.name.clone(), partition: self.partition, formats, parcels };
        let owner = self.node.pid(&Address::new(owner_name(&type_name, partition), leader));
        owner.ask(|reply| Ship(shipment, reply), TIMEOUT).await.unwrap_or_else(|cause| Err(cause.to_string()))
    }
}
