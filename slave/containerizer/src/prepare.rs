//! Turns the request for a container into what its supervisor needs: sandbox, images, fetched files and isolation.

use std::{
    collections::BTreeMap,
    io,
    os::unix::fs::chown,
    path::{Path, PathBuf},
    sync::Arc,
};

use libprocess::os::{blocking, process::Account};
use mesos_images::ImageConfig;
use mesos_protocol::{
    container::{ContainerInfo, ContainerKind},
    task::{CommandInfo, VariableValue},
};
use nix::unistd::Uid;

use crate::{
    dir::{Dir, fd_path},
    docker,
    flags::ContainerFlags,
    handover::Program,
    isolator::{NewContainer, refuse, reveal},
    launcher::{Credential, Sandbox},
    log_limits::LogLimits,
    monitor::Monitor,
    plan::{Allocation, Kind, Layout, Plan},
    process::{CONTAINER_ID, Shared},
    record::{self, Line},
    spec::{ContainerSpec, ExecutorProgram},
    work_dir::WorkDir,
};

pub(crate) const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Tells the command executor what its container adds to the task: the image's command and directory, and rlimits.
const TASK_LAUNCH: &str = "MESOS_TASK_LAUNCH";

/// Tells the command executor the number of the image's stop signal.
const TASK_STOP_SIGNAL: &str = "MESOS_TASK_STOP_SIGNAL";

/// The request for a container of any kind. One without an executor has its command as a custom executor.
#[derive(Default)]
pub(crate) struct Order {
    pub(crate) spec: ContainerSpec,
    /// Only executors have this.
    pub(crate) sandbox: Option<Sandbox>,
    pub(crate) user: Option<String>,
    pub(crate) environment: Vec<(String, String)>,
    pub(crate) credential: Credential,
    pub(crate) parent: Option<Arc<Monitor>>,
    /// See [`Program::Exec`].
    pub(crate) graceful: bool,
    pub(crate) privileged: bool,
}

impl Order {
    fn command(&self) -> Option<&CommandInfo> {
        match &self.spec.executor {
            ExecutorProgram::Custom(command) => Some(command),
            _ => self.spec.command.as_ref(),
        }
    }

    fn parent_layout(&self) -> Option<&Layout> {
        self.parent.as_ref()?.layout.get()
    }

    fn account(&self) -> io::Result<Option<Account>> {
        match &self.user {
            None => Ok(self.parent_layout().and_then(|parent| parent.user.clone())),
            Some(name) if Uid::effective().is_root() => Account::named(name).map(Some),
            // For executors, the agent has decided that its own user will do.
            Some(name) if self.sandbox.is_some() || Account::named(name)?.may_be_used() => Ok(None),
            Some(name) => refuse(format!("cannot run as user {name}: the agent is not root")),
        }
    }
}

/// A container between the creation of its sandbox and the start of its supervisor.
pub(crate) struct Preparation {
    order: Order,
    info: ContainerInfo,
    plan: Plan,
    image: ImageConfig,
    image_volumes: BTreeMap<String, PathBuf>,
}

impl Preparation {
    /// Creates the record and the sandbox. Blocks.
    pub(crate) fn begin(
        shared: &Shared,
        work_dir: &WorkDir,
        monitor: &Monitor,
        mut order: Order,
    ) -> io::Result<Preparation> {
        let mut info = order.spec.container.take().unwrap_or_else(|| ContainerInfo::new(ContainerKind::Mesos));
        docker::admit(&shared.flags.docker, &info, monitor.kind, &order)?;
        let allocation = Allocation { resources: order.spec.resources.clone(), limits: order.spec.limits.clone() };
        if info.kind == ContainerKind::Mesos {
            shared.isolation.admit(&info, &allocation)?;
        }
        let mut layout =
            Layout { kind: monitor.kind, user: order.account()?, tty: info.tty, allocation, ..Layout::default() };
        let logs = LogLimits::new(&shared.flags, order.command())?;
        let parent = order.parent_layout();
        if order.parent.is_some() && parent.is_none() {
            return refuse("the parent container was launched by an older agent; restart its task");
        }
        work_dir.create_record(&monitor.id, &monitor.sandbox)?;
        if let Some(parent) = parent.filter(|_| monitor.kind == Kind::Session) {
            if info.image.is_some() || !info.volumes.is_empty() {
                return refuse("a session uses its parent's file system; remove its image and volumes");
            }
            let Layout { sandbox, inner_sandbox, working_dir, environment, secret_variables, linux, .. } = parent.clone();
            layout = Layout { sandbox, inner_sandbox, working_dir, environment, secret_variables, ..layout };
            info.linux = linux;
        } else {
            layout.sandbox = match &order.sandbox {
                Some(sandbox) => work_dir.create_sandbox(sandbox, &layout)?,
                None => work_dir.create_other_sandbox(&monitor.id, parent, layout.user.as_ref())?,
            };
            layout.inner_sandbox.clone_from(&layout.sandbox);
            layout.working_dir.clone_from(&layout.sandbox);
        }
        layout.linux.clone_from(&info.linux);
        layout.privileged = order.privileged || parent.is_some_and(|parent| parent.privileged);
        let parent = order.parent.as_ref().and_then(|parent| parent.executor());
        let survives_oom = order.spec.executor == ExecutorProgram::Batch;
        let plan = Plan { layout, logs, parent, survives_oom, ..Plan::default() };
        Ok(Preparation { order, info, plan, image: ImageConfig::default(), image_volumes: BTreeMap::new() })
    }

    /// Provisions the images and fetches the files. Dropping the future cancels that.
    pub(crate) async fn download(&mut self, shared: &Shared, work_dir: &WorkDir, id: &str) -> io::Result<()> {
        if let Some(docker) = work_dir.docker.as_ref().filter(|_| self.info.kind == ContainerKind::Docker) {
            let Preparation { order, info, plan: Plan { layout, logs, .. }, .. } = self;
            // The files come first, because they may hold the registry login.
            work_dir.fetcher.fetch(&order.spec.uris, &layout.sandbox, layout.user.as_ref()).await?;
            let Some(command) = order.command() else { return refuse("task groups cannot run in Docker containers") };
            let executor_environment = (order.spec.executor != ExecutorProgram::Command).then_some(&order.environment[..]);
            let request =
                docker::Request { flags: &shared.flags, id, info, layout, logs: *logs, command, executor_environment };
            layout.docker = Some(docker.create(request).await?);
            layout.tty = None;
            return Ok(());
        }
        if self.info.image.is_some() || self.info.volumes.iter().any(|volume| volume.image.is_some()) {
            self.provision(shared, work_dir, id).await?;
        }
        work_dir.fetcher.fetch(&self.order.spec.uris, &self.plan.layout.sandbox, self.plan.layout.user.as_ref()).await
    }

    async fn provision(&mut self, shared: &Shared, work_dir: &WorkDir, id: &str) -> io::Result<()> {
        let layout = &mut self.plan.layout;
        let path = layout.sandbox.clone();
        let sandbox = blocking::run(move || Dir::open(&path)).await?;
        for volume in &self.info.volumes {
            let Some(image) = &volume.image else { continue };
            let rootfs = work_dir.provisioner.provision(id, image, &fd_path(&sandbox.file)).await?;
            layout.images.push(rootfs.path.clone());
            self.image_volumes.insert(volume.container_path.clone(), rootfs.path);
        }
        let Some(image) = &self.info.image else { return Ok(()) };
        let rootfs = work_dir.provisioner.provision(id, image, &fd_path(&sandbox.file)).await?;
        layout.images.push(rootfs.path.clone());
        (self.plan.rootfs, self.image) = (Some(rootfs.path), rootfs.config);
        self.plan.stop_signal = self.image.stop_signal;
        layout.inner_sandbox.clone_from(&shared.flags.sandbox_directory);
        layout.working_dir =
            self.image.working_dir.as_ref().map_or(layout.inner_sandbox.clone(), |dir| Path::new("/").join(dir));
        // The image's user replaces only a root that the command did not ask for by name.
        let is_chosen = layout.is_unprivileged() || self.order.command().is_some_and(|command| command.user.is_some());
        if let Some(user) = self.image.user.clone().filter(|_| !is_chosen) {
            layout.user = Some(user.clone());
            blocking::run(move || chown(fd_path(&sandbox.file), Some(user.uid), Some(user.gid))).await?;
        }
        Ok(())
    }

    /// Runs the isolators. Blocks.
    pub(crate) fn finish(mut self, shared: &Shared, work_dir: &WorkDir, monitor: &Monitor) -> io::Result<(Plan, Program)> {
        if let Some(program) = self.docker_client(&shared.flags)? {
            // Nothing from the task may reach the client's environment.
            let id = (CONTAINER_ID.to_owned(), monitor.id.to_string());
            let environment = docker::api_version().into_iter().chain([id]).collect();
            let layout = Layout { is_docker_client: true, working_dir: "/".into(), environment, ..self.plan.layout };
            record::append(
                &work_dir.record(&monitor.id),
                &Line::Planned(Box::new(monitor.set_layout(layout.clone()).clone())),
            )?;
            return Ok((Plan { layout, ..self.plan }, program));
        }
        let new = NewContainer {
            flags: &shared.flags,
            work_dir: &work_dir.path,
            id: &monitor.id,
            info: &self.info,
            parent: self.order.parent_layout(),
            image_volumes: &self.image_volumes,
        };
        shared.isolation.prepare(&new, &mut self.plan)?;
        let program = self.program(monitor)?;
        if monitor.detached && !self.plan.layout.secret_variables.is_empty() {
            self.plan.layout.secrets_file = Some(work_dir.secrets_file(&monitor.id)?);
        }
        // Recorded before the cgroup and the secrets' file exist, so that the next agent can always remove them.
        let layout = monitor.set_layout(self.plan.layout.clone());
        record::append(&work_dir.record(&monitor.id), &Line::Planned(Box::new(layout.without_secrets())))?;
        layout.save_secrets()?;
        layout.own_cgroup().map_or(Ok(()), |cgroup| cgroup.create())?;
        shared.isolate(work_dir, monitor, &layout.allocation, |isolator, container| isolator.update(container, None))?;
        Ok((self.plan, program))
    }

    /// The program of a Docker container, or of a session in one.
    fn docker_client(&self, flags: &ContainerFlags) -> io::Result<Option<Program>> {
        let (order, layout) = (&self.order, &self.plan.layout);
        match (order.parent_layout(), order.command()) {
            (Some(parent @ Layout { docker: Some(docker), .. }), Some(command)) => {
                docker.session(command, layout, parent).map(Some)
            }
            _ => Ok(layout
                .docker
                .as_ref()
                .map(|docker| docker.starter(flags, order.environment.clone(), order.credential.clone()))),
        }
    }

    /// Also completes the environment: the agent's variables, then the image's, then the command's.
    fn program(&mut self, monitor: &Monitor) -> io::Result<Program> {
        let (layout, has_image) = (&mut self.plan.layout, self.plan.rootfs.is_some());
        let environment = &mut layout.environment;
        environment.extend(std::mem::take(&mut self.order.environment));
        environment.entry("PATH".into()).or_insert_with(|| DEFAULT_PATH.into());
        if let Some(user) = layout.user.as_ref().filter(|_| has_image) {
            environment.insert("HOME".into(), user.home.to_string_lossy().into_owned());
        }
        environment.extend(self.image.environment.iter().filter(|(name, _)| !name.starts_with("MESOS_")).cloned());
        environment.insert(CONTAINER_ID.into(), monitor.id.to_string());
        if has_image || layout.kind != Kind::Executor {
            let sandbox = layout.inner_sandbox.to_string_lossy().into_owned();
            environment.entry("MESOS_DIRECTORY".into()).and_modify(|directory| directory.clone_from(&sandbox));
            environment.insert("MESOS_SANDBOX".into(), sandbox);
        }
        let mut of_executor = environment.clone();
        of_executor.extend(self.image.stop_signal.map(|signal| (TASK_STOP_SIGNAL.into(), signal.to_string())));
        for variable in self.order.command().iter().flat_map(|command| &command.environment) {
            let value = match &variable.value {
                VariableValue::Plain(value) => value.clone(),
                VariableValue::Secret(secret) => {
                    layout.secret_variables.insert(variable.name.clone());
                    String::from_utf8_lossy(reveal(secret)?).into_owned()
                }
            };
            environment.insert(variable.name.clone(), value);
        }
        let resolve = |command: &CommandInfo| if has_image { self.image.command(command) } else { Ok(command.clone()) };
        let command = self.order.command().map(resolve).transpose()?;
        if let (ExecutorProgram::Custom(_), Some(command)) = (&self.order.spec.executor, &command) {
            let Some(value) = command.value.clone() else {
                return refuse("the command has no value, and there is no image");
            };
            let (path, arguments) = match command.shell {
                true => ("/bin/sh".into(), vec!["sh".into(), "-c".into(), value]),
                false => (value, command.arguments.clone()),
            };
            return Ok(Program::Exec { path, arguments, graceful: self.order.graceful });
        }
        if has_image || !layout.rlimits.is_empty() {
            of_executor.insert(TASK_LAUNCH.into(), serde_json::to_string(&(command, &layout.working_dir, &layout.rlimits))?);
        }
        Ok(Program::BuiltIn { environment: of_executor.into_iter().collect(), credential: self.order.credential.clone() })
    }
}
