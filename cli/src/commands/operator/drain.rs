//! `mesos drain`.

mod start;

use clap::{Args, Subcommand};
use mesos_client::plan::{Action, ConsentFlags, Effect, Plan, YesFlag};
use serde_json::{Value, json};

use super::{Operator, agent_id, effects::Occupants, find_agent};
use crate::{commands::list, failure::Failure, remote::names::Named};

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
    /// Stop offering an agent, have the frameworks move its tasks, and wait until it is empty.
    #[command(after_help = "Examples:\n  mesos drain start db-7 --deadline 30mins\n  \
                            mesos drain start db-7 --force --max-grace-period 2mins")]
    Start(start::StartArgs),
    /// Stop offering an agent, and leave its tasks running.
    Deactivate(AgentName),
    /// Offer a deactivated or drained agent again, or cancel a graceful drain.
    Reactivate(AgentName),
    /// Remove an agent for good: its tasks are reported gone, it exits, and its ID cannot return.
    MarkGone {
        #[command(flatten)]
        name: AgentName,
        #[command(flatten)]
        consent: YesFlag,
    },
}

pub(super) async fn run(operator: &Operator, action: Drain) -> Result<(), Failure> {
    let (call, name, state) = match action {
        Drain::List => return list_inactive(operator).await,
        Drain::Start(args) => return start::run(operator, &args).await,
        Drain::MarkGone { name, consent } => return mark_gone(operator, &name.agent, consent).await,
        Drain::Deactivate(name) => ("deactivate_agent", name.agent, "deactivated"),
        Drain::Reactivate(name) => ("reactivate_agent", name.agent, "active"),
    };
    let agent = operator.agent(&name).await?;
    operator.call(call, json!({ "agent_id": agent_id(&agent) }), format!("agent {name} is {state}")).await
}

async fn mark_gone(operator: &Operator, name: &str, consent: YesFlag) -> Result<(), Failure> {
    let agents = operator.get("slaves").await?;
    let agent = find_agent(&agents, name)?;
    let mut plan = Plan::from_iter(instead_of_namesakes(&agents, &agent.id(), name));
    let occupants = Occupants::read(operator, &agents, &agent, name).await?;
    plan.extend(occupants.unknown());
    plan.extend(occupants.killed());
    plan.extend(occupants.abandoned_volumes());
    ConsentFlags::from(consent).require(&plan)?;
    operator.call("mark_agent_gone", json!({ "agent_id": agent_id(&agent) }), format!("agent {name} is gone")).await
}

/// A name from `mesos status` may mean an earlier agent of the host, although it selects the agent `id`.
fn instead_of_namesakes(agents: &Value, id: &str, name: &str) -> Vec<Effect> {
    let namesakes = list(agents, "unreachable_agents").filter(|other| other.has_name(name) && other.id() != id);
    let effects = namesakes.map(|other| {
        let advice = format!("for the unreachable agent with the same name, run `mesos drain mark-gone {}`", other.id());
        Effect::implied(Action::Remove, id, format!("remove the agent {id}; {advice}"))
    });
    effects.collect()
}

async fn list_inactive(operator: &Operator) -> Result<(), Failure> {
    let agents = operator.get("slaves").await?;
    let rows = list(&agents, "slaves").filter(|agent| agent["deactivated"] == true).map(|agent| {
        let state = agent["drain_info"]["state"].as_str().unwrap_or("DEACTIVATED");
        json!({ "agent": agent["id"], "host": agent["hostname"], "state": state })
    });
    operator.table(&["AGENT", "HOST", "STATE"], rows, "no agent is deactivated or draining")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_of_a_returned_host_needs_consent() {
        let agents = json!({
            "slaves": [{ "id": "new", "hostname": "db-7" }],
            "unreachable_agents": [{ "id": "old", "hostname": "db-7" }],
        });
        let effects = |name: &str| instead_of_namesakes(&agents, &find_agent(&agents, name).unwrap().id(), name);
        assert!(matches!(&effects("db-7")[..], [only] if only.description.contains("mark-gone old")));
        assert!(effects("new").is_empty() && effects("old").is_empty());
    }
}
