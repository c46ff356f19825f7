//! The streams of a story. Most jobs append their ids, so each stream, follower and projection must agree with its key's events.

use std::collections::{BTreeMap, BTreeSet};

use super::{model::Stored, script::Target, *};
use crate::{Followed, Position, Projection, StreamChange, StreamConfig, StreamError};

/// The first projection is always there, and updates add and remove the second.
const PROJECTIONS: [&str; 2] = ["first", "second"];
const KEPT_ITEMS: usize = 3;
/// For followers and projections, once all else has drained.
const CATCH_UP_TIME: Duration = mins(2);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, Wire)]
#[wire(name = "test.scripted.item", version = 1)]
pub(super) enum Item {
    Ran(u64),
    Note(String),
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum Streaming {
    #[default]
    Never,
    Appends,
    Trims,
}

impl Streaming {
    pub(super) fn appends(self, id: u64) -> bool {
        self != Streaming::Never && id % 5 != 4
    }

    /// How many items the job's commit keeps, if it trims.
    pub(super) fn keeps(self, id: u64) -> Option<u64> {
        (self == Streaming::Trims && id % 5 == 1).then_some(KEPT_ITEMS as u64)
    }

    /// For a key that has stored these ids: all its items, and how many of them are trimmed.
    pub(super) fn expect(self, ids: &[u64]) -> (Vec<Item>, usize) {
        let mut items = Vec::new();
        let mut trimmed = 0;
        for id in ids.iter().copied().filter(|id| self.appends(*id)) {
            items.push(Item::Ran(id));
            if self.keeps(id).is_some() {
                trimmed = items.len().saturating_sub(KEPT_ITEMS);
            }
        }
        (items, trimmed)
    }
}

/// What followers and projections have got.
#[derive(Default)]
pub(super) struct Observed {
    pub(super) has_second_projection: bool,
    /// The projections refuse its items until all other keys are checked.
    pub(super) refused_key: Option<Target>,
    /// By projection, the type's stored name, and key.
    projected: BTreeMap<(&'static str, String, String), Table>,
    batches: u64,
    followers: Vec<Seen>,
}

#[derive(Default)]
struct Table {
    items: BTreeMap<u64, Item>,
    /// The items below these numbers are deleted.
    deletions: BTreeSet<u64>,
}

struct Seen {
    target: Target,
    /// Since the last gap.
    items: Vec<(u64, Item)>,
    has_had_gap: bool,
}

pub(super) fn stream_config(outside: &Arc<Mutex<Outside>>, node: &Node, stored_name: &str) -> StreamConfig<Item> {
    let mut config = StreamConfig::new();
    for name in PROJECTIONS {
        if name == PROJECTIONS[1] && !outside.lock().observed.has_second_projection {
            config = config.without_projection(name);
            continue;
        }
        let database = Database { outside: outside.clone(), node: node.clone(), name, stored_name: stored_name.to_owned() };
        config = config.projection(name, database);
    }
    config
}

/// It is slow, and some batches fail after a part of them has taken effect.
struct Database {
    outside: Arc<Mutex<Outside>>,
    node: Node,
    name: &'static str,
    stored_name: String,
}

impl Projection<Item> for Database {
    type Error = &'static str;

    async fn apply(&self, mut changes: Vec<StreamChange<Item>>) -> Result<(), &'static str> {
        let Database { outside, node, name, stored_name } = self;
        let name = *name;
        node.sleep(node.random().duration(millis(300))).await;
        let Outside { observed, violations, .. } = &mut *outside.lock();
        if let Some(refused) = observed.refused_key
            && TYPES[refused.kind] == stored_name
            && changes.iter().any(|change| matches!(change, StreamChange::Appended { key, .. } if *key == refused.name()))
        {
            return Err("a constraint is violated");
        }
        observed.batches += 1;
        let fails = observed.batches.is_multiple_of(4);
        if fails {
            changes.truncate(changes.len() / 2);
        }
        for change in changes {
            match change {
                StreamChange::Appended { key, number, item } => {
                    let table = observed.projected.entry((name, stored_name.clone(), key.clone())).or_default();
                    let is_late = table.items.last_key_value().is_some_and(|(last, _)| number < *last);
                    match table.items.get(&number) {
                        Some(known) if *known != item => {
                            violations.push(format!("a number is used again; {number} of {key}"))
                        }
                        None if table.deletions.last().is_some_and(|deleted| number < *deleted) => {}
                        None if is_late && name == PROJECTIONS[0] => {
                            violations.push(format!("a projection gets an item out of order; {number} of {key}"));
                        }
                        _ => drop(table.items.insert(number, item)),
                    }
                }
                StreamChange::Deleted { key, number } => {
                    let table = observed.projected.entry((name, stored_name.clone(), key)).or_default();
                    table.deletions.insert(number);
                    table.items = table.items.split_off(&number);
                }
                StreamChange::Restored { key, lost } => {
                    let table = observed.projected.entry((name, stored_name.clone(), key)).or_default();
                    table.items.retain(|number, _| !lost.contains(number));
                    table.deletions.retain(|number| !lost.contains(number));
                }
            }
        }
        if fails { Err("the database is down") } else { Ok(()) }
    }

    async fn keys_after(&self, last: Option<String>) -> Result<Vec<String>, &'static str> {
        self.node.sleep(self.node.random().duration(millis(100))).await;
        let outside = self.outside.lock();
        let tables = outside.observed.projected.keys();
        let own = tables.filter(|(name, stored_name, _)| *name == self.name && *stored_name == self.stored_name);
        Ok(own.map(|(_, _, key)| key).filter(|key| Some(*key) > last.as_ref()).take(20).cloned().collect())
    }
}

impl Client {
    /// Follows a key from its first item on, until the story ends.
    pub(super) fn follow(&self, target: Target, pause: Duration) {
        self.model.lock().targets.insert(target);
        let mut follower = self.types[target.kind].follow::<Item>(target.name(), Position::after(0));
        let outside = self.outside.clone();
        let position = outside.lock().observed.followers.len();
        outside.lock().observed.followers.push(Seen { target, items: Vec::new(), has_had_gap: false });
        let node = self.node.clone();
        self.node.spawn_future(async move {
            loop {
                let followed = follower.next().await;
                if matches!(followed, Err(_) | Ok(Followed::Gap(_))) || node.random().below(20) == 0 {
                    node.sleep(pause.max(millis(50))).await;
                }
                let Outside { observed, violations, .. } = &mut *outside.lock();
                let seen = &mut observed.followers[position];
                match followed {
                    Ok(Followed::Item(item)) => seen.items.push((item.number, item.value)),
                    Ok(Followed::Gap(_)) => *seen = Seen { target, items: Vec::new(), has_had_gap: true },
                    // No instance may have started the type yet.
                    Err(StreamError::Failed(AskError::NoSuchActor)) => {}
                    Err(error) => violations.push(format!("a follower fails; {target:?}: {error}")),
                }
            }
        });
    }

    async fn read_items(&self, target: Target) -> Result<Vec<(u64, Item)>, String> {
        let mut items = Vec::new();
        let mut position = Position::START;
        loop {
            let page = self.types[target.kind].read_stream(target.name(), position, 70, secs(30)).await;
            let page = page.map_err(|cause| format!("a stream cannot be read; {target:?}: {cause}"))?;
            items.extend(page.items.into_iter().map(|item| (item.number, item.value)));
            if page.is_at_end {
                return Ok(items);
            }
            position = page.next;
        }
    }
}

fn values(items: &[(u64, Item)]) -> Vec<Item> {
    items.iter().map(|(_, item)| item.clone()).collect()
}

impl Story {
    /// Call it once the keys no longer change.
    pub(super) async fn check_streams(&self, stored: &Stored) -> Result<(), String> {
        let streaming = self.client.outside.lock().streaming;
        if streaming == Streaming::Never {
            return Ok(());
        }
        let mut deadline = self.now() + CATCH_UP_TIME;
        let refused_key = self.client.outside.lock().observed.refused_key;
        let mut stored = Vec::from_iter(stored);
        stored.sort_by_key(|(target, _)| Some(**target) == refused_key);
        for (target, ids) in stored {
            if Some(*target) == refused_key {
                self.client.outside.lock().observed.refused_key = None;
                deadline = self.now() + CATCH_UP_TIME;
            }
            let held = self.client.read_items(*target).await?;
            let (all, trimmed) = streaming.expect(ids);
            // An import replaces the events of such a key, and leaves its stream.
            let all = if target.is_forgetful() { None } else { Some(all) };
            match &all {
                Some(all) if values(&held) != all[trimmed..] => {
                    return Err(format!("a stream differs from its commits; {target:?} has {held:?} after {ids:?}"));
                }
                None if !values(&held).ends_with(&streaming.expect(ids).0[trimmed..]) => {
                    return Err(format!("a stream lacks an item; {target:?} has {held:?} after {ids:?}"));
                }
                _ => {}
            }
            loop {
                let verdict = self.client.outside.lock().observed.check(*target, &held, all.as_deref(), streaming);
                match verdict {
                    Ok(()) => break,
                    Err(problem) if self.now() >= deadline => return Err(format!("{problem}; {target:?} holds {held:?}")),
                    Err(_) => self.program.wait(CHECK_INTERVAL).await,
                }
            }
        }
        Ok(())
    }
}

impl Observed {
    /// `all` includes the trimmed items, and is `None` if the model does not know them.
    fn check(&self, target: Target, held: &[(u64, Item)], all: Option<&[Item]>, streaming: Streaming) -> Result<(), String> {
        for Seen { items, has_had_gap, .. } in self.followers.iter().filter(|seen| seen.target == target) {
            let is_right = match all {
                Some(all) if *has_had_gap => items.ends_with(held) && all.ends_with(&values(items)),
                Some(all) => items.ends_with(held) && values(items) == all,
                None if streaming == Streaming::Trims => items.ends_with(held) && (items.is_empty() || !held.is_empty()),
                None => items == held,
            };
            if !is_right {
                return Err(format!("a follower differs from its stream: it has {items:?}"));
            }
        }
        for name in &PROJECTIONS[..1 + usize::from(self.has_second_projection)] {
            let empty = Table::default();
            let table = self.projected.get(&(*name, TYPES[target.kind].to_owned(), target.name())).unwrap_or(&empty);
            let items = Vec::from_iter(table.items.clone());
            let has_held = held.iter().all(|(number, item)| table.items.get(number) == Some(item));
            let is_right = match all {
                _ if *name == PROJECTIONS[1] => has_held,
                Some(all) => items.ends_with(held) && values(&items) == all,
                None if streaming == Streaming::Trims => items.ends_with(held) && (items.is_empty() || !held.is_empty()),
                None => items == held,
            };
            if !is_right {
                return Err(format!("the projection {name} differs from its stream: it has {items:?}"));
            }
        }
        Ok(())
    }
}
