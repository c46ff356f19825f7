//! A cluster inside this process: a master and agents as nodes of their own that talk over QUIC on loopback; executors are
//! processes. All of it ends with this process. Its files are removed, unless it was given a work directory.

use std::{
    collections::BTreeMap, fs, net::SocketAddr, os::unix::fs::PermissionsExt, path::PathBuf, sync::Arc, time::Duration,
};

use libprocess::{Node, Role, keys::ClusterKey, time::secs};
use mesos_containerizer::{ContainerFlags, ProcessLauncher};
use mesos_daemon::LoopbackFlags;
use mesos_master::RegistryKind;
use mesos_protocol::attributes::{Attribute, Attributes};
use tempfile::TempDir;

use crate::failure::Failure;

/// Timeout for each node's shutdown.
pub(crate) const SHUTDOWN_TIMEOUT: Duration = secs(5);

/// The configuration of an embedded cluster.
pub(crate) struct Plan {
    /// Address of the master's node; port 0 takes a free one.
    pub(crate) bind: SocketAddr,
    /// The key of all its nodes.
    pub(crate) key: Option<ClusterKey>,
    pub(crate) master: mesos_master::Config,
    pub(crate) agent: mesos_slave::Config,
    /// For the agents' `/flags`.
    pub(crate) shown_by_agents: BTreeMap<String, String>,
    pub(crate) containers: ContainerFlags,
    pub(crate) masters: u32,
    pub(crate) agents: u32,
    /// The agents share a host, so each offers its own part of the default ports.
    pub(crate) splits_ports: bool,
    pub(crate) loopback: LoopbackFlags,
    /// Keeps framework state and sandboxes. Several masters then listen on consecutive ports.
    pub(crate) work_dir: Option<PathBuf>,
}

impl Plan {
    /// Several agents get the attribute `name`. Their host names stay equal, because tasks and clients connect to those.
    fn attributes_of(&self, number: u32) -> Result<Option<Attributes>, Failure> {
        let mut attributes = self.agent.flags.attributes.clone();
        if self.agents > 1 && attributes.as_ref().is_none_or(|given| given.get("name").is_none()) {
            let name = Attribute::new("name", format!("agent-{number}").as_str()).map_err(Failure::new)?;
            attributes.get_or_insert_default().push(name);
        }
        Ok(attributes)
    }

    /// `--resources` for the agent with this number, from 1. Ports that the user names are left as they are.
    fn resources_of(&self, number: u32) -> Option<String> {
        let given = self.agent.flags.resources.clone();
        let text = given.as_deref().unwrap_or_default().trim();
        let share = 1000 / self.agents;
        if !self.splits_ports || share == 0 || text.contains("ports") || text.starts_with("file:") {
            return given;
        }
        let (begin, end) = (31_000 + share * (number - 1), 31_000 + share * number - 1);
        if let Ok(mut list) = serde_json::from_str::<Vec<serde_json::Value>>(text) {
            list.push(serde_json::json!({ "name": "ports", "type": "RANGES", "ranges": { "range": [{ "begin": begin, "end": end }] } }));
            return Some(serde_json::Value::from(list).to_string());
        }
        let others = text.split(';').filter(|part| !part.trim().is_empty()).map(|part| format!("{part};"));
        Some(others.collect::<String>() + &format!("ports:[{begin}-{end}]"))
    }
}

/// A running cluster.
pub(crate) struct Embedded {
    /// The first master's node.
    pub(crate) master: Node,
    other_masters: Vec<Node>,
    /// The agents' nodes.
    pub(crate) agents: Vec<Node>,
    /// What starts the agents' containers.
    launcher: Option<Arc<ProcessLauncher>>,
    folder: TempDir,
}

impl Embedded {
    /// Starts a master, then agents that register with it without delay.
    ///
    /// # Errors
    /// The directory or address is unavailable, or the flags conflict. Nothing is left behind.
    pub(crate) async fn start(plan: Plan) -> Result<Embedded, Failure> {
        let folder = tempfile::Builder::new().prefix("mesos-").tempdir();
        let folder =
            folder.map_err(|error| Failure::new(format!("cannot create a temporary directory: {error}; check TMPDIR")))?;
        // Tasks of other users must get through to their sandboxes.
        let mode = fs::set_permissions(folder.path(), fs::Permissions::from_mode(0o711));
        mode.map_err(|error| Failure::new(format!("cannot set the permissions of {}: {error}", folder.path().display())))?;
        let master = node(plan.bind, Role::Master, &plan).await?;
        let mut cluster = Embedded { master, other_masters: Vec::new(), agents: Vec::new(), launcher: None, folder };
        match cluster.fill(plan).await {
            Ok(()) => Ok(cluster),
            Err(failure) => {
                cluster.end().await;
                Err(failure)
            }
        }
    }

    pub(crate) fn masters(&self) -> impl Iterator<Item = &Node> {
        std::iter::once(&self.master).chain(&self.other_masters)
    }

    /// The masters in the syntax of `--master`.
    pub(crate) fn master_list(&self) -> String {
        self.masters().map(|master| master.address().to_string()).collect::<Vec<_>>().join(",")
    }

    async fn start_masters(&mut self, plan: &Plan) -> Result<(), Failure> {
        // The agents and their tasks end with this process, so a later run must not wait for them.
        let registry =
            if plan.masters == 1 || plan.work_dir.is_some() { RegistryKind::InMemory } else { RegistryKind::ReplicatedLog };
        let config = |work_dir| {
            let mut config = plan.master.clone();
            config.flags.registry = registry;
            config.flags.work_dir = work_dir;
            config
        };
        if plan.masters == 1 {
            let work_dir = plan.work_dir.as_ref().map(|directory| directory.join("master-1"));
            mesos_master::start(&self.master, config(work_dir).temporary_uploads(self.folder.path().join("master-1")))
                .await?;
            return Ok(());
        }
        for offset in 1..plan.masters as u16 {
            let port = if plan.work_dir.is_some() { plan.bind.port().saturating_add(offset) } else { 0 };
            let bind = SocketAddr::new(plan.bind.ip(), port);
            self.other_masters.push(node(bind, Role::Master, plan).await?);
        }
        for (master, number) in self.masters().zip(1..) {
            let work_dir = Some(plan.work_dir.as_deref().unwrap_or(self.folder.path()).join(format!("master-{number}")));
            mesos_master::start(master, config(work_dir).masters(self.master_list())).await?;
        }
        Ok(())
    }

    async fn fill(&mut self, plan: Plan) -> Result<(), Failure> {
        self.start_masters(&plan).await?;
        let launcher = Arc::new(ProcessLauncher::new("/proc/self/exe", plan.containers.clone()).map_err(Failure::new)?);
        self.launcher = Some(launcher.clone());
        for number in 1..=plan.agents {
            let bind = SocketAddr::new(plan.bind.ip(), 0);
            let node = node(bind, Role::Agent, &plan).await?;
            self.agents.push(node.clone());
            let mut config = plan.agent.clone();
            config.flags = mesos_slave::Flags {
                master: Some(self.master_list()),
                work_dir: Some(plan.work_dir.as_deref().unwrap_or(self.folder.path()).join(format!("agent-{number}"))),
                registration_backoff_factor: Duration::ZERO,
                resources: plan.resources_of(number),
                attributes: plan.attributes_of(number)?,
                ..plan.agent.flags.clone()
            };
            mesos_slave::start(&node, config, launcher.clone()).await?;
        }
        for node in self.masters().chain(&self.agents) {
            node.set_ready();
        }
        Ok(())
    }

    /// Ends the agents with all that runs on them, then the master, and removes the folder.
    pub(crate) async fn end(self) {
        for node in self.agents.iter().chain(self.masters()) {
            node.shut_down(SHUTDOWN_TIMEOUT).await;
        }
        if let Some(launcher) = self.launcher {
            launcher.end();
        }
        let path = self.folder.path().to_owned();
        if let Err(error) = self.folder.close() {
            eprintln!("warning: cannot remove {}: {error}", path.display());
        }
    }
}

async fn node(bind: SocketAddr, role: Role, plan: &Plan) -> Result<Node, Failure> {
    let builder = Node::builder().bind(bind.to_string()).role(role).daemon().on_idle(mesos_memory::give_back);
    let builder = if role == Role::Agent { builder.flags(plan.shown_by_agents.clone()) } else { builder };
    let builder = match &plan.key {
        Some(key) => builder.key(key.clone()),
        None => builder,
    };
    plan.loopback.apply(builder).start().await.map_err(Failure::new)
}
