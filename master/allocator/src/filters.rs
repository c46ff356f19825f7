//! Refuse filters: which client does not want which resources of an agent, and until when.
//!
//! Filters are stored per agent, sorted by client, so a run over one agent reads one short list. Refused resources are
//! interned. A filter ends when it expires, or when its client is revived, suppressed or removed. Ended filters are skipped
//! lazily, and pruned when a list has doubled since the last pruning.

use std::sync::Arc;
use std::time::Duration;

use indexmap::IndexMap;
use mesos_protocol::resources::Resources;
use smallvec::SmallVec;

use crate::slots::{Slot, Slots};

/// The number of interned refused resources.
pub(crate) type RefusedId = u32;

/// Refused resources, each kept once.
#[derive(Debug, Default)]
pub(crate) struct RefusedStore {
    entries: Slots<Refused>,
    ids: IndexMap<Arc<Resources>, RefusedId>,
    /// The most recently used entry: declines come in bursts of equal resources, and comparing is cheaper than hashing.
    last: Option<RefusedId>,
}

#[derive(Debug)]
struct Refused {
    resources: Arc<Resources>,
    users: u32,
}

impl RefusedStore {
    /// Interns `resources` and increments their reference count.
    fn acquire(&mut self, resources: &Resources) -> RefusedId {
        let same = |id: &RefusedId| self.entries.get(*id).is_some_and(|entry| *entry.resources == *resources);
        if let Some(id) = self.last.filter(same).or_else(|| self.ids.get(resources).copied()) {
            self.entries[id].users += 1;
            self.last = Some(id);
            return id;
        }
        let shared = Arc::new(resources.clone());
        let id = self.entries.insert(Refused { resources: shared.clone(), users: 1 });
        self.ids.insert(shared, id);
        self.last = Some(id);
        id
    }

    fn release(&mut self, id: RefusedId) {
        self.entries[id].users -= 1;
        if self.entries[id].users == 0
            && let Some(entry) = self.entries.remove(id)
        {
            self.ids.swap_remove(&entry.resources);
        }
    }

    pub(crate) fn get(&self, id: RefusedId) -> &Resources {
        &self.entries[id].resources
    }

    /// How many different resources are refused.
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn users(&self, id: RefusedId) -> u32 {
        self.entries.get(id).map_or(0, |entry| entry.users)
    }
}

/// One filter.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Filter {
    pub(crate) client: Slot,
    /// The client's generation when the filter was made; another one voids it.
    pub(crate) generation: u32,
    pub(crate) refused: RefusedId,
    /// The number of batches run before it was made.
    pub(crate) batch: u32,
    /// The inclusive expiry time, in nanoseconds.
    pub(crate) until: u64,
}

/// The moment at which filters are read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Moment {
    pub(crate) now: Duration,
    /// Batches finished so far.
    pub(crate) batch: u32,
}

impl Filter {
    /// A filter applies until it expires, and at least through the first batch after its creation, however late.
    pub(crate) fn holds(&self, generation: u32, moment: Moment) -> bool {
        self.generation == generation && (nanoseconds(moment.now) <= self.until || moment.batch == self.batch)
    }
}

pub(crate) fn nanoseconds(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

/// The filters of one agent, sorted by client.
#[derive(Debug, Default)]
pub(crate) struct FilterList {
    /// Inline for the usual single filter, which avoids another memory access.
    list: SmallVec<Filter, 1>,
    /// The number of live filters at the last pruning.
    held: u32,
}

impl FilterList {
    /// The filters of a client, invalidated ones included.
    pub(crate) fn of(&self, client: Slot) -> &[Filter] {
        let begin = self.list.partition_point(|filter| filter.client < client);
        let rest = &self.list[begin..];
        // Nearly always one.
        let length = rest.iter().take_while(|filter| filter.client == client).count();
        &rest[..length]
    }

    /// The length that triggers pruning.
    fn most(&self) -> usize {
        (2 * self.held as usize).max(1)
    }

    /// Whether the list is within its pruning threshold.
    pub(crate) fn is_tidy(&self) -> bool {
        self.list.len() <= self.most()
    }

    /// Adds a filter for `resources`; drops those of the same client that it makes superfluous.
    ///
    /// Cost: logarithmic in the filters of the agent, plus moving those behind it; pruning is amortized constant.
    pub(crate) fn add(
        &mut self,
        filter: Filter,
        resources: &Resources,
        store: &mut RefusedStore,
        is_in_force: impl Fn(&Filter) -> bool,
    ) {
        if self.list.len() == self.most() {
            self.drop_ended(store, &is_in_force);
        }
        let begin = self.list.partition_point(|known| known.client < filter.client);
        let mut at = begin;
        while at < self.list.len() && self.list[at].client == filter.client {
            let known = self.list[at];
            let covered = known.until <= filter.until && resources.contains(store.get(known.refused));
            if covered || !is_in_force(&known) {
                self.list.remove(at);
                store.release(known.refused);
            } else {
                at += 1;
            }
        }
        let refused = store.acquire(resources);
        self.list.insert(at, Filter { refused, ..filter });
    }

    fn drop_ended(&mut self, store: &mut RefusedStore, is_in_force: impl Fn(&Filter) -> bool) {
        self.list.retain(|&filter| {
            let stays = is_in_force(&filter);
            if !stays {
                store.release(filter.refused);
            }
            stays
        });
        self.held = self.list.len() as u32;
    }

    /// Forgets all filters of the agent.
    pub(crate) fn clear(&mut self, store: &mut RefusedStore) {
        for filter in std::mem::take(&mut self.list) {
            store.release(filter.refused);
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Filter> {
        self.list.iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_is_small() {
        assert!(size_of::<Filter>() <= 24);
    }
}
