//! An encoded message that may have to be converted for an older peer.

use libprocess_wire::{Address, AskError, Down, Name, Unconverted, WireType, with_scope};

use super::{
    super::outbox::{MessageType, describe_unsent},
    Peer,
};
use crate::{
    node::NodeCore,
    runtime::actor::{
        Exit,
        message_context::{MessageContext, with_context},
    },
};

pub(crate) struct Outgoing {
    /// The counter of the sending actor.
    pub(crate) from: u64,
    pub(crate) from_name: Option<Name>,
    pub(crate) to: Address,
    pub(crate) message_type: MessageType,
    /// The id of the request in it, or 0.
    pub(crate) ask: u64,
    pub(crate) msg_context: Option<MessageContext>,
    pub(crate) body: Vec<u8>,
}

impl Outgoing {
    pub(super) fn is_for(&self, to: &Address, wire: &WireType) -> bool {
        self.to == *to && self.message_type.protocol == wire.protocol()
    }

    /// Puts the message into the outbox in `version`. A failure also fails its request, and is recorded as a dead letter.
    pub(super) fn send(mut self, peer: &Peer, version: u16) -> Result<(), AskError> {
        let core = peer.core().ok_or(AskError::ConnectionLost)?;
        let downs = self.message_type.wire.map_or(&[][..], WireType::downs);
        if let Some(down) = downs.iter().find(|down| down.older.version() == version)
            && let Err(unconverted) = self.convert(&core, down)
        {
            let (name, current) = self.message_type.protocol;
            let why =
                format!("cannot convert {name} version {current} to version {version}: {unconverted}; upgrade the receiver");
            return Err(self.fail(&core, AskError::NotUnderstood, Exit::failed(why)));
        }
        let put = if self.body.len() > core.message_max() {
            Err(AskError::TooLarge)
        } else {
            let from = (self.from, || self.from_name.take());
            let msg_context = (self.msg_context, || core.clock.now());
            peer.outbox.message(from, &self.to, self.message_type, self.ask, msg_context, &mut self.body)
        };
        peer.after_put(put);
        put.map(drop).map_err(|cause| self.fail(&core, cause, Exit::failed(cause)))
    }

    fn convert(&mut self, core: &NodeCore, down: &Down) -> Result<(), Unconverted> {
        // The context gives the replies in the message their deadline.
        let transcode = || match self.msg_context {
            Some(msg_context) => with_context(msg_context, || (down.transcode)(&self.body)),
            None => (down.transcode)(&self.body),
        };
        let (body, adapted) = core.pending.towards(self.to.node, || with_scope(&core.scope(), transcode));
        self.body = body?;
        // An adapted reply is a new request, whose result completes the original one.
        if let Ok(ask @ 1..) = adapted {
            self.ask = ask;
        }
        // Tracing runs user code, so do it before the outbox needs the layout under its lock.
        let _ = down.older.layout();
        self.message_type = MessageType::of(down.older);
        Ok(())
    }

    fn fail(&self, core: &NodeCore, cause: AskError, why: Exit) -> AskError {
        self.note_dead_letter(core, why);
        core.pending.complete(self.ask, Err(cause));
        cause
    }

    pub(super) fn note_dead_letter(&self, core: &NodeCore, why: Exit) {
        let to = Name::from(format!("{}@{}", self.to.name, self.to.node));
        let message = describe_unsent(self.message_type.protocol.0, self.body.len());
        core.dead_letters.note(&to, self.from, why, &message);
    }
}
