//! Actors: spawn, send, supervise and inspect, in one process and across machines.
//!
//! ```text
//!   Node ── worker thread ── mailbox, one per name ──── actor: start, handle…, stop
//!                                 ▲                        │ Context
//!      Pid<M> ── tell/send/ask ───┘                        ▼
//!   other nodes ◀── frames over QUIC ── Transport      timers, children, links, ports
//! ```
//!
//! An actor handles one message at a time, and every queue is bounded. Time and randomness come only from the [`Context`],
//! so the same actors run on threads and in the deterministic simulator ([`testing`]). This crate does not depend on Mesos.
//!
//! Start with the [`guide`]. [`Node`] and [`Context`] have an example for each subject.

// The pages of `Node` and `Context` list their methods in this order.
mod actor;

mod node;

mod durable;

pub mod journal;

pub mod membership;

pub mod names;

pub mod groups;

pub mod pool;

pub mod router;

pub mod topics;

mod inspect;

pub mod spans;

pub mod http;

pub mod identity;

#[allow(missing_docs, reason = "internal")]
mod advice;
mod backoff;
#[cfg(test)]
mod changed_types;
#[allow(missing_docs, reason = "internal")]
mod collections;
mod compat;
#[allow(missing_docs, reason = "internal")]
mod conditions;
mod engine;
#[allow(missing_docs, reason = "internal")]
mod hosted;
#[doc(hidden)]
pub mod internal;
pub mod keys;
pub mod logging;
mod mailbox;
pub mod metrics;
#[cfg(test)]
#[path = "../wire/src/mutations.rs"]
mod mutations;
pub mod os;
mod panics;
pub mod reliable;
mod supervisor;
mod sync;
pub mod testing;
mod transport;
pub mod ui;

use libprocess_wire::{lock, primitives};

pub use actor::context::{Context, Key, TimerName};
pub use actor::lifecycle::{StopCause, after_success};
pub use actor::outbox::{CapacityNotice, Outbox};
pub use actor::port::Sender;
pub use actor::spawn::{Spawn, SpawnError, Spawning};
pub use actor::{Actor, Exit, ExitNotice, Inspection, Relation};
#[allow(deprecated, reason = "released names must keep working")]
pub use compat::{ReceiverRoom, Room, Supervising, run_all_until_told};
pub use durable::Durable;
pub use engine::handles::{Clock, Random};
pub use http::routes::Endpoint;
pub use inspect::control::Act;
pub use inspect::handler_times::HandlerTime;
pub use inspect::preview::Waiting;
pub use inspect::trace::{Trace, TraceFilter, TraceRecord};
pub use inspect::{ActorInfo, Branch};
pub use libprocess_wire::{
    self as wire, Address, AskError, Conversions, Incarnation, Name, NodeIncarnation, Pid, Reply, TellError, Untyped,
    Unwanted, Wire, WireType, codec,
};
#[allow(deprecated, reason = "released names must keep working")]
pub use libprocess_wire::{Life, NodeLife};
pub use mailbox::{CAPACITY, Overflow};
pub use node::builder::Builder;
pub use node::dead_letters::{DeadLetter, DeadLetterFeed, DeadLetters};
pub use node::role::Role;
pub use node::{ConnectError, ExitRecord, Exits, Node, Phase, run_all_until_signal};
pub use supervisor::{ChildInfo, ChildPolicy, NewChild, Restart, Shutdown, Strategy, Supervisor, SupervisorBuilder};
pub use transport::connections::{ConnectionInfo, ReceiverCredit, ReceiverWindow};

#[doc = include_str!("../docs/guide.md")]
pub mod guide {}

#[doc = include_str!("../docs/upgrades.md")]
pub mod upgrades {}

/// Shorthand constructors for durations.
pub mod time {
    use std::time::Duration;

    /// `n` milliseconds.
    pub const fn millis(n: u64) -> Duration {
        Duration::from_millis(n)
    }

    /// `n` seconds.
    pub const fn secs(n: u64) -> Duration {
        Duration::from_secs(n)
    }

    /// `n` minutes.
    pub const fn mins(n: u64) -> Duration {
        Duration::from_secs(60 * n)
    }

    /// `n` hours.
    pub const fn hours(n: u64) -> Duration {
        Duration::from_secs(3600 * n)
    }
}

/// Common imports.
pub mod prelude {
    pub use crate::{
        Actor, Address, AskError, Context, Exit, ExitNotice, Inspection, Key, Node, Pid, Relation, Reply, Restart, Role,
        Sender, SpawnError, Strategy, Supervisor, TellError, Wire,
        time::{millis, mins, secs},
    };
    pub use serde::{Deserialize, Serialize};
}
