//! The containers of one work directory: their records and sandboxes, and what is left of them. Most functions here block.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    os::unix::fs::{DirBuilderExt, symlink},
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use libprocess::{
    collections::Collect,
    os::{blocking, folder_lock::FolderLock, process::Account},
};
use mesos_download::{Fetcher, programs::Programs};
use mesos_images::Provisioner;
use mesos_protocol::{container::Image, ids::ContainerId, images::Resolution};
use nix::unistd::{User, geteuid};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::{
    actors::{Client, table::Table},
    control::ContainerError,
    dir::{Dir, Node},
    docker::Docker,
    gc::{Collector, ResultRetention},
    group_service,
    launcher::{AGENTS, Boxed, Collected, LaunchError, Recovered, Sandbox},
    log_spool,
    monitor::Monitor,
    network::Networks,
    order::Order,
    plan::{Kind, Layout},
    process::{Shared, launch_error},
    record::{self, cannot},
    runtime::{Adopted, Instance, Runtime},
    sandbox,
    spec::ExecutorProgram,
    volumes::access,
};

/// Concurrent cleanups. More would fill the blocking pool, which the journal needs too.
const CLEANUPS_MAX: usize = 8;

/// Holds the sandboxes of standalone containers in the work directory, and those of nested ones in their parent's sandbox.
pub(crate) const CONTAINERS: &str = "containers";

pub(crate) struct WorkDir {
    pub(crate) shared: Arc<Shared>,
    /// Without symbolic links.
    pub(crate) path: PathBuf,
    pub(crate) sockets: PathBuf,
    pub(crate) table: Arc<Table>,
    pub(crate) fetcher: Fetcher,
    pub(crate) programs: Programs,
    pub(crate) provisioner: Provisioner,
    pub(crate) docker: Option<Docker>,
    pub(crate) networks: Networks,
    pub(crate) serves_groups: Mutex<bool>,
    pub(crate) cleanups: Semaphore,
    /// `meta/containers`. With a runtime directory, it holds symbolic links to the records there.
    pub(crate) records: PathBuf,
    runtime_dir: Option<PathBuf>,
    pub(crate) boot: String,
    gc: Collector,
    /// Set if the agent archives logs.
    pub(crate) log_spool: Mutex<Option<log_spool::Location>>,
    /// Exited containers whose sandbox is garbage already, although they are not released.
    retired: Mutex<BTreeSet<ContainerId>>,
    /// Exited containers whose cgroup or root file system could not be removed. Garbage collection tries again.
    pub(crate) leftovers: Mutex<BTreeMap<ContainerId, Option<Layout>>>,
    _lock: FolderLock,
}

impl WorkDir {
    /// Locks the directory. Two agents in one directory would destroy each other's containers.
    pub(crate) fn open(shared: Arc<Shared>, path: &Path) -> io::Result<WorkDir> {
        let sandboxes = path.join(AGENTS);
        let created = sandbox::create_dirs(&sandboxes).and_then(|()| sandboxes.canonicalize());
        let gc = Collector::new(created.map_err(cannot("create", &sandboxes))?);
        let records = private_dir(&path.join("meta/containers"))?;
        let runtime_dir = shared.runtime_dir.as_ref().map(|path| private_dir(&path.join("containers"))).transpose();
        let runtime_dir =
            runtime_dir.map_err(|error| io::Error::other(format!("{error}; set --runtime_dir to a writable directory")))?;
        let runtime_dir = runtime_dir.filter(|directory| *directory != records);
        let lock = FolderLock::take(&path.join("meta/agent.lock"))?.ok_or_else(|| {
            let cause = format!("another agent is using {}; give each agent its own --work_dir", path.display());
            io::Error::new(io::ErrorKind::ResourceBusy, cause)
        })?;
        shared.user.get_or_init(|| {
            let uid = geteuid();
            User::from_uid(uid).ok().flatten().map_or_else(|| uid.to_string(), |user| user.name)
        });
        let path = path.canonicalize()?;
        if let Err(error) = access::restrict_all(&path) {
            tracing::warn!(%error, "other users may be able to read the persistent volumes");
        }
        let fetcher = Fetcher::open(&shared.program, &shared.flags.fetcher, &path)?;
        Ok(WorkDir {
            provisioner: Provisioner::open(&shared.flags.images, &fetcher, &path)?,
            fetcher,
            programs: Programs::new(&shared.program, &shared.flags.fetcher, &path),
            docker: Docker::open(&shared.flags.docker, &path)?,
            networks: Networks::new(&shared.flags.networks, &path),
            sockets: private_dir(&path.join("meta/sockets"))?,
            path,
            table: Arc::default(),
            serves_groups: Mutex::default(),
            cleanups: Semaphore::new(CLEANUPS_MAX),
            records,
            runtime_dir,
            boot: record::boot_id()?,
            gc,
            log_spool: Mutex::default(),
            retired: Mutex::default(),
            leftovers: Mutex::default(),
            _lock: lock,
            shared,
        })
    }

    pub(crate) fn client(self: &Arc<Self>) -> Client {
        Client::new(self.table.clone(), self.clone())
    }

    /// Ends the containers that do not outlive the agent, and removes their records. Returns whether any container stays.
    pub(crate) async fn shut_down(self: Arc<Self>) -> bool {
        let keeps_any = self.client().shut_down().await;
        for entry in self.table.select(|entry| !(entry.detached && self.keeps_containers())) {
            entry.instance.release().await;
        }
        keeps_any
    }

    pub(crate) fn record(&self, id: &ContainerId) -> PathBuf {
        self.records.join(id.as_str())
    }

    /// Where a container's secret variables are saved. Blocks.
    pub(crate) fn secrets_file(&self, id: &ContainerId) -> io::Result<PathBuf> {
        let records = self.runtime_dir.as_ref().unwrap_or(&self.records);
        Ok(private_dir(&records.with_file_name("secrets"))?.join(id.as_str()))
    }

    /// The record precedes the sandbox, so that the garbage collector never finds a new sandbox unrecorded.
    pub(crate) fn create_record(&self, id: &ContainerId, sandbox: &Path) -> io::Result<()> {
        let mut path = self.record(id);
        if let Some(runtime_dir) = &self.runtime_dir {
            let target = runtime_dir.join(id.as_str());
            if target.exists() {
                return Err(io::Error::other(format!("another agent with this --runtime_dir has a container {id}")));
            }
            symlink(&target, &path).map_err(cannot("create", &path))?;
            path = target;
        }
        record::create(&path, self.boot.clone(), sandbox.to_owned())
    }

    /// Returns the path without symbolic links.
    pub(crate) fn create_sandbox(&self, sandbox: &Sandbox, layout: &Layout, principal: Option<&str>) -> io::Result<PathBuf> {
        let _parents = self.gc.lock_parents();
        sandbox::make(sandbox, layout.user.as_ref())?;
        if let Some(role) = layout.allocation.resources.iter().find_map(|resource| resource.allocated_to()) {
            sandbox::record_role(&sandbox.path(), role)?;
        }
        if let Some(principal) = principal {
            sandbox::record_principal(&sandbox.path(), principal);
        }
        sandbox.path().canonicalize()
    }

    /// Creates the sandbox of a nested or standalone container, unless it exists.
    pub(crate) fn create_other_sandbox(
        &self,
        id: &ContainerId,
        parent: Option<&Layout>,
        owner: Option<&Account>,
    ) -> io::Result<PathBuf> {
        let (base, below) = (parent.map_or(&self.path, |parent| &parent.sandbox), Path::new(CONTAINERS).join(id.name()));
        let (directory, path) = (Dir::open(base)?, base.join(&below));
        let created = directory.create(CONTAINERS.as_ref(), Node::Directory(0o755), None);
        created
            .and_then(|_| directory.create(&below, Node::Directory(sandbox::MODE), owner))
            .map_err(cannot("create", &path))?;
        Ok(path)
    }

    /// Removes a container's cgroup and root file systems, if it still has them.
    pub(crate) fn dismantle(&self, id: &ContainerId, layout: Option<&Layout>) -> io::Result<()> {
        // A launch that failed has no layout.
        let docker =
            layout.map_or_else(|| Some(self.docker.as_ref()?.container(id.as_str())), |layout| layout.docker.clone());
        if let Some(Err(error)) = docker.map(|container| container.destroy()) {
            tracing::warn!(%error, "leaving a Docker container to the next garbage collection");
        }
        let removed = layout.and_then(Layout::own_cgroup).map_or(Ok(()), |cgroup| cgroup.destroy());
        if let Some(cgroup) = layout.and_then(Layout::own_cgroup) {
            crate::isolator::cgroups_mem::update_parent_protection(cgroup);
        }
        removed.and(layout.map_or(Ok(()), Layout::remove_secrets)).and(self.provisioner.destroy(id.as_str()))
    }

    /// Removes a container's record, if it has one. The sandbox of a top-level container becomes garbage.
    pub(crate) fn release(&self, id: &ContainerId, sandbox: &Path) {
        let record = self.record(id);
        if record.symlink_metadata().is_err() {
            return;
        }
        // Held until the record is gone, so that `retire_exited` does not schedule the sandbox too.
        let retired = self.retired.lock();
        if id.parent().is_none() && !retired.contains(id) {
            self.gc.schedule(sandbox);
        }
        for path in fs::read_link(&record).into_iter().chain([record]) {
            if let Err(error) = fs::remove_file(&path)
                && error.kind() != io::ErrorKind::NotFound
            {
                tracing::warn!(path = %path.display(), %error, "cannot remove a container record");
            }
        }
    }

    pub(crate) fn collect_garbage(
        self: &Arc<Self>,
        max_age: impl FnOnce(f64) -> Duration,
        results: ResultRetention,
    ) -> io::Result<Collected> {
        let retired = self.retire_exited();
        let is_live = |id: &str| !retired.contains(id) && self.records.join(id).symlink_metadata().is_ok();
        let in_use = |path: &Path| path.file_name().and_then(|id| id.to_str()).is_some_and(is_live);
        if let Err(error) = self.provisioner.collect_garbage() {
            tracing::warn!(%error, "image garbage collection failed");
        }
        if let Err(error) = self.programs.collect_garbage() {
            tracing::warn!(%error, "cannot remove unused programs");
        }
        self.remove_docker_orphans();
        self.remove_leftovers();
        // Until recovery, the table does not know the containers that still use their networks.
        if self.networks.has_swept() {
            self.shared.reactor.spawn(self.clone().sweep_networks());
        }
        let spool = self.log_spool.lock().clone();
        let waiting = spool.map(|spool| spool.waiting_roots()).transpose()?.unwrap_or_default();
        let has_waiting_logs =
            |path: &Path| path.file_name().and_then(|id| id.to_str()).is_some_and(|id| waiting.contains(id));
        self.gc.collect(max_age, results, &in_use, &has_waiting_logs)
    }

    /// Detaches the exited and unknown containers from their networks. Must run on the reactor.
    pub(crate) async fn sweep_networks(self: Arc<Self>) {
        self.networks.sweep(|id| self.table.get(id).is_ok_and(|entry| !entry.has_exited())).await;
    }

    /// A container is released only when its last update is acknowledged. A framework that is down must not keep the disk full.
    fn retire_exited(&self) -> BTreeSet<ContainerId> {
        let exited = self.table.select(|entry| entry.kind == Kind::Executor && entry.has_exited());
        let ids = exited.iter().map(|entry| entry.id.clone()).collect_set();
        let mut retired = self.retired.lock();
        let earlier = std::mem::replace(&mut *retired, ids.clone());
        for entry in exited.iter().filter(|entry| !earlier.contains(&entry.id)) {
            let is_released = self.record(&entry.id).symlink_metadata().is_err();
            if !is_released {
                self.gc.schedule(entry.instance.sandbox());
            }
        }
        ids
    }

    fn remove_leftovers(&self) {
        let leftovers = std::mem::take(&mut *self.leftovers.lock());
        for (id, layout) in leftovers {
            if let Err(error) = self.dismantle(&id, layout.as_ref()) {
                tracing::warn!(container = %id, %error, "cannot remove what is left of a container; will retry");
                self.leftovers.lock().insert(id, layout);
            }
        }
    }

    pub(crate) fn remove_docker_orphans(&self) {
        let is_recorded = |id: &str| self.records.join(id).symlink_metadata().is_ok();
        if let Some(Err(error)) = self.docker.as_ref().map(|docker| docker.remove_orphans(is_recorded)) {
            tracing::warn!(%error, "cannot remove orphaned Docker containers");
        }
    }
}

impl Runtime for WorkDir {
    fn keeps_containers(&self) -> bool {
        self.shared.keeps_containers.load(Ordering::Relaxed)
    }

    fn stop_keeping_containers(&self) {
        self.shared.keeps_containers.store(false, Ordering::Relaxed);
    }

    fn create(self: Arc<Self>, order: &Order, detached: bool) -> Result<Arc<dyn Instance>, ContainerError> {
        if order.spec.executor == ExecutorProgram::Default {
            group_service::start(&self)?;
        }
        let sandbox = match &order.executor {
            Some(config) => config.sandbox.path(),
            None => self.path.join(CONTAINERS).join(order.id.name()),
        };
        Ok(Arc::new(Monitor::new(self, order.id.clone(), order.kind, sandbox, detached)))
    }

    fn adopt(self: Arc<Self>, strict: bool) -> Boxed<Result<(Vec<Adopted>, u64), LaunchError>> {
        Box::pin(async move { blocking::run(move || Ok(self.read_records(strict))).await.map_err(launch_error)? })
    }

    fn sweep(self: Arc<Self>, wanted: BTreeSet<ContainerId>, strict: bool) -> Boxed<Result<Recovered, LaunchError>> {
        Box::pin(self.finish_recovery(wanted, strict))
    }

    fn watch_interval(&self) -> Option<Duration> {
        self.shared.isolation.has("disk/du").then_some(self.shared.flags.container_disk_watch_interval)
    }

    fn remove_sandbox(&self, id: ContainerId, parent_sandbox: Option<PathBuf>) -> Boxed<Result<(), ContainerError>> {
        let base = parent_sandbox.unwrap_or_else(|| self.path.clone());
        let remove = move || {
            let sandboxes = base.join(CONTAINERS);
            match Dir::open(&sandboxes).and_then(|sandboxes| mesos_os::paths::remove(&sandboxes.entry(id.name()))) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                removed => removed.map_err(cannot("remove", &sandboxes.join(id.name()))),
            }
        };
        Box::pin(async move { Ok(blocking::run(remove).await?) })
    }

    fn prune_images(self: Arc<Self>, excluded: Vec<Image>) -> Boxed<Result<(), ContainerError>> {
        Box::pin(async move { Ok(blocking::run(move || self.provisioner.prune(&excluded)).await?) })
    }

    fn resolve_image(self: Arc<Self>, name: String) -> Boxed<Resolution> {
        Box::pin(async move { self.provisioner.resolve(&name).await })
    }

    fn metrics(&self) -> Vec<(&'static str, f64)> {
        self.fetcher.metrics().into()
    }
}

pub(crate) fn private_dir(path: &Path) -> io::Result<PathBuf> {
    let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(path);
    created.and_then(|()| path.canonicalize()).map_err(cannot("create", path))
}

#[cfg(test)]
pub(crate) mod tests {
    use tokio::sync::oneshot;

    use super::*;
    use crate::{
        actors::table::{Phase, State},
        flags::ContainerFlags,
    };

    /// The sender keeps the reactor running.
    pub(crate) fn open(path: &Path) -> io::Result<(Arc<WorkDir>, oneshot::Sender<()>)> {
        let (shared, stop) = Shared::new("mesos".into(), None, ContainerFlags::default())?;
        Ok((Arc::new(WorkDir::open(shared, path)?), stop))
    }

    fn monitor(work_dir: &Arc<WorkDir>, sandbox: &Path) -> Arc<Monitor> {
        Arc::new(Monitor::new(work_dir.clone(), ContainerId::new("c").unwrap(), Kind::Executor, sandbox.into(), true))
    }

    #[test]
    fn garbage_collection_retries_a_cgroup() {
        let (directory, hierarchy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let ((work_dir, _reactor), cgroup) =
            (open(directory.path()).unwrap(), crate::cgroup::Cgroup::foreign(hierarchy.path(), "c"));
        let obstacle = cgroup.directory("memory").join("obstacle");
        fs::create_dir_all(cgroup.directory("memory")).unwrap();
        fs::write(&obstacle, "").unwrap();
        let monitor = monitor(&work_dir, Path::new(""));
        monitor.layout.get_or_init(|| Layout { cgroup: Some(cgroup.clone()), ..Layout::default() });
        blocking::wait(monitor.clean_up());
        work_dir.collect_garbage(|_| Duration::ZERO, ResultRetention::default()).unwrap();
        fs::remove_file(obstacle).unwrap();
        work_dir.collect_garbage(|_| Duration::ZERO, ResultRetention::default()).unwrap();
        assert!(!cgroup.directory("memory").exists() && work_dir.leftovers.lock().is_empty());
    }

    #[test]
    fn sandbox_is_collected_before_its_container_is_released() {
        let directory = tempfile::tempdir().unwrap();
        let ((work_dir, _reactor), id) = (open(directory.path()).unwrap(), ContainerId::new("c").unwrap());
        let sandbox = directory.path().join(AGENTS).join("a/frameworks/f/executors/e/runs/c");
        work_dir.create_record(&id, &sandbox).unwrap();
        fs::create_dir_all(&sandbox).unwrap();
        let collect = |max_age: Duration| work_dir.collect_garbage(|_| max_age, ResultRetention::default()).unwrap();
        assert_eq!(collect(Duration::ZERO), Collected::default());
        let state = State { phase: Phase::Exited, ..State::default() };
        work_dir.table.adopt(Adopted {
            id: id.clone(),
            kind: Kind::Executor,
            instance: monitor(&work_dir, &sandbox),
            state,
        });
        assert_eq!([(); 2].map(|()| collect(Duration::MAX).pending), [1, 1]);
        assert_eq!(collect(Duration::ZERO).removed, 1);
        assert!(!sandbox.exists() && work_dir.record(&id).exists());
    }

    #[test]
    fn released_sandbox_is_scheduled_once() {
        let directory = tempfile::tempdir().unwrap();
        let (work_dir, _reactor) = open(directory.path()).unwrap();
        let id = ContainerId::new("c").unwrap();
        let sandbox = directory.path().join(AGENTS).join("a/frameworks/f/executors/e/runs/c");
        work_dir.create_record(&id, &sandbox).unwrap();
        fs::create_dir_all(&sandbox).unwrap();
        let pending = || work_dir.collect_garbage(|_| Duration::MAX, ResultRetention::default()).unwrap().pending;
        assert_eq!(pending(), 0);

        // The container stays in the table for a moment after its release.
        let state = State { phase: Phase::Exited, ..State::default() };
        let instance = monitor(&work_dir, &sandbox);
        work_dir.table.adopt(Adopted { id: id.clone(), kind: Kind::Executor, instance, state });
        work_dir.release(&id, &sandbox);
        // Scheduling sets this time. Two entries from the same clock tick would count as one.
        let marker = std::time::UNIX_EPOCH;
        fs::File::open(&sandbox).unwrap().set_modified(marker).unwrap();
        assert_eq!(pending(), 1);
        assert_eq!(sandbox.metadata().unwrap().modified().unwrap(), marker);
    }

    #[test]
    fn one_agent_per_directory() {
        let directory = tempfile::tempdir().unwrap();
        let _first = open(directory.path()).unwrap();
        assert!(open(directory.path()).err().unwrap().to_string().contains("--work_dir"));
    }
}
