//! Moves committed messages to the partitions of their receivers.
//!
//! Each [lane](lanes) ships its first messages until they are confirmed. The receiver keeps the last serial from each partition,
//! and so ignores a message that comes again.

mod lanes;

use std::{
    collections::{BTreeMap, btree_map},
    ops::Range,
    sync::Arc,
    time::Duration,
};

use libprocess::prelude::*;
use libprocess_raft::table::ScanLimit;

pub(super) use self::lanes::{Addressed, LaneId};
use self::lanes::{Entry, Lane, Lanes, UNROUTED};
use super::{Message, Owner, PendingWrite, Tenure};
use crate::{
    KeySummary,
    errors::{Damage, ReadError},
    formats::Format,
    protocol::{KeyRange, Parcel, Ship, Shipment, actor_name, owner_name},
    state::{
        batch::{Effects, Operation},
        mail::{self, Incoming, OutboxKey, Outgoing},
        rows,
    },
};

const MAX_PARCELS: usize = 512;
const MIN_PARCELS: usize = 16;
/// A shipment ends with the message that exceeds this size.
const SHIPMENT_BYTES: usize = 256 << 10;
const TIMEOUT: Duration = secs(3);
/// Longer than an election.
const WARN_AFTER: Duration = secs(10);
/// The lanes hold this many times the messages that callers may put into the outbox.
const LANES_FACTOR: u64 = 4;
const SCAN_LIMIT: ScanLimit = ScanLimit { rows: 4096, bytes: 1 << 20 };
const SCAN_RETRY_DELAY: Duration = secs(1);

/// Why messages have not arrived at a partition.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ShipError {
    #[error("the type has stopped")]
    Stopped,
    #[error("it has no leader")]
    NoLeader,
    #[error("its inbox or its volume is full; see its own problem")]
    Full,
    /// In the receiver's words.
    #[error("{0}")]
    Refused(String),
    #[error(transparent)]
    Unanswered(#[from] AskError),
    #[error(transparent)]
    Unread(#[from] ReadError),
}

pub(super) struct Outbox {
    /// Those that are stored, or queued to be.
    formats: BTreeMap<u32, Format>,
    lanes: Lanes,
    is_scanning: bool,
}

impl Addressed {
    fn decode(row: &[u8], value: &[u8]) -> Result<Addressed, Damage> {
        let OutboxKey { serial, type_name, key } = OutboxKey::decode(row)?;
        let Outgoing { from, .. } = mail::decode(value)?;
        let entry = Entry { row: row.to_vec(), serial, size: value.len(), from };
        Ok(Addressed { type_name: type_name.into(), key: key.to_owned(), entry })
    }
}

impl Outbox {
    pub(super) fn new(tenure: &Tenure) -> Outbox {
        let capacity = tenure.keyed.config.limits.outbox.rows * LANES_FACTOR;
        let newest = tenure.replica.read(|state| state.summary.totals.newest_in_outbox());
        Outbox { formats: BTreeMap::new(), lanes: Lanes::new(capacity as usize, newest), is_scanning: false }
    }

    /// False until the messages of earlier owners have been scanned once.
    pub(super) fn is_loaded(&self) -> bool {
        self.lanes.has_seen_all()
    }

    pub(super) fn add_format(&mut self, id: &[u8], value: &[u8]) -> Result<(), Damage> {
        self.formats.insert(u32::from_be_bytes(id.try_into().map_err(|_| Damage::Key)?), mail::decode(value)?);
        Ok(())
    }

    /// Those that are in memory.
    fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.lanes.by_id.values().flat_map(|lane| &lane.entries)
    }

    /// The rows of one key's first messages, oldest first.
    pub(super) fn rows_from(&self, key: &str) -> Vec<Vec<u8>> {
        let mut rows = Vec::from_iter(self.entries().filter(|entry| *entry.from == *key).map(|entry| entry.row.clone()));
        rows.sort();
        rows
    }

    /// One for each of the first messages.
    pub(super) fn summaries(&self, range: &KeyRange) -> Vec<KeySummary> {
        let summarise =
            |entry: &Entry| KeySummary { key: entry.from.to_string(), stored_messages: 1, ..KeySummary::default() };
        self.entries().filter(|entry| range.contains(&entry.from)).map(summarise).collect()
    }

    pub(super) fn problem(&self, now: Duration) -> Option<String> {
        self.lanes.by_id.iter().find_map(|(id, lane)| explain(id, lane, now))
    }

    /// Why messages of this key do not arrive.
    pub(super) fn problem_of(&self, key: &str, now: Duration) -> Option<String> {
        let mut lanes = self.lanes.by_id.iter().filter(|(_, lane)| lane.entries.iter().any(|entry| *entry.from == *key));
        lanes.find_map(|(id, lane)| explain(id, lane, now))
    }
}

fn explain((name, partition): &LaneId, lane: &Lane, now: Duration) -> Option<String> {
    let count = format!("{}{}", if lane.has_unread() { "at least " } else { "" }, lane.entries.len());
    if *partition == UNROUTED {
        return Some(format!("{count} stored messages wait for the keyed type {name}; start it in this program"));
    }
    let (_, cause) = lane.stalled.as_ref().filter(|(since, _)| now >= *since + WARN_AFTER)?;
    Some(format!("{count} stored messages wait for partition {partition} of {name}: {cause}"))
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

    /// Takes note of a committed message, in the order of the serials. Returns its lane if that has to start shipping.
    pub(super) fn add_outgoing(&mut self, row: &[u8], value: &[u8]) -> Result<Option<LaneId>, Damage> {
        let message = Addressed::decode(row, value)?;
        self.route(&message.type_name);
        Ok(self.outbox.lanes.push(message))
    }

    fn route(&mut self, type_name: &Arc<str>) {
        if !self.outbox.lanes.is_routed(type_name)
            && let Some(target) = self.tenure.keyed.sibling(type_name)
        {
            self.outbox.lanes.route(type_name, target.config.partitions);
        }
    }

    pub(super) fn retry_outbox(&mut self, ctx: &mut Context<Self>) {
        self.outbox.lanes.remove_empty();
        for id in Vec::from_iter(self.outbox.lanes.by_id.keys().cloned()) {
            self.route(&id.0);
            self.ship(id, ctx);
        }
        self.scan_outbox(ctx);
    }

    pub(super) fn scan_outbox(&mut self, ctx: &mut Context<Self>) {
        if self.outbox.is_scanning || self.is_loading || self.handover.is_some() {
            return;
        }
        let Some(serials) = self.outbox.lanes.next_scan() else { return };
        self.outbox.is_scanning = true;
        let reading = self.tenure.scan(mail::outbox_rows(serials.clone()), SCAN_LIMIT);
        let node = ctx.node();
        let read = async move {
            let decode = async {
                Ok(reading.await?.iter().map(|(row, value)| Addressed::decode(row, value)).collect::<Result<_, _>>()?)
            };
            let page: Result<_, ReadError> = decode.await;
            if let Err(cause) = &page {
                tracing::warn!("cannot read the outbox: {cause}; will retry");
                node.sleep(SCAN_RETRY_DELAY).await;
            }
            page.ok()
        };
        ctx.pipe(read, move |page| Message::OutboxScanned(serials, page));
    }

    /// `page` is `None` if the scan has failed.
    pub(super) fn on_outbox_scanned(&mut self, serials: Range<u64>, page: Option<Vec<Addressed>>, ctx: &mut Context<Self>) {
        self.outbox.is_scanning = false;
        let Some(page) = page else { return };
        for message in &page {
            self.route(&message.type_name);
        }
        self.outbox.lanes.refill(serials, page);
        let flowing = self.outbox.lanes.by_id.iter().filter(|(_, lane)| lane.stalled.is_none());
        for id in Vec::from_iter(flowing.map(|(id, _)| id.clone())) {
            self.ship(id, ctx);
        }
        self.scan_outbox(ctx);
    }

    pub(super) fn ship(&mut self, id: LaneId, ctx: &mut Context<Self>) {
        let Some(lane) = self.outbox.lanes.by_id.get_mut(&id) else { return };
        if lane.shipping > 0 || lane.entries.is_empty() || id.1 == UNROUTED || self.handover.is_some() {
            return;
        }
        let mut rows = Vec::new();
        let mut bytes = 0;
        for entry in lane.entries.iter().take(lane.window.unwrap_or(MAX_PARCELS)) {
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
    pub(super) fn on_shipped(&mut self, id: LaneId, result: Result<u64, ShipError>, ctx: &mut Context<Self>) {
        let Some(lane) = self.outbox.lanes.by_id.get_mut(&id) else { return };
        let shipped = std::mem::take(&mut lane.shipping);
        let arrived = result.as_ref().map_or(0, |mark| lane.entries.partition_point(|entry| entry.serial <= *mark));
        let since = lane.stalled.take().map_or(ctx.clock().now(), |(since, _)| since);
        if arrived < shipped {
            lane.stalled = Some((since, result.err().unwrap_or(ShipError::Full)));
            lane.window = Some(arrived.max(MIN_PARCELS));
        } else {
            lane.window = lane.window.map(|window| 2 * window).filter(|window| *window < MAX_PARCELS);
        }
        if arrived == 0 {
            return;
        }
        let rows = lane.entries.drain(..arrived).map(|entry| entry.row).collect();
        let has_unread = lane.has_unread();
        self.write(PendingWrite::own(Operation::Remove(rows)), ctx);
        self.ship(id, ctx);
        if has_unread {
            self.scan_outbox(ctx);
        }
    }
}

impl Tenure {
    async fn ship(
        self: Arc<Self>,
        lane: LaneId,
        rows: Vec<Vec<u8>>,
        formats: BTreeMap<u32, Format>,
    ) -> Result<u64, ShipError> {
        let (type_name, partition) = lane;
        let target = self.keyed.sibling(&type_name).ok_or(ShipError::Stopped)?;
        let leader = target.leader_of(partition).ok_or(ShipError::NoLeader)?;
        let shipment = self.read_shipment(rows, &formats).await?;
        let owner = self.node.pid(&Address::new(owner_name(&type_name, partition), leader));
        owner.ask(|reply| Ship(shipment, reply), TIMEOUT).await?.map_err(ShipError::Refused)
    }

    async fn read_shipment(&self, rows: Vec<Vec<u8>>, formats: &BTreeMap<u32, Format>) -> Result<Shipment, ReadError> {
        let values = self.read(rows.clone()).await?;
        let mut used = BTreeMap::new();
        let mut parcels = Vec::new();
        for (row, value) in rows.iter().zip(values) {
            let OutboxKey { serial, key, .. } = OutboxKey::decode(row)?;
            let Outgoing { from, stamp, format, message } = mail::decode(&value.ok_or(Damage::Missing)?)?;
            used.insert(format, formats.get(&format).ok_or(Damage::Missing)?);
            let incoming = Incoming { from: actor_name(&self.keyed.public_name, &from), stamp, message };
            parcels.push(Parcel { serial, key: key.into(), incoming });
        }
        let formats = used.into_values().cloned().collect();
        Ok(Shipment { type_name: self.keyed.name.clone(), partition: self.partition, formats, parcels })
    }
}
