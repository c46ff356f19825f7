//! `mesos partitions`: the partitions of keyed actors, with their leaders, replicas, sizes and lag.

use libprocess::collections::Collect;
use serde_json::Value;

use super::{connections::size, list, text};
use crate::{
    failure::Failure,
    keyed, output,
    remote::Remote,
    table::{self, Table, printable},
};

pub(super) async fn show(cluster: &Remote, as_json: bool) -> Result<(), Failure> {
    let nodes = cluster.nodes().await?;
    let roles = nodes.iter().filter_map(|node| Some(cluster.task_node(*node)?.role)).collect_set();
    if let (Some(name), [role, _, ..]) = (&cluster.only_tasks, &Vec::from_iter(roles)[..]) {
        let why = format!("several roles have nodes named {name}; put a role in front, as in {role}:{name}");
        return Err(Failure::new(printable(&why)));
    }
    let state = keyed::read_state(cluster, &nodes).await?;
    if as_json { output::json(&state) } else { output::line(describe(&state, table::colours())) }
}

fn describe(state: &Value, colours: bool) -> String {
    let mut parts = Vec::from_iter(list(state, "types").map(|keyed_type| describe_type(keyed_type, colours)));
    if parts.is_empty() {
        parts.push("The program has not started a keyed type yet.".to_owned());
    }
    let mut source = format!("Reported by instance {}", text(state, "instance"));
    if state["volume"]["capacity_bytes"].is_u64() {
        let [used, capacity] = ["used_bytes", "capacity_bytes"].map(|field| size_in(&state["volume"], field));
        source += &format!(", whose replicas use {used} of its capacity of {capacity}");
    }
    parts.push(printable(&format!("{source}.")));
    parts.join("\n\n")
}

fn describe_type(keyed_type: &Value, colours: bool) -> String {
    let total = |field: &str| {
        list(keyed_type, "partitions").filter_map(|partition| partition[field].as_u64()).fold(0, u64::saturating_add)
    };
    let mut lines = vec![printable(&format!(
        "{}: {} keys, {} active, {}; a partition holds up to {}",
        text(keyed_type, "name"),
        total("keys"),
        total("active"),
        size(total("bytes")),
        size_in(keyed_type, "max_partition_bytes"),
    ))];
    if list(keyed_type, "partitions").any(|partition| partition["leader"].is_null()) {
        lines.push("the figures of a partition without a leader may be missing or out of date".to_owned());
    }
    if let Some(reason) = keyed_type["waiting_for"].as_str() {
        lines.push(printable(&format!("not ready: {reason}")));
    }
    let mut table =
        Table::new(&[">PARTITION", "LEADER", "REPLICAS", ">KEYS", ">SIZE", ">ACTIVE", ">REMINDERS", ">LAG", "PROBLEM"]);
    for partition in list(keyed_type, "partitions") {
        let lag = list(partition, "replicas").filter_map(|replica| replica["lag"].as_u64()).max();
        table.row([
            text(partition, "partition"),
            partition["leader"].as_u64().map_or_else(|| "none".to_owned(), |leader| leader.to_string()),
            Vec::from_iter(list(partition, "replicas").map(describe_replica)).join(", "),
            text(partition, "keys"),
            size_in(partition, "bytes"),
            text(partition, "active"),
            text(partition, "reminders"),
            lag.map_or_else(|| "-".to_owned(), |lag| lag.to_string()),
            partition["problem"].as_str().unwrap_or_default().to_owned(),
        ]);
    }
    if !table.is_empty() {
        lines.push(table.text(colours));
    }
    lines.join("\n")
}

fn size_in(of: &Value, field: &str) -> String {
    of[field].as_u64().map_or_else(|| "-".to_owned(), size)
}

fn describe_replica(replica: &Value) -> String {
    let instance = text(replica, "instance");
    if replica["reachable"] == false {
        format!("{instance} (unreachable)")
    } else if replica["voter"] == false {
        format!("{instance} (learner)")
    } else {
        instance
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn shows_lag_learners_and_problems() {
        let replicas = json!([
            { "instance": 0, "voter": true, "reachable": false, "lag": null },
            { "instance": 1, "voter": true, "reachable": true, "lag": 0 },
            { "instance": 2, "voter": false, "reachable": true, "lag": 41 },
        ]);
        let partitions = json!([
            { "partition": 0, "leader": 1, "keys": 10, "bytes": 900, "active": 3, "reminders": 2, "replicas": replicas },
            { "partition": 1, "leader": null, "keys": 5, "problem": "no majority\u{1b}[2J" },
        ]);
        let types = json!([{ "name": "account", "waiting_for": "an election", "partitions": partitions }]);
        let volume = json!({ "used_bytes": 900, "capacity_bytes": 990 });
        let shown = describe(&json!({ "instance": 1, "volume": volume, "types": types }), false);
        assert!(shown.ends_with("whose replicas use 900 B of its capacity of 990 B."), "{shown}");
        let words = Vec::from_iter(shown.split_whitespace()).join(" ");
        let first_row = "0 1 0 (unreachable), 1, 2 (learner) 10 900 B 3 2 41";
        for expected in ["account: 15 keys, 3 active", "an election", first_row, "1 none", "no majority", "instance 1"] {
            assert!(words.contains(expected), "{expected}: {shown}");
        }
        assert!(!shown.contains('\u{1b}'));
    }
}
