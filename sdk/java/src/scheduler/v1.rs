//! `V0Mesos` and `V1Mesos`. Their scheduler subscribes by itself after each `connected`.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use jni::{Env, objects::JObject};
use libprocess::{Exit, Reply, time::secs};
use mesos_v1::scheduler::{Call, Event, call::Type, event};

use super::{Api, SCHEDULERS, Scheduler};
use crate::{
    callback::{Argument, Interface},
    cluster::{self, Cluster},
    java::{self, Result, native},
};

const FIELD: &str = "__mesos";
const INTERFACE: Interface = Interface {
    field: "scheduler",
    listener: "org/apache/mesos/v1/scheduler/Scheduler",
    driver: "org/apache/mesos/v1/scheduler/Mesos",
};

/// The pause after a refused subscription.
const RETRY_DELAY: Duration = secs(1);

impl Scheduler {
    pub(super) async fn serve_v1(self: &Arc<Self>, cluster: &Cluster) -> std::result::Result<(), String> {
        while self.lifecycle.is_running() {
            cluster.wait_for_leader().await?;
            let (reply, subscription) = Reply::pair();
            self.session.lock().subscribe = Some(reply);
            self.listener.call("connected", Vec::new()).await;
            let exit = match subscription.await {
                Ok(subscription) => self.subscribe(&cluster.node, subscription).await,
                Err(_) => Exit::Shutdown,
            };
            self.disconnect().await;
            if !matches!(exit, Exit::Normal | Exit::Shutdown) {
                self.report_error(cluster::describe(&exit)).await;
                cluster.node.sleep(RETRY_DELAY).await;
            }
            self.listener.call("disconnected", Vec::new()).await;
        }
        Ok(())
    }

    pub(super) async fn deliver_v1(&self, event: &Event) -> bool {
        self.listener.call("received", vec![Argument::message("org/apache/mesos/v1/scheduler/Protos$Event", event)]).await
    }

    pub(super) async fn fail_v1(&self, why: String) {
        self.report_error(why).await;
        self.lifecycle.abort();
    }

    async fn report_error(&self, why: String) {
        tracing::error!("{why}");
        let error = Some(event::Error { message: Some(why) });
        self.deliver_v1(&Event { r#type: Some(event::Type::Error), error, ..Event::default() }).await;
    }
}

fn initialize(env: &mut Env<'_>, this: &JObject<'_>, framework: Option<Box<mesos_v1::FrameworkInfo>>) -> Result<()> {
    let scheduler = Scheduler::new(env, this, Api::V1 { framework }, &INTERFACE, "org/apache/mesos/v1/Protos$Credential")?;
    SCHEDULERS.attach(env, this, FIELD, scheduler.clone())?;
    scheduler.start();
    Ok(())
}

fn send(env: &mut Env<'_>, this: &JObject<'_>, call: &JObject<'_>) -> Result<()> {
    let scheduler = SCHEDULERS.get(env, this, FIELD)?;
    let mut call: Call = java::read_message(env, call)?;
    match (call.r#type, &scheduler.api) {
        // These classes have no `stop`.
        (Some(Type::Teardown), _) => {
            scheduler.tears_down.store(true, Ordering::Relaxed);
            scheduler.lifecycle.stop();
            return Ok(());
        }
        (Some(Type::Subscribe), Api::V1 { framework: Some(framework) }) => {
            let mut framework = framework.clone();
            framework.id = scheduler.session.lock().framework_id.as_ref().map(Into::into).or(framework.id);
            call.framework_id = framework.id.clone().filter(|id| id.value.as_deref() != Some(""));
            call.subscribe.get_or_insert_default().framework_info = Some(framework);
        }
        _ => {}
    }
    scheduler.send(call);
    Ok(())
}

native!("v1_scheduler_V0Mesos_initialize", |env, this| -> () {
    let framework = java::object_field(env, &this, "framework", "org/apache/mesos/v1/Protos$FrameworkInfo")?;
    let framework = java::read_message(env, &framework)?;
    initialize(env, &this, Some(Box::new(framework)))
});
native!("v1_scheduler_V0Mesos_send", |env, this, call: JObject<'a>| -> () { send(env, &this, &call) });
native!("v1_scheduler_V0Mesos_finalize", |env, this| -> () { Scheduler::finalize(env, &this, FIELD) });

native!("v1_scheduler_V1Mesos_initialize", |env, this| -> () { initialize(env, &this, None) });
native!("v1_scheduler_V1Mesos_send", |env, this, call: JObject<'a>| -> () { send(env, &this, &call) });
native!("v1_scheduler_V1Mesos_finalize", |env, this| -> () { Scheduler::finalize(env, &this, FIELD) });

native!("v1_scheduler_V1Mesos_reconnect", |env, this| -> () {
    let scheduler = SCHEDULERS.get(env, &this, FIELD)?;
    let mut session = scheduler.session.lock();
    session.subscribe = None;
    if let Some(connection) = &session.connection {
        connection.node.finish(&connection.actor);
    }
    Ok(())
});
