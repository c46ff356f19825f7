//! The operator's part of the registry: quota, weights, maintenance and deactivated agents.
//!
//! These types are stored in the Raft log by position: add variants at the end, and change no field.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use libprocess::collections::Collect;
use mesos_allocator::QuotaConfig;
use mesos_protocol::agent::Unavailability;
use mesos_protocol::ids::AgentId;
use mesos_protocol::resources::{ResourceLimits, ResourceQuantities};
use mesos_protocol::roles::Role;
use serde::{Deserialize, Serialize};

/// Maximum number of quotas, and of weights.
const MAX_ROLES: usize = 10_000;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Policy {
    pub(crate) quotas: BTreeMap<Role, Quota>,
    pub(crate) weights: BTreeMap<Role, f64>,
    pub(crate) schedule: Vec<Window>,
    /// Scheduled machines whose maintenance has started.
    pub(crate) down: BTreeSet<Machine>,
    /// Agents that are not offered.
    pub(crate) deactivated: BTreeMap<AgentId, Option<Drain>>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Quota {
    pub(crate) guarantees: ResourceQuantities,
    pub(crate) limits: ResourceLimits,
}

impl Quota {
    pub(crate) fn config(&self) -> QuotaConfig {
        QuotaConfig { guarantees: self.guarantees.clone(), limits: self.limits.clone() }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Window {
    pub(crate) machines: Vec<Machine>,
    pub(crate) unavailability: Unavailability,
}

/// Matches the agents that agree with the fields that are set.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Machine {
    /// In lower case.
    pub(crate) hostname: Option<String>,
    pub(crate) ip: Option<IpAddr>,
}

impl Machine {
    /// The ids that match an agent, the most specific first.
    pub(crate) fn matching(hostname: &str, ip: IpAddr) -> [Machine; 3] {
        let (hostname, ip) = (Some(hostname.to_lowercase()), Some(ip));
        [Machine { hostname: hostname.clone(), ip }, Machine { hostname, ip: None }, Machine { hostname: None, ip }]
    }
}

impl fmt::Display for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts: Vec<String> = self.hostname.iter().cloned().chain(self.ip.map(|ip| ip.to_string())).collect();
        f.write_str(&parts.join("@"))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Drain {
    pub(crate) max_grace_period: Option<Duration>,
    pub(crate) mark_gone: bool,
    /// When the master starts to kill tasks, since the Unix epoch. A graceful drain has its deadline here.
    pub(crate) started_at: Duration,
    pub(crate) drained: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Edit {
    /// An empty quota removes the role's entry.
    Quotas(BTreeMap<Role, Quota>),
    Weights(BTreeMap<Role, f64>),
    Schedule(Vec<Window>),
    Down(BTreeSet<Machine>),
    Up(BTreeSet<Machine>),
    Deactivate(AgentId),
    Reactivate(AgentId),
    Drain(AgentId, Drain),
    Drained(AgentId),
}

impl Edit {
    pub(crate) fn agent(&self) -> Option<&AgentId> {
        match self {
            Edit::Deactivate(id) | Edit::Reactivate(id) | Edit::Drain(id, _) | Edit::Drained(id) => Some(id),
            _ => None,
        }
    }
}

impl Policy {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Policy::default()
    }

    pub(crate) fn drain(&self, id: &AgentId) -> Option<Drain> {
        *self.deactivated.get(id)?
    }

    /// Applies all of an edit, or nothing.
    pub(crate) fn apply(&mut self, edit: &Edit) -> Result<(), String> {
        match edit {
            Edit::Quotas(quotas) => {
                merge(&mut self.quotas, quotas)?;
                self.quotas.retain(|_, quota| *quota != Quota::default());
            }
            Edit::Weights(weights) => merge(&mut self.weights, weights)?,
            Edit::Schedule(windows) => {
                let scheduled = index(windows);
                if let Some(machine) = self.down.iter().find(|machine| !scheduled.contains_key(machine)) {
                    return Err(format!("machine {machine} is down and must stay in the schedule; bring it up first"));
                }
                self.schedule.clone_from(windows);
            }
            Edit::Down(machines) => {
                let scheduled = index(&self.schedule);
                if let Some(machine) = machines.iter().find(|machine| !scheduled.contains_key(machine)) {
                    return Err(format!("machine {machine} is not in the maintenance schedule; schedule it first"));
                }
                if let Some(machine) = machines.intersection(&self.down).next() {
                    return Err(format!("machine {machine} is already down"));
                }
                self.down.extend(machines.iter().cloned());
            }
            Edit::Up(machines) => {
                if let Some(machine) = machines.difference(&self.down).next() {
                    return Err(format!("machine {machine} is not down; to cancel its maintenance, change the schedule"));
                }
                self.down.retain(|machine| !machines.contains(machine));
                self.schedule.retain_mut(|window| {
                    window.machines.retain(|machine| !machines.contains(machine));
                    !window.machines.is_empty()
                });
            }
            Edit::Deactivate(id) => _ = self.deactivated.entry(id.clone()).or_default(),
            Edit::Reactivate(id) => {
                if self.drain(id).is_some_and(|drain| !drain.drained) {
                    return Err(format!("agent {id} is still draining; wait until it is drained"));
                }
                self.deactivated.remove(id).ok_or_else(|| format!("agent {id} is not deactivated"))?;
            }
            Edit::Drain(id, drain) => _ = self.deactivated.insert(id.clone(), Some(*drain)),
            Edit::Drained(id) => match self.deactivated.get_mut(id) {
                Some(Some(drain)) if !drain.mark_gone => drain.drained = true,
                _ => return Err(format!("the drain of agent {id} was replaced")),
            },
        }
        Ok(())
    }
}

/// A schedule by machine.
pub(crate) fn index(windows: &[Window]) -> BTreeMap<Machine, Unavailability> {
    windows.iter().flat_map(|window| window.machines.iter().map(|id| (id.clone(), window.unavailability))).collect_map()
}

fn merge<V: Clone>(all: &mut BTreeMap<Role, V>, changed: &BTreeMap<Role, V>) -> Result<(), String> {
    if all.len() + changed.keys().filter(|role| !all.contains_key(*role)).count() > MAX_ROLES {
        return Err(format!("at most {MAX_ROLES} roles can have this setting"));
    }
    all.extend(changed.clone());
    Ok(())
}
