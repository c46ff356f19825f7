//! Limits on marking agents unreachable, which keep a network fault from costing all tasks at once.

use std::collections::BTreeMap;
use std::time::Duration;

use libprocess::collections::LookupMap;
use mesos_protocol::ids::AgentId;

use super::{Effect, Master, Timer, Waiting};
use crate::registrar::registry::Change;

#[derive(Debug, Default)]
pub(crate) struct Removals {
    /// Minimum time between two removals.
    pub(crate) interval: Option<Duration>,
    /// Maximum number of agents that may stay away after a failover.
    pub(crate) recovery_limit: Option<usize>,
    /// Agents that wait for a permit, by order of arrival.
    queue: BTreeMap<u64, AgentId>,
    positions: LookupMap<AgentId, u64>,
    throttled: bool,
}

impl Master {
    /// Marks an agent unreachable, as soon as the rate limit allows.
    pub(super) fn give_up_later(&mut self, id: &AgentId) {
        if self.waiting.contains_key(id) || self.removals.positions.contains_key(id) {
            return;
        }
        self.metrics.slave_unreachable_scheduled.increment();
        let position = self.removals.queue.last_key_value().map_or(0, |(last, _)| last + 1);
        self.removals.queue.insert(position, id.clone());
        self.removals.positions.insert(id.clone(), position);
        if !self.removals.throttled {
            self.on_removal_permit();
        }
    }

    pub(super) fn cancel_removal(&mut self, id: &AgentId) {
        if let Some(position) = self.removals.positions.remove(id) {
            self.removals.queue.remove(&position);
            self.metrics.slave_unreachable_canceled.increment();
        }
    }

    pub(super) fn on_removal_permit(&mut self) {
        self.removals.throttled = false;
        while let Some((_, id)) = self.removals.queue.pop_first() {
            self.removals.positions.remove(&id);
            if self.waiting.contains_key(&id) {
                continue;
            }
            self.waiting.insert(id.clone(), Waiting::Leaving);
            self.change(Change::MarkUnreachable { id, since: self.moment.epoch });
            if let Some(interval) = self.removals.interval {
                self.removals.throttled = true;
                return self.effect(Effect::After(Timer::RemovalPermit, interval));
            }
        }
    }

    /// Gives up the agents that have not reregistered since the failover.
    pub(super) fn on_recovery_timeout(&mut self) {
        let absent: Vec<AgentId> = self.state.recovered.keys().cloned().collect();
        if let Some(limit) = self.removals.recovery_limit.filter(|limit| absent.len() > *limit) {
            return self.effect(Effect::Abort(format!(
                "{} agents did not reregister, but --recovery_agent_removal_limit allows removing {limit}; check the \
                 network, mark them gone, or raise the limit",
                absent.len()
            )));
        }
        for id in absent {
            self.metrics.recovery_slave_removals.increment();
            self.give_up_later(&id);
        }
    }
}
