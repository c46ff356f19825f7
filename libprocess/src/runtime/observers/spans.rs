//! Records the spans of handlers, and passes them to a sink. [`crate::spans`] explains the whole.

use std::{
    future::{Future, poll_fn},
    pin::{Pin, pin},
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tracing::Instrument;

use crate::{
    node::{Node, NodeCore},
    runtime::{
        actor::message_context::{self, MessageContext, TraceContext, with_context},
        current::{current_name, current_sender},
        engine::Job,
    },
};

/// Capacity of the span buffer. Further spans are dropped and counted.
pub(crate) const WAITING_MAX: usize = 4096;

/// The export interval.
const EVERY: Duration = Duration::from_secs(1);

/// Maximum number of spans per batch.
const BATCH_MAX: usize = 1024;

/// Timeout for the final export at shutdown.
pub(crate) const LAST_WITHIN: Duration = Duration::from_secs(2);

/// The kind of work that a span covers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SpanKind {
    /// The handler of a message.
    Message,
    /// Work wrapped in [`Node::traced`].
    Work,
}

/// A completed span.
#[derive(Clone, Debug, PartialEq)]
pub struct Span {
    /// The trace id, never 0.
    pub trace: u128,
    /// The span id, never 0.
    pub id: u64,
    /// The span whose handler sent the message; `None` for the first of a trace.
    pub parent: Option<u64>,
    /// The kind of work that a span covers.
    pub kind: SpanKind,
    /// Name of the actor.
    pub actor: String,
    /// Address of its node.
    pub node: String,
    /// Variant of the message, or name of the work.
    pub message: String,
    /// The sender.
    pub from: String,
    /// The start time, since the Unix epoch.
    pub begun: Duration,
    /// The duration.
    pub took: Duration,
    /// `handled`, or the failure.
    pub outcome: String,
}

/// An exporter of spans.
pub trait SpanSink: Send + Sync + 'static {
    /// Exports a batch. On error the batch is dropped, logged and counted in `libprocess/spans_lost`.
    fn take(&self, spans: Vec<Span>) -> Pin<Box<dyn Future<Output = Result<(), String>> + Send>>;
}

/// The spans of a node.
pub(crate) struct Spans {
    /// One in this many messages starts a trace; 0 for none.
    every: u64,
    seen: AtomicU64,
    lost: Arc<AtomicU64>,
    waiting: Mutex<Vec<Span>>,
    sink: Box<dyn SpanSink>,
}

/// An unfinished span.
pub(crate) struct Open {
    spans: Arc<Spans>,
    span: Span,
}

/// The trace that new spans on this thread belong to.
enum Present {
    None,
    Sampled(TraceContext),
    Unsampled,
}

fn present() -> Present {
    match message_context::current().and_then(|msg_context| msg_context.trace) {
        None => Present::None,
        Some(context) if context.flags & 1 == 1 => Present::Sampled(context),
        Some(_) => Present::Unsampled,
    }
}

/// The current trace context as a W3C `traceparent` header, or `None` outside a trace.
pub fn traceparent() -> Option<String> {
    let TraceContext { trace, span, flags } = message_context::current()?.trace?;
    Some(format!("00-{trace:032x}-{span:016x}-{flags:02x}"))
}

/// The context of a new child span of `parent`, or of a root span.
fn next(core: &NodeCore, parent: Option<TraceContext>) -> TraceContext {
    let half = || u128::from(core.engine.random());
    let trace = parent.map_or_else(|| (half() << 64 | half()).max(1), |parent| parent.trace);
    TraceContext { trace, span: core.engine.random().max(1), flags: 1 }
}

impl Spans {
    /// Starts a handler's span, and returns it with the context for outgoing messages. Returns `None` if the message neither
    /// belongs to a sampled trace nor starts one.
    pub(crate) fn begin(
        self: &Arc<Self>,
        core: &NodeCore,
        actor: &str,
        message: impl FnOnce() -> String,
        from: u64,
    ) -> Option<(Open, TraceContext)> {
        let parent = match present() {
            Present::Sampled(context) => Some(context),
            Present::Unsampled => return None,
            Present::None if self.every == 0 => return None,
            Present::None if !self.seen.fetch_add(1, Ordering::Relaxed).is_multiple_of(self.every) => return None,
            Present::None => None,
        };
        let context = next(core, parent);
        Some((self.open(core, context, parent, SpanKind::Message, actor.to_owned(), message(), from), context))
    }

    #[allow(clippy::too_many_arguments)] // the fields of a span, named where they are put together
    fn open(
        self: &Arc<Self>,
        core: &NodeCore,
        context: TraceContext,
        parent: Option<TraceContext>,
        kind: SpanKind,
        actor: String,
        message: String,
        from: u64,
    ) -> Open {
        let span = Span {
            trace: context.trace,
            id: context.span,
            parent: parent.map(|parent| parent.span),
            kind,
            actor,
            node: core.address().to_string(),
            message,
            from: core.sender_name(from),
            begun: core.clock.since_epoch(),
            took: Duration::ZERO,
            outcome: String::new(),
        };
        Open { spans: self.clone(), span }
    }

    fn add(&self, span: Span) {
        let mut waiting = self.waiting.lock();
        if waiting.len() >= WAITING_MAX {
            self.lost.fetch_add(1, Ordering::Relaxed);
            return;
        }
        waiting.push(span);
    }

    /// Exports all buffered spans.
    async fn flush(&self) {
        let mut all = std::mem::take(&mut *self.waiting.lock());
        while !all.is_empty() {
            let rest = all.split_off(all.len().min(BATCH_MAX));
            let count = all.len() as u64;
            if let Err(why) = self.sink.take(std::mem::replace(&mut all, rest)).await {
                self.lost.fetch_add(count, Ordering::Relaxed);
                tracing::debug!(%why, count, "cannot export spans");
            }
        }
    }
}

impl Open {
    /// The corresponding `tracing` span.
    pub(crate) fn shown(&self) -> tracing::Span {
        let Span { trace, id, actor, message, .. } = &self.span;
        tracing::info_span!("handle", %actor, %message, trace_id = format!("{trace:032x}"), span_id = format!("{id:016x}"))
    }

    /// Finishes the span, and queues it for export.
    pub(crate) fn end(self, took: Duration, outcome: String) {
        let Open { spans, span } = self;
        spans.add(Span { took, outcome, ..span });
    }
}

/// Guards named work, and ends its span even if the work is dropped.
struct Working {
    core: Arc<NodeCore>,
    open: Option<Open>,
    begun: Duration,
}

impl Working {
    fn end(&mut self, outcome: &str) {
        if let Some(open) = self.open.take() {
            open.end(self.core.clock.now().saturating_sub(self.begun), outcome.to_owned());
        }
    }
}

impl Drop for Working {
    fn drop(&mut self) {
        self.end("given up");
    }
}

impl Node {
    /// Exports spans to `sink` once a second and at shutdown, replacing any earlier sink.
    ///
    /// One in `every` untraced messages starts a trace. With 0, only traces from [`Node::traced`] and other nodes are
    /// recorded. Up to 4,096 spans are buffered, and `libprocess/spans_lost` counts the overflow.
    pub fn export_spans(&self, every: u64, sink: impl SpanSink) {
        let lost = Arc::new(AtomicU64::new(0));
        let counted = lost.clone();
        self.core.metrics.pull("libprocess/spans_lost", move || counted.load(Ordering::Relaxed) as f64);
        let sink = Box::new(sink);
        let spans = Arc::new(Spans { every, seen: AtomicU64::new(0), lost, waiting: Mutex::default(), sink });
        self.core.observers.set_spans(Some(spans.clone()));
        Job::start(self.core.engine.main_worker(), export(Arc::downgrade(&self.core), Arc::downgrade(&spans)));
    }

    /// Stops exporting spans.
    pub fn stop_spans(&self) {
        self.core.observers.set_spans(None);
    }

    /// Runs `work` in a named span, regardless of sampling. The span joins the current trace or starts one, and messages
    /// sent from it propagate that trace.
    ///
    /// ```
    /// # use libprocess::prelude::*;
    /// # async fn order(node: &Node, shop: &Pid<String>) -> Result<(), Exit> {
    /// node.traced("order", || async { shop.tell("two apples".to_owned()) }).await?;
    /// # Ok(()) }
    /// ```
    pub async fn traced<F: Future>(&self, name: &str, work: impl FnOnce() -> F) -> F::Output {
        let parent = match present() {
            Present::Sampled(context) => Some(context),
            Present::None | Present::Unsampled => None,
        };
        let core = &self.core;
        let context = next(core, parent);
        let open = core.observers.spans().map(|spans| {
            let actor = current_name().map_or_else(|| core.sender_name(0), |name| name.to_string());
            spans.open(core, context, parent, SpanKind::Work, actor, name.to_owned(), current_sender())
        });
        let shown = open.as_ref().map_or_else(tracing::Span::none, Open::shown);
        let mut working = Working { core: core.clone(), open, begun: core.clock.now() };
        let msg_context = || MessageContext { trace: Some(context), ..message_context::current().unwrap_or_default() };
        let mut work = pin!(with_context(msg_context(), work).instrument(shown));
        let result = poll_fn(|cx| with_context(msg_context(), || work.as_mut().poll(cx))).await;
        working.end("handled");
        result
    }

    /// Exports the remaining spans at shutdown, if there is a sink.
    pub(crate) fn last_spans(&self) -> Option<impl Future<Output = ()> + use<>> {
        let spans = self.core.observers.spans()?;
        self.stop_spans();
        Some(async move { spans.flush().await })
    }
}

/// Exports spans periodically until the node or the sink is gone.
async fn export(core: Weak<NodeCore>, spans: Weak<Spans>) {
    while let (Some(core), Some(present)) = (core.upgrade(), spans.upgrade()) {
        present.flush().await;
        drop(present);
        core.sleep(EVERY).await;
    }
}
