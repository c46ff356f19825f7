//! The hosts that an operator has taken out of use through the API, and the tasks on each host.

use std::collections::BTreeSet;

use libprocess::collections::{Collect, LookupMap};
use mesos_framework::{offers::Avoid, prelude::*, replicas::group_of};
use serde::{Deserialize, Serialize};

use crate::{
    model::{MaintenanceMode, SlaPolicy},
    storage,
};

#[derive(Serialize, Deserialize)]
struct Host {
    /// Without it, the host only gets no new tasks.
    drain: Option<Drain>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Drain {
    /// For production jobs that have no policy of their own.
    pub(crate) default_policy: Option<SlaPolicy>,
    /// From then on, no policy applies.
    pub(crate) deadline_millis: u64,
}

pub(crate) struct Maintenance {
    hosts: Table<Host>,
    /// The owners of the tasks on each host.
    tasks: LookupMap<String, BTreeSet<String>>,
}

fn avoid(host: &str, is_avoided: bool, step: &mut Step) {
    step.avoid(Avoid::Field("@hostname".to_owned(), host.to_owned()), is_avoided);
}

impl Maintenance {
    pub(crate) fn load(stored: &Snapshot, step: &mut Step) -> Result<Maintenance, LoadError> {
        let hosts = Table::load(stored, storage::HOSTS)?;
        for host in hosts.rows().keys() {
            avoid(host, true, step);
        }
        Ok(Maintenance { hosts, tasks: LookupMap::new() })
    }

    pub(crate) fn len(&self) -> usize {
        self.hosts.rows().len()
    }

    pub(crate) fn add_task(&mut self, host: &str, owner: String) {
        self.tasks.entry(host.to_owned()).or_default().insert(owner);
    }

    pub(crate) fn remove_task(&mut self, host: &str, owner: &str) {
        if self.tasks.get_mut(host).is_some_and(|owners| owners.remove(owner) && owners.is_empty()) {
            self.tasks.remove(host);
        }
    }

    /// The groups of the jobs with tasks on a host.
    pub(crate) fn jobs_on(&self, host: &str) -> BTreeSet<String> {
        self.tasks.get(host).into_iter().flatten().map(|owner| group_of(owner).to_owned()).collect_set()
    }

    pub(crate) fn drain_of(&self, host: &str) -> Option<&Drain> {
        self.hosts.get(host)?.drain.as_ref()
    }

    pub(crate) fn mode(&self, host: &str) -> MaintenanceMode {
        match self.hosts.get(host) {
            None => MaintenanceMode::None,
            Some(Host { drain: None }) => MaintenanceMode::Scheduled,
            Some(_) if self.tasks.contains_key(host) => MaintenanceMode::Draining,
            Some(_) => MaintenanceMode::Drained,
        }
    }

    pub(crate) fn begin(&mut self, host: &str, drain: Option<Drain>, step: &mut Step) -> Result<(), ApiError> {
        self.hosts.insert(host, Host { drain }, step)?;
        avoid(host, true, step);
        Ok(())
    }

    pub(crate) fn end(&mut self, host: &str, step: &mut Step) {
        if self.hosts.remove(host, step).is_some() {
            avoid(host, false, step);
        }
    }
}
