//! Opens the WebSocket to a relay, through the environment's proxy if there is one.

use std::{
    fmt, io,
    net::{IpAddr, SocketAddr},
    str::FromStr,
    sync::Arc,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use futures_util::future::select_ok;
use http_body_util::Empty;
use hyper::{Request, StatusCode, Uri, body::Bytes, http::request::Builder};
use hyper_util::rt::TokioIo;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
};
use tokio_rustls::TlsConnector;

use super::PATH;
use crate::{
    network::{proxy::ProxySettings, transport::tls},
    runtime::os::{blocking, names, random::random_u64},
};

pub(super) trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

/// `https://HOST[:PORT]`, or the same with `http`, at which any master answers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RelayUrl {
    uses_tls: bool,
    host: String,
    port: u16,
    uses_proxy: bool,
}

fn default_port(uses_tls: bool) -> u16 {
    if uses_tls { 443 } else { 80 }
}

impl FromStr for RelayUrl {
    type Err = io::Error;

    fn from_str(text: &str) -> io::Result<RelayUrl> {
        let invalid = || io::Error::other("a URL has the form https://HOST or https://HOST:PORT, without a user or a path");
        let uri: Uri = text.to_ascii_lowercase().parse().map_err(|_| invalid())?;
        let (Some(scheme @ ("http" | "https")), Some(authority), "/") = (uri.scheme_str(), uri.authority(), uri.path())
        else {
            return Err(invalid());
        };
        let uses_tls = scheme == "https";
        let host = authority.host().to_owned();
        let port = if *authority == *host { default_port(uses_tls) } else { authority.port_u16().ok_or_else(invalid)? };
        let is_name = !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
        let is_address = format!("{host}:1").parse::<SocketAddr>().is_ok();
        if !(is_name || is_address) || authority.as_str().contains('@') {
            return Err(invalid());
        }
        let is_local = host == "localhost" || unbracketed(&host).parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        Ok(RelayUrl { uses_tls, host, port, uses_proxy: !is_local })
    }
}

impl fmt::Display for RelayUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", if self.uses_tls { "https" } else { "http" }, self.authority())
    }
}

impl RelayUrl {
    /// A master's own port, which takes plain HTTP for its relay even if it serves HTTPS.
    pub fn of_master(master: SocketAddr) -> RelayUrl {
        let host = if master.is_ipv6() { format!("[{}]", master.ip()) } else { master.ip().to_string() };
        RelayUrl { uses_tls: false, host, port: master.port(), uses_proxy: false }
    }

    /// The value of the header `Host`.
    pub fn authority(&self) -> String {
        if self.port == default_port(self.uses_tls) { self.host.clone() } else { format!("{}:{}", self.host, self.port) }
    }

    pub(super) async fn open(&self) -> io::Result<Box<dyn Socket>> {
        let mut socket = self.connect().await?;
        if self.uses_tls {
            let name = unbracketed(&self.host).to_owned().try_into().map_err(io::Error::other)?;
            // Nothing relies on this layer: QUIC verifies the nodes, and encrypts. A tunnel's name is in no certificate.
            let handshake = TlsConnector::from(Arc::new(tls::unverified_client()?)).connect(name, socket).await;
            let failed = |error| io::Error::other(format!("TLS failed: {error}; if it has no TLS, write http://"));
            socket = Box::new(handshake.map_err(failed)?);
        }
        let key = STANDARD.encode([random_u64().to_be_bytes(), random_u64().to_be_bytes()].concat());
        let request = Request::get(PATH)
            .header("host", self.authority())
            .header("connection", "upgrade")
            .header("upgrade", "websocket");
        let request = request.header("sec-websocket-version", "13").header("sec-websocket-key", key);
        upgrade(socket, request, StatusCode::SWITCHING_PROTOCOLS).await?.map_err(|status| {
            let fix = match status.as_u16() {
                500.. => "check that the proxy reaches a running master".to_owned(),
                _ => format!("it must pass WebSockets for {PATH} to a master that has a cluster key"),
            };
            io::Error::other(format!("it answered {status}; {fix}"))
        })
    }

    async fn connect(&self) -> io::Result<Box<dyn Socket>> {
        let settings = ProxySettings::from_env();
        let scheme = if self.uses_tls { "https" } else { "http" };
        let proxy = if self.uses_proxy { settings.for_host(scheme, &self.host).map_err(io::Error::other)? } else { None };
        let Some(proxy) = proxy else {
            return connect_tcp(&self.host, self.port).await;
        };
        let failed = |why: &dyn fmt::Display| {
            io::Error::other(format!("the proxy {}: {why}; check {} and no_proxy", proxy.uri(), proxy.variable))
        };
        if proxy.uri().scheme_str() != Some("http") {
            return Err(failed(&"only http:// proxies are supported"));
        }
        let socket = connect_tcp(proxy.host(), proxy.port()).await.map_err(|error| failed(&error))?;
        let target = format!("{}:{}", self.host, self.port);
        let mut request = Request::connect(&target).header("host", &target);
        if let Some(credentials) = proxy.authorization() {
            request = request.header("proxy-authorization", credentials);
        }
        upgrade(socket, request, StatusCode::OK).await?.map_err(|status| failed(&status))
    }
}

fn unbracketed(host: &str) -> &str {
    host.trim_matches(['[', ']'])
}

/// Tries all addresses of the host at once, because one may be down.
async fn connect_tcp(host: &str, port: u16) -> io::Result<Box<dyn Socket>> {
    let host = unbracketed(host).to_owned();
    let addresses = match host.parse() {
        Ok(ip) => vec![SocketAddr::new(ip, port)],
        Err(_) => blocking::run(move || names::addresses_of(&host, port)).await?,
    };
    if addresses.is_empty() {
        return Err(io::Error::other("the host has no address"));
    }
    let (socket, _) = select_ok(addresses.into_iter().map(|address| Box::pin(TcpStream::connect(address)))).await?;
    socket.set_nodelay(true)?;
    Ok(Box::new(socket))
}

/// Sends a request after which the connection carries another protocol. Returns the status if it is not the expected one.
async fn upgrade(
    socket: Box<dyn Socket>,
    request: Builder,
    expected: StatusCode,
) -> io::Result<Result<Box<dyn Socket>, StatusCode>> {
    let request = request.body(Empty::<Bytes>::new()).map_err(io::Error::other)?;
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(socket)).await.map_err(io::Error::other)?;
    tokio::spawn(connection.with_upgrades());
    let response = sender.send_request(request).await.map_err(io::Error::other)?;
    if response.status() != expected {
        return Ok(Err(response.status()));
    }
    Ok(Ok(Box::new(TokioIo::new(hyper::upgrade::on(response).await.map_err(io::Error::other)?))))
}
