//! Places an app's missing instances on offers, and remembers why offers did not fit.

use std::collections::{BTreeMap, BTreeSet};

use libprocess::{Context, Exit, collections::Collect, time::secs};
use mesos_driver::placement::{Location, Missing, Needs, Placed};
use mesos_framework::{
    maintenance::Phase,
    offers::{AgentOffers, RecentOffers},
    volumes::Ownership,
};
use mesos_protocol::{prelude::*, resources::Name};

use super::{AppActor, Effect, instance::Instance, launch::Launch};
use crate::{
    model::{App, Time},
    scheduler::{
        self,
        offers::{Placement, Slot},
    },
};

/// The rejections of this many agents are kept.
const MAX_REJECTIONS: usize = 32;

/// Marathon's rejection reasons, in the order in which they are tested.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
pub(crate) enum Cause {
    UnfulfilledRole,
    UnfulfilledConstraint,
    NoCorrespondingReservationFound,
    AgentMaintenance,
    InsufficientCpus,
    InsufficientMemory,
    InsufficientDisk,
    InsufficientGpus,
    InsufficientPorts,
    DeclinedScarceResources,
}

#[derive(Clone, Debug)]
pub(crate) struct Shortfall {
    pub(crate) cause: Cause,
    pub(crate) text: String,
    /// The missing share of a resource, or more than 1 for what freeing resources cannot fix.
    distance: f64,
}

impl Shortfall {
    pub(super) fn new(cause: Cause, text: impl Into<String>) -> Shortfall {
        Shortfall { cause, text: text.into(), distance: 10.0 }
    }
}

impl From<Missing> for Shortfall {
    fn from(missing: Missing) -> Shortfall {
        let text = missing.to_string();
        match missing {
            Missing::Role => Shortfall::new(Cause::UnfulfilledRole, text),
            Missing::Reservation => Shortfall::new(Cause::NoCorrespondingReservationFound, text),
            Missing::Resource { name, needed, offered } => {
                let cause = match name.as_str() {
                    "cpus" => Cause::InsufficientCpus,
                    "mem" => Cause::InsufficientMemory,
                    "disk" => Cause::InsufficientDisk,
                    "gpus" => Cause::InsufficientGpus,
                    _ => Cause::InsufficientPorts,
                };
                Shortfall { cause, text, distance: 1.0 - offered.share_of(needed) }
            }
            _ => Shortfall { cause: Cause::InsufficientPorts, text, distance: 1.0 },
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Rejection {
    pub(crate) agent: AgentOffers,
    pub(crate) at: Time,
    /// Never empty.
    pub(crate) shortfalls: Vec<Shortfall>,
}

/// The offers that an app has seen since it began to wait.
#[derive(Clone, Debug, Default)]
pub(crate) struct OfferLog {
    pub(crate) since: Time,
    pub(crate) processed: usize,
    pub(crate) last_used: Option<Time>,
    pub(crate) last_unused: Option<Time>,
    pub(crate) causes: BTreeMap<Cause, usize>,
    /// The last rejection of each agent, nearest to fitting first.
    pub(crate) rejections: Vec<Rejection>,
}

impl OfferLog {
    pub(super) fn new(since: Time) -> OfferLog {
        OfferLog { since, ..OfferLog::default() }
    }

    fn record(&mut self, agent: &AgentOffers, mut shortfalls: Vec<Shortfall>, at: Time) {
        self.processed += 1;
        self.rejections.retain(|old| old.agent.offer().agent_id != agent.offer().agent_id);
        shortfalls.sort_by_key(|shortfall| shortfall.cause);
        let Some(first) = shortfalls.first() else { return self.last_used = Some(at) };
        *self.causes.entry(first.cause).or_default() += 1;
        self.last_unused = Some(at);
        let distance = |shortfalls: &[Shortfall]| shortfalls.iter().map(|shortfall| shortfall.distance).sum::<f64>();
        let rank = self.rejections.partition_point(|old| distance(&old.shortfalls) < distance(&shortfalls));
        self.rejections.insert(rank, Rejection { agent: agent.clone(), at, shortfalls });
        self.rejections.truncate(MAX_REJECTIONS);
    }
}

/// What one instance takes from an offer.
#[derive(Default)]
pub(super) struct Claim {
    pub(super) instance: String,
    pub(super) resources: Resources,
    /// One for each port that has a host port.
    pub(super) host_ports: Vec<u16>,
    pub(super) reservation: Option<Ownership>,
    /// To be applied before the launch.
    pub(super) operations: Vec<Operation>,
}

/// An app's resources, with each fixed port once: TCP and UDP mappings may share one.
pub(crate) fn needs(app: &App, ports: &[u16]) -> Needs {
    let fixed: BTreeSet<u16> = ports.iter().copied().filter(|port| *port != 0).collect_set();
    let any = ports.iter().copied().filter(|port| *port == 0);
    Needs::new(app.cpus, app.mem, app.disk).scalar(Name::GPUS, app.gpus.into()).ports(any.chain(fixed))
}

/// Replaces the ports that are 0 with those picked for the [`needs`] of `ports`.
pub(super) fn fill_ports(ports: &mut [u16], picked: Vec<u16>) {
    let unassigned = ports.iter_mut().filter(|port| **port == 0);
    for (port, picked) in unassigned.zip(picked) {
        *port = picked;
    }
}

impl AppActor {
    /// Launches instances, each on the offered agent that has the fewest.
    pub(super) fn place(&mut self, mut slots: Vec<Slot>, ctx: &Context<Self>) -> Result<Placement, Exit> {
        if self.rules.is_resident() {
            for slot in &slots {
                self.locate_volumes(&slot.agent);
            }
            self.balance_volumes();
        }
        let search = self.find_volumes();
        let (mut decision, mut operations, now) = (self.decide(), Vec::new(), self.shared.now());
        let is_searching = self.shared.volumes.lock().inventory.is_searching_tasks();
        if is_searching {
            self.effects.push(Effect::Tell(scheduler::Message::ListVolumes(Some(self.id.clone()))));
        }
        let is_due = self.delay().is_zero() && decision.wants_offers() && !is_searching;
        if is_due && let Some(definition) = self.state.target.as_ref().map(|target| target.definition.clone()) {
            let instances = || self.state.instances.values();
            // An instance that is being replaced does not keep its successor off an agent or a rack.
            let leaving = self.shared.leaving.lock().clone();
            let stays = |one: &Instance| one.generation == definition.generation && !leaving.contains_key(&one.agent_id);
            let counted = || instances().filter(|one| one.reservation.is_some() || stays(one));
            let mut placed = Placed::new(&self.constraints, counted().filter(|one| !one.inactive).map(|one| &one.location));
            let (current, all) = (per_agent(counted()), per_agent(instances()));
            let load = |slot: &Slot| current.get(&slot.agent.offer().agent_id).copied().unwrap_or(0);
            let mut candidates =
                slots.iter().enumerate().map(|(index, slot)| (load(slot), ctx.random().bits(), index)).collect_set();
            let role = self.rules.effective_role(&self.shared.config);
            candidates.retain(|(_, _, index)| slots[*index].agent.offer().role == role);

            let offered = slots.iter().map(|slot| slot.agent.offer().agent_id.clone()).collect_set();

            while let Some((load, tiebreak, index)) = candidates.pop_first() {
                let is_free = |agent: &AgentId| {
                    !offered.contains(agent) && !current.contains_key(agent) && !leaving.contains_key(agent)
                };
                if load > 0 && decision.launch > 0 && self.should_await_agent(is_free, &placed) {
                    break;
                }
                let Slot { agent, launches } = &mut slots[index];
                let is_vacant = decision.every_agent && !all.contains_key(&agent.offer().agent_id);
                let is_full = *launches >= usize::from(self.shared.config.max_instances_per_offer)
                    || (decision.every_agent && load > 0);
                if is_full || (decision.launch == 0 && !is_vacant) {
                    continue;
                }
                let claimed = self.claim(agent, &placed, &search);
                let log = self.offers.get_or_insert_with(|| Box::new(OfferLog::new(now)));
                log.record(agent, claimed.as_ref().err().cloned().unwrap_or_default(), now);
                let Ok(claim) = claimed else { continue };
                let (id, attempt) =
                    (claim.instance.clone(), self.state.instances.get(&claim.instance).map_or(1, |old| old.attempt + 1));
                let (instance, launch) =
                    Launch { config: &self.shared.config, definition: &definition, agent, attempt, now }.build(claim)?;
                operations.extend(launch.into_iter().map(|operation| (index, operation)));
                if self.state.instances.insert(id.clone(), instance).is_none() {
                    placed.add(&agent.location);
                }
                self.on_changed(&id, 0, "");
                *launches += 1;
                decision.launch = decision.launch.saturating_sub(1);
                candidates.insert((load + 1, tiebreak, index));
            }
        }
        let wants_more = is_due && decision.wants_offers();
        self.announced &= wants_more;
        Ok(Placement { slots, operations, app: ctx.me().pin(), wants_more })
    }

    /// Offers do not arrive together. Before two instances share an agent, they wait a moment for one that is free.
    fn should_await_agent(&mut self, is_free: impl Fn(&AgentId) -> bool, placed: &Placed) -> bool {
        let is_allowed = |location: &Location| self.constraints.iter().all(|constraint| constraint.allows(location, placed));
        if !self.shared.recent_offers.lock().agents().any(|(agent, location)| is_free(agent) && is_allowed(location)) {
            return false;
        }
        let now = self.shared.now();
        let waits = now < *self.spread_deadline.get_or_insert(now + RecentOffers::SPREAD_TIMEOUT);
        self.awaits_free_agent |= waits;
        self.unsettled |= waits;
        waits
    }

    fn maintenance_phase(&self, agent: &AgentOffers) -> Option<Phase> {
        let config = &self.shared.config;
        if !config.maintenance_mode {
            return None;
        }
        let window = agent.offer().unavailability?;
        Phase::of(window, self.shared.node.clock().since_epoch(), secs(config.draining_seconds.into()))
    }

    /// Takes one instance's resources from an agent's offers, or says all that is missing. `search` is the result of
    /// [`find_volumes`](Self::find_volumes).
    fn claim(&self, agent: &mut AgentOffers, placed: &Placed, search: &Result<(), String>) -> Result<Claim, Vec<Shortfall>> {
        let (app, config, random) = (&self.rules, &self.shared.config, self.shared.node.random());
        let mut shortfalls = Vec::new();
        let phase = self.maintenance_phase(agent);
        if phase.is_some() {
            shortfalls.push(Shortfall::new(Cause::AgentMaintenance, "the agent is scheduled for maintenance"));
        }
        if app.is_resident()
            && phase != Some(Phase::Begun)
            && let Some(claim) = self.reclaim(agent)
        {
            return Ok(claim);
        }
        let owners = || self.state.instances.values().filter(|one| one.keeps_its_place());
        if app.is_resident() && owners().count() >= app.instances as usize {
            let hosts = owners().filter(|one| !one.is_running()).map(Instance::host).take(5).collect_set();
            let text = format!("its volumes are on {}", Vec::from_iter(hosts).join(", "));
            shortfalls.push(Shortfall::new(Cause::NoCorrespondingReservationFound, text));
            return Err(shortfalls);
        }
        if let Err(why) = search {
            shortfalls.push(Shortfall::new(Cause::NoCorrespondingReservationFound, why));
            return Err(shortfalls);
        }
        let broken = self.constraints.iter().filter(|constraint| !constraint.allows(&agent.location, placed));
        shortfalls.extend(broken.map(|constraint| {
            Shortfall::new(Cause::UnfulfilledConstraint, format!("the constraint {constraint} is not met"))
        }));
        if agent.location.is_too_remote(self.constraints.iter().map(|constraint| constraint.field())) {
            let text = "the agent is in another region; add a constraint on @region or @zone";
            shortfalls.push(Shortfall::new(Cause::UnfulfilledConstraint, text));
        }
        let gpu_behavior = app.labels.get("GPU_SCHEDULING_BEHAVIOR").unwrap_or(&config.gpu_scheduling_behavior);
        if app.gpus == 0 && gpu_behavior == "restricted" && agent.available.resources().scalar(&Name::GPUS).is_some() {
            shortfalls.push(Shortfall::new(Cause::DeclinedScarceResources, "the agent is kept for apps that use GPUs"));
        }

        let mut host_ports: Vec<u16> = app.ports().iter().filter_map(|port| port.host_port).collect();
        let mut available = agent.available.clone();
        let matched = match available.take(&needs(app, &host_ports).roles(config.accepted_roles(app)), random.bits()) {
            Ok(matched) if shortfalls.is_empty() => matched,
            other => {
                return Err(shortfalls.into_iter().chain(other.err().into_iter().flatten().map(Shortfall::from)).collect());
            }
        };
        fill_ports(&mut host_ports, matched.ports);
        let mut claim =
            Claim { instance: self.id.new_instance(&random), resources: matched.resources, host_ports, ..Claim::default() };
        if app.is_resident() {
            self.reserve(&mut claim, &mut available, agent.offer())
                .map_err(|cause| vec![Shortfall::new(Cause::InsufficientDisk, cause.to_string())])?;
        }
        agent.available = available;
        Ok(claim)
    }
}

fn per_agent<'a>(instances: impl Iterator<Item = &'a Instance>) -> BTreeMap<AgentId, usize> {
    let mut counts = BTreeMap::new();
    for instance in instances {
        *counts.entry(instance.agent_id.clone()).or_default() += 1;
    }
    counts
}
