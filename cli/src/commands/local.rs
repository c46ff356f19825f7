//! `mesos local`: a cluster on this machine, until a signal comes.

use std::{
    future::pending,
    net::{Ipv4Addr, SocketAddr},
};

use libprocess::{Node, keys::ClusterKey, os::blocking, run_all_until_told};

use crate::{
    args::LocalArgs,
    daemons::announce,
    embedded::{Embedded, PATIENCE, Plan},
    failure::Failure,
    output, signals,
};

pub(super) fn run(args: LocalArgs, as_json: bool) -> Result<(), Failure> {
    signals::hold_back()?;
    let plan = Plan {
        bind: SocketAddr::from((Ipv4Addr::LOCALHOST, args.port)),
        // That of this user, so that other commands of theirs reach it.
        key: ClusterKey::resolve(None, true).map_err(Failure::new)?,
        master: args.daemons.master,
        agent: args.daemons.agent,
        containers: args.daemons.containers,
        masters: args.masters,
        agents: args.agents,
        loopback: args.loopback,
    };
    let cluster = blocking::wait(Embedded::start(plan))?;
    let nodes: Vec<Node> = cluster.agents.iter().chain(cluster.masters()).cloned().collect();
    let ended = blocking::wait(run_all_until_told(&nodes, PATIENCE, async {
        tell(&cluster, as_json)?;
        pending().await
    }));
    blocking::wait(cluster.end());
    ended
}

fn tell(cluster: &Embedded, as_json: bool) -> Result<(), Failure> {
    cluster.masters().try_for_each(|master| announce(as_json, "master", master))?;
    cluster.agents.iter().try_for_each(|agent| announce(as_json, "agent", agent))?;
    if as_json {
        return Ok(());
    }
    output::line(format!("try: mesos run --master {} 'echo hello'; Ctrl-C ends the cluster", cluster.master_list()))
}
