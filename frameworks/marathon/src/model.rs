//! Definitions as plain data: their JSON forms, defaults and validation.

pub(crate) mod app;
pub(crate) mod checks;
pub(crate) mod container;
pub(crate) mod default_mem;
pub(crate) mod file;
mod id;
pub(crate) mod input;
pub(crate) mod isolation;
pub(crate) mod pod;
pub(crate) mod role;
mod secrets;
#[cfg(test)]
mod tests;
mod time;
pub(crate) mod validation;

use std::{borrow::Cow, collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};

pub(crate) use self::{
    app::App,
    id::{Id, uuid},
    pod::Pod,
    time::Time,
};

pub(crate) type Labels = BTreeMap<String, String>;

pub(crate) fn mesos_labels(labels: &Labels) -> mesos_protocol::values::Labels {
    labels.iter().fold(mesos_protocol::values::Labels::none(), |all, (key, value)| all.with(key, value))
}

/// What an id stands for.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Spec {
    App(App),
    Pod(Pod),
    Group(Group),
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Group {
    pub(crate) dependencies: Vec<String>,
    /// New members run in the role that is named after this top-level group.
    pub(crate) enforce_role: bool,
}

impl Group {
    /// The root and a group that does not exist yet have the default settings.
    pub(crate) fn settings(definition: Option<&Arc<Definition>>) -> Group {
        match definition.map(|definition| &definition.spec) {
            Some(Spec::Group(group)) => group.clone(),
            _ => Group::default(),
        }
    }
}

impl Spec {
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Spec::App(_) => "app",
            Spec::Pod(_) => "pod",
            Spec::Group(_) => "group",
        }
    }

    pub(crate) fn is_group(&self) -> bool {
        matches!(self, Spec::Group(_))
    }

    /// Whether an executor that is not built in runs its tasks. `default_executor` is the value of `--executor`.
    pub(crate) fn runs_custom_executor(&self, default_executor: &str) -> bool {
        match self {
            Spec::App(app) if app.executor.is_empty() => default_executor != "//cmd",
            Spec::App(app) => app.has_custom_executor(),
            Spec::Pod(_) | Spec::Group(_) => false,
        }
    }

    /// An app that is scheduled in the same way. Its resources include those of the executor.
    pub(crate) fn as_app(&self) -> Cow<'_, App> {
        match self {
            Spec::App(app) => match app.custom_executor_resources() {
                Some(executor) => Cow::Owned(App {
                    cpus: total([app.cpus, executor.cpus]),
                    mem: total([app.mem, executor.mem]),
                    disk: total([app.disk, executor.disk]),
                    ..app.clone()
                }),
                None => Cow::Borrowed(app),
            },
            Spec::Pod(pod) => Cow::Owned(pod.as_app()),
            Spec::Group(_) => Cow::Owned(App::default()),
        }
    }

    pub(crate) fn instances(&self) -> u32 {
        match self {
            Spec::App(app) => app.instances,
            Spec::Pod(pod) => pod.scaling.instances,
            Spec::Group(_) => 0,
        }
    }

    pub(crate) fn with_instances(&self, instances: u32) -> Spec {
        let mut spec = self.clone();
        match &mut spec {
            Spec::App(app) => app.instances = instances,
            Spec::Pod(pod) => pod.scaling.instances = instances,
            Spec::Group(_) => {}
        }
        spec
    }

    /// Whether both have the same images and artifacts.
    pub(crate) fn has_same_program(&self, other: &Spec) -> bool {
        match (self, other) {
            (Spec::App(one), Spec::App(other)) => {
                let image = |app: &App| Some(app.container.as_ref()?.docker.as_ref()?.image.clone());
                image(one) == image(other) && one.fetch == other.fetch
            }
            (Spec::Pod(one), Spec::Pod(other)) => {
                let others = other.containers.iter().map(|container| (&container.image, &container.artifacts));
                one.containers.iter().map(|container| (&container.image, &container.artifacts)).eq(others)
            }
            _ => false,
        }
    }

    pub(crate) fn dependencies(&self) -> &[String] {
        match self {
            Spec::App(App { dependencies, .. }) | Spec::Group(Group { dependencies, .. }) => dependencies,
            Spec::Pod(_) => &[],
        }
    }

    pub(crate) fn dependencies_mut(&mut self) -> &mut [String] {
        match self {
            Spec::App(App { dependencies, .. }) | Spec::Group(Group { dependencies, .. }) => dependencies,
            Spec::Pod(_) => &mut [],
        }
    }

    /// The role of a group around it, if it runs in that and not in `--mesos_role`.
    pub(crate) fn group_role(&self) -> Option<&str> {
        match self {
            Spec::App(App { role, .. }) | Spec::Pod(Pod { role, .. }) => role.as_deref(),
            Spec::Group(_) => None,
        }
    }

    pub(crate) fn service_ports(&self) -> Vec<u16> {
        match self {
            Spec::App(app) => app.service_ports(),
            _ => Vec::new(),
        }
    }
}

/// Hides the contents, because mailbox views and traces would show environment variables.
impl std::fmt::Debug for Spec {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.kind())
    }
}

/// What a deployment does to reach a definition from the previous one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Action {
    Start,
    ScaleUp,
    ScaleDown,
    Restart,
    /// The definition is a tombstone.
    Stop,
}

/// One immutable version of an app, pod or group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Definition {
    pub(crate) id: Id,
    pub(crate) version: Time,
    pub(crate) last_config_change: Time,
    /// Instances of one generation are interchangeable. A rollback returns to an old generation, and so keeps its instances.
    pub(crate) generation: Time,
    pub(crate) action: Action,
    /// Instances to remove first when scaling down.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) victims: Vec<String>,
    /// The earlier version that a rollback has returned to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) restores: Option<Time>,
    /// The user who submitted this configuration. Scaling and rollbacks keep it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) author: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) watch: Option<Watch>,
    /// This tombstone leaves the volumes of its instances, which become unknown.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) keeps_volumes: bool,
    pub(crate) spec: Spec,
}

/// Marks a version whose instances replace older ones only after they have stayed ready for a while.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Watch {
    /// The version to return to if the deployment fails. It is the newest one whose own deployment has succeeded.
    pub(crate) fallback: Option<Time>,
}

impl Definition {
    pub(crate) fn is_removed(&self) -> bool {
        self.action == Action::Stop
    }

    /// Whether it is an existing app or pod.
    pub(crate) fn runs(&self) -> bool {
        !self.is_removed() && !self.spec.is_group()
    }

    pub(crate) fn app(&self) -> Option<&App> {
        match &self.spec {
            Spec::App(app) => Some(app),
            _ => None,
        }
    }

    pub(crate) fn is_pod(&self) -> bool {
        matches!(self.spec, Spec::Pod(_))
    }
}

/// Adds amounts of a resource. Mesos rounds each of them to thousandths.
fn total(amounts: impl IntoIterator<Item = f64>) -> f64 {
    amounts.into_iter().map(|amount| (amount * 1000.0).round()).sum::<f64>() / 1000.0
}

/// Quotes words for `sh`.
pub(crate) fn shell_words<'a>(words: impl IntoIterator<Item = &'a String>) -> String {
    words.into_iter().map(|word| format!("'{}'", word.replace('\'', r"'\''"))).collect::<Vec<_>>().join(" ")
}
