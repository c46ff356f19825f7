//! QUIC's settings for each kind of connection. What is not set here has quinn's default.

use std::{io, net::SocketAddr, sync::Arc};

use quinn::{
    ClientConfig, MtuDiscoveryConfig, ServerConfig, TransportConfig, VarInt,
    crypto::rustls::{QuicClientConfig, QuicServerConfig},
};

use super::ack_delay::LongAckDelay;
use crate::transport::interval::IntervalRole;

/// The datagram payload size on any path, and on loopback, where a batch of ten still fits the UDP size limit.
pub(in crate::transport) const MTU: (u16, u16) = (1452, 6500);

/// With this many connections, further ones get small datagrams on loopback too.
const LARGE_DATAGRAMS_BELOW: usize = 64;

/// With this many connections, further ones are [`Kind::Crowded`]. Tests get there with fewer nodes.
const CROWDED_FROM: usize = if cfg!(test) { 96 } else { 1024 };

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    Remote,
    Loopback,
    /// One of thousands. It has a [long ack delay](super::ack_delay). It sends one datagram per system call, because it would
    /// keep the buffer of a batch for good.
    Crowded,
}

impl Kind {
    /// The kind of a connection that is accepted beside `open` others.
    pub(super) fn accepted(from: SocketAddr, open: usize) -> Kind {
        match open {
            ..LARGE_DATAGRAMS_BELOW => Kind::dialled(from),
            LARGE_DATAGRAMS_BELOW..CROWDED_FROM => Kind::Remote,
            _ => Kind::Crowded,
        }
    }

    fn dialled(to: SocketAddr) -> Kind {
        if to.ip().to_canonical().is_loopback() { Kind::Loopback } else { Kind::Remote }
    }

    fn transport(self, role: IntervalRole) -> Arc<TransportConfig> {
        let mtu = if self == Kind::Loopback { MTU.1 } else { MTU.0 };
        let mut config = TransportConfig::default();
        let mut discovery = MtuDiscoveryConfig::default();
        discovery.upper_bound(mtu);
        config
            .max_idle_timeout(role.idle_timeout().try_into().ok())
            .initial_mtu(mtu)
            .mtu_discovery_config(Some(discovery))
            .enable_segmentation_offload(self != Kind::Crowded)
            .max_concurrent_bidi_streams(VarInt::from_u32(2))
            .max_concurrent_uni_streams(VarInt::from_u32(0))
            .datagram_receive_buffer_size(None);
        Arc::new(config)
    }
}

/// A node's server and client configurations, indexed by [`Kind`].
pub(super) struct QuicConfigs {
    servers: [Arc<ServerConfig>; 3],
    clients: [ClientConfig; 2],
}

impl QuicConfigs {
    pub(super) fn new(
        server: rustls::ServerConfig,
        client: rustls::ClientConfig,
        role: IntervalRole,
    ) -> io::Result<QuicConfigs> {
        let client: Arc<QuicClientConfig> = Arc::new(client.try_into().map_err(cannot_configure)?);
        let server: Arc<QuicServerConfig> = Arc::new(server.try_into().map_err(cannot_configure)?);
        let clients = [Kind::Remote, Kind::Loopback].map(|kind| {
            let mut config = ClientConfig::new(client.clone());
            config.transport_config(kind.transport(role));
            config
        });
        let servers = [Kind::Remote, Kind::Loopback, Kind::Crowded].map(|kind| {
            let mut config = match kind {
                Kind::Crowded => ServerConfig::with_crypto(Arc::new(LongAckDelay(server.clone()))),
                _ => ServerConfig::with_crypto(server.clone()),
            };
            config.transport_config(kind.transport(role));
            Arc::new(config)
        });
        Ok(QuicConfigs { servers, clients })
    }

    pub(super) fn server(&self, kind: Kind) -> Arc<ServerConfig> {
        self.servers[kind as usize].clone()
    }

    pub(super) fn client(&self, to: SocketAddr) -> ClientConfig {
        self.clients[Kind::dialled(to) as usize].clone()
    }
}

pub(super) fn cannot_configure(error: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("cannot configure TLS for QUIC: {error}"))
}

#[cfg(test)]
mod tests;
