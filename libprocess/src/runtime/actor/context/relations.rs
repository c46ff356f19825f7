//! An actor's children, monitors and links.

use std::{fmt::Debug, sync::Arc};

use libprocess_wire::{Incarnation, Name, Pid};

use super::{AnyContext, Context, local};
use crate::runtime::{
    actor::{
        Actor, Exit, ExitNotice, Relation,
        lifecycle::{Watcher, linked_as, untie, watch, with_links},
        spawn::Spawn,
    },
    mailbox::{AnySlot, Parent},
    supervisor::SupervisorBuilder,
};

/// # Children, monitors and links
/// ```
/// # use libprocess::prelude::*;
/// # #[derive(Debug, Clone, Serialize, Deserialize, Wire)] #[wire(name = "order", version = 1)] struct Order;
/// # async fn example<Shop: Actor<Args = (), Message = Order>>(ctx: &mut Context<Shop>) -> Result<(), Exit> {
/// let branch = ctx.spawn::<Shop>("branch", ()).await?;
/// ctx.stop_child(&branch);
/// # Ok(()) }
/// ```
impl<A: Actor> Context<A> {
    /// Starts a child that stops with this actor. Its exit is reported to [`Actor::exited`].
    pub fn spawn<C: Actor>(&mut self, name: impl Into<Name>, args: C::Args) -> Spawn<C> {
        Spawn::new(self.core().clone(), name.into(), args, Some(self.as_parent()))
    }

    /// Stops a child after it has handled its queued messages. Its exit is reported to [`Actor::exited`].
    pub fn finish_child<M: Debug + Send + 'static>(&mut self, child: &Pid<M>) {
        self.node().finish(child);
    }

    /// Starts a supervisor as a child of this actor.
    pub fn supervisor(&mut self, name: impl Into<Name>) -> SupervisorBuilder {
        SupervisorBuilder::new(self.core().clone(), name.into(), Some(self.as_parent()))
    }

    /// This incarnation as the parent of its children.
    pub(crate) fn as_parent(&mut self) -> Arc<Parent> {
        self.any().as_parent()
    }

    /// Stops a child, and kills it after 5 s. Its exit is reported to [`Actor::exited`].
    pub fn stop_child<M: Debug + Send + 'static>(&mut self, child: &Pid<M>) {
        if let Some((slot, counter)) = local(&child.erase()) {
            crate::runtime::actor::lifecycle::end_child(&slot, counter, crate::runtime::actor::lifecycle::SHUTDOWN);
        }
    }

    /// Monitors an actor's current incarnation. Its exit is reported once to [`Actor::exited`], with the returned id.
    pub fn monitor<M: 'static>(&mut self, pid: &Pid<M>) -> u64 {
        self.any().monitor(pid.erase())
    }

    /// Removes a monitor. A notice that is already queued still arrives, unless you call [`Context::flush`].
    pub fn demonitor<M: 'static>(&mut self, pid: &Pid<M>, reference: u64) {
        self.any().demonitor(pid.erase(), reference);
    }

    /// Discards the monitor's notice, whether it is already queued or arrives later.
    pub fn flush(&mut self, reference: u64) {
        self.any().flush(reference);
    }

    /// Links this actor to another, so that failure propagates both ways. Linking twice has no further effect.
    ///
    /// Failure propagates to a remote actor only if it has a port that admits this node. Each call with a name-bound remote
    /// PID queries that node for the current incarnation; a pinned PID ([`Pid::pin`]) avoids that.
    pub fn link<M: 'static>(&mut self, pid: &Pid<M>) {
        self.any().link(pid.erase());
    }

    /// Removes a link in both directions, and discards its notice if one is queued.
    pub fn unlink<M: 'static>(&mut self, pid: &Pid<M>) {
        self.any().unlink(pid.erase());
    }
}

impl AnyContext<'_> {
    fn as_parent(&mut self) -> Arc<Parent> {
        let (slot, counter) = (self.slot.arc(), self.counter);
        let rare = self.rare();
        rare.as_parent.get_or_insert_with(|| Arc::new(Parent { slot: Arc::downgrade(&slot), counter })).clone()
    }

    /// Removes the child, monitor or link that the notice reports. Returns false if the monitor or link was already removed.
    pub(crate) fn expects(&mut self, notice: &ExitNotice) -> bool {
        match notice.relation {
            Relation::Child => {
                if let Some(incarnation) = notice.pid.incarnation()
                    && let Some(relations) = self.slot.head().family.lock().relations.as_mut()
                {
                    relations.children.remove(&incarnation.counter);
                }
                true
            }
            Relation::Monitor(reference) => self.rare.as_mut().is_some_and(|rare| rare.monitored.remove(&reference)),
            Relation::Link => {
                let (ended, me) = (linked_as(&notice.pid), self.slot.head());
                let end = me.family.lock().relations.as_mut().and_then(|relations| relations.links.read(&ended));
                end.is_some_and(|end| end.concerns(me))
            }
        }
    }

    fn monitor(&mut self, pid: Pid) -> u64 {
        let rare = self.rare();
        rare.monitors += 1;
        let reference = rare.monitors;
        rare.monitored.insert(reference);
        self.watch(self.at_hand(pid), Relation::Monitor(reference));
        reference
    }

    fn demonitor(&mut self, pid: Pid, reference: u64) {
        let (me, pid, relation) = (self.slot.arc(), self.at_hand(pid), Relation::Monitor(reference));
        let in_time = match local(&pid) {
            Some((slot, _)) => remove_watcher(&slot, &me, self.counter, relation),
            None => self.core().unwatch_far(&pid, &me, self.counter, relation),
        };
        if in_time {
            self.flush(reference);
        }
    }

    fn flush(&mut self, reference: u64) {
        if let Some(rare) = self.rare.as_mut() {
            rare.monitored.remove(&reference);
        }
    }

    fn link(&mut self, pid: Pid) {
        let other = self.at_hand(pid);
        match local(&other) {
            Some((slot, counter)) => self.link_here(other, &slot, counter),
            None if other.address().node == self.core().address() => self.link_nobody(other),
            None => self.watch(other, Relation::Link),
        }
    }

    fn link_here(&mut self, other: Pid, slot: &Arc<dyn AnySlot>, counter: u64) {
        // A name resolves to its current incarnation, if any.
        let holder = Incarnation { node: slot.head().node.incarnation, counter };
        let other = if counter == 0 { other } else { other.with_incarnation(Some(holder)) };
        self.enter_link(&other, Some(slot));
        let me = linked_as(&self.this_incarnation());
        if with_links(slot, counter, |links| links.enter(me, Some(&self.slot.arc()))).is_none() {
            self.link_nobody(other);
        }
    }

    /// Links to an actor that no longer exists, which yields an ordinary exit notice.
    fn link_nobody(&mut self, other: Pid) {
        self.enter_link(&other, None);
        self.slot.notice(self.counter, ExitNotice { pid: other, reason: Exit::NoSuchActor, relation: Relation::Link });
    }

    fn enter_link(&self, other: &Pid, slot: Option<&Arc<dyn AnySlot>>) {
        let other = linked_as(other);
        with_links(&self.slot.arc(), self.counter, |links| links.enter(other, slot));
    }

    fn unlink(&mut self, pid: Pid) {
        let (me, other) = (self.slot.arc(), self.at_hand(pid.clone()));
        untie(&me, &linked_as(&self.this_incarnation()), &linked_as(&other));
        // The link is recorded under this address if the name was unregistered at the time.
        with_links(&me, self.counter, |links| links.cut(&pid.address()));
        if local(&other).is_none() {
            self.core().unwatch_far(&other, &me, self.counter, Relation::Link);
        }
    }

    fn this_incarnation(&self) -> Pid {
        self.slot.pid().with_incarnation(Some(Incarnation { node: self.core().incarnation, counter: self.counter }))
    }

    /// Resolves a PID again: a local PID that was received while its name was unregistered has no route.
    fn at_hand(&self, pid: Pid) -> Pid {
        let core = self.core();
        if local(&pid).is_none() && pid.address().node == core.address() { core.untyped(&pid.address()) } else { pid }
    }

    fn watch(&mut self, pid: Pid, relation: Relation) {
        let watcher = Watcher::Local { slot: Arc::downgrade(&self.slot.arc()), counter: self.counter, relation };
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

/// Returns false if the watcher is missing because it was already notified.
fn remove_watcher(of: &Arc<dyn AnySlot>, watcher: &Arc<dyn AnySlot>, counter: u64, relation: Relation) -> bool {
    let mut family = of.head().family.lock();
    let Some(relations) = family.relations.as_mut() else { return false };
    // Search from the end: most removed monitors are recent ones that last for a single request.
    let at = relations.watchers.iter().rposition(|held| match held {
        Watcher::Local { slot, counter: held_counter, relation: held_relation } => {
            *held_counter == counter && *held_relation == relation && std::ptr::addr_eq(slot.as_ptr(), Arc::as_ptr(watcher))
        }
        Watcher::Call { .. } => false,
    });
    at.map(|at| relations.watchers.remove(at)).is_some()
}
