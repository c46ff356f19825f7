//! Registry credentials in Docker's formats.

use std::{fmt, io};

use base64::{Engine, prelude::BASE64_STANDARD};
use mesos_os::context;
use serde_json::{Map, Value, json};

use crate::name::canonical_host;

/// The user name that marks a password as an identity token, as in Docker's credential helpers.
pub(crate) const IDENTITY_TOKEN_USER: &str = "<token>";

/// A `config.json`, or an older `.dockercfg`.
#[derive(Clone)]
pub struct DockerConfig(Value);

impl DockerConfig {
    /// Reads either format.
    ///
    /// # Errors
    /// The text is not a JSON object.
    pub fn parse(text: &[u8]) -> io::Result<DockerConfig> {
        let config: Map<String, Value> = serde_json::from_slice(text).map_err(context("invalid Docker configuration"))?;
        let is_old = config.values().any(|entry| entry["auth"].is_string());
        Ok(DockerConfig(if is_old { json!({ "auths": config }) } else { config.into() }))
    }

    /// Drops all settings but the logins. Others, such as credential helpers, make the Docker client run programs.
    #[must_use]
    pub fn logins_only(&self) -> DockerConfig {
        DockerConfig(json!({ "auths": self.0["auths"].as_object().cloned().unwrap_or_default() }))
    }

    /// The content of a `config.json`.
    pub fn to_json(&self) -> String {
        self.0.to_string()
    }

    /// The user name and password for a registry.
    pub(crate) fn login(&self, host: &str) -> Option<(String, String)> {
        let matches =
            |url: &str| url.rsplit("://").next().and_then(|rest| rest.split('/').next()).map(canonical_host) == Some(host);
        let (_, entry) = self.0["auths"].as_object()?.iter().find(|(url, _)| matches(url))?;
        if let Some(token) = entry["identitytoken"].as_str().filter(|token| !token.is_empty()) {
            return Some((IDENTITY_TOKEN_USER.into(), token.into()));
        }
        let decoded = entry["auth"].as_str().and_then(|auth| String::from_utf8(BASE64_STANDARD.decode(auth).ok()?).ok());
        let login = decoded.as_deref().and_then(|login| login.split_once(':'));
        let (user, password) = login.or(entry["username"].as_str().zip(entry["password"].as_str()))?;
        Some((user.into(), password.into()))
    }
}

impl fmt::Debug for DockerConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DockerConfig(hidden)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_both_formats() {
        for text in [
            r#"{"https://example.org/v1/": {"auth": "dTpwOnE="}}"#,
            r#"{"auths": {"example.org": {"username": "u", "password": "p:q"}}, "credsStore": "program"}"#,
        ] {
            let config = DockerConfig::parse(text.as_bytes()).unwrap().logins_only();
            assert_eq!(config.login("example.org"), Some(("u".into(), "p:q".into())));
            assert_eq!(config.login("example.org:80"), None);
            assert!(!config.to_json().contains("program"));
        }
    }
}
