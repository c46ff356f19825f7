//! The workloads that use secrets, and those whose secrets are missing or outdated.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use mesos_access::secrets::SecretName;
use mesos_client::plan::{Effect, Plan};
use mesos_framework::workloads::{Problem, SecretUse, State, WorkloadView};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{
    commands::workload::details::title,
    failure::Failure,
    remote::{Remote, escaped},
    table::printable,
    workloads::{MAX_LISTED, Workload, Workloads},
};

/// The most roles in which a search for missing secrets checks the caller's rights.
const MAX_ROLES: usize = 20;

/// A workload, or a service of a stack, that uses a secret.
#[derive(Serialize)]
pub(super) struct User {
    framework: String,
    kind: String,
    name: String,
    /// Instances run with the value that the secret had at their launch.
    pub(super) holds_value: bool,
}

impl User {
    pub(super) fn describe(&self) -> String {
        printable(&format!("{} {} of {}", self.kind, self.name, self.framework))
    }
}

/// The workloads that use one secret.
#[derive(Default)]
pub(super) struct Users {
    pub(super) known: Vec<User>,
    /// The reasons why there may be more.
    pub(super) gaps: Vec<String>,
}

impl Users {
    pub(super) fn plan_removal(&self) -> Plan {
        let known = self.known.iter().map(|user| format!("keep the {} from starting a task", user.describe()));
        let unknown = self.gaps.iter().map(|gap| format!("break other workloads that may use the secret: {gap}"));
        known.chain(unknown).map(Effect::from).collect()
    }
}

pub(super) async fn find(cluster: &Remote, secret: &SecretName) -> Users {
    let workloads = match Workloads::open(cluster, None).await {
        Ok(workloads) => workloads,
        Err(failure) => {
            return Users { known: Vec::new(), gaps: vec![format!("the frameworks cannot be listed: {}", failure.why)] };
        }
    };
    let listed = workloads.list(&format!("secret={}", escaped(&secret.to_string())), MAX_LISTED).await;
    let silent = listed.failures.iter().map(|(name, _)| name).chain(&workloads.trusted.disconnected);
    let gaps = silent.map(|framework| printable(&format!("{framework} does not answer"))).collect();
    let mut users = Vec::new();
    for Workload { framework, view, .. } in &listed.workloads {
        for used in view.secrets.iter().filter(|used| used.name == *secret) {
            users.push(User {
                framework: framework.clone(),
                kind: view.kind.clone(),
                name: holder(view, used).to_owned(),
                holds_value: used.oldest_launch.is_some(),
            });
        }
    }
    Users { known: users, gaps }
}

/// The name that `mesos restart` takes.
fn holder<'a>(view: &'a WorkloadView, used: &'a SecretUse) -> &'a str {
    used.group.as_deref().unwrap_or(&view.id)
}

/// A missing or outdated secret of a workload.
struct Finding {
    state: &'static str,
    message: String,
}

/// What the masters have of the secrets that some workloads use.
struct Store {
    /// When each got its value, in seconds since the Unix epoch.
    updated: BTreeMap<SecretName, u64>,
    /// The roles whose secrets the caller is known to see.
    visible_roles: BTreeSet<String>,
}

impl Store {
    async fn read(cluster: &Remote, views: &[&WorkloadView]) -> Result<Store, Failure> {
        #[derive(Deserialize)]
        struct Listing {
            secrets: Vec<Stored>,
        }

        #[derive(Deserialize)]
        struct Stored {
            name: SecretName,
            updated: String,
        }

        let mut store = Store { updated: BTreeMap::new(), visible_roles: BTreeSet::new() };
        let used = Vec::from_iter(views.iter().flat_map(|view| &view.secrets).map(|used| &used.name));
        if used.is_empty() {
            return Ok(store);
        }
        let Listing { secrets } = cluster.read(cluster.master, "/master/secrets").await?;
        for Stored { name, updated } in secrets {
            let time = updated.parse::<Timestamp>().unwrap_or_default();
            store.updated.insert(name, time.as_second().try_into().unwrap_or(0));
        }
        let unlisted = used.into_iter().filter(|name| !store.updated.contains_key(name));
        for role in BTreeSet::from_iter(unlisted.map(|name| name.role().to_string())).into_iter().take(MAX_ROLES) {
            let path = format!("/master/secrets?require_role={}", escaped(&role));
            if cluster.get(cluster.master, &path).await.is_ok() {
                store.visible_roles.insert(role);
            }
        }
        Ok(store)
    }

    fn check(&self, view: &WorkloadView) -> Vec<Finding> {
        let mut findings = Vec::new();
        if matches!(view.state, State::Stopping | State::Stopped) {
            return findings;
        }
        for used in &view.secrets {
            let (secret, holder) = (&used.name, holder(view, used));
            match self.updated.get(secret) {
                None if self.visible_roles.contains(secret.role().as_str()) => findings.push(Finding {
                    state: "secret missing",
                    message: format!(
                        "there is no secret {secret}, so {holder} cannot start a task; run `mesos secret put {secret}`"
                    ),
                }),
                Some(updated) if used.oldest_launch.is_some_and(|launch| launch < *updated) => findings.push(Finding {
                    state: "secret outdated",
                    message: format!(
                        "{holder} runs with an earlier value of the secret {secret}; run `mesos restart {holder}`"
                    ),
                }),
                _ => {}
            }
        }
        findings
    }
}

/// The rows for `mesos status`. There are none if the caller may not list secrets.
pub(in crate::commands) async fn attention_rows(cluster: &Remote, workloads: &Workloads<'_>) -> Vec<Value> {
    let listed = workloads.list("secret=*", MAX_LISTED).await.workloads;
    let views = Vec::from_iter(listed.iter().map(|workload| &workload.view));
    let Ok(store) = Store::read(cluster, &views).await else { return Vec::new() };
    let mut rows = Vec::new();
    for Workload { framework_id, view, .. } in &listed {
        for Finding { state, message } in store.check(view) {
            rows.push(json!({
                "kind": view.kind,
                "id": view.id,
                "name": title(view),
                "state": state,
                "message": message,
                "framework_id": framework_id,
            }));
        }
    }
    rows
}

/// Reports the problems of a workload's secrets.
pub(in crate::commands) async fn add_reasons(cluster: &Remote, view: &mut WorkloadView) {
    if let Ok(store) = Store::read(cluster, &[view]).await {
        for finding in store.check(view) {
            view.report(Problem::Failing, finding.message);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hidden_secrets_and_stopped_workloads_are_no_problem() {
        let store = Store {
            updated: BTreeMap::from([("eng/db".parse().unwrap(), 100)]),
            visible_roles: BTreeSet::from(["eng".to_owned()]),
        };
        for (state, secret, oldest_launch, expected) in [
            (State::Running, "eng/db", Some(99), "secret outdated"),
            (State::Running, "eng/db", Some(100), ""),
            (State::Idle, "eng/db", None, ""),
            (State::Idle, "eng/gone", None, "secret missing"),
            (State::Stopped, "eng/gone", None, ""),
            (State::Running, "hidden", Some(1), ""),
        ] {
            let mut view = WorkloadView::new("app", "/web", state);
            view.secrets = SecretUse::of_names([&secret.to_owned()]);
            view.secrets[0].oldest_launch = oldest_launch;
            assert_eq!(String::from_iter(store.check(&view).iter().map(|finding| finding.state)), expected, "{secret}");
        }
    }
}
