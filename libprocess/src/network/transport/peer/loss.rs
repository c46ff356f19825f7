//! Ends an association when the peer is lost or renamed, or this node shuts down.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use libprocess_wire::{AskError, Pid};

use super::{
    super::{
        frame::{BYE_HEARD, Control},
        relations::{Connecting, Watching},
    },
    Loss, Peer,
};
use crate::{
    node::{NodeCore, tell_watcher},
    runtime::actor::{Exit, ExitNotice},
};

impl Loss {
    /// Why the messages that were not acknowledged are dead letters; `None` if they are known to have arrived.
    fn of_messages(self) -> Option<Exit> {
        let which = match self {
            Loss::Silent => "was silent for too long",
            Loss::Refused => "is gone",
            Loss::Ended => "has ended",
            Loss::NewIncarnation => "was started again",
            Loss::Denied => "does not admit this one or is not admitted",
            Loss::Renewed => "has begun anew with this one",
            Loss::Closing => "did not answer before this one ended",
            Loss::Parted => return None,
        };
        Some(Exit::failed(format!("not confirmed by its node, which {which}")))
    }
}

impl Peer {
    /// Ends the association with the peer's current incarnation.
    pub(crate) fn lost(self: &Arc<Self>, core: &Arc<NodeCore>, why: Loss) {
        let mut state = self.state.lock();
        let session = state.session.take();
        let known = state.incarnation.take();
        state.since = None;
        state.role = None;
        state.mine = core.engine.random().max(1);
        state.theirs = 0;
        state.last_link = 0;
        state.announced = Default::default();
        // The Bye is discarded with the outbox, so shutdown would wait in vain for a later link to close.
        state.ended |= state.closing;
        let is_closing = state.closing;
        drop(state);
        if is_closing {
            // The Bye closes the outbox, but it may be held.
            self.outbox.close();
        }
        self.negotiation.reset(core);
        if let Some((_, now)) = &mut *self.reach.lock() {
            // If the alternative address was silent, try the peer's own address next.
            *now = !*now || why != Loss::Silent;
        }
        // Do this atomically, so that a concurrent watch is not missed and a concurrent unwatch is not notified.
        let mut held = self.relations.lock();
        let mut relations = std::mem::take(&mut *held);
        let told = relations.lose();
        let unconfirmed = self.outbox.reset();
        drop(held);
        self.inbox.forget(self, core);
        if let Some(network) = self.network() {
            network.oversized.forget(self, core.clock.now());
        }
        let unconfirmed = why.of_messages().map_or(0, |why| unconfirmed.note(&core.dead_letters, self.address, &why));
        self.inbox.lost.fetch_add(unconfirmed, Ordering::Relaxed);
        if let Some(session) = session {
            session.end(if why == Loss::Ended { BYE_HEARD } else { "the peer was lost" });
        }
        if !matches!(why, Loss::Closing | Loss::Parted) && (known.is_some() || unconfirmed > 0) {
            // Log repeats at debug level: each further message to a dead node loses it again.
            match std::mem::replace(&mut self.state.lock().missed, true) {
                false => tracing::info!(peer = %self.address, ?why, unconfirmed, "node lost"),
                true => tracing::debug!(peer = %self.address, ?why, unconfirmed, "node still unreachable"),
            }
        }
        let cause = if why == Loss::Denied { AskError::Refused } else { AskError::ConnectionLost };
        let scope = core.scope();
        libprocess_wire::with_scope(&scope, || core.pending.lost(self.address, cause));
        if known.is_some() {
            core.cancellations.lose(self.address);
        }
        for connecting in std::mem::take(&mut relations.connecting).into_values() {
            connecting.reply.refuse(cause);
        }
        for watching in told {
            self.notify(core, watching, Exit::NodeLost);
        }
    }

    /// Delivers an exit notice after the watcher's backlog from this peer.
    pub(super) fn notify(self: &Arc<Self>, core: &Arc<NodeCore>, watching: Watching, reason: Exit) {
        let Watching { target, watcher, by, .. } = watching;
        let pid = Pid::foreign(target, self.path(core));
        let notice = move || tell_watcher(watcher, |relation| ExitNotice { pid, reason, relation });
        match by {
            Some(by) => self.inbox.behind(self, &by, Box::new(notice)),
            None => notice(),
        }
    }

    /// Moves pending connects and watches to the peer whose address this node turned out to advertise.
    pub(crate) fn rename(self: &Arc<Self>, core: &Arc<NodeCore>, other: Arc<Peer>) {
        if !other.is_linked() {
            *other.reach.lock() = Some((self.address, true));
        }
        // Held until everything has moved, so that a thread waiting for the lock finds it at the new peer.
        let mut held = self.relations.lock();
        // Set once: a renamed peer ends, and is not looked up again.
        let _ = self.renamed.set(other.clone());
        let mut relations = std::mem::take(&mut *held);
        for (id, Connecting { to, protocol, version, reply }) in std::mem::take(&mut relations.connecting) {
            other.connect(id, to, protocol, version, reply);
        }
        for (key, Watching { target, watcher, .. }) in relations.into_watching() {
            // A link to a specific incarnation is recorded under the peer's old address.
            watcher.with_links(|links| links.end(&target));
            other.watch(key, target, watcher);
        }
        drop(held);
        let why = format!("the node advertises {}: use that address, or `Node::connect`, which resolves it", other.address);
        self.negotiation.reset(core);
        self.outbox.reset().note(&core.dead_letters, self.address, &Exit::failed(why));
        let scope = core.scope();
        libprocess_wire::with_scope(&scope, || core.pending.lost(self.address, AskError::ConnectionLost));
        self.ring();
    }

    /// Sends `Bye`, and closes the outbox.
    pub(crate) fn say_bye(&self) {
        let mut state = self.state.lock();
        state.closing = true;
        // A handshake in progress would otherwise add a link that carries no Bye.
        state.ended |= state.session.is_none() && !self.has_unsent();
        let ended = state.ended;
        drop(state);
        if ended {
            return self.outbox.close();
        }
        self.after_held(|peer| {
            // Acknowledge now, since no further heartbeat will.
            peer.acknowledge();
            peer.after_put(peer.outbox.control_after(None, |after| Control::Bye { after }));
            peer.outbox.close();
        });
    }

    /// Whether the `Bye` can still be delivered: there is a link, or it has been missing for less than `timeout`.
    pub(crate) fn may_hear_bye(&self, now: Duration, timeout: Duration) -> bool {
        let state = self.state.lock();
        let awaits_link = || !state.ended && state.since.is_none_or(|since| now < since + timeout);
        state.session.is_some() || awaits_link() && self.has_unsent()
    }

    pub(crate) fn end(self: &Arc<Self>, core: &Arc<NodeCore>) {
        self.state.lock().ended = true;
        self.lost(core, Loss::Closing);
        self.ring();
    }

    /// Drops all state after the node is gone, without waking any task.
    pub(crate) fn vanish(&self) {
        let mut state = self.state.lock();
        state.ended = true;
        let session = state.session.take();
        drop(state);
        let relations = std::mem::take(&mut *self.relations.lock());
        self.outbox.vanish();
        self.negotiation.vanish();
        self.inbox.vanish();
        self.notify.forget();
        libprocess_wire::dropping_because(libprocess_wire::Dropped::TakenBack, || drop((session, relations)));
    }
}
