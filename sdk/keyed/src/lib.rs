//! Runs keyed actors as a service with `keyed: true`, and calls them. The guide is `docs/keyed-actors.md`, and
//! `mesos new actors NAME --keyed` creates a whole program.
//!
//! ```no_run
//! fn main() -> std::process::ExitCode {
//!     mesos_keyed::main(async |_node| {
//!         // ACCOUNTS.start::<Account>(node).await?;
//!         Ok(())
//!     })
//! }
//! ```

mod backups;
mod client;
mod control;
mod crashes;
mod program;
mod revisions;
pub mod testing;

pub use libprocess_keyed::{
    CallError, Commit, CommitContext, CommitError, CommitErrorKind, Config, DeleteTypeError, ExportPage, Followed, Follower,
    Gap, KeyPage, KeySummary, Keyed, KeyedContext, KeyedName, Keys, Position, Projection, Site, StreamChange, StreamConfig,
    StreamError, StreamItem, StreamPage,
};
pub use mesos_task::{Client, Error};

pub use self::{
    client::{connect, connect_to},
    program::{main, return_large_blocks},
};
