//! `mesos why actor`: follows an actor's waits across nodes to their cause.

use std::net::SocketAddr;

use libprocess::internal::waits::{self, Explanation, Graph, Report};

use crate::{
    actor_names::LocateActor,
    args::ActorArgs,
    failure::Failure,
    output,
    remote::{Remote, escaped},
    table::printable,
};

pub(super) async fn explain(cluster: &Remote, args: &ActorArgs, as_json: bool) -> Result<(), Failure> {
    let (address, name) = cluster.locate_actor(&args.actor).await?;
    // A report omits idle actors, so only this tells whether the actor exists.
    let mailbox = cluster.json(address, &format!("/inspect/mailbox/{}", escaped(&name))).await?;
    if mailbox["awaits"].is_null() {
        return Err(Failure::new("this node is older than 0.4.0, and records no waits; use `mesos mailbox`"));
    }
    let first = report_of(cluster, address).await.map_err(Failure::new)?;
    let start = first.node;
    let mut graph = Graph::with_names(cluster.task_node_names().await);
    graph.reports.insert(start, Ok(first));
    graph.survey(Vec::new(), |node| report_of(cluster, node)).await;
    let explanation = graph.explain(start, &name);
    if as_json { output::json(&serde_json::json!(explanation)) } else { output::line(text(&explanation)) }
}

async fn report_of(cluster: &Remote, node: SocketAddr) -> Result<Report, String> {
    let report = cluster.json(node, waits::ROUTE).await.map_err(|failure| failure.why)?;
    serde_json::from_value(report).map_err(|error| format!("the report of {node} is invalid: {error}"))
}

pub(crate) fn text(explanation: &Explanation) -> String {
    let lines = explanation.lines().into_iter().chain([format!("fix: {}", explanation.fix)]);
    Vec::from_iter(lines.map(|line| printable(&line))).join("\n")
}
