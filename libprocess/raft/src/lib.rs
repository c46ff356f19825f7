//! Replicated state machines for libprocess programs, built on [openraft].
//!
//! Implement [`StateMachine`], start a [`Replica`] under the same name on each node, and [propose](Replica::propose) commands
//! on the leader. A replica is a supervised actor, and runs unchanged in the simulator. See `docs/raft.md` and the `counter`
//! example.

mod actor;
mod config;
mod formation;
mod group;
mod machine;
mod network;
mod protocol;
mod recovery;
mod replica;
mod runtime;
mod status;
mod storage;
#[doc(hidden)]
pub mod table;
#[cfg(test)]
mod tests;
mod types;

pub use config::Config;
pub use machine::StateMachine;
pub use recovery::{Recovered, recover};
pub use replica::{Error, MAX_COMMAND_BYTES, Replica};
pub use status::{Member, Status};
