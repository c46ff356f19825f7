//! The port on which a task takes calls with JSON. The leading master checks call tokens, and the parents of user tokens.

#[cfg(test)]
mod tests;
mod tokens;

use std::{
    env,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    sync::Arc,
};

use libprocess::{
    http::{
        Authentication, Authenticator, BoxedFuture, Principal, Request,
        calls::{self, Failure, Revocable, user_tokens},
    },
    os::limits,
    prelude::*,
};
use mesos_node::link::Link;
use mesos_protocol::messages::task_nodes::{CALL_PORT_VARIABLE, Refusal};

use self::tokens::Tokens;

const MAX_TOKEN_BYTES: usize = 2048;
const CHALLENGE: &str = r#"Bearer realm="mesos", error_description="send a token from `mesos auth token STACK`""#;

/// Opens the port, if the task has one and an actor accepts JSON.
pub(crate) fn open(node: &Node, link: &Link) -> Result<(), Exit> {
    let (true, Ok(text)) = (calls::are_accepted(node), env::var(CALL_PORT_VARIABLE)) else { return Ok(()) };
    let port: u16 = text.parse().map_err(|_| Exit::failed(format!("{CALL_PORT_VARIABLE} is {text:?}; set it to a port")))?;
    let any: IpAddr = if node.address().is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    // Each follower of a stream holds a connection.
    if let Err(error) = limits::raise_open_files() {
        tracing::warn!(%error, "cannot raise the limit on open files, so the port for calls takes fewer connections");
    }
    let link = link.clone();
    let tokens = Tokens::new(node.clock(), move |request, timeout| {
        let link = link.clone();
        Box::pin(async move { link.ask(request, timeout).await })
    });
    calls::listen(node, (any, port).into(), CallTokens::of(node, tokens)).map_err(|error| {
        Exit::failed(format!("cannot listen for calls on port {port}: {error}; check {CALL_PORT_VARIABLE}"))
    })
}

struct CallTokens(Arc<Tokens>);

impl CallTokens {
    /// Also makes the node's streams end with their tokens.
    fn of(node: &Node, tokens: Tokens) -> CallTokens {
        let tokens = Arc::new(tokens);
        let authenticator = CallTokens(tokens.clone());
        calls::end_streams_with(node, move |request| match tokens.admitted(token_of(request)) {
            Some(known) => Ok(known as Arc<dyn Revocable>),
            None => Err(Failure::not_handled(503, "the token must be checked again; retry")),
        });
        authenticator
    }
}

/// Empty if there is none, which a cluster with --insecure accepts.
fn token_of(request: &Request) -> &str {
    let call_token = || user_tokens::any_bearer(request).filter(|token| token.len() <= MAX_TOKEN_BYTES);
    user_tokens::bearer(request).or_else(call_token).unwrap_or_default()
}

impl Authenticator for CallTokens {
    fn scheme(&self) -> String {
        "Bearer".to_owned()
    }

    fn authenticate(&self, request: &Request) -> BoxedFuture<Authentication> {
        let tokens = self.0.clone();
        let is_call = request.path.strip_prefix(calls::ROUTE).is_some_and(|rest| rest.starts_with('/'));
        let token = token_of(request).to_owned();
        Box::pin(async move {
            if !is_call {
                return Authentication::Forbidden("this port serves only /call and /health".to_owned());
            }
            match tokens.principal_of(&token).await {
                Ok(name) => Authentication::Principal(Principal { value: Some(name), ..Principal::default() }),
                Err(Refusal::Denied(_)) if token.is_empty() => Authentication::Unauthorized(CHALLENGE.to_owned()),
                // Status 401 tells a page to get a new token, and 403 that its token does not cover the request.
                Err(Refusal::Denied(why)) if token.starts_with(user_tokens::PREFIX) => Authentication::Unauthorized(
                    calls::invalid_token_challenge("mesos", &format!("invalid user token: {why}")),
                ),
                Err(Refusal::Denied(why)) => Authentication::Forbidden(why),
                Err(why) => Authentication::Failed(format!("the token cannot be checked: {why}")),
            }
        })
    }
}
