//! What the manual promises about the ids that the keys have stored, given what the callers were told.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
    time::Duration,
};

use super::{
    actor::Outside,
    linearizability,
    script::{Job, Target, Write},
};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Outcome {
    /// At this time.
    Acknowledged(Duration),
    NotHandled,
    Unknown,
}

pub(super) struct Call {
    pub(super) to: Target,
    pub(super) job: Job,
    pub(super) began: Duration,
    pub(super) outcome: Outcome,
}

#[derive(Default)]
pub(super) struct Model {
    pub(super) calls: Vec<Call>,
    /// Every key that a script may reach.
    pub(super) targets: BTreeSet<Target>,
}

/// The ids that each key has stored, oldest first.
pub(super) type Stored = BTreeMap<Target, Vec<u64>>;

impl Model {
    pub(super) fn add_call(&mut self, to: Target, job: Job, began: Duration) -> usize {
        self.add_targets(to, &job);
        self.calls.push(Call { to, job, began, outcome: Outcome::Unknown });
        self.calls.len() - 1
    }

    fn add_targets(&mut self, target: Target, job: &Job) {
        self.targets.insert(target);
        for (to, sent) in job.sent() {
            self.add_targets(to, &sent);
        }
        if let Some(reminded) = job.reminded() {
            self.add_targets(target, &reminded);
        }
    }

    /// A backup has all that was acknowledged before it began.
    pub(super) fn restore(&mut self, backup_began: Duration) {
        for call in &mut self.calls {
            if matches!(call.outcome, Outcome::Acknowledged(at) if at >= backup_began) {
                call.outcome = Outcome::Unknown;
            }
        }
    }

    /// Call it once nothing is left to do.
    pub(super) fn check(&self, stored: &Stored, outside: &Outside) -> Result<(), String> {
        let mut judge = Judge { outside, positions: BTreeMap::new(), sent: BTreeMap::new() };
        for (target, ids) in stored {
            for (position, id) in ids.iter().enumerate() {
                judge.positions.entry((*target, *id)).or_default().push(position);
            }
        }
        for Call { to, job, outcome, .. } in &self.calls {
            let times = match outcome {
                Outcome::Acknowledged(_) => 1..=1,
                Outcome::NotHandled if outside.begun.contains_key(&job.id) && !outside.refused.contains(&job.id) => {
                    return Err(format!("a call was handled, but its error denies that; {job:?}"));
                }
                Outcome::NotHandled => 0..=0,
                Outcome::Unknown => 0..=1,
            };
            judge.check_job("call", *to, job, times)?;
        }
        if let Some((target, id)) = judge.positions.keys().next() {
            return Err(format!("a key has stored what nobody sent to it; {target:?} has {id}"));
        }
        judge.check_order()?;
        linearizability::check(&self.calls, &outside.reads, stored)?;
        self.check_forgetting(stored)
    }

    fn check_forgetting(&self, stored: &Stored) -> Result<(), String> {
        let is_forgetting = |call: &&Call| matches!(call.job.script.write, Write::Forget);
        for forget in self.calls.iter().filter(is_forgetting) {
            let is_earlier = |call: &&Call| matches!(call.outcome, Outcome::Acknowledged(at) if at < forget.began);
            let mut earlier = self.calls.iter().filter(is_earlier);
            if matches!(forget.outcome, Outcome::Acknowledged(_))
                && let Some(call) = earlier.find(|call| stored[&forget.to].contains(&call.job.id))
            {
                return Err(format!("a key has not forgotten an event; {:?} has {}", forget.to, call.job.id));
            }
        }
        Ok(())
    }
}

/// A stored message that has taken effect.
struct Arrival {
    /// The position of its commit among those of the sender, and its id.
    order: (usize, u64),
    position: usize,
    may_be_passed: bool,
    /// The messages that wait for the same one keep their order among each other.
    awaits: Option<u64>,
}

struct Judge<'a> {
    outside: &'a Outside,
    /// Where each key has an id, until that is checked.
    positions: BTreeMap<(Target, u64), Vec<usize>>,
    /// By sender and receiver.
    sent: BTreeMap<(Target, Target), Vec<Arrival>>,
}

impl Judge<'_> {
    /// Checks that the job has taken effect so many `times`, and all that it has caused once. Returns its position.
    fn check_job(
        &mut self,
        what: &str,
        target: Target,
        job: &Job,
        times: RangeInclusive<usize>,
    ) -> Result<Option<usize>, String> {
        let positions = self.positions.remove(&(target, job.id)).unwrap_or_default();
        let is_due = *times.start() > 0;
        if positions.len() > *times.end() {
            return Err(format!("a {what} has taken effect too often; {} times at {target:?}: {job:?}", positions.len()));
        }
        let is_visible = job.script.stores_its_id() && !target.is_forgetful();
        if is_due && (!self.outside.finished.contains(&job.id) || (is_visible && positions.is_empty())) {
            return Err(format!("a {what} is lost; at {target:?}: {job:?}"));
        }

        let position = positions.first().copied();
        for (to, sent) in job.sent() {
            let arrived = self.check_job("stored message", to, &sent, positions.len()..=positions.len())?;
            if let (Some(commit), Some(position)) = (position, arrived) {
                let has_detour = sent.script.detours.iter().any(|detour| detour.leaves_the_handler());
                let may_be_passed = has_detour || self.outside.unstashed.contains(&sent.id);
                let arrival = Arrival { order: (commit, sent.id), position, may_be_passed, awaits: sent.awaits };
                self.sent.entry((target, to)).or_default().push(arrival);
            }
        }
        if let Some(reminded) = job.reminded() {
            let times = match &job.script.write {
                Write::Commit { reminder: Some(reminder), .. } if reminder.is_cancelled => 0..=0,
                Write::Commit { .. } => positions.len()..=positions.len(),
                _ => usize::from(is_due)..=usize::MAX,
            };
            self.check_job("reminder", target, &reminded, times)?;
        }
        Ok(position)
    }

    fn check_order(&mut self) -> Result<(), String> {
        for ((from, to), arrivals) in &mut self.sent {
            arrivals.sort_by_key(|arrival| arrival.order);
            // By the message that they wait for, the last position of the messages that nothing may pass.
            let mut latest = BTreeMap::<Option<u64>, usize>::new();
            for arrival in arrivals {
                let is_unstashed = self.outside.unstashed.contains(&arrival.order.1);
                let groups = [None, if is_unstashed { None } else { arrival.awaits }];
                if groups.iter().filter_map(|group| latest.get(group)).any(|position| *position > arrival.position) {
                    return Err(format!("a stored message has passed another; {} from {from:?} to {to:?}", arrival.order.1));
                }
                if !arrival.may_be_passed {
                    latest.insert(arrival.awaits, arrival.position);
                }
            }
        }
        Ok(())
    }
}
