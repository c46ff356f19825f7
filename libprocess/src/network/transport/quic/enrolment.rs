//! An enrolment connection: one request and one reply on one stream.

use std::{
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use libprocess_wire::Reply;
use quinn::{
    ClientConfig, Connection, ConnectionError, Endpoint, VarInt,
    crypto::rustls::{HandshakeData, QuicClientConfig},
};
use tokio::time::timeout;

use super::{ClientPath, Quic, Relayed, broken, canonical, peer_certificate, read_identity};
use crate::{
    network::{
        relay::MasterAddress,
        transport::{
            carrier::Broken,
            tls::{
                IdentityReader, SERVER_NAME,
                enrolment::{ALPN, PublicKey, login_client},
            },
            virtual_address::RELAYING_MASTER,
        },
    },
    node::NodeCore,
    runtime::{engine::Job, role::Role},
};

const TIMEOUT: Duration = Duration::from_secs(4);
const MESSAGE_MAX: usize = 16 << 10;

pub(super) fn is_enrolment(handshake: Box<dyn std::any::Any>) -> bool {
    handshake.downcast::<HandshakeData>().is_ok_and(|handshake| handshake.protocol.as_deref() == Some(ALPN))
}

/// `from` is where the handshake came from. A connection's later address is not validated at once.
pub(super) async fn serve(core: Option<Arc<NodeCore>>, connection: &Connection, from: SocketAddr) -> Option<()> {
    let identity = core?.identity.get()?.clone();
    let (mut send, mut receive) = connection.accept_bi().await.ok()?;
    let request = receive.read_to_end(MESSAGE_MAX).await.ok()?;
    let reply = match peer_certificate(connection) {
        Some(certificate) => identity.issue(&certificate, canonical(from), &request),
        None => identity.answer_login(canonical(from), &request).await,
    };
    send.write_all(&reply).await.ok()?;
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
        let relayed = self.relayed.clone();
        let (reply, answer) = Reply::pair();
        Job::start(&self.workers[0], async move {
            let exchange = async {
                let (endpoint, address) = match &relayed {
                    Some(relayed) if master == RELAYING_MASTER => through(relayed).await?,
                    _ => (endpoint, master),
                };
                let reply = Client { endpoint, reader, tls, refused }.exchange(address, &server_name, &request).await?;
                if let Some(relayed) = relayed.filter(|_| master != RELAYING_MASTER) {
                    relayed.note_direct_connection();
                }
                Ok(reply)
            };
            reply.send(exchange.await);
        });
        answer.await.map_err(other)?
    }
}

/// The endpoint and the address with which to reach the relaying master.
async fn through(relayed: &Relayed) -> Result<(Endpoint, SocketAddr), Broken> {
    Ok((relayed.endpoint.clone(), relayed.tunnel.open().await.map_err(other)?.master))
}

async fn open_endpoint(master: MasterAddress) -> Result<(Endpoint, SocketAddr), Broken> {
    let master = match master {
        MasterAddress::Direct(master) => master,
        MasterAddress::Relayed(url) => {
            let relayed = Relayed::open(ClientPath::Public(vec![url])).map_err(other)?;
            return through(&relayed.expect("it has a URL")).await;
        }
    };
    let own = match master {
        _ if master.ip().is_loopback() => master.ip(),
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    Ok((Endpoint::client(SocketAddr::new(own, 0)).map_err(other)?, master))
}

/// Sends a request to a master without a node or a certificate, and blocks until the reply. Without `authority`, the master
/// is not verified.
pub(crate) fn ask_anonymously(
    master: MasterAddress,
    authority: Option<&PublicKey>,
    request: &[u8],
) -> Result<Vec<u8>, Broken> {
    let (tls, reader) = login_client(authority).map_err(other)?;
    let server_name = authority.map_or_else(|| SERVER_NAME.to_owned(), PublicKey::server_name);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(other)?;
    runtime.block_on(async {
        let (endpoint, master) = open_endpoint(master).await?;
        let client = Client { endpoint, reader, tls, refused: login_refused };
        let reply = client.exchange(master, &server_name, request).await;
        // Lets the connection's task send the close frame.
        tokio::task::yield_now().await;
        reply
    })
}

struct Client {
    endpoint: Endpoint,
    reader: IdentityReader,
    tls: rustls::ClientConfig,
    /// Explains a failed handshake.
    refused: fn(ConnectionError) -> Broken,
}

impl Client {
    async fn exchange(&self, master: SocketAddr, server_name: &str, request: &[u8]) -> Result<Vec<u8>, Broken> {
        let exchange = async {
            let config = ClientConfig::new(Arc::new(QuicClientConfig::try_from(self.tls.clone()).map_err(other)?));
            let connecting = self.endpoint.connect_with(config, master, server_name).map_err(other)?;
            let connection = connecting.await.map_err(self.refused)?;
            let reply = ask(&self.reader, &connection, request).await;
            // A server rejects a client's certificate only after the client has finished its handshake.
            let reply = reply.map_err(|error| connection.close_reason().map_or(error, self.refused));
            connection.close(VarInt::from_u32(0), b"");
            reply
        };
        timeout(TIMEOUT, exchange).await.unwrap_or_else(|_| Err(Broken::new("timed out")))
    }
}

async fn ask(reader: &IdentityReader, connection: &Connection, request: &[u8]) -> Result<Vec<u8>, Broken> {
    if read_identity(reader, connection).map_err(other)?.role != Role::Master {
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

fn login_refused(error: ConnectionError) -> Broken {
    const CERTIFICATE_REQUIRED: u64 = 116;
    match super::alert(&error) {
        Some(CERTIFICATE_REQUIRED) => super::denied("it does not support logins; upgrade it"),
        Some(super::NO_COMMON_PROTOCOL | super::EXPIRED) | None => refused(error),
        Some(_) => super::denied("its certificate is not from the expected authority, so the password was not sent"),
    }
}

fn refused(error: ConnectionError) -> Broken {
    match super::alert(&error) {
        Some(super::NO_COMMON_PROTOCOL) => super::denied("it is not a master, runs with --insecure, or needs an upgrade"),
        Some(super::EXPIRED) | None => broken(&error),
        Some(_) => super::denied("the token or certificate is from another cluster or a replaced key; create a new token"),
    }
}
