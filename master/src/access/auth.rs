//! `/master/auth`: what every authenticated caller may ask about itself, and do with its own password and tokens.

use std::net::{Ipv4Addr, SocketAddr};

use futures_util::future::BoxFuture;
use libprocess::http::{Request, Response};
use libprocess::time::secs;
use mesos_access::acl::Action;
use mesos_access::internal::call_tokens::CallToken;
use mesos_access::passwords::Refusal;
use mesos_access::security::{Security, audit};
use mesos_access::{Approver, Caller};
use mesos_protocol::internal::task_nodes::MAX_NAME_BYTES;
use mesos_protocol::roles::Role;
use serde::Deserialize;
use serde_json::json;

use super::users::Change;
use super::{Services, body, user_api};

const MAX_TOKEN_DAYS: u64 = 3650;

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
    Response::json(
        &json!({ "principal": caller.name(), "holds_key": caller.holds_key(), "enforced": policy.enforced, "user": user }),
    )
}

fn can_i(Services { node, .. }: &Services, request: &Request) -> Result<Response, Response> {
    let parameter = |name: &str| request.query.get(name).map(String::as_str);
    let invalid = |why: String| Response::error(400, &why);
    if let Some(unknown) = request.query.keys().find(|key| !["action", "object", "role", "user"].contains(&key.as_str())) {
        return Err(invalid(format!("unknown parameter {unknown:?}; use action, object, role and user")));
    }
    let action = parameter("action").and_then(Action::from_key).ok_or_else(|| {
        let keys: Vec<_> = Action::ALL.iter().map(|action| action.key()).collect();
        invalid(format!("`action` must be one of {}", keys.join(", ")))
    })?;
    let role = parameter("role").map(Role::new).transpose().map_err(|error| invalid(error.to_string()))?;
    let object = parameter("object").or(parameter("role").filter(|_| action.object() == "roles"));

    let mut caller = Caller::of(request);
    if let Some(other) = parameter("user").filter(|other| caller.holds_key() || caller.name() != Some(*other)) {
        Approver::of(node, request).check_all(Action::Administer)?;
        caller = Caller::new(Some(other), false);
    }
    let approver = Approver::on(node).for_caller(&caller);
    let decision = match object {
        Some(object) => approver.check_in(action, role.as_ref(), object),
        None => approver.check_all_in(action, role.as_ref()),
    };
    let reason = match (&decision, approver.deciding_grant(action, role.as_ref(), object)) {
        (Err(denied), _) => denied.to_string(),
        (Ok(()), Some(grant)) => format!("the grant `{grant}` allows it"),
        (Ok(()), None) if Security::of(node).policy().enforced => {
            "the policy does not restrict holders of the cluster key".into()
        }
        (Ok(()), None) if approver.is_enforcing() => "--acls allows it, and the cluster has no users".into(),
        (Ok(()), None) => "the cluster has no users and no ACLs".into(),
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

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewCallToken {
    /// The stable name of the nodes.
    name: String,
    lifetime_seconds: u64,
    /// The default is the caller.
    user: Option<String>,
}

/// The stack need not exist yet, since the user's rights are checked at each call.
pub(super) fn call_token(services: Services, request: Request) -> BoxFuture<'static, Result<Response, Response>> {
    Box::pin(async move {
        let NewCallToken { name, lifetime_seconds, user } = body(&request)?;
        let node = &services.node;
        let invalid = |why: &str| Response::error(400, why);
        if name.is_empty() || name.len() > MAX_NAME_BYTES || name.rsplit(':').next().is_some_and(|last| last.contains('/')) {
            return Err(invalid("name a stack, as in shop or eng:shop, or one of its services, as in shop.node"));
        }
        if !(1..=MAX_TOKEN_DAYS * 86_400).contains(&lifetime_seconds) {
            return Err(invalid(&format!("a token's lifetime must be between 1 second and {MAX_TOKEN_DAYS} days")));
        }
        let caller = Caller::of(&request);
        if user.is_some() && user.as_deref() != caller.name() {
            Approver::of(node, &request).check_all(Action::Administer)?;
        }
        let principal = user.or(caller.name().map(str::to_owned));
        let policy = Security::of(node).policy();
        if policy.enforced && !principal.as_ref().is_some_and(|name| policy.users.contains_key(name)) {
            return Err(invalid("a token has the rights of a user; name one of `mesos user list` with --as"));
        }
        let issued = node.clock().since_epoch();
        let token = CallToken { principal, name, issued, expires: issued + secs(lifetime_seconds) };
        let text = token.sign(node).ok_or_else(|| invalid("the cluster runs with --insecure, so calls need no token"))?;
        let user = token.principal.as_deref().unwrap_or("anyone");
        audit(&request, "issuing a call token", format_args!("{} as {user}", token.name));
        Ok(Response::json(&json!({ "token": text, "expires": token.expires.as_secs() })))
    })
}
