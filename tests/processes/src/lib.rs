//! Tools for tests of the sources and of the real program; the tests themselves are in `tests/`, a module per topic.
//!
//! [`workspace`] reads the packages and [`source`] the names in Rust text. [`binary`] builds the program `mesos` once,
//! [`room`] gives a test a folder, a home and programs that end with it, [`program`] is one running program,
//! [`processes`] looks at what else runs, [`skip`] says why a test did not run.
//!
//! Invariants: a test kills only the processes of its own `Testbed`; nothing that it started outlives it, however it ends;
//! every wait has a timeout.
#![allow(clippy::disallowed_methods)] // the real program runs on the real clock, in real processes

pub mod binary;
pub mod clusters;
pub mod docker;
pub mod http;
pub mod image;
pub mod mock_server;
mod polling;
pub mod ports;
pub mod processes;
pub mod program;
mod reaper;
pub mod registry;
pub mod skip;
pub mod source;
pub mod testbed;
pub mod workspace;
pub mod zookeeper;

pub use program::{Ended, Program};
pub use testbed::Testbed;

/// How long a test waits for a condition or a program. Only a hang reaches it, even on a slow and busy machine.
///
/// A process whose end a test waits for must not end by itself within this time.
pub const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(240);
