//! The driver's actor. It connects one framework incarnation to the master and applies the session's effects.
//!
//! Receives the master's messages through its port, `Called` when the framework queues a call, and timers. Sends events to
//! the framework and calls to the master without blocking. Fails with the master's reason on a fatal framework error, and
//! stops after its framework does.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use libprocess::{
    Actor, Address, CapacityNotice, Context, Exit, ExitNotice, Incarnation, Inspection, Name, Outbox, Pid, Relation, Sender,
    backoff,
    time::{mins, secs},
};
use mesos_detector::Detector;
use mesos_protocol::messages::authentication::Authenticated;
use mesos_protocol::{
    messages::master_scheduler::{ToMaster, ToScheduler},
    status::TaskStatus,
};
use serde_json::json;

use crate::{
    binding::Subscription,
    cluster::{self, Identity},
    desk::{Desk, Handled},
    event::{Event, Receipt, Update},
    flags::Planted,
    session::{Effect, Session},
};

/// The actor that leads on a master's node.
const MASTER: &str = "master";

/// Initial subscription backoff, doubled on each retry.
const PAUSE_MIN: Duration = Duration::from_millis(250);

/// Maximum subscription backoff.
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// Unanswered reconciliation requests are repeated after 1 s, 2 s, 4 s and so on, up to this interval.
const RETRY_MAX: Duration = secs(30);

/// Missed master heartbeats after which leader detection restarts.
const SILENT_BEATS_MAX: u32 = 3;

/// Interval between task reconciliations, and between retries of a kill.
const RECONCILE_EVERY: Duration = mins(4);

/// Interval between teardown retries.
const FAREWELL_EVERY: Duration = secs(1);

/// Teardown timeout. After it, the failover timeout removes the framework.
pub(crate) const FAREWELL_MAX: Duration = secs(10);

/// Capacity of the event queue. Beyond it, offers are declined, and updates count as undelivered and arrive again.
const EVENTS_MAX: usize = 10_000;

/// Capacity of the queue to the master. Excess calls are dropped: kills and reconciliations are retried, unacknowledged
/// updates are resent, offers that the driver no longer lists are rescinded, and the next reconciliation finds lost
/// launches.
const CALLS_MAX: usize = 10_000;

const SUBSCRIBE: &str = "subscribe";
const RETRY: &str = "retry";
const BEAT: &str = "beat";
const RECONCILE: &str = "reconcile";
const FAREWELL: &str = "farewell";

#[derive(Debug)]
pub(crate) enum Message {
    /// A message from a master.
    Master { from: Sender, message: ToScheduler },
    /// The call queue has work.
    Called,
    /// The last subscription was not answered in time.
    SubscribeAgain,
    /// The search for the leader has ended.
    Found(Result<SocketAddr, mesos_detector::Error>),
    /// Unanswered reconciliation requests are due again.
    RetryDue,
    /// A heartbeat interval has passed.
    Beat,
    /// Periodic reconciliation is due.
    ReconcileDue,
    /// The master has not confirmed the teardown.
    FarewellDue,
    /// The framework has capacity again.
    CapacityAtFramework(CapacityNotice),
    /// The master has capacity again.
    CapacityAtMaster(CapacityNotice),
}

pub(crate) struct Args<M: 'static> {
    /// The framework incarnation that the driver serves.
    pub(crate) framework: Pid<M>,
    pub(crate) name: Name,
    pub(crate) incarnation: Incarnation,
    pub(crate) subscription: Subscription,
    /// The identity of the framework's previous incarnation.
    pub(crate) known: Option<Identity>,
    pub(crate) detector: Detector,
    pub(crate) cluster: Pid<cluster::Message>,
    pub(crate) desk: Arc<Desk>,
    pub(crate) planted: Planted,
}

impl<M> Clone for Args<M> {
    fn clone(&self) -> Self {
        Args {
            framework: self.framework.clone(),
            name: self.name.clone(),
            incarnation: self.incarnation,
            subscription: self.subscription.clone(),
            known: self.known.clone(),
            detector: self.detector.clone(),
            cluster: self.cluster.clone(),
            desk: self.desk.clone(),
            planted: self.planted,
        }
    }
}

/// The driver of a framework that receives messages of type `M`.
pub(crate) struct Scheduler<M: From<Event> + std::fmt::Debug + Send + 'static> {
    framework: Pid<M>,
    name: Name,
    incarnation: Incarnation,
    cluster: Pid<cluster::Message>,
    desk: Arc<Desk>,
    session: Session,
    events: Outbox<Self, M>,
    calls: Outbox<Self, ToMaster>,
    detector: Detector,
    resubscribes: bool,
    /// A search for the leader is running.
    searching: bool,
    /// While the retry timer runs, how often unanswered reconciliation requests were repeated.
    retries: Option<u32>,
    /// Subscription attempts since the last success.
    attempts: u32,
    /// The master's monitor, while it is subscribed.
    watched: Option<(Pid, u64)>,
    heartbeat_interval: Duration,
    /// When the master was last heard.
    heard: Duration,
    /// When teardown began.
    leaving_since: Option<Duration>,
}

impl<M: From<Event> + std::fmt::Debug + Send + 'static> Actor for Scheduler<M> {
    type Args = Args<M>;
    type Message = Message;

    async fn start(args: Args<M>, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let Args { framework, name, incarnation, subscription, known, detector, cluster, desk, planted } = args;
        let Subscription { info, suppressed, constraints, resubscribes } = subscription;
        ctx.trap_exits();
        ctx.port(|from, message| Message::Master { from, message });
        desk.sits(ctx.me());
        ctx.every(RECONCILE_EVERY, RECONCILE, || Message::ReconcileDue);
        let mut driver = Scheduler {
            events: Outbox::new(EVENTS_MAX, Message::CapacityAtFramework).to(framework.clone()),
            calls: Outbox::new(CALLS_MAX, Message::CapacityAtMaster),
            session: Session::new(info, known),
            framework,
            name,
            incarnation,
            cluster,
            desk,
            detector,
            resubscribes,
            searching: false,
            retries: None,
            attempts: 0,
            watched: None,
            heartbeat_interval: Duration::ZERO,
            heard: Duration::ZERO,
            leaving_since: None,
        };
        driver.session.restrict_offers(suppressed, constraints);
        driver.session.plant(planted);
        driver.subscribe(ctx);
        Ok(driver)
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            // A master is never enrolled.
            Message::Master { from, .. } if from.principal().is_some() => {}
            Message::Master { from, message } => self.on_master(from, message, ctx),
            Message::Called => {}
            Message::SubscribeAgain => self.subscribe(ctx),
            Message::Found(leader) => self.on_found(leader, ctx),
            Message::RetryDue => self.on_retry_due(ctx),
            Message::Beat => self.on_beat(ctx),
            Message::ReconcileDue => self.session.repeat(),
            Message::FarewellDue => self.on_farewell_due(ctx),
            Message::CapacityAtFramework(notice) => self.events.resume(notice, ctx),
            Message::CapacityAtMaster(notice) => self.calls.resume(notice, ctx),
        }
        self.clear_desk();
        self.apply_effects(ctx)
    }

    async fn exited(&mut self, notice: ExitNotice, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match notice.relation {
            Relation::Monitor(reference) if self.watched.as_ref().is_some_and(|(_, watched)| *watched == reference) => {
                self.on_lost(&notice.reason.to_string(), ctx);
                self.apply_effects(ctx)
            }
            Relation::Link if notice.pid.incarnation() == Some(self.incarnation) => {
                self.on_framework_ended(&notice.reason, ctx)
            }
            _ => Ok(()),
        }
    }

    fn inspect(&self) -> Inspection {
        Inspection::of(&json!({
            "framework": self.framework.to_string(),
            "subscribed": self.session.is_subscribed(),
            "master": self.watched.as_ref().map(|(master, _)| master.to_string()),
            "tasks": self.session.tasks(),
            "events_lost": self.events.lost(),
        }))
    }
}

impl<M: From<Event> + std::fmt::Debug + Send + 'static> Scheduler<M> {
    /// Finds the leader and subscribes there. Repeats with backoff until a master accepts.
    fn subscribe(&mut self, ctx: &mut Context<Self>) {
        if !std::mem::replace(&mut self.searching, true) {
            let (detector, node) = (self.detector.clone(), ctx.node());
            ctx.pipe(async move { detector.find(&node).await }, Message::Found);
        }
    }

    fn on_found(&mut self, leader: Result<SocketAddr, mesos_detector::Error>, ctx: &mut Context<Self>) {
        self.searching = false;
        if self.session.is_subscribed() {
            return;
        }
        let cause = match leader {
            Ok(leader) => {
                // A lost request is repeated below.
                let (node, master, subscribe) = (ctx.node(), Address::new(MASTER, leader), self.session.subscribe());
                match node.credential_proof() {
                    Some(proof) => drop(node.pid(&master).tell(Authenticated::new(proof, subscribe))),
                    None => drop(node.pid(&master).tell(subscribe)),
                }
                format!("the master at {leader} has not replied")
            }
            Err(error) => error.to_string(),
        };
        if self.attempts == 4 {
            tracing::warn!(%cause, "not subscribed yet; retrying");
        }
        let pause = pause(self.attempts, ctx.random().unit());
        self.attempts = self.attempts.saturating_add(1);
        ctx.after(pause, SUBSCRIBE, Message::SubscribeAgain);
    }

    fn on_master(&mut self, from: Sender, message: ToScheduler, ctx: &mut Context<Self>) {
        if let ToScheduler::Subscribed { heartbeat_interval, cluster_id, term, .. } = &message {
            let heartbeat_interval = *heartbeat_interval;
            if let Some(objection) = self.session.objection(cluster_id, *term) {
                tracing::warn!(
                    framework = %self.name, %term,
                    "the master's term is outdated, as after a registry restore; reporting the higher term"
                );
                if let Some(master) = from.as_pid::<ToMaster>() {
                    // If it is lost, the next subscription gets the same answer.
                    let _ = master.tell(objection);
                }
                return;
            }
            let before = self.session.is_subscribed().then(|| self.watched.clone()).flatten();
            self.session.on_message(message);
            let same = before.is_some_and(|(master, _)| Some(&master) == from.pid.as_ref());
            if self.session.is_subscribed() && !same {
                self.on_subscribed(&from, heartbeat_interval, ctx);
            }
            return;
        }
        self.heard = ctx.clock().now();
        let waits = self.events.waiting().len();
        if waits < EVENTS_MAX || !matches!(message, ToScheduler::Update { .. }) {
            self.session.on_message(message);
        } else {
            // It counts as never sent: an update with a uuid comes again, any other with the next reconciliation.
            tracing::warn!(framework = %self.framework, waits, "the framework's event queue is full; deferring a status update");
        }
    }

    fn on_subscribed(&mut self, from: &Sender, heartbeat_interval: Duration, ctx: &mut Context<Self>) {
        ctx.cancel(SUBSCRIBE);
        self.retries = None;
        self.attempts = 0;
        self.unwatch(ctx);
        self.calls.set_receiver(from.as_pid::<ToMaster>());
        *self.desk.master.lock() = from.pid.clone();
        self.watched = from.pid.clone().map(|master| {
            let reference = ctx.monitor(&master);
            (master, reference)
        });
        self.heard = ctx.clock().now();
        // An interval of zero would be a loop without a pause.
        self.heartbeat_interval = heartbeat_interval.max(secs(1));
        ctx.every(self.heartbeat_interval, BEAT, || Message::Beat);
    }

    fn on_retry_due(&mut self, ctx: &mut Context<Self>) {
        self.session.retry_unanswered();
        let retries = self.retries.take().unwrap_or(0);
        self.schedule_retry(retries.saturating_add(1), ctx);
    }

    fn schedule_retry(&mut self, retries: u32, ctx: &mut Context<Self>) {
        if self.retries.is_none() && self.session.has_unanswered() {
            self.retries = Some(retries);
            ctx.after(backoff::doubled_times(secs(1), retries, RETRY_MAX), RETRY, Message::RetryDue);
        }
    }

    fn on_beat(&mut self, ctx: &mut Context<Self>) {
        let silence = ctx.clock().now().saturating_sub(self.heard);
        if silence > self.heartbeat_interval * SILENT_BEATS_MAX {
            self.on_lost(&format!("it was silent for {} s", silence.as_secs()), ctx);
        } else {
            self.session.heartbeat();
        }
    }

    /// Handles the loss of the master and restarts leader detection.
    fn on_lost(&mut self, why: &str, ctx: &mut Context<Self>) {
        tracing::warn!(framework = %self.name, %why, "lost the master; searching for the leader");
        self.unwatch(ctx);
        ctx.cancel(BEAT);
        self.calls.set_receiver(None);
        *self.desk.master.lock() = None;
        self.session.on_lost();
        self.attempts = 0;
        if self.resubscribes {
            self.subscribe(ctx);
        }
    }

    fn unwatch(&mut self, ctx: &mut Context<Self>) {
        if let Some((master, reference)) = self.watched.take() {
            ctx.demonitor(&master, reference);
        }
    }

    /// A framework that ended with [`Exit::Normal`] is torn down; any other may resubscribe under its id.
    fn on_framework_ended(&mut self, why: &Exit, ctx: &mut Context<Self>) -> Result<(), Exit> {
        self.clear_desk();
        if *why == Exit::Normal {
            self.session.leave();
        } else {
            ctx.exit(Exit::Normal);
        }
        self.apply_effects(ctx)
    }

    fn on_farewell_due(&mut self, ctx: &mut Context<Self>) {
        let since = self.leaving_since.unwrap_or_default();
        if ctx.clock().now().saturating_sub(since) >= FAREWELL_MAX {
            ctx.exit(Exit::Normal);
        } else {
            self.session.leave();
        }
    }

    fn clear_desk(&mut self) {
        let work = self.desk.take();
        // Handled updates go first, because a call may be a reaction to one.
        for handled in work.handled {
            match handled {
                Handled::Update(uuid) => self.session.on_handled(uuid),
                Handled::End(task_id) => self.session.on_end_handled(task_id),
            }
        }
        for abandoned in work.abandoned {
            match abandoned {
                Handled::Update(uuid) => self.session.on_not_shown(uuid),
                Handled::End(task_id) => self.session.on_end_abandoned(task_id),
            }
        }
        for call in work.calls {
            self.session.on_call(call);
        }
    }

    fn deliver(&mut self, status: Box<TaskStatus>, ctx: &mut Context<Self>) {
        let end = || status.state.is_terminal().then(|| Handled::End(status.task_id.clone()));
        let handled = status.uuid.map(Handled::Update).or_else(end);
        let receipt = handled.clone().map(|status| Receipt { status, framework: self.incarnation, desk: self.desk.clone() });
        let delivered = self.events.post(Event::Update(Update::new(status, receipt)).into(), ctx);
        match handled {
            Some(Handled::Update(uuid)) if !delivered => self.session.on_not_shown(uuid),
            Some(Handled::End(task_id)) if delivered => self.session.on_end_shown(task_id),
            _ => {}
        }
    }

    fn apply_effects(&mut self, ctx: &mut Context<Self>) -> Result<(), Exit> {
        for effect in self.session.take_effects() {
            match effect {
                Effect::Say(message) => drop(self.calls.post(message, ctx)),
                Effect::Show(Event::Offers(offers)) if self.events.waiting().len() >= EVENTS_MAX => {
                    for offer in offers {
                        self.session.on_not_offered(offer.id);
                    }
                }
                Effect::Show(event) => drop(self.events.post(event.into(), ctx)),
                Effect::Update(status) => self.deliver(status, ctx),
                Effect::Subscribed(as_who) => {
                    tracing::info!(framework = %self.name, id = %as_who.framework_id, "subscribed");
                    let message = cluster::Message::Subscribed { framework: self.name.clone(), as_who };
                    drop(self.cluster.tell(message));
                }
                Effect::GiveUp(why) => return Err(Exit::failed(why)),
                Effect::Left => {
                    drop(self.cluster.tell(cluster::Message::Left { framework: self.name.clone() }));
                    ctx.exit(Exit::Normal);
                }
            }
        }
        self.schedule_retry(0, ctx);
        if self.session.is_leaving() && self.leaving_since.is_none() {
            self.leaving_since = Some(ctx.clock().now());
            ctx.every(FAREWELL_EVERY, FAREWELL, || Message::FarewellDue);
        }
        Ok(())
    }
}

/// The pause after the attempt of that number, counted from 0: between half and all of 250 ms, 500 ms, … 2 s.
fn pause(attempt: u32, chance: f64) -> Duration {
    let longest = backoff::doubled_times(PAUSE_MIN, attempt, PAUSE_MAX);
    longest.mul_f64(0.5 + chance / 2.0)
}
