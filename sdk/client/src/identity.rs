//! Who a command's caller is to the masters, and the role and user that a member's tasks get by default.

use mesos_access::policy::{Grant, User};
use mesos_protocol::roles::Role;
use serde::{Deserialize, Serialize};

use crate::{failure::Failure, remote::Remote};

const WHOAMI: &str = "/master/auth/whoami";

/// The response of `/master/auth/whoami`.
#[derive(Deserialize, Serialize)]
pub struct Identity {
    pub principal: Option<String>,
    pub holds_key: bool,
    /// Whether the cluster has users.
    pub enforced: bool,
    pub user: Option<Account>,
}

/// A user, as the masters describe it.
#[derive(Deserialize, Serialize)]
pub struct Account {
    pub name: String,
    pub has_password: bool,
    /// Whether a restore has brought back an outdated password, which no longer works.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub locked: bool,
    pub grants: Vec<Grant>,
}

impl Account {
    pub fn is_administrator(&self) -> bool {
        self.grants.contains(&Grant::Administrator)
    }

    /// The grants as `mesos grant` takes them.
    pub fn grants_text(&self) -> String {
        if self.grants.is_empty() {
            return "none".to_owned();
        }
        self.grants.iter().map(Grant::to_string).collect::<Vec<_>>().join("; ")
    }

    /// The grants, unless they cover all roles.
    pub fn as_member(&self) -> Option<User> {
        let mut user = User::default();
        for grant in &self.grants {
            user.grant(grant);
        }
        (!user.serves_all_roles()).then_some(user)
    }
}

impl Identity {
    /// Asks the leader.
    pub async fn of(cluster: &Remote) -> Result<Identity, Failure> {
        decode(cluster.json(cluster.master, WHOAMI).await?)
    }
}

/// Reads a master's reply.
pub fn decode<T: serde::de::DeserializeOwned>(reply: serde_json::Value) -> Result<T, Failure> {
    serde_json::from_value(reply)
        .map_err(|error| Failure::new(format!("cannot read the master's reply: {error}; use a `mesos` of its version")))
}

/// Fills in a member's only role and only run-as user.
pub async fn apply_member_defaults(cluster: &Remote, role: &mut Option<Role>, user: &mut Option<String>) {
    // A node without a principal holds the cluster key, so the policy does not apply to it.
    if cluster.node.principal().is_none() || (role.is_some() && user.is_some()) {
        return;
    }
    // A problem is reported when the framework subscribes.
    let identity = cluster.json(cluster.master, WHOAMI).await.and_then(decode::<Identity>);
    let Some(member) = identity.ok().and_then(|identity| identity.user?.as_member()) else { return };
    if role.is_none() {
        *role = member.only_role();
    }
    if user.is_none() {
        // With a role that it may not use, the refusal should be about that role and not about the local user.
        let run_as =
            member.only_run_as(&role.clone().unwrap_or_default()).or_else(|| member.only_run_as(&member.only_role()?));
        // The right to run as root includes the local user, which is the safer default.
        *user = run_as.filter(|name| name != "root");
    }
}
