//! What the workloads lose when an agent is drained, shut down or removed.

use std::{collections::BTreeMap, time::Duration};

use mesos_client::{
    changes::counted,
    identity::decode,
    plan::{Action, Effect},
    remote::replies::Agent,
};
use mesos_protocol::{internal::labels::TaskLabel, resources::Resources, roles::Role, units::display_duration};
use serde_json::Value;

use super::{Operator, reservations::volume_id};
use crate::{
    commands::{list, text},
    failure::Failure,
};

/// The framework's id, and the workload's name.
type Workload = (String, String);

/// What the master knows to be on one agent.
pub(super) struct Occupants {
    id: String,
    /// What the user calls the agent.
    name: String,
    active: Vec<Value>,
    unreachable: Vec<Value>,
    volumes: Resources,
    /// Why there may be more.
    gap: Option<&'static str>,
}

impl Occupants {
    /// `agent` is from `agents`, the reply to `/master/slaves`.
    pub(super) async fn read(operator: &Operator, agents: &Value, agent: &Value, name: &str) -> Result<Occupants, Failure> {
        let id = text(agent, "id");
        let mut gap = None;
        if list(agents, "recovered_slaves").any(|other| other["id"] == id) {
            gap = Some("it has not reregistered with this leader");
        }
        // The master leaves out what the caller may not see.
        for action in ["view_frameworks", "view_tasks"] {
            if operator.get(&format!("auth/can-i?action={action}")).await?["allowed"] != true {
                gap = Some("you may not see all tasks");
            }
        }
        Ok(Occupants {
            name: name.to_owned(),
            active: operator.tasks_on(&id, "active").await?,
            unreachable: operator.tasks_on(&id, "unreachable").await?,
            volumes: decode::<Agent>(agent.clone())?.reserved().persistent_volumes(),
            id,
            gap,
        })
    }

    pub(super) fn unknown(&self) -> Option<Effect> {
        let description = format!("stop whatever runs on {}, which is not known, because {}", self.name, self.gap?);
        Some(Effect::implied(Action::Stop, &self.id, description))
    }

    /// The effects of ending the running tasks at once.
    pub(super) fn killed(&self) -> Vec<Effect> {
        let Occupants { name: agent, .. } = self;
        let advice = format!("to move them, first run `mesos drain start {agent}`");
        let effects = by_workload(&self.active)
            .into_keys()
            .map(|(_, name)| Effect::implied(Action::Stop, &name, format!("kill the tasks of {name} on {agent}; {advice}")));
        effects.collect()
    }

    /// The master knows the volumes of an unreachable agent only by their tasks.
    pub(super) fn abandoned_volumes(&self) -> Vec<Effect> {
        let of_tasks = by_workload(self.unreachable.iter().filter(|task| has_volume(task))).into_keys();
        let of_tasks = of_tasks.map(|(_, workload)| format!("the volume of {workload}"));
        let listed = self.volumes.iter().filter_map(volume_id).map(|id| format!("the volume {id}"));
        let effects = listed.chain(of_tasks).map(|volume| {
            let description = format!("give up {volume}, whose data stays on the disk of {}", self.name);
            Effect::implied(Action::Break, volume, description)
        });
        effects.collect()
    }

    /// The effects of a graceful drain on the tasks that no other agent can take.
    pub(super) fn unable_to_move(&self, agents: &Value, deadline: Duration) -> Result<Vec<Effect>, Failure> {
        let mut free = Vec::new();
        for agent in list(agents, "slaves") {
            if agent["id"] != self.id && agent["active"] == true && agent["deactivated"] != true {
                free.push(decode::<Agent>(agent.clone())?.free());
            }
        }
        Ok(self.outages(free, deadline))
    }

    /// `free` has the unused resources of each other agent. Instances elsewhere make no difference, since those here may be
    /// shards, or the majority of a quorum.
    fn outages(&self, mut free: Vec<Resources>, deadline: Duration) -> Vec<Effect> {
        let agent = &self.name;
        let mut effects = Vec::new();
        for ((_, name), tasks) in by_workload(&self.active) {
            let (bound, others): (Vec<&Value>, Vec<&Value>) = tasks.into_iter().partition(|task| has_volume(task));
            if !bound.is_empty() {
                let moves = Vec::from_iter(bound.iter().filter_map(|task| move_command(task))).join(" and ");
                let advice = if moves.is_empty() { moves } else { format!("; to avoid that, first run {moves}") };
                let count = counted(bound.len() as u64, "task");
                let description = format!("stop {name} until {agent} is back: {count} with a volume there{advice}");
                effects.push(Effect::implied(Action::Stop, &name, description));
            }
            let mut unplaced = 0u64;
            for task in others {
                if !take_resources(&mut free, task) {
                    unplaced += 1;
                }
            }
            if unplaced > 0 {
                let deadline = display_duration(deadline);
                let count = counted(unplaced, "task");
                let description =
                    format!("kill {name} after {deadline}: what runs on {agent} fits on no other agent ({count})");
                effects.push(Effect::implied(Action::Stop, name, description));
            }
        }
        effects
    }
}

/// Takes what a task has from the first agent that can spare it. Returns whether there is one.
fn take_resources(free: &mut [Resources], task: &Value) -> bool {
    let role = Role::new(text(task, "role")).unwrap_or_else(|_| Role::any());
    let amount = |name| Some(format!("{name}:{}", task["resources"][name].as_f64().filter(|amount| *amount > 0.0)?));
    let amounts = Vec::from_iter(["cpus", "mem", "disk", "gpus"].into_iter().filter_map(amount));
    let Ok(wanted) = amounts.join(";").parse::<Resources>() else { return false };
    for resources in free {
        if let Some(found) = resources.allocatable_to(&role).find(&wanted) {
            resources.subtract_what_is_there(&found);
            return true;
        }
    }
    false
}

fn has_volume(task: &Value) -> bool {
    task["has_volume"] == true
}

/// For an instance of a stack, whose task has the name `STACK.SERVICE-INDEX`.
fn move_command(task: &Value) -> Option<String> {
    let name = text(task, "name");
    let takes_requests = list(task, "labels").any(|label| label["key"] == TaskLabel::Requests.key());
    let index = name.strip_prefix(&workload_of(task).1)?.strip_prefix('-')?;
    (takes_requests && index.parse::<u32>().is_ok()).then(|| format!("`mesos service move {name}`"))
}

fn by_workload<'a>(tasks: impl IntoIterator<Item = &'a Value>) -> BTreeMap<Workload, Vec<&'a Value>> {
    let mut grouped = BTreeMap::<Workload, Vec<&Value>>::new();
    for task in tasks {
        grouped.entry(workload_of(task)).or_default().push(task);
    }
    grouped
}

fn workload_of(task: &Value) -> Workload {
    let label = list(task, "labels").find(|label| label["key"] == TaskLabel::Workload.key());
    let name = match label {
        Some(label) => text(label, "value"),
        None => text(task, "name"),
    };
    (text(task, "framework_id"), name)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn task(workload: &str) -> Value {
        let labels = json!([{ "key": TaskLabel::Workload.key(), "value": workload }]);
        json!({ "framework_id": "f", "labels": labels, "resources": { "cpus": 1 } })
    }

    /// The workloads that lose tasks in a drain of the agent that has these.
    fn stopped(active: &[Value], free: &[&str]) -> Vec<String> {
        let occupants = Occupants {
            id: "a".to_owned(),
            name: "host".to_owned(),
            active: active.to_vec(),
            unreachable: Vec::new(),
            volumes: Resources::none(),
            gap: None,
        };
        let free = free.iter().map(|text| text.parse().unwrap()).collect();
        occupants.outages(free, Duration::ZERO).into_iter().map(|effect| effect.subject).collect()
    }

    #[test]
    fn task_with_a_volume_cannot_move() {
        let mut database = task("db");
        database["has_volume"] = true.into();
        assert_eq!(stopped(&[database, task("web")], &["cpus:100"]), ["db"]);
    }

    #[test]
    fn every_task_needs_a_successor() {
        assert_eq!(stopped(&[task("web"), task("web")], &["cpus:1"]), ["web"]);
    }

    #[test]
    fn other_work_needs_free_resources_of_its_role() {
        let all = ["one", "two"].map(task);
        assert_eq!(stopped(&all, &[]), ["one", "two"]);
        assert_eq!(stopped(&all, &["cpus:0.5", "cpus:0.5", "cpus(eng):8"]), ["one", "two"]);
        assert_eq!(stopped(&all, &["cpus:1.5"]), ["two"]);
        assert!(stopped(&all, &["cpus:1", "cpus:1"]).is_empty());
    }
}
