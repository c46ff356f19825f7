//! `mesos mailbox`: inspects an actor's queued messages, and a keyed actor's stored ones.

use serde_json::{Value, json};

use super::{handles, keys, list, text};
use crate::{
    actor_names::LocateActor,
    args::ActorArgs,
    failure::Failure,
    keyed::data::stored_data,
    output,
    remote::{Remote, escaped},
    table::{self, Table},
};

pub(super) async fn show(cluster: &Remote, args: &ActorArgs, as_json: bool) -> Result<(), Failure> {
    let stored = stored_data(cluster, &args.actor).await;
    let mut answer = match cluster.locate_actor(&args.actor).await {
        Ok((node, name)) => cluster.json(node, &format!("/inspect/mailbox/{}", escaped(&name))).await?,
        Err(failure) if stored.is_none() => return Err(failure),
        Err(failure) => json!({ "actor": null, "note": failure.why }),
    };
    if as_json {
        for part in ["inbox", "outbox", "reminders"] {
            if let Some(stored) = &stored {
                answer[part] = stored[part].clone();
            }
        }
        return output::json(&answer);
    }
    output::line(answer["note"].as_str().map_or_else(|| describe(&answer, table::colours()), table::printable))?;
    stored.map_or(Ok(()), |stored| keys::show_stored(cluster, &stored))
}

fn describe(answer: &Value, colours: bool) -> String {
    let actor = &answer["actor"];
    let [pid, queue, capacity] = ["pid", "queue", "capacity"].map(|field| text(actor, field));
    let state = if actor["suspended"] == true { "suspended".to_owned() } else { handles(actor) };
    let head = format!("{pid}: {state}, {queue} of {capacity} queued");
    let mut table = Table::new(&[">AGE", "FROM", "MESSAGE", ">BYTES", "BEGINS WITH"]);
    for message in list(answer, "messages") {
        let begins = text(message, "text").lines().next().unwrap_or_default().chars().take(80).collect();
        table.row([
            message["age_ms"].as_u64().map_or_else(|| "-".to_owned(), |ms| format!("{ms} ms")),
            text(message, "from"),
            text(message, "kind"),
            text(message, "size"),
            begins,
        ]);
    }
    let mut parts = vec![table::printable(&head)];
    parts.extend(list(answer, "awaits").filter_map(Value::as_str).map(|wait| format!("  {}", table::printable(wait))));
    parts.extend((!table.is_empty()).then(|| table.text(colours)));
    let times = times(answer);
    parts.extend((!times.is_empty()).then(|| times.text(colours)));
    parts.join("\n")
}

/// How long the handlers take, by type of message.
fn times(answer: &Value) -> Table {
    let mut table = Table::new(&["HANDLES", ">SAMPLES", ">MEAN", ">P50", ">P99", ">MAX"]);
    for time in list(answer, "handler_times") {
        let micros = |field: &str| format!("{:.0} µs", time[field].as_f64().unwrap_or(0.0));
        let spans = ["mean_us", "p50_us", "p99_us", "max_us"].map(micros);
        table.row([text(time, "message"), text(time, "samples")].into_iter().chain(spans));
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whoever_is_stuck_says_with_what_and_for_how_long() {
        let head = |current: Value, ms: Value| {
            let actor = json!({ "pid": "a", "current": current, "current_ms": ms, "queue": 7, "capacity": 512 });
            describe(&json!({ "actor": actor }), false)
        };
        assert_eq!(head("Apply".into(), 9_999.into()), "a: handles Apply 9999 ms, 7 of 512 queued");
        assert_eq!(head("(starting)".into(), 30_000.into()), "a: (starting) 30 s, 7 of 512 queued");
        assert_eq!(head(Value::Null, Value::Null), "a: idle, 7 of 512 queued");
    }

    #[test]
    fn what_waits_is_listed_below_what_is_handled() {
        let answer = json!({
            "actor": { "pid": "a@1.2.3.4:5#0000000000000001-1", "current": "Apply", "queue": 1, "capacity": 1024 },
            "messages": [{ "age_ms": 12, "from": "master", "kind": "Apply", "size": 64, "text": "Apply {\n  x }" }],
        });
        let text = describe(&answer, false);
        assert!(text.starts_with("a@1.2.3.4:5#0000000000000001-1: handles Apply, 1 of 1024 queued\n"), "{text}");
        assert_eq!(text.lines().nth(2).unwrap(), "12 ms  master  Apply       64  Apply {");
        let timed = json!({ "handler_times": [{ "message": "Apply", "samples": 9, "mean_us": 2.6, "p50_us": 2, "p99_us": 8, "max_us": 7 }] });
        assert!(
            describe(&timed, false).ends_with("Apply          9  3 µs  2 µs  8 µs  7 µs"),
            "{}",
            describe(&timed, false)
        );
    }
}
