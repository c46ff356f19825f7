//! Turns the request for a container into what its supervisor needs: sandbox, images, fetched files and isolation.

use std::{
    collections::BTreeMap,
    io,
    os::unix::fs::{MetadataExt, chown},
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering},
};

use libprocess::{
    collections::Collect,
    os::{blocking, process::Account},
};
use mesos_images::{ImageConfig, Rootfs};
use mesos_protocol::{
    container::{ContainerInfo, ContainerKind, Image, ImageSource},
    task::{CommandInfo, VariableValue},
};
use nix::unistd::Uid;

use crate::{
    acl,
    actors::{Subject, Transfers},
    dir::{Dir, fd_path},
    docker,
    flags::ContainerFlags,
    forward,
    gpu::Edits,
    handover::Program,
    isolator::{NewContainer, refuse, reveal},
    item_cgroups::ItemLimits,
    launcher::Credential,
    log_limits::LogLimits,
    monitor::Monitor,
    network,
    order::Order,
    plan::{Kind, Layout, Namespace, Plan},
    pod::{self, PodLayout},
    process::CONTAINER_ID,
    programs,
    record::{self, Line},
    sandbox::record_batch_user,
    spec::ExecutorProgram,
};

pub(crate) const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Tells the command executor what its container adds to the task: the image's command and directory, and rlimits.
const TASK_LAUNCH: &str = "MESOS_TASK_LAUNCH";

/// Tells the command executor the number of the image's stop signal.
const TASK_STOP_SIGNAL: &str = "MESOS_TASK_STOP_SIGNAL";

/// Tells the batch executor to enforce the disk limits of its items, at this interval in milliseconds.
const TASK_DISK_WATCH: &str = "MESOS_TASK_DISK_WATCH";

/// Tells a built-in executor to get the socket for its agent from its supervisor, which is in the host's network.
const HOST_SOCKET: &str = "MESOS_HOST_SOCKET";

/// `hadoop` runs outside the container, and other variables of AWS can make it run a program.
const TASK_AWS_VARIABLES: [&str; 4] = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_REGION"];

/// A command's variable that replaces the image's `WORKDIR`.
const IMAGE_WORKDIR: &str = "MESOS_IMAGE_WORKDIR";

/// A command's variable that replaces the image's `CMD`, including its program.
const IMAGE_CMD: &str = "MESOS_IMAGE_CMD";

fn override_image(image: &mut ImageConfig, command: &CommandInfo) -> io::Result<()> {
    for variable in &command.environment {
        let VariableValue::Plain(value) = &variable.value else { continue };
        match variable.name.as_str() {
            IMAGE_WORKDIR => image.working_dir = Some(value.clone()),
            IMAGE_CMD => match serde_json::from_str(value) {
                Ok(words) => image.cmd = words,
                Err(error) => return refuse(format!("{IMAGE_CMD} must be a JSON array of strings: {error}")),
            },
            _ => {}
        }
    }
    Ok(())
}

fn account(order: &Order, parent: Option<&Layout>) -> io::Result<Option<Account>> {
    match &order.user {
        None => Ok(parent.and_then(|parent| parent.user.clone())),
        Some(name) if Uid::effective().is_root() => Account::named(name).map(Some),
        // For executors, the agent has decided that its own user will do.
        Some(name) if order.executor.is_some() || Account::named(name)?.may_be_used() => Ok(None),
        Some(name) => refuse(format!("cannot run as user {name}: the agent is not root")),
    }
}

/// Without a user, the container runs as the agent's, which may have no entry in the user database.
fn user_variables(user: Option<&Account>) -> Vec<(&'static str, String)> {
    let Some(Account { name, home, .. }) = user.cloned().or_else(|| Account::current().ok()) else { return Vec::new() };
    vec![("HOME", home.to_string_lossy().into_owned()), ("USER", name.clone()), ("LOGNAME", name)]
}

impl Monitor {
    pub(crate) fn parent_layout(&self) -> Option<&Layout> {
        self.parent.as_ref()?.layout.get()
    }

    /// Lets a nested container's user search the sandboxes that contain its own.
    fn allow_through_parents(&self, user: &Account) -> io::Result<()> {
        let (Some(parent), Some(layout)) = (&self.parent, self.parent_layout()) else { return Ok(()) };
        let sandbox = Dir::open(&layout.sandbox)?;
        let metadata = sandbox.file.metadata()?;
        // An entry for the user would replace the wider permissions of the group.
        let is_in_group = user.gid == metadata.gid() || user.groups.contains(&metadata.gid());
        if user.uid != 0 && user.uid != metadata.uid() && !is_in_group {
            acl::allow_search(&sandbox.entry("."), user.uid)?;
        }
        parent.allow_through_parents(user)
    }

    /// The role of the executor that this container is, or is nested in. The resources of other containers come from the
    /// agent's API, where a caller could name any role.
    pub(crate) fn executor_role(&self, own: &Layout) -> Option<mesos_protocol::roles::Role> {
        if self.kind == Kind::Executor {
            return own.allocation.resources.iter().find_map(|resource| resource.allocated_to()).cloned();
        }
        self.parent.as_ref()?.executor_role(self.parent_layout()?)
    }
}

/// A container between the creation of its sandbox and the start of its supervisor.
pub(crate) struct Preparation {
    order: Order,
    info: ContainerInfo,
    plan: Plan,
    image: ImageConfig,
    image_volumes: BTreeMap<String, PathBuf>,
    /// What its GPUs need.
    devices: Edits,
    /// The directory of the program that was installed for it.
    installed: Option<PathBuf>,
}

impl Preparation {
    /// Creates the record and the sandbox. Blocks.
    pub(crate) fn begin(monitor: &Monitor, mut order: Order) -> io::Result<Preparation> {
        let (work_dir, shared) = (&monitor.work_dir, &monitor.work_dir.shared);
        let started = work_dir.table.isolators();
        if let Some(name) =
            shared.flags.isolator_modules().iter().find(|name| started.iter().all(|(known, _)| known != *name))
        {
            return refuse(format!(
                "the isolator {name:?} is neither built in nor in the agent's --modules; correct --isolation"
            ));
        }
        let mut info = order.spec.container.take().unwrap_or_else(|| ContainerInfo::new(ContainerKind::Mesos));
        docker::admit(&shared.flags.docker, &info, &order, monitor.parent.as_deref())?;
        let (allocation, parent) = (order.allocation(), monitor.parent_layout());
        shared.isolation.admit_gpus(&info, &allocation)?;
        if info.kind == ContainerKind::Mesos {
            network::admit(&shared.flags, &info, &allocation, parent)?;
            shared.isolation.admit(&info)?;
        }
        let user = account(&order, parent)?;
        if let Some(root) = user.as_ref().filter(|user| user.uid == 0 && order.restrictions.forbids_root) {
            let name = &root.name;
            return refuse(format!(
                "user {name} has uid 0, and the masters run with --no-root_submissions; name another user"
            ));
        }
        let mut layout = Layout { kind: monitor.kind, user, tty: info.tty, allocation, ..Layout::default() };
        let is_task_of_service = order.graceful && parent.is_some_and(|parent| parent.is_service);
        layout.is_service = order.spec.is_service || is_task_of_service || order.pod.is_some();
        let logs = LogLimits::new(&shared.flags, order.command_info(), layout.is_service)?;
        if monitor.parent.is_some() && parent.is_none() {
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
            layout.sandbox = match &order.executor {
                Some(config) => work_dir.create_sandbox(&config.sandbox, &layout, order.spec.principal.as_deref())?,
                None => work_dir.create_other_sandbox(&monitor.id, parent, layout.user.as_ref())?,
            };
            if let Some(config) = &order.executor
                && let Some(user) = config.user.as_deref().filter(|user| !user.is_empty())
                && order.spec.executor == ExecutorProgram::Batch
            {
                record_batch_user(&config.sandbox.path(), user)?;
            }
            // In an image, the sandbox is mounted, so only the fetcher uses the host's path.
            let uses_host_path = info.image.is_none() || !order.spec.uris.is_empty();
            if uses_host_path
                && let Some(user) = &layout.user
                && let Err(error) = monitor.allow_through_parents(user)
            {
                let sandbox = layout.sandbox.display();
                tracing::warn!(%error, "user {} cannot reach {sandbox}; put --work_dir on a file system with ACLs", user.name);
            }
            layout.inner_sandbox.clone_from(&layout.sandbox);
            layout.working_dir.clone_from(&layout.sandbox);
        }
        layout.linux.clone_from(&info.linux);
        layout.privileged = order.privileged || parent.is_some_and(|parent| parent.privileged);
        let parent = monitor.parent.as_ref().and_then(|parent| parent.executor());
        layout.item_limits = (order.spec.executor == ExecutorProgram::Batch).then(|| ItemLimits::new(&shared.flags));
        // No task has its output in any other container.
        let runs_tasks = monitor.kind == Kind::Executor || order.graceful;
        let log_spool = work_dir.log_spool.lock().clone().filter(|_| runs_tasks);
        let log_spool = log_spool.map(|spool| spool.add_container(&monitor.id, &layout.sandbox)).transpose()?;
        let plan = Plan { layout, logs, log_spool, parent, ..Plan::default() };
        Ok(Preparation {
            order,
            info,
            plan,
            image: ImageConfig::default(),
            image_volumes: BTreeMap::new(),
            devices: Edits::default(),
            installed: None,
        })
    }

    pub(crate) fn runs_groups(&self) -> bool {
        self.order.spec.executor == ExecutorProgram::Default
    }

    /// Gets its GPUs, images, files and networks. Dropping the future cancels that. Must run on the reactor.
    pub(crate) async fn acquire(&mut self, monitor: &Arc<Monitor>, transfers: &Transfers) -> io::Result<()> {
        let (work_dir, shared) = (&monitor.work_dir, &monitor.work_dir.shared);
        if let Some(gpus) = &shared.gpus {
            self.devices = gpus.assign(&self.order, &self.info, &mut self.plan.layout).await?;
        }
        if let Some(docker) = work_dir.docker.as_ref().filter(|_| self.info.kind == ContainerKind::Docker) {
            // The files come first, because they may hold the registry login.
            self.fetch(monitor, transfers).await?;
            let Preparation { order, info, devices, plan: Plan { layout, logs, .. }, .. } = self;
            let Some(command) = order.command_info() else { return refuse("task groups cannot run in Docker containers") };
            let executor_environment = (order.spec.executor != ExecutorProgram::Command).then(|| order.environment());
            let (flags, id, logs) = (&shared.flags, monitor.id.as_str(), *logs);
            let request =
                docker::Request { flags, id, info, layout, logs, command, devices, transfers, executor_environment };
            layout.docker = Some(docker.create(request).await?);
            layout.tty = None;
            return Ok(());
        }
        if self.info.image.is_some() || self.info.volumes.iter().any(|volume| volume.image.is_some()) {
            self.provision(monitor, transfers).await?;
        }
        self.fetch(monitor, transfers).await?;
        if self.info.image.is_none() {
            self.installed = programs::provide(monitor, &self.order, &self.plan.layout, transfers).await?;
        }
        if monitor.parent.is_none() && network::is_requested(&self.info) {
            self.plan.layout.networks = work_dir.networks.attach(&monitor.id, &self.info).await?;
        }
        Ok(())
    }

    async fn fetch(&self, monitor: &Monitor, transfers: &Transfers) -> io::Result<()> {
        let Layout { sandbox, user, .. } = &self.plan.layout;
        let keys = self.aws_keys()?;
        for uri in &self.order.spec.uris {
            let download = |progress| {
                let (work_dir, uri, sandbox, user) = (monitor.work_dir.clone(), uri.clone(), sandbox.clone(), user.clone());
                let role = monitor.executor_role(&self.plan.layout);
                let uploads = role.map(|role| mesos_download::UploadAccess { node: transfers.node.clone(), role });
                let keys = keys.clone();
                async move { work_dir.fetcher.download(&uri, &sandbox, user.as_ref(), uploads.as_ref(), keys, &progress).await }
            };
            transfers.run(Subject::File, &mesos_download::display_uri(uri), download).await?;
        }
        monitor.work_dir.fetcher.count_success(&self.order.spec.uris);
        Ok(())
    }

    /// The variables of the container's command with which `hadoop` logs in to S3.
    fn aws_keys(&self) -> io::Result<BTreeMap<String, String>> {
        let variables = self.order.command_info().into_iter().flat_map(|command| &command.environment);
        let mut keys = BTreeMap::new();
        for variable in variables.filter(|variable| TASK_AWS_VARIABLES.contains(&variable.name.as_str())) {
            let value = match &variable.value {
                VariableValue::Plain(value) => value.clone(),
                VariableValue::Secret(secret) => String::from_utf8_lossy(reveal(secret)?).into_owned(),
            };
            keys.insert(variable.name.clone(), value);
        }
        Ok(keys)
    }

    async fn provision(&mut self, monitor: &Arc<Monitor>, transfers: &Transfers) -> io::Result<()> {
        let (layout, shared) = (&mut self.plan.layout, &monitor.work_dir.shared);
        let path = layout.sandbox.clone();
        let sandbox = Arc::new(blocking::run(move || Dir::open(&path)).await?);
        for volume in &self.info.volumes {
            let Some(image) = &volume.image else { continue };
            let rootfs = provision(monitor, transfers, image, &sandbox).await?;
            layout.images.push(rootfs.path.clone());
            self.image_volumes.insert(volume.container_path.clone(), rootfs.path);
        }
        let Some(image) = &self.info.image else { return Ok(()) };
        let rootfs = provision(monitor, transfers, image, &sandbox).await;
        if let Some(pod) = &self.order.pod {
            pod.has_pull_failed.store(rootfs.is_err(), Ordering::Relaxed);
        }
        let rootfs = rootfs?;
        layout.images.push(rootfs.path.clone());
        layout.image_digest = rootfs.digest();
        (self.plan.rootfs, self.image) = (Some(rootfs.path), rootfs.config);
        if let Some(command) = self.order.command_info() {
            override_image(&mut self.image, command)?;
        }
        self.plan.stop_signal = self.image.stop_signal;
        layout.inner_sandbox.clone_from(&shared.flags.sandbox_directory);
        layout.working_dir =
            self.image.working_dir.as_ref().map_or(layout.inner_sandbox.clone(), |dir| Path::new("/").join(dir));
        // The image's user replaces only a root that the command did not ask for by name.
        let is_chosen = layout.is_unprivileged() || self.order.command_info().is_some_and(|command| command.user.is_some());
        if let Some(user) = self.image.user.clone().filter(|_| !is_chosen) {
            layout.user = Some(user.clone());
            blocking::run(move || chown(fd_path(&sandbox.file), Some(user.uid), Some(user.gid))).await?;
        }
        Ok(())
    }

    /// Runs the isolators. Blocks.
    pub(crate) fn finish(mut self, monitor: &Monitor) -> io::Result<(Plan, Program)> {
        let (work_dir, shared) = (&monitor.work_dir, &monitor.work_dir.shared);
        if let Some(program) = self.docker_client(&shared.flags, monitor.parent_layout())? {
            // Nothing from the task may reach the client's environment.
            let id = (CONTAINER_ID.to_owned(), monitor.id.to_string());
            let environment = docker::api_version().into_iter().chain([id]).collect_map();
            let layout = Layout { is_docker_client: true, working_dir: "/".into(), environment, ..self.plan.layout };
            monitor.layout.get_or_init(|| layout.clone());
            record::append(&work_dir.record(&monitor.id), &Line::Planned(Box::new(layout.clone())))?;
            return Ok((Plan { layout, ..self.plan }, program));
        }
        let pod = self.order.pod.clone();
        if let Some(pod) = &pod {
            self.begin_pod(&pod.options, monitor)?;
        }
        let new = NewContainer {
            flags: &shared.flags,
            work_dir: &work_dir.path,
            id: &monitor.id,
            info: &self.info,
            parent: monitor.parent_layout(),
            devices: &self.devices,
            image_volumes: &self.image_volumes,
        };
        shared.isolation.prepare(&new, &mut self.plan)?;
        if let Some(pod) = &pod {
            let directory = work_dir.secrets_file(&monitor.id)?.with_file_name(format!(".files.{}", monitor.id));
            pod::volumes::plan(pod, monitor.parent_layout(), directory, &mut self.plan)?;
        }
        let program = self.program(monitor)?;
        if monitor.detached && !self.plan.layout.secret_variables.is_empty() {
            self.plan.layout.secrets_file = Some(work_dir.secrets_file(&monitor.id)?);
        }
        // Recorded before the cgroup and the secrets' file exist, so that the next agent can always remove them.
        let layout = monitor.layout.get_or_init(|| self.plan.layout.clone());
        record::append(&work_dir.record(&monitor.id), &Line::Planned(Box::new(layout.without_secrets())))?;
        layout.save_secrets()?;
        if let (Some(pod), Some(store)) = (&pod, layout.pod_files()) {
            store.create(&pod.files)?;
        }
        layout.own_cgroup().map_or(Ok(()), |cgroup| cgroup.create())?;
        monitor.isolate(&layout.allocation, |isolator, container| isolator.update(container, None))?;
        if !layout.gpus.is_empty() || layout.kind == Kind::Nested {
            monitor.restrict_gpus(&layout.gpus)?;
        }
        Ok((self.plan, program))
    }

    /// Applies the options of a pod's container that the isolators depend on.
    fn begin_pod(&mut self, options: &pod::Options, monitor: &Monitor) -> io::Result<()> {
        let Some(rootfs) = &self.plan.rootfs else { return refuse("a container of a pod needs an image") };
        let layout = &mut self.plan.layout;
        let authorized = account(&self.order, monitor.parent_layout())?.map_or_else(Account::current, Ok)?;
        let current = layout.user.clone().unwrap_or_else(|| authorized.clone());
        let user = pod::user::choose(options, &authorized, current, self.image.user.as_ref(), rootfs)?;
        chown(fd_path(&Dir::open(&layout.sandbox)?.file), Some(user.uid), None)?;
        layout.user = Some(user);
        if self.image.working_dir.is_none() {
            layout.working_dir = "/".into();
        }
        layout.no_new_privileges = options.no_new_privileges;
        layout.pod = Some(Box::new(PodLayout::new(options, self.image.stop_signal)));
        pod::volumes::require_host_paths(options, &self.info)
    }

    fn credential(&self) -> Credential {
        self.order.executor.as_ref().map(|config| config.credential.clone()).unwrap_or_default()
    }

    /// The program of a Docker container, or of a session in one.
    fn docker_client(&self, flags: &ContainerFlags, parent: Option<&Layout>) -> io::Result<Option<Program>> {
        let (order, layout) = (&self.order, &self.plan.layout);
        match (parent, order.command_info()) {
            (Some(parent @ Layout { docker: Some(docker), .. }), Some(command)) => {
                docker.session(command, layout, parent).map(Some)
            }
            _ => Ok(layout
                .docker
                .as_ref()
                .map(|docker| docker.starter(flags, order.environment().to_vec(), self.credential()))),
        }
    }

    /// Also completes the environment: the user's variables, then the agent's, then the image's, then the command's.
    fn program(&mut self, monitor: &Monitor) -> io::Result<Program> {
        let (layout, has_image) = (&mut self.plan.layout, self.plan.rootfs.is_some());
        let environment = &mut layout.environment;
        environment.extend(self.order.environment().iter().cloned());
        environment.entry("PATH".into()).or_insert_with(|| DEFAULT_PATH.into());
        if let Some(prefix) = &self.installed {
            mesos_download::programs::activate(prefix, environment);
        }
        // A session starts with its parent's variables, which describe the parent's user.
        let is_session = layout.kind == Kind::Session;
        let uid = |user: &Option<Account>| user.as_ref().map_or(Uid::effective().as_raw(), |user| user.uid);
        let changes_user =
            is_session && monitor.parent_layout().is_some_and(|parent| uid(&parent.user) != uid(&layout.user));
        for (name, value) in user_variables(layout.user.as_ref()) {
            // The agent's flag describes the host, not an image.
            if has_image || changes_user || !environment.contains_key(name) {
                environment.insert(name.into(), value);
            }
        }
        environment.extend(self.image.environment.iter().filter(|(name, _)| !name.starts_with("MESOS_")).cloned());
        environment.extend(self.devices.variables.clone());
        environment.extend(self.order.variables.iter().cloned());
        environment.insert(CONTAINER_ID.into(), monitor.id.to_string());
        if has_image || layout.kind != Kind::Executor {
            let sandbox = layout.inner_sandbox.to_string_lossy().into_owned();
            environment.entry("MESOS_DIRECTORY".into()).and_modify(|directory| directory.clone_from(&sandbox));
            environment.insert("MESOS_SANDBOX".into(), sandbox);
        }
        let mut of_executor = environment.clone();
        of_executor.extend(self.image.stop_signal.map(|signal| (TASK_STOP_SIGNAL.into(), signal.to_string())));
        if layout.item_limits.is_some_and(|limits| limits.disk) {
            let interval = monitor.work_dir.shared.flags.container_disk_watch_interval;
            of_executor.insert(TASK_DISK_WATCH.into(), interval.as_millis().to_string());
        }
        if layout.namespaces.net == Namespace::Own {
            of_executor.insert(HOST_SOCKET.into(), "1".into());
        }
        for variable in self.order.command_info().iter().flat_map(|command| &command.environment) {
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
        let command = self.order.command_info().map(resolve).transpose()?;
        if let (ExecutorProgram::Custom(_), Some(command)) = (&self.order.spec.executor, &command) {
            let Some(value) = command.value.clone() else {
                return refuse("the command has no value, and there is no image");
            };
            if is_session && value == forward::COMMAND {
                return Ok(Program::Forward { port: forward::port_of(command)? });
            }
            let (path, arguments) = match command.shell {
                true => ("/bin/sh".into(), vec!["sh".into(), "-c".into(), value]),
                false => (value, command.arguments.clone()),
            };
            return Ok(Program::Exec { path, arguments, graceful: self.order.graceful });
        }
        if has_image || !layout.rlimits.is_empty() {
            of_executor.insert(TASK_LAUNCH.into(), serde_json::to_string(&(command, &layout.working_dir, &layout.rlimits))?);
        }
        Ok(Program::BuiltIn { environment: of_executor.into_iter().collect(), credential: self.credential() })
    }
}

async fn provision(monitor: &Arc<Monitor>, transfers: &Transfers, image: &Image, sandbox: &Arc<Dir>) -> io::Result<Rootfs> {
    let (ImageSource::Docker { name, .. } | ImageSource::Appc { name, .. }) = &image.source;
    let pull = |progress| {
        let (monitor, image, sandbox) = (monitor.clone(), image.clone(), sandbox.clone());
        async move {
            let provisioner = &monitor.work_dir.provisioner;
            provisioner.provision_reporting(monitor.id.as_str(), &image, &fd_path(&sandbox.file), &progress).await
        }
    };
    transfers.run(Subject::Image, name, pull).await
}
