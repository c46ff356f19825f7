//! The port on which a task takes calls with JSON. The leading master checks their tokens.

use std::{
    collections::BTreeMap,
    env,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    sync::Arc,
    time::Duration,
};

use libprocess::{
    http::{Authentication, Authenticator, BoxedFuture, Principal, Request},
    internal::calls,
    prelude::*,
};
use mesos_node::link::Link;
use mesos_protocol::internal::task_nodes::{self, CALL_PORT_VARIABLE, Refusal, Response, Token};
use parking_lot::Mutex;

/// A revoked token works for this much longer.
const RECHECK_INTERVAL: Duration = secs(5);
const CHECK_TIMEOUT: Duration = secs(2);
const MAX_KNOWN: usize = 4096;
const MAX_TOKEN_BYTES: usize = 2048;

/// Opens the port, if the task has one and an actor accepts JSON.
pub(crate) fn open(node: &Node, link: &Link) -> Result<(), Exit> {
    let (true, Ok(text)) = (calls::are_accepted(node), env::var(CALL_PORT_VARIABLE)) else { return Ok(()) };
    let port: u16 = text.parse().map_err(|_| Exit::failed(format!("{CALL_PORT_VARIABLE} is {text:?}; set it to a port")))?;
    let any: IpAddr = if node.address().is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let tokens =
        Tokens { link: link.clone(), clock: node.clock(), known: Mutex::default(), first_checks: Default::default() };
    calls::listen(node, (any, port).into(), CallTokens(Arc::new(tokens))).map_err(|error| {
        Exit::failed(format!("cannot listen for calls on port {port}: {error}; check {CALL_PORT_VARIABLE}"))
    })
}

struct CallTokens(Arc<Tokens>);

struct Tokens {
    link: Link,
    clock: libprocess::Clock,
    /// The tokens that the leader has accepted.
    known: Mutex<BTreeMap<String, Known>>,
    /// Unknown tokens are checked one at a time, so that strangers cannot use up the task's requests to its agent.
    first_checks: futures_util::lock::Mutex<()>,
}

#[derive(Clone)]
struct Known {
    principal: String,
    /// Since the Unix epoch.
    expires: Duration,
    checked: Duration,
}

impl Authenticator for CallTokens {
    fn scheme(&self) -> String {
        "Bearer".to_owned()
    }

    fn authenticate(&self, request: &Request) -> BoxedFuture<Authentication> {
        let tokens = self.0.clone();
        let is_call = request.path.strip_prefix(calls::ROUTE).is_some_and(|rest| rest.starts_with('/'));
        let given = request.headers.get("authorization").and_then(|value| value.split_once(' '));
        let bearer = given.filter(|(scheme, token)| scheme.eq_ignore_ascii_case("bearer") && token.len() <= MAX_TOKEN_BYTES);
        // A cluster with --insecure accepts an empty one.
        let token = bearer.map(|(_, token)| token.trim().to_owned()).unwrap_or_default();
        Box::pin(async move {
            if !is_call {
                return Authentication::Forbidden("this port serves only /call and /health".to_owned());
            }
            match tokens.principal_of(&token).await {
                Ok(name) => Authentication::Principal(Principal { value: Some(name), ..Principal::default() }),
                Err(Refusal::Denied(_)) if token.is_empty() => Authentication::Unauthorized(CHALLENGE.to_owned()),
                Err(Refusal::Denied(why)) => Authentication::Forbidden(why),
                Err(why) => Authentication::Failed(format!("the token cannot be checked: {why}")),
            }
        })
    }
}

const CHALLENGE: &str = r#"Bearer realm="mesos", error_description="send a token from `mesos auth token STACK`""#;

impl Tokens {
    fn find(&self, token: &str) -> Option<Known> {
        self.known.lock().get(token).filter(|known| self.clock.since_epoch() < known.expires).cloned()
    }

    async fn principal_of(&self, token: &str) -> Result<String, Refusal> {
        match self.find(token) {
            Some(known) if self.clock.now() < known.checked + RECHECK_INTERVAL => Ok(known.principal),
            Some(known) => self.check(token, Some(known), CHECK_TIMEOUT).await,
            None => {
                let deadline = self.clock.now() + CHECK_TIMEOUT;
                let _turn = self.first_checks.lock().await;
                match self.find(token) {
                    Some(known) => Ok(known.principal),
                    None => self.check(token, None, deadline.saturating_sub(self.clock.now())).await,
                }
            }
        }
    }

    /// While no master leads, a token that was accepted before stays valid.
    async fn check(&self, token: &str, earlier: Option<Known>, timeout: Duration) -> Result<String, Refusal> {
        let response = self.link.ask(task_nodes::Request::CheckCallToken(Token(token.to_owned())), timeout).await;
        let mut all = self.known.lock();
        let checked = self.clock.now();
        let known = match (response, earlier) {
            (Ok(Response::Caller { principal, expires }), _) => Known { principal, expires, checked },
            (Ok(_), _) => return Err(Refusal::no_reply(AskError::NotUnderstood)),
            (Err(Refusal::Unavailable(_)), Some(earlier)) if all.contains_key(token) => Known { checked, ..earlier },
            (Err(refusal), _) => {
                all.remove(token);
                return Err(refusal);
            }
        };
        if all.len() >= MAX_KNOWN && !all.contains_key(token) {
            all.pop_first();
        }
        all.insert(token.to_owned(), known.clone());
        Ok(known.principal)
    }
}
