//! A principal and its secret, with which a node authenticates over QUIC.
//!
//! The secret is never sent. A proof is its HMAC over the sender's role and address, both of which the sender's certificate
//! states, so a node that receives a proof cannot reuse it.

use std::{fmt, net::SocketAddr};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use hmac::{Hmac, KeyInit, Mac};
use serde::Deserialize;
use sha2::Sha256;

use super::{
    Request,
    guards::{basic_authorization, same_bytes},
};
use crate::{Node, Role};

/// Carries the proof of a request over QUIC. HTTP clients cannot send this header name.
const PROOF: &str = ":credential";

/// A principal and its secret. `Debug` hides the secret.
#[derive(Clone, Deserialize)]
pub struct Credential {
    principal: String,
    secret: String,
}

impl Credential {
    /// Creates a credential.
    ///
    /// # Errors
    /// A part is empty, or the principal contains a colon.
    pub fn new(principal: &str, secret: &str) -> Result<Credential, String> {
        if principal.is_empty() || principal.contains(':') || secret.is_empty() {
            return Err(format!("the principal {principal:?} needs a name without a colon, and a secret"));
        }
        Ok(Credential { principal: principal.to_owned(), secret: secret.to_owned() })
    }

    /// Parses `{"principal": NAME, "secret": SECRET}`.
    ///
    /// # Errors
    /// The text has another form. The error does not quote it.
    pub fn from_json(text: &str) -> Result<Credential, String> {
        let parsed: Credential = serde_json::from_str(text.trim_start_matches('\u{feff}'))
            .map_err(|_| r#"it is not a credential; write {"principal": "ada", "secret": "..."}"#)?;
        Credential::new(&parsed.principal, &parsed.secret)
    }

    /// The principal's name.
    pub fn principal(&self) -> &str {
        &self.principal
    }

    /// The secret, or password.
    pub fn secret(&self) -> &str {
        &self.secret
    }

    /// The principal that a proof names. It is authenticated only once [`Credential::verifies`] agrees.
    pub fn claimed_by(proof: &str) -> &str {
        proof.split(':').next().unwrap_or_default()
    }

    /// Whether the node with this role and address made the proof with this credential.
    pub fn verifies(&self, proof: &str, role: Role, address: SocketAddr) -> bool {
        self.proof(role, address).is_some_and(|expected| same_bytes(expected.as_bytes(), proof.as_bytes()))
    }

    fn proof(&self, role: Role, address: SocketAddr) -> Option<String> {
        let mac = Hmac::<Sha256>::new_from_slice(self.secret.as_bytes()).ok()?;
        let digest = mac.chain_update(format!("{} {role} {address}", self.principal)).finalize().into_bytes();
        Some(format!("{}:{}", self.principal, STANDARD.encode(digest)))
    }
}

impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Credential({})", self.principal)
    }
}

impl Node {
    /// The credential from [`Builder::credential`](crate::Builder::credential).
    pub fn credential(&self) -> Option<&Credential> {
        self.core.settings().credential.as_ref()
    }

    /// Proves this node's credential to a peer. [`Node::fetch`] and [`Node::fetch_stream`] send it by themselves.
    pub fn credential_proof(&self) -> Option<String> {
        self.credential()?.proof(self.role(), self.address())
    }

    pub(super) fn with_proof(&self, mut request: Request) -> Request {
        request.headers.remove(PROOF);
        request.headers.extend(self.credential_proof().map(|proof| (PROOF.to_owned(), proof)));
        request
    }
}

impl Request {
    /// The unverified user name and password of HTTP basic authentication.
    pub fn basic_credential(&self) -> Option<Credential> {
        let (name, password) = basic_authorization(self)?;
        Credential::new(&name, &password).ok()
    }

    /// The unverified [`Node::credential_proof`] of a caller over QUIC.
    pub fn credential_proof(&self) -> Option<&str> {
        self.headers.get(PROOF).map(String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proof_is_bound_to_secret_and_sender() {
        let (here, there) = ("10.0.0.1:1".parse().unwrap(), "10.0.0.2:1".parse().unwrap());
        let ada = Credential::from_json("\u{feff}{\"principal\": \"ada\", \"secret\": \"s3cret\"}\r\n").unwrap();
        let proof = ada.proof(Role::Operator, here).unwrap();
        assert_eq!(Credential::claimed_by(&proof), "ada");
        assert!(ada.verifies(&proof, Role::Operator, here) && !proof.contains("s3cret"));
        assert!(!ada.verifies(&proof, Role::Operator, there) && !ada.verifies(&proof, Role::Agent, here));
        assert!(!Credential::new("ada", "other").unwrap().verifies(&proof, Role::Operator, here));
    }
}
