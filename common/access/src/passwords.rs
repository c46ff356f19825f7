//! Limits login attempts, and remembers verified passwords. Only masters have the hashes.

use std::{
    collections::BTreeMap,
    future::ready,
    net::{IpAddr, Ipv6Addr},
    sync::Arc,
    time::Duration,
};

use futures_util::{
    FutureExt,
    future::{BoxFuture, WeakShared},
};
use libprocess::{
    Node,
    collections::LookupMap,
    http::Credential,
    identity::check_principal,
    time::{millis, secs},
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// The longest password, in bytes.
pub const PASSWORD_MAX: usize = 1024;

/// Failed attempts from one address for one name.
const PER_NAME: Rate = Rate { burst: 10, interval: secs(6) };
/// Failed attempts from one address for all names.
const PER_ADDRESS: Rate = Rate { burst: 100, interval: millis(1000) };
const BUCKETS_MAX: usize = 16_384;
const IN_PROGRESS_MAX: usize = 32;

/// Why a password was not accepted. It is sent by position: add variants at the end, and change none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// Also for an unknown user.
    #[error("wrong user name or password")]
    Wrong,
    /// The password was not checked.
    #[error("too many failed logins from this address; retry in {seconds} s")]
    Throttled {
        /// Time until the next attempt is allowed.
        seconds: u64,
    },
    /// No master could check it.
    #[error("cannot check the password: {0}")]
    Unavailable(String),
}

/// For a correct password, the time at which it was set.
pub type Verdict = Result<u64, Refusal>;

type Checking = BoxFuture<'static, Verdict>;
type Bucket = (IpAddr, Option<String>);

struct Rate {
    burst: u32,
    interval: Duration,
}

/// One node's record of login attempts. Clones share it.
#[derive(Clone, Default)]
pub struct Logins(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    salt: Option<[u8; 16]>,
    /// Token buckets, each as the time at which it is full again.
    buckets: BTreeMap<Bucket, Duration>,
    /// By user, the time at which its verified password was set, and a digest of it.
    verified: LookupMap<String, (u64, [u8; 32])>,
    /// By digest. A browser sends the same password with many requests at once.
    in_progress: BTreeMap<[u8; 32], WeakShared<Checking>>,
}

/// One host can use any address of an IPv6 /64 network.
fn network(source: IpAddr) -> IpAddr {
    match source.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        v4 => v4,
    }
}

impl Logins {
    /// Checks a password from the cache, or else with `verify`. `password_set` is the user's current value.
    pub fn check(
        &self,
        node: &Node,
        credential: &Credential,
        source: IpAddr,
        password_set: Option<u64>,
        verify: impl FnOnce() -> Checking,
    ) -> Checking {
        let name = credential.principal().to_owned();
        if check_principal(&name).is_err() || credential.secret().len() > PASSWORD_MAX {
            return ready(Err(Refusal::Wrong)).boxed();
        }
        let buckets = [((network(source), Some(name.clone())), PER_NAME), ((network(source), None), PER_ADDRESS)];
        let now = node.clock().now();
        let mut state = self.0.lock();
        let salt = *state.salt.get_or_insert_with(|| node.random().bytes());
        let digest = Sha256::new_with_prefix(salt).chain_update(format!("{name}:{}", credential.secret())).finalize().into();

        // Before the cache, whose hits would otherwise confirm guesses without a limit.
        if let Some(wait) = buckets.iter().filter_map(|(bucket, rate)| state.wait(bucket, rate, now)).max() {
            return ready(Err(Refusal::Throttled { seconds: wait.as_secs() + 1 })).boxed();
        }
        if let Some(set) = password_set.filter(|set| state.verified.get(&name) == Some(&(*set, digest))) {
            return ready(Ok(set)).boxed();
        }
        if let Some(checking) = state.in_progress.get(&digest).and_then(WeakShared::upgrade) {
            return checking.boxed();
        }
        if !state.has_capacity(now) {
            return ready(Err(Refusal::Unavailable("too many logins are in progress; retry later".to_owned()))).boxed();
        }

        // An attempt counts as failed from its start, so that parallel guesses gain nothing.
        for (bucket, rate) in &buckets {
            let full_at = state.buckets.entry(bucket.clone()).or_default();
            *full_at = now.max(*full_at) + rate.interval;
        }
        let (shared_state, verifying) = (self.0.clone(), verify());
        let checking = async move {
            let verdict = verifying.await;
            let mut state = shared_state.lock();
            state.in_progress.remove(&digest);
            match &verdict {
                Ok(set) => drop(state.verified.insert(name, (*set, digest))),
                Err(Refusal::Wrong) => tracing::info!(target: "audit", user = name, %source, "failed login"),
                Err(_) => {}
            }
            if verdict.is_ok() {
                for (bucket, rate) in buckets {
                    state.buckets.entry(bucket).and_modify(|full_at| *full_at = full_at.saturating_sub(rate.interval));
                }
            }
            verdict
        };
        let checking = checking.boxed().shared();
        state.in_progress.extend(checking.downgrade().map(|weak| (digest, weak)));
        checking.boxed()
    }
}

impl State {
    /// The time until a bucket has a token, if it has none.
    fn wait(&self, bucket: &Bucket, rate: &Rate, now: Duration) -> Option<Duration> {
        let until_full = self.buckets.get(bucket)?.checked_sub(now)?;
        until_full.checked_sub(rate.interval * (rate.burst - 1)).filter(|wait| !wait.is_zero())
    }

    fn has_capacity(&mut self, now: Duration) -> bool {
        self.in_progress.retain(|_, checking| checking.upgrade().is_some());
        if self.buckets.len() >= BUCKETS_MAX {
            self.buckets.retain(|_, full_at| *full_at > now);
        }
        self.in_progress.len() < IN_PROGRESS_MAX && self.buckets.len() < BUCKETS_MAX
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use libprocess::os::blocking;

    use super::*;

    #[test]
    fn failures_are_limited_even_for_a_cached_password() {
        blocking::wait(async {
            let (node, logins, verified) =
                (Node::builder().threads(1).start().await.unwrap(), Logins::default(), Cell::new(0));
            let attempt = |password: &str, host: u8, password_set: u64| {
                let credential = Credential::new("ada", password).unwrap();
                logins.check(&node, &credential, [10, 0, 0, host].into(), Some(password_set), || {
                    verified.set(verified.get() + 1);
                    ready(if password == "right" { Ok(password_set) } else { Err(Refusal::Wrong) }).boxed()
                })
            };
            let (first, second) = (attempt("right", 1, 7), attempt("right", 1, 7));
            assert_eq!([first.await, second.await, attempt("right", 1, 7).await], [Ok(7), Ok(7), Ok(7)]);
            assert_eq!(verified.get(), 1);
            assert_eq!((attempt("right", 1, 8).await, verified.get()), (Ok(8), 2));

            let guesses: Vec<_> = (0..20).map(|number| attempt(&format!("guess {number}"), 1, 8)).collect();
            assert!(matches!(attempt("right", 1, 8).await, Err(Refusal::Throttled { .. })));
            assert_eq!(attempt("right", 2, 8).await, Ok(8));
            assert_eq!(verified.get(), 2 + PER_NAME.burst);
            drop(guesses);
            node.shut_down(secs(1)).await;
        });
    }
}
