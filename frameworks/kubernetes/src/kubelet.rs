//! The kubelet port, on which the API server reads logs and metrics, and enters pods, for the users that it has authorised.
//!
//! The API server identifies itself only by a client certificate, which the node's HTTP server does not ask for. So this is a
//! port of its own, with one request for each connection.

mod exec;
mod forward;
mod logs;
mod metrics;
mod session;
mod spdy;
mod target;
mod times;

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use futures_util::{
    FutureExt, StreamExt,
    future::{BoxFuture, select},
    stream,
};
use libprocess::{Exit, Node, http::Request};
use mesos_framework::{Handle, prelude::*};
use rustls::{
    RootCertStore, ServerConfig,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    server::WebPkiClientVerifier,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, WriteHalf},
    net::{TcpListener, TcpStream},
    sync::Semaphore,
};
use tokio_rustls::{TlsAcceptor, server::TlsStream};

use self::{
    exec::Exec,
    logs::Log,
    target::{Name, Target},
};
use crate::{Config, Kubernetes, client::Client};

const MAX_CONNECTIONS: usize = 512;
const MAX_STREAMS: usize = 256;
const MAX_HEAD_BYTES: usize = 16 << 10;
/// For the handshake and the request.
const REQUEST_TIMEOUT: Duration = secs(10);

type Connection = TlsStream<TcpStream>;

enum Reply<'a> {
    Log(Log<'a>),
    Json(serde_json::Value),
    Exec(Exec),
    Forward(Target),
}

/// Both arguments are PEM.
pub(crate) fn tls(authority: &[u8], identity: &[u8]) -> Result<ServerConfig, String> {
    let provider = Arc::new(libprocess::keys::crypto_provider());
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(authority).flatten());
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone()).build();
    let verifier = verifier.map_err(|_| "--api_ca_file has no PEM certificate")?;
    let chain = CertificateDer::pem_slice_iter(identity).flatten().collect();
    let key =
        PrivateKeyDer::from_pem_slice(identity).map_err(|_| "--api_cert_file has no unencrypted PEM key; append it")?;
    ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .and_then(|builder| builder.with_client_cert_verifier(verifier).with_single_cert(chain, key))
        .map_err(|error| format!("--api_cert_file needs a certificate for its key: {error}"))
}

#[derive(Clone)]
pub(crate) struct Kubelet {
    listener: Arc<std::net::TcpListener>,
    acceptor: TlsAcceptor,
    client_name: String,
    streams: Arc<Semaphore>,
    client: Client,
    /// PEM.
    authority: Vec<u8>,
    node: Node,
    bridge: Handle<Kubernetes>,
}

impl Kubelet {
    pub(crate) fn bind(
        config: &Config,
        tls: Arc<ServerConfig>,
        node: Node,
        bridge: Handle<Kubernetes>,
    ) -> Result<Kubelet, Exit> {
        let address = SocketAddr::new(node.address().ip(), config.kubelet_port);
        let listener = std::net::TcpListener::bind(address)
            .map_err(|error| Exit::failed(format!("cannot listen on {address}: {error}; set another --kubelet_port")))?;
        listener.set_nonblocking(true)?;
        Ok(Kubelet {
            listener: Arc::new(listener),
            acceptor: tls.into(),
            client_name: config.kubelet_client.clone(),
            streams: Arc::new(Semaphore::new(MAX_STREAMS)),
            client: Client(config.service.clone()),
            authority: config.api_authority.clone(),
            node,
            bridge,
        })
    }

    pub(crate) fn port(&self) -> io::Result<u16> {
        Ok(self.listener.local_addr()?.port())
    }

    pub(crate) async fn run(self) -> Result<(), Exit> {
        let listener = TcpListener::from_std(self.listener.try_clone()?)?;
        let connections = stream::poll_fn(move |context| listener.poll_accept(context).map(Some));
        connections.for_each_concurrent(MAX_CONNECTIONS, |accepted| self.on_accepted(accepted)).await;
        Ok(())
    }

    async fn on_accepted(&self, accepted: io::Result<(TcpStream, SocketAddr)>) {
        // The pause keeps a lack of file descriptors from using a whole CPU.
        let Ok((socket, peer)) = accepted else { return self.node.sleep(secs(1)).await };
        if let Err(error) = self.serve(socket).await {
            tracing::debug!(%peer, "a connection to the kubelet port has failed: {error}");
        }
    }

    async fn serve(&self, socket: TcpStream) -> io::Result<()> {
        let received = until(self.node.sleep(REQUEST_TIMEOUT), self.receive(socket)).await;
        let (connection, request) = received.ok_or(io::ErrorKind::TimedOut)??;
        let permit = self.streams.try_acquire();
        let reply = if common_name(&connection).as_ref() != Some(&self.client_name) {
            Err(ApiError::new(403, "only the certificate that the bridge's --kubelet_client names may use this port"))
        } else if permit.is_err() && request.path != metrics::ROOT {
            Err(ApiError::new(429, format!("{MAX_STREAMS} logs and sessions are open; retry shortly")))
        } else {
            self.route(&request).await
        };
        let (mut reader, mut writer) = tokio::io::split(connection);
        match reply {
            // The client sends nothing more, so a read ends when it has gone.
            Ok(Reply::Log(log)) => until(reader.read_u8(), send_log(writer, log)).await.unwrap_or(Ok(())),
            Ok(Reply::Json(value)) => respond(&mut writer, 200, "application/json", &value.to_string()).await,
            Ok(Reply::Exec(command)) => {
                let writer = spdy::Writer::upgrade(writer, exec::PROTOCOL).await?;
                writer.keep_alive(&self.node, command.serve(spdy::Reader::new(reader), &writer)).await
            }
            Ok(Reply::Forward(target)) => {
                let writer = spdy::Writer::upgrade(writer, forward::PROTOCOL).await?;
                writer.keep_alive(&self.node, forward::serve(&target, spdy::Reader::new(reader), &writer)).await
            }
            Err(error) => respond(&mut writer, Response::from(error.clone()).status, "text/plain", &error.to_string()).await,
        }
    }

    async fn route(&self, request: &Request) -> Result<Reply<'_>, ApiError> {
        match Vec::from_iter(request.path.split('/').skip(1))[..] {
            ["containerLogs", namespace, pod, container] => {
                Log::open(request, Name::new(namespace, pod, Some(container)), &self.node, &self.bridge)
                    .await
                    .map(Reply::Log)
            }
            ["exec" | "attach", namespace, pod, container] => {
                spdy::require(request, exec::PROTOCOL)?;
                Exec::new(request, self.locate(Name::new(namespace, pod, Some(container))).await?).map(Reply::Exec)
            }
            ["portForward", namespace, pod] => {
                spdy::require(request, forward::PROTOCOL)?;
                self.locate(Name::new(namespace, pod, None)).await.map(Reply::Forward)
            }
            ["apis", "metrics.k8s.io", "v1beta1", ref rest @ ..] => self.metrics(rest, request).await.map(Reply::Json),
            _ => {
                Err(ApiError::not_found("Mesos serves only the routes for kubectl logs, exec, attach, port-forward and top"))
            }
        }
    }

    async fn receive(&self, socket: TcpStream) -> io::Result<(Connection, Request)> {
        socket.set_nodelay(true)?;
        let mut connection = self.acceptor.accept(socket).await?;
        let mut head = Vec::with_capacity(MAX_HEAD_BYTES);
        while head.len() < MAX_HEAD_BYTES && connection.read_buf(&mut head).await? > 0 {
            let mut headers = [httparse::EMPTY_HEADER; 64];
            let mut parsed = httparse::Request::new(&mut headers);
            if parsed.parse(&head).map_err(io::Error::other)?.is_complete() {
                let method = parsed.method.unwrap_or_default().to_owned();
                let mut request = Request { method, ..Request::get(parsed.path.unwrap_or_default()) };
                for header in parsed.headers {
                    let values = request.headers.entry(header.name.to_lowercase()).or_default();
                    if !values.is_empty() {
                        values.push(',');
                    }
                    values.push_str(&String::from_utf8_lossy(header.value));
                }
                return Ok((connection, request));
            }
        }
        Err(io::Error::other("the request is incomplete or too long"))
    }
}

fn common_name(connection: &Connection) -> Option<String> {
    let leaf = connection.get_ref().1.peer_certificates()?.first()?;
    let (_, certificate) = x509_parser::parse_x509_certificate(leaf).ok()?;
    Some(certificate.subject().iter_common_name().next()?.as_str().ok()?.to_owned())
}

/// The output of `work`, or `None` if `stop` completes first.
fn until<'a, T: Send + 'a>(
    stop: impl Future + Send + 'a,
    work: impl Future<Output = T> + Send + 'a,
) -> BoxFuture<'a, Option<T>> {
    first(work.map(Some), stop.map(|_| None))
}

/// Without the box, the compiler cannot show that its callers are `Send`.
fn first<'a, T: 'a>(
    one: impl Future<Output = T> + Send + 'a,
    other: impl Future<Output = T> + Send + 'a,
) -> BoxFuture<'a, T> {
    select(one.boxed(), other.boxed()).map(|either| either.factor_first().0).boxed()
}

async fn respond(writer: &mut WriteHalf<Connection>, status: u16, content_type: &str, body: &str) -> io::Result<()> {
    let headers = format!("Content-Type: {content_type}\r\nContent-Length: {}\r\nConnection: close", body.len());
    writer.write_all(format!("HTTP/1.1 {status} \r\n{headers}\r\n\r\n{body}").as_bytes()).await?;
    writer.shutdown().await
}

/// The body is chunked, so that the client notices when a log is cut short.
async fn send_log(mut writer: WriteHalf<Connection>, mut log: Log<'_>) -> io::Result<()> {
    let head = "HTTP/1.1 200 \r\nContent-Type: text/plain\r\nTransfer-Encoding: chunked\r\nConnection: close\r\n\r\n";
    writer.write_all(head.as_bytes()).await?;
    writer.flush().await?;
    while let Some(data) = log.read().await.map_err(io::Error::other)? {
        write_chunk(&mut writer, &data).await?;
    }
    write_chunk(&mut writer, &[]).await?;
    writer.shutdown().await
}

async fn write_chunk(writer: &mut WriteHalf<Connection>, data: &[u8]) -> io::Result<()> {
    let chunk = [format!("{:x}\r\n", data.len()).as_bytes(), data, b"\r\n"].concat();
    writer.write_all(&chunk).await?;
    writer.flush().await
}
