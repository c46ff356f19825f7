//! The check for deadlocked, suspended and stuck actors.

use std::net::SocketAddr;

use futures_util::future::join;
use libprocess::{
    Node,
    waits::{Cause, Explanation},
};

use super::{Finding, MESSAGE_COLUMN};
use crate::{
    commands::text,
    remote::{ActorFindings, StuckActor},
    table::printable,
};

/// Checks a master and the nodes connected to it. For a member, those are only the nodes of its roles' tasks.
pub(super) async fn check(node: &Node, master: SocketAddr) -> Vec<Finding> {
    let (explained, slow) = join(ActorFindings::read(node, master), StuckActor::find(node, master)).await;
    if explained.is_none() && slow.is_none() {
        let message = format!("the master at {master} does not list its actors");
        return vec![Finding::warning("actors", message, "run `mesos top` to see why")];
    }
    let explained = explained.unwrap_or_default();
    let mut findings = Vec::from_iter(explained.findings.iter().map(with_cause));
    let is_explained = |actor: &StuckActor| explained.findings.iter().any(|explanation| actor.is_in(explanation));
    for actor in slow.iter().flatten().filter(|actor| !is_explained(actor)) {
        if actor.is_suspended() {
            findings.push(Finding::failed("actors", actor, actor.fix()));
        } else {
            // An actor that looks stuck may only be slow.
            findings.push(Finding::warning("actors", actor, actor.fix()));
        }
    }
    for condition in &explained.conditions {
        let [name, state, message] = ["name", "state", "message"].map(|member| printable(&text(condition, member)));
        findings.push(Finding::warning("actors", format!("{name}: {state}"), message));
    }
    for gap in explained.gaps() {
        findings.push(Finding::warning("actors", printable(&gap), "`mesos tree` asks each node"));
    }
    match slow {
        _ if !findings.is_empty() => findings,
        Some(_) => vec![Finding::ok("actors", "none is suspended or stuck")],
        None => vec![Finding::ok("actors", "none in your roles' tasks is suspended or stuck")],
    }
}

fn with_cause(explanation: &Explanation) -> Finding {
    let lines = Vec::from_iter(explanation.lines().iter().map(|line| printable(line)));
    let message = lines.join(&format!("\n{:MESSAGE_COLUMN$}", ""));
    match explanation.cause {
        Cause::Deadlock | Cause::Suspended => Finding::failed("actors", message, printable(&explanation.fix)),
        _ => Finding::warning("actors", message, printable(&explanation.fix)),
    }
}
