//! `POST /v2/plan`: what deploying a file would change.

use libprocess::http::Response;
use mesos_framework::{
    offers::Demand,
    preview::{Instance, InstanceEffect, Preview, Rollout, Size},
};
use mesos_protocol::container::ContainerKind;
use serde_json::Value;

use super::{
    Call,
    apps::Update,
    effects::{Asked, effects, members},
    groups::edit_group,
    pods::edit_pod,
};
use crate::{
    access::Rights,
    app::{placement::needs, rollout::limits},
    catalog::{Catalog, Edits},
    deployment::Plan,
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
        let warnings = unknown_members(&file).iter().map(ToString::to_string).collect();
        let plan = self.change_with(false, true, move |catalog, rights| edits_of_file(catalog, rights, &file)).await?;
        let mut preview = self.preview_of(&plan, Asked::default()).await?;
        preview.version = id.and_then(|id| catalog.get(&id)).map(|current| current.version.to_string());
        preview.warnings = warnings;
        Ok(Response::json(&preview))
    }

    pub(super) async fn preview_of(&self, plan: &Plan, asked: Asked) -> Result<Preview> {
        let mut preview = Preview::new(None);
        for effect in effects(&self.state, plan, asked).effects() {
            preview.add(effect.clone());
        }
        for new in &plan.changed {
            let old = self.state.catalog.get(&new.id).map(|old| &**old);
            if new.spec.is_group() && old.is_none() {
                continue;
            }
            if !new.is_removed() {
                preview.compare(new.id.as_str(), old.map(members).unwrap_or_default(), members(new));
            }
            if !new.spec.is_group() {
                preview.rollouts.push(self.rollout(new).await?);
            }
        }
        Ok(preview)
    }

    pub(super) async fn rollout(&self, new: &Definition) -> Result<Rollout> {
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
                _ if !one.is_active() => InstanceEffect::Keep,
                0 => InstanceEffect::Stop,
                _ if one.generation != new.generation => InstanceEffect::Restart,
                _ => InstanceEffect::Keep,
            };
            let mut frees = None;
            if effect == InstanceEffect::Keep || one.reservation.is_some() {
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

pub(super) fn edits_of_file(catalog: &Catalog, rights: &Rights, file: &Value) -> Result<Edits> {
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
