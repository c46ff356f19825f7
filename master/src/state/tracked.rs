//! Collections that record their changes for the read view. They have no `DerefMut`, so no change goes unrecorded.

use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::ops::Deref;
use std::sync::Arc;

use indexmap::IndexMap;
use mesos_protocol::ids::TaskId;
use mesos_protocol::task::Task;

/// A map that records the keys of all entries that were inserted, removed or borrowed mutably.
#[derive(Clone, Debug)]
pub(crate) struct TrackedMap<K, V> {
    entries: BTreeMap<K, V>,
    changed: BTreeSet<K>,
}

impl<K: Ord + Clone, V> TrackedMap<K, V> {
    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.changed.insert(key.clone());
        self.entries.insert(key, value)
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        let (key, value) = self.entries.remove_entry(key)?;
        self.changed.insert(key);
        Some(value)
    }

    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let value = self.entries.get_mut(key)?;
        self.changed.insert(key.clone());
        Some(value)
    }

    pub(crate) fn entry(&mut self, key: K) -> btree_map::Entry<'_, K, V> {
        self.changed.insert(key.clone());
        self.entries.entry(key)
    }

    pub(crate) fn change<T>(&mut self, key: &K, change: impl FnOnce(&mut V) -> T) -> Option<T> {
        self.get_mut(key).map(change)
    }

    pub(crate) fn values_mut(&mut self) -> btree_map::ValuesMut<'_, K, V> {
        self.changed.extend(self.entries.keys().cloned());
        self.entries.values_mut()
    }

    /// Removes and returns all entries.
    pub(crate) fn take(&mut self) -> BTreeMap<K, V> {
        self.changed.extend(self.entries.keys().cloned());
        std::mem::take(&mut self.entries)
    }

    /// Visits each changed key with its current value, and forgets the changes. Only the view calls this.
    pub(crate) fn drain_changes(&mut self, mut visit: impl FnMut(K, Option<&mut V>)) {
        for key in std::mem::take(&mut self.changed) {
            let value = self.entries.get_mut(&key);
            visit(key, value);
        }
    }
}

impl<K, V> Default for TrackedMap<K, V> {
    fn default() -> Self {
        TrackedMap { entries: BTreeMap::new(), changed: BTreeSet::new() }
    }
}

impl<K: Ord + Clone, V> From<BTreeMap<K, V>> for TrackedMap<K, V> {
    fn from(entries: BTreeMap<K, V>) -> Self {
        TrackedMap { changed: entries.keys().cloned().collect(), entries }
    }
}

impl<K, V> Deref for TrackedMap<K, V> {
    type Target = BTreeMap<K, V>;

    fn deref(&self) -> &Self::Target {
        &self.entries
    }
}

impl<'a, K, V> IntoIterator for &'a TrackedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = btree_map::Iter<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.entries.iter()
    }
}

/// A bounded list of tasks, oldest first. It logs every change, so the view also sees a task that is evicted at once.
#[derive(Clone, Debug, Default)]
pub(crate) struct History {
    tasks: IndexMap<TaskId, Arc<Task>>,
    changes: Vec<(TaskId, Option<Arc<Task>>)>,
}

impl History {
    pub(crate) fn shift_remove(&mut self, id: &TaskId) -> Option<Arc<Task>> {
        let task = self.tasks.shift_remove(id)?;
        self.changes.push((id.clone(), None));
        Some(task)
    }

    pub(crate) fn retain(&mut self, mut wanted: impl FnMut(&TaskId, &Arc<Task>) -> bool) {
        let removed = self.tasks.extract_if(.., |id, task| !wanted(id, task));
        self.changes.extend(removed.map(|(id, _)| (id, None)));
    }

    /// Removes and returns all tasks.
    pub(crate) fn take(&mut self) -> IndexMap<TaskId, Arc<Task>> {
        self.changes.extend(self.tasks.keys().map(|id| (id.clone(), None)));
        std::mem::take(&mut self.tasks)
    }

    /// The insertions and removals since the last call, in order. Only the view calls this.
    pub(crate) fn take_changes(&mut self) -> Vec<(TaskId, Option<Arc<Task>>)> {
        std::mem::take(&mut self.changes)
    }
}

impl Deref for History {
    type Target = IndexMap<TaskId, Arc<Task>>;

    fn deref(&self) -> &Self::Target {
        &self.tasks
    }
}

/// Appends a task, and evicts the oldest beyond `limit`.
pub(crate) fn keep(history: &mut History, id: TaskId, task: Arc<Task>, limit: usize) {
    history.tasks.shift_remove(&id);
    history.changes.push((id.clone(), Some(task.clone())));
    history.tasks.insert(id, task);
    while history.tasks.len() > limit {
        history.changes.extend(history.tasks.shift_remove_index(0).map(|(id, _)| (id, None)));
    }
}
