//! The passwords and certificates of a stack: their names in the secret store, and their files in the sandbox.

use std::collections::BTreeMap;

use libprocess::collections::Collect;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Param, Service, Text, validate::require};
use crate::revision::Identity;

const MAX_PASSWORDS: usize = 8;

/// Passwords and certificates that are generated into the secret store.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Security {
    /// Whether clients must log in. If not, installing the package beyond loopback needs consent.
    pub(crate) auth: Param<bool>,
    /// Whether the program listens on all addresses of its host, and so beyond loopback even in a local cluster.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) binds_all_addresses: bool,
    /// Whether each instance gets a certificate.
    pub(crate) tls: Param<bool>,
    /// With auth, each of these variables holds a password.
    pub(crate) passwords: Vec<String>,
    /// A variable in the services' `secrets`. If its secret is missing, a certificate authority is generated into it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) authority: Option<String>,
    /// What `mesos service credentials` prints with auth. The value $NAME stands for that password.
    pub(crate) client: BTreeMap<String, Text>,
}

impl Security {
    /// The directory in the sandbox that only the task's user can read.
    pub(crate) const DIRECTORY: &str = "private";
    /// The variable with the key and the certificate of the stack's certificate authority.
    pub(crate) const AUTHORITY: &str = "TLS_AUTHORITY";
    /// The option with which a package turns `auth` on and off.
    pub(crate) const AUTH_OPTION: &str = "auth";

    fn used_passwords(&self) -> &[String] {
        if self.auth.get() { &self.passwords } else { &[] }
    }

    /// The names of the secrets, by variable.
    pub(crate) fn secrets(&self, stack: &Identity) -> BTreeMap<String, String> {
        let mut variables = self.used_passwords().to_vec();
        if self.tls.get() {
            variables.push(Security::AUTHORITY.to_owned());
        }
        let name = |variable: &str| format!("{}/{}.{}", stack.role, stack.name, variable.to_lowercase());
        variables.iter().map(|variable| (variable.clone(), name(variable))).collect_map()
    }

    pub(crate) fn validate(&self, service: &Service) -> Result<(), String> {
        require(self.passwords.len() <= MAX_PASSWORDS, || format!("passwords: at most {MAX_PASSWORDS} are allowed"))?;
        for name in &self.passwords {
            let is_valid = name.starts_with(|c: char| c.is_ascii_uppercase())
                && name.chars().all(|c| c.is_ascii_uppercase() || c.is_ascii_digit() || c == '_')
                && name != Security::AUTHORITY;
            require(is_valid, || format!("passwords: {name:.60?} is not a valid name; use capitals, digits and _"))?;
        }
        for (key, value) in &self.client {
            let is_known = value.0.strip_prefix('$').is_none_or(|name| self.passwords.iter().any(|known| known == name));
            require(is_known, || format!("client.{key:.60}: {:.60} is not among passwords", value.0))?;
        }
        if self.authority.is_some() {
            require(!self.tls.get(), || "authority: tls has an authority of its own; remove one of them")?;
        }
        let has_files = self.tls.get() || !self.used_passwords().is_empty();
        require(!has_files || service.command.is_some(), || "tls and passwords need a command in each service")
    }

    /// The part of every script. It drops the line break that `echo` or an editor has left at the end of a password.
    pub(crate) fn prologue(&self) -> String {
        let mut script = format!("export SERVICE_PRIVATE=\"$PWD/{}\"\n", Security::DIRECTORY);
        for name in self.used_passwords() {
            script += &format!("{name}=${{{name}%[\r\n]}}\n").repeat(2);
        }
        script
    }

    /// The part of a task's command that fills the private directory.
    pub(crate) fn script(&self, service: &Service) -> String {
        let mut script = "mkdir -p -m 700 \"$SERVICE_PRIVATE\" || exit\n".to_owned();
        for name in self.used_passwords() {
            // Users may store their own, which must be safe in any configuration file.
            let secret = service.secrets[name].replace('\'', "");
            script += &format!(
                "case ${name} in '' | *[!A-Za-z0-9._-]*)\n\
                 echo 'the secret {secret} may have only letters, digits and ._-; put it again' >&2; exit 1\n\
                 esac\n\
                 (umask 077 && printf %s \"${name}\" > \"$SERVICE_PRIVATE/{name}\") || exit\n"
            );
        }
        if self.tls.get() {
            script += include_str!("certificate.sh");
        }
        script
    }
}
