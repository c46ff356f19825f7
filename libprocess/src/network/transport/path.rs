//! Routes for remote PIDs, including those that point back to this node.

use std::{
    cell::Cell,
    sync::{Arc, OnceLock, Weak},
    task::{Context, Poll, ready},
    time::Duration,
};

use libprocess_wire::{
    Address, AskError, Encode, Incarnation, Name, Path, Protocol, Runtime, Scope, WireType, codec::CodecError, with_scope,
};

use super::{
    carrier::FilterVerdict,
    credit::Credit,
    frame::NAME_MAX,
    inbox::find_port,
    outbox::{MessageType, Put},
    peer::{Outgoing, Peer},
};
use crate::{
    node::NodeCore,
    runtime::{
        actor::{message_context::MessageContext, port::Encoded},
        current::{current_name, current_sender, current_slot, local_sender},
        engine::Job,
    },
};

/// Scratch buffers larger than this are not kept.
const SCRATCH_MAX: usize = 64 << 10;

/// Interval at which a sender to this node's own address rechecks for capacity.
const LOOK_AGAIN: Duration = Duration::from_millis(5);

thread_local! {
    /// Messages are encoded here without holding a lock, because encoding runs user code.
    static SCRATCH: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Encodes one message and passes its bytes on, with the number of the request in it (0 if none).
fn encoded<R>(
    core: &NodeCore,
    scope: &Weak<dyn Scope>,
    to: &Address,
    encode: Encode<'_>,
    then: impl FnOnce(u64, &mut Vec<u8>) -> Result<R, AskError>,
) -> Result<R, AskError> {
    let mut body = SCRATCH.take();
    body.clear();
    let (written, ask) = core.pending.towards(to.node, || with_scope(scope, || encode(&mut body)));
    let checked = match (written, ask) {
        (_, Err(full)) => Err(full),
        (Ok(()), Ok(ask)) if body.len() <= core.message_max() => Ok(ask),
        (Ok(()) | Err(CodecError::TooLarge), Ok(ask)) => fail(core, (ask, AskError::TooLarge)),
        (Err(CodecError::Malformed(why)), Ok(ask)) => {
            tracing::warn!(%to, %why, "cannot encode message");
            fail(core, (ask, AskError::NotUnderstood))
        }
    };
    let result = checked.and_then(|ask| then(ask, &mut body).or_else(|cause| fail(core, (ask, cause))));
    if body.capacity() <= SCRATCH_MAX {
        SCRATCH.set(body);
    }
    result
}

/// Fails the request in an unsent message.
fn fail<R>(core: &NodeCore, (ask, cause): (u64, AskError)) -> Result<R, AskError> {
    if ask != 0 {
        core.pending.complete(ask, Err(cause));
    }
    Err(cause)
}

/// The path to a peer.
pub(crate) struct PeerPath {
    core: Arc<NodeCore>,
    scope: Weak<dyn Scope>,
    peer: Arc<Peer>,
    /// The cached credit of this path's first receiver, which is nearly always its only one.
    credit: OnceLock<Arc<Credit>>,
}

impl PeerPath {
    pub(crate) fn new(core: Arc<NodeCore>, peer: Arc<Peer>) -> PeerPath {
        PeerPath { scope: core.scope(), core, peer, credit: OnceLock::new() }
    }

    /// Whether both the outbox and the receiver's credit allow another message.
    #[inline]
    fn has_capacity(&self, peer: &Arc<Peer>, to: &Name, is_request: bool) -> bool {
        if !peer.outbox.has_capacity() || peer.negotiation.is_full() {
            return false;
        }
        if Arc::ptr_eq(peer, &self.peer) {
            let credit = self.credit.get_or_init(|| peer.outbox.credit_of(to));
            if Arc::ptr_eq(&credit.to, to) || credit.to == *to {
                return Self::admits(peer, credit, is_request);
            }
        }
        Self::admits(peer, &peer.outbox.credit_of(to), is_request)
    }

    #[inline]
    fn admits(peer: &Arc<Peer>, credit: &Credit, is_request: bool) -> bool {
        let from = current_sender();
        let has_credit = credit.has_capacity_for(from) || is_request && credit.has_request_reserve();
        has_credit && !(credit.blocks_some() && peer.outbox.is_blocked(from, &credit.to))
    }

    fn put(
        peer: &Arc<Peer>,
        to: &Address,
        message_type: MessageType,
        (ask, msg_context): (u64, Option<MessageContext>),
        body: &mut Vec<u8>,
    ) -> Result<(), AskError> {
        if peer.negotiation.applies_to(message_type) {
            return peer.send_negotiated(Outgoing {
                from: current_sender(),
                from_name: current_name(),
                to: to.clone(),
                message_type,
                ask,
                msg_context,
                body: std::mem::take(body),
            });
        }
        let now = || peer.core().map_or(Duration::ZERO, |core| core.clock.now());
        let put = peer.outbox.message((current_sender(), current_name), to, message_type, ask, (msg_context, now), body)?;
        if put == Put::LinkWanted {
            peer.ring();
        }
        Ok(())
    }

    /// Sends a message according to the filter's verdict.
    fn filtered(
        &self,
        peer: &Arc<Peer>,
        to: &Address,
        message_type: MessageType,
        (ask, msg_context): (u64, Option<MessageContext>),
        body: &mut Vec<u8>,
    ) -> Result<(), AskError> {
        let network = peer.network();
        let filter = network.as_ref().and_then(|network| network.filter.get());
        let from = current_name();
        match filter.map_or(FilterVerdict::Pass, |filter| filter.fate(from.as_ref(), to, message_type.protocol.0, body)) {
            FilterVerdict::Pass => Self::put(peer, to, message_type, (ask, msg_context), body),
            FilterVerdict::Drop => Ok(()),
            FilterVerdict::Double => {
                Self::put(peer, to, message_type, (ask, msg_context), &mut body.clone())?;
                Self::put(peer, to, message_type, (ask, msg_context), body)
            }
            FilterVerdict::Delay(time) => {
                let (core, peer, to) = (self.core.clone(), peer.clone(), to.clone());
                let mut body = body.clone();
                let sender = current_slot();
                let late = async move {
                    core.sleep(time).await;
                    let mut put = || Self::put(&peer, &to, message_type, (ask, msg_context), &mut body);
                    let _ = match sender {
                        Some((counter, slot)) => crate::runtime::current::with_sender(counter, &*slot, put),
                        None => put(),
                    };
                };
                Job::start(self.core.engine.main_worker(), late);
                Ok(())
            }
        }
    }

    fn send(
        &self,
        to: &Address,
        message_type: MessageType,
        ends: Option<Duration>,
        encode: Encode<'_>,
    ) -> Result<(), AskError> {
        let protocol = message_type.protocol;
        let peer = self.peer.target();
        let waits = || peer.outbox.is_crowded() && peer.outbox.shuts_out(current_sender(), to, protocol);
        if !self.has_capacity(peer, &to.name, ends.is_some()) || waits() {
            return Err(AskError::Full);
        }
        if to.name.len() > NAME_MAX || protocol.0.len() > NAME_MAX {
            return Err(AskError::NoSuchActor);
        }
        if ends.is_some() {
            crate::runtime::current::converse();
        }
        let msg_context = MessageContext::going(ends);
        encoded(&self.core, &self.scope, to, encode, |ask, body| {
            if peer.is_filtered() {
                return self.filtered(peer, to, message_type, (ask, msg_context), body);
            }
            Self::put(peer, to, message_type, (ask, msg_context), body)
        })
    }
}

impl Path for PeerPath {
    fn tell(&self, to: &Address, protocol: Protocol, ends: Option<Duration>, encode: Encode<'_>) -> Result<(), AskError> {
        self.send(to, MessageType { protocol, wire: None }, ends, encode)
    }

    fn tell_typed(
        &self,
        to: &Address,
        wire: &'static WireType,
        ends: Option<Duration>,
        encode: Encode<'_>,
    ) -> Result<(), AskError> {
        self.send(to, MessageType::of(wire), ends, encode)
    }

    fn poll_room(&self, to: &Address, protocol: Protocol, cx: &mut Context<'_>) -> Poll<()> {
        let peer = self.peer.target();
        ready!(peer.negotiation.poll_capacity(cx));
        peer.outbox.poll_room(current_sender(), to, protocol, cx)
    }

    fn life(&self, to: &Address) -> Option<Incarnation> {
        self.peer.target().incarnation_of(&to.name)
    }

    fn runtime(&self) -> &dyn Runtime {
        &*self.core
    }
}

/// The path to this node itself, for PIDs whose names were unregistered when they were received.
pub(crate) struct LocalPath {
    core: Arc<NodeCore>,
    scope: Weak<dyn Scope>,
}

impl LocalPath {
    pub(crate) fn new(core: Arc<NodeCore>) -> LocalPath {
        LocalPath { scope: core.scope(), core }
    }

    fn send(
        &self,
        to: &Address,
        message_type: MessageType,
        ends: Option<Duration>,
        encode: Encode<'_>,
    ) -> Result<(), AskError> {
        let protocol = message_type.protocol;
        let port = find_port(&self.core, &to.name, protocol.0, self.core.role);
        let port = port.or_else(|cause| match cause {
            // Every port admits local actors.
            AskError::Refused => self.core.ports.by_protocol(&to.name, protocol.0).ok_or(AskError::NoSuchActor),
            cause => Err(cause),
        })?;
        let layout = message_type.wire.and_then(|wire| wire.layout().ok());
        port.wire.check_sent(protocol.1, layout.map(Arc::as_ref)).map_err(|_| AskError::NotUnderstood)?;
        port.inlet.try_reserve(to.life)?;
        let mut reserved = Some(port.inlet.clone());
        let told = encoded(&self.core, &self.scope, to, encode, |_, body| {
            let (from, sender) = local_sender(&self.core);
            let encoded = Encoded { version: protocol.1, bytes: body };
            match reserved.take() {
                Some(inlet) => {
                    with_scope(&self.scope, || inlet.deliver(to.life, encoded, (from, &sender), MessageContext::going(ends)))
                }
                None => Ok(()),
            }
        });
        if let Some(unused) = reserved {
            unused.give_back();
        }
        told
    }
}

impl Path for LocalPath {
    fn tell(&self, to: &Address, protocol: Protocol, ends: Option<Duration>, encode: Encode<'_>) -> Result<(), AskError> {
        self.send(to, MessageType { protocol, wire: None }, ends, encode)
    }

    fn tell_typed(
        &self,
        to: &Address,
        wire: &'static WireType,
        ends: Option<Duration>,
        encode: Encode<'_>,
    ) -> Result<(), AskError> {
        self.send(to, MessageType::of(wire), ends, encode)
    }

    fn poll_room(&self, _to: &Address, _protocol: Protocol, cx: &mut Context<'_>) -> Poll<()> {
        self.core.arm(self.core.clock.now() + LOOK_AGAIN, cx.waker().clone());
        Poll::Pending
    }

    fn life(&self, to: &Address) -> Option<Incarnation> {
        let counter = self.core.registry.get(&to.name)?.counter();
        (counter != 0).then_some(Incarnation { node: self.core.incarnation, counter })
    }

    fn runtime(&self) -> &dyn Runtime {
        &*self.core
    }
}
