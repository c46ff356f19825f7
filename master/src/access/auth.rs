//! `/master/auth`: what every authenticated caller may ask about itself, and do with its own password.

use std::net::{Ipv4Addr, SocketAddr};

use futures_util::future::BoxFuture;
use libprocess::http::{Request, Response};
use mesos_access::acl::Action;
use mesos_access::passwords::Refusal;
use mesos_access::security::Security;
use mesos_access::security::check_password_is_current;
use mesos_access::withdrawals::UsersHeld;
use mesos_access::{Approver, Caller};
use mesos_protocol::roles::Role;
use serde::Deserialize;
use serde_json::json;

use super::users::Change;
use super::{Services, body, logouts, user_api};
use crate::replicated::Replicated;

/// Refuses a request whose password or certificate has been revoked since the gate admitted it. A handler that hands out access
/// needs this, because the gate's policy follows the log with a delay.
pub(super) fn check_not_revoked(state: &Replicated, request: &Request) -> Result<(), Response> {
    let caller = Caller::of(request);
    let Some(name) = caller.name() else { return Ok(()) };
    let users = &state.access.users;
    check_password_is_current(request, users.get(name))?;
    if request.is_from_login() && request.peer_token_issued().is_some_and(|issued| logouts::has_ended(state, name, issued)) {
        return Err(Response::error(401, &format!("this login of {name} has ended; log in again")));
    }
    let Some(revoked) = state.identities.revoked.get(name) else { return Ok(()) };
    let has_old_certificate = request.peer_token_issued().is_some_and(|issued| issued <= *revoked);
    let is_removed = users.get(name).is_none() && !users.is_empty() && !caller.holds_key();
    if has_old_certificate || is_removed {
        return Err(Response::error(401, &format!("the access of {name} has been revoked; log in again")));
    }
    Ok(())
}

pub(super) fn serve(services: Services, request: Request) -> BoxFuture<'static, Result<Response, Response>> {
    Box::pin(async move {
        mesos_http::require_method(&request, &["GET"])?;
        match request.rest.as_str() {
            "" | "/whoami" => Ok(whoami(&services, &request)),
            "/can-i" => can_i(&services, &request),
            _ => Err(crate::http::redirect::unserved(&request)),
        }
    })
}

fn whoami(Services { node, .. }: &Services, request: &Request) -> Response {
    let (caller, policy) = (Caller::of(request), Security::of(node).policy());
    let user = caller.name().and_then(|name| Some(user_api::describe(name, policy.users.get(name)?)));
    let mut body =
        json!({ "principal": caller.name(), "holds_key": caller.holds_key(), "enforced": policy.enforced, "user": user });
    if Security::of(node).holds_users() {
        body["users_held"] = json!(UsersHeld.to_string());
    }
    Response::json(&body)
}

/// Deploying a stack takes several actions, and is not one that an ACL can name.
const DEPLOY: &str = "deploy";

enum Question<'a> {
    Deploy(&'a Role),
    Action(Action),
}

fn can_i(Services { node, .. }: &Services, request: &Request) -> Result<Response, Response> {
    let parameter = |name: &str| request.query.get(name).map(String::as_str);
    let invalid = |why: String| Response::error(400, &why);
    if let Some(unknown) = request.query.keys().find(|key| !["action", "object", "role", "user"].contains(&key.as_str())) {
        return Err(invalid(format!("unknown parameter {unknown:?}; use action, object, role and user")));
    }
    let role = parameter("role").map(Role::new).transpose().map_err(|error| invalid(error.to_string()))?;
    let question = match (parameter("action"), &role) {
        (Some(DEPLOY), Some(role)) => Question::Deploy(role),
        (Some(DEPLOY), None) => return Err(invalid(format!("the action {DEPLOY} needs a role; name one"))),
        (key, _) => Question::Action(key.and_then(Action::from_key).ok_or_else(|| {
            let keys: Vec<_> = Action::ALL.iter().map(|action| action.key()).collect();
            invalid(format!("`action` must be one of {DEPLOY}, {}", keys.join(", ")))
        })?),
    };

    let mut caller = Caller::of(request);
    if let Some(other) = parameter("user").filter(|other| caller.holds_key() || caller.name() != Some(*other)) {
        Approver::of(node, request).check_all(Action::Administer)?;
        caller = Caller::new(Some(other), false);
    }
    let approver = Approver::on(node).for_caller(&caller);
    let decision = match question {
        Question::Deploy(role) => approver.check_deploy(role, parameter("object")),
        Question::Action(action) => {
            let object = parameter("object").or(parameter("role").filter(|_| action.object() == "roles"));
            let checked = match object {
                Some(object) => approver.check_in(action, role.as_ref(), object),
                None => approver.check_all_in(action, role.as_ref()),
            };
            checked.map(|()| approver.deciding_grant(action, role.as_ref(), object))
        }
    };
    let reason = match &decision {
        Err(denied) => denied.to_string(),
        Ok(Some(grant)) => format!("the grant `{grant}` allows it"),
        Ok(None) if Security::of(node).policy().enforced => "the policy does not restrict holders of the cluster key".into(),
        Ok(None) if approver.is_enforcing() => "--acls allows it, and the cluster has no users".into(),
        Ok(None) => "the cluster has no users and no ACLs".into(),
    };
    Ok(Response::json(&json!({ "allowed": decision.is_ok(), "principal": caller.name(), "reason": reason })))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewPassword {
    /// The default is the caller.
    name: Option<String>,
    password: String,
    /// Required unless the caller is an administrator, so that a stolen token cannot take over the account.
    current: Option<String>,
}

pub(super) fn password(services: Services, request: Request) -> BoxFuture<'static, Result<Response, Response>> {
    Box::pin(async move {
        let NewPassword { name, password, current } = body(&request)?;
        let (caller, node) = (Caller::of(&request), &services.node);
        let name = name.or(caller.name().map(str::to_owned)).ok_or_else(|| Response::error(400, "name the user"))?;
        match current {
            Some(current) if caller.name() == Some(name.as_str()) => verify(&services, &request, &name, &current).await?,
            Some(_) => return Err(Response::error(400, "`current` is only for changing your own password")),
            None => Approver::of(node, &request).check_all(Action::Administer).map_err(|denied| {
                Response::error(403, &format!("setting a password needs the current one, or an administrator: {denied}"))
            })?,
        }
        let hash = services.passwords.hash(node, password).await?;
        user_api::edit(&services, &request, name, Change::SetPassword(hash)).await
    })
}

async fn verify(services: &Services, request: &Request, name: &str, password: &str) -> Result<(), Response> {
    let address = request.asker.as_deref().and_then(|asker| asker.parse::<SocketAddr>().ok());
    let source = address.map_or(Ipv4Addr::LOCALHOST.into(), |address| address.ip());
    match services.passwords.check(&services.node, name, password, source).await {
        Ok(_) => Ok(()),
        Err(Refusal::Wrong) => Err(Response::error(403, "the current password is wrong")),
        Err(refusal @ Refusal::Throttled { .. }) => Err(Response::error(429, &refusal.to_string())),
        Err(refusal) => Err(Response::error(503, &refusal.to_string())),
    }
}
