//! Serves clients that reach any one master through a proxy, and no other node.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use ppp::{HeaderResult, PartialResult, v1, v2};
use serde::{Deserialize, Serialize};
use tokio::{io::AsyncReadExt, net::TcpStream};

use super::{BoxedFuture, FetchStream, Request, Response, SOCKET_OWNER, routes::AnonymousAccess};
use crate::{
    AskError, Node, Wire,
    node::NodeCore,
    time::{millis, secs},
};

/// Marks a request that has come through a proxy or a tunnel. HTTP clients cannot send this header name.
const PROXIED: &str = ":proxied";
/// Marks a request that is either from this host, or from a tunnel that ends here, as with `ssh -L 5050:localhost:5050`.
const MAYBE_TUNNELLED: &str = ":maybe-tunnelled";
pub(super) const FORWARDED_FOR: &str = "x-forwarded-for";
const PROXY_HEADERS: [&str; 5] = [FORWARDED_FOR, "forwarded", "x-forwarded-host", "x-forwarded-proto", "x-real-ip"];
/// Longer than the leader waits for a route.
const FORWARD_TIMEOUT: Duration = secs(35);
const LEADER_CHECK_INTERVAL: Duration = millis(250);
const PREAMBLE_MAX: usize = 1024;

/// What a master's HTTP server needs to know of its cluster.
pub trait Gateway: Send + Sync + 'static {
    /// It may be this master.
    fn leader(&self) -> Option<SocketAddr>;
    /// Whether the relay may send to this address, or `None` if that cannot be known now. It must do nothing until it is polled.
    fn is_node(&self, node: Node, address: SocketAddr) -> BoxedFuture<Option<bool>>;
    /// Whether a proxied request for this canonical path goes to the leader.
    fn needs_leader(&self, path: &str) -> bool;
    /// Whether a follower has a response of its own for this canonical path, although it needs the leader behind a proxy.
    fn is_served_by_followers(&self, path: &str) -> bool;
    /// Whether this peer may state its clients' addresses.
    fn is_trusted_proxy(&self, peer: IpAddr) -> bool;
    /// Whether this value of the header `Host` is the one that all masters share.
    fn is_public_host(&self, host: &str) -> bool;
}

impl Node {
    /// Makes this master a relay, which also forwards proxied requests to the leader.
    #[doc(hidden)]
    pub fn set_gateway(&self, gateway: impl Gateway) {
        *self.core.http().gateway.write() = Some(Arc::new(gateway));
        let core = Arc::downgrade(&self.core);
        let programs = move || core.upgrade().map_or(0, |core| core.http().relay.admitted()) as f64;
        self.core.metrics.pull("libprocess/relay_programs", programs);
    }
}

impl NodeCore {
    pub(super) fn gateway(&self) -> Option<Arc<dyn Gateway>> {
        self.http().gateway.read().clone()
    }
}

impl Request {
    /// Whether the caller may have no route to any node's own address.
    #[doc(hidden)]
    pub fn is_proxied(&self) -> bool {
        self.headers.contains_key(PROXIED)
    }

    /// Whether a redirect to another master may be useless to the caller.
    pub(super) fn may_be_proxied(&self) -> bool {
        self.is_proxied() || self.headers.contains_key(MAYBE_TUNNELLED)
    }
}

/// Whether a request that [may be proxied](Request::may_be_proxied) goes to the leader. `path` is its canonical path.
pub(super) fn is_for_leader(gateway: &dyn Gateway, request: &Request, path: &str) -> bool {
    // All that a page of the cluster's UI shows and does must be on one master.
    let is_from_cluster_ui = request.headers.get("referer").is_some_and(|page| !page.contains("/inspect/"));
    gateway.needs_leader(path) && (request.is_proxied() || is_from_cluster_ui || !gateway.is_served_by_followers(path))
}

/// Sets the caller's address, and marks a proxied request. Returns whether it is from a proxy that serves other users than its
/// own. `ends` are the two addresses of the TCP connection, and `stated` is the client's from the PROXY protocol or the same.
pub(super) fn note_proxy(
    core: &NodeCore,
    request: &mut Request,
    (peer, local): (SocketAddr, SocketAddr),
    stated: SocketAddr,
) -> bool {
    let gateway = core.gateway();
    let is_trusted = |ip: IpAddr| gateway.as_ref().is_some_and(|gateway| gateway.is_trusted_proxy(ip.to_canonical()));
    let chain = request.headers.get(FORWARDED_FOR).map_or("", String::as_str);
    request.asker = Some(first_untrusted(stated, chain, is_trusted).to_string());

    let is_shared = is_trusted(peer.ip()) || PROXY_HEADERS.iter().any(|name| request.headers.contains_key(*name));
    let mark = match (request.headers.get("host"), &gateway) {
        _ if is_shared => Some(PROXIED),
        (Some(host), Some(gateway)) if gateway.is_public_host(host) => Some(PROXIED),
        (Some(host), Some(_)) => tunnel_mark(host, local, core.address()),
        _ => None,
    };
    if let Some(mark) = mark {
        request.headers.insert(mark.to_owned(), String::new());
    }
    is_shared
}

/// Compares the address that the client has dialled, which is in `host`, with the one at which the connection has arrived.
fn tunnel_mark(host: &str, local: SocketAddr, advertised: SocketAddr) -> Option<&'static str> {
    let port = host.rsplit_once(':').and_then(|(_, port)| port.parse().ok()).unwrap_or(80);
    let names_loopback = ["localhost", "127.", "[::1]"].iter().any(|start| host.starts_with(start));
    if port != local.port() && port != advertised.port() {
        Some(PROXIED)
    } else if !names_loopback || advertised.ip().is_loopback() {
        None
    } else if local.ip().to_canonical().is_loopback() {
        Some(MAYBE_TUNNELLED)
    } else {
        Some(PROXIED)
    }
}

/// Each proxy appends the address of its own peer, so the client may have invented all before the last untrusted one.
fn first_untrusted(peer: SocketAddr, chain: &str, is_trusted: impl Fn(IpAddr) -> bool) -> SocketAddr {
    let mut client = peer;
    for hop in chain.rsplit(',').map(str::trim) {
        match hop.parse().or_else(|_| hop.parse().map(|ip| SocketAddr::new(ip, 0))) {
            Ok(earlier) if is_trusted(client.ip()) => client = earlier,
            _ => break,
        }
    }
    client
}

/// Reads the header of the PROXY protocol, if the connection starts with one, and returns the client's address.
pub(super) async fn read_preamble(tcp: &mut TcpStream) -> io::Result<Option<SocketAddr>> {
    let mut start = [0; 5];
    tcp.peek(&mut start).await?;
    if ![v1::PROTOCOL_PREFIX.as_bytes(), v2::PROTOCOL_PREFIX].iter().any(|prefix| prefix.starts_with(&start)) {
        return Ok(None);
    }
    // Byte by byte, because what follows belongs to TLS or HTTP.
    let mut bytes = Vec::new();
    while bytes.len() < PREAMBLE_MAX {
        bytes.push(tcp.read_u8().await?);
        let client: SocketAddr = match HeaderResult::parse(&bytes) {
            HeaderResult::V1(Ok(v1::Header { addresses: v1::Addresses::Tcp4(ends), .. }))
            | HeaderResult::V2(Ok(v2::Header { addresses: v2::Addresses::IPv4(ends), .. })) => {
                (ends.source_address, ends.source_port).into()
            }
            HeaderResult::V1(Ok(v1::Header { addresses: v1::Addresses::Tcp6(ends), .. }))
            | HeaderResult::V2(Ok(v2::Header { addresses: v2::Addresses::IPv6(ends), .. })) => {
                (ends.source_address, ends.source_port).into()
            }
            // A health check has no client.
            HeaderResult::V1(Ok(_)) | HeaderResult::V2(Ok(_)) => return Ok(None),
            malformed if bytes.ends_with(b"\n") && malformed.is_complete() => break,
            _ => continue,
        };
        return Ok(Some(client));
    }
    Err(io::Error::other("malformed header of the PROXY protocol"))
}

/// An HTTP request that a follower passes on. The leader authenticates it like one on its own port.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.forward", version = 1)]
pub(crate) struct Forward {
    pub(super) fetch: FetchStream,
    pub(super) asker: Option<String>,
    pub(super) anonymous: AnonymousAccess,
}

pub(super) async fn forward(
    node: Node,
    leader: SocketAddr,
    mut head: Request,
    body: Vec<u8>,
    anonymous: AnonymousAccess,
) -> Response {
    head.headers.remove(SOCKET_OWNER);
    let request = Request { body: body.clone(), ..head.clone() };
    let message =
        |pieces, reply| Forward { fetch: FetchStream { request, pieces, reply }, asker: head.asker.clone(), anonymous };
    match node.ask_for_stream(leader, message, FORWARD_TIMEOUT).await {
        Ok(response) => response,
        // With a leader of release 0.4.0, the caller gets its redirect as before.
        Err(AskError::NotUnderstood) => {
            head.headers.remove(PROXIED);
            node.core.clone().serve(Request { body, ..head }, anonymous).await
        }
        Err(error) => Response::error(502, &format!("the leading master did not respond: {error}")),
    }
}

/// Completes when a response from `leader` is out of date. Its client should then connect again.
pub(super) async fn leader_changed(node: Node, leader: Option<SocketAddr>) {
    while node.core.gateway().is_some_and(|gateway| gateway.leader() == leader) {
        node.sleep(LEADER_CHECK_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_shows_a_tunnel() {
        for (host, local, mark) in [
            ("10.0.0.1:5050", "10.0.0.1:5050", None),
            ("localhost:5050", "127.0.0.1:5050", Some(MAYBE_TUNNELLED)),
            ("127.0.0.1:5050", "[::ffff:127.0.0.1]:5050", Some(MAYBE_TUNNELLED)),
            ("[::1]:5050", "[::1]:5050", Some(MAYBE_TUNNELLED)),
            ("localhost:5050", "10.0.0.1:5050", Some(PROXIED)),
            ("localhost:8443", "127.0.0.1:5050", Some(PROXIED)),
        ] {
            assert_eq!(tunnel_mark(host, local.parse().unwrap(), ([10, 0, 0, 1], 5050).into()), mark, "{host} at {local}");
        }
    }

    #[test]
    fn clients_cannot_choose_their_address() {
        let is_trusted = |ip: IpAddr| ip.is_loopback();
        let [proxy, client] = ["127.0.0.1:1", "192.0.2.7:0"].map(|address| address.parse().unwrap());
        crate::mutations::mutate_text(&["10.0.0.1, 127.0.0.1", "[::1]:9"], |invented| {
            assert_eq!(first_untrusted(proxy, &format!("{invented}, 192.0.2.7,127.0.0.2"), is_trusted), client);
            assert_eq!(first_untrusted(client, invented, is_trusted), client);
            first_untrusted(proxy, invented, is_trusted) != proxy
        });
    }
}
