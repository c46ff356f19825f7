//! Counts rejected peers, and logs each cause at most once a minute.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;

use crate::runtime::engine::ClockSource;

/// Each cause is logged at most once in this time.
const PAUSE: Duration = Duration::from_secs(60);

/// Maximum number of distinct causes tracked.
const CAUSES_MAX: usize = 64;

/// The cause when either side finds the other's certificate expired or not yet valid.
pub(super) const CERTIFICATE_DATES: &str =
    "a certificate has expired, or the clocks of the two machines differ by more than a day";

/// Maximum number of peers remembered for that cause.
const PEERS_MAX: usize = 1024;

/// For how long a peer with an expired certificate is remembered.
const EXPIRED_PEER_LIFETIME: Duration = Duration::from_secs(3600);

/// The refusals of a node.
pub(crate) struct Refusals {
    clock: Arc<ClockSource>,
    logged: Mutex<BTreeMap<String, Duration>>,
    count: AtomicU64,
    /// Peers to which the last dial failed with [`CERTIFICATE_DATES`].
    wrong_dates: Mutex<BTreeSet<SocketAddr>>,
    /// When each peer last tried to renew an expired certificate.
    expired: Mutex<BTreeMap<SocketAddr, Duration>>,
}

impl Refusals {
    pub(crate) fn new(clock: Arc<ClockSource>) -> Refusals {
        Refusals {
            clock,
            logged: Mutex::default(),
            count: AtomicU64::new(0),
            wrong_dates: Mutex::default(),
            expired: Mutex::default(),
        }
    }

    /// Counts a refusal, and logs it subject to the rate limit.
    pub(crate) fn note(&self, peer: impl fmt::Display, cause: &str) {
        self.count.fetch_add(1, Ordering::Relaxed);
        if self.is_due(cause) {
            tracing::warn!(%peer, cause, "a peer was refused");
        }
    }

    /// Records why a dial was denied, or `None` if it was not.
    pub(super) fn note_dial(&self, peer: SocketAddr, denied: Option<&str>) {
        if let Some(cause) = denied {
            self.note(peer, cause);
        }
        let mut peers = self.wrong_dates.lock();
        peers.remove(&peer);
        if denied == Some(CERTIFICATE_DATES) {
            if peers.len() >= PEERS_MAX {
                peers.pop_first();
            }
            peers.insert(peer);
        }
    }

    pub(crate) fn has_wrong_dates(&self, peer: SocketAddr) -> bool {
        self.wrong_dates.lock().contains(&peer)
    }

    pub(super) fn note_expired(&self, peer: SocketAddr) {
        let mut peers = self.expired.lock();
        if peers.len() >= PEERS_MAX {
            peers.pop_first();
        }
        peers.insert(peer, self.clock.now());
    }

    /// Forgets the peers that are old or connected, and returns the rest.
    pub(crate) fn expired_peers(&self, is_connected: impl Fn(SocketAddr) -> bool) -> Vec<SocketAddr> {
        let now = self.clock.now();
        let mut peers = self.expired.lock();
        peers.retain(|peer, refused| now < *refused + EXPIRED_PEER_LIFETIME && !is_connected(*peer));
        peers.keys().copied().collect()
    }

    pub(crate) fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    fn is_due(&self, cause: &str) -> bool {
        let now = self.clock.now();
        let mut logged = self.logged.lock();
        if logged.get(cause).is_some_and(|last| now.saturating_sub(*last) < PAUSE) {
            return false;
        }
        if logged.len() >= CAUSES_MAX {
            logged.retain(|_, last| now.saturating_sub(*last) < PAUSE);
        }
        let has_capacity = logged.len() < CAUSES_MAX;
        if has_capacity {
            logged.insert(cause.to_owned(), now);
        }
        has_capacity
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cause_is_logged_once_a_minute_and_counted_always() {
        let clock = Arc::new(ClockSource::simulated());
        let refusals = Refusals::new(clock.clone());
        assert!(refusals.is_due("a") && refusals.is_due("b") && !refusals.is_due("a"));
        clock.advance_to(Duration::from_secs(59));
        assert!(!refusals.is_due("a"));
        clock.advance_to(Duration::from_secs(60));
        assert!(refusals.is_due("a"));
        refusals.note("peer", "a");
        assert_eq!(refusals.count(), 1);
    }

    #[test]
    fn a_flood_of_causes_takes_no_memory() {
        let refusals = Refusals::new(Arc::new(ClockSource::simulated()));
        let logged = (0..1000).filter(|n| refusals.is_due(&n.to_string())).count();
        assert_eq!(logged, CAUSES_MAX);
    }
}
