//! Containerizer: starts a [`Container`] for each executor run, and finds it again by its id.
//!
//! Receives  `Launch`, `Destroy`, `DestroyAll` from the agent; the ends of its containers.
//! Answers   `Launch` twice: when the container runs, and when it ended. A reply that is dropped unanswered means that the
//!           container failed: its processes are gone, or are on their way.
//! Fails     with the agent's supervision; containers end with it, unless the launcher keeps them.

use std::{collections::BTreeMap, fmt::Debug, marker::PhantomData, sync::Arc, time::Duration};

use libprocess::prelude::*;
use mesos_protocol::{
    ids::ContainerId,
    resources::{ResourceLimits, Resources},
};

use crate::{
    container::{self, Command, Container, Launched},
    launcher::{ContainerConfig, Ended, LaunchError, Launcher},
    spec::ContainerSpec,
};

/// So long a container may take to end with its containerizer.
const CONTAINER_ENDS_WITHIN: Duration = secs(5);

/// Most containers that are shown.
const SHOWN_MAX: usize = 20;

/// What a containerizer can be told.
#[derive(Debug)]
pub enum Message {
    /// Starts a container.
    Launch {
        /// What is to be started.
        config: Box<ContainerConfig>,
        /// Told when it runs, or why it does not.
        launched: Reply<Result<Launched, LaunchError>>,
        /// Told when nothing of it is left.
        ended: Reply<Ended>,
    },
    /// Ends a container; one that is not known has ended already.
    Destroy(ContainerId),
    /// Ends all containers.
    DestroyAll {
        /// Told when nothing of them is left.
        done: Reply<()>,
    },
    /// A container was told to end.
    Told,
}

/// The messages of a `Containerizer<Request>`, which runs every kind of executor.
#[derive(Debug)]
#[non_exhaustive]
pub enum Request {
    /// Any [`Message`].
    Basic(Message),
    /// Starts a container, or attaches to it if the launcher has it already.
    Launch {
        /// Its identity, user and environment.
        config: Box<ContainerConfig>,
        /// Its contents.
        spec: Box<ContainerSpec>,
        /// Answered when it runs. An error means `REASON_CONTAINER_LAUNCH_FAILED`.
        launched: Reply<Result<Launched, LaunchError>>,
        /// Answered when nothing of it is left. [`Launcher::limitation`] then tells whether it exceeded a limit.
        ended: Reply<Ended>,
    },
    /// Changes a container's resources. It may follow `Launch` at once, and succeeds for a container that has ended.
    Update {
        /// The executor's container.
        container_id: ContainerId,
        /// The total of the executor and its tasks.
        resources: Resources,
        /// Upper limits, where they differ from `resources`.
        limits: ResourceLimits,
        /// Answered when limits and volumes are in place. An error means `REASON_CONTAINER_UPDATE_FAILED`.
        done: Reply<Result<(), LaunchError>>,
    },
}

impl From<Message> for Request {
    fn from(message: Message) -> Request {
        Request::Basic(message)
    }
}

/// All containers of an agent. `M` is [`Message`] or [`Request`].
pub struct Containerizer<M = Message> {
    messages: PhantomData<fn(M)>,
    launcher: Arc<dyn Launcher>,
    containers: BTreeMap<ContainerId, Pid<Command>>,
    /// Wait until there is no container left.
    emptied: Vec<Reply<()>>,
}

impl<M: From<Message> + Into<Request> + Debug + Send + 'static> Actor for Containerizer<M> {
    type Args = Arc<dyn Launcher>;
    type Message = M;

    async fn start(launcher: Arc<dyn Launcher>, _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Containerizer { messages: PhantomData, launcher, containers: BTreeMap::new(), emptied: Vec::new() })
    }

    async fn handle(&mut self, message: M, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message.into() {
            Request::Launch { config, spec, launched, ended } => self.on_launch(config, spec, launched, ended, ctx).await,
            Request::Update { container_id, resources, limits, done } => match self.containers.get(&container_id) {
                Some(container) => Self::post(container.clone(), Command::Update { resources, limits, done }, ctx),
                None => done.send(Ok(())),
            },
            Request::Basic(Message::Launch { config, launched, ended }) => {
                self.on_launch(config, Box::default(), launched, ended, ctx).await;
            }
            Request::Basic(Message::Destroy(container_id)) => self.on_destroy(&container_id, ctx),
            Request::Basic(Message::DestroyAll { done }) => self.on_destroy_all(done, ctx),
            Request::Basic(Message::Told) => {}
        }
        Ok(())
    }

    async fn exited(&mut self, notice: ExitNotice, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        let name = notice.pid.address().name;
        let id = name.strip_prefix("container(").and_then(|rest| ContainerId::new(rest.strip_suffix(')')?).ok());
        if let Some(id) = id {
            self.containers.remove(&id);
        }
        if self.containers.is_empty() {
            self.emptied.drain(..).for_each(|done| done.send(()));
        }
        Ok(())
    }

    /// Whoever waits for its end may count on it that the containers have ended too.
    async fn stop(&mut self, _why: &Exit, ctx: &mut Context<Self>) {
        self.containers.values().for_each(|container| ctx.stop_child(container));
        for container in self.containers.values() {
            ctx.node().stop(container, CONTAINER_ENDS_WITHIN).await;
        }
    }

    fn inspect(&self) -> Inspection {
        Inspection(serde_json::json!({
            "containers": self.containers.len(),
            "some_containers": self.containers.keys().take(SHOWN_MAX).collect::<Vec<_>>(),
            "waiting_for_all_to_end": self.emptied.len(),
        }))
    }
}

impl<M: From<Message> + Into<Request> + Debug + Send + 'static> Containerizer<M> {
    async fn on_launch(
        &mut self,
        config: Box<ContainerConfig>,
        spec: Box<ContainerSpec>,
        launched: Reply<Result<Launched, LaunchError>>,
        ended: Reply<Ended>,
        ctx: &mut Context<Self>,
    ) {
        let container_id = config.container_id.clone();
        // A container's start only takes its arguments, on this very thread: nobody is waited for.
        let started = ctx.spawn::<Container<Command>>(format!("container({container_id})"), self.launcher.clone()).await;
        let begun = started.map_err(|error| error.to_string()).and_then(|container| {
            let begin = Command::Begin { config, spec, launched, ended };
            container.tell(begin).map_err(|error| error.to_string())?;
            Ok(container)
        });
        match begun {
            Ok(container) => drop(self.containers.insert(container_id, container)),
            // The replies were dropped with the message, which tells the agent.
            Err(error) => tracing::error!(container = %container_id, error, "a container was not started"),
        }
    }

    fn on_destroy(&mut self, container_id: &ContainerId, ctx: &mut Context<Self>) {
        if let Some(container) = self.containers.get(container_id).cloned() {
            Self::post(container, container::Message::Destroy.into(), ctx);
        }
    }

    fn on_destroy_all(&mut self, done: Reply<()>, ctx: &mut Context<Self>) {
        if self.containers.is_empty() {
            return done.send(());
        }
        self.emptied.push(done);
        self.containers
            .values()
            .cloned()
            .for_each(|container| Self::post(container, container::Message::Destroy.into(), ctx));
    }

    /// Sends a command without blocking on a full mailbox.
    fn post(container: Pid<Command>, command: Command, ctx: &mut Context<Self>) {
        if let Err(TellError::Full(command)) = container.tell(command) {
            ctx.pipe(async move { drop(container.send(command).await) }, |()| M::from(Message::Told));
        }
    }
}
