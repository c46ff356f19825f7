//! `MesosExecutorDriver`, on the executor driver of this project.

use std::{pin::pin, sync::Arc};

use jni::{Env, objects::JObject};
use libprocess::{Node, os::blocking};
use mesos_executors::{driver, prelude::*};
use mesos_node::until;
use mesos_v1::AgentInfo;
use parking_lot::{Condvar, Mutex};

use crate::{
    callback::{Argument, Interface, Listener},
    cluster,
    handles::Handles,
    java::{self, Error, Result, native},
    lifecycle::{Lifecycle, Status},
};

const FIELD: &str = "__driver";
const INTERFACE: Interface =
    Interface { field: "executor", listener: "org/apache/mesos/Executor", driver: "org/apache/mesos/ExecutorDriver" };

static EXECUTORS: Handles<Executor> = Handles::new();

struct Executor {
    lifecycle: Arc<Lifecycle>,
    listener: Arc<Listener>,
    connection: Mutex<Connection>,
    connected: Condvar,
}

#[derive(Clone)]
enum Connection {
    Starting,
    Open(Driver, Pid<Event>),
    Closed,
}

impl Executor {
    async fn run(self: Arc<Self>) {
        let outcome = match Node::builder().minimal().start().await {
            Ok(node) => {
                let outcome = self.serve(&node).await;
                node.shut_down(secs(1)).await;
                outcome
            }
            Err(error) => Err(Exit::failed(error)),
        };
        self.set_connection(Connection::Closed);
        match outcome {
            Err(why) => self.listener.fail(cluster::describe(&why)).await,
            Ok(()) => drop(self.lifecycle.abort()),
        }
    }

    /// Returns when the driver was stopped and the agent has its last update, or when the agent is gone.
    async fn serve(self: &Arc<Self>, node: &Node) -> std::result::Result<(), Exit> {
        let mut served = pin!(mesos_executors::driver::run_over_http::<Bridge>(node, |driver| (self.clone(), driver)));
        loop {
            let pause = async {
                self.lifecycle.stopped().await;
                // The actor may still be starting, so this repeats.
                if let Connection::Open(_, actor) = self.connection.lock().clone() {
                    node.finish(&actor);
                }
                node.sleep(millis(100)).await;
            };
            match until(pause, served.as_mut()).await {
                Some(Err(Exit::Shutdown)) => return Ok(()),
                Some(outcome) => return outcome,
                None => {}
            }
        }
    }

    fn set_connection(&self, connection: Connection) {
        *self.connection.lock() = connection;
        self.connected.notify_all();
    }

    fn send<F: Future<Output = std::result::Result<(), Exit>>>(&self, send: impl FnOnce(Driver) -> F) -> Status {
        if self.lifecycle.is_running() {
            let mut connection = self.connection.lock();
            self.connected.wait_while(&mut connection, |connection| matches!(connection, Connection::Starting));
            if let Connection::Open(driver, _) = connection.clone() {
                drop(connection);
                // If the driver's actor has exited, `run` reports why.
                let _ = blocking::wait(send(driver));
            }
        }
        self.lifecycle.status()
    }
}

/// Turns events into callbacks.
struct Bridge {
    listener: Arc<Listener>,
    driver: Driver,
    has_registered: bool,
    has_shut_down: bool,
}

impl Actor for Bridge {
    type Args = (Arc<Executor>, Driver);
    type Message = Event;

    async fn start((executor, driver): Self::Args, ctx: &mut Context<Self>) -> std::result::Result<Self, Exit> {
        executor.set_connection(Connection::Open(driver.clone(), ctx.me()));
        Ok(Bridge { listener: executor.listener.clone(), driver, has_registered: false, has_shut_down: false })
    }

    async fn handle(&mut self, event: Event, _ctx: &mut Context<Self>) -> std::result::Result<(), Exit> {
        let (method, arguments) = match event {
            _ if self.has_shut_down => return Ok(()),
            Event::Subscribed(subscription) => self.registration(&subscription),
            Event::Disconnected => ("disconnected", Vec::new()),
            Event::Launch(task) => {
                let task = mesos_v1::TaskInfo::from(&*task);
                ("launchTask", vec![Argument::message("org/apache/mesos/Protos$TaskInfo", &task)])
            }
            Event::LaunchGroup(tasks) => {
                for task in tasks {
                    let status = TaskStatus::new(task.task_id, TaskState::Failed, Source::Executor);
                    self.driver
                        .update(status.message("a Java executor cannot run task groups; launch single tasks"))
                        .await?;
                }
                return Ok(());
            }
            Event::Kill { task_id, .. } => {
                ("killTask", vec![Argument::message("org/apache/mesos/Protos$TaskID", &mesos_v1::TaskId::from(&task_id))])
            }
            Event::Message(data) => ("frameworkMessage", vec![Argument::Bytes(data.to_vec())]),
            Event::Shutdown => {
                self.has_shut_down = true;
                ("shutdown", Vec::new())
            }
            _ => return Ok(()),
        };
        self.listener.call(method, arguments).await;
        Ok(())
    }
}

impl Bridge {
    fn registration(&mut self, subscription: &driver::Subscription) -> (&'static str, Vec<Argument>) {
        let driver::Subscription { framework, executor, agent_id, hostname, .. } = subscription;
        let agent = AgentInfo { hostname: Some(hostname.clone()), id: Some(agent_id.into()), ..AgentInfo::default() };
        let agent = Argument::message("org/apache/mesos/Protos$SlaveInfo", &agent);
        if std::mem::replace(&mut self.has_registered, true) {
            return ("reregistered", vec![agent]);
        }
        let executor = Argument::message("org/apache/mesos/Protos$ExecutorInfo", &mesos_v1::ExecutorInfo::from(executor));
        let framework =
            Argument::message("org/apache/mesos/Protos$FrameworkInfo", &mesos_v1::FrameworkInfo::from(framework));
        ("registered", vec![executor, framework, agent])
    }
}

fn apply<'a>(env: &mut Env<'a>, this: &JObject<'_>, method: impl FnOnce(Arc<Executor>) -> Status) -> Result<JObject<'a>> {
    method(EXECUTORS.get(env, this, FIELD)?).to_java(env)
}

native!("MesosExecutorDriver_initialize", |env, this| -> () {
    let lifecycle = Lifecycle::new();
    let listener = Listener::new(env, &this, &INTERFACE, lifecycle.clone())?;
    let executor = Executor { lifecycle, listener, connection: Mutex::new(Connection::Starting), connected: Condvar::new() };
    EXECUTORS.attach(env, &this, FIELD, Arc::new(executor))
});

native!("MesosExecutorDriver_finalize", |env, this| -> () {
    if let Some(executor) = EXECUTORS.remove(env, &this, FIELD)? {
        executor.lifecycle.request_stop();
    }
    Ok(())
});

native!("MesosExecutorDriver_start", |env, this| -> JObject<'a> {
    apply(env, &this, |executor| executor.lifecycle.start(executor.clone().run()))
});
native!("MesosExecutorDriver_stop", |env, this| -> JObject<'a> { apply(env, &this, |executor| executor.lifecycle.stop()) });
native!("MesosExecutorDriver_abort", |env, this| -> JObject<'a> {
    apply(env, &this, |executor| executor.lifecycle.abort())
});
native!("MesosExecutorDriver_join", |env, this| -> JObject<'a> { apply(env, &this, |executor| executor.lifecycle.join()) });

native!("MesosExecutorDriver_sendStatusUpdate", |env, this, status: JObject<'a>| -> JObject<'a> {
    // As in Mesos, the driver sets these, so that a program can send one status object twice.
    let status = mesos_v1::TaskStatus { uuid: None, timestamp: None, agent_id: None, ..java::read_message(env, &status)? };
    let status = TaskStatus::try_from(status).map_err(Error::illegal_argument)?;
    apply(env, &this, |executor| executor.send(async |driver| driver.update(status).await))
});

native!("MesosExecutorDriver_sendFrameworkMessage", |env, this, data: JObject<'a>| -> JObject<'a> {
    let data = java::read_bytes(env, &data)?;
    apply(env, &this, |executor| executor.send(async |driver| driver.send_message(data.into()).await))
});
