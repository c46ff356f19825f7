//! The flags of `mesos run` that give stored secrets to its tasks.

use clap::Args;
use mesos_access::secrets::SecretName;
use mesos_client::values::parse_use;
use mesos_protocol::{
    container::{ContainerInfo, ContainerKind},
    task::CommandInfo,
};

#[derive(Args, Clone, Debug)]
pub(crate) struct SecretFlags {
    /// Set an environment variable to a secret from `mesos secret put`. Can be repeated.
    #[arg(long = "secret-env", value_name = "VARIABLE=SECRET", value_parser = parse_use)]
    secret_variables: Vec<(String, SecretName)>,
    /// Provide a secret as a file. A relative path is in the sandbox. Can be repeated.
    #[arg(long = "secret-file", value_name = "PATH=SECRET", value_parser = parse_use)]
    secret_files: Vec<(String, SecretName)>,
    /// Log in to the image's registry with this secret, a Docker config.json.
    #[arg(long = "secret-login", value_name = "SECRET", requires = "image")]
    secret_login: Option<SecretName>,
}

impl SecretFlags {
    pub(super) fn is_empty(&self) -> bool {
        self.secret_variables.is_empty() && self.secret_files.is_empty() && self.secret_login.is_none()
    }

    pub(super) fn add_to(&self, command: &mut CommandInfo, container: &mut Option<ContainerInfo>) {
        command.environment.extend(self.secret_variables.iter().map(|(variable, secret)| secret.variable(variable)));
        for (path, secret) in &self.secret_files {
            container.get_or_insert_with(|| ContainerInfo::new(ContainerKind::Mesos)).volumes.push(secret.file(path));
        }
        if let Some((secret, container)) = self.secret_login.as_ref().zip(container.as_mut()) {
            secret.set_as_login(container);
        }
    }
}
