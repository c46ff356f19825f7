//! Collections that record their changes for the read view. They have no `DerefMut`, so only
//! [`TrackedMap::get_hidden_mut`] can make a change that is not recorded.

use std::hash::Hash;
use std::ops::Deref;
use std::sync::Arc;

use hashlink::LinkedHashMap;
use indexmap::IndexMap;
use mesos_protocol::ids::TaskId;
use mesos_protocol::task::Task;

/// A hash map whose order depends only on its history, so that simulated runs repeat.
pub(crate) type IdMap<K, V> = IndexMap<K, V, hashlink::DefaultHashBuilder>;

/// A map that records the keys of all entries that were inserted, removed or borrowed mutably.
#[derive(Clone, Debug)]
pub(crate) struct TrackedMap<K, V> {
    entries: IdMap<K, V>,
    /// For each entry, whether its key is in `changed`.
    is_changed: Vec<bool>,
    changed: Vec<K>,
    /// Whether an entry was added or removed.
    keys_changed: bool,
}

impl<K: Hash + Ord + Clone, V> TrackedMap<K, V> {
    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        let (index, old) = self.entries.insert_full(key, value);
        self.is_changed.resize(self.entries.len(), false);
        self.keys_changed |= old.is_none();
        self.mark(index);
        old
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        let (index, key, value) = self.entries.swap_remove_full(key)?;
        if !self.is_changed.swap_remove(index) {
            self.changed.push(key);
        }
        self.keys_changed = true;
        Some(value)
    }

    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let index = self.entries.get_index_of(key)?;
        self.mark(index);
        Some(&mut self.entries[index])
    }

    /// Like `get_mut`, for fields that the view does not show. The change is not recorded.
    pub(crate) fn get_hidden_mut(&mut self, key: &K) -> Option<&mut V> {
        self.entries.get_mut(key)
    }

    pub(crate) fn change<T>(&mut self, key: &K, change: impl FnOnce(&mut V) -> T) -> Option<T> {
        self.get_mut(key).map(change)
    }

    pub(crate) fn values_mut(&mut self) -> indexmap::map::ValuesMut<'_, K, V> {
        (0..self.entries.len()).for_each(|index| self.mark(index));
        self.entries.values_mut()
    }

    /// Removes and returns all entries, ordered by key.
    pub(crate) fn take(&mut self) -> IdMap<K, V> {
        self.changed.extend(self.entries.keys().cloned());
        self.is_changed.clear();
        self.keys_changed = true;
        self.entries.sort_unstable_keys();
        std::mem::take(&mut self.entries)
    }

    /// Whether an entry was added or removed since the last [`drain_changes`](Self::drain_changes).
    pub(crate) fn keys_changed(&self) -> bool {
        self.keys_changed
    }

    /// Visits each changed key in order, with its current value, and forgets the changes. Only the view calls this.
    pub(crate) fn drain_changes(&mut self, mut visit: impl FnMut(K, Option<&mut V>)) {
        self.keys_changed = false;
        let mut changed = std::mem::take(&mut self.changed);
        changed.sort_unstable();
        changed.dedup();
        for key in changed {
            let value = self.entries.get_full_mut(&key).map(|(index, _, value)| {
                self.is_changed[index] = false;
                value
            });
            visit(key, value);
        }
    }

    fn mark(&mut self, index: usize) {
        if !std::mem::replace(&mut self.is_changed[index], true) {
            self.changed.extend(self.entries.get_index(index).map(|(key, _)| key.clone()));
        }
    }
}

impl<K, V> Default for TrackedMap<K, V> {
    fn default() -> Self {
        TrackedMap { entries: IdMap::default(), is_changed: Vec::new(), changed: Vec::new(), keys_changed: false }
    }
}

impl<K: Hash + Ord + Clone, V> FromIterator<(K, V)> for TrackedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = TrackedMap::default();
        entries.into_iter().for_each(|(key, value)| drop(map.insert(key, value)));
        map
    }
}

impl<K, V> Deref for TrackedMap<K, V> {
    type Target = IdMap<K, V>;

    fn deref(&self) -> &Self::Target {
        &self.entries
    }
}

impl<'a, K, V> IntoIterator for &'a TrackedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = indexmap::map::Iter<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.entries.iter()
    }
}

/// A bounded list of tasks, oldest first. It logs every change, so the view also sees a task that is evicted at once.
#[derive(Clone, Debug, Default)]
pub(crate) struct History {
    tasks: LinkedHashMap<TaskId, Arc<Task>>,
    changes: Vec<(TaskId, Option<Arc<Task>>)>,
}

impl History {
    pub(crate) fn remove(&mut self, id: &TaskId) -> Option<Arc<Task>> {
        let task = self.tasks.remove(id)?;
        self.changes.push((id.clone(), None));
        Some(task)
    }

    /// Removes and returns all tasks.
    pub(crate) fn take(&mut self) -> LinkedHashMap<TaskId, Arc<Task>> {
        self.changes.extend(self.tasks.keys().map(|id| (id.clone(), None)));
        std::mem::take(&mut self.tasks)
    }

    /// The insertions and removals since the last call, in order. Only the view calls this.
    pub(crate) fn take_changes(&mut self) -> Vec<(TaskId, Option<Arc<Task>>)> {
        std::mem::take(&mut self.changes)
    }
}

impl Deref for History {
    type Target = LinkedHashMap<TaskId, Arc<Task>>;

    fn deref(&self) -> &Self::Target {
        &self.tasks
    }
}

/// Appends a task, and evicts the oldest beyond `limit`.
pub(crate) fn keep(history: &mut History, id: TaskId, task: Arc<Task>, limit: usize) {
    history.changes.push((id.clone(), Some(task.clone())));
    history.tasks.insert(id, task);
    while history.tasks.len() > limit {
        history.changes.extend(history.tasks.pop_front().map(|(id, _)| (id, None)));
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn recorded_changes_rebuild_the_map(steps in prop::collection::vec((0..9u8, 0..12u8), 0..200)) {
            let (mut map, mut copy) = (TrackedMap::<u8, usize>::default(), BTreeMap::new());
            for (value, (kind, key)) in steps.into_iter().chain([(8, 0)]).enumerate() {
                match kind {
                    0..=2 => drop(map.insert(key, value)),
                    3..=4 => drop(map.remove(&key)),
                    5..=6 => drop(map.change(&key, |old| *old = value)),
                    7 if key == 0 => drop(map.take()),
                    7 => map.values_mut().for_each(|old| *old += 1),
                    _ => {
                        map.drain_changes(|key, value| match value {
                            Some(value) => drop(copy.insert(key, *value)),
                            None => drop(copy.remove(&key)),
                        });
                        prop_assert_eq!(&copy, &map.iter().map(|(key, value)| (*key, *value)).collect());
                    }
                }
            }
        }
    }
}
