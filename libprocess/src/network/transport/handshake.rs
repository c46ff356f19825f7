//! Opens a link between two nodes, after the carrier has authenticated both.
//!
//! ```text
//!   dial ────── Hello ──────▶ accept
//!        ◀───── Hello ──────          both sides adopt the link
//!        ◀───── Goodbye ────          or the accepting side rejects it, and says why
//! ```
//!
//! A hello names the node, its incarnation, its protocol versions, and the association that it wants to resume. A liveness check
//! exchanges the same hellos, and then closes the link.

use std::{future::poll_fn, net::SocketAddr, sync::Arc, time::Duration};

use libprocess_wire::Reply;

use super::{
    carrier::{Broken, DialError, Lane, Link},
    frame::{self, Control, Decoder, Frame, Goodbye, Hello, Purpose},
    network::Network,
    peer::{Association, Peer},
    session::READ,
};
use crate::{
    node::NodeCore,
    runtime::engine::{Job, Worker},
};

/// For each step of the handshake.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The reason for closing a second connection to a peer.
pub(super) const DUPLICATE: &str = "duplicate connection";

/// The reason for refusing an executor that took over a dead node's port.
const PORT_TAKEN_OVER: &str = "an executor replied on behalf of another node";

const NO_COMMON_VERSION: &str = "no common protocol version";

/// A dialled link whose peer has replied.
pub(super) struct Dialled {
    pub(super) link: Arc<dyn Link>,
    pub(super) reply: PeerReply,
    /// It may already hold frames that follow the reply.
    decoder: Decoder,
    /// As it was in this node's hello. It may have ended since.
    association: Association,
}

/// The first frame of the accepting side.
pub(super) enum PeerReply {
    Accepted(Hello),
    Rejected { reason: Goodbye, node: SocketAddr },
}

/// Establishes a link to the peer, or fails within `timeout`.
pub(crate) async fn dial(
    peer: &Arc<Peer>,
    core: &Arc<NodeCore>,
    network: &Arc<Network>,
    timeout: Duration,
) -> Result<(), DialError> {
    let _permit = match secondary_worker(peer, network) {
        Some(_) => Some(network.secondary_dials.try_acquire().map_err(|_| DialError::Busy)?),
        None => None,
    };
    peer.set_dialling(Some(core.clock.now()));
    let result = core.within(timeout, exchange_hellos(peer, core, network, Purpose::Carry)).await;
    peer.set_dialling(None);

    let Dialled { link, reply, decoder, association } = match result.unwrap_or_else(|| Err(timed_out())) {
        Ok(dialled) => dialled,
        // The peer has dialled this node meanwhile, so the error no longer matters.
        Err(_) if peer.is_linked() => return Ok(()),
        Err(error @ (DialError::Refused | DialError::Denied(_))) => {
            let was_elsewhere = peer.fall_back_to_own_address();
            return Err(if was_elsewhere { moved() } else { error });
        }
        Err(error) => return Err(error),
    };
    match reply {
        PeerReply::Accepted(Hello { node, .. }) | PeerReply::Rejected { node, .. } if node != peer.address => {
            on_unexpected_node(peer, core, network, &link, node)
        }
        PeerReply::Accepted(hello) => {
            peer.adopt(link, decoder, &hello, association.local_id, true);
            Ok(())
        }
        PeerReply::Rejected { reason, .. } => {
            link.close("goodbye");
            if peer.is_linked() { Ok(()) } else { Err(explain_rejection(reason)) }
        }
    }
}

/// Connects to the peer, sends this node's hello, and reads the reply.
pub(super) async fn exchange_hellos(
    peer: &Arc<Peer>,
    core: &Arc<NodeCore>,
    network: &Network,
    purpose: Purpose,
) -> Result<Dialled, DialError> {
    let link = core.within(TIMEOUT, network.carrier.dial(peer.dial_address())).await.ok_or_else(timed_out)??;
    let deny = |reason: &str| {
        link.close(reason);
        DialError::Denied(reason.to_owned())
    };
    if !peer.accepts_identity(link.identity()) {
        return Err(deny(PORT_TAKEN_OVER));
    }
    if let Err(refusal) = core.admit_peer(link.identity(), peer.address) {
        return Err(deny(&refusal.to_string()));
    }
    if purpose == Purpose::Carry && peer.is_linked() {
        link.close(DUPLICATE);
        return Err(DialError::Unreachable(DUPLICATE.to_owned()));
    }

    let link_id = core.engine.random().max(1);
    let association = peer.association();
    let hello = Control::Hello(own_hello(core, network, peer.address, link_id, association, purpose));
    let mut decoder = Decoder::default();
    let exchange = async {
        write_control(&link, &hello).await?;
        read_control(&link, &mut decoder).await
    };
    let reply = match core.within(TIMEOUT, exchange).await.ok_or_else(timed_out)? {
        Ok(Control::Hello(hello)) => {
            if !has_common_version(network, &hello) {
                return Err(deny(NO_COMMON_VERSION));
            }
            if !link.identity().admits(hello.node) {
                return Err(deny("peer address does not match its certificate"));
            }
            if purpose == Purpose::Carry && hello.link != link_id {
                return Err(deny("mismatched hello reply"));
            }
            PeerReply::Accepted(hello)
        }
        Ok(Control::Goodbye { why, node }) => PeerReply::Rejected { reason: why, node },
        Ok(_) => return Err(deny("peer sent no hello")),
        Err(broken) if broken.denied => return Err(DialError::Denied(broken.why)),
        Err(broken) => return Err(DialError::Unreachable(broken.why)),
    };
    Ok(Dialled { link, reply, decoder, association })
}

/// The node at the dialled address advertises another one. If the peer was never connected, the dialled address is an alias of
/// that node, and the peer is renamed.
fn on_unexpected_node(
    peer: &Arc<Peer>,
    core: &Arc<NodeCore>,
    network: &Arc<Network>,
    link: &Arc<dyn Link>,
    advertised: SocketAddr,
) -> Result<(), DialError> {
    const REASON: &str = "unexpected peer identity";
    link.close(REASON);
    if peer.is_linked() {
        return Ok(());
    }
    let was_elsewhere = peer.fall_back_to_own_address();
    if was_elsewhere {
        return Err(moved());
    }
    if peer.was_linked() || advertised == core.address() || !link.identity().admits(advertised) {
        return Err(DialError::Denied(REASON.to_owned()));
    }
    let Some(target) = network.peer(core, advertised) else {
        return Err(DialError::Unreachable("there are too many peers".to_owned()));
    };
    // Rename first, so that a concurrent lookup of the old address is forwarded to the new peer.
    peer.rename(core, target);
    network.found(peer.address, advertised);
    Ok(())
}

fn explain_rejection(reason: Goodbye) -> DialError {
    match reason {
        Goodbye::OtherLink => DialError::Unreachable(DUPLICATE.to_owned()),
        Goodbye::Renamed => DialError::Denied("peer rejects its own address".to_owned()),
        Goodbye::Renewed => DialError::Renewed,
        Goodbye::Full => DialError::Unreachable("peer has reached its connection limit".to_owned()),
        Goodbye::Version => DialError::Denied(NO_COMMON_VERSION.to_owned()),
        Goodbye::Identity => DialError::Denied("peer rejected this node's identity".to_owned()),
        Goodbye::Ending => DialError::Refused,
    }
}

fn timed_out() -> DialError {
    DialError::Unreachable("timed out".to_owned())
}

/// The error for a peer that is no longer at its alternative address.
fn moved() -> DialError {
    DialError::Unreachable("peer has moved to another address".to_owned())
}

/// What the hello of an incoming link asks for.
enum Admitted {
    Link(Arc<Peer>),
    LivenessCheck,
}

/// Runs the handshake of an incoming link.
pub(crate) async fn accept(network: Arc<Network>, link: Arc<dyn Link>) {
    let Some(core) = network.core() else { return };
    let mut decoder = Decoder::default();
    let hello = match core.within(TIMEOUT, read_control(&link, &mut decoder)).await {
        Some(Ok(Control::Hello(hello))) => hello,
        Some(Err(broken)) => return tracing::debug!(why = %broken, "connection broken during handshake"),
        Some(Ok(_)) | None => return link.close("handshake timed out"),
    };
    match admit(&network, &core, &link, &hello) {
        Ok(Admitted::Link(peer)) => {
            let worker = secondary_worker(&peer, &network);
            let adoption = reply_and_adopt(network, core, peer, link, decoder, hello);
            match worker {
                Some(worker) => run_on(&worker, adoption).await,
                None => adoption.await,
            }
        }
        Ok(Admitted::LivenessCheck) => {
            let association = Association { last_link: hello.last, local_id: 0, remote_id: 0 };
            let reply = own_hello(&core, &network, hello.node, hello.link, association, Purpose::Check);
            write_last_frame(&core, &link, &Control::Hello(reply)).await;
        }
        Err(reason) => reject(&core, &link, reason).await,
    }
}

fn admit(network: &Arc<Network>, core: &Arc<NodeCore>, link: &Arc<dyn Link>, hello: &Hello) -> Result<Admitted, Goodbye> {
    if network.has_parted_from(hello.node) {
        return Err(Goodbye::Ending);
    }
    if !has_common_version(network, hello) {
        return Err(Goodbye::Version);
    }
    if hello.purpose == Purpose::Check {
        return Ok(Admitted::LivenessCheck);
    }
    let refuse = |reason: &str| {
        core.refusals.note(hello.node, reason);
        Goodbye::Identity
    };
    if !link.identity().admits(hello.node) || hello.node == core.address() {
        return Err(refuse("peer claims an unauthenticated address"));
    }
    if let Err(refusal) = core.admit_peer(link.identity(), hello.node) {
        return Err(refuse(&refusal.to_string()));
    }
    if hello.to != core.address() {
        return Err(Goodbye::Renamed);
    }
    let peer = network.peer_of(core, hello.node, &**link).ok_or(Goodbye::Full)?;
    if !peer.accepts_identity(link.identity()) {
        return Err(refuse(PORT_TAKEN_OVER));
    }
    Ok(Admitted::Link(peer))
}

/// It must run on the peer's worker.
async fn reply_and_adopt(
    network: Arc<Network>,
    core: Arc<NodeCore>,
    peer: Arc<Peer>,
    link: Arc<dyn Link>,
    decoder: Decoder,
    hello: Hello,
) {
    if let Err(reason) = peer.accept_hello(&core, &network, &hello) {
        return reject(&core, &link, reason).await;
    }
    let association = peer.association();
    let reply = own_hello(&core, &network, hello.node, hello.link, association, Purpose::Carry);
    if let Some(Ok(())) = core.within(TIMEOUT, write_control(&link, &Control::Hello(reply))).await {
        peer.adopt(link, decoder, &hello, association.local_id, false);
    }
}

async fn reject(core: &Arc<NodeCore>, link: &Arc<dyn Link>, reason: Goodbye) {
    write_last_frame(core, link, &Control::Goodbye { why: reason, node: core.address() }).await;
    link.close("goodbye");
}

/// The peer's worker, unless that is the one that accepts links.
fn secondary_worker(peer: &Peer, network: &Network) -> Option<Arc<Worker>> {
    peer.worker().filter(|worker| !Arc::ptr_eq(worker, network.carrier.worker()))
}

/// It waits for the work, so that the handshake counts as pending until it has ended.
async fn run_on(worker: &Arc<Worker>, work: impl Future<Output = ()> + Send + 'static) {
    let (done, finished) = Reply::pair();
    Job::start(worker, async move {
        work.await;
        done.send(());
    });
    let _ = finished.await;
}

fn own_hello(
    core: &NodeCore,
    network: &Network,
    to: SocketAddr,
    link_id: u64,
    association: Association,
    purpose: Purpose,
) -> Hello {
    Hello {
        versions: network.settings.versions,
        node: core.address(),
        life: core.incarnation,
        to,
        link: link_id,
        last: association.last_link,
        association: association.local_id,
        known: association.remote_id,
        purpose,
    }
}

fn has_common_version(network: &Network, hello: &Hello) -> bool {
    let (our_oldest, our_newest) = network.settings.versions;
    let (their_oldest, their_newest) = hello.versions;
    their_oldest <= our_newest && our_oldest <= their_newest
}

/// Waits until the peer has received the frame. Errors do not matter, since the link is not used again.
async fn write_last_frame(core: &Arc<NodeCore>, link: &Arc<dyn Link>, control: &Control) {
    let _ = core.within(TIMEOUT, write_control(link, control)).await;
    let _ = core.within(TIMEOUT, link.clone().finish()).await;
}

pub(super) async fn write_control(link: &Arc<dyn Link>, control: &Control) -> Result<(), Broken> {
    let mut bytes = Vec::new();
    if !frame::put_control(&mut bytes, control) {
        return Err(Broken::new("a hello is too long"));
    }
    let mut written = 0;
    while written < bytes.len() {
        written += poll_fn(|cx| link.poll_write(Lane::Control, cx, &bytes[written..])).await?;
    }
    Ok(())
}

pub(super) async fn read_control(link: &Arc<dyn Link>, decoder: &mut Decoder) -> Result<Control, Broken> {
    loop {
        match decoder.next() {
            Ok(Some(Frame::Control(control))) => return Ok(control),
            Ok(Some(_)) => return Err(Broken::new("the first frame is not a hello")),
            Ok(None) => {}
            Err(error) => return Err(Broken::new(error.to_string())),
        }
        poll_fn(|cx| link.poll_read(Lane::Control, cx, decoder.space(), READ)).await?;
    }
}
