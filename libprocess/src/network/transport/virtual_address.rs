//! Ids for clients that cannot be dialled. They are in 100::/64, which routers discard (RFC 6666).

use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use sha2::{Digest, Sha256};

/// Stands for whichever master relays for a client.
pub const RELAYING_MASTER: SocketAddr = SocketAddr::new(IpAddr::V6(Ipv6Addr::new(0x100, 0, 0, 0, 0, 0, 0, 0)), 443);

/// It follows from the node's public key, so no master needs to remember it, and no other node can claim it.
pub(crate) fn of_key(key: &[u8]) -> SocketAddr {
    let digest = Sha256::digest(key);
    let [a, b, c, d, port] = std::array::from_fn(|index| u16::from_be_bytes([digest[2 * index], digest[2 * index + 1]]));
    (Ipv6Addr::new(0x100, 0, 0, 0, a, b, c, d), port.max(1)).into()
}

/// Whether this node is reached only over the connections that it opens.
pub fn is_virtual(node: SocketAddr) -> bool {
    matches!(node.ip(), IpAddr::V6(ip) if ip.segments().starts_with(&[0x100, 0, 0, 0]))
}
