//! What the workloads lose when an agent is drained, shut down or removed.

use std::{collections::BTreeMap, time::Duration};

use mesos_client::{
    changes::counted,
    deploy::fit::{OtherAgents, Unplaced},
    identity::decode,
    plan::{Action, Effect},
    remote::{escaped, replies::Agent},
    workloads::{MAX_LISTED, Workloads},
};
use mesos_driver::placement::Needs;
use mesos_framework::{offers::Demand, preview::Rollout};
use mesos_protocol::{
    labels::TaskLabel,
    resources::{Name, Resources},
    roles::Role,
    units::display_duration,
};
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
    pub(super) async fn unable_to_move(
        &self,
        operator: &Operator,
        agents: &Value,
        deadline: Duration,
    ) -> Result<Vec<Effect>, Failure> {
        let query = format!("agent={}", escaped(&self.id));
        // ACLs may hide the frameworks, and then the tasks' resources have to suffice.
        let described = match Workloads::open(&operator.cluster, None).await {
            Ok(workloads) => workloads.list(&query, MAX_LISTED).await.workloads,
            Err(_) => Vec::new(),
        };
        let mut rollouts = BTreeMap::new();
        for workload in described {
            for rollout in workload.view.rollouts {
                rollouts.insert((workload.framework_id.clone(), rollout.name.clone()), rollout);
            }
        }
        Ok(self.outages(OtherAgents::new(&decode(agents.clone())?, &self.id), &rollouts, deadline))
    }

    /// Instances elsewhere do not make a task dispensable, since those here may be shards, or the majority of a quorum.
    fn outages(&self, mut others: OtherAgents, rollouts: &BTreeMap<Workload, Rollout>, deadline: Duration) -> Vec<Effect> {
        let agent = &self.name;
        let mut effects = Vec::new();
        for (workload, tasks) in by_workload(&self.active) {
            let name = &workload.1;
            let (bound, movable): (Vec<&Value>, Vec<&Value>) = tasks.into_iter().partition(|task| has_volume(task));
            if !bound.is_empty() {
                let moves = Vec::from_iter(bound.iter().filter_map(|task| move_command(task))).join(" and ");
                let advice = if moves.is_empty() { moves } else { format!("; to avoid that, first run {moves}") };
                let count = counted(bound.len() as u64, "task");
                let description = format!("stop {name} until {agent} is back: {count} with a volume there{advice}");
                effects.push(Effect::implied(Action::Stop, name, description));
            }
            let mut unplaced = Vec::new();
            match rollouts.get(&workload) {
                // A pod's instance has several tasks, so the scheduler's count applies.
                Some(rollout) if bound.is_empty() => {
                    let here = rollout.instances.iter().filter(|instance| instance.agent.as_str() == self.id);
                    unplaced.extend(others.place(rollout, here.count().max(1) as u32).err());
                }
                _ => unplaced.extend(movable.into_iter().filter_map(|task| others.place(&rollout_of(task), 1).err())),
            }
            if let Some(Unplaced { reason, .. }) = unplaced.first() {
                let deadline = display_duration(deadline);
                let count = counted(unplaced.iter().map(|one| one.count).sum::<u32>(), "instance");
                let description =
                    format!("kill {name} after {deadline}: what runs on {agent} fits on no other agent ({count}); {reason}");
                effects.push(Effect::implied(Action::Stop, name, description));
            }
        }
        effects
    }
}

/// What the successor of a task needs, as far as the master knows.
fn rollout_of(task: &Value) -> Rollout {
    let role = Role::new(text(task, "role")).unwrap_or_else(|_| Role::any());
    let amount = |name: &str| task["resources"][name].as_f64().unwrap_or_default();
    let needs = Needs::new(amount("cpus"), amount("mem"), amount("disk")).scalar(Name::GPUS, amount("gpus"));
    Rollout::new(&text(task, "name"), Demand::new(needs).role(role))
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
    use mesos_driver::placement::Constraint;
    use serde_json::json;

    use super::*;
    use crate::commands::operator::reservations::encode;

    fn task(workload: &str) -> Value {
        let labels = json!([{ "key": TaskLabel::Workload.key(), "value": workload }]);
        json!({ "framework_id": "f", "labels": labels, "resources": { "cpus": 1 } })
    }

    /// The workloads that lose tasks in a drain of the agent `a`, which has the `active` ones. The other agents are `h0`, `h1`
    /// and so on.
    fn stopped_with(active: &[Value], free: &[&str], rollouts: &[Rollout]) -> Vec<String> {
        let occupants = Occupants {
            id: "a".to_owned(),
            name: "host".to_owned(),
            active: active.to_vec(),
            unreachable: Vec::new(),
            volumes: Resources::none(),
            gap: None,
        };
        let agent = |(index, text): (usize, &&str)| {
            let resources: Resources = text.parse().unwrap();
            let resources = Vec::from_iter(resources.iter().map(encode));
            let name = format!("h{index}");
            json!({ "id": name, "hostname": name, "active": true, "unreserved_resources_full": resources })
        };
        let agents = json!({ "slaves": Vec::from_iter(free.iter().enumerate().map(agent)) });
        let others = OtherAgents::new(&decode(agents).unwrap(), "a");
        let rollouts = rollouts.iter().map(|rollout| (("f".to_owned(), rollout.name.clone()), rollout.clone())).collect();
        occupants.outages(others, &rollouts, Duration::ZERO).into_iter().map(|effect| effect.subject).collect()
    }

    fn stopped(active: &[Value], free: &[&str]) -> Vec<String> {
        stopped_with(active, free, &[])
    }

    #[test]
    fn successor_needs_its_constraints_and_ports() {
        let is_stopped = |constraint: &[&str], port: u16, agents: &[&str]| {
            let demand = Demand::new(Needs::new(1.0, 0.0, 0.0).ports([port]));
            let demand = demand.constraints(vec![Constraint::new(constraint.iter().copied()).unwrap()]);
            let mut rollout = Rollout::new("web", demand);
            let instance = |agent: &&str| json!({ "name": "web", "agent": agent, "effect": "keep" });
            rollout.instances = serde_json::from_value(agents.iter().map(instance).collect()).unwrap();
            stopped_with(&[task("web")], &["cpus:8;ports:[8000-8009]"], &[rollout]) == ["web"]
        };
        assert!(!is_stopped(&["hostname", "UNIQUE"], 8000, &["a"]));
        assert!(is_stopped(&["hostname", "UNIQUE"], 8000, &["a", "h0"]));
        assert!(is_stopped(&["hostname", "UNIQUE"], 80, &["a"]));
        assert!(is_stopped(&["hostname", "IS", "host"], 8000, &["a"]));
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
