//! Reads that an endpoint makes with the identity of its caller.

use std::sync::Arc;

use super::{Access, Admitted, AnonymousAccess, Request, Response};
use crate::{
    management::http::{ON_BEHALF_OF, ORIGINAL_PATH, RAW_QUERY},
    node::{Node, NodeCore},
    runtime::role::Role,
};

/// Set by [`Request::for_administrator`]. HTTP clients cannot send this header name.
const FOR_ADMINISTRATOR: &str = ":for-administrator";

impl Request {
    /// Passes the principal of `caller` on to another node, which accepts it only from a master.
    #[must_use]
    pub fn on_behalf_of(mut self, caller: &Request) -> Request {
        let principal = caller.principal.as_ref().and_then(|principal| principal.value.clone());
        self.headers.remove(ON_BEHALF_OF);
        self.headers.extend(principal.map(|name| (ON_BEHALF_OF.to_owned(), name)));
        self
    }

    /// Lets a master call an [`Access::Operate`] route for an administrator that it has authenticated. The master gains no
    /// right by this, because it can issue an operator's certificate.
    #[must_use]
    #[doc(hidden)]
    pub fn for_administrator(mut self, caller: &Request) -> Request {
        self.headers.insert(FOR_ADMINISTRATOR.to_owned(), String::new());
        // The role and principal count only on the master's own node. Another node sets them from the connection.
        Request { role: Some(Role::Master), principal: caller.principal.clone(), ..self }.on_behalf_of(caller)
    }

    pub(super) fn is_for_administrator(&self) -> bool {
        self.role == Some(Role::Master) && self.principal.is_some() && self.headers.contains_key(FOR_ADMINISTRATOR)
    }
}

impl NodeCore {
    /// `caller` has passed the checks of a read endpoint. `target` supplies the path and query.
    async fn admit_as(self: &Arc<Self>, caller: &Request, target: Request) -> Result<Admitted, Response> {
        let mut headers = caller.headers.clone();
        headers.retain(|name, _| ![RAW_QUERY, ORIGINAL_PATH, "accept-encoding", "if-none-match"].contains(&name.as_str()));
        headers.extend(target.headers);
        headers.insert("accept".to_owned(), "application/json".to_owned());
        let (role, principal) = (caller.role, caller.principal.clone());
        // Without `asker`, large responses are not streamed.
        let admitted = self.route_and_admit(Request { headers, role, principal, ..target }, AnonymousAccess::Read).await?;
        match admitted.target.access {
            Access::Open | Access::Read if admitted.request.path != caller.path => Ok(admitted),
            _ => Err(Response::error(403, &format!("{} cannot be read through {}", admitted.request.path, caller.path))),
        }
    }

    pub(crate) async fn read_as(self: &Arc<Self>, caller: &Request, target: Request) -> Response {
        match self.admit_as(caller, target).await {
            Ok(admitted) => self.respond(admitted).await,
            Err(refusal) => refusal,
        }
    }
}

impl Node {
    /// Serves a `GET` of another read endpoint, such as `/master/tasks?limit=3`, with the identity of a routed request.
    pub async fn read_as(&self, caller: &Request, path: &str) -> Response {
        self.core.read_as(caller, Request::get(path)).await
    }

    /// Checks that the caller of a routed request may read another path, for an endpoint that shows the same data.
    ///
    /// # Errors
    /// The response with which that path would refuse the caller.
    pub async fn check_read(&self, caller: &Request, path: &str) -> Result<(), Response> {
        self.core.admit_as(caller, Request { path: path.to_owned(), ..Request::get("/") }).await.map(drop)
    }
}
