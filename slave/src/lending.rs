//! Lends idle CPU and memory as revocable resources, and takes them back.
//!
//! ```text
//!  agent ── Holdings ──▶ resource_estimator ── Load ──▶ qos_controller
//!    ▲◀───── Estimate ─────────┘                              │
//!    └◀───── Evict ───────────────────────────────────────────┘
//! ```
//!
//! Each message is repeated every second while it applies, so it may be dropped. Neither actor stores anything.

mod controller;
mod estimator;
mod flags;
mod load;

use libprocess::prelude::*;
use mesos_protocol::{ids::ContainerId, resources::Resources};

pub(crate) use self::flags::LendingFlags;
use self::{controller::Controller, estimator::Estimator};
use crate::{agent, sampler::Sampler};

const CONTROLLER: &str = "qos_controller";

/// To the agent.
#[derive(Debug)]
pub(crate) enum Request {
    Holdings(Reply<Holdings>),
    /// All that may be lent, including what is lent already.
    Estimate(Resources),
    /// Containers to destroy, each with the message for its tasks.
    Evict(Vec<(ContainerId, String)>),
}

#[derive(Debug)]
pub(crate) struct Holdings {
    /// The agent's regular resources.
    pub(crate) total: Resources,
    /// The top-level containers, except for those that are being destroyed.
    pub(crate) containers: Vec<Holder>,
}

#[derive(Debug)]
pub(crate) struct Holder {
    pub(crate) id: ContainerId,
    pub(crate) resources: Resources,
    /// Its executor has not registered yet.
    pub(crate) is_starting: bool,
}

/// The actors have their own supervisor, so that their failure does not restart the agent.
pub(crate) async fn start(
    parent: &Supervisor,
    flags: &LendingFlags,
    agent: Pid<agent::Message>,
    sampler: Sampler,
) -> Result<(), SpawnError> {
    flags.warn_of_modules();
    if !flags.estimates() {
        return Ok(());
    }
    // The backoff keeps the restart rate below the intensity.
    let supervisor = parent.supervisor("lending").intensity(100, mins(1)).backoff(secs(1)..=secs(10));
    // Only static children come back when the supervisor restarts with the agent.
    let supervisor = supervisor.with::<Controller>(CONTROLLER, agent.clone(), |child| child);
    supervisor.with::<Estimator>("resource_estimator", estimator::Args { agent, sampler }, |child| child).start().await?;
    Ok(())
}
