//! `/master/secrets`. No route returns a value.

use base64::{Engine, prelude::BASE64_STANDARD};
use futures_util::future::BoxFuture;
use libprocess::http::{Request, Response};
use mesos_access::acl::Action;
use mesos_access::balancers::StoredName;
use mesos_access::policy::{Grant, User};
use mesos_access::secrets::{MAX_VALUE_BYTES, SecretName};
use mesos_access::security::audit;
use mesos_access::{Approver, Denied};
use mesos_protocol::roles::Role;
use serde::Deserialize;
use serde_json::json;

use super::{Edit, generated};
use crate::access::{Services, balancers, body};

type Served = BoxFuture<'static, Result<Response, Response>>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Put {
    name: SecretName,
    /// In base64.
    value: String,
    /// Keeps the value of a secret that exists.
    #[serde(default)]
    if_absent: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Remove {
    name: StoredName,
}

fn memberships(user: &User) -> Vec<Role> {
    let roles = user.grants().into_iter().filter_map(|grant| match grant {
        Grant::Member { role, .. } => Some(role),
        _ => None,
    });
    roles.collect()
}

/// A user that may run frameworks in a role can read its secrets through a task, so it manages them. The exception is the
/// grant `framework`: a shared scheduler uses the secrets of all roles, but has no reason to change them.
fn authorize(approver: &Approver, name: &SecretName) -> Result<(), Denied> {
    let role = name.role();
    let manages = |user: &User| user.is_administrator() || memberships(user).iter().any(|own| role.is_within(own));
    if approver.is_under_policy() && !approver.user().is_some_and(manages) {
        let grant = Grant::Member { role: role.clone(), run_as: Default::default() };
        return Err(approver.missing_grant(&format!("changing the secret {name}"), &grant));
    }
    approver.check(Action::RegisterFrameworks, role.as_str())
}

pub(in crate::access) fn list(services: Services, request: Request) -> Served {
    Box::pin(async move {
        if !request.rest.is_empty() {
            return Err(crate::http::redirect::unserved(&request));
        }
        mesos_http::require_method(&request, &["GET"])?;
        let approver = Approver::of(&services.node, &request);
        let own_roles = approver.while_deploying().user().map(memberships).unwrap_or_default();
        // The tasks of a member or a deployer may also use the secrets of the roles above its own.
        let sees = |role: &Role| {
            let mut users_of_secret = own_roles.iter().filter(|own| own.is_within(role)).chain([role]);
            users_of_secret.any(|role| approver.allows(Action::ViewRoles, role.as_str()))
        };
        // With this, a caller can tell a missing secret from a hidden one.
        if let Some(role) = request.query.get("require_role") {
            let role = Role::new(role).map_err(|error| Response::error(400, &format!("require_role: {error}")))?;
            if !sees(&role) {
                return Err(Response::error(403, &format!("listing the secrets of {role} needs view_roles for that role")));
            }
        }
        let all: Vec<(StoredName, u64)> = services
            .replica
            .read(|state| state.access.secrets.values.iter().map(|(name, stored)| (name.clone(), stored.updated)).collect());
        let (mut of_roles, mut of_balancers) = (Vec::new(), Vec::new());
        let is_administrator = approver.allows_all(Action::Administer);
        for (name, updated) in all {
            let updated = jiff::Timestamp::from_second((updated / 1000) as i64).unwrap_or_default().to_string();
            match name {
                StoredName::OfRole(name) if sees(name.role()) => {
                    of_roles.push(json!({ "name": name, "role": name.role().as_str(), "updated": updated }));
                }
                StoredName::OfBalancers(name) if is_administrator => {
                    of_balancers.push(json!({ "name": name, "updated": updated }));
                }
                _ => {}
            }
        }
        let mut reply = json!({ "secrets": of_roles });
        if !of_balancers.is_empty() {
            reply["balancer_secrets"] = json!(of_balancers);
        }
        Ok(Response::json(&reply))
    })
}

pub(in crate::access) fn put(services: Services, request: Request) -> Served {
    Box::pin(async move {
        let Put { name, value, if_absent } = body(&request)?;
        let approver = Approver::of(&services.node, &request);
        if if_absent {
            // A shared scheduler generates the passwords of its users' services.
            approver.check(Action::RegisterFrameworks, name.role().as_str())?;
        } else if request.role == Some(libprocess::Role::Framework) {
            return Err(Response::error(403, "a framework may only create a secret; set if_absent"));
        } else {
            authorize(&approver, &name)?;
        }
        let value = BASE64_STANDARD.decode(value).map_err(|_| Response::error(400, "`value` must be in base64"))?;
        if value.is_empty() || value.len() > MAX_VALUE_BYTES {
            let why = format!("a secret must have 1 to {MAX_VALUE_BYTES} bytes, and this one has {}", value.len());
            return Err(Response::error(400, &why));
        }
        let mut reply = json!({ "name": name, "role": name.role().as_str() });
        if if_absent {
            audit(&request, "storing a secret unless it exists", &name);
            let created = services.vault.create(StoredName::OfRole(name.clone()), &value).await?;
            // It is in the query, which masters of release 0.6.0 ignore.
            if let Some((stack, updated)) = request.query.get("stack").zip(created) {
                generated::record(&services, name.clone(), stack, updated).await?;
            }
            // This discloses nothing new, because the caller may run tasks that read the whole value.
            if let Ok(stored) = services.vault.reveal(&name) {
                reply["is_plain"] = json!(is_plain(&stored));
            }
        } else {
            audit(&request, "storing a secret", &name);
            services.vault.put(StoredName::OfRole(name.clone()), &value).await?;
        }
        Ok(Response::json(&reply))
    })
}

/// Whether a value needs no quoting in any configuration file, once a final line break of up to two bytes is dropped.
fn is_plain(value: &[u8]) -> bool {
    let line_break = value.iter().rev().take(2).take_while(|byte| b"\r\n".contains(byte)).count();
    let text = &value[..value.len() - line_break];
    !text.is_empty() && text.iter().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(byte))
}

pub(in crate::access) fn remove(services: Services, request: Request) -> Served {
    Box::pin(async move {
        let Remove { name } = body(&request)?;
        let approver = Approver::of(&services.node, &request);
        let role = match &name {
            StoredName::OfRole(name) => {
                authorize(&approver, name)?;
                Some(name.role().as_str())
            }
            StoredName::OfBalancers(_) => {
                balancers::authorize(&approver)?;
                None
            }
        };
        audit(&request, "removing a secret", &name);
        services.vault.commit(Edit::Remove { name: name.clone() }).await?;
        Ok(Response::json(&json!({ "name": name, "role": role })))
    })
}
