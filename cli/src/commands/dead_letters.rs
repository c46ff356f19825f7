//! `mesos deadletters`: what could not be delivered, to whom, how often, and why.

use std::net::SocketAddr;

use libprocess::http::Request;
use serde_json::Value;

use super::{
    list, show as shown, text,
    trace::{print, while_read},
    tree::{as_one, of_nodes},
};
use crate::{
    args::DeadLettersArgs,
    failure::Failure,
    output,
    remote::{Remote, all},
    table::{Table, printable},
};

pub(super) async fn show(cluster: &Remote, args: &DeadLettersArgs, as_json: bool) -> Result<(), Failure> {
    if args.follow {
        return follow(cluster, as_json).await;
    }
    let answers = of_nodes(cluster, "/inspect/deadletters").await?;
    let value = as_one(&answers);
    let table = || {
        let mut table = Table::new(&["NODE", "TO", ">COUNT", "LAST REASON", "LAST MESSAGE"]);
        for (node, answer) in &answers {
            for row in rows(&node.to_string(), answer) {
                table.row(row);
            }
        }
        table
    };
    shown(as_json, &value, table, "no dead letters")
}

/// Prints each letter as it comes, of all nodes at once.
async fn follow(cluster: &Remote, as_json: bool) -> Result<(), Failure> {
    let nodes = cluster.nodes().await?;
    let of_one = async |node: SocketAddr| {
        let stream = cluster.stream(node, Request::get("/inspect/deadletters/follow")).await?;
        print(&stream, |line| describe(node, &line, as_json)).await
    };
    let each = nodes.into_iter().map(async |node| match of_one(node).await {
        // Keep following the other nodes.
        Err(failure) if !as_json => output::line(format!("{node}  {}", failure.why)),
        ended => ended,
    });
    while_read(async { all(each).await.into_iter().collect() }).await
}

fn describe(node: SocketAddr, line: &str, as_json: bool) -> String {
    let Ok(mut letter) = serde_json::from_str::<Value>(line) else { return printable(line) };
    if as_json {
        letter["node"] = node.to_string().into();
        return letter.to_string();
    }
    let of = |field: &str| text(&letter, field);
    match letter["lost"].as_u64() {
        Some(lost) => format!("{node}  ({lost} more were dropped from this feed)"),
        None => printable(&format!("{node}  {} <- {}  {}  {}", of("to"), of("from"), of("why"), of("message"))),
    }
}

fn rows(node: &str, answer: &Value) -> Vec<[String; 5]> {
    if let Some(why) = answer["error"].as_str() {
        return vec![[node.to_owned(), String::new(), String::new(), why.to_owned(), String::new()]];
    }
    let newest: Vec<&Value> = list(answer, "newest").collect();
    let row = |entry: &Value| {
        let to = text(entry, "to");
        let last = newest.iter().rev().find(|letter| text(letter, "to") == to);
        let of_last = |field: &str| last.map(|letter| text(letter, field)).unwrap_or_default();
        [node.to_owned(), to.clone(), text(entry, "count"), of_last("why"), of_last("message")]
    };
    list(answer, "by_receiver").map(row).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn letters_are_counted_by_receiver_with_the_newest_reason() {
        let answer = json!({
            "total": 3, "by_receiver": [{ "to": "agent", "count": 3 }],
            "newest": [{ "to": "agent", "why": "no such actor", "message": "Ping" }, { "to": "agent", "why": "killed", "message": "Pong" }],
        });
        assert_eq!(rows("n", &answer), [["n", "agent", "3", "killed", "Pong"].map(str::to_owned)]);
    }

    #[test]
    fn a_letter_that_is_followed_names_its_node_and_its_sender() {
        let node = "10.0.0.1:5050".parse().unwrap();
        let line = r#"{"at":1.5,"to":"agent","from":"master","why":"no such actor","message":"Ping"}"#;
        assert_eq!(describe(node, line, false), "10.0.0.1:5050  agent <- master  no such actor  Ping");
        assert!(describe(node, line, true).contains(r#""node":"10.0.0.1:5050""#));
        assert_eq!(describe(node, r#"{"lost":7}"#, false), "10.0.0.1:5050  (7 more were dropped from this feed)");
    }

    #[test]
    fn a_node_that_does_not_answer_is_named_with_the_reason() {
        let answer = json!({ "error": "connection lost" });
        assert_eq!(rows("n", &answer), [["n", "", "", "connection lost", ""].map(str::to_owned)]);
    }
}
