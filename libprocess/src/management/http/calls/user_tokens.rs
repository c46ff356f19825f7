//! Tokens that an application's back end derives from its call token, for one of its users. The guide is `docs/end-users.md`.
//!
//! A user token is [`PREFIX`] and a JWT. Its secret is the text of the call token, which is its *parent*.
//!
//! The route `/call` applies the limits of any user token that a request has. It is the port's authenticator that checks the
//! signature. Where a caller needs no credentials, as on loopback, a user token therefore only narrows what the caller may do.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};
use sha2::{Digest, Sha256};

use super::{Failure, streams::STREAM};
use crate::{
    Clock,
    management::http::{Jwt, Request, jwt},
    time::mins,
};

/// It has the version of the format.
pub const PREFIX: &str = "user1.";
/// What the text of a call token starts with.
pub const PARENT_PREFIX: &str = "call1.";
/// The query parameter, for clients such as `EventSource` that cannot send a header.
pub const PARAMETER: &str = "token";
pub const MAX_LIFETIME: Duration = mins(60);

/// How far the clock of a back end may be ahead.
const CLOCK_TOLERANCE: Duration = mins(1);
const MAX_BYTES: usize = 4096;
const MAX_SUBJECT_BYTES: usize = 128;
const PARENT_CLAIM: &str = "parent";

/// Why a user token is invalid. No text quotes the token.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    #[error("it is not `{PREFIX}` and a JWT; pass it on as the back end has made it")]
    Malformed,
    #[error("it has {0} bytes, and the limit is {MAX_BYTES}; use a prefix instead of many keys")]
    TooLong(usize),
    #[error("its claims are wrong: {0}")]
    Claims(String),
    #[error("its subject has {0} bytes; give it 1 to {MAX_SUBJECT_BYTES}")]
    Subject(usize),
    #[error("its parent is not a call token; derive it from the output of `mesos auth token STACK`")]
    Parent,
    #[error(
        "its claim `parent` has the call token's signature, which the user can read; revoke that token, and leave it out"
    )]
    ParentDisclosed,
    #[error("the prefix {0:.128?} would also match the keys of a longer name; end it with a separator such as /")]
    OpenPrefix(String),
    #[error("it has expired; get a new one")]
    Expired,
    #[error("it is not valid yet; check its claim `nbf`, and the back end's clock")]
    Early,
    #[error("it is valid for more than an hour; let it expire sooner")]
    LongLived,
    #[error("{0}; sign it by HS256, with the whole text of the call token as the secret")]
    Signature(&'static str),
}

/// Sets of keys or of prefixes, by the name of a keyed type.
pub type ByType = BTreeMap<String, BTreeSet<String>>;

/// What a user token says. An unknown claim is refused, because it may be a limit with a mistyped name.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Claims {
    /// The call token without its last dot and its signature.
    pub parent: String,
    #[serde(rename = "sub")]
    pub subject: String,
    /// In seconds since the Unix epoch.
    #[serde(rename = "exp", serialize_with = "whole_seconds")]
    pub expires: f64,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub keys: Option<ByType>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub prefixes: Option<ByType>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub messages: Option<BTreeSet<String>>,
    #[serde(rename = "nbf", default, skip_serializing)]
    pub not_before: Option<f64>,
    /// JWT libraries add this claim and the next two. They limit nothing.
    #[serde(default, skip_serializing)]
    pub iat: Value,
    #[serde(default, skip_serializing)]
    pub iss: Value,
    #[serde(default, skip_serializing)]
    pub jti: Value,
}

/// A limit that is `null` is probably the result of a failed lookup, and must not mean that there is no limit.
fn not_null<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<Option<T>, D::Error> {
    T::deserialize(deserializer).map(Some)
}

fn whole_seconds<S: serde::Serializer>(seconds: &f64, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_u64(*seconds as u64)
}

/// What a request wants to do with a key.
#[derive(Clone, Copy)]
pub(super) enum Action<'a> {
    Call(&'a str),
    ReadStream,
}

impl Claims {
    /// Reads the claims of a token that is valid at `now`, apart from its signature.
    pub fn read(token: &str, now: Duration) -> Result<Claims, TokenError> {
        let text = claims_text(token)?;
        // serde would also read a struct from an array.
        if !text.trim_ascii_start().starts_with(b"{") {
            return Err(TokenError::Malformed);
        }
        let mut input = serde_json::Deserializer::from_slice(&text);
        let claims: Claims = serde_path_to_error::deserialize(&mut input)
            .map_err(|error| TokenError::Claims(format!("{:.300}", error.to_string())))?;
        input.end().map_err(|_| TokenError::Malformed)?;
        claims.check(now)?;
        Ok(claims)
    }

    fn check(&self, now: Duration) -> Result<(), TokenError> {
        match self.parent.strip_prefix(PARENT_PREFIX).map(|unsigned| unsigned.split('.').count()) {
            Some(2) => {}
            Some(3) => return Err(TokenError::ParentDisclosed),
            _ => return Err(TokenError::Parent),
        }
        if !(1..=MAX_SUBJECT_BYTES).contains(&self.subject.len()) {
            return Err(TokenError::Subject(self.subject.len()));
        }
        let mut prefixes = self.prefixes.iter().flat_map(BTreeMap::values).flatten();
        if let Some(open) = prefixes.find(|prefix| prefix.ends_with(char::is_alphanumeric)) {
            return Err(TokenError::OpenPrefix(open.clone()));
        }
        if self.expires <= now.as_secs_f64() {
            return Err(TokenError::Expired);
        }
        if self.not_before.is_some_and(|begin| begin > now.as_secs_f64()) {
            return Err(TokenError::Early);
        }
        if self.expires > (now + MAX_LIFETIME + CLOCK_TOLERANCE).as_secs_f64() {
            return Err(TokenError::LongLived);
        }
        Ok(())
    }

    /// Makes the token, with `parent` as its parent.
    pub fn sign(mut self, parent: &str, now: Duration) -> Result<String, TokenError> {
        let (unsigned, _signature) = parent.rsplit_once('.').ok_or(TokenError::Parent)?;
        unsigned.clone_into(&mut self.parent);
        let Ok(Value::Object(claims)) = serde_json::to_value(&self) else { return Err(TokenError::Malformed) };
        let token = format!("{PREFIX}{}", jwt::sign_with_secret(parent.as_bytes(), &claims));
        Claims::read(&token, now)?;
        Ok(token)
    }

    /// `key` is empty for a named actor.
    pub(super) fn permit(&self, actor: &str, key: &str, action: Action) -> Result<(), Failure> {
        let refused = |what: String, claim: &str| {
            Err(Failure::not_handled(
                403,
                format!("this user token may not {what}; the back end must add that to its {claim}"),
            ))
        };
        if !self.covers(actor, key) {
            return refused(format!("use the key {key:.128?} of {actor}"), "`keys` or `prefixes`");
        }
        let Some(messages) = &self.messages else { return Ok(()) };
        match action {
            // The right to read must not also be one to call a message that has the same name.
            Action::Call(STREAM) => {
                let why = "in a user token's `messages`, `stream` is the right to read a stream; rename this message";
                Err(Failure::not_handled(403, why))
            }
            Action::Call(message) if !messages.contains(message) => refused(format!("call {message}"), "`messages`"),
            Action::ReadStream if !messages.contains(STREAM) => refused("read a `stream`".to_owned(), "`messages`"),
            Action::Call(_) | Action::ReadStream => Ok(()),
        }
    }

    fn covers(&self, actor: &str, key: &str) -> bool {
        let keys = self.keys.as_ref().and_then(|keys| keys.get(actor));
        let prefixes = self.prefixes.as_ref().and_then(|prefixes| prefixes.get(actor));
        keys.is_some_and(|keys| keys.contains(key)) || prefixes.into_iter().flatten().any(|prefix| key.starts_with(prefix))
    }

    /// What stands for the user's idempotency key, so that no other user shares it. It is stored, so it must not change.
    pub(super) fn scope(&self, idempotency_key: &str) -> String {
        let length = (self.subject.len() as u64).to_le_bytes();
        let digest = Sha256::new().chain_update(length).chain_update(&self.subject).chain_update(idempotency_key).finalize();
        format!("{PREFIX}{}", hex::encode(digest))
    }
}

fn claims_text(token: &str) -> Result<Vec<u8>, TokenError> {
    if token.len() > MAX_BYTES {
        return Err(TokenError::TooLong(token.len()));
    }
    token.strip_prefix(PREFIX).and_then(jwt::unverified_claims).ok_or(TokenError::Malformed)
}

/// The claim `parent` of a user token, or of a [proof](ParentKey::proof). Nothing is verified.
pub fn parent_of(token: &str) -> Result<String, TokenError> {
    let claims: Value = serde_json::from_slice(&claims_text(token)?).map_err(|_| TokenError::Malformed)?;
    claims[PARENT_CLAIM].as_str().map(str::to_owned).ok_or(TokenError::Parent)
}

/// Verifies the user tokens of one parent, without being the parent.
///
/// It is the SHA-256 of the parent's text. HMAC replaces a secret of more than 64 bytes with that, and every call token is longer.
#[derive(Clone, Copy)]
pub struct ParentKey(pub [u8; 32]);

impl ParentKey {
    pub fn of(parent: &str) -> ParentKey {
        ParentKey(Sha256::digest(parent).into())
    }

    /// Checks the signature and the times.
    pub fn verify(&self, token: &str, clock: Clock) -> Result<(), TokenError> {
        let jwt = Jwt::new("", &self.0, clock).expect("the key has 32 bytes");
        match jwt.verify(token.strip_prefix(PREFIX).ok_or(TokenError::Malformed)?) {
            Ok(_) => Ok(()),
            Err(cause) => Err(TokenError::Signature(cause)),
        }
    }

    /// Shows the masters that its sender has this key, and does not expire. It has no subject, so it cannot make a call.
    pub fn proof(&self, unsigned_parent: &str) -> String {
        let claims = Map::from_iter([(PARENT_CLAIM.to_owned(), unsigned_parent.into())]);
        format!("{PREFIX}{}", jwt::sign_with_secret(&self.0, &claims))
    }
}

/// The token in a request's `Authorization` header, of any kind.
pub fn any_bearer(request: &Request) -> Option<&str> {
    let (scheme, token) = request.headers.get("authorization")?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

/// The user token in a request's `Authorization` header.
pub fn bearer(request: &Request) -> Option<&str> {
    any_bearer(request).filter(|token| token.starts_with(PREFIX))
}

/// For the masters' route, which cannot apply a user token's limits.
pub fn refuse_if_given(request: &Request) -> Result<(), Failure> {
    if bearer(request).is_some() || request.query.contains_key(PARAMETER) {
        let why = "the masters take no user token, and no token in a URL; send the request to the service's `call` port";
        return Err(Failure::not_handled(403, why));
    }
    Ok(())
}

/// Moves `?token=` to the `Authorization` header, so that the authenticator and the route read the same token.
pub(super) fn move_to_header(request: &mut Request) -> Result<(), Failure> {
    let invalid = |why: &str| Err(Failure::not_handled(400, why));
    match request.take_query_values(PARAMETER).as_slice() {
        [] => Ok(()),
        [token] if !token.starts_with(PREFIX) => {
            invalid("only a user token may be in a URL; send any other in the header `Authorization: Bearer TOKEN`")
        }
        [token] if !request.headers.contains_key("authorization") => {
            request.headers.insert("authorization".to_owned(), format!("Bearer {token}"));
            Ok(())
        }
        _ => invalid("the request has two credentials; send either one `token` or the header Authorization"),
    }
}

/// The claims of a request's user token, if it has one.
pub(super) fn claims_of(request: &Request, now: Duration) -> Result<Option<Claims>, Failure> {
    let Some(token) = bearer(request) else { return Ok(None) };
    match Claims::read(token, now) {
        Ok(claims) => Ok(Some(claims)),
        Err(cause) => Err(Failure::not_handled(401, format!("invalid user token: {cause}"))),
    }
}
