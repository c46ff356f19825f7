//! Runs modules in the simulator, under the same supervision as on a real daemon.

use std::{
    collections::BTreeMap,
    fmt::{self, Debug},
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU16, Ordering},
    },
};

use futures_util::{FutureExt, future::BoxFuture};
use libprocess::{prelude::*, testing::Sim};
use mesos_protocol::{
    framework::FrameworkInfo,
    ids::{AgentId, ContainerId, TaskId},
    task::{TaskDraft, TaskInfo},
};
use parking_lot::Mutex;

use crate::{
    Handle, Hooks, Launch, Module, ModuleFlags, ModuleSpec, Modules,
    isolator::{self, Container, Setup},
    program::{Handover, Running},
};

const FIRST_PORT: u16 = 20_000;

type Start = Box<dyn Fn(Module) -> BoxFuture<'static, Result<(), Exit>> + Send + Sync>;

/// A module program in the simulator. Each process is a node.
#[derive(Clone)]
pub struct Program(Arc<Inner>);

struct Inner {
    sim: Sim,
    start: Start,
    starts: AtomicU16,
    /// By their nodes' addresses. Dropping a reply kills that process.
    processes: Mutex<BTreeMap<SocketAddr, Reply<()>>>,
}

impl Debug for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Program")
    }
}

/// Ends a process when it is dropped.
struct Guard(Sim, Node);

impl Drop for Guard {
    fn drop(&mut self) {
        self.0.end(&self.1);
    }
}

impl Program {
    /// `start` is the function that the program passes to [`main`](crate::main).
    pub fn new<F>(sim: &Sim, start: impl Fn(Module) -> F + Send + Sync + 'static) -> Program
    where
        F: Future<Output = Result<(), Exit>> + Send + 'static,
    {
        let start: Start = Box::new(move |module| start(module).boxed());
        Program(Arc::new(Inner { sim: sim.clone(), start, starts: AtomicU16::new(0), processes: Mutex::default() }))
    }

    /// Kills all its processes, as SIGKILL does. Their daemons restart them.
    pub fn kill(&self) {
        let processes = std::mem::take(&mut *self.0.processes.lock());
        drop(processes);
    }

    /// Starts the module `name` as a hook of a new daemon.
    ///
    /// # Panics
    /// If the name or the parameters are invalid.
    pub async fn hook(&self, name: &str, parameters: &[(&str, &str)]) -> Hook {
        let (modules, spec) = self.daemon(name, parameters).await;
        Hook(Hooks::start(&modules, vec![spec]).await.ok().flatten().expect("cannot start the hook"))
    }

    /// Starts the module `name` as an isolator of a new daemon.
    ///
    /// # Panics
    /// If the name or the parameters are invalid.
    pub async fn isolator(&self, name: &str, parameters: &[(&str, &str)]) -> Isolator {
        let (modules, spec) = self.daemon(name, parameters).await;
        Isolator(modules.start(spec).await.expect("cannot start the isolator"))
    }

    async fn daemon(&self, name: &str, parameters: &[(&str, &str)]) -> (Modules, ModuleSpec) {
        let spec = ModuleSpec::with_defaults(name, parameters).unwrap_or_else(|why| panic!("{why}"));
        let node = self.0.sim.node(&format!("10.201.0.1:{}", self.next_port())).role(Role::Agent).start().await;
        let mut flags = ModuleFlags::default();
        flags.simulated = Some(self.clone());
        let modules = Modules::new(&node, node.supervisor("modules"), &flags, &[&spec], Arc::new(|| None)).await;
        (modules.ok().flatten().expect("cannot start the daemon"), spec)
    }

    fn next_port(&self) -> u16 {
        FIRST_PORT + self.0.starts.fetch_add(1, Ordering::Relaxed)
    }

    /// Runs one process, and describes its end. Dropping the future kills it.
    pub(crate) fn run(&self, handover: Handover) -> BoxFuture<'static, String> {
        let (inner, address) = (self.0.clone(), SocketAddr::new(handover.daemon.ip(), self.next_port()));
        Box::pin(async move {
            let node = inner.sim.node(&address.to_string()).role(Role::Executor).start().await;
            let _guard = Guard(inner.sim.clone(), node.clone());
            let (alive, killed) = Reply::pair();
            inner.processes.lock().insert(address, alive);
            let served = async {
                let (module, running) = Running::new(node, handover).await?;
                (inner.start)(module).await?;
                running.serve().await
            };
            match futures_util::future::select(Box::pin(served), killed).await {
                futures_util::future::Either::Left((Err(why), _)) => format!("its program failed: {why}"),
                _ => "its program was killed".to_owned(),
            }
        })
    }
}

/// A hook, as its daemon calls it.
pub struct Hook(Hooks);

impl Hook {
    /// Returns the task as it would start.
    ///
    /// # Errors
    /// The message of the task's status, if it does not start.
    pub async fn review(&self, task: TaskDraft) -> Result<TaskInfo, String> {
        let task = task.on(AgentId::new("agent").expect("a valid id"), TaskId::new("task").expect("a valid id"));
        let mut launch =
            Launch::Command { after_ping: 0, framework: Box::new(FrameworkInfo::named("test")), task: task.into() };
        launch.apply(&self.0.review(&launch).await.map_err(|refusal| refusal.why)?);
        Ok(launch.tasks()[0].clone())
    }
}

/// An isolator, as its agent calls it. Each method fails with the module's error, or if the module does not reply.
pub struct Isolator(Handle<isolator::Request>);

impl Isolator {
    /// Sends [`Prepare`](isolator::Request::Prepare).
    pub async fn prepare(&self, container: &Container) -> Result<Setup, String> {
        self.0.ask(self.0.deadline(), |reply| isolator::Request::Prepare(Box::new(container.clone()), reply)).await?
    }

    /// Sends [`Check`](isolator::Request::Check).
    pub async fn check(&self, id: &ContainerId) -> Result<Option<String>, String> {
        self.0.ask(self.0.deadline(), |reply| isolator::Request::Check(id.clone(), reply)).await
    }

    /// Sends [`CleanUp`](isolator::Request::CleanUp).
    pub async fn clean_up(&self, id: &ContainerId) -> Result<(), String> {
        self.0.ask(self.0.deadline(), |reply| isolator::Request::CleanUp(id.clone(), reply)).await?
    }
}
