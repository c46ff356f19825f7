//! Opens a program's site, in a task or alone.

use std::{env, path::PathBuf, process::ExitCode};

use libprocess::prelude::*;
use libprocess_keyed::{Site, SiteConfig};
use mesos_protocol::messages::task_nodes::keyed::{DIRECTORY, SETTINGS_FILE};

use crate::{
    backups,
    control::{Control, read_settings},
    crashes,
    revisions::Revisions,
};

const NOT_KEYED: &str = "this program has keyed actors, but its task is not a keyed service; run it from a stack file, \
                         in a new service with `keyed: true`, `instances: 3` and `volume: 1024`";

/// Runs a node as the whole program, as [`mesos_task::main`] does. `start` must start every keyed type before it returns.
///
/// In a service with `keyed: true`, the replicas are in the volume, and follow the service's scaling and backups. Outside a task,
/// the node is the only instance, and has its data in `./keyed`. In any other task, the program exits with an error.
pub fn main(start: impl AsyncFnOnce(&Node) -> Result<(), Exit>) -> ExitCode {
    return_large_blocks();
    let Some(sandbox) = env::var_os("MESOS_SANDBOX").map(PathBuf::from) else {
        return mesos_task::main(async |node| {
            let site = Site::open(node, SiteConfig::new(0, 1, DIRECTORY)).await?;
            start(node).await?;
            site.check_new_types()
        });
    };
    // This comes first, because `mesos_task` would advise `actors: true`, which is not enough.
    let is_keyed = sandbox.join(SETTINGS_FILE).exists();
    let (true, Some(volume)) = (is_keyed, env::var_os("SERVICE_DATA").map(PathBuf::from)) else {
        eprintln!("error: {NOT_KEYED}");
        return ExitCode::FAILURE;
    };
    mesos_task::main(async |node| {
        let crashed_actor = crashes::record_in(&volume.join(DIRECTORY)).unwrap_or_else(|error| {
            tracing::warn!("cannot record crashes in the volume: {error}; a key that causes them will not be parked");
            None
        });
        start_instance(node, sandbox, volume, crashed_actor, start).await
    })
}

/// Makes glibc return freed blocks of 512 KiB or more to the system. By default it raises that threshold to the size of a
/// snapshot, and then keeps several snapshots' worth of memory for each thread that has encoded one.
///
/// It affects the whole process. [`main`] calls it, and a program that opens its [`Site`] itself should too.
pub fn return_large_blocks() {
    #[cfg(target_env = "gnu")]
    #[allow(unsafe_code, reason = "mallopt has no safe wrapper")]
    // SAFETY: it takes plain numbers.
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, 512 << 10);
    }
}

/// Only a restart frees the thread. A graceful shutdown would wait for it.
fn exit_blocked(actor: &str) -> ! {
    tracing::error!("exiting, because {actor:?} blocks a thread");
    libprocess::logging::subscriber::flush();
    std::process::exit(1)
}

pub(crate) async fn start_instance(
    node: &Node,
    sandbox: PathBuf,
    volume: PathBuf,
    crashed_actor: Option<String>,
    start: impl AsyncFnOnce(&Node) -> Result<(), Exit>,
) -> Result<(), Exit> {
    let settings = read_settings(node, &sandbox).await?;
    let directory = volume.join(DIRECTORY);
    let revisions = Revisions::open(&*node.disk(), &directory, settings.revision.unwrap_or(0)).await?;
    let mut config = SiteConfig::new(settings.instance, settings.instances, directory)
        .exit_when_blocked(exit_blocked)
        .after_crash_in(crashed_actor);
    config = match settings.resources {
        Some(resources) => config.memory_bytes(resources.memory_bytes).disk_bytes(resources.volume_bytes),
        None => config.max_state_bytes(settings.max_state_bytes),
    };
    if let Some(domain) = &settings.domain {
        config = config.domain(domain);
    }
    let site = Site::open(node, config).await?;
    start(node).await?;
    site.check_new_types()?;
    // Before its types have started, a site would look ready and empty.
    for request in [backups::Request::Backup, backups::Request::Check] {
        node.spawn_future(backups::serve(request, node.clone(), site.clone(), sandbox.clone()));
    }
    node.spawn_future(Control::new(node.clone(), site, sandbox, settings, revisions).run());
    Ok(())
}
