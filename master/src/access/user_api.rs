//! `/master/users`. The gate admits only administrators.

use std::collections::BTreeSet;

use futures_util::future::BoxFuture;
use libprocess::http::{Request, Response};
use libprocess::{Role, collections::Collect};
use mesos_access::policy::{Grant, User};
use mesos_access::security::{Security, audit};
use serde::Deserialize;
use serde_json::{Value, json};

use super::log::{self, Entry};
use super::users::{Change, Edit};
use super::withdrawals::{self, Withdrawal};
use super::{Services, auth, body};

type Served = BoxFuture<'static, Result<Response, Response>>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Add {
    name: String,
    password: Option<String>,
    #[serde(default)]
    grants: Vec<Grant>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Remove {
    name: String,
    #[serde(default)]
    disable_policy: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Grants {
    name: String,
    grants: Vec<Grant>,
}

pub(super) fn describe(name: &str, user: &User) -> Value {
    json!({ "name": name, "has_password": user.password_set.is_some(), "grants": user.grants() })
}

pub(super) fn list(services: Services, request: Request) -> Served {
    Box::pin(async move {
        if !request.rest.is_empty() {
            return Err(crate::http::redirect::unserved(&request));
        }
        mesos_http::require_method(&request, &["GET"])?;
        let mut users = Vec::new();
        for (name, user) in services.replica.read(|state| state.access.users.changed_since(0)) {
            let mut described = describe(&name, &user);
            if services.replica.read(|state| state.access.users.is_locked(&name)) {
                described["locked"] = true.into();
            }
            users.push(described);
        }
        Ok(Response::json(&json!({ "users": users, "without_user": principals_without_user(&services) })))
    })
}

pub(super) fn add(services: Services, request: Request) -> Served {
    Box::pin(async move {
        let Add { name, password, grants } = body(&request)?;
        if services.node.gate::<Security>().is_none() {
            return Err(Response::error(409, "this master's program has its own gate, so it cannot enforce a policy"));
        }
        let hash = match password {
            Some(password) => Some(services.passwords.hash(&services.node, password).await?),
            None => None,
        };
        edit(&services, &request, name, Change::Add { hash, grants }).await
    })
}

pub(super) fn remove(services: Services, request: Request) -> Served {
    Box::pin(async move {
        let Remove { name, disable_policy } = body(&request)?;
        edit(&services, &request, name, Change::Remove { disable_policy }).await
    })
}

pub(super) fn grant(services: Services, request: Request) -> Served {
    Box::pin(async move {
        let Grants { name, grants } = body(&request)?;
        edit(&services, &request, name, Change::Grant(grants)).await
    })
}

pub(super) fn revoke(services: Services, request: Request) -> Served {
    Box::pin(async move {
        let Grants { name, grants } = body(&request)?;
        edit(&services, &request, name, Change::Revoke(grants)).await
    })
}

/// Commits a change, and responds with the user as it is now.
pub(super) async fn edit(
    services: &Services,
    request: &Request,
    name: String,
    change: Change,
) -> Result<Response, Response> {
    let Services { node, replica, passwords, .. } = services;
    let _only_edit = passwords.lock_users().await;
    replica.read(|state| auth::check_not_revoked(state, request))?;
    let edit = Edit { name: name.clone(), time: node.clock().since_epoch().as_millis() as u64, change };
    // Also checked when it is applied. This keeps a refused edit out of the log, where older masters could not read it.
    replica.read(|state| state.access.users.check(&edit, &state.identities)).map_err(|why| Response::error(409, &why))?;
    audit(request, "editing a user", format_args!("{name}: {:?}", edit.change));
    let withdrawn = Withdrawal::of_edit(&edit);
    log::commit(node, replica, Entry::Users(edit)).await?;
    withdrawals::remember(services, withdrawn).await;
    let (user, enforced) = replica.read(|state| {
        let users = &state.access.users;
        (users.get(&name).map(|user| describe(&name, user)), !users.is_empty())
    });
    Ok(Response::json(&json!({ "user": user, "enforced": enforced, "without_user": principals_without_user(services) })))
}

/// The connected frameworks and operators that the policy refuses, because they have a token but no user.
fn principals_without_user(Services { node, replica, .. }: &Services) -> BTreeSet<String> {
    let peers = node.peer_certificates().into_iter().filter(|peer| peer.role != Role::Agent);
    let mut principals: BTreeSet<String> = peers.filter_map(|peer| peer.principal).collect_set();
    replica.read(|state| principals.retain(|name| state.access.users.get(name).is_none()));
    principals
}
