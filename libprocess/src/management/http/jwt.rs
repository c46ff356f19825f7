//! JSON web tokens (RFC 7519) signed with a shared secret: `Authorization: Bearer <token>`.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use hmac::{Hmac, KeyInit, Mac};
use serde_json::{Map, Value};
use sha2::Sha256;

use super::{Authentication, Authenticator, BoxedFuture, Principal, Request, calls::invalid_token_challenge};
use crate::{Clock, runtime::collections::Collect};

/// Minimum secret length. RFC 7518 requires at least the hash size.
const SECRET_MIN: usize = 32;

/// Maximum token length.
const TOKEN_MAX: usize = 16 << 10;

/// Authenticates `HS256` bearer tokens, and checks `exp`, `nbf` and `aud`. `sub` becomes the principal's name. All claims
/// are passed on, with non-string values as JSON.
pub struct Jwt {
    realm: String,
    signer: Hmac<Sha256>,
    clock: Clock,
    audience: Option<String>,
}

impl Jwt {
    /// Creates an authenticator that checks expiry against the given clock.
    ///
    /// # Errors
    /// The secret is shorter than 32 bytes.
    pub fn new(realm: &str, secret: &[u8], clock: Clock) -> Result<Jwt, String> {
        let short = format!("the JWT secret has {} bytes, but needs at least {SECRET_MIN}", secret.len());
        let signer = Hmac::new_from_slice(secret).ok().filter(|_| secret.len() >= SECRET_MIN).ok_or(short)?;
        Ok(Jwt { realm: realm.replace('"', "'"), signer, clock, audience: None })
    }

    /// Accepts only tokens whose `aud` has this name. Without an audience, a token that has `aud` is meant for another service,
    /// and is refused.
    #[must_use]
    pub fn audience(mut self, name: impl Into<String>) -> Jwt {
        self.audience = Some(name.into());
        self
    }

    fn check_audience(&self, claim: Option<&Value>) -> Result<(), &'static str> {
        match (self.audience.as_deref(), claim) {
            (None, None) => Ok(()),
            (None, Some(_)) => Err("the token has an audience, and this service is configured with none"),
            (Some(own), Some(Value::String(name))) if name == own => Ok(()),
            (Some(own), Some(Value::Array(names))) if names.iter().any(|name| name.as_str() == Some(own)) => Ok(()),
            (Some(_), _) => Err("the token's audience is not this service"),
        }
    }

    /// Signs a token with these claims.
    pub fn sign(&self, claims: &Map<String, Value>) -> String {
        sign(&self.signer, claims)
    }

    /// Appends the signature to a token's header and claims.
    #[doc(hidden)]
    pub fn complete(&self, unsigned: &str) -> String {
        complete(&self.signer, unsigned)
    }

    /// Returns the token's principal, or why it is invalid. The signature is verified before any claim is read.
    #[doc(hidden)]
    pub fn verify(&self, token: &str) -> Result<Principal, &'static str> {
        if token.len() > TOKEN_MAX {
            return Err("the token is too long");
        }
        let (signed, signature) = token.rsplit_once('.').ok_or("the token does not have three parts")?;
        let (header, claims) = signed.split_once('.').ok_or("the token does not have three parts")?;
        let header = object(header).ok_or("the token's header is not a JSON object")?;
        if header.get("alg").and_then(Value::as_str) != Some("HS256") {
            return Err("the token is not signed by HS256");
        }
        if header.contains_key("crit") {
            return Err("the token requires unsupported extensions");
        }
        let signature = URL_SAFE_NO_PAD.decode(signature).map_err(|_| "the token's signature is not base64url")?;
        let right = self.signer.clone().chain_update(signed).verify_slice(&signature);
        right.map_err(|_| "the token's signature is wrong")?;
        let claims = object(claims).ok_or("the token's claims are not a JSON object")?;
        let now = self.clock.since_epoch().as_secs_f64();
        let time = |name: &str| match claims.get(name) {
            None => Ok(None),
            Some(value) => value.as_f64().map(Some).ok_or("a timestamp in the token is not a number"),
        };
        if time("exp")?.is_some_and(|end| end <= now) {
            return Err("the token has expired");
        }
        if time("nbf")?.is_some_and(|begin| begin > now) {
            return Err("the token is not valid yet");
        }
        self.check_audience(claims.get("aud"))?;
        let text = |value: Value| match value {
            Value::String(text) => text,
            other => other.to_string(),
        };
        let claims = claims.into_iter().map(|(name, value)| (name, text(value))).collect_map();
        if claims.is_empty() {
            return Err("the token has no claims");
        }
        Ok(Principal { value: claims.get("sub").filter(|name| !name.is_empty()).cloned(), claims })
    }
}

/// Like [`Jwt::sign`], for a program that has no node, and so no clock.
pub(super) fn sign_with_secret(secret: &[u8], claims: &Map<String, Value>) -> String {
    sign(&Hmac::new_from_slice(secret).expect("HMAC takes a key of any length"), claims)
}

fn sign(signer: &Hmac<Sha256>, claims: &Map<String, Value>) -> String {
    let encode = |value: &Value| URL_SAFE_NO_PAD.encode(value.to_string());
    let header = encode(&serde_json::json!({ "alg": "HS256", "typ": "JWT" }));
    complete(signer, &format!("{header}.{}", encode(&Value::Object(claims.clone()))))
}

fn complete(signer: &Hmac<Sha256>, unsigned: &str) -> String {
    let signature = signer.clone().chain_update(unsigned).finalize().into_bytes();
    format!("{unsigned}.{}", URL_SAFE_NO_PAD.encode(signature))
}

/// The JSON text of a token's claims. Nothing is verified.
pub(super) fn unverified_claims(token: &str) -> Option<Vec<u8>> {
    let [_header, claims, _signature] = Vec::from_iter(token.splitn(4, '.'))[..] else { return None };
    URL_SAFE_NO_PAD.decode(claims).ok()
}

fn object(part: &str) -> Option<Map<String, Value>> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?).ok()
}

impl Authenticator for Jwt {
    fn scheme(&self) -> String {
        "Bearer".to_owned()
    }

    fn authenticate(&self, request: &Request) -> BoxedFuture<Authentication> {
        let realm = &self.realm;
        let given = request.headers.get("authorization").and_then(|value| value.split_once(' '));
        let found = match given.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer")) {
            None => Authentication::Unauthorized(format!("Bearer realm=\"{realm}\"")),
            Some((_, token)) => match self.verify(token.trim()) {
                Ok(principal) => Authentication::Principal(principal),
                Err(why) => Authentication::Unauthorized(invalid_token_challenge(realm, why)),
            },
        };
        Box::pin(std::future::ready(found))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::json;

    use super::*;
    use crate::{
        management::http::Response,
        mutations::mutate_text,
        prelude::*,
        runtime::engine::ClockSource,
        testing::{seeds, simulate},
    };

    const SECRET: &[u8] = b"a secret of thirty-two bytes, or more";

    fn claims(value: Value) -> Map<String, Value> {
        value.as_object().cloned().unwrap()
    }

    /// Changes one of the three parts.
    fn with(token: &str, part: usize, value: &Value) -> String {
        let mut parts: Vec<String> = token.split('.').map(str::to_owned).collect();
        parts[part] = URL_SAFE_NO_PAD.encode(value.to_string());
        parts.join(".")
    }

    #[test]
    fn tokens_are_admitted_by_their_signature_until_they_expire() {
        simulate(seeds(1), async |sim| {
            let node = sim.node("10.0.0.1:5050").start().await;
            let jwt = Jwt::new("looks", SECRET, node.clock()).unwrap();
            let now = node.clock().since_epoch().as_secs();
            let token = jwt.sign(&claims(json!({ "sub": "ada", "exp": now + 10, "cid": "c-1", "n": 3 })));
            let principal = jwt.verify(&token).unwrap();
            assert_eq!(principal.value.as_deref(), Some("ada"));
            assert_eq!((principal.claims["cid"].as_str(), principal.claims["n"].as_str()), ("c-1", "3"));
            let early = jwt.sign(&claims(json!({ "fid": "f", "nbf": now + 5 })));
            assert_eq!(jwt.verify(&early), Err("the token is not valid yet"));
            sim.clock().advance(secs(11)).await;
            assert_eq!(jwt.verify(&token), Err("the token has expired"));
            assert_eq!(jwt.verify(&early).unwrap().value, None);
        });
    }

    #[test]
    fn what_was_not_signed_with_the_secret_is_refused() {
        simulate(seeds(1), async |sim| {
            let node = sim.node("10.0.0.1:5050").start().await;
            let jwt = Jwt::new("looks", SECRET, node.clock()).unwrap();
            let token = jwt.sign(&claims(json!({ "sub": "ada" })));
            let other = Jwt::new("looks", b"another secret of thirty-two bytes.", node.clock()).unwrap();
            let foreign = other.sign(&claims(json!({ "sub": "ada" })));
            let forged = with(&token, 1, &json!({ "sub": "eve" }));
            let none = format!("{}.", with(&token, 0, &json!({ "alg": "none" })).rsplit_once('.').unwrap().0);
            let critical = with(&token, 0, &json!({ "alg": "HS256", "crit": ["x"] }));
            let cut = &token[..token.len() - 2];
            let timeless = jwt.sign(&claims(json!({ "sub": "ada", "exp": "soon" })));
            let long = "x".repeat(TOKEN_MAX + 1);
            for wrong in [&foreign, &forged, &none, &critical, cut, &timeless, &long, "", "a.b", "..", "a.b.c.d"] {
                assert!(jwt.verify(wrong).is_err(), "{wrong}");
            }
            assert!(jwt.verify(&jwt.sign(&Map::new())).is_err(), "a token needs claims");
            assert!(Jwt::new("x", &SECRET[..31], node.clock()).is_err_and(|why| why.contains("31 bytes")));
            assert_eq!(jwt.verify(&token).unwrap().value.as_deref(), Some("ada"));
        });
    }

    #[test]
    fn token_for_another_audience_is_refused() {
        let new = || Jwt::new("looks", SECRET, Clock::new(Arc::new(ClockSource::simulated()))).unwrap();
        let (unnamed, named) = (new(), new().audience("mesos"));
        for (content, accepted) in [
            (json!({ "sub": "ada" }), [true, false]),
            (json!({ "sub": "ada", "aud": "mesos" }), [false, true]),
            (json!({ "sub": "ada", "aud": ["shop", "mesos"] }), [false, true]),
            (json!({ "sub": "ada", "aud": "shop" }), [false, false]),
            (json!({ "sub": "ada", "aud": [] }), [false, false]),
        ] {
            let token = named.sign(&claims(content.clone()));
            assert_eq!([&unnamed, &named].map(|jwt| jwt.verify(&token).is_ok()), accepted, "{content}");
        }
    }

    #[test]
    fn the_example_of_the_standard_is_signed_rightly() {
        simulate(seeds(1), async |sim| {
            let node = sim.node("10.0.0.1:5050").start().await;
            // The example from RFC 7515, A.1, which expired in 2011.
            let secret = "AyM1SysPpbyDfgZld3umj1qzKObwVMkoqQ-EstJQLr_T-1qS0gZH75aKtMN3Yj0iPS4hcgUuTwjAzZr1Z9CAow";
            let token = "eyJ0eXAiOiJKV1QiLA0KICJhbGciOiJIUzI1NiJ9.\
                         eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGxlLmNvbS9pc19yb290Ijp0cnVlfQ.\
                         dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk";
            let jwt = Jwt::new("looks", &URL_SAFE_NO_PAD.decode(secret).unwrap(), node.clock()).unwrap();
            let found = jwt.verify(token);
            match node.clock().since_epoch().as_secs() < 1_300_819_380 {
                true => assert_eq!(found.unwrap().claims["iss"], "joe"),
                false => assert_eq!(found, Err("the token has expired")),
            }
        });
    }

    #[test]
    fn a_realm_asks_for_a_bearer_and_says_what_is_wrong_with_its_token() {
        simulate(seeds(1), async |sim| {
            let node = sim.node("10.0.0.1:5050").start().await;
            let jwt = Jwt::new("looks", SECRET, node.clock()).unwrap();
            let token = jwt.sign(&claims(json!({ "sub": "ada" })));
            let basic = crate::management::http::Basic::new("looks", [("bob".to_owned(), "pw".to_owned())]);
            let all: Vec<Arc<dyn Authenticator>> = vec![Arc::new(basic), Arc::new(jwt)];
            node.set_authenticator("libprocess-readonly", crate::management::http::AnyOf::new(all));
            let ask = async |value: Option<&str>| -> Response {
                let mut request = Request::get("/inspect/tree");
                request.headers.extend(value.map(|value| ("authorization".to_owned(), value.to_owned())));
                node.handle_request(request).await
            };
            let none = ask(None).await;
            assert_eq!(
                (none.status, none.headers["www-authenticate"].as_str()),
                (401, "Basic realm=\"looks\", Bearer realm=\"looks\"")
            );
            let wrong = ask(Some("Bearer x.y.z")).await;
            assert!(wrong.headers["www-authenticate"].contains("error=\"invalid_token\""), "{:?}", wrong.headers);
            assert_eq!(ask(Some(&format!("bearer {token}"))).await.status, 200);
            assert_eq!(ask(Some("Basic Ym9iOnB3")).await.status, 200);
            assert_eq!(ask(Some("Basic Ym9iOnB4")).await.status, 401);
        });
    }

    #[test]
    fn mutated_tokens_prove_nobody_and_mutated_claims_are_read_or_refused() {
        let jwt = Jwt::new("looks", SECRET, Clock::new(Arc::new(ClockSource::simulated()))).unwrap();
        let signed = |text: &str| {
            let (header, claims) = text.split_once('\n').unwrap_or((text, ""));
            let signed = format!("{}.{}", URL_SAFE_NO_PAD.encode(header), URL_SAFE_NO_PAD.encode(claims));
            let signature = jwt.signer.clone().chain_update(&signed).finalize().into_bytes();
            format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
        };
        let corpus = [
            "{\"alg\":\"HS256\",\"typ\":\"JWT\"}\n{\"sub\":\"ada\",\"exp\":99999999999,\"n\":[3,{\"m\":null}]}",
            "{\"alg\":\"HS256\"}\n{\"cid\":\"c-1\",\"nbf\":1.5e3}",
        ];
        mutate_text(&corpus, |text| jwt.verify(&signed(text)).is_ok());
        let tokens = corpus.map(signed);
        mutate_text(&tokens, |token| {
            let is_valid = jwt.verify(token).is_ok();
            assert_eq!(is_valid, tokens.iter().any(|valid| valid == token));
            is_valid
        });
    }
}
