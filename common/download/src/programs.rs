//! Installs the programs of services from conda-forge and Maven, once per role and version.
//!
//! A task asks for its program in a variable, which older agents ignore. `docs/programs.md` has the rules.

mod clients;
mod installer;
mod request;
mod search;
mod store;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use libprocess::os::blocking;
use mesos_protocol::{roles::Role, units::display_duration};
use tokio::sync::Mutex;

use self::{installer::Job, store::Store};
pub use self::{
    installer::main,
    request::{Query, Request, Verdict},
    search::check,
    store::release,
};
use crate::{FetcherFlags, Progress};
use mesos_os::subprocess;

/// The variable of a command that holds its [`Request`].
pub const REQUEST_VARIABLE: &str = "SERVICE_INSTALL";

/// The container that asks for a program.
pub struct Consumer {
    /// The role of its resources.
    pub role: Role,
    /// Its `PATH`.
    pub search_path: String,
    /// A file that exists for as long as the container does.
    pub record: PathBuf,
    /// The directories of its persistent volumes.
    pub volumes: Vec<PathBuf>,
}

/// The installed programs of one agent.
pub struct Programs {
    worker: PathBuf,
    flags: FetcherFlags,
    store: Arc<Store>,
    /// Held during an installation. All run as the same user, so those of two roles must not overlap.
    installing: Mutex<()>,
}

impl Programs {
    /// `worker` must call [`main`] if its first argument is `installer`.
    pub fn new(worker: &Path, flags: &FetcherFlags, work_dir: &Path) -> Programs {
        let store = Arc::new(Store::new(work_dir));
        Programs { worker: worker.to_owned(), flags: flags.clone(), store, installing: Mutex::default() }
    }

    /// Returns the directory of the installed program, or `None` if the host's own is to be used. Dropping the future kills
    /// the installation.
    ///
    /// # Errors
    /// The program cannot be installed, or a volume would change its source.
    pub async fn provide(&self, request: Request, consumer: Consumer, progress: &Progress) -> io::Result<Option<PathBuf>> {
        let volumes = consumer.volumes.clone();
        let wanted = request.clone();
        let key = self.with_store(move |store| store.choose(&wanted, &consumer)).await?;
        if let Some(key) = &key {
            let failed = mesos_os::context(format!("cannot install {}", request.summary()));
            self.install(key, request, progress).await.map_err(failed)?;
        }
        // Only now, so that a volume keeps its previous program if the new one cannot be installed.
        self.with_store(move |store| {
            if let Some(key) = &key {
                store.verify(key)?;
            }
            for volume in &volumes {
                store.hold(volume, key.as_deref())?;
            }
            Ok(key.map(|key| store.directory(&key).join(installer::PREFIX)))
        })
        .await
    }

    #[allow(clippy::disallowed_methods, reason = "the installer is a real process, which no simulation runs")]
    async fn install(&self, key: &str, request: Request, progress: &Progress) -> io::Result<()> {
        let is_installed = |key: String| self.with_store(move |store| Ok(store.is_installed(&key)));
        if is_installed(key.to_owned()).await? {
            return Ok(());
        }
        progress.set("waiting for another installation on its agent");
        let _installing = self.installing.lock().await;
        if is_installed(key.to_owned()).await? {
            return Ok(());
        }
        let job = Job { request, directory: self.store.directory(key), uid: self.flags.program_installer_uid };
        let settings = std::env::vars_os().filter(|(name, _)| name.to_str().is_some_and(clients::is_setting));
        let launch = crate::worker(&self.worker, "installer").envs(settings);
        let run = crate::run_reporting(launch, serde_json::to_vec(&job)?, subprocess::memory_file(&[])?, progress);
        let timeout = self.flags.program_install_timeout;
        tokio::time::timeout(timeout, run).await.map_err(|_| timed_out(timeout))?
    }

    async fn with_store<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Store) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let store = self.store.clone();
        blocking::run(move || work(&store)).await
    }

    /// Removes the programs that have been unused for `--program_gc_delay`, and interrupted installations. Blocks.
    ///
    /// # Errors
    /// A file cannot be read or removed.
    pub fn collect_garbage(&self) -> io::Result<()> {
        self.store.collect(self.flags.program_gc_delay)
    }
}

fn timed_out(timeout: Duration) -> io::Error {
    let timeout = display_duration(timeout);
    io::Error::other(format!(
        "it took more than {timeout}; check the agent's network, or raise its --program_install_timeout"
    ))
}

/// Points a container's environment at an installed program. Blocks.
pub fn activate(prefix: &Path, environment: &mut BTreeMap<String, String>) {
    let directory = prefix.display();
    environment.entry("PATH".into()).or_default().insert_str(0, &format!("{directory}/bin:"));
    environment.insert("SERVICE_PROGRAM".into(), directory.to_string());
    environment.insert("SERVICE_SOURCE".into(), "installed".into());
    if let Some(home) = clients::java_home(prefix) {
        environment.insert("JAVA_HOME".into(), home.display().to_string());
    }
}
