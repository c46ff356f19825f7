//! `sinfo`.

use std::collections::BTreeMap;

use clap::Parser;
use mesos_client::failure::Failure;

use super::{
    PARTITION,
    columns::{Field, Format, field},
};
use crate::{
    commands::batch::{client::Client, flags::SchedulerFlags, slurm::agent_names},
    model::site::{Host, Site},
};

/// The fields that sum several nodes up.
const SUMS: &str = "DNCF";

#[derive(Clone)]
pub(super) struct Node {
    pub(super) name: String,
    pub(super) is_active: bool,
    pub(super) cpus: u64,
    pub(super) used_cpus: u64,
    /// These two are in MiB.
    pub(super) mem: u64,
    pub(super) used_mem: u64,
    gpus: u64,
    gpu_models: Vec<String>,
    features: Vec<String>,
    /// The default one comes first.
    pub(super) partitions: Vec<String>,
}

impl Node {
    pub(super) async fn list(client: &Client) -> Result<Vec<Node>, Failure> {
        let site = client.site().await?;
        let mut nodes = Vec::from_iter(client.hosts().await?.into_iter().map(|host| Node::of(host, site)));
        nodes.sort_by(|node, other| node.name.cmp(&other.name));
        Ok(nodes)
    }

    fn of(host: Host, site: Site) -> Node {
        let if_used = |names: Vec<String>| if site.uses_attributes { names } else { Vec::new() };
        let named = if_used(host.partitions).into_iter().filter(|name| name != PARTITION);
        Node {
            name: host.name,
            is_active: host.is_active,
            cpus: host.cpus.ceil() as u64,
            used_cpus: host.used_cpus.min(host.cpus).ceil() as u64,
            mem: host.mem.ceil() as u64,
            used_mem: host.used_mem.ceil() as u64,
            gpus: host.gpus.ceil() as u64,
            gpu_models: if_used(host.gpu_models),
            features: if_used(host.features),
            partitions: [PARTITION.to_owned()].into_iter().chain(named).collect(),
        }
    }

    /// A copy for each of its partitions.
    fn by_partition(&self) -> impl Iterator<Item = Node> {
        self.partitions.iter().map(|name| Node { partitions: vec![name.clone()], ..self.clone() })
    }

    pub(super) fn features(&self) -> String {
        if self.features.is_empty() { "(null)".to_owned() } else { self.features.join(",") }
    }

    /// The short and the long name.
    pub(super) fn state(&self) -> (&'static str, &'static str) {
        match (self.is_active, self.used_cpus) {
            (false, 0) => ("drain", "drained"),
            (false, _) => ("drng", "draining"),
            (true, 0) => ("idle", "idle"),
            (true, used) if used < self.cpus => ("mix", "mixed"),
            (true, _) => ("alloc", "allocated"),
        }
    }

    pub(super) fn gres(&self) -> String {
        match (self.gpus, self.gpu_models.first()) {
            (0, _) => "(null)".to_owned(),
            (count, None) => format!("gpu:{count}"),
            (count, Some(model)) => format!("gpu:{model}:{count}"),
        }
    }
}

/// Nodes that agree in all fields of the format, but for [`SUMS`]. It is empty only if the cluster has no agent.
type Group = Vec<Node>;

fn first(group: &Group, value: fn(&Node) -> String) -> String {
    group.first().map_or("n/a".to_owned(), value)
}

fn partition(group: &Group) -> &str {
    group.first().map_or(PARTITION, |node| &node.partitions[0])
}

pub(super) fn names(nodes: &[Node]) -> String {
    Vec::from_iter(nodes.iter().map(|node| node.name.as_str())).join(",")
}

/// `ALLOCATED/IDLE/OTHER/TOTAL`. `share` returns how many units a node has in use, and in all.
fn by_state(group: &Group, share: fn(&Node) -> (u64, u64)) -> String {
    let [mut allocated, mut idle, mut other] = [0; 3];
    for node in group {
        let (used, total) = share(node);
        allocated += used;
        *(if node.is_active { &mut idle } else { &mut other }) += total - used;
    }
    format!("{allocated}/{idle}/{other}/{}", allocated + idle + other)
}

const FIELDS: &[Field<Group>] = &[
    field('P', "Partition", "PARTITION", |group| match partition(group) {
        PARTITION => format!("{PARTITION}*"),
        name => name.to_owned(),
    }),
    field('R', "PartitionName", "PARTITION", |group| partition(group).to_owned()),
    field('a', "Available", "AVAIL", |_| "up".to_owned()),
    field('l', "Time", "TIMELIMIT", |_| "infinite".to_owned()),
    field('D', "Nodes", "NODES", |group| group.len().to_string()),
    field('N', "NodeList", "NODELIST", |group| names(group)),
    field('C', "CPUsState", "CPUS(A/I/O/T)", |group| by_state(group, |node| (node.used_cpus, node.cpus))),
    field('F', "NodeAIOT", "NODES(A/I/O/T)", |group| by_state(group, |node| (node.used_cpus.min(1), 1))),
    field('n', "NodeHost", "HOSTNAMES", |group| first(group, |node| node.name.clone())),
    field('t', "StateCompact", "STATE", |group| first(group, |node| node.state().0.to_owned())),
    field('T', "StateLong", "STATE", |group| first(group, |node| node.state().1.to_owned())),
    field('c', "CPUs", "CPUS", |group| first(group, |node| node.cpus.to_string())),
    field('m', "Memory", "MEMORY", |group| first(group, |node| node.mem.to_string())),
    field('G', "Gres", "GRES", |group| first(group, Node::gres)),
    field('f', "Features", "AVAIL_FEATURES", |group| first(group, Node::features)),
    field(' ', "AllocMem", "ALLOCMEM", |group| first(group, |node| node.used_mem.to_string())),
];

/// List the agents.
#[derive(Parser)]
pub(super) struct Sinfo {
    /// Only these partitions.
    #[arg(short, long = "partition", value_delimiter = ',')]
    partitions: Vec<String>,
    /// Only these hosts.
    #[arg(short, long, value_delimiter = ',')]
    nodes: Vec<String>,
    /// Only these states.
    #[arg(short = 't', long, value_delimiter = ',', ignore_case = true)]
    #[arg(value_parser = ["idle", "mix", "mixed", "alloc", "allocated", "drain", "drained", "drng", "draining", "down"])]
    states: Vec<String>,
    /// Include hidden partitions, of which there are none.
    #[arg(short, long)]
    all: bool,
    /// Give each host a line.
    #[arg(short = 'N', long = "Node")]
    each_node: bool,
    /// Only count the hosts.
    #[arg(short, long)]
    summarize: bool,
    /// The columns, as in "%n %c %m".
    #[arg(short = 'o', long, env = "SINFO_FORMAT")]
    format: Option<String>,
    /// The columns, as in NodeHost,CPUs:6.
    #[arg(short = 'O', long = "Format")]
    long_format: Option<String>,
    /// Print no heading.
    #[arg(short = 'h', long)]
    noheader: bool,
}

pub(super) fn run(args: &Sinfo, scheduler: &SchedulerFlags) -> Result<(), Failure> {
    let mut nodes = Client::with(scheduler, Node::list)?;
    let width = nodes.iter().map(|node| node.name.len()).fold(9, usize::max);
    let partition_width = nodes.iter().flat_map(|node| &node.partitions).map(String::len).fold(9, usize::max);
    let format = match (&args.long_format, &args.format) {
        (Some(text), _) => Format::long(text, FIELDS)?,
        (None, Some(text)) => Format::short(text, FIELDS)?,
        (None, None) if args.each_node => Format::short(&format!("%{width}N %.6D %.{partition_width}P %6t"), FIELDS)?,
        (None, None) if args.summarize => Format::short(&format!("%{partition_width}P %.5a %.10l %.16F %N"), FIELDS)?,
        (None, None) => Format::short(&format!("%{partition_width}P %.5a %.10l %.6D %.6t %N"), FIELDS)?,
    };
    let has_agents = !nodes.is_empty();
    let has_state = |node: &Node| {
        let (short, long) = node.state();
        args.states.is_empty() || args.states.iter().any(|state| [short, long].contains(&state.to_lowercase().as_str()))
    };
    nodes.retain(|node| {
        has_state(node) && (args.nodes.is_empty() || args.nodes.iter().any(|name| agent_names(name) == node.name))
    });

    let is_selected = |name: &str| args.partitions.is_empty() || args.partitions.iter().any(|selected| selected == name);
    let mut groups: BTreeMap<(usize, bool, Vec<String>), Group> = BTreeMap::new();
    let shows_partitions = format.fields().any(|field| "PR".contains(field.letter));
    for (number, node) in
        nodes.iter().flat_map(Node::by_partition).filter(|node| is_selected(&node.partitions[0])).enumerate()
    {
        let is_named = shows_partitions && node.partitions[0] != PARTITION;
        let alone = vec![node];
        let values = format.fields().filter(|field| !SUMS.contains(field.letter)).map(|field| (field.value)(&alone));
        let key = (if args.each_node { number } else { 0 }, is_named, values.collect());
        let group = groups.entry(key).or_default();
        // Without a column for them, a node's partitions share a line.
        if group.last().is_none_or(|last| last.name != alone[0].name || shows_partitions) {
            group.extend(alone);
        }
    }
    let mut groups = Vec::from_iter(groups.into_values());
    if !has_agents && !args.each_node && is_selected(PARTITION) {
        groups.push(Vec::new());
    }
    format.print(&groups, !args.noheader)
}
