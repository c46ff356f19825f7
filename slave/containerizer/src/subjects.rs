//! The subjects of `host.rs` on a real machine, except for its containers.

use std::{io, net::IpAddr, path::PathBuf, sync::Arc, time::Duration};

use libprocess::os::{blocking, names, process::Account};
use mesos_protocol::{ids::ContainerId, roles::Role};
use nix::unistd::geteuid;

use crate::{
    control::{ContainerError, Privileges},
    files::{self, Chunk, Entry, FileError},
    gc::ResultRetention,
    gpu::Gpus,
    host::{Host, Sandboxes, System, Volumes},
    launcher::{Boxed, Collected, LaunchError, Launcher, Machine, SandboxPath},
    log_spool::LogSpool,
    machine,
    process::{Shared, launch_error},
    record, sandbox,
    volumes::{access, identity, trash},
    work_dir::WorkDir,
};

impl WorkDir {
    pub(crate) fn host(self: Arc<Self>, launcher: Arc<dyn Launcher>) -> Host {
        Host {
            system: self.clone(),
            sandboxes: Arc::new(Files(self.clone())),
            volumes: self.clone(),
            containers: Arc::new(self.client()),
            actors: self.client(),
            _launcher: launcher,
        }
    }
}

fn on_pool<T: Send + 'static>(call: impl FnOnce() -> io::Result<T> + Send + 'static) -> Boxed<Result<T, LaunchError>> {
    Box::pin(async move { blocking::run(call).await.map_err(launch_error) })
}

pub(crate) async fn name_of(address: IpAddr) -> Option<String> {
    blocking::run(move || names::name_of(address)).await.unwrap_or_else(|error| {
        tracing::warn!(%address, %error, "cannot look up the host name");
        None
    })
}

impl Shared {
    pub(crate) fn own_privileges(&self) -> Privileges {
        Privileges::of_user(self.user.get().map_or("", String::as_str), geteuid().as_raw())
    }

    pub(crate) fn user_privileges(&self, name: Option<String>) -> Boxed<Result<Privileges, ContainerError>> {
        let Some(name) = name else { return Box::pin(std::future::ready(Ok(self.own_privileges()))) };
        Box::pin(async move {
            let account = blocking::run(move || Account::named(&name)).await?;
            Ok(Privileges::of_user(&account.name, account.uid))
        })
    }
}

impl System for WorkDir {
    fn machine(&self) -> Boxed<Result<Machine, LaunchError>> {
        let path = self.path.clone();
        on_pool(move || machine::look(&path))
    }

    fn gpus(&self) -> Option<usize> {
        self.shared.gpus.as_ref().map(Gpus::count)
    }

    fn name_of(&self, address: IpAddr) -> Boxed<Option<String>> {
        Box::pin(name_of(address))
    }

    fn boot_id(&self) -> Option<String> {
        record::boot_id().ok()
    }

    fn user(&self) -> Option<String> {
        self.shared.user.get().cloned()
    }

    fn can_switch_user(&self) -> bool {
        geteuid().is_root()
    }

    fn shares_free_memory(&self) -> bool {
        self.shared.flags.isolation.is_none()
    }

    fn why_unlimited(&self) -> Option<String> {
        self.shared.isolation.why_unlimited.clone()
    }

    fn user_privileges(&self, name: Option<String>) -> Boxed<Result<Privileges, ContainerError>> {
        self.shared.user_privileges(name)
    }

    fn owner_names(&self, uid: u32, gid: u32) -> Boxed<(Option<String>, Option<String>)> {
        Box::pin(files::owner_names(uid, gid))
    }
}

/// The sandboxes of a work directory.
struct Files(Arc<WorkDir>);

fn access<T: Send + 'static>(call: impl FnOnce() -> Result<T, FileError> + Send + 'static) -> Boxed<Result<T, FileError>> {
    Box::pin(async move {
        blocking::run(move || Ok(call())).await.unwrap_or_else(|error| Err(FileError::Failed(error.to_string())))
    })
}

impl Sandboxes for Files {
    fn read(&self, file: SandboxPath, offset: Option<u64>, length: usize) -> Boxed<Result<Chunk, FileError>> {
        let work_dir = self.0.clone();
        access(move || sandbox::read(Some(&work_dir), &file, offset, length))
    }

    fn browse(&self, folder: SandboxPath) -> Boxed<Result<Vec<Entry>, FileError>> {
        let work_dir = self.0.clone();
        access(move || sandbox::browse(Some(&work_dir), &folder))
    }

    fn role(&self, path: SandboxPath) -> Boxed<Result<(ContainerId, Option<Role>), FileError>> {
        access(move || sandbox::role(&path))
    }

    fn under_any_agent_id(&self, path: SandboxPath) -> Boxed<Result<SandboxPath, FileError>> {
        access(move || Ok(sandbox::under_any_agent_id(path)))
    }

    fn principal(&self, path: SandboxPath) -> Boxed<Option<String>> {
        Box::pin(async move { access(move || Ok(sandbox::principal(&path))).await.ok().flatten() })
    }

    fn batch_user(&self, path: SandboxPath) -> Boxed<Result<Option<String>, FileError>> {
        access(move || sandbox::batch_user(&path))
    }

    fn spool_logs(&self, directory: PathBuf, backlog: u64) -> Boxed<Result<LogSpool, LaunchError>> {
        let work_dir = self.0.clone();
        on_pool(move || LogSpool::open(work_dir, &directory, backlog))
    }

    fn collect_garbage(
        self: Arc<Self>,
        max_age: Box<dyn FnOnce(f64) -> Duration + Send>,
        results: ResultRetention,
    ) -> Boxed<Collected> {
        let collect = move || {
            let work_dir = &self.0;
            // A destroyed volume's data goes first, because sandboxes are kept for less time on a full disk.
            if let Err(error) = trash::expire(&work_dir.path, work_dir.shared.flags.volume_retention, trash::MAX_USAGE) {
                tracing::warn!(%error, "cannot delete the data of destroyed volumes");
            }
            work_dir.collect_garbage(max_age, results)
        };
        Box::pin(async move {
            let collected = blocking::run(collect).await;
            collected.inspect_err(|error| tracing::warn!(%error, "sandbox garbage collection failed")).unwrap_or_default()
        })
    }
}

impl Volumes for WorkDir {
    fn create(&self, directory: PathBuf) -> Boxed<Result<(), LaunchError>> {
        let (work_dir, directory) = (self.path.clone(), self.path.join(directory));
        on_pool(move || {
            trash::vacate(&work_dir, &directory)?;
            identity::forget(&work_dir, &directory)?;
            access::restrict(&work_dir, &directory, None)
        })
    }

    fn destroy(&self, directory: PathBuf, is_mount: bool) -> Boxed<Result<bool, LaunchError>> {
        let (work_dir, directory) = (self.path.clone(), self.path.join(directory));
        let retention = self.shared.flags.volume_retention;
        on_pool(move || {
            // This needs a write, which must not keep a full disk from being freed. The next `create` repeats it.
            if let Err(error) = identity::forget(&work_dir, &directory) {
                tracing::warn!(%error, "cannot forget a destroyed volume");
            }
            trash::discard(&work_dir, &directory, is_mount, retention)?;
            Ok(true)
        })
    }
}
