//! From the leading master to an agent: launches that reference stored secrets. It is internal to the daemons.
#![allow(missing_docs, reason = "public only so that the daemons can share it")]

use libprocess::{Reply, Wire};
use mesos_protocol::messages::{executors, master_agent};
use serde::{Deserialize, Serialize};

use super::Values;

/// Sent by position: add variants at the end, and change none. Agents of release 0.2.0 and older have no port for it.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "mesos.secrets.master-to-agent", version = 1)]
pub enum ToAgent {
    /// Not retried: the next pong shows a lost launch.
    Launch { launch: Launch, values: Values },
    /// Follows each launch. It fails at once if the agent is too old to have understood the launch.
    Probe { reply: Reply<()> },
}

/// The message that would launch the tasks if they referenced no secrets.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Launch {
    Command(master_agent::ToAgent),
    Executor(executors::ToAgent),
}
