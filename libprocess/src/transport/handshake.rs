//! Dials and accepts links, and exchanges their hellos.

use std::{future::poll_fn, sync::Arc, task::Poll, time::Duration};

use libprocess_wire::Reply;

use super::{
    carrier::{Broken, DialError, Lane, Link},
    frame::{self, Control, Decoder, Frame, Goodbye, Hello, Purpose},
    network::Network,
    peer::Peer,
    session::READ,
};
use crate::{
    engine::{Job, Worker},
    node::NodeCore,
};

/// Timeout for the exchange of hellos.
const HELLO: Duration = Duration::from_secs(5);

/// The reason for closing a second connection to a peer.
pub(super) const DUPLICATE: &str = "duplicate connection";

/// The reason for refusing an executor that took over a dead node's port.
const IN_ITS_PLACE: &str = "an executor replied on behalf of another node";

pub(super) async fn say(link: &Arc<dyn Link>, control: &Control) -> Result<(), Broken> {
    let mut bytes = Vec::new();
    if !frame::put_control(&mut bytes, control) {
        return Err(Broken::new("a hello is too long"));
    }
    let mut sent = 0;
    poll_fn(|cx| {
        while sent < bytes.len() {
            match link.poll_write(Lane::Control, cx, &bytes[sent..]) {
                Poll::Ready(Ok(n)) => sent += n,
                Poll::Ready(Err(broken)) => return Poll::Ready(Err(broken)),
                Poll::Pending => return Poll::Pending,
            }
        }
        Poll::Ready(Ok(()))
    })
    .await
}

pub(super) async fn hear(link: &Arc<dyn Link>, decoder: &mut Decoder) -> Result<Control, Broken> {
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

/// Builds this node's hello, with the last link id and both halves of the association id.
fn hello(
    core: &NodeCore,
    versions: (u16, u16),
    to: std::net::SocketAddr,
    link: u64,
    (last, association, known): (u64, u64, u64),
    purpose: Purpose,
) -> Hello {
    let (node, incarnation) = (core.address(), core.incarnation);
    Hello { versions, node, life: incarnation, to, link, last, association, known, purpose }
}

fn speaks(ours: (u16, u16), theirs: (u16, u16)) -> bool {
    theirs.0 <= ours.1 && ours.0 <= theirs.1
}

pub(super) enum Greeted {
    /// The peer's hello, and the half of the association id that this side sent.
    Hello(Hello, u64),
    Goodbye(Goodbye, std::net::SocketAddr),
}

/// Dials and exchanges hellos.
pub(super) async fn greet(
    peer: &Arc<Peer>,
    core: &Arc<NodeCore>,
    network: &Network,
    purpose: Purpose,
) -> Result<(Arc<dyn Link>, Decoder, Greeted), DialError> {
    let slow = || DialError::Unreachable("timed out".to_owned());
    let dialled = core.within(HELLO, network.carrier.dial(peer.reach())).await;
    let link = dialled.unwrap_or_else(|| Err(slow()))?;
    if !peer.may_be(link.proof()) {
        link.close(IN_ITS_PLACE);
        return Err(DialError::Denied(IN_ITS_PLACE.to_owned()));
    }
    if let Err(why) = core.admit_peer(link.proof(), peer.address) {
        link.close(&why);
        return Err(DialError::Denied(why));
    }
    if purpose == Purpose::Carry && peer.is_linked() {
        link.close(DUPLICATE);
        return Err(DialError::Unreachable(DUPLICATE.to_owned()));
    }
    let mut decoder = Decoder::default();
    let number = core.engine.random().max(1);
    let association = peer.association();
    let hello = Control::Hello(hello(core, network.settings.versions, peer.address, number, association, purpose));
    let talk = async {
        say(&link, &hello).await?;
        hear(&link, &mut decoder).await
    };
    let heard = core.within(HELLO, talk).await.ok_or_else(slow)?;
    let denied = |why: &str| {
        link.close(why);
        DialError::Denied(why.to_owned())
    };
    match heard {
        Ok(Control::Hello(theirs)) if !speaks(network.settings.versions, theirs.versions) => {
            Err(denied("no common protocol version"))
        }
        Ok(Control::Hello(theirs)) if !link.proof().admits(theirs.node) => {
            Err(denied("peer address does not match its certificate"))
        }
        Ok(Control::Hello(theirs)) if theirs.link != number && purpose == Purpose::Carry => {
            Err(denied("mismatched hello reply"))
        }
        Ok(Control::Hello(theirs)) => Ok((link, decoder, Greeted::Hello(theirs, association.1))),
        Ok(Control::Goodbye { why, node }) => Ok((link, decoder, Greeted::Goodbye(why, node))),
        Ok(_) => Err(denied("peer sent no hello")),
        Err(broken) if broken.denied => Err(DialError::Denied(broken.why)),
        Err(broken) => Err(DialError::Unreachable(broken.why)),
    }
}

/// The peer's worker, unless that is the one that accepts links.
fn secondary_worker(peer: &Peer, network: &Network) -> Option<Arc<Worker>> {
    peer.worker().filter(|worker| !Arc::ptr_eq(worker, network.carrier.worker()))
}

/// Establishes a link to the peer, or fails within `most`.
pub(crate) async fn dial(
    peer: &Arc<Peer>,
    core: &Arc<NodeCore>,
    network: &Arc<Network>,
    most: Duration,
) -> Result<(), DialError> {
    let permit = secondary_worker(peer, network).map(|_| network.secondary_dials.try_acquire());
    let _permit = permit.transpose().map_err(|_| DialError::Busy)?;
    peer.dialling(Some(core.clock.now()));
    let greeted = core.within(most, greet(peer, core, network, Purpose::Carry)).await;
    let greeted = greeted.unwrap_or_else(|| Err(DialError::Unreachable("timed out".to_owned())));
    peer.dialling(None);
    let (link, decoder, greeted) = match greeted {
        // A link was established while dialling, so this error is stale.
        Err(_) if peer.is_linked() => return Ok(()),
        Err(DialError::Refused | DialError::Denied(_)) if peer.lose_reach() => return Err(moved()),
        greeted => greeted?,
    };
    match greeted {
        Greeted::Hello(theirs, said) if theirs.node == peer.address => {
            peer.adopt(link, decoder, &theirs, said, true);
            Ok(())
        }
        Greeted::Hello(Hello { node, .. }, _) => another(peer, core, network, &link, node),
        Greeted::Goodbye(_, node) if node != peer.address => another(peer, core, network, &link, node),
        Greeted::Goodbye(why, _) => {
            link.close("goodbye");
            if peer.is_linked() {
                return Ok(());
            }
            Err(match why {
                Goodbye::OtherLink => DialError::Unreachable(DUPLICATE.to_owned()),
                Goodbye::Renamed => DialError::Denied("peer rejects its own address".to_owned()),
                Goodbye::Renewed => DialError::Renewed,
                Goodbye::Full => DialError::Unreachable("peer has reached its connection limit".to_owned()),
                Goodbye::Version => DialError::Denied("no common protocol version".to_owned()),
                Goodbye::Identity => DialError::Denied("peer rejected this node's identity".to_owned()),
                Goodbye::Ending => DialError::Refused,
            })
        }
    }
}

/// The error for a peer that is no longer at its alternative address.
fn moved() -> DialError {
    DialError::Unreachable("peer has moved to another address".to_owned())
}

/// Handles a node that answers with a different id. If this peer was never connected, it is renamed to that id.
fn another(
    peer: &Arc<Peer>,
    core: &Arc<NodeCore>,
    network: &Arc<Network>,
    link: &Arc<dyn Link>,
    node: std::net::SocketAddr,
) -> Result<(), DialError> {
    link.close("unexpected peer identity");
    if peer.is_linked() {
        return Ok(());
    }
    if peer.lose_reach() {
        return Err(moved());
    }
    if peer.was_linked() || node == core.address() || !link.proof().admits(node) {
        return Err(DialError::Denied("unexpected peer identity".to_owned()));
    }
    let other = network.peer(core, node);
    let other = other.ok_or_else(|| DialError::Unreachable("there are too many peers".to_owned()))?;
    // Rename first, so that a concurrent lookup of the old address is forwarded to the new peer.
    peer.rename(core, other);
    network.found(peer.address, node);
    Ok(())
}

/// Runs the handshake of an incoming link.
pub(crate) async fn accept(network: Arc<Network>, link: Arc<dyn Link>) {
    let Some(core) = network.core() else { return };
    let mut decoder = Decoder::default();
    let heard = core.within(HELLO, hear(&link, &mut decoder)).await;
    let theirs = match heard {
        Some(Ok(Control::Hello(theirs))) => theirs,
        Some(Err(broken)) => return tracing::debug!(why = %broken, "connection broken during handshake"),
        Some(Ok(_)) | None => return link.close("handshake timed out"),
    };
    match answer(&network, &core, &link, &theirs) {
        Ok(Some(peer)) => {
            let elsewhere = secondary_worker(&peer, &network);
            let adopted = offer_link(network, core, peer, link, decoder, theirs);
            let Some(worker) = elsewhere else { return adopted.await };
            let (done, finished) = Reply::pair();
            Job::start(&worker, async move {
                adopted.await;
                done.send(());
            });
            // The handshake counts as pending until then.
            let _ = finished.await;
        }
        Ok(None) => {
            let mine = Control::Hello(hello(
                &core,
                network.settings.versions,
                theirs.node,
                theirs.link,
                (theirs.last, 0, 0),
                Purpose::Check,
            ));
            let _ = core.within(HELLO, say(&link, &mine)).await;
            let _ = core.within(HELLO, link.clone().finish()).await;
        }
        Err(why) => reject(&core, &link, why).await,
    }
}

/// Finishes the handshake of an incoming link. Runs on the peer's worker.
async fn offer_link(
    network: Arc<Network>,
    core: Arc<NodeCore>,
    peer: Arc<Peer>,
    link: Arc<dyn Link>,
    decoder: Decoder,
    theirs: Hello,
) {
    if let Err(why) = peer.accepts(&core, &network, &theirs) {
        return reject(&core, &link, why).await;
    }
    let association = peer.association();
    let mine = hello(&core, network.settings.versions, theirs.node, theirs.link, association, Purpose::Carry);
    if let Some(Ok(())) = core.within(HELLO, say(&link, &Control::Hello(mine))).await {
        peer.adopt(link, decoder, &theirs, association.1, false);
    }
}

async fn reject(core: &Arc<NodeCore>, link: &Arc<dyn Link>, why: Goodbye) {
    let node = core.address();
    let _ = core.within(HELLO, say(link, &Control::Goodbye { why, node })).await;
    let _ = core.within(HELLO, link.clone().finish()).await;
    link.close("goodbye");
}

/// The peer that the link belongs to, or `None` for a liveness check.
fn answer(
    network: &Arc<Network>,
    core: &Arc<NodeCore>,
    link: &Arc<dyn Link>,
    theirs: &Hello,
) -> Result<Option<Arc<Peer>>, Goodbye> {
    if network.has_parted_from(theirs.node) {
        return Err(Goodbye::Ending);
    }
    if !speaks(network.settings.versions, theirs.versions) {
        return Err(Goodbye::Version);
    }
    if theirs.purpose == Purpose::Check {
        return Ok(None);
    }
    if !link.proof().admits(theirs.node) || theirs.node == core.address() {
        core.refusals.note(theirs.node, "peer claims an unauthenticated address");
        return Err(Goodbye::Identity);
    }
    if let Err(why) = core.admit_peer(link.proof(), theirs.node) {
        core.refusals.note(theirs.node, &why);
        return Err(Goodbye::Identity);
    }
    if theirs.to != core.address() {
        return Err(Goodbye::Renamed);
    }
    let peer = network.peer_of(core, theirs.node, &**link).ok_or(Goodbye::Full)?;
    if !peer.may_be(link.proof()) {
        core.refusals.note(theirs.node, IN_ITS_PLACE);
        return Err(Goodbye::Identity);
    }
    Ok(Some(peer))
}
