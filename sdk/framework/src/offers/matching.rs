//! Matches the queue against the offers in the pool.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
    sync::Arc,
    time::Duration,
};

use libprocess::{
    backoff,
    collections::{Collect, LookupMap},
    time::{millis, mins, secs},
};
use mesos_driver::placement::{Available, Matched, Missing, Needs, Placed};
use mesos_protocol::{
    executor::ExecutorInfo,
    ids::{AgentId, ExecutorId, TaskId},
    operation::Operation,
    resources::{Name, Resources},
    roles::Role,
    task::TaskInfo,
};

use super::{
    AgentOffers, Demand, Member, Placement, Pool, Reply,
    callbacks::Callbacks,
    hold::{Held, Hold},
    plan::{Plan, plan},
    queue::{Cursor, Waiting},
};
use crate::{Step, tasks::Task};

/// The number of gangs that may hold offers at one time.
const MAX_GANGS: usize = 8;
/// A gang collects offers for between this time and twice as long after its last progress.
const COLLECTION_TIME: Duration = secs(5);
const MAX_PAUSE: Duration = mins(2);

/// The state of a gang that needs resources of other frameworks.
#[derive(Default)]
pub(super) struct Collection {
    /// The most members that would have fitted during this attempt.
    best: u32,
    /// When this attempt ends.
    deadline: Option<Duration>,
    paused_until: Duration,
    attempts: u32,
}

impl Collection {
    /// Returns whether the gang keeps its offers.
    fn continues(&mut self, fitting: u32, now: Duration, random: u64) -> bool {
        // An attempt starts with the first member that fits. Otherwise a gang on a full cluster would mostly be paused.
        if fitting > self.best {
            self.best = fitting;
            self.deadline = Some(now + COLLECTION_TIME + millis(random % COLLECTION_TIME.as_millis() as u64));
        }
        if self.deadline.take_if(|deadline| *deadline <= now).is_some() {
            self.paused_until = now + backoff::doubled_times(COLLECTION_TIME, self.attempts, MAX_PAUSE);
            self.best = 0;
            self.attempts = self.attempts.saturating_add(1);
        }
        self.deadline.is_some()
    }
}

pub(super) struct Slot {
    pub(super) offers: AgentOffers,
    pub(super) operations: Vec<Operation>,
    tasks: Vec<TaskInfo>,
    /// The tasks by the name in [`Demand::max_per_offer`].
    counts: BTreeMap<String, u32>,
    /// The executors whose resources this pass has taken from the offers.
    executors: BTreeSet<ExecutorId>,
    /// What the operations leave should be offered again at once.
    pub(super) wants_rest: bool,
    /// A gang or a waiting replica wants the offers, unless a later demand uses them.
    pub(super) is_collected: bool,
    pub(super) is_avoided: bool,
    /// The agent has GPUs, and is closed to demands that could run elsewhere.
    is_only_for_every_agent: bool,
}

impl Slot {
    pub(super) fn is_full_for(&self, demand: &Demand) -> bool {
        demand.per_offer.as_ref().is_some_and(|(name, limit)| self.counts.get(name) >= Some(limit))
    }

    fn count(&mut self, demand: &Demand) {
        if let Some((name, _)) = &demand.per_offer {
            *self.counts.entry(name.clone()).or_default() += 1;
            self.wants_rest |= self.is_full_for(demand);
        }
    }

    fn serves(&self, role: &Role) -> bool {
        self.offers.offer().role == *role && !self.is_avoided && !self.is_only_for_every_agent
    }

    fn cost_of(&self, executor: &ExecutorInfo) -> Resources {
        if self.executors.contains(&executor.executor_id) { Resources::none() } else { self.offers.cost_of(executor) }
    }

    fn add_executor(&mut self, executor: &ExecutorInfo) {
        let cost = self.cost_of(executor);
        self.offers.available.take_exactly(&cost);
        self.executors.insert(executor.executor_id.clone());
    }

    /// An executor that the demand has not named is still counted against later tasks.
    fn add_task(&mut self, task: TaskInfo) {
        if let Some(executor) = &task.executor {
            self.add_executor(executor);
        }
        self.tasks.push(task);
    }
}

pub(super) struct Pass {
    /// Sorted by agent and role.
    pub(super) slots: Vec<Slot>,
    /// The offered reservations of replicas, each with its slot.
    pub(super) reservations: LookupMap<String, (usize, Resources)>,
    /// The slot that a replica tried last.
    pub(super) position: u64,
    /// Agents that are closed to later demands of a role, except for backfill.
    held: BTreeMap<(AgentId, Role), Held>,
    gangs: usize,
    pub(super) random: u64,
}

/// Launches what fits, and returns the answers to all offers that are not held.
pub(crate) fn place(framework: &mut dyn Callbacks, pool: &mut Pool, step: &mut Step, random: u64) -> Vec<Reply> {
    let sample = pool.spares.sample(step.queue.len(), random);
    if !sample.is_empty() {
        pool.add(sample);
    }
    let mut replies = match_offers(framework, pool, step, random);
    let keeps_spares =
        framework.descriptor().runs_replicas && step.queue.len() == 0 && pool.spares.keep(&mut replies, step.now);
    if !keeps_spares {
        // A revival does not bring offers that the framework holds, so they are matched before they are declined.
        let released = pool.spares.release();
        if !released.is_empty() {
            pool.add(released);
            replies.extend(match_offers(framework, pool, step, random));
        }
    }
    replies
}

fn match_offers(framework: &mut dyn Callbacks, pool: &mut Pool, step: &mut Step, random: u64) -> Vec<Reply> {
    let queue_has_changed = take(&mut step.queue.has_changed);
    let pool_has_changed = take(&mut pool.has_changed);
    if pool.offers.is_empty() || !(queue_has_changed || pool_has_changed) {
        return Vec::new();
    }
    let merged = AgentOffers::merge(take(&mut pool.offers).into_values());
    let slot = |offers: AgentOffers| Slot {
        is_avoided: step.queue.avoided.contains(&offers.offer().agent_id, &offers.location),
        is_only_for_every_agent: step.agents.is_only_for_every_agent(offers.offer()),
        offers,
        operations: Vec::new(),
        tasks: Vec::new(),
        counts: BTreeMap::new(),
        executors: BTreeSet::new(),
        wants_rest: false,
        is_collected: false,
    };
    let slots = merged.into_iter().map(slot).collect();
    let mut pass = Pass { slots, reservations: LookupMap::new(), position: random, held: BTreeMap::new(), gangs: 0, random };
    if framework.descriptor().uses_volumes {
        pass.find_reservations(step);
    }

    let mut cursor = Cursor::default();
    while let Some(owner) = step.queue.next_where(&cursor, &step.tasks, |owner| step.queue.overtakes(owner, &step.tasks)) {
        let waiting = step.queue.waiting[&owner].clone();
        if !pass.serve(&owner, false, framework, step) {
            cursor.pass(&owner, &waiting);
        }
    }
    let promoted = step.queue.promoted.clone();
    let failed = promoted.filter(|owner| !pass.serve(owner, true, framework, step));
    while let Some(owner) = step.queue.next(&cursor, &step.tasks) {
        let waiting = step.queue.waiting[&owner].clone();
        if failed.as_ref() == Some(&owner) || !pass.serve(&owner, false, framework, step) {
            cursor.pass(&owner, &waiting);
        }
    }

    let mut replies = Vec::new();
    for slot in pass.slots {
        let is_kept = slot.is_collected || pass.held.contains_key(&key(&slot.offers));
        let offers = slot.offers.offers().to_vec();
        if is_kept && slot.tasks.is_empty() && slot.operations.is_empty() {
            pool.offers.extend(offers.into_iter().map(|offer| (offer.id.clone(), offer)));
        } else {
            replies.push(Reply {
                offers,
                operations: slot.operations,
                tasks: slot.tasks,
                wants_rest: is_kept || slot.wants_rest,
            });
        }
    }
    replies
}

fn key(offers: &AgentOffers) -> (AgentId, Role) {
    (offers.offer().agent_id.clone(), offers.offer().role.clone())
}

/// Says what an agent's offers lack.
pub(super) fn describe(missing: &[Missing], offers: &AgentOffers) -> String {
    let missing: Vec<_> = missing.iter().map(ToString::to_string).collect();
    format!("{} on {}", missing.join("; "), offers.location.display_name())
}

impl Pass {
    /// Launches one task or gang of an owner. Returns false if it has to wait.
    fn serve(&mut self, owner: &str, is_promoted: bool, framework: &mut dyn Callbacks, step: &mut Step) -> bool {
        let Some(waiting) = step.queue.waiting.get(owner).cloned() else { return false };
        let fit = if !step.can_record(waiting.demand.unit()) {
            Err(Some("the framework's stored state is full; wait for tasks to end, or remove old work".to_owned()))
        } else if let Some(why) = step.requests.obstacle(owner) {
            Err(Some(why.to_owned()))
        } else if let Some(kind) = &waiting.demand.replica {
            let Err(reason) = self.serve_replica(owner, &waiting, kind, framework, step) else { return true };
            Err(reason)
        } else if !waiting.demand.volumes.is_empty() {
            self.fit_with_volumes(&waiting, step.now)
        } else {
            match self.fit(&waiting, &waiting.demand.needs, step.now) {
                Err(_) if waiting.demand.is_revocable => self.fit(&waiting, &waiting.demand.widest_needs(), step.now),
                fit => fit,
            }
        };
        let mut reason = match fit {
            Ok(matches) => {
                step.queue.satisfy(owner);
                return self.launch(owner, &waiting, matches, framework, step);
            }
            Err(reason) => reason,
        };
        if waiting.demand.holds_offers || is_promoted {
            reason = self.hold(owner, &waiting, is_promoted, framework, step).or(reason);
        }
        if reason.is_some()
            && let Some(class) = step.queue.class_mut(&waiting)
        {
            class.reason = reason;
        }
        false
    }

    pub(super) fn held(&self, slot: &Slot) -> Option<&Held> {
        if self.held.is_empty() { None } else { self.held.get(&key(&slot.offers)) }
    }

    pub(super) fn is_open(&self, slot: &Slot, role: &Role) -> bool {
        slot.serves(role) && self.held(slot).is_none()
    }

    /// The part of a slot that a demand can take without delaying an earlier one.
    fn usable(&self, slot: &Slot, waiting: &Waiting, now: Duration) -> Option<Available> {
        let demand = &waiting.demand;
        if !slot.serves(&waiting.role) || slot.is_full_for(demand) || !demand.allows_agent(&slot.offers.offer().agent_id) {
            return None;
        }
        let available = &slot.offers.available;
        match self.held(slot) {
            None => Some(available.clone()),
            Some(held) if held.deadline_for(demand, now).is_some() => Some(available.clone()),
            Some(held) if demand.is_revocable && !held.includes_revocable => Some(available.resources().revocable().into()),
            Some(_) => None,
        }
    }

    /// Takes the resources of one task or gang, each from the first slot that has them. Otherwise describes the closest agent.
    pub(super) fn fit(
        &mut self,
        waiting: &Waiting,
        needs: &Needs,
        now: Duration,
    ) -> Result<Vec<(usize, Matched)>, Option<String>> {
        let (demand, size) = (&waiting.demand, waiting.demand.unit() as usize);
        let mut placed = Placed::new(&demand.constraints, []);
        let mut matches = Vec::new();
        let (mut violated, mut closest) = (None, None::<(Vec<Missing>, usize)>);
        let mut unfit_executor = None;
        for (index, slot) in self.slots.iter().enumerate() {
            let Some(mut available) = self.usable(slot, waiting, now) else { continue };
            let location = &slot.offers.location;
            if let Some(executor) = &demand.executor
                && !available.take_exactly(&slot.cost_of(executor))
            {
                unfit_executor = Some(executor);
                continue;
            }
            while matches.len() < size {
                if let Some(constraint) = demand.violated_at(location, &placed) {
                    violated = Some(constraint);
                    break;
                }
                match available.take(needs, self.random) {
                    Ok(matched) => matches.push((index, matched)),
                    Err(missing) => {
                        if closest.as_ref().is_none_or(|(fewest, _)| missing.len() < fewest.len()) {
                            closest = Some((missing, index));
                        }
                        break;
                    }
                }
                placed.add(location);
            }
            if matches.len() == size {
                for (index, matched) in &matches {
                    let slot = &mut self.slots[*index];
                    if let Some(executor) = &demand.executor {
                        slot.add_executor(executor);
                    }
                    slot.offers.available.take_exactly(&matched.resources);
                }
                return Ok(matches);
            }
        }
        // A constraint is not the cause if a held agent satisfies it.
        let is_held_for_others = |slot: &Slot| {
            slot.serves(&waiting.role)
                && self.held(slot).is_some()
                && demand.violated_at(&slot.offers.location, &placed).is_none()
        };
        if violated.is_some() && self.slots.iter().any(is_held_for_others) {
            violated = None;
        }
        let cause = match (closest, violated) {
            (Some((missing, index)), _) => describe(&missing, &self.slots[index].offers),
            (None, Some(constraint)) => format!("no offered agent satisfies {:.200}", constraint.to_string()),
            (None, None) if self.held.keys().any(|(_, role)| *role == waiting.role) => {
                "the offers are held for work that comes earlier in the queue".to_owned()
            }
            (None, None) => {
                let executor = unfit_executor.ok_or(None)?;
                format!("no offer has {} for the executor {}", executor.resources, executor.executor_id)
            }
        };
        Err(Some(if size > 1 { format!("{} of {size} members fit; {cause}", matches.len()) } else { cause }))
    }

    /// Keeps offers for a demand that does not fit yet. Returns the reason to show if it only waits for tasks to end.
    fn hold(
        &mut self,
        owner: &str,
        waiting: &Waiting,
        is_promoted: bool,
        framework: &dyn Callbacks,
        step: &mut Step,
    ) -> Option<String> {
        let (is_gang, now) = (waiting.demand.is_gang, step.now);
        if is_gang && !is_promoted {
            if self.gangs == MAX_GANGS || now < step.queue.class_mut(waiting)?.collection.paused_until {
                return None;
            }
            self.gangs += 1;
        }
        let is_unheld = |agent: &AgentId| !self.held.contains_key(&(agent.clone(), waiting.role.clone()));
        let previous = step.queue.class_mut(waiting)?.hold.take().filter(|hold| hold.agents.iter().all(is_unheld));
        let (found, hold) = self.renew_hold(previous, owner, waiting, framework, step);
        if let Some(hold) = hold {
            let held = Held { start: hold.start, includes_revocable: waiting.demand.is_revocable };
            self.held.extend(hold.agents.iter().map(|agent| ((agent.clone(), waiting.role.clone()), held)));
            let reason = match hold.ending {
                1 => "waiting for 1 running task of this framework to end".to_owned(),
                count => format!("waiting for {count} running tasks of this framework to end"),
            };
            step.queue.class_mut(waiting)?.hold = Some(hold);
            return Some(reason);
        }
        if is_gang && step.exceeds_cluster(waiting) {
            // It must neither be planned in every pass, nor take the place of a gang that can start.
            step.queue.class_mut(waiting)?.collection.paused_until = now + COLLECTION_TIME;
            if !is_promoted {
                self.gangs -= 1;
            }
            return None;
        }
        if is_gang && step.queue.class_mut(waiting)?.collection.continues(found.fitting, now, self.random) {
            let agents = BTreeSet::from_iter(found.agents);
            for slot in &mut self.slots {
                let offer = slot.offers.offer();
                slot.is_collected |= offer.role == waiting.role && agents.contains(&offer.agent_id);
            }
        }
        None
    }

    /// How much of a demand would fit once other owners' tasks have ended, and the agents to hold if all of it would.
    fn renew_hold(
        &self,
        previous: Option<Hold>,
        owner: &str,
        waiting: &Waiting,
        framework: &dyn Callbacks,
        step: &Step,
    ) -> (Plan, Option<Hold>) {
        let recent = previous.as_ref().filter(|hold| hold.is_recent(step.now));
        if recent.is_some_and(|hold| hold.start.is_some()) {
            return (Plan::default(), previous);
        }
        let size = waiting.demand.unit();
        // A single task has nothing to hold on an agent without an offer.
        let other_agents = || step.tasks.agents().take_while(|_| waiting.demand.is_gang);
        let open = || self.slots.iter().filter(|slot| self.is_open(slot, &waiting.role)).map(|slot| &slot.offers);
        let may_end = |task: &Task| task.owner != owner && !self.held.contains_key(&(task.agent.clone(), task.role.clone()));
        let plan_with = |has_ended: &dyn Fn(&Task) -> bool| {
            plan(waiting, size, open(), other_agents(), &step.tasks, |task| has_ended(task) && may_end(task))
        };
        let found = plan_with(&|_| true);
        let hold = if found.fitting < size {
            None
        } else if let Some(recent) = recent {
            Some(recent.moved_to(&found))
        } else {
            let agents = BTreeSet::from_iter(open().map(|offers| &offers.offer().agent_id).chain(other_agents()));
            let tasks = agents.into_iter().flat_map(|agent| step.tasks.on_agent(agent));
            let ends = tasks.filter_map(|task| Some((&task.id, framework.ends_by(task, step)?))).collect_map();
            Some(Hold::earliest(&found, size, &ends, plan_with, step.now))
        };
        match previous {
            Some(previous) => (found, previous.renew(hold, &step.tasks, step.now)),
            None => (found, hold),
        }
    }

    /// Returns false if the framework launched nothing.
    pub(super) fn launch(
        &mut self,
        owner: &str,
        waiting: &Waiting,
        matches: Vec<(usize, Matched)>,
        framework: &mut dyn Callbacks,
        step: &mut Step,
    ) -> bool {
        let member = |(index, matched): &(usize, Matched)| {
            let offer = self.slots[*index].offers.offer();
            let location = self.slots[*index].offers.location.clone();
            let (agent, hostname) = (offer.agent_id.clone(), offer.hostname.clone());
            Member { agent, hostname, address: offer.address.clone(), ports: matched.ports.clone(), location }
        };
        let members: Arc<[Member]> = matches.iter().map(member).collect();
        let holds = matches.iter().filter_map(|(index, _)| self.held(&self.slots[*index]));
        let deadline = holds.filter_map(|held| held.deadline_for(&waiting.demand, step.now)).min();
        let mut has_launched = false;
        let earlier = matches.iter().map(|(index, _)| (*index, self.slots[*index].tasks.len())).collect_map();
        for (rank, (index, matched)) in matches.into_iter().enumerate() {
            self.slots[index].count(&waiting.demand);
            let placement = Placement {
                owner: owner.to_owned(),
                task_id: task_id(owner, step),
                rank,
                members: members.clone(),
                deadline,
                resources: matched.resources,
            };
            let (slot, agent) = (&mut self.slots[index], &members[rank].agent);
            let launched = Some(step.now().as_secs());
            let record = |id: &TaskId, resources: Resources| Task {
                launched,
                location: (*slot.offers.location).clone(),
                user: waiting.demand.user.clone(),
                resources,
                share: waiting.demand.share.clone(),
                rank: waiting.rank,
                is_preemptible: waiting.demand.is_preemptible && deadline.is_none(),
                ..Task::new(id.clone(), owner, agent.clone(), waiting.role.clone())
            };
            if waiting.demand.is_group {
                let Some(group) = framework.on_placed_group(&placement, step) else { continue };
                let (executor, tasks) = group.divide(placement.resources, slot.offers.offer());
                for task in &tasks {
                    step.record(record(&task.task_id, task.resources.clone()));
                }
                slot.operations.push(Operation::LaunchGroup { executor: Box::new(executor), tasks });
            } else {
                let (draft, attempt) = step.place_request(&placement).unzip();
                let Some(draft) = draft.or_else(|| framework.on_placed(&placement, step)) else { continue };
                let info = draft.resources(placement.resources.clone()).on(agent.clone(), placement.task_id);
                step.record(Task { attempt, ..record(&info.task_id, placement.resources) });
                slot.add_task(info);
            }
            has_launched = true;
        }
        if waiting.demand.pools_gpus {
            for (index, count) in earlier {
                pool_gpus(&mut self.slots[index].tasks[count..]);
            }
        }
        step.end_transaction();
        has_launched
    }
}

/// Moves the GPUs of tasks to the executor that they share.
fn pool_gpus(tasks: &mut [TaskInfo]) {
    let gpus = tasks.iter().fold(Resources::none(), |sum, task| sum + &task.resources.named(&Name::GPUS));
    for task in tasks {
        if let Some(executor) = &mut task.executor {
            executor.resources.add(&gpus);
            task.resources.retain(|resource| resource.name() != &Name::GPUS);
        }
    }
}

/// The owner's name, as far as an id may contain it, and a unique suffix.
fn task_id(owner: &str, step: &mut Step) -> TaskId {
    let name: String = owner.chars().take(80).map(|c| if c.is_ascii_alphanumeric() { c } else { '-' }).collect();
    let name = name.trim_start_matches('-');
    let name = if name.is_empty() { "task" } else { name };
    TaskId::new(format!("{name}.{}", step.new_id())).expect("the id is short, and has only allowed characters")
}
