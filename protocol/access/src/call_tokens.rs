//! Tokens that let their bearer call the actors of one stack with JSON, and do nothing else.
//!
//! A token is a JWT under a key that is derived from the cluster key. The masters store only its id. Its user's rights and
//! revocation are checked at each use.

use std::time::Duration;

use libprocess::{
    Node,
    http::{Jwt, Principal, Request},
    internal::JwtInternal,
};
use serde_json::{Map, json};

/// It has the version of the format, and tells a call token from those of `--http_authenticators`.
pub const PREFIX: &str = "call1.";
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
    let (scheme, token) = request.headers.get("authorization")?.split_once(' ')?;
    Some(token.trim()).filter(|token| scheme.eq_ignore_ascii_case("bearer") && token.starts_with(PREFIX))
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
}
