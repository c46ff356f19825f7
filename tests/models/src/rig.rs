//! An actor that notes what it reads from its mailbox. The first thread of a model is its worker.

use std::{
    future::poll_fn,
    pin::pin,
    sync::{Arc, Mutex},
    task::{Context, Poll, Wake, Waker},
};

use libprocess_wire::{Incarnation, Pid};

use crate::{
    actor::Exit,
    engine::Worker,
    libprocess::mailbox::{AnySlot, Body, Control, Found, Mark, Overflow, PlainBatch, Slot},
    primitives::{self, JoinHandle, Ordering, Signal, spawn},
};

/// Reference-counted, to detect leaks and double drops.
pub(crate) type Message = primitives::Arc<u32>;

pub(crate) type Mailbox = Arc<Slot<Message>>;

/// An actor's first incarnation.
pub(crate) const FIRST: Incarnation = Incarnation { node: 0, counter: 1 };

/// Marks an exit notice in the list of handled messages.
pub(crate) const NOTICE: u32 = 1000;

pub(crate) struct Actor {
    pub(crate) slot: Mailbox,
    handled: Arc<Mutex<Vec<u32>>>,
}

impl Actor {
    /// In the queue for its first turn.
    pub(crate) fn queued(capacity: usize, overflow: Overflow) -> Self {
        let slot = Slot::new("actor".into(), Arc::default(), Arc::new(Worker::new()), || "Actor", false);
        let actor = Actor { slot, handled: Arc::default() };
        actor.begin(FIRST.counter, capacity, overflow);
        actor
    }

    /// It had its first turn, and found nothing.
    pub(crate) fn parked(capacity: usize, overflow: Overflow) -> Self {
        let actor = Actor::queued(capacity, overflow);
        actor.turn();
        actor
    }

    /// Starts an incarnation.
    pub(crate) fn begin(&self, counter: u64, capacity: usize, overflow: Overflow) {
        self.slot.begin(counter, capacity, overflow);
        let (slot, handled) = (self.slot.clone(), self.handled.clone());
        *self.slot.future.lock() = Some(Box::pin(poll_fn(move |_| read(&slot, &handled))));
        self.slot.schedule();
    }

    /// Does something to its mailbox from another thread.
    pub(crate) fn meanwhile<T: Send + 'static>(&self, f: impl FnOnce(&Mailbox) -> T + Send + 'static) -> JoinHandle<T> {
        let slot = self.slot.clone();
        spawn(move || f(&slot))
    }

    /// Waits until it is scheduled, and runs it.
    pub(crate) fn turn(&self) {
        self.slot.head.worker.run_next();
    }

    pub(crate) fn run_until(&self, enough: impl Fn(&[u32]) -> bool) {
        while !enough(&self.handled()) {
            self.turn();
        }
    }

    pub(crate) fn run_to_its_end(&self) -> Exit {
        loop {
            self.turn();
            if let Some(exit) = self.slot.head.node.exit.lock().unwrap().take() {
                return exit;
            }
        }
    }

    /// For when the other threads are over.
    pub(crate) fn run_while_queued(&self) {
        self.run_until(|_| self.slot.head.worker.ready.lock().unwrap().is_none());
    }

    /// The messages handled by all incarnations.
    pub(crate) fn handled(&self) -> Vec<u32> {
        self.handled.lock().unwrap().clone()
    }

    pub(crate) fn dead_letters(&self, why: Exit) -> Vec<u32> {
        let noted = self.slot.head.node.dead_letters.0.lock().unwrap();
        noted.iter().filter(|(_, exit)| *exit == why).map(|(number, _)| *number).collect()
    }
}

impl Drop for Actor {
    /// Breaks the reference cycles between the mailbox and its incarnation and worker.
    fn drop(&mut self) {
        // After a failure loom takes no more steps.
        if std::thread::panicking() {
            return std::mem::forget(self.slot.clone());
        }
        self.slot.vanish();
        self.slot.head.worker.ready.lock().unwrap().take();
    }
}

/// Drains the mailbox with the same calls, in the same order, as a real actor.
fn read(slot: &Mailbox, handled: &Mutex<Vec<u32>>) -> Poll<Exit> {
    loop {
        let plain = if slot.is_held_up() { None } else { slot.plain_batch().map(PlainBatch::take) };
        let any = || if slot.is_held_up() { None } else { slot.pop().map(|envelope| envelope.body) };
        let Some(body) = plain.map(Body::Message).or_else(any) else {
            match slot.find() {
                Found::Control(Control::Stop(exit)) => return Poll::Ready(exit),
                Found::Messages | Found::Control(_) => continue,
                Found::Nothing => return Poll::Pending,
            }
        };
        slot.head.handled.store(slot.head.handled.load(Ordering::Relaxed) + 1, Ordering::Relaxed);
        let number = match body {
            Body::Mark(mark) => match *mark {
                Mark::Stop(exit) => return Poll::Ready(exit),
                Mark::Reached(_) | Mark::Deferred(_) => continue,
            },
            Body::Exit(_) => NOTICE,
            body => *body.into_message().unwrap(),
        };
        handled.lock().unwrap().push(number);
    }
}

/// The pid of the name, whichever incarnation holds it.
pub(crate) fn pid(slot: &Mailbox) -> Pid<Message> {
    Pid::from_route(slot.clone())
}

/// Sends a message that must be accepted.
pub(crate) fn tell(slot: &Mailbox, number: u32) {
    pid(slot).tell(Message::new(number)).unwrap();
}

/// Polls again only when it was woken.
pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    let woken = Arc::new(Signal::new());
    let waker = Waker::from(woken.clone());
    let mut future = pin!(future);
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(output) => return output,
            Poll::Pending => woken.wait(),
        }
    }
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.raise();
    }
}

/// Merges and sorts the message numbers of these outcomes.
pub(crate) fn together(fates: &[Vec<u32>]) -> Vec<u32> {
    let mut all = fates.concat();
    all.sort_unstable();
    all
}
