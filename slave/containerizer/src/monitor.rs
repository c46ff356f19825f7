//! The agent's view of one container's supervisor. It does not depend on any actor, so it survives actor restarts.

use std::{
    io,
    path::PathBuf,
    pin::pin,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use futures_util::future::{Either, select};
use libprocess::os::{
    blocking,
    process::{ProcessHandle, ProcessId, Signal},
};
use mesos_protocol::ids::ContainerId;
use parking_lot::Mutex;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt, unix::AsyncFd},
    net::UnixStream,
    sync::{Notify, watch},
};

use crate::{
    attach::Streams,
    control::{Limitation, Termination, Usage},
    docker::{DockerContainer, DockerState},
    handover::{self, Report},
    launcher::{Ended, LaunchError},
    orphans,
    plan::{Allocation, Kind, Layout},
    record::{self, Exited, Processes, Record},
};

#[derive(Default)]
struct State {
    /// The executor's process, or why the launch failed.
    launched: Option<Result<Option<ProcessId>, LaunchError>>,
    exited: Option<Exited>,
}

pub(crate) struct Monitor {
    pub(crate) id: ContainerId,
    pub(crate) sandbox: PathBuf,
    /// The container outlives the agent.
    pub(crate) detached: bool,
    pub(crate) kind: Kind,
    pub(crate) layout: OnceLock<Layout>,
    /// The resources that were last asked for.
    pub(crate) allocation: Mutex<Allocation>,
    /// The resources that were last applied. The lock serializes updates.
    pub(crate) applied: Mutex<Allocation>,
    /// The last result of the periodic measurements.
    pub(crate) watched: Mutex<Usage>,
    /// Set if the agent has destroyed the container for exceeding a limit.
    pub(crate) limitation: OnceLock<Limitation>,
    pub(crate) session: OnceLock<Arc<Streams>>,
    pub(crate) docker_state: DockerState,
    /// Its processes are gone, so it takes no more children.
    ending: AtomicBool,
    state: watch::Sender<State>,
    destroy: Notify,
    destroyed: AtomicBool,
}

impl Monitor {
    pub(crate) fn new(id: ContainerId, kind: Kind, sandbox: PathBuf, detached: bool) -> Monitor {
        let (layout, allocation, applied, watched, limitation, session, ending, destroy, destroyed) = Default::default();
        let state = watch::Sender::new(State::default());
        Monitor {
            id,
            sandbox,
            detached,
            kind,
            layout,
            allocation,
            applied,
            watched,
            limitation,
            session,
            docker_state: DockerState::default(),
            ending,
            state,
            destroy,
            destroyed,
        }
    }

    pub(crate) fn set_layout(&self, layout: Layout) -> &Layout {
        *self.applied.lock() = layout.allocation.clone();
        self.layout.get_or_init(|| layout)
    }

    pub(crate) fn docker(&self) -> Option<&DockerContainer> {
        self.layout.get()?.docker.as_ref()
    }

    pub(crate) fn set_ending(&self) {
        self.ending.store(true, Ordering::SeqCst);
    }

    pub(crate) fn is_ending(&self) -> bool {
        self.ending.load(Ordering::SeqCst)
    }

    pub(crate) fn is_running(&self) -> bool {
        !self.is_ending() && self.executor().is_some()
    }

    /// Asks the kernel, which knows of an exit before the supervisor has reported it.
    pub(crate) fn has_process(&self) -> bool {
        self.executor().is_some_and(|process| !matches!(ProcessHandle::open(process), Ok(None)))
    }

    pub(crate) fn destroy(&self) {
        self.destroyed.store(true, Ordering::Relaxed);
        self.destroy.notify_one();
    }

    pub(crate) fn set_launched(&self, outcome: Result<Option<ProcessId>, LaunchError>) {
        self.state.send_modify(|state| state.launched = Some(outcome));
    }

    pub(crate) fn set_exited(&self, mut exited: Exited) {
        self.set_ending();
        exited.limitation = exited.limitation.or_else(|| self.limitation.get().cloned());
        self.state.send_modify(|state| state.exited = Some(exited));
    }

    pub(crate) fn executor(&self) -> Option<ProcessId> {
        self.state.borrow().launched.clone()?.ok()?
    }

    pub(crate) fn exited(&self) -> Option<Exited> {
        self.state.borrow().exited.clone()
    }

    pub(crate) async fn launched(&self) -> Result<Option<ProcessId>, LaunchError> {
        self.wait_for(|state| state.launched.clone()).await
    }

    pub(crate) async fn ended(&self) -> Ended {
        let Exited { status, message, .. } = self.wait_for(|state| state.exited.clone()).await;
        Ended { status, message, destroyed: self.destroyed.load(Ordering::Relaxed) }
    }

    pub(crate) async fn termination(&self) -> Termination {
        let Exited { status, message, limitation, .. } = self.wait_for(|state| state.exited.clone()).await;
        Termination { status, message, limitation }
    }

    /// Runs a step of the launch, and drops it if the container is destroyed meanwhile.
    pub(crate) async fn unless_destroyed<T>(&self, step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        match select(pin!(step), pin!(self.destroy.notified())).await {
            Either::Left((outcome, _)) => outcome,
            Either::Right(_) => Err(io::Error::other("the container was destroyed while launching")),
        }
    }

    async fn wait_for<T>(&self, get: fn(&State) -> Option<T>) -> T {
        let mut state = self.state.subscribe();
        loop {
            if let Some(value) = get(&state.borrow_and_update()) {
                return value;
            }
            // Cannot fail, because `self` holds the sender.
            let _ = state.changed().await;
        }
    }

    /// Waits for the exit of a container that this process launched.
    pub(crate) async fn follow_socket(&self, mut socket: UnixStream, processes: Processes) -> Exited {
        let (mut reader, mut writer) = socket.split();
        let destroy = async { drop(writer.write_u8(handover::DESTROY).await) };
        match self.until(read_report(&mut reader), destroy).await {
            Ok(Report::Exited(exited)) => {
                // The socket closes when the supervisor is gone.
                let _ = reader.read_u8().await;
                exited
            }
            _ => self.kill_orphans(processes).await,
        }
    }

    /// Waits for the exit of a container that an earlier agent launched.
    pub(crate) async fn follow_process(
        &self,
        supervisor: AsyncFd<ProcessHandle>,
        processes: Processes,
        record: PathBuf,
    ) -> Exited {
        let destroy = async { drop(supervisor.get_ref().signal(Signal::SIGTERM)) };
        drop(self.until(supervisor.readable(), destroy).await);
        drop(supervisor);
        match blocking::run(move || record::read(&record, &record::boot_id()?)).await {
            Ok(Record { exited: Some(exited), .. }) => exited,
            _ => self.kill_orphans(processes).await,
        }
    }

    /// Waits for `exit`, and runs `destroy` if that is requested meanwhile.
    async fn until<T>(&self, exit: impl Future<Output = T>, destroy: impl Future<Output = ()>) -> T {
        let requested = async {
            self.destroy.notified().await;
            destroy.await;
        };
        let (exit, requested) = (pin!(exit), pin!(requested));
        let exit = match select(exit, requested).await {
            Either::Left((value, _)) => return value,
            Either::Right(((), exit)) => exit,
        };
        exit.await
    }

    async fn kill_orphans(&self, processes: Processes) -> Exited {
        let record = Record { executor: Some(processes.executor), processes: Some(processes), ..Record::default() };
        let id = self.id.clone();
        let mut message = "The container's supervisor exited unexpectedly".to_owned();
        if let Err(error) = blocking::run(move || orphans::kill(&id, &record)).await {
            message += &format!(", and its processes cannot be killed: {error}");
        }
        Exited { message: Some(message), ..Exited::default() }
    }
}

pub(crate) async fn read_report(socket: &mut (impl AsyncRead + Unpin)) -> io::Result<Report> {
    let mut head = [0; 4];
    socket.read_exact(&mut head).await?;
    let mut body = vec![0; handover::length(head)?];
    socket.read_exact(&mut body).await?;
    handover::value(&body)
}
