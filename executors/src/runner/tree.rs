//! Runs each task of a group as a process tree below the executor.

use std::{
    fs::{self, File},
    io,
    sync::{Arc, OnceLock},
};

use libprocess::os::{
    blocking,
    process::{Account, Output, ProcessId, Signal, kill_tree, signal_tree, tree},
};
use mesos_protocol::{ids::ContainerId, task::TaskInfo};

use super::{
    Boxed, ProcessRunner, Runner, Runners, Started, TaskCommand,
    process::{KILL_MAX, launch, told},
};

pub(crate) struct ProcessTrees;

impl Runners for ProcessTrees {
    fn for_task(&self, task: &TaskInfo, _container_id: &ContainerId) -> Arc<dyn Runner> {
        Arc::new(ProcessTree { root: Arc::default(), has_container: task.container.is_some() })
    }
}

struct ProcessTree {
    root: Arc<OnceLock<ProcessId>>,
    has_container: bool,
}

impl Runner for ProcessTree {
    fn start(&self, task: TaskCommand) -> Boxed<Result<Started, String>> {
        let (root, has_container) = (self.root.clone(), self.has_container);
        let spawned = blocking::run(move || {
            let user = task.command.user.as_deref().map(Account::named).transpose()?;
            if has_container
                || !task.command.uris.is_empty()
                || user.is_some_and(|user| user.uid != nix::unistd::geteuid().as_raw())
            {
                return Err(io::Error::other("a task in a group cannot have its own container, URIs or user on this agent"));
            }
            fs::create_dir_all(&task.sandbox)?;
            let output = |name: &str| File::create(task.sandbox.join(name)).map(|file| Output::Descriptor(file.into()));
            let launch =
                launch(&task.command).map_err(io::Error::other)?.stdout(output("stdout")?).stderr(output("stderr")?);
            launch.envs(task.environment).dir(task.sandbox).dies_with_parent(Signal::SIGKILL).spawn()
        });
        Box::pin(async move {
            let child = spawned.await.map_err(|error| error.to_string())?;
            let pid = Some(root.get_or_init(|| child.id()).pid);
            Ok(Started { pid, ended: Box::pin(async move { child.wait().await.map_err(|error| error.to_string()) }) })
        })
    }

    fn terminate(&self) -> Boxed<()> {
        let root = self.root.get().copied();
        told("cannot send SIGTERM to the task", move || {
            root.map_or(Ok(0), |root| signal_tree(root, Signal::SIGTERM)).map(drop)
        })
    }

    fn kill(&self) -> Boxed<()> {
        let root = self.root.get().copied();
        told("cannot kill the task", move || root.map_or(Ok(0), |root| kill_tree(root, KILL_MAX)).map(drop))
    }

    fn has_processes(&self) -> Boxed<bool> {
        let root = self.root.get().copied();
        let members = blocking::run(move || root.map_or(Ok(Vec::new()), tree));
        Box::pin(async move { members.await.is_ok_and(|members| members.iter().any(|member| !member.has_ended())) })
    }

    fn tidy(&self) -> Boxed<()> {
        ProcessRunner.tidy()
    }
}
