//! Stops or removes a stack, for `mesos stop`, `mesos remove`, `mesos service down` and `mesos package uninstall`.

use std::{collections::BTreeMap, time::Duration};

use mesos_client::{
    changes::{self, Report},
    failure::Failure,
    output,
    plan::{
        self, ApplyError, ConsentFlags, Operation, Outcome, Plan, Progress, STALL_TIMEOUT,
        unreachable::{OnAgent, Unreachable},
    },
};
use mesos_framework::workloads::Change;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::{ChangeFlags, DownArgs, client::Client, own_framework, views};
use crate::model::{StackState, StackView};

struct Down<'a> {
    client: &'a Client,
    /// As it was before the change.
    stack: StackView,
    change: Change,
    as_json: bool,
    /// The stack is still listed, for its definition or its volumes.
    is_kept: bool,
    last_summary: String,
    /// The part of the plan that the scheduler has returned.
    scheduler_plan: Plan,
    /// Those that the change destroys.
    volumes: Vec<OnAgent>,
}

pub(crate) fn remove(DownArgs { stack, destroy_data, change }: &DownArgs, as_json: bool) -> Result<(), Failure> {
    run(stack, Change::Remove { destroy_data: *destroy_data }, change, as_json).map(drop)
}

/// Returns the stack's state before the change.
pub(super) fn run(name: &str, change: Change, flags: &ChangeFlags, as_json: bool) -> Result<StackState, Failure> {
    Client::with(&flags.scheduler, async |client| {
        let stack = client.stack(name).await?;
        let mut down = Down {
            client,
            stack,
            change,
            as_json,
            is_kept: false,
            last_summary: String::new(),
            scheduler_plan: Plan::default(),
            volumes: Vec::new(),
        };
        let consent = ConsentFlags { yes: flags.consent.yes, destroy_data: down.destroys_data() };
        let result = match plan::run(&client.cluster().node, &mut down, consent, flags.wait).await? {
            Outcome::Detached => "stopping",
            Outcome::Holds if change == Change::Stop => "stopped",
            Outcome::Holds if down.is_kept => "down, and keeps its volumes",
            Outcome::Holds => "removed",
        };
        if as_json {
            output::json(&json!({ "stack": name, "result": result }))?;
        } else {
            output::line(format!("{name} is {result}"))?;
        }
        Ok(down.stack.state)
    })
}

impl Down<'_> {
    fn destroys_data(&self) -> bool {
        self.change == Change::Remove { destroy_data: true }
    }

    fn body(&self) -> Value {
        json!({ "id": self.stack.name, "change": self.change })
    }

    /// Call it once the scheduler is done.
    async fn confirm_end(&self) -> Result<Progress, Failure> {
        let rest = self.client.rest();
        if !rest.knows_masters {
            return Ok(Progress::Done);
        }
        if self.change != Change::Stop {
            own_framework::require_teardown(self.client, &self.stack).await?;
        }
        let mut tasks = Vec::new();
        for instance in self.stack.services.iter().flat_map(|service| &service.instances) {
            if let (Some(task), Some(agent)) = (&instance.task, &instance.agent)
                && instance.state != "waiting"
            {
                tasks.push(OnAgent { id: task.to_string(), agent: agent.to_string() });
            }
        }
        let prefix = format!("{}.", self.stack.name);
        let mut unreachable = Unreachable::read(&rest.cluster).await?;
        unreachable.add_tasks(&tasks);
        unreachable.add_volumes(&self.volumes);
        unreachable.search(Some(rest), |task| task.workload().starts_with(&prefix)).await?;
        unreachable.require_none()?;
        Ok(Progress::Done)
    }

    fn describe(&self) -> String {
        let name = &self.stack.name;
        let wanted: u32 = self.stack.services.iter().map(|service| service.wanted).sum();
        let instances = changes::counted(wanted, "instance");
        match self.change {
            Change::Stop if self.stack.state == StackState::Down => {
                changes::nothing(format_args!("the stack {name} is stopped already"))
            }
            Change::Stop => format!("stopping the stack {name} with {instances}"),
            _ if self.destroys_data() => format!("removing {name} with {instances}, and destroying its volumes"),
            _ => format!("removing {name} with {instances}"),
        }
    }
}

impl Operation for Down<'_> {
    async fn plan(&mut self) -> Result<Plan, Failure> {
        self.scheduler_plan = self.client.plan("/framework/plan", &self.body()).await?;
        let mut plan = self.scheduler_plan.clone();
        if self.change != Change::Stop {
            plan.extend(own_framework::effect_of_removal(self.client, &self.stack).await);
        }
        Ok(plan)
    }

    async fn apply(&mut self, _: &Plan) -> Result<(), ApplyError> {
        if self.destroys_data() {
            let prefix = format!("{}.", self.stack.name);
            self.volumes = self.client.volumes(|volume| volume.id.starts_with(&prefix)).await?;
            if self.client.rest().knows_masters {
                plan::volumes::require_active_agents(self.client.cluster(), &self.volumes).await?;
            }
        }
        let IgnoredAny = self.client.apply("/framework/change", &self.body(), &self.scheduler_plan).await?;
        Ok(Report::new(self.as_json).line(self.describe())?)
    }

    async fn progress(&mut self) -> Result<Progress, Failure> {
        let name = &self.stack.name;
        let listing: BTreeMap<String, Vec<StackView>> = self.client.poll("stacks").await?;
        let Some(stack) = listing.into_values().flatten().find(|stack| stack.name == *name) else {
            return self.confirm_end().await;
        };
        match stack.state {
            StackState::Down => {
                self.is_kept = true;
                self.confirm_end().await
            }
            StackState::Stopping => {
                let summary = views::summary(&stack);
                if std::mem::replace(&mut self.last_summary, summary.clone()) != summary {
                    return Ok(Progress::Pending(summary));
                }
                Ok(Progress::Stalled { summary, limit: stack.stall_timeout.map_or(STALL_TIMEOUT, Duration::from_secs) })
            }
            _ => Err(Failure::new(format!("another request has started {name} again"))),
        }
    }
}
