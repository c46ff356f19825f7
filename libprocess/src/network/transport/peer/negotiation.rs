//! Finds out which version of a type the peer reads. Only a type that can be converted down needs this.
//!
//! ```text
//!   first message of the type ──▶ held ── Connect, for each version ──▶ converted if the peer is older ──▶ outbox
//! ```
//!
//! Meanwhile all later messages and exit notices to the peer are held too, which keeps them in order. The result is valid
//! until the association ends, as it does when the peer is restarted with another program.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, Waker},
};

use libprocess_wire::{Address, AskError, Protocol, Reply, WireType};
use parking_lot::Mutex;

use super::{
    super::{
        credit::cost,
        outbox::{FILLING_MAX, MessageType},
    },
    Peer,
    outgoing::Outgoing,
};
use crate::{
    node::NodeCore,
    runtime::{actor::Exit, engine::Job},
};

enum Held {
    Message(Outgoing),
    /// Its receiver accepts no version. It is sent unchanged, so that the peer records the dead letter.
    Unaccepted(Outgoing),
    Notice(Box<dyn FnOnce(&Peer) + Send>),
}

#[derive(Default)]
struct State {
    /// The version to send, by the type's name and current version.
    versions: BTreeMap<Protocol, u16>,
    held: VecDeque<Held>,
    held_bytes: usize,
    /// Senders that wait for capacity in `held`.
    waiters: Vec<Waker>,
    /// Counts the ended associations.
    resets: u64,
}

impl State {
    /// The version in which to send a message, or its type if the peer must be asked first.
    fn version_for(&self, message: &Outgoing) -> Result<u16, &'static WireType> {
        match message.message_type.convertible() {
            Some(wire) => self.versions.get(&wire.protocol()).copied().ok_or(wire),
            None => Ok(message.message_type.protocol.1),
        }
    }
}

#[derive(Default)]
pub(crate) struct Negotiation {
    /// A job is releasing `held`. Changes only under the lock.
    is_holding: AtomicBool,
    state: Mutex<State>,
}

impl Negotiation {
    #[inline]
    pub(crate) fn is_holding(&self) -> bool {
        self.is_holding.load(Ordering::Acquire)
    }

    /// False if a message of this type can go straight to the outbox.
    #[inline]
    pub(crate) fn applies_to(&self, message_type: MessageType) -> bool {
        if message_type.convertible().is_none() {
            return self.is_holding();
        }
        let state = self.state.lock();
        self.is_holding() || state.versions.get(&message_type.protocol) != Some(&message_type.protocol.1)
    }

    #[inline]
    pub(crate) fn is_full(&self) -> bool {
        self.is_holding() && self.state.lock().held_bytes >= FILLING_MAX
    }

    pub(crate) fn poll_capacity(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut state = self.state.lock();
        if state.held_bytes < FILLING_MAX {
            return Poll::Ready(());
        }
        if !state.waiters.last().is_some_and(|last| last.will_wake(cx.waker())) {
            state.waiters.push(cx.waker().clone());
        }
        Poll::Pending
    }

    /// Forgets the versions after an association has ended. Held messages become dead letters.
    pub(super) fn reset(&self, core: &NodeCore) {
        let mut state = self.state.lock();
        state.versions.clear();
        state.resets += 1;
        let held = std::mem::take(&mut state.held);
        drop(state);
        for held in held {
            if let Held::Message(message) | Held::Unaccepted(message) = held {
                message.note_dead_letter(core, Exit::NodeLost);
            }
        }
    }

    /// Drops all state after the node is gone.
    pub(super) fn vanish(&self) {
        let state = std::mem::take(&mut *self.state.lock());
        drop(state);
    }
}

/// A message whose type's version the peer must be asked for.
struct Query {
    to: Address,
    wire: &'static WireType,
    resets: u64,
}

impl Peer {
    /// Connects to an actor with the newest version of `wire` that it accepts. Also returns that version.
    pub(crate) async fn connect_newest(self: &Arc<Self>, to: &Address, wire: &WireType) -> Result<(Address, u16), AskError> {
        let mut versions = vec![wire.version()];
        versions.extend(wire.downs().iter().map(|down| down.older.version()));
        for version in versions {
            let id = self.network().ok_or(AskError::ConnectionLost)?.next_key();
            let (reply, answer) = Reply::pair();
            self.connect(id, to.clone(), wire.name(), version, reply);
            match answer.await {
                Err(AskError::NotUnderstood) => {}
                result => return Ok((result?, version)),
            }
        }
        Err(AskError::NotUnderstood)
    }

    /// Sends a message in the peer's version, or holds it.
    pub(crate) fn send_negotiated(self: &Arc<Self>, message: Outgoing) -> Result<(), AskError> {
        let mut state = self.negotiation.state.lock();
        if !self.negotiation.is_holding()
            && let Ok(version) = state.version_for(&message)
        {
            drop(state);
            return message.send(self, version);
        }
        if self.outbox.is_closed() {
            return Err(AskError::ConnectionLost);
        }
        let worker = self.worker().ok_or(AskError::ConnectionLost)?;
        state.held_bytes += cost(message.body.len());
        state.held.push_back(Held::Message(message));
        let was_holding = self.negotiation.is_holding.swap(true, Ordering::AcqRel);
        drop(state);
        if !was_holding {
            Job::start(&worker, self.clone().negotiate());
        }
        Ok(())
    }

    /// Runs `notice` once all earlier messages are in the outbox.
    pub(super) fn after_held(&self, notice: impl FnOnce(&Peer) + Send + 'static) {
        let mut state = self.negotiation.state.lock();
        if self.negotiation.is_holding() {
            return state.held.push_back(Held::Notice(Box::new(notice)));
        }
        drop(state);
        notice(self);
    }

    async fn negotiate(self: Arc<Self>) {
        while let Some(query) = self.release_held() {
            let version = self.ask_version(&query).await;
            let mut state = self.negotiation.state.lock();
            if state.resets != query.resets {
                continue;
            }
            if let Ok(version) = version {
                state.versions.insert(query.wire.protocol(), version);
                continue;
            }
            for held in std::mem::take(&mut state.held) {
                state.held.push_back(match held {
                    Held::Message(message) if message.is_for(&query.to, query.wire) => Held::Unaccepted(message),
                    other => other,
                });
            }
        }
    }

    async fn ask_version(self: &Arc<Self>, query: &Query) -> Result<u16, AskError> {
        let (_, version) = self.connect_newest(&query.to, query.wire).await?;
        if version == query.wire.version() {
            return Ok(version);
        }
        // Ask again: a starting actor may have opened its port only after the newer versions were tried.
        let (_, confirmed) = self.connect_newest(&query.to, query.wire).await?;
        Ok(confirmed.max(version))
    }

    /// Moves held messages to the outbox, up to the first whose version is unknown.
    fn release_held(&self) -> Option<Query> {
        loop {
            let mut state = self.negotiation.state.lock();
            let (version, message) = match state.held.pop_front() {
                Some(Held::Message(message)) => match state.version_for(&message) {
                    Ok(version) => (version, message),
                    Err(wire) => {
                        let to = message.to.clone();
                        state.held.push_front(Held::Message(message));
                        return Some(Query { to, wire, resets: state.resets });
                    }
                },
                Some(Held::Unaccepted(message)) => (message.message_type.protocol.1, message),
                Some(Held::Notice(notice)) => {
                    drop(state);
                    notice(self);
                    continue;
                }
                None => {
                    self.negotiation.is_holding.store(false, Ordering::Release);
                    state.held_bytes = 0;
                    let waiters = std::mem::take(&mut state.waiters);
                    drop(state);
                    waiters.into_iter().for_each(Waker::wake);
                    return None;
                }
            };
            drop(state);
            // A failure is recorded as a dead letter, and its sender has moved on.
            let _ = message.send(self, version);
        }
    }
}
