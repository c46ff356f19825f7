//! Turns the definitions that a request asks for into new versions.

use std::{collections::BTreeMap, sync::Arc};

use mesos_driver::access::Capacity;

use super::Catalog;
use crate::{
    error::{Error, Result},
    model::{Action, App, Definition, Group, Id, Spec, Time, Watch, app::SINGLE_INSTANCE, validation},
    storage,
};

const MAX_INSTANCES: u32 = 100_000;
const MAX_DEFINITION_BYTES: usize = 256 << 10;
/// Each app also stores a copy of its definition, and the namespace has 64 MiB.
const MAX_CURRENT_BYTES: usize = 20 << 20;

pub(crate) type Edits = BTreeMap<Id, Edit>;

/// The wanted state of one id.
#[derive(Default)]
pub(crate) struct Edit {
    /// `None` removes it.
    pub(crate) spec: Option<Spec>,
    generation: Option<Time>,
    /// Marks a rollback to this version.
    pub(crate) restores: Option<Time>,
    pub(crate) author: Option<String>,
    /// The new version gets a [`Watch`].
    pub(crate) is_watched: bool,
    /// The deployment of the current version has ended without success.
    pub(crate) follows_failure: bool,
    pub(crate) keeps_volumes: bool,
    restart: bool,
    victims: Vec<String>,
}

impl Edit {
    pub(crate) fn put(spec: Spec) -> Edit {
        Edit { spec: Some(spec), ..Edit::default() }
    }

    pub(crate) fn remove() -> Edit {
        Edit::default()
    }

    pub(crate) fn remove_keeping_volumes() -> Edit {
        Edit { keeps_volumes: true, ..Edit::default() }
    }

    pub(crate) fn restart(current: &Definition) -> Edit {
        Edit { restart: true, ..Edit::put(current.spec.clone()) }
    }

    pub(crate) fn restore(old: &Definition) -> Edit {
        Edit { restores: Some(old.version), ..Edit::put(old.spec.clone()) }
    }

    /// Returns to exactly this definition, which also undoes a restart.
    pub(crate) fn revert(old: &Definition) -> Edit {
        Edit { generation: Some(old.generation), ..Edit::restore(old) }
    }

    pub(crate) fn scale_down(current: &Definition, victims: Vec<String>) -> Edit {
        let instances = current.spec.instances().saturating_sub(victims.len().try_into().unwrap_or(u32::MAX));
        Edit { victims, ..Edit::put(current.spec.with_instances(instances)) }
    }
}

impl Catalog {
    /// Applies edits as `version` and returns the definitions that changed. After an error, discard the catalog.
    ///
    /// An id that is `interrupted` loses its running deployment, so it gets a new version that takes over the unfinished work.
    /// Errors name only definitions that are `visible`.
    pub(crate) fn apply(
        &mut self,
        mut edits: Edits,
        version: Time,
        interrupted: impl Fn(&Id) -> bool,
        visible: impl Fn(&Definition) -> bool,
    ) -> Result<Vec<Arc<Definition>>> {
        self.head.version = version;
        let kept = edits.iter().filter(|(_, edit)| edit.spec.is_some());
        for group in kept.flat_map(|(id, _)| id.ancestors()).filter(|id| !id.is_root()).collect::<Vec<_>>() {
            let current = self.get(&group).map(|current| current.spec.clone());
            let spec =
                edits.entry(group.clone()).or_default().spec.get_or_insert(current.unwrap_or(Spec::Group(Group::default())));
            if !spec.is_group() {
                return Err(Error::Status(409, format!("{group} cannot have members, because it is not a group.")));
            }
        }
        self.resolve_dependencies(&mut edits);
        // Explicit ports are set aside first, so that none is assigned to another app of the same request.
        let explicit: Vec<u16> = edits.values().flat_map(|edit| &edit.spec).flat_map(Spec::service_ports).collect();
        for port in &explicit {
            self.hold_port(*port);
        }
        let (removals, puts): (Vec<_>, Vec<_>) = edits.into_iter().partition(|(_, edit)| edit.spec.is_none());
        let (bytes_before, mut changed) = (self.current_bytes, Vec::new());
        for (id, edit) in removals.into_iter().rev().chain(puts) {
            if let Some(definition) = self.next_version(&id, edit, interrupted(&id))?.map(Arc::new) {
                self.push(definition.clone());
                changed.push(definition);
            }
        }
        for port in &explicit {
            self.release_port(*port);
        }
        self.check_external_volumes(&changed, visible)?;
        if self.current_bytes > MAX_CURRENT_BYTES.max(bytes_before) {
            return Err(Error::invalid(
                "/",
                format!("all definitions together would exceed {} MiB; remove apps", MAX_CURRENT_BYTES >> 20),
            ));
        }
        Ok(changed)
    }

    /// Checks that a top-level group, which has grown since `before`, leaves room for the others.
    pub(crate) fn check_share(
        &self,
        before: &Catalog,
        group: &Id,
        max_apps: Option<usize>,
        visible: impl Fn(&Definition) -> bool,
    ) -> Result<()> {
        let held = |size: fn(&Definition) -> usize| {
            Vec::from_iter(before.subtree(group).map(|one| (visible(one).then(|| one.id.clone()), size(one))))
        };
        let (used, requested) = (before.current_bytes, self.current_bytes.saturating_sub(before.current_bytes));
        let bytes = Capacity { unit: "bytes of definitions", limit: MAX_CURRENT_BYTES, used, requested };
        let (used, requested) = (before.apps, self.apps.saturating_sub(before.apps));
        let apps = Capacity { unit: "apps", limit: max_apps.unwrap_or(usize::MAX), used, requested };
        let checked = bytes.check_share(group, || held(storage::size));
        checked
            .and_then(|()| apps.check_share(group, || held(|one| one.runs().into())))
            .map_err(|why| Error::invalid("/", why))
    }

    fn next_version(&mut self, id: &Id, edit: Edit, interrupted: bool) -> Result<Option<Definition>> {
        let (version, current) = (self.head.version, self.get(id).cloned());
        let is_unfinished = interrupted || edit.follows_failure;
        let watch = edit.is_watched.then(|| Watch { fallback: self.next_fallback(id, is_unfinished) });
        let Some(mut spec) = edit.spec else {
            let has_members = self.subtree(id).nth(1).is_some();
            if has_members {
                return Ok(None);
            }
            let keeps_volumes = edit.keeps_volumes && current.as_ref().is_some_and(|old| old.spec.as_app().is_resident());
            if keeps_volumes {
                self.head.note_kept_volumes();
            }
            return Ok(current.map(|old| Definition {
                version,
                action: Action::Stop,
                victims: Vec::new(),
                watch,
                keeps_volumes,
                ..Definition::clone(&old)
            }));
        };
        if let Spec::App(app) = &mut spec {
            self.assign_ports(app, current.iter().flat_map(|old| old.spec.service_ports()).collect())?;
        }
        let max_instances = if spec.as_app().has_flag(SINGLE_INSTANCE) { 1 } else { MAX_INSTANCES };
        if spec.instances() > 1 && spec.as_app().external_volumes().next().is_some() {
            return Err(Error::invalid("/instances", format!("must be 0 or 1, because {id} has an external volume")));
        }
        if spec.instances() > max_instances {
            return Err(Error::invalid("/instances", format!("is greater than {max_instances} for {id}")));
        }
        let same_config = self.versions(id).find(|old| !edit.restart && old.spec.with_instances(spec.instances()) == spec);
        let generation = edit.generation.or(same_config.map(|old| old.generation)).unwrap_or(version);
        let previous = if edit.restart { current.as_ref() } else { same_config };
        let author = match previous {
            Some(old) => old.author.clone(),
            None => edit.author,
        };
        let mut new = Definition {
            id: id.clone(),
            version,
            last_config_change: version,
            generation,
            action: Action::Start,
            victims: edit.victims,
            restores: edit.restores,
            author,
            watch,
            keeps_volumes: false,
            spec,
        };
        if let Some(old) = current {
            if old.spec.kind() != new.spec.kind() {
                return Err(Error::Status(409, format!("The {} {id} already exists; remove it first.", old.spec.kind())));
            }
            validation::update(&old.spec.as_app(), &new.spec.as_app())?;
            if generation == old.generation {
                if old.spec == new.spec && !interrupted && new.victims.is_empty() {
                    return Ok(None);
                }
                new.last_config_change = old.last_config_change;
            }
            new.action = match new.spec.instances() {
                0 => Action::ScaleDown,
                _ if generation != old.generation || (interrupted && old.action == Action::Restart) => Action::Restart,
                instances if instances < old.spec.instances() => Action::ScaleDown,
                _ => Action::ScaleUp,
            };
        }
        if storage::size(&new) > MAX_DEFINITION_BYTES {
            return Err(Error::invalid("/", format!("the definition of {id} exceeds {} KiB", MAX_DEFINITION_BYTES >> 10)));
        }
        Ok(Some(new))
    }

    /// The fallback for an id's next version. A version whose deployment `is_unfinished` has not proven itself.
    fn next_fallback(&self, id: &Id, is_unfinished: bool) -> Option<Time> {
        let current = self.get(id)?;
        // Scaling down succeeds whether or not the remaining instances work, so it cannot prove a configuration.
        let only_shrank = current.action == Action::ScaleDown && current.spec.instances() > 0;
        let has_same_fallback = self.fallback(current).is_some_and(|old| old.generation == current.generation);
        match current.watch {
            Some(watch) if only_shrank && !has_same_fallback => watch.fallback,
            _ if !is_unfinished => Some(current.version),
            Some(watch) => watch.fallback,
            None => self.previous(id).map(|old| old.version),
        }
    }

    /// Only one app may mount an external volume, apart from those that declare it as `shared`.
    fn check_external_volumes(&self, changed: &[Arc<Definition>], visible: impl Fn(&Definition) -> bool) -> Result<()> {
        fn exclusive(definition: &Definition) -> impl Iterator<Item = &str> {
            let volumes = definition.app().into_iter().flat_map(App::external_volumes);
            volumes.filter(|volume| !volume.shared).map(|volume| volume.name.as_str())
        }
        if changed.iter().all(|definition| exclusive(definition).next().is_none()) {
            return Ok(());
        }
        let mut users = BTreeMap::new();
        for definition in self.subtree(&Id::root()) {
            for name in exclusive(definition) {
                if let Some(other) = users.insert(name, definition) {
                    let [first, second] =
                        [other, definition].map(|one| if visible(one) { one.id.as_str() } else { "another app" });
                    let conflict = format!("{first} and {second} both use the external volume {name}");
                    return Err(Error::invalid("/container/volumes", format!("{conflict}; rename it, or set `shared`")));
                }
            }
        }
        Ok(())
    }

    /// Replaces each service port 0 with one of the app's former ports, or else with the lowest free one.
    fn assign_ports(&self, app: &mut App, mut former: Vec<u16>) -> Result<()> {
        // With required ports, 0 has to keep meaning any host port.
        if app.require_ports {
            return Ok(());
        }
        let explicit = app.service_ports();
        former.retain(|port| self.port_range.contains(port) && !explicit.contains(port));
        let mut candidates = former.iter().chain(&self.free_ports);
        let (min, max) = (self.port_range.start, self.port_range.end);
        for port in app.service_ports_mut().filter(|port| **port == 0) {
            let exhausted = || Error::invalid("/ports", format!("All ports in the range [{min}-{max}) are already in use"));
            *port = *candidates.next().ok_or_else(exhausted)?;
        }
        Ok(())
    }
}
