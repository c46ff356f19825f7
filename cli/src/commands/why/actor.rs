//! `mesos why actor`: follows an actor's waits across nodes to their cause.

use std::net::SocketAddr;

use libprocess::waits::{self, Explanation, Graph, Report};
use serde_json::Value;

use crate::{
    actor_names::LocateActor,
    args::ActorArgs,
    commands::list,
    failure::Failure,
    keyed::data::{inbox_length, stored_data},
    output,
    remote::{Remote, escaped},
    table::{printable, shorten},
};

pub(super) async fn explain(cluster: &Remote, args: &ActorArgs, as_json: bool) -> Result<(), Failure> {
    let stored = stored_data(cluster, &args.actor).await.unwrap_or_default();
    let explanations = [explain_start, explain_inbox, explain_reminder, explain_outbox, explain_full_inbox];
    if let Some((cause, fix)) = explanations.iter().find_map(|explain| explain(&args.actor, &stored)) {
        let lines = [cause.clone(), format!("fix: {fix}")].map(|line| printable(&line));
        let report =
            serde_json::json!({ "summary": cause, "fix": fix, "inbox": stored["inbox"], "outbox": stored["outbox"] });
        return if as_json { output::json(&report) } else { output::line(lines.join("\n")) };
    }
    let (inbox, outbox) = (inbox_length(&stored), list(&stored, "outbox").count());
    if !as_json && (inbox > 0 || outbox > 0) {
        output::line(printable(&format!(
            "{} has {inbox} stored messages in its inbox, and {outbox} in its outbox; `mesos partitions` shows whether \
             something holds them up",
            args.actor
        )))?;
    }
    if !as_json && let Some(reason) = stored["last_failure"]["reason"].as_str() {
        output::line(printable(&format!("the last failure of {} was: {reason}", args.actor)))?;
    }
    let (address, name) = cluster.locate_actor(&args.actor).await?;
    // A report omits idle actors, so only this tells whether the actor exists.
    cluster.json(address, &format!("/inspect/mailbox/{}", escaped(&name))).await?;
    let first = report_of(cluster, address).await.map_err(Failure::new)?;
    let start = first.node;
    let mut graph = Graph::with_names(cluster.task_node_names().await);
    graph.reports.insert(start, Ok(first));
    graph.survey(Vec::new(), |node| report_of(cluster, node)).await;
    let explanation = graph.explain(start, &name);
    if as_json { output::json(&serde_json::json!(explanation)) } else { output::line(text(&explanation)) }
}

/// The cause and the fix, if the key's last start has failed.
fn explain_start(actor: &str, stored: &Value) -> Option<(String, String)> {
    let starts = stored["last_failure"]["failed_starts"].as_u64().filter(|starts| *starts > 0)?;
    let cause = format!("{actor} has failed {starts} times to start{}", last_failure(stored));
    let fix = "deploy a fix; or remove the cause, and use `mesos keys retry`; or repair its events with `mesos keys export` and \
               `mesos keys import`";
    Some((cause, fix.to_owned()))
}

/// The end of a sentence.
fn last_failure(stored: &Value) -> String {
    let reason = stored["last_failure"]["reason"].as_str();
    reason.map(|reason| format!("; its last failure was: {reason}")).unwrap_or_default()
}

/// The same, if one of its reminders has failed.
fn explain_reminder(actor: &str, stored: &Value) -> Option<(String, String)> {
    let reminder = list(stored, "reminders").find(|reminder| reminder["failures"].is_number())?;
    let cause = format!(
        "{actor} has failed {} times to handle the reminder {}{}",
        reminder["failures"],
        reminder["name"],
        last_failure(stored)
    );
    Some((cause, "remove the cause or deploy a fix, and then use `mesos keys retry`".to_owned()))
}

/// The same, if one of its stored messages has failed.
fn explain_inbox(actor: &str, stored: &Value) -> Option<(String, String)> {
    let first = list(stored, "inbox").find(|first| first["failures"] != 0)?;
    let is_parked = first["is_parked"] == true;
    let cause = format!(
        "{actor} has failed {} times to handle {} from {}; it is {}, and holds up {} more stored messages{}",
        first["failures"],
        shorten(&first["message"].to_string(), 200),
        first["from"].as_str().unwrap_or_default(),
        if is_parked { "parked" } else { "tried again" },
        inbox_length(stored) - 1,
        last_failure(stored),
    );
    let fix = "find the handler's error with `mesos exits` or `mesos logs`, and then deploy a fix, or use `mesos keys retry` \
               or `mesos keys drop [--all]`";
    Some((cause, fix.to_owned()))
}

/// The same, if the messages that the key has sent do not arrive.
fn explain_outbox(actor: &str, stored: &Value) -> Option<(String, String)> {
    let problem = stored["outbox_problem"].as_str()?;
    let cause = format!("{actor} has {} messages in its outbox; {problem}", list(stored, "outbox").count());
    Some((cause, "`mesos partitions` shows the problem of the receiving partition".to_owned()))
}

/// The same, if the messages of other keys fill its partition's inbox.
fn explain_full_inbox(actor: &str, stored: &Value) -> Option<(String, String)> {
    if inbox_length(stored) > 0 {
        return None;
    }
    let (cause, fix) = stored["inbox_problem"].as_str()?.rsplit_once("; ")?;
    Some((format!("the partition of {actor} takes no stored messages: {cause}"), fix.to_owned()))
}

async fn report_of(cluster: &Remote, node: SocketAddr) -> Result<Report, String> {
    let report = cluster.json(node, waits::ROUTE).await.map_err(|failure| failure.why)?;
    serde_json::from_value(report).map_err(|error| format!("the report of {node} is invalid: {error}"))
}

pub(crate) fn text(explanation: &Explanation) -> String {
    let lines = explanation.lines().into_iter().chain([format!("fix: {}", explanation.fix)]);
    Vec::from_iter(lines.map(|line| printable(&line))).join("\n")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn stored_messages_are_explained_only_when_stuck() {
        let mut stored = json!({ "inbox": [{ "failures": 0, "from": "cart/1" }], "inbox_length": 9000, "outbox": [{}, {}] });
        for healthy in [&stored, &Value::Null] {
            assert_eq!((explain_inbox("a", healthy), explain_outbox("a", healthy)), (None, None));
        }
        stored["inbox"][0]["failures"] = 3.into();
        stored["outbox_problem"] = "it has no leader".into();
        assert!(explain_inbox("a", &stored).unwrap().0.ends_with("holds up 8999 more stored messages"));
        assert_eq!(explain_outbox("a", &stored).unwrap().0, "a has 2 messages in its outbox; it has no leader");
    }

    #[test]
    fn failed_start_and_reminder_name_the_last_failure() {
        let mut stored =
            json!({ "reminders": [{ "name": "fee" }], "last_failure": { "reason": "boom", "failed_starts": 0 } });
        assert_eq!((explain_start("a", &stored), explain_reminder("a", &stored)), (None, None));
        stored["reminders"][0]["failures"] = 2.into();
        stored["last_failure"]["failed_starts"] = 3.into();
        assert_eq!(explain_start("a", &stored).unwrap().0, "a has failed 3 times to start; its last failure was: boom");
        assert!(explain_reminder("a", &stored).unwrap().0.ends_with("\"fee\"; its last failure was: boom"));
    }

    #[test]
    fn full_inbox_is_blamed_only_for_other_keys() {
        let mut stored = json!({ "inbox": [], "inbox_problem": "9 wait for \"x; y\"; send fewer" });
        let cause = "the partition of a takes no stored messages: 9 wait for \"x; y\"";
        assert_eq!(explain_full_inbox("a", &stored), Some((cause.to_owned(), "send fewer".to_owned())));
        stored["inbox_length"] = 9.into();
        assert_eq!(explain_full_inbox("a", &stored), None);
    }
}
