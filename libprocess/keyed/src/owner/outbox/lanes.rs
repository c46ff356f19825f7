//! What an owner keeps in memory about its outbox, which may be far larger than that.
//!
//! A *lane* has the first messages for one partition, in the order of their serials. The others are *unread*: they are only in
//! the table, and scans fetch them when their lane runs low. One scan serves all lanes whose unread messages it passes.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::Range,
    sync::Arc,
    time::Duration,
};

use super::ShipError;
use crate::protocol::partition_of;

/// A keyed type and one of its partitions.
pub(crate) type LaneId = (Arc<str>, u32);

/// Stands for all partitions of a type that this node has not started.
pub(super) const UNROUTED: u32 = u32::MAX;

#[derive(Debug)]
pub(crate) struct Entry {
    pub(super) row: Vec<u8>,
    pub(super) serial: u64,
    pub(super) size: usize,
    pub(super) from: Arc<str>,
}

/// A message, with the type and the key of its receiver.
#[derive(Debug)]
pub(crate) struct Addressed {
    pub(super) type_name: Arc<str>,
    pub(super) key: String,
    pub(super) entry: Entry,
}

#[derive(Default)]
pub(super) struct Lane {
    pub(super) entries: VecDeque<Entry>,
    /// The messages from this serial on are unread.
    unread_from: Option<u64>,
    /// The number of messages in flight.
    pub(super) shipping: usize,
    /// The most to ship next, after the receiver has taken only a part. Reading and sending the rest again and again would
    /// take the time in which the receiver could handle its messages.
    pub(super) window: Option<usize>,
    /// Since when no shipment has arrived whole, and why. After one of which nothing arrives, it waits for the next tick.
    pub(super) stalled: Option<(Duration, ShipError)>,
}

impl Lane {
    pub(super) fn has_unread(&self) -> bool {
        self.unread_from.is_some()
    }
}

#[derive(Default)]
pub(super) struct Lanes {
    pub(super) by_id: BTreeMap<LaneId, Lane>,
    /// The number of partitions of each type that has lanes.
    partitions: BTreeMap<Arc<str>, u32>,
    /// After a start, the messages from this serial on may belong to lanes that do not exist yet.
    unseen_from: Option<u64>,
    /// No committed message has a higher serial.
    newest: u64,
    /// For all lanes together.
    capacity: usize,
}

impl Lanes {
    /// `newest_stored` is `None` if the outbox is empty.
    pub(super) fn new(capacity: usize, newest_stored: Option<u64>) -> Lanes {
        let unseen_from = newest_stored.and(Some(0));
        Lanes { capacity, unseen_from, newest: newest_stored.unwrap_or(0), ..Lanes::default() }
    }

    /// Whether every message has a lane.
    pub(super) fn has_seen_all(&self) -> bool {
        self.unseen_from.is_none()
    }

    fn lane_capacity(&self) -> usize {
        (self.capacity / self.by_id.len().max(1)).max(2)
    }

    pub(super) fn is_routed(&self, type_name: &str) -> bool {
        self.partitions.contains_key(type_name)
    }

    /// The messages that have waited for the type become unread in all its lanes.
    pub(super) fn route(&mut self, type_name: &Arc<str>, partitions: u32) {
        self.partitions.insert(type_name.clone(), partitions);
        let Some(waiting) = self.by_id.remove(&(type_name.clone(), UNROUTED)) else { return };
        let unread_from = waiting.entries.front().map(|entry| entry.serial).or(waiting.unread_from);
        for partition in 0..partitions {
            self.by_id.insert((type_name.clone(), partition), Lane { unread_from, ..Lane::default() });
        }
    }

    fn lane_of(&mut self, message: &Addressed) -> (LaneId, &mut Lane) {
        let partition = self.partitions.get(&message.type_name).map_or(UNROUTED, |count| partition_of(&message.key, *count));
        let id = (message.type_name.clone(), partition);
        let unread_from = self.unseen_from;
        (id.clone(), self.by_id.entry(id).or_insert_with(|| Lane { unread_from, ..Lane::default() }))
    }

    /// Takes a message that has just been committed. Returns its lane if that was empty.
    pub(super) fn push(&mut self, message: Addressed) -> Option<LaneId> {
        self.newest = message.entry.serial;
        let capacity = self.lane_capacity();
        let (id, lane) = self.lane_of(&message);
        if lane.has_unread() || lane.entries.len() >= capacity {
            lane.unread_from.get_or_insert(message.entry.serial);
            return None;
        }
        lane.entries.push_back(message.entry);
        (lane.entries.len() == 1).then_some(id)
    }

    /// The serials to scan next, if a lane runs low.
    pub(super) fn next_scan(&self) -> Option<Range<u64>> {
        let low = self.lane_capacity() / 2;
        let is_low = |(id, lane): &(&LaneId, &Lane)| id.1 != UNROUTED && lane.entries.len() <= low;
        let of_lanes = || self.by_id.iter().filter(is_low).filter_map(|(_, lane)| lane.unread_from).min();
        Some(self.unseen_from.or_else(of_lanes)?..self.newest + 1)
    }

    /// `page` has the first messages of `scanned`, and is empty only if that has none.
    pub(super) fn refill(&mut self, scanned: Range<u64>, page: Vec<Addressed>) {
        let covered = scanned.start..page.last().map_or(scanned.end, |last| last.entry.serial + 1);
        let mut filled = BTreeSet::new();
        for message in page {
            let capacity = self.lane_capacity();
            let serial = message.entry.serial;
            let (id, lane) = self.lane_of(&message);
            if !lane.unread_from.is_some_and(|from| (covered.start..=serial).contains(&from)) || filled.contains(&id) {
                continue;
            }
            if lane.entries.len() < capacity {
                lane.entries.push_back(message.entry);
            } else {
                lane.unread_from = Some(serial);
                filled.insert(id);
            }
        }
        let rest = (covered.end <= self.newest).then_some(covered.end);
        let others = self.by_id.iter_mut().filter(|(id, _)| !filled.contains(*id));
        for unread_from in others.map(|(_, lane)| &mut lane.unread_from).chain([&mut self.unseen_from]) {
            if unread_from.is_some_and(|from| (covered.start..=covered.end).contains(&from)) {
                *unread_from = rest;
            }
        }
    }

    /// A lane that was removed during the first scan would take its messages again.
    pub(super) fn remove_empty(&mut self) {
        if self.has_seen_all() {
            self.by_id.retain(|_, lane| !lane.entries.is_empty() || lane.has_unread());
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const PARTITIONS: u32 = 3;

    #[derive(Clone, Debug)]
    enum Step {
        Commit(u8),
        BeginScan(usize),
        EndScan,
        Ship(u32),
        StartType,
        Tick,
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            6 => any::<u8>().prop_map(Step::Commit),
            3 => (1..6_usize).prop_map(Step::BeginScan),
            3 => Just(Step::EndScan),
            4 => (0..PARTITIONS).prop_map(Step::Ship),
            1 => Just(Step::StartType),
            1 => Just(Step::Tick),
        ]
    }

    fn message(serial: u64, key: u8) -> Addressed {
        let entry = Entry { row: Vec::new(), serial, size: 0, from: "".into() };
        Addressed { type_name: "type".into(), key: key.to_string(), entry }
    }

    proptest! {
        /// The table keeps shipped messages, as it does until their removal is committed.
        #[test]
        fn each_message_is_shipped_once_and_in_order(
            stored in prop::collection::vec(any::<u8>(), 0..12),
            steps in prop::collection::vec(step(), 0..120),
        ) {
            let mut table = BTreeMap::from_iter((1..).map(|number| 3 * number).zip(stored));
            let mut lanes = Lanes::new(6, table.keys().last().map(|last| last + 1));
            let mut scan = None;
            let mut shipped = BTreeMap::<u32, Vec<u64>>::new();
            let round = [Step::StartType, Step::EndScan, Step::BeginScan(4), Step::Ship(0), Step::Ship(1), Step::Ship(2)];
            for step in steps.iter().chain(round.iter().cycle().take(2000)) {
                match *step {
                    Step::Commit(key) => {
                        let serial = table.keys().last().unwrap_or(&0) + 3;
                        table.insert(serial, key);
                        lanes.push(message(serial, key));
                    }
                    Step::BeginScan(rows) if scan.is_none() => {
                        scan = lanes.next_scan().map(|range| {
                            let page = table.range(range.clone()).take(rows).map(|(serial, key)| message(*serial, *key));
                            (range, page.collect())
                        });
                    }
                    Step::EndScan => {
                        if let Some((range, page)) = scan.take() {
                            lanes.refill(range, page);
                        }
                    }
                    Step::Ship(partition) => {
                        let first = lanes.by_id.get_mut(&("type".into(), partition)).and_then(|lane| lane.entries.pop_front());
                        shipped.entry(partition).or_default().extend(first.map(|entry| entry.serial));
                    }
                    Step::StartType if !lanes.is_routed("type") => lanes.route(&"type".into(), PARTITIONS),
                    Step::Tick => lanes.remove_empty(),
                    Step::BeginScan(_) | Step::StartType => {}
                }
                prop_assert!(lanes.by_id.values().all(|lane| lane.entries.len() <= 6));
            }
            for (partition, serials) in shipped {
                let expected = table.iter().filter(|(_, key)| partition_of(&key.to_string(), PARTITIONS) == partition);
                prop_assert_eq!(serials, Vec::from_iter(expected.map(|(serial, _)| *serial)));
            }
        }
    }
}
