//! Terms: a master whose registry is older than its cluster, because a copy of it was put back, hears so and goes on above.

use mesos_protocol::ids::{ClusterId, FrameworkId, Term};

use super::{Master, Rescind};
use crate::registrar::registry::Change;

/// No cluster had so many masters since the copy was made: who says so is mistaken, and would bring the terms to their end.
const MASTERS_MAX: u64 = 1 << 32;

impl Master {
    /// An agent or a framework has heard a master of that term, and believes nothing of a lower one.
    pub(crate) fn on_heard_term(&mut self, cluster_id: &ClusterId, heard: Term) {
        let own = self.settings.term;
        if *cluster_id != self.settings.cluster_id || heard <= own {
            return;
        }
        if heard.0 - own.0 > MASTERS_MAX {
            return tracing::warn!(%heard, %own, "ignoring an implausible term");
        }
        self.heard_term = self.heard_term.max(heard);
        self.change(Change::Outdo { term: heard });
    }

    /// Whether somebody has heard a higher term, and this master's is being raised.
    pub(super) fn is_outdone(&self) -> bool {
        self.heard_term >= self.settings.term
    }

    /// The registry has a term above that one. Agents that listen already go on to listen; frameworks believe one term only,
    /// so they begin anew.
    pub(super) fn on_outdone(&mut self, heard: Term) {
        if self.settings.term > heard {
            return;
        }
        self.settings.term = heard.next();
        tracing::warn!(
            %heard, term = %self.settings.term,
            "raised the term: the cluster has seen a higher one, as happens after a restore"
        );
        let connected = self.state.frameworks.iter().filter(|(_, framework)| framework.connected);
        for id in connected.map(|(id, _)| id.clone()).collect::<Vec<FrameworkId>>() {
            self.rescind_of(&id, Rescind::FailedOver);
            self.greet_framework(&id);
        }
    }
}
