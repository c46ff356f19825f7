//! The secrets that a definition's tasks get.

use std::collections::BTreeSet;

use super::{App, Spec, app::EnvValue};

impl Spec {
    /// An entry of `secrets` that nothing refers to is never read, so it does not count.
    pub(crate) fn used_secrets(&self) -> BTreeSet<String> {
        let whole = self.as_app();
        if whole.secrets.is_empty() {
            return BTreeSet::new();
        }
        let mut used = secrets_of(&whole);
        if let Spec::Pod(pod) = self {
            used.extend(pod.containers.iter().flat_map(|container| secrets_of(&container.as_app(pod))));
        }
        used
    }
}

fn secrets_of(app: &App) -> BTreeSet<String> {
    let mut keys = Vec::new();
    for value in app.env.values() {
        if let EnvValue::Secret(reference) = value {
            keys.push(&reference.secret);
        }
    }
    if let Some(container) = &app.container {
        keys.extend(container.volumes.iter().filter_map(|volume| volume.secret.as_ref()));
        keys.extend(container.docker.iter().filter_map(|docker| Some(&docker.pull_config.as_ref()?.secret)));
    }
    keys.into_iter().filter_map(|key| Some(app.secrets.get(key)?.source.clone())).collect()
}
