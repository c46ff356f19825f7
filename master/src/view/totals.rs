//! Running totals for the metrics. Each object is added with sign 1 and later taken back with sign -1.

use mesos_protocol::resources::{Name, Resources};
use mesos_protocol::status::TaskState;
use mesos_protocol::values::Scalar;

use super::{AgentView, FrameworkView};

/// The resources that have metrics.
pub(crate) static SCALARS: [Name; 4] = [Name::CPUS, Name::MEM, Name::DISK, Name::GPUS];

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Totals {
    pub(crate) agents: i32,
    pub(crate) connected_agents: i32,
    pub(crate) active_agents: i32,
    pub(crate) unreachable_agents: usize,
    pub(crate) frameworks: i32,
    pub(crate) connected_frameworks: i32,
    /// Of all lists.
    pub(crate) tasks: TaskCounts,
    pub(crate) capacity: Scalars,
    pub(crate) used: Scalars,
}

impl Totals {
    pub(super) fn add_agent(&mut self, agent: &AgentView, sign: i32) {
        self.agents += sign;
        self.connected_agents += sign * i32::from(agent.connected);
        self.active_agents += sign * i32::from(agent.is_active());
        self.capacity.add(&agent.info.resources, sign);
        self.used.add(&agent.terminating, sign);
    }

    pub(super) fn add_framework(&mut self, framework: &FrameworkView, sign: i32) {
        self.frameworks += sign * i32::from(!framework.is_completed());
        self.connected_frameworks += sign * i32::from(framework.connected);
    }
}

/// The number of tasks in each state.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct TaskCounts([i32; TaskState::ALL.len()]);

impl TaskCounts {
    pub(crate) fn get(&self, state: TaskState) -> i32 {
        self.0[state.number() as usize]
    }

    pub(crate) fn is_empty(&self) -> bool {
        *self == TaskCounts::default()
    }

    pub(super) fn add(&mut self, state: TaskState, count: i32) {
        self.0[state.number() as usize] += count;
    }
}

/// Thousandths of each of [`SCALARS`], regular and revocable.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Scalars([[i128; 2]; 4]);

impl Scalars {
    pub(crate) fn get(&self, index: usize, revocable: bool) -> f64 {
        self.0[index][usize::from(revocable)] as f64 / 1000.0
    }

    pub(super) fn add(&mut self, resources: &Resources, sign: i32) {
        for resource in resources {
            if let Some(index) = SCALARS.iter().position(|name| name == resource.name()) {
                let amount = resource.scalar().map_or(0, Scalar::thousandths);
                self.0[index][usize::from(resource.is_revocable())] += i128::from(sign) * i128::from(amount);
            }
        }
    }
}
