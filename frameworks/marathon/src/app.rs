//! One actor per app or pod. It owns the instances, and moves them towards its target definition.
//!
//! Handlers only change memory and queue [`Effect`]s. `settle` then decides what to launch and kill, and commits all changes
//! together. The effects run after the commit, so nothing is acknowledged, launched or killed before it is stored.

mod found;
mod health;
pub(crate) mod instance;
pub(crate) mod launch;
pub(crate) mod placement;
pub(crate) mod rollout;
mod updates;
pub(crate) mod volumes;
mod watch;

use std::{collections::BTreeSet, mem::take, sync::Arc, time::Duration};

use libprocess::prelude::*;
use mesos_driver::{
    Backoff, DeferredUpdate,
    placement::Constraint,
    state::{self, StateError, Write},
};
use mesos_framework::{
    table::batches,
    volumes::{
        Unknown,
        inventory::{ActiveTask, Ticket},
        requests,
    },
};
use mesos_protocol::ids::TaskId;
use serde_json::{Value, json};

use self::{
    instance::{Failure, Instance},
    placement::OfferLog,
    rollout::{Decision, Rollout},
    watch::FailureWaiter,
};
use crate::{
    model::{Action, App, Definition, Id, Time},
    probe::ProbeResult,
    scheduler::{
        self,
        offers::{self, Placement, Slot},
    },
    shared::{Preloaded, Shared},
    storage::{self, AppState, FAILURE, TARGET},
};

/// The definition that an app is to run.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Target {
    definition: Arc<Definition>,
    /// Whether its deployment still runs. Only a deployment replaces instances of other generations.
    deploying: bool,
    /// How many agents ran the app when the deployment began. It sizes the upgrade of an app that runs on every agent.
    agents: usize,
}

#[derive(Debug)]
pub(crate) enum Message {
    /// Replies when the instances match the definition.
    Deploy(Arc<Definition>, Reply<()>),
    /// Keeps up the number of instances. Replies when that is stored, or for a removed app when all instances are gone.
    Maintain(Arc<Definition>, Reply<()>),
    /// Replies when this many tasks have failed since this version became the target.
    AwaitFailures {
        version: Time,
        count: u32,
        reply: Reply<()>,
    },
    /// Replies when the instances match the target, and each of them has stayed ready for a while.
    AwaitProof(Reply<()>),
    Offers(Vec<Slot>, Reply<Placement>),
    /// Replies when all earlier changes are stored.
    Flush(Reply<()>),
    /// Whether an instance exists.
    Owns(String, Reply<bool>),
    /// Takes over an unknown instance's volumes. Replies with `None` when that is stored, or with why they do not fit.
    Adopt(Box<Unknown>, Reply<Option<String>>),
    /// Forgets an instance that does not run, and keeps its volumes. Replies when that is stored.
    Release(String, Reply<()>),
    Update(DeferredUpdate),
    /// All of the app's tasks, according to masters that were restored lately.
    Restored(Vec<ActiveTask>),
    /// Kills instances, which are then replaced. `wipe` also destroys their volumes.
    Kill {
        instances: Vec<String>,
        wipe: bool,
        reply: Reply<()>,
    },
    ResetBackoff(Reply<()>),
    Status(Reply<Status>),
    ProbeDue(health::ProbeId),
    Probed(health::ProbeId, ProbeResult),
    Wake,
    Settle,
    Committed(Result<(), state::Error>),
    Notified,
}

/// What the API shows of an app.
#[derive(Debug, Default)]
pub(crate) struct Status {
    /// The version that the app is working on.
    pub(crate) target: Option<Time>,
    pub(crate) instances: Vec<Instance>,
    pub(crate) failure: Option<Failure>,
    /// Instances that wait to be launched.
    pub(crate) queued: usize,
    pub(crate) delay: Duration,
    pub(crate) failures: u32,
    pub(crate) offers: Option<Box<OfferLog>>,
}

enum Effect {
    Acknowledge(DeferredUpdate),
    Kill(TaskId),
    Publish(&'static str, Value),
    Reply(Reply<()>),
    Disown(Reply<bool>),
    Adopted(Reply<Option<String>>),
    Sweep,
    Tell(scheduler::Message),
}

pub(crate) struct AppActor {
    shared: Arc<Shared>,
    id: Id,
    state: AppState,
    /// The scheduling rules of the target. Without a target they ask for no instances.
    rules: App,
    /// Whether the target's tasks run in an executor that is not built in.
    runs_custom_executor: bool,
    constraints: Vec<Constraint>,
    backoff: Backoff,
    /// Present while instances wait for offers.
    offers: Option<Box<OfferLog>>,
    /// Whether the launch queue knows of the present demand.
    announced: bool,
    /// The read of the master's volumes that precedes new ones. Present while instances lack volumes.
    listing: Option<Ticket>,
    /// Until when an instance waits for the offer of an agent that has none. It stays set until all are placed.
    spread_deadline: Option<Time>,
    /// An offer was declined for that, so the app must ask again at the deadline.
    awaits_free_agent: bool,
    /// Callers that wait for convergence.
    waiters: Vec<Reply<()>>,
    failure_waiters: Vec<FailureWaiter>,
    /// Callers that wait for the instances to stay ready.
    proof_waiters: Vec<Reply<()>>,
    /// The tasks of the target's generation that have failed since it became the target.
    failed_tasks: u32,
    /// An app that runs on every agent has not converged before this time: an agent that it left may be offered again.
    refill_until: Time,
    /// The items that have changed since the last commit began.
    dirty: BTreeSet<String>,
    /// Removed instances whose volumes are to be destroyed. The next commit records that.
    wiped: Vec<String>,
    effects: Vec<Effect>,
    /// The effects of the commit in flight.
    committing: Vec<Effect>,
    unsettled: bool,
    /// `Settle` or `Committed` is on its way.
    busy: bool,
}

impl Actor for AppActor {
    type Args = (Arc<Shared>, Id, Preloaded<AppState>);
    type Message = Message;

    async fn start((shared, id, preloaded): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let preloaded = preloaded.lock().take();
        let state = match preloaded {
            Some(state) => state,
            None => Box::pin(AppState::load(&shared.store, &id)).await?,
        };
        for instance in state.instances.values() {
            instance.reconcile(&shared.driver);
        }
        let mut app = AppActor {
            shared,
            id,
            state,
            rules: App::default(),
            runs_custom_executor: false,
            constraints: Vec::new(),
            backoff: Backoff::new(Duration::ZERO, 1.0, Duration::ZERO),
            offers: None,
            announced: false,
            listing: None,
            spread_deadline: None,
            awaits_free_agent: false,
            waiters: Vec::new(),
            failure_waiters: Vec::new(),
            proof_waiters: Vec::new(),
            failed_tasks: 0,
            refill_until: Time::default(),
            dirty: BTreeSet::new(),
            wiped: Vec::new(),
            effects: Vec::new(),
            committing: Vec::new(),
            unsettled: false,
            busy: false,
        };
        app.adopt_rules(true);
        ctx.after(Duration::ZERO, "wake", Message::Wake);
        Ok(app)
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Deploy(definition, reply) => self.retarget(definition, true, reply),
            Message::Maintain(definition, reply) => self.retarget(definition, false, reply),
            Message::AwaitFailures { version, count, reply } => {
                self.failure_waiters.push(FailureWaiter { version, count, reply });
                self.unsettled = true;
            }
            Message::AwaitProof(reply) => {
                self.proof_waiters.retain(Reply::is_wanted);
                self.proof_waiters.push(reply);
                self.unsettled = true;
            }
            Message::Offers(slots, reply) => reply.send(self.place(slots, ctx)?),
            Message::Flush(reply) => self.effects.push(Effect::Reply(reply)),
            Message::Owns(instance, reply) if self.state.instances.contains_key(&instance) => reply.send(true),
            Message::Owns(_, reply) => self.effects.push(Effect::Disown(reply)),
            Message::Adopt(unknown, reply) => match self.adopt(*unknown) {
                Ok(()) => self.effects.push(Effect::Adopted(reply)),
                Err(why) => reply.send(Some(why)),
            },
            Message::Release(instance, reply) => {
                self.release(&instance);
                self.effects.push(Effect::Reply(reply));
            }
            Message::Update(update) => {
                self.on_update(&update);
                self.effects.push(Effect::Acknowledge(update));
            }
            Message::Restored(tasks) => self.on_restored(&tasks),
            Message::Kill { instances, wipe, reply } => {
                for instance in &instances {
                    self.retire(instance, wipe);
                }
                self.effects.push(Effect::Reply(reply));
            }
            Message::ResetBackoff(reply) => {
                self.backoff.reset();
                self.effects.push(Effect::Reply(reply));
            }
            Message::Status(reply) => reply.send(self.status()),
            Message::ProbeDue(probe) => self.probe(probe, ctx),
            Message::Probed(probe, result) => self.on_probed(probe, result, ctx),
            Message::Wake => self.unsettled = true,
            Message::Settle => self.settle(ctx),
            Message::Committed(result) => result.map(|()| self.on_committed(ctx))?,
            Message::Notified => {}
        }
        if !self.busy && (self.unsettled || !self.dirty.is_empty() || !self.effects.is_empty()) {
            // Messages that are already queued share the commit.
            self.busy = true;
            ctx.without_deadline(|ctx| ctx.pipe(std::future::ready(()), |()| Message::Settle));
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        let Status { target, instances, queued, delay, .. } = self.status();
        let instances: Value = instances.iter().map(|one| (one.id.clone(), one.condition())).collect();
        Inspection(json!({ "version": target, "instances": instances, "queued": queued, "backoffSeconds": delay.as_secs() }))
    }
}

impl AppActor {
    fn retarget(&mut self, definition: Arc<Definition>, deploying: bool, reply: Reply<()>) {
        self.waiters.retain(Reply::is_wanted);
        if deploying || !definition.runs() {
            self.waiters.push(reply)
        } else {
            self.effects.push(Effect::Reply(reply))
        }
        self.unsettled = true;
        match &mut self.state.target {
            Some(target) if target.definition.version > definition.version => {}
            Some(target) if target.definition.version == definition.version => {
                let has_old = self.state.instances.values().any(|instance| instance.generation != definition.generation);
                if target.deploying && !deploying && has_old {
                    self.dirty.insert(TARGET.into());
                }
                target.definition = definition;
                target.deploying &= deploying;
            }
            target => {
                let agents = rollout::agents(self.state.instances.values());
                let old = target.replace(Target { definition: definition.clone(), deploying, agents });
                let is_new = old.is_none_or(|old| old.definition.generation != definition.generation) || !definition.runs();
                if is_new {
                    self.announce_checks(&definition);
                }
                self.adopt_rules(is_new);
                self.failed_tasks = 0;
                self.dirty.insert(TARGET.into());
                let victims = if definition.runs() {
                    definition.victims.clone()
                } else {
                    self.state.instances.keys().cloned().collect()
                };
                for instance in &victims {
                    self.retire(instance, !definition.runs() && !definition.keeps_volumes);
                }
            }
        }
    }

    fn adopt_rules(&mut self, new_generation: bool) {
        let definition = self.state.target.as_ref().map(|target| &target.definition);
        self.runs_custom_executor =
            definition.is_some_and(|definition| definition.spec.runs_custom_executor(&self.shared.config.executor));
        self.rules = definition.map(|definition| definition.spec.as_app().into_owned()).unwrap_or_default();
        if !definition.is_some_and(|definition| definition.runs()) {
            self.rules.instances = 0;
        }
        self.constraints = self.rules.parsed_constraints();
        self.announced = false;
        self.offers = None;
        if new_generation {
            let App { backoff_seconds, backoff_factor, max_launch_delay_seconds, .. } = self.rules;
            self.backoff = Backoff::new(secs(backoff_seconds.into()), backoff_factor, secs(max_launch_delay_seconds.into()));
        }
    }

    fn decide(&self) -> Decision {
        let Some(Target { definition, deploying, agents }) = &self.state.target else { return Decision::default() };
        let replaces = *deploying && matches!(definition.action, Action::Start | Action::Restart);
        let leaving = self.shared.leaving.lock().clone();
        let rollout = Rollout {
            rules: &self.rules,
            constraints: &self.constraints,
            generation: replaces.then_some(definition.generation),
            watched_at: self.is_watching().then(|| self.shared.now()),
            agents: *agents,
            shrinks: definition.action == Action::ScaleDown,
            leaving: &leaving,
        };
        rollout.decide(self.state.instances.values())
    }

    fn delay(&self) -> Duration {
        self.backoff.remaining(self.shared.node.clock().now())
    }

    fn settle(&mut self, ctx: &mut Context<Self>) {
        self.unsettled = false;
        self.apply_deadlines();
        let watch_wait = self.note_ready_instances();
        self.answer_failure_waiters();
        for instance in &self.decide().kill {
            self.retire(instance, false);
        }
        self.balance_volumes();
        let has_volumes_to_release = self.release_kept_volumes();
        // This asks for the master's list before offers arrive. `place` reports the error.
        let _ = self.find_volumes();
        let deadline = self.apply_deadlines();
        self.start_probes(ctx);

        let (decision, delay) = (self.decide(), self.delay());
        let spread_wait = self.spread_deadline.map_or(Duration::ZERO, |deadline| deadline.since(self.shared.now()));
        if spread_wait.is_zero() && take(&mut self.awaits_free_agent) {
            self.announced = false;
        }
        if decision.wants_offers() {
            self.offers.get_or_insert_with(|| Box::new(OfferLog::new(self.shared.now())));
            if delay.is_zero() && !std::mem::replace(&mut self.announced, true) {
                self.notify(scheduler::Message::Queue(offers::Message::Wanted(self.id.clone())), ctx);
            }
        } else {
            self.offers = None;
            self.announced = false;
            self.spread_deadline = None;
        }
        let refill = if decision.every_agent { self.refill_until.since(self.shared.now()) } else { Duration::ZERO };
        if decision.converged && refill.is_zero() && !has_volumes_to_release {
            self.effects.extend(take(&mut self.waiters).into_iter().map(Effect::Reply));
            self.answer_proof_waiters();
        }
        match [delay, refill, spread_wait].into_iter().filter(|wait| !wait.is_zero()).chain(deadline).chain(watch_wait).min()
        {
            Some(delay) => ctx.after(delay + millis(1), "wake", Message::Wake),
            None => ctx.cancel("wake"),
        }
        self.committing = take(&mut self.effects);
        ctx.pipe(commit(self.shared.clone(), self.take_writes()), Message::Committed);
    }

    fn take_writes(&mut self) -> Vec<Write> {
        let (state, mut dirty) = (&self.state, take(&mut self.dirty));
        let key = |item: &str| storage::app_key(&self.id, item);
        let is_gone =
            !dirty.is_empty() && state.instances.is_empty() && state.target.iter().all(|target| !target.definition.runs());
        let now = self.shared.node.clock().since_epoch();
        let mut writes: Vec<_> = take(&mut self.wiped).iter().map(|instance| requests::record(instance, now)).collect();
        // Stored instances always have a stored target: it is written first and deleted last.
        if dirty.remove(TARGET) && !is_gone {
            writes.push(storage::put_or_delete(key(TARGET), state.target.as_ref()));
        }
        if dirty.remove(FAILURE) && !is_gone {
            writes.push(storage::put_or_delete(key(FAILURE), state.failure.as_ref()));
        }
        writes.extend(dirty.iter().map(|instance| storage::put_or_delete(key(instance), state.instances.get(instance))));
        if is_gone {
            writes.extend([FAILURE, TARGET].map(key).map(Write::delete));
        }
        writes
    }

    fn on_committed(&mut self, ctx: &mut Context<Self>) {
        self.busy = false;
        for effect in take(&mut self.committing) {
            match effect {
                Effect::Acknowledge(update) => update.acknowledge(),
                Effect::Kill(task) => self.shared.driver.kill(&task),
                Effect::Publish(kind, body) => self.shared.publish(kind, body),
                Effect::Reply(reply) => reply.send(()),
                Effect::Disown(reply) => reply.send(false),
                Effect::Adopted(reply) => reply.send(None),
                Effect::Sweep => self.notify(scheduler::Message::Queue(offers::Message::Sweep), ctx),
                Effect::Tell(message) => self.notify(message, ctx),
            }
        }
    }

    fn notify(&self, message: scheduler::Message, ctx: &mut Context<Self>) {
        let scheduler = self.shared.scheduler.clone();
        ctx.pipe(async move { drop(scheduler.send(message).await) }, |()| Message::Notified);
    }

    fn status(&self) -> Status {
        Status {
            target: self.state.target.as_ref().map(|target| target.definition.version),
            instances: self.state.instances.values().cloned().collect(),
            failure: self.state.failure.clone(),
            queued: self.decide().launch,
            delay: self.delay(),
            failures: self.backoff.failures(),
            offers: self.offers.clone(),
        }
    }
}

/// Commits, and waits for space if the store is full.
async fn commit(shared: Arc<Shared>, writes: Vec<Write>) -> Result<(), state::Error> {
    loop {
        match batches::commit(&shared.store, writes.clone()).await {
            Err(state::Error::Rejected(StateError::Invalid(cause))) => {
                tracing::error!(%cause, "cannot store instances; remove apps")
            }
            result => return result,
        }
        shared.node.sleep(secs(10)).await;
    }
}
