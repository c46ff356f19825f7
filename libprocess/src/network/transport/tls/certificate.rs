//! Writes and parses the fields of a certificate. The common name holds the role and the address. Everything else is a URI among the subject
//! alternative names, because released nodes parse the common name strictly.

use std::time::Duration;

use sha2::{Digest, Sha256};
use x509_parser::{extensions::GeneralName, time::ASN1Time};

use crate::runtime::actor::certificate::{Certificate, Claims, TaskClaims};

const PRINCIPAL: &str = "libprocess:principal:";
const TOKEN_ISSUED: &str = "libprocess:token-issued:";
const ADDRESS: &str = "libprocess:address:";
const LOGIN: &str = "libprocess:login";
const GROUP: &str = "libprocess:group:";
const REACHES: &str = "libprocess:reaches:";
/// The id of the cluster key that signed.
pub(super) const ISSUER: &str = "libprocess:issuer:";
/// In an executor's certificate, the digest of its agent's public key.
pub(super) const AGENT_KEY: &str = "libprocess:agent-key:";

impl Claims {
    pub(super) fn uris(&self) -> Vec<String> {
        let always = [format!("{PRINCIPAL}{}", self.principal), format!("{TOKEN_ISSUED}{}", self.token_issued)];
        let address = self.address.map(|address| format!("{ADDRESS}{address}"));
        always.into_iter().chain(address).chain(self.is_login.then(|| LOGIN.to_owned())).collect()
    }
}

impl TaskClaims {
    pub(super) fn uris(&self) -> Vec<String> {
        let reaches = self.reaches.iter().map(|group| format!("{REACHES}{group}"));
        reaches.chain([format!("{GROUP}{}", self.group)]).collect()
    }
}

impl Certificate {
    pub(crate) fn parse(der: &[u8]) -> Option<Certificate> {
        let (_, parsed) = x509_parser::parse_x509_certificate(der).ok()?;
        let names = parsed.subject_alternative_name().ok()?.map_or(&[][..], |names| &names.value.general_names[..]);
        let uris = |prefix: &'static str| {
            names.iter().filter_map(move |name| match name {
                GeneralName::URI(uri) => uri.strip_prefix(prefix).map(str::to_owned),
                _ => None,
            })
        };
        let uri = |prefix| uris(prefix).next();
        let claims = match uri(PRINCIPAL) {
            Some(principal) => Some(Claims {
                principal,
                token_issued: uri(TOKEN_ISSUED)?.parse().ok()?,
                address: uri(ADDRESS).map(|address| address.parse()).transpose().ok()?,
                is_login: uri(LOGIN).is_some(),
            }),
            None => None,
        };
        let time = |time: ASN1Time| u64::try_from(time.timestamp()).ok().map(Duration::from_secs);
        let key: &[u8] = &parsed.public_key().subject_public_key.data;
        let common_name = parsed.subject().iter_common_name().next()?.as_str().ok()?.to_owned();
        Some(Certificate {
            common_name,
            claims,
            task: uri(GROUP).map(|group| TaskClaims { group, reaches: uris(REACHES).collect() }),
            key_id: key_id(key),
            issuer: uri(ISSUER),
            key_digest: digest(key),
            agent_key: uri(AGENT_KEY),
            issued: time(parsed.validity().not_before)? + super::SKEW,
            expires: time(parsed.validity().not_after)?,
        })
    }
}

pub(super) fn digest(public_key: &[u8]) -> String {
    hex::encode(Sha256::digest(public_key))
}

/// A short name of a public key: 80 bits of its digest.
pub(crate) fn key_id(public_key: &[u8]) -> String {
    digest(public_key)[..20].to_owned()
}
