//! Certificates for the virtual hosts, from a certificate authority (CA) that speaks ACME.
//!
//! ```text
//!   CA ◀── the balancer that holds the lease ──▶ masters ──▶ every balancer ──▶ files ──▶ HAProxy
//! ```
//!
//! All balancers use one account at the CA. The reply to an HTTP-01 challenge is the challenge's token with the account's
//! thumbprint, so every HAProxy can give it without knowing of the order.
//!
//! | File | Job |
//! |---|---|
//! | `keeper.rs` | The actor: installs the shared certificates, starts orders, and reports to the masters |
//! | `orders.rs` | One order under the lease |
//! | `authority.rs` | The requests to the CA |
//! | `masters.rs` | The requests to the masters |
//! | `records.rs` | What the masters store, and when the next order is due |
//! | `directory.rs` | This balancer's files |
//! | `validity.rs` | The dates of a certificate |

mod authority;
pub(super) mod directory;
pub(super) mod keeper;
mod masters;
mod orders;
mod records;
#[cfg(test)]
mod tests;
mod validity;

use std::{fmt, io, path::PathBuf, str::FromStr, time::Duration};

use clap::Args;
use reqwest::Url;

const MAX_DOMAINS: usize = 100;
/// It is part of the names of a file and of a secret.
const MAX_DOMAIN_BYTES: usize = 200;
const MAX_LABEL_BYTES: usize = 63;

#[derive(Args, Clone, Debug)]
pub(super) struct AcmeFlags {
    /// Get certificates for --acme-domains from the certificate authority with this ACME directory, and agree to its terms of
    /// service. Needs --master.
    #[arg(long, value_name = "URL", value_parser = parse_directory, requires = "acme_domains")]
    #[arg(conflicts_with = "dont_bind_http_https")]
    acme_directory: Option<Url>,
    /// The host names that get a certificate for --https-port, separated by commas. Their port 80 must lead to --http-port.
    #[arg(long, value_name = "NAME", value_delimiter = ',', requires = "acme_directory")]
    acme_domains: Vec<Domain>,
    /// PEM file with the root certificates that verify --acme-directory [default: those of the system].
    #[arg(long, value_name = "FILE", requires = "acme_directory")]
    acme_ca_file: Option<PathBuf>,
}

impl AcmeFlags {
    pub(super) fn is_enabled(&self) -> bool {
        self.acme_directory.is_some()
    }

    pub(super) fn domains(&self) -> &[Domain] {
        &self.acme_domains
    }
}

fn parse_directory(text: &str) -> Result<Url, String> {
    let url: Url = text.parse().map_err(|error| format!("{error}; write the directory's URL, with https://"))?;
    if url.scheme() != "https" {
        return Err("ACME needs HTTPS; write the directory's URL, with https://".to_owned());
    }
    Ok(url)
}

/// A host name in lower case. It is safe in HAProxy's configuration and as the name of a file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Domain(String);

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum InvalidDomain {
    #[error("a wildcard needs a DNS challenge, which is not supported; list the host names, or use --ssl-certs")]
    Wildcard,
    #[error("write a full host name such as shop.example.com, with at most {MAX_DOMAIN_BYTES} ASCII characters and no port")]
    Malformed,
}

impl FromStr for Domain {
    type Err = InvalidDomain;

    fn from_str(text: &str) -> Result<Domain, InvalidDomain> {
        let name = text.trim().to_ascii_lowercase();
        if name.contains('*') {
            return Err(InvalidDomain::Wildcard);
        }
        let is_label = |label: &str| {
            let is_plain = label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
            is_plain && (1..=MAX_LABEL_BYTES).contains(&label.len()) && !label.starts_with('-') && !label.ends_with('-')
        };
        // An IP address ends with a number.
        let has_top_level = name.rsplit_once('.').is_some_and(|(_, last)| last.starts_with(char::is_alphabetic));
        if !has_top_level || name.len() > MAX_DOMAIN_BYTES || !name.split('.').all(is_label) {
            return Err(InvalidDomain::Malformed);
        }
        Ok(Domain(name))
    }
}

impl fmt::Display for Domain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("--acme-domains takes at most {MAX_DOMAINS} names; serve the others with another load balancer")]
    TooManyDomains,
    #[error("cannot use --acme-ca-file {}: {cause}; name a PEM file with root certificates", path.display())]
    CaFile { path: PathBuf, cause: String },
    #[error("cannot make an HTTPS client: {0}")]
    Client(#[from] reqwest::Error),
    #[error("cannot write {}: {cause}; it belongs beside --haproxy-config", path.display())]
    File { path: PathBuf, cause: io::Error },
    #[error(transparent)]
    NoLeader(#[from] mesos_detector::Error),
    #[error("cannot reach the leading master: {0}")]
    Unreachable(String),
    #[error("the leading master cannot keep certificates; upgrade every master to release 0.6.0")]
    OlderMaster,
    #[error("the leading master replied {status}: {body}")]
    Refused { status: u16, body: String },
    #[error(transparent)]
    State(#[from] mesos_driver::state::Error),
    #[error("the secret {0} is damaged, or from a newer release; upgrade this balancer, or run `mesos secret remove {0}`")]
    UnreadableSecret(String),
    #[error("cannot generate a key: {0}")]
    Key(#[from] rcgen::Error),
    #[error("the request to the certificate authority failed: {}", with_sources(.0))]
    Authority(#[from] instant_acme::Error),
    #[error("the certificate authority offers no HTTP-01 challenge for this name; use another authority, or --ssl-certs")]
    NoChallenge,
    #[error(
        "the certificate authority cannot validate the name; check its DNS record, and that its port 80 leads here: {0}"
    )]
    Invalid(String),
    #[error("the order has not ended within {0:?}")]
    TimedOut(Duration),
    #[error("the certificate authority has sent something other than a certificate")]
    NoCertificate,
    #[error("the new certificate is due for renewal already; check this host's clock")]
    DueAtOnce,
}

/// reqwest names the cause, such as an unknown issuer, only in the sources of its error.
fn with_sources(error: &dyn std::error::Error) -> String {
    let chain = std::iter::successors(Some(error), |error| error.source());
    Vec::from_iter(chain.map(ToString::to_string)).join(": ")
}
