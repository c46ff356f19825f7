//! Write a Mesos framework as an actor.
//!
//! The actor calls [`Driver::subscribe`], receives [`Event`]s, and responds through the [`Driver`]. The driver:
//!
//! - finds the leading master, and resubscribes with the same framework id after a failover or an actor restart;
//! - drops duplicate status updates, and acknowledges an update after its handler returns `Ok`;
//! - reconciles tasks after each subscription and every four minutes, so each launched task gets one terminal update;
//! - repeats a kill until the task ends;
//! - rejects deposed masters and masters of another cluster.
//!
//! [`state`] keeps a framework's own data in the masters' replicated log, [`leader`] runs standbys behind one HTTP API,
//! [`placement`] matches tasks to offers, and [`json`] reads users' definitions.
//!
//! ```no_run
#![doc = include_str!("../examples/hello.rs")]
//! ```

#![warn(clippy::needless_for_each)]

pub mod access;
mod backoff;
#[doc(hidden)]
pub mod binding;
mod cluster;
mod desk;
mod driver;
mod event;
mod flags;
mod identity;
pub mod json;
pub mod leader;
pub mod logging;
pub mod placement;
mod program;
mod roles;
mod scheduler;
mod session;
pub mod state;
pub mod ui;

pub use backoff::Backoff;
#[doc(hidden)]
pub use cluster::read_master_if_served;
pub use cluster::{call_master, read_master};
pub use cluster::{current_user, join};
pub use driver::Driver;
pub use event::{DeferredUpdate, Event, Update};
pub use flags::{Flags, masters, same_dashes};
#[doc(hidden)]
pub use flags::{Planted, with_both_spellings};
pub use mesos_protocol::messages::MASTER_PORT;
#[doc(hidden)]
pub use program::{main, run, run_with_teardown_timeout};
pub use roles::RoleSet;

/// The types that most frameworks use.
pub mod prelude {
    pub use crate::{Driver, Event, Update};
    pub use libprocess::{
        Actor, Context, Exit, ExitNotice, Inspection, Pid, Reply,
        time::{millis, mins, secs},
    };
    pub use mesos_protocol::constraints::OfferConstraints;
    pub use mesos_protocol::offer::{InverseOffer, ResourceRequest};
    pub use mesos_protocol::operation::{AskedOperation, OperationState, OperationStatus, Tracked};
    pub use mesos_protocol::prelude::*;
    pub use mesos_protocol::values::Blob;
}

/// Compiles the manual's examples.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/driver.md")]
#[doc = include_str!("../../../docs/framework-state.md")]
mod manual {}
