//! QUIC's settings for each kind of connection. What is not set here has quinn's default.

use std::{io, net::SocketAddr, sync::Arc};

use quinn::{
    ClientConfig, ConnectionId, ConnectionIdGenerator, MtuDiscoveryConfig, ServerConfig, TransportConfig, VarInt,
    congestion::{BbrConfig, CubicConfig},
    crypto::rustls::{QuicClientConfig, QuicServerConfig},
};
use quinn_proto::RandomConnectionIdGenerator;

use super::Configs;
use super::ack_delay::LongAckDelay;
use crate::{network::transport::interval::IntervalRole, runtime::role::Role};

/// The datagram payload size on any path, and on loopback, where a batch of ten still fits the UDP size limit.
pub(in crate::network::transport) const MTU: (u16, u16) = (1452, 6500);

/// With this many connections, further ones get small datagrams on loopback too, and may get another thread.
pub(super) const FEW_CONNECTIONS: usize = 64;

/// With this many connections, further ones are [`Kind::Crowded`]. Tests get there with fewer nodes.
const CROWDED_FROM: usize = if cfg!(test) { 96 } else { 1024 };

/// The length of the first connection id of a client with [`Priority::High`]. quinn's default is 20.
const HIGH_PRIORITY_ID_LEN: usize = 16;

/// How a client asks to be scheduled. A server needs it before the handshake has shown the client's role, so it is not
/// authenticated, and grants no access.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Priority {
    /// Agents and executors, of which there may be thousands, and all nodes of older releases.
    Normal,
    High,
}

impl Priority {
    fn of(role: Role) -> Priority {
        if matches!(role, Role::Agent | Role::Executor) { Priority::Normal } else { Priority::High }
    }

    pub(super) fn requested(first_id: &ConnectionId) -> Priority {
        if first_id.len() == HIGH_PRIORITY_ID_LEN { Priority::High } else { Priority::Normal }
    }
}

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
    pub(super) fn accepted(from: SocketAddr, priority: Priority, open: usize) -> Kind {
        match (open, priority) {
            (..FEW_CONNECTIONS, _) => Kind::dialled(from),
            (CROWDED_FROM.., Priority::Normal) => Kind::Crowded,
            _ => Kind::Remote,
        }
    }

    fn dialled(to: SocketAddr) -> Kind {
        if to.ip().to_canonical().is_loopback() { Kind::Loopback } else { Kind::Remote }
    }

    fn transport(self, role: Role) -> Arc<TransportConfig> {
        let mtu = if self == Kind::Loopback { MTU.1 } else { MTU.0 };
        let mut config = TransportConfig::default();
        let mut discovery = MtuDiscoveryConfig::default();
        discovery.upper_bound(mtu);
        config
            .max_idle_timeout(IntervalRole::of(role).idle_timeout().try_into().ok())
            .initial_mtu(mtu)
            .mtu_discovery_config(Some(discovery))
            .enable_segmentation_offload(self != Kind::Crowded)
            .max_concurrent_bidi_streams(VarInt::from_u32(2))
            .max_concurrent_uni_streams(VarInt::from_u32(0))
            .datagram_receive_buffer_size(None);
        if self == Kind::Loopback {
            // The default window holds only one of these datagrams, and a single one is acknowledged after 25 ms.
            let mut congestion = CubicConfig::default();
            congestion.initial_window(10 * u64::from(mtu));
            config.congestion_controller_factory(Arc::new(congestion));
        } else if role == Role::Operator {
            // Users' links lose packets without being full, which Cubic takes for congestion.
            config.congestion_controller_factory(Arc::new(BbrConfig::default()));
        }
        Arc::new(config)
    }
}

/// A node's server and client configurations, indexed by [`Kind`].
pub(super) struct QuicConfigs {
    servers: [Arc<ServerConfig>; 3],
    clients: [ClientConfig; 2],
    to_agent: Option<(SocketAddr, ClientConfig)>,
}

impl QuicConfigs {
    pub(super) fn new(tls: Configs, role: Role) -> io::Result<QuicConfigs> {
        let Configs { server, client, to_agent, .. } = tls;
        let client: Arc<QuicClientConfig> = Arc::new(client.try_into().map_err(cannot_configure)?);
        let server: Arc<QuicServerConfig> = Arc::new(server.try_into().map_err(cannot_configure)?);
        let configure = |client: Arc<QuicClientConfig>, kind: Kind| {
            let mut config = ClientConfig::new(client);
            config.transport_config(kind.transport(role));
            if Priority::of(role) == Priority::High {
                let first_id = || RandomConnectionIdGenerator::new(HIGH_PRIORITY_ID_LEN).generate_cid();
                config.initial_dst_cid_provider(Arc::new(first_id));
            }
            config
        };
        let clients = [Kind::Remote, Kind::Loopback].map(|kind| configure(client.clone(), kind));
        let to_agent = match to_agent {
            Some((agent, client)) => {
                Some((agent, configure(Arc::new(client.try_into().map_err(cannot_configure)?), Kind::dialled(agent))))
            }
            None => None,
        };
        let servers = [Kind::Remote, Kind::Loopback, Kind::Crowded].map(|kind| {
            let mut config = match kind {
                Kind::Crowded => ServerConfig::with_crypto(Arc::new(LongAckDelay(server.clone()))),
                _ => ServerConfig::with_crypto(server.clone()),
            };
            config.transport_config(kind.transport(role));
            Arc::new(config)
        });
        Ok(QuicConfigs { servers, clients, to_agent })
    }

    pub(super) fn server(&self, kind: Kind) -> Arc<ServerConfig> {
        self.servers[kind as usize].clone()
    }

    pub(super) fn client(&self, to: SocketAddr) -> ClientConfig {
        match &self.to_agent {
            Some((agent, client)) if *agent == to => client.clone(),
            _ => self.clients[Kind::dialled(to) as usize].clone(),
        }
    }
}

pub(super) fn cannot_configure(error: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("cannot configure TLS for QUIC: {error}"))
}

#[cfg(test)]
mod tests;
