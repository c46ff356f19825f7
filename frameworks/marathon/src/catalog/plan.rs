//! Orders changed definitions into deployment steps, dependencies first.

use std::{collections::BTreeMap, sync::Arc};

use serde_json::{Value, json};

use super::Catalog;
use crate::{
    error::{Error, Result},
    model::{Action, Definition, Id},
};

const MAX_DEPTH: usize = 100;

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
pub(crate) fn steps(catalog: &Catalog, changed: &[Arc<Definition>]) -> Result<Vec<Step>> {
    let mut depths = Depths { catalog, known: BTreeMap::new() };
    let (stop, announce, first_layer) = (0, 1, 2);
    let mut steps = BTreeMap::<usize, Vec<_>>::new();
    for definition in changed {
        if definition.spec.is_group() {
            if !definition.spec.dependencies().is_empty() {
                depths.of(&definition.id, 0)?;
            }
            continue;
        }
        let step = if definition.is_removed() { stop } else { first_layer + depths.of(&definition.id, 0)? };
        steps.entry(step).or_default().push(definition.clone());
        if definition.action == Action::Start {
            steps.entry(announce).or_default().push(definition.clone());
        }
    }
    Ok(steps.into_iter().map(|(step, definitions)| Step { definitions, announces: step == announce }).collect())
}

struct Depths<'a> {
    catalog: &'a Catalog,
    /// `None` while an id is being visited.
    known: BTreeMap<Id, Option<usize>>,
}

impl Depths<'_> {
    /// The longest chain of dependencies of an app, or of any app in a group.
    fn of(&mut self, id: &Id, level: usize) -> Result<usize> {
        let catalog = self.catalog;
        if let Some(known) = self.known.get(id) {
            return known.ok_or_else(|| Error::invalid("/dependencies", "Dependency graph has cyclic dependencies."));
        }
        if level > MAX_DEPTH {
            return Err(Error::invalid("/dependencies", format!("must not be nested more than {MAX_DEPTH} deep")));
        }
        self.known.insert(id.clone(), None);
        let mut depth = 0;
        for member in catalog.subtree(id).filter(|member| !member.spec.is_group()) {
            let owners = member.id.ancestors().filter_map(|group| catalog.get(&group)).chain([member]);
            for dependency in owners.flat_map(|owner| owner.spec.dependencies()).filter_map(|path| Id::parse(path).ok()) {
                depth = depth.max(1 + self.of(&dependency, level + 1)?);
            }
        }
        self.known.insert(id.clone(), Some(depth));
        Ok(depth)
    }
}

/// Deploys everything at once, for a resumed deployment whose dependencies can no longer be ordered.
pub(crate) fn unordered(changed: &[Arc<Definition>]) -> Vec<Step> {
    vec![Step { definitions: changed.iter().filter(|one| !one.spec.is_group()).cloned().collect(), announces: false }]
}
