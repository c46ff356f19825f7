//! The master's state machine, without actors, clocks or I/O. `master_actor.rs` applies its effects.
//!
//! ```text
//!   from agents ─ on_register, on_pong, ... ┐            ┌ Effect::ToAgent, ToFramework ─▶ lines
//!   from schedulers ─ on_subscribe, ... ────┼─▶ State ──▶┤ Effect::Fact ─────────────────▶ allocator
//!   from allocator ─ on_allocated ──────────┤            ├ Effect::Change ───────────────▶ registrar
//!   from registrar ─ on_applied ────────────┘            └ Effect::After, Cancel ────────▶ timers
//! ```

mod accept;
mod agent_limits;
mod agents;
mod authorization;
mod calls;
mod drain;
mod executors;
mod foreign;
mod frameworks;
mod health;
mod hooks;
mod launch;
mod maintenance;
mod offers;
mod operations;
mod ownership;
mod pings;
mod policy;
mod reconcile;
mod recover;
mod removals;
mod reservations;
mod returns;
mod revocation;
mod secrets;
mod tasks;
mod terms;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::time::Duration;

use libprocess::{Address, collections::LookupMap, conditions::Kind};
use mesos_allocator::AgentFacts;
use mesos_allocator::constraints::PatternLimits;
use mesos_protocol::ids::{AgentId, ClusterId, FrameworkId, InvalidId, OfferId, OperationId, Term, UpdateUuid};
use mesos_protocol::messages::operations::ToAgent as Command;
use mesos_protocol::messages::{master_agent, master_scheduler};

pub(crate) use offers::Rescind;
pub(crate) use returns::Returning;

use crate::access::agents::EnforcingAgents;
use crate::allocator::{Allocation, Fact};
use crate::metrics::Metrics;
use crate::operator::Refusal;
use crate::registrar::registry::Change;
use crate::state::{Agent, Health, State, TaskKey};
pub(crate) use pings::Census;

/// Settings that are fixed while this master leads, except that the term may rise.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    /// Random, and the prefix of the ids that this master assigns.
    pub(crate) master_id: String,
    pub(crate) cluster_id: ClusterId,
    pub(crate) term: Term,
    /// `--agent_ping_timeout`.
    pub(crate) ping_interval: Duration,
    /// `--max_agent_ping_timeouts`.
    pub(crate) missed_pings_max: u32,
    pub(crate) agent_reregister_timeout: Duration,
    pub(crate) offer_timeout: Option<Duration>,
    pub(crate) heartbeat_interval: Duration,
    pub(crate) root_submissions: bool,
    pub(crate) domain: Option<mesos_protocol::agent::Domain>,
    pub(crate) require_agent_domain: bool,
    pub(crate) completed_frameworks_max: usize,
    pub(crate) completed_tasks_max: usize,
    pub(crate) unreachable_tasks_max: usize,
    /// How large regular expressions of offer constraints may become.
    pub(crate) pattern_limits: PatternLimits,
    /// Age and count limits for unreachable and gone agents in the registry.
    pub(crate) absent_age_max: Duration,
    pub(crate) absent_agents_max: usize,
}

impl Settings {
    /// The time without a pong that makes an agent unreachable.
    fn ping_timeout(&self) -> Duration {
        self.ping_interval.saturating_mul(self.missed_pings_max)
    }
}

/// The time at which a message is handled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Moment {
    /// On the node's clock.
    pub(crate) now: Duration,
    /// Since the Unix epoch.
    pub(crate) epoch: Duration,
}

/// A side effect for the actor to apply.
#[derive(Clone, Debug)]
pub(crate) enum Effect {
    /// Send to a connected agent.
    ToAgent(AgentId, master_agent::ToAgent),
    /// Sends this to a connected agent, in order with its other messages.
    Executors(AgentId, mesos_protocol::messages::executors::ToAgent),
    /// Launches tasks on a connected agent, with the values of the secrets that they reference.
    LaunchWithSecrets(AgentId, mesos_access::secrets::messages::Launch, mesos_access::secrets::Values),
    /// Ask the hooks about the waiting launch with this ticket; then [`Master::on_reviewed`].
    Review(AgentId, u64),
    /// Send to a connected framework.
    ToFramework(FrameworkId, master_scheduler::ToScheduler),
    /// Send once to an agent that has no outbox.
    AnswerAgent(Address, master_agent::ToAgent),
    /// Send once to a framework that has no outbox.
    AnswerFramework(Address, master_scheduler::ToScheduler),
    /// Create an outbox to this address and monitor that incarnation.
    AgentConnected(AgentId, Address),
    /// Drop the agent's outbox.
    AgentDisconnected(AgentId),
    /// Create an outbox to this address and monitor that incarnation.
    FrameworkConnected(FrameworkId, Address),
    /// Drop the framework's outbox.
    FrameworkDisconnected(FrameworkId),
    /// A framework has pending reconciliation: call [`Master::answer_some`] while its outbox has capacity.
    Answer(FrameworkId),
    /// Tell the allocator.
    Fact(Fact),
    /// Make this durable; then [`Master::on_applied`].
    Change(Change),
    /// Start a timer, replacing one with the same name.
    After(Timer, Duration),
    /// Cancel a timer.
    Cancel(Timer),
    /// Send a command to a connected agent.
    Command(AgentId, Command),
    /// Send a command once to an agent without a link.
    CommandAt(Address, Command),
    /// Answer the operator request with this ticket.
    Reply(u64, Result<(), Refusal>),
    /// Stop the master process, for this reason.
    Abort(String),
}

/// Names a timer.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Timer {
    /// An offer has been outstanding for `--offer_timeout`.
    Offer(OfferId),
    /// A framework has been disconnected for its failover timeout.
    Failover(FrameworkId),
    /// An agent is disconnected for `--agent_reregister_timeout`.
    Reregister(AgentId),
    /// This master has led for `--agent_reregister_timeout`.
    Recovery,
    /// An inverse offer reaches `--offer_timeout`.
    InverseOffer(FrameworkId, OfferId),
    /// The grace period of a revoked or drained task is over.
    Eviction(TaskKey),
    /// A graceful drain reaches its deadline.
    Drain(AgentId),
    /// An agent has not repeated the report of its conditions.
    Conditions(AgentId),
    /// An agent of another cluster has stopped asking to reregister.
    Foreign(AgentId),
    /// `--agent_removal_rate_limit` allows the next removal.
    RemovalPermit,
    /// Some agents are due for a ping.
    Pings,
    /// The next part of a large allocation becomes offers.
    Allocation,
}

impl fmt::Display for Timer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Timer::Offer(id) => write!(f, "offer {id}"),
            Timer::Failover(id) => write!(f, "fail-over of {id}"),
            Timer::Reregister(id) => write!(f, "re-registration of {id}"),
            Timer::Recovery => f.write_str("recovery"),
            Timer::InverseOffer(_, id) => write!(f, "inverse offer {id}"),
            Timer::Eviction((framework, task)) => write!(f, "eviction of {framework}/{task}"),
            Timer::Drain(id) => write!(f, "drain of {id}"),
            Timer::Conditions(id) => write!(f, "conditions of {id}"),
            Timer::Foreign(id) => write!(f, "foreign agent {id}"),
            Timer::RemovalPermit => f.write_str("removal permit"),
            Timer::Pings => f.write_str("pings"),
            Timer::Allocation => f.write_str("allocation"),
        }
    }
}

/// An agent transition that waits for a registry commit.
#[derive(Clone, Debug)]
pub(crate) enum Waiting {
    /// A new agent.
    Joining(Returning),
    /// A reregistering agent.
    Returning(Box<Returning>),
    /// An agent that timed out or unregistered.
    Leaving,
}

/// Decides all that concerns agents, frameworks, offers and tasks.
pub(crate) struct Master {
    pub(crate) settings: Settings,
    pub(crate) state: State,
    /// When the present message is handled.
    pub(crate) moment: Moment,
    pub(crate) metrics: Metrics,
    /// Holds `--acls`.
    pub(crate) approver: mesos_http::acl::Approver,
    pub(crate) ownership: ownership::Ownership,
    pub(crate) enforcing_agents: EnforcingAgents,
    /// Decrypts secrets. The leader sets it.
    pub(crate) vault: Option<crate::access::secrets::Vault>,
    pub(crate) reviews: hooks::Reviews,
    /// `--roles`.
    pub(crate) allowed_roles: crate::config::AllowedRoles,
    /// Agents with a registry change in flight, and the transition that follows it.
    waiting: BTreeMap<AgentId, Waiting>,
    /// Those among them whose address another agent took meanwhile: they are removed next.
    replaced: BTreeSet<AgentId>,
    effects: Vec<Effect>,
    /// Pending reconciliation requests, by framework.
    questions: LookupMap<FrameworkId, reconcile::Questions>,
    /// The allocator incarnation that received the full state; 0 before the first.
    generation: u64,
    /// The sequence number of the latest fact for the allocator.
    facts: u64,
    /// The number of the last allocation processed from that incarnation.
    taken: u64,
    agents_made: u64,
    frameworks_made: u64,
    offers_made: u64,
    executors_made: u64,
    /// The highest term above this master's that a peer in the cluster has reported.
    heard_term: Term,
    /// The master is shutting down and makes no more offers.
    pub(crate) closing: bool,
    commands_sent: u64,
    /// Locates the unacknowledged operations that have an id.
    operation_ids: LookupMap<FrameworkId, BTreeMap<OperationId, (AgentId, UpdateUuid)>>,
    /// One entry for each policy edit and `MarkGone` that is being stored, with the operator request behind it.
    tickets: VecDeque<Option<u64>>,
    /// Agents that are being stored as drained.
    finishing_drains: BTreeSet<AgentId>,
    /// Deactivated agents by host name and port, so that a new id inherits the setting.
    deactivated_hosts: BTreeMap<(String, u16), AgentId>,
    /// `--ignored_agent_conditions`.
    pub(crate) ignored_conditions: Vec<Kind>,
    /// The excluded agents that count against the limit.
    limited_exclusions: BTreeSet<AgentId>,
    /// Tasks that are being killed for a guarantee.
    revoking: BTreeSet<TaskKey>,
    /// Revocation plans from before this fact are stale.
    replan_at: u64,
    pub(crate) removals: removals::Removals,
    pings: pings::Schedule,
    /// Whether the mailbox was backed up when the last timer fired.
    pub(crate) is_overloaded: bool,
    /// The part of the allocator's last decision that is not offered yet.
    unoffered: Option<Allocation>,
}

impl Master {
    /// Takes the pending effects, in order.
    pub(crate) fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }

    /// A timer fired.
    pub(crate) fn on_timer(&mut self, timer: Timer) {
        match timer {
            Timer::Offer(id) => self.rescind(&id, Rescind::Timeout),
            Timer::Failover(id) => self.on_failover_timeout(&id),
            Timer::Reregister(id) => self.give_up_later(&id),
            Timer::Recovery => self.on_recovery_timeout(),
            Timer::InverseOffer(framework, id) => self.rescind_inverse(&framework, id),
            Timer::Eviction(task) => self.on_eviction_due(task),
            Timer::Drain(id) => self.apply_activation(&id),
            Timer::Conditions(id) => self.set_health(&id, Health::default()),
            Timer::Foreign(id) => drop(self.state.foreign.remove(&id)),
            Timer::RemovalPermit => self.on_removal_permit(),
            Timer::Pings => self.on_pings_due(),
            Timer::Allocation => self.offer_some(),
        }
    }

    fn effect(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    fn tell_agent(&mut self, id: &AgentId, message: master_agent::ToAgent) {
        self.effects.push(Effect::ToAgent(id.clone(), message));
    }

    /// Sends the message if the framework is connected, and returns whether it is.
    fn tell_framework(&mut self, id: &FrameworkId, message: master_scheduler::ToScheduler) -> bool {
        let connected = self.state.frameworks.get(id).is_some_and(|framework| framework.connected);
        if connected {
            self.effects.push(Effect::ToFramework(id.clone(), message));
        }
        connected
    }

    fn fact(&mut self, fact: Fact) {
        self.facts += 1;
        self.effects.push(Effect::Fact(fact));
    }

    fn change(&mut self, change: Change) {
        self.effects.push(Effect::Change(change));
    }

    /// Tells the allocator of an agent that it does not know.
    fn feed_agent(&mut self, id: &AgentId) {
        let Some(agent) = self.state.agents.get(id) else { return };
        let mut used = self.state.used_on(agent);
        for offer in agent.offers.iter().filter_map(|id| self.state.offers.get(id)) {
            used.entry(offer.framework.clone()).or_default().add(&offer.resources);
        }
        let (active, unavailability) = (agent.is_active(), agent.unavailability);
        let excluded = agent.health.is_excluded();
        self.fact(added(id, agent, used.into_iter().collect()));
        let fed_at = self.facts;
        if let Some(agent) = self.state.agents.get_hidden_mut(id) {
            agent.fed_at = fed_at;
        }
        if unavailability.is_some() {
            self.fact(Fact::Unavailability { id: id.clone(), unavailability });
        }
        if excluded {
            self.fact(Fact::AgentExcluded { id: id.clone(), excluded });
        }
        if !active {
            self.fact(Fact::AgentActive { id: id.clone(), active: false });
        }
    }

    /// Drops a message whose sender is not connected or does not match the id that it claims.
    fn drop_message(&self, what: &str, of: &dyn fmt::Display) {
        self.metrics.dropped_messages.increment();
        tracing::debug!(what, %of, "dropped a message from a sender that is not connected");
    }
}

fn added(id: &AgentId, agent: &Agent, used: Vec<(FrameworkId, mesos_protocol::resources::Resources)>) -> Fact {
    let facts = Box::new(AgentFacts::of(&agent.info));
    Fact::AgentAdded { id: id.clone(), facts, total: agent.info.resources.clone(), used }
}

/// Parses an id generated by this master. It starts with a uuid, so it is valid.
fn given<Id: std::str::FromStr<Err = InvalidId>>(text: String) -> Option<Id> {
    text.parse().inspect_err(|error| tracing::error!(%error, "cannot generate an id")).ok()
}

#[cfg(test)]
mod tests;
