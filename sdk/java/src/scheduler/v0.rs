//! `MesosSchedulerDriver`: its methods as calls of the v1 API, and events as callbacks.

use std::sync::{Arc, atomic::Ordering};

use jni::{Env, objects::JObject};
use libprocess::Exit;
use mesos_protocol::messages::master_scheduler::ToMaster;
use mesos_v1::{
    FrameworkInfo, Message, OfferId, TaskStatus,
    offer::{Operation, operation},
    pb,
    scheduler::{
        Call, Event, OfferConstraints,
        call::{self, Type},
        event,
    },
};

use super::{Api, SCHEDULERS, Scheduler, subscription_of};
use crate::{
    callback::{Argument, Interface},
    cluster::{self, Cluster},
    java::{self, Error, Result, native, read_all, read_message, read_optional, read_text},
    lifecycle::Status,
};

const FIELD: &str = "__driver";
const INTERFACE: Interface =
    Interface { field: "scheduler", listener: "org/apache/mesos/Scheduler", driver: "org/apache/mesos/SchedulerDriver" };

impl Scheduler {
    pub(super) async fn serve_v0(self: &Arc<Self>, cluster: &Cluster, subscribe: &Call) -> std::result::Result<(), String> {
        let message = ToMaster::try_from(subscribe.clone()).map_err(|error| format!("the framework is invalid: {error}"))?;
        let subscription = subscription_of(message, true).ok_or("the call is not a subscription")?;
        cluster.wait_for_leader().await?;
        match self.subscribe(&cluster.node, subscription).await {
            Exit::Normal => Ok(()),
            other => Err(cluster::describe(&other)),
        }
    }

    /// Events that have no callback are dropped.
    pub(super) async fn deliver_v0(&self, event: Event, is_first_subscription: bool) -> bool {
        match callback(event, is_first_subscription) {
            Some((method, arguments)) => self.listener.call(method, arguments).await,
            None => self.lifecycle.is_running(),
        }
    }
}

fn callback(event: Event, is_first_subscription: bool) -> Option<(&'static str, Vec<Argument>)> {
    let agent = |id: &dyn Message| Argument::message("org/apache/mesos/Protos$SlaveID", id);
    let executor = |id: &dyn Message| Argument::message("org/apache/mesos/Protos$ExecutorID", id);
    Some(match event.r#type? {
        event::Type::Subscribed => {
            let subscribed = event.subscribed?;
            let id = Argument::message("org/apache/mesos/Protos$FrameworkID", &subscribed.framework_id?);
            let master = Argument::message("org/apache/mesos/Protos$MasterInfo", &*subscribed.master_info?);
            if is_first_subscription { ("registered", vec![id, master]) } else { ("reregistered", vec![master]) }
        }
        event::Type::Offers => {
            let offers = event.offers?.offers.iter().map(|offer| pb::encode(offer)).collect();
            ("resourceOffers", vec![Argument::List("org/apache/mesos/Protos$Offer", offers)])
        }
        event::Type::Rescind => {
            ("offerRescinded", vec![Argument::message("org/apache/mesos/Protos$OfferID", &event.rescind?.offer_id?)])
        }
        event::Type::Update => {
            ("statusUpdate", vec![Argument::message("org/apache/mesos/Protos$TaskStatus", &*event.update?.status?)])
        }
        event::Type::Message => {
            let event::Message { agent_id, executor_id, data } = *event.message?;
            ("frameworkMessage", vec![executor(&executor_id?), agent(&agent_id?), Argument::Bytes(data?)])
        }
        event::Type::Failure => {
            let event::Failure { agent_id, executor_id, status } = event.failure?;
            match executor_id {
                Some(id) => ("executorLost", vec![executor(&id), agent(&agent_id?), Argument::Int(status.unwrap_or(-1))]),
                None => ("slaveLost", vec![agent(&agent_id?)]),
            }
        }
        _ => return None,
    })
}

native!("MesosSchedulerDriver_initialize", |env, this| -> () {
    let framework = java::object_field(env, &this, "framework", "org/apache/mesos/Protos$FrameworkInfo")?;
    let info: FrameworkInfo = read_message(env, &framework)?;
    let framework_id = info.id.clone().filter(|id| id.value.as_deref() != Some(""));
    let suppressed_roles = suppressed_roles(env, &this)?;
    let subscribe =
        Some(call::Subscribe { framework_info: Some(Box::new(info)), suppressed_roles, offer_constraints: None });
    let subscribe = Box::new(Call { r#type: Some(Type::Subscribe), framework_id, subscribe, ..Call::default() });
    let acknowledges_implicitly = java::field(env, &this, "implicitAcknowledgements", "Z")?.z()?;
    let api = Api::V0 { subscribe, acknowledges_implicitly };
    let scheduler = Scheduler::new(env, &this, api, &INTERFACE, "org/apache/mesos/Protos$Credential")?;
    SCHEDULERS.attach(env, &this, FIELD, scheduler)
});

fn suppressed_roles(env: &mut Env<'_>, this: &JObject<'_>) -> Result<Vec<String>> {
    match java::object_field(env, this, "suppressedRoles", "java/util/Collection") {
        Ok(roles) if !roles.is_null() => read_all(env, &roles, read_text),
        // Older jars have no such field.
        _ => {
            env.exception_clear();
            Ok(Vec::new())
        }
    }
}

native!("MesosSchedulerDriver_finalize", |env, this| -> () { Scheduler::finalize(env, &this, FIELD) });

fn apply<'a>(env: &mut Env<'a>, this: &JObject<'_>, method: impl FnOnce(&Arc<Scheduler>) -> Status) -> Result<JObject<'a>> {
    method(&SCHEDULERS.get(env, this, FIELD)?).to_java(env)
}

fn send<'a>(env: &mut Env<'a>, this: &JObject<'_>, kind: Type, call: Call) -> Result<JObject<'a>> {
    apply(env, this, |scheduler| scheduler.send(Call { r#type: Some(kind), ..call }))
}

native!("MesosSchedulerDriver_start", |env, this| -> JObject<'a> { apply(env, &this, Scheduler::start) });
native!("MesosSchedulerDriver_abort", |env, this| -> JObject<'a> { apply(env, &this, |scheduler| scheduler.abort()) });
native!("MesosSchedulerDriver_join", |env, this| -> JObject<'a> {
    apply(env, &this, |scheduler| scheduler.lifecycle.join())
});

native!("MesosSchedulerDriver_stop", |env, this, failover: bool| -> JObject<'a> {
    apply(env, &this, |scheduler| {
        if matches!(scheduler.lifecycle.status(), Status::Running | Status::Aborted) {
            scheduler.tears_down.store(!failover, Ordering::Relaxed);
        }
        scheduler.lifecycle.stop()
    })
});

fn accept<'a>(
    env: &mut Env<'a>,
    this: &JObject<'_>,
    offer_ids: Vec<OfferId>,
    operations: Vec<Operation>,
    filters: &JObject<'_>,
) -> Result<JObject<'a>> {
    let accept = Some(call::Accept { offer_ids, operations, filters: read_optional(env, filters)? });
    send(env, this, Type::Accept, Call { accept, ..Call::default() })
}

fn launch(env: &mut Env<'_>, tasks: &JObject<'_>) -> Result<Vec<Operation>> {
    let launch = Some(operation::Launch { task_infos: read_all(env, tasks, read_message)? });
    Ok(vec![Operation { r#type: Some(operation::Type::Launch), launch, ..Operation::default() }])
}

native!(
    "MesosSchedulerDriver_launchTasks__Lorg_apache_mesos_Protos_00024OfferID_2"
    "Ljava_util_Collection_2Lorg_apache_mesos_Protos_00024Filters_2",
    |env, this, offer: JObject<'a>, tasks: JObject<'a>, filters: JObject<'a>| -> JObject<'a> {
        let offer_ids = vec![read_message(env, &offer)?];
        let operations = launch(env, &tasks)?;
        accept(env, &this, offer_ids, operations, &filters)
    }
);

native!(
    "MesosSchedulerDriver_launchTasks__Ljava_util_Collection_2Ljava_util_Collection_2Lorg_apache_mesos_Protos_00024Filters_2",
    |env, this, offers: JObject<'a>, tasks: JObject<'a>, filters: JObject<'a>| -> JObject<'a> {
        let offer_ids = read_all(env, &offers, read_message)?;
        let operations = launch(env, &tasks)?;
        accept(env, &this, offer_ids, operations, &filters)
    }
);

native!("MesosSchedulerDriver_acceptOffers", |env,
                                              this,
                                              offers: JObject<'a>,
                                              operations: JObject<'a>,
                                              filters: JObject<'a>|
 -> JObject<'a> {
    let offer_ids = read_all(env, &offers, read_message)?;
    let operations = read_all(env, &operations, read_message)?;
    accept(env, &this, offer_ids, operations, &filters)
});

native!("MesosSchedulerDriver_declineOffer", |env, this, offer: JObject<'a>, filters: JObject<'a>| -> JObject<'a> {
    let decline =
        Some(call::Decline { offer_ids: vec![read_message(env, &offer)?], filters: read_optional(env, &filters)? });
    send(env, &this, Type::Decline, Call { decline, ..Call::default() })
});

native!("MesosSchedulerDriver_killTask", |env, this, task: JObject<'a>| -> JObject<'a> {
    let kill = call::Kill { task_id: Some(read_message(env, &task)?), ..call::Kill::default() };
    send(env, &this, Type::Kill, Call { kill: Some(kill), ..Call::default() })
});

native!("MesosSchedulerDriver_requestResources", |env, this, requests: JObject<'a>| -> JObject<'a> {
    let request = Some(call::Request { requests: read_all(env, &requests, read_message)? });
    send(env, &this, Type::Request, Call { request, ..Call::default() })
});

native!("MesosSchedulerDriver_reviveOffers__", |env, this| -> JObject<'a> {
    send(env, &this, Type::Revive, Call::default())
});
native!("MesosSchedulerDriver_suppressOffers__", |env, this| -> JObject<'a> {
    send(env, &this, Type::Suppress, Call::default())
});

/// In the v1 API an empty list means all roles, and here it means none.
fn send_for_roles<'a>(env: &mut Env<'a>, this: &JObject<'_>, kind: Type, roles: &JObject<'_>) -> Result<JObject<'a>> {
    let roles = read_all(env, roles, read_text)?;
    match kind {
        _ if roles.is_empty() => apply(env, this, |scheduler| scheduler.lifecycle.status()),
        Type::Revive => send(env, this, kind, Call { revive: Some(call::Revive { roles }), ..Call::default() }),
        _ => send(env, this, kind, Call { suppress: Some(call::Suppress { roles }), ..Call::default() }),
    }
}

native!("MesosSchedulerDriver_reviveOffers__Ljava_util_Collection_2", |env, this, roles: JObject<'a>| -> JObject<'a> {
    send_for_roles(env, &this, Type::Revive, &roles)
});

native!("MesosSchedulerDriver_suppressOffers__Ljava_util_Collection_2", |env, this, roles: JObject<'a>| -> JObject<'a> {
    send_for_roles(env, &this, Type::Suppress, &roles)
});

native!("MesosSchedulerDriver_acknowledgeStatusUpdate", |env, this, status: JObject<'a>| -> JObject<'a> {
    let TaskStatus { agent_id, task_id, uuid, .. } = read_message(env, &status)?;
    let scheduler = SCHEDULERS.get(env, &this, FIELD)?;
    if scheduler.acknowledges_implicitly() {
        return Err(Error::illegal_state(
            "this driver acknowledges by itself; create it with implicitAcknowledgements = false",
        ));
    }
    // The master's own updates need no acknowledgement.
    if uuid.is_none() || agent_id.is_none() {
        return scheduler.lifecycle.status().to_java(env);
    }
    let acknowledge = Some(Box::new(call::Acknowledge { agent_id, task_id, uuid }));
    send(env, &this, Type::Acknowledge, Call { acknowledge, ..Call::default() })
});

native!("MesosSchedulerDriver_sendFrameworkMessage", |env,
                                                      this,
                                                      executor: JObject<'a>,
                                                      agent: JObject<'a>,
                                                      data: JObject<'a>|
 -> JObject<'a> {
    let message = call::Message {
        agent_id: Some(read_message(env, &agent)?),
        executor_id: Some(read_message(env, &executor)?),
        data: Some(java::read_bytes(env, &data)?),
    };
    send(env, &this, Type::Message, Call { message: Some(Box::new(message)), ..Call::default() })
});

native!("MesosSchedulerDriver_reconcileTasks", |env, this, statuses: JObject<'a>| -> JObject<'a> {
    let task = |status: TaskStatus| call::reconcile::Task {
        task_id: status.task_id,
        // Some schedulers send an empty id for an agent that they do not know.
        agent_id: status.agent_id.filter(|id| id.value.as_deref() != Some("")),
    };
    let tasks = read_all(env, &statuses, read_message)?.into_iter().map(task).collect();
    send(env, &this, Type::Reconcile, Call { reconcile: Some(call::Reconcile { tasks }), ..Call::default() })
});

fn update<'a>(
    env: &mut Env<'a>,
    this: &JObject<'_>,
    info: &JObject<'_>,
    suppressed: &JObject<'_>,
    offer_constraints: Option<OfferConstraints>,
) -> Result<JObject<'a>> {
    let framework_info = Some(Box::new(read_message(env, info)?));
    let suppressed_roles = read_all(env, suppressed, read_text)?;
    let update_framework = Some(call::UpdateFramework { framework_info, suppressed_roles, offer_constraints });
    send(env, this, Type::UpdateFramework, Call { update_framework, ..Call::default() })
}

native!("MesosSchedulerDriver_updateFramework", |env, this, info: JObject<'a>, suppressed: JObject<'a>| -> JObject<'a> {
    update(env, &this, &info, &suppressed, None)
});

native!("MesosSchedulerDriver_updateFrameworkWithConstraints", |env,
                                                                this,
                                                                info: JObject<'a>,
                                                                suppressed: JObject<'a>,
                                                                constraints: JObject<'a>|
 -> JObject<'a> {
    let constraints = read_optional(env, &constraints)?;
    update(env, &this, &info, &suppressed, constraints)
});
