//! State machine support: stashing, state timeouts and event timeouts.

use std::{any::Any, collections::VecDeque, fmt::Debug, sync::Weak, time::Duration};

use parking_lot::Mutex;

use crate::{
    Actor, Context, Exit,
    runtime::{
        actor::{
            history::{self, Detour, Progress},
            message_context::{self, MessageContext},
        },
        mailbox::{Body, Envelope, Slot},
    },
};

pub(crate) const EVENT_TIMEOUT: &str = "(event time-out)";
const STATE_TIMEOUT: &str = "(state time-out)";

/// State of the event timeout, which the next message cancels.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
enum Event {
    #[default]
    None,
    /// Set by the current handler.
    New,
    Armed,
}

/// An actor's stash, event timeout and displayed state name.
#[derive(Default)]
pub(crate) struct States {
    /// A [`Stash`] of the actor's message type, once it has stashed a message.
    stash: Option<Box<dyn Any + Send + Sync>>,
    event: Event,
    name: Option<&'static str>,
}

/// Stashed messages. They become dead letters when this is dropped.
struct Stash<M: Debug + Send + 'static> {
    /// Not locked on the hot path: the mutex only makes the context `Sync` when its messages are not.
    messages: Mutex<VecDeque<Envelope<M>>>,
    slot: Weak<Slot<M>>,
}

impl<M: Debug + Send + 'static> Drop for Stash<M> {
    fn drop(&mut self) {
        let Some(slot) = self.slot.upgrade() else { return };
        for kept in self.messages.get_mut().drain(..) {
            slot.dead_letter(kept, &Exit::NoSuchActor);
        }
    }
}

impl States {
    /// Called after each message. Returns true if an earlier message's event timeout must be cancelled.
    #[inline]
    pub(crate) fn message_was_handled(&mut self) -> bool {
        match self.event {
            Event::None => false,
            Event::New => {
                self.event = Event::Armed;
                false
            }
            Event::Armed => {
                self.event = Event::None;
                true
            }
        }
    }

    /// Called after a step other than a message, which leaves the event timeout armed.
    pub(crate) fn no_message_was_handled(&mut self) {
        if self.event == Event::Armed {
            self.event = Event::New;
        }
    }

    pub(crate) fn discard_stash(&mut self) {
        self.stash = None;
    }
}

/// # States and the stash
/// ```
/// # use libprocess::prelude::*;
/// # #[derive(Debug, Clone, Serialize, Deserialize, Wire)] #[wire(name = "order", version = 1)] struct Order;
/// # async fn example<Shop: Actor<Args = (), Message = Order>>(ctx: &mut Context<Shop>) -> Result<(), Exit> {
/// ctx.enter_state("closed");
/// ctx.stash(Order).map_err(|_| Exit::failed("the stash is full"))?;
/// // Later:
/// ctx.unstash_all();
/// # Ok(()) }
/// ```
impl<A: Actor> Context<A> {
    fn stashed_messages(&mut self) -> &mut VecDeque<Envelope<A::Message>> {
        let slot = self.slot.me.clone();
        let stash = self.rare().states.stash.get_or_insert_with(|| Box::new(Stash { messages: Mutex::default(), slot }));
        match stash.downcast_mut::<Stash<A::Message>>() {
            Some(stash) => stash.messages.get_mut(),
            None => unreachable!("an actor has one message type"),
        }
    }

    /// Stashes the current message and its context until [`Context::unstash_all`]. A request that expires meanwhile is
    /// dropped.
    ///
    /// # Errors
    /// Returns the message if the stash is full. It has the same capacity as the mailbox.
    pub fn stash(&mut self, message: A::Message) -> Result<(), A::Message> {
        let bound = self.slot.capacity();
        let stash = self.stashed_messages();
        if stash.len() >= bound {
            return Err(message);
        }
        let msg_context = message_context::current().map(|current| MessageContext { is_stashed: true, ..current });
        stash.push_back(Envelope { body: Body::new(message, msg_context), from: 0, sent_ms: 0 });
        history::report(&self.slot.head, history::current_tag(), Progress::Left(Detour::Stash));
        Ok(())
    }

    /// Number of stashed messages.
    pub fn stashed(&self) -> usize {
        let stash = self.has_rare().and_then(|rare| rare.states.stash.as_ref()?.downcast_ref::<Stash<A::Message>>());
        stash.map_or(0, |stash| stash.messages.lock().len())
    }

    /// Moves the stashed messages, in order, to the front of the mailbox.
    pub fn unstash_all(&mut self) {
        let stash = std::mem::take(self.stashed_messages());
        if !stash.is_empty() {
            self.slot.put_back(stash);
        }
    }

    /// Enters a state: cancels the state timeout and unstashes all messages. The name is for display.
    pub fn enter_state(&mut self, name: &'static str) {
        self.cancel(STATE_TIMEOUT);
        self.rare().states.name = Some(name);
        self.unstash_all();
    }

    /// The name of the current state, if one was entered.
    pub fn state(&self) -> Option<&'static str> {
        self.has_rare().and_then(|rare| rare.states.name)
    }

    /// Sends `message` to this actor if it is still in its current state after `delay`; replaces an earlier one.
    pub fn state_timeout(&mut self, delay: Duration, message: A::Message) {
        self.after(delay, STATE_TIMEOUT, message);
    }

    /// Sends `message` to this actor unless it handles another message within `delay`.
    pub fn event_timeout(&mut self, delay: Duration, message: A::Message) {
        self.after(delay, EVENT_TIMEOUT, message);
        self.rare().states.event = Event::New;
    }
}
