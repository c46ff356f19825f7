//! Maps local names to mailboxes, including those of exited actors that PIDs still refer to.

use std::{
    any::TypeId,
    hash::BuildHasher,
    sync::{
        Arc, Weak,
        atomic::{AtomicUsize, Ordering},
    },
};

use dashmap::DashMap;
use hashbrown::{DefaultHashBuilder, HashTable};
use libprocess_wire::Name;
use parking_lot::Mutex;

use crate::runtime::mailbox::AnySlot;

/// Number of separately locked shards of the name table. Nothing depends on their order.
const SHARDS: usize = 16;

/// The names of a node.
pub(crate) struct Registry {
    /// Live mailboxes, keyed by their own names: one pointer per actor.
    live: [Mutex<HashTable<Arc<dyn AnySlot>>>; SHARDS],
    len: AtomicUsize,
    hasher: DefaultHashBuilder,
    /// Mailboxes between incarnations that PIDs still refer to, by name and message type.
    ended: DashMap<(Name, TypeId), Weak<dyn AnySlot>, DefaultHashBuilder>,
    /// Total insertions into `ended`. While it is 0, spawning skips that lookup.
    kept: AtomicUsize,
    incarnations_ended: AtomicUsize,
    ended_since_sweep: AtomicUsize,
}

/// A mailbox's name and type id, which identifies its message type.
fn key(slot: &Arc<dyn AnySlot>) -> (Name, TypeId) {
    (slot.head().name.clone(), (*slot.clone().as_any()).type_id())
}

impl Registry {
    pub(crate) fn new() -> Self {
        Registry {
            live: std::array::from_fn(|_| Mutex::default()),
            len: AtomicUsize::new(0),
            hasher: DefaultHashBuilder::default(),
            ended: DashMap::with_hasher_and_shard_amount(DefaultHashBuilder::default(), 4),
            kept: AtomicUsize::new(0),
            incarnations_ended: AtomicUsize::new(0),
            ended_since_sweep: AtomicUsize::new(0),
        }
    }

    fn hash(&self, name: &str) -> (u64, &Mutex<HashTable<Arc<dyn AnySlot>>>) {
        // Large sets of actors are usually numbered, and accessed in that order. Names that differ only in their last byte
        // get adjacent buckets, so ten of them share one cache miss.
        let (last, stem) = name.as_bytes().split_last().unwrap_or((&0, &[]));
        let hash = self.hasher.hash_one(stem).wrapping_add(u64::from(*last) << 57 | u64::from(*last));
        // Pick the shard from the middle bits: the table uses the lowest bits and the highest seven.
        (hash, &self.live[(hash >> 40) as usize % SHARDS])
    }

    /// Reserves capacity for `names` more names, to avoid repeated growth.
    pub(crate) fn reserve(&self, names: usize) {
        // Add slack, because hashing fills the shards unevenly.
        let each = names / SHARDS;
        let each = each + each / 32;
        for shard in &self.live {
            shard.lock().reserve(each, |slot| self.hash(&slot.head().name).0);
        }
    }

    /// The holder of a name.
    pub(crate) fn get(&self, name: &str) -> Option<Arc<dyn AnySlot>> {
        let (hash, shard) = self.hash(name);
        shard.lock().find(hash, |slot| *slot.head().name == *name).cloned()
    }

    /// Whether any mailbox was ever retained after an exit.
    fn keeps(&self) -> bool {
        self.kept.load(Ordering::Acquire) > 0
    }

    /// The retained mailbox with this name and type, if it is still referenced.
    pub(crate) fn former(&self, name: &Name, slot_type: TypeId) -> Option<Arc<dyn AnySlot>> {
        if !self.keeps() {
            return None;
        }
        self.ended.get(&(name.clone(), slot_type)).and_then(|kept| kept.upgrade())
    }

    /// Registers a mailbox if its name is free. If a former mailbox has been retained since the caller's lookup, registers
    /// that one instead, because existing PIDs point to it.
    pub(crate) fn hold(&self, slot: Arc<dyn AnySlot>) -> Option<Arc<dyn AnySlot>> {
        let name = &slot.head().name;
        let (hash, shard) = self.hash(name);
        let mut table = shard.lock();
        if table.find(hash, |held| held.head().name == *name).is_some() {
            return None;
        }
        let kept = if self.keeps() { self.ended.remove(&key(&slot)) } else { None };
        let holder = kept.and_then(|(_, kept)| kept.upgrade()).unwrap_or_else(|| slot.clone());
        table.insert_unique(hash, holder.clone(), |slot| self.hash(&slot.head().name).0);
        drop(table);
        self.len.fetch_add(1, Ordering::Relaxed);
        Some(holder)
    }

    /// Releases a name. The mailbox is retained while it has references besides the caller's `own`.
    pub(crate) fn ended(&self, slot: &Arc<dyn AnySlot>, own: usize) {
        let name = &slot.head().name;
        let (hash, shard) = self.hash(name);
        let mut table = shard.lock();
        let removed = match table.find_entry(hash, |held| held.head().name == *name) {
            Ok(entry) => Some(entry.remove().0),
            Err(_) => None,
        };
        // The mailbox has left the table, so lookups can create no new references.
        let is_known = Arc::strong_count(slot) > own + usize::from(removed.is_some());
        if is_known {
            // Retain it before the name can be taken, so that the next holder reuses it.
            self.kept.fetch_add(1, Ordering::Release);
            self.ended.insert(key(slot), Arc::downgrade(slot));
        }
        drop(table);
        if removed.is_some() {
            self.len.fetch_sub(1, Ordering::Relaxed);
        }
        self.incarnations_ended.fetch_add(1, Ordering::Relaxed);
        if !is_known {
            return;
        }
        // Dead entries are swept when half of the entries are new, which costs a constant amount per exit.
        let since = self.ended_since_sweep.fetch_add(1, Ordering::Relaxed);
        if since > (self.ended.len() / 2).max(256) {
            self.sweep();
        }
    }

    /// Total number of mailboxes retained after an exit.
    #[cfg(test)]
    pub(crate) fn kept(&self) -> usize {
        self.kept.load(Ordering::Relaxed)
    }

    /// Total number of incarnations that have exited.
    pub(crate) fn ends(&self) -> usize {
        self.incarnations_ended.load(Ordering::Relaxed)
    }

    /// Removes the entries of unreferenced mailboxes.
    fn sweep(&self) {
        self.ended_since_sweep.store(0, Ordering::Relaxed);
        self.ended.retain(|_, weak| weak.strong_count() > 0);
    }

    /// Shrinks the tables after many exits.
    pub(crate) fn give_back(&self) {
        self.sweep();
        self.ended.shrink_to_fit();
        for shard in &self.live {
            let mut table = shard.lock();
            if table.len() < table.capacity() / 8 {
                let capacity = 2 * table.len();
                table.shrink_to(capacity, |slot| self.hash(&slot.head().name).0);
            }
        }
    }

    /// All live mailboxes, by name.
    pub(crate) fn all(&self) -> Vec<Arc<dyn AnySlot>> {
        let mut all = self.matching(|_| true);
        all.sort_by(|a, b| a.head().name.cmp(&b.head().name));
        all
    }

    /// The live mailboxes that `is_wanted` accepts, in no fixed order.
    pub(crate) fn matching(&self, is_wanted: impl Fn(&dyn AnySlot) -> bool) -> Vec<Arc<dyn AnySlot>> {
        let mut all = Vec::with_capacity(self.len());
        for shard in &self.live {
            all.extend(shard.lock().iter().cloned());
        }
        // Outside the shards' locks, because the test may lock a mailbox.
        all.retain(|slot| is_wanted(&**slot));
        all
    }

    /// Forgets all names.
    pub(crate) fn clear(&self) {
        for shard in &self.live {
            // Dropped outside of the lock: destructors of actors may look for names.
            let forgotten = std::mem::take(&mut *shard.lock());
            self.len.fetch_sub(forgotten.len(), Ordering::Relaxed);
            drop(forgotten);
        }
        self.ended.clear();
    }

    pub(crate) fn len(&self) -> usize {
        self.len.load(Ordering::Relaxed)
    }

    /// Finds a live mailbox by incarnation counter, for inspection.
    pub(crate) fn by_counter(&self, counter: u64) -> Option<Arc<dyn AnySlot>> {
        self.live.iter().find_map(|shard| shard.lock().iter().find(|slot| slot.counter() == counter).cloned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        runtime::mailbox::Slot,
        testing::{Probe, seeds, simulate},
        time::secs,
    };

    #[test]
    fn forgets_exited_actors_while_others_are_still_known() {
        simulate(seeds(1), async |sim| {
            let node = sim.node("10.0.0.1:5050").start().await;
            let mut known = std::collections::VecDeque::new();
            for n in 0..2000 {
                known.push_back(Probe::<u8>::new(&node, format!("actor-{n}")).await.pid());
                node.stop(&known[known.len() - 1], secs(1)).await;
                known.drain(..known.len().saturating_sub(10));
            }
            assert!(node.core.registry.ended.len() < 600, "{} entries", node.core.registry.ended.len());
        });
    }

    #[test]
    fn a_name_gets_the_mailbox_that_was_kept_after_its_next_holder_had_looked_for_one() {
        simulate(seeds(1), async |sim| {
            let node = sim.node("10.0.0.1:5050").start().await;
            let known = Probe::<u8>::new(&node, "a").await.pid();
            let registry = &node.core.registry;
            assert!(registry.former(&"a".into(), TypeId::of::<Slot<u8>>()).is_none(), "it has not ended");
            let worker = node.core.engine.main_worker().clone();
            let new = Slot::<u8>::new("a".into(), node.core.clone(), worker, || "next", false);
            node.stop(&known, secs(1)).await;
            let holder = registry.hold(new).unwrap();
            let (former, _) = crate::runtime::actor::context::local(&known.erase()).unwrap();
            assert!(std::ptr::addr_eq(Arc::as_ptr(&holder), Arc::as_ptr(&former)));
        });
    }
}
