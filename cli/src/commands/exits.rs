//! `mesos exits`: abnormal actor exits with their reasons, or all exits with `--all`.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{
    list, list_of, show as shown, text,
    tree::{as_one, of_nodes},
};
use crate::{
    args::ExitsArgs,
    failure::Failure,
    remote::Remote,
    table::{Table, since},
};

pub(super) async fn show(cluster: &Remote, args: &ExitsArgs, as_json: bool) -> Result<(), Failure> {
    let path = format!("/inspect/exits?within={}&all={}", args.within.as_secs(), u8::from(args.all));
    let answers = of_nodes(cluster, &path).await?;
    let now = cluster.node.clock().since_epoch().as_secs_f64();
    let table = || {
        let mut table = Table::new(&["NODE", ">AGO", "ACTOR", "WHY"]);
        for (node, answer) in &answers {
            let name = cluster.task_node(*node).map_or_else(|| node.to_string(), |task| task.name);
            for row in rows(&name, answer, now) {
                table.row(row);
            }
        }
        table
    };
    let none = if args.all { "no exits" } else { "no abnormal exits; --all includes normal ones" };
    shown(as_json, &as_one(&answers), table, none)
}

fn rows(node: &str, answer: &Value, now: f64) -> Vec<[String; 4]> {
    if let Some(why) = answer["error"].as_str() {
        return vec![[node.to_owned(), "-".to_owned(), "-".to_owned(), why.to_owned()]];
    }
    let ago = |exit: &Value| exit["at"].as_f64().map_or(0.0, |at| (now - at).max(0.0));
    let mut rows = Vec::new();
    let mut detailed = BTreeSet::new();
    // From the newest exit back, so that a crash loop shows its messages only once.
    for exit in Vec::from_iter(list_of(answer)).into_iter().rev() {
        if detailed.insert([text(exit, "id"), text(exit, "location")]) {
            rows.extend(
                last_messages(exit).into_iter().rev().map(|line| [String::new(), String::new(), String::new(), line]),
            );
        }
        let location = exit["location"].as_str().map(|location| format!(" (at {location})")).unwrap_or_default();
        rows.push([node.to_owned(), since(ago(exit)), text(exit, "actor"), text(exit, "reason") + &location]);
    }
    rows.reverse();
    rows
}

/// Newest first, with one line for each run of equal messages.
fn last_messages(exit: &Value) -> Vec<String> {
    let messages = Vec::from_iter(list(exit, "last_messages"));
    let line = |(index, run): (usize, &[&Value])| {
        let when = if index == 0 { "last:  " } else { "before:" };
        let times = if run.len() > 1 { format!(", {} times", run.len()) } else { String::new() };
        format!("  {when} {} from {}{times}", text(run[0], "kind"), text(run[0], "from"))
    };
    messages.chunk_by(|one, two| one == two).rev().enumerate().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn exits_stand_with_their_age_and_a_node_that_is_silent_says_why() {
        let answer = json!([{ "at": 1000.0, "id": "agent", "actor": "agent#1-2", "kind": "K", "reason": "panic: x" }]);
        assert_eq!(rows("n", &answer, 1030.4), [["n", "30 s", "agent#1-2", "panic: x"].map(str::to_owned)]);
        let silent = json!({ "error": "nothing answers" });
        assert_eq!(rows("n", &silent, 0.0), [["n", "-", "-", "nothing answers"].map(str::to_owned)]);
        assert_eq!([since(119.0), since(600.0), since(90_000.0)], ["119 s", "10 min", "25 h"]);
    }
}
