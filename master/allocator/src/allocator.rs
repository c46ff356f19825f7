//! The state machine: settings, lookups, and the inputs that concern neither a framework nor an agent alone.

mod agents;
mod frameworks;
mod quota;
mod resources;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use indexmap::IndexMap;
use mesos_protocol::ids::{AgentId, FrameworkId};
use mesos_protocol::resources::{Name, ResourceQuantities};
use mesos_protocol::roles::Role;
use mesos_protocol::values::Scalar;

pub use quota::QuotaConfig;

use crate::amounts::Amounts;
use crate::error::Error;
use crate::filters::{Moment, RefusedStore};
use crate::framework::Framework;
use crate::ledger::Ledger;
use crate::metrics::Counters;
use crate::options::Options;
use crate::slots::{Slot, SlotSet, Slots};
use crate::sorter::Sorter;

/// Decides which resources are offered to which framework.
///
/// Each input has a method; [`run`](Allocator::run) and [`run_all`](Allocator::run_all) give the offers to make. Time is the
/// time since any fixed start, the same for all inputs. Equal inputs, times and draws give equal results.
#[derive(Debug)]
pub struct Allocator {
    pub(crate) options: Options,
    pub(crate) ledger: Ledger,
    pub(crate) frameworks: Slots<Framework>,
    pub(crate) framework_slots: IndexMap<FrameworkId, Slot>,
    pub(crate) agent_slots: IndexMap<AgentId, Slot>,
    pub(crate) refused: RefusedStore,
    /// The latest client generation assigned. Filters of a client's older generations are invalid.
    pub(crate) generation: u32,
    /// Batches finished.
    pub(crate) batch: u32,
    pub(crate) pending: Pending,
    pub(crate) pause: Pause,
    /// Agents with scheduled maintenance.
    pub(crate) maintenance: SlotSet,
    /// Top-level roles with quota.
    pub(crate) quota_roles: BTreeSet<Slot>,
    pub(crate) counters: Counters,
}

/// Candidate agents for the next run.
#[derive(Debug, Default)]
pub(crate) struct Pending {
    pub(crate) all: bool,
    pub(crate) some: BTreeSet<Slot>,
}

/// The reasons for which allocation is paused.
#[derive(Debug, Default)]
pub(crate) struct Pause {
    /// Paused by the master.
    pub(crate) asked: bool,
    /// After a failover: paused until this many agents have reregistered, or until this time.
    pub(crate) recovery: Option<(usize, Duration)>,
}

impl Allocator {
    /// An empty allocator.
    pub fn new(options: Options) -> Allocator {
        Allocator {
            ledger: Ledger::new(Sorter::new(Arc::clone(&options.policy))),
            options,
            frameworks: Slots::default(),
            framework_slots: IndexMap::new(),
            agent_slots: IndexMap::new(),
            refused: RefusedStore::default(),
            generation: 0,
            batch: 0,
            pending: Pending::default(),
            pause: Pause::default(),
            maintenance: SlotSet::default(),
            quota_roles: BTreeSet::new(),
            counters: Counters::default(),
        }
    }

    /// The settings.
    pub fn options(&self) -> &Options {
        &self.options
    }

    // ---- pause ---------------------------------------------------------------------------------------------------

    /// Recovers after a failover. Sets the registry's quotas and, if there are any, pauses offers until enough of
    /// `agents_expected` agents have reregistered or `recovery_timeout` has passed.
    ///
    /// Cost: the number of quotas.
    ///
    /// # Errors
    /// As [`update_quota`](Allocator::update_quota), which is done for each of them; earlier ones stay set.
    pub fn recover(
        &mut self,
        agents_expected: usize,
        quotas: impl IntoIterator<Item = (Role, QuotaConfig)>,
        now: Duration,
    ) -> Result<(), Error> {
        for (role, quota) in quotas {
            self.update_quota(&role, &quota)?;
        }
        let needed = (agents_expected as f64 * self.options.recovery_factor) as usize;
        if !self.quota_roles.is_empty() && needed > self.agent_slots.len() {
            self.pause.recovery = Some((needed, now.saturating_add(self.options.recovery_timeout)));
        }
        Ok(())
    }

    /// Pauses allocation. Run requests are discarded until [`resume`](Allocator::resume). Constant cost.
    pub fn pause(&mut self) {
        self.pause.asked = true;
    }

    /// Resumes allocation, also ending a recovery pause. Constant cost.
    pub fn resume(&mut self) {
        self.pause = Pause::default();
    }

    /// Whether runs are stopped, by [`pause`](Allocator::pause) or by a recovery that waits for agents.
    pub fn is_paused(&self, now: Duration) -> bool {
        self.pause.asked || self.pause.recovery.is_some_and(|(_, until)| now < until)
    }

    /// Whether an input has requested a run before the next batch. Constant cost.
    pub fn wants_run(&self) -> bool {
        self.pending.all || !self.pending.some.is_empty()
    }

    /// Includes an agent in the next [`run`](Allocator::run). An unknown agent is ignored.
    pub fn request_run(&mut self, agent: &AgentId) {
        if let Some(&slot) = self.agent_slots.get(agent) {
            self.ask_for(slot);
        }
    }

    pub(crate) fn ask_for_all(&mut self) {
        self.pending.all = !self.pause.asked && self.pause.recovery.is_none();
    }

    pub(crate) fn ask_for(&mut self, agent: Slot) {
        if !self.pause.asked && self.pause.recovery.is_none() {
            self.pending.some.insert(agent);
        }
    }

    // ---- settings ------------------------------------------------------------------------------------------------

    /// Sets weights of role paths; a path that ends in `/.` means the role itself among the roles below it. Takes effect at
    /// the next run and does not trigger one.
    ///
    /// Cost: logarithmic for each; all ranks become stale.
    ///
    /// # Errors
    /// [`Error::InvalidWeight`] if one is not above 0; then none is set.
    pub fn update_weights<'a>(&mut self, weights: impl IntoIterator<Item = (&'a str, f64)>) -> Result<(), Error> {
        let weights: Vec<_> = weights.into_iter().collect();
        if let Some((role, weight)) = weights.iter().find(|(_, weight)| !(weight.is_finite() && *weight > 0.0)) {
            return Err(Error::InvalidWeight { role: (*role).to_owned(), weight: *weight });
        }
        for (role, weight) in weights {
            self.ledger.sorter.set_weight(role, weight);
        }
        Ok(())
    }

    /// The weights that were set.
    pub fn weights(&self) -> &BTreeMap<String, f64> {
        self.ledger.sorter.weights()
    }

    /// Sets which host names get offers; absent: all, empty: none. Does not trigger a run. Constant cost.
    pub fn update_whitelist(&mut self, hostnames: Option<BTreeSet<String>>) {
        self.options.whitelist = hostnames;
    }

    // ---- reports -------------------------------------------------------------------------------------------------

    /// The dominant share of a role among its siblings, or its rank's share under another policy. Constant cost.
    pub fn role_share(&self, role: &Role) -> Option<f64> {
        let sorter = &self.ledger.sorter;
        sorter.find_role(role.as_str()).map(|slot| sorter.role_rank(slot).share)
    }

    /// The share of a framework within a role. Constant cost.
    #[cfg(test)]
    pub(crate) fn framework_share(&self, framework: &FrameworkId, role: &Role) -> Option<f64> {
        let client = self.client(framework, role)?;
        Some(self.ledger.sorter.client_rank(client).share)
    }

    /// An agent's resources that are neither offered nor allocated, plus all shared ones. Constant cost.
    pub fn free_on(&self, agent: &AgentId) -> Option<&mesos_protocol::resources::Resources> {
        Some(&self.ledger.agents[self.agent_slot(agent).ok()?].free)
    }

    /// How many agents are known.
    pub fn agents(&self) -> usize {
        self.agent_slots.len()
    }

    /// How many frameworks are known.
    pub fn frameworks(&self) -> usize {
        self.framework_slots.len()
    }

    /// The roles that exist because a framework, a reservation, a quota or a role below refers to them, by path.
    pub fn roles(&self) -> BTreeSet<Role> {
        let roles = self.ledger.sorter.roles.iter();
        roles.filter(|(slot, _)| *slot != crate::sorter::ROOT).map(|(_, node)| node.path.clone()).collect()
    }

    // ---- lookups -------------------------------------------------------------------------------------------------

    pub(crate) fn agent_slot(&self, agent: &AgentId) -> Result<Slot, Error> {
        self.agent_slots.get(agent).copied().ok_or_else(|| Error::AgentUnknown(agent.clone()))
    }

    pub(crate) fn framework_slot(&self, framework: &FrameworkId) -> Result<Slot, Error> {
        self.framework_slots.get(framework).copied().ok_or_else(|| Error::FrameworkUnknown(framework.clone()))
    }

    pub(crate) fn client(&self, framework: &FrameworkId, role: &Role) -> Option<Slot> {
        let slot = self.framework_slots.get(framework)?;
        Some(self.frameworks[*slot].member(role)?.client)
    }

    pub(crate) fn moment(&self, now: Duration) -> Moment {
        Moment { now, batch: self.batch }
    }

    /// Invalidates all of a client's filters in constant time.
    pub(crate) fn void_filters(&mut self, client: Slot) {
        self.generation = self.generation.wrapping_add(1);
        self.ledger.sorter.clients[client].wants.generation = self.generation;
    }

    /// Amounts by name, those at or below zero left out.
    pub(crate) fn quantities(&self, amounts: &Amounts) -> ResourceQuantities {
        let mut quantities = ResourceQuantities::none();
        for (name, amount) in amounts.iter() {
            quantities.add_one(&Name::new(self.ledger.sorter.names.name(name)), Scalar::from_thousandths(amount));
        }
        quantities
    }
}
