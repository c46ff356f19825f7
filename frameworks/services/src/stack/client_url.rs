//! The URL that a service gives to its dependents.

use mesos_driver::access::SecretName;
use mesos_protocol::{
    SecretUrl,
    container::Secret,
    roles::Role,
    task::{Variable, VariableValue},
};

use super::{Service, validate::require};

/// Stands for the first port of the first instance, as `host:port`.
const ADDRESS: &str = "$ADDRESS";
const MAX_BYTES: usize = 1000;

/// The member `client_url` with its address filled in.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum ClientUrl {
    Plain(String),
    WithSecret { secret: String, before: String, after: String },
}

impl ClientUrl {
    /// The name of the secret in it.
    pub(crate) fn secret(&self) -> Option<&String> {
        match self {
            ClientUrl::Plain(_) => None,
            ClientUrl::WithSecret { secret, .. } => Some(secret),
        }
    }

    /// Whether tasks in a role may use its secret.
    pub(crate) fn is_usable_in(&self, role: &Role) -> bool {
        self.secret().is_none_or(|name| name.parse::<SecretName>().is_ok_and(|secret| secret.check_role(role).is_ok()))
    }

    /// The URL, or the name of the reference that stands for it.
    pub(crate) fn text(&self) -> String {
        match self {
            ClientUrl::Plain(url) => url.clone(),
            ClientUrl::WithSecret { secret, before, after } => SecretUrl { secret, before, after }.to_string(),
        }
    }

    pub(crate) fn variable(&self, name: String) -> Variable {
        let value = match self {
            ClientUrl::Plain(_) => VariableValue::Plain(self.text()),
            ClientUrl::WithSecret { .. } => VariableValue::Secret(Secret::Reference { name: self.text(), key: None }),
        };
        Variable { name, value }
    }
}

/// Splits a text at its first `$NAME`, into the part before, the name, and the part after.
fn split_at_variable(text: &str) -> Option<(&str, &str, &str)> {
    let (before, rest) = text.split_once('$')?;
    let length = rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(rest.len());
    let (name, after) = rest.split_at(length);
    Some((before, name, after))
}

impl Service {
    pub(crate) fn client_url_at(&self, address: &str) -> Option<ClientUrl> {
        let url = self.client_url.as_ref()?.replace(ADDRESS, address);
        let Some((before, variable, after)) = split_at_variable(&url) else { return Some(ClientUrl::Plain(url)) };
        let secret = self.secrets.get(variable)?.clone();
        Some(ClientUrl::WithSecret { secret, before: before.to_owned(), after: after.to_owned() })
    }

    pub(super) fn validate_client_url(&self) -> Result<(), String> {
        let Some(url) = &self.client_url else { return Ok(()) };
        // Only a stateful service's dependents are restarted when its address changes.
        require(self.stateful && !self.ports.is_empty(), || "client_url: needs stateful: true and a port")?;
        let is_url_character = |c: char| c.is_ascii_graphic() && !"{}".contains(c);
        require(url.len() <= MAX_BYTES && url.chars().all(is_url_character), || {
            format!(
                "client_url: expected up to {MAX_BYTES} ASCII characters without spaces or braces; percent-encode others"
            )
        })?;
        require(url.contains(ADDRESS), || format!("client_url: write {ADDRESS} in place of the host and the port"))?;
        let without_address = url.replace(ADDRESS, "/");
        let Some((_, variable, after)) = split_at_variable(&without_address) else { return Ok(()) };
        require(self.secrets.contains_key(variable), || {
            format!("client_url: ${variable:.60} is not a secret of the service; add it to secrets or security.passwords")
        })?;
        require(!after.contains('$'), || "client_url: only one secret is allowed; write any other $ as %24")
    }
}
