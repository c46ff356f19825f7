//! An actor's links.
//!
//! Each side records a link until it has processed the other's exit. A notice counts only while the link is recorded, so
//! linking twice yields one notice, and unlinking suppresses a queued one.
//!
//! A remote link by name is recorded once the peer reports the incarnation, or can no longer do so. Until then only the
//! transport knows of it. Ended links are kept separately, because an actor on a lost node may be linked again before the
//! notice is read.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::{Arc, Weak},
};

use libprocess_wire::{Address, Pid};

use super::Watcher;
use crate::runtime::{
    actor::{Relation, context::local},
    mailbox::{AnySlot, Head},
    role::Role,
};

/// Placeholder node address for in-process actors, because a node may bind its address after they link.
const HERE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

/// Limit on links that remote actors initiate to one actor. Each may queue a 4 KB notice, regardless of mailbox capacity.
const CAME_MAX: usize = 1 << 14;

/// The other end of a link.
pub(crate) enum End {
    /// An in-process actor, notified through its mailbox.
    Here(Weak<dyn AnySlot>),
    /// A remote or nonexistent actor.
    There,
    /// A remote actor that initiated the link, with its node's role.
    Came(Role),
}

impl End {
    /// Whether this end's exit affects the actor. A peer that no port admits must not be able to fail an actor that the node
    /// may need. Checked when the notice is read, because an actor opens its ports while it starts.
    pub(crate) fn concerns(&self, head: &Head) -> bool {
        match self {
            End::Here(_) | End::There => true,
            End::Came(role) => head.node.ports.admit(&head.name, *role),
        }
    }
}

/// The other ends of an actor's links, keyed by the address in their exit notices.
#[derive(Default)]
pub(crate) struct Links {
    ends: BTreeMap<Address, End>,
    /// Ended remote links whose notices are still unread.
    over: BTreeMap<Address, End>,
    /// Number of links that remote actors initiated.
    came: usize,
}

/// The links to the incarnation in `with`, or to all incarnations if it names none.
fn meant<'a>(held: &'a BTreeMap<Address, End>, with: &'a Address) -> impl Iterator<Item = &'a Address> {
    let is_meant = move |held: &&Address| {
        held.name == with.name && held.node == with.node && (with.life.is_none() || held.life == with.life)
    };
    held.range::<Address, _>(with..).map(|(held, _)| held).take_while(is_meant)
}

/// An actor's key in link tables: the address in its exit notice.
pub(crate) fn linked_as(pid: &Pid) -> Address {
    match local(pid) {
        Some((slot, _)) => Address { name: slot.head().name.clone(), node: HERE, life: pid.incarnation() },
        None => pid.address(),
    }
}

impl Links {
    /// Records a link made by this actor or another in-process actor. Returns false if such a link exists.
    pub(crate) fn enter(&mut self, with: Address, theirs: Option<&Arc<dyn AnySlot>>) -> bool {
        let is_new = self.end(&with).is_none_or(|end| matches!(end, End::Came(_)));
        self.ends.insert(with, theirs.map_or(End::There, |slot| End::Here(Arc::downgrade(slot))));
        is_new
    }

    /// Records a link that a remote actor initiated. Returns false if it exists or the limit is reached.
    pub(crate) fn came(&mut self, with: Address, role: Role) -> bool {
        let has_capacity = self.came < CAME_MAX && !self.ends.contains_key(&with);
        if has_capacity {
            self.came += 1;
            self.ends.insert(with, End::Came(role));
        }
        has_capacity
    }

    /// Removes a link, if it exists.
    pub(crate) fn end(&mut self, with: &Address) -> Option<End> {
        let end = self.ends.remove(with);
        self.taken(end)
    }

    /// Removes the link, if any, whose notice is being read.
    pub(crate) fn read(&mut self, with: &Address) -> Option<End> {
        let end = self.over.remove(with).or_else(|| self.ends.remove(with));
        self.taken(end)
    }

    fn taken(&mut self, end: Option<End>) -> Option<End> {
        self.came -= usize::from(matches!(end, Some(End::Came(_))));
        end
    }

    /// Ends the link to a remote actor. Returns whether to send a notice: not after an unlink, or while one is still unread.
    pub(crate) fn close(&mut self, with: &Address) -> bool {
        // A link by name whose incarnation was never reported is recorded only now.
        let end = self.ends.remove(with).or_else(|| with.life.is_none().then_some(End::There));
        if meant(&self.over, with).next().is_some() {
            self.taken(end);
            return false;
        }
        end.map(|end| self.over.insert(with.clone(), end)).is_some()
    }

    /// Removes the links to the incarnation in `with`, or to all incarnations if it names none.
    pub(crate) fn cut(&mut self, with: &Address) -> Vec<(Address, End)> {
        let meant: Vec<Address> = meant(&self.ends, with).chain(meant(&self.over, with)).cloned().collect();
        meant.into_iter().filter_map(|held| self.read(&held).map(|end| (held, end))).collect()
    }

    /// The linked in-process actors and their incarnations.
    pub(super) fn here(self) -> impl Iterator<Item = (Arc<dyn AnySlot>, u64)> {
        self.ends.into_iter().filter_map(|(with, end)| match end {
            End::Here(slot) => Some((slot.upgrade()?, with.life?.counter)),
            End::There | End::Came(_) => None,
        })
    }

    /// The name of each linked actor, and its node unless that is this one.
    pub(crate) fn ends(&self) -> impl Iterator<Item = (&str, Option<SocketAddr>)> {
        self.ends.keys().map(|end| (&*end.name, (end.node != HERE).then_some(end.node)))
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.ends.len() + self.over.len()
    }
}

/// Updates an incarnation's links. Returns `None` if it has exited.
pub(crate) fn with_links<R>(slot: &Arc<dyn AnySlot>, counter: u64, change: impl FnOnce(&mut Links) -> R) -> Option<R> {
    let mut family = slot.head().family.lock();
    let lasts = family.lasts(&**slot, counter);
    lasts.then(|| change(&mut family.relations.get_or_insert_default().links))
}

/// Removes an actor's links to `with`, and the reverse links of in-process actors, which are keyed by `me`.
pub(crate) fn untie(slot: &Arc<dyn AnySlot>, me: &Address, with: &Address) {
    let cut = slot.head().family.lock().relations.as_mut().map(|relations| relations.links.cut(with));
    for (held, end) in cut.into_iter().flatten() {
        if let (End::Here(theirs), Some(incarnation)) = (end, held.life)
            && let Some(theirs) = theirs.upgrade()
        {
            // The next incarnation of that name has links of its own.
            with_links(&theirs, incarnation.counter, |links| links.end(me));
        }
    }
}

impl Watcher {
    /// Whether this watcher represents a link to a remote actor.
    pub(crate) fn is_link(&self) -> bool {
        matches!(self, Watcher::Local { relation: Relation::Link, .. })
    }

    /// Records the watched remote actor's exit, and returns whether to notify the watcher. A link is notified only once.
    pub(crate) fn learns_of(&self, gone: &Address) -> bool {
        !self.is_link() || self.with_links(|links| links.close(gone)) == Some(true)
    }

    /// Updates the watching actor's links. Returns `None` if it has exited.
    pub(crate) fn with_links<R>(&self, change: impl FnOnce(&mut Links) -> R) -> Option<R> {
        let Watcher::Local { slot, counter, relation: Relation::Link } = self else { return None };
        with_links(&slot.upgrade()?, *counter, change)
    }
}
