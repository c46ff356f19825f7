//! `mesos myriad`: manages the NodeManagers of a YARN cluster.

use clap::{Args, Subcommand};
use mesos_client::{
    deploy::states,
    failure::Failure,
    output::{self, show},
    remote::RemoteFlags,
    rest::{Rest, advise},
    table::Table,
    verbatim::Verbatim,
};
use serde_json::json;

use super::{
    flex::{self, Direction, FlexArgs},
    replies::{Cluster, Node, Nodes},
};
use crate::size::Size;

pub(super) const ALL_NODES: &str = "/api/nodes?limit=500";

#[derive(Subcommand, Debug)]
pub(crate) enum MyriadCommand {
    /// Show YARN's capacity and demand, and list the NodeManagers.
    State(MyriadFlags),
    /// Add NodeManagers, which stay until `flexdown`.
    #[command(after_help = "Example:\n  mesos myriad flexup small 2 --constraint 'hostname LIKE worker-.*'")]
    Flexup(FlexArgs),
    /// Decommission NodeManagers, the least used ones first.
    Flexdown(FlexArgs),
    /// Print the profiles and the settings for scaling.
    Config(MyriadFlags),
}

#[derive(Args, Debug)]
pub(crate) struct MyriadFlags {
    /// The name of the YARN cluster's stack or framework, if there are several.
    #[arg(long, value_name = "NAME", conflicts_with = "myriad")]
    name: Option<String>,
    /// The Myriad instances, separated by commas, or any one of them [default: ask the master].
    #[arg(long, value_name = "HOST:PORT")]
    myriad: Option<String>,
    #[command(flatten)]
    remote: RemoteFlags,
}

impl MyriadFlags {
    pub(super) fn with<T>(&self, act: impl AsyncFnOnce(&Rest) -> Result<T, Failure>) -> Result<T, Failure> {
        let name = self.name.as_deref().unwrap_or("myriad");
        let act = async move |api: &Rest| Ok(act(api).await);
        let reached = Rest::with_flag(name, "myriad", self.myriad.as_deref(), crate::PORT, &self.remote, act);
        reached.map_err(|failure| advise(&failure, "--name selects a YARN cluster; `mesos frameworks` lists the names"))?
    }
}

pub(super) fn run(command: MyriadCommand, as_json: bool) -> Result<(), Failure> {
    match command {
        MyriadCommand::State(flags) => state(&flags, as_json),
        MyriadCommand::Flexup(args) => flex::run(Direction::Up, &args, as_json),
        MyriadCommand::Flexdown(args) => flex::run(Direction::Down, &args, as_json),
        MyriadCommand::Config(flags) => output::json(&flags.with(async |api| api.get("/api/config").await)?),
    }
}

fn state(flags: &MyriadFlags, as_json: bool) -> Result<(), Failure> {
    let (mut cluster, nodes): (Verbatim<Cluster>, Nodes) =
        flags.with(async |api| Ok((api.read("/api/cluster").await?, api.read(ALL_NODES).await?)))?;
    if !as_json {
        let [vcores, memory] = usage(cluster.used, cluster.allocated);
        output::line(format!("{}: {vcores} vcores and {memory} MiB in use", cluster.name))?;
        output::line(format!("applications: {}, pending containers: {}", cluster.applications, cluster.pending_containers))?;
        for problem in cluster.shortages.iter().chain(&cluster.error) {
            output::line(format!("waiting: {problem}"))?;
        }
    }
    cluster.json["nodes"] = json!(nodes.rows);
    show(as_json, &cluster.json, || node_table(&nodes.rows), "no NodeManagers; add one with `mesos myriad flexup PROFILE`")
}

/// Of vcores and of memory.
fn usage(used: Size, allocated: Size) -> [String; 2] {
    [format!("{}/{}", used.vcores, allocated.vcores), format!("{}/{}", used.memory, allocated.memory)]
}

fn node_table(nodes: &[Verbatim<Node>]) -> Table {
    let mut table =
        Table::new(&["NAME", "PROFILE", "SCALING", "STATE", "HOST", ">VCORES", ">MEM", ">CONTAINERS", "MESSAGE"]);
    for node in nodes {
        let [vcores, memory] = usage(node.used, node.allocated);
        let scaling = if node.automatic { "automatic" } else { "manual" };
        table.row([
            node.name.clone(),
            node.profile.clone(),
            scaling.to_owned(),
            states::MYRIAD.name(&node.state).to_owned(),
            node.host.clone().unwrap_or_default(),
            vcores,
            memory,
            node.containers.to_string(),
            node.message.clone().unwrap_or_default(),
        ]);
    }
    table
}
