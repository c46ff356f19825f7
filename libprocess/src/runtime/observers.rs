//! Hooks around handlers, for live traces, spans, handler times and the simulator's record.
//!
//! With no observer, a message costs one flag load. Handler times are sampled on the first message of every sixteenth turn.

pub(crate) mod handler_times;
pub(crate) mod preview;
pub(crate) mod spans;
pub(crate) mod trace;

use std::{
    fmt::Debug,
    future::Future,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use parking_lot::{Mutex, RwLock};
use tracing::Instrument;

use crate::{
    Context,
    runtime::{
        actor::{
            Actor, Exit,
            context::AnyContext,
            message_context::{self, MessageContext},
        },
        mailbox::AnySlot,
        observers::{
            spans::{Open, Spans},
            trace::{Begun, Traced, Traces},
        },
    },
};

/// Handler times are recorded once an actor has handled this many messages. Before that, only slow ones are.
const TIMED_FROM: u64 = 16;

/// A handler this slow is recorded regardless of the actor's message count.
const SLOW: Duration = Duration::from_millis(1);

/// A node's message observers. They have their own cache line, because every thread reads them for each message.
#[repr(align(64))]
pub(crate) struct Observers {
    on: AtomicBool,
    /// A trace or span sink is active, as opposed to only the simulator's record.
    followed: AtomicBool,
    /// Held while the flags are recomputed and stored.
    finding: Mutex<()>,
    /// A simulated run records every message.
    always: bool,
    pub(crate) traces: Traces,
    spans: RwLock<Option<Arc<Spans>>>,
}

impl Observers {
    pub(crate) fn new(always: bool) -> Observers {
        let (on, followed) = (AtomicBool::new(always), AtomicBool::new(false));
        Observers { on, followed, finding: Mutex::default(), always, traces: Traces::default(), spans: RwLock::default() }
    }

    /// Whether any observer is active.
    #[inline]
    pub(crate) fn look(&self) -> bool {
        self.on.load(Ordering::Relaxed)
    }

    /// Recomputes the flags after an observer was added or removed.
    pub(crate) fn look_again(&self) {
        // Without the lock, a stale result could overwrite a newer one.
        let _finding = self.finding.lock();
        let followed = !self.traces.is_empty() || self.spans.read().is_some();
        self.followed.store(followed, Ordering::Relaxed);
        self.on.store(self.always || followed, Ordering::Relaxed);
    }

    /// Sets or clears the span sink.
    pub(crate) fn set_spans(&self, spans: Option<Arc<Spans>>) {
        let before = std::mem::replace(&mut *self.spans.write(), spans);
        // Dropped outside the lock, because the sink's destructor is user code.
        drop(before);
        self.look_again();
    }

    /// The span sink.
    pub(crate) fn spans(&self) -> Option<Arc<Spans>> {
        self.spans.read().clone()
    }
}

/// The state of an observed message while its handler runs.
pub(crate) struct Observation {
    slot: Arc<dyn AnySlot>,
    variant: u32,
    begun: Duration,
    timed: bool,
    traced: Option<Traced>,
    span: Option<Open>,
}

impl Observation {
    fn end(&mut self, outcome: impl FnOnce() -> String) {
        let head = self.slot.head();
        let took = head.worker.now().saturating_sub(self.begun);
        if std::mem::take(&mut self.timed) && (took >= SLOW || head.handled.load(Ordering::Relaxed) >= TIMED_FROM) {
            let mut family = head.family.lock();
            family.relations.get_or_insert_default().times.get_or_insert_default().note(self.variant, took);
        }
        let (traced, span) = (self.traced.take(), self.span.take());
        if traced.is_none() && span.is_none() {
            return;
        }
        let outcome = outcome();
        if let Some(span) = span {
            span.end(took, outcome.clone());
        }
        if let Some(traced) = traced {
            traced.end(took, outcome);
        }
    }
}

impl Drop for Observation {
    /// Records a handler that did not finish.
    fn drop(&mut self) {
        self.end(|| if std::thread::panicking() { "panicked".to_owned() } else { "killed".to_owned() });
    }
}

impl<A: Actor> Context<A> {
    /// Called before a handler. Returns true if its message is observed.
    #[inline]
    pub(crate) fn observe(&mut self, message: &dyn Debug, variant: u32, from: u64, sent_ms: u32, timed: bool) -> bool {
        let head = &self.slot.head;
        if let Some(trace) = &head.worker.trace {
            trace.message(head.worker.index, self.counter, from, variant, message);
        }
        let wanted = timed || head.node.observers.followed.load(Ordering::Relaxed);
        wanted && self.any().begin_observation(message, variant, from, sent_ms, timed)
    }
}

impl AnyContext<'_> {
    #[cold]
    #[inline(never)]
    fn begin_observation(&mut self, message: &dyn Debug, variant: u32, from: u64, sent_ms: u32, timed: bool) -> bool {
        let head = self.slot.head();
        let core = &head.node;
        let now = head.worker.now();
        let waited_ms = (sent_ms != 0).then(|| u64::from((now.as_millis() as u32).saturating_sub(sent_ms)));
        let begun = Begun { core, to: &head.name, variant, from, waited_ms, message };
        let looks = core.observers.look();
        let traced = if looks && !core.observers.traces.is_empty() { core.observers.traces.begin(&begun) } else { None };
        // Avoid cloning for a message without a span, and locking for one that is only timed.
        let begin = || {
            let spans = core.observers.spans.read();
            let is_hidden = || head.family.lock().relations.as_ref().is_some_and(|relations| relations.hides_spans);
            spans.as_ref().filter(|_| !is_hidden())?.begin(
                core,
                &head.name,
                || core.variants.name(variant).unwrap_or_default(),
                from,
            )
        };
        let span = if looks { begin() } else { None };
        if traced.is_none() && span.is_none() && !timed {
            return false;
        }
        let span = span.map(|(open, context)| {
            // Messages that this handler sends belong to its span.
            message_context::enter(MessageContext {
                trace: Some(context),
                ..message_context::current().unwrap_or_default()
            });
            self.pace.stand();
            open
        });
        let observation = Observation { slot: self.slot.arc(), variant, begun: now, timed, traced, span };
        self.set_observation(Box::new(observation));
        true
    }
}

type Handling<'a> = Pin<Box<dyn Future<Output = Result<(), Exit>> + Send + 'a>>;

/// Handles an observed message.
#[cold]
pub(crate) fn handle<'a, A: Actor>(actor: &'a mut A, message: A::Message, ctx: &'a mut Context<A>) -> Handling<'a> {
    let observation = ctx.take_observation();
    observed(observation, Box::pin(actor.handle(message, ctx)))
}

fn observed(observation: Option<Box<Observation>>, handling: Handling<'_>) -> Handling<'_> {
    Box::pin(async move {
        // Held across the handler, so that the outcome is recorded even if the future is dropped.
        let mut observation = observation;
        let shown = observation.as_ref().and_then(|observation| observation.span.as_ref()).map(Open::shown);
        let result = match shown {
            Some(shown) => handling.instrument(shown).await,
            None => handling.await,
        };
        if let Some(observation) = &mut observation {
            observation.end(|| match &result {
                Ok(()) => "handled".to_owned(),
                Err(exit) => exit.to_string(),
            });
        }
        result
    })
}

#[cfg(test)]
mod tests;
