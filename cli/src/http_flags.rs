//! HTTP authentication flags, as in Mesos.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

use clap::{ArgAction, Args, ValueEnum};
use libprocess::{
    Node, Role,
    http::{AnyOf, Authenticator, Basic, Credential, Jwt},
};
use mesos_daemon::secrets::{plain_credentials, read};
use serde::Deserialize;

use crate::failure::Failure;

/// An HTTP authentication scheme.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum Scheme {
    /// A principal and secret from --http_credentials.
    Basic,
    /// A bearer token signed with --jwt_secret_key.
    Jwt,
}

/// Authentication for HTTP. Requests over QUIC are authenticated by their certificate.
#[derive(Args, Clone, Debug)]
pub(crate) struct HttpFlags {
    /// Require HTTP authentication for read-only endpoints, except /health and /version.
    #[arg(long = "authenticate_http_readonly", env = "MESOS_AUTHENTICATE_HTTP_READONLY", value_name = "BOOL",
          default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = ArgAction::Set)]
    readonly: bool,
    /// Require HTTP authentication for endpoints that change state.
    #[arg(long = "authenticate_http_readwrite", alias = "authenticate_http", env = "MESOS_AUTHENTICATE_HTTP_READWRITE",
          value_name = "BOOL", default_value_t = false, num_args = 0..=1, default_missing_value = "true",
          action = ArgAction::Set)]
    readwrite: bool,
    /// Comma-separated HTTP authentication schemes, tried in order.
    #[arg(
        long = "http_authenticators",
        env = "MESOS_HTTP_AUTHENTICATORS",
        value_name = "NAMES",
        value_enum,
        value_delimiter = ',',
        default_value = "basic"
    )]
    authenticators: Vec<Scheme>,
    /// Credentials for HTTP basic authentication and for nodes with --credential, in a file or inline: `{"credentials":
    /// [{"principal": NAME, "secret": SECRET}]}`. A file may instead have a line `NAME SECRET` for each.
    #[arg(long = "http_credentials", alias = "credentials", env = "MESOS_HTTP_CREDENTIALS", value_name = "FILE")]
    credentials: Option<PathBuf>,
    /// File with the HS256 key for JWT authentication, at least 32 bytes long.
    #[arg(long = "jwt_secret_key", env = "MESOS_JWT_SECRET_KEY", value_name = "FILE")]
    jwt_secret_key: Option<PathBuf>,
    /// The name that a JWT must have in its claim `aud` [default: tokens with that claim are refused].
    #[arg(long = "jwt_audience", env = "MESOS_JWT_AUDIENCE", value_name = "NAME")]
    jwt_audience: Option<String>,
}

/// Authenticators to install before a node accepts requests.
pub(crate) struct Guard {
    realms: Vec<String>,
    schemes: Vec<Secret>,
}

#[derive(Clone)]
enum Secret {
    Credentials(BTreeMap<String, String>),
    Jwt { key: Vec<u8>, audience: Option<String> },
}

/// A daemon's read-only and read-write realms.
pub(crate) fn realms(role: Role) -> [String; 2] {
    ["readonly", "readwrite"].map(|realm| format!("mesos-{role}-{realm}"))
}

impl HttpFlags {
    /// Reads the files that are named.
    ///
    /// # Errors
    /// A file that is missing or cannot be used: which flag to change.
    pub(crate) fn guard(&self, role: Role) -> Result<Guard, Failure> {
        let [readonly, readwrite] = realms(role);
        let realms: Vec<_> = [(self.readonly, readonly), (self.readwrite, readwrite)]
            .into_iter()
            .filter_map(|(asked, realm)| asked.then_some(realm))
            .collect();
        let schemes = match realms.is_empty() {
            true => Ok(Vec::new()),
            false => self.authenticators.iter().map(|scheme| self.secret(*scheme)).collect(),
        };
        Ok(Guard { realms, schemes: schemes.map_err(Failure::new)? })
    }

    /// `--credentials`, if it is set.
    pub(crate) fn credentials(&self) -> Result<BTreeMap<String, Credential>, String> {
        let Some(Secret::Credentials(all)) = self.credentials.as_ref().map(|_| self.secret(Scheme::Basic)).transpose()?
        else {
            return Ok(BTreeMap::new());
        };
        all.into_iter().map(|(name, secret)| Credential::new(&name, &secret).map(|credential| (name, credential))).collect()
    }

    pub(crate) fn jwt_key(&self, needed_by: &str) -> Result<Vec<u8>, String> {
        let file =
            self.jwt_secret_key.as_ref().ok_or_else(|| format!("{needed_by} needs a signing key; set --jwt_secret_key"))?;
        Ok(read(file, "--jwt_secret_key")?.trim_ascii_end().to_vec())
    }

    pub(crate) fn authenticator(
        &self,
        realm: &str,
        schemes: &[Scheme],
        node: &Node,
    ) -> Result<Arc<dyn Authenticator>, String> {
        let secrets = schemes.iter().map(|scheme| self.secret(*scheme)).collect::<Result<Vec<_>, _>>()?;
        Ok(Arc::new(any_of(realm, &secrets, node)?))
    }

    /// An authenticator for those schemes of `--http_authenticators` that have their secrets.
    pub(crate) fn configured_authenticator(
        &self,
        realm: &str,
        node: &Node,
    ) -> Result<Option<Arc<dyn Authenticator>>, String> {
        let mut schemes = self.authenticators.clone();
        schemes.retain(|scheme| if *scheme == Scheme::Basic { &self.credentials } else { &self.jwt_secret_key }.is_some());
        (!schemes.is_empty()).then(|| self.authenticator(realm, &schemes, node)).transpose()
    }

    fn secret(&self, scheme: Scheme) -> Result<Secret, String> {
        match scheme {
            Scheme::Basic => {
                let file = self
                    .credentials
                    .as_ref()
                    .ok_or("HTTP basic authentication needs credentials; set --http_credentials")?;
                if let Some(json) = file.to_str().filter(|text| text.starts_with('{')) {
                    return credentials(json.as_bytes())
                        .map(Secret::Credentials)
                        .map_err(|why| format!("--http_credentials: {why}"));
                }
                credentials(&read(file, "--http_credentials")?)
                    .map(Secret::Credentials)
                    .map_err(|why| format!("--http_credentials: {} cannot be used: {why}", file.display()))
            }
            Scheme::Jwt => Ok(Secret::Jwt { key: self.jwt_key("JWT authentication")?, audience: self.jwt_audience.clone() }),
        }
    }
}

impl Guard {
    /// Installs the authenticators.
    ///
    /// # Errors
    /// The JWT key is too short.
    pub(crate) fn set(&self, node: &Node) -> Result<(), String> {
        for realm in &self.realms {
            node.set_authenticator(realm, any_of(realm, &self.schemes, node)?);
        }
        Ok(())
    }
}

fn any_of(realm: &str, secrets: &[Secret], node: &Node) -> Result<AnyOf, String> {
    let one = |secret: &Secret| -> Result<Arc<dyn Authenticator>, String> {
        match secret {
            Secret::Credentials(all) => Ok(Arc::new(Basic::new(realm, all.clone()))),
            Secret::Jwt { key, audience } => {
                let jwt = Jwt::new(realm, key, node.clock()).map_err(|why| format!("--jwt_secret_key: {why}"))?;
                Ok(Arc::new(match audience {
                    Some(name) => jwt.audience(name),
                    None => jwt,
                }))
            }
        }
    };
    secrets.iter().map(one).collect::<Result<_, _>>().map(AnyOf::new)
}

fn credentials(bytes: &[u8]) -> Result<BTreeMap<String, String>, String> {
    #[derive(Deserialize)]
    struct All {
        credentials: Vec<One>,
    }
    #[derive(Deserialize)]
    struct One {
        principal: String,
        secret: String,
    }
    let text = crate::config::values::decode(bytes)?;
    let listed: Vec<(String, String)> = if text.trim_start().starts_with(['{', '[']) {
        let all: All = serde_json::from_str(&text)
            .map_err(|error| format!(r#"{error}; write {{"credentials": [{{"principal": "ada", "secret": "..."}}]}}"#))?;
        all.credentials.into_iter().map(|One { principal, secret }| (principal, secret)).collect()
    } else {
        plain_credentials(&text)?.into_iter().map(|(principal, secret)| (principal.into(), secret.into())).collect()
    };
    let mut admitted = BTreeMap::new();
    for (principal, secret) in listed {
        // A name with a colon could not be told from its secret.
        if principal.is_empty() || principal.contains(':') || secret.is_empty() {
            return Err(format!("the principal {principal:?} needs a name without a colon, and a secret"));
        }
        if admitted.insert(principal.clone(), secret).is_some() {
            return Err(format!("the principal {principal:?} is listed twice"));
        }
    }
    match admitted.is_empty() {
        true => Err("it lists no credentials".to_owned()),
        false => Ok(admitted),
    }
}

#[cfg(test)]
mod tests;
