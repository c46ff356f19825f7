//! The order of the queue across shares, and the reason for it.

use super::{Queue, Rank, queue::Waiting};
use crate::{Step, tasks::Tasks};

/// Why one demand is ahead of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Precedence {
    /// Tasks have been preempted for it.
    Preemption,
    /// Its share has used less.
    PastUse,
    /// Its share uses less now.
    CurrentUse,
    /// It has a higher priority.
    Priority,
    /// It is older.
    Age,
}

impl Step {
    /// Orders a share as if it used this many more thousandths of a CPU. `None` forgets the share. This is not stored.
    pub fn set_past_use(&mut self, share: &str, weight: Option<u64>) {
        match weight {
            Some(weight) => self.queue.past_use.insert(share.to_owned(), weight),
            None => self.queue.past_use.remove(share),
        };
    }
}

impl Queue {
    pub(super) fn past_use(&self, share: &str) -> u64 {
        self.past_use.get(share).copied().unwrap_or(0)
    }

    pub(super) fn total_use(&self, share: &str, tasks: &Tasks) -> u64 {
        tasks.usage(share).saturating_add(self.past_use(share))
    }

    fn sort_key(&self, waiting: &Waiting, tasks: &Tasks) -> (u64, Rank) {
        (self.total_use(&waiting.demand.share, tasks), waiting.rank)
    }

    /// Whether an owner goes before the promoted one. Where past use counts, a promotion only keeps the preempted shares from
    /// taking their resources back. Otherwise the first demand to arrive on a full cluster would always be served first.
    pub(super) fn overtakes(&self, owner: &str, tasks: &Tasks) -> bool {
        let Some(promoted) = self.promoted.as_ref().and_then(|promoted| self.waiting.get(promoted)) else { return false };
        let waiting = &self.waiting[owner];
        let share = &waiting.demand.share;
        let was_preempted = *share != promoted.demand.share && self.preempted_shares.contains(share);
        !self.past_use.is_empty() && !was_preempted && self.sort_key(waiting, tasks) < self.sort_key(promoted, tasks)
    }

    /// All demands, in the order in which offers would now be tried.
    pub(super) fn in_order(&self, tasks: &Tasks) -> Vec<(&String, &Waiting)> {
        let mut demands = Vec::from_iter(self.iter());
        demands.sort_by_cached_key(|(owner, waiting)| {
            let goes_first = self.promoted.as_ref() == Some(*owner) || self.overtakes(owner, tasks);
            (!goes_first, self.sort_key(waiting, tasks))
        });
        demands
    }

    pub(super) fn precedence(&self, ahead: &Waiting, behind: &Waiting, tasks: &Tasks) -> Precedence {
        let first = &ahead.demand.share;
        let second = &behind.demand.share;
        if self.sort_key(ahead, tasks) > self.sort_key(behind, tasks) {
            Precedence::Preemption
        } else if self.total_use(first, tasks) < self.total_use(second, tasks) {
            if self.past_use(first) < self.past_use(second) { Precedence::PastUse } else { Precedence::CurrentUse }
        } else if ahead.demand.priority > behind.demand.priority {
            Precedence::Priority
        } else {
            Precedence::Age
        }
    }
}
