//! Finds the leading master, given a list of masters, their host names, any one of them, or a `zk://` URL.
//!
//! The result can be stale by the time it is used. Callers search again when a request to the leader fails.

mod check;
mod endpoint;
mod round;
pub mod testing;
#[cfg(test)]
mod tests;
#[cfg_attr(not(feature = "zookeeper"), path = "zookeeper/disabled.rs")]
pub mod zookeeper;

use std::{
    collections::BTreeMap,
    fmt,
    net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket},
    sync::Arc,
    time::Duration,
};

use futures_util::future::{self, BoxFuture, FutureExt, Shared};
use libprocess::{AskError, ClientPath, Node, Random, RelayUrl, os::blocking, time::millis};
use parking_lot::Mutex;

pub use check::LeaderCheck;
use endpoint::Endpoint;
use round::Round;

/// The longest duration of [`Detector::find`].
pub const ROUND_TIMEOUT: Duration = millis(4000);

/// Maximum number of masters remembered from replies.
const MAX_LEARNED: usize = 32;

/// Why no leader was found.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The list is empty.
    #[error("no master is named; set --master=HOST:PORT, such as 127.0.0.1:5050")]
    Empty,
    /// An entry of the list is malformed.
    #[error("{text:?} is not an address: {cause}; write HOST:PORT, such as 127.0.0.1:5050")]
    Invalid {
        /// The entry.
        text: String,
        /// What is wrong with it.
        cause: String,
    },
    /// No host name could be resolved.
    #[error("the host {host:?} is not known ({cause}); write HOST:PORT, such as 127.0.0.1:5050")]
    Unresolved {
        /// One of the names.
        host: String,
        /// The resolver's error.
        cause: String,
    },
    /// No master replied, and this one refused the caller's credentials.
    #[error(
        "the master at {0} refused the connection: it has another cluster key, or this node's identity was revoked; run \
         `mesos cluster join` with a token from `mesos cluster join-commands`, or set a new --join_token"
    )]
    Refused(SocketAddr),
    /// No master replied, and this node has no election.
    #[error("{0} is not a master, or is still starting; give --master a master's port, by default 5050")]
    NotAMaster(SocketAddr),
    /// No master replied.
    #[error("nothing answers at {masters}: {cause}; check --master and that `mesos master` is running")]
    Unreachable {
        /// The configured list.
        masters: String,
        /// The error of one of the requests.
        cause: AskError,
    },
    /// This master replied, but no leader did.
    #[error("the master at {0} is running, but no leader was found; a majority of the masters must be up and reachable")]
    NoLeader(SocketAddr),
    /// A `zk://` URL is malformed. The message omits the URL, which may hold a password.
    #[error("the ZooKeeper URL is malformed: {0}; write zk://[USER:PASSWORD@]HOST:PORT,.../PATH")]
    InvalidUrl(String),
    /// ZooKeeper is unreachable, or refused a request.
    #[error("cannot use ZooKeeper at {url}: {cause}")]
    ZooKeeper {
        /// The URL without credentials.
        url: String,
        /// What went wrong.
        cause: String,
    },
    /// ZooKeeper lists no master at this URL.
    #[error("no master is published in {0}; check the path, and that a quorum of masters is running with this --zk")]
    NotPublished(String),
    /// No master replied, and this one's certificate or the caller's was expired or not yet valid.
    #[error("cannot connect to the master at {0}: {why}", why = WRONG_DATES)]
    WrongDates(SocketAddr),
    /// An `https://` URL is malformed, or no master relays there.
    #[error("{0}")]
    Relay(String),
}

/// The cause and the fix of a refusal for which [`Node::has_certificate_date_error`] holds.
pub const WRONG_DATES: &str = "the clocks of the two hosts differ by more than a day, or a certificate has expired; compare \
    `date -u` on both, and run NTP";

impl Error {
    /// The error for [`AskError::Refused`] from a master.
    pub fn refusal(node: &Node, master: SocketAddr) -> Error {
        if node.has_certificate_date_error(master) { Error::WrongDates(master) } else { Error::Refused(master) }
    }

    /// Whether a master is running but does not admit the caller, which an immediate retry will not change.
    pub fn is_refusal(&self) -> bool {
        matches!(self, Error::Refused(_) | Error::WrongDates(_))
    }
}

/// Finds the leading master. Clones share the masters that they have learned.
#[derive(Clone, Debug)]
pub struct Detector {
    configured: Arc<[Endpoint]>,
    memory: Arc<Mutex<Memory>>,
}

type Lookup = BoxFuture<'static, Result<Vec<SocketAddr>, Error>>;

#[derive(Debug, Default)]
struct Memory {
    learned: Vec<Endpoint>,
    /// What their names resolve to on the leader.
    resolved: Vec<SocketAddr>,
    /// Rounds share a running lookup, so that a hanging resolver blocks one thread per name.
    lookups: BTreeMap<Endpoint, Shared<Lookup>>,
    /// The leader's heartbeat interval, if the size of the cluster has stretched it. Otherwise zero.
    stretched_interval: Duration,
}

impl Detector {
    /// Parses a comma-separated list of `host` or `host:port`, or a `zk://` URL. The default port is 5050. Names are not
    /// resolved yet. For the node of a command or a client, an entry can also be an `https://` URL.
    ///
    /// # Errors
    /// The list is empty or malformed.
    pub fn new(spec: &str) -> Result<Detector, Error> {
        if spec.trim_start().starts_with(zookeeper::Url::SCHEME) {
            return Ok(Detector { configured: [Endpoint::ZooKeeper(spec.parse()?)].into(), memory: Arc::default() });
        }
        let entries = spec.split(',').map(str::trim).filter(|entry| !entry.is_empty());
        let configured: Arc<[Endpoint]> = entries.map(str::parse).collect::<Result<_, _>>()?;
        if configured.is_empty() {
            return Err(Error::Empty);
        }
        Ok(Detector { configured, memory: Arc::default() })
    }

    /// Asks all known masters concurrently, and returns as soon as one claims to lead.
    ///
    /// # Errors
    /// Every master has replied or failed and none leads, or [`ROUND_TIMEOUT`] has passed. The caller retries.
    pub async fn find(&self, node: &Node) -> Result<SocketAddr, Error> {
        self.find_polling(node, millis(200)).await
    }

    /// Like [`find`](Self::find), with the interval at which followers are asked again while another master is silent.
    /// A shorter interval notices an election sooner and costs the masters more.
    ///
    /// # Errors
    /// As for [`find`](Self::find).
    pub async fn find_polling(&self, node: &Node, interval: Duration) -> Result<SocketAddr, Error> {
        let interval = interval.max(self.memory.lock().stretched_interval);
        Round::new(self, node, interval).run().await
    }

    /// The least time that an agent should wait before a search, once a [`LeaderCheck`] has found its cluster to be large.
    /// Otherwise zero.
    ///
    /// All agents lose their leader together, and its successor invites them at its own pace. This delay gives it a head
    /// start, and keeps the searches to half the rate of the heartbeats. An agent that is still connected to a standby can
    /// expect that invitation, so it waits longer: searches would slow down a failover that is already late.
    pub fn search_delay(&self, node: &Node, random: &Random) -> Duration {
        let interval = self.memory.lock().stretched_interval;
        if interval.is_zero() {
            Duration::ZERO
        } else if check::has_standby(node) {
            2 * interval + random.duration(4 * interval)
        } else {
            interval / 2 + random.duration(2 * interval)
        }
    }

    /// The members of the group as `host:port`, as the masters last reported them.
    pub fn members(&self) -> Vec<String> {
        self.memory.lock().learned.iter().map(Endpoint::to_string).collect()
    }

    /// Resolves the configured list, skipping unknown names. Blocks on the resolver, so do not call it in an actor.
    ///
    /// # Errors
    /// No entry has an address.
    pub fn addresses(&self) -> Result<Vec<SocketAddr>, Error> {
        let (mut found, mut failure) = (Vec::new(), Error::Empty);
        for endpoint in self.configured.iter() {
            match endpoint.resolve() {
                Ok(addresses) => found.extend(addresses),
                Err(error) => failure = error,
            }
        }
        if found.is_empty() { Err(failure) } else { Ok(found) }
    }

    /// An address from which to choose the local one, with [`local_ip_towards`]: a master, or else a ZooKeeper server, so
    /// that a framework can start before the masters do. Blocks like [`addresses`](Self::addresses).
    ///
    /// # Errors
    /// No host name resolves.
    pub fn route(&self) -> Result<SocketAddr, Error> {
        match (self.addresses(), &*self.configured) {
            (Ok(masters), _) => Ok(masters[0]),
            (Err(error), [Endpoint::ZooKeeper(url)]) => url.any_server().ok_or(error),
            (Err(error), _) => Err(error),
        }
    }

    /// The argument of [`new`](Self::new) for an equal detector. Unlike `Display`, it includes ZooKeeper's password.
    pub fn spec(&self) -> String {
        match &*self.configured {
            [Endpoint::ZooKeeper(url)] => url.with_credentials(),
            _ => self.to_string(),
        }
    }

    /// Like [`spec`](Self::spec), with the learned members appended to a list.
    pub fn spec_with_members(&self) -> String {
        match &*self.configured {
            [Endpoint::ZooKeeper(_)] => self.spec(),
            _ => [vec![self.spec()], self.members_with_addresses()].concat().join(","),
        }
    }

    /// The list to store on a host that may be unable to resolve the members' names.
    pub fn members_with_addresses(&self) -> Vec<String> {
        let mut members = self.members();
        members.extend(self.memory.lock().resolved.iter().map(SocketAddr::to_string));
        members
    }

    /// The `https://` URLs in the list.
    pub fn urls(&self) -> Vec<RelayUrl> {
        let url = |endpoint: &Endpoint| if let Endpoint::Url(url) = endpoint { Some(url.clone()) } else { None };
        self.configured.iter().filter_map(url).collect()
    }

    /// For a node that others must be able to dial.
    pub fn without_urls(self) -> Result<Detector, Error> {
        match self.urls().first() {
            Some(url) => {
                Err(Error::Invalid { text: url.to_string(), cause: "a daemon must reach the masters directly".to_owned() })
            }
            None => Ok(self),
        }
    }

    /// Blocks like [`addresses`](Self::addresses).
    pub fn client_path(&self) -> ClientPath {
        let urls = self.urls();
        if !urls.is_empty() {
            return ClientPath::Public(urls);
        }
        let remote = self.addresses().unwrap_or_default().into_iter().filter(|master| !master.ip().is_loopback());
        ClientPath::Direct(remote.map(RelayUrl::of_master).collect())
    }

    fn lookup(&self, endpoint: &Endpoint) -> Lookup {
        if let Endpoint::Address(address) = endpoint {
            return future::ok(vec![*address]).boxed();
        }
        let mut memory = self.memory.lock();
        memory.lookups.retain(|_, lookup| lookup.clone().now_or_never().is_none());
        let lookup = memory.lookups.entry(endpoint.clone()).or_insert_with(|| {
            let (asked, failed) = (endpoint.clone(), endpoint.clone());
            let lookup = blocking::run(move || Ok(asked.resolve()));
            lookup.map(move |result| result.map_err(|cause| failed.unresolved(cause))?).boxed().shared()
        });
        lookup.clone().boxed()
    }

    /// The leader's list replaces the remembered one. A follower's list may be stale, so it only adds to it.
    fn learn(&self, members: &[Endpoint], from_leader: bool) {
        let learned = &mut self.memory.lock().learned;
        if from_leader {
            learned.clear();
        }
        for member in members {
            if learned.len() < MAX_LEARNED && !learned.contains(member) {
                learned.push(member.clone());
            }
        }
    }
}

/// The local IP address that a client should bind to reach `peer`. Loopback if there is no route.
pub fn local_ip_towards(peer: SocketAddr) -> IpAddr {
    if peer.ip().is_loopback() {
        return peer.ip();
    }
    // Connecting a UDP socket sends nothing; it only selects a route.
    let any: SocketAddr = if peer.is_ipv4() { ([0, 0, 0, 0], 0).into() } else { ([0u16; 8], 0).into() };
    let local = UdpSocket::bind(any).and_then(|socket| socket.connect(peer).and_then(|()| socket.local_addr()));
    local.map_or(Ipv4Addr::LOCALHOST.into(), |local| local.ip())
}

/// The configured list, with ports.
impl fmt::Display for Detector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.configured.iter().map(Endpoint::to_string).collect::<Vec<_>>().join(","))
    }
}
