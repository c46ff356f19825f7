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
pub(crate) mod tunnel;

use std::{
    fmt,
    net::{IpAddr, Ipv6Addr, SocketAddr},
};

use actix_codec::Encoder;
use actix_http::ws::{Codec, Message};
use actix_web::web::{Bytes, BytesMut};
use serde::{Deserialize, Serialize};

pub use self::connect::RelayUrl;
use crate::Wire;

/// It has the version of this protocol.
pub(crate) const PATH: &str = "/relay/v1";
/// The limit for a message, which is above that of any datagram.
pub(crate) const MESSAGE_MAX: usize = 8 << 10;
/// Waiting datagrams are written together, up to this size.
pub(crate) const BATCH_BYTES: usize = 32 << 10;

/// Where a client without a node finds a master.
#[derive(Clone, Debug)]
pub enum MasterAddress {
    /// By UDP.
    Direct(SocketAddr),
    /// Whichever master answers there.
    Relayed(RelayUrl),
}

impl fmt::Display for MasterAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            MasterAddress::Direct(address) => address.fmt(f),
            MasterAddress::Relayed(url) => url.fmt(f),
        }
    }
}

/// From the master to the client, which ignores those that it does not know.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Notice {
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
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.relay_claim", version = 1)]
pub(crate) struct Claim(pub(crate) u64);

pub(crate) fn as_ipv6(ip: IpAddr) -> Ipv6Addr {
    match ip {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    }
}

pub(crate) fn pack(node: SocketAddr, datagram: &[u8]) -> Message {
    Message::Binary([&as_ipv6(node.ip()).octets()[..], &node.port().to_be_bytes(), datagram].concat().into())
}

pub(crate) fn unpack(message: &Bytes) -> Option<(SocketAddr, Bytes)> {
    let (ip, rest) = message.split_first_chunk::<16>()?;
    let (port, datagram) = rest.split_first_chunk()?;
    Some((SocketAddr::new(Ipv6Addr::from(*ip).to_canonical(), u16::from_be_bytes(*port)), message.slice_ref(datagram)))
}

pub(crate) fn codec() -> Codec {
    Codec::new().max_size(MESSAGE_MAX)
}

pub(crate) fn append(mut codec: Codec, message: Message, bytes: &mut BytesMut) {
    codec.encode(message, bytes).expect("only continuation frames can fail");
}
