//! Fault injection for the simulated network.

use std::{net::SocketAddr, ops::RangeInclusive, sync::Arc, time::Duration};

use libprocess_wire::{Address, Name};
use parking_lot::Mutex;

use super::Faults;
use crate::{
    Node,
    network::transport::{
        carrier::{Filter, FilterVerdict},
        sim::SimNet,
    },
    runtime::engine::Rng,
};

/// A message on its way to another node, as a filter sees it.
#[derive(Clone, Copy, Debug)]
pub struct Passing<'a> {
    /// Address of the sending node.
    pub from_node: SocketAddr,
    /// Name of the sending actor; `None` from outside of actors.
    pub from: Option<&'a str>,
    /// The receiver.
    pub to: &'a Address,
    /// Protocol of the message: the `NAME` of its type.
    pub protocol: &'static str,
    /// Its encoded bytes.
    pub bytes: &'a [u8],
}

/// A filter's decision about a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// Deliver it.
    Pass,
    /// Drop it.
    Drop,
    /// Deliver it twice.
    Double,
    /// Deliver it after this delay. Later messages may overtake it.
    Delay(Duration),
}

type Judge = Box<dyn Fn(&Passing<'_>) -> Verdict + Send + Sync>;

/// Probabilities that a message is dropped, duplicated or delayed.
#[derive(Clone, Debug, Default)]
struct Shares {
    dropped: f64,
    doubled: f64,
    late: Option<(f64, RangeInclusive<Duration>)>,
}

pub(super) struct Filters {
    rng: Mutex<Rng>,
    shares: Mutex<Shares>,
    judges: Mutex<Vec<Arc<Judge>>>,
    faults: Faults,
}

impl Filters {
    pub(super) fn new(rng: Rng, faults: &Faults) -> Arc<Filters> {
        let (rng, faults) = (Mutex::new(rng), faults.clone());
        Arc::new(Filters { rng, shares: Mutex::default(), judges: Mutex::default(), faults })
    }

    fn judge(&self, passing: &Passing<'_>) -> Verdict {
        let judges = self.judges.lock().clone();
        let judged = judges.iter().map(|judge| judge(passing)).find(|verdict| *verdict != Verdict::Pass);
        let Some(judged) = judged else { return self.draw() };
        self.faults.note(kind(judged));
        judged
    }

    fn draw(&self) -> Verdict {
        let (shares, mut rng) = (self.shares.lock(), self.rng.lock());
        let drawn = if rng.happens(shares.dropped) {
            Verdict::Drop
        } else if rng.happens(shares.doubled) {
            Verdict::Double
        } else {
            match &shares.late {
                Some((share, range)) if rng.happens(*share) => Verdict::Delay(rng.time(range)),
                _ => return Verdict::Pass,
            }
        };
        if self.faults.draws(kind(drawn)) { drawn } else { Verdict::Pass }
    }
}

/// The name under which a verdict is counted.
fn kind(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Pass => "messages passed",
        Verdict::Drop => "messages lost",
        Verdict::Double => "messages doubled",
        Verdict::Delay(_) => "messages late",
    }
}

/// The filters, for the messages of one node.
pub(super) struct FilterOf {
    pub(super) filters: Arc<Filters>,
    pub(super) node: SocketAddr,
}

impl Filter for FilterOf {
    fn fate(&self, from: Option<&Name>, to: &Address, protocol: &'static str, bytes: &[u8]) -> FilterVerdict {
        let from = from.map(|name| &**name);
        match self.filters.judge(&Passing { from_node: self.node, from, to, protocol, bytes }) {
            Verdict::Pass => FilterVerdict::Pass,
            Verdict::Drop => FilterVerdict::Drop,
            Verdict::Double => FilterVerdict::Double,
            Verdict::Delay(time) => FilterVerdict::Delay(time),
        }
    }
}

/// Fault injection for the simulated network.
#[derive(Clone)]
pub struct Network {
    pub(crate) net: Arc<SimNet>,
    pub(super) filters: Arc<Filters>,
}

impl Network {
    /// The default latency: 50 to 500 µs.
    pub const DELAY: RangeInclusive<Duration> = crate::network::transport::sim::DELAY;

    /// Sets the latency range, sampled for each chunk of a stream. Default: [`Network::DELAY`].
    pub fn delay(&self, range: RangeInclusive<Duration>) {
        self.net.set_latency(range);
    }

    /// Partitions two nodes. Connections stall, and pending data arrives if the partition heals before they time out.
    pub fn cut_between(&self, a: &Node, b: &Node) {
        self.net.cut(a.address(), b.address());
    }

    /// Cuts a node off from all others.
    pub fn cut(&self, node: &Node) {
        self.partition(&[node]);
    }

    /// Partitions these nodes from all others. They can still reach each other.
    pub fn partition(&self, nodes: &[&Node]) {
        let inside: Vec<SocketAddr> = nodes.iter().map(|node| node.address()).collect();
        for other in self.net.addresses().into_iter().filter(|other| !inside.contains(other)) {
            inside.iter().for_each(|node| self.net.cut(*node, other));
        }
    }

    /// Heals the partition between two nodes.
    pub fn heal_between(&self, a: &Node, b: &Node) {
        self.net.heal(a.address(), b.address());
    }

    /// Heals all partitions.
    pub fn heal(&self) {
        self.net.heal_all();
    }

    /// Breaks a node's connections, dropping bytes in flight. Returns their number.
    pub fn break_links(&self, node: &Node) -> usize {
        self.filters.faults.ask("broken links", true);
        self.net.break_of(node.address(), "the link was broken (injected)")
    }

    /// Breaks the connections between two nodes. Returns their number.
    pub fn break_between(&self, a: &Node, b: &Node) -> usize {
        self.filters.faults.ask("broken links", true);
        self.net.break_between(a.address(), b.address(), "the link was broken (injected)")
    }

    /// Drops remote messages with this probability.
    pub fn lose(&self, share: f64) {
        self.filters.faults.ask(kind(Verdict::Drop), share > 0.0);
        self.filters.shares.lock().dropped = share;
    }

    /// Duplicates remote messages with this probability.
    pub fn duplicate(&self, share: f64) {
        self.filters.faults.ask(kind(Verdict::Double), share > 0.0);
        self.filters.shares.lock().doubled = share;
    }

    /// Delays and reorders remote messages with this probability.
    pub fn reorder(&self, share: f64, by: RangeInclusive<Duration>) {
        self.filters.faults.ask(kind(Verdict::Delay(*by.end())), share > 0.0);
        self.filters.shares.lock().late = Some((share, by));
    }

    /// Adds a filter for remote messages. The first verdict other than `Pass` wins; otherwise the random faults apply.
    pub fn filter(&self, judge: impl Fn(&Passing<'_>) -> Verdict + Send + Sync + 'static) {
        self.filters.judges.lock().push(Arc::new(Box::new(judge)));
    }

    /// Removes all filters and random message faults.
    pub fn no_filters(&self) {
        self.filters.judges.lock().clear();
        *self.filters.shares.lock() = Shares::default();
    }
}
