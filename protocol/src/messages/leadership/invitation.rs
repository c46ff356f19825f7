//! A new leader's call to its agents.

use super::*;

/// From a new leader to a connected agent: reregister now. Not retried: the agent also searches when its leader is silent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Invitation {
    cluster_id: ClusterId,
    term: Term,
}

impl Wire for Invitation {
    const NAME: &'static str = "mesos.invitation";
    const VERSION: u16 = 1;

    precompiled_codec!();
}

impl Invitation {
    /// An invitation from the leader of this term.
    pub fn new(cluster_id: ClusterId, term: Term) -> Invitation {
        Invitation { cluster_id, term }
    }

    /// Whether the sender has succeeded the leader of `term` in that cluster.
    pub fn supersedes(&self, cluster_id: &ClusterId, term: Term) -> bool {
        self.cluster_id == *cluster_id && self.term > term
    }
}
