//! `mesos drain`.

mod downtime;

use std::time::Duration;

use clap::{Args, Subcommand};
use libprocess::time::{millis, secs};
use mesos_protocol::{
    internal::labels::{COOPERATIVE, TaskLabel},
    units::parse_duration,
};
use serde_json::{Value, json};

use super::{Operator, agent_id, find_agent};
use crate::{
    commands::{list, text},
    failure::Failure,
    output,
    remote::{escaped, names::Named},
    rest::advise,
    table::printable,
};

/// How often `--wait` looks at the remaining tasks, and how many of them it names.
const REPORT_INTERVAL: Duration = secs(5);
const MAX_NAMED: usize = 10;

#[derive(Args, Debug)]
pub(crate) struct AgentName {
    /// The agent's ID or host name.
    agent: String,
}

#[derive(Subcommand, Debug, Default)]
pub(crate) enum Drain {
    /// List deactivated, draining and drained agents (the default).
    #[default]
    List,
    /// Stop offering an agent, and kill its tasks or have their frameworks move them.
    #[command(after_help = "Examples:\n  mesos drain start db-7 --graceful --deadline 30mins --wait\n  \
                            mesos drain start db-7 --max-grace-period 2mins")]
    Start {
        #[command(flatten)]
        name: AgentName,
        /// Ask the frameworks to move their tasks, and kill only those that remain at the deadline.
        #[arg(long)]
        graceful: bool,
        /// How long a graceful drain waits for the frameworks.
        #[arg(long, value_name = "DURATION", value_parser = parse_duration, requires = "graceful", default_value = "10mins")]
        deadline: Duration,
        /// Upper bound for the tasks' grace periods.
        #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
        max_grace_period: Option<Duration>,
        /// Also kill the tasks that a drain leaves to their frameworks, such as those of stateful services.
        #[arg(long, conflicts_with = "graceful")]
        force: bool,
        /// Mark the agent gone once it is drained.
        #[arg(long)]
        mark_gone: bool,
        /// Wait until the agent is drained.
        #[arg(long)]
        wait: bool,
        /// Do not ask before stopping the only instance of a workload with a volume.
        #[arg(long, short)]
        yes: bool,
    },
    /// Stop offering an agent, and leave its tasks running.
    Deactivate(AgentName),
    /// Offer a deactivated or drained agent again, or cancel a graceful drain.
    Reactivate(AgentName),
    /// Remove an agent for good: its tasks are reported gone, it exits, and its ID cannot return.
    MarkGone(AgentName),
}

pub(super) async fn run(operator: &Operator, action: Drain) -> Result<(), Failure> {
    let (call, AgentName { agent: name }, state) = match &action {
        Drain::List => return list_inactive(operator).await,
        Drain::Start { name, .. } => ("drain_agent", name, "draining"),
        Drain::Deactivate(name) => ("deactivate_agent", name, "deactivated"),
        Drain::Reactivate(name) => ("reactivate_agent", name, "active"),
        Drain::MarkGone(name) => ("mark_agent_gone", name, "gone"),
    };
    let agents = operator.get("slaves").await?;
    let agent = find_agent(&agents, name)?;
    let id = text(&agent, "id");
    match action {
        Drain::Start { yes, force, .. } => {
            // The caller may lack the right to read the tasks.
            let warnings = downtime::warnings(operator, &id, name).await.unwrap_or_default();
            confirm_despite(&warnings, yes || force)?;
        }
        Drain::MarkGone(_) => confirm_despite(&unreachable_namesakes(&agents, &id, name), false)?,
        _ => {}
    }
    let mut member = json!({ "agent_id": agent_id(&agent) });
    if let Drain::Start { max_grace_period, mark_gone, .. } = action {
        member["mark_gone"] = mark_gone.into();
        if let Some(period) = max_grace_period {
            member["max_grace_period"] = json!({ "seconds": period.as_secs(), "nanos": period.subsec_nanos() });
        }
    }
    let done = format!("agent {name} is {state}");
    match action {
        // An older master would ignore the deadline in a call, and kill the tasks at once. It refuses this endpoint.
        Drain::Start { graceful: true, deadline, .. } => {
            operator.post(&format!("drain?deadline={}ms", deadline.as_millis()), &member, done).await?;
        }
        _ => operator.call(call, member, done).await?,
    }
    let Drain::Start { force, wait, mark_gone, .. } = action else { return Ok(()) };
    let remaining = match remaining_tasks(operator, &id).await {
        Err(failure) if force => return Err(advise(&failure, "The drain has started, but --force has killed no task")),
        // The names are only a courtesy, and the caller may lack the right to read them.
        remaining => remaining.unwrap_or_default(),
    };
    for task in remaining.iter().filter(|task| is_cooperative(task)) {
        if force {
            kill(operator, task).await?;
        } else {
            eprintln!(
                "the drain waits for the framework to end the task {}; --force kills it",
                text(task, "id").escape_debug()
            );
        }
    }
    if wait { wait_until_drained(operator, &id, mark_gone).await } else { Ok(()) }
}

/// Warns that a name from `mesos status` may mean an earlier agent of the host, although it selects the agent `id`.
fn unreachable_namesakes(agents: &Value, id: &str, name: &str) -> Vec<String> {
    let namesakes = list(agents, "unreachable_agents").filter(|other| other.has_name(name) && other.id() != id);
    let warnings = namesakes.take(MAX_NAMED).map(|other| {
        let other = other.id();
        format!(
            "this removes the agent {id}; for the unreachable agent with the same name, run `mesos drain mark-gone {other}`"
        )
    });
    warnings.collect()
}

/// A task that has ended stays active until its framework acknowledges that.
async fn active_tasks(operator: &Operator) -> Result<Vec<Value>, Failure> {
    let frameworks = operator.get("frameworks").await?;
    Ok(list(&frameworks, "frameworks").flat_map(|framework| list(framework, "tasks")).cloned().collect())
}

/// The tasks that a drain waits for.
async fn remaining_tasks(operator: &Operator, agent: &str) -> Result<Vec<Value>, Failure> {
    let mut tasks = active_tasks(operator).await?;
    tasks.retain(|task| task["slave_id"] == agent);
    Ok(tasks)
}

fn is_cooperative(task: &Value) -> bool {
    list(task, "labels").any(|label| label["key"] == TaskLabel::Drain.key() && label["value"] == COOPERATIVE)
}

async fn kill(operator: &Operator, task: &Value) -> Result<(), Failure> {
    let body = json!({ "task_id": task["id"], "framework_id": task["framework_id"] });
    if let Err(failure) = operator.cluster.post("/master/kill", &body).await {
        // Its framework may have ended it meanwhile.
        let remaining = remaining_tasks(operator, &text(task, "slave_id")).await?;
        if remaining.iter().any(|other| other["id"] == task["id"]) {
            return Err(failure);
        }
    }
    eprintln!("killing the task {}", text(task, "id").escape_debug());
    Ok(())
}

fn describe(tasks: &[Value]) -> String {
    let named =
        tasks.iter().take(MAX_NAMED).map(|task| format!("{} ({})", text(task, "id").escape_debug(), text(task, "state")));
    let more = (tasks.len() > MAX_NAMED).then(|| format!("{} more", tasks.len() - MAX_NAMED));
    match Vec::from_iter(named.chain(more)).join(", ") {
        listed if listed.is_empty() => "the agent's confirmation and pending operations".to_owned(),
        listed => listed,
    }
}

async fn wait_until_drained(operator: &Operator, id: &str, mark_gone: bool) -> Result<(), Failure> {
    let clock = operator.cluster.node.clock();
    let (mut next_report, mut reported) = (clock.now() + REPORT_INTERVAL, String::new());
    loop {
        if clock.now() >= next_report {
            let remaining =
                remaining_tasks(operator, id).await.map_or_else(|_| "its tasks".to_owned(), |tasks| describe(&tasks));
            if remaining != reported {
                eprintln!("waiting for {remaining}");
            }
            next_report = clock.now() + REPORT_INTERVAL;
            reported = remaining;
        }
        let found = operator.get(&format!("slaves?slave_id={}", escaped(id))).await?;
        match (&found["slaves"][0], &found["recovered_slaves"][0]) {
            (Value::Null, Value::Null) => break,
            (agent, Value::Null) if agent["drain_info"]["state"] != "DRAINING" => return Ok(()),
            _ => operator.cluster.node.sleep(millis(200)).await,
        }
    }
    let registry = operator.cluster.json(operator.cluster.require_leader().await?, "/registrar(1)/registry").await?;
    match mark_gone && !list(&registry["unreachable"], "slaves").any(|agent| agent["id"]["value"] == id) {
        true => Ok(()),
        false => Err(Failure::new(format!("agent {id} became unreachable or left before it was drained"))),
    }
}

async fn list_inactive(operator: &Operator) -> Result<(), Failure> {
    let agents = operator.get("slaves").await?;
    let rows = list(&agents, "slaves").filter(|agent| agent["deactivated"] == true).map(|agent| {
        let state = agent["drain_info"]["state"].as_str().unwrap_or("DEACTIVATED");
        json!({ "agent": agent["id"], "host": agent["hostname"], "state": state })
    });
    operator.table(&["AGENT", "HOST", "STATE"], rows, "no agent is deactivated or draining")
}

/// Prints the warnings. If there are any, it asks on a terminal whether to go on, unless `is_confirmed`. A script goes on.
fn confirm_despite(warnings: &[String], is_confirmed: bool) -> Result<(), Failure> {
    for warning in warnings {
        eprintln!("warning: {}", printable(warning));
    }
    if warnings.is_empty() || is_confirmed || output::confirm("Continue?", false) {
        return Ok(());
    }
    Err(Failure::new("cancelled; nothing has changed"))
}
