//! A supervisor's children in start order, indexed by incarnation.

use std::{collections::BTreeMap, sync::Arc};

use libprocess_wire::Name;

use super::policy::ChildFactory;
use crate::runtime::mailbox::AnySlot;

pub(super) struct Child {
    pub(super) name: Name,
    pub(super) recipe: Box<dyn ChildFactory>,
    /// `None` while the child awaits its restart.
    running: Option<Arc<dyn AnySlot>>,
}

impl Child {
    /// A child that has not started yet.
    pub(super) fn new(name: Name, recipe: Box<dyn ChildFactory>) -> Child {
        Child { name, recipe, running: None }
    }

    pub(super) fn slot(&self) -> Option<&Arc<dyn AnySlot>> {
        self.running.as_ref()
    }

    pub(super) fn runs(&self) -> bool {
        self.running.is_some()
    }
}

struct Place {
    /// The child's first incarnation counter. Counters increase, so the entries are sorted by it.
    first_incarnation: u64,
    /// `None` once the child is removed.
    child: Option<Child>,
}

/// All children. Indices stay valid until one is removed.
#[derive(Default)]
pub(super) struct Children {
    places: Vec<Place>,
    left: usize,
    /// Maps between the first and current incarnations of restarted children. Other children are still in their first.
    present: BTreeMap<u64, u64>,
    first: BTreeMap<u64, u64>,
}

impl Children {
    /// Adds a child that has just started its first incarnation.
    pub(super) fn push(&mut self, mut child: Child, (slot, incarnation): (Arc<dyn AnySlot>, u64)) {
        child.running = Some(slot);
        self.places.push(Place { first_incarnation: incarnation, child: Some(child) });
    }

    pub(super) fn reserve(&mut self, more: usize) {
        self.places.reserve_exact(more);
    }

    /// One more than the last index.
    pub(super) fn end(&self) -> usize {
        self.places.len()
    }

    pub(super) fn get(&self, at: usize) -> Option<&Child> {
        self.places.get(at)?.child.as_ref()
    }

    /// The children in order, with their indices.
    pub(super) fn iter(&self) -> impl Iterator<Item = (usize, &Child)> {
        self.places.iter().enumerate().filter_map(|(at, place)| Some((at, place.child.as_ref()?)))
    }

    /// The current incarnation of the child at an index; `None` while it waits for its restart.
    pub(super) fn incarnation(&self, at: usize) -> Option<u64> {
        let place = self.places.get(at)?;
        place.child.as_ref()?.running.as_ref()?;
        Some(self.present.get(&place.first_incarnation).copied().unwrap_or(place.first_incarnation))
    }

    /// The index of the child with this current incarnation.
    pub(super) fn of_incarnation(&self, incarnation: u64) -> Option<usize> {
        let first_incarnation = self.first.get(&incarnation).copied().unwrap_or(incarnation);
        let at = self.at_place(first_incarnation)?;
        (self.incarnation(at) == Some(incarnation)).then_some(at)
    }

    /// A child's stable key, which survives index changes.
    pub(super) fn place(&self, at: usize) -> Option<u64> {
        self.places.get(at).map(|place| place.first_incarnation)
    }

    /// The index for a key from `place`.
    pub(super) fn at_place(&self, place: u64) -> Option<usize> {
        self.places.binary_search_by_key(&place, |place| place.first_incarnation).ok()
    }

    /// Records a child's restart.
    pub(super) fn runs_again(&mut self, at: usize, (slot, incarnation): (Arc<dyn AnySlot>, u64)) {
        let Some(place) = self.places.get_mut(at) else { return };
        if let Some(child) = &mut place.child {
            child.running = Some(slot);
            self.present.insert(place.first_incarnation, incarnation);
            self.first.insert(incarnation, place.first_incarnation);
        }
    }

    /// Takes a child's exited or exiting incarnation. The child keeps its position.
    pub(super) fn take_incarnation(&mut self, at: usize) -> Option<(Arc<dyn AnySlot>, u64)> {
        let incarnation = self.incarnation(at)?;
        let place = self.places.get_mut(at)?;
        if self.present.remove(&place.first_incarnation).is_some() {
            self.first.remove(&incarnation);
        }
        Some((place.child.as_mut()?.running.take()?, incarnation))
    }

    /// Removes a child. Invalidates indices.
    pub(super) fn remove(&mut self, at: usize) -> Option<Child> {
        let child = self.places.get_mut(at)?.child.take()?;
        self.left += 1;
        // Compact only when half the entries are empty, for a constant amortised cost.
        if self.left > self.places.len() / 2 {
            self.places.retain(|place| place.child.is_some());
            self.left = 0;
        }
        Some(child)
    }

    /// Keeps the children that match `keep`. Invalidates indices.
    pub(super) fn retain(&mut self, keep: impl Fn(&Child) -> bool) {
        self.places.retain(|place| place.child.as_ref().is_some_and(&keep));
        self.left = 0;
    }

    /// Removes the children from `at` on, which must have exited.
    pub(super) fn truncate(&mut self, at: usize) {
        self.places.truncate(at);
        self.left = self.places.iter().filter(|place| place.child.is_none()).count();
    }
}
