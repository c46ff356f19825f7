//! Delivers to a mailbox, or to the receiver's backlog if it is full.

use std::{
    any::Any,
    fmt,
    future::poll_fn,
    sync::{Arc, atomic::Ordering},
    task::Poll,
};

use libprocess_wire::{AskError, Dropped, dropping_because};

use super::{
    super::peer::Peer,
    channel::{Channel, Receiver},
};
use crate::{
    node::NodeCore,
    runtime::{
        actor::{Exit, message_context::MessageContext, port::Inlet},
        engine::Job,
    },
};

/// An entry in a receiver's backlog.
pub(super) enum Item {
    Message {
        channel: Arc<Channel>,
        ask: u64,
        body: Box<[u8]>,
        msg_context: Option<Box<MessageContext>>,
    },
    /// An oversized message that was decoded on another thread, with its admission id.
    Decoded {
        channel: Arc<Channel>,
        ask: u64,
        bytes: usize,
        message: Box<dyn Any + Send>,
        admitted: u64,
        msg_context: Option<Box<MessageContext>>,
    },
    Notice(Box<dyn FnOnce() + Send>),
}

/// Releases an admission, so that the receiver's next oversized message can be sent.
pub(super) fn release(peer: &Arc<Peer>, channel: &Channel, admitted: u64) {
    if admitted != 0
        && let (Some(network), Some(core)) = (peer.network(), peer.core())
    {
        network.oversized.release(&channel.receiver.name, admitted, core.clock.now());
    }
}

/// Admits the next oversized message once the one that was delivered last is handled.
pub(super) async fn release_when_handled(peer: Arc<Peer>, channel: Arc<Channel>, inlet: Arc<dyn Inlet>, admitted: u64) {
    // That message is the last in the mailbox.
    let until = inlet.handled() + inlet.waiting() as u64;
    poll_fn(|cx| inlet.poll_handled(until, cx)).await;
    release(&peer, &channel, admitted);
}

#[inline]
pub(super) fn deliver(
    peer: &Arc<Peer>,
    core: &Arc<NodeCore>,
    channel: &Arc<Channel>,
    (ask, msg_context): (u64, Option<MessageContext>),
    body: &[u8],
) {
    if channel.receiver.backlog.load(Ordering::Acquire) > 0 {
        return wait(peer, channel, (ask, msg_context), body);
    }
    let delivered = channel.with_port(core, |port| {
        let inlet = &port?.inlet;
        inlet.try_reserve(channel.incarnation)?;
        channel.reads(|| inlet.deliver(channel.incarnation, channel.encoded(body), channel.from(), msg_context))
    });
    match delivered {
        Ok(()) => {}
        Err(AskError::Full) => wait(peer, channel, (ask, msg_context), body),
        Err(cause) => failed(peer, core, channel, ask, body.len(), cause),
    }
}

pub(super) fn wait(
    peer: &Arc<Peer>,
    channel: &Arc<Channel>,
    (ask, msg_context): (u64, Option<MessageContext>),
    body: &[u8],
) {
    let item = Item::Message { channel: channel.clone(), ask, body: body.into(), msg_context: msg_context.map(Box::new) };
    enqueue(peer, &channel.receiver, item);
}

pub(super) fn enqueue(peer: &Arc<Peer>, receiver: &Arc<Receiver>, item: Item) {
    receiver.queue.lock().push_back(item);
    if receiver.backlog.fetch_add(1, Ordering::AcqRel) == 0
        && let Some(worker) = peer.worker()
    {
        peer.inbox.lines.fetch_add(1, Ordering::Relaxed);
        Job::start(&worker, drain(peer.clone(), receiver.clone()));
    }
}

/// Reserves a slot in the receiver's mailbox, waiting for capacity.
pub(super) async fn reserve(core: &Arc<NodeCore>, channel: &Channel) -> Result<Arc<dyn Inlet>, AskError> {
    poll_fn(|cx| {
        // The inlet outlives its lock, since waiting for capacity may take long.
        let inlet = channel.with_port(core, |port| port.map(|port| port.inlet.clone()));
        match inlet {
            Ok(inlet) => inlet.poll_reserve(channel.incarnation, cx).map(|reserved| reserved.map(|()| inlet)),
            Err(cause) => Poll::Ready(Err(cause)),
        }
    })
    .await
}

/// Delivers a receiver's backlog as its mailbox frees capacity.
pub(super) async fn drain(peer: Arc<Peer>, receiver: Arc<Receiver>) {
    loop {
        let Some(item) = receiver.queue.lock().pop_front() else { return };
        match item {
            Item::Notice(notice) => notice(),
            Item::Decoded { channel, ask, bytes, message, admitted, msg_context } => {
                let Some(core) = peer.core() else { return };
                let reserved = reserve(&core, &channel).await;
                let delivered = match reserved {
                    Ok(inlet) => inlet
                        .put(channel.incarnation, message, channel.from(), msg_context.map(|msg_context| *msg_context))
                        .map(|()| inlet),
                    Err(cause) => {
                        // Any other message can only hold a reply that its sender has passed on.
                        let is_request = msg_context.is_some_and(|msg_context| msg_context.asked);
                        let reason = if is_request { Dropped::NoSuchActor } else { Dropped::HandlerFailed };
                        dropping_because(reason, || drop(message));
                        Err(cause)
                    }
                };
                match (delivered, peer.worker()) {
                    (Ok(inlet), Some(worker)) => {
                        Job::start(&worker, release_when_handled(peer.clone(), channel, inlet, admitted));
                    }
                    (Ok(_), None) => return,
                    (Err(cause), _) => {
                        failed(&peer, &core, &channel, ask, bytes, cause);
                        release(&peer, &channel, admitted);
                    }
                }
            }
            Item::Message { channel, ask, body, msg_context } => {
                let Some(core) = peer.core() else { return };
                let reserved = reserve(&core, &channel).await;
                let scope = core.scope();
                let msg_context = msg_context.map(|msg_context| *msg_context);
                let deliver = |inlet: Arc<dyn Inlet>| {
                    channel.reads(|| inlet.deliver(channel.incarnation, channel.encoded(&body), channel.from(), msg_context))
                };
                libprocess_wire::with_scope(&scope, || {
                    if let Err(cause) = reserved.and_then(deliver) {
                        failed(&peer, &core, &channel, ask, body.len(), cause);
                    }
                });
            }
        }
        if receiver.backlog.fetch_sub(1, Ordering::AcqRel) == 1 {
            peer.inbox.lines.fetch_sub(1, Ordering::Relaxed);
            return;
        }
    }
}

/// A message of which only its protocol and size are known here.
pub(super) struct Undelivered<'a> {
    protocol: &'a str,
    bytes: usize,
}

impl fmt::Debug for Undelivered<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({} bytes from another node)", self.protocol, self.bytes)
    }
}

pub(super) fn failed(peer: &Arc<Peer>, core: &NodeCore, channel: &Channel, ask: u64, bytes: usize, cause: AskError) {
    let why = match cause {
        AskError::NoSuchActor => Exit::NoSuchActor,
        AskError::NotUnderstood => Exit::failed(channel.explain_not_understood(core)),
        cause => Exit::failed(cause),
    };
    let message = Undelivered { protocol: &channel.protocol, bytes };
    core.dead_letters.note(&channel.receiver.name, channel.origin.number(), why, &message);
    peer.undeliverable(ask, cause);
}
