//! A plain HTTP client for external servers.
//!
//! It runs concurrent requests over pooled connections on its own thread, which exits with the last clone. Between nodes,
//! use [`Node::fetch`](crate::Node::fetch).

use std::{collections::BTreeMap, error::Error, io, time::Duration};

use http_body_util::{BodyExt, Full};
use hyper::{Method, Uri, body::Bytes};
use hyper_util::{
    client::legacy::connect::HttpConnector,
    rt::{TokioExecutor, TokioTimer},
};
use libprocess_wire::Reply;
use tokio::sync::mpsc;

use super::{Request, Response};
use crate::runtime::collections::Collect;

/// Capacity of the request queue to the client's thread. Further callers wait.
const WAITING_MAX: usize = 64;

/// Size limit for a response body.
const BODY_MAX: usize = 4 << 20;

/// This is the client under reqwest, which itself would resolve the segments `.` and `..` and so request another path.
type Pool = hyper_util::client::legacy::Client<HttpConnector, Full<Bytes>>;

struct Call {
    url: String,
    request: Request,
    timeout: Duration,
    reply: Reply<Result<Response, ClientError>>,
}

/// Why a request of a [`Client`] has no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages explain the fields")]
pub enum ClientError {
    /// The server's URL, the method or a header is invalid. Nothing was sent.
    #[error("{cause}")]
    Invalid { cause: String },
    /// No connection could be made. Nothing was sent.
    #[error("{url} did not answer: {cause}")]
    Unreachable { url: String, cause: String },
    /// The connection broke before the response began. The server may have handled the request.
    #[error("{url} did not answer: {cause}")]
    NoResponse { url: String, cause: String },
    /// The server may have handled the request.
    #[error("{url} did not answer within {timeout:?}")]
    TimedOut { url: String, timeout: Duration },
    /// The response's body broke off.
    #[error("incomplete response from {url}: {cause}")]
    Incomplete { url: String, cause: String },
    /// The response's body has more than 4 MiB.
    #[error("incomplete response from {url}: the body exceeds the limit of {} MB", BODY_MAX >> 20)]
    TooLarge { url: String },
    /// The client's thread has panicked.
    #[error("cannot send a request to {url}: the client's thread has exited")]
    Stopped { url: String },
}

fn invalid(cause: impl Into<String>) -> ClientError {
    ClientError::Invalid { cause: cause.into() }
}

/// Sends requests over plain HTTP. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Client(mpsc::Sender<Call>);

impl std::fmt::Debug for Call {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", self.request.method, self.url)
    }
}

impl Client {
    /// Starts a client.
    ///
    /// # Errors
    /// Its thread cannot be started.
    pub fn start() -> io::Result<Client> {
        let pool = pool();
        let (sender, mut calls) = mpsc::channel::<Call>(WAITING_MAX);
        std::thread::Builder::new().name("libprocess-fetch".into()).spawn(move || {
            actix_rt::System::new().block_on(async move {
                while let Some(Call { url, request, timeout, reply }) = calls.recv().await {
                    let pool = pool.clone();
                    actix_rt::spawn(async move {
                        #[allow(
                            clippy::disallowed_methods,
                            reason = "this thread belongs to no node, and has no other clock"
                        )]
                        let answered = actix_rt::time::timeout(timeout, answer(&pool, &url, request)).await;
                        reply.send(answered.unwrap_or_else(|_| Err(ClientError::TimedOut { url, timeout })));
                    });
                }
            });
        })?;
        Ok(Client(sender))
    }

    /// Validates a base URL: `http://HOST:PORT` with an optional path.
    ///
    /// # Errors
    /// Why it is invalid.
    pub fn check(server: &str) -> Result<(), String> {
        check_server(server).map_err(|error| error.to_string())
    }

    /// Sends a request relative to a base URL, and returns the response whatever its status. Does not follow redirects.
    ///
    /// # Errors
    /// The server is unreachable, times out, or sends more than 4 MB.
    pub async fn request(&self, server: &str, request: Request, timeout: Duration) -> Result<Response, ClientError> {
        check_server(server)?;
        let url = format!("{}{}", server.trim_end_matches('/'), target(&request));
        let (reply, answer) = Reply::pair();
        let stopped = || ClientError::Stopped { url: server.to_owned() };
        self.0.send(Call { url, request, timeout, reply }).await.map_err(|_| stopped())?;
        answer.await.map_err(|_| stopped())?
    }
}

fn check_server(server: &str) -> Result<(), ClientError> {
    let uri: Uri = server.parse().map_err(|error| invalid(format!("invalid URL ({error})")))?;
    match uri.scheme_str() {
        Some("http") if uri.host().is_some_and(|host| !host.is_empty()) => Ok(()),
        Some("https") => Err(invalid("https is not supported")),
        _ => Err(invalid("it does not begin with http:// and a host")),
    }
}

/// Path and query, escaped.
fn target(request: &Request) -> String {
    let escape = |text: &str| libprocess_wire::address::escape(text).to_string();
    let path: Vec<String> = request.path.split('/').map(escape).collect();
    let query: Vec<String> = request.query.iter().map(|(key, value)| format!("{}={}", escape(key), escape(value))).collect();
    let mark = if query.is_empty() { "" } else { "?" };
    format!("{}{mark}{}", path.join("/"), query.join("&"))
}

fn pool() -> Pool {
    let mut connector = HttpConnector::new();
    connector.set_nodelay(true);
    hyper_util::client::legacy::Client::builder(TokioExecutor::new()).pool_timer(TokioTimer::new()).build(connector)
}

/// hyper's own message says only that a request failed.
fn root_cause(mut error: &dyn Error) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}

async fn answer(pool: &Pool, url: &str, request: Request) -> Result<Response, ClientError> {
    let method = Method::from_bytes(request.method.as_bytes())
        .map_err(|_| invalid(format!("invalid HTTP method {:?}", request.method)))?;
    let mut outgoing = hyper::Request::builder().method(method).uri(url).header("content-length", request.body.len());
    for (name, value) in request.headers {
        // The body decides the framing.
        if !name.eq_ignore_ascii_case("content-length") && !name.eq_ignore_ascii_case("transfer-encoding") {
            outgoing = outgoing.header(name, value);
        }
    }
    let outgoing =
        outgoing.body(Full::from(request.body)).map_err(|error| invalid(format!("invalid request to {url}: {error}")))?;
    let sent = pool.request(outgoing).await;
    let mut response = sent.map_err(|error| {
        let url = url.to_owned();
        let cause = root_cause(&error);
        if error.is_connect() { ClientError::Unreachable { url, cause } } else { ClientError::NoResponse { url, cause } }
    })?;
    let mut body = Vec::new();
    while let Some(frame) = response.frame().await {
        let frame = frame.map_err(|error| ClientError::Incomplete { url: url.to_owned(), cause: root_cause(&error) })?;
        let Some(chunk) = frame.data_ref() else { continue };
        if body.len() + chunk.len() > BODY_MAX {
            return Err(ClientError::TooLarge { url: url.to_owned() });
        }
        body.extend_from_slice(chunk);
    }
    let headers: BTreeMap<String, String> = response
        .headers()
        .iter()
        .filter_map(|(name, value)| Some((name.as_str().to_owned(), value.to_str().ok()?.to_owned())))
        .collect_map();
    let content_type = headers.get("content-type").cloned().unwrap_or_default();
    Ok(Response { status: response.status().as_u16(), content_type, headers, body, stream: None })
}
