//! [`Context`]: an actor's access to timers, children, links, time, randomness and background futures.

mod marks;
mod pipes;
mod relations;
mod sleep;
mod timers;

use std::{
    collections::BTreeSet,
    fmt::Debug,
    future::Future,
    panic::AssertUnwindSafe,
    pin::Pin,
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::FutureExt;
use libprocess_wire::{AskError, Dropped, Incarnation, Name, Pid, Reply, Route, Wire, dropping_because};

pub use self::timers::TimerName;
use self::{pipes::Pipes, timers::Armed};
use crate::{
    node::{Node, NodeCore},
    runtime::{
        actor::{
            Actor, Exit,
            history::{self, Detour, Progress},
            lifecycle::{note_unanswered, panic_text},
            message_context::{self, MessageContext, with_context},
            port::{self, Sender},
            recent_messages::RecentMessages,
            states::{EVENT_TIMEOUT, States},
        },
        engine::{
            Job,
            handles::{Clock, Random},
            time_slice::SliceUsage,
        },
        mailbox::{AnySlot, Body, Control, Head, LocalActor, Parent, Slot},
        observers::{Observation, preview::Variants},
        os::files::Disk,
        role::Role,
        sync::waiter_list,
    },
};

/// An actor's handle to the runtime, valid for one incarnation.
pub struct Context<A: Actor> {
    pub(crate) slot: Arc<Slot<A::Message>>,
    pub(crate) pace: SliceUsage,
    pub(crate) variants: Option<Box<Variants<A::Message>>>,
    pub(crate) counter: u64,
    pub(crate) recent: RecentMessages,
    /// Rarely used state, boxed to keep an idle actor small.
    rare: Option<Box<Rare>>,
}

/// A [`Context`] without its actor type. Its methods are compiled once, instead of once for each actor type.
pub(crate) struct AnyContext<'a> {
    pub(crate) slot: &'a dyn AnySlot,
    pub(crate) counter: u64,
    pub(crate) pace: &'a mut SliceUsage,
    rare: &'a mut Option<Box<Rare>>,
}

#[derive(Default)]
pub(crate) struct Rare {
    /// The reason to exit with after the current message.
    exit: Option<Exit>,
    timers: Armed,
    pipes: Option<Box<Pipes>>,
    monitors: u64,
    /// Monitors whose exit notice is still expected.
    monitored: BTreeSet<u64>,
    pub(crate) states: States,
    /// The next message panics with this text.
    planted: Option<Arc<str>>,
    jobs: Vec<Arc<Job>>,
    /// Lets the parent of a hosted actor count its jobs. It is looked up for the first job.
    job_token: Option<Weak<()>>,
    /// The jobs that await a reply. May include finished ones.
    requests: Vec<Arc<Job>>,
    /// Number of mailbox marks reached.
    marks: u64,
    as_parent: Option<Arc<Parent>>,
    /// The id of the actor's history in the node's journal.
    history: Option<u32>,
    /// Set while the current message is observed.
    observation: Option<Box<Observation>>,
}

/// # This actor
/// ```
/// # use libprocess::prelude::*;
/// # #[derive(Debug, Clone, Serialize, Deserialize, Wire)] #[wire(name = "order", version = 1)] struct Order;
/// # async fn example<Shop: Actor<Args = (), Message = Order>>(ctx: &mut Context<Shop>) -> Result<(), Exit> {
/// if ctx.mailbox_len() > 400 {
///     ctx.exit(Exit::failed("too far behind"));
/// }
/// # Ok(()) }
/// ```
impl<A: Actor> Context<A> {
    /// This actor's name-bound PID.
    pub fn me(&self) -> Pid<A::Message> {
        Pid::from_route(self.slot.clone() as Arc<dyn Route<A::Message>>)
    }

    /// The node that this actor runs on.
    pub fn node(&self) -> Node {
        Node::from_core(self.core().clone())
    }

    /// This actor's name on its node.
    pub fn name(&self) -> &Name {
        &self.slot.head.name
    }

    /// Ends this actor after the current message.
    pub fn exit(&mut self, why: Exit) {
        self.rare().exit.get_or_insert(why);
    }

    /// The node's clock. Use no other source of time, so that simulations are reproducible.
    pub fn clock(&self) -> Clock {
        Clock::new(self.core().clock.clone())
    }

    /// The node's random number generator. Use no other, so that simulations are reproducible.
    pub fn random(&self) -> Random {
        Random::new(self.core().clone())
    }

    /// The node's disk.
    pub fn disk(&self) -> Arc<dyn Disk> {
        self.core().disk.clone()
    }

    /// Number of queued messages.
    pub fn mailbox_len(&self) -> usize {
        AnySlot::depth(&*self.slot).0
    }

    /// The current incarnation.
    pub fn incarnation(&self) -> Incarnation {
        Incarnation { node: self.core().incarnation, counter: self.counter }
    }

    /// Traps exits: the default [`Actor::exited`] no longer ends this actor when a linked actor fails.
    pub fn trap_exits(&mut self) {
        self.pace.traps_exits = true;
    }

    /// True if [`Context::trap_exits`] was called.
    pub fn traps_exits(&self) -> bool {
        self.pace.traps_exits
    }
}

/// # Waiting without blocking the mailbox
/// ```
/// # use libprocess::prelude::*;
/// # #[derive(Debug, Clone, Serialize, Deserialize, Wire)] #[wire(name = "order", version = 1)] struct Order;
/// # async fn example<Shop: Actor<Args = (), Message = Order>>(ctx: &mut Context<Shop>) -> Result<(), Exit> {
/// let checked = ctx.node().offload(|| std::fs::exists("order.txt"));
/// ctx.pipe(checked, |_exists| Order);
/// # Ok(()) }
/// ```
impl<A: Actor> Context<A> {
    /// Runs `future` in the background and delivers its output as the message built by `then`. The future is cancelled when
    /// this incarnation exits; to cancel it earlier, use [`Context::pipe_named`]. If it panics, the actor fails.
    pub fn pipe<T: Send + 'static>(
        &mut self,
        future: impl Future<Output = T> + Send + 'static,
        then: impl FnOnce(T) -> A::Message + Send + 'static,
    ) {
        self.comes_back(future.map(then));
    }

    /// Sends a request without blocking the mailbox. The result arrives as the message built by `then`.
    pub fn request<M: Send + 'static, T: Send + 'static>(
        &mut self,
        pid: &Pid<M>,
        question: impl FnOnce(Reply<T>) -> M,
        timeout: Duration,
        then: impl FnOnce(Result<T, AskError>) -> A::Message + Send + 'static,
    ) {
        let job = self.comes_back(pid.ask(question, timeout).map(then));
        keep_job(&mut self.rare().requests, job);
    }

    /// The deadline of the current message on the node's clock, if it is a request or was caused by one. Nested requests
    /// inherit it, including those of piped futures, until this actor has replied.
    pub fn deadline(&self) -> Option<Duration> {
        message_context::deadline()
    }

    /// Time until [`Context::deadline`], or zero once it has passed.
    pub fn time_left(&self) -> Option<Duration> {
        Some(self.deadline()?.saturating_sub(self.core().clock.now()))
    }

    /// Runs `f` without the inherited deadline, for work that must finish even if the caller gives up.
    pub fn without_deadline<R>(&mut self, f: impl FnOnce(&mut Self) -> R) -> R {
        match message_context::current() {
            Some(msg_context) => with_context(MessageContext { deadline: None, ..msg_context }, || f(self)),
            None => f(self),
        }
    }
}

/// # Ports for other nodes
/// ```
/// # use libprocess::prelude::*;
/// # #[derive(Debug, Clone, Serialize, Deserialize, Wire)] #[wire(name = "order", version = 1)] struct Order;
/// # async fn example<Shop: Actor<Args = (), Message = Order>>(ctx: &mut Context<Shop>) -> Result<(), Exit> {
/// let port: Pid<Order> = ctx.port_for(&[Role::Operator], |_sender, order| order);
/// # Ok(()) }
/// ```
impl<A: Actor> Context<A> {
    /// Lets other nodes send to this actor, by opening a port for its own message type. An actor without ports is reachable only
    /// on its own node.
    pub fn accept_remote(&mut self)
    where
        A::Message: Wire,
    {
        port::serve(&self.slot);
    }

    /// Opens a port: a PID through which this actor accepts protocol `D` from local and remote senders. `map` converts the
    /// authenticated sender and the message into the actor's message type. Executors are not admitted; see
    /// [`Context::port_for`].
    pub fn port<D: Wire + Debug>(&mut self, map: impl Fn(Sender, D) -> A::Message + Send + Sync + 'static) -> Pid<D> {
        port::open(&self.slot, None, map)
    }

    /// Opens a port that admits remote senders only if they have one of these roles. With `--insecure`, it admits all
    /// senders.
    pub fn port_for<D: Wire + Debug>(
        &mut self,
        roles: &[Role],
        map: impl Fn(Sender, D) -> A::Message + Send + Sync + 'static,
    ) -> Pid<D> {
        port::open(&self.slot, Some(roles), map)
    }
}

impl<A: Actor> Context<A> {
    pub(crate) fn new(slot: Arc<Slot<A::Message>>, counter: u64) -> Self {
        Context { slot, pace: SliceUsage::new(), variants: None, counter, recent: RecentMessages::default(), rare: None }
    }

    fn core(&self) -> &Arc<NodeCore> {
        &self.slot.head.node
    }

    #[inline]
    pub(crate) fn any(&mut self) -> AnyContext<'_> {
        AnyContext { slot: &*self.slot, counter: self.counter, pace: &mut self.pace, rare: &mut self.rare }
    }

    #[inline]
    pub(crate) fn wanted_exit(&mut self) -> Option<Exit> {
        let rare = self.rare.as_mut()?;
        if rare.states.message_was_handled() {
            self.cancel(EVENT_TIMEOUT);
        }
        self.rare.as_mut()?.exit.take()
    }

    /// Records a step that the actor's code does not see: an inspection, or a discarded exit notice.
    pub(crate) fn goes_unnoticed(&mut self) {
        if let Some(rare) = self.rare.as_mut() {
            rare.states.no_message_was_handled();
        }
    }

    pub(crate) fn rare(&mut self) -> &mut Rare {
        Rare::of(&mut self.rare)
    }

    pub(crate) fn has_rare(&self) -> Option<&Rare> {
        self.rare.as_deref()
    }

    pub(crate) fn is_planted(&self) -> bool {
        self.rare.as_ref().is_some_and(|rare| rare.planted.is_some())
    }

    pub(crate) fn planted(&mut self) -> Option<Arc<str>> {
        self.rare.as_mut()?.planted.take()
    }

    pub(crate) fn set_planted(&mut self, text: Arc<str>) {
        self.rare().planted = Some(text);
    }

    fn comes_back(&mut self, message: impl Future<Output = A::Message> + Send + 'static) -> Arc<Job> {
        let (weak, counter) = (self.slot.me.clone(), self.counter);
        self.any().pipe(Box::pin(message.map(move |message| {
            if let Some(slot) = weak.upgrade() {
                slot.deliver_reserved(counter, Body::own(message, message_context::going_on()));
            }
        })))
    }

    pub(crate) fn take_observation(&mut self) -> Option<Box<Observation>> {
        self.rare.as_mut().and_then(|rare| rare.observation.take())
    }

    /// The id of the actor's history in the node's journal, once it has recovered.
    pub(crate) fn history(&self) -> Option<u32> {
        self.rare.as_ref()?.history
    }

    pub(crate) fn set_history(&mut self, stream: Option<u32>) {
        self.rare().history = stream;
    }
}

impl<A: Actor> Drop for Context<A> {
    fn drop(&mut self) {
        if let Some(rare) = self.rare.take() {
            rare.close(&self.slot.head);
        }
        self.recent.leave_for_exit();
    }
}

impl Rare {
    fn of(rare: &mut Option<Box<Rare>>) -> &mut Rare {
        rare.get_or_insert_default()
    }

    /// Cleans up after an exit: stashed messages become dead letters, and timers and jobs are cancelled.
    fn close(mut self: Box<Self>, head: &Head) {
        self.states.discard_stash();
        for key in self.timers.keys() {
            head.worker.disarm(key);
        }
        // A handler has put each reply that a job holds there, so its request has been handled at least in part.
        dropping_because(Dropped::HandlerFailed, || self.jobs.iter().for_each(|job| job.cancel()));
    }
}

impl<'a> AnyContext<'a> {
    fn core(&self) -> &'a Arc<NodeCore> {
        &self.slot.head().node
    }

    fn rare(&mut self) -> &mut Rare {
        Rare::of(self.rare)
    }

    pub(crate) fn set_observation(&mut self, observation: Box<Observation>) {
        self.rare().observation = Some(observation);
    }

    fn job_token(&mut self) -> Option<Arc<()>> {
        let head = self.slot.head();
        let look_up = || history::history_of(head).map_or_else(Weak::new, |history| Arc::downgrade(&history.job_token()));
        self.rare().job_token.get_or_insert_with(look_up).upgrade()
    }

    /// Starts a job that continues the current message's work, and ends by sending the actor a message.
    fn pipe(&mut self, future: Pin<Box<dyn Future<Output = ()> + Send>>) -> Arc<Job> {
        let head = self.slot.head();
        if let Some(msg_context) = message_context::current() {
            if let Some(deadline) = msg_context.deadline
                && !msg_context.is_piped
            {
                note_unanswered(head, deadline);
            }
            history::report(head, msg_context.tag, Progress::Left(Detour::Pipe));
        }
        self.job(future)
    }

    fn job(&mut self, future: Pin<Box<dyn Future<Output = ()> + Send>>) -> Arc<Job> {
        let sender = (self.counter, self.slot.arc());
        let (weak, counter) = (Arc::downgrade(&sender.1), self.counter);
        let token = self.job_token();
        let watched = async move {
            let _token = token;
            let Err(payload) = AssertUnwindSafe(future).catch_unwind().await else { return };
            // The job's result will never arrive, so its panic fails the incarnation.
            if let Some(slot) = weak.upgrade() {
                history::report(slot.head(), history::current_tag(), Progress::Resumed);
                let _over = slot.control(counter, Control::Stop(Exit::Panic(panic_text(&*payload))));
            }
        };
        let job = Job::start(&self.slot.head().worker, crate::runtime::current::AsSender::new(sender, watched));
        keep_job(&mut self.rare().jobs, job.clone());
        job
    }
}

fn keep_job(jobs: &mut Vec<Arc<Job>>, job: Arc<Job>) {
    waiter_list::push(jobs, job, |job| !job.is_done());
}

/// Resolves an in-process PID to its mailbox and incarnation. The incarnation is 0 (none) if the PID belongs to an earlier
/// incarnation of the node.
pub(crate) fn local(pid: &Pid) -> Option<(Arc<dyn AnySlot>, u64)> {
    let actor = pid.route().clone().into_any().downcast::<LocalActor>().ok()?;
    let slot = actor.0.clone();
    let counter = match pid.incarnation() {
        None => crate::runtime::actor::lifecycle::present(&*slot),
        Some(incarnation) if incarnation.node == slot.head().node.incarnation => incarnation.counter,
        Some(_) => 0,
    };
    Some((slot, counter))
}
