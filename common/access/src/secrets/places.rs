//! Finds the secrets in tasks and executors, to fill in or remove their values.

use std::{borrow::Cow, collections::BTreeMap};

use mesos_protocol::{
    checks::{CheckProbe, HealthProbe},
    container::{ContainerInfo, Image, ImageSource, Secret, VolumeSource},
    executor::ExecutorInfo,
    task::{CommandInfo, TaskInfo, VariableValue},
    values::Blob,
};

/// The values for one launch, by the names in its references. `Debug` shows only their sizes.
pub type Values = BTreeMap<String, Blob>;

/// How a secret is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// As an environment variable.
    Variable,
    /// As a volume.
    File,
    /// As the login for an image's registry.
    Login,
}

/// A description that can have secrets.
pub trait HasSecrets: Clone {
    /// All of its secrets.
    fn secrets(&mut self) -> Vec<(Place, &mut Secret)>;

    /// Empties the secrets of type VALUE. References stay.
    fn conceal(&mut self) {
        for (_, secret) in self.secrets() {
            if let Secret::Value(value) = secret {
                *value = Blob::from(Vec::new());
            }
        }
    }

    /// Like [`conceal`](Self::conceal), on a copy if that is needed.
    fn concealed(&mut self) -> Cow<'_, Self> {
        if self.secrets().is_empty() {
            return Cow::Borrowed(self);
        }
        let mut copy = self.clone();
        copy.conceal();
        Cow::Owned(copy)
    }

    /// Conceals this description, and returns a copy with all values filled in. Returns `None` if it has no secrets.
    fn split_off_values(&mut self, values: &Values) -> Option<Self> {
        if self.secrets().is_empty() {
            return None;
        }
        let mut resolved = self.clone();
        for (_, secret) in resolved.secrets() {
            if let Secret::Reference { name, .. } = secret
                && let Some(value) = values.get(name)
            {
                *secret = Secret::Value(value.clone());
            }
        }
        self.conceal();
        Some(resolved)
    }
}

/// Without those of its executor.
impl HasSecrets for TaskInfo {
    fn secrets(&mut self) -> Vec<(Place, &mut Secret)> {
        let mut commands: Vec<&mut CommandInfo> = Vec::new();
        if let Some(HealthProbe::Command(command)) = self.health_check.as_mut().map(|check| &mut check.probe) {
            commands.push(command);
        }
        if let Some(CheckProbe::Command(command)) = self.check.as_mut().map(|check| &mut check.probe) {
            commands.push(command);
        }
        let variables = self.command.iter_mut().chain(commands).flat_map(of_command);
        variables.chain(self.container.iter_mut().flat_map(|container| of_container(container))).collect()
    }
}

impl HasSecrets for ExecutorInfo {
    fn secrets(&mut self) -> Vec<(Place, &mut Secret)> {
        let variables = self.command.iter_mut().flat_map(of_command);
        variables.chain(self.container.iter_mut().flat_map(|container| of_container(container))).collect()
    }
}

fn of_command(command: &mut CommandInfo) -> impl Iterator<Item = (Place, &mut Secret)> {
    command.environment.iter_mut().filter_map(|variable| match &mut variable.value {
        VariableValue::Secret(secret) => Some((Place::Variable, secret)),
        VariableValue::Plain(_) => None,
    })
}

fn of_container(container: &mut ContainerInfo) -> Vec<(Place, &mut Secret)> {
    let mut secrets = Vec::from_iter(container.image.as_mut().and_then(of_image));
    for volume in &mut container.volumes {
        secrets.extend(volume.image.as_mut().and_then(of_image));
        if let Some(VolumeSource::Secret(secret)) = &mut volume.source {
            secrets.push((Place::File, secret));
        }
    }
    secrets
}

fn of_image(image: &mut Image) -> Option<(Place, &mut Secret)> {
    match &mut image.source {
        ImageSource::Docker { config, .. } => Some((Place::Login, config.as_mut()?)),
        ImageSource::Appc { .. } => None,
    }
}

#[cfg(test)]
mod tests {
    use libprocess::time::secs;
    use mesos_protocol::{
        checks::CheckInfo,
        container::ContainerKind,
        ids::{AgentId, TaskId},
        task::{TaskDraft, Variable},
    };

    use super::*;
    use crate::secrets::SecretName;

    #[test]
    fn values_are_split_off_and_references_stay() {
        let name: SecretName = "eng/db".parse().unwrap();
        let value = |text: &str| Secret::Value(text.as_bytes().into());
        let mut command = CommandInfo::shell("true");
        command.environment =
            vec![name.variable("A"), Variable { name: "B".into(), value: VariableValue::Secret(value("own")) }];
        let image = Image { source: ImageSource::Docker { name: "app".into(), config: None }, cached: true };
        let mut container = ContainerInfo {
            image: Some(image),
            volumes: vec![name.file("key")],
            ..ContainerInfo::new(ContainerKind::Mesos)
        };
        name.set_as_login(&mut container);
        let probe = CheckProbe::Command(Box::new(command.clone()));
        let check = CheckInfo { probe, delay: secs(1), interval: secs(1), timeout: secs(1) };
        let draft = TaskDraft::new(command).container(container).check(check);
        let mut task = draft.on(AgentId::new("a").unwrap(), TaskId::new("t").unwrap());

        let mut resolved = task.split_off_values(&Values::from([("eng/db".into(), b"stored".as_slice().into())])).unwrap();
        let all = |task: &mut TaskInfo| Vec::from_iter(task.secrets().into_iter().map(|(_, secret)| secret.clone()));
        assert_eq!(all(&mut resolved), ["stored", "own", "stored", "own", "stored", "stored"].map(value));
        let kept = || name.reference();
        assert_eq!(all(&mut task), [kept(), value(""), kept(), value(""), kept(), kept()]);
    }
}
