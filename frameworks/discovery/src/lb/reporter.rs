//! Tells a framework which routes of its workloads are not served, for `mesos status` and `mesos why`.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use libprocess::{collections::Collect, prelude::*};
use serde_json::{Value, json};

use super::{
    balancer,
    services::{Conflict, Warning},
};
use crate::{
    items, text,
    upstream::{Kind, Upstream},
};

const ROUTE: &str = "/framework/routes";
const ROUND: &str = "round";
const ROUND_PERIOD: Duration = secs(1);
/// A scheduler forgets a report after 30 s, and when it fails over.
const REPEAT_PERIOD: Duration = secs(10);
/// A report names at most this many workloads, and this many problems of each.
const MAX_WORKLOADS: usize = 200;
const MAX_PROBLEMS: usize = 5;

/// By the id of a workload.
pub(super) type Problems = BTreeMap<String, Vec<String>>;

/// The warnings that concern the apps of one framework's snapshot.
pub(super) fn problems_of(snapshot: &Value, warnings: &BTreeSet<Warning>, has_users: bool) -> Problems {
    let mut problems = Problems::new();
    if warnings.is_empty() {
        return problems;
    }
    let apps = items(&snapshot["apps"]).iter().map(|app| (text(&app["id"]), app)).collect_map();
    for warning in warnings {
        let Some(app) = apps.get(warning.app.as_str()) else { continue };
        let mut message = warning.message.clone();
        // The readers of a workload's status may not see other roles.
        if let Some(Conflict { rival, .. }) = &warning.conflict
            && has_users
            && top_group(rival) != top_group(&warning.app)
        {
            message = message.replacen(&format!("with {rival} "), "with a workload of another role ", 1);
        }
        if let Some(service) = app["service"].as_str() {
            message = format!("{service}: {message}");
        }
        let workload = app["workload"].as_str().unwrap_or(&warning.app);
        if problems.len() < MAX_WORKLOADS || problems.contains_key(workload) {
            let known = problems.entry(workload.to_owned()).or_default();
            if known.len() < MAX_PROBLEMS {
                known.push(message);
            }
        }
    }
    problems
}

fn top_group(id: &str) -> Option<&str> {
    id.split('/').nth(1)
}

#[derive(Debug)]
pub(super) struct RoundDue;

pub(super) struct Reporter {
    kind: Kind,
    upstream: Upstream,
    balancer: Pid<balancer::Message>,
    sent: Problems,
    sent_at: Duration,
    /// A failure is logged once.
    has_failed: bool,
}

impl Actor for Reporter {
    type Args = (Kind, Upstream);
    type Message = RoundDue;

    async fn start((kind, upstream): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let balancer = ctx.node().find(balancer::NAME).ok_or(Exit::NoSuchActor)?;
        ctx.after(ROUND_PERIOD, ROUND, RoundDue);
        Ok(Reporter { kind, upstream, balancer, sent: Problems::new(), sent_at: Duration::ZERO, has_failed: false })
    }

    async fn handle(&mut self, _: RoundDue, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let kind = self.kind;
        if let Ok(problems) = self.balancer.ask(|reply| balancer::Message::Problems(kind, reply), mins(1)).await {
            let now = ctx.clock().now();
            if problems != self.sent || (!problems.is_empty() && now >= self.sent_at + REPEAT_PERIOD) {
                self.send(&ctx.node(), &problems).await;
                self.sent = problems;
                self.sent_at = now;
            }
        }
        ctx.after(ROUND_PERIOD, ROUND, RoundDue);
        Ok(())
    }
}

impl Reporter {
    async fn send(&mut self, node: &Node, problems: &Problems) {
        let result = self.upstream.post(node, ROUTE, &json!({ "balancer": node.address(), "problems": problems })).await;
        if let Err(why) = &result
            && !self.has_failed
        {
            tracing::warn!(%why, "cannot tell {} of the routes that are not served", self.kind.name());
        }
        self.has_failed = result.is_err();
    }
}
