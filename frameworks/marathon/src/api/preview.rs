//! `POST /v2/plan`: what deploying a file would change.

use libprocess::http::Response;
use mesos_framework::{
    internal::{Effect, Instance, Size},
    offers::Demand,
    preview::{Preview, Rollout, changed_members},
};
use mesos_protocol::container::ContainerKind;
use serde_json::{Value, json};

use super::{Call, apps::Update, groups::edit_group, pods::edit_pod};
use crate::{
    access::Rights,
    app::{placement::needs, rollout::limits},
    catalog::{Catalog, Edits},
    error::Result,
    model::{
        App, Definition, Id, Spec,
        app::{EVERY_AGENT, SINGLE_INSTANCE},
        container::Engine,
        file::{FileKind, unknown_members},
        input,
    },
};

impl Call {
    pub(super) async fn preview(&self) -> Result<Response> {
        let file = self.body()?;
        let catalog = &self.state.catalog;
        let id = input::read_id(FileKind::of(&file).1, &Id::root()).ok();
        let mut preview = Preview::new(id.and_then(|id| catalog.get(&id)).map(|current| current.version.to_string()));
        preview.warnings = unknown_members(&file).iter().map(ToString::to_string).collect();
        let plan = self.change_with(false, true, move |catalog, rights| edits(catalog, rights, &file)).await?;
        for new in &plan.changed {
            let old = catalog.get(&new.id).map(|old| &**old);
            if new.spec.is_group() && old.is_none() {
                continue;
            }
            if self.state.lock(&new.id).is_some() {
                preview.steps.push(format!("override the running deployment of {}, as --force does", new.id));
            }
            preview.steps.push(step(old, new));
            if !new.is_removed() {
                preview.compare(new.id.as_str(), old.map(members).unwrap_or_default(), members(new));
            }
            if !new.spec.is_group() {
                preview.rollouts.push(self.rollout(new).await?);
            }
        }
        Ok(Response::json(&preview))
    }

    async fn rollout(&self, new: &Definition) -> Result<Rollout> {
        let app = new.spec.as_app();
        let config = &self.shared.config;
        let wanted = if new.is_removed() { 0 } else { new.spec.instances() };
        let mut rollout = Rollout::new(new.id.as_str(), demand(&app).role(new.spec.effective_role(config)).count(wanted));
        rollout.size.disk += app.persistent_volumes().map(|(_, volume)| f64::from(volume.size)).sum::<f64>();
        rollout.accepted_roles = config.accepted_roles(&app);
        rollout.constraints = app.parsed_constraints();
        rollout.is_one_per_agent = app.has_flag(EVERY_AGENT);
        rollout.image_containerizer = image_containerizer(&new.spec);

        let instances = self.status(&new.id).await?.instances;
        let ready = instances.iter().filter(|one| one.is_ready()).count();
        let (min_ready, _) = limits(&app, &app.upgrade_strategy, wanted as usize, ready);
        rollout.surges = ready == instances.len() && ready <= min_ready && !app.has_flag(SINGLE_INSTANCE);
        for one in instances.iter().filter(|one| one.is_active() || one.reservation.is_some()) {
            let effect = match wanted {
                _ if !one.is_active() => Effect::Keep,
                0 => Effect::Stop,
                _ if one.generation != new.generation => Effect::Restart,
                _ => Effect::Keep,
            };
            let mut frees = None;
            if effect == Effect::Keep || one.reservation.is_some() {
                rollout.starts = rollout.starts.saturating_sub(1);
            } else if let Some(old) = self.state.catalog.versions(&new.id).find(|old| old.generation == one.generation) {
                let ports = one.tasks.iter().flat_map(|task| &task.ports).filter_map(|port| port.host).collect();
                frees = Some(Size { ports, ..Size::of(&demand(&old.spec.as_app())) });
            }
            rollout.instances.push(Instance { name: one.id.clone(), agent: one.agent_id.clone(), effect, frees });
        }
        Ok(rollout)
    }
}

fn edits(catalog: &Catalog, rights: &Rights, file: &Value) -> Result<Edits> {
    let (kind, body) = FileKind::of(file);
    let update = Update { must_exist: false, partial: false };
    if kind == FileKind::Apps {
        return update.edit_all(catalog, rights, body);
    }
    let id = input::read_id(body, &Id::root())?;
    let edit = match kind {
        FileKind::Group => return edit_group(catalog, rights, &id, body),
        FileKind::Pod => edit_pod(catalog, rights, &id, body, catalog.enforces_role(&id))?,
        _ => update.edit(catalog, rights, &id, body, catalog.enforces_role(&id))?,
    };
    Ok([(id, edit)].into())
}

fn demand(app: &App) -> Demand {
    let ports: Vec<u16> = app.ports().iter().filter_map(|port| port.host_port).collect();
    Demand::new(needs(app, &ports))
}

fn image_containerizer(spec: &Spec) -> Option<ContainerKind> {
    match spec {
        Spec::App(App { container: Some(container), .. }) if container.docker.is_some() => {
            Some(if container.engine == Engine::Docker { ContainerKind::Docker } else { ContainerKind::Mesos })
        }
        Spec::Pod(pod) if pod.containers.iter().any(|container| container.image.is_some()) => Some(ContainerKind::Mesos),
        _ => None,
    }
}

/// The canonical form, which has each setting once.
fn members(definition: &Definition) -> Value {
    json!(definition.spec)[definition.spec.kind()].take()
}

fn step(old: Option<&Definition>, new: &Definition) -> String {
    let (id, count) = (&new.id, new.spec.instances());
    match old {
        _ if new.is_removed() && new.spec.as_app().is_resident() => format!("remove {id}, and destroy its volumes"),
        _ if new.is_removed() => format!("remove {id}"),
        None if count > 0 && new.spec.as_app().has_flag(EVERY_AGENT) => format!("start {id} on every agent"),
        None if count == 1 => format!("start {id} with 1 instance"),
        None => format!("start {id} with {count} instances"),
        Some(old) if old.spec.instances() == count => format!("update {id}{}", differences(old, new)),
        Some(old) => {
            let verb = if old.generation == new.generation { "scale" } else { "update and scale" };
            format!("{verb} {id} from {} to {count} instances{}", old.spec.instances(), differences(old, new))
        }
    }
}

/// The end of a step that names the changed members, apart from the number of instances.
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
