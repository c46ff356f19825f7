//! The details of a dry run: how the stack file differs, and what happens to each instance.

use std::collections::BTreeSet;

use mesos_framework::{
    plan::Plan,
    preview::{Instance, InstanceEffect, Preview, Rollout, Size},
};
use mesos_protocol::container::ContainerKind;

use crate::{
    deployment::Deployment,
    revision::{Revision, Spec},
    stack::Options,
};

pub(super) fn of(stack: &Deployment, next: &Revision, set: &Options, effects: Plan) -> Preview {
    let current = stack.revisions.get(&stack.state.revision);
    let mut preview = Preview::new(current.map(|_| stack.state.revision.to_string()));
    for effect in effects {
        preview.add(effect);
    }
    if let Some(current) = current {
        preview.compare_text(stack.name(), &current.record.source, &next.record.source);
    }
    for (name, spec) in &next.services {
        preview.rollouts.push(rollout(stack, spec, stack.count_after(name, next, set), next.version_of(name)));
    }
    // Omitted services stop last, so the others cannot count on their resources.
    let omitted = stack.services.values().filter(|service| !next.services.contains_key(&service.spec.name));
    preview.rollouts.extend(omitted.map(|service| rollout(stack, &service.spec, 0, None)));
    preview
}

/// The services as they run now.
pub(super) fn present_rollouts(stack: &Deployment) -> Vec<Rollout> {
    let services = stack.services.values();
    services.map(|service| rollout(stack, &service.spec, service.index_limit(), Some(service.version))).collect()
}

fn rollout(stack: &Deployment, spec: &Spec, count: u32, version: Option<u64>) -> Rollout {
    let mut rollout = Rollout::new(&spec.group(), spec.demand().count(count));
    rollout.size.disk += spec.policy.volume.unwrap_or(0.0);
    rollout.is_one_per_agent = spec.policy.is_one_per_agent;
    if !spec.program.image.is_empty() {
        rollout.image_containerizer = Some(ContainerKind::Mesos);
    }
    rollout.surges = spec.policy.surges && !spec.policy.is_stateful;
    rollout.is_on_every_agent = spec.service.is_on_every_agent() && count > 0;
    if rollout.is_on_every_agent {
        rollout.starts = 0;
    }
    let demand = spec.demand();
    let mut covered = BTreeSet::new();
    let Some(service) = stack.services.get(&spec.name) else { return rollout };
    for (index, replica) in service.replicas.all() {
        let run = if replica.is_deferred() { replica.old.as_ref() } else { replica.run.as_ref() };
        let Some(site) = run.map(|run| &run.site).or(replica.home.as_ref().map(|home| &home.site)) else { continue };
        let is_first_on_agent = covered.insert(&site.agent);
        let is_surplus =
            if rollout.is_on_every_agent { !is_first_on_agent || !demand.allows(&site.location) } else { *index >= count };
        let effect = match run {
            Some(_) if is_surplus => InstanceEffect::Stop,
            Some(run) if Some(run.version) != version => InstanceEffect::Restart,
            _ => InstanceEffect::Keep,
        };
        let is_leaving = effect != InstanceEffect::Keep && replica.home.is_none();
        let frees = match run {
            Some(run) if is_leaving => {
                Some(Size { ports: site.ports.clone(), ..Size::of(&service.spec_of(run.version).demand()) })
            }
            _ => None,
        };
        if rollout.is_on_every_agent {
            rollout.starts += u32::from(effect == InstanceEffect::Restart);
        } else if !is_surplus && frees.is_none() {
            rollout.starts -= 1;
        }
        let name = format!("{}-{index}", spec.group());
        rollout.instances.push(Instance { name, agent: site.agent.clone(), effect, frees });
    }
    rollout
}
