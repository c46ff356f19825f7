//! Keeps the datagrams of thousands of agents from delaying those of masters, frameworks and operators.
//!
//! All share one socket. In its queue, a Raft heartbeat could wait behind the agents until the leader is deposed, and the
//! failover would add to the load. Reading a datagram is far cheaper than handling it. So a node with many connections empties
//! the socket into two queues, and serves those in turn.
//!
//! Within a queue, the waiting datagrams of one source are served together. Their connection then wakes and acknowledges
//! once, so retransmissions cost little, and a longer backlog is cheaper per datagram.

use std::{
    collections::{BTreeMap, VecDeque},
    io::IoSliceMut,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use parking_lot::Mutex;
use quinn::udp::RecvMeta;

/// The memory of each queue. It holds a burst from 100,000 agents, whose retransmissions would come in step and be lost again.
const BYTES_MAX: usize = 32 << 20;

type Datagram = (RecvMeta, Box<[u8]>);

fn cost(meta: &RecvMeta) -> usize {
    size_of::<Datagram>() + meta.len
}

#[derive(Default)]
struct Queue {
    /// The rest of the source that is being served.
    current: std::vec::IntoIter<Datagram>,
    /// The keys of `waiting`, in order of arrival.
    sources: VecDeque<SocketAddr>,
    waiting: BTreeMap<SocketAddr, Vec<Datagram>>,
    bytes: usize,
}

impl Queue {
    /// Returns false if the queue is full.
    fn push(&mut self, meta: &RecvMeta, buffer: &[u8]) -> bool {
        if self.bytes + cost(meta) > BYTES_MAX {
            return false;
        }
        self.bytes += cost(meta);
        let datagrams = self.waiting.entry(meta.addr).or_insert_with(|| {
            self.sources.push_back(meta.addr);
            Vec::with_capacity(1)
        });
        datagrams.push((*meta, buffer[..meta.len].into()));
        true
    }

    fn pop(&mut self) -> Option<Datagram> {
        if self.current.as_slice().is_empty() {
            self.current = self.waiting.remove(&self.sources.pop_front()?)?.into_iter();
        }
        self.current.next().inspect(|(meta, _)| self.bytes -= cost(meta))
    }
}

#[derive(Default)]
struct State {
    /// The number of links with each preferred source.
    preferred: BTreeMap<SocketAddr, usize>,
    /// For the other sources, and for the preferred ones.
    queues: [Queue; 2],
    turn: usize,
}

#[derive(Default)]
pub(crate) struct ReceiveQueues {
    is_enabled: AtomicBool,
    state: Mutex<State>,
    dropped: AtomicU64,
}

/// Keeps a source preferred until it is dropped.
pub(crate) struct Preference {
    queues: Arc<ReceiveQueues>,
    source: SocketAddr,
}

impl Drop for Preference {
    fn drop(&mut self) {
        let preferred = &mut self.queues.state.lock().preferred;
        if let Some(links) = preferred.remove(&self.source).filter(|links| *links > 1) {
            preferred.insert(self.source, links - 1);
        }
    }
}

impl ReceiveQueues {
    /// From now on, datagrams pass through the queues.
    pub(crate) fn enable(&self) {
        self.is_enabled.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_enabled(&self) -> bool {
        self.is_enabled.load(Ordering::Relaxed)
    }

    /// The number of datagrams that found their queue full.
    pub(crate) fn dropped(&self) -> u64 {
        self.dropped.load(Ordering::Relaxed)
    }

    pub(crate) fn prefer(self: &Arc<Self>, source: SocketAddr) -> Preference {
        *self.state.lock().preferred.entry(source).or_default() += 1;
        Preference { queues: self.clone(), source }
    }

    pub(super) fn push(&self, buffers: &[IoSliceMut<'_>], metas: &[RecvMeta]) {
        let State { preferred, queues, .. } = &mut *self.state.lock();
        for (buffer, meta) in buffers.iter().zip(metas) {
            if !queues[usize::from(preferred.contains_key(&meta.addr))].push(meta, buffer) {
                self.dropped.fetch_add(1, Ordering::Relaxed);
            }
        }
    }

    /// Fills buffers of the size that [`push`](Self::push) got, and returns their number.
    pub(super) fn pop(&self, buffers: &mut [IoSliceMut<'_>], metas: &mut [RecvMeta]) -> usize {
        let State { queues, turn, .. } = &mut *self.state.lock();
        let mut filled = 0;
        for (buffer, meta) in buffers.iter_mut().zip(metas) {
            if queues[1 - *turn].bytes > 0 {
                *turn = 1 - *turn;
            }
            let Some((queued, bytes)) = queues[*turn].pop() else { break };
            buffer[..bytes.len()].copy_from_slice(&bytes);
            *meta = queued;
            filled += 1;
        }
        filled
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MASTER: u16 = 1;
    const AGENT: u16 = 2;

    fn source(port: u16) -> SocketAddr {
        ([10, 0, 0, 1], port).into()
    }

    fn push(queues: &ReceiveQueues, port: u16, number: u8) {
        let meta = RecvMeta { addr: source(port), len: 1000, ..RecvMeta::default() };
        queues.push(&[IoSliceMut::new(&mut [number; 1500])], &[meta]);
    }

    fn pop(queues: &ReceiveQueues) -> Option<(u16, u8)> {
        let (mut buffer, mut metas) = ([0; 1500], [RecvMeta::default()]);
        let filled = queues.pop(&mut [IoSliceMut::new(&mut buffer)], &mut metas);
        (filled == 1).then(|| (metas[0].addr.port(), buffer[metas[0].len - 1]))
    }

    #[test]
    fn queues_take_turns_and_keep_their_order() {
        let queues = Arc::<ReceiveQueues>::default();
        let _master = queues.prefer(source(MASTER));
        (1..=4).for_each(|number| push(&queues, AGENT, number));
        (1..=2).for_each(|number| push(&queues, MASTER, number));
        let served: Vec<_> = std::iter::from_fn(|| pop(&queues)).collect();
        assert_eq!(served, [(MASTER, 1), (AGENT, 1), (MASTER, 2), (AGENT, 2), (AGENT, 3), (AGENT, 4)]);
    }

    #[test]
    fn waiting_datagrams_of_a_source_are_served_together() {
        let queues = ReceiveQueues::default();
        [(2, 1), (3, 1), (2, 2), (4, 1), (3, 2)].into_iter().for_each(|(port, number)| push(&queues, port, number));
        assert_eq!(pop(&queues), Some((2, 1)));
        // A source that keeps sending cannot hold its turn.
        push(&queues, 2, 3);
        let served: Vec<_> = std::iter::from_fn(|| pop(&queues)).collect();
        assert_eq!(served, [(2, 2), (3, 1), (3, 2), (4, 1), (2, 3)]);
    }

    #[test]
    fn full_queue_drops_only_its_own_datagrams() {
        let queues = Arc::<ReceiveQueues>::default();
        let _master = queues.prefer(source(MASTER));
        (0..40_000).for_each(|_| push(&queues, AGENT, 0));
        push(&queues, MASTER, 7);
        assert_eq!(pop(&queues), Some((MASTER, 7)));
        let kept = std::iter::from_fn(|| pop(&queues)).count();
        assert!(kept * 1000 < BYTES_MAX && kept as u64 + queues.dropped() == 40_000, "{kept} were kept");
        push(&queues, AGENT, 8);
        assert_eq!(pop(&queues), Some((AGENT, 8)));
    }

    #[test]
    fn source_is_preferred_until_its_last_link_ends() {
        let queues = Arc::<ReceiveQueues>::default();
        let (first, second) = (queues.prefer(source(MASTER)), queues.prefer(source(MASTER)));
        drop(first);
        assert_eq!(queues.state.lock().preferred.len(), 1);
        drop(second);
        assert!(queues.state.lock().preferred.is_empty());
    }
}
