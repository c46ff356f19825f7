//! `mesos local`: a cluster on this machine, until a signal comes.

pub(crate) mod daemon_flags;
pub(crate) mod framework_flags;

use std::{
    collections::BTreeMap,
    env, fs,
    future::pending,
    net::{Ipv4Addr, SocketAddr},
    path::Path,
};

use futures_util::future::try_join_all;
use libprocess::{
    Node, Pid, Role,
    http::Request,
    keys::ClusterKey,
    os::{blocking, folder_lock::FolderLock},
    run_all_until_signal,
};
use mesos_framework::LocalNeeds;

use crate::{
    args::LocalArgs,
    daemons::{announce, lock_master_dir},
    embedded::{Embedded, Plan, SHUTDOWN_TIMEOUT},
    failure::Failure,
    frameworks::BuiltIn,
    node_flags::KeyFlags,
    output, signals,
};

pub(super) fn run(args: LocalArgs, as_json: bool) -> Result<(), Failure> {
    let _lock = args.work_dir.as_deref().map(|directory| claim(directory, &args)).transpose()?;
    signals::hold_back()?;
    // Other clusters keep the ports that their volumes were reserved with, and the environment of a real agent.
    let needs = |wanted| args.frameworks.ports.iter().any(|(kind, _)| kind.local_needs == wanted);
    let mut agent = args.daemons.agent.clone();
    if needs(LocalNeeds::PortsAndPrograms) {
        share_programs(agent.flags.executor_environment_variables.get_or_insert_default());
    }
    let plan = Plan {
        bind: SocketAddr::from((Ipv4Addr::LOCALHOST, args.port)),
        // The user's key, so that their other commands can connect.
        key: ClusterKey::resolve(None, true).map_err(Failure::new)?,
        master: args.daemons.master.clone(),
        agent,
        shown_by_agents: args.daemons.shown_by_agents.clone(),
        containers: args.daemons.agent.containers().clone(),
        masters: args.masters,
        agents: args.agents,
        splits_ports: (needs(LocalNeeds::Ports) || needs(LocalNeeds::PortsAndPrograms)) && args.agents > 1,
        loopback: args.loopback,
        work_dir: args.work_dir.clone(),
    };
    let cluster = blocking::wait(Embedded::start(plan))?;
    let ended = blocking::wait(serve(&cluster, &args, as_json));
    blocking::wait(cluster.end());
    ended
}

/// Locks the directory, and refuses a group of masters other than the one whose log it holds.
fn claim(directory: &Path, args: &LocalArgs) -> Result<FolderLock, Failure> {
    let (lock, file) = (lock_master_dir(directory, "stop it, or set another --work_dir")?, directory.join("local-masters"));
    let group = match (args.masters, args.port) {
        (1, _) => "--masters 1".to_owned(),
        (_, 0) => return Err(Failure::new("several masters with a --work_dir need a fixed --port")),
        (masters, port) => format!("--masters {masters} --port {port}"),
    };
    match fs::read_to_string(&file) {
        Ok(stored) if stored == group => Ok(lock),
        Ok(stored) if directory.join("master-1").exists() => Err(Failure::new(format!(
            "{} was created with {stored}; repeat that, or set another --work_dir",
            directory.display()
        ))),
        _ => fs::write(&file, group)
            .map(|()| lock)
            .map_err(|error| Failure::new(format!("cannot write {}: {error}", file.display()))),
    }
}

/// Lets packages find the programs that the user can run, and `mesos` itself.
fn share_programs(variables: &mut BTreeMap<String, String>) {
    let own_directory = env::current_exe().ok().and_then(|program| Some(program.parent()?.to_str()?.to_owned()));
    if let Ok(path) = env::var("PATH") {
        let directories = Vec::from_iter([path].into_iter().chain(own_directory));
        variables.entry("PATH".to_owned()).or_insert_with(|| directories.join(":"));
    }
    if let Ok(home) = env::var("JAVA_HOME") {
        variables.entry("JAVA_HOME".to_owned()).or_insert(home);
    }
}

struct Framework {
    kind: &'static BuiltIn,
    node: Node,
    top: Pid,
}

async fn framework_node(kind: &BuiltIn, port: u16, args: &LocalArgs) -> Result<Node, Failure> {
    let name = kind.name;
    let builder = KeyFlags::default().builder((Ipv4Addr::LOCALHOST, port).into(), Role::Framework)?.daemon();
    let builder = args.loopback.apply_to_framework(builder, &kind.local_views()).port_flag(format!("--{name}_port"));
    let started = builder.start().await;
    started.inspect(mesos_http::daemon::serve_version).map_err(|error| Failure::new(format!("cannot start {name}: {error}")))
}

async fn serve(cluster: &Embedded, args: &LocalArgs, as_json: bool) -> Result<(), Failure> {
    let (masters, mut frameworks) = (cluster.master_list(), Vec::new());
    for &(kind, port) in &args.frameworks.ports {
        let node = framework_node(kind, port, args).await?;
        let start = (kind.with_defaults)();
        let top = start(node.clone(), masters.clone()).await?;
        frameworks.push(Framework { kind, node, top });
    }
    let nodes = frameworks.iter().map(|framework| &framework.node).chain(&cluster.agents).chain(cluster.masters());
    run_all_until_signal(&Vec::from_iter(nodes.cloned()), SHUTDOWN_TIMEOUT, async {
        for framework in &frameworks {
            // Any API request waits until the framework leads. After a crash, its old lease has to expire first.
            framework.node.handle_request(Request::get(framework.kind.local_views()[0])).await;
        }
        tell(cluster, &frameworks, as_json)?;
        let failures = frameworks.iter().map(|Framework { kind, node, top }| async move {
            Err::<(), _>(Failure::new(format!("{} gave up: {}", kind.name, node.exit_reason(top).await)))
        });
        try_join_all(failures).await?;
        pending().await
    })
    .await
}

fn tell(cluster: &Embedded, frameworks: &[Framework], as_json: bool) -> Result<(), Failure> {
    for master in cluster.masters() {
        announce(as_json, "master", master)?;
    }
    for agent in &cluster.agents {
        announce(as_json, "agent", agent)?;
    }
    for framework in frameworks {
        announce(as_json, framework.kind.name, &framework.node)?;
    }
    if as_json {
        return Ok(());
    }
    output::line(format!("web UI: http://{}/", cluster.master.address()))?;
    for Framework { kind, node, .. } in frameworks {
        output::line(format!("API of {}: http://{}", kind.name, node.address()))?;
    }
    output::line(format!("try: mesos run --master {} 'echo hello'; Ctrl-C ends the cluster", cluster.master_list()))
}
