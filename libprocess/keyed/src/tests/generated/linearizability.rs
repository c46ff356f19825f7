//! Checks that the calls and reads of each key are linearizable. A key's ids only grow, so its last list gives the order of all.

use std::{collections::BTreeMap, time::Duration};

use libprocess::prelude::*;

use super::{
    model::{Call, Outcome, Stored},
    script::Target,
};

/// A key's ids at one time.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct View {
    len: usize,
    checksum: u64,
}

impl View {
    pub(super) fn of(ids: &[u64]) -> View {
        View { len: ids.len(), checksum: ids.iter().fold(0, |sum: u64, id| sum.wrapping_mul(31).wrapping_add(*id)) }
    }
}

#[derive(Debug)]
pub(super) struct Read {
    pub(super) target: Target,
    pub(super) view: View,
    /// `None` for a message from the key itself, which may be old.
    pub(super) began: Option<Duration>,
    pub(super) ended: Duration,
}

#[derive(Debug)]
struct Operation {
    /// Twice the number of ids before it, and 1 more if it adds one.
    place: usize,
    began: Option<Duration>,
    ended: Option<Duration>,
}

pub(super) fn check(calls: &[Call], reads: &[Read], stored: &Stored) -> Result<(), String> {
    let mut by_key = BTreeMap::<Target, Vec<Operation>>::new();
    for Call { to, job, began, outcome } in calls.iter().filter(|call| !call.to.is_forgetful()) {
        if let Some(position) = stored[to].iter().position(|id| *id == job.id) {
            let ended = if let Outcome::Acknowledged(at) = outcome { Some(*at) } else { None };
            by_key.entry(*to).or_default().push(Operation { place: 2 * position + 1, began: Some(*began), ended });
        }
    }
    for read in reads.iter().filter(|read| !read.target.is_forgetful()) {
        if stored[&read.target].get(..read.view.len).map(View::of) != Some(read.view) {
            return Err(format!("a key has shown what it has not stored; {read:?}"));
        }
        let operation = Operation { place: 2 * read.view.len, began: read.began, ended: Some(read.ended) };
        by_key.entry(read.target).or_default().push(operation);
    }
    for (target, operations) in by_key {
        for first in &operations {
            let Some(ended) = first.ended else { continue };
            let has_passed = |second: &&Operation| second.began > Some(ended) && second.place < first.place;
            if let Some(second) = operations.iter().find(has_passed) {
                return Err(format!("a key is not linearizable; at {target:?}, {second:?} has passed {first:?}"));
            }
        }
    }
    Ok(())
}
