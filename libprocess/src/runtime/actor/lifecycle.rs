//! The life cycle of one incarnation: start, message loop, stop and exit notices.
//!
//! An incarnation is a single future polled by its worker, so a handler that completes on its first poll needs no
//! allocation or task. A panic or kill drops only that future.

mod children;
mod current_message;
mod drop_guard;
mod kept_mailbox;
mod links;
mod stopping;
mod turn;
mod unanswered;
mod watchers;

use std::{
    any::Any,
    collections::{BTreeMap, BTreeSet},
    future::Future,
    pin::Pin,
    sync::{Arc, Weak, atomic::Ordering},
    task::{Context as TaskContext, Poll},
    time::Duration,
};

use libprocess_wire::{LetGo, Reply};

use self::{
    children::Terminating,
    current_message::{succeed, take_dropped_requests},
    drop_guard::DropGuard,
    links::Links,
};
pub(crate) use self::{
    children::{Child, adopt, hurry, kill_all, present},
    current_message::let_go,
    kept_mailbox::KeptMailbox,
    links::{linked_as, untie, with_links},
    stopping::{limit_start, set_stop_cause},
    turn::turn,
    unanswered::{is_answered, note_answer, note_unanswered},
    watchers::{Watcher, watch, when_ended},
};
pub use self::{current_message::after_success, stopping::StopCause};
use crate::{
    Context,
    runtime::{
        actor::{
            Actor, Exit, ExitNotice, Inspection, history,
            message_context::{self, MessageContext, WithContext},
            recent_messages::Handled,
        },
        engine::Fire,
        mailbox::{AnySlot, BUSY_FROM, Body, Control, Envelope, Found, PlainBatch},
        observers::{
            self,
            handler_times::Times,
            preview::{EXIT_NOTICE, INSPECTED, READY, STOPPING, Variants},
        },
        supervisor::{Shutdown, Strategy},
    },
};

pub(crate) type IncarnationFuture = Pin<Box<dyn Future<Output = Exit> + Send>>;

/// Default time for a child to stop before it is killed. A supervisor can override it.
pub(crate) const SHUTDOWN: Duration = Duration::from_secs(5);

/// State that most actors do not need, such as watchers, links and children.
#[derive(Default)]
pub(crate) struct Relations {
    pub(crate) watchers: Vec<Watcher>,
    pub(crate) links: Links,
    /// Keyed by incarnation counter, and therefore in start order.
    pub(crate) children: BTreeMap<u64, Child>,
    terminating: Option<Terminating>,
    /// The children are killed without a grace period.
    hurried: bool,
    /// The parent stops this actor and awaits the exit itself, so it gets no exit notice.
    pub(crate) awaited: bool,
    /// The actor serves HTTP endpoints.
    pub(crate) serves: bool,
    /// See [`hide_spans`](crate::storage::history::hide_spans).
    pub(crate) hides_spans: bool,
    /// A supervisor's strategy, for display.
    pub(crate) strategy: Option<Strategy>,
    /// Handler timings, allocated only when needed.
    pub(crate) times: Option<Box<Times>>,
    /// The actor takes part in its node's shutdown phases.
    pub(crate) joins: bool,
    /// The current message's context, saved between turns.
    msg_context: Option<MessageContext>,
    /// Callbacks to run when the current handler succeeds.
    succeeded: Vec<Box<dyn FnOnce() + Send>>,
    /// Requests that the current handler dropped without replying.
    let_go: Vec<LetGo>,
    /// The deadlines that piped futures inherit.
    unanswered: BTreeSet<Duration>,
    /// Set if it is not the default.
    pub(crate) shutdown: Option<Shutdown>,
    pub(crate) kept_mailbox: Weak<KeptMailbox>,
    pub(crate) history: Option<Arc<dyn crate::runtime::actor::history::History>>,
    stop_cause: Option<Arc<StopCause>>,
    /// Replaces [`Exit::Killed`].
    kill_reason: Option<Box<Exit>>,
}

/// What an incarnation does next.
pub(crate) enum Step<M> {
    Message(M),
    /// An observed message. Boxed to keep the enum small.
    Observed(Box<M>),
    /// An injected fault: panic with this text instead of handling the message.
    Panic(Box<(Arc<str>, M)>),
    Exit(Box<ExitNotice>),
    Inspect(Reply<Inspection>),
    Stop(Exit),
}

struct NextStep<'a, A: Actor>(&'a mut Context<A>);

impl<A: Actor> Future for NextStep<'_, A> {
    type Output = Step<A::Message>;

    #[inline]
    fn poll(mut self: Pin<&mut Self>, _cx: &mut TaskContext<'_>) -> Poll<Self::Output> {
        let ctx = &mut *self.0;
        loop {
            if ctx.pace.left == 0
                && let Some(step) = ctx.between()
            {
                return step;
            }
            let envelope = if ctx.slot.is_held_up() { None } else { ctx.slot.pop() };
            let Some(envelope) = envelope else {
                if let Some(step) = ctx.without_messages() {
                    return step;
                }
                continue;
            };
            ctx.count();
            let Envelope { body, from, sent_ms } = envelope;
            if let Some(step) = ctx.unpack(body, from, sent_ms) {
                return Poll::Ready(step);
            }
        }
    }
}

impl<A: Actor> Context<A> {
    /// Fast path: returns the current batch if its next message needs no extra bookkeeping.
    #[inline(always)]
    fn plain_batch(&self) -> Option<PlainBatch<'_, A::Message>> {
        let head = &self.slot.head;
        let looked_at = self.pace.is_fresh() && head.worker.times_turn() || head.node.observers.look();
        if self.pace.left == 0 || looked_at || self.slot.is_held_up() { None } else { self.slot.plain_batch() }
    }

    /// Counts a message against the time slice and in the actor's total.
    #[inline]
    fn count(&mut self) {
        self.pace.left -= 1;
        let head = &self.slot.head;
        head.handled.store(head.handled.load(Ordering::Relaxed) + 1, Ordering::Relaxed);
    }

    /// Records the current message, and returns its variant number.
    #[inline]
    fn note(&mut self, message: &A::Message, from: u64) -> u32 {
        let head = &self.slot.head;
        let busy = || head.handled.load(Ordering::Relaxed) >= BUSY_FROM;
        let number = match A::__wrapped_variant(message, &head.node.variants) {
            Some(variant) => variant.0,
            None => Variants::number(&mut self.variants, message, &head.node.variants, busy),
        };
        head.current.store(number, Ordering::Relaxed);
        self.recent.record(Handled { variant: number, from });
        number
    }

    /// Chooses the next step when the batch is empty. Returns `None` if messages have arrived.
    #[inline(never)]
    fn without_messages(&mut self) -> Option<Poll<Step<A::Message>>> {
        match self.slot.find() {
            Found::Messages => self.meet(),
            Found::Control(Control::Stop(exit)) => return Some(Poll::Ready(Step::Stop(exit))),
            Found::Control(Control::Inspect(reply)) => return Some(Poll::Ready(Step::Inspect(reply))),
            Found::Control(Control::Panic(text)) => self.plant(text),
            Found::Control(Control::Suspend | Control::Resume) => {}
            Found::Nothing => {
                self.rest();
                self.slot.head.current.store(0, Ordering::Relaxed);
                return Some(Poll::Pending);
            }
        }
        None
    }

    /// Unpacks a mailbox entry that is not a plain message. Returns `None` if there is nothing left to do for it.
    #[inline(never)]
    fn unpack(&mut self, body: Body<A::Message>, from: u64, sent_ms: u32) -> Option<Step<A::Message>> {
        match body {
            Body::Message(message) => Some(self.begin(message, from, sent_ms)),
            Body::Timer(timer) => {
                let (arming, message) = *timer;
                self.any().timer_is_current(arming).then(|| self.begin(message, 0, sent_ms))
            }
            Body::Tick(arming) => self.tick(arming).map(|message| self.begin(message, 0, sent_ms)),
            Body::Exit(notice) => Some(Step::Exit(notice)),
            Body::Own(own) => self.open_own(*own, from, sent_ms),
            Body::Piped(output) => {
                let is_current = self.any().take_pipe_output(output.id, output.is_last);
                if is_current { self.open_own(output.contextual, from, sent_ms) } else { None }
            }
            Body::WithContext(contextual) => self.open(*contextual, from, sent_ms),
            Body::Mark(mark) => self.any().reach(*mark).map(Step::Stop),
        }
    }

    /// Makes `message` the current message.
    #[inline(always)]
    fn begin(&mut self, message: A::Message, from: u64, sent_ms: u32) -> Step<A::Message> {
        if self.is_observed(&message, from, sent_ms) { Step::Observed(Box::new(message)) } else { Step::Message(message) }
    }

    fn is_observed(&mut self, message: &A::Message, from: u64, sent_ms: u32) -> bool {
        let number = self.note(message, from);
        let head = &self.slot.head;
        // A timed turn samples only its first message.
        let timed = self.pace.is_first() && head.worker.times_turn();
        self.observe(message, number, from, sent_ms, timed)
    }

    fn open_own(&mut self, own: WithContext<A::Message>, from: u64, sent_ms: u32) -> Option<Step<A::Message>> {
        if own.msg_context.is_nothing() {
            Some(self.begin(own.message, from, sent_ms))
        } else {
            self.open(own, from, sent_ms)
        }
    }

    /// Makes the message and its context current. Returns `None` if it has expired.
    fn open(&mut self, contextual: WithContext<A::Message>, from: u64, sent_ms: u32) -> Option<Step<A::Message>> {
        let WithContext { msg_context, message } = contextual;
        if msg_context.is_late(self.slot.head.worker.clock.lately()) {
            self.slot.let_go(message, from);
            return None;
        }
        // Enter the context before observing the message, so that its span joins the right trace.
        message_context::enter(MessageContext { from, is_stashed: false, ..msg_context });
        if msg_context.tag != 0 {
            history::resume(&self.slot.head, self.incarnation(), msg_context);
        }
        let step = self.begin(message, from, sent_ms);
        // Force the slow path before the next message, to clear this context.
        self.pace.stand();
        Some(step)
    }

    /// The slow path between two messages. Returns the step to take, if any.
    #[cold]
    fn between(&mut self) -> Option<Poll<Step<A::Message>>> {
        let slice = self.slot.head.node.slice;
        if message_context::has_context() {
            message_context::leave();
            self.pace.go_on(slice);
        }
        if self.is_planted() {
            self.pace.grant_one();
            if let Some(envelope) = self.slot.take_next_message()
                && let (Some(text), Some(message)) = (self.planted(), envelope.body.into_message())
            {
                // The panic happens whether or not the message is observed.
                let _observed = self.is_observed(&message, envelope.from, envelope.sent_ms);
                return Some(Poll::Ready(Step::Panic(Box::new((text, message)))));
            }
        }
        let worker = &self.slot.head.worker;
        if self.pace.left == 0 && self.pace.is_over(slice, || worker.turn_lasts(), || worker.now()) {
            self.pace.rest();
            self.slot.head.current.store(READY, Ordering::Relaxed);
            self.slot.schedule();
            return Some(Poll::Pending);
        }
        None
    }

    /// Called when the mailbox is empty.
    fn rest(&mut self) {
        self.pace.run_dry();
        self.meet();
    }

    /// Forces the slow path for the next message if a panic was injected.
    fn meet(&mut self) {
        if self.is_planted() {
            self.pace.stand();
        }
    }

    fn plant(&mut self, text: Arc<str>) {
        self.set_planted(text);
        self.pace.stand();
    }
}

/// The future of one incarnation.
#[allow(clippy::manual_async_fn)] // an `async fn` would hold its arguments twice, in each of a million actors
pub(crate) fn incarnation<A: Actor>(
    mut ctx: Context<A>,
    args: A::Args,
    started: Reply<Result<(), Exit>>,
) -> impl Future<Output = Exit> + Send {
    async move {
        let mut actor = match A::start(args, &mut ctx).await {
            Ok(actor) => DropGuard::new(actor),
            Err(exit) => {
                started.send(Err(exit.clone()));
                return exit;
            }
        };
        ctx.slot.head.turn_to(0);
        started.send(Ok(()));
        let why = 'incarnation: loop {
            if let Some(exit) = ctx.wanted_exit() {
                break 'incarnation exit;
            }
            let outcome = 'handled: {
                let message = 'message: {
                    'rest: {
                        let from;
                        let message = {
                            let Some(plain_batch) = ctx.plain_batch() else { break 'rest };
                            from = plain_batch.sender();
                            plain_batch.take()
                        };
                        ctx.count();
                        ctx.note(&message, from);
                        break 'message message;
                    }
                    break 'handled match NextStep(&mut ctx).await {
                        Step::Message(message) => break 'message message,
                        Step::Observed(message) => observers::handle(actor.get(), *message, &mut ctx).await,
                        Step::Exit(notice) => {
                            if !ctx.any().expects(&notice) {
                                ctx.goes_unnoticed();
                                continue 'incarnation;
                            }
                            ctx.slot.head.turn_to(EXIT_NOTICE);
                            ctx.recent.record(Handled { variant: EXIT_NOTICE, from: 0 });
                            actor.get().exited(*notice, &mut ctx).await
                        }
                        Step::Panic(planted) => panic_with(*planted),
                        Step::Inspect(reply) => {
                            ctx.slot.head.turn_to(INSPECTED);
                            reply.send(actor.get().inspect());
                            ctx.goes_unnoticed();
                            Ok(())
                        }
                        Step::Stop(exit) => break 'incarnation exit,
                    };
                };
                actor.get().handle(message, &mut ctx).await
            };
            if let Err(exit) = outcome {
                // The callers learn that the actor failed.
                drop(take_dropped_requests(&ctx.slot.head));
                break 'incarnation exit;
            }
            if ctx.slot.head.after.load(Ordering::Relaxed) != 0 {
                succeed(&ctx.slot.head);
            }
        };
        // `stop` must not inherit the last request's deadline.
        message_context::leave();
        ctx.slot.head.turn_to(STOPPING);
        actor.get().stop(&why, &mut ctx).await;
        why
    }
}

/// Raises an injected panic, as if from this message's handler.
fn panic_with<M>((text, _message): (Arc<str>, M)) -> Result<(), Exit> {
    panic!("{text}")
}

pub(crate) fn panic_text(payload: &(dyn Any + Send)) -> Arc<str> {
    if let Some(text) = payload.downcast_ref::<&str>() {
        (*text).into()
    } else if let Some(text) = payload.downcast_ref::<String>() {
        text.as_str().into()
    } else {
        "(no text)".into()
    }
}

/// Asks a child to stop, and kills it after `timeout`.
pub(crate) fn end_child(child: &Arc<dyn AnySlot>, counter: u64, timeout: Duration) {
    set_stop_cause(&**child, counter, &Arc::new(StopCause::Requested));
    if child.control(counter, Control::Stop(Exit::Shutdown)).is_err() {
        return;
    }
    let weak = Arc::downgrade(child);
    let worker = &child.head().worker;
    worker.arm(
        worker.now() + timeout,
        Fire::Run(Box::new(move || {
            if let Some(child) = weak.upgrade() {
                kill_all(&child, counter);
            }
        })),
    );
}

/// Suppresses the exit notice to a parent that awaits the exit directly. The notice would keep the child's memory alive
/// until it is read.
pub(crate) fn await_end(child: &Arc<dyn AnySlot>, counter: u64) {
    let mut family = child.head().family.lock();
    if family.lasts(&**child, counter) {
        family.relations.get_or_insert_default().awaited = true;
    }
}

#[cfg(test)]
mod tests;
