//! What a rollout does to each instance.

use super::*;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Instance {
    pub name: String,
    pub agent: AgentId,
    pub effect: InstanceEffect,
    /// What it gives back. `None` if it keeps running or keeps a reservation.
    pub frees: Option<Size>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum InstanceEffect {
    Keep,
    Restart,
    Stop,
}

/// The resources of one instance.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Size {
    pub cpus: f64,
    pub mem: f64,
    pub disk: f64,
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
