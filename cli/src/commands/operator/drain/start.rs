//! `mesos drain start`.

use std::time::Duration;

use clap::Args;
use mesos_client::plan::{self, ApplyError, Operation, Outcome, Plan, Progress, STALL_TIMEOUT, YesFlag};
use mesos_protocol::{
    labels::{COOPERATIVE, TaskLabel},
    units::parse_duration,
};
use serde_json::{Value, json};

use super::AgentName;
use crate::{
    commands::{
        list,
        operator::{Operator, agent_id, effects::Occupants},
        outcome::OutcomeFlags,
        text,
    },
    failure::Failure,
    remote::escaped,
    rest::advise,
    table::printable,
};

/// The progress names this many of the remaining tasks.
const MAX_NAMED: usize = 10;

#[derive(Args, Debug)]
pub(crate) struct StartArgs {
    #[command(flatten)]
    name: AgentName,
    /// Ask the frameworks to move their tasks, and kill only those that remain at the deadline. This is the default.
    #[arg(long)]
    graceful: bool,
    /// How long the frameworks have to move their tasks.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "10mins")]
    deadline: Duration,
    /// Upper bound for the tasks' grace periods.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    max_grace_period: Option<Duration>,
    /// Kill all tasks at once, even those that a drain leaves to their frameworks, such as those of stateful services.
    #[arg(long, conflicts_with_all = ["graceful", "deadline"])]
    force: bool,
    /// Mark the agent gone once it is drained.
    #[arg(long)]
    mark_gone: bool,
    #[command(flatten)]
    outcome: OutcomeFlags,
    #[command(flatten)]
    consent: YesFlag,
}

pub(super) async fn run(operator: &Operator, args: &StartArgs) -> Result<(), Failure> {
    let name = &args.name.agent;
    let mut drain = Start { operator, args, agent: operator.agent(name).await?, kills_at: Duration::ZERO };
    let state = match plan::run(&operator.cluster.node, &mut drain, args.consent.into(), args.outcome.into()).await? {
        Outcome::Detached => "draining",
        Outcome::Holds if args.mark_gone => "gone",
        Outcome::Holds => "drained",
    };
    operator.report(format!("agent {name} is {state}"))
}

struct Start<'a> {
    operator: &'a Operator,
    args: &'a StartArgs,
    agent: Value,
    /// When the master starts to kill tasks, on this node's clock.
    kills_at: Duration,
}

impl Operation for Start<'_> {
    async fn plan(&mut self) -> Result<Plan, Failure> {
        let Start { operator, args, agent, .. } = self;
        let mut plan = Plan::default();
        // That flag asks for the end of every task.
        if args.force && !args.mark_gone {
            return Ok(plan);
        }
        let agents = operator.get("slaves").await?;
        let occupants = Occupants::read(operator, &agents, agent, &args.name.agent).await?;
        plan.extend(occupants.unknown());
        if !args.force {
            plan.extend(occupants.unable_to_move(operator, &agents, args.deadline).await?);
        }
        if args.mark_gone {
            plan.extend(occupants.abandoned_volumes());
        }
        Ok(plan)
    }

    async fn apply(&mut self, _: &Plan) -> Result<(), ApplyError> {
        let Start { operator, args, .. } = *self;
        let mut member = json!({ "agent_id": agent_id(&self.agent), "mark_gone": args.mark_gone });
        if let Some(period) = args.max_grace_period {
            member["max_grace_period"] = json!({ "seconds": period.as_secs(), "nanos": period.subsec_nanos() });
        }
        self.kills_at = operator.cluster.node.clock().now();
        if args.force {
            operator.send("drain_agent", member).await?;
            self.kill_cooperative_tasks()
                .await
                .map_err(|failure| advise(&failure, "The drain has started; run this again"))?;
        } else {
            operator.post(&format!("drain?deadline={}ms", args.deadline.as_millis()), &member).await?;
            self.kills_at += args.deadline;
        }
        Ok(())
    }

    async fn progress(&mut self) -> Result<Progress, Failure> {
        let id = text(&self.agent, "id");
        let found = self.operator.get(&format!("slaves?slave_id={}", escaped(&id))).await?;
        let summary = match (&found["slaves"][0], &found["recovered_slaves"][0]) {
            (Value::Null, Value::Null) => return self.after_departure(&id).await,
            (Value::Null, _) => "waiting for the agent to reregister".to_owned(),
            (agent, _) => match agent["drain_info"]["state"].as_str() {
                Some("DRAINING") => describe(&self.remaining_tasks().await?),
                Some("DRAINED") => return Ok(Progress::Done),
                _ => return Err(Failure::new(format!("the drain was cancelled, because agent {id} was reactivated"))),
            },
        };
        if self.operator.cluster.node.clock().now() < self.kills_at {
            return Ok(Progress::Pending(summary));
        }
        Ok(Progress::Stalled { summary, limit: STALL_TIMEOUT.max(self.args.max_grace_period.unwrap_or_default()) })
    }
}

impl Start<'_> {
    async fn remaining_tasks(&self) -> Result<Vec<Value>, Failure> {
        self.operator.tasks_on(&text(&self.agent, "id"), "active").await
    }

    async fn kill_cooperative_tasks(&self) -> Result<(), Failure> {
        for task in self.remaining_tasks().await?.iter().filter(|task| is_cooperative(task)) {
            let body = json!({ "task_id": task["id"], "framework_id": task["framework_id"] });
            // Its framework may have ended it meanwhile.
            if let Err(failure) = self.operator.cluster.post("/master/kill", &body).await
                && self.remaining_tasks().await?.iter().any(|other| other["id"] == task["id"])
            {
                return Err(failure);
            }
            eprintln!("killing the task {}", text(task, "id").escape_debug());
        }
        Ok(())
    }

    async fn after_departure(&self, id: &str) -> Result<Progress, Failure> {
        let cluster = &self.operator.cluster;
        let registry = cluster.json(cluster.require_leader().await?, "/registrar(1)/registry").await?;
        let is_unreachable = list(&registry["unreachable"], "slaves").any(|agent| agent["id"]["value"] == id);
        if self.args.mark_gone && !is_unreachable {
            return Ok(Progress::Done);
        }
        Err(Failure::new(format!("agent {id} became unreachable or left before it was drained")))
    }
}

fn is_cooperative(task: &Value) -> bool {
    list(task, "labels").any(|label| label["key"] == TaskLabel::Drain.key() && label["value"] == COOPERATIVE)
}

fn describe(tasks: &[Value]) -> String {
    if tasks.is_empty() {
        return "waiting for the agent's confirmation and pending operations".to_owned();
    }
    let mut named = Vec::from_iter(tasks.iter().take(MAX_NAMED).map(|task| {
        let detail =
            if is_cooperative(task) { "left to its framework; --force kills it".to_owned() } else { text(task, "state") };
        format!("{} ({detail})", text(task, "id"))
    }));
    if tasks.len() > MAX_NAMED {
        named.push(format!("{} more", tasks.len() - MAX_NAMED));
    }
    printable(&format!("waiting for {}", named.join(", ")))
}
