//! `mesos connections`: each node's connections to other nodes.

use serde_json::Value;

use super::{
    list, list_of, show as shown, text,
    tree::{as_one, of_nodes},
};
use crate::{failure::Failure, output, remote::Remote, table::Table};

pub(super) async fn show(cluster: &Remote, as_json: bool) -> Result<(), Failure> {
    let answers = of_nodes(cluster, "/inspect/connections").await?;
    let table = || {
        let mut table = Table::new(&[
            "NODE",
            "PEER",
            "ROLE",
            "STATE",
            ">RTT",
            ">SENT",
            ">RECEIVED",
            ">LOST",
            ">QUEUED",
            ">CREDIT",
            ">MESSAGES",
        ]);
        for (node, answer) in &answers {
            for row in rows(&node.to_string(), answer) {
                table.row(row);
            }
        }
        table
    };
    shown(as_json, &as_one(&answers), table, "no connections")?;
    let closed = answers.iter().flat_map(|(_, answer)| list_of(answer)).filter(|connection| is_closed(connection)).count();
    if as_json || closed == 0 { Ok(()) } else { output::line(format!("and {closed} closed, which --json lists")) }
}

/// Every command and executor that has ended leaves such an entry for a while.
fn is_closed(connection: &Value) -> bool {
    connection["linked"] != true && connection["state"] == "closed"
}

fn rows(node: &str, answer: &Value) -> Vec<[String; 11]> {
    let dash = || "-".to_owned();
    if let Some(why) = answer["error"].as_str() {
        let mut row: [String; 11] = std::array::from_fn(|_| dash());
        row[0] = node.to_owned();
        row[3] = why.to_owned();
        return vec![row];
    }
    let bytes = |connection: &Value, field: &str| connection[field].as_u64().map_or_else(dash, size);
    let row = |connection: &Value| {
        let state = if connection["linked"] == true { "linked" } else { connection["state"].as_str().unwrap_or("down") };
        let messages = connection["messages_received"].as_u64().map_or_else(dash, |count| count.to_string());
        let role = connection["role"].as_str().map_or_else(dash, |role| role.to_lowercase());
        let rtt = connection["rtt"].as_f64().map_or_else(dash, |seconds| format!("{:.1} ms", seconds * 1000.0));
        let lost = connection["lost_packets"].as_u64().map_or_else(dash, |lost| lost.to_string());
        let (sent, received) = (bytes(connection, "bytes_out"), bytes(connection, "bytes_in"));
        let queued = bytes(connection, "bytes_queued");
        // The lowest credit among the receivers.
        let left = list(connection, "credit").filter_map(|credit| credit["left"].as_i64()).min();
        let credit = left.map_or_else(dash, |left| size(left.max(0).unsigned_abs()));
        [
            node.to_owned(),
            text(connection, "peer"),
            role,
            state.to_owned(),
            rtt,
            sent,
            received,
            lost,
            queued,
            credit,
            messages,
        ]
    };
    list_of(answer).filter(|connection| !is_closed(connection)).map(row).collect()
}

/// Formats a human-readable size.
pub(crate) fn size(bytes: u64) -> String {
    match bytes {
        0..10_000 => format!("{bytes} B"),
        10_000..10_000_000 => format!("{} KB", bytes / 1000),
        _ => format!("{} MB", bytes / 1_000_000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_closed_connections_are_left_out() {
        let answer = json!([{ "peer": "a", "state": "closed" }, { "peer": "b", "state": "down" }, { "peer": "c" }]);
        assert_eq!(Vec::from_iter(rows("n", &answer).iter().map(|row| row[1].as_str())), ["b", "c"]);
    }

    #[test]
    fn connections_show_what_is_known_and_a_dash_for_the_rest() {
        let answer = json!([{ "peer": "10.0.0.7:5051", "role": "Agent", "linked": true, "rtt": 0.001234, "bytes_out": 20_000,
            "credit": [{ "to": "a", "left": 70_000 }, { "to": "b", "left": -5 }] }]);
        let row = rows("n", &answer).remove(0);
        assert_eq!(
            row,
            ["n", "10.0.0.7:5051", "agent", "linked", "1.2 ms", "20 KB", "-", "-", "-", "0 B", "-"].map(str::to_owned)
        );
    }
}
