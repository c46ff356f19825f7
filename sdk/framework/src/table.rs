//! A framework's stored state: typed values, the format version, and the store's limits.
//!
//! The library uses these keys of the namespace. All others belong to the framework.
//!
//! | Key | Value |
//! |---|---|
//! | `framework_id` | The id in Mesos, as text |
//! | `format` | The framework's [format](crate::Descriptor::format), as JSON |
//! | `mesos/format` | The format of the keys below `mesos/`: 2 if the framework has typed tasks, and otherwise 1 |
//! | `mesos/task/<id>` | An active [task](crate::tasks::Task), as JSON |
//! | `mesos/request/<name>` | A [typed task](crate::typed) that has not ended, with its input, as JSON |
//! | `mesos/checkpoint/<name>` | Its last checkpoint, as JSON |
//! | `upload-references/v1/typed-tasks` | The upload of the program that runs typed tasks |
//! | `mesos/replica/<group>/<index>` | A [replica](crate::replicas::Replica), as JSON |
//! | `mesos/rollout/<group>` | The progress of a group's update, as JSON |
//! | `mesos/role/<role>` | A role that may have the replicas' reservations, as JSON |
//! | `destroy/<id>` | A [request](crate::volumes::requests) to destroy a replica's reservation |
//!
//! # Example
//! ```
//! use mesos_framework::{prelude::*, testing::Harness};
//!
//! struct Queue {
//!     commands: Table<String>,
//! }
//!
//! impl Framework for Queue {
//! #     type Config = ();
//! #     const DESCRIPTOR: Descriptor = Descriptor::new("queue", "", 7100);
//!     fn load(_config: &(), stored: &Snapshot, _step: &mut Step) -> Result<Queue, LoadError> {
//!         Ok(Queue { commands: Table::load(stored, "command/")? })
//!     }
//! #     fn on_request(&mut self, call: &Call<'_>, _: &mut Step) -> Result<Response, ApiError> { Err(call.no_route()) }
//! #     fn on_placed(&mut self, _: &Placement, _: &mut Step) -> Option<TaskDraft> { None }
//! #     fn on_task(&mut self, _: &Task, _: Outcome, _: &TaskStatus, _: &mut Step) {}
//! }
//!
//! let mut harness = Harness::<Queue>::new(());
//! harness.apply(|queue, step| queue.commands.insert("hello", "echo hello".to_owned(), step)).unwrap();
//! harness.fail_over();
//! assert_eq!(harness.framework().commands.rows()["hello"], "echo hello");
//! ```

#[doc(hidden)]
pub mod batches;
mod budget;
mod encoding;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use libprocess::collections::Collect;
use mesos_driver::state::{Entry, Write};
use mesos_protocol::values::Blob;
use serde::{Serialize, de::DeserializeOwned};

use self::encoding::{Reader, encode_for_reader};
pub(crate) use self::{batches::Batches, encoding::encode};
pub use self::{batches::size, budget::Budget};
use crate::{Step, http::ApiError};

pub(crate) const FORMAT_KEY: &str = "format";

/// Stored state that cannot be read. The framework then does not start, and touches no task.
#[derive(Debug, thiserror::Error)]
#[error(
    "cannot load the stored key {key}: {why}; run the version that wrote it, restore a backup of the masters, or use another \
     namespace; if the key is a row that you can do without, remove it with `mesos framework state delete`"
)]
pub struct LoadError {
    key: String,
    why: String,
}

impl LoadError {
    /// An error in the value of `key`.
    pub fn new(key: impl Into<String>, why: impl ToString) -> LoadError {
        LoadError { key: key.into(), why: why.to_string() }
    }
}

/// Everything that earlier leaders committed.
#[derive(Clone, Debug, Default)]
pub struct Snapshot(pub(crate) BTreeMap<String, Blob>);

impl FromIterator<Entry> for Snapshot {
    fn from_iter<I: IntoIterator<Item = Entry>>(entries: I) -> Snapshot {
        Snapshot(entries.into_iter().map(|entry| (entry.key, entry.value)).collect_map())
    }
}

impl Snapshot {
    /// The format that the state was written in, or `None` for a new framework.
    pub fn format(&self) -> Result<Option<u32>, LoadError> {
        self.get(FORMAT_KEY)
    }

    /// Reads a JSON value.
    pub fn get<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, LoadError> {
        self.0.get(key).map(|value| serde_json::from_slice(value).map_err(|error| LoadError::new(key, error))).transpose()
    }

    /// The values of all keys with a prefix, in ascending order, each with the rest of its key.
    pub fn bytes<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a Blob)> {
        self.0.range(prefix.to_owned()..).map_while(move |(key, value)| Some((key.strip_prefix(prefix)?, value)))
    }

    /// Like [`bytes`](Self::bytes), for JSON values.
    pub fn list<T: DeserializeOwned>(&self, prefix: &str) -> Result<BTreeMap<String, T>, LoadError> {
        self.list_with(prefix, |bytes| serde_json::from_slice(bytes))
    }

    /// Like [`get`](Self::get), for types that requests also contain. It shares their deserializer, so there is less to
    /// compile. Members come in the order of their names, and integers have at most 64 bits.
    pub fn model<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, LoadError> {
        self.0
            .get(key)
            .map(|value| mesos_driver::json::exact_from_slice(value).map_err(|error| LoadError::new(key, error)))
            .transpose()
    }

    /// Like [`list`](Self::list), for the types of [`model`](Self::model).
    pub fn models<T: DeserializeOwned>(&self, prefix: &str) -> Result<BTreeMap<String, T>, LoadError> {
        self.list_with(prefix, mesos_driver::json::exact_from_slice)
    }

    fn list_with<T, E: ToString>(
        &self,
        prefix: &str,
        read: fn(&[u8]) -> Result<T, E>,
    ) -> Result<BTreeMap<String, T>, LoadError> {
        let mut values = BTreeMap::new();
        for (name, value) in self.bytes(prefix) {
            let value = read(value).map_err(|error| LoadError::new(format!("{prefix}{name}"), error))?;
            values.insert(name.to_owned(), value);
        }
        Ok(values)
    }

    /// Applies [`check_format`] to the number at `key`, if there is one.
    pub(crate) fn check_format(&self, key: &str, supported: u32) -> Result<(), LoadError> {
        self.get(key)?.map_or(Ok(()), |format| check_format(key, format, supported))
    }
}

/// Refuses state that a later release wrote. `format` was read from `key`.
#[doc(hidden)]
pub fn check_format(key: &str, format: u32, supported: u32) -> Result<(), LoadError> {
    if format > supported {
        return Err(LoadError::new(key, format!("the state has format {format}, but this release reads {supported}")));
    }
    Ok(())
}

/// Stores a record of work that was accepted earlier, which bounded its size.
///
/// The built-in frameworks use it where they have already changed their memory. It is hidden from the documentation, because
/// without such a bound one large value stops every leader. Other frameworks call [`Step::put`] and handle its error.
///
/// # Panics
/// If the record cannot be stored. The leader then steps down without a commit, since its memory differs from the stored state.
#[doc(hidden)]
pub fn put_or_step_down(step: &mut Step, key: impl Into<String>, value: &impl Serialize) {
    step.put(key, value, Budget::AcceptedWork).expect("accepted work can be stored");
}

/// A map in memory whose changes are stored, as one JSON value per name.
///
/// It refuses a row that would not load as it was written. JSON has no NaN or infinity, cannot tell `Some(None)` from `None`, and
/// needs a map's keys to be strings or integers.
#[derive(Debug)]
pub struct Table<T> {
    prefix: &'static str,
    rows: BTreeMap<String, T>,
    read: Reader<T>,
}

impl<T: Serialize + DeserializeOwned> Table<T> {
    /// Reads the keys that start with `prefix`, such as `job/`.
    pub fn load(stored: &Snapshot, prefix: &'static str) -> Result<Table<T>, LoadError> {
        Ok(Table { prefix, rows: stored.list(prefix)?, read: |bytes| Ok(serde_json::from_slice(bytes)?) })
    }

    /// Like [`load`](Self::load), through [`Snapshot::models`].
    #[doc(hidden)]
    pub fn load_models(stored: &Snapshot, prefix: &'static str) -> Result<Table<T>, LoadError> {
        Ok(Table { prefix, rows: stored.models(prefix)?, read: |bytes| Ok(mesos_driver::json::exact_from_slice(bytes)?) })
    }

    /// All rows.
    pub fn rows(&self) -> &BTreeMap<String, T> {
        &self.rows
    }

    /// One row.
    pub fn get(&self, name: &str) -> Option<&T> {
        self.rows.get(name)
    }

    /// One row that a request names.
    ///
    /// # Errors
    /// Status 404, if there is no such row.
    pub fn find(&self, name: &str) -> Result<&T, ApiError> {
        self.get(name).ok_or_else(|| ApiError::not_found(format!("{}{name} does not exist", self.prefix)))
    }

    /// Adds or replaces a row that a user supplied.
    ///
    /// # Errors
    /// The row would not load again (400), or exceeds [`Budget::NewWork`] (413, 507). Nothing changes then.
    pub fn insert(&mut self, name: &str, row: T, step: &mut Step) -> Result<(), ApiError> {
        step.admit(self.write_of(name, &row)?, Budget::NewWork)?;
        self.rows.insert(name.to_owned(), row);
        Ok(())
    }

    /// Changes a row.
    ///
    /// # Errors
    /// There is no such row (404), the changed row would not load again (400), or it exceeds [`Budget::AcceptedWork`]
    /// (413, 507). The row is then as the next leader would load it.
    pub fn update<R>(&mut self, step: &mut Step, name: &str, change: impl FnOnce(&mut T) -> R) -> Result<R, ApiError> {
        let earlier = serde_json::to_vec(self.find(name)?).unwrap_or_default();
        let result = change(self.rows.get_mut(name).expect("the row was found"));
        let written = self.write_of(name, &self.rows[name]).and_then(|write| step.admit(write, Budget::AcceptedWork));
        if written.is_err()
            && let Ok(row) = (self.read)(&earlier)
        {
            self.rows.insert(name.to_owned(), row);
        }
        written.map(|()| result)
    }

    fn write_of(&self, name: &str, row: &T) -> Result<Write, ApiError> {
        encode_for_reader(format!("{}{name}", self.prefix), row, self.read)
    }

    /// Removes a row, if it exists.
    pub fn remove(&mut self, name: &str, step: &mut Step) -> Option<T> {
        let row = self.rows.remove(name)?;
        step.delete(format!("{}{name}", self.prefix));
        Some(row)
    }
}
