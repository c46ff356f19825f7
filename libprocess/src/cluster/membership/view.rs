//! [`View`]: the membership state machine, without clock or I/O.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    ops::Bound,
    time::Duration,
};

use libprocess_wire::NodeIncarnation;

use super::{
    MemberState,
    entry_log::{EntryLog, Taken},
    gossip::{Delta, Place, Record, Summary},
};
use crate::runtime::collections::Collect;

/// Maximum number of known nodes, including departed ones.
pub(crate) const MEMBERS_MAX: usize = 16 << 10;

/// Maximum number of departed nodes that are remembered.
const GONE_MAX: usize = 1024;

/// The largest plausible incarnation: the year 294,000 in microseconds since the Unix epoch. Larger values are corrupt or
/// forged, and incrementing them could overflow.
const INCARNATION_MAX: u64 = u64::MAX >> 1;

/// The local state for one member.
pub(crate) struct Known {
    pub(crate) record: Record,
    /// When the member entered its current state, on this node's clock.
    pub(crate) since: Duration,
    pub(crate) entry_log: EntryLog,
    /// The log position up to which its entries were sent to neighbours.
    pub(crate) told: Place,
}

impl Known {
    fn summary(&self) -> Summary {
        Summary { record: self.record, place: self.entry_log.place() }
    }
}

/// The result of merging a record.
pub(crate) enum Merged {
    /// The record was already known, or is stale.
    Known,
    /// The record was applied. For a new incarnation, `forgotten` holds the old one's entries.
    Newer { before: Option<Record>, forgotten: Option<EntryLog> },
    /// The record was wrong about this node, which raised its incarnation to refute it.
    Refuted,
}

/// The cluster as this node knows it, itself included.
pub(crate) struct View {
    pub(crate) me: SocketAddr,
    members: BTreeMap<SocketAddr, Known>,
    /// The present (alive or suspect) members, in ring order.
    ring: BTreeSet<(u64, SocketAddr)>,
    pub(crate) suspects: BTreeSet<SocketAddr>,
    pub(crate) gone: BTreeSet<SocketAddr>,
    /// An order-independent hash of the present members' summaries.
    digest: u64,
}

fn mix(mut z: u64) -> u64 {
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// A node's position on the ring.
fn position(node: SocketAddr) -> u64 {
    let bits = match node.ip() {
        IpAddr::V4(ip) => u128::from(ip.to_bits()),
        IpAddr::V6(ip) => ip.to_bits(),
    };
    mix(mix(bits as u64 ^ mix((bits >> 64) as u64)) ^ u64::from(node.port()))
}

/// A hash of a summary.
fn fingerprint(summary: &Summary) -> u64 {
    let Summary { record, place } = summary;
    let parts = [record.life, record.incarnation, record.state as u64, place.epoch, place.seq];
    parts.iter().fold(position(record.node), |hash, part| mix(hash ^ mix(part.wrapping_add(0x9e37_79b9_7f4a_7c15))))
}

impl View {
    pub(crate) fn new(me: Record) -> View {
        let mut view = View {
            me: me.node,
            members: BTreeMap::new(),
            ring: BTreeSet::new(),
            suspects: BTreeSet::new(),
            gone: BTreeSet::new(),
            digest: 0,
        };
        view.enter(me, Duration::ZERO);
        view
    }

    pub(crate) fn digest(&self) -> u64 {
        self.digest
    }

    /// This node's own record.
    pub(crate) fn own(&self) -> Record {
        // Inserted by `new`, and never removed.
        self.members.get(&self.me).map_or_else(|| unreachable!("a view knows its own node"), |known| known.record)
    }

    pub(crate) fn get(&self, node: &SocketAddr) -> Option<&Known> {
        self.members.get(node)
    }

    /// All known nodes, including departed ones.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Known> {
        self.members.values()
    }

    /// Number of present members, including this node.
    pub(crate) fn present(&self) -> usize {
        self.ring.len()
    }

    pub(crate) fn is_present(&self, node: &SocketAddr) -> bool {
        self.members.get(node).is_some_and(|known| known.record.state.is_present())
    }

    /// Modifies a member, and updates the digest.
    fn change<R>(&mut self, node: &SocketAddr, f: impl FnOnce(&mut Known) -> R) -> Option<R> {
        let known = self.members.get_mut(node)?;
        if known.record.state.is_present() {
            self.digest ^= fingerprint(&known.summary());
        }
        let result = f(known);
        if known.record.state.is_present() {
            self.digest ^= fingerprint(&known.summary());
        }
        Some(result)
    }

    fn enter(&mut self, record: Record, now: Duration) {
        let known = Known { record, since: now, entry_log: EntryLog::default(), told: Place::default() };
        self.digest ^= fingerprint(&known.summary());
        self.members.insert(record.node, known);
        self.place(record);
    }

    /// Updates the per-state indexes for a record.
    fn place(&mut self, record: Record) {
        let (node, state) = (record.node, record.state);
        if state.is_present() {
            self.ring.insert((position(node), node));
        } else {
            self.ring.remove(&(position(node), node));
        }
        if state == MemberState::Suspect {
            self.suspects.insert(node)
        } else {
            self.suspects.remove(&node)
        };
        if state.is_present() {
            self.gone.remove(&node)
        } else {
            self.gone.insert(node)
        };
    }

    /// Merges a received record.
    pub(crate) fn merge(&mut self, record: Record, now: Duration) -> Merged {
        if record.incarnation > INCARNATION_MAX {
            return Merged::Known;
        }
        if record.node == self.me {
            return self.hear_of_me(record);
        }
        let Some(known) = self.members.get(&record.node) else {
            // Ignore the departure of an unknown node.
            if !record.state.is_present() || self.members.len() >= MEMBERS_MAX {
                return Merged::Known;
            }
            self.enter(record, now);
            return Merged::Newer { before: None, forgotten: None };
        };
        let before = known.record;
        if !record.beats(&before) {
            return Merged::Known;
        }
        let forgotten = self.change(&record.node, |known| {
            known.record = record;
            known.since = now;
            (before.life != record.life).then(|| {
                known.told = Place::default();
                std::mem::take(&mut known.entry_log)
            })
        });
        self.place(record);
        self.forget_oldest();
        Merged::Newer { before: Some(before), forgotten: forgotten.flatten() }
    }

    /// Refutes a record that reports this node as absent or as another incarnation, by raising the incarnation.
    fn hear_of_me(&mut self, record: Record) -> Merged {
        let own = self.own();
        if record == own || !record.beats(&own) || own.state == MemberState::Left {
            return Merged::Known;
        }
        #[cfg(test)]
        if super::actor::planted::NEVER_REFUTES.get() {
            return Merged::Known;
        }
        let raised = Record { incarnation: record.incarnation + 1, ..own };
        self.set_own(raised);
        Merged::Refuted
    }

    /// Changes this node's own record.
    pub(crate) fn set_own(&mut self, record: Record) {
        let me = self.me;
        self.change(&me, |known| known.record = record);
        self.place(record);
    }

    /// Marks another node as suspect or down. Returns its old and new records.
    pub(crate) fn mark(&mut self, node: &SocketAddr, state: MemberState, now: Duration) -> Option<(Record, Record)> {
        let before = self.members.get(node).filter(|_| *node != self.me)?.record;
        let record = Record { state, ..before };
        if !record.beats(&before) {
            return None;
        }
        self.change(node, |known| {
            known.record = record;
            known.since = now;
        });
        self.place(record);
        self.forget_oldest();
        Some((before, record))
    }

    fn forget_oldest(&mut self) {
        if self.gone.len() > GONE_MAX
            && let Some(oldest) =
                self.gone.iter().min_by_key(|node| self.members.get(node).map(|known| known.since)).copied()
        {
            self.forget(&oldest);
        }
    }

    /// Forgets a node that is gone.
    pub(crate) fn forget(&mut self, node: &SocketAddr) {
        if self.gone.remove(node) {
            self.members.remove(node);
        }
    }

    // --- entries ----------------------------------------------------------------------------------------------------

    /// Changes this node's own entries.
    pub(crate) fn own_log<R>(&mut self, f: impl FnOnce(&mut EntryLog) -> R) -> Option<R> {
        let me = self.me;
        self.change(&me, |known| f(&mut known.entry_log))
    }

    /// Applies a delta to the replica of a node's log. Returns `None` for an unknown incarnation.
    pub(crate) fn take(&mut self, delta: Delta) -> Option<Taken> {
        let owner = delta.owner;
        if owner == self.me || self.members.get(&owner)?.record.life != delta.life {
            return None;
        }
        self.change(&owner, |known| known.entry_log.take(delta))
    }

    /// The changes in a node's log after `place`.
    pub(crate) fn after(&self, owner: &SocketAddr, node_incarnation: NodeIncarnation, place: Place) -> Option<Delta> {
        let known = self.members.get(owner).filter(|known| known.record.life == node_incarnation)?;
        known.entry_log.after(*owner, node_incarnation, place)
    }

    /// The next changes in a node's log to send to neighbours, and whether more remain.
    pub(crate) fn untold(&mut self, owner: &SocketAddr) -> Option<(Delta, bool)> {
        let known = self.members.get_mut(owner)?;
        let delta = known.entry_log.after(*owner, known.record.life, known.told)?;
        known.told = Place { epoch: delta.epoch, seq: delta.to };
        let more = delta.to < delta.head;
        Some((delta, more))
    }

    // --- neighbours ---------------------------------------------------------------------------------------------------

    /// The next node on the ring after `from`, skipping this node.
    fn successor(&self, from: u64) -> Option<SocketAddr> {
        let ahead = self.ring.range((Bound::Excluded((from, self.me)), Bound::Unbounded)).chain(self.ring.iter());
        let mut ahead = ahead.map(|(_, node)| *node);
        ahead.find(|node| *node != self.me)
    }

    /// The nodes that this one monitors: about log2(n) ring successors at doubling distances. An update reaches all nodes in
    /// about as many hops.
    pub(crate) fn neighbours(&self) -> BTreeSet<SocketAddr> {
        let from = position(self.me);
        let mut neighbours = BTreeSet::new();
        let Some(first) = self.successor(from) else { return neighbours };
        neighbours.insert(first);
        // Add the second successor, since two nodes may fail at once.
        neighbours.extend(self.successor(position(first)));
        for bit in (0..64).rev() {
            let Some(finger) = self.successor(from.wrapping_add(1 << bit)) else { break };
            neighbours.insert(finger);
            if finger == first {
                break;
            }
        }
        neighbours
    }

    // --- comparing ----------------------------------------------------------------------------------------------------

    /// Summaries of the present members in chunks of at most `most`, each with the address range that it covers.
    pub(crate) fn summaries(&self, most: usize) -> Vec<(Option<SocketAddr>, Option<SocketAddr>, Vec<Summary>)> {
        let all: Vec<Summary> =
            self.members.values().filter(|known| known.record.state.is_present()).map(Known::summary).collect();
        let parts = all.chunks(most).count();
        let mut after = None;
        let part = |(at, chunk): (usize, &[Summary])| {
            let until = (at + 1 < parts).then(|| chunk.last().map(|last| last.record.node)).flatten();
            let part = (after, until, chunk.to_vec());
            after = until;
            part
        };
        all.chunks(most).enumerate().map(part).collect()
    }

    /// The records and log positions in an address range that are missing or older in a peer's summaries.
    pub(crate) fn newer_than(
        &self,
        after: Option<SocketAddr>,
        until: Option<SocketAddr>,
        known: &[Summary],
    ) -> (Vec<Record>, Vec<(Record, Place)>) {
        let theirs: BTreeMap<SocketAddr, &Summary> =
            known.iter().map(|summary| (summary.record.node, summary)).collect_map();
        let range = (after.map_or(Bound::Unbounded, Bound::Excluded), until.map_or(Bound::Unbounded, Bound::Included));
        if let (Some(after), Some(until)) = (after, until)
            && after >= until
        {
            return (Vec::new(), Vec::new());
        }
        let (mut records, mut places) = (Vec::new(), Vec::new());
        for (node, mine) in self.members.range(range) {
            match theirs.get(node) {
                Some(theirs) => {
                    if mine.record.beats(&theirs.record) {
                        records.push(mine.record);
                    }
                    let same = mine.record.life == theirs.record.life;
                    let place = if same { theirs.place } else { Place::default() };
                    if mine.record.state.is_present()
                        && mine.entry_log.place() > place
                        && (same || mine.record.beats(&theirs.record))
                    {
                        places.push((mine.record, place));
                    }
                }
                None if mine.record.state.is_present() => {
                    records.push(mine.record);
                    places.push((mine.record, Place::default()));
                }
                None => {}
            }
        }
        (records, places)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Role;

    fn record(n: u16, incarnation: u64, state: MemberState) -> Record {
        let node = SocketAddr::from(([10, 0, (n >> 8) as u8, n as u8], 5050));
        Record { node, life: u64::from(n) + 1, role: Role::Anyone, incarnation, state }
    }

    fn view(me: u16, all: u16) -> View {
        let mut view = View::new(record(me, 1, MemberState::Alive));
        for n in 0..all {
            view.merge(record(n, 1, MemberState::Alive), Duration::ZERO);
        }
        view
    }

    #[test]
    fn neighbours_are_few_and_reach_everybody_in_few_steps() {
        for all in [2u16, 3, 5, 10, 100, 1000] {
            let mut most = 0;
            let mut links = BTreeMap::new();
            for n in 0..all {
                let view = view(n, all);
                let neighbours = view.neighbours();
                most = most.max(neighbours.len());
                links.insert(view.me, neighbours);
            }
            let log = usize::from(all).ilog2() as usize + 1;
            assert!(most <= 2 * log + 2, "{most} neighbours among {all}");
            // Breadth first from one node.
            let start = record(0, 1, MemberState::Alive).node;
            let (mut reached, mut steps) = (BTreeSet::from([start]), 0);
            while reached.len() < usize::from(all) {
                let next: Vec<SocketAddr> = reached.iter().flat_map(|node| links[node].iter().copied()).collect();
                reached.extend(next);
                steps += 1;
                assert!(steps <= 2 * log, "{} of {all} are reached in {steps} steps", reached.len());
            }
        }
    }

    #[test]
    fn a_digest_tells_apart_what_is_known_and_does_not_depend_on_the_order_of_learning() {
        let (a, mut b) = (view(0, 50), View::new(record(0, 1, MemberState::Alive)));
        for n in (1..50).rev() {
            assert_ne!(a.digest(), b.digest());
            b.merge(record(n, 1, MemberState::Alive), Duration::ZERO);
        }
        assert_eq!(a.digest(), b.digest());
        b.merge(record(7, 2, MemberState::Alive), Duration::ZERO);
        assert_ne!(a.digest(), b.digest());
    }

    #[test]
    fn a_node_that_is_called_down_and_is_not_speaks_louder() {
        let mut view = view(0, 3);
        let slander = record(0, 1, MemberState::Down);
        assert!(matches!(view.merge(slander, Duration::ZERO), Merged::Refuted));
        let own = view.own();
        assert!(own.beats(&slander) && own.state == MemberState::Alive);
        // A stale accusation has no effect.
        assert!(matches!(view.merge(slander, Duration::ZERO), Merged::Known));
    }

    #[test]
    fn an_incarnation_that_no_node_can_have_is_believed_of_nobody() {
        let mut view = view(0, 3);
        for n in [0, 1, 7] {
            let node = record(n, 1, MemberState::Alive).node;
            let before = view.get(&node).map(|known| known.record);
            for state in [MemberState::Alive, MemberState::Down] {
                assert!(matches!(view.merge(record(n, u64::MAX, state), Duration::ZERO), Merged::Known));
            }
            assert_eq!(view.get(&node).map(|known| known.record), before);
        }
        // The largest accepted incarnation can still be incremented.
        view.merge(record(0, INCARNATION_MAX, MemberState::Down), Duration::ZERO);
        assert_eq!(view.own().incarnation, INCARNATION_MAX + 1);
    }

    #[test]
    fn the_greater_of_two_records_holds_in_whatever_order_they_come() {
        let states = [MemberState::Alive, MemberState::Suspect, MemberState::Down, MemberState::Left];
        let records: Vec<Record> = (1..4).flat_map(|i| states.map(|state| record(1, i, state))).collect();
        for a in &records {
            for b in &records {
                let (mut one, mut two) = (view(0, 2), view(0, 2));
                for record in [a, b] {
                    one.merge(*record, Duration::ZERO);
                }
                for record in [b, a] {
                    two.merge(*record, Duration::ZERO);
                }
                assert_eq!(one.get(&a.node).unwrap().record, two.get(&a.node).unwrap().record);
                assert_eq!(one.digest(), two.digest());
            }
        }
    }

    #[test]
    fn comparing_in_parts_finds_what_the_other_lacks_and_nothing_else() {
        let (mine, theirs) = (view(0, 40), view(39, 25));
        let mut found = BTreeSet::new();
        for (after, until, part) in theirs.summaries(7) {
            let (records, _) = mine.newer_than(after, until, &part);
            found.extend(records.into_iter().map(|record| record.node));
        }
        let expected: BTreeSet<SocketAddr> = (25..39).map(|n| record(n, 1, MemberState::Alive).node).collect();
        assert_eq!(found, expected);
    }

    #[test]
    fn gone_nodes_are_remembered_up_to_a_bound() {
        let mut view = view(0, 2000);
        for n in 1..2000 {
            view.mark(&record(n, 1, MemberState::Alive).node, MemberState::Down, Duration::from_secs(u64::from(n)));
        }
        assert_eq!((view.present(), view.gone.len()), (1, GONE_MAX));
        assert!(view.get(&record(1999, 1, MemberState::Alive).node).is_some(), "the newest was forgotten");
    }
}
