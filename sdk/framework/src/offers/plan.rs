//! Finds where a demand would fit if some of the framework's tasks ended.

use std::collections::BTreeMap;

use libprocess::collections::Collect;
use mesos_driver::placement::{Available, Location, Placed};
use mesos_protocol::{
    ids::{AgentId, TaskId},
    resources::Resources,
};

use super::{AgentOffers, queue::Waiting};
use crate::tasks::{Task, Tasks};

#[derive(Default)]
pub(super) struct Plan {
    /// The number of the demand's tasks that would fit.
    pub(super) fitting: u32,
    pub(super) agents: Vec<AgentId>,
    /// The tasks that would have to end.
    pub(super) ending: Vec<TaskId>,
}

/// Plans up to `wanted` tasks on the offers and on the resources of the tasks that `may_end`.
///
/// Agents with offers are tried first, in a fixed order, so that the plan stays put while their offers accumulate. Then come
/// the `other_agents`.
pub(super) fn plan<'a>(
    waiting: &Waiting,
    wanted: u32,
    offers: impl Iterator<Item = &'a AgentOffers>,
    other_agents: impl Iterator<Item = &'a AgentId>,
    tasks: &Tasks,
    may_end: impl Fn(&Task) -> bool,
) -> Plan {
    let offers: BTreeMap<&AgentId, &AgentOffers> = offers
        .filter(|agent| agent.offer().role == waiting.role)
        .map(|agent| (&agent.offer().agent_id, agent))
        .collect_map();
    let (demand, mut plan) = (&waiting.demand, Plan::default());
    let needs = demand.widest_needs();
    let mut placed = Placed::new(&demand.constraints, []);
    for agent in offers.keys().copied().chain(other_agents.filter(|agent| !offers.contains_key(agent))) {
        if !demand.allows_agent(agent) {
            continue;
        }
        let mut candidates: Vec<&Task> =
            tasks.on_agent(agent).filter(|task| task.role == waiting.role && may_end(task)).collect();
        // Taken from the end: those that are ending anyway, then those that are last in the queue.
        candidates.sort_by_key(|task| (task.is_preempted || task.is_killing, task.rank));
        let (location, mut free): (&Location, Resources) = match (offers.get(agent), candidates.first()) {
            (Some(offered), _) => (&offered.location, offered.available.resources().clone()),
            (None, Some(task)) => (&task.location, Resources::none()),
            (None, None) => continue,
        };
        if let Some((offered, executor)) = offers.get(agent).zip(demand.executor.as_ref()) {
            free.subtract_what_is_there(&offered.cost_of(executor));
        }
        let (before, mut ending) = (plan.fitting, Vec::new());
        while plan.fitting < wanted && demand.violated_at(location, &placed).is_none() {
            let mut available = Available::from(free);
            let fits = available.take(&needs, 0).is_ok();
            free = available.resources().clone();
            if fits {
                plan.fitting += 1;
                plan.ending.append(&mut ending);
                if demand.is_gang {
                    placed.add(location);
                }
            } else if let Some(task) = candidates.pop() {
                free.add(&task.resources);
                ending.push(task.id.clone());
            } else {
                break;
            }
        }
        if plan.fitting > before {
            plan.agents.push(agent.clone());
        }
        if plan.fitting == wanted {
            break;
        }
    }
    plan
}
