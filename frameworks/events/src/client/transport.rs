//! The ways to reach API nodes.

use std::{net::SocketAddr, time::Duration};

use libprocess::{AskError, Node, http::Request, time::secs};
use mesos_framework::fetch::root_cause;

use crate::Error;

/// An API node responds within 30 s.
const TIMEOUT: Duration = secs(35);

/// Carries a [`Client`](super::Client)'s calls.
pub trait Transport {
    /// Posts JSON to the API node with the index `turn`, modulo their number. Returns the status and the body.
    fn post(&self, turn: usize, path: &str, body: Vec<u8>) -> impl Future<Output = Result<(u16, Vec<u8>), Error>>;

    /// Pauses between attempts.
    fn sleep(&self, time: Duration) -> impl Future<Output = ()>;
}

fn choose<T>(nodes: &[T], turn: usize) -> Result<&T, Error> {
    nodes.get(turn % nodes.len().max(1)).ok_or_else(|| Error::new(400, "the client has no API node"))
}

/// HTTP or HTTPS, on a Tokio runtime.
pub struct Http {
    client: reqwest::Client,
    urls: Vec<String>,
    login: Option<(String, String)>,
}

impl Http {
    /// Each URL is `https://HOST:PORT`. The client decides which certificates it trusts.
    pub fn new(client: reqwest::Client, urls: impl IntoIterator<Item = impl Into<String>>) -> Http {
        Http { client, urls: urls.into_iter().map(Into::into).collect(), login: None }
    }

    /// Sends a user's password with each call.
    #[must_use]
    pub fn login(self, user: &str, password: &str) -> Http {
        Http { login: Some((user.to_owned(), password.to_owned())), ..self }
    }
}

impl Transport for Http {
    async fn post(&self, turn: usize, path: &str, body: Vec<u8>) -> Result<(u16, Vec<u8>), Error> {
        let url = choose(&self.urls, turn)?.trim_end_matches('/');
        let mut request = self.client.post(format!("{url}{path}")).header("content-type", "application/json").body(body);
        if let Some((user, password)) = &self.login {
            request = request.basic_auth(user, Some(password));
        }
        let failed = |error: reqwest::Error| match error.is_builder() {
            true => Error::new(400, format!("{url} is not a URL: {}", root_cause(error))),
            false => Error::unavailable(format!("{url} does not answer: {}", root_cause(error))),
        };
        let response = request.timeout(TIMEOUT).send().await.map_err(failed)?;
        Ok((response.status().as_u16(), response.bytes().await.map_err(failed)?.into()))
    }

    #[allow(clippy::disallowed_methods, reason = "this transport has no node")]
    async fn sleep(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }
}

/// QUIC, with the identity of a node that has logged in or holds the cluster key.
pub struct Quic {
    node: Node,
    addresses: Vec<SocketAddr>,
}

impl Quic {
    /// Sends from `node` to the API nodes at these addresses.
    pub fn new(node: Node, addresses: Vec<SocketAddr>) -> Quic {
        Quic { node, addresses }
    }
}

impl Transport for Quic {
    async fn post(&self, turn: usize, path: &str, body: Vec<u8>) -> Result<(u16, Vec<u8>), Error> {
        let address = *choose(&self.addresses, turn)?;
        let request = Request { method: "POST".to_owned(), body, ..Request::get(path) };
        match self.node.fetch(address, request, TIMEOUT).await {
            Ok(response) => Ok((response.status, response.body)),
            Err(AskError::Refused) => {
                Err(Error::new(403, format!("{address} has refused the connection; run `mesos login`")))
            }
            Err(error) => Err(Error::unavailable(format!("{address} does not answer: {error}"))),
        }
    }

    async fn sleep(&self, time: Duration) {
        self.node.sleep(time).await;
    }
}
