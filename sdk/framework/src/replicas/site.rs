//! Where a replica runs, and the reservation that keeps a stateful one there.

use mesos_driver::placement::Location;
use mesos_protocol::{
    ids::AgentId,
    offer::Offer,
    resources::{Name, Resources},
    roles::Role,
};
use serde::{Deserialize, Serialize};

/// Where a replica is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Site {
    /// The agent's id.
    pub agent: AgentId,
    /// The agent's host name and attributes.
    pub location: Location,
    /// The agent's IP address, or else its host name.
    pub host: String,
    /// The host ports, in the order of the demand.
    pub ports: Vec<u16>,
}

impl Site {
    pub(crate) fn of(offer: &Offer, ports: Vec<u16>) -> Site {
        Site::new(offer.agent_id.clone(), Location::of(offer), offer.address.as_deref(), ports)
    }

    /// Stands for a site that the stored state has lost. Nothing answers at its address.
    pub(super) fn unknown(ports: usize) -> Site {
        let agent = AgentId::new("unknown").expect("the id is valid");
        Site { agent, location: Location::of_host("unknown"), host: "0.0.0.0".to_owned(), ports: vec![1; ports] }
    }

    /// `address` is the agent's, as `host:port`.
    pub(crate) fn new(agent: AgentId, location: Location, address: Option<&str>, ports: Vec<u16>) -> Site {
        let host = address.and_then(|address| address.rsplit_once(':')).map_or(location.hostname(), |(host, _)| host);
        Site { agent, host: host.trim_matches(['[', ']']).to_owned(), location, ports }
    }
}

/// The reservation of a stateful replica.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Home {
    /// `GROUP.INDEX.UNIQUE`, which is also the volume's persistence id.
    pub id: String,
    /// Where it was last offered.
    pub site: Site,
    /// The role that it is reserved for.
    pub role: Role,
    /// The size of its volume, in MiB.
    pub volume: Option<f64>,
    /// A task has reached it, so it is known to exist. An offer does not show that: the master offers a new reservation at
    /// once, even if its agent has just died.
    pub(super) is_confirmed: bool,
}

impl Home {
    pub(crate) fn new(id: String, site: Site, role: Role, volume: &Resources) -> Home {
        Home { id, site, role, volume: volume.scalar(&Name::DISK).map(|size| size.as_f64()), is_confirmed: false }
    }

    pub(super) fn has_volume(&self) -> bool {
        self.volume.is_some()
    }
}
