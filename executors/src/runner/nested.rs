//! Runs each task of a group in a nested container, through the agent's `group_service.rs`.
#![allow(clippy::disallowed_methods, reason = "real containers are never simulated")]

use std::{
    fs,
    io::{self, Read, Write},
    net::Shutdown,
    os::unix::{fs::symlink, net::UnixStream, process::ExitStatusExt},
    path::Path,
    process::ExitStatus,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use libprocess::{Reply, os::process::Signal};
use mesos_protocol::{
    container::{ContainerInfo, ContainerKind, SandboxOwner, Volume, VolumeSource},
    ids::ContainerId,
    resources::{ResourceLimits, Resources},
    status::{Reason, TaskState, TaskStatus},
    task::{CommandInfo, TaskInfo, Variable, VariableValue},
    units::parse_duration,
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Boxed, Runner, Runners, Started, TaskCommand};
use crate::{
    lifecycle::{File, Volumes},
    session::variable,
    supervisor,
};

const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Added to the recovery timeout, so that the executor gives up on the agent before these calls do.
const TIMEOUT_MARGIN: Duration = Duration::from_secs(5);

#[derive(Serialize)]
struct Call<'a, A> {
    id: &'a str,
    action: &'a A,
}

/// The actions that can be large. A `Value` would take 32 bytes for each byte of a file.
#[derive(Serialize)]
enum WithFiles<'a> {
    Launch {
        command: &'a CommandInfo,
        container: &'a ContainerInfo,
        resources: &'a Resources,
        limits: &'a ResourceLimits,
        pod: Option<Pod<'a>>,
    },
    Files(Volumes<File>),
}

#[derive(Serialize)]
struct Pod<'a> {
    options: &'a Value,
    files: &'a Volumes<File>,
}

#[derive(Deserialize)]
struct Termination {
    status: Option<i32>,
    message: Option<String>,
    limitation: Option<Limitation>,
    #[serde(default)]
    termination_log: String,
    pull_error: Option<String>,
}

#[derive(Deserialize)]
struct Limitation {
    reason: Reason,
    message: String,
    resources: Resources,
}

impl Termination {
    fn status(&self) -> Result<ExitStatus, String> {
        self.status.map(ExitStatus::from_raw).ok_or_else(|| self.message.clone().unwrap_or_default())
    }
}

#[derive(Clone)]
pub(crate) struct NestedContainers {
    timeout: Duration,
    agent_down_since: Arc<Mutex<Option<Instant>>>,
}

impl NestedContainers {
    pub(crate) fn new(environment: &[(String, String)]) -> NestedContainers {
        let timeout = variable(environment, "MESOS_RECOVERY_TIMEOUT").and_then(|text| parse_duration(text).ok());
        NestedContainers {
            timeout: timeout.unwrap_or_default().saturating_add(TIMEOUT_MARGIN),
            agent_down_since: Arc::default(),
        }
    }

    /// Repeats the call while the agent restarts. Blocks.
    fn call(&self, id: &ContainerId, action: &impl Serialize) -> Result<Termination, String> {
        loop {
            let sent = send(id.as_str(), action).inspect(|_| *self.agent_down_since.lock() = None);
            match sent.and_then(|socket| receive(&socket)) {
                Ok(reply) => return reply,
                Err(error) if self.agent_down_since.lock().get_or_insert_with(Instant::now).elapsed() > self.timeout => {
                    return Err(format!("cannot reach the agent: {error}"));
                }
                Err(_) => std::thread::sleep(RETRY_INTERVAL),
            }
        }
    }
}

fn send(id: &str, action: &impl Serialize) -> io::Result<UnixStream> {
    let mut socket = supervisor::connect_to_agent()?;
    socket.write_all((serde_json::to_string(&Call { id, action })? + "\n").as_bytes()).map(|()| socket)
}

fn receive(mut socket: &UnixStream) -> io::Result<Result<Termination, String>> {
    let mut reply = Vec::new();
    socket.read_to_end(&mut reply)?;
    Ok(serde_json::from_slice(&reply)?)
}

/// Calls last as long as tasks, so they would exhaust the blocking pool.
async fn on_thread<T: Send + 'static>(call: impl FnOnce() -> Result<T, String> + Send + 'static) -> Result<T, String> {
    let (reply, answer) = Reply::pair();
    let thread = std::thread::Builder::new().name("nested".into()).spawn(move || reply.send(call()));
    thread.map_err(|error| format!("cannot start a thread: {error}"))?;
    answer.await.map_err(|error| error.to_string())?
}

impl Runners for NestedContainers {
    fn for_task(&self, task: &TaskInfo, container_id: &ContainerId) -> Arc<dyn Runner> {
        let (agent, id, task) = (self.clone(), container_id.clone(), task.clone());
        let (started, killed, checks, ended, pod, has_pull_failed) = Default::default();
        Arc::new(NestedRunner(Arc::new(Container { agent, id, task, started, killed, checks, ended, pod, has_pull_failed })))
    }

    fn remove(&self, container_id: ContainerId) -> Boxed<()> {
        let agent = self.clone();
        Box::pin(async move {
            if let Err(cause) = on_thread(move || agent.call(&container_id, &json!("Remove"))).await {
                tracing::warn!("cannot delete the sandbox of an earlier run: {cause}");
            }
        })
    }
}

struct Container {
    agent: NestedContainers,
    id: ContainerId,
    task: TaskInfo,
    started: AtomicBool,
    killed: AtomicBool,
    checks: AtomicU64,
    ended: OnceLock<Termination>,
    /// The options and files of a pod's container.
    pod: OnceLock<(Value, Volumes<File>)>,
    has_pull_failed: AtomicBool,
}

impl Container {
    fn launch(&self, TaskCommand { mut command, mut environment, sandbox }: TaskCommand) -> Result<(), String> {
        link_sandbox(&sandbox, &self.id).map_err(|error| format!("cannot create {}: {error}", sandbox.display()))?;
        let TaskInfo { container, resources, limits, .. } = &self.task;
        let mut container = container.as_deref().cloned().unwrap_or_else(|| ContainerInfo::new(ContainerKind::Mesos));
        // Persistent volumes are in the executor's sandbox.
        let persistent = resources.iter().filter_map(|resource| resource.disk()?.volume.as_deref()).map(|volume| {
            let source =
                VolumeSource::SandboxPath { whose: Some(SandboxOwner::Parent), path: volume.container_path.clone() };
            Volume { mode: volume.mode, source: Some(source), ..Volume::at(&volume.container_path) }
        });
        container.volumes.splice(..0, persistent);
        environment.retain(|(name, _)| match name.as_str() {
            "MESOS_SANDBOX" => false,
            "PATH" if container.image.is_some() => false,
            _ => command.environment.iter().all(|own| own.name != *name),
        });
        let inherited = environment.into_iter().map(|(name, value)| Variable { name, value: VariableValue::Plain(value) });
        command.environment.extend(inherited);
        let pod = self.pod.get().map(|(options, files)| Pod { options, files });
        let launch = WithFiles::Launch { command: &command, container: &container, resources, limits, pod };
        if let Some(cause) = self.agent.call(&self.id, &launch)?.pull_error {
            self.has_pull_failed.store(true, Ordering::Relaxed);
            return Err(cause);
        }
        self.started.store(true, Ordering::Relaxed);
        Ok(())
    }

    fn wait(&self) -> Result<ExitStatus, String> {
        let termination = self.agent.call(&self.id, &json!("Wait"))?;
        self.ended.get_or_init(|| termination).status()
    }
}

fn link_sandbox(link: &Path, id: &ContainerId) -> io::Result<()> {
    link.parent().map_or(Ok(()), fs::create_dir_all)?;
    // An earlier task may have had the same id.
    let _ = fs::remove_file(link);
    symlink(Path::new("../containers").join(id.name()), link)
}

struct NestedRunner(Arc<Container>);

impl NestedRunner {
    fn signal(&self, signal: Signal) -> Boxed<()> {
        let container = self.0.clone();
        Box::pin(async move {
            if container.ended.get().is_none() {
                // This fails if the container has exited, which `wait` reports.
                let _ = on_thread(move || container.agent.call(&container.id, &json!({ "Signal": signal as i32 }))).await;
            }
        })
    }
}

impl Runner for NestedRunner {
    fn start(&self, command: TaskCommand) -> Boxed<Result<Started, String>> {
        let container = self.0.clone();
        Box::pin(on_thread(move || {
            container.launch(command)?;
            Ok(Started { pid: None, ended: Box::pin(on_thread(move || container.wait())) })
        }))
    }

    fn prepare_pod(&self, options: &Value, files: &Volumes<File>) {
        self.0.pod.get_or_init(|| (options.clone(), files.clone()));
    }

    fn update_files(&self, files: Volumes<File>) -> Boxed<Result<(), String>> {
        let reply = call_once(self.0.id.to_string(), WithFiles::Files(files));
        Box::pin(async move { reply.await.map_err(|error| error.to_string())?.map(drop) })
    }

    fn has_pull_failed(&self) -> bool {
        self.0.has_pull_failed.load(Ordering::Relaxed)
    }

    fn terminate(&self) -> Boxed<()> {
        self.signal(Signal::SIGTERM)
    }

    /// [`Started::ended`] is ready only when nothing is left, so this need not wait.
    fn kill(&self) -> Boxed<()> {
        self.0.killed.store(true, Ordering::Relaxed);
        self.signal(Signal::SIGKILL)
    }

    fn tidy(&self) -> Boxed<()> {
        Box::pin(async {})
    }

    fn output_error(&self) -> Option<String> {
        self.0.ended.get()?.message.clone()
    }

    fn annotate(&self, status: &mut TaskStatus) {
        let Container { started, killed, ended, .. } = &*self.0;
        if !status.state.is_terminal() {
            return;
        }
        if let Some(Limitation { reason, message, resources }) = ended.get().and_then(|ended| ended.limitation.as_ref()) {
            (status.state, status.reason) = (TaskState::Failed, Some(*reason));
            (status.message, status.limitation) = (Some(message.clone()), Some(resources.clone()));
        } else if let Some(ended) =
            ended.get().filter(|ended| self.0.pod.get().is_some() && !ended.termination_log.is_empty())
        {
            status.message = Some(ended.termination_log.clone());
        } else if !started.load(Ordering::Relaxed) {
            (status.state, status.reason) = match killed.load(Ordering::Relaxed) {
                true => (TaskState::Killed, Some(Reason::TaskKilledDuringLaunch)),
                false => (TaskState::Failed, Some(Reason::ContainerLaunchFailed)),
            };
        }
    }

    /// Only the agent knows.
    fn may_have_exited(&self) -> Boxed<bool> {
        let reply = call_once(self.0.id.to_string(), json!("ConfirmExit"));
        Box::pin(async move { !matches!(reply.await, Ok(Err(_))) })
    }

    /// The check inherits the task's user and environment from the container.
    fn check_command(&self, check: TaskCommand) -> Boxed<io::Result<ExitStatus>> {
        let id = format!("{}.check-{}", self.0.id, self.0.checks.fetch_add(1, Ordering::Relaxed));
        let reply = call_once(id, json!({ "Check": CommandInfo { user: None, uris: Vec::new(), ..check.command } }));
        Box::pin(async move { reply.await?.and_then(|termination| termination.status()).map_err(io::Error::other) })
    }
}

/// Fails with [`io::ErrorKind::Interrupted`] while the agent restarts, because the task is not to blame for that.
async fn call_once(id: String, action: impl Serialize + Send + 'static) -> io::Result<Result<Termination, String>> {
    let interrupted = |cause: String| io::Error::new(io::ErrorKind::Interrupted, cause);
    let sent = on_thread(move || send(&id, &action).map_err(|error| error.to_string())).await;
    let socket = sent.map_err(interrupted)?;
    let _guard = CloseOnDrop(socket.try_clone()?);
    on_thread(move || receive(&socket).map_err(|error| error.to_string())).await.map_err(interrupted)
}

/// Makes the agent kill a check that has timed out.
struct CloseOnDrop(UnixStream);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        let _ = self.0.shutdown(Shutdown::Both);
    }
}
