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

use crate::mailbox::AnySlot;

/// Parts of the table of names, each with a lock of its own. Their order is never read.
const SHARDS: usize = 16;

/// The names of a node.
pub(crate) struct Registry {
    /// Live mailboxes, keyed by their own names: one pointer per actor.
    live: [Mutex<HashTable<Arc<dyn AnySlot>>>; SHARDS],
    len: AtomicUsize,
    hasher: DefaultHashBuilder,
    /// Mailboxes between two incarnations that somebody still holds a PID of; a name has one for each type of messages.
    ended: DashMap<(Name, TypeId), Weak<dyn AnySlot>, DefaultHashBuilder>,
    /// Entries that were ever made there, so that whoever starts a million actors does not look there a million times.
    kept: AtomicUsize,
    lives_ended: AtomicUsize,
    ended_since_sweep: AtomicUsize,
}

/// The name of a mailbox, and its type, which tells that of its messages.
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
            lives_ended: AtomicUsize::new(0),
            ended_since_sweep: AtomicUsize::new(0),
        }
    }

    fn hash(&self, name: &str) -> (u64, &Mutex<HashTable<Arc<dyn AnySlot>>>) {
        // Many actors are mostly numbered, and are started, told and ended in that order. Names that differ in their last byte
        // only lie side by side, so that ten of them wait for the table's memory once.
        let (last, stem) = name.as_bytes().split_last().unwrap_or((&0, &[]));
        let hash = self.hasher.hash_one(stem).wrapping_add(u64::from(*last) << 57 | u64::from(*last));
        // The table uses the lowest bits and the highest seven.
        (hash, &self.live[(hash >> 40) as usize % SHARDS])
    }

    /// Makes capacity for so many more names, so that the table does not grow step by step.
    pub(crate) fn reserve(&self, names: usize) {
        // Chance spreads names unevenly: a little more for each part.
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

    /// True if a mailbox was ever kept after an end.
    fn keeps(&self) -> bool {
        self.kept.load(Ordering::Acquire) > 0
    }

    /// The mailbox of the last holder of a name that had this type of mailbox, if somebody still knows it.
    pub(crate) fn former(&self, name: &Name, slot_type: TypeId) -> Option<Arc<dyn AnySlot>> {
        if !self.keeps() {
            return None;
        }
        self.ended.get(&(name.clone(), slot_type)).and_then(|kept| kept.upgrade())
    }

    /// Gives a name its holder, if it has none: that mailbox, or the former one if it was kept since somebody looked for it, since
    /// PIDs of the name lead there.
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

    /// The holder of a name ended; its mailbox is kept as long as somebody knows it besides the `own` references of whoever
    /// ends it.
    pub(crate) fn ended(&self, slot: &Arc<dyn AnySlot>, own: usize) {
        let name = &slot.head().name;
        let (hash, shard) = self.hash(name);
        let mut table = shard.lock();
        let removed = match table.find_entry(hash, |held| held.head().name == *name) {
            Ok(entry) => Some(entry.remove().0),
            Err(_) => None,
        };
        // It has left the table of names, so that nobody gets to know it any more.
        let is_known = Arc::strong_count(slot) > own + usize::from(removed.is_some());
        if is_known {
            // Before the name can be taken: its next holder gets this mailbox.
            self.kept.fetch_add(1, Ordering::Release);
            self.ended.insert(key(slot), Arc::downgrade(slot));
        }
        drop(table);
        if removed.is_some() {
            self.len.fetch_sub(1, Ordering::Relaxed);
        }
        self.lives_ended.fetch_add(1, Ordering::Relaxed);
        if !is_known {
            return;
        }
        // Forgotten ones are swept when half of the entries are new, which costs a constant amount per exit.
        let since = self.ended_since_sweep.fetch_add(1, Ordering::Relaxed);
        if since > (self.ended.len() / 2).max(256) {
            self.sweep();
        }
    }

    /// How many mailboxes were ever kept after an end.
    #[cfg(test)]
    pub(crate) fn kept(&self) -> usize {
        self.kept.load(Ordering::Relaxed)
    }

    /// How many incarnations ended, ever.
    pub(crate) fn ends(&self) -> usize {
        self.lives_ended.load(Ordering::Relaxed)
    }

    /// Forgets mailboxes that nobody knows.
    fn sweep(&self) {
        self.ended_since_sweep.store(0, Ordering::Relaxed);
        self.ended.retain(|_, weak| weak.strong_count() > 0);
    }

    /// Gives back what held many that ended.
    pub(crate) fn give_back(&self) {
        self.sweep();
        self.ended.shrink_to_fit();
        for shard in &self.live {
            let mut table = shard.lock();
            if table.len() < table.capacity() / 8 {
                let room = 2 * table.len();
                table.shrink_to(room, |slot| self.hash(&slot.head().name).0);
            }
        }
    }

    /// All live mailboxes, by name.
    pub(crate) fn all(&self) -> Vec<Arc<dyn AnySlot>> {
        let mut all = Vec::with_capacity(self.len());
        for shard in &self.live {
            all.extend(shard.lock().iter().cloned());
        }
        all.sort_by(|a, b| a.head().name.cmp(&b.head().name));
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

    /// The live mailbox in that incarnation, for people who look.
    pub(crate) fn by_counter(&self, counter: u64) -> Option<Arc<dyn AnySlot>> {
        self.live.iter().find_map(|shard| shard.lock().iter().find(|slot| slot.counter() == counter).cloned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        mailbox::Slot,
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
            let (former, _) = crate::actor::context::local(&known.erase()).unwrap();
            assert!(std::ptr::addr_eq(Arc::as_ptr(&holder), Arc::as_ptr(&former)));
        });
    }
}
