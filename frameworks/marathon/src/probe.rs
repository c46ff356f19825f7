//! The network side of the health and readiness checks that the leader runs.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::future::BoxFuture;
use mesos_driver::access::largest_share;
use mesos_framework::fetch::{Fetch, Fetched, root_cause};
use parking_lot::Mutex;
use tokio::{net::TcpStream, sync::Semaphore};

const MAX_BODY_BYTES: usize = 4096;

/// One run of a check against a task.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Probe {
    /// The agent's host name, or the container's IP address.
    pub host: String,
    /// The port.
    pub port: u16,
    /// `http` or `https`, or `None` to only open a TCP connection.
    pub scheme: Option<&'static str>,
    /// The HTTP path, starting with `/`.
    pub path: String,
    /// The probe fails after this time.
    pub timeout: Duration,
    /// The app's top-level group, which gets a share of the probes in progress.
    pub(crate) group: String,
}

#[derive(Clone, Debug, Default, serde::Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ProbeResponse {
    /// 200 for an accepted TCP connection.
    pub(crate) status: u16,
    pub(crate) content_type: String,
    pub(crate) body: String,
}

pub(crate) type ProbeResult = Result<ProbeResponse, String>;

#[derive(Clone)]
pub(crate) struct Prober(pub(crate) Arc<dyn Fn(Probe) -> BoxFuture<'static, ProbeResult> + Send + Sync>);

impl fmt::Debug for Prober {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Prober")
    }
}

/// Limits the probes in progress. The slow probes of one group leave some permits for the others.
struct Permits {
    all: Semaphore,
    share: usize,
    /// The groups that have probes in progress or waiting.
    by_group: Mutex<BTreeMap<String, Weak<Semaphore>>>,
}

impl Permits {
    fn new(limit: usize) -> Permits {
        Permits { all: Semaphore::new(limit), share: largest_share(limit).max(1), by_group: Mutex::default() }
    }

    fn of_group(&self, group: &str) -> Arc<Semaphore> {
        let mut by_group = self.by_group.lock();
        if let Some(permits) = by_group.get(group).and_then(Weak::upgrade) {
            return permits;
        }
        by_group.retain(|_, permits| permits.strong_count() > 0);
        let permits = Arc::new(Semaphore::new(self.share));
        by_group.insert(group.to_owned(), Arc::downgrade(&permits));
        permits
    }

    /// The probe may run until the result is dropped.
    async fn acquire(&self, group: &str) -> impl Send + use<'_> {
        let of_group = self.of_group(group).acquire_owned().await;
        (of_group, self.all.acquire().await)
    }
}

impl Prober {
    #[allow(clippy::disallowed_methods, reason = "real sockets time out on the real clock")]
    pub(crate) fn network(max_concurrent: u16) -> Prober {
        let permits = Arc::new(Permits::new(max_concurrent.into()));
        Prober(Arc::new(move |probe| {
            let permits = permits.clone();
            Box::pin(async move {
                // Waiting for a permit does not count against the timeout.
                let _permit = permits.acquire(&probe.group).await;
                let finished = tokio::time::timeout(probe.timeout, run(&probe)).await;
                finished.unwrap_or_else(|_| Err(format!("no response within {} s", probe.timeout.as_secs())))
            })
        }))
    }
}

async fn run(Probe { host, port, scheme, path, timeout, .. }: &Probe) -> ProbeResult {
    let Some(scheme) = scheme else {
        TcpStream::connect((host.as_str(), *port)).await.map_err(root_cause)?;
        return Ok(ProbeResponse { status: 200, ..ProbeResponse::default() });
    };
    let host = if host.contains(':') { format!("[{host}]") } else { host.clone() };
    // As in Marathon, checks verify no certificates.
    let mut fetch = Fetch::new("GET", format!("{scheme}://{host}:{port}{path}"));
    // The prober's own timeout comes first, and names its length.
    fetch.timeout = timeout.saturating_mul(2);
    fetch.max_bytes = MAX_BODY_BYTES;
    fetch.accepts_partial_body = true;
    fetch.is_insecure = true;
    let Fetched { status, content_type, body, .. } = fetch.execute().await.map_err(|error| error.to_string())?;
    Ok(ProbeResponse { status, content_type, body })
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn slow_group_leaves_permits_for_another() {
        let permits = Permits::new(16);
        let take_all = |group| Vec::from_iter(std::iter::from_fn(|| permits.acquire(group).now_or_never()));
        let held = [take_all("eng"), take_all("ops")];
        assert_eq!(held.each_ref().map(Vec::len), [14, 2]);
    }
}
