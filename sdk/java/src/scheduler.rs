//! What `MesosSchedulerDriver`, `V0Mesos` and `V1Mesos` share. All three send calls and get events of the v1 API.

mod actor;
mod v0;
mod v1;

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use jni::{Env, objects::JObject};
use libprocess::{Exit, Node, Pid, Reply, time::secs};
use mesos_driver::{
    DeferredUpdate, Driver,
    binding::{self, Subscription},
};
use mesos_node::until;
use mesos_protocol::{
    framework::FrameworkInfo,
    ids::{FrameworkId, UpdateUuid},
    messages::master_scheduler::ToMaster,
    operation::Tracked,
};
use mesos_v1::scheduler::{Call, Event, call::Type};
use parking_lot::Mutex;

use self::actor::{Framework, Message};
use crate::{
    callback::{Interface, Listener},
    cluster::{Address, Cluster},
    handles::Handles,
    java::{self, Result},
    lifecycle::{Lifecycle, Status},
};

/// Calls that may wait for the first connection.
const MAX_EARLY_CALLS: usize = 1024;
const TEARDOWN_TIMEOUT: Duration = secs(5);

static SCHEDULERS: Handles<Scheduler> = Handles::new();

/// The cluster of the newest scheduler, which the state classes use unless the environment names one.
pub(crate) static LAST_ADDRESS: Mutex<Option<Address>> = Mutex::new(None);

enum Api {
    V0 {
        subscribe: Box<Call>,
        acknowledges_implicitly: bool,
    },
    /// `V0Mesos` has a description that replaces the one in SUBSCRIBE.
    V1 {
        framework: Option<Box<mesos_v1::FrameworkInfo>>,
    },
}

struct Scheduler {
    api: Api,
    address: Address,
    lifecycle: Arc<Lifecycle>,
    listener: Arc<Listener>,
    /// The framework is removed when the driver stops.
    tears_down: AtomicBool,
    session: Mutex<Session>,
}

/// No callback runs while this is locked.
#[derive(Default)]
struct Session {
    connection: Option<Connection>,
    early_calls: Vec<ToMaster>,
    framework_id: Option<FrameworkId>,
    /// Each with the time of its delivery.
    unacknowledged: BTreeMap<UpdateUuid, (Duration, DeferredUpdate)>,
    /// Set while a v1 scheduler is connected and has not sent SUBSCRIBE.
    subscribe: Option<Reply<Subscription>>,
}

struct Connection {
    node: Node,
    actor: Pid<Message>,
    driver: Driver,
}

impl Scheduler {
    /// Reads the fields that the three classes have in common.
    fn new(
        env: &mut Env<'_>,
        this: &JObject<'_>,
        api: Api,
        interface: &'static Interface,
        credential_class: &str,
    ) -> Result<Arc<Scheduler>> {
        let master = java::object_field(env, this, "master", "java/lang/String")?;
        let credential = java::object_field(env, this, "credential", credential_class)?;
        let address =
            Address { master: Some(java::read_text(env, &master)?), credential: java::read_optional(env, &credential)? };
        *LAST_ADDRESS.lock() = Some(address.clone());
        let lifecycle = Lifecycle::new();
        let listener = Listener::new(env, this, interface, lifecycle.clone())?;
        Ok(Arc::new(Scheduler { api, address, lifecycle, listener, tears_down: false.into(), session: Mutex::default() }))
    }

    fn start(self: &Arc<Self>) -> Status {
        self.lifecycle.start(self.clone().run())
    }

    async fn run(self: Arc<Self>) {
        // A stop does not interrupt this, because a node that is half started could not be shut down.
        let cluster = match Cluster::connect(&self.address, true).await {
            Ok(cluster) => cluster,
            Err(why) => return self.fail(why).await,
        };
        let serve = async {
            match &self.api {
                Api::V0 { subscribe, .. } => self.serve_v0(&cluster, subscribe).await,
                Api::V1 { .. } => self.serve_v1(&cluster).await,
            }
        };
        let outcome = self.lifecycle.until_stopped(serve).await;
        self.disconnect().await;
        cluster.leave().await;
        if let Some(Err(why)) = outcome {
            self.fail(why).await;
        }
    }

    /// Runs the framework's actor until it exits.
    async fn subscribe(self: &Arc<Self>, node: &Node, mut subscription: Subscription) -> Exit {
        self.complete(&mut subscription.info);
        match node.spawn::<Framework>("framework", (self.clone(), subscription)).await {
            Ok(actor) => node.exit_reason(&actor).await,
            Err(error) => error.into(),
        }
    }

    /// Fills in what Mesos' drivers do.
    fn complete(&self, info: &mut FrameworkInfo) {
        if info.user.is_empty() {
            info.user = mesos_driver::current_user().unwrap_or_default();
        }
        if info.hostname.as_ref().is_none_or(String::is_empty) {
            info.hostname = nix::unistd::gethostname().ok().and_then(|name| name.into_string().ok());
        }
        if info.principal.is_none() {
            info.principal = self.address.credential.as_ref().and_then(|credential| credential.principal.clone());
        }
    }

    /// Sends the calls that are still queued, and ends the subscription.
    async fn disconnect(&self) {
        let connection = self.session.lock().connection.take();
        if let Some(Connection { node, actor, driver }) = connection {
            if self.tears_down.load(Ordering::Relaxed) && binding::master(&driver).is_some() {
                driver.teardown();
            } else {
                node.stop(&actor, TEARDOWN_TIMEOUT).await;
            }
            until(node.sleep(TEARDOWN_TIMEOUT), binding::ended(&driver, &node)).await;
        }
        self.session.lock().unacknowledged.clear();
    }

    /// Reports a fatal error.
    async fn fail(&self, why: String) {
        match self.api {
            Api::V0 { .. } => self.listener.fail(why).await,
            Api::V1 { .. } => self.fail_v1(why).await,
        }
    }

    /// Returns whether the driver still runs.
    async fn deliver(&self, event: Event, is_first_subscription: bool) -> bool {
        match self.api {
            Api::V0 { .. } => self.deliver_v0(event, is_first_subscription).await,
            Api::V1 { .. } => self.deliver_v1(&event).await,
        }
    }

    fn acknowledges_implicitly(&self) -> bool {
        matches!(self.api, Api::V0 { acknowledges_implicitly: true, .. })
    }

    /// As in Mesos, an invalid call is logged and dropped, and an invalid task gets TASK_ERROR.
    fn send(&self, mut call: Call) -> Status {
        let status = self.lifecycle.status();
        if status != Status::Running {
            return status;
        }
        let invalid_tasks = mesos_v1::convert::remove_invalid_tasks(&mut call);
        remove_invalid_operations(&mut call);
        if call.r#type != Some(Type::Subscribe) {
            self.set_framework_id(&mut call);
        }
        let kind = call.r#type;
        let message =
            ToMaster::try_from(call).inspect_err(|error| tracing::error!(?kind, %error, "dropping an invalid call"));

        let mut session = self.session.lock();
        if !invalid_tasks.is_empty()
            && session.connection.as_ref().is_none_or(|to| to.actor.tell(Message::InvalidTasks(invalid_tasks)).is_err())
        {
            tracing::error!("dropping invalid tasks without TASK_ERROR, because the scheduler cannot take events");
        }
        match (message, &session.connection) {
            (Err(_), _) => {}
            (Ok(ToMaster::Acknowledge { uuid, .. }), _) => {
                if let Some((_, update)) = session.unacknowledged.remove(&uuid) {
                    update.acknowledge();
                }
            }
            (Ok(message @ (ToMaster::Subscribe { .. } | ToMaster::SubscribeConstrained { .. })), _) => {
                // Schedulers repeat SUBSCRIBE until they get SUBSCRIBED.
                if let Some((reply, subscription)) = session.subscribe.take().zip(subscription_of(message, false)) {
                    reply.send(subscription);
                }
            }
            (Ok(message), Some(connection)) => binding::call(&connection.driver, message),
            (Ok(message), None) if matches!(self.api, Api::V0 { .. }) && session.early_calls.len() < MAX_EARLY_CALLS => {
                session.early_calls.push(message);
            }
            (Ok(_), None) => tracing::warn!(?kind, "dropping a call, because the scheduler is not subscribed"),
        }
        status
    }

    /// The conversion needs an id, although the driver uses its own. A description with another id makes the call invalid.
    fn set_framework_id(&self, call: &mut Call) {
        let described = call.update_framework.as_mut().and_then(|update| update.framework_info.as_mut());
        let known = self.session.lock().framework_id.as_ref().map(mesos_v1::FrameworkId::from);
        let id = known.or_else(|| described.as_ref().and_then(|info| info.id.clone()));
        let id = id.unwrap_or_else(|| mesos_v1::FrameworkId { value: Some("unknown".to_owned()) });
        if let Some(info) = described {
            info.id.get_or_insert_with(|| id.clone());
        }
        call.framework_id = Some(id);
    }

    fn abort(&self) -> Status {
        let status = self.lifecycle.abort();
        if let Some(connection) = &self.session.lock().connection {
            binding::deactivate(&connection.driver);
        }
        status
    }

    /// A finalizer must not wait, and must leave the framework's tasks running.
    fn finalize(env: &mut Env<'_>, this: &JObject<'_>, field: &str) -> Result<()> {
        if let Some(scheduler) = SCHEDULERS.remove(env, this, field)? {
            scheduler.lifecycle.request_stop();
        }
        Ok(())
    }
}

/// Without this, one invalid operation would leave the call's offers unanswered.
fn remove_invalid_operations(call: &mut Call) {
    let Some(accept) = &mut call.accept else { return };
    accept.operations.retain(|operation| {
        let converted = operation.launch.is_none().then(|| Tracked::try_from(operation.clone()));
        let Some(Err(error)) = converted else { return true };
        tracing::error!(%error, "dropping an invalid operation");
        false
    });
}

fn subscription_of(message: ToMaster, resubscribes: bool) -> Option<Subscription> {
    let (info, suppressed, constraints) = match message {
        ToMaster::Subscribe { info, suppressed_roles } => (info, suppressed_roles, Box::default()),
        ToMaster::SubscribeConstrained { info, suppressed_roles, constraints } => (info, suppressed_roles, constraints),
        _ => return None,
    };
    Some(Subscription { info: *info, suppressed, constraints: *constraints, resubscribes })
}
