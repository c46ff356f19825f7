//! Authenticates the caller of a route, and checks that it may call it.

use std::sync::Arc;

use super::{Admitted, AnonymousAccess, Found, admits};
use crate::{
    management::http::{
        Access, LocalUser, Request, Response, calls,
        guards::{Authentication, Principal},
        trimmed,
    },
    node::{Node, NodeCore},
};

/// Marks a request whose caller may write only with credentials. HTTP clients cannot send this header name.
const UNTRUSTED: &str = ":untrusted";

/// Whether a browser marked the request as cross-site. Browsers set this header for requests to their own machine, and a
/// page cannot remove it.
fn is_of_another_site(request: &Request) -> bool {
    request.headers.get("sec-fetch-site").is_some_and(|site| !matches!(site.as_str(), "same-origin" | "none"))
}

impl NodeCore {
    /// Routes and authorises a request, without reading its body.
    pub(in crate::management::http) async fn route_and_admit(
        self: &Arc<Self>,
        mut request: Request,
        anonymous: AnonymousAccess,
    ) -> Result<Admitted, Response> {
        request.path.truncate(trimmed(&request.path).len());
        if request.path.split('/').any(|element| element == "..") {
            return Err(Response::error(404, "a path must not contain `..`"));
        }
        if let Some(objection) = self.http().guards.objection(&request) {
            return Err(objection);
        }
        let Found { path, rest, target } = self.require_route(&request.path)?;
        // A disabled endpoint must stay disabled under any alias.
        let whole = if path == "/" { rest.clone() } else { format!("{path}{rest}") };
        if whole != request.path {
            let original = std::mem::replace(&mut request.path, whole);
            request.headers.insert(crate::management::http::ORIGINAL_PATH.to_owned(), original);
            if let Some(objection) = self.http().guards.objection(&request) {
                return Err(objection);
            }
        }
        calls::take_token_from_url(self, &mut request)?;
        if request.headers.contains_key(crate::management::http::tls::PLAINTEXT) && target.access != Access::Open {
            return Err(Response::error(403, "this endpoint requires TLS; use https://"));
        }
        let gate = self.http().gate.get().filter(|_| target.access != Access::Open);
        if let Some(delay) = gate.and_then(|gate| gate.delay(&Node::from_core(self.clone()), &path, &request)) {
            delay.await?;
        }
        let was_restricted = request.restricted_user().is_some();
        let admitted = if request.peer_principal().is_some() { &self.http().enrolled } else { &self.http().key_holders };
        if request.role.is_none() || admitted.read().get(&path).copied() != request.role {
            self.admit(&mut request, target.access, anonymous).await?;
        }
        request.headers.remove(UNTRUSTED);
        let trusted = anonymous == AnonymousAccess::All && was_restricted == request.restricted_user().is_some();
        if !trusted && !admits(Access::Write, request.role, AnonymousAccess::Nothing) {
            request.headers.insert(UNTRUSTED.to_owned(), String::new());
        }
        if let Some(user) = request.restricted_user()
            && target.access != Access::Open
            && self.settings().local_users.as_ref().is_some_and(|policy| !policy.allows(&path))
        {
            return Err(user.refuse(&format!("use {path}")));
        }
        if let Some(gate) = self.http().gate.get() {
            gate.authorize(&Node::from_core(self.clone()), &path, target.access, &mut request)?;
        }
        for may in self.http().guards.callbacks(&path) {
            if !may(&request).await {
                return Err(Response::error(403, "the caller is not authorised for this request"));
            }
        }
        request.rest = rest;
        Ok(Admitted { request, route: path, target })
    }

    /// Lets the gate withdraw an admission that was made before the request's body was read.
    pub(in crate::management::http) fn readmit(self: &Arc<Self>, admitted: &mut Admitted) -> Result<(), Response> {
        let Some(gate) = self.http().gate.get() else { return Ok(()) };
        gate.reauthorize(&Node::from_core(self.clone()), &admitted.route, admitted.target.access, &mut admitted.request)
    }

    /// Authenticates the caller and checks the access level.
    async fn admit(
        self: &Arc<Self>,
        request: &mut Request,
        access: Access,
        anonymous: AnonymousAccess,
    ) -> Result<(), Response> {
        if matches!(access, Access::Write | Access::Operate)
            && is_of_another_site(request)
            && !self.http().calls.origins.admit(request)
        {
            let is_call = calls::is_call(request.original_path());
            let why = if is_call { calls::origins::REFUSAL } else { "cross-site requests may not change state" };
            return Err(Response::error(403, why));
        }
        if access == Access::Operate && request.is_for_administrator() {
            return Ok(());
        }
        let realm = self.settings().realms.of(access);
        if let Some(gate) = self.http().gate.get().filter(|_| request.role.is_none() && realm.is_some())
            && let Some(identifying) = gate.identify_caller(&Node::from_core(self.clone()), request)
        {
            request.principal = Some(identifying.await?);
            LocalUser::detach(request);
            return Ok(());
        }
        // Credentials for writing also give full read access to a caller that lacks it.
        let elevates = access == Access::Read
            && request.headers.contains_key("authorization")
            && (request.restricted_user().is_some() || !admits(access, request.role, anonymous));
        let fallback = || self.http().guards.authenticator(self.settings().realms.of(Access::Write)).filter(|_| elevates);
        let of_gate = || self.http().gate.get()?.authenticator(request);
        // A caller with a certificate is already authenticated.
        let authenticator = if request.role.is_none() {
            of_gate().or_else(|| self.http().guards.authenticator(realm)).or_else(fallback)
        } else {
            None
        };
        let Some(authenticator) = authenticator else {
            return admits(access, request.role, anonymous).then_some(()).ok_or_else(|| {
                let why = match access {
                    _ if request.peer_principal().is_some() => "this endpoint needs a join token with the role operator",
                    Access::Operate => "only operators may control actors; use the `mesos` command with the cluster's key",
                    _ => {
                        "this endpoint requires authentication; use the `mesos` command with the cluster's key, or connect to \
                         localhost on this machine; clients of a proxy need a user and a password"
                    }
                };
                Response::error(403, why)
            });
        };
        match authenticator.authenticate(request).await {
            Authentication::Principal(Principal { value: None, claims }) if claims.is_empty() => {
                Err(Response::error(500, "the authenticator returned an empty principal"))
            }
            Authentication::Principal(principal) => {
                request.principal = Some(principal);
                LocalUser::detach(request);
                Ok(())
            }
            Authentication::Unauthorized(challenge) => {
                let mut response = Response::error(401, "missing or invalid credentials");
                response.headers.insert("www-authenticate".to_owned(), challenge);
                Err(response)
            }
            Authentication::Forbidden(why) => Err(Response::error(403, &why)),
            Authentication::Failed(why) => Err(Response::error(500, &why)),
        }
    }
}

impl Node {
    /// Checks a routed request as an [`Access::Write`] route would, for routes that serve both reads and writes. The handler
    /// must still check [`Request::restricted_user`].
    ///
    /// # Errors
    /// The 401 or 403 response for the caller.
    pub async fn require_write(&self, request: &mut Request) -> Result<(), Response> {
        let anonymous =
            if request.headers.contains_key(UNTRUSTED) { AnonymousAccess::Nothing } else { AnonymousAccess::All };
        self.core.admit(request, Access::Write, anonymous).await
    }
}
