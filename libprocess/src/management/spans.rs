//! Distributed tracing with OpenTelemetry, across actors and nodes.
//!
//! ```text
//!   a sampled message, or Node::traced ────────▶ trace ──▶ messages carry it ──▶ handler = span ──▶ its messages carry it
//!                                                                                   │
//!                                          bounded list, lost ones counted ◀────────┘──▶ SpanSink, once a second
//! ```
//!
//! A message sent by a traced handler joins the same trace. Each handler is one span, and runs inside a `tracing` span so
//! that its logs carry the trace id. A node without a sink records nothing but still propagates the trace.

mod otlp;

pub use self::otlp::{OtlpHttp, otlp};
pub use crate::runtime::observers::spans::{Span, SpanKind, SpanSink, traceparent};

#[cfg(test)]
mod tests;
