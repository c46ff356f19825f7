//! Finds a framework through the selected master.

use std::{net::SocketAddr, time::Duration};

use libprocess::time::{millis, secs};

use super::Trusted;
use crate::{
    advice::{runs_locally, start_command},
    failure::Failure,
    identity::Identity,
    remote::{FAILOVER_TIMEOUT, Remote, RemoteFlags, decoded, on},
};

pub(super) const ROUTE: &str = "/master/trusted-frameworks";

/// How long to wait for a framework that the master does not know, and that may have just started.
const START_TIMEOUT: Duration = secs(2);

/// What a master knows of the frameworks with one name.
struct Found {
    /// The id and address of each trusted one.
    trusted: Vec<(String, SocketAddr)>,
    /// Whether one may subscribe again shortly.
    disconnected: bool,
}

/// The address of the one trusted framework that has this name, or else this value in its label `mesos.framework`.
pub fn locate(name: &str, remote: &RemoteFlags) -> Result<SocketAddr, Failure> {
    on(remote, async |cluster| locate_in(name, name, cluster).await)
}

/// Like [`locate`], over an open connection. Errors name `flag`, with which the user can give the address instead.
pub(super) async fn locate_in(name: &str, flag: &str, cluster: &Remote) -> Result<SocketAddr, Failure> {
    let (clock, master) = (cluster.node.clock(), *cluster.leader());
    let started = clock.now();
    loop {
        let Found { trusted, disconnected } = find(name, cluster).await?;
        let timeout = if disconnected { FAILOVER_TIMEOUT } else { START_TIMEOUT };
        match trusted.as_slice() {
            // A scheduler of release 0.3.0 that failed before it stored its first id has registered twice.
            [(_, address), others @ ..] if others.iter().all(|(_, other)| other == address) => return Ok(*address),
            [] if clock.now() - started < timeout => cluster.node.sleep(millis(250)).await,
            [] if is_missing_locally(name, cluster).await => {
                return Err(Failure::new(format!(
                    "{name} is not running at {master}; start `mesos local` with `--with {name}`, or run \
                     `{} --master {master}` beside it",
                    start_command(name)
                )));
            }
            [] => {
                return Err(Failure::new(format!(
                    "{name} is not subscribed at {master}, or is not trusted; run `{}` on a master, or with the \
                     token of a user that has the grant `framework`, or set --{flag}",
                    start_command(name)
                )));
            }
            several => {
                let candidates: Vec<_> = several.iter().map(|(id, address)| format!("{id} at {address}")).collect();
                return Err(Failure::new(format!(
                    "several frameworks at {master} are named {name}: {}; choose one with --{flag} HOST:PORT",
                    candidates.join(", ")
                )));
            }
        }
    }
}

/// Whether a cluster like that of `mesos local` lacks the framework, so that trust and grants cannot be the cause.
async fn is_missing_locally(name: &str, cluster: &Remote) -> bool {
    if !cluster.is_local() || !runs_locally(name) {
        return false;
    }
    let has_no_users = Identity::of(cluster).await.is_ok_and(|identity| !identity.enforced);
    // A name that matches no framework is returned as it is.
    has_no_users && cluster.framework_id(name).await.is_ok_and(|id| id == name)
}

async fn find(name: &str, cluster: &Remote) -> Result<Found, Failure> {
    let response = cluster.get_optional(ROUTE).await?;
    let listed = response.map(|response| decoded(cluster.master, ROUTE, &response)).transpose()?;
    Ok(choose(name, &listed.unwrap_or_default()))
}

/// Selects from the master's list of trusted frameworks. A name counts before a label.
fn choose(name: &str, listed: &Trusted) -> Found {
    let disconnected = listed.disconnected.iter().chain(&listed.disconnected_kinds).any(|other| other == name);
    let mut matching = Vec::from_iter(listed.frameworks.iter().filter(|one| one.name == name));
    // While a framework fails over, its users' requests must not go to another one of the same kind.
    if matching.is_empty() && !disconnected {
        matching.extend(listed.frameworks.iter().filter(|one| one.kind.as_deref() == Some(name)));
    }
    Found { trusted: matching.iter().map(|one| (one.id.clone(), one.address)).collect(), disconnected }
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;
    use serde_json::{Value, json};

    use super::*;

    fn chosen(listed: &Value) -> Vec<String> {
        choose("batch", &Trusted::deserialize(listed).unwrap()).trusted.into_iter().map(|(id, _)| id).collect()
    }

    #[test]
    fn name_counts_before_label() {
        let framework = |name: &str| json!({ "id": name, "name": name, "kind": "batch", "address": "127.0.0.1:1" });
        assert_eq!(
            chosen(&json!({ "disconnected": [], "frameworks": [framework("night"), framework("batch")] })),
            ["batch"]
        );
        assert_eq!(
            chosen(&json!({ "disconnected": [], "frameworks": [framework("night"), framework("day")] })),
            ["night", "day"]
        );
        for field in ["disconnected", "disconnected_kinds"] {
            assert!(
                chosen(&json!({ "disconnected": [], "frameworks": [framework("night")], field: ["batch"] })).is_empty(),
                "{field}"
            );
        }
    }
}
