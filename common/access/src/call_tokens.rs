//! Tokens that let their bearer call the actors of one stack with JSON, and do nothing else.
//!
//! A token is a JWT under a key that is derived from the cluster key. The masters store only its id. Its user's rights and
//! revocation are checked at each use.

use std::time::Duration;

use libprocess::{
    Clock, Node,
    http::{
        Jwt, Principal, Request,
        calls::user_tokens::{self, ParentKey, TokenError},
    },
};
use serde_json::{Map, json};

/// It has the version of the format, and tells a call token from those of `--http_authenticators`.
pub const PREFIX: &str = user_tokens::PARENT_PREFIX;
const KEY_PURPOSE: &str = "mesos/call-tokens";
const NAME_CLAIM: &str = "mesos_call";
const ISSUED_CLAIM: &str = "issued_ms";
const ID_CLAIM: &str = "jti";

/// What a valid token says.
#[derive(Debug, PartialEq)]
pub struct CallToken {
    /// Names the masters' record of it. Tokens of release 0.5.0 have none.
    pub id: Option<String>,
    /// `None` in a cluster without users.
    pub principal: Option<String>,
    /// The stable name of the nodes that it may call.
    pub name: String,
    /// Since the Unix epoch.
    pub issued: Duration,
    pub expires: Duration,
}

/// The signing key comes first.
fn keys(node: &Node) -> Vec<Jwt> {
    let secrets = node.cluster_key().map(|key| key.derive(KEY_PURPOSE)).unwrap_or_default();
    secrets.iter().filter_map(|secret| Jwt::new("mesos", secret, node.clock()).ok()).collect()
}

/// The call token in a request's `Authorization` header.
pub fn bearer(request: &Request) -> Option<&str> {
    user_tokens::any_bearer(request).filter(|token| token.starts_with(PREFIX))
}

/// Checks the signature and the expiry. [`CallToken::of`] reads the result.
pub fn verify(node: &Node, token: &str) -> Result<Principal, String> {
    verify_with(&keys(node), token)
}

fn verify_with(keys: &[Jwt], token: &str) -> Result<Principal, String> {
    let mut cause = "it is not a call token of this cluster";
    for key in keys.iter().rev() {
        match token.strip_prefix(PREFIX).map(|token| key.verify(token)) {
            Some(Ok(principal)) => return Ok(principal),
            Some(Err(error)) => cause = error,
            None => {}
        }
    }
    Err(format!("invalid token: {cause}; get one with `mesos auth token STACK`"))
}

/// The text of the call token that has signed a user token. The caller must still [`verify`] that.
pub fn parent_of(node: &Node, user_token: &str) -> Result<String, TokenError> {
    parent_with(&keys(node), user_token, &node.clock())
}

/// A user token names its parent without the signature, which the cluster's keys give again.
fn parent_with(keys: &[Jwt], user_token: &str, clock: &Clock) -> Result<String, TokenError> {
    let named = user_tokens::parent_of(user_token)?;
    let unsigned = named.strip_prefix(PREFIX).ok_or(TokenError::Parent)?;
    let mut cause = TokenError::Parent;
    for key in keys.iter().rev() {
        let parent = format!("{PREFIX}{}", key.complete(unsigned));
        match ParentKey::of(&parent).verify(user_token, clock.clone()) {
            Ok(()) => return Ok(parent),
            Err(error) => cause = error,
        }
    }
    Err(cause)
}

impl CallToken {
    /// `None` if the node has no cluster key.
    pub fn sign(&self, node: &Node) -> Option<String> {
        Some(self.sign_with(keys(node).first()?))
    }

    fn sign_with(&self, key: &Jwt) -> String {
        let claims = [
            ("sub", json!(self.principal.as_deref().unwrap_or_default())),
            ("exp", json!(self.expires.as_secs())),
            (NAME_CLAIM, json!(self.name)),
            (ISSUED_CLAIM, json!(self.issued.as_millis() as u64)),
        ];
        let mut claims = Map::from_iter(claims.map(|(name, value)| (name.to_owned(), value)));
        if let Some(id) = &self.id {
            claims.insert(ID_CLAIM.to_owned(), json!(id));
        }
        format!("{PREFIX}{}", key.sign(&claims))
    }

    /// `None` if the principal was authenticated in another way.
    pub fn of(principal: &Principal) -> Option<CallToken> {
        let number = |claim: &str| principal.claims.get(claim)?.parse().ok();
        Some(CallToken {
            id: principal.claims.get(ID_CLAIM).cloned(),
            principal: principal.value.clone(),
            name: principal.claims.get(NAME_CLAIM)?.clone(),
            issued: Duration::from_millis(number(ISSUED_CLAIM)?),
            expires: Duration::from_secs(number("exp")?),
        })
    }
}

#[cfg(test)]
mod tests {
    use libprocess::{
        testing::{seeds, simulate},
        time::{millis, secs},
    };

    use super::*;

    /// For ann and shop, under the key of 32 bytes 7, until the year 2100.
    const FIXTURE: &str = "call1.eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.eyJleHAiOjQxMDI0NDQ4MDAsImlzc3VlZF9tcyI6NSwibWVzb3Nf\
                           Y2FsbCI6InNob3AiLCJzdWIiOiJhbm4ifQ.jiuczFt0hhMS_EenDDR6SMa1vfz1QnqcmdIrZyXLLsY";

    #[test]
    fn format_1_is_unchanged_and_bound_to_its_key() {
        simulate(seeds(1), async |sim| {
            let [own, other] = [7, 8].map(|byte| Jwt::new("mesos", &[byte; 32], sim.test_node().clock()).unwrap());
            let token = CallToken {
                id: None,
                principal: Some("ann".into()),
                name: "shop".into(),
                issued: millis(5),
                expires: secs(4_102_444_800),
            };
            assert_eq!(token.sign_with(&own), FIXTURE);
            let expired =
                CallToken { expires: secs(1), ..CallToken::of(&own.verify(&FIXTURE[PREFIX.len()..]).unwrap()).unwrap() };
            let expired = expired.sign_with(&own);
            let keys = [own, other];
            assert_eq!(CallToken::of(&verify_with(&keys, FIXTURE).unwrap()), Some(token));
            assert!(verify_with(&keys, &expired).unwrap_err().contains("expired"));
            assert!(verify_with(&keys[1..], FIXTURE).unwrap_err().contains("signature"));
            assert!(verify_with(&keys, &FIXTURE[PREFIX.len()..]).is_err());
        });
    }

    #[test]
    fn parent_is_found_only_for_a_token_that_it_has_signed() {
        simulate(seeds(1), async |sim| {
            let clock = sim.test_node().clock();
            let keys = [8, 7].map(|byte| Jwt::new("mesos", &[byte; 32], clock.clone()).unwrap());
            let now = clock.since_epoch();
            let derive = |parent: &str| {
                let expires = (now + secs(60)).as_secs_f64();
                user_tokens::Claims { subject: "bob".into(), expires, ..Default::default() }.sign(parent, now)
            };
            let token = derive(FIXTURE).unwrap();
            assert_eq!(parent_with(&keys, &token, &clock).unwrap(), FIXTURE);
            assert!(matches!(parent_with(&keys[..1], &token, &clock), Err(TokenError::Signature(_))));

            let unsigned = user_tokens::parent_of(&token).unwrap();
            assert_eq!(parent_with(&keys, &ParentKey::of(FIXTURE).proof(&unsigned), &clock).unwrap(), FIXTURE);
            let guessed = derive(&format!("{unsigned}.guessed")).unwrap();
            assert!(matches!(parent_with(&keys, &guessed, &clock), Err(TokenError::Signature(_))));

            assert_eq!(derive(&token), Err(TokenError::Parent));
            let grandchild = ParentKey::of(&token).proof(token.rsplit_once('.').unwrap().0);
            assert_eq!(parent_with(&keys, &grandchild, &clock), Err(TokenError::Parent));
        });
    }
}
