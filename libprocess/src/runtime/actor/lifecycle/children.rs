//! Termination of an actor with children. Its name is released and its exit reported only after the children have exited,
//! so a restart can reuse their names at once.

use std::{
    future::{Future, poll_fn},
    pin::{Pin, pin},
    sync::{Arc, Weak},
};

use futures_util::future::join_all;
use libprocess_wire::{Answer, Reply};

use super::await_end;
use crate::{
    node::NodeCore,
    runtime::{
        current::current_slot,
        mailbox::{AnySlot, Family, Head},
        supervisor::{Shutdown, end_and_wait},
    },
};

/// An actor that stops with its parent's incarnation.
pub(crate) struct Child {
    pub(crate) slot: Weak<dyn AnySlot>,
    /// How long the child may take to stop.
    pub(crate) shutdown: Shutdown,
}

/// An incarnation that has stopped handling messages but still holds its name.
pub(super) struct Terminating {
    counter: u64,
    /// Signalled if the actor is killed while it terminates.
    hurry: Option<Reply<()>>,
}

/// A live child, its incarnation counter and its shutdown timeout.
pub(super) type Left = (Arc<dyn AnySlot>, u64, Shutdown);

impl Family {
    /// Marks the incarnation as terminating: it accepts no messages, and releases its name after any children have exited.
    /// The result resolves if it is killed meanwhile.
    pub(super) fn part(&mut self, counter: u64) -> Option<Answer<()>> {
        let relations = self.relations.get_or_insert_default();
        let (mut hurry, mut hurried) = (None, None);
        if !relations.children.is_empty() {
            let (reply, answer) = Reply::pair();
            hurried = Some(answer);
            if relations.hurried { reply.send(()) } else { hurry = Some(reply) }
        }
        relations.terminating = Some(Terminating { counter, hurry });
        hurried
    }

    /// Takes the children that are left, in the order of their start.
    pub(super) fn children_left(&mut self) -> Vec<Left> {
        let children = self.relations.as_mut().map(|relations| std::mem::take(&mut relations.children)).unwrap_or_default();
        children
            .into_iter()
            .filter_map(|(incarnation, child)| Some((child.slot.upgrade()?, incarnation, child.shutdown)))
            .collect()
    }

    /// The counter of the terminating incarnation, or 0.
    fn terminating(&self) -> u64 {
        self.relations
            .as_ref()
            .and_then(|relations| relations.terminating.as_ref())
            .map_or(0, |terminating| terminating.counter)
    }

    /// True for the current incarnation of that mailbox, also while its children end.
    pub(super) fn lasts(&self, slot: &dyn AnySlot, counter: u64) -> bool {
        counter != 0 && (slot.counter() == counter || self.terminating() == counter)
    }
}

/// The number of the current incarnation, also while its children end; 0 between incarnations.
pub(crate) fn present(slot: &dyn AnySlot) -> u64 {
    match slot.counter() {
        0 => slot.head().family.lock().terminating(),
        counter => counter,
    }
}

/// Kills the children of an incarnation that waits only for them.
pub(crate) fn hurry(head: &Head, counter: u64) {
    let mut family = head.family.lock();
    let terminating = family.relations.as_mut().and_then(|relations| relations.terminating.as_mut());
    let told =
        terminating.filter(|terminating| terminating.counter == counter).and_then(|terminating| terminating.hurry.take());
    drop(family);
    if let Some(told) = told {
        told.send(());
    }
}

/// Kills an actor and its descendants at once, since they share its shutdown timeout.
pub(crate) fn kill_all(child: &Arc<dyn AnySlot>, incarnation: u64) {
    let mut family = child.head().family.lock();
    if family.lasts(&**child, incarnation) {
        family.relations.get_or_insert_default().hurried = true;
    }
    drop(family);
    child.kill(incarnation);
}

/// Adds a child to the current actor, which is exiting or has abandoned the child's start.
pub(crate) fn adopt(child: &Arc<dyn AnySlot>, incarnation: u64, shutdown: Shutdown) {
    let Some((_, parent)) = current_slot() else { return };
    // A crashing node is torn down from another node.
    if Arc::ptr_eq(&child.head().node, &parent.head().node) {
        let mut family = parent.head().family.lock();
        family
            .relations
            .get_or_insert_default()
            .children
            .insert(incarnation, Child { slot: Arc::downgrade(child), shutdown });
    }
}

/// Stops the children in reverse start order, and waits for them to exit.
pub(super) async fn end_all(node: Arc<NodeCore>, children: Vec<Left>, mut hurried: Option<Answer<()>>) {
    let mut ended = pin!(join_all(children.iter().rev().map(|(child, incarnation, shutdown)| {
        await_end(child, *incarnation);
        end_and_wait(&node, child, *incarnation, *shutdown)
    })));
    poll_fn(|cx| {
        if hurried.as_mut().is_some_and(|told| Pin::new(told).poll(cx).is_ready()) {
            hurried = None;
            children.iter().for_each(|(child, incarnation, _)| kill_all(child, *incarnation));
        }
        ended.as_mut().poll(cx).map(drop)
    })
    .await
}
