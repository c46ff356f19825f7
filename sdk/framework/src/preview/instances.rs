//! What a rollout does to each instance.

use super::*;

/// A running instance, and what a change would do to it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Instance {
    /// The name that users see.
    pub name: String,
    /// The agent that it runs on.
    pub agent: AgentId,
    /// What the change does to it.
    pub effect: InstanceEffect,
    /// What it gives back. `None` if it keeps running or keeps a reservation.
    pub frees: Option<Size>,
}

/// What a change does to a running instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum InstanceEffect {
    /// The instance keeps running.
    Keep,
    /// A new task replaces its task.
    Restart,
    /// The instance stops without a successor.
    Stop,
}

/// The resources of one instance.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Size {
    /// The number of CPUs.
    pub cpus: f64,
    /// Memory, in MiB.
    pub mem: f64,
    /// Disk space, in MiB.
    pub disk: f64,
    /// The number of GPUs.
    pub gpus: f64,
    /// 0 stands for any port.
    pub ports: Vec<u16>,
}

impl Size {
    /// The resources of one task of a demand.
    pub fn of(Demand { needs, .. }: &Demand) -> Size {
        let [cpus, mem, disk, gpus] =
            [Name::CPUS, Name::MEM, Name::DISK, Name::GPUS].map(|name| needs.amount(&name).as_f64());
        Size { cpus, mem, disk, gpus, ports: needs.host_ports().to_vec() }
    }

    /// The resources in the form that is matched with offers.
    pub fn needs(&self) -> Needs {
        Needs::new(self.cpus, self.mem, self.disk).scalar(Name::GPUS, self.gpus).ports(self.ports.iter().copied())
    }
}
