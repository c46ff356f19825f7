//! A persistent sorted set with access by position, which `imbl::OrdSet` lacks. Paging needs it to skip an offset.

use std::sync::Arc;

const NODE_MAX: usize = if cfg!(test) { 4 } else { 32 };

/// A B+ tree whose nodes know their size. Cloning is O(1). Nodes are removed when they are empty, and never merged.
#[derive(Clone)]
pub(crate) struct RankedSet<T> {
    len: usize,
    node: Arc<Node<T>>,
}

#[derive(Clone)]
struct Node<T> {
    /// The items of a leaf, or the lower bounds of all children except the first.
    keys: Vec<T>,
    children: Vec<RankedSet<T>>,
}

impl<T> Default for RankedSet<T> {
    fn default() -> Self {
        RankedSet::of(Vec::new(), Vec::new())
    }
}

impl<T> RankedSet<T> {
    fn of(keys: Vec<T>, children: Vec<RankedSet<T>>) -> Self {
        let len = if children.is_empty() { keys.len() } else { children.iter().map(|child| child.len).sum() };
        RankedSet { len, node: Arc::new(Node { keys, children }) }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Visits all items in ascending order.
    pub(crate) fn for_each<'a>(&'a self, visit: &mut impl FnMut(&'a T)) {
        match self.node.children.is_empty() {
            true => self.node.keys.iter().for_each(visit),
            false => self.node.children.iter().for_each(|child| child.for_each(visit)),
        }
    }

    /// At most `limit` items after the first `offset`, counted from either end.
    pub(crate) fn page(&self, offset: usize, limit: usize, ascending: bool) -> impl Iterator<Item = &T> {
        (offset..self.len).take(limit).filter_map(move |at| self.get(if ascending { at } else { self.len - 1 - at }))
    }

    fn get(&self, mut position: usize) -> Option<&T> {
        if self.node.children.is_empty() {
            return self.node.keys.get(position);
        }
        for child in &self.node.children {
            if position < child.len {
                return child.get(position);
            }
            position -= child.len;
        }
        None
    }
}

impl<T: Ord + Clone> RankedSet<T> {
    /// Adds an item, or replaces an equal one.
    pub(crate) fn insert(&mut self, item: T) {
        self.insert_below(item);
        if let Some((bound, right)) = self.split() {
            *self = RankedSet::of(vec![bound], vec![self.clone(), right]);
        }
    }

    /// Returns the number of items added.
    fn insert_below(&mut self, item: T) -> usize {
        let node = Arc::make_mut(&mut self.node);
        let at = node.keys.partition_point(|key| *key <= item);
        let added = if let Some(child) = node.children.get_mut(at) {
            let added = child.insert_below(item);
            if let Some((bound, right)) = child.split() {
                node.keys.insert(at, bound);
                node.children.insert(at + 1, right);
            }
            added
        } else if at > 0 && node.keys[at - 1] == item {
            node.keys[at - 1] = item;
            0
        } else {
            node.keys.insert(at, item);
            1
        };
        self.len += added;
        added
    }

    /// Takes the upper half off a full node, and returns it with its lower bound.
    fn split(&mut self) -> Option<(T, RankedSet<T>)> {
        if self.node.keys.len() < NODE_MAX {
            return None;
        }
        let node = Arc::make_mut(&mut self.node);
        let mut keys = node.keys.split_off(NODE_MAX / 2);
        let (bound, children) = match node.children.is_empty() {
            true => (keys[0].clone(), Vec::new()),
            false => (keys.remove(0), node.children.split_off(NODE_MAX / 2 + 1)),
        };
        let right = RankedSet::of(keys, children);
        self.len -= right.len;
        Some((bound, right))
    }

    /// Returns whether the item was present.
    pub(crate) fn remove(&mut self, item: &T) -> bool {
        let node = Arc::make_mut(&mut self.node);
        let at = node.keys.partition_point(|key| key <= item);
        if let Some(child) = node.children.get_mut(at) {
            if !child.remove(item) {
                return false;
            }
            if child.len == 0 {
                node.children.remove(at);
                node.keys.remove(at.saturating_sub(1));
            }
        } else if at > 0 && node.keys[at - 1] == *item {
            node.keys.remove(at - 1);
        } else {
            return false;
        }
        self.len -= 1;
        if node.children.len() == 1 {
            *self = node.children.remove(0);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(30))]

        #[test]
        fn agrees_with_a_sorted_set(steps in prop::collection::vec((0..4, 0..150), 0..400), offset in 0..40usize) {
            let (mut set, mut model) = (RankedSet::default(), BTreeSet::new());
            let mut snapshots = Vec::new();
            for (kind, item) in steps.iter().copied().chain(steps.iter().map(|(_, item)| (0, *item))) {
                if kind == 0 {
                    prop_assert_eq!(set.remove(&item), model.remove(&item));
                } else {
                    set.insert(item);
                    model.insert(item);
                }
                snapshots.extend((item % 7 == 0).then(|| (set.clone(), model.clone())));
            }
            prop_assert_eq!(set.len, 0);
            for (set, model) in snapshots {
                prop_assert!(set.page(0, usize::MAX, true).eq(&model));
                prop_assert!(set.page(offset, 9, false).eq(model.iter().rev().skip(offset).take(9)));
            }
        }
    }
}
