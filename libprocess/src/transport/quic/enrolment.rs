//! An enrolment connection: one request and one reply on one stream.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use libprocess_wire::Reply;
use quinn::{
    ClientConfig, Connection, ConnectionError, VarInt,
    crypto::rustls::{HandshakeData, QuicClientConfig},
};
use tokio::time::timeout;

use super::{Quic, broken, canonical, peer_certificate, prove};
use crate::{
    engine::Job,
    node::{NodeCore, role::Role},
    transport::{
        carrier::Broken,
        tls::{IdentityReader, enrolment::ALPN},
    },
};

const TIMEOUT: Duration = Duration::from_secs(4);
const MESSAGE_MAX: usize = 16 << 10;

pub(super) fn is_enrolment(connection: &Connection) -> bool {
    let handshake = connection.handshake_data().and_then(|data| data.downcast::<HandshakeData>().ok());
    handshake.is_some_and(|handshake| handshake.protocol.as_deref() == Some(ALPN))
}

/// `from` is where the handshake came from. A connection's later address is not validated at once.
pub(super) async fn serve(core: Option<Arc<NodeCore>>, connection: &Connection, from: SocketAddr) -> Option<()> {
    let identity = core?.identity.get()?.clone();
    let (mut send, mut receive) = connection.accept_bi().await.ok()?;
    let request = receive.read_to_end(MESSAGE_MAX).await.ok()?;
    send.write_all(&identity.issue(&peer_certificate(connection)?, canonical(from), &request)).await.ok()?;
    send.finish().ok()?;
    connection.closed().await;
    Some(())
}

impl Quic {
    /// Sends an enrolment request from this node's own socket, and returns the master's reply.
    pub(crate) async fn enrol(
        &self,
        master: SocketAddr,
        server_name: String,
        tls: rustls::ClientConfig,
        request: Vec<u8>,
    ) -> Result<Vec<u8>, Broken> {
        let (endpoint, reader) = (self.endpoint.clone(), self.reader.clone());
        let exchange = async move {
            let config = ClientConfig::new(Arc::new(QuicClientConfig::try_from(tls).map_err(other)?));
            let connection = endpoint.connect_with(config, master, &server_name).map_err(other)?.await.map_err(refused)?;
            let reply = ask(&reader, &connection, &request).await;
            // A server rejects a client's certificate only after the client has finished its handshake.
            let reply = reply.map_err(|error| connection.close_reason().map_or(error, refused));
            connection.close(VarInt::from_u32(0), b"");
            reply
        };
        let (reply, answer) = Reply::pair();
        Job::start(&self.worker, async move {
            reply.send(timeout(TIMEOUT, exchange).await.unwrap_or_else(|_| Err(Broken::new("timed out"))));
        });
        answer.await.map_err(other)?
    }
}

async fn ask(reader: &IdentityReader, connection: &Connection, request: &[u8]) -> Result<Vec<u8>, Broken> {
    if prove(reader, connection).map_err(other)?.role != Role::Master {
        return Err(super::denied("it is not a master"));
    }
    let (mut send, mut receive) = connection.open_bi().await.map_err(other)?;
    send.write_all(request).await.map_err(other)?;
    send.finish().map_err(other)?;
    receive.read_to_end(MESSAGE_MAX).await.map_err(other)
}

fn other(error: impl std::fmt::Display) -> Broken {
    Broken::new(error.to_string())
}

fn refused(error: ConnectionError) -> Broken {
    match super::alert(&error) {
        Some(super::NO_COMMON_PROTOCOL) => super::denied("it is not a master, runs with --insecure, or needs an upgrade"),
        Some(super::EXPIRED) | None => broken(&error),
        Some(_) => super::denied("the token or certificate is from another cluster or a replaced key; create a new token"),
    }
}
