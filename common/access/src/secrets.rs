//! Names of secrets, and how a task uses them.
//!
//! The masters store the values. Tasks and executors hold only references, or empty values, wherever they are kept or shown.
//! The values go to one agent beside a launch, and stay in its memory.

pub mod messages;
pub(crate) mod places;

use std::{fmt, str::FromStr};

pub use self::places::{HasSecrets, Place, Values};
use mesos_protocol::{
    container::{ContainerInfo, Image, ImageSource, Secret, Volume, VolumeMode, VolumeSource},
    roles::Role,
    task::{Variable, VariableValue},
};
use serde::{Deserialize, Serialize};

/// The size limit of a stored secret, in bytes.
pub const MAX_VALUE_BYTES: usize = 64 << 10;

const MAX_NAME_BYTES: usize = 255;

/// `ROLE/NAME`, or only `NAME` for the role `*`. A leading slash is allowed, as in Marathon's paths.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct SecretName {
    role: Role,
    name: String,
}

impl FromStr for SecretName {
    type Err = String;

    fn from_str(text: &str) -> Result<SecretName, String> {
        let path = text.strip_prefix('/').unwrap_or(text);
        if path.len() > MAX_NAME_BYTES {
            return Err(format!("the name of a secret may have at most {MAX_NAME_BYTES} bytes, including its role"));
        }
        let invalid = |cause: &dyn fmt::Display| format!("{text:?} is not the name of a secret: {cause}; write ROLE/NAME");
        let (role, name) = match path.rsplit_once('/') {
            Some((role, name)) => (Role::new(role).map_err(|error| invalid(&error))?, name),
            None => (Role::any(), path),
        };
        if name.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c)) {
            return Err(invalid(&"its last part must consist of ASCII letters, digits and . _ -"));
        }
        Ok(SecretName { role, name: name.to_owned() })
    }
}

impl TryFrom<String> for SecretName {
    type Error = String;

    fn try_from(text: String) -> Result<SecretName, String> {
        text.parse()
    }
}

impl From<SecretName> for String {
    fn from(name: SecretName) -> String {
        name.to_string()
    }
}

impl fmt::Display for SecretName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.role.is_any() { f.write_str(&self.name) } else { write!(f, "{}/{}", self.role, self.name) }
    }
}

impl SecretName {
    /// Tasks in this role and the roles below it may use the secret.
    pub fn role(&self) -> &Role {
        &self.role
    }

    /// Checks that a task in `role` may use the secret. It does not tell whether the secret exists.
    ///
    /// # Errors
    /// The reason, with the role that would work.
    pub fn check_role(&self, role: &Role) -> Result<(), String> {
        if role.is_within(&self.role) {
            return Ok(());
        }
        Err(format!(
            "a task in role {role} may not use the secret {self}; run it in role {} or a role below that",
            self.role
        ))
    }

    fn reference(&self) -> Secret {
        Secret::Reference { name: self.to_string(), key: None }
    }

    /// An environment variable with the secret's value.
    pub fn variable(&self, name: &str) -> Variable {
        Variable { name: name.to_owned(), value: VariableValue::Secret(self.reference()) }
    }

    /// A read-only file with the secret's value.
    pub fn file(&self, container_path: &str) -> Volume {
        Volume {
            mode: VolumeMode::ReadOnly,
            container_path: container_path.to_owned(),
            host_path: None,
            image: None,
            source: Some(VolumeSource::Secret(self.reference())),
        }
    }

    /// Makes the secret, a Docker `config.json`, the registry login for a container's image.
    pub fn set_as_login(&self, container: &mut ContainerInfo) {
        // `DockerInfo` has no field for a login.
        if let Some(docker) = container.docker.as_ref().filter(|_| container.image.is_none()) {
            let source = ImageSource::Docker { name: docker.image.clone(), config: None };
            container.image = Some(Image { source, cached: !docker.force_pull_image });
        }
        if let Some(Image { source: ImageSource::Docker { config, .. }, .. }) = &mut container.image {
            *config = Some(self.reference());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_have_a_role() {
        for (text, role, shown) in [
            ("eng/db", "eng", "eng/db"),
            ("/eng/web/tls.key", "eng/web", "eng/web/tls.key"),
            ("db", "*", "db"),
            ("*/db", "*", "db"),
        ] {
            let name: SecretName = text.parse().unwrap();
            assert_eq!((name.role().as_str(), name.to_string().as_str()), (role, shown));
        }
        for text in ["", "/", "eng/", "eng//db", "//db", "eng/../ops/db", "eng/a b", &"x".repeat(256)] {
            assert!(text.parse::<SecretName>().is_err(), "{text}");
        }
    }
}
