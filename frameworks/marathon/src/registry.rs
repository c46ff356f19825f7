//! The registry owns the definitions, applies one change at a time, and supervises the app and deployment actors.
//!
//! There is no lock table: an app is locked while the deployment of its newest version runs.

mod changes;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
};

use imbl::OrdMap;
use libprocess::{collections::Collect, prelude::*};
use mesos_protocol::roles::Role;
use serde_json::json;

pub(crate) use self::changes::Change;
use self::changes::Revert;
use crate::{
    access::Rights,
    app::{self, AppActor},
    catalog::{Catalog, plan},
    deployment::{Deployment, Plan, Progress, Record, State},
    error::Result,
    model::{Id, Time},
    scheduler,
    shared::{Preloaded, Shared, preloaded},
    storage::{self, AppState},
};

/// An app's mailbox takes a status update of each of its tasks. Updates beyond it are delivered again later.
const APP_MAILBOX: usize = 16_384;

/// The actors of the apps and pods, including removed ones that still have instances.
pub(crate) type Apps = OrdMap<Id, Pid<app::Message>>;

/// The committed state. Cloning takes constant time.
#[derive(Clone)]
pub(crate) struct Snapshot {
    pub(crate) catalog: Catalog,
    pub(crate) apps: Apps,
    /// Each running deployment with its current step.
    pub(crate) running: OrdMap<Time, (Arc<Plan>, usize)>,
    pub(crate) ended: OrdMap<Time, Record>,
}

impl Snapshot {
    /// Without the definitions and the parts of running deployments that the caller may not see.
    pub(crate) fn seen_by(self, rights: &Rights) -> Snapshot {
        if rights.sees_everything() {
            return self;
        }
        let mut running = OrdMap::new();
        for (version, (plan, step)) in &self.running {
            let visible = plan.filtered(|definition| rights.sees(definition));
            if plan.changed.is_empty() || !visible.changed.is_empty() {
                running.insert(*version, (Arc::new(visible), *step));
            }
        }
        Snapshot { catalog: rights.view(&self.catalog), running, ..self }
    }

    /// The roles of top-level groups that are used by apps which exist or still have instances.
    pub(crate) fn group_roles(&self) -> BTreeSet<Role> {
        let used = self.catalog.group_roles.iter().filter(|(id, _)| self.apps.contains_key(*id));
        used.filter_map(|(_, role)| Role::new(role).ok()).collect_set()
    }

    /// The deployment that locks an app or pod.
    pub(crate) fn lock(&self, id: &Id) -> Option<&Arc<Plan>> {
        let latest = self.catalog.latest(id).filter(|latest| !latest.spec.is_group())?;
        self.running.get(&latest.version).map(|(plan, _)| plan)
    }
}

impl fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Snapshot({})", self.catalog.head.version)
    }
}

#[derive(Debug)]
pub(crate) enum Message {
    Snapshot(Reply<Snapshot>),
    Change(Change, Reply<Result<Arc<Plan>>>),
    /// Replaces a deployment with one that undoes its changes.
    Revert(Time, Rights, Reply<Result<Arc<Plan>>>),
    /// Ends a deployment and keeps its definitions.
    Cancel(Time, Rights, Reply<Result<()>>),
    Progress(Time, Progress),
    /// An app has stored this version as its target. A removed app also has no instances left.
    Released(Id, Time),
}

pub(crate) struct Registry {
    shared: Arc<Shared>,
    state: Snapshot,
    apps: Supervisor,
    deployments: Supervisor,
}

impl Actor for Registry {
    type Args = (Arc<Shared>, Preloaded<storage::State>);
    type Message = Message;

    async fn start((shared, stored): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let stored = stored.lock().take().ok_or_else(|| Exit::failed("the registry restarts only with its leader"))?;
        let mut supervise = |name: &str| ctx.supervisor(name).intensity(100, secs(10)).backoff(millis(20)..=secs(10));
        let (apps, deployments) = (supervise("apps"), supervise("deployments"));
        let catalog = Catalog::new(stored.head, shared.config.local_port_min..shared.config.local_port_max);
        let state = Snapshot { catalog, apps: Apps::new(), running: OrdMap::new(), ended: OrdMap::new() };
        let mut registry = Registry { shared, state, apps: apps.start().await?, deployments: deployments.start().await? };
        registry.recover(stored, ctx).await?;
        Ok(registry)
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Snapshot(reply) => reply.send(self.state.clone()),
            Message::Change(_, reply) if !reply.is_wanted() => {}
            Message::Change(change, reply) => reply.send(self.change(change, ctx).await?),
            Message::Revert(version, rights, reply) => {
                reply.send(self.revert(version, &rights, Revert::Requested, ctx).await?)
            }
            Message::Cancel(version, rights, reply) => reply.send(self.cancel(version, &rights, ctx).await?),
            Message::Progress(version, progress) => self.on_progress(version, progress, ctx).await?,
            Message::Released(id, version) => self.on_released(&id, version).await?,
        }
        let metrics = self.shared.node.metrics();
        metrics.gauge("marathon/apps/active").set(self.state.catalog.apps as f64);
        metrics.gauge("marathon/deployments/active").set(self.state.running.len() as f64);
        Ok(())
    }

    async fn exited(&mut self, notice: ExitNotice, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        Err(Exit::failed(format!("{} exited: {}", notice.pid, notice.reason)))
    }

    fn inspect(&self) -> Inspection {
        let Snapshot { catalog, running, .. } = &self.state;
        Inspection(json!({ "version": catalog.head.version, "apps": catalog.apps, "deployments": running.len() }))
    }
}

impl Registry {
    async fn recover(&mut self, mut stored: storage::State, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let mut by_version = BTreeMap::<Time, Vec<_>>::new();
        for definition in stored.definitions {
            by_version.entry(definition.version).or_default().push(definition.clone());
            self.state.catalog.push(definition);
        }
        for definition in self.state.catalog.subtree(&Id::root()).filter(|definition| !definition.spec.is_group()) {
            stored.apps.entry(definition.id.clone()).or_default();
        }
        self.share_catalog();
        let ids: Vec<Id> = stored.apps.keys().cloned().collect();
        for (id, state) in stored.apps {
            self.start_app(id, state).await?;
        }
        for record in stored.deployments {
            if record.state == State::Running {
                let changed = by_version.remove(&record.version).unwrap_or_default();
                let steps = plan::steps(&self.state.catalog, &changed).unwrap_or_else(|_| plan::unordered(&changed));
                self.start_deployment(Arc::new(Plan { record, changed, steps }), ctx).await?;
            } else {
                self.state.ended.insert(record.version, record);
            }
        }
        for id in &ids {
            self.release(id, ctx);
        }
        Ok(())
    }

    async fn start_app(&mut self, id: Id, state: AppState) -> Result<(), Exit> {
        let child = self.apps.child::<AppActor>(app_name(&id), (self.shared.clone(), id.clone(), preloaded(state)));
        let pid = child.capacity(APP_MAILBOX).start().await?;
        self.state.apps.insert(id, pid);
        Ok(())
    }

    async fn start_deployment(&mut self, plan: Arc<Plan>, ctx: &mut Context<Self>) -> Result<(), Exit> {
        self.state.running.insert(plan.record.version, (plan.clone(), 0));
        let name = deployment_name(&plan.record);
        let deployment = Deployment {
            shared: self.shared.clone(),
            registry: ctx.me(),
            apps: self.state.apps.clone(),
            plan,
            has_failed: false,
        };
        self.deployments.child::<Deployment>(name, deployment).start().await?;
        Ok(())
    }

    /// Call it before any event about a new version, because the event stream withholds what it cannot look up.
    fn share_catalog(&self) {
        *self.shared.catalog.lock() = Some(self.state.catalog.clone());
    }

    /// Tells the scheduler where to route status updates and offers.
    async fn announce_apps(&mut self) -> Result<(), Exit> {
        Ok(self.shared.scheduler.send(scheduler::Message::Routes(self.state.clone())).await?)
    }

    /// Has an unlocked app maintain its newest definition.
    fn release(&self, id: &Id, ctx: &mut Context<Self>) {
        let (None, Some(app), Some(latest)) = (self.state.lock(id), self.state.apps.get(id), self.state.catalog.latest(id))
        else {
            return;
        };
        let released = Message::Released(id.clone(), latest.version);
        let (shared, app, latest) = (self.shared.clone(), app.clone(), latest.clone());
        ctx.pipe(async move { shared.call(&app, |reply| app::Message::Maintain(latest.clone(), reply)).await }, |()| {
            released
        });
    }

    async fn on_released(&mut self, id: &Id, version: Time) -> Result<(), Exit> {
        let is_gone = self.state.catalog.latest(id).is_some_and(|latest| latest.version == version && !latest.runs());
        if is_gone && self.state.apps.remove(id).is_some() {
            self.announce_apps().await?;
            self.apps.stop_child(app_name(id)).await?;
            self.shared.publish("app_terminated_event", json!({ "appId": id }));
        }
        Ok(())
    }
}

fn app_name(id: &Id) -> String {
    format!("app-{}", id.flat())
}

fn deployment_name(record: &Record) -> String {
    format!("deployment-{}", record.id)
}
