//! `--min-uptime`. Without health checks, a deployment succeeds as soon as its tasks start, even if they exit at once.

use std::{collections::BTreeMap, time::Duration};

use libprocess::http::Request;
use mesos_client::{
    failure::Failure,
    logs::excerpt,
    remote::escaped,
    rest::{Rest, Wait},
};

use super::{
    last_failure,
    replies::{AppState, Group},
    why_path,
};

/// Fails if a task of these apps, pods or this group fails within `uptime`. `version` is that of the deployment.
pub(super) async fn watch(rest: &Rest, ids: &[String], version: &str, uptime: Duration) -> Result<(), Failure> {
    if uptime.is_zero() {
        return Ok(());
    }
    let wait = Wait::new(&rest.node, Some(uptime));
    let mut apps = ids.to_vec();
    if let [id] = ids
        && let Ok(group) = rest.read(&format!("/v2/groups/{}", escaped(id))).await
    {
        apps = changed_members(&group, version);
    }
    let mut earlier_failures = BTreeMap::new();
    loop {
        let is_last_round = wait.is_over();
        let mut has_instances = false;
        for app in &apps {
            let Some(state) = state_if_exists(rest, app).await? else { continue };
            let failed_task = state.failed_task();
            let has_failed = *earlier_failures.entry(app).or_insert_with(|| failed_task.clone()) != failed_task;
            if has_failed || (state.failures != 0 && state.ready < state.wanted) {
                return Err(failing(rest, &state).await);
            }
            has_instances |= state.wanted != 0;
        }
        if is_last_round || !has_instances {
            return Ok(());
        }
        wait.pause().await;
    }
}

async fn state_if_exists(rest: &Rest, id: &str) -> Result<Option<AppState>, Failure> {
    let response = rest.send(Request::get(&why_path(id))).await?;
    if response.status == 404 { Ok(None) } else { rest.decode(&response).map(Some) }
}

fn changed_members(group: &Group, version: &str) -> Vec<String> {
    let own = group.apps.iter().chain(&group.pods).filter(|member| member.version == version);
    let nested = group.groups.iter().flat_map(|group| changed_members(group, version));
    own.map(|member| member.id.clone()).chain(nested).collect()
}

pub(super) async fn failing(rest: &Rest, state: &AppState) -> Failure {
    let app = &state.id;
    let cause = state.failure_message();
    let output = excerpt::of_failure(last_failure(rest, app).await.as_ref());
    Failure::new(format!(
        "tasks of {app} are failing: {cause:?}; Marathon keeps trying; deploy a fix, roll back or remove the app{output}"
    ))
}
