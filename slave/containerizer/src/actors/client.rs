//! Calls to the containers' actors from outside. A call is repeated if an actor fails before it replies.

use std::{sync::Arc, time::Duration};

use futures_util::future::join_all;
use libprocess::{
    os::process::{ProcessHandle, Signal},
    prelude::*,
};
use mesos_protocol::{
    container::{Image, NetworkInfo},
    ids::ContainerId,
    images::{ImageDigest, Resolution},
};

use super::{
    Command,
    container::Call,
    containerizer::Inner,
    table::{Entry, Phase, Table},
};
use crate::{
    control::{ContainerError, ContainerIo, ContainerLaunch, ContainerSummary, Privileges, Termination, Usage},
    host::Containers,
    launcher::{Boxed, Ended, Launched},
    order::Order,
    plan::Kind,
    runtime::{Outcome, Runtime},
};

const RETRY_DELAY: Duration = millis(100);

/// A call fails if the containerizer is down for this many attempts, which is longer than its supervisor's backoff.
const DOWN_ATTEMPTS: u32 = 150;

/// The containers of one work directory.
#[derive(Clone)]
pub struct Client {
    pub(crate) table: Arc<Table>,
    pub(super) runtime: Arc<dyn Runtime>,
}

impl Client {
    pub(crate) fn new(table: Arc<Table>, runtime: Arc<dyn Runtime>) -> Client {
        Client { table, runtime }
    }

    /// Whether checkpointed containers outlive the agent.
    pub fn keeps_containers(&self) -> bool {
        self.runtime.keeps_containers()
    }

    /// From now on, all containers end with the agent.
    pub fn stop_keeping_containers(&self) {
        self.runtime.stop_keeping_containers();
    }

    /// How a container ended, until it is released.
    pub fn outcome(&self, id: &ContainerId) -> Option<Outcome> {
        self.table.get(id).ok()?.state.outcome.as_deref().cloned()
    }

    /// The networks that a container has joined, with its addresses. They are known before its first process starts.
    pub fn networks(&self, id: &ContainerId) -> Vec<NetworkInfo> {
        self.table.get(id).map(|entry| entry.instance.networks()).unwrap_or_default()
    }

    /// The digest of the image that a container runs in. It is known before its first process starts.
    pub fn image_digest(&self, id: &ContainerId) -> Option<ImageDigest> {
        self.table.get(id).ok()?.instance.image_digest()
    }

    /// Finds out what an image's name means now, without pulling the image.
    pub fn resolve_image(&self, name: String) -> Boxed<Resolution> {
        self.runtime.clone().resolve_image(name)
    }

    /// Whether a container waits for a file, an image or a program. Each of those fails by itself if it stalls.
    pub fn is_downloading(&self, id: &ContainerId) -> bool {
        self.table.get(id).is_ok_and(|entry| entry.is_downloading())
    }

    /// The progress, while a container's program is being installed.
    pub fn installation(&self, id: &ContainerId) -> Option<String> {
        self.table.get(id).ok()?.instance.installation()
    }

    /// Destroys a container if it still runs, and forgets it. Its sandbox becomes garbage.
    pub fn release(&self, id: &ContainerId) {
        let (Ok(entry), Some((node, _))) = (self.table.get(id), self.table.actors()) else { return };
        let client = self.clone();
        node.spawn_future(async move {
            client.destroy_all(std::slice::from_ref(&entry)).await;
            client.forget(&entry).await;
        });
    }

    /// Releases an exited container and its descendants.
    pub(super) async fn forget(&self, entry: &Entry) {
        for entry in self.table.descendants(&entry.id).iter().rev().chain([entry]) {
            entry.instance.clone().release().await;
            self.table.remove(entry);
        }
    }

    /// Sends a command without waiting. It is lost if the containerizer is restarting.
    pub(crate) fn post(&self, command: Command) {
        let Some((node, containerizer)) = self.table.actors() else { return };
        if let Err(TellError::Full(command)) = containerizer.tell(command) {
            node.spawn_future(async move { drop(containerizer.send(command).await) });
        }
    }

    /// Sends the calls that `calls` makes, until their reply arrives.
    async fn ask<T: Send + 'static, const N: usize>(
        &self,
        id: &ContainerId,
        calls: impl Fn(Reply<T>) -> [Call; N],
    ) -> Result<T, ContainerError> {
        let mut down = 0;
        while let Some((node, containerizer)) = self.table.actors().filter(|_| down < DOWN_ATTEMPTS) {
            let (reply, answer) = Reply::pair();
            let mut is_sent = true;
            for call in calls(reply) {
                is_sent &= containerizer.send(Command(Inner::Call(id.clone(), call))).await.is_ok();
            }
            if let Ok(value) = answer.await {
                return Ok(value);
            }
            down = if is_sent { 0 } else { down + 1 };
            node.sleep(RETRY_DELAY).await;
        }
        Err(ContainerError::Failed("the containerizer is not running; see the agent's log".into()))
    }

    pub(crate) fn admit(&self, order: Box<Order>) -> Result<(), ContainerError> {
        self.table.admit(order, &self.runtime)
    }

    /// Whether its first process has exited, even if its actor has not been told yet.
    pub(crate) fn has_exited(&self, id: &ContainerId) -> bool {
        let Ok(entry) = self.table.get(id) else { return true };
        let is_gone = |process| matches!(ProcessHandle::open(process), Ok(None));
        entry.state.phase >= Phase::Ending || entry.instance.process().is_some_and(is_gone)
    }

    /// Waits until an admitted container runs.
    pub(crate) async fn started(&self, id: &ContainerId) -> Result<Launched, ContainerError> {
        self.ask(id, |reply| [Call::Started(reply)]).await?.map_err(|error| ContainerError::Failed(error.0))
    }

    pub(crate) async fn ended(&self, id: &ContainerId) -> Result<Ended, ContainerError> {
        self.ask(id, |reply| [Call::Wait(reply)]).await
    }

    /// Destroys containers, and waits until nothing is left of them.
    pub(crate) async fn destroy_all(&self, entries: &[Entry]) {
        let live = entries.iter().filter(|entry| !entry.has_exited());
        join_all(live.map(|entry| self.ask(&entry.id, |reply| [Call::Destroy, Call::Wait(reply)]))).await;
    }

    /// Ends the containers that do not outlive the agent. This needs no actor. Returns whether any container stays.
    pub(crate) async fn shut_down(&self) -> bool {
        let keeps = self.keeps_containers();
        let (kept, ending): (Vec<_>, Vec<_>) =
            self.table.select(|_| true).into_iter().partition(|one| one.detached && keeps);
        let live: Vec<_> = ending.iter().filter(|entry| !entry.has_exited()).map(|entry| &entry.instance).collect();
        live.iter().for_each(|instance| instance.destroy());
        join_all(live.iter().map(|&instance| instance.clone().exited())).await;
        join_all(live.iter().map(|&instance| instance.clone().clean_up())).await;
        !kept.is_empty()
    }

    fn call<T: 'static, F: Future<Output = Result<T, ContainerError>> + Send + 'static>(
        &self,
        id: &ContainerId,
        call: impl FnOnce(Client, Entry) -> F,
    ) -> Boxed<Result<T, ContainerError>> {
        match self.table.get(id) {
            Ok(entry) => Box::pin(call(self.clone(), entry)),
            Err(error) => Box::pin(async { Err(error) }),
        }
    }
}

impl Containers for Client {
    fn running(&self) -> Vec<ContainerSummary> {
        let summary = |entry: Entry| ContainerSummary {
            pid: entry.instance.process().map(|process| process.pid),
            sandbox: entry.instance.sandbox().to_owned(),
            standalone: entry.kind == Kind::Standalone,
            id: entry.id,
        };
        // The process may have talked to the agent before its actor has heard of its start.
        let runs = |entry: &Entry| entry.state.outcome.is_none() && entry.instance.process().is_some();
        self.table.select(runs).into_iter().map(summary).collect()
    }

    fn privileges(&self, id: &ContainerId) -> Result<Privileges, ContainerError> {
        let entry = self.table.get(id)?;
        entry.instance.privileges().ok_or_else(|| match entry.has_exited() {
            true => ContainerError::NotFound(id.clone()),
            false => ContainerError::Failed(format!("container {id} is still being launched; retry later")),
        })
    }

    fn usage(&self, id: &ContainerId) -> Boxed<Result<Usage, ContainerError>> {
        self.call(id, |client, entry| async move { client.ask(&entry.id, |reply| [Call::Usage(reply)]).await? })
    }

    fn launch(&self, launch: ContainerLaunch) -> Boxed<Result<(), ContainerError>> {
        let (client, id) = (self.clone(), launch.id.clone());
        let (reply, answer) = Reply::pair();
        // Sent now, so that the container starts even if the caller drops the future.
        let admitted = self.admit(Order::command(launch));
        if admitted.is_ok() {
            self.post(Command(Inner::Call(id.clone(), Call::Started(reply))));
        }
        Box::pin(async move {
            admitted?;
            match answer.await {
                Ok(launched) => launched.map(drop).map_err(|error| ContainerError::Failed(error.0)),
                Err(_) => client.started(&id).await.map(drop),
            }
        })
    }

    fn wait(&self, id: &ContainerId) -> Boxed<Result<Termination, ContainerError>> {
        self.call(id, |client, entry| async move {
            let Ended { status, message, .. } = client.ended(&entry.id).await?;
            Ok(Termination { status, message, limitation: client.outcome(&entry.id).and_then(|outcome| outcome.limitation) })
        })
    }

    fn signal(&self, id: &ContainerId, number: i32) -> Boxed<Result<(), ContainerError>> {
        self.call(id, |client, entry| async move {
            let invalid = |_| ContainerError::Failed(format!("{number} is not a signal; use a number from 1 to 31"));
            let signal = Signal::try_from(number).map_err(invalid)?;
            client.ask(&entry.id, |reply| [Call::Signal(signal, reply)]).await?
        })
    }

    fn remove(&self, id: &ContainerId) -> Boxed<Result<(), ContainerError>> {
        let (client, id) = (self.clone(), id.clone());
        Box::pin(async move {
            let entry = client.table.get(&id).ok();
            if entry.as_ref().is_some_and(|entry| entry.kind == Kind::Executor || !entry.has_exited()) {
                return Err(ContainerError::Failed(format!("container {id} has not terminated yet; kill it first")));
            }
            // A session has no sandbox of its own, and that of an unknown parent is garbage already.
            let parent = id.parent().map(|parent| client.table.get(&parent)).transpose();
            if let Ok(parent) = parent
                && entry.as_ref().is_none_or(|entry| entry.kind != Kind::Session)
            {
                client.runtime.remove_sandbox(id, parent.map(|parent| parent.instance.sandbox().to_owned())).await?;
            }
            if let Some(entry) = entry {
                client.forget(&entry).await;
            }
            Ok(())
        })
    }

    fn attach(&self, id: &ContainerId) -> Boxed<Result<Arc<dyn ContainerIo>, ContainerError>> {
        self.call(id, |client, entry| async move {
            client.started(&entry.id).await?;
            client.ask(&entry.id, |reply| [Call::Attach(reply)]).await?
        })
    }

    fn prune_images(&self, excluded: Vec<Image>) -> Boxed<Result<(), ContainerError>> {
        self.runtime.clone().prune_images(excluded)
    }

    fn metrics(&self) -> Vec<(&'static str, f64)> {
        self.runtime.metrics()
    }
}
