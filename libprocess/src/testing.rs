//! Deterministic simulation: production actors on one thread, in virtual time, with scheduling and faults chosen by a seed.
//!
//! ```
//! use libprocess::{prelude::*, testing::{seeds, simulate}};
//!
//! # struct Echo;
//! # #[derive(Debug)]
//! # enum Message { Ping(Reply<Duration>) }
//! # use std::time::Duration;
//! # impl Actor for Echo {
//! #     type Args = ();
//! #     type Message = Message;
//! #     async fn start(_: (), _: &mut Context<Self>) -> Result<Self, Exit> { Ok(Echo) }
//! #     async fn handle(&mut self, Message::Ping(reply): Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
//! #         reply.send(ctx.clock().now());
//! #         Ok(())
//! #     }
//! # }
//! simulate(seeds(20), async |sim| {
//!     let node = sim.node("10.0.0.1:5050").start().await;
//!     let echo = node.spawn::<Echo>("echo", ()).await.unwrap();
//!     sim.clock().advance(secs(90)).await;                    // no real second passes
//!     let then = echo.ask(Message::Ping, secs(1)).await.unwrap();
//!     assert_eq!(then, secs(90));
//! });
//! ```
//!
//! A failing seed prints the command that replays it, then one with a reduced set of faults. The first seed and every tenth
//! after it run twice to check determinism. A test also fails if a kind of fault that it requested never occurred.

mod deadlocks;
pub(crate) mod disk;
mod layouts;
mod network;
mod probe;
mod run;
mod shrink;
mod sim;
#[doc(hidden)]
pub mod stories;

pub use disk::DiskFaults;
pub use layouts::pin_layout;
pub use network::{Network, Passing, Verdict};
pub use probe::{Heard, Probe};
#[cfg(test)]
pub(crate) use run::found;
pub use run::{Report, Run, Seeds, record, seeds, simulate, skip};
pub use sim::{Clock, NodeSpec, Sim};

pub use crate::runtime::engine::faults::Faults;

#[cfg(test)]
mod tests;

/// How long a test on the real clock should wait for a condition. Only a hang reaches it, even on a slow and busy machine.
pub const HANG_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(240);
