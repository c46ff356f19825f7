//! Stored records of what has ended, such as tasks and updates. The oldest are dropped to stay within a [`Retention`].
//! With [`History::add_for`], they are taken from the team that holds the most.
//!
//! # Example
//! ```
//! use mesos_framework::{
//!     history::{History, Retention},
//!     prelude::*,
//!     testing::Harness,
//! };
//!
//! struct Jobs {
//!     exit_codes: History<i32>,
//! }
//!
//! impl Framework for Jobs {
//! #     type Config = ();
//! #     const DESCRIPTOR: Descriptor = Descriptor::new("jobs", "", 7100);
//!     fn load(_config: &(), stored: &Snapshot, _step: &mut Step) -> Result<Jobs, LoadError> {
//!         let retention = Retention::new(2, 1 << 20, mins(60));
//!         Ok(Jobs { exit_codes: History::load(stored, "history/", retention)? })
//!     }
//! #     fn on_request(&mut self, call: &Call<'_>, _: &mut Step) -> Result<Response, ApiError> { Err(call.no_route()) }
//! #     fn on_placed(&mut self, _: &Placement, _: &mut Step) -> Option<TaskDraft> { None }
//! #     fn on_task(&mut self, _: &Task, _: Outcome, _: &TaskStatus, _: &mut Step) {}
//! }
//!
//! let mut harness = Harness::<Jobs>::new(());
//! for (run, code) in [("run-1", 7), ("run-2", 1), ("run-3", 0)] {
//!     harness.apply(|jobs, step| jobs.exit_codes.add(step, "backup", run, code)).unwrap();
//! }
//! harness.fail_over();
//! let kept: Vec<i32> = harness.framework().exit_codes.of("backup").copied().collect();
//! assert_eq!(kept, [0, 1]);
//! ```

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use mesos_protocol::roles::Role;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    Step,
    http::ApiError,
    table::{self, Budget, LoadError, Snapshot},
    tasks::shrink,
};

/// The expired records that one addition drops, so that its cost stays small.
const MAX_EXPIRED: usize = 64;

/// How much a [`History`] keeps.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Retention {
    /// The number of records of one owner.
    pub per_owner: usize,
    /// The stored size of all records.
    pub bytes: usize,
    /// An older record is dropped when another one is added.
    pub age: Duration,
}

impl Retention {
    /// Keeps up to `per_owner` records of each owner and `bytes` in all, for `age`.
    pub const fn new(per_owner: usize, bytes: usize, age: Duration) -> Retention {
        Retention { per_owner, bytes, age }
    }
}

#[derive(Serialize, Deserialize)]
struct Record<T> {
    owner: String,
    id: String,
    /// A top-level role.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    team: Option<String>,
    added_millis: u64,
    value: T,
    #[serde(skip)]
    bytes: usize,
}

/// The records of each team among those that share a limit.
#[derive(Default, PartialEq)]
struct Holdings {
    /// The sum of the records' sizes, and their numbers.
    by_team: BTreeMap<Option<String>, (usize, BTreeSet<u64>)>,
    by_size: BTreeSet<(usize, Option<String>)>,
}

impl Holdings {
    fn insert(&mut self, team: &Option<String>, number: u64, size: usize) {
        let (held, numbers) = self.by_team.entry(team.clone()).or_default();
        self.by_size.remove(&(*held, team.clone()));
        *held += size;
        numbers.insert(number);
        self.by_size.insert((*held, team.clone()));
    }

    fn remove(&mut self, team: &Option<String>, number: u64, size: usize) {
        shrink(&mut self.by_team, team, |(held, numbers)| {
            self.by_size.remove(&(*held, team.clone()));
            *held -= size;
            numbers.remove(&number);
            if !numbers.is_empty() {
                self.by_size.insert((*held, team.clone()));
            }
        });
    }

    /// The oldest record of the team that holds the most. An older record without a team goes first, so that the records of
    /// an earlier release do not keep a share.
    fn next_to_drop(&self) -> Option<u64> {
        let (_, largest) = self.by_size.last()?;
        [largest, &None].into_iter().filter_map(|team| self.by_team.get(team)?.1.first().copied()).min()
    }
}

/// Records in the order of their addition. Each has an owner, and an id that is unique within the history.
pub struct History<T> {
    prefix: &'static str,
    retention: Retention,
    records: BTreeMap<u64, Record<T>>,
    by_id: BTreeMap<String, u64>,
    by_owner: BTreeMap<String, BTreeSet<u64>>,
    bytes: usize,
    team_bytes: Holdings,
    /// For each owner.
    team_counts: BTreeMap<String, Holdings>,
}

impl<T: Serialize + DeserializeOwned> History<T> {
    /// Reads the keys that start with `prefix`, such as `history/task/`.
    pub fn load(stored: &Snapshot, prefix: &'static str, retention: Retention) -> Result<History<T>, LoadError> {
        History::load_with(stored, prefix, retention, |bytes| serde_json::from_slice(bytes))
    }

    /// Like [`load`](Self::load), for the types of [`Snapshot::models`].
    #[doc(hidden)]
    pub fn load_models(stored: &Snapshot, prefix: &'static str, retention: Retention) -> Result<History<T>, LoadError> {
        History::load_with(stored, prefix, retention, mesos_driver::json::exact_from_slice)
    }

    fn load_with<E: ToString>(
        stored: &Snapshot,
        prefix: &'static str,
        retention: Retention,
        read: fn(&[u8]) -> Result<Record<T>, E>,
    ) -> Result<History<T>, LoadError> {
        let (records, by_id, by_owner, team_bytes, team_counts) = Default::default();
        let mut history = History { prefix, retention, records, by_id, by_owner, bytes: 0, team_bytes, team_counts };
        for (name, value) in stored.bytes(prefix) {
            let error = |why: String| LoadError::new(format!("{prefix}{name}"), why);
            let number = name.parse::<u64>().map_err(|why| error(why.to_string()))?;
            let record = read(value).map_err(|why| error(why.to_string()))?;
            history.index(number, Record { bytes: value.len(), ..record });
        }
        Ok(history)
    }

    /// The record with an id.
    pub fn get(&self, id: &str) -> Option<&T> {
        Some(&self.records[self.by_id.get(id)?].value)
    }

    /// An owner's records, the newest first.
    pub fn of<'a>(&'a self, owner: &str) -> impl DoubleEndedIterator<Item = &'a T> + use<'a, T> {
        self.by_owner.get(owner).into_iter().flatten().rev().map(|number| &self.records[number].value)
    }

    /// All records, the newest first.
    pub fn all(&self) -> impl DoubleEndedIterator<Item = &T> {
        self.records.values().rev().map(|record| &record.value)
    }

    /// The owners that have records.
    pub fn owners(&self) -> impl Iterator<Item = &str> {
        self.by_owner.keys().map(String::as_str)
    }

    /// Adds a record, in place of the one with this id, and drops those beyond the retention.
    ///
    /// # Errors
    /// JSON cannot keep the value, as with NaN or `Some(None)` (400), or the record has more than 1,020 KiB (413). Nothing changes
    /// then.
    pub fn add(&mut self, step: &mut Step, owner: &str, id: &str, value: T) -> Result<(), ApiError> {
        self.insert(None, owner, id, value, step)
    }

    /// Like [`add`](Self::add), for a record of a role's team. At a limit, the team that holds the most loses its oldest record.
    pub fn add_for(&mut self, step: &mut Step, role: &Role, owner: &str, id: &str, value: T) -> Result<(), ApiError> {
        self.insert(Some(role.top_level().to_string()), owner, id, value, step)
    }

    fn insert(&mut self, team: Option<String>, owner: &str, id: &str, value: T, step: &mut Step) -> Result<(), ApiError> {
        let number = self.records.last_key_value().map_or(0, |(last, _)| last + 1);
        let added_millis = step.now.as_millis() as u64;
        let mut record = Record { owner: owner.to_owned(), id: id.to_owned(), team, added_millis, value, bytes: 0 };
        let write = table::encode(self.key(number), &record)?;
        let encoded = write.value.as_deref().unwrap_or_default();
        Budget::AcceptedWork.check_size(&write.key, encoded)?;
        record.bytes = encoded.len();
        self.remove(id, step);
        step.write(write);
        self.index(number, record);

        while self.by_owner.get(owner).is_some_and(|own| own.len() > self.retention.per_owner)
            && let Some(next) = self.team_counts.get(owner).and_then(Holdings::next_to_drop)
        {
            self.drop_record(next, step);
        }
        let max_age = self.retention.age;
        let is_expired =
            |record: &Record<T>| Duration::from_millis(added_millis.saturating_sub(record.added_millis)) > max_age;
        let oldest = self.records.iter().take(MAX_EXPIRED);
        for expired in Vec::from_iter(oldest.take_while(|(_, record)| is_expired(record)).map(|(number, _)| *number)) {
            self.drop_record(expired, step);
        }
        // History gives way to the rest of the state, so that it cannot fill the namespace.
        while (self.bytes > self.retention.bytes || step.check_capacity(1).is_err())
            && let Some(next) = self.team_bytes.next_to_drop()
        {
            self.drop_record(next, step);
        }
        Ok(())
    }

    /// Removes a record, if it exists.
    pub fn remove(&mut self, id: &str, step: &mut Step) {
        if let Some(&number) = self.by_id.get(id) {
            self.drop_record(number, step);
        }
    }

    /// Removes an owner's records.
    pub fn forget(&mut self, owner: &str, step: &mut Step) {
        for number in self.by_owner.get(owner).cloned().unwrap_or_default() {
            self.drop_record(number, step);
        }
    }

    fn key(&self, number: u64) -> String {
        format!("{}{number}", self.prefix)
    }

    fn index(&mut self, number: u64, record: Record<T>) {
        self.bytes += record.bytes;
        self.team_bytes.insert(&record.team, number, record.bytes);
        self.team_counts.entry(record.owner.clone()).or_default().insert(&record.team, number, 1);
        self.by_id.insert(record.id.clone(), number);
        self.by_owner.entry(record.owner.clone()).or_default().insert(number);
        self.records.insert(number, record);
    }

    fn drop_record(&mut self, number: u64, step: &mut Step) {
        let Some(record) = self.records.remove(&number) else { return };
        self.bytes -= record.bytes;
        self.team_bytes.remove(&record.team, number, record.bytes);
        shrink(&mut self.team_counts, &record.owner, |counts| counts.remove(&record.team, number, 1));
        self.by_id.remove(&record.id);
        shrink(&mut self.by_owner, &record.owner, |numbers| _ = numbers.remove(&number));
        step.remove_record(self.key(number));
    }
}

#[cfg(test)]
mod tests {
    use libprocess::time::secs;

    use super::*;
    use crate::{Descriptor, Settings};

    #[test]
    fn keeps_the_newest_within_each_limit() {
        let stored = Snapshot::default();
        let mut step = Step::new(&Descriptor::new("test", "", 1), Settings::default(), &stored, secs(0), 0);
        let retention = Retention { per_owner: 2, bytes: 1000, age: secs(60) };
        let mut history = History::<String>::load(&stored, "history/", retention).unwrap();
        for (owner, id) in [("a", "1"), ("b", "2"), ("a", "3"), ("a", "4"), ("b", "2")] {
            history.add(&mut step, owner, id, id.to_owned()).unwrap();
        }
        assert_eq!(Vec::from_iter(history.all()), ["2", "4", "3"]);
        assert_eq!(Vec::from_iter(history.of("a")), ["4", "3"]);

        history.add(&mut step, "c", "large", "x".repeat(860)).unwrap();
        assert_eq!(history.all().count(), 2);
        step.now = secs(61);
        history.add(&mut step, "c", "5", "5".to_owned()).unwrap();
        assert_eq!(Vec::from_iter(history.all()), ["5"]);
        assert_eq!(Vec::from_iter(history.owners()), ["c"]);

        step.stored_bytes += 56 << 20;
        history.add(&mut step, "c", "6", "6".to_owned()).unwrap();
        assert_eq!(history.all().count(), 0);
    }

    #[test]
    fn refused_record_keeps_the_one_with_its_id() {
        let stored = Snapshot::default();
        let mut step = Step::new(&Descriptor::new("test", "", 1), Settings::default(), &stored, secs(0), 0);
        let mut history = History::<Vec<f64>>::load(&stored, "history/", Retention::new(2, 8 << 20, secs(60))).unwrap();
        history.add(&mut step, "a", "1", vec![0.5]).unwrap();
        for (losses, status) in [(vec![f64::NAN], 400), (vec![0.5; 1 << 18], 413)] {
            assert_eq!(history.add(&mut step, "a", "1", losses).unwrap_err().status(), status);
            assert_eq!(history.get("1"), Some(&vec![0.5]));
        }
    }

    #[test]
    fn a_team_that_floods_drops_only_its_own_records() {
        let by_count = Retention { per_owner: 10, bytes: 1 << 20, age: secs(60) };
        let by_size = Retention { per_owner: 1000, bytes: 1000, age: secs(60) };
        for retention in [by_count, by_size] {
            let stored = Snapshot::default();
            let mut step = Step::new(&Descriptor::new("test", "", 1), Settings::default(), &stored, secs(0), 0);
            let mut history = History::<u32>::load(&stored, "history/", retention).unwrap();
            history.add(&mut step, "hook", "without-team", 0).unwrap();
            history.add_for(&mut step, &"ops".parse().unwrap(), "hook", "quiet", 1).unwrap();
            for number in 2..100 {
                let role = format!("eng/job{number}").parse().unwrap();
                history.add_for(&mut step, &role, "hook", &number.to_string(), number).unwrap();
            }
            let kept = ["without-team", "quiet", "2", "99"].map(|id| history.get(id).is_some());
            assert_eq!(kept, [false, true, false, true]);

            history.forget("hook", &mut step);
            assert!(history.team_bytes == Holdings::default() && history.team_counts.is_empty());
        }
    }
}
