//! One turn of an incarnation on its worker, and the end of an incarnation. None of it depends on the actor's type.

use std::{
    fmt::Debug,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, atomic::Ordering},
    task::{Context as TaskContext, Poll, Waker},
};

use futures_util::task::waker_ref;
use libprocess_wire::{Dropped, Incarnation, dropping_because};

use super::{
    IncarnationFuture, children,
    current_message::{put_aside, settle, take_dropped_requests, take_up},
    panic_text, set_stop_cause,
};
use crate::{
    lock::Lock,
    node::{Evidence, tell_watcher},
    runtime::{
        actor::{Exit, ExitNotice, Relation, message_context, recent_messages::RecentMessages},
        current::{in_turn, with_sender},
        engine::Job,
        mailbox::{AnySlot, Family, Head, Slot},
    },
};

/// Polls the incarnation of a slot once, and ends it if that is due.
#[inline]
pub(crate) fn turn<M: Debug + Send + 'static>(slot: &Arc<Slot<M>>) {
    // The waker takes a reference to the slot only when it is cloned.
    poll_once(&**slot, &slot.head, &slot.future, &waker_ref(slot));
}

fn poll_once(slot: &dyn AnySlot, head: &Head, future: &Lock<Option<IncarnationFuture>>, waker: &Waker) {
    let mut held = future.lock();
    let Some(future) = held.as_mut() else { return };
    let counter = slot.counter();
    let worker = &head.worker;
    worker.running.store(counter, Ordering::Release);
    let exit = with_sender(counter, slot, || {
        if head.is_killed() {
            return Some(head.kill_reason());
        }
        take_up(head);
        let mut cx = TaskContext::from_waker(waker);
        match catch_unwind(AssertUnwindSafe(|| in_turn(std::ptr::from_ref(slot).cast(), || future.as_mut().poll(&mut cx)))) {
            Ok(Poll::Pending) => {
                settle(head);
                if message_context::has_context() {
                    put_aside(head);
                }
                head.go_on();
                None
            }
            Ok(Poll::Ready(exit)) => Some(exit),
            Err(payload) => Some(Exit::Panic(panic_text(&*payload))),
        }
    });
    // In this order, so that a concurrent inspection does not count this turn twice.
    worker.running.store(0, Ordering::Release);
    head.busy_nanos.store(head.busy_nanos.load(Ordering::Relaxed) + worker.lap(), Ordering::Release);
    let Some(exit) = exit else { return };
    let future = held.take();
    drop(held);
    let why = if exit.is_orderly() { Dropped::NoSuchActor } else { Dropped::HandlerFailed };
    // The actor's destructors may panic too. Termination continues regardless.
    let dropped = catch_unwind(AssertUnwindSafe(|| with_sender(counter, slot, || dropping_because(why, || drop(future)))));
    let exit = match dropped {
        Ok(()) => exit,
        Err(payload) => Exit::Panic(panic_text(&*payload)),
    };
    finish(slot, counter, exit);
}

/// Ends an incarnation: queued messages become dead letters, then its children stop, then watchers are notified.
#[cold]
fn finish(slot: &dyn AnySlot, counter: u64, exit: Exit) {
    let head = slot.head();
    let node = &head.node;
    let evidence = Evidence::collect(node, &exit, &RecentMessages::take_for_exit());
    log(slot, &exit, evidence.location.as_deref());
    // Settle the requests that were dropped during termination.
    if exit.is_orderly() {
        settle(head);
    }
    drop(take_dropped_requests(head));
    node.exits.note(&head.name, (head.kind)(), counter, &exit, evidence);
    let hurried = head.family.lock().part(counter);
    let kept_mailbox = head.family.lock().relations.as_ref().and_then(|relations| relations.kept_mailbox.upgrade());
    match kept_mailbox {
        Some(kept) => kept.end_incarnation(slot, &exit),
        None => slot.discard(&exit),
    }
    node.type_totals.on_exit(head);
    let mut family = head.family.lock();
    let (serves, joins) = family.relations.as_ref().map_or((false, false), |relations| (relations.serves, relations.joins));
    let children = family.children_left();
    drop(family);
    if serves && let Some(extension) = node.extension.get() {
        extension.actor_exited(counter);
    }
    if joins {
        node.ending.leave(counter);
    }
    if children.is_empty() {
        drop(hurried);
        return tell(slot, counter, exit);
    }
    let cause = head.cause_for_children(&exit);
    for (child, incarnation, _) in &children {
        set_stop_cause(&**child, *incarnation, &cause);
    }
    let (slot, ended) = (slot.arc(), children::end_all(node.clone(), children, hurried));
    Job::start(&head.worker, async move {
        ended.await;
        tell(&*slot, counter, exit);
    });
}

fn log(slot: &dyn AnySlot, exit: &Exit, location: Option<&str>) {
    let head = slot.head();
    match exit {
        Exit::Panic(text) => {
            tracing::error!(target: LOG_TARGET, actor = %head.name, %text, location, "an actor panicked");
            if let Some(trace) = &head.worker.trace {
                trace.panicked(format!("{} panicked: {text}", slot.pid()));
            }
        }
        exit if exit.is_orderly() => tracing::debug!(target: LOG_TARGET, actor = %head.name, %exit, "actor exited"),
        exit => tracing::warn!(target: LOG_TARGET, actor = %head.name, %exit, "actor exited"),
    }
}

/// Users' log filters name this target.
const LOG_TARGET: &str = "libprocess::runtime::actor::lifecycle";

/// The last step of termination: releases the name and notifies the watchers.
fn tell(slot: &dyn AnySlot, counter: u64, exit: Exit) {
    let head = slot.head();
    let node = &head.node;
    // Must precede releasing the name: the next incarnation may start at once on another thread, with its own parent.
    let Family { parent, relations } = std::mem::take(&mut *head.family.lock());
    let relations = relations.unwrap_or_default();
    node.ports.close(&head.name);
    // Expected references: the worker or the job that stopped the children, this function, and any waiting supervisor.
    let own = if relations.awaited { 3 } else { 2 };
    node.registry.ended(&slot.arc(), own);
    let incarnation = Some(Incarnation { node: node.incarnation, counter });
    let pid = slot.pid().with_incarnation(incarnation);
    let notice = |relation| ExitNotice { pid: pid.clone(), reason: exit.clone(), relation };
    for watcher in relations.watchers {
        tell_watcher(watcher, notice);
    }
    for (linked, incarnation) in relations.links.here() {
        linked.notice(incarnation, notice(Relation::Link));
    }
    if let Some(parent) = parent.filter(|_| !relations.awaited)
        && let Some(slot) = parent.slot.upgrade()
    {
        slot.notice(parent.counter, notice(Relation::Child));
    }
}
