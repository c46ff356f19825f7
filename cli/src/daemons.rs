//! `mesos master` and `mesos agent`: a node with its actors, until a signal comes or restarts do not help any more.

use std::{fs, path::Path, pin::Pin, sync::Arc};

use libprocess::{
    Exit, Node, Reply, Role, Supervisor,
    os::{blocking, folder_lock::FolderLock, signals},
};
use mesos_containerizer::ProcessLauncher;
use mesos_protocol::resources::{DiskSourceKind, Resources};

use crate::{
    args::{AgentArgs, MasterArgs, ShownFlags},
    embedded::SHUTDOWN_TIMEOUT,
    failure::Failure,
    output,
    security_flags::DaemonSecurity,
    signals::{LEISURELY, hold_back, hold_back_all},
};

/// Gracefully stops the work on a daemon's node, and resolves when done.
type WindDown = fn(Node) -> Pin<Box<dyn Future<Output = ()> + Send>>;

/// Runs a master until it is told to end.
pub(crate) fn master(args: MasterArgs, shown: ShownFlags, as_json: bool) -> Result<(), Failure> {
    let config = master_config(&args)?;
    let lock = |work_dir| lock_master_dir(work_dir, "give each master its own --work_dir");
    // Kept until the master has ended.
    let _lock = config.flags.work_dir.as_deref().map(lock).transpose()?;
    hold_back()?;
    live(as_json, "master", None, async {
        let node =
            args.bind.start(Role::Master, mesos_driver::MASTER_PORT, shown, DaemonSecurity::Master(args.security)).await?;
        let control = mesos_master::start(&node, config).await?;
        args.issuer.start(&control).await?;
        Ok((node, control))
    })
}

/// The master's configuration, once it is validated.
pub(crate) fn master_config(args: &MasterArgs) -> Result<mesos_master::Config, Failure> {
    let config = args.master.clone().initialised(args.issuer.has_authority());
    config.check().map_err(Failure::new)?;
    Ok(config)
}

/// Runs an agent until a signal stops it.
pub(crate) fn agent(mut args: AgentArgs, shown: ShownFlags, as_json: bool) -> Result<(), Failure> {
    check_agent(&args, &shown)?;
    let (masters, work_dir) = args.agent.flags.check().map_err(Failure::new)?;
    args.bind.key = args.bind.key.of_agent(&masters, &work_dir);
    hold_back_all()?;
    let launcher = ProcessLauncher::recoverable("/proc/self/exe", args.agent.runtime_dir(), args.agent.containers().clone());
    let launcher = Arc::new(launcher.map_err(Failure::new)?);
    let machine = launcher.clone();
    let wind_down: WindDown = |node| Box::pin(async move { mesos_slave::wind_down(&node).await });
    let lived = live(as_json, "agent", Some(wind_down), async {
        let node = args.bind.start(Role::Agent, AGENT_PORT, shown, DaemonSecurity::Agent(args.security)).await?;
        let started = mesos_slave::start(&node, args.agent, machine).await;
        Ok((node, started?))
    });
    launcher.end();
    lived
}

/// Validates an agent's flags, and that its MOUNT disks exist on this host.
pub(crate) fn check_agent(args: &AgentArgs, shown: &ShownFlags) -> Result<(), Failure> {
    args.agent.flags.check().map_err(Failure::new)?;
    args.agent.containers().check().map_err(Failure::new)?;
    args.agent.check_lending().map_err(Failure::new)?;
    args.agent.check_default_container().map_err(Failure::new)?;
    args.agent.check_modules().map_err(Failure::new)?;
    args.agent.check_log_archive().map_err(Failure::new)?;
    let resources: Resources = shown.get("resources").map_or("", String::as_str).parse().map_err(Failure::new)?;
    let sources = resources.iter().filter_map(|resource| resource.disk()?.source.as_ref());
    let mut roots = sources.filter(|source| source.kind == DiskSourceKind::Mount).filter_map(|source| source.root.as_ref());
    let work_dir = Path::new(shown.get("work_dir").map_or("", String::as_str));
    match roots.find(|root| !work_dir.join(root).is_dir()) {
        Some(root) => {
            Err(Failure::new(format!("--resources: the root {root:?} of a MOUNT disk is not a directory; mount the disk")))
        }
        None => Ok(()),
    }
}

/// Makes a work folder if it is not there, and tries whether files can be made in it.
fn usable(folder: &Path) -> Result<(), Failure> {
    let tried = fs::create_dir_all(folder).and_then(|()| tempfile::tempfile_in(folder));
    tried.map(drop).map_err(|error| {
        let folder = folder.display();
        Failure::new(format!("cannot use the work directory {folder}: {error}; set --work_dir to a writable directory"))
    })
}

/// Creates a work directory and locks it against other masters.
pub(crate) fn lock_master_dir(folder: &Path, remedy: &str) -> Result<FolderLock, Failure> {
    usable(folder)?;
    let lock = FolderLock::take(&folder.join("master.lock")).map_err(Failure::new)?;
    lock.ok_or_else(|| {
        let folder = folder.display();
        Failure::new(format!("another master is using {folder}; {remedy}"))
    })
}

/// Runs `work` while no master can use the directory.
pub(crate) fn with_master_stopped<T>(
    work_dir: &Path,
    work: impl AsyncFnOnce(&Node) -> Result<T, Exit>,
) -> Result<T, Failure> {
    let _lock = lock_master_dir(work_dir, "stop it first")?;
    blocking::wait(async {
        let node = Node::builder().start().await.map_err(Failure::new)?;
        let outcome = work(&node).await;
        node.shut_down(SHUTDOWN_TIMEOUT).await;
        Ok(outcome?)
    })
}

/// The default agent port.
pub(crate) const AGENT_PORT: u16 = 5051;

/// The signals must already be blocked.
fn live(
    as_json: bool,
    what: &str,
    wind_down: Option<WindDown>,
    start: impl Future<Output = Result<(Node, Supervisor), Failure>>,
) -> Result<(), Failure> {
    let (node, supervisor) = blocking::wait(start)?;
    announce(as_json, what, &node)?;
    match blocking::wait(node.run_until_signal(SHUTDOWN_TIMEOUT, until_over(&node, &supervisor, wind_down))) {
        Ok(()) | Err(Exit::Normal | Exit::Shutdown) => Ok(()),
        Err(why) => Err(Failure::new(format!("the {what} gave up: {}", Failure::from(why).why))),
    }
}

/// Resolves after a requested wind-down, or with the supervisor's failure.
async fn until_over(node: &Node, supervisor: &Supervisor, wind_down: Option<WindDown>) -> Result<(), Exit> {
    let (running, wound_down) = Reply::<()>::pair();
    let mut wound_down = Some(wound_down);
    if let Some(wind_down) = wind_down {
        let node = node.clone();
        signals::watch(&[LEISURELY], move |_| {
            let Some(wound_down) = wound_down.take() else { return };
            let winding = wind_down(node.clone());
            node.spawn_future(async move {
                winding.await;
                drop(wound_down);
            });
        })?;
    }
    running.while_wanted(async { Err(node.exit_reason(&supervisor.pid()).await) }).await.unwrap_or(Ok(()))
}

/// Marks a daemon that has started as ready, and prints its address.
pub(crate) fn announce(as_json: bool, what: &str, node: &Node) -> Result<(), Failure> {
    mesos_daemon::announce(as_json, what, node).map_err(output::gone)
}
