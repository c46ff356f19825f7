//! `mesos cluster admit`.

use std::collections::BTreeSet;

use clap::Args;
use libprocess::http::Request;
use mesos_client::{
    changes::counted,
    plan::{self, Action, ApplyError, Effect, Operation, Outcome, Plan, Progress, STALL_TIMEOUT, YesFlag},
};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{
    commands::{list, on, outcome::OutcomeFlags},
    failure::Failure,
    output,
    remote::{
        Remote, RemoteFlags,
        names::{self, Named},
    },
    table::printable,
};

#[derive(Args, Debug)]
pub(crate) struct AdmitArgs {
    /// The agents' IDs or host names [default: all that `mesos status` shows as in another cluster].
    agents: Vec<String>,
    #[command(flatten)]
    outcome: OutcomeFlags,
    #[command(flatten)]
    consent: YesFlag,
    #[command(flatten)]
    remote: RemoteFlags,
}

#[derive(Deserialize)]
struct Listing {
    agents: Vec<ForeignAgent>,
}

#[derive(Clone, Deserialize, Serialize)]
struct ForeignAgent {
    id: String,
    hostname: String,
    address: String,
    tasks: u64,
    executors: u64,
}

impl Named for ForeignAgent {
    fn id(&self) -> String {
        self.id.clone()
    }

    fn has_name(&self, name: &str) -> bool {
        self.hostname == name
    }
}

pub(super) fn run(args: &AdmitArgs, as_json: bool) -> Result<(), Failure> {
    on(&args.remote, async |cluster| {
        let mut admit = Admit { cluster, names: &args.agents, agents: Vec::new() };
        let result = match plan::run(&cluster.node, &mut admit, args.consent.into(), args.outcome.into()).await? {
            Outcome::Detached => "admitted",
            Outcome::Holds => "joined",
        };
        if as_json {
            return output::json(&json!({ "result": result, "agents": admit.agents }));
        }
        output::line(format!("{} {result}", counted(admit.agents.len() as u64, "agent")))
    })
}

struct Admit<'a> {
    cluster: &'a Remote,
    names: &'a [String],
    /// Those of the last plan.
    agents: Vec<ForeignAgent>,
}

fn select(waiting: Vec<ForeignAgent>, words: &[String]) -> Result<Vec<ForeignAgent>, Failure> {
    const DELAY: &str = "an agent asks to join within a minute of finding the masters";
    if waiting.is_empty() {
        return Err(Failure::new(format!("no agent of another cluster is waiting; {DELAY}")));
    }
    if words.is_empty() {
        return Ok(waiting);
    }
    let mut selected: Vec<ForeignAgent> = Vec::new();
    for word in words {
        let Some(agent) = names::choose("agent", word, &waiting)? else {
            return Err(Failure::new(printable(&format!("no agent {word} is waiting; see `mesos status`; {DELAY}"))));
        };
        if selected.iter().all(|other| other.id != agent.id) {
            selected.push(agent.clone());
        }
    }
    Ok(selected)
}

impl Operation for Admit<'_> {
    async fn plan(&mut self) -> Result<Plan, Failure> {
        let listing: Listing = self.cluster.read(self.cluster.master, "/master/foreign-agents").await?;
        self.agents = select(listing.agents, self.names)?;
        let busy = self.agents.iter().filter(|agent| agent.tasks + agent.executors > 0);
        Ok(Plan::from_iter(busy.map(|agent| {
            let killed = if agent.tasks > 0 { counted(agent.tasks, "task") } else { counted(agent.executors, "executor") };
            let description =
                format!("kill {killed} on {}; to keep them, restore the masters' state instead", agent.hostname);
            Effect::implied(Action::Stop, &agent.id, description)
        })))
    }

    /// The plan still holds, because an agent gets no tasks while it waits.
    async fn apply(&mut self, _: &Plan) -> Result<(), ApplyError> {
        let ids = Vec::from_iter(self.agents.iter().map(|agent| &agent.id));
        self.cluster.operate(Request::post("/master/foreign-agents/admit", &json!({ "agents": ids }))).await?;
        Ok(())
    }

    async fn progress(&mut self) -> Result<Progress, Failure> {
        let registered = self.cluster.json(self.cluster.master, "/master/slaves").await?;
        let addresses = BTreeSet::from_iter(list(&registered, "slaves").filter_map(|agent| agent["agent_address"].as_str()));
        let missing = Vec::from_iter(self.agents.iter().filter(|agent| !addresses.contains(agent.address.as_str())));
        let summary = match missing[..] {
            [] => return Ok(Progress::Done),
            [only] => format!("waiting for {}", only.hostname),
            [first, ..] => format!("waiting for {} and {} more", first.hostname, missing.len() - 1),
        };
        Ok(Progress::Stalled { summary: printable(&summary), limit: STALL_TIMEOUT })
    }
}
