//! The nodes that have registered with this leader, by group and by name.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::SocketAddr,
    time::Duration,
};

use libprocess::collections::Collect;
use mesos_protocol::messages::task_nodes::{Member, Origin, Roster, Settings, Version};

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
    fn names(&self) -> impl Iterator<Item = String> {
        self.identity.names.iter().cloned().chain([self.address.to_string()])
    }
}

pub(super) struct Group {
    pub(super) version: Version,
    pub(super) settings: Settings,
    pub(super) nodes: BTreeSet<String>,
    /// The nodes of the latest changes, oldest first.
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

    fn changed_since(&self, known: Version) -> Option<impl Iterator<Item = &String>> {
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
}

impl Directory {
    /// Adds or replaces a node, which must stay in its group. `create` gives the epoch and the settings of a new group.
    pub(super) fn insert(&mut self, id: &str, entry: Entry, create: impl FnOnce(&Identity) -> (u64, Settings)) {
        let previous = self.unlist(id);
        let group = self.groups.entry(entry.identity.claims.group.clone()).or_insert_with(|| {
            let (epoch, settings) = create(&entry.identity);
            Group { version: Version { epoch, changes: 0 }, settings, nodes: BTreeSet::new(), changed: VecDeque::new() }
        });
        if previous.is_none_or(|previous| previous.member != entry.member || previous.identity != entry.identity) {
            group.record_change(id);
        }
        group.nodes.insert(id.to_owned());
        self.by_name.extend(entry.names().map(|name| (name, id.to_owned())));
        self.by_origin.insert((entry.origin.clone(), id.to_owned()));
        self.nodes.insert(id.to_owned(), entry);
    }

    fn unlist(&mut self, id: &str) -> Option<Entry> {
        let entry = self.nodes.remove(id)?;
        for name in entry.names() {
            self.by_name.remove(&(name, id.to_owned()));
        }
        self.by_origin.remove(&(entry.origin.clone(), id.to_owned()));
        Some(entry)
    }

    /// Returns the node's group.
    pub(super) fn remove(&mut self, id: &str) -> Option<String> {
        let name = self.unlist(id)?.identity.claims.group;
        let group = self.groups.get_mut(&name)?;
        group.nodes.remove(id);
        group.record_change(id);
        if group.nodes.is_empty() {
            self.groups.remove(&name);
        }
        Some(name)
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
        let member = |id: &String| {
            let entry = group.nodes.get(id).and_then(|id| self.nodes.get(id));
            (id.clone(), entry.map(|entry| entry.member))
        };
        let (settings, members) = match known.and_then(|known| group.changed_since(known)) {
            Some(changed) => (None, changed.map(member).collect_map()),
            None => (Some(group.settings.clone()), group.nodes.iter().chain(&group.changed).map(member).collect_map()),
        };
        let reaches = identity.claims.reaches.clone();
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
