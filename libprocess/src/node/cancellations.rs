//! Tracks remote requests whose callers have stopped waiting.
//!
//! ```text
//!   caller drops its request ──▶ Control::GivenUp ──▶ given_up ──┬─▶ Reply::is_wanted is false
//!   its node is lost ───────────────────────────────▶ lost ──────┴─▶ Reply::unwanted, Reply::while_wanted end
//! ```
//!
//! Nothing is stored until a request is cancelled, so a normal request costs one counter load. A cancellation uses the
//! control lane and may overtake its request, so it is kept until the reply is settled.

use std::{
    cell::Cell,
    collections::BTreeMap,
    net::SocketAddr,
    sync::atomic::{AtomicU64, AtomicUsize, Ordering},
    task::Waker,
};

use libprocess_wire::{Asked, NodeIncarnation, Token};
use parking_lot::Mutex;

/// Maximum number of cancelled requests remembered per node. The oldest are evicted first.
const GIVEN_UP_MAX: usize = 4096;

/// Maximum number of lost nodes remembered. The oldest are evicted first.
const LOST_MAX: usize = 4096;

thread_local! {
    /// The sender of the message being decoded, if it is restricted to its own requests.
    static ITSELF: Cell<Option<SocketAddr>> = const { Cell::new(None) };
}

/// Runs `read`, which decodes a message from a node that may not make requests on behalf of others.
pub(crate) fn asking_for_itself<R>(node: SocketAddr, read: impl FnOnce() -> R) -> R {
    struct Restore(Option<SocketAddr>);
    impl Drop for Restore {
        fn drop(&mut self) {
            ITSELF.set(self.0);
        }
    }
    let _restore = Restore(ITSELF.replace(Some(node)));
    read()
}

/// The restricted node whose message this thread is decoding, if any.
pub(crate) fn asks_for_itself() -> Option<SocketAddr> {
    ITSELF.get()
}

#[derive(Default)]
struct Table {
    /// The sequence number of each node's last loss.
    lost: BTreeMap<SocketAddr, u64>,
    given_up: BTreeMap<SocketAddr, BTreeMap<u64, NodeIncarnation>>,
    /// Tasks that are working on a reply, by node, request and key.
    attending: BTreeMap<(SocketAddr, u64, u64), Waker>,
    keys: u64,
}

impl Table {
    fn wakers(&mut self, from: (SocketAddr, u64), to: (SocketAddr, u64)) -> Vec<Waker> {
        let woken = self.attending.range((from.0, from.1, 0)..=(to.0, to.1, u64::MAX));
        woken.map(|(_, waker)| waker.clone()).collect()
    }
}

/// The cancellation state of remote callers.
#[derive(Default)]
pub(crate) struct Cancellations {
    losses: AtomicU64,
    /// Number of cancelled requests.
    given_up: AtomicUsize,
    table: Mutex<Table>,
}

impl Cancellations {
    pub(crate) fn asked(&self, token: Token) -> Asked {
        Asked { token, losses: self.losses.load(Ordering::Relaxed) }
    }

    /// Records a cancellation from the caller's node.
    pub(crate) fn give_up(&self, node: SocketAddr, incarnation: NodeIncarnation, question: u64) {
        let mut table = self.table.lock();
        let of_node = table.given_up.entry(node).or_default();
        let added = of_node.insert(question, incarnation).is_none();
        let forgotten = of_node.len() > GIVEN_UP_MAX && of_node.pop_first().is_some();
        if added && !forgotten {
            self.given_up.fetch_add(1, Ordering::Relaxed);
        }
        let woken = table.wakers((node, question), (node, question));
        drop(table);
        woken.into_iter().for_each(Waker::wake);
    }

    /// Cancels all earlier requests from a lost node.
    pub(crate) fn lose(&self, node: SocketAddr) {
        let mut table = self.table.lock();
        let number = self.losses.fetch_add(1, Ordering::Relaxed) + 1;
        table.lost.insert(node, number);
        if table.lost.len() > LOST_MAX
            && let Some(oldest) = table.lost.iter().min_by_key(|(_, number)| **number).map(|(node, _)| *node)
        {
            table.lost.remove(&oldest);
        }
        let forgotten = table.given_up.remove(&node).map_or(0, |questions| questions.len());
        self.given_up.fetch_sub(forgotten, Ordering::Relaxed);
        let woken = table.wakers((node, 0), (node, u64::MAX));
        drop(table);
        woken.into_iter().for_each(Waker::wake);
    }

    pub(crate) fn is_wanted(&self, asked: &Asked) -> bool {
        let lost = self.losses.load(Ordering::Relaxed) > asked.losses;
        if !lost && self.given_up.load(Ordering::Relaxed) == 0 {
            return true;
        }
        let Token { node, life: incarnation, id } = asked.token;
        let table = self.table.lock();
        let lost = table.lost.get(&node).is_some_and(|number| *number > asked.losses);
        !lost && table.given_up.get(&node).and_then(|questions| questions.get(&id)) != Some(&incarnation)
    }

    /// Registers a task to be woken when the caller cancels or is lost, until it deregisters.
    pub(crate) fn attend(&self, asked: &Asked, waker: Waker) -> u64 {
        let mut table = self.table.lock();
        table.keys += 1;
        let key = table.keys;
        table.attending.insert((asked.token.node, asked.token.id, key), waker);
        key
    }

    pub(crate) fn leave(&self, asked: &Asked, key: u64) {
        let left = self.table.lock().attending.remove(&(asked.token.node, asked.token.id, key));
        drop(left);
    }

    /// Forgets a request once its reply is sent or dropped.
    pub(crate) fn settled(&self, asked: &Asked) {
        if self.given_up.load(Ordering::Relaxed) == 0 {
            return;
        }
        let Token { node, life: incarnation, id } = asked.token;
        let mut table = self.table.lock();
        let Some(questions) = table.given_up.get_mut(&node) else { return };
        if questions.get(&id) == Some(&incarnation) {
            questions.remove(&id);
            self.given_up.fetch_sub(1, Ordering::Relaxed);
        }
        if questions.is_empty() {
            table.given_up.remove(&node);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{
        sync::{Arc, atomic::AtomicU32},
        task::Wake,
    };

    use super::*;

    struct Woken(AtomicU32);

    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn node(n: u8) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, n], 1))
    }

    fn question(cancellations: &Cancellations, n: u8, id: u64) -> Asked {
        cancellations.asked(Token { node: node(n), life: 7, id })
    }

    #[test]
    fn whoever_works_for_an_asker_that_gives_up_is_woken_and_nobody_else() {
        let (cancellations, woken) = (Cancellations::default(), Arc::new(Woken(AtomicU32::new(0))));
        let [one, two, other] = [(1, 1), (1, 2), (2, 1)].map(|(n, id)| question(&cancellations, n, id));
        let key = cancellations.attend(&one, woken.clone().into());
        cancellations.give_up(node(1), 7, 2);
        cancellations.give_up(node(2), 8, 1);
        assert_eq!(woken.0.load(Ordering::Relaxed), 0);
        assert_eq!([&one, &two, &other].map(|asked| cancellations.is_wanted(asked)), [true, false, true], "of another life");
        cancellations.give_up(node(1), 7, 1);
        assert_eq!(woken.0.load(Ordering::Relaxed), 1);
        cancellations.leave(&one, key);
        cancellations.settled(&one);
        cancellations.settled(&two);
        let table = cancellations.table.lock();
        assert!(table.attending.is_empty() && !table.given_up.contains_key(&node(1)));
    }

    #[test]
    fn a_lost_node_wants_nothing_of_what_it_asked_before() {
        let (cancellations, woken) = (Cancellations::default(), Arc::new(Woken(AtomicU32::new(0))));
        let (before, other) = (question(&cancellations, 1, 1), question(&cancellations, 2, 1));
        cancellations.attend(&before, woken.clone().into());
        cancellations.attend(&other, woken.clone().into());
        cancellations.lose(node(1));
        assert_eq!(woken.0.load(Ordering::Relaxed), 1);
        let after = question(&cancellations, 1, 2);
        assert_eq!([&before, &other, &after].map(|asked| cancellations.is_wanted(asked)), [false, true, true]);
    }

    #[test]
    fn a_peer_that_gives_up_without_end_costs_a_bounded_table() {
        let cancellations = Cancellations::default();
        for id in 0..2 * GIVEN_UP_MAX as u64 {
            cancellations.give_up(node(1), 7, id);
            cancellations.lose(SocketAddr::from(([10, 1, (id >> 8) as u8, id as u8], 1)));
        }
        assert_eq!(cancellations.given_up.load(Ordering::Relaxed), GIVEN_UP_MAX);
        let table = cancellations.table.lock();
        assert_eq!((table.given_up[&node(1)].len(), table.lost.len()), (GIVEN_UP_MAX, LOST_MAX));
        drop(table);
        assert!(!cancellations.is_wanted(&question(&cancellations, 1, 2 * GIVEN_UP_MAX as u64 - 1)));
        cancellations.lose(node(1));
        assert_eq!(cancellations.given_up.load(Ordering::Relaxed), 0);
    }
}
