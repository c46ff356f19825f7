//! The registry: what survives a fail-over, and how it may change. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use mesos_protocol::agent::AgentInfo;
use mesos_protocol::ids::{AgentId, ClusterId, Term};
use serde::{Deserialize, Serialize};

use super::policy::{Edit, Policy};
use crate::replicated::envelope::Damaged;

/// The file format that holds a registry alone, as JSON.
pub(crate) const FORMAT: u32 = 1;

/// The cluster state that a master cannot rebuild from its peers after a failover.
///
/// Frameworks, tasks and offers are not among it: they come back from agents and schedulers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Registry {
    /// Generated with the registry. Terms are comparable only within one cluster.
    pub(crate) cluster_id: ClusterId,
    /// The latest leader's term, higher than all before it.
    pub(crate) term: Term,
    /// Agents that belong to the cluster.
    pub(crate) agents: BTreeMap<AgentId, Arc<AgentInfo>>,
    /// Agents that did not answer for too long; they may come back.
    pub(crate) unreachable: BTreeMap<AgentId, Absent>,
    /// Agents that an operator marked as gone. They can never reregister.
    pub(crate) gone: BTreeMap<AgentId, Absent>,
    #[serde(default, skip_serializing_if = "Policy::is_empty")]
    pub(crate) policy: Policy,
}

/// An unreachable or gone agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Absent {
    /// The last known description.
    pub(crate) info: Arc<AgentInfo>,
    /// Since when, as time since the Unix epoch.
    pub(crate) since: Duration,
}

/// One change of the registry. It is stored in the Raft log by position: add variants at the end, and change none.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Change {
    /// Admits a new agent.
    Admit {
        /// The assigned id.
        id: AgentId,
        info: Arc<AgentInfo>,
    },
    /// Updates an admitted agent's description.
    Update {
        id: AgentId,
        /// The agent's current description.
        info: Arc<AgentInfo>,
    },
    /// An admitted agent did not answer for too long.
    MarkUnreachable {
        id: AgentId,
        /// When that was found, since the Unix epoch.
        since: Duration,
    },
    /// An agent is back; one that is not known at all is admitted.
    MarkReachable {
        id: AgentId,
        /// The agent's current description.
        info: Arc<AgentInfo>,
    },
    /// An admitted or unreachable agent unregistered, or was replaced by a new one at its address.
    Remove {
        /// The removed agent.
        id: AgentId,
    },
    /// Prunes an unreachable or gone agent.
    Forget {
        /// The removed agent.
        id: AgentId,
    },
    /// Raises the term above one that a peer has seen, unless it is already higher.
    Outdo {
        /// The term that the peer reported.
        term: Term,
    },
    /// An operator gave up an admitted or unreachable agent.
    MarkGone { id: AgentId, since: Duration },
    /// An operator changed the policy.
    Policy(Edit),
}

impl Change {
    /// The agent that it concerns, if it concerns one.
    pub(crate) fn agent(&self) -> Option<&AgentId> {
        match self {
            Change::Admit { id, .. }
            | Change::Update { id, .. }
            | Change::MarkUnreachable { id, .. }
            | Change::MarkReachable { id, .. }
            | Change::Remove { id }
            | Change::MarkGone { id, .. }
            | Change::Forget { id } => Some(id),
            Change::Outdo { .. } => None,
            Change::Policy(edit) => edit.agent(),
        }
    }
}

/// Why a change was not made. The registry is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refused {
    #[error("agent {0} is already admitted")]
    AlreadyAdmitted(AgentId),
    #[error("agent {0} is not in the registry")]
    NotAdmitted(AgentId),
    #[error("agent {0} was marked gone and cannot come back; start it as a new agent")]
    Gone(AgentId),
    #[error("agent {0} is neither unreachable nor gone")]
    NotAbsent(AgentId),
    #[error("the change exceeds 1 MiB; shorten the call, or the agent's --resources and --attributes")]
    TooLarge,
    #[error("{0}")]
    Invalid(String),
}

impl Registry {
    /// The registry of a new cluster.
    pub(crate) fn new(cluster_id: ClusterId) -> Registry {
        Registry {
            cluster_id,
            term: Term::default(),
            agents: BTreeMap::new(),
            unreachable: BTreeMap::new(),
            gone: BTreeMap::new(),
            policy: Policy::default(),
        }
    }

    /// Applies one change. Returns whether the registry changed.
    ///
    /// # Errors
    /// [`Refused`]; nothing is changed then.
    pub(crate) fn apply(&mut self, change: &Change) -> Result<bool, Refused> {
        let gone = change.agent().filter(|id| self.gone.contains_key(*id) && !matches!(change, Change::Forget { .. }));
        if let Some(id) = gone {
            return Err(Refused::Gone(id.clone()));
        }
        match change {
            Change::Admit { id, info } => {
                if self.agents.contains_key(id) || self.unreachable.contains_key(id) {
                    return Err(Refused::AlreadyAdmitted(id.clone()));
                }
                self.agents.insert(id.clone(), info.clone());
            }
            Change::Update { id, info } => {
                let known = self.agents.get_mut(id).ok_or_else(|| Refused::NotAdmitted(id.clone()))?;
                if known == info {
                    return Ok(false);
                }
                known.clone_from(info);
            }
            Change::MarkUnreachable { id, since } => {
                let info = self.agents.remove(id).ok_or_else(|| Refused::NotAdmitted(id.clone()))?;
                self.unreachable.insert(id.clone(), Absent { info, since: *since });
            }
            Change::MarkReachable { id, info } => {
                if self.agents.get(id) == Some(info) {
                    return Ok(false);
                }
                self.unreachable.remove(id);
                self.agents.insert(id.clone(), info.clone());
            }
            Change::Remove { id } => {
                if self.agents.remove(id).is_none() && self.unreachable.remove(id).is_none() {
                    return Err(Refused::NotAdmitted(id.clone()));
                }
            }
            Change::Forget { id } => {
                if self.unreachable.remove(id).is_none() && self.gone.remove(id).is_none() {
                    return Err(Refused::NotAbsent(id.clone()));
                }
            }
            Change::Outdo { term } if self.term > *term => return Ok(false),
            Change::Outdo { term } => self.term = term.next(),
            Change::MarkGone { id, since } => {
                let info = self.agents.remove(id).or_else(|| self.unreachable.remove(id).map(|absent| absent.info));
                let info = info.ok_or_else(|| Refused::NotAdmitted(id.clone()))?;
                self.gone.insert(id.clone(), Absent { info, since: *since });
            }
            Change::Policy(edit) => {
                if let Some(id) =
                    edit.agent().filter(|id| !self.agents.contains_key(*id) && !self.unreachable.contains_key(*id))
                {
                    return Err(Refused::NotAdmitted(id.clone()));
                }
                self.policy.apply(edit).map_err(Refused::Invalid)?;
            }
        }
        if let Change::Remove { id } | Change::Forget { id } | Change::MarkGone { id, .. } = change {
            self.policy.deactivated.remove(id);
        }
        Ok(true)
    }

    /// The approximate size of one agent's entry as JSON; 0 if it has none.
    pub(crate) fn entry_bytes(&self, id: &AgentId) -> usize {
        let absent = || self.unreachable.get(id).or_else(|| self.gone.get(id)).map(|absent| &absent.info);
        let info = self.agents.get(id).or_else(absent);
        info.and_then(|info| serde_json::to_vec(&(id, info)).ok()).map_or(0, |json| json.len())
    }

    /// Writes a file of format 1, as release 0.1.0 did.
    #[cfg(test)]
    pub(crate) fn encode(&self) -> Result<Vec<u8>, serde_json::Error> {
        Ok(crate::replicated::envelope::seal(FORMAT, &serde_json::to_vec(self)?))
    }

    /// Parses the JSON form.
    pub(crate) fn from_json(json: &[u8]) -> Result<Registry, Damaged> {
        serde_json::from_slice(json).map_err(|error| Damaged::Body(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use mesos_protocol::values::{MiB, Ranges};

    use super::*;

    fn id(text: &str) -> AgentId {
        AgentId::new(text).unwrap()
    }

    fn info(name: &str) -> Arc<AgentInfo> {
        let ports = Ranges::from_to(31000, 32000).unwrap();
        let info = AgentInfo::named(name).cpus(8).mem(MiB(1024)).ports(ports).attribute("rack", "r2").domain("eu", "a");
        Arc::new(info.id(id(name)).build())
    }

    fn admitted(name: &str) -> Registry {
        let mut registry = Registry::new(ClusterId::new("c1").unwrap());
        assert_eq!(registry.apply(&Change::Admit { id: id(name), info: info(name) }), Ok(true));
        registry
    }

    #[test]
    fn an_agent_goes_from_admitted_to_unreachable_and_back() {
        let mut registry = admitted("a");
        let since = Duration::from_secs(7);
        assert_eq!(registry.apply(&Change::MarkUnreachable { id: id("a"), since }), Ok(true));
        assert!(registry.agents.is_empty());
        assert_eq!(registry.unreachable[&id("a")], Absent { info: info("a"), since });
        assert_eq!(registry.apply(&Change::MarkReachable { id: id("a"), info: info("a") }), Ok(true));
        assert_eq!(registry, admitted("a"));
    }

    #[test]
    fn changes_that_do_not_fit_are_refused_and_change_nothing() {
        let mut registry = admitted("a");
        let before = registry.clone();
        let refused = [
            Change::Admit { id: id("a"), info: info("a") },
            Change::Update { id: id("b"), info: info("b") },
            Change::MarkUnreachable { id: id("b"), since: Duration::ZERO },
            Change::Remove { id: id("b") },
            Change::Forget { id: id("a") },
        ];
        for change in refused {
            assert!(registry.apply(&change).is_err(), "{change:?}");
        }
        assert_eq!(registry.apply(&Change::Update { id: id("a"), info: info("a") }), Ok(false));
        assert_eq!(registry, before);
    }

    #[test]
    fn an_agent_that_is_gone_does_not_come_back_until_it_is_forgotten() {
        let mut registry = Registry::new(ClusterId::new("c1").unwrap());
        registry.gone.insert(id("a"), Absent { info: info("a"), since: Duration::ZERO });
        let back = Change::MarkReachable { id: id("a"), info: info("a") };
        assert_eq!(registry.apply(&back), Err(Refused::Gone(id("a"))));
        assert_eq!(registry.apply(&Change::Forget { id: id("a") }), Ok(true));
        assert_eq!(registry.apply(&back), Ok(true));
        assert_eq!(registry, admitted("a"));
    }

    #[test]
    fn a_term_that_was_heard_is_outdone_once() {
        let mut registry = admitted("a");
        registry.term = Term(3);
        let outdo = Change::Outdo { term: Term(8) };
        assert_eq!((registry.apply(&outdo), registry.term), (Ok(true), Term(9)));
        assert_eq!((registry.apply(&outdo), registry.term), (Ok(false), Term(9)));
    }

    #[test]
    fn an_unknown_agent_that_returns_is_admitted() {
        let mut registry = Registry::new(ClusterId::new("c1").unwrap());
        assert_eq!(registry.apply(&Change::MarkReachable { id: id("a"), info: info("a") }), Ok(true));
        assert_eq!(registry, admitted("a"));
    }

    #[test]
    fn what_is_written_reads_back_and_every_damaged_byte_is_noticed() {
        let mut registry = admitted("a");
        registry.apply(&Change::Admit { id: id("b"), info: info("b") }).unwrap();
        registry.apply(&Change::MarkUnreachable { id: id("b"), since: Duration::from_millis(1500) }).unwrap();
        registry.term = Term(9);
        let bytes = registry.encode().unwrap();
        let decode = |bytes: &[u8]| crate::replicated::Replicated::from_file(bytes).map(|state| state.registry);
        assert_eq!(decode(&bytes), Ok(Some(registry)));
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert!(decode(&damaged).is_err(), "byte {at}");
            assert!(decode(&bytes[..at]).is_err(), "cut at {at}");
        }
    }
}
