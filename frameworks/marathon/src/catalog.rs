//! All definitions with their history. Cloning takes constant time, so readers get snapshots and a change is prepared on a copy.

mod dependencies;
mod edit;
pub(crate) mod plan;
#[cfg(test)]
mod tests;
mod view;

use std::{ops::Range, sync::Arc};

use imbl::{OrdMap, OrdSet};

pub(crate) use self::edit::{Edit, Edits};
use crate::{
    error::{Error, Result},
    model::{Action, Definition, Id, Spec, Time},
    storage::{self, Head},
};

/// Beyond this size, the oldest superseded versions are dropped.
const MAX_HISTORY_BYTES: usize = 8 << 20;

#[derive(Clone)]
pub(crate) struct Catalog {
    pub(crate) head: Head,
    /// Oldest first, and never empty.
    history: OrdMap<Id, Arc<Vec<Arc<Definition>>>>,
    /// The versions that have a predecessor in `history`.
    successors: OrdSet<(Time, Id)>,
    port_range: Range<u16>,
    free_ports: OrdSet<u16>,
    port_users: OrdMap<u16, u32>,
    /// The ids whose newest version, even a tombstone, runs in its group's role.
    pub(crate) group_roles: OrdMap<Id, String>,
    /// The number of current apps and pods.
    pub(crate) apps: usize,
    current_bytes: usize,
    total_bytes: usize,
    filter: Option<view::Filter>,
}

impl Catalog {
    pub(crate) fn new(head: Head, port_range: Range<u16>) -> Catalog {
        Catalog {
            head,
            history: OrdMap::new(),
            successors: OrdSet::new(),
            free_ports: port_range.clone().collect(),
            port_range,
            port_users: OrdMap::new(),
            group_roles: OrdMap::new(),
            apps: 0,
            current_bytes: 0,
            total_bytes: 0,
            filter: None,
        }
    }

    /// Oldest first, with tombstones.
    pub(crate) fn history(&self, id: &Id) -> &[Arc<Definition>] {
        self.visible(self.unfiltered_history(id))
    }

    /// The newest version, which may be a tombstone.
    pub(crate) fn latest(&self, id: &Id) -> Option<&Arc<Definition>> {
        self.history(id).last()
    }

    pub(crate) fn get(&self, id: &Id) -> Option<&Arc<Definition>> {
        self.latest(id).filter(|definition| !definition.is_removed())
    }

    /// The current "app", "pod" or "group" with this id.
    pub(crate) fn find(&self, kind: &str, id: &Id) -> Result<&Arc<Definition>> {
        self.get(id).filter(|definition| definition.spec.kind() == kind).ok_or_else(|| Error::not_found(kind, id))
    }

    /// Whether the top-level group around `id` has `enforceRole`.
    pub(crate) fn enforces_role(&self, id: &Id) -> bool {
        let group = id.top_level_group().and_then(|group| self.get(&group));
        group.is_some_and(|group| matches!(&group.spec, Spec::Group(group) if group.enforce_role))
    }

    /// The versions since the id was last created, newest first.
    pub(crate) fn versions(&self, id: &Id) -> impl Iterator<Item = &Arc<Definition>> + use<'_> {
        self.history(id).iter().rev().take_while(|definition| !definition.is_removed())
    }

    /// The newest version that differs from the current one in more than its count, and that no rollback has undone.
    pub(crate) fn rollback_target(&self, current: &Definition) -> Option<&Arc<Definition>> {
        let mut restored = None;
        for old in self.versions(&current.id) {
            if restored.is_some_and(|restored| old.version > restored) {
                continue;
            }
            if old.spec.with_instances(current.spec.instances()) != current.spec {
                return Some(old);
            }
            restored = old.restores;
        }
        None
    }

    /// The version that a watched one returns to if its deployment fails.
    pub(crate) fn fallback(&self, watched: &Definition) -> Option<&Arc<Definition>> {
        let version = watched.watch?.fallback?;
        self.history(&watched.id).iter().find(|old| old.version == version)
    }

    /// The present number of instances, or that before a stop.
    pub(crate) fn running_count(&self, id: &Id) -> Option<u32> {
        self.versions(id).map(|version| version.spec.instances()).find(|count| *count > 0)
    }

    pub(crate) fn version(&self, kind: &str, id: &Id, version: &str) -> Result<&Arc<Definition>> {
        self.find(kind, id)?;
        self.versions(id).find(|old| version.parse() == Ok(old.version)).ok_or_else(|| Error::no_version(kind, id, version))
    }

    /// The definition that the newest version replaced or removed.
    pub(crate) fn previous(&self, id: &Id) -> Option<&Arc<Definition>> {
        self.history(id).iter().nth_back(1).filter(|definition| !definition.is_removed())
    }

    fn histories(&self, group: &Id) -> impl Iterator<Item = &[Arc<Definition>]> + use<'_> {
        let below = self.history.range::<_, Id>(group.descendants()).map(|(_, versions)| versions);
        self.history.get(group).into_iter().chain(below).map(|versions| self.visible(versions))
    }

    /// The current definition of `id` and of everything below it.
    pub(crate) fn subtree(&self, id: &Id) -> impl Iterator<Item = &Arc<Definition>> + use<'_> {
        self.histories(id).filter_map(<[_]>::last).filter(|definition| !definition.is_removed())
    }

    /// Every version at which something in the group changed, newest first.
    pub(crate) fn group_versions(&self, group: &Id) -> Vec<Time> {
        let truncated = self.histories(group).filter_map(<[_]>::first).filter(|oldest| oldest.action != Action::Start);
        let complete_since = truncated.map(|oldest| oldest.version).fold(self.head.horizon, Time::max);
        let mut versions: Vec<Time> = self.histories(group).flatten().map(|definition| definition.version).collect();
        versions.sort_by(|a, b| b.cmp(a));
        versions.dedup();
        versions.truncate(versions.partition_point(|version| *version >= complete_since).max(1));
        versions
    }

    /// Like [`Catalog::subtree`], as it was at one of the [`Catalog::group_versions`].
    pub(crate) fn subtree_at(&self, group: &Id, version: &str) -> Result<Vec<Arc<Definition>>> {
        let known = version.parse().ok().filter(|version| self.group_versions(group).contains(version));
        let version: Time = known.ok_or_else(|| Error::no_version("group", group, version))?;
        let then = self.histories(group).filter_map(|versions| versions.iter().rfind(|old| old.version <= version));
        Ok(then.filter(|definition| !definition.is_removed()).cloned().collect())
    }

    /// Adds the newest version of an id.
    pub(crate) fn push(&mut self, definition: Arc<Definition>) {
        let (id, bytes) = (definition.id.clone(), storage::size(&definition));
        if let Some(old) = self.get(&id).cloned() {
            self.current_bytes -= storage::size(&old);
            self.apps -= usize::from(!old.spec.is_group());
            for port in old.spec.service_ports() {
                self.release_port(port);
            }
        }
        if !definition.is_removed() {
            self.current_bytes += bytes;
            self.apps += usize::from(!definition.spec.is_group());
            for port in definition.spec.service_ports() {
                self.hold_port(port);
            }
        }
        match definition.spec.group_role() {
            Some(role) => self.group_roles.insert(id.clone(), role.to_owned()),
            None => self.group_roles.remove(&id),
        };
        if self.history.contains_key(&id) {
            self.successors.insert((definition.version, id.clone()));
        }
        self.total_bytes += bytes;
        Arc::make_mut(self.history.entry(id).or_default()).push(definition);
    }

    fn hold_port(&mut self, port: u16) {
        *self.port_users.entry(port).or_default() += 1;
        self.free_ports.remove(&port);
    }

    fn release_port(&mut self, port: u16) {
        if let Some(users @ 2..) = self.port_users.remove(&port) {
            self.port_users.insert(port, users - 1);
        } else if self.port_range.contains(&port) {
            self.free_ports.insert(port);
        }
    }

    /// Drops versions beyond the limits and returns them, oldest first. `in_use` protects a newest version and its predecessor.
    pub(crate) fn prune(
        &mut self,
        changed: &[Arc<Definition>],
        max_versions: usize,
        in_use: impl Fn(&Definition) -> bool,
    ) -> Vec<Arc<Definition>> {
        let mut dropped = Vec::new();
        for definition in changed {
            while self.history(&definition.id).len() > max_versions.max(2) {
                self.drop_oldest(&definition.id, &mut dropped);
            }
        }
        for (version, id) in &self.successors.clone() {
            if self.total_bytes - self.current_bytes <= MAX_HISTORY_BYTES || *version == self.head.version {
                break;
            }
            if matches!(self.history(id), [_, next, rest @ ..] if next.version == *version && !(rest.is_empty() && in_use(next)))
            {
                self.drop_oldest(id, &mut dropped);
            }
        }
        dropped
    }

    fn drop_oldest(&mut self, id: &Id, dropped: &mut Vec<Arc<Definition>>) {
        let Some(mut versions) = self.history.remove(id).map(Arc::unwrap_or_clone) else { return };
        let oldest = versions.remove(0);
        self.total_bytes -= storage::size(&oldest);
        dropped.push(oldest);
        let Some(next) = versions.first().cloned() else {
            self.group_roles.remove(id);
            return;
        };
        self.successors.remove(&(next.version, id.clone()));
        self.history.insert(id.clone(), Arc::new(versions));
        if next.is_removed() {
            self.head.horizon = self.head.horizon.max(next.version);
            self.drop_oldest(id, dropped);
        }
    }
}
