//! Flags that a daemon recognises, but does not implement.

use super::values;
use Policy::{Ignored, Off, Only, Refused};

/// Which values are accepted, with a warning that the flag has no effect.
#[derive(Clone, Copy)]
pub enum Policy {
    Ignored,
    Refused,
    /// Only false.
    Off,
    /// Only a comma-separated list of these values, which describe what the daemon does anyway.
    Only(&'static [&'static str]),
}

/// Flags with the same policy and reason.
pub struct Group {
    pub policy: Policy,
    pub reason: &'static str,
    /// Separated by spaces. A trailing `*` matches any suffix.
    pub names: &'static str,
}

impl Group {
    /// The entry of `names` that matches `name`.
    pub(super) fn find(&self, name: &str) -> Option<&'static str> {
        let matches = |pattern: &&str| pattern.strip_suffix('*').map_or(*pattern == name, |prefix| name.starts_with(prefix));
        self.names.split(' ').find(matches)
    }

    pub(super) fn depends_on_value(&self) -> bool {
        matches!(self.policy, Off | Only(_))
    }

    /// Returns the reason if `value` is refused. An empty value asks for nothing.
    pub(super) fn check(&self, value: &str) -> Result<(), String> {
        let reason = self.reason;
        match self.policy {
            Off if values::boolean(value.as_ref()) == Some(false) => Ok(()),
            Off => Err(format!("only false is supported: {reason}")),
            Refused if !value.is_empty() => Err(format!("not supported, remove it: {reason}")),
            Refused | Ignored => Ok(()),
            Only(accepted) => {
                match value.split([',', '\n']).map(str::trim).find(|item| !item.is_empty() && !accepted.contains(item)) {
                    Some(item) => Err(format!("{item:?} is not supported: {reason}; accepted: {}", accepted.join(", "))),
                    None => Ok(()),
                }
            }
        }
    }
}

pub const fn group(policy: Policy, reason: &'static str, names: &'static str) -> Group {
    Group { policy, reason, names }
}

const TLS_VERSIONS: &str = "HTTPS always offers TLS 1.2 and 1.3, with the cipher suites of rustls";

/// For every daemon.
pub(super) const TLS: &[Group] = &[
    group(
        Off,
        "HTTPS does not check client certificates; use --credentials",
        "libprocess_ssl_require_cert libprocess_ssl_require_client_cert",
    ),
    group(Refused, TLS_VERSIONS, "libprocess_ssl_ciphers"),
    group(Only(&["auto"]), TLS_VERSIONS, "libprocess_ssl_ecdh_curve libprocess_ssl_ecdh_curves"),
    group(Only(&["true", "1"]), TLS_VERSIONS, "libprocess_ssl_enable_tls_v1_2"),
    group(Ignored, TLS_VERSIONS, "libprocess_ssl_enable_*"),
    group(
        Ignored,
        "nodes talk over QUIC, and always verify each other with the cluster's own certificates",
        "libprocess_ssl_ca_* libprocess_ssl_hostname_validation_scheme libprocess_ssl_verify_*",
    ),
];
