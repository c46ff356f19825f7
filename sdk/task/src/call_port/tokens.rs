//! What the leader has said about call tokens.
//!
//! A user token has no entry of its own. It is verified here, with the key of its parent's entry.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use libprocess::{
    Clock,
    http::{
        BoxedFuture,
        calls::{
            Revocable,
            user_tokens::{self, Claims, ParentKey, TokenError},
        },
    },
    prelude::*,
};
use mesos_protocol::messages::task_nodes::{Refusal, Request, Response, Token};
use parking_lot::Mutex;

/// A revoked token works for this much longer.
const RECHECK_INTERVAL: Duration = secs(5);
/// For a token that has an open stream. It leaves time for the leader's reply and for ending the stream.
const STREAM_RECHECK_INTERVAL: Duration = secs(3);
const CHECK_TIMEOUT: Duration = secs(2);
pub(super) const MAX_KNOWN: usize = 4096;

type Ask = dyn Fn(Request, Duration) -> BoxedFuture<Result<Response, Refusal>> + Send + Sync;

struct Leader {
    ask: Box<Ask>,
    clock: Clock,
    /// The tokens of streams are checked one at a time, so that they cannot use up the task's requests to its agent.
    stream_checks: futures_util::lock::Mutex<()>,
}

pub(super) struct Tokens {
    leader: Arc<Leader>,
    /// The call tokens that the leader has accepted once.
    known: Mutex<BTreeMap<Name, Arc<Known>>>,
    /// Unknown tokens are checked one at a time, so that strangers cannot use up the task's requests to its agent.
    first_checks: futures_util::lock::Mutex<()>,
}

/// How a request names a call token. A full cache drops the first name, so the parents stay longest.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Name {
    /// The whole text, which shows that the caller has the token.
    Bearer(String),
    /// The claim `parent` of a user token, which is no secret.
    Parent(String),
}

/// A call token. The streams that depend on it keep it, even if the cache drops it.
pub(super) struct Known {
    leader: Arc<Leader>,
    /// What the leader is asked about again: the token itself, or a proof of a parent's key.
    evidence: String,
    principal: String,
    /// Since the Unix epoch.
    expires: Duration,
    /// `None` for a bearer, and in a cluster with --insecure.
    key: Option<ParentKey>,
    last_check: Mutex<Check>,
    /// All requests with this token wait for the same check.
    checking: futures_util::lock::Mutex<()>,
    has_stream_check: AtomicBool,
}

struct Check {
    at: Duration,
    denial: Option<String>,
}

fn denied(error: TokenError) -> Refusal {
    Refusal::Denied(error.to_string())
}

impl Leader {
    async fn check(&self, token: &str, timeout: Duration) -> Result<Response, Refusal> {
        let text = Token(token.to_owned());
        if !token.starts_with(user_tokens::PREFIX) {
            return (self.ask)(Request::CheckCallToken(text), timeout).await;
        }
        match (self.ask)(Request::CheckUserToken(text), timeout).await {
            Err(Refusal::Unavailable(why)) => {
                Err(Refusal::Unavailable(format!("{why}; retry, or upgrade any master or agent that is older than 0.6.0")))
            }
            response => response,
        }
    }
}

impl Tokens {
    pub(super) fn new(
        clock: Clock,
        ask: impl Fn(Request, Duration) -> BoxedFuture<Result<Response, Refusal>> + Send + Sync + 'static,
    ) -> Tokens {
        let leader = Leader { ask: Box::new(ask), clock, stream_checks: Default::default() };
        Tokens { leader: Arc::new(leader), known: Mutex::default(), first_checks: Default::default() }
    }

    /// `token` is a call token or a user token. A user token has the principal of its parent.
    pub(super) async fn principal_of(&self, token: &str) -> Result<String, Refusal> {
        let clock = &self.leader.clock;
        let name = match token.starts_with(user_tokens::PREFIX) {
            true => Name::Parent(Claims::read(token, clock.since_epoch()).map_err(denied)?.parent),
            false => Name::Bearer(token.to_owned()),
        };
        let known = match self.find(&name) {
            Some(known) => known,
            None => self.check_first(name, token).await?,
        };
        if let Some(key) = known.key {
            key.verify(token, clock.clone()).map_err(denied)?;
        }
        known.recheck_after(RECHECK_INTERVAL).await;
        known.verdict()?;
        Ok(known.principal.clone())
    }

    /// The entry of a token that [`Tokens::principal_of`] has just accepted.
    pub(super) fn admitted(&self, token: &str) -> Option<Arc<Known>> {
        self.find(&user_tokens::parent_of(token).map_or_else(|_| Name::Bearer(token.to_owned()), Name::Parent))
    }

    /// A parent that has become invalid is still found, so that its many users do not each cause a request to the leader.
    fn find(&self, name: &Name) -> Option<Arc<Known>> {
        let known = self.known.lock().get(name)?.clone();
        (matches!(name, Name::Parent(_)) || known.verdict().is_ok()).then_some(known)
    }

    async fn check_first(&self, name: Name, token: &str) -> Result<Arc<Known>, Refusal> {
        let clock = &self.leader.clock;
        let deadline = clock.now() + CHECK_TIMEOUT;
        let _turn = self.first_checks.lock().await;
        if let Some(known) = self.find(&name) {
            return Ok(known);
        }
        let (principal, expires, key) = match self.leader.check(token, deadline.saturating_sub(clock.now())).await? {
            Response::Caller { principal, expires } if matches!(name, Name::Bearer(_)) => (principal, expires, None),
            Response::Parent { principal, expires, key } => (principal, expires, key.map(|key| ParentKey(key.0))),
            _ => return Err(Refusal::no_reply(AskError::NotUnderstood)),
        };
        let evidence = match (&name, key) {
            // This user's token expires before those of later users do.
            (Name::Parent(parent), Some(key)) => key.proof(parent),
            _ => token.to_owned(),
        };
        let known = Arc::new(Known {
            leader: self.leader.clone(),
            evidence,
            principal,
            expires,
            key,
            last_check: Mutex::new(Check { at: clock.now(), denial: None }),
            checking: Default::default(),
            has_stream_check: AtomicBool::new(false),
        });
        self.insert(name, known.clone());
        Ok(known)
    }

    fn insert(&self, name: Name, known: Arc<Known>) {
        let mut all = self.known.lock();
        if all.len() >= MAX_KNOWN {
            all.retain(|_, known| known.verdict().is_ok());
        }
        if all.len() >= MAX_KNOWN {
            all.pop_first();
        }
        all.insert(name, known);
    }

    #[cfg(test)]
    pub(super) fn count(&self) -> usize {
        self.known.lock().len()
    }
}

impl Known {
    fn verdict(&self) -> Result<(), Refusal> {
        if self.leader.clock.since_epoch() >= self.expires {
            return Err(Refusal::Denied("the call token has expired; get another with `mesos auth token STACK`".to_owned()));
        }
        self.last_check.lock().denial.clone().map_or(Ok(()), |why| Err(Refusal::Denied(why)))
    }

    fn is_older_than(&self, age: Duration) -> bool {
        self.leader.clock.now() >= self.last_check.lock().at + age
    }

    /// While no master leads, the last verdict stays.
    async fn recheck_after(&self, age: Duration) {
        if !self.is_older_than(age) {
            return;
        }
        let _turn = self.checking.lock().await;
        if !self.is_older_than(age) {
            return;
        }
        let response = self.leader.check(&self.evidence, CHECK_TIMEOUT).await;
        let mut check = self.last_check.lock();
        check.at = self.leader.clock.now();
        match response {
            Ok(_) => check.denial = None,
            Err(Refusal::Denied(why)) => check.denial = Some(why),
            Err(Refusal::Unavailable(_)) => {}
        }
    }
}

impl Revocable for Known {
    fn poll_validity(self: Arc<Self>, node: &Node) -> bool {
        let is_valid = self.verdict().is_ok();
        if is_valid && self.is_older_than(STREAM_RECHECK_INTERVAL) && !self.has_stream_check.swap(true, Ordering::Relaxed) {
            node.spawn_future(async move {
                let _turn = self.leader.stream_checks.lock().await;
                self.recheck_after(STREAM_RECHECK_INTERVAL).await;
                self.has_stream_check.store(false, Ordering::Relaxed);
            });
        }
        is_valid
    }
}
