//! A mailbox's trait implementations: route, runnable, waker and type-erased slot.

use std::{
    any::{Any, TypeId},
    collections::VecDeque,
    fmt::Debug,
    sync::{Arc, atomic::Ordering},
    task::Poll,
    time::Duration,
};

use futures_util::task::ArcWake;
use libprocess_wire::{Address, AnyRoute, AskError, Dropped, Incarnation, Pid, Route, Runtime, Term, dropping_because};

use super::{
    AnySlot, Body, CONTROL, Control, Envelope, Head, LocalActor, Mark, Overflow, SAMPLE, SUSPENDED, Slot, WhenFull,
};
use crate::runtime::{
    actor::{
        Exit, ExitNotice,
        message_context::{self, MessageContext},
    },
    engine::Runnable,
    observers::preview::{self, QueuedMessage},
};

impl<M: Debug + Send + 'static> Runnable for Slot<M> {
    fn run(self: Arc<Self>) {
        self.head.run_state.begin();
        crate::runtime::actor::lifecycle::turn(&self);
        if self.head.run_state.finish() {
            self.head.worker.clone().enqueue(self);
        }
    }
}

impl<M: Debug + Send + 'static> ArcWake for Slot<M> {
    fn wake_by_ref(slot: &Arc<Self>) {
        slot.schedule();
    }
}

impl<M: Debug + Send + 'static> AnySlot for Slot<M> {
    fn head(&self) -> &Head {
        &self.head
    }

    #[inline]
    fn counter(&self) -> u64 {
        self.head.incarnation.load(Ordering::Acquire)
    }

    fn begin(&self, counter: u64, capacity: usize, overflow: Overflow) {
        let mut senders = self.senders.lock();
        senders.capacity = u32::try_from(capacity.max(1)).unwrap_or(u32::MAX);
        senders.overflow = overflow;
        senders.free_slots = senders.capacity.saturating_sub(self.head.remaining.load(Ordering::Relaxed));
        (senders.parked, senders.shared) = (false, 0);
        self.head.killed.store(false, Ordering::Relaxed);
        self.head.held_up.store(0, Ordering::Relaxed);
        let now = self.head.worker.now();
        senders.started_secs = now.as_secs() as u32;
        // In this order, so that a thread that sees this incarnation also sees that it is starting.
        self.head.begin(now);
        self.head.incarnation.store(counter, Ordering::Release);
    }

    fn discard(&self, why: &Exit) {
        let (left, control) = self.end();
        self.drop_entries(left, control, why);
    }

    fn end_and_keep(&self, why: &Exit) {
        let (left, control) = self.end();
        let (kept, others): (VecDeque<_>, _) = left.into_iter().partition(|envelope| envelope.body.is_sent());
        self.head.remaining.store(kept.len() as u32, Ordering::Release);
        *self.batch.lock() = kept;
        self.drop_entries(others, control, why);
    }

    fn discard_kept(&self, why: &Exit) {
        let mut batch = self.batch.lock();
        let senders = self.senders.lock();
        if self.counter() != 0 {
            return;
        }
        let kept = std::mem::take(&mut *batch);
        self.head.remaining.store(0, Ordering::Relaxed);
        drop((senders, batch));
        self.drop_entries(kept, Vec::new(), why);
    }

    fn discard_tagged(&self, tags: &[u32]) -> Vec<u32> {
        let mut batch = self.batch.lock();
        let (discarded, kept): (VecDeque<_>, _) = batch.drain(..).partition(|envelope| tags.contains(&envelope.body.tag()));
        *batch = kept;
        self.head.remaining.store(batch.len() as u32, Ordering::Release);
        drop(batch);
        discarded.iter().map(|envelope| envelope.body.tag()).collect()
    }

    fn control(&self, counter: u64, control: Control) -> Result<(), Control> {
        let mut senders = self.senders.lock();
        if counter == 0 || self.counter() != counter {
            return Err(control);
        }
        match control {
            Control::Suspend => self.head.hold_up(SUSPENDED, true),
            Control::Resume => self.head.hold_up(SUSPENDED, false),
            other => {
                senders.rare.get_or_insert_default().control.push_back(other);
                self.head.hold_up(CONTROL, true);
            }
        }
        senders.parked = false;
        drop(senders);
        self.schedule();
        Ok(())
    }

    fn kill(&self, counter: u64) {
        let senders = self.senders.lock();
        if counter != 0 && self.counter() == counter {
            self.head.killed.store(true, Ordering::Release);
            drop(senders);
            return self.schedule();
        }
        drop(senders);
        crate::runtime::actor::lifecycle::hurry(&self.head, counter);
    }

    fn displaced(&self) -> u64 {
        self.senders.lock().rare.as_ref().map_or(0, |rare| rare.displaced)
    }

    fn mark(&self, counter: u64, mark: Mark) -> Result<(), Mark> {
        let mut senders = self.senders.lock();
        if counter == 0 || self.counter() != counter {
            return Err(mark);
        }
        let wake = self.push(&mut senders, Body::Mark(Box::new(mark)), 0);
        drop(senders);
        if wake {
            self.schedule();
        }
        Ok(())
    }

    fn notice(&self, counter: u64, notice: ExitNotice) {
        self.deliver_reserved(counter, Body::Exit(Box::new(notice)));
    }

    fn tick(&self, counter: u64, arming: u64) {
        self.deliver_reserved(counter, Body::Tick(arming));
    }

    fn started_secs(&self) -> u32 {
        self.senders.lock().started_secs
    }

    fn progress(&self) -> (usize, u64) {
        (self.waiting(), self.head.handled.load(Ordering::Relaxed))
    }

    fn depth(&self) -> (usize, usize, Option<Duration>) {
        let batch = self.batch.lock();
        let senders = self.senders.lock();
        let sent = batch.iter().take(SAMPLE as usize + 1).chain(senders.queue.iter().take(1)).map(|e| e.sent_ms);
        let oldest = sent.filter(|ms| *ms != 0).min();
        let len = batch.len() + senders.queue.len();
        let capacity = senders.capacity as usize;
        drop(senders);
        drop(batch);
        let now = self.head.worker.now().as_millis() as u32;
        (len, capacity, oldest.map(|ms| Duration::from_millis(u64::from(now.saturating_sub(ms)))))
    }

    fn memory(&self) -> (usize, Option<usize>) {
        let places = self.batch.lock().capacity() + self.senders.lock().queue.capacity();
        let incarnation =
            self.future.try_lock().and_then(|future| future.as_ref().map(|incarnation| size_of_val(&**incarnation)));
        (size_of::<Self>() + places * size_of::<Envelope<M>>(), incarnation)
    }

    fn peek(&self, most: usize) -> Vec<QueuedMessage> {
        let now = self.head.worker.now().as_millis() as u32;
        let batch = self.batch.lock();
        let senders = self.senders.lock();
        batch.iter().chain(senders.queue.iter()).take(most).map(|envelope| preview::waiting(envelope, now)).collect()
    }

    fn visit_newest(&self, most: usize, visit: &mut dyn FnMut(u64, &dyn Debug)) {
        let batch = self.batch.lock();
        let senders = self.senders.lock();
        for envelope in batch.iter().chain(&senders.queue).rev().take(most) {
            match &envelope.body {
                Body::Message(message) => visit(envelope.from, message),
                Body::WithContext(contextual) => visit(envelope.from, &contextual.message),
                _ => {}
            }
        }
    }

    fn pid(&self) -> Pid {
        Pid::from_route(self.shared() as Arc<dyn Route<M>>).erase()
    }

    fn own_route(&self, message: TypeId) -> Option<Box<dyn Any>> {
        (message == TypeId::of::<M>()).then(|| Box::new(self.shared() as Arc<dyn Route<M>>) as Box<dyn Any>)
    }

    fn vanish(&self) {
        let (left, control) = self.end();
        let relations = self.head.family.lock().relations.take();
        // The lock is held only if the actor's own code is the caller. The kill then ends it after this turn.
        let future = self.future.try_lock().and_then(|mut future| future.take());
        self.head.killed.store(true, Ordering::Release);
        dropping_because(Dropped::TakenBack, || drop((left, control, relations, future)));
    }

    fn arc(&self) -> Arc<dyn AnySlot> {
        self.shared()
    }

    fn as_any(self: Arc<Self>) -> Arc<dyn Any + Send + Sync> {
        self
    }
}

impl<M: Debug + Send + 'static> AnyRoute for Slot<M> {
    fn address(&self) -> Address {
        Address { name: self.head.name.clone(), node: self.head.node.address(), life: None }
    }

    fn life(&self) -> Option<Incarnation> {
        let counter = self.counter();
        (counter != 0).then_some(Incarnation { node: self.head.node.incarnation, counter })
    }

    fn runtime(&self) -> &dyn Runtime {
        &*self.head.node
    }

    fn runs_now(&self) -> bool {
        crate::runtime::current::has_turn(std::ptr::from_ref(self).cast())
    }

    fn lend_turn(&self) {
        let worker = &self.head.worker;
        // No handoff while observers are active: they expect handlers to run one after another.
        if !self.head.node.observers.look() && crate::runtime::current::works_at(worker) {
            // Save the caller's message context across the handoff.
            let in_work = message_context::current().unwrap_or_default();
            message_context::with_context(in_work, || worker.lend_turn(std::ptr::from_ref(self).cast()));
        }
    }

    fn into_any(self: Arc<Self>) -> Arc<dyn Any + Send + Sync> {
        Arc::new(LocalActor(self))
    }
}

impl<M: Debug + Send + 'static> Route<M> for Slot<M> {
    #[inline]
    fn offer(&self, incarnation: Option<Incarnation>, message: &mut Option<M>) -> Result<(), AskError> {
        self.tell(incarnation, message, WhenFull::None)
    }

    #[inline]
    fn offer_or_wait(&self, incarnation: Option<Incarnation>, message: &mut Option<M>) -> Result<(), AskError> {
        self.tell(incarnation, message, WhenFull::Waits)
    }

    fn ask(&self, incarnation: Option<Incarnation>, message: &mut Option<M>, term: Term) -> Result<(), AskError> {
        let from = crate::runtime::current::current_sender();
        let msg_context = MessageContext::going(Some(term.ends)).unwrap_or_default();
        let told = self.deliver_with_context(incarnation, message, (from, WhenFull::None), msg_context, Some(term.asked));
        self.noted(told, message, from)
    }

    fn poll_room(
        &self,
        _incarnation: Option<Incarnation>,
        _message: Option<&M>,
        cx: &mut std::task::Context<'_>,
    ) -> Poll<()> {
        Slot::poll_room(self, cx)
    }
}

impl<M: Debug + Send + 'static> Slot<M> {
    fn drop_entries(&self, entries: VecDeque<Envelope<M>>, control: Vec<Control>, why: &Exit) {
        for envelope in entries {
            self.dead_letter(envelope, why);
        }
        dropping_because(Dropped::NoSuchActor, || drop(control));
    }

    /// Like `ask` or `offer`, with a tag in the message context.
    pub(crate) fn deliver_tagged(&self, message: &mut Option<M>, term: Option<Term>, tag: u32) -> Result<(), AskError> {
        let from = crate::runtime::current::current_sender();
        let msg_context = MessageContext { tag, ..MessageContext::going(term.map(|term| term.ends)).unwrap_or_default() };
        let told =
            self.deliver_with_context(None, message, (from, WhenFull::None), msg_context, term.map(|term| term.asked));
        self.noted(told, message, from)
    }

    #[inline(always)]
    fn tell(&self, incarnation: Option<Incarnation>, message: &mut Option<M>, sender: WhenFull) -> Result<(), AskError> {
        let (from, msg_context) = message_context::sender();
        let told = match msg_context {
            None => self.deliver(incarnation, message, from, sender),
            Some(msg_context) => self.deliver_with_context(incarnation, message, (from, sender), msg_context, None),
        };
        self.noted(told, message, from)
    }

    /// Records a dead letter if the receiver does not exist.
    #[inline]
    fn noted(&self, told: Result<(), AskError>, message: &Option<M>, from: u64) -> Result<(), AskError> {
        if told == Err(AskError::NoSuchActor)
            && let Some(message) = message
        {
            self.head.node.dead_letters.note(&self.head.name, from, Exit::NoSuchActor, message);
        }
        told
    }
}
