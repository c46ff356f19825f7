//! Servers that a framework calls all the time, with a client certificate and kept connections.

use std::{
    fmt::Debug,
    sync::atomic::{AtomicUsize, Ordering},
};

use futures_util::future::BoxFuture;
use libprocess::time::secs;
use reqwest::{Certificate, Client, Identity};

use super::{Fetch, FetchError, Opened, builder};

/// Takes requests whose `url` is only a path with a query. Simulated tests implement it in memory.
pub trait Service: Debug + Send + Sync {
    /// Sends a request, and returns once the head of the response has arrived.
    fn open(&self, fetch: Fetch) -> BoxFuture<'_, Result<Opened, FetchError>>;
}

/// Equivalent HTTPS servers. After one has failed, requests go to the next.
#[derive(Debug)]
pub struct MutualTls {
    client: Client,
    urls: Vec<String>,
    current: AtomicUsize,
}

impl MutualTls {
    /// `authority` has the only trusted certificates, and `identity` the client's key and certificate. Both are PEM.
    pub fn new(urls: Vec<String>, authority: &[u8], identity: &[u8]) -> Result<MutualTls, FetchError> {
        let client = builder()
            .https_only(true)
            .tls_certs_only(Certificate::from_pem_bundle(authority).map_err(FetchError::invalid)?)
            .identity(Identity::from_pem(identity).map_err(FetchError::invalid)?)
            .connect_timeout(secs(5))
            // Otherwise a stream from a host that has died would look idle until its timeout.
            .http2_keep_alive_interval(secs(10))
            .http2_keep_alive_timeout(secs(10));
        Ok(MutualTls { client: client.build().map_err(FetchError::invalid)?, urls, current: AtomicUsize::new(0) })
    }
}

impl Service for MutualTls {
    fn open(&self, mut fetch: Fetch) -> BoxFuture<'_, Result<Opened, FetchError>> {
        Box::pin(async move {
            let index = self.current.load(Ordering::Relaxed);
            let server =
                self.urls.get(index).ok_or_else(|| FetchError::Invalid { cause: "no server is configured".to_owned() })?;
            fetch.url.insert_str(0, server.trim_end_matches('/'));
            let result = fetch.open_with(&self.client).await;
            if !result.as_ref().is_ok_and(|response| response.status < 500) {
                // Of the requests that fail together, only the first moves on.
                let next = (index + 1) % self.urls.len();
                let _ = self.current.compare_exchange(index, next, Ordering::Relaxed, Ordering::Relaxed);
            }
            result.map_err(|error| error.at(server))
        })
    }
}
