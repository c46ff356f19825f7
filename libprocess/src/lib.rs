//! Actors that span machines: spawn, send, supervise and inspect.
//!
//! An *actor* owns some state, and handles one message at a time, so the state needs no lock. Other code reaches it only through
//! its address, a [`Pid`]. A [`Node`] runs the actors of one process, and a `Pid` works the same whether its actor is on this node
//! or on another.
//!
//! ```
//! use libprocess::prelude::*;
//!
//! struct Greeter;
//!
//! #[derive(Debug)]
//! struct Greet {
//!     name: String,
//!     reply: Reply<String>,
//! }
//!
//! impl Actor for Greeter {
//!     type Args = ();
//!     type Message = Greet;
//!
//!     async fn start((): (), _: &mut Context<Self>) -> Result<Self, Exit> {
//!         Ok(Greeter)
//!     }
//!
//!     async fn handle(&mut self, greet: Greet, _: &mut Context<Self>) -> Result<(), Exit> {
//!         greet.reply.send(format!("Hello, {}", greet.name));
//!         Ok(())
//!     }
//! }
//!
//! #[tokio::main(flavor = "current_thread")]
//! async fn main() -> Result<(), Exit> {
//!     let node = Node::builder().start().await?;
//!     let greeter = node.spawn::<Greeter>("greeter", ()).await?;
//!
//!     let greeting = greeter.ask(|reply| Greet { name: "Ada".into(), reply }, secs(1)).await?;
//!     assert_eq!(greeting, "Hello, Ada");
//!     node.shut_down(secs(1)).await;
//!     Ok(())
//! }
//! ```
//!
//! The node has its own threads, so the rest of your program may use tokio, another runtime, or none.
//!
//! # Sending
//!
//! Each actor has a *mailbox*, which holds 512 messages by default. If you know tokio's bounded `mpsc` channel, a `Pid` is its
//! sender, and a [`Reply`] is the `oneshot` sender that you would put into a request.
//!
//! | Method | While the mailbox is full | Result |
//! |---|---|---|
//! | [`Pid::tell`] | Fails at once, and gives the message back | The message is queued. |
//! | [`Pid::send`] | Waits | The message is queued. |
//! | [`Pid::ask`] | Fails at once with [`AskError::Full`] | The reply, or an [`AskError`] |
//!
//! The messages from one actor to another arrive in order, and at most once.
//!
//! # Failure
//!
//! If a handler panics or returns an error, only its actor exits. Callers that wait for it get an error at once, instead of at
//! their timeout. A [`Supervisor`] starts the actor again, with fresh state. Its `Pid` stays valid, because a `Pid` stands for a
//! name, and not for one run of the actor. We call such a run an *incarnation*.
//!
//! To keep state across restarts, implement [`Durable`]: the actor writes each change to disk as an event, and replays its events
//! when it starts.
//!
//! # Other machines
//!
//! Give the node an address with [`Builder::bind`], and derive [`Wire`](derive@Wire) for the message. An actor takes messages
//! from other nodes only after it has called [`Context::accept_remote`]. Then [`Node::connect`] returns its `Pid` on any node that
//! has the cluster's key. Nodes talk over QUIC, and authenticate each other.
//!
//! # Testing
//!
//! Take time and random numbers from the [`Context`], and the same actors run in a deterministic simulator. There, an hour passes
//! in milliseconds, a test can crash nodes and cut the network, and a seed repeats a failure exactly. See [`testing`].
//!
//! # Next steps
//!
//! [`Actor`] explains an actor's life cycle. The [`guide`] has a whole program for each subject above, and the pages of [`Node`]
//! and [`Context`] have an example for each group of methods. You do not need a Mesos cluster for any of this.

// The layers, from the bottom. Each may use `node`, which assembles them. The pages of `Node` and `Context` list their
// methods in this order too.
mod runtime;

mod node;

mod network;

mod storage;

mod cluster;

mod management;

#[cfg(test)]
mod changed_types;
#[cfg(test)]
#[path = "../wire/src/mutations.rs"]
mod mutations;
pub mod testing;

// For the paths that `#[derive(Wire)]` generates.
extern crate self as libprocess;

use libprocess_wire::{lock, primitives};

/// Lets a type cross the network, or be stored.
///
/// ```
/// use libprocess::prelude::*;
///
/// #[derive(Debug, Serialize, Deserialize, Wire)]
/// #[wire(name = "shop.cart.message", version = 1)]
/// enum Message {
///     Add { article: String },
///     Count(Reply<u32>),
/// }
/// ```
///
/// | Setting | Meaning |
/// |---|---|
/// | `name = "…"` | How other nodes and stored data know the type. Keep it when you rename or move the Rust type. |
/// | `version = 1` | Raise it for any change but a new variant at the end. |
/// | `conversions = function` | Optional. It returns the [`Conversions`] from and to older versions; see [`upgrades`]. |
/// | `samples = ["…"]` | Optional; see [`Wire::SAMPLES`]. |
///
/// A type without a name does not compile, and the error suggests one:
///
/// ```compile_fail
/// # use libprocess::prelude::*;
/// #[derive(Serialize, Deserialize, Wire)]
/// struct Cart;
/// ```
///
pub use libprocess_derive::Wire;

pub use cluster::{groups, membership, names, topics};
pub use libprocess_wire::{
    self as wire, Address, AskError, Conversions, Incarnation, Name, NodeIncarnation, Pid, Reply, Subject, TellError,
    Untyped, Unwanted, Wire, WireType, codec,
};
pub use management::http::routes::Endpoint;
pub use management::inspect::control::AuditRecord;
pub use management::inspect::{ActorInfo, Branch};
#[doc(hidden)]
pub use management::{
    conditions,
    inspect::{types::TypeStats, waits},
};
pub use management::{http, identity, spans, ui};
pub use network::transport::connections::{ConnectionInfo, ReceiverCredit, ReceiverWindow};
pub use network::{keys, reliable};
#[doc(hidden)]
pub use network::{
    proxy,
    relay::{MasterAddress, RelayUrl},
    transport::{
        quic::relayed::ClientPath,
        virtual_address::{RELAYING_MASTER, is_virtual},
    },
};
pub use node::builder::Builder;
pub use node::dead_letters::{DeadLetter, DeadLetterFeed, DeadLetters};
pub use node::{ConnectError, ExitRecord, Exits, Node, Phase, run_all_until_signal};
pub use runtime::actor::context::{Context, TimerName};
pub use runtime::actor::lifecycle::{StopCause, after_success};
pub use runtime::actor::outbox::{CapacityNotice, Outbox};
pub use runtime::actor::port::Sender;
pub use runtime::actor::spawn::{Spawn, SpawnError, Spawning};
pub use runtime::actor::{Actor, Exit, ExitNotice, Inspection, Relation};
pub use runtime::engine::handles::{Clock, Random};
pub use runtime::mailbox::{CAPACITY, Overflow};
pub use runtime::observers::handler_times::HandlerTime;
pub use runtime::observers::preview::QueuedMessage;
pub use runtime::observers::trace::{Trace, TraceFilter, TraceRecord};
pub use runtime::role::Role;
pub use runtime::supervisor::{
    ChildInfo, ChildPolicy, NewChild, Restart, Shutdown, Strategy, Supervisor, SupervisorBuilder,
};
#[doc(hidden)]
pub use runtime::{
    advice, backoff, collections,
    engine::threads::SharedThread,
    observers::preview::{Variant, VariantNames},
    panics::quietly as without_panic_messages,
};
pub use runtime::{logging, metrics, os, pool, router};
pub use storage::durable::Durable;
pub use storage::journal;
#[doc(hidden)]
pub use storage::{
    durable::round_trip::{RoundTripError, check as check_round_trip},
    hosted,
};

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
        Actor, Address, AskError, Context, Exit, ExitNotice, Inspection, Node, Pid, Relation, Reply, Restart, Role, Sender,
        SpawnError, Strategy, Supervisor, TellError, Wire,
        time::{millis, mins, secs},
    };
    pub use serde::{Deserialize, Serialize};
}
