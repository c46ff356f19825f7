//! The masters' records of the logins that `mesos logout` has ended. Nodes get them with the other revocations.
//!
//! The records are keys `v1/USER#ISSUED` in a namespace of the framework state. A value is the time of the logout, as JSON.
//! Both times are in milliseconds since the Unix epoch.

use std::time::Duration;

use futures_util::future::BoxFuture;
use libprocess::http::{Request, Response};
use libprocess::identity::{LOGOUT_RETENTION, Revocations, is_outdated_logout, login_name, revoked_principal};
use mesos_access::security::audit;
use mesos_protocol::messages::state::Write;
use serde::Deserialize;
use serde_json::json;

use super::{Services, body};
use crate::replicated::Replicated;

pub(crate) const NAMESPACE: &str = "mesos.logouts";

const PREFIX: &str = "v1/";

/// A logout ends two tokens.
const MAX_TOKENS: usize = 10_000;
const MAX_TOKENS_PER_USER: usize = 1000;
/// More than a logout adds, so that the records shrink, and less than a commit holds.
const MAX_DELETIONS: usize = 500;

#[derive(Debug, thiserror::Error)]
#[error(
    "the masters remember too many logouts of the last {} days; set a new password for {user}, which ends all of that user's logins",
    LOGOUT_RETENTION.as_secs() / 86_400
)]
struct TooMany {
    user: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Logout {
    /// When the login's tokens for commands and for frameworks were issued.
    issued: [u64; 2],
}

fn key(name: &str) -> String {
    format!("{PREFIX}{name}")
}

/// `name` is a [`login_name`].
pub(crate) fn put(name: &str, time: u64) -> Write {
    Write::put(key(name), time.to_string())
}

/// The ended logins, by their [`login_name`].
pub(crate) fn ended(state: &Replicated) -> Revocations {
    let mut ended = Revocations::new();
    for (key, value) in state.store.scan(NAMESPACE, PREFIX) {
        if let Ok(time) = serde_json::from_slice(value) {
            ended.insert(key[PREFIX.len()..].to_owned(), time);
        }
    }
    ended
}

pub(super) fn has_ended(state: &Replicated, user: &str, issued: u64) -> bool {
    state.store.get(NAMESPACE, &key(&login_name(user, issued))).is_some()
}

/// The writes that end a user's tokens, and delete records that are no longer needed.
fn record(state: &Replicated, user: &str, issued: [u64; 2], now: Duration) -> Result<Vec<Write>, TooMany> {
    let is_needless = |name: &str, time: u64| {
        let revoked_later = state.identities.revoked.get(revoked_principal(name)).is_some_and(|revoked| *revoked > time);
        revoked_later || is_outdated_logout(name, time, now)
    };
    let (needless, kept): (Vec<_>, Vec<_>) = ended(state).into_iter().partition(|(name, time)| is_needless(name, *time));
    let own = kept.iter().filter(|(name, _)| revoked_principal(name) == user).count();
    if kept.len() >= MAX_TOKENS || own >= MAX_TOKENS_PER_USER {
        return Err(TooMany { user: user.to_owned() });
    }
    let mut names = Vec::from(issued.map(|issued| login_name(user, issued)));
    names.dedup();
    let deleted = needless.iter().filter(|(name, _)| !names.contains(name)).take(MAX_DELETIONS);
    let mut writes = Vec::from_iter(deleted.map(|(name, _)| Write::delete(key(name))));
    writes.extend(names.iter().map(|name| put(name, now.as_millis() as u64)));
    Ok(writes)
}

/// The masters refuse the login from their next second on. Doing so at once would cut off the response.
pub(super) fn end(services: Services, request: Request) -> BoxFuture<'static, Result<Response, Response>> {
    Box::pin(async move {
        let Logout { issued } = body(&request)?;
        let (Some(user), true) = (request.peer_principal(), request.is_from_login()) else {
            return Err(Response::error(
                400,
                "the caller has no login; use `mesos logout`, or `mesos cluster revoke` for a token",
            ));
        };
        let mut writer = services.logout_writer.lock().await;
        let now = services.node.clock().since_epoch();
        let writes = services.replica.read(|state| record(state, user, issued, now));
        let writes = writes.map_err(|error| Response::error(409, &error.to_string()))?;
        audit(&request, "ending a login", user);
        writer.commit(writes).await?;
        Ok(Response::json(&json!({})))
    })
}

#[cfg(test)]
mod tests {
    use libprocess::time::secs;
    use mesos_protocol::messages::state::CommitId;

    use super::*;
    use crate::framework_state::data::{Action, Operation};

    fn commit(state: &mut Replicated, session: u128, writes: Vec<Write>) {
        let action = Action::Commit { id: CommitId::new(session, 1, 1), token: None, writes };
        state.store.apply(Operation { namespace: NAMESPACE.to_owned(), action }).unwrap();
    }

    #[test]
    fn format_1_is_unchanged() {
        let stored: Revocations = serde_json::from_str(include_str!("../../../tests/fixtures/logouts-1.json")).unwrap();
        let mut state = Replicated::default();
        let writes = record(&state, "ann", [5000, 5040], secs(9)).unwrap();
        commit(&mut state, 1, writes);
        let written =
            state.store.scan(NAMESPACE, "").map(|(key, value)| (key.to_owned(), serde_json::from_slice(value).unwrap()));
        assert_eq!(Revocations::from_iter(written), stored);
        assert_eq!([5000, 5040, 5041].map(|issued| has_ended(&state, "ann", issued)), [true, true, false]);
    }

    #[test]
    fn records_are_bounded_and_go_when_they_are_needless() {
        let mut state = Replicated::default();
        let full = (0..MAX_TOKENS_PER_USER as u64).map(|issued| put(&login_name("ann", issued), 1000));
        commit(&mut state, 1, full.collect());
        assert!(record(&state, "ann", [7000, 7001], secs(9)).is_err());
        assert_eq!(record(&state, "bob", [7000, 7001], secs(9)).unwrap().len(), 2);
        assert_eq!(record(&state, "ann", [7000, 7001], secs(2) + LOGOUT_RETENTION).unwrap().len(), MAX_DELETIONS + 2);
        state.identities.revoke_user("ann", 2000);
        assert_eq!(record(&state, "ann", [7000, 7001], secs(9)).unwrap().len(), MAX_DELETIONS + 2);
    }
}
