//! HTTP requests that a scheduler makes: health checks, webhooks and calls of a load balancer.
//!
//! A callback passes a [`Fetch`] to [`Step::fetch`](crate::Step::fetch), and the result arrives in
//! [`on_fetched`](crate::Framework::on_fetched).
//!
//! # Example
//! ```
//! use mesos_framework::{
//!     fetch::{Fetch, Fetched},
//!     prelude::*,
//!     testing::Harness,
//! };
//!
//! struct Monitor {
//!     is_healthy: bool,
//! }
//!
//! impl Framework for Monitor {
//! #     type Config = ();
//! #     const DESCRIPTOR: Descriptor = Descriptor::new("monitor", "", 7100);
//!     fn load(_config: &(), _stored: &Snapshot, step: &mut Step) -> Result<Monitor, LoadError> {
//!         step.fetch("web", Fetch::new("GET", "http://web.example/health"));
//!         Ok(Monitor { is_healthy: false })
//!     }
//! #     fn on_request(&mut self, call: &Call<'_>, _: &mut Step) -> Result<Response, ApiError> { Err(call.no_route()) }
//! #     fn on_placed(&mut self, _: &Placement, _: &mut Step) -> Option<TaskDraft> { None }
//! #     fn on_task(&mut self, _: &Task, _: Outcome, _: &TaskStatus, _: &mut Step) {}
//!
//!     fn on_fetched(&mut self, _key: &str, result: Result<Fetched, String>, _step: &mut Step) {
//!         self.is_healthy = result.is_ok_and(|response| response.is_success());
//!     }
//! }
//!
//! let mut monitor = Harness::<Monitor>::new(()); // it sends nothing
//! monitor.fetched("web", Ok(Fetched::new(200, "ok")));
//! assert!(monitor.framework().is_healthy);
//! ```

pub(crate) mod opened;
pub(crate) mod service;

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::{StreamExt, TryStreamExt};
use libprocess::collections::LookupMap;
use mesos_driver::access::{Slot, Slots};
use mesos_http_client::Proxy;
use mesos_protocol::roles::Role;
use reqwest::{Client, ClientBuilder, Method, Url, redirect::Policy};
use serde_json::Value;

pub use self::{
    opened::Opened,
    service::{MutualTls, Service},
};
use crate::fair_queue::FairQueue;

/// The requests that one leader has in progress. Others wait.
const MAX_RUNNING: usize = 256;

/// A request. It uses no proxy, and follows no redirect.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Fetch {
    /// `GET`, `POST` and so on.
    pub method: &'static str,
    /// An `http://` or `https://` URL.
    pub url: String,
    /// It is sent as JSON.
    pub body: Option<Value>,
    /// For the whole exchange.
    pub timeout: Duration,
    /// The rest of a longer response is not read.
    pub max_bytes: usize,
    /// Returns a body that breaks off as far as it arrived, instead of an error. Use it where the status alone decides.
    pub accepts_partial_body: bool,
    /// Accepts any certificate, as health checks do.
    pub is_insecure: bool,
    /// Uses HTTP/2 instead of HTTP/1.1, without an upgrade.
    pub is_http2: bool,
    /// The type of the body.
    pub content_type: &'static str,
    /// Sends the request there, whatever `is_insecure` and `is_http2` say.
    #[doc(hidden)]
    pub service: Option<Arc<dyn Service>>,
    /// The role that the request is for. Teams take turns, and each gets a share of the requests in progress.
    pub role: Option<Role>,
}

/// A response.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct Fetched {
    /// The HTTP status.
    pub status: u16,
    /// The header `Content-Type`, or an empty string.
    pub content_type: String,
    /// Up to [`Fetch::max_bytes`] of the body. Invalid UTF-8 is replaced.
    pub body: String,
}

/// Without the body, which may be a secret: traces and mailbox views show this text.
impl std::fmt::Debug for Fetched {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Fetched({}, {} bytes)", self.status, self.body.len())
    }
}

impl Fetched {
    /// A response without a content type, for [tests](crate::testing::Harness::fetched).
    pub fn new(status: u16, body: impl Into<String>) -> Fetched {
        Fetched { status, content_type: String::new(), body: body.into() }
    }

    /// Whether the status is from 200 to 299.
    pub fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }
}

/// Why a request has no response. No message contains the request's URL, which may be a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages explain the fields")]
pub enum FetchError {
    /// The URL, the method or a certificate is invalid. Nothing was sent.
    #[error("{cause}")]
    Invalid { cause: String },
    /// No connection could be made. Nothing was sent.
    #[error("{cause}")]
    Unreachable { cause: String },
    /// The server may have handled the request.
    #[error("{cause}")]
    TimedOut { cause: String },
    /// The connection broke. The server may have handled the request.
    #[error("{cause}")]
    Broken { cause: String },
    /// The response's body broke off.
    #[error("the response with status {status} broke off after {bytes} bytes: {cause}")]
    Incomplete { status: u16, bytes: usize, cause: String },
}

impl FetchError {
    fn invalid(error: impl std::error::Error) -> FetchError {
        FetchError::Invalid { cause: root_cause(error) }
    }

    fn of_request(error: reqwest::Error) -> FetchError {
        let error = error.without_url();
        let cause = root_cause(&error);
        if error.is_builder() {
            FetchError::Invalid { cause }
        } else if error.is_connect() {
            FetchError::Unreachable { cause }
        } else if error.is_timeout() {
            FetchError::TimedOut { cause }
        } else {
            FetchError::Broken { cause }
        }
    }

    /// Starts the message with the server's name.
    fn at(mut self, server: &str) -> FetchError {
        let (FetchError::Invalid { cause }
        | FetchError::Unreachable { cause }
        | FetchError::TimedOut { cause }
        | FetchError::Broken { cause }
        | FetchError::Incomplete { cause, .. }) = &mut self;
        *cause = format!("{server}: {cause}");
        self
    }
}

/// Checks that `text` is an `http://` or `https://` URL.
pub fn check_url(text: &str) -> Result<String, FetchError> {
    match Url::parse(text) {
        Ok(url) if matches!(url.scheme(), "http" | "https") => Ok(text.to_owned()),
        _ => Err(FetchError::Invalid { cause: "expected an http:// or https:// URL".to_owned() }),
    }
}

impl Fetch {
    /// A request without a body, which may take 10 s and reads 8 KiB.
    pub fn new(method: &'static str, url: impl Into<String>) -> Fetch {
        let timeout = Duration::from_secs(10);
        Fetch {
            method,
            url: url.into(),
            body: None,
            timeout,
            max_bytes: 8192,
            accepts_partial_body: false,
            is_insecure: false,
            is_http2: false,
            content_type: "application/json",
            service: None,
            role: None,
        }
    }

    /// Sends the request from one of the framework's own actors. Callbacks use [`Step::fetch`](crate::Step::fetch).
    ///
    /// # Errors
    /// No response arrived, or its body broke off.
    pub async fn execute(self) -> Result<Fetched, FetchError> {
        let max_bytes = self.max_bytes;
        let accepts_partial_body = self.accepts_partial_body;
        let mut response = self.open().await?;
        if accepts_partial_body {
            response = response.ignore_break();
        }
        response.read(max_bytes).await
    }

    /// Like [`execute`](Self::execute), but leaves the body to the caller.
    pub async fn open(mut self) -> Result<Opened, FetchError> {
        match self.service.take() {
            Some(service) => service.open(self).await,
            None => self.open_with(&client(self.is_insecure, self.is_http2)?).await,
        }
    }

    async fn open_with(&self, client: &Client) -> Result<Opened, FetchError> {
        let method = Method::from_bytes(self.method.as_bytes()).map_err(FetchError::invalid)?;
        let mut request = client.request(method, &self.url).timeout(self.timeout);
        if let Some(body) = &self.body {
            request = request.header("content-type", self.content_type).json(body);
        }
        let response = request.send().await.map_err(FetchError::of_request)?;
        let content_type = response.headers().get("content-type").and_then(|value| value.to_str().ok());
        Ok(Opened {
            status: response.status().as_u16(),
            content_type: content_type.unwrap_or_default().to_owned(),
            body: response.bytes_stream().map_ok(Vec::from).map_err(FetchError::of_request).boxed(),
        })
    }
}

fn builder() -> ClientBuilder {
    mesos_http_client::builder(Proxy::None).redirect(Policy::none())
}

fn client(is_insecure: bool, is_http2: bool) -> Result<Client, FetchError> {
    static CLIENTS: [[OnceLock<Result<Client, FetchError>>; 2]; 2] = [const { [const { OnceLock::new() }; 2] }; 2];
    let build = || {
        let builder = builder().pool_max_idle_per_host(0);
        let builder = if is_http2 { builder.http2_prior_knowledge() } else { builder.http1_only() };
        builder.tls_danger_accept_invalid_certs(is_insecure).build().map_err(FetchError::invalid)
    };
    CLIENTS[usize::from(is_insecure)][usize::from(is_http2)].get_or_init(build).clone()
}

/// The message of an error's innermost source.
#[doc(hidden)]
pub fn root_cause(error: impl std::error::Error) -> String {
    let mut cause: &dyn std::error::Error = &error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.to_string()
}

/// Stands for the team of the requests that have no role.
const NO_TEAM: &str = "";

/// The requests that wait or run, at most one for each key.
pub(crate) struct Fetches {
    /// A request has a slot while it runs.
    by_key: LookupMap<String, Option<Slot>>,
    waiting: FairQueue<(String, Fetch)>,
    running: Slots,
}

impl Default for Fetches {
    fn default() -> Fetches {
        Fetches { by_key: LookupMap::new(), waiting: FairQueue::new(), running: Slots::new("requests", MAX_RUNNING) }
    }
}

impl Fetches {
    pub(crate) fn contains(&self, key: &str) -> bool {
        self.by_key.contains_key(key)
    }

    pub(crate) fn add(&mut self, key: String, fetch: Fetch) {
        if !self.contains(&key) {
            self.by_key.insert(key.clone(), None);
            let team = fetch.role.as_ref().map_or(NO_TEAM, Role::top_level).to_owned();
            self.waiting.push(&team, (key, fetch));
        }
    }

    /// The next request that may start.
    pub(crate) fn start(&mut self) -> Option<(String, Fetch)> {
        if self.running.used() >= MAX_RUNNING {
            return None;
        }
        let admit = |team: &str| self.running.take_for((team != NO_TEAM).then_some(team), 1).ok();
        let ((key, fetch), slot) = self.waiting.pop_admitted(admit)?;
        self.by_key.insert(key.clone(), Some(slot));
        Some((key, fetch))
    }

    pub(crate) fn finish(&mut self, key: &str) {
        self.by_key.remove(key);
    }
}

#[cfg(test)]
mod tests {
    use std::{
        io::{BufRead, BufReader, Write},
        iter::from_fn,
        net::TcpListener,
    };

    use libprocess::{Node, Reply, os::blocking};

    use super::*;

    /// Sends a request to a server that closes the connection after `rest`, which follows the status line.
    fn fetch_from(rest: &'static str, configure: fn(&mut Fetch)) -> Result<String, String> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut fetch = Fetch::new("GET", format!("http://{}/", listener.local_addr().unwrap()));
        fetch.timeout = libprocess::testing::HANG_TIMEOUT;
        configure(&mut fetch);
        let server = std::thread::spawn(move || {
            let (mut socket, _) = listener.accept().unwrap();
            BufReader::new(&socket).lines().map(Result::unwrap).find(String::is_empty).unwrap();
            write!(socket, "HTTP/1.1 200 OK\r\n{rest}").unwrap();
        });
        let result = blocking::wait(async {
            let node = Node::builder().threads(1).start().await.unwrap();
            let (reply, result) = Reply::pair();
            node.spawn_future(async move { reply.send(fetch.execute().await) });
            result.await.unwrap()
        });
        server.join().unwrap();
        result.map(|response| response.body).map_err(|error| error.to_string())
    }

    #[test]
    fn body_that_breaks_off_is_an_error() {
        for broken in ["content-length: 9\r\n\r\n1234", "transfer-encoding: chunked\r\n\r\n4\r\n1234\r\n"] {
            let error = fetch_from(broken, |_| {}).unwrap_err();
            assert!(error.starts_with("the response with status 200 broke off after 4 bytes"), "{error}");
            assert_eq!(fetch_from(broken, |fetch| fetch.max_bytes = 3).unwrap(), "123");
            assert_eq!(fetch_from(broken, |fetch| fetch.accepts_partial_body = true).unwrap(), "1234");
        }
        for whole in ["content-length: 4\r\n\r\n1234", "connection: close\r\n\r\n1234"] {
            assert_eq!(fetch_from(whole, |_| {}).unwrap(), "1234");
        }
    }

    #[test]
    fn limits_running_requests_and_repeats_no_key() {
        let mut fetches = Fetches::default();
        for number in (0..300).chain(0..300) {
            fetches.add(number.to_string(), Fetch::new("GET", "http://localhost/"));
        }
        assert_eq!(from_fn(|| fetches.start()).count(), MAX_RUNNING);
        for number in 0..MAX_RUNNING {
            fetches.finish(&number.to_string());
        }
        assert_eq!(from_fn(|| fetches.start()).count(), 300 - MAX_RUNNING);
    }

    #[test]
    fn slow_team_does_not_delay_another() {
        let mut fetches = Fetches::default();
        let add = |fetches: &mut Fetches, role: &str, count| {
            for number in 0..count {
                let mut fetch = Fetch::new("GET", "http://localhost/");
                fetch.role = Role::new(role).ok();
                fetches.add(format!("{role} {number}"), fetch);
            }
        };
        add(&mut fetches, "eng/a", 200);
        add(&mut fetches, "eng/b", 200);
        assert_eq!(from_fn(|| fetches.start()).count(), 224);
        add(&mut fetches, "ops", 2);
        assert_eq!(Vec::from_iter(from_fn(|| fetches.start()).map(|(key, _)| key)), ["ops 0", "ops 1"]);
    }
}
