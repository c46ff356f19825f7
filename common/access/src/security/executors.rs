//! The tokens with which custom executors authenticate to their agent.

use std::sync::Arc;

use futures_util::FutureExt;
use libprocess::Clock;
use libprocess::http::{Authentication, Authenticator, Jwt, Request};
use mesos_protocol::ids::{ContainerId, ExecutorId, FrameworkId};
use serde_json::{Map, json};

use super::Security;

/// Issues and verifies executor tokens.
pub struct ExecutorTokens(Arc<Jwt>);

impl ExecutorTokens {
    /// Derives the signing key from `--jwt_secret_key`, so that an executor's token never passes as an operator's.
    ///
    /// # Errors
    /// The key is too short.
    pub fn new(key: &[u8], clock: Clock) -> Result<ExecutorTokens, String> {
        const REALM: &str = "mesos-agent-executor";
        let derived = Jwt::new(REALM, key, clock.clone())?.sign(&Map::new());
        Ok(ExecutorTokens(Arc::new(Jwt::new(REALM, derived.as_bytes(), clock)?)))
    }

    /// The token of one executor run. It does not expire, and is useless once the container is gone.
    pub fn issue(&self, framework: &FrameworkId, executor: &ExecutorId, container: &ContainerId) -> String {
        let claims = [("fid", json!(framework)), ("eid", json!(executor)), ("cid", json!(container.as_str()))];
        self.0.sign(&claims.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
    }

    /// The executor API requires a token. The operator API accepts one.
    pub(super) fn authenticator(&self, request: &Request) -> Option<Arc<dyn Authenticator>> {
        let applies =
            request.path.starts_with("/api/v1/executor") || request.path == "/api/v1" && self.container(request).is_some();
        applies.then(|| self.0.clone() as Arc<dyn Authenticator>)
    }

    pub(super) fn container(&self, request: &Request) -> Option<String> {
        match self.0.authenticate(request).now_or_never()? {
            Authentication::Principal(mut principal) => principal.claims.remove("cid"),
            _ => None,
        }
    }
}

/// The id of the container whose executor token the request carries.
pub fn executor_container(node: &libprocess::Node, request: &Request) -> Option<String> {
    node.gate::<Security>()?.executor_tokens.as_ref()?.container(request)
}
