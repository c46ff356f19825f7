//! Runs a program's actors as a task of a cluster, and calls them by name. The guide is `docs/your-actors.md`.
//!
//! ```no_run
//! fn main() -> std::process::ExitCode {
//!     mesos_task::main(async |node| {
//!         node.supervisor("shop").start().await?; // and its children
//!         Ok(())
//!     })
//! }
//! ```
//!
//! In a task, the node gets its address, its certificate and its peers from the cluster. Elsewhere it runs alone on loopback.
//!
//! The default feature `zookeeper` lets a [`Client`] find the masters through a `zk://` URL.

mod call_port;
mod client;
mod load;
mod program;
mod reactor;
pub mod testing;
mod user_token;

pub use self::{
    client::{Client, Error, Named},
    program::{main, node, serve},
    user_token::{UserToken, UserTokenError},
};
