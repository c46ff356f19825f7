//! The offers that have not been answered.

use std::{collections::BTreeMap, fmt, sync::Arc};

use mesos_driver::placement::{Available, Location};
use mesos_protocol::{
    executor::ExecutorInfo,
    ids::{AgentId, OfferId},
    offer::Offer,
    operation::Operation,
    resources::Resources,
    roles::Role,
    task::TaskInfo,
};

use super::spares::Spares;

/// All offers of one agent for one role. They can be accepted together.
#[derive(Clone)]
#[non_exhaustive]
pub struct AgentOffers {
    /// Never empty.
    offers: Arc<Vec<Offer>>,
    /// What constraints see of the agent.
    pub location: Arc<Location>,
    /// The sum of the offers, less what tasks have taken.
    pub available: Available,
}

impl AgentOffers {
    /// Groups offers by agent and role.
    pub fn merge(offers: impl IntoIterator<Item = Offer>) -> Vec<AgentOffers> {
        let mut groups = BTreeMap::<(AgentId, Role), Vec<Offer>>::new();
        for offer in offers {
            groups.entry((offer.agent_id.clone(), offer.role.clone())).or_default().push(offer);
        }
        groups.into_values().map(AgentOffers::sum).collect()
    }

    fn sum(offers: Vec<Offer>) -> AgentOffers {
        AgentOffers {
            location: Arc::new(Location::of(&offers[0])),
            available: offers.iter().fold(Resources::none(), |sum, offer| sum + &offer.resources).into(),
            offers: Arc::new(offers),
        }
    }

    /// One of the offers, for the agent's id, host name and address, and for the role.
    pub fn offer(&self) -> &Offer {
        &self.offers[0]
    }

    /// What an executor takes from these offers, which is nothing if it runs already.
    pub(super) fn cost_of(&self, executor: &ExecutorInfo) -> Resources {
        if self.offers.iter().any(|offer| offer.executor_ids.contains(&executor.executor_id)) {
            return Resources::none();
        }
        let mut resources = executor.resources.clone();
        if let Some(role) = self.offer().resources.iter().find_map(|resource| resource.allocated_to()) {
            resources.allocate(role);
        }
        resources
    }

    /// All offers.
    pub fn offers(&self) -> &[Offer] {
        &self.offers
    }
}

impl From<Offer> for AgentOffers {
    fn from(offer: Offer) -> AgentOffers {
        AgentOffers::sum(vec![offer])
    }
}

impl fmt::Debug for AgentOffers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.offer().hostname, self.available.resources())
    }
}

/// The answer to the offers of one agent. Without operations and tasks, they are declined.
#[cfg_attr(test, derive(Clone))]
pub(crate) struct Reply {
    pub(crate) offers: Vec<Offer>,
    /// They precede the launch.
    pub(crate) operations: Vec<Operation>,
    pub(crate) tasks: Vec<TaskInfo>,
    /// The unused resources may be offered again at once.
    pub(crate) wants_rest: bool,
}

#[derive(Default)]
pub(crate) struct Pool {
    pub(super) offers: BTreeMap<OfferId, Offer>,
    pub(super) spares: Spares,
    /// An offer has arrived or was rescinded since the last matching.
    pub(super) has_changed: bool,
}

impl Pool {
    pub(crate) fn add(&mut self, offers: Vec<Offer>) {
        self.offers.extend(offers.into_iter().map(|offer| (offer.id.clone(), offer)));
        self.has_changed = true;
    }

    pub(crate) fn rescind(&mut self, id: &OfferId) {
        self.spares.rescind(id);
        self.has_changed |= self.offers.remove(id).is_some();
    }

    pub(crate) fn len(&self) -> usize {
        self.offers.len() + self.spares.len()
    }

    /// Lets the next matching check the held offers, whose time may be up.
    pub(crate) fn review(&mut self) {
        self.has_changed = true;
    }
}
