//! [`Machine`]: the launcher of a simulated agent. A container is a node of its own with a real executor on it;
//! the task's command is a script that takes virtual time.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    process::ExitStatus,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU16, AtomicUsize, Ordering},
    },
    time::Duration,
};

use libprocess::{prelude::*, testing::Sim};
use mesos_containerizer::{
    Boxed, Chunk, ContainerConfig, ContainerError, ContainerSpec, Ended, Entry, ExecutorProgram, FileError, LaunchError,
    SandboxPath, Usage,
    actors::Transfer,
    simulated::{Ending, Run, SimulatedMachine},
};
use mesos_executors::{
    backups::STAGING_DIRECTORY,
    batch,
    command::{Args, Executor},
    driver::{self, Driver, Event},
    group, moves,
    runner::{self, Runner, Runners, ScriptedRunner, Started, TaskCommand, Write},
    thermos,
};
use mesos_framework::{
    Framework,
    typed::{run_typed_tasks, simulated_command},
};
use mesos_protocol::ids::{ContainerId, ExecutorId, FrameworkId, TaskId};
use mesos_protocol::{
    resources::{ResourceLimits, Resources},
    status::TaskStatus,
    task::TaskInfo,
};
use parking_lot::Mutex;

use crate::{
    batch::ScriptedItems,
    download::Download,
    ledger::{Ledger, Start},
    thermos::ScriptedProcesses,
    volumes::Volumes,
};

/// Ports of executors begin here.
const PORT_FIRST: u16 = 40_000;

/// The maximum simulated startup time of an executor process.
const START_MAX: Duration = millis(50);

/// Timeout for flushing the executor's last messages.
const FLUSH_MAX: Duration = secs(1);

/// A sandbox file: framework, executor and file name.
type File = (FrameworkId, ExecutorId, String);

/// Runs an executor on its node, with its environment.
type Program = Arc<dyn Fn(Node, Vec<(String, String)>) -> Boxed<Exit> + Send + Sync>;

struct Inner {
    sim: Sim,
    ip: IpAddr,
    ports: AtomicU16,
    capacity: Option<usize>,
    ledger: Ledger,
    files: Mutex<BTreeMap<File, Vec<u8>>>,
    /// Until the agent releases them.
    containers: Mutex<BTreeMap<ContainerId, Arc<Process>>>,
    keeps_containers: AtomicBool,
    panics_at_launch: AtomicBool,
    boots: AtomicU16,
    programs: Mutex<BTreeMap<String, Program>>,
    downloads: Mutex<Vec<Download>>,
    transfers: Arc<AtomicUsize>,
}

/// The machine of an agent. Clones are the same machine.
#[derive(Clone)]
pub struct Machine(Arc<Inner>);

/// The process of an executor, with all that it started.
struct Process {
    sim: Sim,
    node: Node,
    task: TaskId,
    checkpointed: bool,
    ended: Mutex<Option<Ended>>,
    waiters: Mutex<Vec<Reply<Ended>>>,
    spec: Mutex<ContainerSpec>,
    saved: SavedStatus,
    load: Mutex<Load>,
}

/// What a container uses.
#[derive(Default)]
struct Load {
    cpus: f64,
    usage: Usage,
}

impl Load {
    fn advance(&mut self, sim: &Sim) {
        let now = sim.test_node().clock().since_epoch().as_secs_f64();
        self.usage.cpus_user_time_secs += self.cpus * (now - self.usage.timestamp);
        self.usage.timestamp = now;
    }
}

type SavedStatus = Arc<Mutex<Option<TaskStatus>>>;

impl Process {
    fn runs(&self) -> bool {
        self.ended.lock().is_none()
    }

    fn end(&self, ended: Ended) {
        if self.runs() {
            *self.ended.lock() = Some(ended.clone());
            self.sim.end(&self.node);
            self.waiters.lock().drain(..).for_each(|waiter| waiter.send(ended.clone()));
        }
    }

    fn kill(&self, destroyed: bool) {
        self.end(Ended { status: Some(9), destroyed, message: None });
    }
}

/// A container as its agent holds it.
struct Container {
    process: Arc<Process>,
    machine: Machine,
}

impl Run for Container {
    fn pid(&self) -> Option<i32> {
        None
    }

    fn ended(&mut self) -> Boxed<Ended> {
        let (reply, answer) = Reply::pair();
        match self.process.ended.lock().clone() {
            Some(ended) => reply.send(ended),
            None => self.process.waiters.lock().push(reply),
        }
        Ending::told_by(answer).take()
    }

    fn destroy(&self) {
        self.process.kill(true);
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        if !(self.process.checkpointed && self.machine.keeps_containers()) {
            self.process.kill(true);
        }
    }
}

impl Machine {
    pub(crate) fn new(sim: &Sim, agent: SocketAddr, capacity: Option<usize>, ledger: &Ledger) -> Machine {
        Machine(Arc::new(Inner {
            sim: sim.clone(),
            ip: agent.ip(),
            ports: AtomicU16::new(PORT_FIRST),
            capacity,
            ledger: ledger.clone(),
            files: Mutex::default(),
            containers: Mutex::default(),
            keeps_containers: true.into(),
            panics_at_launch: false.into(),
            boots: 0.into(),
            programs: Mutex::default(),
            downloads: Mutex::default(),
            transfers: Arc::default(),
        }))
    }

    /// Makes `E` the custom executor that `command` starts.
    pub fn install<E: Actor<Args = Driver, Message: From<Event>>>(&self, command: &str) {
        let program: Program = Arc::new(|node, environment| {
            Box::pin(async move { driver::run::<E>(&node, environment, |driver| driver).await })
        });
        self.0.programs.lock().insert(command.to_owned(), program);
    }

    pub(crate) fn install_tasks<F: Framework>(&self) {
        let program: Program =
            Arc::new(|node, environment| Box::pin(async move { run_typed_tasks::<F>(&node, environment).await }));
        self.0.programs.lock().insert(simulated_command::<F>().to_owned(), program);
    }

    /// Makes the next launch panic in the actor of its container.
    pub fn panic_at_next_launch(&self) {
        self.0.panics_at_launch.store(true, Ordering::Relaxed);
    }

    /// Makes each container that is launched from now on wait for these downloads.
    pub fn set_downloads(&self, downloads: &[Download]) {
        *self.0.downloads.lock() = downloads.to_vec();
    }

    /// The number of downloads that have begun.
    pub fn transfers(&self) -> usize {
        self.0.transfers.load(Ordering::Relaxed)
    }

    /// The contents and current resources of a running executor's container.
    pub fn spec(&self, executor_id: &str) -> Option<ContainerSpec> {
        self.running().iter().find(|process| process.task.as_str() == executor_id).map(|process| process.spec.lock().clone())
    }

    /// Sets what a running executor's container uses from now on. A new container uses nothing.
    pub fn set_load(&self, executor_id: &str, cpus: f64, mem_mb: u64) {
        for process in self.running().iter().filter(|process| process.task.as_str() == executor_id) {
            let mut load = process.load.lock();
            load.advance(&self.0.sim);
            load.cpus = cpus;
            load.usage.mem_rss_bytes = mem_mb << 20;
        }
    }

    /// The nodes of executors that run.
    pub fn executors(&self) -> Vec<Node> {
        self.running().iter().map(|process| process.node.clone()).collect()
    }

    /// Kills the executor of a task, and all that it started, as SIGKILL does. False if there is none.
    pub fn kill_executor(&self, task: &TaskId) -> bool {
        let running = self.running();
        let found = running.iter().find(|process| process.task == *task);
        found.inspect(|process| process.kill(false)).is_some()
    }

    /// Like [`kill_executor`](Self::kill_executor), for the executor whose node has this address, if it runs here.
    pub fn kill_executor_at(&self, node: SocketAddr) {
        for process in self.running().iter().filter(|process| process.node.address() == node) {
            process.kill(false);
        }
    }

    /// Ends the containers that do not outlive their agent.
    pub(crate) fn agent_exited(&self) {
        self.running().iter().filter(|process| !process.checkpointed).for_each(|process| process.kill(false));
    }

    /// Ends all containers without recording their exit.
    pub(crate) fn reboot(&self) {
        self.0.boots.fetch_add(1, Ordering::Relaxed);
        self.running().iter().for_each(|process| process.kill(false));
        self.0.containers.lock().clear();
    }

    /// The number of containers, running or not, that the agent has not released.
    pub fn containers(&self) -> usize {
        self.0.containers.lock().len()
    }

    /// What a task wrote to its standard output.
    pub fn stdout(&self, task: &TaskId) -> String {
        let files = self.0.files.lock();
        let wrote = files.iter().find(|((_, executor, name), _)| executor.as_str() == task.as_str() && name == "stdout");
        wrote.map(|(_, bytes)| String::from_utf8_lossy(bytes).into_owned()).unwrap_or_default()
    }

    fn running(&self) -> Vec<Arc<Process>> {
        self.0.containers.lock().values().filter(|process| process.runs()).cloned().collect()
    }

    async fn start(self, config: ContainerConfig, contents: ContainerSpec) -> Result<Box<dyn Run>, LaunchError> {
        let known = self.0.containers.lock().get(&config.container_id).cloned();
        if let Some(process) = known {
            return Ok(Box::new(Container { process, machine: self }));
        }
        let saved = SavedStatus::default();
        let Inner { sim, ip, ports, capacity, .. } = &*self.0;
        let port = ports.fetch_add(1, Ordering::Relaxed);
        let spec = sim.node(&SocketAddr::new(*ip, port).to_string()).role(Role::Executor);
        let spec = match capacity {
            Some(capacity) => spec.override_capacity(*capacity),
            None => spec,
        };
        let node = spec.start().await;
        node.sleep(node.random().duration(START_MAX)).await;
        let task = TaskId::new(config.executor_id.as_str()).map_err(|error| LaunchError(error.to_string()))?;
        let program =
            self.program(&node, &config, &task, &contents.executor, self.runner(&node, &config, &task, saved.clone()));
        let (checkpointed, ended, waiters) = (config.is_checkpointed(), Mutex::default(), Mutex::default());
        let process = Arc::new(Process {
            sim: sim.clone(),
            node: node.clone(),
            task,
            checkpointed,
            ended,
            waiters,
            saved,
            spec: contents.into(),
            load: Mutex::default(),
        });
        self.0.containers.lock().insert(config.container_id, process.clone());
        let watched = process.clone();
        sim.test_node().spawn_future(async move {
            if !watched.runs() {
                return;
            }
            let exit = program.await;
            if !watched.runs() {
                return;
            }
            node.shut_down(FLUSH_MAX).await;
            let status = if exit == Exit::Normal { 0 } else { 1 << 8 };
            watched.end(Ended { status: Some(status), ..Ended::default() });
        });
        Ok(Box::new(Container { process, machine: self }))
    }

    fn program(
        &self,
        node: &Node,
        config: &ContainerConfig,
        task: &TaskId,
        program: &ExecutorProgram,
        runner: Arc<dyn Runner>,
    ) -> Boxed<Exit> {
        let (node, environment) = (node.clone(), config.environment.clone());
        match program {
            ExecutorProgram::Default => {
                let runners = Arc::new(GroupRunners(self.clone(), node.clone(), config.clone()));
                Box::pin(async move { group::run(&node, environment, runners).await })
            }
            ExecutorProgram::Batch => {
                let write = self.writer(config.framework_id.clone(), config.executor_id.clone());
                let commands = Box::new(ScriptedItems::new(node.clone(), config.clone(), self.0.ledger.clone(), write));
                Box::pin(async move { batch::run(&node, environment, commands).await })
            }
            ExecutorProgram::Thermos => {
                let write = self.writer(config.framework_id.clone(), config.executor_id.clone());
                let host = ScriptedProcesses::new(node.clone(), write, self.0.ledger.clone(), start_of(config, task));
                Box::pin(async move { thermos::run(&node, environment, Box::new(host)).await })
            }
            ExecutorProgram::Custom(command) => {
                match self.0.programs.lock().get(command.value.as_deref().unwrap_or_default()) {
                    Some(program) => program(node, environment),
                    None => Box::pin(async { Exit::failed("no such program") }),
                }
            }
            _ => {
                let ContainerConfig { framework_id, executor_id, container_id, agent, sandbox, .. } = config.clone();
                let (agent, sandbox) = (node.pid(&Address::new("agent", agent)), sandbox.path());
                let args = Args { framework_id, executor_id, container_id, agent, runner, environment, sandbox };
                Box::pin(async move {
                    match node.spawn::<Executor>("executor", args).await {
                        Ok(executor) => node.wait_for_exit(&executor).await,
                        Err(error) => error.into(),
                    }
                })
            }
        }
    }

    /// Appends to the files of an executor's sandbox.
    fn writer(&self, framework: FrameworkId, executor: ExecutorId) -> Write {
        let machine = self.clone();
        Arc::new(move |file, bytes| {
            let file = (framework.clone(), executor.clone(), file.to_owned());
            machine.0.files.lock().entry(file).or_default().extend_from_slice(bytes);
        })
    }

    fn runner(&self, node: &Node, config: &ContainerConfig, task: &TaskId, saved: SavedStatus) -> Arc<dyn Runner> {
        let write = self.writer(config.framework_id.clone(), ExecutorId::of_task(task));
        let scripted = ScriptedRunner::new(node.clone(), write);
        let start = start_of(config, task);
        Arc::new(Counting { scripted, saved, ledger: self.0.ledger.clone(), start, clock: node.clock() })
    }
}

/// The ledger entry of a task, without its times.
fn start_of(config: &ContainerConfig, task: &TaskId) -> Start {
    let framework_id = config.framework_id.clone();
    Start { framework_id, task_id: task.clone(), agent: config.agent, at: Duration::ZERO, ended: None }
}

struct GroupRunners(Machine, Node, ContainerConfig);

impl Runners for GroupRunners {
    fn for_task(&self, task: &TaskInfo, _container_id: &ContainerId) -> Arc<dyn Runner> {
        self.0.runner(&self.1, &self.2, &task.task_id, SavedStatus::default())
    }
}

/// Writes down each start.
struct Counting {
    scripted: ScriptedRunner,
    saved: SavedStatus,
    ledger: Ledger,
    start: Start,
    clock: libprocess::Clock,
}

impl Runner for Counting {
    fn start(&self, command: TaskCommand) -> runner::Boxed<Result<Started, String>> {
        let running = Ends::begin(&self.ledger, &self.start, self.clock.clone());
        let started = self.scripted.start(command);
        Box::pin(async move {
            let Started { pid, ended } = started.await?;
            let ended = Box::pin(async move {
                // Also when the machine ends before the command does.
                let _running = running;
                ended.await
            });
            Ok(Started { pid, ended })
        })
    }

    fn terminate(&self) -> runner::Boxed<()> {
        self.scripted.terminate()
    }

    fn kill(&self) -> runner::Boxed<()> {
        self.scripted.kill()
    }

    fn prepare(&self, task: &TaskInfo) {
        self.ledger.describe(task);
    }

    /// Takes five seconds, and copies the [records](Volumes) of the task's volume instead of running a script.
    fn transfer(
        &self,
        transfer: mesos_executors::backups::Transfer,
        node: Node,
        _: TaskCommand,
    ) -> runner::Boxed<io::Result<String>> {
        let volume = self.ledger.task(&self.start.task_id).and_then(|task| Volumes::id_of(&task)).unwrap_or_default();
        let volumes = self.ledger.volumes().clone();
        Box::pin(async move {
            node.sleep(Duration::from_secs(5)).await;
            volumes.transfer(&volume, transfer)
        })
    }

    /// A pass takes five seconds, and copies the records that the volume had at its start.
    fn copy_volume(&self, copy: moves::VolumeCopy, node: Node, _: PathBuf) -> runner::Boxed<io::Result<String>> {
        let task = self.start.task_id.clone();
        let ledger = self.ledger.clone();
        let volume = ledger.task(&task).and_then(|task| Volumes::id_of(&task)).unwrap_or_default();
        Box::pin(async move {
            let records = ledger.volumes().read(&volume);
            if let moves::Action::Send { to, .. } = &copy.action {
                node.sleep(Duration::from_secs(5)).await;
                if ledger.running().iter().all(|start| start.task_id.as_str() != to.token) {
                    return Err(io::ErrorKind::ConnectionReset.into());
                }
            }
            ledger.volumes().copy(&volume, &task, records, copy.action)
        })
    }

    fn check_command(&self, command: TaskCommand) -> runner::Boxed<io::Result<ExitStatus>> {
        // The scripted shell cannot run the script with which a restore replaces the old data.
        if command.command.value.as_ref().is_some_and(|script| script.contains(STAGING_DIRECTORY)) {
            let volume = self.ledger.task(&self.start.task_id).and_then(|task| Volumes::id_of(&task)).unwrap_or_default();
            self.ledger.volumes().switch_to_staged(&volume);
            return Box::pin(async { Ok(ExitStatus::default()) });
        }
        self.scripted.check_command(command)
    }

    fn check_http(
        &self,
        scheme: &str,
        address: SocketAddr,
        path: &str,
        timeout: Duration,
    ) -> runner::Boxed<io::Result<u16>> {
        self.scripted.check_http(scheme, address, path, timeout)
    }

    fn check_tcp(&self, address: SocketAddr, timeout: Duration) -> runner::Boxed<io::Result<()>> {
        self.scripted.check_tcp(address, timeout)
    }

    fn save_status(&self, status: &TaskStatus) {
        *self.saved.lock() = Some(status.clone());
    }

    fn tidy(&self) -> runner::Boxed<()> {
        self.scripted.tidy()
    }
}

/// Records the end of a task in the ledger when it is dropped.
pub(crate) struct Ends {
    ledger: Ledger,
    entry: usize,
    clock: libprocess::Clock,
}

impl Ends {
    pub(crate) fn begin(ledger: &Ledger, start: &Start, clock: libprocess::Clock) -> Ends {
        let entry = ledger.began(Start { at: clock.now(), ..start.clone() });
        Ends { ledger: ledger.clone(), entry, clock }
    }
}

impl Drop for Ends {
    fn drop(&mut self) {
        self.ledger.ended(self.entry, self.clock.now());
    }
}

impl SimulatedMachine for Machine {
    fn machine(&self) -> mesos_containerizer::Machine {
        // A new agent process starts.
        self.0.keeps_containers.store(true, Ordering::Relaxed);
        let hostname = Some(format!("host-{}", self.0.ip));
        mesos_containerizer::Machine { hostname, cpus: Some(4), mem: Some(4 << 30), disk: Some(64 << 30) }
    }

    fn downloads(&self) -> Vec<Transfer> {
        self.0.downloads.lock().iter().map(|download| download.transfer(self.0.sim.test_node(), &self.0.transfers)).collect()
    }

    fn launch(&self, config: ContainerConfig, spec: ContainerSpec) -> Boxed<Result<Box<dyn Run>, LaunchError>> {
        assert!(!self.0.panics_at_launch.swap(false, Ordering::Relaxed), "injected");
        Box::pin(self.clone().start(config, spec))
    }

    fn update(&self, id: &ContainerId, resources: Resources, limits: ResourceLimits) -> Result<(), LaunchError> {
        if let Some(process) = self.0.containers.lock().get(id) {
            let mut spec = process.spec.lock();
            spec.resources = resources;
            spec.limits = limits;
        }
        Ok(())
    }

    fn usage(&self, id: &ContainerId) -> Result<Usage, ContainerError> {
        match self.0.containers.lock().get(id) {
            Some(process) if process.runs() => {
                let mut load = process.load.lock();
                load.advance(&self.0.sim);
                Ok(load.usage.clone())
            }
            _ => Err(ContainerError::NotFound(id.clone())),
        }
    }

    fn boot_id(&self) -> Option<String> {
        Some(self.0.boots.load(Ordering::Relaxed).to_string())
    }

    fn keeps_containers(&self) -> bool {
        self.0.keeps_containers.load(Ordering::Relaxed)
    }

    fn stop_keeping_containers(&self) {
        self.0.keeps_containers.store(false, Ordering::Relaxed);
    }

    fn recover(&self, wanted: BTreeSet<ContainerId>) -> BTreeSet<ContainerId> {
        let orphans: Vec<_> = self.0.containers.lock().extract_if(.., |id, _| !wanted.contains(id)).collect();
        orphans.iter().for_each(|(_, process)| process.kill(true));
        self.0.containers.lock().keys().cloned().collect()
    }

    fn saved_status(&self, id: &ContainerId) -> Option<TaskStatus> {
        self.0.containers.lock().get(id).filter(|process| process.checkpointed)?.saved.lock().clone()
    }

    fn release(&self, id: &ContainerId) {
        let released = self.0.containers.lock().remove(id);
        released.inspect(|process| process.kill(true));
    }

    fn read(&self, file: SandboxPath, offset: Option<u64>, length: usize) -> Result<Chunk, FileError> {
        let wanted = (file.framework_id.clone(), file.executor_id.clone(), file.rest.clone());
        match self.0.files.lock().get(&wanted) {
            None => Err(FileError::Missing(file.to_string())),
            Some(bytes) => Ok(match offset {
                None => Chunk { data: Vec::new(), offset: bytes.len() as u64 },
                Some(offset) => {
                    let from = bytes.len().min(usize::try_from(offset).unwrap_or(usize::MAX));
                    Chunk { data: bytes[from..].iter().take(length).copied().collect(), offset }
                }
            }),
        }
    }

    fn browse(&self, folder: SandboxPath) -> Vec<Entry> {
        let files = self.0.files.lock();
        let here = files
            .iter()
            .filter(|((framework, executor, _), _)| *framework == folder.framework_id && *executor == folder.executor_id);
        let entries = here.map(|((_, _, name), bytes)| Entry {
            path: name.clone(),
            size: bytes.len() as u64,
            nlink: 1,
            mtime: 0,
            mode: 0o100_644,
            uid: 0,
            gid: 0,
        });
        entries.collect()
    }
}
