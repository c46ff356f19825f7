//! The member `secrets` of a job: references to secrets that the masters store.

use mesos_driver::{access::SecretName, json::Error};
use mesos_protocol::{
    container::{ContainerInfo, ContainerKind},
    task::CommandInfo,
};
use serde::{Deserialize, Serialize};

use super::{Definition, require};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct SecretUse {
    source: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    variable: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    file: String,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    registry_login: bool,
}

impl Definition {
    pub(crate) fn secret_names(&self) -> impl Iterator<Item = &String> {
        self.secrets.iter().map(|secret| &secret.source)
    }

    pub(super) fn validate_secrets(&self) -> Result<(), Error> {
        for (index, SecretUse { source, variable, file, registry_login }) in self.secrets.iter().enumerate() {
            let path = format!("/secrets({index})");
            source.parse::<SecretName>().map_err(|why| Error::at(format!("{path}/source"), why.as_str()))?;
            let is_used = !variable.is_empty() || !file.is_empty() || *registry_login;
            require(is_used, &path, "expected variable, file or registryLogin")?;
            require(!variable.contains(['=', '\0']), format!("{path}/variable"), "expected a name without =")?;
            require(!registry_login || self.has_image(), format!("{path}/registryLogin"), "it needs a container image")?;
        }
        let logins = self.secrets.iter().filter(|secret| secret.registry_login).count();
        require(logins <= 1, "/secrets", "expected at most one registryLogin")
    }

    /// The master would refuse each launch. A disabled job has none.
    pub(crate) fn check_secret_roles(&self, config: &crate::Config) -> Result<(), Error> {
        for (index, secret) in self.secrets.iter().enumerate() {
            if !self.disabled
                && let Ok(name) = secret.source.parse::<SecretName>()
            {
                name.check_role(self.role(config)).map_err(|why| Error::at(format!("/secrets({index})/source"), why))?;
            }
        }
        Ok(())
    }

    pub(super) fn add_secrets(&self, command: &mut CommandInfo, container: &mut Option<ContainerInfo>) {
        for SecretUse { source, variable, file, registry_login } in &self.secrets {
            // Validated when the job was stored.
            let Ok(secret) = source.parse::<SecretName>() else { continue };
            if !variable.is_empty() {
                command.environment.push(secret.variable(variable));
            }
            if !file.is_empty() {
                container.get_or_insert_with(|| ContainerInfo::new(ContainerKind::Mesos)).volumes.push(secret.file(file));
            }
            if *registry_login && let Some(container) = container.as_mut() {
                secret.set_as_login(container);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn invalid_secrets_are_refused() {
        for (secret, cause) in [
            (json!({ "source": "eng/", "variable": "A" }), "/secrets(0)/source"),
            (json!({ "source": "eng/db" }), "expected variable, file or registryLogin"),
            (json!({ "source": "eng/db", "variable": "A=" }), "/secrets(0)/variable"),
            (json!({ "source": "eng/db", "registryLogin": true }), "needs a container"),
        ] {
            let job: Definition = mesos_driver::json::from_value(&json!({ "secrets": [secret] })).unwrap();
            let error = job.validate_secrets().unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
}
