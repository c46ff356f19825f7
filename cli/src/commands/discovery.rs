//! `mesos lb` and `mesos dns`.

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
};

use clap::Args;
use libprocess::{
    Node, Pid, Role,
    os::{self, blocking, process::Signal},
};
use mesos_daemon::{LogFlags, LoopbackFlags, UpkeepFlags, run_until_stopped};
use mesos_detector::local_ip_towards;
use mesos_discovery::{dns, lb};

use crate::{
    config::{ConfigFlags, Loaded, Source},
    daemons::announce,
    embedded::SHUTDOWN_TIMEOUT,
    failure::Failure,
    node_flags::KeyFlags,
    output,
    remote::{RemoteFlags, node_at},
    rest, signals,
};

/// The framework that a load balancer from `mesos cluster join` serves.
pub(crate) const DEFAULT_FRAMEWORK: &str = "services";
/// The flags of the load balancer that name a framework.
pub(crate) const FRAMEWORK_FLAGS: [&str; 4] = ["frameworks", "marathon", "services", "singularity"];

/// Ends `mesos lb` without its HAProxy. The unit `mesos-lb` sends it for a restart.
const RESTART_SIGNAL: Signal = Signal::SIGUSR2;

#[derive(Args, Debug)]
pub(crate) struct LbArgs {
    #[command(flatten)]
    config: lb::Config,
    /// The masters, for --frameworks and --acme-directory. If no flag names a framework, they are asked for Marathon's address
    /// at the start.
    #[arg(long, env = "MESOS_MASTER", value_name = "HOST:PORT")]
    master: Option<String>,
    /// Print the HAProxy configuration and exit.
    #[arg(long)]
    dry: bool,
    /// Directory that keeps the certificate from --join_token, so that only the first start needs the token.
    #[arg(long = "identity_dir", value_name = "DIR", requires_all = ["master", "node_port"])]
    identity_dir: Option<PathBuf>,
    /// Port of the load balancer's own node, for QUIC (UDP) and HTTP (TCP). A kept certificate is valid only for one port
    /// [default: a free port].
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    node_port: Option<u16>,
    #[command(flatten)]
    upkeep: UpkeepFlags,
    #[command(flatten)]
    files: ConfigFlags,
    #[command(flatten)]
    key: KeyFlags,
    #[command(flatten)]
    pub(crate) log: LogFlags,
}

#[derive(Args, Debug)]
pub(crate) struct DnsArgs {
    #[command(flatten)]
    flags: dns::Flags,
    #[command(flatten)]
    key: KeyFlags,
    #[command(flatten)]
    pub(crate) log: LogFlags,
}

pub(super) fn lb(mut args: LbArgs, loaded: &Loaded, as_json: bool) -> Result<(), Failure> {
    if args.dry {
        // The running load balancer may be using them.
        args.identity_dir = None;
        args.node_port = None;
    } else {
        signals::hold_back()?;
    }
    let has_default_marathon = loaded.settings.get("marathon").is_some_and(|setting| setting.source == Source::Default);
    let lacks_marathon = has_default_marathon && args.config.drop_default_marathon();
    if let Some(master) = &args.master {
        args.key = args.key.of_framework(master, args.identity_dir.clone());
        let remote = RemoteFlags::without_contexts(master.clone(), args.key.clone());
        if has_default_marathon && !lacks_marathon {
            args.config.set_marathon(rest::locate("marathon", &remote)?);
        }
        args.key = remote.select()?.key;
    }
    let needs_masters = args.config.needs_masters();
    let node = start_node(&mut args)?;
    if args.dry {
        let rendered = blocking::wait(lb::preview(&node, &args.config));
        blocking::wait(node.shut_down(SHUTDOWN_TIMEOUT));
        return output::line(rendered?.trim_end());
    }
    // Otherwise Marathon names the masters.
    if (lacks_marathon || needs_masters)
        && let Some(master) = &args.master
    {
        let detector = mesos_detector::Detector::new(master).map_err(Failure::new)?;
        blocking::wait(mesos_access::follower::start(&node, detector, None))?;
    }
    blocking::wait(args.upkeep.start(&node, None))?;
    let top = blocking::wait(lb::start(&node, args.config))?;
    watch_restart_signal(node.clone(), top.clone())?;
    announce(as_json, "lb", &node)?;
    Ok(run_until_stopped("lb", &node, &top)?)
}

fn watch_restart_signal(node: Node, top: Pid) -> Result<(), Failure> {
    let hand_over = move |_| {
        if let Err(why) = blocking::wait(lb::keep_haproxy(&node)) {
            tracing::warn!(%why, "the load balancer does not reply, so HAProxy may stop with it");
        }
        blocking::wait(node.stop(&top, SHUTDOWN_TIMEOUT));
    };
    let watching = os::signals::watch(&[RESTART_SIGNAL], hand_over);
    watching.map_err(|error| Failure::new(format!("cannot watch {RESTART_SIGNAL}: {error}")))
}

/// Also tells the configuration of the masters, if the node can reach them.
fn start_node(args: &mut LbArgs) -> Result<Node, Failure> {
    let peer = match &args.master {
        Some(master) if args.config.needs_masters() || args.identity_dir.is_some() => Some(node_at(master)?),
        _ => args.config.marathon_node(),
    };
    if let (Some(master), Some(_)) = (&args.master, peer) {
        args.config.set_masters(master);
    }
    // Plain HTTP needs no cluster key, so the node then stays on loopback.
    let peer = peer.unwrap_or((Ipv4Addr::LOCALHOST, 0).into());
    let Some(port) = args.node_port else { return Ok(blocking::wait(args.key.operator(peer))?) };
    let builder = args.key.builder(SocketAddr::new(local_ip_towards(peer), port), Role::Operator)?;
    let builder = LoopbackFlags::default().apply(builder).threads(1).port_flag("--node-port");
    Ok(blocking::wait(args.key.start(builder, Role::Operator))?)
}

pub(super) fn dns(args: DnsArgs, as_json: bool) -> Result<(), Failure> {
    let config = args.flags.load()?;
    signals::hold_back()?;
    let bind = SocketAddr::new(local_ip_towards(node_at(&config.masters())?), config.http_port());
    let builder =
        LoopbackFlags::default().apply(args.key.enrol_at(&config.masters()).builder(bind, Role::Operator)?.daemon());
    let started = blocking::wait(builder.port_flag("--http_port").start());
    let node = started.inspect(mesos_http::daemon::serve_version).map_err(Failure::new)?;
    let top = blocking::wait(dns::start(&node, config))?;
    announce(as_json, "dns", &node)?;
    Ok(run_until_stopped("dns", &node, &top)?)
}
