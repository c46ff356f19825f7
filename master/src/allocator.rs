//! The actor that runs the pure allocator on its own thread.
//!
//! Receives `Facts` from the master, one message at a time, `Batch` from its timer, and `Metrics` requests.
//! Sends `AllocatorStarted` and `Allocated` to the master. Only one `Allocated` is outstanding until a later `Facts`
//! acknowledges it.
//! Each incarnation starts empty and offers nothing until the master has sent the full state; it never queries the master.
//! Fails when a fact contradicts its state. The next incarnation then receives the full state again.

mod facts;
pub(crate) mod whitelist;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use libprocess::prelude::*;
use libprocess::{collections::Collect, metrics::Timer};
use mesos_allocator::{Allocated, Draws, InverseOffer, Options, Victim};
use mesos_protocol::resources::{ResourceQuantities, Resources};
use mesos_protocol::roles::Role;
use serde_json::json;

pub(crate) use facts::{Fact, Feed};

use crate::master_actor;

#[derive(Clone)]
pub(crate) struct Args {
    /// The recipient of allocations.
    pub(crate) master: Pid<master_actor::Message>,
    /// The settings of the pure allocator; the interval of its batches among them.
    pub(crate) options: Options,
    /// Injected fault for tests: drops the filters of declined offers.
    pub(crate) forgets_filters: bool,
    pub(crate) whitelist: Option<PathBuf>,
    pub(crate) revocation: bool,
}

type Read = dyn FnOnce(&mesos_allocator::Allocator, Duration) + Send;

/// A read of the allocator's state at the current time.
pub(crate) struct Query(Box<Read>);

impl Query {
    pub(crate) fn new<T: Send + 'static>(
        reply: Reply<T>,
        read: impl FnOnce(&mesos_allocator::Allocator, Duration) -> T + Send + 'static,
    ) -> Query {
        Query(Box::new(move |allocator, now| {
            if reply.is_wanted() {
                reply.send(read(allocator, now));
            }
        }))
    }
}

impl std::fmt::Debug for Query {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Query")
    }
}

#[derive(Debug)]
pub(crate) enum Message {
    /// The changes since the last message, or the full state for a new incarnation.
    Facts {
        /// The allocator incarnation, assigned by the master in the first message.
        generation: u64,
        /// Whether the facts are a full snapshot that replaces the previous state.
        all: bool,
        /// Number of the last fact.
        upto: u64,
        /// Number of the last [`Allocation`] that the master has processed.
        taken: u64,
        /// In this order.
        facts: Vec<Fact>,
        /// Answered after the facts.
        queries: Vec<Query>,
        /// Sent once the facts are applied.
        reply: Reply<()>,
    },
    /// The allocation interval has elapsed: run over all agents.
    Batch,
    /// It is time to read the whitelist.
    WhitelistDue,
    /// The whitelist was read.
    Whitelist(Result<BTreeSet<String>, String>),
    /// A send that waited for mailbox capacity has finished; false if the master is gone.
    Told(bool),
    /// A metrics request.
    Metrics {
        /// The metrics, by name.
        reply: Reply<BTreeMap<String, f64>>,
    },
}

/// What the allocator decided.
#[derive(Debug)]
pub(crate) struct Allocation {
    /// The allocator incarnation that made it.
    pub(crate) generation: u64,
    /// The sequence number within the incarnation, from 1.
    pub(crate) number: u64,
    /// The last fact that was known when it was decided.
    pub(crate) seen: u64,
    /// What is to be offered.
    pub(crate) allocated: Vec<Allocated>,
    pub(crate) inverse_offers: Vec<InverseOffer>,
    /// What frameworks must give back for quota.
    pub(crate) victims: Vec<Victim>,
    /// The consumed quota of the victims' top-level roles.
    pub(crate) consumed: BTreeMap<Role, ResourceQuantities>,
}

/// Owns totals, allocations, filters and suppressions.
pub(crate) struct Allocator {
    args: Args,
    known: Option<Known>,
    /// How long runs take, and how long they wait to begin.
    run_times: Timer,
    run_latencies: Timer,
}

/// The window of the run time metrics, as in Mesos.
const TIMES_WINDOW: Duration = mins(60);

const WHITELIST_INTERVAL: Duration = secs(5);

/// Maximum roles listed when the actor is inspected.
const SHOWN_MAX: usize = 20;

/// Metrics that come later than this are left out.
const METRICS_WITHIN: Duration = secs(10);

/// An incarnation's state after the first snapshot.
pub(crate) struct Known {
    generation: u64,
    seen: u64,
    /// Number of the last decision that was sent.
    sent: u64,
    /// The number of the last allocation that the master acknowledged.
    taken: u64,
    /// A batch is due, and waits until the last allocation is acknowledged.
    batch_due: bool,
    /// Since when a run is wanted.
    wanted_since: Option<Duration>,
    /// Roles whose new quota may conflict with outstanding offers.
    changed_quotas: BTreeSet<Role>,
    revocation: bool,
    allocator: mesos_allocator::Allocator,
}

impl Actor for Allocator {
    type Args = Args;
    type Message = Message;

    async fn start(args: Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let (master, started) = (args.master.clone(), master_actor::Message::AllocatorStarted { allocator: ctx.me() });
        // Wait for mailbox capacity in the background. If the master is gone, this incarnation stops with it.
        ctx.pipe(async move { master.send(started).await.is_ok() }, Message::Told);
        ctx.every(args.options.allocation_interval.max(Duration::from_millis(1)), "batch", || Message::Batch);
        let (node, me) = (ctx.node(), ctx.me());
        let metrics = node.metrics();
        let timer = |name| metrics.timer(&format!("allocator/mesos/{name}"), TIMES_WINDOW, node.clock());
        let (run_times, run_latencies) = (timer("allocation_run_ms"), timer("allocation_run_latency_ms"));
        metrics.ask_all("allocator/mesos", move || {
            let me = me.clone();
            async move {
                let values = me.ask(|reply| Message::Metrics { reply }, METRICS_WITHIN).await;
                values.map_err(|error| error.to_string())
            }
        });
        read_whitelist(&args, ctx);
        Ok(Allocator { args, known: None, run_times, run_latencies })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Facts { generation, all, upto, taken, facts, queries, reply } => {
                let facts = if self.args.forgets_filters { without_filters(facts) } else { facts };
                let news = News { generation, upto, taken, facts };
                self.on_facts(all, news, ctx)?;
                if let Some(known) = &self.known {
                    queries.into_iter().for_each(|Query(read)| read(&known.allocator, ctx.clock().now()));
                }
                reply.send(());
            }
            Message::WhitelistDue => read_whitelist(&self.args, ctx),
            Message::Whitelist(hostnames) => self.on_whitelist(hostnames, ctx),
            Message::Batch => {
                if let Some(known) = &mut self.known {
                    known.batch_due = true;
                }
            }
            Message::Told(true) => {}
            Message::Metrics { reply } => {
                let values = self.known.as_ref().map(|known| known.allocator.metrics(ctx.clock().now(), ctx.mailbox_len()));
                reply.send(values.unwrap_or_default());
                return Ok(());
            }
            Message::Told(false) => return Err(Exit::failed("the master actor is not running")),
        }
        self.run(ctx);
        Ok(())
    }

    /// Lists the twenty roles with the largest shares.
    fn inspect(&self) -> Inspection {
        let policy = self.args.options.policy.name();
        let Some(Known { generation, seen, sent, taken, batch_due, allocator, .. }) = &self.known else {
            return Inspection(json!({ "policy": policy, "waits_for": "all that the master knows" }));
        };
        let roles = allocator.roles();
        let count = roles.len();
        let mut shares: Vec<_> = roles.iter().map(|role| (role, allocator.role_share(role).unwrap_or_default())).collect();
        shares.sort_by(|(_, one), (_, other)| other.total_cmp(one));
        shares.truncate(SHOWN_MAX);
        let shares: Vec<_> = shares.into_iter().map(|(role, share)| json!({ "role": role, "share": share })).collect();
        Inspection(json!({
            "policy": policy,
            "agents": allocator.agents(),
            "frameworks": allocator.frameworks(),
            "roles": count,
            "largest_shares": shares,
            "filters": allocator.filters_installed(),
            "generation": generation,
            "facts_seen": seen,
            "decisions_sent": sent,
            "decisions_taken": taken,
            "batch_due": batch_due,
        }))
    }
}

/// A `Facts` message without its reply handle.
struct News {
    generation: u64,
    upto: u64,
    taken: u64,
    facts: Vec<Fact>,
}

fn read_whitelist(args: &Args, ctx: &mut Context<Allocator>) {
    if let Some(path) = args.whitelist.clone() {
        ctx.pipe(whitelist::read(ctx.node(), path), Message::Whitelist);
    }
}

impl Allocator {
    fn on_whitelist(&mut self, hostnames: Result<BTreeSet<String>, String>, ctx: &mut Context<Self>) {
        ctx.after(WHITELIST_INTERVAL, "whitelist", Message::WhitelistDue);
        match hostnames {
            Ok(hostnames) => self.args.options.whitelist = Some(hostnames),
            Err(error) => tracing::warn!("{error}; keeping the previous list"),
        }
        if let Some(known) = &mut self.known {
            known.allocator.update_whitelist(self.args.options.whitelist.clone());
        }
    }

    fn on_facts(&mut self, all: bool, news: News, ctx: &mut Context<Self>) -> Result<(), Exit> {
        if all {
            self.known =
                Some(Known { revocation: self.args.revocation, ..Known::new(self.args.options.clone(), news.generation) });
        }
        // Ignore facts addressed to an earlier incarnation.
        let Some(known) = self.known.as_mut().filter(|known| known.generation == news.generation) else { return Ok(()) };
        known
            .hear(news.upto, news.taken, news.facts, ctx.clock().now())
            .map_err(|why| Exit::failed(format_args!("the master's update conflicts with the allocator's state: {why}")))?;
        match cfg!(debug_assertions) {
            true => known.check().map_err(|why| Exit::failed(format_args!("allocator invariant violated: {why}"))),
            false => Ok(()),
        }
    }

    /// Allocates, if a run is due and the last allocation was acknowledged.
    fn run(&mut self, ctx: &mut Context<Self>) {
        let Some(known) = self.known.as_mut() else { return };
        if !known.batch_due && !known.allocator.wants_run() {
            return;
        }
        let (clock, random) = (ctx.clock(), ctx.random());
        let begun = clock.now();
        let wanted_since = *known.wanted_since.get_or_insert(begun);
        if known.sent != known.taken {
            return;
        }
        known.wanted_since = None;
        self.run_latencies.record(begun.saturating_sub(wanted_since));
        let batch = std::mem::take(&mut known.batch_due);
        let decision = known.decide(begun, batch, &mut || random.bits());
        self.run_times.record(clock.now().saturating_sub(begun));
        let Some(allocation) = decision else { return };
        if let Err(error) = self.args.master.tell(master_actor::Message::Allocated(allocation)) {
            let (master, message) = (self.args.master.clone(), error.into_inner());
            ctx.pipe(async move { master.send(message).await.is_ok() }, Message::Told);
        }
    }
}

/// Strips the filters, for the injected fault.
fn without_filters(mut facts: Vec<Fact>) -> Vec<Fact> {
    for fact in &mut facts {
        if let Fact::Recovered { filters, .. } = fact {
            *filters = None;
        }
    }
    facts
}

impl Known {
    /// The empty state to which a snapshot is applied.
    pub(crate) fn new(options: Options, generation: u64) -> Known {
        let allocator = mesos_allocator::Allocator::new(options);
        Known {
            generation,
            seen: 0,
            sent: 0,
            taken: 0,
            batch_due: true,
            wanted_since: None,
            changed_quotas: BTreeSet::new(),
            revocation: false,
            allocator,
        }
    }

    /// Applies one `Facts` message.
    pub(crate) fn hear(
        &mut self,
        upto: u64,
        taken: u64,
        facts: Vec<Fact>,
        now: Duration,
    ) -> Result<(), mesos_allocator::Error> {
        (self.seen, self.taken) = (upto, taken);
        facts.into_iter().try_for_each(|fact| self.learn(fact, now))
    }

    /// Runs the allocator. Returns `None` if there is nothing to offer or revoke.
    pub(crate) fn decide(&mut self, now: Duration, batch: bool, draws: &mut dyn Draws) -> Option<Allocation> {
        let victims = if batch { self.victims(now) } else { Vec::new() };
        let top_level = victims.iter().filter_map(|victim| Role::new(victim.role.top_level()).ok());
        let consumed = top_level.map(|role| (role.clone(), self.allocator.consumed_quota(&role))).collect_map();
        let run = if batch { self.allocator.run_all(now, draws) } else { self.allocator.run(now, draws) };
        if run.allocated.is_empty() && run.inverse_offers.is_empty() && victims.is_empty() {
            return None;
        }
        self.sent += 1;
        let Known { generation, sent: number, seen, .. } = *self;
        Some(Allocation {
            generation,
            number,
            seen,
            allocated: run.allocated,
            inverse_offers: run.inverse_offers,
            victims,
            consumed,
        })
    }

    fn victims(&mut self, now: Duration) -> Vec<Victim> {
        let changed = Vec::from_iter(std::mem::take(&mut self.changed_quotas));
        if !changed.is_empty() {
            self.allocator.offers_against_quota(&changed)
        } else if self.revocation && !self.allocator.is_paused(now) {
            self.allocator.plan_revocation_on_demand()
        } else {
            Vec::new()
        }
    }

    /// Checks the allocator's invariants.
    pub(crate) fn check(&self) -> Result<(), String> {
        self.allocator.check()
    }

    /// The pure allocator, for tests that compare.
    #[cfg(test)]
    pub(crate) fn allocator(&self) -> &mesos_allocator::Allocator {
        &self.allocator
    }

    fn learn(&mut self, fact: Fact, now: Duration) -> Result<(), mesos_allocator::Error> {
        let allocator = &mut self.allocator;
        match fact {
            Fact::AgentAdded { id, facts, total, used } => allocator.add_agent(&id, *facts, None, total, used),
            Fact::AgentUpdated { id, facts, total } => allocator.update_agent(&id, Some(*facts), Some(total)),
            Fact::AgentActive { id, active: true } => allocator.activate_agent(&id),
            Fact::AgentActive { id, active: false } => allocator.deactivate_agent(&id),
            Fact::AgentExcluded { id, excluded } => allocator.exclude_agent(&id, excluded),
            Fact::AgentRemoved { id } => allocator.remove_agent(&id),
            Fact::FrameworkAdded { id, subscription, active } => allocator.add_framework(&id, &subscription, [], active),
            Fact::FrameworkUpdated { id, subscription } => allocator.update_framework(&id, &subscription),
            Fact::FrameworkActive { id, active: true } => allocator.activate_framework(&id),
            Fact::FrameworkActive { id, active: false } => allocator.deactivate_framework(&id),
            Fact::FrameworkRemoved { id } => allocator.remove_framework(&id),
            Fact::Suppressed { id, role } => allocator.suppress(&id, &[role].into()),
            Fact::Revived { id, role } => allocator.revive(&id, &[role].into()),
            Fact::Requested { id, requests } => allocator.request_resources(&id, &requests),
            Fact::Accepted { framework, agent, resources } => {
                allocator.transition_offered_to_allocated(&framework, &agent, &resources)
            }
            Fact::Recovered { framework, agent, resources, filters, used } => {
                // Freed resources are offered at once. Under load they still share runs, because only one decision is
                // outstanding. Declined ones wait for the next batch, or a framework could keep the allocator spinning.
                if used && filters.is_none() {
                    allocator.request_run(&agent);
                }
                allocator.recover_resources(&framework, &agent, &resources, filters, used, now)
            }
            Fact::Converted { framework, agent, before, after } => {
                allocator.recover_resources(&framework, &agent, &before, None, true, now)?;
                // Adds usage without changing the total.
                allocator.add_resource_provider(
                    &agent,
                    &Resources::none(),
                    (!after.is_empty()).then_some((framework, after)),
                )
            }
            Fact::Unavailability { id, unavailability } => allocator.update_unavailability(&id, unavailability),
            Fact::InverseOfferEnded { framework, agent, refuse } => {
                // It fails only if the agent, the framework or the maintenance is gone.
                allocator.update_inverse_offer(&agent, &framework, None, refuse, now).or(Ok(()))
            }
            Fact::Recovery { agents, quotas } => allocator.recover(agents, quotas, now),
            Fact::Quota { role, quota } => {
                self.batch_due = true;
                self.changed_quotas.insert(role.clone());
                allocator.update_quota(&role, &quota)
            }
            Fact::Weights(weights) => {
                allocator.update_weights(weights.iter().map(|(role, weight)| (role.as_str(), *weight)))
            }
        }
    }
}
