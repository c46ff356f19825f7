//! What the paths in `dependencies` refer to.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{Catalog, Edits};
use crate::{
    error::{Error, Result},
    model::{Definition, Id, Spec},
};

const MAX_WARNINGS: usize = 100;

impl Catalog {
    /// Makes the relative dependencies of `edits` absolute.
    ///
    /// Marathon resolves them against the app, its group or the root, depending on its release and on the route. So a path
    /// names a sibling if that exists, or else the first of the other readings that exists. A group's `../` has only one
    /// reading, which starts at the group itself.
    pub(crate) fn resolve_dependencies(&self, edits: &mut Edits) {
        let exists = |id: &Id| edits.get(id).map_or_else(|| self.get(id).is_some(), |edit| edit.spec.is_some());
        let mut resolved = Vec::new();
        for (id, edit) in edits.iter() {
            let paths = edit.spec.iter().flat_map(|spec| spec.dependencies()).enumerate();
            for (index, path) in paths.filter(|(_, path)| !path.starts_with('/')) {
                let Ok(sibling) = id.resolve_dependency(path) else { continue };
                let is_usable = |other: &Id| exists(other) && other != id && !other.descendants().contains(id);
                let mut others = [id.parent().resolve(path), Id::parse(path)].into_iter().flatten();
                let is_unambiguous = matches!(edit.spec, Some(Spec::Group(_))) && Id::leads_up(path);
                let target =
                    if is_unambiguous || exists(&sibling) { sibling } else { others.find(is_usable).unwrap_or(sibling) };
                resolved.push((id.clone(), index, target));
            }
        }
        for (id, index, target) in resolved {
            if let Some(spec) = edits.get_mut(&id).and_then(|edit| edit.spec.as_mut()) {
                spec.dependencies_mut()[index] = target.to_string();
            }
        }
    }

    /// A sentence for each dependency that names nothing: those of `id`, of its members and of the groups around it.
    pub(crate) fn missing_dependencies(&self, id: &Id) -> Vec<String> {
        let owners = id.ancestors().filter_map(|group| self.get(&group)).chain(self.subtree(id));
        let mut warnings = Vec::new();
        for owner in owners {
            let missing = self.missing_of(owner).take(MAX_WARNINGS - warnings.len());
            warnings.extend(missing.map(|path| {
                format!("{} depends on {path}, which does not exist, so deployments do not wait for it", owner.id)
            }));
        }
        warnings
    }

    /// Refuses new versions with a dependency that names nothing, since their deployment would not wait for it.
    pub(crate) fn check_dependencies(&self, changed: &[Arc<Definition>]) -> Result<()> {
        for owner in changed.iter().filter(|one| !one.is_removed()) {
            if let Some(path) = self.missing_of(owner).next() {
                let advice = "deploy that first, or correct the dependency";
                return Err(Error::invalid(
                    "/dependencies",
                    format!("{} depends on {path}, which does not exist; {advice}", owner.id),
                ));
            }
        }
        Ok(())
    }

    /// The apps and pods that `changed` leaves running while it ends all instances of a dependency, each with that dependency.
    /// Hidden ones count too.
    pub(crate) fn broken_dependents<'a>(&'a self, changed: &'a [Arc<Definition>]) -> BTreeSet<(&'a Id, &'a Id)> {
        let has_instances = |one: &Definition| one.runs() && one.spec.instances() > 0;
        // A dependency on a group is one on each of its members.
        let mut stopped = BTreeMap::<Id, Vec<&Id>>::new();
        for new in changed {
            if !has_instances(new) && self.get(&new.id).is_some_and(|old| has_instances(old)) {
                for target in new.id.ancestors().chain([new.id.clone()]) {
                    stopped.entry(target).or_default().push(&new.id);
                }
            }
        }
        let mut broken = BTreeSet::new();
        if stopped.is_empty() {
            return broken;
        }
        let mut after = BTreeMap::<&Id, &Definition>::new();
        for newest in self.history.values().filter_map(|versions| versions.last()).chain(changed) {
            after.insert(&newest.id, newest);
        }
        for dependent in after.values().copied().filter(|one| has_instances(one)) {
            let owners = dependent.id.ancestors().filter_map(|group| after.get(&group).copied()).chain([dependent]);
            for target in owners.flat_map(|owner| owner.spec.dependencies()).filter_map(|path| Id::parse(path).ok()) {
                broken.extend(stopped.get(&target).into_iter().flatten().map(|dependency| (&dependent.id, *dependency)));
            }
        }
        broken
    }

    fn missing_of<'a>(&'a self, owner: &'a Definition) -> impl Iterator<Item = &'a String> {
        let exists = move |target: &Id| self.unfiltered_history(target).last().is_some_and(|latest| !latest.is_removed());
        let is_missing = move |path: &&String| Id::parse(path).is_ok_and(|target| !target.is_root() && !exists(&target));
        owner.spec.dependencies().iter().filter(is_missing)
    }
}
