//! Finds a framework through the selected master.

use std::{net::SocketAddr, time::Duration};

use libprocess::{
    Role,
    http::Request,
    time::{millis, secs},
};
use serde_json::Value;

use crate::{
    commands::{list, on, text},
    failure::Failure,
    remote::{ANSWER_MAX, FAILOVER_TIMEOUT, Remote, RemoteFlags, all, parsed},
};

const ROUTE: &str = "/master/trusted-frameworks";

/// How long to wait for a framework that the master does not know, and that may have just started.
const START_TIMEOUT: Duration = secs(2);

/// What a master knows of the frameworks with one name.
struct Found {
    /// The id and address of each trusted one.
    trusted: Vec<(String, SocketAddr)>,
    /// Whether one may subscribe again shortly.
    disconnected: bool,
}

/// The address of the one trusted framework that has this name.
pub(crate) fn locate(name: &str, remote: &RemoteFlags) -> Result<SocketAddr, Failure> {
    on(remote, async |cluster| locate_in(name, cluster).await)
}

/// Like [`locate`], over an open connection.
pub(super) async fn locate_in(name: &str, cluster: &Remote) -> Result<SocketAddr, Failure> {
    let (clock, master) = (cluster.node.clock(), cluster.master);
    let started = clock.now();
    loop {
        let Found { trusted, disconnected } = find(name, cluster).await?;
        let timeout = if disconnected { FAILOVER_TIMEOUT } else { START_TIMEOUT };
        match trusted.as_slice() {
            [(_, address)] => return Ok(*address),
            [] if clock.now() - started < timeout => cluster.node.sleep(millis(250)).await,
            [] => {
                return Err(Failure::new(format!(
                    "{name} is not subscribed at {master}, or is not trusted; start `mesos {name}` with the cluster key \
                     or as a user with the grant `framework`, or set --{name}"
                )));
            }
            several => {
                let candidates: Vec<_> = several.iter().map(|(id, address)| format!("{id} at {address}")).collect();
                return Err(Failure::new(format!(
                    "several frameworks at {master} are named {name}: {}; choose one with --{name} HOST:PORT",
                    candidates.join(", ")
                )));
            }
        }
    }
}

async fn find(name: &str, cluster: &Remote) -> Result<Found, Failure> {
    let Some(response) = cluster.get_optional(ROUTE).await? else { return find_at_old_master(name, cluster).await };
    let listed = parsed(cluster.master, ROUTE, &response)?;
    let named = list(&listed, "frameworks").filter(|framework| framework["name"] == name);
    let trusted = named.filter_map(|framework| Some((text(framework, "id"), text(framework, "address").parse().ok()?)));
    Ok(Found { trusted: trusted.collect(), disconnected: list(&listed, "disconnected").any(|other| other == name) })
}

/// A master of release 0.2.0 has no users. There the role in a node's certificate decides, which a connection shows.
async fn find_at_old_master(name: &str, cluster: &Remote) -> Result<Found, Failure> {
    let state = cluster.json(cluster.master, "/master/frameworks").await?;
    let (active, inactive): (Vec<&Value>, Vec<&Value>) = list(&state, "frameworks")
        .filter(|framework| framework["name"] == name)
        .partition(|framework| framework["active"] == true);
    let mut candidates: Vec<(String, SocketAddr)> = active.into_iter().filter_map(id_and_address).collect();
    // An HTTP scheduler's stream is an actor of the master.
    candidates.retain(|(_, address)| *address != cluster.master);
    all(candidates.iter().map(|(_, address)| cluster.node.fetch(*address, Request::get("/health"), ANSWER_MAX))).await;
    let mut peers = cluster.node.connections();
    peers.retain(|peer| peer.linked && matches!(peer.role, Role::Framework | Role::Anyone));
    candidates.retain(|(_, address)| peers.iter().any(|peer| peer.peer == *address));
    Ok(Found { trusted: candidates, disconnected: !inactive.is_empty() })
}

fn id_and_address(framework: &Value) -> Option<(String, SocketAddr)> {
    let (_, node) = framework["pid"].as_str()?.rsplit_once('@')?;
    Some((text(framework, "id"), node.split('#').next()?.parse().ok()?))
}
