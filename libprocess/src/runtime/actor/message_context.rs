//! Message context: the deadline and trace that travel with a message.
//!
//! ```text
//!   ask ──▶ message with a MessageContext ──▶ handler ──┬── ask:  the nearer deadline, the same trace
//!                                                       ├── tell: the same trace
//!                                                       └── pipe, request: both, also for the resulting message
//!   to another node: MessageContext::going(ends).encode(..) in the message's frame; there MessageContext::decode(..), then
//!   Inlet::deliver(.., context)
//! ```
//!
//! A message without context needs no envelope field or thread-local lookup. The flag for its presence is part of the
//! sender id, which is read anyway.

use std::{cell::Cell, time::Duration};

pub(crate) use crate::runtime::current::has_context;
use crate::runtime::{
    actor::lifecycle::{is_answered, note_answer},
    current::{MessageFlags, sender_and_traced, set_has_context},
};

/// A position in a trace, as in W3C `traceparent`. Its alignment is reduced because 16-byte aligned allocations take twice
/// as long.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(C, packed(8))]
pub(crate) struct TraceContext {
    /// The trace id; never 0.
    pub(crate) trace: u128,
    /// The id of the span that caused the message; never 0.
    pub(crate) span: u64,
    /// The lowest bit is the sampled flag.
    pub(crate) flags: u8,
}

/// A message's deadline and trace.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct MessageContext {
    /// The caller's deadline, on the clock of the node that holds the message.
    pub(crate) deadline: Option<Duration>,
    /// True for a request, which is dropped after its deadline. A message that only continues a request's work is always
    /// handled.
    pub(crate) asked: bool,
    pub(crate) trace: Option<TraceContext>,
    /// The sender id, while the message is being handled. It is not sent.
    pub(crate) from: u64,
    /// How the parent of a hosted actor knows the message, or 0. Piped futures keep it, and other messages do not inherit it.
    pub(crate) tag: u32,
    /// True in a piped future, and for its result. Its deadline holds only until the actor has replied.
    pub(crate) is_piped: bool,
    /// True for a message in the stash, or on its way back from there.
    pub(crate) is_stashed: bool,
}

/// A message and its context, as boxed by `Body::WithContext`.
pub(crate) struct WithContext<M> {
    pub(crate) msg_context: MessageContext,
    pub(crate) message: M,
}

thread_local! {
    /// Valid only while the context flag in the sender id is set.
    static CURRENT: Cell<MessageContext> = const { Cell::new(MessageContext::NONE) };
}

/// The context of the message that this thread is handling.
#[inline]
pub(crate) fn current() -> Option<MessageContext> {
    has_context().then(|| CURRENT.get())
}

/// The context for a future or a message that continues the current work, whether or not the caller still waits.
pub(crate) fn going_on() -> Option<MessageContext> {
    current().map(|msg_context| MessageContext { asked: false, is_piped: true, ..msg_context })
}

/// The deadline that requests from this thread inherit.
#[inline]
pub(crate) fn deadline() -> Option<Duration> {
    let msg_context = current()?;
    let deadline = msg_context.deadline?;
    if msg_context.is_piped && is_answered(deadline) { None } else { Some(deadline) }
}

/// Call it when this thread has replied to a request with that deadline. Later work serves no caller, and inherits nothing.
pub(crate) fn on_reply(deadline: Duration) {
    if let Some(msg_context) = current()
        && msg_context.deadline == Some(deadline)
    {
        CURRENT.set(MessageContext { deadline: None, ..msg_context });
    }
    note_answer(deadline);
}

/// Runs `f` with the given message context.
pub(crate) fn with_context<R>(msg_context: MessageContext, f: impl FnOnce() -> R) -> R {
    struct Restore(MessageContext, MessageFlags);
    impl Drop for Restore {
        fn drop(&mut self) {
            CURRENT.set(self.0);
            set_has_context(self.1);
        }
    }
    let _restore = Restore(CURRENT.replace(msg_context), set_has_context(msg_context.said()));
    f()
}

/// Sets this thread's message context until [`leave`] or the end of the actor's turn.
#[inline(always)]
pub(crate) fn enter(msg_context: MessageContext) {
    CURRENT.set(msg_context);
    set_has_context(MessageFlags::new(true, msg_context.trace.is_some()));
}

/// Clears this thread's message context.
pub(crate) fn leave() {
    set_has_context(MessageFlags::new(false, false));
}

/// Longest encoded form in bytes.
pub(crate) const CONTEXT_MAX: usize = 1 + 8 + 16 + 8 + 1;

const DEADLINE: u8 = 1;
const TRACE: u8 = 2;

impl MessageContext {
    const NONE: MessageContext =
        MessageContext { deadline: None, asked: false, trace: None, from: 0, tag: 0, is_piped: false, is_stashed: false };

    pub(crate) fn is_nothing(&self) -> bool {
        self.deadline.is_none() && self.trace.is_none() && self.tag == 0
    }

    fn said(&self) -> MessageFlags {
        MessageFlags::new(!self.is_nothing(), self.trace.is_some())
    }

    /// The context for a message sent from this thread. `ends` is the deadline of a request.
    pub(crate) fn going(ends: Option<Duration>) -> Option<MessageContext> {
        let trace = current().and_then(|msg_context| msg_context.trace);
        let msg_context = MessageContext { deadline: ends, asked: ends.is_some(), trace, ..MessageContext::NONE };
        (!msg_context.is_nothing()).then_some(msg_context)
    }

    /// True for a request whose deadline has passed.
    pub(crate) fn is_late(&self, now: Duration) -> bool {
        self.asked && self.deadline.is_some_and(|deadline| deadline <= now)
    }

    /// Appends a presence byte, then (little-endian) the remaining time in µs, the trace id, span id and flags.
    pub(crate) fn encode(&self, now: Duration, out: &mut Vec<u8>) {
        let deadline = self.deadline.map_or(0, |_| DEADLINE);
        let trace = self.trace.map_or(0, |_| TRACE);
        out.push(deadline | trace);
        if let Some(at) = self.deadline {
            let left = u64::try_from(at.saturating_sub(now).as_micros()).unwrap_or(u64::MAX);
            out.extend_from_slice(&left.to_le_bytes());
        }
        if let Some(trace) = self.trace {
            out.extend_from_slice(&trace.trace.to_le_bytes());
            out.extend_from_slice(&trace.span.to_le_bytes());
            out.push(trace.flags);
        }
    }

    /// Decodes the output of [`MessageContext::encode`] relative to this node's clock, and returns the number of bytes read.
    /// Truncated input and unknown presence bits yield `None`, since peers must negotiate the format.
    pub(crate) fn decode(bytes: &[u8], now: Duration) -> Option<(MessageContext, usize)> {
        fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
            let (taken, left) = rest.split_first_chunk::<N>()?;
            *rest = left;
            Some(*taken)
        }
        let mut rest = bytes;
        let [what] = take(&mut rest)?;
        if what & !(DEADLINE | TRACE) != 0 {
            return None;
        }
        let mut msg_context = MessageContext::default();
        if what & DEADLINE != 0 {
            let left = Duration::from_micros(u64::from_le_bytes(take(&mut rest)?));
            (msg_context.deadline, msg_context.asked) = (Some(now.saturating_add(left)), true);
        }
        if what & TRACE != 0 {
            let (trace, span) = (u128::from_le_bytes(take(&mut rest)?), u64::from_le_bytes(take(&mut rest)?));
            let [flags] = take(&mut rest)?;
            msg_context.trace = Some(TraceContext { trace, span, flags });
        }
        Some((msg_context, bytes.len() - rest.len()))
    }
}

/// The nearer of a deadline and that of the current message, whose node's clock reads `theirs` when ours reads `ours`.
pub(crate) fn nearer(ends: Duration, ours: Duration, theirs: impl FnOnce() -> Duration) -> Duration {
    match deadline() {
        Some(deadline) => ends.min(ours.saturating_add(deadline.saturating_sub(theirs()))),
        None => ends,
    }
}

/// The sender id and context for an outgoing message that is not a request.
#[inline]
pub(crate) fn sender() -> (u64, Option<MessageContext>) {
    let (from, traced) = sender_and_traced();
    (from, if traced { MessageContext::going(None) } else { None })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::mutations;

    proptest! {
        #[test]
        fn what_is_written_is_read_with_the_time_that_is_left(
            left in proptest::option::of(0u64..1 << 50),
            trace in proptest::option::of((1u128.., 1u64.., any::<u8>())),
            tail in proptest::collection::vec(any::<u8>(), 0..5),
        ) {
            let (here, there) = (Duration::from_secs(7), Duration::from_secs(1_000));
            let trace = trace.map(|(trace, span, flags)| TraceContext { trace, span, flags });
            let msg_context = MessageContext { deadline: left.map(|left| here + Duration::from_micros(left)), asked: left.is_some(), trace, ..MessageContext::NONE };
            let mut bytes = Vec::new();
            msg_context.encode(here, &mut bytes);
            let written = bytes.len();
            prop_assert!(written <= CONTEXT_MAX);
            bytes.extend(tail);
            let deadline = left.map(|left| there + Duration::from_micros(left));
            prop_assert_eq!(MessageContext::decode(&bytes, there), Some((MessageContext { deadline, asked: left.is_some(), trace, ..MessageContext::NONE }, written)));
            prop_assert_eq!(MessageContext::decode(&bytes[..written - 1], there), None);
        }

        #[test]
        fn bytes_of_anybody_are_read_or_refused(bytes in proptest::collection::vec(any::<u8>(), 0..40)) {
            if let Some((_, taken)) = MessageContext::decode(&bytes, Duration::ZERO) {
                prop_assert!(taken <= bytes.len());
            }
        }
    }

    #[test]
    fn what_is_carried_ends_with_the_code_that_carries_it() {
        let trace = Some(TraceContext { trace: 1, span: 2, flags: 1 });
        let outer = MessageContext { deadline: Some(Duration::from_secs(5)), asked: true, trace, ..MessageContext::NONE };
        assert_eq!(current(), None);
        with_context(outer, || {
            assert_eq!(current(), Some(outer));
            with_context(MessageContext::default(), || assert_eq!(current(), None));
            let panicked = std::panic::catch_unwind(|| {
                with_context(MessageContext { trace, ..MessageContext::default() }, || panic!("on purpose"));
            });
            assert!(panicked.is_err());
            assert_eq!(current(), Some(outer));
            assert_eq!(MessageContext::going(None), Some(MessageContext { trace, ..MessageContext::default() }));
            let ours = Duration::from_secs(100);
            assert_eq!(nearer(ours + Duration::from_secs(9), ours, || Duration::from_secs(3)), Duration::from_secs(102));
        });
        assert_eq!((current(), MessageContext::going(None)), (None, None));
    }

    #[test]
    fn mutated_bytes_are_read_as_they_are_written_or_refused() {
        let corpus = "00
            0160e3160000000000
            0236470e0e9d92cea3a64db377352ff94bb702a90baa67f00001
            0360e316000000000036470e0e9d92cea3a64db377352ff94bb702a90baa67f00001";
        mutations::mutate(&mutations::from_hex(corpus), |bytes| {
            let Some((msg_context, taken)) = MessageContext::decode(bytes, Duration::ZERO) else { return false };
            let mut written = Vec::new();
            msg_context.encode(Duration::ZERO, &mut written);
            assert_eq!(written, bytes[..taken]);
            true
        });
    }
}
