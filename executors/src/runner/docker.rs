//! [`DockerRunner`]: starts, watches and stops the Docker container that the agent has created for a task.
//!
//! This executor runs as the agent's user, so nothing from the task may run here or reach the client's environment.

mod memory;
mod missed;
mod pipes;
mod watch;

use std::{
    fs::{self, File},
    io,
    net::{SocketAddr, TcpStream},
    path::PathBuf,
    pin::pin,
    process::ExitStatus,
    sync::Arc,
    time::Duration,
};

use futures_util::future::{Either, select};
use libprocess::{
    Node, backoff,
    os::{
        blocking,
        process::{Child, Launch, Output, ProcessId, Signal, look_up, signal},
    },
    time::{millis, secs},
};
use mesos_os::subprocess;
use mesos_protocol::{
    checks::IpProtocol,
    container::{IpAddress, NetworkInfo},
    status::{Reason, TaskState, TaskStatus},
    task::{KillPolicy, TaskInfo},
    units::parse_duration,
};
use nix::sched::{CloneFlags, setns};
use parking_lot::Mutex;
use serde_json::Value;

use super::{Boxed, ProcessRunner, Runner, Started, TaskCommand, probes};
use crate::session::variable;
use pipes::EnginePipes;

/// How long the engine may take to answer a call, or to notice that a container has exited.
const ENGINE_TIMEOUT: Duration = secs(60);

/// The shortest and the longest interval between inspections of a starting container.
const START_POLL: (Duration, Duration) = (millis(100), secs(1));

const KILLED_FOR_MEMORY: &str = "the kernel killed a process of the container because it ran out of memory";

#[derive(Clone)]
pub(crate) struct DockerRunner {
    node: Node,
    program: String,
    host: String,
    api_version: Option<String>,
    /// Containers outlive a restart of the engine.
    live_restore: bool,
    cgroups_hierarchy: PathBuf,
    name: String,
    grace: Duration,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// The container's first process, if it is visible here.
    process: Option<ProcessId>,
    /// Only with live restore.
    pipes: EnginePipes,
    network: NetworkInfo,
    /// The output of `docker inspect`, until the first `TASK_RUNNING` takes it.
    description: Option<String>,
    exited: bool,
    /// The executor has sent SIGKILL, or has tried to.
    is_killed: bool,
    is_engine_down: bool,
    /// The engine has been down since the output was last compared with its log.
    has_lost_engine: bool,
    /// The file that counts out-of-memory kills, until the first of them has been reported.
    oom_counter: Option<PathBuf>,
    out_of_memory: bool,
}

/// Returns `None` if `limit` completes first.
async fn before<T>(limit: impl Future<Output = ()>, work: impl Future<Output = T>) -> Option<T> {
    let (work, limit) = (pin!(work), pin!(limit));
    match select(work, limit).await {
        Either::Left((value, _)) => Some(value),
        Either::Right(_) => None,
    }
}

fn is_alive(process: ProcessId) -> bool {
    look_up(process.pid).is_ok_and(|found| found.is_some_and(|found| found.id == process && !found.has_ended()))
}

impl DockerRunner {
    /// Returns `None` unless the agent has started this executor for a Docker container.
    pub(crate) fn new(node: &Node, environment: &[(String, String)]) -> Option<DockerRunner> {
        let get = |name| variable(environment, name).map(str::to_owned);
        let periods = ["MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD", "MESOS_DOCKER_STOP_TIMEOUT"];
        Some(DockerRunner {
            node: node.clone(),
            program: get("MESOS_DOCKER_CLIENT")?,
            host: get("MESOS_DOCKER_HOST")?,
            api_version: get("DOCKER_API_VERSION"),
            live_restore: get("MESOS_DOCKER_LIVE_RESTORE").as_deref() == Some("true"),
            cgroups_hierarchy: get("MESOS_CGROUPS_HIERARCHY").unwrap_or_default().into(),
            name: get("MESOS_CONTAINER_NAME")?,
            grace: periods.into_iter().filter_map(|name| parse_duration(&get(name)?).ok()).max().unwrap_or_default(),
            state: Arc::default(),
        })
    }

    /// `docker WORDS... CONTAINER`
    fn client(&self, words: &[&str]) -> Launch {
        let environment = self.api_version.iter().map(|version| ("DOCKER_API_VERSION", version));
        let client = Launch::new(&self.program).args(["--host", self.host.as_str()]).envs(environment);
        client.args(words).arg(&self.name).dir("/")
    }

    async fn call(&self, words: &[&str]) -> io::Result<Vec<u8>> {
        let output = before(self.node.sleep(ENGINE_TIMEOUT), subprocess::run(self.client(words), Vec::new())).await;
        output.ok_or_else(|| io::Error::other(format!("the Docker engine at {} does not answer", self.host)))?
    }

    async fn inspect(&self) -> io::Result<Value> {
        let [container]: [Value; 1] = serde_json::from_slice(&self.call(&["container", "inspect"]).await?)?;
        Ok(container)
    }

    /// Starts a client that copies the container's output to ours.
    async fn attach(&self, words: &[&str]) -> io::Result<Child> {
        let launch = self.client(words).stdout(Output::Inherit).stderr(Output::Inherit).dies_with_parent(Signal::SIGKILL);
        blocking::run(move || launch.spawn()).await
    }

    async fn run(self, sandbox: PathBuf) -> io::Result<Started> {
        let (client, mut pause) = (self.attach(&["start", "--attach"]).await?, START_POLL.0);
        let container = loop {
            self.node.sleep(pause).await;
            pause = backoff::exponential(pause, 1.5, 1, START_POLL.1);
            let is_starting = is_alive(client.id());
            let container = self.inspect().await?;
            if container["State"]["Status"] != "created" {
                break container;
            }
            if !is_starting {
                let cause = container["State"]["Error"].as_str().filter(|cause| !cause.is_empty());
                return Err(io::Error::other(cause.unwrap_or("`docker start` failed; see the task's stderr")));
            }
        };
        self.remember(container);
        let pid = self.process().map(|process| process.pid);
        let ended = async move {
            let ended = self.wait(client, &sandbox).await;
            let pipes = std::mem::take(&mut self.state.lock().pipes);
            if let Err(error) = blocking::run(move || pipes.drain()).await {
                tracing::warn!(%error, "cannot save the container's last output");
            }
            self.state.lock().exited = true;
            ended.map_err(|error| format!("lost the Docker engine: {error}"))
        };
        Ok(Started { pid, ended: Box::pin(ended) })
    }

    fn remember(&self, mut container: Value) {
        let mut state = self.state.lock();
        // If the engine is in another pid namespace, the number means some other process.
        let pid = container["State"]["Pid"].as_i64().unwrap_or_default() as i32;
        let cgroups = fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap_or_default();
        if let Some(id) = container["Id"].as_str().filter(|id| cgroups.contains(id))
            && let Ok(Some(process)) = look_up(pid)
        {
            state.process = Some(process.id);
            if self.live_restore {
                state.pipes = EnginePipes::open(process.parent, id);
            }
            state.oom_counter = memory::counter_file(&self.cgroups_hierarchy, &cgroups);
        }
        for (_, network) in container["NetworkSettings"]["Networks"].as_object().into_iter().flatten() {
            for (protocol, field) in [(IpProtocol::V4, "IPAddress"), (IpProtocol::V6, "GlobalIPv6Address")] {
                let ip = network[field].as_str().filter(|ip| !ip.is_empty());
                state.network.ip_addresses.extend(ip.map(|ip| IpAddress { protocol, ip: Some(ip.into()) }));
            }
        }
        // The environment can hold secrets.
        if let Some(environment) = container.pointer_mut("/Config/Env") {
            *environment = Value::Array(Vec::new());
        }
        state.description = Some(format!("[{container}]"));
    }

    fn process(&self) -> Option<ProcessId> {
        self.state.lock().process
    }

    /// Runs a blocking probe in the container's network namespace. Without root, it uses the container's address instead.
    fn probe<T: Send + 'static>(
        &self,
        address: SocketAddr,
        probe: impl FnOnce(SocketAddr) -> io::Result<T> + Send + 'static,
    ) -> Boxed<io::Result<T>> {
        let process = self.process();
        let ip = self.state.lock().network.ip_addresses.first().and_then(|address| address.ip.as_ref()?.parse().ok());
        let enter_and_probe = move || {
            let namespace = process.and_then(|process| File::open(format!("/proc/{}/ns/net", process.pid)).ok());
            let entered = namespace.is_some_and(|namespace| setns(namespace, CloneFlags::CLONE_NEWNET).is_ok());
            probe(ip.filter(|_| !entered).map_or(address, |ip| SocketAddr::new(ip, address.port())))
        };
        // A thread of the pool must stay in its namespace.
        Box::pin(blocking::run(move || {
            std::thread::Builder::new().spawn(enter_and_probe)?.join().map_err(|_| io::Error::other("the probe panicked"))?
        }))
    }
}

impl Runner for DockerRunner {
    fn prepare(&self, task: &TaskInfo) {
        if let Some(network) = task.container.as_ref().and_then(|container| container.networks.first()) {
            self.state.lock().network = NetworkInfo { ip_addresses: Vec::new(), ..network.clone() };
        }
    }

    fn start(&self, task: TaskCommand) -> Boxed<Result<Started, String>> {
        let runner = self.clone();
        Box::pin(async move { runner.run(task.sandbox).await.map_err(|error| error.to_string()) })
    }

    fn kill_policy(&self) -> Option<KillPolicy> {
        Some(KillPolicy::grace(self.grace))
    }

    /// `docker stop` sends the image's stop signal. The executor times the grace period, and then calls `kill`.
    fn terminate(&self) -> Boxed<()> {
        let runner = self.clone();
        Box::pin(async move {
            // An engine that restarts may be back within the grace period.
            while subprocess::run(runner.client(&["stop", "-t", "-1"]), Vec::new()).await.is_err()
                && !runner.state.lock().exited
            {
                runner.node.sleep(secs(1)).await;
            }
        })
    }

    /// `docker stop` always signals the first process alone.
    fn can_terminate_main(&self) -> bool {
        true
    }

    fn kill(&self) -> Boxed<()> {
        if self.state.lock().exited {
            return ProcessRunner.kill();
        }
        self.state.lock().is_killed = true;
        let runner = self.clone();
        Box::pin(async move {
            // A direct signal works even if the engine hangs, but needs root.
            while !runner.state.lock().exited
                && runner.process().is_none_or(|process| signal(process, Signal::SIGKILL).is_err())
                && runner.call(&["kill"]).await.is_err()
            {
                runner.node.sleep(secs(1)).await;
            }
        })
    }

    fn tidy(&self) -> Boxed<()> {
        ProcessRunner.tidy()
    }

    fn take_warning(&self) -> Option<String> {
        let mut state = self.state.lock();
        if memory::kills(state.oom_counter.as_ref()?)? == 0 {
            return None;
        }
        state.oom_counter = None;
        state.out_of_memory = true;
        Some(format!("Container still runs, but {KILLED_FOR_MEMORY}"))
    }

    fn output_error(&self) -> Option<String> {
        ProcessRunner.output_error()
    }

    fn save_status(&self, status: &TaskStatus) {
        ProcessRunner.save_status(status);
    }

    fn exit_subject(&self) -> &'static str {
        "Container"
    }

    fn annotate(&self, status: &mut TaskStatus) {
        let mut state = self.state.lock();
        if !state.network.ip_addresses.is_empty() {
            status.container_status.get_or_insert_default().networks = vec![state.network.clone()];
        }
        if let Some(description) = state.description.take_if(|_| status.state == TaskState::Running) {
            status.data = Some(description.into_bytes().into());
        }
        if let Some(message) = status.message.as_mut().filter(|_| status.state.is_terminal()) {
            if state.out_of_memory && status.state == TaskState::Failed && status.reason.is_none() {
                message.insert_str(0, "Memory limit exceeded: ");
                status.reason = Some(Reason::ContainerLimitationMemory);
            } else if state.out_of_memory {
                *message = format!("{message}; {KILLED_FOR_MEMORY}");
            }
        }
    }

    fn may_have_exited(&self) -> Boxed<bool> {
        let has_exited = self.process().is_some_and(|process| !is_alive(process));
        Box::pin(async move { has_exited })
    }

    fn check_command(&self, TaskCommand { command, environment, .. }: TaskCommand) -> Boxed<io::Result<ExitStatus>> {
        if self.state.lock().is_engine_down {
            // The check is skipped, because its failure would say nothing about the task.
            return Box::pin(async { Err(io::ErrorKind::Interrupted.into()) });
        }
        let own = environment.iter().filter(|(name, _)| command.environment.iter().any(|own| own.name == *name));
        let options: Vec<_> = own.map(|(name, value)| format!("--env={name}={value}")).collect();
        let exec = self.client(&Vec::from_iter(["exec"].into_iter().chain(options.iter().map(String::as_str))));
        Box::pin(probes::command(match command.shell {
            true => exec.args(["sh", "-c"]).args(command.value),
            false => exec.args(command.value).args(command.arguments.into_iter().skip(1)),
        }))
    }

    fn check_http(&self, scheme: &str, address: SocketAddr, path: &str, timeout: Duration) -> Boxed<io::Result<u16>> {
        let (scheme, path) = (scheme.to_owned(), path.to_owned());
        self.probe(address, move |address| probes::http(&format!("{scheme}://{address}{path}"), timeout))
    }

    fn check_tcp(&self, address: SocketAddr, timeout: Duration) -> Boxed<io::Result<()>> {
        self.probe(address, move |address| TcpStream::connect_timeout(&address, timeout).map(drop))
    }
}
