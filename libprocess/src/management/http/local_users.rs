//! Access control between the users of one host, for unauthenticated HTTP on loopback.

use std::{collections::BTreeSet, fmt, io};

use nix::unistd::{Group, Uid, User};
use serde::{Deserialize, Serialize};

use super::{Request, Response, trimmed};
use crate::runtime::os::{blocking, process::Account};

/// Carries the [`LocalUser`] of a request. HTTP clients cannot send this header name, and it survives forwarding over QUIC.
const HEADER: &str = ":local-user";

/// Policy for [`Builder::local_users`](crate::Builder::local_users).
///
/// Root, the node's own user and the members of one group have full access. Other users may call only
/// [`Access::Open`](super::Access::Open) routes and the routes passed to [`allow`](LocalUsers::allow).
#[derive(Clone, Debug)]
pub struct LocalUsers {
    group: String,
    advice: String,
    allowed: BTreeSet<String>,
}

impl Default for LocalUsers {
    /// The group is `mesos`. Other users may read `/help` and the metrics.
    fn default() -> LocalUsers {
        let advice = "for full access, join the group mesos, or have the program call Builder::local_users";
        LocalUsers::new("mesos", advice).allow(["/help", "/metrics", "/metrics/snapshot", "/system/stats.json"])
    }
}

impl LocalUsers {
    /// Gives full access to `group`, which need not exist. `advice` ends each refusal and says how to get access.
    pub fn new(group: impl Into<String>, advice: impl Into<String>) -> LocalUsers {
        LocalUsers { group: group.into(), advice: advice.into(), allowed: BTreeSet::new() }
    }

    /// Opens these routes to all local users. Their handlers can narrow that with [`Request::restricted_user`].
    #[must_use]
    pub fn allow<'a>(mut self, routes: impl IntoIterator<Item = &'a str>) -> LocalUsers {
        self.allowed.extend(routes.into_iter().map(|route| trimmed(route).to_owned()));
        self
    }

    pub(super) fn allows(&self, route: &str) -> bool {
        self.allowed.contains(route)
    }

    /// Returns `None` if `uid` has full access. A failed lookup never grants access.
    pub(super) async fn restrict(&self, uid: Option<u32>) -> Option<LocalUser> {
        let group = self.group.clone();
        let name = match uid.map(Uid::from_raw) {
            Some(uid) if uid.is_root() || uid == Uid::effective() => return None,
            Some(uid) => match blocking::run(move || name_and_membership(uid, &group)).await {
                Ok((_, true)) => return None,
                Ok((name, false)) => Some(name),
                Err(_) => None,
            },
            None => None,
        };
        Some(LocalUser { uid, name, advice: self.advice.clone() })
    }
}

fn name_and_membership(uid: Uid, group: &str) -> io::Result<(String, bool)> {
    let account = Account::named(&User::from_uid(uid)?.ok_or(io::ErrorKind::NotFound)?.name)?;
    let member = Group::from_name(group).ok().flatten().is_some_and(|group| account.groups.contains(&group.gid.as_raw()));
    Ok((account.name, member))
}

/// A caller on loopback that does not have full access.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LocalUser {
    uid: Option<u32>,
    name: Option<String>,
    advice: String,
}

impl LocalUser {
    /// The owner of the caller's socket, or `None` if the lookup failed.
    pub fn uid(&self) -> Option<u32> {
        self.uid
    }

    /// The user's name, or `None` if the uid has no account.
    pub fn name(&self) -> Option<&str> {
        self.name.as_deref()
    }

    /// A 403 response that says this user may not do `action`, and how to get access.
    pub fn refuse(&self, action: &str) -> Response {
        Response::error(403, &format!("{self} may not {action}; {}", self.advice))
    }

    pub(super) fn attach(&self, request: &mut Request) {
        request.headers.insert(HEADER.to_owned(), serde_json::to_string(self).unwrap_or_default());
    }

    pub(super) fn detach(request: &mut Request) {
        request.headers.remove(HEADER);
    }
}

impl fmt::Display for LocalUser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.name, self.uid) {
            (Some(name), _) => write!(f, "local user {name}"),
            (None, Some(uid)) => write!(f, "local uid {uid}"),
            (None, None) => f.write_str("an unidentified local user"),
        }
    }
}

impl Request {
    /// The caller, if [`LocalUsers`] restricts it. `None` means that the caller has full access to the route.
    pub fn restricted_user(&self) -> Option<LocalUser> {
        self.headers.get(HEADER).map(|user| serde_json::from_str(user).unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Node;

    #[tokio::test]
    async fn plain_node_shows_other_users_only_help_and_metrics() {
        let node = Node::builder().threads(1).start().await.unwrap();
        for (path, status) in [("/health", 200), ("/help", 200), ("/metrics", 200), ("/inspect/tree", 403), ("/flags", 403)]
        {
            let mut request = Request::get(path);
            LocalUser::default().attach(&mut request);
            assert_eq!(node.handle_request(request).await.status, status, "{path}");
        }
    }
}
