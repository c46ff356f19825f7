//! Carries a client's QUIC datagrams over a WebSocket to a master, which relays them. Encryption stays end to end.
//!
//! ```text
//!   client ── WebSocket, through any proxy ──▶ master ── one UDP socket per session ──▶ any node of the cluster
//! ```
//!
//! A binary message is one datagram behind the other node's IPv6 or IPv4-mapped address and its port. A text message is a
//! [`Notice`] in JSON. A session reaches only the master itself until its client has enrolled there, or sent a [`Claim`]. To the
//! nodes, a new session is a QUIC connection migration.

#![allow(clippy::disallowed_methods, reason = "real sockets, which the simulator does not have")]

mod connect;
pub(super) mod server;
pub(crate) mod sessions;
#[cfg(test)]
mod tests;
pub(crate) mod tunnel;

use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use actix_codec::Encoder;
use actix_http::ws::{Codec, Message};
use actix_web::web::{Bytes, BytesMut};
use serde::{Deserialize, Serialize};

pub use self::connect::RelayUrl;
use crate::Wire;

/// It has the version of this protocol.
pub(super) const PATH: &str = "/relay/v1";
/// The limit for a message, which is above that of any datagram.
const MESSAGE_MAX: usize = 8 << 10;
/// Waiting datagrams are written together, up to this size.
const BATCH_BYTES: usize = 32 << 10;

/// From the master to the client, which ignores those that it does not know.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Notice {
    Welcome(Welcome),
    /// The session now reaches all nodes.
    Admitted,
    /// The cluster has no node at this address.
    Unknown(SocketAddr),
}

/// It is not authenticated, so the client verifies these masters like any other.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Welcome {
    pub(crate) session: u64,
    pub(crate) master: SocketAddr,
    pub(crate) leader: Option<SocketAddr>,
}

/// Tells the relaying master over QUIC whose session this is. The client repeats it until it is admitted.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Claim(pub(crate) u64);

impl Wire for Claim {
    const NAME: &'static str = "libprocess.relay_claim";
    const VERSION: u16 = 1;
}

pub(crate) fn as_ipv6(ip: IpAddr) -> Ipv6Addr {
    match ip {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    }
}

fn pack(node: SocketAddr, datagram: &[u8]) -> Message {
    Message::Binary([&as_ipv6(node.ip()).octets()[..], &node.port().to_be_bytes(), datagram].concat().into())
}

fn unpack(message: &Bytes) -> Option<(SocketAddr, Bytes)> {
    let (ip, rest) = message.split_first_chunk::<16>()?;
    let (port, datagram) = rest.split_first_chunk()?;
    Some((SocketAddr::new(Ipv6Addr::from(*ip).to_canonical(), u16::from_be_bytes(*port)), message.slice_ref(datagram)))
}

fn codec() -> Codec {
    Codec::new().max_size(MESSAGE_MAX)
}

fn append(mut codec: Codec, message: Message, bytes: &mut BytesMut) {
    codec.encode(message, bytes).expect("only continuation frames can fail");
}
