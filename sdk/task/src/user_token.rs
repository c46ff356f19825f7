//! Derives a token for an end user from a call token.

use std::time::{Duration, SystemTime};

use libprocess::http::calls::user_tokens::{ByType, Claims, MAX_LIFETIME, TokenError};

/// A token for one end user, which an application's back end derives from its own call token without asking the cluster.
///
/// It works at a service's `call` port, and ends with its parent. The guide is `docs/end-users.md`.
///
/// ```
/// # use libprocess::time::mins;
/// # use mesos_task::{UserToken, UserTokenError};
/// # fn example(call_token: &str) -> Result<String, UserTokenError> {
/// UserToken::new("ann").keys("chat", ["ann"]).messages(["Say", "stream"]).sign(call_token, mins(15))
/// # }
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct UserToken {
    claims: Claims,
    issued: Option<Duration>,
}

/// Why [`UserToken::sign`] has made no token.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot derive the user token: {0}")]
pub struct UserTokenError(TokenError);

fn add(sets: &mut Option<ByType>, type_name: &str, texts: impl IntoIterator<Item = impl Into<String>>) {
    let set = sets.get_or_insert_default().entry(type_name.to_owned()).or_default();
    set.extend(texts.into_iter().map(Into::into));
}

impl UserToken {
    /// Handlers get `subject` as the message's [`Subject`](libprocess::Subject). The token opens only what
    /// [`keys`](Self::keys) and [`prefixes`](Self::prefixes) name.
    pub fn new(subject: impl Into<String>) -> UserToken {
        // A service of release 0.6.0 opens every key to a token without this claim.
        let keys = Some(ByType::new());
        UserToken { claims: Claims { subject: subject.into(), keys, ..Claims::default() }, issued: None }
    }

    /// Allows these keys of a keyed type. A named actor has the key `""`.
    pub fn keys(mut self, type_name: &str, keys: impl IntoIterator<Item = impl Into<String>>) -> UserToken {
        add(&mut self.claims.keys, type_name, keys);
        self
    }

    /// Allows the keys that start with one of these prefixes. A prefix must end with a separator, as `ann/` does, or be empty.
    pub fn prefixes(mut self, type_name: &str, prefixes: impl IntoIterator<Item = impl Into<String>>) -> UserToken {
        add(&mut self.claims.prefixes, type_name, prefixes);
        self
    }

    /// Allows these messages of any type, and refuses those that were not allowed. `stream` allows reading and following streams.
    pub fn messages(mut self, names: impl IntoIterator<Item = impl Into<String>>) -> UserToken {
        self.claims.messages.get_or_insert_default().extend(names.into_iter().map(Into::into));
        self
    }

    /// Starts the lifetime at this time since the Unix epoch, instead of now. It is for tests with a simulated clock.
    pub fn issued_at(mut self, since_epoch: Duration) -> UserToken {
        self.issued = Some(since_epoch);
        self
    }

    /// Returns the token's text. `call_token` is the output of `mesos auth token`.
    ///
    /// # Errors
    /// The lifetime is under a second or over an hour, the subject or a prefix is invalid, the token would have more than
    /// 4,096 bytes, or `call_token` is not a call token.
    pub fn sign(&self, call_token: &str, lifetime: Duration) -> Result<String, UserTokenError> {
        if lifetime > MAX_LIFETIME {
            return Err(UserTokenError(TokenError::LongLived));
        }
        #[expect(clippy::disallowed_methods, reason = "a back end need not have a node")]
        let now =
            self.issued.unwrap_or_else(|| SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default());
        let claims = Claims { expires: (now + lifetime).as_secs_f64(), ..self.claims.clone() };
        // A token that is read from a file ends with a newline.
        claims.sign(call_token.trim(), now).map_err(UserTokenError)
    }
}
