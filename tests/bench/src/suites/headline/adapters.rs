//! Offers the measurements of other suites as rounds, so that each side runs in its own process and prints the same unit.

use libprocess::time::secs;

use crate::{
    figure::median,
    suites::{
        batch, containers,
        ha::{self, daemons::Outcome},
        isolation, services, tasks,
    },
};

/// Nomad would take minutes for as many tasks as our round runs.
const MAX_NOMAD_TASKS: u64 = 100;

pub(crate) fn round(name: &str, size: u64) -> Option<Result<Vec<f64>, String>> {
    measure(name, size).map_err(|error| error.to_string()).transpose()
}

fn measure(name: &str, size: u64) -> Outcome<Option<Vec<f64>>> {
    let value = match name {
        "raft_writes" => return ha::writes::our_round(secs(size)).map(Some),
        "failover" => median(ha::kill_leaders(size)?),
        "failover_nomad" => median(isolation::run(ha::nomad::KILLED, size)?),
        "failover_silent" => median(ha::freeze_leaders(size)?),
        "deploy" => services::Marathon::start()?.run(services::deploy, size)?,
        "image_start" => containers::our_image_start(size as usize)?,
        "image_start_docker" => containers::docker_image_start(size as usize)?,
        "batch_rate" => size as f64 / batch::array(size)?,
        "batch_rate_hyperqueue" => size as f64 / batch::hyperqueue::run(size, batch::SLOTS)?,
        "batch_rate_xargs" => size as f64 / batch::xargs(size)?,
        "task_rate" => {
            let (cluster, _agent) = tasks::daemons(64)?;
            tasks::rate(&cluster, size as usize)?
        }
        "task_rate_nomad" => {
            let tasks = size.min(MAX_NOMAD_TASKS);
            tasks as f64 / median(isolation::run(services::NOMAD_BATCH, tasks)?)
        }
        _ => return Ok(None),
    };
    Ok(Some(vec![value]))
}
