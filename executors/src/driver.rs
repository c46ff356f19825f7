//! Writing an executor as an actor. `examples/words.rs` is a complete one.
//!
//! The actor receives [`Event`]s and reports through a [`Driver`], which subscribes, retries updates and reconnects to a
//! restarted agent. The executor is a node in a group of its framework, so it can be inspected and reached by PID.

pub(crate) mod actor;
mod blocked;
mod http;

use std::{fmt, net::SocketAddr, process::ExitCode, time::Duration};

use libprocess::{os::blocking, prelude::*};
use mesos_node::{
    link::{self, Link, Stage},
    results,
};
use mesos_protocol::{
    executor::ExecutorInfo,
    framework::FrameworkInfo,
    ids::{AgentId, ContainerId, TaskId},
    messages::agent_executor::ToAgent,
    status::{Source, TaskState, TaskStatus},
    task::{KillPolicy, TaskInfo},
    values::Blob,
};

pub(crate) use self::actor::Message;
use crate::entry::Identity;

pub(crate) const NAME: &str = "driver";
const EXECUTOR: &str = "executor";

/// A message from the agent to an executor.
#[derive(Debug)]
#[non_exhaustive]
pub enum Event {
    /// The first event. It recurs after each [`Event::Disconnected`].
    Subscribed(Box<Subscription>),
    /// The agent is unreachable or restarting. Tasks should keep running; the driver queues their updates.
    Disconnected,
    /// Start a task.
    Launch(Box<TaskInfo>),
    /// Start a task group.
    LaunchGroup(Vec<TaskInfo>),
    /// Kill a task and report TASK_KILLED. The event may repeat until then. If the executor's thread is blocked after the
    /// task's grace period, the driver reports the task as killed, and the executor's process exits.
    Kill {
        /// The task.
        task_id: TaskId,
        /// Overrides the task's own policy.
        kill_policy: Option<KillPolicy>,
    },
    /// Opaque data from the scheduler.
    Message(Blob),
    /// Kill all tasks and exit within the shutdown grace period.
    Shutdown,
}

/// What an executor learns when it subscribes.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Subscription {
    /// The executor's framework.
    pub framework: FrameworkInfo,
    /// The executor as the scheduler described it, including its `data`.
    pub executor: ExecutorInfo,
    /// The agent's id.
    pub agent_id: AgentId,
    /// The agent's host name.
    pub hostname: String,
    /// The time between [`Event::Shutdown`] and the destruction of the container.
    pub shutdown_grace_period: Duration,
}

/// An executor's handle to its agent. Calls do not wait for the agent, and fail only once the driver has exited.
#[derive(Clone)]
pub struct Driver {
    actor: Pid<Message>,
    node: Node,
    /// Set if the node reaches its agent directly. It then joins its group only when it asks for the scheduler.
    direct: Option<(SocketAddr, ContainerId)>,
}

impl fmt::Debug for Driver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Driver").field(&self.actor).finish()
    }
}

impl Driver {
    /// Reports a task's new state.
    pub async fn report(&self, task_id: &TaskId, state: TaskState) -> Result<(), Exit> {
        self.update(TaskStatus::new(task_id.clone(), state, Source::Executor)).await
    }

    /// Sends a status update, and retries until the agent has stored it. Adds a uuid and a timestamp if they are missing.
    pub async fn update(&self, status: TaskStatus) -> Result<(), Exit> {
        Ok(self.actor.send(Message::Update(Box::new(status))).await?)
    }

    /// Like [`update`](Self::update), and waits until the agent has the update.
    pub async fn update_and_wait(&self, status: TaskStatus) -> Result<(), Exit> {
        let (reply, acknowledged) = Reply::pair();
        self.actor.send(Message::AwaitedUpdate(Box::new(status), reply)).await?;
        Ok(acknowledged.await?)
    }

    /// Sends opaque data to the scheduler. Delivery is best-effort.
    pub async fn send_message(&self, data: Blob) -> Result<(), Exit> {
        Ok(self.actor.send(Message::Send(data)).await?)
    }

    /// Reports TASK_FINISHED with a result, which the scheduler reads with `mesos_framework::tasks::result_of`. Like any update,
    /// it is resent until a scheduler has acknowledged it. A result of more than 1 MiB makes the task fail instead.
    pub async fn finish_with<T: Wire>(&self, task_id: &TaskId, result: &T) -> Result<(), Exit> {
        let status = |state| TaskStatus::new(task_id.clone(), state, Source::Executor);
        let finished = results::attach(status(TaskState::Finished), result);
        self.update(finished.unwrap_or_else(|why| status(TaskState::Failed).message(why.to_string()))).await
    }

    /// The PID of an actor on the node of the leading scheduler. A framework's own actor has the name in its `Descriptor`.
    ///
    /// The PID changes with a failover, so get it again for each exchange. Only the first call waits for the master.
    ///
    /// # Errors
    /// The agent or the master is older than 0.4.0, or no master has answered for a minute.
    pub async fn scheduler<M: Wire + fmt::Debug>(&self, actor: &str) -> Result<Pid<M>, Exit> {
        let link = match (Link::of(&self.node), self.direct.clone()) {
            (Some(link), _) => link,
            (None, Some((agent, container_id))) => Link::start(&self.node, agent, container_id, Stage::Ready).await?,
            (None, None) => return Err(Exit::failed("this executor has no identity; upgrade its agent to 0.4.0 or later")),
        };
        let scheduler = link.confirmed(link::JOIN_TIMEOUT).await?;
        let scheduler = scheduler.ok_or_else(|| Exit::failed("no scheduler has subscribed with the leading master yet"))?;
        Ok(self.node.pid(&Address::new(actor.to_owned(), scheduler)))
    }
}

/// Runs an executor as the whole program, over the v1 executor API of the agent that started it.
///
/// Returns when the actor has exited and the agent has its last update. The exit status is 0 after [`Exit::Normal`].
///
/// Unless the program has installed a `tracing` subscriber, warnings and errors go to the sandbox's `stderr`. The variable
/// `RUST_LOG` sets another level.
pub fn main<E: Actor<Args = Driver, Message: From<Event>>>() -> ExitCode {
    main_with::<E>(|driver| driver)
}

/// Like [`main`], for an executor with further arguments.
pub fn main_with<E: Actor<Message: From<Event>>>(args: impl FnOnce(Driver) -> E::Args) -> ExitCode {
    mesos_node::advice::install();
    libprocess::logging::init();
    let outcome = blocking::wait(async {
        let node = start_node().await?;
        let outcome = run_over_http::<E>(&node, args).await;
        node.shut_down(secs(1)).await;
        outcome
    });
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(cause) => {
            eprintln!("error: {cause}");
            ExitCode::FAILURE
        }
    }
}

/// Running tasks needs no address, so an executor that cannot get one goes on without.
async fn start_node() -> Result<Node, Exit> {
    match link::start_node(Node::builder(), Stage::Ready).await {
        Ok(Some((node, _))) => return Ok(node),
        Ok(None) => {}
        Err(cause) => eprintln!("warning: this executor cannot be inspected or reached by PID: {cause}"),
    }
    Node::builder().start().await.map_err(Exit::failed)
}

/// Like [`main`], on the caller's node. It is not a stable interface.
#[doc(hidden)]
pub async fn run_over_http<E: Actor<Message: From<Event>>>(
    node: &Node,
    args: impl FnOnce(Driver) -> E::Args,
) -> Result<(), Exit> {
    let variables = std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    let environment: Vec<_> = variables.collect();
    let identity = Identity::of(&environment)
        .map_err(|cause| Exit::failed(format!("{cause}; an executor must be started by an agent")))?;
    let agent = node.spawn::<http::HttpAgent>("agent", identity).pinned().await?;
    connect::<E>(node, environment, Some(node.pid(&agent.address())), args).await
}

/// Like [`main`], on a node that reaches the agent's actor directly, as in the simulator. `environment` has the variables
/// that the agent sets for the executor.
pub async fn run<E: Actor<Message: From<Event>>>(
    node: &Node,
    environment: Vec<(String, String)>,
    args: impl FnOnce(Driver) -> E::Args,
) -> Exit {
    connect::<E>(node, environment, None, args).await.err().unwrap_or(Exit::Normal)
}

async fn connect<E: Actor<Message: From<Event>>>(
    node: &Node,
    environment: Vec<(String, String)>,
    agent: Option<Pid<ToAgent>>,
    args: impl FnOnce(Driver) -> E::Args,
) -> Result<(), Exit> {
    let identity = Identity::of(&environment).map_err(Exit::failed)?;
    let direct = agent.is_none().then(|| (identity.agent, identity.container_id.clone()));
    let agent = agent.unwrap_or_else(|| node.pid(&Address::new("agent", identity.agent)));
    // The driver must get a kill, and report it, while a task blocks the executor's thread.
    let driver = node.spawn::<actor::DriverActor<E::Message>>(NAME, (identity, environment, agent));
    let driver = if direct.is_none() { driver.pinned() } else { driver }.await?;
    node.spawn::<E>(EXECUTOR, args(Driver { actor: driver.clone(), node: node.clone(), direct })).await?;
    let (reply, exit) = Reply::pair();
    driver.send(Message::Attach(reply)).await?;
    match exit.await? {
        Exit::Normal => Ok(()),
        failure => Err(failure),
    }
}
