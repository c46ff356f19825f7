//! `cgroups/pids`: limits the number of processes and threads.

use std::{collections::BTreeMap, io, num::NonZeroU32};

use super::{Container, Isolator, refuse};
use crate::{flags::ContainerFlags, plan::Allocation};

const VARIABLE: &str = "CONTAINER_PIDS_LIMIT";
/// The kernel accepts no higher limit.
const PIDS_MAX: u32 = 1 << 22;

impl ContainerFlags {
    /// The agent's limit, which a variable of the container may lower.
    pub(crate) fn pids_limit(&self, environment: &BTreeMap<String, String>) -> io::Result<Option<u64>> {
        let Some(text) = environment.get(VARIABLE) else { return Ok(self.cgroups_pids_limit) };
        let Ok(own) = text.parse::<NonZeroU32>() else {
            return refuse(format!("the variable {VARIABLE} must be a positive number"));
        };
        Ok(Some(u64::from(own.get()).min(self.cgroups_pids_limit.unwrap_or(PIDS_MAX.into()))))
    }
}

pub(super) struct Pids;

impl Isolator for Pids {
    fn controllers(&self) -> &'static [&'static str] {
        &["pids"]
    }

    fn update(&self, container: &Container, _previous: Option<&Allocation>) -> io::Result<()> {
        let limited = container.cgroup("pids").zip(container.flags.pids_limit(&container.layout.environment)?);
        limited.map_or(Ok(()), |(cgroup, limit)| cgroup.set_limit("pids.max", Some(limit)))
    }
}
