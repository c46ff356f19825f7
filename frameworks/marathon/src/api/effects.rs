//! The effects of a deployment, which a user sees before it starts, and may have to agree to.

use std::collections::BTreeMap;

use libprocess::collections::Collect;
use mesos_framework::{
    plan::{self, Action, Effect},
    preview::changed_members,
};
use serde_json::{Value, json};

use crate::{
    deployment::Plan,
    model::{Definition, app::EVERY_AGENT, default_mem::without_marks},
    registry::Snapshot,
};

/// What the words of a request agree to, apart from the definitions that it has.
#[derive(Clone, Copy, Default)]
pub(super) struct Asked {
    /// The request names the app or pod that it removes.
    pub(super) is_removal: bool,
    /// The request asks to end the deployments that are in its way.
    pub(super) is_forced: bool,
}

/// `before` is the state that `plan` was prepared for.
pub(super) fn effects(before: &Snapshot, plan: &Plan, asked: Asked) -> plan::Plan {
    let mut effects = plan::Plan::default();
    let mut overridden = BTreeMap::new();
    for new in &plan.changed {
        let old = before.catalog.get(&new.id);
        if let Some(running) = before.lock(&new.id) {
            let description = format!("override the running deployment of {}, as --force does", new.id);
            effects.push(Effect::named(Action::Update, &running.record.id, description));
            overridden.insert(running.record.version, running);
        }
        match old {
            _ if new.is_removed() => effects.extend(removal(new, asked)),
            None if new.spec.is_group() => {}
            None => effects.push(start(new)),
            Some(old) => effects.push(update(old, new)),
        }
    }
    let changed = plan.changed.iter().map(|one| &one.id).collect_set();
    for other in overridden.values().flat_map(|running| running.affected()) {
        if other.runs() && !changed.contains(&other.id) {
            let description = format!("end the running deployment of {}, which may be left half updated", other.id);
            let mut effect = Effect::implied(Action::Break, other.id.as_str(), description);
            effect.is_named = asked.is_forced;
            effects.push(effect);
        }
    }
    for (dependent, dependency) in before.catalog.broken_dependents(&plan.changed) {
        let name = if before.catalog.hides(dependent) { "an app that you may not see" } else { dependent.as_str() };
        let description = format!("leave {name} without its dependency {dependency}");
        effects.push(Effect::implied(Action::Break, dependency.as_str(), description));
    }
    effects
}

fn removal(tombstone: &Definition, asked: Asked) -> Vec<Effect> {
    let id = tombstone.id.as_str();
    if tombstone.spec.is_group() {
        // Each of its members has an effect of its own.
        return vec![Effect::implied(Action::Update, id, format!("remove the group {id}"))];
    }
    let destroys_data = tombstone.spec.as_app().is_resident() && !tombstone.keeps_volumes;
    match (asked.is_removal, destroys_data) {
        (true, true) => vec![
            Effect::named(Action::Remove, id, format!("remove {id}")),
            Effect::implied(Action::DestroyData, id, format!("destroy the volumes of {id}")),
        ],
        (true, false) => vec![Effect::named(Action::Remove, id, format!("remove {id}"))],
        (false, true) => vec![Effect::implied(Action::DestroyData, id, format!("remove {id}, and destroy its volumes"))],
        (false, false) => vec![Effect::implied(Action::Remove, id, format!("remove {id}"))],
    }
}

fn start(new: &Definition) -> Effect {
    let id = new.id.as_str();
    let description = match new.spec.instances() {
        1.. if new.spec.as_app().has_flag(EVERY_AGENT) => format!("start {id} on every agent"),
        1 => format!("start {id} with 1 instance"),
        count => format!("start {id} with {count} instances"),
    };
    Effect::named(Action::Start, id, description)
}

fn update(old: &Definition, new: &Definition) -> Effect {
    let id = new.id.as_str();
    let (before, after) = (old.spec.instances(), new.spec.instances());
    let counts = format!("from {before} to {after} instances");
    if before == after {
        Effect::named(Action::Update, id, format!("update {id}{}", differences(old, new)))
    } else if old.generation == new.generation {
        Effect::named(Action::Scale, id, format!("scale {id} {counts}"))
    } else {
        Effect::named(Action::Update, id, format!("update and scale {id} {counts}{}", differences(old, new)))
    }
}

/// The canonical form, which has each setting once.
pub(super) fn members(definition: &Definition) -> Value {
    without_marks(json!(definition.spec)[definition.spec.kind()].take())
}

/// The end of a description that names the changed members, apart from the number of instances.
fn differences(old: &Definition, new: &Definition) -> String {
    let [before, after] = [old, new].map(|definition| {
        let mut members = members(definition);
        if let Some(members) = members.as_object_mut() {
            members.retain(|name, _| name != "instances" && name != "scaling");
        }
        members
    });
    let changed = changed_members(&before, &after);
    if changed.is_empty() { changed } else { format!(", for {changed}") }
}
