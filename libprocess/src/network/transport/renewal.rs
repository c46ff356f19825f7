//! Renews a node's certificate after two thirds of its lifetime.
//!
//! The wall clock is polled, because it can jump. A jump to before the issue date also triggers renewal.
//!
//! A node with the cluster key signs its own certificate. An executor asks its agent, which renews the same identity only
//! while the current certificate is valid. An enrolled node asks a master; see [`crate::identity`].

use std::{
    future::poll_fn,
    io,
    ops::Range,
    sync::{Arc, Weak},
    task::Poll,
    time::Duration,
};

use libprocess_wire::Runtime;

use super::{
    Boxed,
    network::Network,
    tls::{ExecutorCredentials, Trust},
};
use crate::{network::keys::ExecutorCredential, node::NodeCore, runtime::engine::Job};

/// Minimum interval between renewal attempts.
const SOONEST: Duration = Duration::from_millis(200);

/// The wall clock polling interval. After a clock change, a node may present an invalid certificate for this long.
const LOOK_AGAIN: Duration = Duration::from_secs(60);

/// Keeps renewing the certificate that the node presents, for the node's lifetime.
pub(crate) fn start(core: &Arc<NodeCore>, network: &Arc<Network>, trust: Trust, valid: Duration) {
    let weak = Arc::downgrade(core);
    let worker = core.engine.main_worker();
    match trust {
        Trust::Executor(credential) => {
            let Some(ends) = credential.ends() else { return };
            let at = Arc::new(Executor { core: weak.clone(), network: Arc::downgrade(network), credential });
            let renew = move || -> Boxed<Option<Duration>> {
                let at = at.clone();
                Box::pin(async move { noted(&at.core, at.ask().await) })
            };
            Job::start(worker, keep_valid(weak, ends, renew));
        }
        Trust::Enrolled(_) => {}
        Trust::Cluster(_) | Trust::Nobody => {
            let ends = core.clock.since_epoch() + valid;
            let core = weak.clone();
            let renew = move || -> Boxed<Option<Duration>> {
                let renewed = noted(&core, make(&core, valid));
                Box::pin(std::future::ready(renewed))
            };
            Job::start(worker, keep_valid(weak, ends, renew));
        }
    }
}

/// Renews after two thirds of the time until `ends`, or when the clock is set back before the issue date. `renew` returns
/// the new expiry. After a failure, retries after two thirds of the remaining time, or soon if the clock is still early.
async fn keep_valid(weak: Weak<NodeCore>, mut ends: Duration, mut renew: impl FnMut() -> Boxed<Option<Duration>>) {
    let mut made = None;
    loop {
        let Some(now) = weak.upgrade().map(|core| core.clock.since_epoch()) else { return };
        let wait = (ends.saturating_sub(now) * 2 / 3).max(SOONEST);
        if !date_leaves(&weak, *made.get_or_insert(now)..now + wait).await {
            return;
        }
        if let Some(renewed) = renew().await {
            (ends, made) = (renewed, None);
        }
    }
}

/// Waits until the wall clock is outside `dates`. Returns false if the node is gone.
async fn date_leaves(weak: &Weak<NodeCore>, dates: Range<Duration>) -> bool {
    let date = || weak.upgrade().map(|core| core.clock.since_epoch());
    while let Some(before) = date() {
        if !pause(weak, dates.end.saturating_sub(before).min(LOOK_AGAIN)).await {
            return false;
        }
        if date().is_some_and(|now| !dates.contains(&now)) {
            return true;
        }
    }
    false
}

/// Makes a new certificate with the node's own key.
fn make(weak: &Weak<NodeCore>, valid: Duration) -> io::Result<Duration> {
    let core = weak.upgrade().ok_or_else(|| io::Error::other("the node is gone"))?;
    let now = core.clock.since_epoch();
    core.identity.get().map_or(Ok(()), |identity| identity.present(None))?;
    Ok(now + valid)
}

/// The node of an executor.
struct Executor {
    core: Weak<NodeCore>,
    network: Weak<Network>,
    credential: ExecutorCredential,
}

impl Executor {
    /// Requests a new certificate from the agent, and returns its expiry.
    async fn ask(&self) -> io::Result<Duration> {
        let gone = || io::Error::other("the node is gone");
        let (core, network) = (self.core.upgrade().ok_or_else(gone)?, self.network.upgrade().ok_or_else(gone)?);
        let proof = network.renew(&core, self.credential.node()).await?;
        let renewed = self.credential.clone().with(proof);
        let ends = renewed.ends().ok_or_else(|| io::Error::other("the agent sent no certificate"))?;
        core.identity.get().ok_or_else(gone)?.present(Some(Trust::Executor(renewed)))?;
        Ok(ends)
    }
}

fn noted(weak: &Weak<NodeCore>, renewed: io::Result<Duration>) -> Option<Duration> {
    match (renewed, weak.upgrade()) {
        (Ok(ends), core) => {
            if let Some(core) = core {
                core.metrics.counter("transport/certificates_renewed").increment();
            }
            Some(ends)
        }
        (Err(_), None) => None,
        (Err(error), Some(_)) => {
            tracing::error!(%error, "cannot renew the node's certificate; will retry before it expires");
            None
        }
    }
}

/// Issues and encodes a certificate for an authenticated executor run.
pub(crate) fn issue(core: &NodeCore, executor: &str) -> Option<Vec<u8>> {
    let issuer = core.issuer.lock().clone()?;
    let issued = issuer.executor(executor, core.clock.since_epoch());
    let written = issued.and_then(|proof| proof.as_ref().map(ExecutorCredentials::to_bytes).transpose());
    written.inspect_err(|error| tracing::error!(%executor, %error, "cannot renew the executor's certificate")).ok()?
}

/// Waits that long without keeping the node alive; false if it is gone.
pub(crate) async fn pause(weak: &Weak<NodeCore>, time: Duration) -> bool {
    let Some(until) = weak.upgrade().map(|core| core.clock.now() + time) else { return false };
    poll_fn(|cx| {
        let Some(core) = weak.upgrade().filter(|core| !core.is_down()) else { return Poll::Ready(false) };
        if core.clock.now() >= until {
            return Poll::Ready(true);
        }
        core.arm(until, cx.waker().clone());
        Poll::Pending
    })
    .await
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use super::*;
    use crate::{
        network::{
            keys::ClusterKey,
            transport::tls::{VALID, configs},
        },
        runtime::role::Role,
        testing::{seeds, simulate},
        time::{hours, secs},
    };

    #[test]
    fn an_executor_that_renews_shows_a_valid_certificate_at_any_time_of_a_year_and_one_that_does_not_stands_outside() {
        simulate(seeds(2).quick(1).max_time(hours(24 * 400)), async |sim| {
            let node = sim.node("10.0.0.1:1").start().await;
            let agent: std::net::SocketAddr = "10.0.0.7:5051".parse().unwrap();
            let trust = Trust::Cluster(ClusterKey::generate());
            let core = node.core.clone();
            let now = move || core.clock.since_epoch();
            let (_, issuer) = configs(&trust, None, Role::Agent, agent, now(), VALID).unwrap();
            let issued = |at| issuer.executor("e1/run-1", at).unwrap().unwrap();
            let first = issued(now());
            let shown = Arc::new(Mutex::new((first.clone(), 0)));
            let (weak, held, clock) = (Arc::downgrade(&node.core), shown.clone(), now.clone());
            let (_, own) = configs(&trust, None, Role::Agent, agent, now(), VALID).unwrap();
            let ends = first.ends().unwrap();
            let mut attempts = 0;
            let renew = move || -> Boxed<Option<Duration>> {
                attempts += 1;
                // The agent is unavailable for two of every three attempts.
                let renewed = (attempts % 3 == 0).then(|| own.executor("e1/run-1", clock()).unwrap().unwrap());
                let ends = renewed.as_ref().and_then(ExecutorCredentials::ends);
                if let Some(proof) = renewed {
                    let mut held = held.lock();
                    *held = (proof, held.1 + 1);
                }
                Box::pin(std::future::ready(ends))
            };
            node.spawn_future(keep_valid(weak, ends, renew));
            for day in 0..365 {
                let held = shown.lock().0.clone();
                assert!(issuer.is_valid(&held, now()), "on day {day}");
                assert_eq!(issuer.is_valid(&first, now()), day <= 30, "the first one, on day {day}");
                sim.clock().advance(hours(24)).await;
            }
            let renewed = shown.lock().1;
            assert!((12..=14).contains(&renewed), "{renewed} in a year, each after 29 of 30 days");
        });
    }

    #[test]
    fn a_clock_that_is_set_has_the_certificate_made_anew_soon_though_an_attempt_fails() {
        let days = |n: u64| hours(24 * n);
        simulate(seeds(5), async |sim| {
            let node = sim.node("10.0.0.1:1").start().await;
            let core = node.core.clone();
            let now = move || core.clock.since_epoch();
            let made = Arc::new(Mutex::new(vec![now()]));
            let (held, clock) = (made.clone(), now.clone());
            let mut attempts = 0;
            let renew = move || -> Boxed<Option<Duration>> {
                attempts += 1;
                // Each first attempt fails.
                let renewed = (attempts % 2 == 0).then(|| clock() + VALID);
                held.lock().extend(renewed.map(|_| clock()));
                Box::pin(std::future::ready(renewed))
            };
            node.spawn_future(keep_valid(Arc::downgrade(&node.core), now() + VALID, renew));
            let right = now() + days(100);
            for (date, renewals) in [(right, 1), (right + days(31), 2), (right, 3), (right + days(1), 3)] {
                sim.set_date(&node, date);
                sim.clock().advance(2 * LOOK_AGAIN + secs(1)).await;
                let made = made.lock();
                assert_eq!(made.len(), 1 + renewals);
                let last = made[renewals];
                assert!((last..last + VALID).contains(&now()), "it is not valid at the new date");
            }
        });
    }
}
