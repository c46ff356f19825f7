//! `mesos top`: the busiest actors of all nodes, as a live screen on a terminal and otherwise as one table.
//!
//! ```text
//!   keys (thread) ──▶ Top, an actor ──▶ Screen (screen.rs: what is shown, what keys do) ──▶ draw.rs ──▶ terminal
//!   nodes, once a second ──▶ rows.rs ──┘
//! ```

mod draw;
mod live;
mod rows;
mod screen;
mod types;

use std::{collections::BTreeMap, io::IsTerminal, net::SocketAddr};

use libprocess::time::secs;
use serde_json::{Value, json};

pub(crate) use self::rows::Sort;
use self::rows::{HEAD, Row};
use crate::{
    args::TopArgs,
    commands::{complain, on, show, tree::of_nodes},
    failure::Failure,
    remote::Remote,
    signals,
    table::Table,
};

/// Maximum actors in the table. JSON output has all.
const SHOWN_MAX: usize = 40;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, clap::ValueEnum)]
pub(crate) enum Unit {
    /// One actor.
    #[default]
    Actor,
    /// The actors of one type on all nodes. It prints one table.
    Type,
}

/// Shows the actors in the format that suits the output.
pub(crate) fn run(args: &TopArgs, as_json: bool) -> Result<(), Failure> {
    if args.by == Unit::Type {
        return on(&args.nodes.remote(), async |cluster| types::print(cluster, args.sort, as_json).await);
    }
    let live = !as_json && !args.plain && std::io::stdout().is_terminal() && std::io::stdin().is_terminal();
    if !live {
        return on(&args.nodes.remote(), async |cluster| once(cluster, args, as_json).await);
    }
    // Block signals so that the terminal is restored on exit.
    signals::hold_back()?;
    on(&args.nodes.remote(), async |cluster| live::run(cluster, args).await)
}

/// Two replies of each node, about a second apart.
struct Sample {
    before: BTreeMap<String, Value>,
    after: Vec<(SocketAddr, Value)>,
    seconds: f64,
}

impl Sample {
    async fn take(cluster: &Remote, view: &str, as_json: bool) -> Result<Sample, Failure> {
        let before = rows::by_node(of_nodes(cluster, view).await?);
        let begun = cluster.node.clock().now();
        cluster.node.sleep(secs(1)).await;
        let after = of_nodes(cluster, view).await?;
        for (node, answer) in &after {
            // A failed node has no rows, so report its error separately.
            if let Some(why) = answer["error"].as_str() {
                complain(&format!("skipping node {node}: {why}"), as_json);
            }
        }
        Ok(Sample { before, after, seconds: cluster.node.clock().now().saturating_sub(begun).as_secs_f64() })
    }
}

async fn once(cluster: &Remote, args: &TopArgs, as_json: bool) -> Result<(), Failure> {
    let Sample { before, after, seconds } = Sample::take(cluster, &args.sort.view(), as_json).await?;
    let (mut rows, mut left_out) = (Vec::new(), 0);
    for (node, answer) in after {
        left_out += answer["left_out"].as_u64().unwrap_or(0);
        rows.extend(rows::compare(&node.to_string(), before.get(&node.to_string()), &answer, seconds));
    }
    rows.sort_by(|one, two| rows::order(args.sort, one, two));
    let value = json!({ "actors": rows.iter().map(Row::json).collect::<Vec<_>>(), "left_out": left_out });
    show(as_json, &value, || table(&rows), "no actors")
}

fn table(rows: &[Row]) -> Table {
    let mut table = Table::new(&HEAD);
    for row in rows.iter().take(SHOWN_MAX) {
        table.row(row.cells());
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn off_a_terminal_the_rows_are_a_table() {
        let row =
            Row { id: "master".into(), node: "n".into(), queue: 2, busy: 25.0, state: "idle".into(), ..Row::default() };
        let head = "ACTOR   NODE  QUEUE  OLDEST  BUSY  MSG/S  MEMORY  RESTARTS  HANDLES";
        assert_eq!(
            table(&[row]).text(false),
            format!("{head}\nmaster  n         2       -  25 %      0     0 B         0  idle")
        );
    }
}
