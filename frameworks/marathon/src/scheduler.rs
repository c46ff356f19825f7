//! The leading actor. It loads the state, subscribes, and routes the driver's events to the apps.

pub(crate) mod inventory;
pub(crate) mod maintenance;
pub(crate) mod offers;
mod volumes;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use libprocess::prelude::*;
use mesos_driver::{
    Driver, Event, Update,
    leader::{HttpCall, Leadership},
};
use mesos_framework::{
    maintenance::Maintenance,
    offers::Subscription,
    volumes::{Unknown, UnknownVolumes, inventory::Listing},
};
use mesos_protocol::{
    framework::FrameworkInfo,
    ids::{AgentId, FrameworkId, TaskId},
    roles::Role,
    status::TaskState,
};
use serde_json::json;

use self::offers::LaunchQueue;
use crate::{
    Config,
    api::{self, Api},
    app,
    events::{CurrentCatalog, Events, HasBalancer},
    model::Id,
    registry::{self, Apps, Registry, Snapshot},
    shared::{Shared, preloaded},
    storage,
};

const EVENTS_MAILBOX: usize = 65_536;
const REGISTRY_MAILBOX: usize = 4096;

#[derive(Debug)]
pub(crate) enum Message {
    Event(Event),
    Http(HttpCall),
    /// The set of apps has changed.
    Routes(Snapshot),
    Queue(offers::Message),
    FrameworkId(Reply<Option<FrameworkId>>),
    /// The unknown reservations whose instance id starts with this text.
    UnknownVolumes(String, Reply<Vec<Unknown>>),
    /// Reads the master's list of volumes, if that is wanted. Afterwards, the app gets offers again.
    ListVolumes(Option<Id>),
    Listed(Result<Listing, Exit>),
    /// A running task has no instance.
    UnknownTask(TaskId),
    CheckMaintenance,
    Abdicate,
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

pub(crate) struct Scheduler {
    shared: Arc<Shared>,
    leadership: Leadership,
    framework_id: Option<FrameworkId>,
    api: Pid<api::Message>,
    apps: Apps,
    queue: LaunchQueue,
    unknown_volumes: UnknownVolumes,
    awaiting_volumes: BTreeSet<Id>,
    /// The tasks that were last reported as unreachable, by agent.
    unreachable: BTreeMap<AgentId, BTreeSet<TaskId>>,
    maintenance: Maintenance,
    info: FrameworkInfo,
    subscription: Subscription,
    group_roles: BTreeSet<Role>,
}

impl Actor for Scheduler {
    type Args = (Arc<Config>, Leadership);
    type Message = Message;

    async fn start((config, leadership): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let (node, store) = (ctx.node(), leadership.store().clone());
        // There is no driver until the whole state is loaded, so no task can be mistaken for an unknown one.
        let stored = storage::load(&store).await?;
        let info = leadership.identify(config.framework_info(&node)).await?;
        let framework_id = info.id.clone();
        let driver = Driver::subscribe(info.clone(), ctx).await?;

        let services = ctx.supervisor("services").intensity(100, secs(10)).start().await?;
        let (catalog, has_balancer) = (CurrentCatalog::default(), HasBalancer::default());
        let events = services.child::<Events>("events", (config.clone(), catalog.clone(), has_balancer.clone()));
        let events = events.capacity(EVENTS_MAILBOX).start().await?;
        let shared = Arc::new(Shared {
            has_balancer,
            config,
            node,
            store,
            driver,
            scheduler: ctx.me(),
            events,
            catalog,
            leaving: Default::default(),
            volumes: Default::default(),
            recent_offers: Default::default(),
            routes: Default::default(),
        });
        let registry =
            ctx.spawn::<Registry>("registry", (shared.clone(), preloaded(stored))).capacity(REGISTRY_MAILBOX).await?;
        let snapshot = registry.ask(registry::Message::Snapshot, mins(1)).await?;
        let subscription = Subscription::new(shared.config.mesos_role.clone());
        let maintenance = Maintenance::new(secs(shared.config.draining_seconds.into()));
        let group_roles = snapshot.group_roles();
        let api = services.child::<Api>("api", (shared.clone(), registry)).spread().start().await?;
        Ok(Scheduler {
            shared,
            leadership,
            framework_id,
            api,
            apps: snapshot.apps,
            queue: LaunchQueue::default(),
            unknown_volumes: UnknownVolumes::default(),
            awaiting_volumes: BTreeSet::new(),
            unreachable: BTreeMap::new(),
            maintenance,
            info,
            subscription,
            group_roles,
        })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Event(event) => {
                self.leadership.record(&event).await?;
                self.on_event(event, ctx);
            }
            // The caller of a dropped request gets a 503.
            Message::Http(call) => drop(self.api.tell(api::Message::Call(call))),
            Message::Routes(snapshot) => {
                self.group_roles = snapshot.group_roles();
                self.apps = snapshot.apps;
                self.advance(ctx);
            }
            Message::Queue(message) => self.on_queue(message, ctx),
            Message::FrameworkId(reply) => reply.send(self.framework_id.clone()),
            Message::UnknownVolumes(prefix, reply) => reply.send(self.unknown_volumes.list(&prefix)),
            Message::ListVolumes(app) => {
                if let Some(app) = app {
                    // The read that the app asked for may have ended before this message.
                    self.shared.volumes.lock().inventory.request();
                    self.awaiting_volumes.insert(app);
                }
                self.list_volumes(ctx);
            }
            Message::Listed(result) => self.on_listed(result, ctx),
            Message::UnknownTask(task) => self.on_unknown_task(&task, ctx),
            Message::CheckMaintenance => self.check_maintenance(ctx),
            Message::Abdicate => ctx.exit(Exit::Shutdown),
        }
        Ok(())
    }

    async fn exited(&mut self, notice: ExitNotice, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        // Never `Exit::Normal`, which would tear the framework down.
        Err(Exit::failed(format!("{} exited: {}", notice.pid, notice.reason)))
    }

    fn inspect(&self) -> Inspection {
        Inspection(
            json!({ "frameworkId": self.framework_id, "apps": self.apps.len(), "waitingForOffers": self.queue.waiting() }),
        )
    }
}

impl Scheduler {
    fn on_event(&mut self, event: Event, ctx: &mut Context<Self>) {
        self.subscription.on_event(&event, ctx.clock().now());
        match event {
            Event::Subscribed { framework_id, .. } => {
                let master = &self.shared.config.master;
                match self.framework_id.replace(framework_id.clone()) {
                    Some(_) => self.shared.publish("scheduler_reregistered_event", json!({ "master": master })),
                    None => self
                        .shared
                        .publish("scheduler_registered_event", json!({ "frameworkId": framework_id, "master": master })),
                }
                self.shared.volumes.lock().inventory.on_subscribed();
                self.list_volumes(ctx);
                self.on_queue(offers::Message::Sweep, ctx);
            }
            Event::Disconnected => self.shared.publish("scheduler_disconnected_event", json!({})),
            Event::Refused { .. } => self.advance(ctx),
            Event::Offers(offers) => self.on_offers(offers, ctx),
            Event::Rescinded(offer) => self.queue.rescind(&offer),
            Event::InverseOffers(offers) => self.on_inverse_offers(offers, ctx),
            Event::Update(update) => self.on_update(update, ctx),
            Event::Failure { agent_id: Some(agent), executor_id: None, .. } => self.on_agent_lost(&agent),
            Event::Message { agent_id, executor_id, data } => {
                let body = json!({ "executorId": executor_id, "slaveId": agent_id, "message": data.to_vec() });
                self.shared.publish("framework_message_event", body);
            }
            _ => {}
        }
    }

    fn on_update(&mut self, update: Update, ctx: &mut Context<Self>) {
        self.note_reachability(&update);
        self.shared.count(&format!("task_updates/{}", update.state.name().to_lowercase()));
        match Id::of_task(update.task_id.as_str()).and_then(|(id, _)| self.apps.get(&id)) {
            // An update that is dropped unacknowledged comes again.
            Some(app) => drop(app.tell(app::Message::Update(update.defer()))),
            None if app::instance::has_ended(update.state) || update.state == TaskState::Unreachable => {}
            None => self.on_unknown_task(&update.task_id, ctx),
        }
    }

    fn note_reachability(&mut self, update: &Update) {
        let Some(agent) = &update.agent_id else { return };
        if update.state == TaskState::Unreachable {
            self.unreachable.entry(agent.clone()).or_default().insert(update.task_id.clone());
        } else if let Some(tasks) = self.unreachable.get_mut(agent) {
            tasks.remove(&update.task_id);
            if tasks.is_empty() {
                self.unreachable.remove(agent);
            }
        }
    }

    /// A new leader of the masters does not know the tasks of an unreachable agent, so it reports none when that is marked gone.
    fn on_agent_lost(&mut self, agent: &AgentId) {
        self.shared.recent_offers.lock().forget(agent);
        if let Some(tasks) = self.unreachable.remove(agent) {
            self.shared.driver.reconcile(tasks.into_iter().map(|task| (task, Some(agent.clone()))));
        }
    }

    fn on_unknown_task(&mut self, task: &TaskId, ctx: &mut Context<Self>) {
        self.shared.volumes.lock().inventory.note_unknown_task(task);
        self.list_volumes(ctx);
    }
}
