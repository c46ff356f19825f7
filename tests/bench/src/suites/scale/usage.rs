//! `usage_cost`: the launch rate while the agents report usage, beside the rate while they do not.

use std::{net::SocketAddr, time::Duration};

use libprocess::prelude::*;
use mesos_protocol::{
    ids::AgentId,
    roles::Role,
    usage::{ACTOR, Account, Amounts, HOUR, Report, Row, Submit},
};

use super::{SHARED_NODES, TASKS_PER_AGENT, site::Site};
use crate::{
    figure::{Figure, Goal, median},
    suites::ha::daemons::Outcome,
};

/// Enough to fill a stored period.
const WORKLOADS: u64 = 1000;

pub(crate) fn figure(quick: bool) -> Outcome<Figure> {
    let (agents, frameworks, rounds) = if quick { (16, 4, 1) } else { (5000, 200, 3) };
    let (interval, time) = if quick { (secs(2), secs(8)) } else { (mins(1), secs(30)) };
    let mut without = Vec::new();
    let mut with = Vec::new();
    for _ in 0..rounds {
        without.push(Site::start(agents, SHARED_NODES, frameworks)?.full_speed(time)?.tasks_per_s);
        let mut site = Site::start_reporting(agents, SHARED_NODES, frameworks, interval)?;
        let before = site.accounted_cpu_hours().ok_or("cannot read the usage")?;
        with.push(site.full_speed(time)?.tasks_per_s);
        let stored = site.accounted_cpu_hours().ok_or("cannot read the usage")? - before;
        let reported = (agents * TASKS_PER_AGENT) as f64 * time.as_secs_f64() / HOUR as f64;
        // The reports of the last seconds are still queued.
        if stored < 0.4 * reported {
            return Err(format!("the masters have stored only {stored:.2} of {reported:.2} CPU hours").into());
        }
    }
    eprintln!("tasks/s without accounting: {without:.0?}, with: {with:.0?}");
    Ok(Figure::new("usage_cost", median(with), "/s").beside("no accounting", median(without)).goal(Goal::TimesPeer(0.95)))
}

/// Sends the report of a full agent whose tasks belong to random workloads.
pub(super) fn report(node: &Node, leader: SocketAddr, agent_id: AgentId, interval: Duration) {
    let seconds = interval.as_secs_f64();
    let row = |workload: u64| Row {
        hour: node.clock().since_epoch().as_secs() / HOUR * HOUR,
        account: Account {
            role: Role::any(),
            principal: Some("bench".to_owned()),
            user: format!("user-{}", workload % 50),
            framework: format!("framework-{}", workload % 200),
            workload: format!("workload-{workload}"),
        },
        amounts: Amounts { instance_seconds: seconds, cpus_allocated: seconds, ..Amounts::default() },
    };
    let rows = (0..TASKS_PER_AGENT).map(|_| row(node.random().bits() % WORKLOADS)).collect();
    let report = Report { agent_id, id: node.random().bits(), rows };
    let master = node.pid::<Submit>(&Address::new(ACTOR, leader));
    node.spawn_future(async move {
        // The figure checks how much was stored.
        let _ = master.ask(|reply| Submit { report, reply: Some(reply) }, secs(30)).await;
    });
}
