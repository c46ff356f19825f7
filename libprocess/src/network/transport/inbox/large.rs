//! Receives fragmented messages and replies. Oversized ones are admitted one at a time and decoded off the I/O thread.

use std::{
    any::Any,
    collections::VecDeque,
    sync::{Arc, atomic::Ordering},
};

use libprocess_wire::AskError;

use super::{
    super::{
        assembly::{What, Whole},
        credit::{MESSAGE_COST, cost},
        frame::OVERSIZED,
        peer::Peer,
        session::answered,
    },
    Inbox, Unexpected,
    channel::Channel,
    delivery::{Item, deliver, enqueue, failed, release},
    reading::{Behind, Decoding, Reading},
};
use crate::{
    node::NodeCore,
    runtime::actor::{message_context::MessageContext, port::Inlet},
};

/// An oversized message being decoded.
struct Oversized {
    channel: Arc<Channel>,
    ask: u64,
    bytes: usize,
    admitted: u64,
    msg_context: Option<MessageContext>,
}

/// The reason, if any, to refuse a message of this size on this channel.
fn refusal(core: &NodeCore, channel: &Channel, bytes: u64) -> Option<AskError> {
    if bytes > core.message_max() as u64 {
        return Some(AskError::TooLarge);
    }
    channel.with_port(core, |port| port.err())
}

/// Handles a reassembled reply.
fn on_whole_answer(peer: &Arc<Peer>, core: &Arc<NodeCore>, question: u64, (bytes, body): (usize, Option<Vec<u8>>)) {
    let (peer, core_too, scope) = (peer.clone(), core.clone(), core.scope());
    let answer = move || {
        let result = body.as_deref().ok_or(AskError::TooLarge);
        libprocess_wire::with_scope(&scope, || answered(&peer, &core_too, question, result));
    };
    if bytes > OVERSIZED { core.engine.offload(Box::new(answer)) } else { answer() }
}

impl Reading {
    /// Handles the announcement of an oversized message.
    pub(super) fn on_announcement(
        &mut self,
        peer: &Arc<Peer>,
        core: &Arc<NodeCore>,
        number: u32,
        bytes: u64,
    ) -> Result<(), Unexpected> {
        let at = number.checked_sub(self.channels_from).map(|at| at as usize);
        let open = at.and_then(|at| self.channels.get(at));
        if !peer.inbox.announcements.lock().announcement(number, bytes, open.is_some())? {
            return Ok(());
        }
        let (Some(open), Some(network)) = (open, peer.network()) else { return Ok(()) };
        if refusal(core, &open.channel, bytes).is_some() {
            // Admit it without taking a slot. It is refused on arrival.
            peer.admit(number, 0);
        } else {
            let to = open.channel.receiver.name.clone();
            network.oversized.announcement(to, peer, (number, bytes), core.clock.now());
        }
        Ok(())
    }

    /// Processes a deferred announcement, after its channel has opened or the previous oversized message has started.
    pub(super) fn next_announcement(
        &mut self,
        peer: &Arc<Peer>,
        core: &Arc<NodeCore>,
        channel: u32,
    ) -> Result<(), Unexpected> {
        let next = peer.inbox.announcements.lock().next(channel);
        next.map_or(Ok(()), |bytes| self.on_announcement(peer, core, channel, bytes))
    }

    /// Handles the start of a fragmented message or reply.
    pub(super) fn on_large(
        &mut self,
        peer: &Arc<Peer>,
        core: &Arc<NodeCore>,
        part: u32,
        mut what: What,
        bytes: u64,
    ) -> Result<(), Unexpected> {
        if !self.counting.is_new(MESSAGE_COST)? {
            return Ok(());
        }
        let is_oversized = bytes > OVERSIZED as u64;
        let is_wanted = match &mut what {
            What::Message { channel, admitted, .. } if is_oversized => {
                *admitted = peer.inbox.announcements.lock().begin(*channel, bytes)?;
                self.next_announcement(peer, core, *channel)?;
                *admitted != 0
            }
            What::Message { .. } => true,
            What::Answer { question, incarnation } => *incarnation == core.incarnation && core.pending.is_asked(*question),
        };
        let bytes = usize::try_from(bytes).map_err(|_| Unexpected("message size is out of range"))?;
        let dropped = bytes > core.message_max() || !is_wanted;
        if self.assemblies.begin(part, what, bytes, dropped) {
            return Ok(());
        }
        Err(Unexpected("too many concurrent large messages"))
    }

    pub(super) fn on_part(
        &mut self,
        peer: &Arc<Peer>,
        core: &Arc<NodeCore>,
        part: u32,
        body: &[u8],
    ) -> Result<(), Unexpected> {
        self.counting.acknowledge_at_once();
        if !self.counting.is_new(body.len())? {
            return Ok(());
        }
        let whole = self.assemblies.part(part, body).map_err(|()| Unexpected("fragment of an unknown message"))?;
        match whole {
            Some(Whole { what: What::Message { channel, number, ask, msg_context, admitted }, bytes, body }) => {
                self.on_whole(peer, core, (channel, number), (ask, msg_context), (bytes, body), admitted)
            }
            Some(Whole { what: What::Answer { question, incarnation }, bytes, body }) => {
                // Another incarnation of this node may have used the same request id.
                if incarnation == core.incarnation {
                    on_whole_answer(peer, core, question, (bytes, body));
                }
                Ok(())
            }
            None => Ok(()),
        }
    }

    /// Handles a reassembled message.
    pub(super) fn on_whole(
        &mut self,
        peer: &Arc<Peer>,
        core: &Arc<NodeCore>,
        (name, number): (u32, u64),
        (ask, msg_context): (u64, Option<MessageContext>),
        (bytes, body): (usize, Option<Vec<u8>>),
        admitted: u64,
    ) -> Result<(), Unexpected> {
        let channel = self.arrived((name, number), cost(bytes))?.channel.clone();
        let Some(body) = body else {
            let cause = refusal(core, &channel, bytes as u64).unwrap_or(AskError::NoSuchActor);
            failed(peer, core, &channel, ask, bytes, cause);
            return Ok(());
        };
        if bytes <= OVERSIZED {
            self.deliver_behind(peer, core, &channel, (ask, msg_context), &body);
            return Ok(());
        }
        if let Some(network) = peer.network() {
            network.oversized.whole(&channel.receiver.name, admitted, core.clock.now());
        }
        // Later messages on this channel wait for the decoding. Other channels do not.
        self.decoding.push(Decoding { channel: channel.clone(), behind: VecDeque::new() });
        let inlet = channel.with_port(core, |port| port.map(|port| port.inlet.clone()));
        let (peer, core_too, scope) = (peer.clone(), core.clone(), core.scope());
        core.engine.offload(Box::new(move || {
            let decode = |inlet: Arc<dyn Inlet>| {
                libprocess_wire::with_scope(&scope, || channel.reads(|| inlet.decode(channel.encoded(&body), msg_context)))
            };
            let decoded = inlet.and_then(decode);
            drop(body);
            peer.inbox.decoded(&peer, &core_too, Oversized { channel, ask, bytes, admitted, msg_context }, decoded);
        }));
        Ok(())
    }
}

impl Inbox {
    /// Delivers a decoded oversized message. Its channel may have been closed meanwhile.
    fn decoded(
        &self,
        peer: &Arc<Peer>,
        core: &Arc<NodeCore>,
        oversized: Oversized,
        decoded: Result<Box<dyn Any + Send>, AskError>,
    ) {
        let Oversized { channel, ask, bytes, admitted, msg_context } = oversized;
        let mut reading = self.reading.lock();
        let Some(at) = reading.decoding.iter().position(|decoding| Arc::ptr_eq(&decoding.channel, &channel)) else {
            // The association is over.
            drop(reading);
            release(peer, &channel, admitted);
            failed(peer, core, &channel, ask, bytes, AskError::ConnectionLost);
            let dropped = libprocess_wire::Dropped::HandlerFailed;
            return libprocess_wire::dropping_because(dropped, || drop(decoded));
        };
        let behind = reading.decoding.swap_remove(at).behind;
        let waited = behind.len();
        let mut unused = 0;
        match decoded {
            Ok(message) => {
                let msg_context = msg_context.map(Box::new);
                let item = Item::Decoded { channel: channel.clone(), ask, bytes, message, admitted, msg_context };
                enqueue(peer, &channel.receiver, item);
            }
            Err(cause) => {
                failed(peer, core, &channel, ask, bytes, cause);
                unused = admitted;
            }
        }
        libprocess_wire::with_scope(&core.scope(), || {
            let waiting = behind.into_iter();
            waiting.for_each(|Behind { ask, body, msg_context }| deliver(peer, core, &channel, (ask, msg_context), &body));
        });
        channel.receiver.behind.fetch_sub(waited, Ordering::Release);
        let due = reading.due();
        drop(reading);
        release(peer, &channel, unused);
        due.into_iter().for_each(|end| peer.ended(end));
    }
}
