//! The agent's connection to one container's supervisor. It does not depend on any actor, so it survives actor restarts.

use std::{
    io,
    path::PathBuf,
    pin::pin,
    sync::{Arc, OnceLock},
};

use futures_util::future::{Either, select};
use libprocess::os::{
    blocking,
    process::{ProcessHandle, ProcessId, Signal},
};
use mesos_protocol::ids::ContainerId;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt, Interest, unix::AsyncFd},
    net::UnixStream,
    sync::{Mutex, Notify, watch},
};

use crate::{
    attach::Streams,
    cgroup::Cgroup,
    docker::DockerContainer,
    handover::{self, Report},
    launcher::Ended,
    orphans,
    plan::{Kind, Layout},
    prepare::Preparation,
    record::{self, Exited, Processes, Record},
    runtime::Outcome,
    work_dir::WorkDir,
};

/// What the supervisor has reported.
#[derive(Default)]
pub(crate) struct Reports {
    pub(crate) executor: Option<ProcessId>,
    pub(crate) exited: Option<Box<Exited>>,
}

pub(crate) struct Monitor {
    pub(crate) work_dir: Arc<WorkDir>,
    pub(crate) id: ContainerId,
    pub(crate) kind: Kind,
    pub(crate) sandbox: PathBuf,
    /// The container outlives the agent.
    pub(crate) detached: bool,
    /// Not set for a recovered container.
    pub(crate) parent: Option<Arc<Monitor>>,
    pub(crate) layout: OnceLock<Layout>,
    pub(crate) session: OnceLock<Arc<Streams>>,
    /// The first process and the cgroup that the Docker engine has made.
    pub(crate) docker_process: OnceLock<Box<(ProcessId, Cgroup)>>,
    /// Held during each step that changes the machine, which goes on if the actor that began it fails. Between two steps of
    /// the launch, it has the result of the first.
    pub(crate) step: Mutex<Option<io::Result<Box<Preparation>>>>,
    pub(crate) reports: watch::Sender<Reports>,
    pub(crate) destroy: Notify,
    /// Set while its program is being installed.
    pub(crate) installation: parking_lot::Mutex<Option<mesos_download::Progress>>,
}

impl From<Exited> for Outcome {
    fn from(Exited { status, message, task, limitation, usage }: Exited) -> Outcome {
        Outcome { ended: Ended { status, message, destroyed: false }, limitation, saved_status: task, usage }
    }
}

impl Monitor {
    pub(crate) fn new(work_dir: Arc<WorkDir>, id: ContainerId, kind: Kind, sandbox: PathBuf, detached: bool) -> Monitor {
        Monitor {
            work_dir,
            id,
            kind,
            sandbox,
            detached,
            parent: None,
            layout: OnceLock::new(),
            session: OnceLock::new(),
            docker_process: OnceLock::new(),
            step: Mutex::default(),
            reports: watch::Sender::default(),
            destroy: Notify::new(),
            installation: parking_lot::Mutex::default(),
        }
    }

    pub(crate) fn docker(&self) -> Option<&DockerContainer> {
        self.layout.get()?.docker.as_ref()
    }

    pub(crate) fn executor(&self) -> Option<ProcessId> {
        self.reports.borrow().executor
    }

    pub(crate) fn is_running(&self) -> bool {
        let reports = self.reports.borrow();
        reports.executor.is_some() && reports.exited.is_none()
    }

    /// Asks the kernel, which knows of an exit before the supervisor has reported it.
    pub(crate) fn has_process(&self) -> bool {
        self.executor().is_some_and(|process| !matches!(ProcessHandle::open(process), Ok(None)))
    }

    /// Runs a step of the launch, and drops it if the container is destroyed meanwhile.
    pub(crate) async fn unless_destroyed<T>(&self, step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        match select(pin!(step), pin!(self.destroy.notified())).await {
            Either::Left((outcome, _)) => outcome,
            Either::Right(_) => Err(io::Error::other("the container was destroyed while launching")),
        }
    }

    pub(crate) async fn wait_for<T>(&self, get: fn(&Reports) -> Option<T>) -> T {
        let mut reports = self.reports.subscribe();
        loop {
            if let Some(value) = get(&reports.borrow_and_update()) {
                return value;
            }
            // Cannot fail, because `self` holds the sender.
            let _ = reports.changed().await;
        }
    }

    /// Follows a container that this process has launched.
    pub(crate) fn follow(self: &Arc<Self>, mut socket: UnixStream, processes: Processes) {
        self.report(processes, |monitor| async move {
            let (mut reader, mut writer) = socket.split();
            let destroy = async { drop(writer.write_u8(handover::DESTROY).await) };
            let Ok(Report::Exited(exited)) = monitor.until(read_report(&mut reader), destroy).await else { return None };
            // The socket closes when the supervisor is gone.
            let _ = reader.read_u8().await;
            Some(exited)
        });
    }

    /// Follows a container that an earlier agent launched.
    pub(crate) fn adopt(
        self: &Arc<Self>,
        supervisor: ProcessHandle,
        processes: Processes,
        record: PathBuf,
    ) -> io::Result<()> {
        let _entered = self.work_dir.shared.reactor.enter();
        #[allow(deprecated, reason = "sound because the handle owns its descriptor; the replacement is an unsafe function")]
        let supervisor = AsyncFd::with_interest(supervisor, Interest::READABLE)?;
        self.report(processes, |monitor| async move {
            let destroy = async { drop(supervisor.get_ref().signal(Signal::SIGTERM)) };
            drop(monitor.until(supervisor.readable(), destroy).await);
            drop(supervisor);
            blocking::run(move || record::read(&record, &record::boot_id()?)).await.ok()?.exited
        });
        Ok(())
    }

    /// Reports the start now, and the exit when `exit` is ready. That gives `None` if the supervisor has died.
    fn report<F>(self: &Arc<Self>, processes: Processes, exit: impl FnOnce(Arc<Monitor>) -> F)
    where
        F: Future<Output = Option<Exited>> + Send + 'static,
    {
        self.reports.send_modify(|reports| reports.executor = Some(processes.executor));
        let (monitor, exit) = (self.clone(), exit(self.clone()));
        self.work_dir.shared.reactor.spawn(async move {
            let exited = match exit.await {
                Some(exited) => exited,
                None => Box::pin(monitor.kill_orphans(processes)).await,
            };
            monitor.reports.send_modify(|reports| reports.exited = Some(Box::new(exited)));
        });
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
