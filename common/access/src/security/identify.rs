//! Authenticates HTTP callers while the cluster has users, and the bearers of call tokens.

use std::{
    future::ready,
    net::{Ipv4Addr, SocketAddr},
};

use futures_util::FutureExt;
use libprocess::{
    Node,
    http::{
        Authentication, BoxedFuture, Principal, Request, Response,
        calls::{Failure, user_tokens},
    },
};
use mesos_protocol::messages::task_nodes::MASTER_CALL_ROUTE;

use super::{SCHEDULER_API, Security};
use crate::{call_tokens, messages, passwords::Refusal, policy::User, withdrawals::UsersHeld};

/// One realm for all daemons, because they take the same passwords.
const CHALLENGE: &str = r#"Basic realm="mesos""#;

/// When the password that authenticated a principal was set.
const PASSWORD_SET_CLAIM: &str = "mesos_password_set";

fn unauthorized(why: &str) -> Response {
    let mut response = Response::error(401, why);
    response.headers.insert("www-authenticate".to_owned(), CHALLENGE.to_owned());
    response
}

/// Refuses a request whose password has been replaced since it was checked. `user` is the caller's user as it is now.
pub fn check_password_is_current(request: &Request, user: Option<&User>) -> Result<(), Response> {
    let claim = request.principal.as_ref().and_then(|principal| principal.claims.get(PASSWORD_SET_CLAIM));
    let Some(checked) = claim.and_then(|time| time.parse::<u64>().ok()) else { return Ok(()) };
    // The leader checks passwords, so this node may not know of the newest one yet.
    match user.and_then(|user| user.password_set) {
        Some(current) if current > checked => Err(unauthorized("the password has been changed; use the new one")),
        _ => Ok(()),
    }
}

/// A call token counts only for calls, whose handler checks its scope.
pub(super) fn by_call_token(node: &Node, request: &Request) -> Option<BoxedFuture<Result<Principal, Response>>> {
    let is_call = request.path.strip_prefix(MASTER_CALL_ROUTE).is_some_and(|rest| rest.starts_with('/'));
    if is_call && let Err(refusal) = user_tokens::refuse_if_given(request) {
        return Some(ready(Err(refusal.into())).boxed());
    }
    let token = call_tokens::bearer(request)?;
    let principal = match is_call {
        true => call_tokens::verify(node, token),
        false => Err("this token is only for calls, at /call/STACK/".to_owned()),
    };
    Some(ready(principal.map_err(|why| Failure::not_handled(401, why).into())).boxed())
}

pub(super) fn under_policy(
    security: &Security,
    node: &Node,
    request: &Request,
) -> Option<BoxedFuture<Result<Principal, Response>>> {
    let policy = security.policy();
    if !policy.enforced || security.has_executor_token(request) {
        return None;
    }
    let for_schedulers = security.scheduler_authenticator.iter().filter(|_| request.path.starts_with(SCHEDULER_API));
    for authenticator in security.own_authenticator.iter().chain(for_schedulers) {
        if let Some(Authentication::Principal(principal)) = authenticator.authenticate(request).now_or_never() {
            return Some(ready(Ok(principal)).boxed());
        }
    }
    // Without a challenge, a browser does not ask for a password.
    if security.owning_role.get().is_some() {
        let why = "this scheduler is a member's program, so it takes no passwords; use `mesos call`";
        return Some(ready(Err(Response::error(403, why))).boxed());
    }
    let Some(credential) = request.basic_credential() else {
        return Some(ready(Err(unauthorized("this cluster requires a user name and password"))).boxed());
    };
    // Before the check, which would count the attempt as a failed login.
    if security.holds_users() {
        return Some(ready(Err(Response::error(503, &UsersHeld.to_string()))).boxed());
    }
    let address = request.asker.as_deref().and_then(|asker| asker.parse::<SocketAddr>().ok());
    let source = address.map_or(Ipv4Addr::LOCALHOST.into(), |address| address.ip());
    let name = credential.principal().to_owned();
    let password_set = policy.users.get(&name).and_then(|user| user.password_set);
    let checking = security.logins.check(node, &credential, source, password_set, || {
        messages::check_password(node.clone(), node.address(), credential.clone(), source).boxed()
    });
    Some(Box::pin(async move {
        match checking.await {
            Ok(set) => {
                Ok(Principal { value: Some(name), claims: [(PASSWORD_SET_CLAIM.to_owned(), set.to_string())].into() })
            }
            Err(refusal @ Refusal::Wrong) => Err(unauthorized(&refusal.to_string())),
            Err(refusal @ Refusal::Throttled { seconds }) => {
                let mut response = Response::error(429, &refusal.to_string());
                response.headers.insert("retry-after".to_owned(), seconds.to_string());
                Err(response)
            }
            Err(refusal) => Err(Response::error(503, &refusal.to_string())),
        }
    }))
}
