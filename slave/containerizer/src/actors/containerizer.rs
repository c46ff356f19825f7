//! The containerizer: keeps an actor for each container that has not exited, and routes calls to it.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
    time::Duration,
};

use libprocess::prelude::*;
use mesos_protocol::{
    ids::ContainerId,
    resources::{ResourceLimits, Resources},
};

use super::{
    Client, Transfers,
    container::{self, Call, Container},
    table::Entry,
    transfers::Begin,
};
use crate::{
    launcher::Launched,
    launcher::{Ended, LaunchError},
    order::Order,
    plan::{Allocation, Kind},
};

/// Delay before a failed container actor is replaced, unless a call needs it sooner.
const REVIVE_DELAY: Duration = millis(200);

/// An actor's name has at most 255 bytes.
const ID_IN_NAME_MAX: usize = 200;

const SHOWN_MAX: usize = 20;

/// A message to the containerizer. If one of its replies is dropped, an actor has failed, and it may be sent again.
#[derive(Debug)]
pub struct Command(pub(super) Inner);

#[derive(Debug)]
pub(super) enum Inner {
    Launch {
        order: Box<Order>,
        launched: Reply<Result<Launched, LaunchError>>,
        ended: Reply<Ended>,
    },
    Call(ContainerId, Call),
    DestroyExecutors(Reply<()>),
    /// Starts the missing actors.
    Revive,
    Done,
}

impl Command {
    /// Starts an executor's container, or attaches to it if it exists.
    pub fn launch(order: Box<Order>, launched: Reply<Result<Launched, LaunchError>>, ended: Reply<Ended>) -> Command {
        Command(Inner::Launch { order, launched, ended })
    }

    /// Changes a container's resources once it runs. Succeeds for a container that has ended.
    pub fn update(
        id: ContainerId,
        resources: Resources,
        limits: ResourceLimits,
        done: Reply<Result<(), LaunchError>>,
    ) -> Command {
        Command(Inner::Call(id, Call::Update(Allocation { resources, limits }, done)))
    }

    /// Kills a container's processes, or cancels its launch.
    pub fn destroy(id: ContainerId) -> Command {
        Command(Inner::Call(id, Call::Destroy))
    }

    /// Destroys the containers of all executors, and replies when nothing is left of them.
    pub fn destroy_executors(done: Reply<()>) -> Command {
        Command(Inner::DestroyExecutors(done))
    }
}

#[derive(Clone)]
pub(super) struct Args {
    pub(super) client: Client,
    pub(super) fetcher: String,
    pub(super) provisioner: String,
}

pub(super) struct Containerizer {
    client: Client,
    fetcher: Pid<Begin>,
    provisioner: Pid<Begin>,
    /// The serial of each actor's entry, by the actor's name.
    actors: BTreeMap<String, u64>,
}

impl Actor for Containerizer {
    type Args = Args;
    type Message = Command;

    async fn start(args: Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let node = ctx.node();
        let find = |name: &str| node.find(name).map(|pid| pid.unpin()).ok_or(Exit::NoSuchActor);
        let (fetcher, provisioner) = (find(&args.fetcher)?, find(&args.provisioner)?);
        args.client.table.set_actors(node, ctx.me());
        let mut containerizer = Containerizer { client: args.client, fetcher, provisioner, actors: BTreeMap::new() };
        containerizer.revive(ctx).await;
        Ok(containerizer)
    }

    async fn handle(&mut self, Command(command): Command, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match command {
            Inner::Launch { order, launched, ended } => self.on_launch(order, launched, ended, ctx).await,
            Inner::Call(id, call) => self.route(&id, call, ctx).await,
            Inner::DestroyExecutors(done) => {
                let client = self.client.clone();
                let executors = client.table.select(|entry| entry.kind == Kind::Executor);
                let destroyed = async move {
                    client.destroy_all(&executors).await;
                    done.send(());
                };
                ctx.pipe(destroyed, |()| Command(Inner::Done));
            }
            Inner::Revive => self.revive(ctx).await,
            Inner::Done => {}
        }
        Ok(())
    }

    async fn exited(&mut self, notice: ExitNotice, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let name = notice.pid.address().name;
        // A new container with the same id may have the name by now.
        if ctx.node().find::<container::Message>(&name).is_none() {
            self.actors.remove(&*name);
        }
        if !matches!(notice.reason, Exit::Normal | Exit::Shutdown) {
            ctx.after(REVIVE_DELAY, "revive", Command(Inner::Revive));
        }
        Ok(())
    }

    /// A panic skips this, so the containers keep running for the next incarnation.
    async fn stop(&mut self, _why: &Exit, _ctx: &mut Context<Self>) {
        self.client.shut_down().await;
    }

    fn inspect(&self) -> Inspection {
        Inspection(serde_json::json!({
            "containers": self.actors.len(),
            "some_containers": self.actors.keys().take(SHOWN_MAX).collect::<Vec<_>>(),
        }))
    }
}

impl Containerizer {
    async fn on_launch(
        &mut self,
        order: Box<Order>,
        launched: Reply<Result<Launched, LaunchError>>,
        ended: Reply<Ended>,
        ctx: &mut Context<Self>,
    ) {
        let id = order.id.clone();
        if self.client.table.contains(id.as_str()) {
            self.route(&id, Call::Resume(order.allocation()), ctx).await;
        } else if let Err(error) = self.client.table.admit(order, &self.client.runtime) {
            return launched.send(Err(LaunchError(error.to_string())));
        }
        self.route(&id, Call::Started(launched), ctx).await;
        self.route(&id, Call::Wait(ended), ctx).await;
    }

    async fn route(&mut self, id: &ContainerId, call: Call, ctx: &mut Context<Self>) {
        let entry = match self.client.table.get(id) {
            Ok(entry) if !entry.has_exited() => entry,
            other => return call.answer(id, other.as_ref().ok(), &ctx.node()),
        };
        // Without an actor the call is dropped, and its sender repeats it.
        let Some(actor) = self.actor(&entry, ctx).await else { return };
        if let Err(TellError::Full(message)) = actor.tell(container::Message::Call(call)) {
            ctx.pipe(async move { drop(actor.send(message).await) }, |()| Command(Inner::Done));
        }
    }

    async fn revive(&mut self, ctx: &mut Context<Self>) {
        for entry in self.client.table.select(|entry| !entry.has_exited()) {
            self.actor(&entry, ctx).await;
        }
    }

    /// Finds or starts a container's actor. Its start waits for nothing.
    async fn actor(&mut self, entry: &Entry, ctx: &mut Context<Self>) -> Option<Pid<container::Message>> {
        let name = name_of(&entry.id);
        if self.actors.get(&name) == Some(&entry.serial)
            && let Some(actor) = ctx.node().find(&name)
        {
            return Some(actor);
        }
        let (fetcher, provisioner) = (self.fetcher.clone(), self.provisioner.clone());
        let transfers = Transfers {
            node: ctx.node(),
            container: entry.id.clone(),
            active: entry.transfers.clone(),
            fetcher,
            provisioner,
        };
        match ctx.spawn::<Container>(name.clone(), container::Args { client: self.client.clone(), transfers }).await {
            Ok(actor) => {
                self.actors.insert(name, entry.serial);
                Some(actor)
            }
            Err(error) => {
                tracing::warn!(container = %entry.id, %error, "cannot start a container's actor; will retry");
                ctx.after(REVIVE_DELAY, "revive", Command(Inner::Revive));
                None
            }
        }
    }
}

fn name_of(id: &ContainerId) -> String {
    let id = id.as_str();
    if id.len() <= ID_IN_NAME_MAX {
        return format!("container({id})");
    }
    let mut hasher = DefaultHasher::new();
    id.hash(&mut hasher);
    format!("container({}-{:x})", &id[..id.floor_char_boundary(ID_IN_NAME_MAX)], hasher.finish())
}
