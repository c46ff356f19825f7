//! Children, monitors and links of an actor: whose end it brings about, and whose end it learns of.

use std::{fmt::Debug, sync::Arc};

use libprocess_wire::{Life, Name, Pid};

use super::{Context, local};
use crate::{
    actor::{
        Actor, Exit, ExitNotice, Relation,
        lifecycle::{Watcher, linked_as, untie, watch, with_links},
        spawn::Spawn,
    },
    mailbox::{AnySlot, Parent},
    supervisor::Supervising,
};

impl<A: Actor> Context<A> {
    /// Starts a child: it ends with this actor, and its end comes to `exited`.
    pub fn spawn<C: Actor>(&mut self, name: impl Into<Name>, args: C::Args) -> Spawn<C> {
        Spawn::new(self.core().clone(), name.into(), args, Some(self.as_parent()))
    }

    /// Asks a child to end once it has handled all that waits for it now: nothing accepted is lost. Its end comes to
    /// `exited`.
    pub fn finish_child<M: Debug + Send + 'static>(&mut self, child: &Pid<M>) {
        self.node().finish(child);
    }

    /// Starts a supervisor as a child of this actor.
    pub fn supervisor(&mut self, name: impl Into<Name>) -> Supervising {
        Supervising::new(self.core().clone(), name.into(), Some(self.as_parent()))
    }

    /// This life as the parent of its children.
    pub(crate) fn as_parent(&mut self) -> Arc<Parent> {
        let (slot, counter) = (self.any_slot(), self.counter);
        let rare = self.rare.get_or_insert_default();
        rare.as_parent.get_or_insert_with(|| Arc::new(Parent { slot: Arc::downgrade(&slot), counter })).clone()
    }

    /// Enters that a child ended, a monitor told or a link is over; false for a monitor or link that was taken back.
    pub(crate) fn expects(&mut self, notice: &ExitNotice) -> bool {
        match notice.relation {
            Relation::Child => {
                if let Some(life) = notice.pid.life()
                    && let Some(relations) = self.slot.head.family.lock().relations.as_mut()
                {
                    relations.children.remove(&life.counter);
                }
                true
            }
            Relation::Monitor(reference) => self.rare.as_mut().is_some_and(|rare| rare.monitored.remove(&reference)),
            Relation::Link => {
                let (ended, me) = (linked_as(&notice.pid), &self.slot.head);
                let end = me.family.lock().relations.as_mut().and_then(|relations| relations.links.read(&ended));
                end.is_some_and(|end| end.concerns(me))
            }
        }
    }

    /// Asks a child to end, and kills it when it has not after 5 s. Its end comes to `exited`.
    pub fn stop_child<M: Debug + Send + 'static>(&mut self, child: &Pid<M>) {
        if let Some((slot, counter)) = local(&child.erase()) {
            crate::actor::lifecycle::end_child(&slot, counter, crate::actor::lifecycle::SHUTDOWN);
        }
    }

    /// Watches the present life of an actor: its end comes once to `exited` with the returned number.
    pub fn monitor<M: 'static>(&mut self, pid: &Pid<M>) -> u64 {
        let rare = self.rare.get_or_insert_default();
        rare.monitors += 1;
        let reference = rare.monitors;
        rare.monitored.insert(reference);
        self.watch(self.at_hand(pid), Relation::Monitor(reference));
        reference
    }

    /// Takes a monitor back. A notice that already waits still comes, unless [`Context::flush`] takes it away.
    pub fn demonitor<M: 'static>(&mut self, pid: &Pid<M>, reference: u64) {
        let (me, pid, relation) = (self.any_slot(), self.at_hand(pid), Relation::Monitor(reference));
        let in_time = match local(&pid) {
            Some((slot, _)) => remove_watcher(&slot, &me, self.counter, relation),
            None => self.core().unwatch_far(&pid, &me, self.counter, relation),
        };
        if in_time {
            self.flush(reference);
        }
    }

    /// Takes away the notice of a monitor that waits already, or will come: from now on there is none of that number.
    pub fn flush(&mut self, reference: u64) {
        if let Some(rare) = self.rare.as_mut() {
            rare.monitored.remove(&reference);
        }
    }

    /// Shares the fate of another actor, both ways. Whoever links itself again is linked once.
    ///
    /// An actor of another node shares the fate of this one only if it has a door that admits this node. Whoever links itself to
    /// it again by its name asks that node each time which life has the name now; a pid of one life ([`Pid::pin`]) costs nothing.
    pub fn link<M: 'static>(&mut self, pid: &Pid<M>) {
        let other = self.at_hand(pid);
        match local(&other) {
            Some((slot, counter)) => self.link_here(other, &slot, counter),
            None if other.address().node == self.core().address() => self.link_nobody(other),
            None => self.watch(other, Relation::Link),
        }
    }

    fn link_here(&mut self, other: Pid, slot: &Arc<dyn AnySlot>, counter: u64) {
        // A name stands for its present holder, if it has one.
        let holder = Life { node: slot.head().node.life, counter };
        let other = if counter == 0 { other } else { other.with_life(Some(holder)) };
        self.enter_link(&other, Some(slot));
        let me = linked_as(&self.this_life());
        if with_links(slot, counter, |links| links.enter(me, Some(&self.any_slot()))).is_none() {
            self.link_nobody(other);
        }
    }

    /// Whoever comes too late learns it as it learns of any end.
    fn link_nobody(&mut self, other: Pid) {
        self.enter_link(&other, None);
        self.slot.notice(self.counter, ExitNotice { pid: other, reason: Exit::NoSuchActor, relation: Relation::Link });
    }

    fn enter_link(&self, other: &Pid, slot: Option<&Arc<dyn AnySlot>>) {
        let other = linked_as(other);
        with_links(&self.any_slot(), self.counter, |links| links.enter(other, slot));
    }

    /// Ends a link, both ways. From now on no notice of it comes, also if one waits already.
    pub fn unlink<M: 'static>(&mut self, pid: &Pid<M>) {
        let (me, other) = (self.any_slot(), self.at_hand(pid));
        untie(&me, &linked_as(&self.this_life()), &linked_as(&other));
        // By this address it is known if nobody held its name when it was linked.
        with_links(&me, self.counter, |links| links.cut(&pid.address()));
        if local(&other).is_none() {
            self.core().unwatch_far(&other, &me, self.counter, Relation::Link);
        }
    }

    fn this_life(&self) -> Pid {
        self.me().erase().with_life(Some(self.life()))
    }

    /// The way to an actor as it is now: a pid of this node that came in while nobody held its name leads to nobody.
    fn at_hand<M: 'static>(&self, pid: &Pid<M>) -> Pid {
        let (pid, core) = (pid.erase(), self.core());
        if local(&pid).is_none() && pid.address().node == core.address() { core.untyped(&pid.address()) } else { pid }
    }

    fn watch(&mut self, pid: Pid, relation: Relation) {
        let watcher = Watcher::Local { slot: Arc::downgrade(&self.any_slot()), counter: self.counter, relation };
        match local(&pid) {
            Some((slot, counter)) => {
                if watch(&slot, counter, watcher).is_err() {
                    self.slot.notice(self.counter, ExitNotice { pid, reason: Exit::NoSuchActor, relation });
                }
            }
            None => self.core().watch_far(pid, watcher),
        }
    }
}

/// False if it was not there: it was told already.
fn remove_watcher(of: &Arc<dyn AnySlot>, watcher: &Arc<dyn AnySlot>, counter: u64, relation: Relation) -> bool {
    let mut family = of.head().family.lock();
    let Some(relations) = family.relations.as_mut() else { return false };
    // From the end: mostly somebody watches whom it asks until the answer comes, and many others have watched for longer.
    let at = relations.watchers.iter().rposition(|held| match held {
        Watcher::Local { slot, counter: held_counter, relation: held_relation } => {
            *held_counter == counter && *held_relation == relation && std::ptr::addr_eq(slot.as_ptr(), Arc::as_ptr(watcher))
        }
        Watcher::Call { .. } => false,
    });
    at.map(|at| relations.watchers.remove(at)).is_some()
}
