//! HTTPS. It shares the node's port with plain HTTP, which peers need for their liveness probes.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use actix_rt::net::TcpStream;
use parking_lot::RwLock;
use rustls::{
    ServerConfig,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::{TlsAcceptor, server::TlsStream};

use super::heads::Position;
use crate::Node;

/// The first byte of a TLS handshake. No HTTP method starts with it.
const HANDSHAKE_RECORD: u8 = 0x16;

pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Marks a plain request to a node that requires TLS. HTTP clients cannot send this header name.
pub(super) const PLAINTEXT: &str = ":plaintext";

/// Settings for [`Builder::https`](crate::Builder::https): TLS 1.2 and 1.3, without client certificates.
///
/// Plain HTTP then reaches only [`Access::Open`](super::Access::Open) routes.
#[derive(Clone)]
pub struct Https {
    config: Arc<RwLock<Arc<ServerConfig>>>,
    pub(super) allows_plaintext: bool,
    pub(super) second_port: Option<u16>,
}

impl std::fmt::Debug for Https {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Https").field("allows_plaintext", &self.allows_plaintext).finish_non_exhaustive()
    }
}

impl Https {
    /// Reads a certificate chain, leaf first, and its private key. Both may be the same text.
    ///
    /// # Errors
    /// Either is missing or malformed, or they do not belong together.
    pub fn from_pem(certificates: &str, key: &str) -> Result<Https, String> {
        let chain: Vec<_> = CertificateDer::pem_slice_iter(certificates.as_bytes())
            .collect::<Result<_, _>>()
            .map_err(|error| format!("the certificate is not valid PEM: {error}"))?;
        if chain.is_empty() {
            return Err("there is no PEM certificate (BEGIN CERTIFICATE)".to_owned());
        }
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes())
            .map_err(|_| "there is no unencrypted PEM private key; `openssl pkey -in FILE` decrypts one")?;
        let mut config = ServerConfig::builder_with_provider(Arc::new(crate::keys::crypto_provider()))
            .with_safe_default_protocol_versions()
            .and_then(|builder| builder.with_no_client_auth().with_single_cert(chain, key))
            .map_err(|error| format!("the key cannot be used with the certificate: {error}"))?;
        config.alpn_protocols = vec![b"http/1.1".to_vec(), b"http/1.0".to_vec()];
        Ok(Https { config: Arc::new(RwLock::new(Arc::new(config))), allows_plaintext: false, second_port: None })
    }

    /// Keeps serving all routes over plain HTTP too.
    #[must_use]
    pub fn allow_plaintext(self, allows_plaintext: bool) -> Https {
        Https { allows_plaintext, ..self }
    }

    /// Also listens on this TCP port of the node's address, for TLS only.
    #[must_use]
    pub fn second_port(self, port: u16) -> Https {
        Https { second_port: Some(port), ..self }
    }
}

impl Node {
    /// Serves new connections with the certificate and key of `renewed`, if the node serves HTTPS.
    #[doc(hidden)]
    pub fn replace_https_certificate(&self, renewed: &Https) {
        let config = renewed.config.read().clone();
        if let Some(https) = &self.core.settings().https {
            *https.config.write() = config;
        }
    }
}

/// An accepted connection.
pub(super) struct Stream {
    transport: Transport,
    position: Position,
}

enum Transport {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

impl Transport {
    /// Completes the handshake if the client starts one, or if `tls_only` demands one.
    async fn accept(tcp: TcpStream, https: Option<Https>, tls_only: bool) -> io::Result<Transport> {
        // Nagle's algorithm would delay the last TLS record of a response, and relayed datagrams.
        tcp.set_nodelay(true)?;
        let Some(https) = https else { return Ok(Transport::Plain(tcp)) };
        let handshake = async move {
            let mut first = [0];
            tcp.peek(&mut first).await?;
            if first[0] != HANDSHAKE_RECORD && !tls_only {
                return Ok(Transport::Plain(tcp));
            }
            let config = https.config.read().clone();
            TlsAcceptor::from(config).accept(tcp).await.map(|tls| Transport::Tls(Box::new(tls)))
        };
        #[allow(clippy::disallowed_methods, reason = "the HTTP server's thread has no node clock")]
        let limited = actix_rt::time::timeout(HANDSHAKE_TIMEOUT, handshake);
        limited.await?
    }
}

impl Stream {
    pub(super) async fn accept(tcp: TcpStream, https: Option<Https>, tls_only: bool) -> io::Result<Stream> {
        Ok(Stream { transport: Transport::accept(tcp, https, tls_only).await?, position: Position::START })
    }

    pub(super) fn is_encrypted(&self) -> bool {
        matches!(self.transport, Transport::Tls(_))
    }

    pub(super) fn tcp(&self) -> &TcpStream {
        match &self.transport {
            Transport::Plain(tcp) => tcp,
            Transport::Tls(tls) => tls.get_ref().0,
        }
    }
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Stream { transport, position } = self.get_mut();
        let before = buffer.filled().len();
        let result = match transport {
            Transport::Plain(tcp) => Pin::new(tcp).poll_read(cx, buffer),
            Transport::Tls(tls) => Pin::new(tls).poll_read(cx, buffer),
        };
        position.repair(&mut buffer.filled_mut()[before..]);
        result
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match &mut self.get_mut().transport {
            Transport::Plain(tcp) => Pin::new(tcp).poll_write(cx, bytes),
            Transport::Tls(tls) => Pin::new(tls).poll_write(cx, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.get_mut().transport {
            Transport::Plain(tcp) => Pin::new(tcp).poll_flush(cx),
            Transport::Tls(tls) => Pin::new(tls).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.get_mut().transport {
            Transport::Plain(tcp) => Pin::new(tcp).poll_shutdown(cx),
            Transport::Tls(tls) => Pin::new(tls).poll_shutdown(cx),
        }
    }
}
