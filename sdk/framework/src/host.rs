//! The leading actor. It applies each message to the framework, commits the writes, and only then acts.
//!
//! So no task is launched, no update acknowledged and no request answered that the next leader would not know about.

mod handle;

use std::{any::Any, collections::BTreeSet, fmt, mem::take, time::Duration};

use libprocess::{Node, Relation, Variant, VariantNames, http::Response, time::mins};
use mesos_access::security::Security;
use mesos_driver::{
    Flags,
    access::{Approver, Slot, Slots},
    leader::{Election, HttpCall, Leadership},
    prelude::*,
};
use mesos_protocol::{framework::FrameworkCapability, task::KillPolicy, uploads::Files};
use serde_json::{Value, json};

use self::handle::Change;
pub use self::handle::Handle;
use crate::{
    Framework, Settings, capacity,
    fetch::Fetched,
    http::{self, Answer, ApiError, Callback, Work},
    instance::Instance,
    offers::{self, Pool, RoleChange, Subscription},
    step::Effect,
    table::Snapshot,
    ui,
    upload::UploadError,
    volumes::inventory::Listing,
};

const WAKE: &str = "wake";
/// Timers ignore changes of the wall clock, so it is read at least this often.
const MAX_SLEEP: Duration = secs(1);
/// Messages that may share one commit.
const MAX_UNCOMMITTED: usize = 256;
/// Requests that wait for their [work](Answer::later).
const MAX_DEFERRED: usize = 64;

/// A leader whose actors hang in their start gives way to a standby after this time.
const START_TIMEOUT: Duration = mins(2);
const UPLOAD: &str = "upload";
const UPLOAD_RETRY_DELAY: Duration = secs(5);

/// Starts an instance of a framework on `node`, and returns its top actor. `masters` has the syntax of `--master`.
///
/// Instances with the same namespace elect one leader, and all serve the API.
///
/// # Errors
/// `masters` is invalid, the node already runs a framework, or the framework has [typed tasks](crate::typed). Those need
/// [`main`](crate::main), or [`testing::start`](crate::testing::start) in the simulator.
pub async fn start<F: Framework>(
    node: &Node,
    masters: &str,
    mut settings: Settings,
    mut config: F::Config,
) -> Result<Pid, Exit> {
    if settings.program.is_none() && !F::task_types().is_empty() {
        return Err(Exit::failed(
            "a framework with typed tasks must be the whole program; use mesos_framework::main, or testing::start in the simulator",
        ));
    }
    F::prepare(&mut config).map_err(Exit::failed)?;
    let descriptor = F::DESCRIPTOR;
    // Authorisation needs the user of workloads that name none.
    settings.user = settings.user.or_else(mesos_driver::current_user);
    mesos_driver::join(node, Flags { user: settings.user.clone(), ..Flags::of_master(masters) }).await?;
    if let Some(role) = &settings.owning_role {
        Security::of(node).belong_to(role.clone());
    }
    ui::serve(node, &descriptor);
    let namespace = settings.namespace.as_deref().unwrap_or(settings.name(&descriptor));
    let mut election = Election::new(descriptor.name, namespace)
        .ttl(settings.lease_ttl)
        .route_by_role(http::STATUS_ROUTE, http::STATUS_HELP);
    for &(path, help) in descriptor.routes {
        election =
            if descriptor.authorises_requests { election.route_by_role(path, help) } else { election.route(path, help) };
    }
    election.start::<Host<F>, _>(node, (settings, config)).await
}

/// A message to the host.
#[non_exhaustive]
#[allow(missing_docs, reason = "only the library sends it")]
pub enum Message {
    Event(Event),
    Http(HttpCall),
    /// A request's work has ended with a [`Callback`], or was dropped because the caller gave up.
    Resumed(HttpCall, Option<Box<dyn Any + Send>>, Slot),
    Fetched(String, Result<Fetched, String>),
    Listed(Result<Listing, Exit>),
    Agents(Result<Vec<capacity::Agent>, Exit>),
    /// A message of a type that the framework [serves](Handle::serve).
    Call(Box<dyn Change>),
    /// From [`Handle::apply`].
    Apply(Box<dyn Change>),
    /// The framework has a port that its tasks may use.
    AdmitTasks,
    Upload,
    Uploaded(Result<Files, UploadError<Exit>>),
    Wake,
}

/// Mailboxes and traces show the framework's own messages without a wrapper.
impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Message::Call(message) => message.fmt(f),
            Message::Event(event) => event.fmt(f),
            Message::Http(call) => write!(f, "Http({call:?})"),
            Message::Resumed(call, ..) => write!(f, "Resumed({call:?})"),
            Message::Fetched(key, result) => write!(f, "Fetched({key:?}, {result:?})"),
            Message::Listed(result) => write!(f, "Listed({result:?})"),
            Message::Agents(result) => write!(f, "Agents({result:?})"),
            Message::Apply(callback) => write!(f, "Apply({callback:?})"),
            Message::Uploaded(result) => write!(f, "Uploaded({result:?})"),
            Message::AdmitTasks => f.write_str("AdmitTasks"),
            Message::Upload => f.write_str("Upload"),
            Message::Wake => f.write_str("Wake"),
        }
    }
}

impl From<Event> for Message {
    fn from(event: Event) -> Message {
        Message::Event(event)
    }
}

impl From<HttpCall> for Message {
    fn from(call: HttpCall) -> Message {
        Message::Http(call)
    }
}

/// The actor that runs a [`Framework`] on the leader, and supervises the framework's own actors.
pub struct Host<F> {
    instance: Instance<F>,
    leadership: Leadership,
    driver: Driver,
    info: FrameworkInfo,
    subscription: Subscription,
    /// This node as `host:port`.
    address: String,
    /// Messages since the last commit.
    uncommitted: usize,
    responses: Vec<(Reply<Response>, Response)>,
    /// Work that starts after the next commit.
    deferred: Vec<(HttpCall, Work<F>, Slot)>,
    /// For the requests whose work is deferred or running.
    unfinished: Slots,
    /// Dropping an update acknowledges it.
    updates: Vec<Update>,
    /// The names of the gauges that have been set.
    gauges: BTreeSet<String>,
    measured_at: Duration,
    admits_tasks: bool,
    node: Node,
}

impl<F: Framework> Actor for Host<F> {
    type Args = ((Settings, F::Config), Leadership);
    type Message = Message;

    async fn start(((settings, config), leadership): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let node = ctx.node();
        let here = node.address();
        let address = settings.hostname.as_ref().map_or(here.to_string(), |host| format!("{host}:{}", here.port()));
        let url = format!("{}://{address}", node.url_scheme());
        let info = leadership.identify(settings.framework_info(&F::DESCRIPTOR, url)).await?;
        let subscription = Subscription::new(settings.role.clone());
        let stored = Snapshot::from_iter(leadership.store().list("").await?);
        let loaded = Instance::<F>::load(settings, &config, &stored, ctx.clock().since_epoch(), ctx.random().bits());
        let mut instance = loaded.map_err(Exit::failed)?;
        let started = node.within(START_TIMEOUT, instance.framework.start_actors(ctx)).await;
        let Some(started) = started else {
            tracing::error!(
                "start_actors has not returned for two minutes; move slow work, and any Handle::apply, out of the actors' start"
            );
            // This reason lets a standby take the lease.
            return Err(Exit::Shutdown);
        };
        started?;
        let driver = Driver::subscribe(info.clone(), ctx).await?;
        ctx.after(secs(0), WAKE, Message::Wake);
        Ok(Host {
            instance,
            leadership,
            driver,
            info,
            subscription,
            address,
            uncommitted: 0,
            responses: Vec::new(),
            deferred: Vec::new(),
            unfinished: Slots::new("slow requests in progress", MAX_DEFERRED),
            updates: Vec::new(),
            gauges: BTreeSet::new(),
            measured_at: Duration::ZERO,
            admits_tasks: false,
            node,
        })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        self.instance.advance_to(ctx.clock().since_epoch());
        let is_wake = matches!(message, Message::Wake);
        match message {
            Message::Event(event) => self.on_event(event, ctx).await?,
            Message::Http(call) => self.on_request(call, None),
            Message::Resumed(call, callback, slot) => {
                drop(slot);
                if let Some(callback) = callback.and_then(|callback| callback.downcast::<Callback<F>>().ok()) {
                    self.on_request(call, Some(*callback));
                }
            }
            Message::Fetched(key, result) => self.instance.on_fetched(&key, result),
            Message::Listed(result) => self.instance.on_listing(result),
            Message::Agents(result) => self.instance.on_agents(result),
            Message::Call(change) | Message::Apply(change) => {
                self.instance.apply(|framework, step| change.run(framework, step));
            }
            Message::Upload => self.start_upload(ctx),
            Message::Uploaded(Ok(files)) => self.instance.apply(|_, step| step.on_program_uploaded(&files)),
            Message::Uploaded(Err(cause)) => {
                let why = format!("the scheduler cannot upload its program: {cause}");
                tracing::warn!("{why}; retrying");
                self.instance.step.on_upload_failed(why);
                ctx.after(UPLOAD_RETRY_DELAY, UPLOAD, Message::Upload);
            }
            Message::AdmitTasks => {
                self.admits_tasks = true;
                self.admit_tasks();
            }
            Message::Wake => {}
        }
        self.uncommitted += 1;
        // Messages that are already queued share this one's commit.
        let mut sleep = Duration::ZERO;
        if is_wake || ctx.mailbox_len() == 0 || self.uncommitted >= MAX_UNCOMMITTED {
            self.commit().await?;
            self.start_deferred(ctx);
            self.start_listings(ctx);
            let next = self.instance.step.timers.next();
            sleep = next.map_or(MAX_SLEEP, |time| time.saturating_sub(ctx.clock().since_epoch()).min(MAX_SLEEP));
        }
        ctx.after(sleep, WAKE, Message::Wake);
        Ok(())
    }

    /// The framework cannot go on without its driver or one of its own actors. The next leader starts them again.
    async fn exited(&mut self, notice: ExitNotice, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        match (notice.relation, notice.reason) {
            (Relation::Monitor(_), _) | (_, Exit::Normal) | (Relation::Child, Exit::Shutdown) => Ok(()),
            (_, reason) => Err(reason),
        }
    }

    fn inspect(&self) -> Inspection {
        let step = &self.instance.step;
        let mut state = self.figures();
        state["queue"] = step.queue.iter().take(100).map(|(owner, _)| json!([owner, step.why_waiting(owner)])).collect();
        state["roles"] = json!(self.subscription.roles());
        state["suppressed"] = self.subscription.is_suppressed().into();
        Inspection(state)
    }

    fn __wrapped_variant(message: &Message, names: &VariantNames) -> Option<Variant> {
        match message {
            Message::Call(change) => change.variant(names),
            Message::Event(event) => Some(names.of(event)),
            _ => None,
        }
    }
}

impl<F> Drop for Host<F> {
    /// A standby reports no load.
    fn drop(&mut self) {
        for name in &self.gauges {
            self.node.metrics().gauge(name).set(0.0);
        }
    }
}

impl<F: Framework> Host<F> {
    fn on_request(&mut self, call: HttpCall, resumed: Option<Callback<F>>) {
        let approver = Approver::of(&self.node, &call.request);
        match self.instance.on_request(&call.request, &approver, &self.address, resumed) {
            Answer::Now(response) => self.responses.push((call.reply, response)),
            Answer::Later(work) => match self.unfinished.take(&approver) {
                Ok(slot) => self.deferred.push((call, work, slot)),
                Err(why) => self.responses.push((call.reply, ApiError::new(503, why).into())),
            },
        }
    }

    fn admit_tasks(&self) {
        if let (true, Some(framework_id)) = (self.admits_tasks, &self.instance.step.framework_id) {
            mesos_node::link::admit_tasks_of(&self.node, framework_id);
        }
    }

    fn start_deferred(&mut self, ctx: &mut Context<Self>) {
        for (call, work, slot) in take(&mut self.deferred) {
            let running = call.reply.while_wanted(work(self.node.clone()));
            let resume = move |callback: Option<Callback<F>>| {
                Message::Resumed(call, callback.map(|callback| Box::new(callback) as Box<dyn Any + Send>), slot)
            };
            // The current message may be another request, whose deadline must not apply.
            ctx.without_deadline(|ctx| ctx.pipe(running, resume));
        }
        while let Some((key, fetch)) = self.instance.step.fetches.start() {
            ctx.without_deadline(|ctx| {
                ctx.pipe(fetch.execute(), move |result| Message::Fetched(key, result.map_err(|error| error.to_string())))
            });
        }
    }

    fn start_listings(&mut self, ctx: &mut Context<Self>) {
        let step = &mut self.instance.step;
        let Some(framework) = &step.framework_id else { return };
        if step.claims.lost.inventory.start(step.now) {
            let (node, keys, framework) = (self.node.clone(), step.claims.keys, framework.clone());
            let read = async move { Listing::read(&node, keys, &framework).await };
            ctx.without_deadline(|ctx| ctx.pipe(read, Message::Listed));
        }
        if step.agents.start_read(step.now) {
            let read = capacity::all_agents(self.node.clone());
            ctx.without_deadline(|ctx| ctx.pipe(read, Message::Agents));
        }
    }

    /// Replaces an upload that is in progress.
    fn start_upload(&self, ctx: &mut Context<Self>) {
        let Settings { program, role, .. } = &self.instance.step.settings;
        if let Some(program) = program.clone().filter(|program| program.needs_upload()) {
            let uploading = program.upload(self.node.clone(), role.clone());
            ctx.without_deadline(|ctx| ctx.pipe_named("uploading", uploading, Message::Uploaded));
        }
    }

    async fn on_event(&mut self, event: Event, ctx: &mut Context<Self>) -> Result<(), Exit> {
        self.leadership.record(&event).await?;
        self.subscription.on_event(&event, self.node.clock().now());
        match event {
            Event::Subscribed { framework_id, .. } => {
                self.instance.on_subscribed(framework_id);
                self.admit_tasks();
                // After a restore, the masters may lack a program that they had.
                self.start_upload(ctx);
                // A task that is recorded but not launched yet would be reported as unknown.
                self.commit().await?;
                self.driver
                    .reconcile(self.instance.step.tasks.iter().map(|task| (task.id.clone(), Some(task.agent.clone()))));
            }
            Event::Disconnected => self.instance.pool = Pool::default(),
            Event::Offers(offers) => self.instance.on_offers(offers),
            Event::InverseOffers(offers) if F::DESCRIPTOR.runs_replicas => {
                for offer in offers {
                    let Some(agent) = &offer.agent_id else { continue };
                    let filters = self.instance.on_inverse_offer(agent, offer.unavailability);
                    self.driver.accept_inverse(offer, filters);
                }
            }
            Event::Rescinded(offer) => self.instance.pool.rescind(&offer),
            Event::Update(update) => {
                if let Some(outcome) = self.instance.on_update(&update).filter(|outcome| outcome.is_final()) {
                    self.count(&format!("tasks_{}", outcome.name()), 1);
                }
                self.updates.push(update);
            }
            Event::Message { agent_id, executor_id, data } => self.instance.on_message(&agent_id, &executor_id, &data),
            Event::Failure { agent_id: Some(agent), executor_id: None, .. } => self.instance.on_agent_lost(&agent),
            _ => {}
        }
        Ok(())
    }

    async fn commit(&mut self) -> Result<(), Exit> {
        let replies = self.instance.prepare_commit(self.node.random().bits());
        let batches = match self.instance.step.writes.take() {
            Ok(batches) => batches,
            Err(cause) => {
                for (reply, _) in self.responses.drain(..) {
                    reply.send(ApiError::new(500, cause.to_string()).into());
                }
                // The framework's memory has changes that are not stored, so the next leader must load it again.
                return Err(Exit::failed(cause));
            }
        };
        for batch in batches {
            self.leadership.store().commit(batch).await?;
            self.count("commits", 1);
        }
        self.uncommitted = 0;
        for (reply, response) in self.responses.drain(..) {
            reply.send(response);
        }
        self.updates.clear();

        let needs_gpu_agents = F::DESCRIPTOR.uses_gpus || self.instance.step.agents.needs_gpu_agents();
        self.subscription.set_capability(&mut self.info, FrameworkCapability::GpuResources, needs_gpu_agents);
        // Suppression goes first, so that declined resources are not offered again. Revival goes last, to clear their filters.
        let mut changes = offers::update_roles(&mut self.subscription, &mut self.instance.step, self.node.clock().now());
        let revival = changes.pop_if(|change| matches!(change, RoleChange::Revive(_)));
        for change in changes {
            change.send(&self.driver, &self.info);
        }
        for reply in replies {
            self.answer(reply);
        }
        if let Some(change) = revival {
            change.send(&self.driver, &self.info);
        }

        for effect in take(&mut self.instance.step.effects) {
            match effect {
                Effect::Kill(task) => self.driver.kill(&task),
                Effect::KillWithin(task, grace) => self.driver.kill_with(&task, KillPolicy::grace(grace)),
                Effect::Reconcile(task, agent) => self.driver.reconcile([(task, Some(agent))]),
                Effect::Send(agent, executor, data) => self.driver.send_message(&agent, &executor, data),
                Effect::ShutDown(agent, executor) => self.driver.shut_down_executor(&agent, &executor),
                Effect::Run(function) => function(),
            }
        }
        self.set_gauges();
        Ok(())
    }

    fn answer(&self, offers::Reply { offers, mut operations, tasks, wants_rest }: offers::Reply) {
        let filters =
            if wants_rest { Filters::none() } else { Filters::refuse(self.instance.step.settings.decline_duration) };
        if tasks.is_empty() && operations.is_empty() {
            self.count("offers_declined", offers.len());
            return match <[Offer; 1]>::try_from(offers) {
                Ok([offer]) => self.driver.decline(offer, filters),
                // One call, so that the filter covers the sum of the offers. The master's metrics count it as an accept.
                Err(offers) => self.driver.accept(offers, [], filters),
            };
        }
        self.count("tasks_launched", tasks.len());
        for operation in &operations {
            if let Operation::LaunchGroup { tasks, .. } = operation {
                self.count("tasks_launched", tasks.len());
            }
        }
        if !tasks.is_empty() {
            operations.push(Operation::launch(tasks));
        }
        self.driver.accept(offers, operations, filters);
    }

    fn count(&self, name: &str, amount: usize) {
        self.node.metrics().counter(&format!("framework/{name}")).add(amount as u64);
    }

    /// The framework's own figures, and those of the library.
    fn figures(&self) -> Value {
        let Instance { framework, step, pool, .. } = &self.instance;
        let mut figures = Some(framework.inspect()).filter(Value::is_object).unwrap_or_else(|| json!({}));
        figures["tasks_active"] = step.tasks.iter().len().into();
        figures["demands_waiting"] = step.queue.len().into();
        figures["offers_held"] = pool.len().into();
        figures["stored_bytes"] = step.stored_bytes.into();
        figures
    }

    fn set_gauges(&mut self) {
        let now = self.node.clock().now();
        if !self.gauges.is_empty() && now < self.measured_at + MAX_SLEEP {
            return;
        }
        self.measured_at = now;
        for (name, value) in self.figures().as_object().into_iter().flatten() {
            if let Some(number) = value.as_f64() {
                let name = format!("framework/{name}");
                self.node.metrics().gauge(&name).set(number);
                self.gauges.insert(name);
            }
        }
    }
}
