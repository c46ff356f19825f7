//! Chooses the preemptible tasks whose resources an earlier demand needs.

use std::time::Duration;

use libprocess::time::secs;

use mesos_driver::placement::Location;
use mesos_protocol::{ids::AgentId, offer::Offer};

use super::{AgentOffers, Kind, Pool, plan::plan, queue::Cursor, weight_of};
use crate::{Step, tasks::Task};

/// The number of demands that one round considers.
const MAX_CANDIDATES: usize = 8;
/// A demand that preemption does not help is left out for this long, so that those behind it get their turn.
const RETRY_INTERVAL: Duration = secs(5);

impl Step {
    /// For a framework with its own rule of preemption: finds tasks on one agent, among those that `may_end`, whose resources
    /// make one of an owner's queued tasks fit. The framework has to end them, and the owner then goes first in the queue.
    ///
    /// `free` are recent offers, whose resources count too. The search visits every task.
    pub fn preempt_for(
        &mut self,
        owner: &str,
        free: impl IntoIterator<Item = Offer>,
        may_end: impl Fn(&Task) -> bool,
    ) -> Vec<Task> {
        let Some(waiting) = self.queue.waiting.get(owner) else { return Vec::new() };
        let spread = match &waiting.demand.replica {
            Some(Kind::Launch { group }) => self.spreads.get(group),
            _ => None,
        };
        let is_usable = |agent: &AgentId, location: &Location| {
            let is_closed = self.queue.avoided.contains(agent, location) || self.maintenance.phase(agent).is_some();
            let is_crowded = spread.is_some_and(|spread| {
                spread.excludes(agent) || waiting.demand.violated_at(location, &spread.placed).is_some()
            });
            !is_closed && !is_crowded
        };
        let mut offers = AgentOffers::merge(free);
        offers.retain(|offers| is_usable(&offers.offer().agent_id, &offers.location));
        let is_eligible = |task: &Task| !task.is_killing && may_end(task) && is_usable(&task.agent, &task.location);
        let found = plan(waiting, 1, offers.iter(), self.tasks.agents(), &self.tasks, is_eligible);
        let ending = found.ending.iter().filter_map(|id| self.tasks.get(id));
        let preempted = Vec::from_iter(ending.map(|task| Task { is_preempted: true, ..task.clone() }));
        if !preempted.is_empty() {
            self.queue.to_revive.insert(waiting.role.clone());
            self.queue.promoted = Some(owner.to_owned());
        }
        for task in &preempted {
            self.tasks.insert(task.clone());
        }
        preempted
    }
}

/// Marks and returns the tasks to preempt for the first demand that would fit through them.
pub(crate) fn preempt(pool: &Pool, step: &mut Step) -> Vec<Task> {
    let mut offers = AgentOffers::merge(pool.offers.values().cloned());
    offers.retain(|offers| !step.queue.avoided.contains(&offers.offer().agent_id, &offers.location));
    let mut cursor = Cursor::default();
    let mut candidates = 0;
    while candidates < MAX_CANDIDATES {
        let promoted = step.queue.promoted.take();
        let Some(owner) = promoted.clone().or_else(|| step.queue.next(&cursor, &step.tasks)) else { break };
        let waiting = &step.queue.waiting[&owner].clone();
        if promoted.is_none() {
            cursor.pass(&owner, waiting);
            if step.queue.class_mut(waiting).is_some_and(|class| step.now < class.preempts_again_at) {
                continue;
            }
        }
        candidates += 1;
        let (demand, tasks) = (&waiting.demand, &step.tasks);
        let weight = demand.unit_weight();
        let own_past = step.queue.past_use(&demand.share);
        let comes_later = |task: &Task| {
            if task.share == demand.share {
                return waiting.rank < task.rank;
            }
            // Past use differs all the time. It counts in whole tasks, or two even shares would trade a task back and forth.
            let unit = weight.max(weight_of(&task.resources));
            let other_past = step.queue.past_use(&task.share);
            let usage = tasks.usage(&demand.share) + own_past.saturating_sub(other_past) / unit * unit;
            let other = tasks.usage(&task.share) + other_past.saturating_sub(own_past) / unit * unit;
            // A move that only swaps which share is ahead is made for an earlier demand alone, so it is not reversed.
            usage.saturating_add(weight) < other || (usage < other && waiting.rank < task.rank)
        };
        let may_end = |task: &Task| {
            let is_useful = task.owner != owner && !step.queue.avoided.contains(&task.agent, &task.location);
            is_useful && (task.is_preempted || (task.is_preemptible && comes_later(task)))
        };

        // Half of the difference between two shares evens them out.
        let highest = tasks.shares().map(|share| step.queue.total_use(share, tasks)).max().unwrap_or(0);
        let evening = (highest.saturating_sub(step.queue.total_use(&demand.share, tasks)) / weight / 2).max(1);
        let mut wanted = demand.count;
        let mut found = plan(waiting, wanted, offers.iter(), tasks.agents(), tasks, may_end);
        let takes_from_others = found.ending.iter().any(|id| tasks.get(id).is_some_and(|task| task.share != demand.share));
        if !demand.is_gang && takes_from_others && evening < u64::from(wanted) {
            wanted = evening as u32;
            found = plan(waiting, wanted, offers.iter(), tasks.agents(), tasks, may_end);
        }
        if found.fitting < demand.unit() || found.ending.is_empty() {
            if let Some(class) = step.queue.class_mut(waiting) {
                // Backfilled tasks are not preemptible, and must not cost the demand its promotion.
                if promoted.is_some() && class.hold.as_ref().is_some_and(|hold| hold.start > Some(step.now)) {
                    step.queue.promoted = promoted;
                    break;
                }
                class.preempts_again_at = step.now + RETRY_INTERVAL;
            }
            continue;
        }
        let fresh = found.ending.iter().filter_map(|id| tasks.get(id)).filter(|task| !task.is_preempted);
        let preempted: Vec<_> = fresh.map(|task| Task { is_preempted: true, ..task.clone() }).collect();
        if promoted.is_some() || !preempted.is_empty() {
            // Offers that were declined on those agents are part of the plan.
            step.queue.to_revive.extend((!preempted.is_empty()).then(|| waiting.role.clone()));
            step.queue.promoted = Some(owner);
            if promoted.is_none() {
                step.queue.preempted_shares.clear();
            }
            step.queue.preempted_shares.extend(preempted.iter().map(|task| task.share.clone()));
        }
        for task in &preempted {
            step.tasks.insert(task.clone());
        }
        return preempted;
    }
    Vec::new()
}
