//! Orders changed definitions into deployment steps, dependencies first.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use libprocess::collections::LookupMap;
use serde_json::{Value, json};

use super::Catalog;
use crate::{
    error::{Error, Result},
    model::{Action, App, Definition, Id},
};

/// The longest chain of dependencies. Each link is a step, and the event of each step lists all steps.
const MAX_DEPTH: usize = 1000;

/// Definitions that are deployed in parallel.
#[derive(Debug)]
pub(crate) struct Step {
    pub(crate) definitions: Vec<Arc<Definition>>,
    /// The step only announces new apps. A later step launches their instances.
    pub(crate) announces: bool,
}

impl Step {
    pub(crate) fn to_json(&self) -> Value {
        json!({ "actions": self.definitions.iter().map(|definition| self.action(definition)).collect::<Value>() })
    }

    pub(crate) fn action(&self, definition: &Definition) -> Value {
        let verb = match definition.action {
            Action::Start if self.announces => "Start",
            Action::Start | Action::ScaleUp | Action::ScaleDown => "Scale",
            Action::Restart => "Restart",
            Action::Stop => "Stop",
        };
        let noun = if definition.is_pod() { "Pod" } else { "Application" };
        json!({ "action": format!("{verb}{noun}"), definition.spec.kind(): definition.id })
    }
}

/// Plans `changed`, which `catalog` already contains. Visits only what the changed definitions depend on.
///
/// Removals come first, as in Marathon. Those of the commands, which are watched, come last unless they block another app.
pub(crate) fn steps(catalog: &Catalog, changed: &[Arc<Definition>]) -> Result<Vec<Step>> {
    let mut depths = Depths { catalog, known: LookupMap::new() };
    let (stop, announce, first_layer) = (0, 1, 2);
    let late_stop = usize::MAX;
    let has_successors = changed.iter().any(|definition| definition.runs());
    let mut needed = BTreeSet::new();
    for definition in changed.iter().filter(|definition| definition.runs()) {
        needed.extend(exclusive_resources(&definition.spec.as_app()));
    }
    let mut steps = BTreeMap::<usize, Vec<_>>::new();
    for definition in changed {
        if definition.spec.is_group() {
            if !definition.spec.dependencies().is_empty() {
                depths.of(&definition.id)?;
            }
            continue;
        }
        let step = if !definition.is_removed() {
            first_layer + depths.of(&definition.id)?
        } else if has_successors
            && definition.watch.is_some()
            && exclusive_resources(&definition.spec.as_app()).is_disjoint(&needed)
        {
            late_stop
        } else {
            stop
        };
        steps.entry(step).or_default().push(definition.clone());
        if definition.action == Action::Start {
            steps.entry(announce).or_default().push(definition.clone());
        }
    }
    Ok(steps.into_iter().map(|(step, definitions)| Step { definitions, announces: step == announce }).collect())
}

/// The removals that wait until all other steps have succeeded.
pub(crate) fn late_removals(steps: &[Step]) -> &[Arc<Definition>] {
    match steps {
        [_, .., last] if last.definitions.iter().all(|definition| definition.is_removed()) => &last.definitions,
        _ => &[],
    }
}

/// A resource that an app may have to give up before another app can start.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum ExclusiveResource {
    HostPort(u16),
    ExternalVolume(String),
}

fn exclusive_resources(app: &App) -> BTreeSet<ExclusiveResource> {
    let mut resources = BTreeSet::new();
    for mapping in app.ports() {
        if let Some(port @ 1..) = mapping.host_port {
            resources.insert(ExclusiveResource::HostPort(port));
        }
    }
    for volume in app.external_volumes() {
        resources.insert(ExclusiveResource::ExternalVolume(volume.name.clone()));
    }
    resources
}

struct Depths<'a> {
    catalog: &'a Catalog,
    /// `None` while an id is being visited.
    known: LookupMap<Id, Option<usize>>,
}

impl Depths<'_> {
    /// The longest chain of dependencies of an app, or of any app in a group.
    fn of(&mut self, start: &Id) -> Result<usize> {
        // A depth-first search with its own stack, because a long chain would overflow the thread's.
        let mut path = Vec::new();
        let mut next = Some(start.clone());
        loop {
            let depth = match next {
                Some(id) => match self.known.get(&id) {
                    Some(Some(depth)) => Some(*depth),
                    Some(None) => return Err(Error::invalid("/dependencies", "Dependency graph has cyclic dependencies.")),
                    None => {
                        self.known.insert(id.clone(), None);
                        path.push(Visit { pending: self.dependencies(&id), id, depth: 0 });
                        None
                    }
                },
                None => path.pop().map(|Visit { id, depth, .. }| {
                    self.known.insert(id, Some(depth));
                    depth
                }),
            };
            let Some(dependent) = path.last_mut() else { return Ok(depth.unwrap_or(0)) };
            if let Some(depth) = depth {
                dependent.depth = dependent.depth.max(depth + 1);
            }
            if dependent.depth > MAX_DEPTH {
                let message = format!("{} has a chain of more than {MAX_DEPTH} dependencies; shorten it", dependent.id);
                return Err(Error::invalid("/dependencies", message));
            }
            next = dependent.pending.pop_first();
        }
    }

    /// The dependencies of an app, or of all apps in a group, including those that they inherit from groups.
    fn dependencies(&self, id: &Id) -> BTreeSet<Id> {
        let mut found = BTreeSet::new();
        for member in self.catalog.subtree(id).filter(|member| !member.spec.is_group()) {
            let owners = member.id.ancestors().filter_map(|group| self.catalog.get(&group)).chain([member]);
            found.extend(owners.flat_map(|owner| owner.spec.dependencies()).filter_map(|path| Id::parse(path).ok()));
        }
        found
    }
}

/// An id on the path of the search.
struct Visit {
    id: Id,
    /// The dependencies that have not been visited yet.
    pending: BTreeSet<Id>,
    /// The longest chain through the others.
    depth: usize,
}

/// Deploys everything at once, for a resumed deployment whose dependencies can no longer be ordered.
pub(crate) fn unordered(changed: &[Arc<Definition>]) -> Vec<Step> {
    vec![Step { definitions: changed.iter().filter(|one| !one.spec.is_group()).cloned().collect(), announces: false }]
}
