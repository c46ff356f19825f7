//! Volumes that are reserved without CPUs and memory, and that task groups use one after another.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use mesos_driver::placement::{Matched, Needs};
use mesos_protocol::{ids::AgentId, resources::Resources, roles::Role};

use super::{Demand, Kind, matching::Pass, queue::Waiting};
use crate::{
    Step,
    replicas::{Home, Site},
    volumes::{NewVolume, Reserved},
};

impl Demand {
    /// Creates a volume, and calls [`on_reserved`](crate::Framework::on_reserved). The id is also its path in a sandbox.
    pub fn new_volume(agent: AgentId, id: String, mebibytes: f64) -> Demand {
        Demand::new(Needs::new(0.0, 0.0, mebibytes).roles([Role::any()])).for_replica(Kind::Volume { agent, id })
    }

    /// Gives these [kept](Step::keep_volume) volumes to the executor of a [task group on one agent](Self::task_group).
    pub fn volumes(self, volumes: BTreeSet<String>) -> Demand {
        Demand { volumes, ..self }
    }
}

impl Step {
    /// Lets demands use a volume. This is not stored.
    pub fn keep_volume(&mut self, id: &str, role: &Role) {
        self.own(id, role, true);
    }

    /// The volumes that frameworks of this kind have among an agent's resources, by id.
    pub fn volumes_in(&self, resources: &Resources) -> BTreeMap<String, Reserved> {
        self.claims.keys.offered(&resources.persistent_volumes())
    }
}

impl Pass {
    pub(super) fn create_volume(
        &mut self,
        agent: &AgentId,
        id: &str,
        waiting: &Waiting,
        step: &mut Step,
    ) -> Result<Home, Option<String>> {
        if self.reservations.contains_key(id) {
            return Err(Some(format!("the reservation {id} exists already")));
        }
        let (index, disk) = self.take_on(agent, waiting)?;
        let slot = &mut self.slots[index];
        let offer = slot.offers.offer();
        let volumes = disk.resources.iter().map(|disk| NewVolume::new(id, id, disk.clone())).collect();
        let (_, _, operations) = (step.claims.keys)
            .reserve(offer, id, step.settings.principal.as_deref(), &Resources::none(), volumes)
            .map_err(|error| format!("cannot reserve disk space in the role {}: {error}", offer.role))?;
        step.keep_volume(id, &offer.role);
        let home = Home::new(id.to_owned(), Site::of(offer, Vec::new()), offer.role.clone(), &disk.resources);
        slot.operations.extend(operations);
        slot.wants_rest = true;
        Ok(home)
    }

    pub(super) fn fit_with_volumes(
        &mut self,
        waiting: &Waiting,
        now: Duration,
    ) -> Result<Vec<(usize, Matched)>, Option<String>> {
        let is_usable = |index: usize| {
            let offer = self.slots[index].offers.offer();
            offer.role == waiting.role && waiting.demand.allows_agent(&offer.agent_id)
        };
        for id in &waiting.demand.volumes {
            if !self.reservations.get(id).is_some_and(|(index, _)| is_usable(*index)) {
                return Err(Some(format!("the volume {id} is not offered; it serves one task group at a time")));
            }
        }
        let mut matches = self.fit(waiting, &waiting.demand.needs, now)?;
        for id in &waiting.demand.volumes {
            if let Some((_, volume)) = self.reservations.remove(id) {
                matches[0].1.resources.add(&volume);
            }
        }
        Ok(matches)
    }
}
