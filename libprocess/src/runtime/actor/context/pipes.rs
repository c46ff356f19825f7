//! Named pipes: background futures and streams that the actor can cancel.

use std::{collections::BTreeMap, pin::pin, sync::Arc};

use futures_util::{Stream, StreamExt, future::BoxFuture};
use libprocess_wire::Incarnation;

use super::{AnyContext, Context, TimerName};
use crate::runtime::{
    actor::{
        Actor,
        history::{self, Progress},
        lifecycle::after_success,
        message_context::{self, WithContext},
    },
    engine::{Job, notify::Notify},
    mailbox::{Body, PipeOutput},
};

/// The named pipes of an incarnation. Each stays here until its last message leaves the mailbox.
#[derive(Default)]
pub(super) struct Pipes {
    ids: BTreeMap<TimerName, u64>,
    by_id: BTreeMap<u64, Pipe>,
}

struct Pipe {
    name: TimerName,
    job: Arc<Job>,
    /// That of the message whose handler has started the pipe.
    tag: u32,
    /// Tells a stream that its last item has left the mailbox.
    taken: Option<Arc<Notify>>,
}

/// # Cancellable futures and streams
/// ```
/// # use libprocess::prelude::*;
/// # use futures_util::Stream;
/// #[derive(Debug)]
/// enum Message {
///     Found(Vec<String>),
///     Line(String),
///     EndOfInput,
/// }
///
/// # async fn search(text: &str) -> Vec<String> { Vec::new() }
/// # fn example<A: Actor<Message = Message>>(ctx: &mut Context<A>, lines: impl Stream<Item = String> + Send + 'static) {
/// // The second search replaces the first, whose result never arrives.
/// ctx.pipe_named("search", search("ru"), Message::Found);
/// ctx.pipe_named("search", search("rust"), Message::Found);
///
/// ctx.pipe_stream("input", lines, Message::Line, Message::EndOfInput);
/// ctx.cancel("input");
/// # }
/// ```
impl<A: Actor> Context<A> {
    /// Like [`Context::pipe`], but [`Context::cancel`] can drop the future. Its message then never arrives, even if it is
    /// already queued.
    ///
    /// It replaces any timer, future or stream of the same name.
    pub fn pipe_named<T>(
        &mut self,
        name: impl Into<TimerName>,
        future: impl Future<Output = T> + Send + 'static,
        then: impl FnOnce(T) -> A::Message + Send + 'static,
    ) {
        let name = name.into();
        let id = self.any().next_arming(&name);
        let deliver = self.pipe_outlet(id);
        let work = async move { deliver(then(future.await), true) };
        self.any().start_pipe(name, id, None, Box::pin(work));
    }

    /// Feeds a stream into the mailbox: each item as the message that `each` builds, and then `end`.
    ///
    /// The stream is polled only while none of its items is queued, so a slow actor slows it down, and other messages get their
    /// turn. It is named, replaced and cancelled like a future of [`Context::pipe_named`], and a cancelled one sends no `end`.
    pub fn pipe_stream<T>(
        &mut self,
        name: impl Into<TimerName>,
        stream: impl Stream<Item = T> + Send + 'static,
        mut each: impl FnMut(T) -> A::Message + Send + 'static,
        end: A::Message,
    ) {
        let name = name.into();
        let id = self.any().next_arming(&name);
        let deliver = self.pipe_outlet(id);
        let taken = Arc::new(Notify::default());
        let was_taken = taken.clone();
        let work = async move {
            let mut messages = pin!(stream.map(&mut each));
            while let Some(message) = messages.next().await {
                deliver(message, false);
                was_taken.wait().await;
            }
            deliver(end, true);
        };
        self.any().start_pipe(name, id, Some(taken), Box::pin(work));
    }

    /// A function that puts a message of the pipe into this incarnation's mailbox.
    fn pipe_outlet(&self, id: u64) -> impl Fn(A::Message, bool) + Send + use<A> {
        let mailbox = self.slot.me.clone();
        let counter = self.counter;
        move |message, is_last| {
            if let Some(mailbox) = mailbox.upgrade() {
                let mut msg_context = message_context::going_on().unwrap_or_default();
                if !is_last {
                    // Otherwise the first item's write would complete the message that has started the stream.
                    msg_context.tag = 0;
                }
                let contextual = WithContext { msg_context, message };
                mailbox.deliver_reserved(counter, Body::Piped(Box::new(PipeOutput { id, is_last, contextual })));
            }
        }
    }
}

impl AnyContext<'_> {
    fn start_pipe(&mut self, name: TimerName, id: u64, taken: Option<Arc<Notify>>, work: BoxFuture<'static, ()>) {
        let job = self.pipe(work);
        if taken.is_some() {
            history::report(self.slot.head(), history::current_tag(), Progress::Streaming);
        }
        let pipes = self.rare().pipes.get_or_insert_default();
        pipes.ids.insert(name.clone(), id);
        pipes.by_id.insert(id, Pipe { name, job, tag: history::current_tag(), taken });
    }

    /// Call it when a message of the pipe leaves the mailbox. Returns false if the pipe was cancelled.
    pub(crate) fn take_pipe_output(&mut self, id: u64, is_last: bool) -> bool {
        let Some(pipes) = &mut self.rare().pipes else { return false };
        let Some(pipe) = pipes.by_id.get(&id) else { return false };
        if is_last {
            pipes.ids.remove(&pipe.name);
            pipes.by_id.remove(&id);
            return true;
        }
        if let Some(taken) = &pipe.taken {
            taken.ring();
        }
        let tag = pipe.tag;
        if let Some(history) = history::history_of(self.slot.head()) {
            history.on_progress(tag, Progress::Item);
        }
        self.report_after_success(tag, Progress::ItemHandled);
        true
    }

    pub(super) fn cancel_pipe(&mut self, name: &TimerName) {
        let Some(pipes) = self.rare.as_mut().and_then(|rare| rare.pipes.as_mut()) else { return };
        let Some(Pipe { job, tag, .. }) = pipes.ids.remove(name).and_then(|id| pipes.by_id.remove(&id)) else { return };
        job.cancel();
        // If this handler fails, the message that has started the pipe must be delivered again.
        self.report_after_success(tag, Progress::Cancelled);
    }

    fn report_after_success(&self, tag: u32, progress: Progress) {
        if tag != 0
            && let Some(history) = history::history_of(self.slot.head())
        {
            let incarnation = Incarnation { node: self.core().incarnation, counter: self.counter };
            after_success(incarnation, move || history.on_progress(tag, progress));
        }
    }
}
