//! Replacements for the parts of `std::collections` that take longest to compile.

use std::{
    borrow::Borrow,
    collections::{BTreeMap, BTreeSet},
    hash::Hash,
    ops::Index,
};

use indexmap::{IndexMap, map::Entry};

/// Collects into B-trees by inserting. [`Iterator::collect`] would compile a sort for each call, and a second way to build
/// the tree.
pub trait Collect: Iterator + Sized {
    /// If a key is repeated, its last value wins.
    fn collect_map<K: Ord, V>(self) -> BTreeMap<K, V>
    where
        Self: Iterator<Item = (K, V)>,
    {
        let mut map = BTreeMap::new();
        for (key, value) in self {
            map.insert(key, value);
        }
        map
    }

    fn collect_set(self) -> BTreeSet<Self::Item>
    where
        Self::Item: Ord,
    {
        let mut set = BTreeSet::new();
        for item in self {
            set.insert(item);
        }
        set
    }
}

impl<I: Iterator> Collect for I {}

/// A map for private state that is never stored, sent or iterated. Unlike a B-tree, it shares most of its code with the maps
/// of other types.
///
/// The order in which entries are dropped depends only on the calls that were made, so simulated runs still replay.
#[derive(Clone, Debug)]
pub struct LookupMap<K, V>(IndexMap<K, V>);

/// A map with at most this capacity keeps its memory.
const SMALL_CAPACITY: usize = 64;

impl<K, V> Default for LookupMap<K, V> {
    fn default() -> Self {
        LookupMap(IndexMap::new())
    }
}

impl<K: Hash + Eq, V> LookupMap<K, V> {
    pub fn new() -> Self {
        Self::default()
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn contains_key<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.0.contains_key(key)
    }

    pub fn get<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.0.get(key)
    }

    pub fn get_mut<Q: Hash + Eq + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        self.0.get_mut(key)
    }

    pub fn entry(&mut self, key: K) -> Entry<'_, K, V> {
        self.0.entry(key)
    }

    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.0.insert(key, value)
    }

    pub fn remove<Q: Hash + Eq + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let removed = self.0.swap_remove(key);
        self.shrink_if_sparse();
        removed
    }

    pub fn retain(&mut self, keep: impl FnMut(&K, &mut V) -> bool) {
        self.0.retain(keep);
        self.shrink_if_sparse();
    }

    pub fn clear(&mut self) {
        *self = Self::new();
    }

    /// Frees the memory of a burst of entries, as a B-tree does.
    fn shrink_if_sparse(&mut self) {
        if self.0.capacity() > SMALL_CAPACITY.max(8 * self.len()) {
            self.0.shrink_to_fit();
        }
    }
}

impl<K: Hash + Eq + Borrow<Q>, Q: Hash + Eq + ?Sized, V> Index<&Q> for LookupMap<K, V> {
    type Output = V;

    fn index(&self, key: &Q) -> &V {
        &self.0[key]
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn collects_like_the_standard_library(pairs: Vec<(u8, u8)>) {
            prop_assert_eq!(pairs.iter().collect_set(), BTreeSet::from_iter(&pairs));
            prop_assert_eq!(pairs.iter().copied().collect_map(), BTreeMap::from_iter(pairs));
        }
    }

    #[test]
    fn lookup_map_frees_memory_and_keeps_its_entries() {
        let mut map = LookupMap::new();
        for key in 0..1000 {
            map.insert(key, 2 * key);
        }
        for key in 0..999 {
            assert_eq!(map.remove(&key), Some(2 * key));
        }
        assert_eq!((map.len(), map[&999]), (1, 1998));
        assert!(map.0.capacity() <= SMALL_CAPACITY);
    }
}
