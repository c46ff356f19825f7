//! Keeps large replies within the node's budget, from the moment that a handler sends one until its caller's node has it.
//!
//! The size of a reply is known only once it exists. So an actor whose reply exceeds the budget pauses until that reply has left.

use std::{collections::VecDeque, net::SocketAddr, sync::Arc, time::Duration};

use libprocess::{
    hosted::Pause,
    prelude::*,
    wire::{self, EncodedReply},
};
use libprocess_raft::table::Charge;
use serde_bytes::ByteBuf;

use super::{Message, Owner};
use crate::{
    awake::{Awake, Responder},
    budget::{Budget, SMALL_BYTES},
};

/// A large reply waits while the connection to its caller has this much to send.
const MAX_UNSENT_BYTES: usize = 1 << 20;
const CHECK_INTERVAL: Duration = millis(2);

/// The reply to a router. If the owner exits, it says whether the call may be repeated.
#[derive(Debug)]
pub(crate) struct Caller {
    pub(super) reply: Option<Reply<ByteBuf>>,
    /// The router's node.
    pub(super) node: Option<SocketAddr>,
    pub(super) is_delivered: bool,
    /// For a large message.
    pub(super) charge: Option<Charge>,
}

impl Caller {
    pub(super) fn finish(mut self, result: Result<Vec<u8>, AskError>) {
        match (self.reply.take(), result) {
            (Some(reply), Ok(bytes)) => reply.send(bytes.into()),
            (Some(reply), Err(cause)) => reply.refuse(cause),
            (None, _) => {}
        }
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.reply.as_ref().is_some_and(Reply::is_wanted)
    }
}

impl Drop for Caller {
    fn drop(&mut self) {
        if let Some(reply) = self.reply.take() {
            reply.refuse(if self.is_delivered { AskError::ConnectionLost } else { AskError::NoSuchActor });
        }
    }
}

/// An encoded reply.
pub(super) struct Payload {
    bytes: Vec<u8>,
    /// For a large one.
    share: Option<Box<Share>>,
}

struct Share {
    _charges: [Charge; 2],
    _pause: Option<Pause>,
}

impl From<Vec<u8>> for Payload {
    fn from(bytes: Vec<u8>) -> Payload {
        Payload { bytes, share: None }
    }
}

fn count(bytes: Vec<u8>, budget: &Budget) -> Payload {
    if bytes.len() <= SMALL_BYTES {
        return Payload::from(bytes);
    }
    let charges = [&budget.replies, &budget.awake].map(|pool| pool.charge(bytes.len() as u64));
    let pause = if budget.replies.is_exceeded() { Pause::of_current() } else { None };
    Payload { bytes, share: Some(Box::new(Share { _charges: charges, _pause: pause })) }
}

/// A reply's value, and the incarnation that has sent it.
pub(super) type Sent = (Payload, Option<Arc<Awake>>);

/// The reply to give to an actor, and the future of its value.
pub(super) fn counted_reply(
    budget: Arc<Budget>,
    responder: &Arc<Responder>,
    deadline: Option<Duration>,
) -> (EncodedReply, wire::Answer<Sent>) {
    let (reply, answer) = Reply::pair_until(deadline);
    // Weak, because an actor that keeps a reply after its caller has gone must still be able to sleep.
    let responder = Arc::downgrade(responder);
    (reply.adapt(move |bytes| (count(bytes, &budget), responder.upgrade().map(|responder| responder.current()))), answer)
}

/// An actor's reply, which leaves once a later round than `delivered_in` has succeeded.
pub(crate) struct Answer {
    pub(super) caller: Caller,
    pub(super) result: Result<Payload, AskError>,
    pub(super) delivered_in: u64,
}

impl std::fmt::Debug for Answer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?}", self.result.as_ref().map(|payload| payload.bytes.len()))
    }
}

impl Answer {
    pub(super) fn send(self) {
        self.caller.finish(self.result.map(|payload| payload.bytes));
    }

    fn must_wait(&self, node: &Node) -> bool {
        let is_large = self.result.as_ref().is_ok_and(|payload| payload.share.is_some());
        is_large && self.caller.is_waiting() && self.caller.node.is_some_and(|to| node.unsent_bytes(to) > MAX_UNSENT_BYTES)
    }
}

/// Large replies that a round has confirmed. The budget bounds them.
pub(super) type Unsent = VecDeque<Answer>;

impl Owner {
    /// Sends a reply that a round has confirmed.
    pub(super) fn send_reply(&mut self, answer: Answer, ctx: &mut Context<Self>) {
        if !answer.must_wait(&self.tenure.node) {
            return answer.send();
        }
        if self.unsent.is_empty() {
            ctx.after(CHECK_INTERVAL, "replies", Message::SendReplies);
        }
        self.unsent.push_back(answer);
    }

    pub(super) fn send_replies(&mut self, ctx: &mut Context<Self>) {
        for answer in std::mem::take(&mut self.unsent) {
            self.send_reply(answer, ctx);
        }
    }
}
