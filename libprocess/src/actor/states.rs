//! State machine support: stashing, state timeouts and event timeouts.

use std::{collections::VecDeque, time::Duration};

use parking_lot::Mutex;

use crate::{
    Actor, Context, Key,
    actor::message_context,
    mailbox::{Body, Envelope},
};

pub(crate) const EVENT_TIMEOUT: Key = Key("(event time-out)");
const STATE_TIMEOUT: Key = Key("(state time-out)");

/// Whether a timeout waits for the next message.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
enum Event {
    #[default]
    None,
    /// Set by the current handler.
    New,
    Armed,
}

/// What an actor put aside, and its state for people.
pub(crate) struct States<M> {
    /// Never locked where it counts: it lets a context be shared whose messages cannot.
    stash: Mutex<VecDeque<Envelope<M>>>,
    event: Event,
    name: Option<&'static str>,
}

impl<M> Default for States<M> {
    fn default() -> Self {
        States { stash: Mutex::default(), event: Event::None, name: None }
    }
}

impl<M> States<M> {
    /// After each message: true if a timeout of an earlier one has to be taken back.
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

    /// Something else than a message was handled: a timeout waits on.
    pub(crate) fn no_message_was_handled(&mut self) {
        if self.event == Event::Armed {
            self.event = Event::New;
        }
    }

    /// What nobody will take up again, with its sender.
    pub(crate) fn left(&mut self) -> impl Iterator<Item = (M, u64)> {
        std::mem::take(self.stash.get_mut()).into_iter().filter_map(|kept| Some((kept.body.into_message()?, kept.from)))
    }
}

impl<A: Actor> Context<A> {
    /// Stashes the current message and its context until [`Context::unstash_all`]. A request that expires meanwhile is
    /// dropped.
    ///
    /// # Errors
    /// Returns the message if the stash is full. It has the same capacity as the mailbox.
    pub fn stash(&mut self, message: A::Message) -> Result<(), A::Message> {
        let bound = self.slot.capacity();
        let stash = self.rare().states.stash.get_mut();
        if stash.len() >= bound {
            return Err(message);
        }
        stash.push_back(Envelope { body: Body::new(message, message_context::current()), from: 0, sent_ms: 0 });
        Ok(())
    }

    /// Number of stashed messages.
    pub fn stashed(&self) -> usize {
        self.has_rare().map_or(0, |rare| rare.states.stash.lock().len())
    }

    /// Moves the stashed messages, in order, to the front of the mailbox.
    pub fn unstash_all(&mut self) {
        let stash = std::mem::take(self.rare().states.stash.get_mut());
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

    /// The name of its state, if it entered any.
    pub fn state(&self) -> Option<&'static str> {
        self.has_rare().and_then(|rare| rare.states.name)
    }

    /// Sends `message` to this actor if it is still in its current state after `delay`; replaces an earlier one.
    pub fn state_timeout(&mut self, delay: Duration, message: A::Message) {
        self.after(delay, STATE_TIMEOUT, message);
    }

    /// Sends `message` to this actor if it handles no other before `delay` is over.
    pub fn event_timeout(&mut self, delay: Duration, message: A::Message) {
        self.after(delay, EVENT_TIMEOUT, message);
        self.rare().states.event = Event::New;
    }
}
