//! Definitions as plain data: their JSON forms, defaults and validation.

pub(crate) mod app;
pub(crate) mod checks;
pub(crate) mod container;
mod id;
pub(crate) mod input;
pub(crate) mod pod;
#[cfg(test)]
mod tests;
mod time;
pub(crate) mod validation;

use std::{borrow::Cow, collections::BTreeMap};

use serde::{Deserialize, Serialize};

pub(crate) use self::{
    app::App,
    id::{Id, uuid},
    pod::Pod,
    time::Time,
};

pub(crate) type Labels = BTreeMap<String, String>;

/// What an id stands for.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Spec {
    App(App),
    Pod(Pod),
    Group { dependencies: Vec<String> },
}

impl Spec {
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Spec::App(_) => "app",
            Spec::Pod(_) => "pod",
            Spec::Group { .. } => "group",
        }
    }

    pub(crate) fn is_group(&self) -> bool {
        matches!(self, Spec::Group { .. })
    }

    /// The app, or the app that would be scheduled in the same way as this pod.
    pub(crate) fn as_app(&self) -> Cow<'_, App> {
        match self {
            Spec::App(app) => Cow::Borrowed(app),
            Spec::Pod(pod) => Cow::Owned(pod.as_app()),
            Spec::Group { .. } => Cow::Owned(App::default()),
        }
    }

    pub(crate) fn instances(&self) -> u32 {
        match self {
            Spec::App(app) => app.instances,
            Spec::Pod(pod) => pod.scaling.instances,
            Spec::Group { .. } => 0,
        }
    }

    pub(crate) fn with_instances(&self, instances: u32) -> Spec {
        let mut spec = self.clone();
        match &mut spec {
            Spec::App(app) => app.instances = instances,
            Spec::Pod(pod) => pod.scaling.instances = instances,
            Spec::Group { .. } => {}
        }
        spec
    }

    pub(crate) fn dependencies(&self) -> &[String] {
        match self {
            Spec::App(App { dependencies, .. }) | Spec::Group { dependencies } => dependencies,
            Spec::Pod(_) => &[],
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
    pub(crate) spec: Spec,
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

/// Quotes words for `sh`.
pub(crate) fn shell_words<'a>(words: impl IntoIterator<Item = &'a String>) -> String {
    words.into_iter().map(|word| format!("'{}'", word.replace('\'', r"'\''"))).collect::<Vec<_>>().join(" ")
}
