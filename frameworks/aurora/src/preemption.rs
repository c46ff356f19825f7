//! Frees resources for pending tasks, by tier and priority. The library finds the agent and the victims among those allowed here.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use libprocess::collections::Collect;
use mesos_framework::{
    prelude::*,
    replicas::{group_of, index_of},
};
use mesos_protocol::offer::Offer;

use crate::{
    job::Job,
    model::{ScheduleStatus, TaskConfig},
};

pub(crate) const TIMER: &str = "preemption";
const INTERVAL: Duration = secs(5);
/// The searches for victims in one round. Each visits all tasks.
const MAX_SEARCHES: usize = 8;
/// How long a declined offer counts as free resources.
const OFFER_LIFETIME: Duration = mins(1);

pub(crate) struct Preemptor {
    delay: Duration,
    /// The jobs with pending tasks.
    waiting: BTreeSet<String>,
    /// The job that was served last. The next round begins after it.
    position: String,
    /// The last offer of each agent since a task was placed there, with its time.
    offers: BTreeMap<AgentId, (Offer, Duration)>,
    /// The owners of the pending tasks whose victims are still ending.
    victims: BTreeMap<String, Vec<Task>>,
    has_timer: bool,
}

/// A production task preempts any other task. Within a tier and a role, a higher priority preempts a lower one.
fn precedes(candidate: &TaskConfig, victim: &TaskConfig) -> bool {
    if candidate.production != victim.production {
        return candidate.production;
    }
    candidate.job.role == victim.job.role && candidate.priority > victim.priority
}

impl Preemptor {
    pub(crate) fn new(delay: Duration) -> Preemptor {
        let (waiting, position, offers, victims) = Default::default();
        Preemptor { delay, waiting, position, offers, victims, has_timer: false }
    }

    pub(crate) fn note_offer(&mut self, offer: &Offer, step: &Step) {
        if !self.waiting.is_empty() {
            self.offers.insert(offer.agent_id.clone(), (offer.clone(), step.now()));
        }
    }

    pub(crate) fn forget_offer(&mut self, agent: &AgentId) {
        self.offers.remove(agent);
    }

    pub(crate) fn note_job(&mut self, job: &Job, step: &mut Step) {
        if job.tasks.values().any(|task| task.status() == ScheduleStatus::Pending) {
            self.waiting.insert(job.group.clone());
            self.set_timer(step);
        } else {
            self.waiting.remove(&job.group);
        }
    }

    fn set_timer(&mut self, step: &mut Step) {
        if !self.has_timer {
            self.has_timer = true;
            step.wake_at(TIMER, step.now() + INTERVAL);
        }
    }

    /// Runs one round. Returns the jobs whose tasks it has stopped.
    pub(crate) fn run(&mut self, jobs: &mut BTreeMap<String, Job>, step: &mut Step) -> BTreeSet<String> {
        self.has_timer = false;
        self.offers.retain(|_, (_, time)| step.now() < *time + OFFER_LIFETIME);
        self.victims.retain(|_, victims| victims.iter().any(|victim| step.task(&victim.id).is_some()));
        if !self.waiting.is_empty() {
            self.set_timer(step);
        }
        let mut changed = BTreeSet::new();
        let mut hopeless = BTreeSet::new();
        for _ in 0..MAX_SEARCHES {
            let Some((job, instance)) = self.next_candidate(jobs, &hopeless, step) else { break };
            let (owner, name) = (job.replicas.owner(instance), job.state.key.to_string());
            self.position.clone_from(&job.group);
            let victims = self.find_victims(job, instance, jobs, step);
            if victims.is_empty() {
                hopeless.insert(job.group.clone());
                continue;
            }
            for victim in &victims {
                let Some((job, instance)) = jobs.get_mut(group_of(&victim.owner)).zip(index_of(&victim.owner)) else {
                    continue;
                };
                job.stop(instance, ScheduleStatus::Preempting, &format!("Preempted in favour of {name}"), step);
                changed.insert(job.group.clone());
            }
            self.victims.insert(owner, victims);
        }
        changed
    }

    /// The jobs take turns, each with its first task that has waited for long enough.
    fn next_candidate<'a>(
        &self,
        jobs: &'a BTreeMap<String, Job>,
        hopeless: &BTreeSet<String>,
        step: &Step,
    ) -> Option<(&'a Job, u32)> {
        let later = self.waiting.range(self.position.clone()..).filter(|group| **group != self.position);
        let groups = later.chain(self.waiting.range(..=self.position.clone()));
        groups.filter(|group| !hopeless.contains(*group)).filter_map(|group| jobs.get(group)).find_map(|job| {
            let (instance, _) = job.tasks.iter().find(|(instance, task)| {
                let has_waited = step.now().saturating_sub(task.since()) >= self.delay;
                task.status() == ScheduleStatus::Pending
                    && has_waited
                    && !self.victims.contains_key(&job.replicas.owner(**instance))
            })?;
            Some((job, *instance))
        })
    }

    fn find_victims(&self, job: &Job, instance: u32, jobs: &BTreeMap<String, Job>, step: &mut Step) -> Vec<Task> {
        let candidate = job.config(job.tasks[&instance].version);
        // What is free on these agents has been promised already.
        let promised: BTreeSet<&AgentId> = self.victims.values().flatten().map(|victim| &victim.agent).collect_set();
        let may_end = |task: &Task| {
            let victim = jobs.get(group_of(&task.owner)).zip(index_of(&task.owner));
            let config = victim.and_then(|(job, instance)| Some(job.config(job.tasks.get(&instance)?.version)));
            !promised.contains(&task.agent) && config.is_some_and(|config| precedes(candidate, config))
        };
        let free = self.offers.values().map(|(offer, _)| offer).filter(|offer| !promised.contains(&offer.agent_id));
        step.preempt_for(&job.replicas.owner(instance), free.cloned(), may_end)
    }
}
