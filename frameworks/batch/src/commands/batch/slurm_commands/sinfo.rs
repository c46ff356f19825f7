//! `sinfo`.

use std::collections::BTreeMap;

use clap::Parser;
use mesos_client::{failure::Failure, remote::replies::Agent};
use mesos_protocol::{
    resources::{Name, Resources},
    values::Scalar,
};

use super::{
    PARTITION,
    columns::{Field, Format, field},
};
use crate::commands::batch::{client::Client, flags::SchedulerFlags};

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
}

impl Node {
    pub(super) async fn list(client: &Client) -> Result<Vec<Node>, Failure> {
        let mut nodes = Vec::from_iter(client.cluster().agents().await?.registered.iter().map(Node::of));
        nodes.sort_by(|node, other| node.name.cmp(&other.name));
        Ok(nodes)
    }

    fn of(agent: &Agent) -> Node {
        let amount = |resources: &Resources, name: &Name| resources.scalar(name).map_or(0.0, Scalar::as_f64).ceil() as u64;
        let total = agent.total();
        let used = agent.used();
        Node {
            name: agent.hostname.clone(),
            is_active: agent.active,
            cpus: amount(&total, &Name::CPUS),
            used_cpus: amount(&used, &Name::CPUS).min(amount(&total, &Name::CPUS)),
            mem: amount(&total, &Name::MEM),
            used_mem: amount(&used, &Name::MEM),
            gpus: amount(&total, &Name::GPUS),
        }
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
        if self.gpus == 0 { "(null)".to_owned() } else { format!("gpu:{}", self.gpus) }
    }
}

/// Nodes that agree in all fields of the format, but for [`SUMS`]. It is empty only if the cluster has no agent.
type Group = Vec<Node>;

fn first(group: &Group, value: fn(&Node) -> String) -> String {
    group.first().map_or("n/a".to_owned(), value)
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
    field('P', "Partition", "PARTITION", |_| format!("{PARTITION}*")),
    field('R', "PartitionName", "PARTITION", |_| PARTITION.to_owned()),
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
    let format = match (&args.long_format, &args.format) {
        (Some(text), _) => Format::long(text, FIELDS)?,
        (None, Some(text)) => Format::short(text, FIELDS)?,
        (None, None) if args.each_node => Format::short(&format!("%{width}N %.6D %.9P %6t"), FIELDS)?,
        (None, None) if args.summarize => Format::short("%9P %.5a %.10l %.16F %N", FIELDS)?,
        (None, None) => Format::short("%9P %.5a %.10l %.6D %.6t %N", FIELDS)?,
    };
    let has_agents = !nodes.is_empty();
    let has_state = |node: &Node| {
        let (short, long) = node.state();
        args.states.is_empty() || args.states.iter().any(|state| [short, long].contains(&state.to_lowercase().as_str()))
    };
    nodes.retain(|node| has_state(node) && (args.nodes.is_empty() || args.nodes.contains(&node.name)));

    let mut groups: BTreeMap<(usize, Vec<String>), Group> = BTreeMap::new();
    for (number, node) in nodes.into_iter().enumerate() {
        let alone = vec![node];
        let values = format.fields().filter(|field| !SUMS.contains(field.letter)).map(|field| (field.value)(&alone));
        let key = (if args.each_node { number } else { 0 }, values.collect());
        groups.entry(key).or_default().extend(alone);
    }
    let mut groups = Vec::from_iter(groups.into_values());
    if !has_agents && !args.each_node {
        groups.push(Vec::new());
    }
    if !args.partitions.is_empty() && !args.partitions.iter().any(|partition| partition == PARTITION) {
        groups.clear();
    }
    format.print(&groups, !args.noheader)
}
