//! What load balancers keep on the masters, and what they report to them. All bodies are JSON.

use std::{collections::BTreeMap, fmt, str::FromStr, time::Duration};

use serde::{Deserialize, Serialize};

use crate::secrets::SecretName;

/// The state namespace that all balancers share. Its lease decides which one orders a certificate.
pub const NAMESPACE: &str = "mesos.balancers";

pub const READ_ROUTE: &str = "/master/balancers/secrets/read";
pub const PUT_ROUTE: &str = "/master/balancers/secrets/put";
pub const REPORT_ROUTE: &str = "/master/balancers/report";

/// The most names in a [`Read`], and the most certificates in a [`Report`].
pub const MAX_ITEMS: usize = 256;

/// The leader forgets a report after this time.
pub const REPORT_LIFETIME: Duration = Duration::from_secs(30);

/// No [`SecretName`] starts with it and has no slash, so no task can name a balancer's secret.
const PREFIX: &str = "balancers:";
const MAX_NAME_BYTES: usize = 255;

/// The name of a secret of the balancers. It is written as `balancers:NAME`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct BalancerSecret(String);

impl BalancerSecret {
    /// `name` has no prefix.
    pub fn new(name: &str) -> Result<BalancerSecret, String> {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-@".contains(c);
        if name.is_empty() || PREFIX.len() + name.len() > MAX_NAME_BYTES || !name.chars().all(is_allowed) {
            return Err(format!("\"{PREFIX}{name:.255}\" is not the name of a secret; copy one from `mesos secret list`"));
        }
        Ok(BalancerSecret(name.to_owned()))
    }

    /// The name without its prefix.
    pub fn name(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for BalancerSecret {
    type Error = String;

    fn try_from(text: String) -> Result<BalancerSecret, String> {
        BalancerSecret::new(text.strip_prefix(PREFIX).ok_or(format!("the name must start with {PREFIX}"))?)
    }
}

impl From<BalancerSecret> for String {
    fn from(name: BalancerSecret) -> String {
        name.to_string()
    }
}

impl fmt::Display for BalancerSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}", self.0)
    }
}

/// The name of any secret that the masters store.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum StoredName {
    OfRole(SecretName),
    OfBalancers(BalancerSecret),
}

impl FromStr for StoredName {
    type Err = String;

    fn from_str(text: &str) -> Result<StoredName, String> {
        match text.strip_prefix(PREFIX) {
            // A role may start with the prefix too.
            Some(name) if !name.contains('/') => BalancerSecret::new(name).map(StoredName::OfBalancers),
            _ => text.parse().map(StoredName::OfRole),
        }
    }
}

impl TryFrom<String> for StoredName {
    type Error = String;

    fn try_from(text: String) -> Result<StoredName, String> {
        text.parse()
    }
}

impl From<StoredName> for String {
    fn from(name: StoredName) -> String {
        name.to_string()
    }
}

impl fmt::Display for StoredName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StoredName::OfRole(name) => name.fmt(f),
            StoredName::OfBalancers(name) => name.fmt(f),
        }
    }
}

/// The body of [`READ_ROUTE`].
#[derive(Serialize, Deserialize)]
pub struct Read {
    pub names: Vec<BalancerSecret>,
}

/// The reply to a [`Read`].
#[derive(Default, Serialize, Deserialize)]
pub struct Values {
    /// The requested secrets that exist.
    pub values: BTreeMap<BalancerSecret, String>,
    /// The names of the balancers' other secrets.
    pub others: Vec<BalancerSecret>,
}

/// The body of [`PUT_ROUTE`].
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Put {
    pub name: BalancerSecret,
    pub value: String,
    /// Keeps the value of a secret that exists.
    pub if_absent: bool,
}

/// The body of [`REPORT_ROUTE`]. It replaces the balancer's previous report.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Report {
    /// Tells the balancers apart, and is the same after a restart.
    pub balancer: String,
    pub certificates: Vec<CertificateStatus>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertificateStatus {
    /// A domain, or the path of a file.
    pub name: String,
    /// In seconds since the Unix epoch. `None` while there is no certificate.
    pub expires: Option<u64>,
    /// Why it needs an operator's attention, with the fix.
    pub problem: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every text of up to five of these parts.
    #[test]
    fn tasks_cannot_name_a_balancers_secret() {
        const PARTS: [&str; 7] = ["", PREFIX, "/", "*", "a.test", "@", " "];
        let mut found = 0;
        for number in 0..PARTS.len().pow(5) {
            let text = String::from_iter((0..5).map(|place| PARTS[number / PARTS.len().pow(place) % PARTS.len()]));
            match text.parse::<StoredName>() {
                Ok(StoredName::OfBalancers(name)) => {
                    assert!(text.parse::<SecretName>().is_err(), "{text}");
                    assert_eq!(name.to_string(), text);
                    found += 1;
                }
                Ok(StoredName::OfRole(name)) => assert_eq!(name.to_string().parse(), Ok(StoredName::OfRole(name))),
                Err(_) => assert!(text.parse::<SecretName>().is_err(), "{text}"),
            }
        }
        assert!(found > 0);
    }
}
