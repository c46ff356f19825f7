//! Matches the demands of replicas: spreads them over the offers, makes their reservations, and finds those again.

use mesos_driver::placement::{Available, Location, Matched, Missing, Needs};
use mesos_protocol::{
    ids::AgentId,
    operation::Operation,
    resources::{Name, Resource, Resources},
    roles::Role,
    values::{Labels, Scalar},
};

use super::{
    AgentOffers, Claim, Kind,
    callbacks::Callbacks,
    matching::{Pass, describe},
    queue::Waiting,
    recent::RecentOffers,
};
use crate::{
    Step,
    maintenance::Phase,
    replicas::{Home, Site, VOLUME_PATH},
    volumes::{NewVolume, data_set_labels},
};

/// Once an agent fits, a better one is sought among this many. So the cost of a placement does not grow with the cluster.
const SAMPLE_SIZE: usize = 64;
/// A prime above any number of offers. Stepping by it visits each offer once, and skips over the neighbours in a rack.
const STRIDE: u64 = 1_000_003;

impl Pass {
    /// Notes the offered reservations that replicas may run on, and handles the others.
    pub(super) fn find_reservations(&mut self, step: &mut Step) {
        for (index, slot) in self.slots.iter_mut().enumerate() {
            // A reservation is also offered to the roles below its own, where its replica must not run.
            let own = slot.offers.available.resources().reserved_for(&slot.offers.offer().role);
            for (id, reserved) in step.claims.keys.offered(&own) {
                match step.settle_reservation(&reserved, slot.offers.offer()) {
                    Some(operations) => slot.operations.extend(operations),
                    None => _ = self.reservations.insert(id, (index, reserved.resources)),
                }
            }
        }
    }

    /// Places one replica. The error is the reason to show.
    pub(super) fn serve_replica(
        &mut self,
        owner: &str,
        waiting: &Waiting,
        kind: &Kind,
        framework: &mut dyn Callbacks,
        step: &mut Step,
    ) -> Result<(), Option<String>> {
        let needs = &waiting.demand.needs;
        let found = match kind {
            Kind::Launch { group } => self.spread(waiting, group, step, |offered, random| offered.take(needs, random))?,
            Kind::OnAgent(agent) => self.take_on(agent, waiting)?,
            Kind::OnReservation(claim) => self.resize(claim, needs, step)?,
            Kind::Volume { agent, id } => {
                let home = self.create_volume(agent, id, waiting, step)?;
                step.queue.satisfy(owner);
                framework.on_reserved(owner, home, step);
                return Ok(());
            }
            Kind::Reserve { group, .. } if step.claims.lost.holds(group) => return Err(None),
            Kind::Reserve { group, volume, data_set } => {
                let unreserved = |needs: Needs| needs.roles([Role::any()]);
                let (needs, disk) = (unreserved(needs.clone()), unreserved(Needs::new(0.0, 0.0, volume.unwrap_or(0.0))));
                let take = |offered: &mut Available, random| Ok((offered.take(&needs, random)?, offered.take(&disk, 0)?));
                let (index, (matched, disk)) = self.spread(waiting, group, step, take)?;
                let labels = data_set.as_ref().map_or_else(Labels::none, |id| data_set_labels(id, step.now));
                let principal = step.spreads.get(group).and_then(|spread| spread.principal.as_ref());
                let name = principal.map_or(owner, |principal| &principal.owner).to_owned();
                let home = self.reserve(&name, index, &matched, &disk.resources, labels, step)?;
                step.queue.satisfy(owner);
                framework.on_reserved(owner, home, step);
                step.end_transaction();
                return Ok(());
            }
        };
        step.queue.satisfy(owner);
        self.launch(owner, waiting, vec![found], framework, step);
        Ok(())
    }

    pub(super) fn take_on(&mut self, agent: &AgentId, waiting: &Waiting) -> Result<(usize, Matched), Option<String>> {
        let found = self.slots.binary_search_by_key(&(agent, &waiting.role), |slot| {
            let offer = slot.offers.offer();
            (&offer.agent_id, &offer.role)
        });
        let Ok(index) = found else { return Err(None) };
        let slot = &self.slots[index];
        if slot.is_avoided || self.held(slot).is_some() {
            return Err(None);
        }
        let random = self.next_random();
        let offers = &mut self.slots[index].offers;
        let matched = offers.available.take(&waiting.demand.needs, random).map_err(|missing| describe(&missing, offers))?;
        Ok((index, matched))
    }

    /// Agents on one host may offer the same ports, so each replica starts at another one.
    fn next_random(&mut self) -> u64 {
        self.random = self.random.wrapping_add(STRIDE);
        self.random
    }

    /// Takes resources from the offer that has the fewest of the group's replicas near it.
    fn spread<T>(
        &mut self,
        waiting: &Waiting,
        group: &str,
        step: &mut Step,
        take: impl Fn(&mut Available, u64) -> Result<T, Vec<Missing>>,
    ) -> Result<(usize, T), Option<String>> {
        let spread = step.spreads.get_mut(group).ok_or(None)?;
        let since = waiting.demand.since.unwrap_or_default();
        if spread.has_unreachable && step.recent_offers.are_agents_returning(since, step.now) {
            return Err(Some("agents are returning, and may bring its task back".to_owned()));
        }
        let count = self.slots.len() as u64;
        let mut best: Option<(Vec<u32>, usize, Available, T)> = None;
        let (mut excluded, mut closest) = (None, None::<(Vec<Missing>, usize)>);
        for visited in 0..self.slots.len() {
            if best.as_ref().is_some_and(|(score, ..)| visited >= SAMPLE_SIZE || score.iter().all(|count| *count == 0)) {
                break;
            }
            self.position = (self.position % count + STRIDE) % count;
            let index = self.position as usize;
            let slot = &self.slots[index];
            let AgentOffers { location, available, .. } = &slot.offers;
            let offer = slot.offers.offer();
            if !self.is_open(slot, &waiting.role)
                || slot.is_full_for(&waiting.demand)
                || spread.is_being_left(&offer.agent_id)
                || step.maintenance.phase_of(offer, step.now).is_some()
            {
                continue;
            }
            if let Some(constraint) = waiting.demand.violated_at(location, &spread.placed) {
                excluded.get_or_insert_with(|| format!("no offered agent satisfies {:.200}", constraint.to_string()));
                continue;
            }
            if spread.excludes(&offer.agent_id) {
                excluded.get_or_insert_with(|| "each offered agent has an instance, and one_per_agent is set".to_owned());
                continue;
            }
            let score = spread.score(&offer.agent_id, location);
            if best.as_ref().is_some_and(|(lowest, ..)| *lowest <= score) {
                continue;
            }
            let mut rest = available.clone();
            match take(&mut rest, self.next_random()) {
                Ok(taken) => best = Some((score, index, rest, taken)),
                Err(missing) if closest.as_ref().is_none_or(|(fewest, _)| missing.len() < fewest.len()) => {
                    closest = Some((missing, index));
                }
                Err(_) => {}
            }
        }
        let Some((score, index, rest, taken)) = best else {
            return Err(closest.map(|(missing, index)| describe(&missing, &self.slots[index].offers)).or(excluded));
        };
        // Offers do not arrive together. Another framework may have the better one right now.
        let is_better = |(agent, location): (&AgentId, &Location)| {
            !spread.occupies(agent)
                && !spread.is_being_left(agent)
                && step.maintenance.phase(agent).is_none()
                && spread.score(agent, location) < score
                && waiting.demand.violated_at(location, &spread.placed).is_none()
                && self.slots.binary_search_by_key(&agent, |slot| &slot.offers.offer().agent_id).is_err()
        };
        if spread.awaits_free_agents
            && step.now < since + RecentOffers::SPREAD_TIMEOUT
            && step.recent_offers.agents().any(is_better)
        {
            // All are kept, so that the choice is no smaller if that offer does not come.
            for slot in self.slots.iter_mut().filter(|slot| slot.offers.offer().role == waiting.role) {
                slot.is_collected = true;
            }
            return Err(None);
        }
        let offers = &mut self.slots[index].offers;
        offers.available = rest;
        spread.add(&offers.offer().agent_id, &offers.location);
        Ok((index, taken))
    }

    fn reserve(
        &mut self,
        owner: &str,
        index: usize,
        matched: &Matched,
        disk: &Resources,
        labels: Labels,
        step: &mut Step,
    ) -> Result<Home, String> {
        let id = format!("{}.{}", owner.replace('/', "."), step.new_id());
        let slot = &mut self.slots[index];
        let offer = slot.offers.offer();
        let volumes = disk.iter().map(|disk| NewVolume::new(&id, VOLUME_PATH, disk.clone())).collect();
        let (_, _, mut operations) = (step.claims.keys)
            .reserve_with(labels, offer, &id, step.settings.principal.as_deref(), &matched.resources, volumes)
            .map_err(|error| format!("cannot reserve resources in the role {}: {error}", offer.role))?;
        operations.retain(|operation| !matches!(operation, Operation::Create { volumes } if volumes.is_empty()));
        let home = Home::new(id, Site::of(offer, matched.ports.clone()), offer.role.clone(), disk);
        slot.operations.extend(operations);
        slot.wants_rest = true;
        Ok(home)
    }

    /// The grown volume comes with the next offer.
    fn grow(&mut self, index: usize, volume: &Resource, added: Scalar) -> Result<(), Option<String>> {
        let slot = &mut self.slots[index];
        let taken = slot.offers.available.take(&Needs::new(0.0, 0.0, added.as_f64()).roles([Role::any()]), 0);
        let matched = taken.map_err(|missing| {
            format!("cannot grow its volume: {}; free disk space there, or ask for less", describe(&missing, &slot.offers))
        })?;
        let reservation = volume.reservation().ok_or(None)?;
        let resources = matched.resources.push_reservation(reservation).map_err(|error| error.to_string())?;
        let addition = resources.iter().next().cloned().ok_or(None)?;
        slot.operations.push(Operation::Reserve { source: None, resources });
        slot.operations.push(Operation::GrowVolume { volume: volume.clone(), addition });
        slot.wants_rest = true;
        Ok(())
    }

    /// Takes a whole reservation, after growing or shrinking it to what its replica now needs.
    fn resize(&mut self, claim: &Claim, needs: &Needs, step: &Step) -> Result<(usize, Matched), Option<String>> {
        let Claim { id, hostname, ports, volume } = claim;
        let waits = || {
            format!(
                "waiting for {hostname} to offer its reservation; if `mesos drain` lists that agent, an administrator can \
                 reactivate it; if the agent or the volume is lost for good, replace the instance"
            )
        };
        let (index, mut held) = self.reservations.get(id).cloned().ok_or_else(waits)?;
        let held_ports = held.ranges(&Name::PORTS);
        let lost_ports = Vec::from_iter(ports.iter().copied().filter(|port| !held_ports.has((*port).into())));
        // A volume shows that no task uses the reservation. Its port is then missing because the operation that added it was lost.
        let is_whole = if volume.is_some() { !held.persistent_volumes().is_empty() } else { lost_ports.is_empty() };
        if !is_whole {
            return Err(Some(format!(
                "its reservation on {hostname} lacks the volume or a port; if that lasts, replace the instance"
            )));
        }
        let slot = &mut self.slots[index];
        if step.maintenance.phase_of(slot.offers.offer(), step.now) == Some(Phase::Begun) {
            return Err(Some(format!("{hostname} is under maintenance")));
        }
        if let Some(present) = held.iter().find(|one| one.is_persistent_volume())
            && let Some((size, wanted)) = present.scalar().zip(*volume)
            && size < wanted
        {
            self.grow(index, present, wanted.minus_or_zero(size))?;
            self.reservations.remove(id);
            return Err(Some(format!("growing its volume on {hostname}")));
        }
        let (mut lacking, mut surplus) = (Needs::default(), Resources::none());
        for name in [Name::CPUS, Name::MEM, Name::DISK, Name::GPUS] {
            let plain = held.iter().find(|one| *one.name() == name && !one.is_persistent_volume());
            let has = plain.and_then(|one| one.scalar()).unwrap_or(Scalar::ZERO);
            let needed = needs.amount(&name);
            if has > needed
                && let Some(plain) = plain
                && let Some(excess) = plain.clone().shrink(has.minus_or_zero(needed))
            {
                surplus.add_one(excess);
            }
            lacking = lacking.scalar(name, needed.minus_or_zero(has).as_f64());
        }
        let added_ports = needs.host_ports().get(ports.len()..).unwrap_or_default();
        lacking = lacking.ports(lost_ports.iter().chain(added_ports).copied());
        // An offer may have nothing but the reservation, which is enough unless that has to grow.
        let lacking = if lacking == Needs::default() { lacking } else { lacking.roles([Role::any()]) };
        let taken = slot.offers.available.take(&lacking, self.random);
        let mut matched =
            taken.map_err(|missing| format!("cannot grow its reservation: {}", describe(&missing, &slot.offers)))?;
        if !matched.resources.is_empty() {
            let reservation = held.iter().find_map(|one| one.reservation().cloned()).ok_or(None)?;
            let resources = matched.resources.push_reservation(&reservation).map_err(|error| error.to_string())?;
            held.add(&resources);
            slot.operations.push(Operation::Reserve { source: None, resources });
        }
        if !surplus.is_empty() {
            held.subtract_what_is_there(&surplus);
            slot.operations.push(Operation::Unreserve { resources: surplus });
        }
        self.reservations.remove(id);
        matched.resources = held;
        matched.ports = [ports, &matched.ports[lost_ports.len()..]].concat();
        Ok((index, matched))
    }
}
