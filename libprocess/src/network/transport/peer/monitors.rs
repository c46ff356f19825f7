//! Sends and handles remote monitor, link and connect requests.

use std::sync::Arc;

use libprocess_wire::{Address, AskError, Incarnation, Reply};
use parking_lot::MutexGuard;

use super::{
    super::{
        frame::{self, Control},
        inbox::find_port,
        relations::{Connecting, Relations, Watching},
    },
    Loss, Peer,
};
use crate::{
    node::NodeCore,
    runtime::{
        actor::{
            Exit, ExitNotice, Relation,
            lifecycle::{Watcher, present, when_ended, with_links},
        },
        mailbox::AnySlot,
        role::Role,
    },
};

impl Peer {
    // --- outgoing requests ------------------------------------------------------------------------------------------

    /// Locks the relations. Returns `None` if the peer was renamed, in which case its target has them.
    fn own_relations(&self) -> Option<MutexGuard<'_, Relations>> {
        let relations = self.relations.lock();
        self.renamed.get().is_none().then_some(relations)
    }

    /// Watches an actor of the peer, under any address of its node. For a link, the watcher's own exit is also reported to
    /// the peer.
    pub(crate) fn watch(self: &Arc<Self>, key: u64, target: Address, watcher: Watcher) {
        let Some(mut relations) = self.own_relations() else { return self.target().watch(key, target, watcher) };
        let target = self.called(&target);
        let linker = self.linker(&relations, key, &target, &watcher);
        if linker.is_some() || !watcher.is_link() {
            self.enter(&mut relations, key, target, watcher, linker);
        }
    }

    /// The address that exit notices use for an actor of the peer.
    fn called(&self, target: &Address) -> Address {
        Address { node: self.address, ..target.clone() }
    }

    /// Starts reporting a linking actor's exit to the peer, and returns its incarnation. Returns `None` if it is already
    /// linked or has exited.
    fn linker(
        self: &Arc<Self>,
        relations: &Relations,
        key: u64,
        target: &Address,
        watcher: &Watcher,
    ) -> Option<Arc<Incarnation>> {
        let Watcher::Local { slot, counter, relation: Relation::Link } = watcher else { return None };
        let (slot, core) = (slot.upgrade()?, self.core()?);
        let is_linked = match target.life {
            Some(_) => watcher.with_links(|links| links.enter(target.clone(), None)) != Some(true),
            None => relations.is_linking(target, &slot, *counter),
        };
        if is_linked {
            return None;
        }
        let peer = Arc::downgrade(self);
        when_ended(&slot, Incarnation { node: core.incarnation, counter: *counter }, move |notice: &ExitNotice| {
            if let Some(peer) = peer.upgrade() {
                peer.linker_ended(key, &notice.reason);
            }
        })
    }

    fn enter(
        &self,
        relations: &mut Relations,
        key: u64,
        target: Address,
        watcher: Watcher,
        linker: Option<Arc<Incarnation>>,
    ) {
        for key in relations.forgotten() {
            self.tell(&Control::Unwatch { key });
        }
        relations.watch(key, target, watcher, linker).iter().for_each(|frame| self.tell(frame));
    }

    /// Removes a watcher. Returns false if it was already notified.
    pub(crate) fn unwatch(
        self: &Arc<Self>,
        target: &Address,
        slot: &Arc<dyn AnySlot>,
        counter: u64,
        relation: Relation,
    ) -> bool {
        let Some(mut relations) = self.own_relations() else {
            return self.target().unwatch(target, slot, counter, relation);
        };
        let keys = relations.unwatch(target, slot, counter, relation);
        keys.iter().for_each(|key| self.tell(&Control::Unwatch { key: *key }));
        if relation == Relation::Link
            && let Some(core) = self.core()
        {
            // An unread exit notice would have this address.
            with_links(slot, counter, |links| links.cut(&self.called(target)));
            let (to, from) = (target.name.as_ref().to_owned(), slot.head().name.as_ref().to_owned());
            let from_incarnation = Incarnation { node: core.incarnation, counter };
            self.tell(&Control::Unlink { to, to_life: target.life, from, from_life: from_incarnation });
        }
        !keys.is_empty()
    }

    /// Reports the exit of a local actor that had linked to one of the peer's.
    fn linker_ended(&self, key: u64, why: &Exit) {
        let Some(watching) = self.relations.lock().take(key) else { return };
        self.tell(&Control::Unwatch { key });
        let Some(Control::Link { to, to_life: to_incarnation, from, from_life: from_incarnation }) = watching.link() else {
            return;
        };
        let reason = frame::portable(why);
        let ended = move |after| Control::LinkEnded {
            to,
            to_life: to_incarnation,
            from,
            from_life: from_incarnation,
            reason,
            after,
        };
        self.tell_exit(from_incarnation.counter, ended);
    }

    /// Sends the exit notice of the actor with this counter after all its messages.
    fn tell_exit(&self, counter: u64, notice: impl FnOnce(u64) -> Control + Send + 'static) {
        self.after_held(move |peer| peer.after_put(peer.outbox.control_after(Some(counter), notice)));
    }

    pub(crate) fn connect(
        self: &Arc<Self>,
        id: u64,
        to: Address,
        protocol: &'static str,
        version: u16,
        reply: Reply<Address>,
    ) {
        let Some(mut relations) = self.own_relations() else {
            return self.target().connect(id, to, protocol, version, reply);
        };
        let connecting = Connecting { to, protocol, version, reply };
        let frame = connecting.frame(id);
        relations.connecting.insert(id, connecting);
        self.tell(&frame);
    }

    // --- incoming requests ------------------------------------------------------------------------------------------

    /// Records that `from` links to the target of the peer's next watch.
    pub(crate) fn on_link(&self, from: Address) {
        self.relations.lock().linking = Some(from);
    }

    pub(crate) fn on_watch(self: &Arc<Self>, core: &Arc<NodeCore>, key: u64, name: &str, incarnation: Option<Incarnation>) {
        let (known, capacity, linking) = {
            let mut relations = self.relations.lock();
            (
                relations.watched.get(&key).map(|incarnation| **incarnation),
                relations.has_capacity(),
                relations.linking.take(),
            )
        };
        if let Some(incarnation) = known {
            return self.tell(&Control::Watching { key, life: incarnation });
        }
        let refuse = |reason: Exit| {
            let gone = move |after| Control::Exited { key, life: incarnation, reason, after };
            match incarnation {
                // The actor's last messages may still be in flight.
                Some(incarnation) => self.tell_exit(incarnation.counter, gone),
                None => self.tell(&gone(0)),
            }
        };
        // Only executors are restricted. Watches from other roles are harmless.
        if core.confines(self.role()) && !core.ports.admit(name, Role::Executor) {
            return refuse(Exit::NoSuchActor);
        }
        if !capacity {
            return refuse(Exit::failed("too many monitors from this peer"));
        }
        let slot = core.registry.get(name);
        // An incarnation that waits for its children has not exited yet. Its reason is reported when it does.
        let held = slot.as_ref().map(|slot| Incarnation { node: core.incarnation, counter: present(&**slot) });
        let (Some(slot), Some(held)) = (slot, held) else { return refuse(Exit::NoSuchActor) };
        if held.counter == 0 || incarnation.is_some_and(|incarnation| incarnation != held) {
            return refuse(Exit::NoSuchActor);
        }
        if let Some(from) = linking.filter(|_| !self.is_restricted()) {
            self.linked(core, &slot, held, from);
        }
        let peer = Arc::downgrade(self);
        let tell = move |notice: &ExitNotice| {
            if let Some(peer) = peer.upgrade() {
                peer.watched_ended(key, held, &notice.reason);
            }
        };
        // Report the incarnation before its exit can be reported.
        self.tell(&Control::Watching { key, life: held });
        if !self.relations.lock().watched_by_peer(key, &slot, held, tell) {
            refuse(Exit::NoSuchActor);
        }
    }

    /// Links an actor of the peer to a local incarnation, unless that has started without opening a port that admits the
    /// peer.
    fn linked(&self, core: &NodeCore, slot: &Arc<dyn AnySlot>, incarnation: Incarnation, from: Address) {
        let Some(network) = self.network() else { return };
        let (head, role) = (slot.head(), self.role());
        // Check in this order: an actor that has finished starting has opened its ports.
        if !head.is_starting() && !core.ports.admit(&head.name, role) {
            return;
        }
        let mut relations = self.relations.lock();
        let enters = || with_links(slot, incarnation.counter, |links| links.came(from.clone(), role)) == Some(true);
        if relations.may_watch() && enters() {
            let watcher =
                Watcher::Local { slot: Arc::downgrade(slot), counter: incarnation.counter, relation: Relation::Link };
            self.enter(&mut relations, network.next_key(), from, watcher, None);
        }
    }

    fn watched_ended(&self, key: u64, incarnation: Incarnation, reason: &Exit) {
        if self.relations.lock().watched.remove(&key).is_none() {
            return;
        }
        let reason = frame::portable(reason);
        let ended = move |after| Control::Exited { key, life: Some(incarnation), reason, after };
        self.tell_exit(incarnation.counter, ended);
    }

    pub(crate) fn on_watching(&self, key: u64, incarnation: Incarnation) {
        let mut relations = self.relations.lock();
        if !relations.holds(key, incarnation) {
            drop(relations.take(key));
            self.tell(&Control::Unwatch { key });
        }
    }

    pub(crate) fn on_unwatch(&self, key: u64) {
        self.relations.lock().watched.remove(&key);
    }

    /// Whether any local watcher awaits this exit frame.
    pub(crate) fn awaits(&self, end: &Control) -> bool {
        let relations = self.relations.lock();
        match end {
            Control::Exited { key, .. } => relations.is_watching(*key),
            Control::LinkEnded { to, to_life: to_incarnation, from, from_life: from_incarnation, .. } => {
                !relations.link_watches(from, *from_incarnation, to, *to_incarnation).is_empty()
            }
            _ => true,
        }
    }

    /// Processes an exit or shutdown frame whose preceding messages have all arrived.
    pub(crate) fn ended(self: &Arc<Self>, end: Control) {
        let Some(core) = self.core() else { return };
        if matches!(end, Control::Bye { .. }) {
            return self.lost(&core, Loss::Ended);
        }
        let mut relations = self.relations.lock();
        let (keys, incarnation, reason) = match end {
            Control::Exited { key, life: incarnation, reason, .. } => (vec![key], incarnation, reason),
            Control::LinkEnded { to, to_life: to_incarnation, from, from_life: from_incarnation, reason, .. } => {
                (relations.link_watches(&from, from_incarnation, &to, to_incarnation), Some(from_incarnation), reason)
            }
            _ => return,
        };
        let mut ended: Vec<Watching> = keys.into_iter().filter_map(|key| relations.take(key)).collect();
        ended.iter().for_each(|watching| relations.incarnation_ended(&watching.target.name, incarnation));
        // End the link now, although earlier messages may be backlogged, so that an unlink before delivery suppresses the
        // notice.
        ended.retain(|watching| watching.watcher.learns_of(&watching.target));
        drop(relations);
        ended.into_iter().for_each(|watching| self.notify(&core, watching, reason.clone()));
    }

    pub(crate) fn on_unlink(
        &self,
        to: &str,
        to_incarnation: Option<Incarnation>,
        from: &str,
        from_incarnation: Incarnation,
    ) {
        let mut relations = self.relations.lock();
        for key in relations.link_watches(from, from_incarnation, to, to_incarnation) {
            self.tell(&Control::Unwatch { key });
            if let Some(watching) = relations.take(key) {
                watching.watcher.with_links(|links| links.end(&watching.target));
            }
        }
    }

    pub(crate) fn on_connect(
        &self,
        core: &Arc<NodeCore>,
        id: u64,
        name: &str,
        incarnation: Option<Incarnation>,
        protocol: (&str, u16),
    ) {
        let result = (|| {
            let counter = core.registry.get(name).map(|slot| slot.counter()).filter(|counter| *counter != 0);
            let held = Incarnation { node: core.incarnation, counter: counter.ok_or(AskError::NoSuchActor)? };
            if incarnation.is_some_and(|incarnation| incarnation != held) {
                return Err(AskError::NoSuchActor);
            }
            let port = find_port(core, name, protocol.0, self.role())?;
            if port.wire.accepts(protocol.1) { Ok(held) } else { Err(AskError::NotUnderstood) }
        })();
        self.tell(&Control::Connected { id, result });
    }

    pub(crate) fn on_connected(&self, id: u64, result: Result<Incarnation, AskError>) {
        let mut relations = self.relations.lock();
        let Some(connecting) = relations.connecting.remove(&id) else { return };
        if let Ok(incarnation) = result {
            relations.incarnations_of(connecting.to.name.clone(), incarnation);
        }
        drop(relations);
        match result {
            Ok(_) => {
                let asked = connecting.to.life;
                connecting.reply.send(Address::new(connecting.to.name, self.address).with_incarnation(asked));
            }
            Err(cause) => connecting.reply.refuse(cause),
        }
    }
}
