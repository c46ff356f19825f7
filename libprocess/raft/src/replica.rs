//! The application's handle to a replica.

use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use libprocess::{Clock, Exit, Node, Pid, SpawnError, Supervisor, Wire, codec};
use parking_lot::RwLock;
use tokio::sync::{Semaphore, oneshot};

use crate::{
    Config, StateMachine, Status,
    actor::{Message, ReplicaActor, Shared},
    config::Thread,
    group::Call,
    machine::Machine,
    types::{Command, Output},
};

/// The size limit of an encoded command: 4 MiB.
pub const MAX_COMMAND_BYTES: usize = 4 << 20;

const MAX_CALLS: usize = 4096;
const MAX_BYTES_IN_FLIGHT: usize = 64 << 20;

/// Why a call to a [`Replica`] failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// This node is not leading, or stopped leading during the call. A write may still take effect.
    #[error("this node is not the leader")]
    NotLeader,
    /// 4,096 calls or 64 MiB of commands are in flight. The call had no effect.
    #[error("too many requests are in flight; retry later")]
    Busy,
    /// The request is invalid, unsafe, or could not be completed.
    #[error("{0}")]
    Refused(String),
    /// The leader is out of disk space. The call had no effect, and can be retried.
    #[error("{0}")]
    DiskFull(String),
}

/// One member of a Raft group. Cheap to clone, and valid across restarts of its actor.
pub struct Replica<S> {
    state: Arc<RwLock<S>>,
    handle: Handle,
}

impl<S> Clone for Replica<S> {
    fn clone(&self) -> Self {
        Replica { state: self.state.clone(), handle: self.handle.clone() }
    }
}

impl<S> std::fmt::Debug for Replica<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Replica({})", self.handle.pid)
    }
}

impl<S: StateMachine> Replica<S> {
    /// Starts the replica as the child `name` of `supervisor`. All members must use the same name.
    ///
    /// Does not wait for peers. A group of one without a peer list is leading when this returns.
    ///
    /// # Errors
    /// An invalid setting or seed, or a directory that is locked, damaged or written by a newer release.
    pub async fn start(node: &Node, supervisor: &Supervisor, name: &str, config: Config) -> Result<Self, Exit> {
        let state = Arc::new(RwLock::new(S::default()));
        Ok(Replica { handle: Handle::start(node, supervisor, name, config, state.clone()).await?, state })
    }

    /// Replicates a command, and returns its output once it is committed and applied. Leader only.
    ///
    /// Concurrent proposals share disk syncs, and are applied in no guaranteed order. A command that could not be decoded
    /// again is refused.
    pub async fn propose(&self, command: S::Command) -> Result<S::Output, Error> {
        let mut bytes =
            codec::encode(&command).map_err(|error| Error::Refused(format!("cannot encode the command: {error}")))?;
        drop(command);
        // The log keeps it in memory.
        bytes.shrink_to_fit();
        let command = Command { version: S::Command::VERSION, bytes: Arc::new(bytes.into()) };
        let output = self.handle.call(Call::Propose(command)).await?.value;
        Ok(*output.and_then(|output| output.into_inner().downcast().ok()).expect("`apply` returns an `S::Output`"))
    }

    /// Confirms leadership with a quorum, so that a following [`read`](Self::read) is linearizable. Leader only.
    pub async fn barrier(&self) -> Result<(), Error> {
        self.handle.call(Call::Barrier).await.map(drop)
    }

    /// No command that has been applied has a higher index. Leader only.
    pub async fn committed_index(&self) -> Result<u64, Error> {
        let output = self.handle.call(Call::CommittedIndex).await?.value;
        Ok(*output.and_then(|output| output.into_inner().downcast().ok()).expect("the output is an index"))
    }

    /// Reads the local state, which may be stale. No command is applied while `f` runs.
    pub fn read<R>(&self, f: impl FnOnce(&S) -> R) -> R {
        f(&self.state.read())
    }

    /// The current status.
    pub fn status(&self) -> Status {
        self.handle.shared.status.get()
    }

    /// [`Status::leading`], cheap enough to check for every message.
    pub fn is_leading(&self) -> bool {
        self.handle.shared.status.leading_term().is_some()
    }

    /// The error that has stopped the replica for good.
    pub fn failure(&self) -> Option<&Exit> {
        self.handle.shared.failure.get()
    }

    /// The term in which this node is leading.
    pub fn leading_term(&self) -> Option<u64> {
        self.handle.shared.status.leading_term()
    }

    /// `None` if there is no leader, or its lease has no end.
    pub fn lease_left(&self) -> Option<Duration> {
        self.handle.shared.status.lease_left()
    }

    /// How long the last call waited for the replica's thread.
    #[doc(hidden)]
    pub fn queueing_delay(&self) -> Duration {
        *self.handle.shared.queueing_delay.lock()
    }

    /// Waits until `leading`, `term`, `leader`, `formed` or the member list differs from `seen`.
    pub async fn leadership_changed(&self, seen: &Status) -> Status {
        self.handle.shared.status.until(|status| !status.same_leadership(seen)).await
    }

    /// Sets the first members as `host:port`, with [`Config::discover_peers`]. All nodes must be given the same list.
    /// Has no effect once this node holds a group.
    pub fn discovered(&self, peers: Vec<String>) {
        if self.handle.shared.config.discovers {
            *self.handle.shared.peers.lock() = peers;
        }
    }

    /// Adds the running replica at `host:port`, and waits until it has caught up and votes. Leader only.
    pub async fn add(&self, address: &str) -> Result<(), Error> {
        self.handle.call(Call::Add(address.to_owned())).await.map(drop)
    }

    /// Removes a member, which may be the leader. Refused unless a quorum of the rest is available. Leader only.
    pub async fn remove(&self, address: &str) -> Result<(), Error> {
        self.handle.call(Call::Remove(address.to_owned())).await.map(drop)
    }

    /// Changes the address of a member, which must be running at `to` with its directory. Leader only.
    pub async fn move_member(&self, from: &str, to: &str) -> Result<(), Error> {
        self.handle.call(Call::Move { from: from.to_owned(), to: to.to_owned() }).await.map(drop)
    }

    /// Hands leadership to this voter, or to any that is up to date, and waits until it is elected. Leader only.
    pub async fn transfer(&self, to: Option<&str>) -> Result<(), Error> {
        self.handle.call(Call::Transfer(to.map(str::to_owned))).await.map(drop)
    }

    /// The replica's actor, to monitor or inspect.
    pub fn pid(&self) -> Pid {
        self.handle.pid.erase()
    }
}

/// The untyped part of a [`Replica`]. Its futures are boxed so that they are compiled in this crate, not in the caller's.
#[derive(Clone)]
struct Handle {
    pid: Pid<Message>,
    shared: Arc<Shared>,
    clock: Clock,
    in_flight: Arc<Semaphore>,
}

impl Handle {
    fn start<'a>(
        node: &'a Node,
        supervisor: &'a Supervisor,
        name: &'a str,
        config: Config,
        machine: Arc<dyn Machine>,
    ) -> BoxFuture<'a, Result<Handle, Exit>> {
        Box::pin(async move {
            config.validate()?;
            let alone = config.peers.is_empty();
            let thread = if alone && config.directory.is_none() { Thread::Supervisor } else { config.thread };
            let shared = Arc::new(Shared::new(node, config, machine));
            let child = supervisor.child::<ReplicaActor>(name, shared.clone()).capacity(2 * MAX_CALLS);
            let child = match thread {
                // Busy neighbours cannot delay heartbeats.
                Thread::Own => child.pinned(),
                Thread::Network => child.on_network_thread(),
                Thread::Supervisor => child,
            };
            let pid = child.start().await.map_err(|error| match error {
                SpawnError::Failed(exit) => exit,
                error => error.into(),
            })?;
            if alone {
                let blocked = |status: &Status| status.waiting_for.is_some() || status.disk_full.is_some();
                shared.status.until(|status| status.leading || status.members.len() > 1 || blocked(status)).await;
            }
            if let Some(failure) = shared.failure.get() {
                let _ = supervisor.stop_child(name).await;
                return Err(failure.clone());
            }
            Ok(Handle { pid, shared, clock: node.clock(), in_flight: Arc::new(Semaphore::new(MAX_BYTES_IN_FLIGHT)) })
        })
    }

    fn call(&self, call: Call) -> BoxFuture<'_, Result<Output, Error>> {
        Box::pin(async move {
            let size = if let Call::Propose(command) = &call { command.bytes.len() } else { 0 };
            let limit = self.shared.config.max_command_bytes();
            if size > limit {
                return Err(Error::Refused(format!("the command has {size} bytes, and the limit is {limit}")));
            }
            let term = self.shared.status.leading_term().ok_or(Error::NotLeader)?;
            let weight = size.max(MAX_BYTES_IN_FLIGHT / MAX_CALLS) as u32;
            let permit = self.in_flight.clone().try_acquire_many_owned(weight).map_err(|_| Error::Busy)?;
            let (reply, result) = oneshot::channel();
            self.pid
                .send(Message::Call { call, term, sent_at: self.clock.now(), reply, permit })
                .await
                .map_err(|_| Error::NotLeader)?;
            result.await.unwrap_or(Err(Error::NotLeader))
        })
    }
}
