//! A TLS connection with framed messages. The sender trusts only the receiver's certificate, and then sends its token.

use std::{
    io::{self, Read, Write},
    net::{Shutdown, TcpStream, ToSocketAddrs},
    sync::Arc,
    time::Duration,
};

use libprocess::{codec, keys::crypto_provider, time::secs};
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, ServerConfig, ServerConnection, StreamOwned,
    pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName, pem::PemObject},
    version::TLS13,
};
use serde::{Serialize, de::DeserializeOwned};

use super::{Endpoint, protocol};

const SERVER_NAME: &str = "volume";
const TOKEN_BYTES: usize = 32;
const HANDSHAKE_TIMEOUT: Duration = secs(10);
const SILENCE_TIMEOUT: Duration = secs(120);

trait Stream: Read + Write + Send {}

impl<T: Read + Write + Send> Stream for T {}

pub(super) struct Connection(Box<dyn Stream>);

/// Dropping it ends the connection, and so the thread that uses that.
pub(super) struct Closer(TcpStream);

impl Drop for Closer {
    fn drop(&mut self) {
        let _ = self.0.shutdown(Shutdown::Both);
    }
}

impl Connection {
    pub(super) fn send(&mut self, message: &impl Serialize) -> io::Result<()> {
        let body = codec::encode(message).map_err(io::Error::other)?;
        self.0.write_all(&[&(body.len() as u32).to_be_bytes(), &body[..]].concat())?;
        self.0.flush()
    }

    pub(super) fn receive<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        let mut length = [0; 4];
        self.0.read_exact(&mut length)?;
        let length = u64::from(u32::from_be_bytes(length));
        if length > codec::LIMIT {
            return Err(io::Error::other("a message is too large"));
        }
        let mut body = vec![0; length as usize];
        self.0.read_exact(&mut body)?;
        codec::decode(&body).map_err(io::Error::other)
    }
}

fn set_timeout(socket: &TcpStream, timeout: Duration) -> io::Result<()> {
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(timeout))?;
    socket.set_write_timeout(Some(timeout))
}

pub(super) fn connect(to: &Endpoint) -> io::Result<(Connection, Closer)> {
    let mut roots = RootCertStore::empty();
    let certificate = CertificateDer::from_pem_slice(to.certificate.as_bytes()).map_err(io::Error::other)?;
    roots.add(certificate).map_err(io::Error::other)?;
    let builder = ClientConfig::builder_with_provider(Arc::new(crypto_provider())).with_protocol_versions(&[&TLS13]);
    let mut config = builder.map_err(io::Error::other)?.with_root_certificates(roots).with_no_client_auth();
    config.alpn_protocols = vec![protocol::NAME.to_vec()];
    let name = ServerName::try_from(SERVER_NAME).map_err(io::Error::other)?;
    let tls = ClientConnection::new(Arc::new(config), name).map_err(io::Error::other)?;

    let address = (to.host.as_str(), to.port).to_socket_addrs()?.next().ok_or(io::ErrorKind::NotFound)?;
    let socket = TcpStream::connect_timeout(&address, HANDSHAKE_TIMEOUT).map_err(|error| {
        io::Error::new(error.kind(), format!("cannot connect to {address}: {error}; open that TCP port between the agents"))
    })?;
    set_timeout(&socket, SILENCE_TIMEOUT)?;
    let closer = Closer(socket.try_clone()?);
    let mut stream = StreamOwned::new(tls, socket);
    stream.write_all(to.token.as_bytes())?;
    Ok((Connection(Box::new(stream)), closer))
}

/// A new certificate and token.
pub(super) struct Acceptor {
    config: Arc<ServerConfig>,
    pub(super) certificate: String,
    pub(super) token: String,
}

impl Acceptor {
    pub(super) fn new() -> io::Result<Acceptor> {
        let provider = crypto_provider();
        let mut token = [0; TOKEN_BYTES];
        provider.secure_random.fill(&mut token).map_err(|_| io::Error::other("cannot get random numbers"))?;
        let own = rcgen::generate_simple_self_signed([SERVER_NAME.to_owned()]).map_err(io::Error::other)?;
        let key = PrivatePkcs8KeyDer::from(own.signing_key.serialize_der());
        let mut config = ServerConfig::builder_with_provider(Arc::new(provider))
            .with_protocol_versions(&[&TLS13])
            .and_then(|builder| builder.with_no_client_auth().with_single_cert(vec![own.cert.der().clone()], key.into()))
            .map_err(io::Error::other)?;
        config.alpn_protocols = vec![protocol::NAME.to_vec()];
        Ok(Acceptor { config: Arc::new(config), certificate: own.cert.pem(), token: hex::encode(token) })
    }

    pub(super) fn accept(&self, socket: TcpStream) -> io::Result<(Connection, Closer)> {
        set_timeout(&socket, HANDSHAKE_TIMEOUT)?;
        let closer = Closer(socket.try_clone()?);
        let mut stream = StreamOwned::new(ServerConnection::new(self.config.clone()).map_err(io::Error::other)?, socket);
        let mut token = [0; 2 * TOKEN_BYTES];
        stream.read_exact(&mut token)?;
        // The time that comparing digests takes says nothing about the token.
        if protocol::digest(&token) != protocol::digest(self.token.as_bytes()) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        set_timeout(&stream.sock, SILENCE_TIMEOUT)?;
        Ok((Connection(Box::new(stream)), closer))
    }
}
