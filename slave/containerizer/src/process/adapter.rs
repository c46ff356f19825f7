//! [`Launcher`] for a [`ProcessLauncher`], as calls to its subjects. An agent takes the subjects and runs the containers'
//! actors itself. For any other caller they run on a private node.

use std::{
    collections::BTreeSet,
    io,
    net::IpAddr,
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use libprocess::{Node, Reply, os::blocking, wire::Answer};
use mesos_protocol::{
    container::Image,
    ids::ContainerId,
    resources::{ResourceLimits, Resources},
    roles::Role,
    status::TaskStatus,
};

use super::{END_TIMEOUT, ProcessLauncher, launch_error};
use crate::{
    actors::{self, Client, Command},
    control::{ContainerError, ContainerIo, ContainerLaunch, ContainerSummary, Limitation, Privileges, Termination, Usage},
    files::{self, Chunk, Entry, FileError},
    gc::ResultRetention,
    host::{Containers, Host, Sandboxes, Volumes},
    launcher::{
        Boxed, Collected, ContainerConfig, Ended, LaunchError, Launcher, Machine, Recovered, Run, Sandbox, SandboxPath,
    },
    machine,
    order::Order,
    plan::Allocation,
    record,
    runtime::Outcome,
    spec::ContainerSpec,
    subjects::{self, Files},
    work_dir::WorkDir,
};

impl ProcessLauncher {
    fn opened(&self, path: &Path) -> Option<Arc<WorkDir>> {
        self.opened.lock().get(path).map(|(work_dir, _)| work_dir.clone())
    }

    fn files(&self, path: &Path) -> Arc<Files> {
        Arc::new(Files(self.opened(path)))
    }

    /// Opens a work directory and starts its actors, unless that is done. Blocks on the first call for a path.
    fn client(&self, path: &Path) -> io::Result<Client> {
        let client = self.shared.open(&self.opened, path)?.client();
        if let Some((_, private)) = self.opened.lock().get_mut(path).filter(|_| client.table.actors().is_none()) {
            let node = blocking::wait(Node::builder().minimal().start())?;
            blocking::wait(actors::start(node.supervisor("containers"), "", &client)).map_err(io::Error::other)?;
            *private = Some(node);
        }
        Ok(client)
    }

    fn call<T: 'static>(
        &self,
        work_dir: &Path,
        call: impl FnOnce(Client) -> Boxed<Result<T, ContainerError>>,
    ) -> Boxed<Result<T, ContainerError>> {
        match self.client(work_dir) {
            Ok(client) => call(client),
            Err(error) => Box::pin(async { Err(error.into()) }),
        }
    }

    fn volumes<T: 'static>(
        &self,
        work_dir: &Path,
        call: impl FnOnce(&dyn Volumes) -> Boxed<Result<T, LaunchError>>,
    ) -> Boxed<Result<T, LaunchError>> {
        match self.shared.open(&self.opened, work_dir) {
            Ok(work_dir) => call(&*work_dir),
            Err(error) => Box::pin(async { Err(launch_error(error)) }),
        }
    }

    fn outcome(&self, sandbox: &Sandbox) -> Option<Outcome> {
        self.opened(&sandbox.work_dir)?.client().outcome(&sandbox.container_id)
    }
}

impl Launcher for ProcessLauncher {
    fn host(&self, path: &Path) -> Option<Boxed<Result<Host, LaunchError>>> {
        let (shared, opened, path) = (self.shared.clone(), self.opened.clone(), path.to_owned());
        Some(Box::pin(async move {
            let open = move || {
                machine::look(&path)?;
                let work_dir = shared.open(&opened, &path)?;
                let private = opened.lock().get_mut(&path).and_then(|(_, node)| node.take());
                Ok((work_dir, private))
            };
            let (work_dir, private) = blocking::run(open).await.map_err(launch_error)?;
            if let Some(node) = private {
                node.shut_down(END_TIMEOUT).await;
            }
            Ok(work_dir.host())
        }))
    }

    fn machine(&self, work_dir: PathBuf) -> Boxed<Result<Machine, LaunchError>> {
        let is_new = self.opened(&work_dir).is_none();
        let found = machine::look(&work_dir).and_then(|machine| Ok((machine, self.client(&work_dir)?)));
        Box::pin(async move {
            let (machine, client) = found.map_err(launch_error)?;
            if is_new && !client.keeps_containers() {
                client.recover(BTreeSet::new(), false).await?;
            }
            Ok(machine)
        })
    }

    fn name_of(&self, address: IpAddr) -> Boxed<Option<String>> {
        Box::pin(subjects::name_of(address))
    }

    fn launch(&self, config: ContainerConfig) -> Boxed<Result<Box<dyn Run>, LaunchError>> {
        self.launch_with(config, ContainerSpec::default())
    }

    fn launch_with(&self, config: ContainerConfig, spec: ContainerSpec) -> Boxed<Result<Box<dyn Run>, LaunchError>> {
        let client = match self.client(&config.sandbox.work_dir) {
            Ok(client) => client,
            Err(error) => return Box::pin(async { Err(launch_error(error)) }),
        };
        let detached = config.is_checkpointed() && self.keeps_containers();
        let ((launched, started), (ended, exit)) = (Reply::pair(), Reply::pair());
        let mut run = ProcessRun { client, id: config.container_id.clone(), detached, pid: None, exit: Some(exit) };
        let mut order = Order::executor(config, spec);
        order.release_at_exit = !detached;
        run.client.post(Command::launch(order, launched, ended));
        Box::pin(async move {
            run.pid = started.await.map_err(|error| LaunchError(format!("the container failed: {error}")))??.pid;
            Ok(Box::new(run) as Box<dyn Run>)
        })
    }

    fn read(&self, file: SandboxPath, offset: Option<u64>, length: usize) -> Boxed<Result<Chunk, FileError>> {
        self.files(&file.work_dir).read(file, offset, length)
    }

    fn browse(&self, folder: SandboxPath) -> Boxed<Result<Vec<Entry>, FileError>> {
        self.files(&folder.work_dir).browse(folder)
    }

    fn sandbox_role(&self, path: SandboxPath) -> Boxed<Result<(ContainerId, Option<Role>), FileError>> {
        self.files(&path.work_dir).role(path)
    }

    fn owner_names(&self, uid: u32, gid: u32) -> Boxed<(Option<String>, Option<String>)> {
        Box::pin(files::owner_names(uid, gid))
    }

    fn user(&self) -> Option<String> {
        self.shared.user.get().cloned()
    }

    fn can_switch_user(&self) -> bool {
        nix::unistd::geteuid().is_root()
    }

    fn boot_id(&self) -> Option<String> {
        record::boot_id().ok()
    }

    fn keeps_containers(&self) -> bool {
        self.shared.keeps_containers.load(Ordering::Relaxed)
    }

    fn stop_keeping_containers(&self) {
        self.shared.keeps_containers.store(false, Ordering::Relaxed);
    }

    fn recover(
        &self,
        work_dir: PathBuf,
        wanted: BTreeSet<ContainerId>,
        strict: bool,
    ) -> Boxed<Result<Recovered, LaunchError>> {
        let client = self.client(&work_dir);
        Box::pin(async move { client.map_err(launch_error)?.recover(wanted, strict).await })
    }

    fn saved_status(&self, sandbox: &Sandbox) -> Option<TaskStatus> {
        Some(*self.outcome(sandbox)?.saved_status?)
    }

    fn release(&self, sandbox: &Sandbox) {
        self.opened(&sandbox.work_dir).iter().for_each(|work_dir| work_dir.client().release(&sandbox.container_id));
    }

    fn collect_garbage(&self, work_dir: PathBuf, max_age: Box<dyn FnOnce(f64) -> Duration + Send>) -> Boxed<Collected> {
        Arc::new(Files(self.shared.open(&self.opened, &work_dir).ok())).collect_garbage(max_age, ResultRetention::default())
    }

    fn create_volume(&self, work_dir: PathBuf, directory: PathBuf) -> Boxed<Result<(), LaunchError>> {
        self.volumes(&work_dir, |volumes| volumes.create(directory))
    }

    fn destroy_volume(&self, work_dir: PathBuf, directory: PathBuf, is_mount: bool) -> Boxed<Result<bool, LaunchError>> {
        self.volumes(&work_dir, |volumes| volumes.destroy(directory, is_mount))
    }

    fn cancel_launch(&self, sandbox: &Sandbox) {
        if let Some(work_dir) = self.opened(&sandbox.work_dir) {
            work_dir.client().post(Command::destroy(sandbox.container_id.clone()));
        }
    }

    fn update(&self, sandbox: &Sandbox, resources: Resources, limits: ResourceLimits) -> Boxed<Result<(), LaunchError>> {
        let (client, id) = (self.client(&sandbox.work_dir), sandbox.container_id.clone());
        Box::pin(async move { client.map_err(launch_error)?.update(&id, Allocation { resources, limits }).await })
    }

    fn limitation(&self, sandbox: &Sandbox) -> Option<Limitation> {
        self.outcome(sandbox)?.limitation
    }

    fn containers(&self, work_dir: &Path) -> Vec<ContainerSummary> {
        self.opened(work_dir).map(|work_dir| work_dir.client().running()).unwrap_or_default()
    }

    fn container_privileges(&self, work_dir: &Path, id: &ContainerId) -> Result<Privileges, ContainerError> {
        self.opened(work_dir).ok_or_else(|| ContainerError::NotFound(id.clone()))?.client().privileges(id)
    }

    fn user_privileges(&self, name: Option<String>) -> Boxed<Result<Privileges, ContainerError>> {
        self.shared.user_privileges(name)
    }

    fn usage(&self, work_dir: &Path, id: &ContainerId) -> Boxed<Result<Usage, ContainerError>> {
        self.call(work_dir, |client| client.usage(id))
    }

    fn launch_container(&self, work_dir: &Path, launch: ContainerLaunch) -> Boxed<Result<(), ContainerError>> {
        self.call(work_dir, |client| client.launch(launch))
    }

    fn wait_container(&self, work_dir: &Path, id: &ContainerId) -> Boxed<Result<Termination, ContainerError>> {
        self.call(work_dir, |client| client.wait(id))
    }

    fn signal_container(&self, work_dir: &Path, id: &ContainerId, signal: i32) -> Boxed<Result<(), ContainerError>> {
        self.call(work_dir, |client| client.signal(id, signal))
    }

    fn remove_container(&self, work_dir: &Path, id: &ContainerId) -> Boxed<Result<(), ContainerError>> {
        self.call(work_dir, |client| client.remove(id))
    }

    fn prune_images(&self, work_dir: &Path, excluded: Vec<Image>) -> Boxed<Result<(), ContainerError>> {
        self.call(work_dir, |client| client.prune_images(excluded))
    }

    fn metrics(&self, work_dir: &Path) -> Vec<(&'static str, f64)> {
        self.opened(work_dir).map(|work_dir| work_dir.client().metrics()).unwrap_or_default()
    }

    fn attach(&self, work_dir: &Path, id: &ContainerId) -> Boxed<Result<Arc<dyn ContainerIo>, ContainerError>> {
        self.call(work_dir, |client| client.attach(id))
    }
}

struct ProcessRun {
    client: Client,
    id: ContainerId,
    detached: bool,
    pid: Option<i32>,
    /// Asked for at the launch, because an exited container may be released at once.
    exit: Option<Answer<Ended>>,
}

impl Run for ProcessRun {
    fn pid(&self) -> Option<i32> {
        self.pid
    }

    fn ended(&mut self) -> Boxed<Ended> {
        let (client, id, exit) = (self.client.clone(), self.id.clone(), self.exit.take());
        Box::pin(async move {
            if let Some(exit) = exit
                && let Ok(ended) = exit.await
            {
                return ended;
            }
            client.ended(&id).await.unwrap_or_default()
        })
    }

    fn destroy(&self) {
        self.client.post(Command::destroy(self.id.clone()));
    }
}

impl Drop for ProcessRun {
    fn drop(&mut self) {
        if !(self.detached && self.client.keeps_containers()) {
            self.destroy();
        }
    }
}
