//! Estimates when demands start, by placing them in queue order on the [listed agents](Step::watch_agents).
//!
//! It assumes that the order stays, that each task runs to its time limit, and that other frameworks keep what they have.

use std::{collections::BTreeMap, time::Duration};

use mesos_driver::placement::{Available, Location, Needs, Placed};
use mesos_protocol::{ids::AgentId, resources::Resources, roles::Role};

use super::{Precedence, queue::Waiting};
use crate::{Step, preview::Size, tasks::Task};

/// After this many visits to agents, the remaining demands get no start.
const MAX_VISITS: usize = 30_000;
/// The end of a task without a time limit.
const UNKNOWN: Duration = Duration::MAX;

/// The prospects of all demands.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Forecast {
    /// By owner.
    pub prospects: BTreeMap<String, Prospect>,
    /// The number of demands, tasks and agents that were visited.
    pub cost: usize,
}

/// Where one demand stands.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Prospect {
    /// The owner just ahead of it in its role.
    pub behind: Option<(String, Precedence)>,
    /// When its next task or its gang starts, if time limits determine that.
    pub start: Option<Duration>,
    /// It would not fit even if all agents were idle.
    pub exceeds_cluster: bool,
}

impl Step {
    /// Estimates when each demand starts. It needs [`watch_agents`](Self::watch_agents).
    ///
    /// `end_of` says when a task ends, and `run_time` how long each queued task of an owner runs.
    pub fn forecast(
        &self,
        end_of: impl Fn(&Task) -> Option<Duration>,
        run_time: impl Fn(&str) -> Option<Duration>,
    ) -> Forecast {
        let mut cluster = Cluster::new(self, end_of);
        let mut prospects = BTreeMap::new();
        let mut last = BTreeMap::new();
        for (owner, waiting) in self.queue.in_order(&self.tasks) {
            let start = cluster.place(waiting, run_time(owner).unwrap_or(UNKNOWN));
            if start.is_none() && self.exceeds_cluster(waiting) {
                prospects.insert(owner.clone(), Prospect { exceeds_cluster: true, ..Prospect::default() });
                continue;
            }
            // A demand that cannot fit is passed over, so it is neither ahead of nor behind those that can.
            let ahead = last.insert((&waiting.role, start.is_some()), (owner, waiting));
            let behind = ahead.map(|(other, ahead)| (other.clone(), self.queue.precedence(ahead, waiting, &self.tasks)));
            // A demand that fits now waits for something else, such as a quota.
            let start = start.filter(|start| self.now < *start && *start < UNKNOWN);
            prospects.insert(owner.clone(), Prospect { behind, start, exceeds_cluster: false });
        }
        Forecast { cost: cluster.visits + prospects.len() + self.tasks.iter().len(), prospects }
    }
}

/// An agent at some time in the future.
#[derive(Clone)]
struct Agent<'a> {
    id: &'a AgentId,
    location: &'a Location,
    time: Duration,
    free: Resources,
    /// What becomes free later.
    releases: BTreeMap<Duration, Resources>,
}

impl Agent<'_> {
    /// The first time at which a task fits, and its resources.
    fn next_fit(&self, needs: &Needs, role: &Role) -> Option<(Duration, Resources)> {
        let mut free = Resources::none();
        for (time, resources) in [(&self.time, &self.free)].into_iter().chain(&self.releases) {
            free.add(resources);
            if let Ok(matched) = Available::from(free.allocatable_to(role)).take(needs, 0) {
                return Some((self.time.max(*time), matched.resources));
            }
        }
        None
    }

    fn take(&mut self, time: Duration, resources: &Resources) {
        self.time = time;
        for (_, released) in self.releases.extract_if(..=time, |_, _| true) {
            self.free.add(&released);
        }
        self.free.subtract_what_is_there(resources);
    }

    fn release(&mut self, time: Duration, resources: &Resources) {
        self.releases.entry(time).or_default().add(resources);
    }
}

struct Cluster<'a> {
    agents: Vec<Agent<'a>>,
    visits: usize,
}

impl<'a> Cluster<'a> {
    fn new(step: &'a Step, end_of: impl Fn(&Task) -> Option<Duration>) -> Cluster<'a> {
        let mut agents = Vec::new();
        for (id, listed) in step.agents.connected.iter().flatten().filter(|(_, listed)| listed.takes_tasks) {
            let free = step.agents.left_by_others.get(id).cloned().unwrap_or_default();
            let mut agent = Agent { id, location: &listed.location, time: step.now, free, releases: BTreeMap::new() };
            for task in step.tasks.on_agent(id) {
                let resources = task.unallocated_scalars();
                agent.free.subtract_what_is_there(&resources);
                agent.release(end_of(task).unwrap_or(UNKNOWN), &resources);
            }
            agents.push(agent);
        }
        Cluster { agents, visits: 0 }
    }

    /// Places all tasks of a demand, and returns the first start. `None` means that the demand never fits.
    fn place(&mut self, waiting: &Waiting, run_time: Duration) -> Option<Duration> {
        if self.visits >= MAX_VISITS {
            return Some(UNKNOWN);
        }
        let demand = &waiting.demand;
        // The list of agents has no ports.
        let needs = Size { ports: Vec::new(), ..Size::of(demand) }.needs();
        let needs = if demand.is_revocable { needs.or_revocable() } else { needs };
        let mut fits = BTreeMap::new();
        for (index, agent) in self.agents.iter().enumerate().filter(|(_, agent)| demand.allows_agent(agent.id)) {
            fits.extend(agent.next_fit(&needs, &waiting.role).map(|(time, resources)| ((time, index), resources)));
        }
        self.visits += self.agents.len();

        // The agents change only once the whole gang fits.
        let mut changed = BTreeMap::new();
        let mut members = Vec::new();
        let mut placed = Placed::new(&demand.constraints, []);
        let mut first_start = None;
        let mut remaining = demand.count;
        while remaining > 0
            && let Some(((time, index), resources)) = fits.pop_first()
        {
            if demand.violated_at(self.agents[index].location, &placed).is_some() {
                continue;
            }
            let agent = changed.entry(index).or_insert_with(|| self.agents[index].clone());
            agent.take(time, &resources);
            remaining -= 1;
            self.visits += 1;
            if demand.is_gang {
                placed.add(agent.location);
                members.push((index, resources));
                first_start = (remaining == 0).then_some(time);
            } else {
                agent.release(time.saturating_add(run_time), &resources);
                first_start.get_or_insert(time);
                if time == UNKNOWN || self.visits >= MAX_VISITS {
                    break;
                }
            }
            fits.extend(agent.next_fit(&needs, &waiting.role).map(|(time, resources)| ((time, index), resources)));
        }

        let start = first_start?;
        for (index, agent) in changed {
            self.agents[index] = agent;
        }
        for (index, resources) in members {
            self.agents[index].time = start;
            self.agents[index].release(start.saturating_add(run_time), &resources);
        }
        Some(start)
    }
}
