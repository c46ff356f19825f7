//! HTTP endpoints served by actors. Requests and responses are plain values, whether they arrive over HTTP, over QUIC or
//! from a test.
//!
//! ```text
//!   TCP ── server.rs (the one HTTP stack) ──┐
//!   QUIC ─ Fetch, FetchStream (fetch.rs) ───┼─▶ guards ─▶ Routes: longest prefix ──▶ message to the actor ──▶ Reply<Response>
//!   tests ─ Node::handle_request ───────────┘
//! ```
//!
//! Streaming bodies use a bounded [`pipe()`].

// These come first on the pages of `Node` and `Context`.
pub(crate) mod fetch;

pub(crate) mod routes;

mod availability;
mod bodies;
#[allow(missing_docs, reason = "only this workspace uses it")]
#[doc(hidden)]
pub mod calls;
mod client;
mod connection;
mod credential;
mod files;
mod gate;
pub(crate) mod gateway;
mod guards;
mod heads;
mod help;
mod jwt;
mod limit;
mod local_users;
mod page;
mod pipe;
pub(crate) mod relay;
pub(crate) mod server;
mod state;
pub(crate) mod tls;

use std::{collections::BTreeMap, fmt};

use libprocess_wire::Nulls;
use serde::{Deserialize, Serialize};

#[doc(hidden)]
pub use self::gateway::Gateway;
pub use self::{
    calls::origins::OriginError,
    client::{Client, ClientError},
    credential::Credential,
    fetch::{Fetch, FetchStream, Piece},
    files::Files,
    gate::{Gate, StreamObserver},
    guards::{
        AnyOf, Authentication, Authenticator, Authorization, Basic, BoxedFuture, DisabledEndpoints, FirewallRule, Principal,
    },
    jwt::Jwt,
    limit::RateLimit,
    local_users::{LocalUser, LocalUsers},
    pipe::{Reader, ReaderGone, StreamHandle, Writer, pipe},
    tls::Https,
};
pub(crate) use self::{
    guards::{Guards, Realms},
    help::help,
};
use crate::runtime::role::Role;

/// The access level that an endpoint requires.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Access {
    /// No authentication, as for `/health` and `/version`.
    Open,
    /// Read-only: operators, masters and permitted loopback callers.
    Read,
    /// Changes state: operators, masters and permitted loopback callers.
    Write,
    /// Controls actors: requires an operator certificate, even on loopback.
    Operate,
}

/// Strips a path's trailing slashes.
pub(crate) fn trimmed(path: &str) -> &str {
    match path.trim_end_matches('/') {
        "" => "/",
        path => path,
    }
}

/// How a node serves its endpoints.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) realms: Realms,
    /// The prefix under which unmatched paths are routed.
    pub(crate) delegate: Option<String>,
    /// The rate limit for `/metrics/snapshot` and `/metrics`.
    pub(crate) snapshots: Option<RateLimit>,
    /// The level at which the program logs; `/logging/toggle` only raises it.
    pub(crate) log_level: tracing::Level,
    /// Without a policy, every caller on loopback has full access.
    pub(crate) local_users: Option<LocalUsers>,
    pub(crate) https: Option<Https>,
    pub(crate) credential: Option<Credential>,
    /// No HTTP server runs, so endpoints are served over QUIC only.
    pub(crate) is_silent: bool,
    /// The node runs a task's own actors, and may have several threads.
    pub(crate) runs_task: bool,
    /// See [`crate::Builder::daemon`].
    pub(crate) is_daemon: bool,
}

impl Default for Settings {
    fn default() -> Self {
        let (realms, snapshots) = (Realms::default(), Some(RateLimit::default()));
        Settings {
            realms,
            delegate: None,
            snapshots,
            log_level: tracing::Level::INFO,
            local_users: Some(LocalUsers::default()),
            https: None,
            credential: None,
            is_silent: false,
            runs_task: false,
            is_daemon: false,
        }
    }
}

/// A request to an endpoint.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Request {
    /// `GET`, `POST` ….
    pub method: String,
    /// Percent-decoded, beginning with `/`, without a trailing one.
    pub path: String,
    /// Query parameters. The last value of a key wins.
    pub query: BTreeMap<String, String>,
    /// Headers, with lower-case names.
    pub headers: BTreeMap<String, String>,
    /// The body.
    #[serde(with = "serde_bytes")]
    pub body: Vec<u8>,
    /// The path after the route's prefix: empty or starting with `/`. Set by the router.
    pub rest: String,
    /// The caller's authenticated role, or `None` over plain HTTP. Set by the server.
    pub role: Option<Role>,
    /// The caller's address. Set by the server.
    #[serde(skip)]
    pub asker: Option<String>,
    /// The authenticated principal. Set by the server.
    #[serde(skip)]
    pub principal: Option<Principal>,
    /// The body of a request to a streaming route. Plain HTTP only.
    #[serde(skip)]
    pub stream: Option<Reader>,
}

/// Omits header values, the parameter `token` and the body. They may hold passwords and tokens, and this text appears in mailbox views and traces.
impl std::fmt::Debug for Request {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut query = self.query.clone();
        if let Some(token) = query.get_mut(calls::user_tokens::PARAMETER) {
            *token = "hidden".to_owned();
        }
        f.debug_struct("Request")
            .field("method", &self.method)
            .field("path", &self.path)
            .field("query", &query)
            .field("asker", &self.asker)
            .field("role", &self.role)
            .field("headers", &self.headers.keys())
            .field("body_bytes", &self.body.len())
            .finish_non_exhaustive()
    }
}

/// Carries a query string that repeats a key. HTTP clients cannot send this header name.
const RAW_QUERY: &str = ":query";

/// Carries the path as it was before an alias or the delegate replaced it.
const ORIGINAL_PATH: &str = ":original-path";

/// Carries the uid of a caller on this host. HTTP clients cannot send this header name.
const SOCKET_OWNER: &str = ":uid";

/// Carries the principal in a QUIC caller's certificate. The receiving node overwrites what the caller sent.
const PEER_PRINCIPAL: &str = ":peer-principal";

/// Marks a QUIC caller whose certificate is from a login. Only the caller itself loses by setting it.
const PEER_LOGIN: &str = ":peer-login";

/// Carries the date of the token behind a QUIC caller's certificate. The receiving node overwrites what the caller sent.
const PEER_TOKEN_ISSUED: &str = ":peer-token-issued";

/// Marks a request that came from an HTTP client, and the reads that are made on its behalf.
const OVER_HTTP: &str = ":over-http";

/// Carries the principal for which a master relays a request.
const ON_BEHALF_OF: &str = ":on-behalf-of";

fn percent_decode(text: &str) -> String {
    libprocess_wire::address::unescape(text).unwrap_or_else(|_| text.into())
}

fn query_pairs(query: &str) -> impl Iterator<Item = (String, String)> {
    query.split('&').filter(|pair| !pair.is_empty()).map(|pair| {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        (percent_decode(&key.replace('+', " ")), percent_decode(&value.replace('+', " ")))
    })
}

impl Request {
    /// A `GET` of a path with an optional query, both percent-encoded as in a URL: `/master/tasks?limit=3`.
    pub fn get(path: &str) -> Request {
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        let mut request = Request { method: "GET".into(), path: percent_decode(path), ..Request::default() };
        request.query.extend(query_pairs(query));
        if request.query.len() < query_pairs(query).count() {
            request.headers.insert(RAW_QUERY.to_owned(), query.to_owned());
        }
        request
    }

    /// All values of a query parameter that may be repeated, in order.
    pub fn query_values(&self, key: &str) -> Vec<String> {
        match self.headers.get(RAW_QUERY) {
            Some(query) => query_pairs(query).filter(|(name, _)| name == key).map(|(_, value)| value).collect(),
            None => self.query.get(key).cloned().into_iter().collect(),
        }
    }

    /// Removes a query parameter, and returns all its values.
    pub(crate) fn take_query_values(&mut self, key: &str) -> Vec<String> {
        let values = self.query_values(key);
        self.query.remove(key);
        if let Some(raw) = self.headers.get_mut(RAW_QUERY) {
            let others = raw.split('&').filter(|pair| query_pairs(pair).all(|(name, _)| name != key));
            *raw = Vec::from_iter(others).join("&");
        }
        values
    }

    /// The path as the client spelled it. It differs from `path` if an alias or the delegate routed the request.
    pub fn original_path(&self) -> &str {
        self.headers.get(ORIGINAL_PATH).unwrap_or(&self.path)
    }

    /// A `POST` of a JSON body.
    pub fn post(path: &str, body: &impl Serialize) -> Request {
        let body = serde_json::to_vec(body).unwrap_or_default();
        let mut request = Request { method: "POST".into(), body, ..Request::get(path) };
        request.headers.insert("content-type".into(), "application/json".into());
        request
    }

    /// The uid that owns the caller's socket, for a plain HTTP request from this host to any of its addresses.
    pub fn socket_owner(&self) -> Option<u32> {
        // A QUIC caller has a role, and chooses its own headers.
        self.headers.get(SOCKET_OWNER).filter(|_| self.role.is_none())?.parse().ok()
    }

    /// The principal in the certificate of a caller over QUIC. `None` for holders of the cluster key and over plain HTTP.
    pub fn peer_principal(&self) -> Option<&str> {
        self.headers.get(PEER_PRINCIPAL).filter(|_| self.role.is_some()).map(String::as_str)
    }

    /// Whether the caller has its certificate from a login.
    #[doc(hidden)]
    pub fn is_from_login(&self) -> bool {
        self.headers.contains_key(PEER_LOGIN)
    }

    /// For an enrolled caller over QUIC, when its join token or login was issued, in milliseconds since the Unix epoch.
    #[doc(hidden)]
    pub fn peer_token_issued(&self) -> Option<u64> {
        self.headers.get(PEER_TOKEN_ISSUED)?.parse().ok()
    }

    /// Whether the caller is an HTTP client, and neither a node nor this program.
    #[doc(hidden)]
    pub fn is_over_http(&self) -> bool {
        self.headers.contains_key(OVER_HTTP)
    }

    /// Describes the caller's identity and address, for logs.
    pub fn describe_caller(&self) -> String {
        let at = self.asker.as_deref().unwrap_or("this process");
        match (&self.principal, self.role) {
            (Some(principal), _) => format!("{principal} at {at}"),
            (None, Some(role)) => format!("{role} at {at}"),
            (None, None) => format!("unauthenticated caller at {at}"),
        }
    }
}

/// An endpoint's response.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Response {
    /// HTTP status.
    pub status: u16,
    /// `application/json` ….
    pub content_type: String,
    /// Further headers.
    pub headers: BTreeMap<String, String>,
    /// The body.
    #[serde(with = "serde_bytes")]
    pub body: Vec<u8>,
    /// The body, if it is streamed.
    #[serde(skip)]
    pub stream: Option<Reader>,
}

impl fmt::Debug for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.stream {
            None => write!(f, "Response({}, {} bytes)", self.status, self.body.len()),
            Some(_) => write!(f, "Response({}, a stream)", self.status),
        }
    }
}

impl Response {
    fn new(status: u16, content_type: &str, body: Vec<u8>) -> Response {
        Response { status, content_type: content_type.into(), headers: BTreeMap::new(), body, stream: None }
    }

    /// 200 with JSON, or 500 for a value that JSON cannot express, such as NaN or infinity.
    ///
    /// A value whose JSON has a `null` is serialised a second time, to look for such numbers. They cannot be found in a
    /// `serde_json::Value`, because `json!` has already replaced them with `null`.
    pub fn json(value: &impl Serialize) -> Response {
        Response::encoded(serde_json::to_string(value), &|| Nulls::of(value))
    }

    /// The part of [`Response::json`] that is not compiled for each type.
    fn encoded(text: serde_json::Result<String>, find_nulls: &dyn Fn() -> Nulls) -> Response {
        let text = match text {
            Ok(text) => text,
            Err(error) => return Response::error(500, &format!("cannot encode the response: {error}")),
        };
        // serde_json writes a number that is not finite as `null`.
        if text.contains("null")
            && let Some(number) = find_nulls().first_number
        {
            let advice = "reply with `None` or a text in its place";
            return Response::error(500, &format!("cannot encode the response: {number}; {advice}"));
        }
        Response::new(200, "application/json", text.into_bytes())
    }

    /// 200 with text.
    pub fn text(text: impl Into<String>) -> Response {
        Response::new(200, "text/plain; charset=utf-8", text.into().into_bytes())
    }

    /// 200 with bytes.
    pub fn bytes(content_type: &str, body: Vec<u8>) -> Response {
        Response::new(200, content_type, body)
    }

    /// 200 with a body streamed from a [`pipe()`].
    pub fn stream(content_type: &str, body: Reader) -> Response {
        Response { stream: Some(body), ..Response::new(200, content_type, Vec::new()) }
    }

    /// An error status with a text message.
    pub fn error(status: u16, why: &str) -> Response {
        Response::new(status, "text/plain; charset=utf-8", format!("{why}\n").into_bytes())
    }

    /// True for 2xx.
    pub fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }
}

#[cfg(test)]
mod tests;
