//! `mesos myriad flexup` and `flexdown`. They do only what their words say, so they need no consent.

use clap::Args;
use mesos_client::{
    changes::counted,
    failure::Failure,
    output,
    plan::{self, Progress, STALL_TIMEOUT, WaitFlags},
    rest::typed,
    table::printable,
    verbatim::Verbatim,
};
use serde_json::json;

use super::{
    myriad::{ALL_NODES, MyriadFlags},
    replies::{Flexed, Node, Nodes},
};

#[derive(Args, Debug)]
pub(crate) struct FlexArgs {
    /// The NodeManagers' profile, such as zero, small, medium or large.
    profile: String,
    /// How many to add, or to remove at most.
    #[arg(default_value_t = 1)]
    instances: u32,
    /// Only on agents that satisfy 'FIELD LIKE REGEX' or 'FIELD UNLIKE REGEX'. Repeatable.
    #[arg(long = "constraint", value_name = "CONSTRAINT")]
    constraints: Vec<String>,
    #[command(flatten)]
    wait: WaitFlags,
    #[command(flatten)]
    flags: MyriadFlags,
}

#[derive(Clone, Copy)]
pub(super) enum Direction {
    Up,
    Down,
}

pub(super) fn run(direction: Direction, args: &FlexArgs, as_json: bool) -> Result<(), Failure> {
    let (route, begun, ended) = match direction {
        Direction::Up => ("/api/cluster/flexup", "adding", "added"),
        Direction::Down => ("/api/cluster/flexdown", "removing", "removed"),
    };
    let body = json!({ "profile": args.profile, "instances": args.instances, "constraints": args.constraints });
    args.flags.with(async |api| {
        let reply = api.call("PUT", route, Some(&body)).await?;
        let Flexed { instances, nodes } = typed(&reply)?;
        if instances == 0 {
            let profile = &args.profile;
            return Err(Failure::new(format!("no NodeManager of the profile {profile} matches; see `mesos myriad state`")));
        }
        let count = counted(instances, "NodeManager");
        if as_json {
            output::json(&reply)?;
        } else {
            output::line(format!("{begun} {count}"))?;
        }
        if args.wait.detach {
            return Ok(());
        }
        let names = nodes.ok_or_else(|| {
            Failure::new("the change goes on, but this Myriad is too old to follow it; upgrade it, or use --detach")
        })?;
        let poll = async || progress(direction, &names, &api.read::<Nodes>(ALL_NODES).await?.rows);
        plan::wait(&api.node, args.wait, poll).await?;
        if as_json { Ok(()) } else { output::line(format!("{ended} {count}")) }
    })
}

fn progress(direction: Direction, names: &[String], all: &[Verbatim<Node>]) -> Result<Progress, Failure> {
    let own = Vec::from_iter(all.iter().filter(|node| names.contains(&node.name)));
    let describe = |node: &Node| match &node.message {
        Some(message) => printable(&format!("{} is {}: {message}", node.name, node.state)),
        None => printable(&format!("{} is {}", node.name, node.state)),
    };
    match direction {
        Direction::Up if own.iter().filter(|node| !node.leaving).count() < names.len() => {
            Err(Failure::new("another request has removed one of the new NodeManagers"))
        }
        Direction::Up => Ok(match own.iter().find(|node| node.state != "active") {
            Some(node) => Progress::Stalled { summary: describe(node), limit: STALL_TIMEOUT },
            None => Progress::Up,
        }),
        // A new node may already have the name of one that has left. `--decommission_timeout` ends the others.
        Direction::Down => Ok(match own.iter().find(|node| node.leaving) {
            Some(node) => Progress::Pending(describe(node)),
            None => Progress::Done,
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn progress_of(direction: Direction, state: &str, is_leaving: bool) -> Option<Progress> {
        let size = json!(crate::size::Size::default());
        let node = json!({
            "name": "nm-0", "profile": "small", "automatic": false, "leaving": is_leaving, "state": state,
            "used": size, "allocated": size, "containers": 0,
        });
        let nodes: Nodes = serde_json::from_value(json!({ "rows": [node] })).unwrap();
        progress(direction, &["nm-0".to_owned()], &nodes.rows).ok()
    }

    #[test]
    fn flexup_ends_when_its_nodes_are_active() {
        let stalled = Progress::Stalled { summary: "nm-0 is pending".into(), limit: STALL_TIMEOUT };
        assert_eq!(progress_of(Direction::Up, "pending", false), Some(stalled));
        assert_eq!(progress_of(Direction::Up, "active", false), Some(Progress::Up));
        assert_eq!(progress_of(Direction::Up, "active", true), None);
    }

    #[test]
    fn flexdown_ends_when_its_nodes_have_left() {
        let pending = Progress::Pending("nm-0 is decommissioning".into());
        assert_eq!(progress_of(Direction::Down, "decommissioning", true), Some(pending));
        assert_eq!(progress_of(Direction::Down, "pending", false), Some(Progress::Done));
    }
}
