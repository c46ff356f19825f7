//! `mesos top --by type`: the actors of each type, summed over all nodes.

use std::{collections::BTreeMap, net::SocketAddr};

use libprocess::TypeStats;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Sample, Sort};
use crate::{commands::show, failure::Failure, remote::Remote, table::Table};

#[derive(Default, Serialize)]
struct Row {
    #[serde(rename = "type")]
    kind: String,
    nodes: usize,
    #[serde(flatten)]
    stats: TypeStats,
    /// Of one core.
    busy_percent: f64,
    messages_per_second: f64,
}

pub(super) async fn print(cluster: &Remote, sort: Sort, as_json: bool) -> Result<(), Failure> {
    let weight: fn(&Row) -> (f64, f64) = match sort {
        Sort::Queue => |row| (row.stats.mailbox_length as f64, row.busy_percent),
        Sort::Oldest => |row| (row.stats.oldest_message_age_seconds, 0.0),
        Sort::Busy => |row| (row.busy_percent, 0.0),
        Sort::Messages => |row| (row.messages_per_second, 0.0),
        Sort::Restarts => |row| (row.stats.restarts_total as f64, 0.0),
        Sort::Name => |_| (0.0, 0.0),
        Sort::Memory => return Err(Failure::new("--by type has no memory column; choose another --sort").with_code(2)),
    };
    let Sample { before, after, seconds } = Sample::take(cluster, "/inspect/types", as_json).await?;
    let mut rows = sum(&before, &after, seconds);
    rows.sort_by(|one, two| weight(two).0.total_cmp(&weight(one).0).then(weight(two).1.total_cmp(&weight(one).1)));
    show(as_json, &json!({ "types": rows }), || table(&rows), "no actors")
}

fn types_in(reply: &Value) -> BTreeMap<String, TypeStats> {
    BTreeMap::deserialize(&reply["types"]).unwrap_or_default()
}

/// A node without an earlier reply adds nothing to the rates.
fn sum(before: &BTreeMap<String, Value>, after: &[(SocketAddr, Value)], seconds: f64) -> Vec<Row> {
    let mut rows: BTreeMap<String, Row> = BTreeMap::new();
    for (node, reply) in after {
        let earlier = types_in(before.get(&node.to_string()).unwrap_or(reply));
        for (kind, stats) in types_in(reply) {
            let earlier = earlier.get(&kind).copied().unwrap_or_default();
            let row = rows.entry(kind.clone()).or_insert_with(|| Row { kind, ..Row::default() });
            row.nodes += usize::from(stats.count > 0);
            row.stats.add(&stats);
            row.busy_percent += 100.0 * (stats.handler_seconds_total - earlier.handler_seconds_total).max(0.0) / seconds;
            row.messages_per_second += stats.messages_total.saturating_sub(earlier.messages_total) as f64 / seconds;
        }
    }
    rows.into_values().collect()
}

fn table(rows: &[Row]) -> Table {
    let mut table = Table::new(&[">ACTORS", ">NODES", ">QUEUE", ">OLDEST", ">BUSY", ">MSG/S", ">RESTARTS", "TYPE"]);
    for Row { kind, nodes, stats, busy_percent, messages_per_second } in rows {
        let oldest = format!("{:.0} ms", stats.oldest_message_age_seconds * 1000.0);
        table.row([
            stats.count.to_string(),
            nodes.to_string(),
            stats.mailbox_length.to_string(),
            if stats.mailbox_length == 0 { "-".to_owned() } else { oldest },
            format!("{busy_percent:.0} %"),
            format!("{messages_per_second:.0}"),
            stats.restarts_total.to_string(),
            kind.clone(),
        ]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_node_adds_its_queues_but_no_rates() {
        let reply = |messages_total| json!({ "types": { "A": TypeStats { count: 2, mailbox_length: 3, messages_total, ..TypeStats::default() } } });
        let [old, new]: [SocketAddr; 2] = ["10.0.0.1:1", "10.0.0.2:1"].map(|node| node.parse().unwrap());
        let rows = sum(&[(old.to_string(), reply(10))].into(), &[(old, reply(30)), (new, reply(5000))], 2.0);
        assert_eq!((rows[0].nodes, rows[0].stats.mailbox_length, rows[0].messages_per_second), (2, 6, 10.0));
    }
}
