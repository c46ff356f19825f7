//! A supervisor's children in start order, indexed by incarnation.

use std::{collections::BTreeMap, sync::Arc};

use libprocess_wire::Name;

use super::policy::ChildFactory;
use crate::mailbox::AnySlot;

pub(super) struct Child {
    pub(super) name: Name,
    pub(super) recipe: Box<dyn ChildFactory>,
    /// None while it waits for its restart.
    running: Option<Arc<dyn AnySlot>>,
}

impl Child {
    /// One that was not started yet.
    pub(super) fn new(name: Name, recipe: Box<dyn ChildFactory>) -> Child {
        Child { name, recipe, running: None }
    }

    pub(super) fn runs(&self) -> bool {
        self.running.is_some()
    }
}

struct Place {
    /// The first incarnation of whoever has this place: a node numbers lives upwards, so places are in ascending order.
    first_life: u64,
    /// None once it left.
    child: Option<Child>,
}

/// All children. Indices stay valid until one is removed.
#[derive(Default)]
pub(super) struct Children {
    places: Vec<Place>,
    left: usize,
    /// Of those that were started again: the current incarnation by the first one, and back. The others' is their first.
    present: BTreeMap<u64, u64>,
    first: BTreeMap<u64, u64>,
}

impl Children {
    /// Adds one that just started its first incarnation.
    pub(super) fn push(&mut self, mut child: Child, (slot, life): (Arc<dyn AnySlot>, u64)) {
        child.running = Some(slot);
        self.places.push(Place { first_life: life, child: Some(child) });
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

    /// Those that are there, in order, with their indices.
    pub(super) fn iter(&self) -> impl Iterator<Item = (usize, &Child)> {
        self.places.iter().enumerate().filter_map(|(at, place)| Some((at, place.child.as_ref()?)))
    }

    /// The current incarnation of the child at an index; `None` while it waits for its restart.
    pub(super) fn life(&self, at: usize) -> Option<u64> {
        let place = self.places.get(at)?;
        place.child.as_ref()?.running.as_ref()?;
        Some(self.present.get(&place.first_life).copied().unwrap_or(place.first_life))
    }

    /// Whose current incarnation this is.
    pub(super) fn of_life(&self, life: u64) -> Option<usize> {
        let first_life = self.first.get(&life).copied().unwrap_or(life);
        let at = self.at_place(first_life)?;
        (self.life(at) == Some(life)).then_some(at)
    }

    /// What names the place of a child for as long as it has one.
    pub(super) fn place(&self, at: usize) -> Option<u64> {
        self.places.get(at).map(|place| place.first_life)
    }

    /// The index of that place.
    pub(super) fn at_place(&self, place: u64) -> Option<usize> {
        self.places.binary_search_by_key(&place, |place| place.first_life).ok()
    }

    /// It was started again.
    pub(super) fn runs_again(&mut self, at: usize, (slot, life): (Arc<dyn AnySlot>, u64)) {
        let Some(place) = self.places.get_mut(at) else { return };
        if let Some(child) = &mut place.child {
            child.running = Some(slot);
            self.present.insert(place.first_life, life);
            self.first.insert(life, place.first_life);
        }
    }

    /// Its current incarnation is over, or about to be; it keeps its place.
    pub(super) fn take_life(&mut self, at: usize) -> Option<(Arc<dyn AnySlot>, u64)> {
        let life = self.life(at)?;
        let place = self.places.get_mut(at)?;
        if self.present.remove(&place.first_life).is_some() {
            self.first.remove(&life);
        }
        Some((place.child.as_mut()?.running.take()?, life))
    }

    /// Takes one away. Indices change.
    pub(super) fn remove(&mut self, at: usize) -> Option<Child> {
        let child = self.places.get_mut(at)?.child.take()?;
        self.left += 1;
        // So that each costs a constant share of this.
        if self.left > self.places.len() / 2 {
            self.places.retain(|place| place.child.is_some());
            self.left = 0;
        }
        Some(child)
    }

    /// Keeps those that `keep` wants. Indices change.
    pub(super) fn retain(&mut self, keep: impl Fn(&Child) -> bool) {
        self.places.retain(|place| place.child.as_ref().is_some_and(&keep));
        self.left = 0;
    }

    /// Forgets those from an index on, which have ended.
    pub(super) fn truncate(&mut self, at: usize) {
        self.places.truncate(at);
        self.left = self.places.iter().filter(|place| place.child.is_none()).count();
    }
}
