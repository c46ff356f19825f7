//! The nodes that have registered with this leader, by group and by name.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::SocketAddr,
    time::Duration,
};

use libprocess::collections::Collect;
use mesos_protocol::messages::task_nodes::{LISTS_RELATED, Member, Origin, Roster, Settings, Version};

use super::identity::Identity;

/// A node that has missed more changes gets its whole group again.
const MAX_CHANGES: usize = 256;

#[derive(Clone)]
pub(super) struct Entry {
    pub(super) origin: Origin,
    pub(super) identity: Identity,
    /// The node's name within its container.
    pub(super) own_name: Option<String>,
    pub(super) address: SocketAddr,
    pub(super) member: Member,
    /// Of its latest request.
    pub(super) sequence: u64,
}

impl Entry {
    /// `None` if the two nodes may not talk to each other.
    fn as_seen_by(&self, Identity { claims: other, .. }: &Identity) -> Option<Member> {
        let own = &self.identity.claims;
        if own.group == other.group {
            Some(self.member)
        } else if own.reaches.contains(&other.group) || other.reaches.contains(&own.group) {
            Some(Member::RELATED)
        } else {
            None
        }
    }

    fn names(&self) -> impl Iterator<Item = String> {
        self.identity.names.iter().cloned().chain([self.address.to_string()])
    }
}

pub(super) struct Group {
    pub(super) version: Version,
    pub(super) settings: Settings,
    pub(super) nodes: BTreeSet<String>,
    /// The nodes of the latest changes, oldest first. Nodes of related groups count when they register and when they end.
    changed: VecDeque<String>,
}

impl Group {
    fn record_change(&mut self, id: &str) {
        if self.changed.len() == MAX_CHANGES {
            self.changed.pop_front();
        }
        self.changed.push_back(id.to_owned());
        self.version.changes += 1;
    }

    fn changed_since(&self, known: Version) -> Option<impl Iterator<Item = &String> + Clone> {
        let missed = usize::try_from(self.version.changes.checked_sub(known.changes)?).ok()?;
        let first = self.changed.len().checked_sub(missed)?;
        (known.epoch == self.version.epoch).then(|| self.changed.range(first..))
    }
}

#[derive(Default)]
pub(super) struct Directory {
    pub(super) nodes: BTreeMap<String, Entry>,
    pub(super) groups: BTreeMap<String, Group>,
    /// Pairs with a node's id.
    by_name: BTreeSet<(String, String)>,
    by_origin: BTreeSet<(Origin, String)>,
    by_reached_group: BTreeSet<(String, String)>,
}

impl Directory {
    /// Adds or replaces a node, which must stay in its group. `create` gives the epoch and the settings of a new group.
    /// Returns the groups whose rosters have changed.
    pub(super) fn insert(
        &mut self,
        id: &str,
        entry: Entry,
        create: impl FnOnce(&Identity) -> (u64, Settings),
    ) -> BTreeSet<String> {
        let changed = match self.unlist(id) {
            None => self.groups_that_list(&entry.identity),
            Some(previous) if previous.member == entry.member && previous.identity == entry.identity => BTreeSet::new(),
            Some(previous) => BTreeSet::from([previous.identity.claims.group]),
        };
        let group = self.groups.entry(entry.identity.claims.group.clone()).or_insert_with(|| {
            let (epoch, settings) = create(&entry.identity);
            Group { version: Version { epoch, changes: 0 }, settings, nodes: BTreeSet::new(), changed: VecDeque::new() }
        });
        group.nodes.insert(id.to_owned());
        self.by_name.extend(entry.names().map(|name| (name, id.to_owned())));
        self.by_origin.insert((entry.origin.clone(), id.to_owned()));
        self.by_reached_group.extend(entry.identity.claims.reaches.iter().map(|group| (group.clone(), id.to_owned())));
        self.nodes.insert(id.to_owned(), entry);
        self.record_change(id, &changed);
        changed
    }

    fn record_change(&mut self, id: &str, groups: &BTreeSet<String>) {
        for name in groups {
            if let Some(group) = self.groups.get_mut(name) {
                group.record_change(id);
            }
        }
    }

    /// A node's own group, the groups that it reaches, and those that reach it.
    fn groups_that_list(&self, Identity { claims, .. }: &Identity) -> BTreeSet<String> {
        let reaching = self.nodes_that_reach(&claims.group).map(|id| &self.nodes[id].identity.claims.group);
        reaching.chain(&claims.reaches).chain([&claims.group]).cloned().collect_set()
    }

    fn nodes_that_reach(&self, group: &str) -> impl Iterator<Item = &String> {
        let pairs = self.by_reached_group.range((group.to_owned(), String::new())..);
        pairs.take_while(move |(other, _)| other == group).map(|(_, id)| id)
    }

    fn unlist(&mut self, id: &str) -> Option<Entry> {
        let entry = self.nodes.remove(id)?;
        for name in entry.names() {
            self.by_name.remove(&(name, id.to_owned()));
        }
        self.by_origin.remove(&(entry.origin.clone(), id.to_owned()));
        for group in &entry.identity.claims.reaches {
            self.by_reached_group.remove(&(group.clone(), id.to_owned()));
        }
        Some(entry)
    }

    /// Returns the groups whose rosters have changed.
    pub(super) fn remove(&mut self, id: &str) -> BTreeSet<String> {
        let Some(Entry { identity, .. }) = self.unlist(id) else { return BTreeSet::new() };
        if let Some(group) = self.groups.get_mut(&identity.claims.group) {
            group.nodes.remove(id);
            if group.nodes.is_empty() {
                self.groups.remove(&identity.claims.group);
            }
        }
        let changed = self.groups_that_list(&identity);
        self.record_change(id, &changed);
        changed
    }

    pub(super) fn of_origin(&self, origin: &Origin) -> impl Iterator<Item = (&String, &Entry)> {
        let pairs = self.by_origin.range((origin.clone(), String::new())..).take_while(move |(other, _)| other == origin);
        pairs.filter_map(|(_, id)| self.nodes.get_key_value(id))
    }

    /// The nodes that a stable name or an address selects. `ROLE:NAME` selects only those of one role.
    pub(super) fn named(&self, name: &str) -> Vec<(&String, &Entry)> {
        let exactly = |name: &str| -> Vec<_> {
            let pairs = self.by_name.range((name.to_owned(), String::new())..).take_while(|(other, _)| other == name);
            pairs.filter_map(|(_, id)| self.nodes.get_key_value(id)).collect()
        };
        if let Ok(address) = name.parse::<SocketAddr>() {
            return exactly(name).into_iter().filter(|(_, entry)| entry.address == address).collect();
        }
        match name.rsplit_once(':') {
            Some((role, name)) => {
                exactly(name).into_iter().filter(|(_, entry)| entry.identity.role.as_str() == role).collect()
            }
            None => exactly(name),
        }
    }

    /// What a node that knows the version `known` has missed.
    pub(super) fn roster(&self, id: &str, known: Option<Version>, as_of: Duration) -> Option<Roster> {
        let identity = &self.nodes.get(id)?.identity;
        let group = self.groups.get(&identity.claims.group)?;
        let member = |id: &String| (id.clone(), self.nodes.get(id).and_then(|entry| entry.as_seen_by(identity)));
        let (settings, members) = match known.and_then(|known| group.changed_since(known)) {
            // A node that has returned needs the whole list. While it was away, its group may have reached fewer others.
            Some(changed) if changed.clone().all(|other| other != id) => (None, changed.map(member).collect_map()),
            _ => {
                let reached = identity.claims.reaches.iter().filter_map(|name| self.groups.get(name));
                let related = reached.flat_map(|group| &group.nodes).chain(self.nodes_that_reach(&identity.claims.group));
                let listed = group.nodes.iter().chain(&group.changed).chain(related);
                (Some(group.settings.clone()), listed.map(member).collect_map())
            }
        };
        let mut reaches = identity.claims.reaches.clone();
        reaches.push(LISTS_RELATED.to_owned());
        Some(Roster {
            version: group.version,
            as_of,
            settings,
            members,
            reaches,
            scheduler: identity.scheduler,
            certificate: None,
        })
    }
}
