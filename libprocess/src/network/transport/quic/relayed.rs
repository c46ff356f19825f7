//! A client's second QUIC endpoint, whose datagrams go through a [relay](crate::management::http::relay), and the choice between the two.

use std::{
    io::{self, IoSliceMut},
    net::{Ipv6Addr, SocketAddr},
    pin::{Pin, pin},
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};

use futures_util::future::{Either, select};
use quinn::{
    AsyncUdpSocket, ClientConfig, Endpoint, UdpPoller,
    udp::{RecvMeta, Transmit},
};
use tokio::time::sleep;

use super::{Boxed, DialError, IdentityReader, Link, SERVER_NAME, connect, either, endpoint_config};
use crate::{
    Address, Node,
    network::{
        FETCHER,
        relay::{Claim, RelayUrl, as_ipv6, tunnel::Tunnel},
    },
    node::NodeCore,
    time::millis,
};

/// How long a direct connection is tried alone, if it is likely to work.
const HEAD_START: Duration = millis(400);
/// The same otherwise. It also takes the shorter path.
const SHORT_HEAD_START: Duration = millis(10);
const CLAIM_INTERVAL: Duration = millis(500);

/// How a client reaches its cluster.
#[derive(Clone, Debug)]
pub enum ClientPath {
    /// By UDP to the masters. These relays serve for the nodes that it cannot reach. Behind NAT, it gets a virtual address.
    Direct(Vec<RelayUrl>),
    /// Through these URLs, and by UDP where that works. It always has a virtual address.
    Public(Vec<RelayUrl>),
}

pub(crate) struct Relayed {
    pub(crate) tunnel: Arc<Tunnel>,
    pub(super) endpoint: Endpoint,
    /// The client may be in a network in which the cluster's addresses belong to other hosts.
    is_public: bool,
    udp_works: AtomicBool,
}

impl Relayed {
    /// Runs on the current thread's runtime. `None` if there is no relay.
    pub(super) fn open(path: ClientPath) -> io::Result<Option<Arc<Relayed>>> {
        let is_public = matches!(path, ClientPath::Public(_));
        let (ClientPath::Direct(urls) | ClientPath::Public(urls)) = path;
        if urls.is_empty() {
            return Ok(None);
        }
        let tunnel = Arc::new(Tunnel::new(urls));
        let endpoint =
            Endpoint::new_with_abstract_socket(endpoint_config()?, None, tunnel.clone(), Arc::new(quinn::TokioRuntime))?;
        Ok(Some(Arc::new(Relayed { tunnel, endpoint, is_public, udp_works: AtomicBool::new(!is_public) })))
    }

    pub(super) fn note_direct_connection(&self) {
        self.udp_works.store(true, Ordering::Relaxed);
    }

    /// Races a direct connection against a relayed one.
    pub(super) async fn dial(
        self: Arc<Self>,
        direct: Boxed<Result<Arc<dyn Link>, DialError>>,
        node: SocketAddr,
        config: ClientConfig,
        reader: IdentityReader,
    ) -> Result<Arc<dyn Link>, DialError> {
        let relayed = async {
            sleep(if self.udp_works.load(Ordering::Relaxed) { HEAD_START } else { SHORT_HEAD_START }).await;
            self.tunnel.open().await.map_err(|error| DialError::Unreachable(error.to_string()))?;
            let connecting = self.endpoint.connect_with(config, node, SERVER_NAME);
            let connecting = connecting.map_err(|error| DialError::Unreachable(error.to_string()))?;
            let unknown = async {
                self.tunnel.unknown(node).await;
                Err(DialError::Refused)
            };
            either(connect(connecting, reader, true), unknown).await
        };
        let link = match select(direct, pin!(relayed)).await {
            Either::Left((Ok(link), _)) | Either::Right((Ok(link), _)) => link,
            Either::Left((Err(error @ (DialError::Denied(_) | DialError::Refused)), _)) if !self.is_public => {
                return Err(error);
            }
            Either::Left((Err(_), relayed)) => relayed.await?,
            Either::Right((Err(error), direct)) if self.udp_works.load(Ordering::Relaxed) => {
                direct.await.map_err(|own| if self.is_public { error } else { own })?
            }
            Either::Right((Err(error @ DialError::Unreachable(_)), direct)) => direct.await.map_err(|_| error)?,
            Either::Right((Err(error), _)) => return Err(error),
        };
        if !link.is_relayed() {
            self.note_direct_connection();
        }
        Ok(link)
    }

    /// Authenticates each new session, for as long as the node runs.
    pub(super) async fn claim_sessions(self: Arc<Self>, core: Weak<NodeCore>) {
        while let Some(welcome) = self.tunnel.unclaimed().await {
            let Some(core) = core.upgrade() else { return };
            // It is repeated.
            let _ = Node::from_core(core).pid(&Address::new(FETCHER, welcome.master)).tell(Claim(welcome.session));
            sleep(CLAIM_INTERVAL).await;
        }
    }
}

impl Node {
    /// The master that relays for this client, and the leader that it has named.
    #[doc(hidden)]
    pub async fn relay_masters(&self) -> io::Result<Vec<SocketAddr>> {
        let relayed = self.core.identity.get().and_then(|identity| identity.quic.get()?.relayed.clone());
        let relayed =
            relayed.ok_or_else(|| io::Error::other("this program cannot use a URL; name the masters as HOST:PORT"))?;
        let welcome = relayed.tunnel.open().await?;
        Ok(welcome.leader.into_iter().chain([welcome.master]).collect())
    }

    /// Whether the connection to this peer goes through a relay.
    #[doc(hidden)]
    pub fn is_relayed(&self, peer: SocketAddr) -> bool {
        let peers = crate::network::transport::connections::peers(&self.core);
        peers.iter().filter(|known| known.address == peer).filter_map(|known| known.link()).any(|link| link.is_relayed())
    }
}

#[derive(Debug)]
struct AlwaysWritable;

impl UdpPoller for AlwaysWritable {
    fn poll_writable(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// To quinn it is a dual-stack socket.
impl AsyncUdpSocket for Tunnel {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(AlwaysWritable)
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        self.send(transmit.destination, transmit.contents);
        Ok(())
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let (from, datagram) = std::task::ready!(self.poll_receive(cx)).ok_or(io::ErrorKind::BrokenPipe)?;
        let len = datagram.len().min(buffers[0].len());
        buffers[0][..len].copy_from_slice(&datagram[..len]);
        meta[0] = RecvMeta { addr: (as_ipv6(from.ip()), from.port()).into(), len, stride: len, ..RecvMeta::default() };
        Poll::Ready(Ok(1))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok((Ipv6Addr::UNSPECIFIED, 0).into())
    }
}
