//! [`Builder`]: how a cluster is started.

use std::time::Duration;

use libprocess::{prelude::*, testing::Sim};
use mesos_driver::Flags as DriverFlags;
use mesos_master::Flags as MasterFlags;
use mesos_module::testing::Program;
use mesos_slave::Flags as AgentFlags;

use crate::cluster::{AGENT_PORT, Cluster, MASTER};

/// What a cluster is made of. Everything has a default: one master, no agent, the flags of production.
#[must_use = "call start"]
pub struct Builder {
    sim: Sim,
    agents: u8,
    options: Options,
}

/// How the nodes of a cluster are started, also later ones.
#[derive(Clone)]
pub(crate) struct Options {
    pub(crate) capacity: Option<usize>,
    /// The addresses of the masters, separated by commas.
    pub(crate) masters: String,
    pub(crate) master: MasterFlags,
    /// If set, this command line replaces `master`, except for the work directory.
    pub(crate) master_args: Option<String>,
    pub(crate) agent: AgentFlags,
    pub(crate) driver: DriverFlags,
    /// Whether agents and frameworks follow the access policy.
    pub(crate) has_gates: bool,
    pub(crate) modules: Option<Program>,
}

impl Options {
    pub(crate) async fn node(&self, sim: &Sim, address: &str, role: Role) -> Node {
        let spec = sim.node(address).role(role);
        match self.capacity {
            Some(capacity) => spec.override_capacity(capacity).start().await,
            None => spec.start().await,
        }
    }
}

impl Builder {
    pub(crate) fn new(sim: &Sim) -> Builder {
        let options = Options {
            capacity: None,
            has_gates: false,
            modules: None,
            master_args: None,
            masters: MASTER.into(),
            master: MasterFlags { work_dir: Some("/var/lib/mesos-master".into()), ..MasterFlags::default() },
            agent: AgentFlags {
                master: Some(MASTER.into()),
                work_dir: Some("/var/lib/mesos".into()),
                ..AgentFlags::default()
            },
            driver: DriverFlags {
                user: Some("www".into()),
                failover_timeout: Some(Duration::from_secs(3600)),
                ..DriverFlags::of_master(MASTER)
            },
        };
        Builder { sim: sim.clone(), agents: 0, options }
    }

    /// That many agents, each on a machine of its own with 4 cpus and 3 GB to offer.
    pub fn agents(mut self, agents: u8) -> Builder {
        self.agents = agents;
        self
    }

    /// Runs a group of this many masters. Call it before setting the agents' or drivers' `master`.
    pub fn masters(mut self, masters: u8) -> Builder {
        let list = (1..=masters).map(|n| format!("10.0.0.{n}:5050")).collect::<Vec<_>>().join(",");
        self.options.agent.master = Some(list.clone());
        self.options.driver.master.clone_from(&list);
        self.options.masters = list;
        self
    }

    /// Gives every mailbox of every node this capacity.
    pub fn capacity(mut self, messages: usize) -> Builder {
        self.options.capacity = Some(messages);
        self
    }

    /// Changes the master's flags.
    pub fn master_flags(mut self, change: impl FnOnce(&mut MasterFlags)) -> Builder {
        change(&mut self.options.master);
        self
    }

    /// Starts masters with this command line, in place of their flags.
    pub fn master_args(mut self, line: &str) -> Builder {
        self.options.master_args = Some(line.into());
        self
    }

    /// Runs this program in place of the files that `--modules` names, in [`master_args`](Self::master_args) and in
    /// [`Cluster::restart_agent_with`].
    pub fn modules(mut self, program: &Program) -> Builder {
        self.options.modules = Some(program.clone());
        self
    }

    /// Changes the flags of all agents.
    pub fn agent_flags(mut self, change: impl FnOnce(&mut AgentFlags)) -> Builder {
        change(&mut self.options.agent);
        self
    }

    /// Changes the flags of the frameworks' drivers.
    pub fn driver_flags(mut self, change: impl FnOnce(&mut DriverFlags)) -> Builder {
        change(&mut self.options.driver);
        self
    }

    /// Starts it, and waits until all agents have registered.
    ///
    /// # Panics
    /// If something of it does not start.
    pub async fn start(self) -> Cluster {
        let Builder { sim, agents, options } = self;
        let mut cluster = Cluster::with_master(sim, options).await;
        for _ in 0..agents {
            cluster.add_agent().await;
        }
        cluster
            .until("all agents have registered", async |cluster| cluster.agents_registered().await == u64::from(agents))
            .await;
        cluster
    }
}

/// The address of agent `number`, counted from 0.
pub(crate) fn agent_address(number: usize) -> String {
    format!("10.0.1.{}:{AGENT_PORT}", number + 1)
}
