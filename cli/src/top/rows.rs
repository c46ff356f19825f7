//! Actor statistics as rows. Rates are computed between two replies.

use std::{cmp::Ordering, collections::BTreeMap, net::SocketAddr};

use clap::ValueEnum;
use libprocess::collections::Collect;
use serde_json::{Value, json};

use crate::commands::{connections::size, lasting, list, text};

/// By what rows are sorted; all but names from the largest down.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, ValueEnum)]
pub(crate) enum Sort {
    /// Queued messages.
    #[default]
    Queue,
    /// Age of the oldest queued message.
    Oldest,
    /// Share of time spent in handlers.
    Busy,
    /// Messages per second.
    Messages,
    /// The actor's own memory.
    Memory,
    /// Number of restarts.
    Restarts,
    /// Name and node.
    Name,
}

impl Sort {
    /// All, in the order of their columns.
    pub(crate) const ALL: [Sort; 7] =
        [Sort::Name, Sort::Queue, Sort::Oldest, Sort::Busy, Sort::Messages, Sort::Memory, Sort::Restarts];

    /// The request path. It includes the sort key, so that a truncated reply has the top actors.
    pub(crate) fn view(self) -> String {
        let by = match self {
            Sort::Queue => "queue",
            Sort::Oldest => "oldest",
            // The node cannot compute our message rates, so busy time approximates them.
            Sort::Busy | Sort::Messages => "busy",
            Sort::Memory => "memory",
            Sort::Restarts => "restarts",
            Sort::Name => "name",
        };
        format!("/inspect/top?sort={by}")
    }

    /// The next column, or the one before.
    pub(crate) fn beside(self, step: isize) -> Sort {
        let at = Sort::ALL.iter().position(|sort| *sort == self).unwrap_or(0) as isize;
        Sort::ALL[(at + step).rem_euclid(Sort::ALL.len() as isize) as usize]
    }
}

/// One actor of one node, as it was between two answers.
#[derive(Clone, Debug, PartialEq, Default)]
pub(crate) struct Row {
    pub(crate) id: String,
    pub(crate) node: String,
    pub(crate) queue: u64,
    pub(crate) oldest_ms: Option<u64>,
    /// Share of the time, in percent.
    pub(crate) busy: f64,
    /// Messages handled per second.
    pub(crate) handled: u64,
    /// Bytes of its mailbox and its incarnation, without what they point to.
    pub(crate) memory: u64,
    pub(crate) restarts: u64,
    /// What it does: the message in work, idle, suspended.
    pub(crate) state: String,
    /// For how long.
    pub(crate) state_ms: Option<f64>,
    pub(crate) last_error: Option<String>,
}

/// The successful replies by node, as the baseline for the next poll.
pub(crate) fn by_node(answers: Vec<(SocketAddr, Value)>) -> BTreeMap<String, Value> {
    let answered = answers.into_iter().filter(|(_, answer)| answer["error"].is_null());
    answered.map(|(node, answer)| (node.to_string(), answer)).collect()
}

/// The actors of a node's answer; `before` is its answer `seconds` ago. Without one there are no rates yet.
pub(crate) fn compare(node: &str, before: Option<&Value>, after: &Value, seconds: f64) -> Vec<Row> {
    let number = |actor: &Value, field: &str| actor[field].as_u64().unwrap_or(0);
    let known: BTreeMap<String, &Value> =
        list(before.unwrap_or(after), "actors").map(|actor| (text(actor, "id"), actor)).collect_map();
    let row = |actor: &Value| {
        // One that was left out the last time has no rates yet, unless it is new.
        let is_new = || number(actor, "age_secs") as f64 <= seconds;
        let earlier = known.get(&text(actor, "id")).copied().or_else(|| (!is_new()).then_some(actor));
        let grown = |field: &str| number(actor, field).saturating_sub(earlier.map_or(0, |earlier| number(earlier, field)));
        let suspended = actor["suspended"] == true;
        Row {
            id: text(actor, "id"),
            node: node.to_owned(),
            queue: number(actor, "queue"),
            oldest_ms: actor["oldest_ms"].as_u64(),
            // Answers do not come exactly as far apart as they were asked for.
            busy: (grown("busy_ms") as f64 / 10.0 / seconds).min(100.0),
            handled: (grown("handled") as f64 / seconds).round() as u64,
            memory: number(actor, "memory"),
            restarts: number(actor, "restarts"),
            state: if suspended { "suspended" } else { actor["current"].as_str().unwrap_or("idle") }.to_owned(),
            state_ms: if suspended { None } else { actor["current_ms"].as_f64() },
            last_error: actor["last_error"].as_str().map(str::to_owned),
        }
    };
    list(after, "actors").map(row).collect()
}

impl Row {
    /// The row as JSON.
    pub(crate) fn json(&self) -> Value {
        json!({
            "id": self.id, "node": self.node, "queue": self.queue, "oldest_ms": self.oldest_ms, "state": self.state,
            "state_ms": self.state_ms, "busy_percent": self.busy, "messages_per_second": self.handled,
            "memory_bytes": self.memory, "restarts": self.restarts, "last_error": self.last_error,
        })
    }

    /// The cells of a table, in the order of [`HEAD`].
    pub(crate) fn cells(&self) -> [String; 9] {
        [
            self.id.clone(),
            self.node.clone(),
            self.queue.to_string(),
            self.oldest_ms.map_or_else(|| "-".to_owned(), |ms| format!("{ms} ms")),
            format!("{:.0} %", self.busy),
            self.handled.to_string(),
            size(self.memory),
            self.restarts.to_string(),
            lasting(&self.state, self.state_ms),
        ]
    }
}

/// Names of the columns; those that begin with `>` are right-aligned.
pub(crate) const HEAD: [&str; 9] =
    ["ACTOR", "NODE", ">QUEUE", ">OLDEST", ">BUSY", ">MSG/S", ">MEMORY", ">RESTARTS", "HANDLES"];

/// Compares two rows by the sort key.
pub(crate) fn order(sort: Sort, one: &Row, two: &Row) -> Ordering {
    let names = || (&one.id, &one.node).cmp(&(&two.id, &two.node));
    let first = match sort {
        Sort::Queue => two.queue.cmp(&one.queue).then_with(|| two.busy.total_cmp(&one.busy)),
        Sort::Oldest => two.oldest_ms.cmp(&one.oldest_ms),
        Sort::Busy => two.busy.total_cmp(&one.busy),
        Sort::Messages => two.handled.cmp(&one.handled),
        Sort::Memory => two.memory.cmp(&one.memory),
        Sort::Restarts => two.restarts.cmp(&one.restarts),
        Sort::Name => Ordering::Equal,
    };
    first.then_with(|| if sort == Sort::Queue { two.handled.cmp(&one.handled) } else { Ordering::Equal }).then_with(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_are_what_grew_between_two_answers() {
        let at = |busy: u64, handled: u64| json!({ "actors": [{ "id": "master", "queue": 2, "oldest_ms": null, "busy_ms": busy, "handled": handled, "memory": 20_000 }] });
        let rows = compare("n", Some(&at(1000, 50)), &at(1500, 250), 2.0);
        assert_eq!((rows[0].busy, rows[0].handled, rows[0].queue), (25.0, 100, 2));
        let new = compare("n", Some(&json!({ "actors": [] })), &at(100, 10), 1.0);
        assert_eq!((new[0].busy, new[0].handled), (10.0, 10));
        let old = json!({ "actors": [{ "id": "old", "busy_ms": 9000, "handled": 9000, "age_secs": 60 }] });
        let old = compare("n", Some(&json!({ "actors": [] })), &old, 1.0);
        assert_eq!((old[0].busy, old[0].handled), (0.0, 0), "it was left out before");
        assert_eq!(rows[0].cells().join("|"), "master|n|2|-|25 %|100|20 KB|0|idle");
    }

    #[test]
    fn after_an_answer_that_did_not_come_there_are_no_rates_yet() {
        let node: SocketAddr = "10.0.0.1:5050".parse().unwrap();
        let before = by_node(vec![(node, json!({ "error": "nothing answers" }))]);
        let after = json!({ "actors": [{ "id": "master", "busy_ms": 90_000, "handled": 1_000_000 }] });
        let rows = compare("n", before.get(&node.to_string()), &after, 1.0);
        assert_eq!((rows[0].busy, rows[0].handled), (0.0, 0));
        assert_eq!(by_node(vec![(node, after.clone())]).get("10.0.0.1:5050"), Some(&after));
    }

    #[test]
    fn a_row_says_how_long_its_actor_does_what_it_does() {
        let shown = |suspended: bool| {
            let actor = json!({ "id": "a", "current": "Apply", "current_ms": 700, "suspended": suspended });
            compare("n", None, &json!({ "actors": [actor] }), 1.0)[0].cells()[8].clone()
        };
        assert_eq!((shown(false), shown(true)), ("Apply 700 ms".to_owned(), "suspended".to_owned()));
    }

    #[test]
    fn rows_are_sorted_from_the_largest_down_and_then_by_name() {
        let row = |id: &str, queue, busy| Row { id: id.into(), queue, busy, ..Row::default() };
        let mut rows = [row("b", 1, 5.0), row("a", 1, 5.0), row("c", 0, 90.0)];
        rows.sort_by(|one, two| order(Sort::Queue, one, two));
        assert_eq!(rows.each_ref().map(|row| row.id.as_str()), ["a", "b", "c"]);
        rows.sort_by(|one, two| order(Sort::Busy, one, two));
        assert_eq!(rows.each_ref().map(|row| row.id.as_str()), ["c", "a", "b"]);
        rows[2].memory = 5000;
        rows.sort_by(|one, two| order(Sort::Memory, one, two));
        assert_eq!(rows.each_ref().map(|row| row.id.as_str()), ["b", "a", "c"]);
        assert_eq!((Sort::Queue.beside(1), Sort::Name.beside(-1)), (Sort::Oldest, Sort::Restarts));
    }
}
