//! From the leading master to an agent: launches that reference stored secrets. It is internal to the daemons.
#![allow(missing_docs, reason = "public only so that the daemons can share it")]

use libprocess::{Reply, Wire};
use mesos_protocol::messages::{executors, master_agent};
use serde::{Deserialize, Serialize};

use super::Values;

/// Sent by position: add variants at the end, and change none.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "mesos.secrets.master-to-agent", version = 1)]
pub enum ToAgent {
    /// Not retried: the next pong shows a lost launch.
    Launch { launch: Launch, values: Values },
    /// A master of release 0.6.0 sends this after each launch.
    Probe { reply: Reply<()> },
}

/// The message that would launch the tasks if they referenced no secrets.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Launch {
    Command(master_agent::ToAgent),
    Executor(executors::ToAgent),
}
