//! Admission of oversized messages: one at a time per receiver, across all peers.
//!
//! ```text
//!   announced ──▶ queued, per peer ──▶ admitted ──▶ complete ──▶ handled: admit the next
//!                                          └── timed out: admit the next one as well
//! ```
//!
//! A late message is still accepted, but its peer gets no further admission to that receiver meanwhile, and only a few in
//! total. A peer that announces without sending therefore costs bounded time and memory.

use std::{
    collections::{BTreeMap, VecDeque},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use libprocess_wire::Name;
use parking_lot::{Mutex, MutexGuard};

use super::peer::Peer;

/// The base timeout from a message's admission to its last fragment.
const TIME_LEAST: Duration = Duration::from_secs(5);

/// The timeout grows by one second per this many bytes.
const BYTES_PER_SECOND: u64 = 4 << 20;

/// Maximum number of admitted, incomplete messages per peer.
const COMING_MAX: usize = 4;

/// The admitted peer, its channel and the admission id.
type Admission<P> = (P, u32, u64);

struct Admitted {
    id: u64,
    peer: SocketAddr,
    /// When an incomplete message loses its slot. `None` once it is complete.
    until: Option<Duration>,
}

/// A waiting peer, with the channel and size of each announcement.
struct Turn<P> {
    address: SocketAddr,
    peer: P,
    announcements: VecDeque<(u32, u64)>,
}

struct Receiver<P> {
    admitted: Vec<Admitted>,
    waiting: VecDeque<Turn<P>>,
}

struct Table<P> {
    next: u64,
    receivers: BTreeMap<Name, Receiver<P>>,
    /// Number of admitted, incomplete messages per peer.
    coming: BTreeMap<SocketAddr, usize>,
}

impl<P> Default for Table<P> {
    fn default() -> Self {
        Table { next: 0, receivers: BTreeMap::new(), coming: BTreeMap::new() }
    }
}

impl<P: Clone> Table<P> {
    fn announcement(&mut self, to: Name, (address, peer): (SocketAddr, P), announcement: (u32, u64)) {
        let receiver =
            self.receivers.entry(to).or_insert_with(|| Receiver { admitted: Vec::new(), waiting: VecDeque::new() });
        match receiver.waiting.iter_mut().find(|turn| turn.address == address) {
            Some(turn) => turn.announcements.push_back(announcement),
            None => receiver.waiting.push_back(Turn { address, peer, announcements: VecDeque::from([announcement]) }),
        }
    }

    /// Marks a message as complete. It keeps its slot until it is handled.
    fn whole(&mut self, to: &Name, id: u64) {
        let mut admitted = self.receivers.get_mut(to).into_iter().flat_map(|receiver| &mut receiver.admitted);
        if let Some(admitted) = admitted.find(|admitted| admitted.id == id)
            && admitted.until.take().is_some()
        {
            came(&mut self.coming, admitted.peer);
        }
    }

    fn release(&mut self, to: &Name, id: u64) {
        self.whole(to, id);
        if let Some(receiver) = self.receivers.get_mut(to) {
            receiver.admitted.retain(|admitted| admitted.id != id);
        }
    }

    /// Removes a peer's announcements and incomplete messages. Complete ones are still handled.
    fn forget(&mut self, peer: SocketAddr) {
        self.coming.remove(&peer);
        for receiver in self.receivers.values_mut() {
            receiver.waiting.retain(|turn| turn.address != peer);
            receiver.admitted.retain(|admitted| admitted.peer != peer || admitted.until.is_none());
        }
    }

    /// Admits the messages that may start now.
    fn admit(&mut self, now: Duration) -> Vec<Admission<P>> {
        let Table { next, receivers, coming } = self;
        let mut begin = Vec::new();
        for receiver in receivers.values_mut() {
            if receiver.admitted.iter().any(|admitted| admitted.until.is_none_or(|until| until > now)) {
                continue;
            }
            let late = &receiver.admitted;
            let may = |turn: &Turn<P>| {
                let few = coming.get(&turn.address).is_none_or(|coming| *coming < COMING_MAX);
                few && late.iter().all(|late| late.peer != turn.address)
            };
            let first = receiver.waiting.iter().position(may);
            let Some(mut turn) = first.and_then(|at| receiver.waiting.remove(at)) else { continue };
            let Some((channel, bytes)) = turn.announcements.pop_front() else { continue };
            *next += 1;
            *coming.entry(turn.address).or_default() += 1;
            let until = now + TIME_LEAST + Duration::from_secs(bytes / BYTES_PER_SECOND);
            receiver.admitted.push(Admitted { id: *next, peer: turn.address, until: Some(until) });
            begin.push((turn.peer.clone(), channel, *next));
            if !turn.announcements.is_empty() {
                receiver.waiting.push_back(turn);
            }
        }
        receivers.retain(|_, receiver| !receiver.admitted.is_empty() || !receiver.waiting.is_empty());
        begin
    }
}

/// Decrements a peer's count of incomplete messages.
fn came(coming: &mut BTreeMap<SocketAddr, usize>, peer: SocketAddr) {
    if let Some(count) = coming.get_mut(&peer) {
        *count -= 1;
        if *count == 0 {
            coming.remove(&peer);
        }
    }
}

/// A node's admission table.
#[derive(Default)]
pub(crate) struct Oversized(Mutex<Table<Arc<Peer>>>);

impl Oversized {
    /// Queues an announcement. The peer is notified on admission.
    pub(crate) fn announcement(&self, to: Name, peer: &Arc<Peer>, announcement: (u32, u64), now: Duration) {
        let mut table = self.0.lock();
        table.announcement(to, (peer.address, peer.clone()), announcement);
        Self::go_on(table, now);
    }

    /// Records that a message is complete, and awaits decoding and handling.
    pub(crate) fn whole(&self, to: &Name, id: u64, now: Duration) {
        let mut table = self.0.lock();
        table.whole(to, id);
        Self::go_on(table, now);
    }

    /// Frees a handled message's slot, and admits the next.
    pub(crate) fn release(&self, to: &Name, id: u64, now: Duration) {
        let mut table = self.0.lock();
        table.release(to, id);
        Self::go_on(table, now);
    }

    /// Removes a lost peer.
    pub(crate) fn forget(&self, peer: &Peer, now: Duration) {
        let mut table = self.0.lock();
        table.forget(peer.address);
        Self::go_on(table, now);
    }

    /// Reassigns the slots of messages that have timed out.
    pub(crate) fn look(&self, now: Duration) {
        Self::go_on(self.0.lock(), now);
    }

    fn go_on(mut table: MutexGuard<'_, Table<Arc<Peer>>>, now: Duration) {
        let begin = table.admit(now);
        drop(table);
        begin.into_iter().for_each(|(peer, channel, id)| peer.admit(channel, id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1 << 20;

    fn peer(n: u8) -> (SocketAddr, u8) {
        (SocketAddr::from(([10, 0, 0, n], 1)), n)
    }

    #[test]
    fn peers_take_turns_at_a_receiver_however_much_one_of_them_wants() {
        let (mut table, to) = (Table::default(), Name::from("to"));
        (0..100).for_each(|channel| table.announcement(to.clone(), peer(1), (channel, 2 * MB)));
        table.announcement(to.clone(), peer(2), (7, 2 * MB));
        let mut turns = Vec::new();
        for _ in 0..4 {
            let admitted = table.admit(Duration::ZERO);
            assert_eq!((admitted.len(), table.admit(Duration::ZERO).len()), (1, 0), "one at a time");
            turns.push((admitted[0].0, admitted[0].1));
            table.release(&to, admitted[0].2);
        }
        assert_eq!(turns, [(1, 0), (2, 7), (1, 1), (1, 2)]);
    }

    #[test]
    fn whoever_is_admitted_and_does_not_come_gives_its_place_to_the_next_and_must_send_before_it_gets_another() {
        let (mut table, to) = (Table::default(), Name::from("to"));
        (0..100).for_each(|channel| table.announcement(to.clone(), peer(1), (channel, 64 * MB)));
        let first = table.admit(Duration::ZERO)[0].2;
        table.announcement(to.clone(), peer(2), (7, 2 * MB));
        assert!(table.admit(Duration::from_secs(20)).is_empty(), "it has time for its size");
        let honest = table.admit(Duration::from_secs(21));
        assert_eq!(honest[0].0, 2);
        table.release(&to, honest[0].2);
        assert!(table.admit(Duration::from_secs(60_000)).is_empty());
        table.whole(&to, first);
        assert!(table.admit(Duration::from_secs(60_000)).is_empty(), "what came late is handled before others come");
        table.release(&to, first);
        assert_eq!(table.admit(Duration::from_secs(60_000)).len(), 1);
        table.forget(peer(1).0);
        table.admit(Duration::from_secs(60_000));
        assert!(table.receivers.is_empty() && table.coming.is_empty(), "nothing is left of it");
    }

    #[test]
    fn a_peer_has_few_messages_to_come_however_many_receivers_there_are() {
        let mut table = Table::default();
        (0..100).for_each(|n| table.announcement(format!("to-{n}").into(), peer(1), (n, 2 * MB)));
        let first = table.admit(Duration::ZERO);
        assert_eq!(first.len(), COMING_MAX);
        assert!(table.admit(Duration::from_secs(60_000)).is_empty());
        table.whole(&"to-0".into(), first[0].2);
        assert_eq!(table.admit(Duration::ZERO).len(), 1);
    }
}
