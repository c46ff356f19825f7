//! Estimates whether new instances fit, by placing them on the agents' free resources with the schedulers' own matching.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use libprocess::collections::Collect;
use mesos_driver::placement::{Available, Location, Placed};
use mesos_framework::{
    offers::Demand,
    preview::{InstanceEffect, Rollout, Size},
};
use mesos_protocol::{
    offer::Offer,
    resources::{Name, Resources},
    values::{Range, Ranges},
};
use serde::Serialize;
use serde_json::json;

use super::images::ImageSupport;
use crate::remote::replies::{self, Attribute};

#[derive(Serialize)]
pub(super) struct Fit {
    name: String,
    wanted: u32,
    fitting: u32,
    /// What the nearest agent lacks for one more.
    reason: Option<String>,
}

impl fmt::Display for Fit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {} of {} new tasks fit now", self.name, self.fitting, self.wanted)?;
        self.reason.as_ref().map_or(Ok(()), |reason| write!(f, "; {reason}"))
    }
}

#[derive(Clone)]
struct Agent {
    location: Location,
    total: Resources,
    free: Resources,
    images: Option<ImageSupport>,
}

type Agents = BTreeMap<String, Agent>;

impl Agent {
    fn read(agent: &replies::Agent, master_region: Option<&String>, images: Option<&ImageSupport>) -> Agent {
        let mut fields = BTreeMap::from([("@hostname".to_owned(), agent.hostname.clone())]);
        for (name, value) in &agent.attributes {
            let text = match value {
                Attribute::Number(number) => number.to_string(),
                Attribute::Text(text) => text.clone(),
            };
            fields.insert(name.clone(), text);
        }
        for (level, value) in agent.domain.iter().flat_map(|domain| &domain.fault_domain) {
            fields.insert(format!("@{level}"), value.name.clone());
        }
        if let Some(region) = master_region
            && fields.get("@region").is_some_and(|own| own != region)
        {
            fields.insert(Offer::MASTER_REGION.to_owned(), region.clone());
        }
        Agent {
            location: serde_json::from_value(json!(fields)).unwrap_or_default(),
            total: agent.total(),
            free: agent.free(),
            images: images.cloned(),
        }
    }

    /// Takes the resources of one instance, or says all that is missing.
    fn take(&mut self, rollout: &Rollout, placed: &Placed, is_occupied: bool) -> Result<(), Vec<String>> {
        let broken = rollout.constraints.iter().filter(|constraint| !constraint.allows(&self.location, placed));
        let mut missing: Vec<_> = broken.map(|constraint| format!("the constraint {constraint} is not met")).collect();
        if rollout.is_one_per_agent && is_occupied {
            missing.push("it already has an instance".to_owned());
        }
        if let (Some(images), Some(containerizer)) = (&self.images, rollout.image_containerizer) {
            missing.extend(images.obstacle(containerizer).map(str::to_owned));
        }
        let needs = rollout.size.needs().roles(rollout.accepted_roles.iter().cloned());
        let needs = if rollout.is_revocable { needs.or_revocable() } else { needs };
        match Available::from(self.free.allocatable_to(&rollout.role)).take(&needs, 0) {
            Ok(matched) if missing.is_empty() => self.free.subtract_what_is_there(&matched.resources),
            Ok(_) => {}
            Err(lacking) => missing.extend(lacking.iter().map(ToString::to_string)),
        }
        if missing.is_empty() { Ok(()) } else { Err(missing) }
    }
}

fn active_agents(listed: &replies::Agents, images: &BTreeMap<String, ImageSupport>) -> Agents {
    let active = listed.registered.iter().filter(|agent| agent.active);
    active
        .map(|agent| (agent.id.clone(), Agent::read(agent, listed.master_region.as_ref(), images.get(&agent.id))))
        .collect()
}

/// The agents that can take the tasks of a drained one.
pub struct OtherAgents(Agents);

/// The tasks that no agent can take.
pub struct Unplaced {
    pub count: u32,
    /// What the nearest agent lacks.
    pub reason: String,
}

impl OtherAgents {
    pub fn new(listed: &replies::Agents, drained: &str) -> OtherAgents {
        let mut agents = active_agents(listed, &BTreeMap::new());
        agents.remove(drained);
        OtherAgents(agents)
    }

    /// Takes the resources for `count` successors, at least one. A rollout's instances on the drained agent do not count
    /// towards its constraints.
    pub fn place(&mut self, rollout: &Rollout, count: u32) -> Result<(), Unplaced> {
        // Such an instance belongs to its agent, and needs no successor.
        if rollout.is_on_every_agent {
            return Ok(());
        }
        let fit = place(&mut self.0, rollout, count);
        match fit.reason {
            Some(reason) => Err(Unplaced { count: count - fit.fitting, reason }),
            None => Ok(()),
        }
    }
}

/// Each rollout gets what the earlier ones leave.
pub(super) fn estimate(listed: &replies::Agents, images: &BTreeMap<String, ImageSupport>, rollouts: &[Rollout]) -> Vec<Fit> {
    let mut agents = active_agents(listed, images);
    let mut fits = Vec::new();
    for rollout in rollouts {
        let starts_first =
            rollout.surges && rollout.instances.iter().any(|instance| instance.effect == InstanceEffect::Restart);
        let beside_old = if starts_first { Some(place(&mut agents.clone(), rollout, 1)) } else { None };
        for instance in &rollout.instances {
            if let (Some(agent), Some(size)) = (agents.get_mut(instance.agent.as_str()), &instance.frees) {
                agent.free.add(&resources(size));
            }
        }
        if rollout.starts == 0 && !rollout.is_on_every_agent {
            continue;
        }
        let mut fit = place(&mut agents, rollout, rollout.starts);
        if let Some(Fit { fitting, reason: Some(obstacle), .. }) = beside_old
            && fit.fitting > fitting
        {
            fit.fitting = fitting;
            fit.reason = Some(format!("the update starts a new instance before it stops an old one, and {obstacle}"));
        }
        if fit.wanted > 0 || fit.reason.is_some() {
            fits.push(fit);
        }
    }
    fits
}

fn resources(Size { cpus, mem, disk, gpus, ports }: &Size) -> Resources {
    let mut ranges = Ranges::none();
    for port in ports {
        ranges.add_range(Range::single(u64::from(*port)));
    }
    format!("cpus:{cpus};mem:{mem};disk:{disk};gpus:{gpus}").parse::<Resources>().unwrap_or_default().ports(ranges)
}

fn place_on_every_agent(agents: &mut Agents, rollout: &Rollout, occupied: &BTreeSet<String>) -> Fit {
    let demand = Demand::new(rollout.size.needs()).constraints(rollout.constraints.clone());
    let mut fit = Fit { name: rollout.name.clone(), wanted: 0, fitting: 0, reason: None };
    for (id, agent) in agents {
        if occupied.contains(id) || !demand.allows(&agent.location) {
            continue;
        }
        // The scheduler skips the agents that are never offered to it.
        if agent.total.named(&Name::CPUS).allocatable_to(&rollout.role).is_empty() {
            continue;
        }
        fit.wanted += 1;
        match agent.take(rollout, &Placed::default(), false) {
            Ok(()) => fit.fitting += 1,
            Err(missing) => {
                fit.reason = Some(format!("none fits on {}: {}", agent.location.display_name(), missing.join("; ")))
            }
        }
    }
    if fit.wanted == 0 && occupied.is_empty() {
        fit.reason = Some("no active agent satisfies the constraints and can be used by this role".to_owned());
    }
    fit
}

/// Goes round the agents until all instances are placed, or a round places none.
fn place(agents: &mut Agents, rollout: &Rollout, wanted: u32) -> Fit {
    let staying = rollout.instances.iter().filter(|instance| instance.frees.is_none()).map(|one| one.agent.to_string());
    let mut placed = Placed::new(&rollout.constraints, staying.clone().filter_map(|id| Some(&agents.get(&id)?.location)));
    let mut occupied: BTreeSet<String> = staying.collect_set();
    if rollout.is_on_every_agent {
        return place_on_every_agent(agents, rollout, &occupied);
    }
    let mut fit = Fit { name: rollout.name.clone(), wanted, fitting: 0, reason: None };
    loop {
        let before = fit.fitting;
        let mut refusals = Vec::new();
        for (id, agent) in agents.iter_mut() {
            if let Err(missing) = agent.take(rollout, &placed, occupied.contains(id)) {
                refusals.push((agent.location.display_name(), missing));
                continue;
            }
            placed.add(&agent.location);
            occupied.insert(id.clone());
            fit.fitting += 1;
            if fit.fitting == wanted {
                return fit;
            }
        }
        if fit.fitting == before {
            fit.reason = Some(match refusals.iter().min_by_key(|(_, missing)| missing.len()) {
                Some((host, missing)) => format!("the nearest agent is {host}: {}", missing.join("; ")),
                None => "no agent is active".to_owned(),
            });
            return fit;
        }
    }
}

#[cfg(test)]
mod tests {
    use mesos_driver::placement::Needs;

    use super::*;

    #[test]
    fn image_fits_only_with_its_containerizer() {
        use mesos_protocol::container::ContainerKind::{Docker, Mesos};

        for (containerizers, providers, expected) in
            [("mesos", "docker", [false, true]), ("docker,mesos", "", [true, false]), ("docker", "docker", [true, false])]
        {
            let flags = json!({ "containerizers": containerizers, "image_providers": providers });
            let images: ImageSupport = serde_json::from_value(flags).unwrap();
            assert_eq!([Docker, Mesos].map(|kind| images.obstacle(kind).is_none()), expected);
        }
    }

    #[test]
    fn every_agent_skips_agents_that_are_never_offered() {
        let mut agents = Agents::new();
        for text in ["cpus:2;mem:64", "cpus:2;mem:8", "cpus:2;mem:64;gpus:1", "cpus(ops):2;mem:64"] {
            let total: Resources = text.parse().unwrap();
            agents
                .insert(text.to_owned(), Agent { location: Location::default(), free: total.clone(), total, images: None });
        }
        let rollout = Rollout::new("web", Demand::new(Needs::new(1.0, 32.0, 0.0)));
        let fit = place_on_every_agent(&mut agents, &rollout, &BTreeSet::new());
        assert_eq!((fit.wanted, fit.fitting), (3, 2));
    }

    #[test]
    fn every_agent_skips_other_regions() {
        let agent = |region: &str| {
            let cpus = json!({ "name": "cpus", "type": "SCALAR", "scalar": { "value": 2 } });
            let domain = json!({ "fault_domain": { "region": { "name": region } } });
            json!({ "id": region, "active": true, "domain": domain, "unreserved_resources_full": [cpus] })
        };
        let listed = json!({ "master_region": "near", "slaves": [agent("near"), agent("far")] });
        let mut rollout = Rollout::new("web", Demand::new(Needs::new(1.0, 0.0, 0.0)));
        rollout.is_on_every_agent = true;
        assert_eq!(estimate(&serde_json::from_value(listed).unwrap(), &BTreeMap::new(), &[rollout])[0].wanted, 1);
    }
}
