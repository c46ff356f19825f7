//! What balancers keep on the masters, as JSON of version 1, and when the next order is due.
//!
//! The account and the certificates are secrets. The attempts are keys of the balancers' state namespace.

use std::{collections::BTreeMap, time::Duration};

use libprocess::{
    backoff,
    time::{hours, secs},
};
use mesos_access::balancers::{BalancerSecret, Values};
use reqwest::Url;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{Domain, Error, validity::Validity};

const FORMAT: u32 = 1;
pub(super) const ATTEMPTS: &str = "v1/attempts/";

/// With these, the first hour has five attempts, which is as many failures as Let's Encrypt allows.
const FIRST_DELAY: Duration = secs(30);
const DELAY_FACTOR: f64 = 4.0;
const MAX_DELAY: Duration = hours(1);
/// The longest `Retry-After` that is obeyed.
const MAX_REQUESTED_DELAY: Duration = hours(7 * 24);
const MAX_FAILURE_CHARS: usize = 450;

/// The names of one CA's records. With those of its own, a balancer neither uses nor replaces what another CA has issued.
#[derive(Clone, Debug)]
pub(super) struct Names {
    suffix: String,
}

impl Names {
    pub(super) fn new(directory: &Url) -> Names {
        Names { suffix: format!("@{:08x}", crc32fast::hash(directory.as_str().as_bytes())) }
    }

    fn secret(&self, name: &str) -> BalancerSecret {
        BalancerSecret::new(&format!("{name}{}", self.suffix)).expect("a domain is short and plain")
    }

    /// It is no domain's name, because those have a dot.
    pub(super) fn account(&self) -> BalancerSecret {
        self.secret("account")
    }

    pub(super) fn certificate(&self, domain: &Domain) -> BalancerSecret {
        self.secret(&domain.0)
    }

    pub(super) fn attempt(&self, domain: &Domain) -> String {
        format!("{ATTEMPTS}{domain}{}", self.suffix)
    }
}

#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    format: u32,
    #[serde(flatten)]
    record: T,
}

pub(super) fn encode(record: &impl Serialize) -> String {
    serde_json::json!(Versioned { format: FORMAT, record }).to_string()
}

fn decode<T: DeserializeOwned>(value: &str) -> Option<T> {
    let Versioned { format, record } = serde_json::from_str(value).ok()?;
    (format == FORMAT).then_some(record)
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Account {
    /// The private key, as PEM.
    pub(super) key: String,
    /// Of the public key, in base64url.
    pub(super) thumbprint: String,
}

impl Account {
    /// The thumbprint becomes part of HAProxy's configuration.
    fn decode(value: &str) -> Option<Account> {
        let account: Account = decode(value)?;
        let is_plain = account.thumbprint.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
        (is_plain && !account.thumbprint.is_empty()).then_some(account)
    }
}

#[derive(Serialize, Deserialize)]
struct StoredCertificate {
    pem: String,
}

#[derive(Clone, PartialEq)]
pub(super) struct Certificate {
    /// The chain, and then the private key.
    pub(super) pem: String,
    pub(super) validity: Validity,
}

impl Certificate {
    pub(super) fn from_pem(pem: String) -> Option<Certificate> {
        Some(Certificate { validity: Validity::of(pem.as_bytes())?, pem })
    }

    pub(super) fn decode(value: &str) -> Option<Certificate> {
        Certificate::from_pem(decode::<StoredCertificate>(value)?.pem)
    }

    pub(super) fn encode(&self) -> String {
        encode(&StoredCertificate { pem: self.pem.clone() })
    }
}

/// The secrets that one balancer uses.
#[derive(Default)]
pub(super) struct Shared {
    pub(super) account: Option<Account>,
    pub(super) certificates: BTreeMap<Domain, Certificate>,
    /// Those of other domains or of other CAs.
    pub(super) others: Vec<BalancerSecret>,
}

impl Shared {
    pub(super) fn decode(Values { values, others }: Values, names: &Names, domains: &[Domain]) -> Result<Shared, Error> {
        let unreadable = |name: BalancerSecret| Error::UnreadableSecret(name.to_string());
        let mut shared = Shared { others, ..Shared::default() };
        if let Some(value) = values.get(&names.account()) {
            shared.account = Some(Account::decode(value).ok_or_else(|| unreadable(names.account()))?);
        }
        for domain in domains {
            let name = names.certificate(domain);
            if let Some(value) = values.get(&name) {
                shared.certificates.insert(domain.clone(), Certificate::decode(value).ok_or_else(|| unreadable(name))?);
            }
        }
        Ok(shared)
    }

    pub(super) fn is_due(&self, domain: &Domain, now: u64) -> bool {
        self.certificates.get(domain).is_none_or(|certificate| certificate.validity.is_due(now))
    }
}

/// The orders for a domain since the last one that succeeded. It is stored before each order, so that one counts even if its
/// balancer dies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Attempt {
    pub(super) orders: u32,
    /// The earliest time of the next order, in seconds since the Unix epoch.
    pub(super) next: u64,
    /// Why the last order that has ended failed.
    pub(super) failure: Option<String>,
}

/// By key.
pub(super) type Attempts = BTreeMap<String, Attempt>;

impl Attempt {
    fn delay(&self) -> Duration {
        backoff::exponential(FIRST_DELAY, DELAY_FACTOR, self.orders.saturating_sub(1), MAX_DELAY)
    }

    pub(super) fn begin(&mut self, now: u64) {
        self.orders = self.orders.saturating_add(1);
        self.next = now + self.delay().as_secs();
    }

    /// `requested_delay` is from the CA's header `Retry-After`.
    pub(super) fn fail(&mut self, error: &Error, requested_delay: Option<Duration>, now: u64) {
        let requested_delay = requested_delay.unwrap_or_default().min(MAX_REQUESTED_DELAY);
        self.next = now + self.delay().max(requested_delay).as_secs();
        self.failure = Some(error.to_string().chars().take(MAX_FAILURE_CHARS).collect());
    }
}

/// The domain to order a certificate for now. Those that have failed come last.
pub(super) fn next_order<'a>(
    domains: &'a [Domain],
    names: &Names,
    shared: &Shared,
    attempts: &Attempts,
    now: u64,
) -> Option<&'a Domain> {
    let earliest = |domain: &Domain| attempts.get(&names.attempt(domain)).map_or(0, |attempt| attempt.next);
    let ready = domains.iter().filter(|domain| shared.is_due(domain, now) && earliest(domain) <= now);
    ready.min_by_key(|domain| earliest(domain))
}
