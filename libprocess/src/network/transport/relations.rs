//! Monitors, links and pending connects between two nodes.
//!
//! Their frames are resent until acknowledged, so no exit is missed. They end with the association.
//!
//! An actor that links to a remote one monitors it and reports its own exit unprompted. The other side thus needs no
//! request, which could arrive too late or be refused.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    sync::Arc,
};

use libprocess_wire::{Address, Incarnation, Name, Reply};

use super::frame::Control;
use crate::runtime::{
    actor::{
        ExitNotice, Relation,
        lifecycle::{Watcher, when_ended},
    },
    mailbox::AnySlot,
};

/// Maximum number of cached incarnations of a peer's actors.
const INCARNATIONS_MAX: usize = 4096;

/// Maximum number of local actors that one peer may watch.
pub(crate) const WATCHED_MAX: usize = 1 << 18;

/// Minimum number of new watches between sweeps for abandoned ones.
const ENTERED_MIN: usize = 256;

/// An actor of the peer that is watched from here, or that linked itself to one of this node.
pub(crate) struct Watching {
    /// Includes the incarnation once the peer has reported it.
    pub(crate) target: Address,
    pub(crate) watcher: Watcher,
    /// The watcher's name, if it is an actor.
    pub(crate) by: Option<Name>,
    /// The watcher's incarnation, if it initiated a link. Its exit is reported to the peer while this is held.
    linker: Option<Arc<Incarnation>>,
    /// Incarnations that the watcher unlinked before the peer reported which one this watch is bound to.
    unlinked: BTreeSet<Incarnation>,
}

impl Watching {
    /// The frames that register this watch with the peer. A link that the peer initiated needs none.
    fn frames(&self, key: u64) -> Vec<Control> {
        let watch = || Control::Watch { key, name: self.target.name.as_ref().to_owned(), life: self.target.life };
        match self.link() {
            // `Link` goes first, because it applies to the incarnation that the next watch finds.
            Some(link) => vec![link, watch()],
            None if self.watcher.is_link() => Vec::new(),
            None => vec![watch()],
        }
    }

    /// The `Link` frame, if a local actor initiated the link.
    pub(crate) fn link(&self) -> Option<Control> {
        let (from, from_incarnation) = (self.by.as_ref()?.as_ref().to_owned(), **self.linker.as_ref()?);
        Some(Control::Link {
            to: self.target.name.as_ref().to_owned(),
            to_life: self.target.life,
            from,
            from_life: from_incarnation,
        })
    }

    /// The names of the target and the watcher, if the watcher is an actor.
    fn pair(&self) -> Option<(Name, Name)> {
        self.by.as_ref().map(|by| (self.target.name.clone(), by.clone()))
    }

    fn is_by(&self, slot: &Arc<dyn AnySlot>, counter: u64, relation: Relation) -> bool {
        match &self.watcher {
            Watcher::Local { slot: held, counter: held_counter, relation: held_relation } => {
                *held_counter == counter && *held_relation == relation && std::ptr::addr_eq(held.as_ptr(), Arc::as_ptr(slot))
            }
            Watcher::Call { .. } => false,
        }
    }

    /// Whether unlinking `incarnation` (any incarnation for `None`) removes this watch. If its incarnation is still unknown, the
    /// unlink is recorded.
    fn is_taken_back(&mut self, incarnation: Option<Incarnation>) -> bool {
        if let (Some(incarnation), None) = (incarnation, self.target.life) {
            self.unlinked.insert(incarnation);
        }
        incarnation.is_none() || incarnation == self.target.life
    }

    /// Binds the watch to the reported incarnation. Returns false if the watcher has already linked or unlinked that one.
    fn holds(&mut self, incarnation: Incarnation) -> bool {
        if self.target.life.is_some() {
            return true;
        }
        self.target.life = Some(incarnation);
        let enter = || self.watcher.with_links(|links| links.enter(self.target.clone(), None));
        !self.watcher.is_link() || !self.unlinked.contains(&incarnation) && enter() == Some(true)
    }
}

/// A pending connect request.
pub(crate) struct Connecting {
    pub(crate) to: Address,
    pub(crate) protocol: &'static str,
    pub(crate) version: u16,
    pub(crate) reply: Reply<Address>,
}

impl Connecting {
    pub(crate) fn frame(&self, id: u64) -> Control {
        let (name, protocol) = (self.to.name.as_ref().to_owned(), self.protocol.to_owned());
        Control::Connect { id, name, life: self.to.life, protocol, version: self.version }
    }
}

#[derive(Default)]
pub(crate) struct Relations {
    /// Boxed, because most peers have one and a B-tree node has space for eleven.
    watching: BTreeMap<u64, Box<Watching>>,
    /// The size of `watching` that triggers the next sweep.
    watching_many: usize,
    /// Keys of actors' watches, by remote and local actor name.
    pairs: BTreeMap<(Name, Name), Vec<u64>>,
    /// Local incarnations that the peer watches. Each entry keeps its watcher active.
    pub(crate) watched: BTreeMap<u64, Arc<Incarnation>>,
    /// The remote actor that links to the target of the peer's next watch.
    pub(crate) linking: Option<Address>,
    pub(crate) connecting: BTreeMap<u64, Connecting>,
    incarnations: BTreeMap<Name, Incarnation>,
}

impl Relations {
    /// Whether any watch or connect needs a connection to the peer.
    pub(crate) fn want_link(&self) -> bool {
        !self.watching.is_empty() || !self.connecting.is_empty()
    }

    /// Whether either node watches an actor of the other.
    pub(crate) fn has_watches(&self) -> bool {
        !self.watching.is_empty() || !self.watched.is_empty()
    }

    pub(crate) fn monitored_by(&self, name: &str) -> Vec<Address> {
        let of_actor = self.watching.values().filter(|watching| watching.by.as_deref() == Some(name));
        let monitors = of_actor.filter(|watching| !watching.watcher.is_link() && watching.watcher.waits());
        monitors.map(|watching| watching.target.clone()).collect()
    }

    /// Adds a watch, with the watcher's incarnation if it initiated a link. Returns the frames to send.
    pub(crate) fn watch(
        &mut self,
        key: u64,
        target: Address,
        watcher: Watcher,
        linker: Option<Arc<Incarnation>>,
    ) -> Vec<Control> {
        let by = match &watcher {
            Watcher::Local { slot, .. } => slot.upgrade().map(|slot| slot.head().name.clone()),
            Watcher::Call { .. } => None,
        };
        let watching = Watching { target, watcher, by, linker, unlinked: BTreeSet::new() };
        let frames = watching.frames(key);
        if let Some(pair) = watching.pair() {
            self.pairs.entry(pair).or_default().push(key);
        }
        self.watching.insert(key, Box::new(watching));
        frames
    }

    /// Removes a watch.
    pub(crate) fn take(&mut self, key: u64) -> Option<Watching> {
        let watching = *self.watching.remove(&key)?;
        if let Some(pair) = watching.pair()
            && let Entry::Occupied(mut keys) = self.pairs.entry(pair)
        {
            keys.get_mut().retain(|held| *held != key);
            if keys.get().is_empty() {
                keys.remove();
            }
        }
        Some(watching)
    }

    /// Removes all watches of a lost peer, and returns those to notify.
    pub(crate) fn lose(&mut self) -> Vec<Watching> {
        let watching = std::mem::take(&mut self.watching).into_values().map(|watching| *watching);
        let (known, unknown): (Vec<_>, Vec<_>) = watching.partition(|watching| watching.target.life.is_some());
        // Known incarnations first, so that an actor that linked both to an incarnation and by name learns the incarnation.
        known.into_iter().chain(unknown).filter(|watching| watching.watcher.learns_of(&watching.target)).collect()
    }

    /// All watches.
    pub(crate) fn into_watching(self) -> impl Iterator<Item = (u64, Watching)> {
        self.watching.into_iter().map(|(key, watching)| (key, *watching))
    }

    /// Removes abandoned watches, and returns their keys. Sweeping after each 25% of growth has a constant amortised cost,
    /// and wastes little of the peer's limit.
    pub(crate) fn forgotten(&mut self) -> Vec<u64> {
        if self.watching.len() < self.watching_many {
            return Vec::new();
        }
        // Keep a link's initiator, whose exit must still be reported.
        let is_left = |watching: &Watching| watching.linker.is_none() && !watching.watcher.waits();
        let left = self.watching.iter().filter(|(_, watching)| is_left(watching));
        let keys: Vec<u64> = left.map(|(key, _)| *key).collect();
        keys.iter().for_each(|key| drop(self.take(*key)));
        self.watching_many = self.watching.len() + (self.watching.len() / 4).max(ENTERED_MIN);
        keys
    }

    /// Keys of the watches between an actor of the peer and one of that name here.
    fn between(&self, theirs: &Name, here: &Name) -> Vec<u64> {
        self.pairs.get(&(theirs.clone(), here.clone())).cloned().unwrap_or_default()
    }

    /// Whether the actor has a link by name to `target` whose incarnation the peer has not yet reported.
    pub(crate) fn is_linking(&self, target: &Address, slot: &Arc<dyn AnySlot>, counter: u64) -> bool {
        let is_asked = |watching: &Watching| {
            let is_open = watching.target.life.is_none() && watching.unlinked.is_empty();
            is_open && watching.is_by(slot, counter, Relation::Link)
        };
        let keys = self.between(&target.name, &slot.head().name);
        target.life.is_none() && keys.iter().any(|key| self.watching.get(key).is_some_and(|watching| is_asked(watching)))
    }

    /// Removes an actor's watches on a target, and returns their keys.
    pub(crate) fn unwatch(
        &mut self,
        target: &Address,
        slot: &Arc<dyn AnySlot>,
        counter: u64,
        relation: Relation,
    ) -> Vec<u64> {
        let is_meant = |watching: &mut Watching| {
            watching.is_by(slot, counter, relation) && (relation != Relation::Link || watching.is_taken_back(target.life))
        };
        let mut keys = self.between(&target.name, &slot.head().name);
        keys.retain(|key| self.watching.get_mut(key).is_some_and(|watching| is_meant(watching)));
        keys.iter().for_each(|key| drop(self.take(*key)));
        keys
    }

    /// Keys of the watches for a link from the remote actor `from` to a local actor, optionally in one incarnation. There
    /// are two if both sides linked concurrently.
    pub(crate) fn link_watches(
        &self,
        from: &str,
        from_incarnation: Incarnation,
        to: &str,
        to_incarnation: Option<Incarnation>,
    ) -> Vec<u64> {
        let is_of = |watcher: &Watcher| match watcher {
            Watcher::Local { counter, relation: Relation::Link, .. } => {
                to_incarnation.is_none_or(|incarnation| incarnation.counter == *counter)
            }
            _ => false,
        };
        let is_link = |watching: &Watching| watching.target.life == Some(from_incarnation) && is_of(&watching.watcher);
        let mut keys = self.between(&from.into(), &to.into());
        keys.retain(|key| self.watching.get(key).is_some_and(|watching| is_link(watching)));
        keys
    }

    /// Whether a watch with this key exists.
    pub(crate) fn is_watching(&self, key: u64) -> bool {
        self.watching.contains_key(&key)
    }

    /// Binds a watch to the reported incarnation. Returns false if the watch is no longer wanted.
    pub(crate) fn holds(&mut self, key: u64, incarnation: Incarnation) -> bool {
        let Some(watching) = self.watching.get_mut(&key) else { return true };
        let (holds, name) = (watching.holds(incarnation), watching.target.name.clone());
        self.incarnations_of(name, incarnation);
        holds
    }

    /// Remembers the incarnation of an actor of the peer.
    pub(crate) fn incarnations_of(&mut self, name: Name, incarnation: Incarnation) {
        if self.incarnations.len() < INCARNATIONS_MAX || self.incarnations.contains_key(&name) {
            self.incarnations.insert(name, incarnation);
        }
    }

    /// A remote actor's last known incarnation.
    pub(crate) fn incarnation(&self, name: &str) -> Option<Incarnation> {
        self.incarnations.get(name).copied()
    }

    /// Forgets a remote incarnation that has exited.
    pub(crate) fn incarnation_ended(&mut self, name: &str, incarnation: Option<Incarnation>) {
        if incarnation.is_some() && self.incarnation(name) == incarnation {
            self.incarnations.remove(name);
        }
    }

    /// Whether the peer may initiate another link.
    pub(crate) fn may_watch(&self) -> bool {
        self.watching.len() < WATCHED_MAX
    }

    /// True if one more of this node's actors may be watched.
    pub(crate) fn has_capacity(&self) -> bool {
        self.watched.len() < WATCHED_MAX
    }

    /// Registers the peer's watch on a local actor. Returns false if that incarnation has exited.
    pub(crate) fn watched_by_peer(
        &mut self,
        key: u64,
        slot: &Arc<dyn AnySlot>,
        incarnation: Incarnation,
        call: impl FnOnce(&ExitNotice) + Send + 'static,
    ) -> bool {
        let Some(watched) = when_ended(slot, incarnation, call) else { return false };
        self.watched.insert(key, watched);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Probe, seeds, simulate};

    #[test]
    fn one_of_very_many_bonds_is_found_without_a_look_at_the_others() {
        const MANY: u64 = 100_000;
        simulate(seeds(1), async |sim| {
            let node = sim.node("10.0.0.1:5050").start().await;
            let probe = Probe::<u64>::new(&node, "here").await;
            let (slot, counter) = crate::runtime::actor::context::local(&probe.pid().erase()).unwrap();
            let here = Arc::new(probe.pid().pin().incarnation().unwrap());
            let incarnation = Incarnation { node: 7, counter: 1 };
            let far =
                |n: u64| Address::new(format!("far-{n}"), ([10, 0, 0, 2], 1).into()).with_incarnation(Some(incarnation));
            let mut relations = Relations::default();
            for n in 0..MANY {
                let watcher = Watcher::Local { slot: Arc::downgrade(&slot), counter, relation: Relation::Link };
                let frames = relations.watch(n, far(n), watcher, Some(here.clone()));
                assert_eq!(frames.len(), 2, "the peer is told of the link too");
            }
            // With a linear scan per operation, this would take minutes.
            for n in 0..MANY {
                let far = far(n);
                assert_eq!(relations.link_watches(&far.name, incarnation, "here", Some(*here)), [n]);
                assert_eq!(relations.unwatch(&far, &slot, counter, Relation::Link), [n]);
            }
            assert!(!relations.want_link() && relations.pairs.is_empty());
        });
    }
}
