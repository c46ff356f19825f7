//! Packages in the Universe format, which the scheduler's DC/OS package API installs as Marathon apps.

use mesos_client::{
    changes::Report,
    deploy::preview,
    failure::Failure,
    output,
    plan::{self, Progress, STALL_TIMEOUT, WaitFlags, unreachable},
    remote::Remote,
    rest::Rest,
    table::{Table, printable},
    verbatim::Verbatim,
    workloads::Workloads,
};
use mesos_framework::workloads::{Problem, State};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, json};

use super::replies::{Installation, Installations, Installed, Rendered, Uninstalled};
use crate::{
    commands::service::{ChangeFlags, DownArgs, client::Client, views},
    model::{StackView, UpRequest},
};

fn call<T: DeserializeOwned>(change: &ChangeFlags, name: &str, body: &Value) -> Result<T, Failure> {
    Client::with(&change.scheduler, async |client| client.call_package_api(name, body).await)
}

pub(super) fn install(request: &UpRequest, change: &ChangeFlags, as_json: bool) -> Result<(), Failure> {
    if request.role.is_some() || request.user.is_some() {
        return Err(Failure::new("this package runs as a Marathon app, so --role and --user do not apply; omit them"));
    }
    let mut options = json!({});
    for (path, value) in &request.options {
        let mut member = &mut options;
        for name in path.split('.') {
            if !member.is_object() && !member.is_null() {
                return Err(Failure::new(format!("{path} is part of another option that is set; set only one of them")));
            }
            member = &mut member[name];
        }
        *member = value.clone();
    }
    let body = json!({
        "packageName": request.package, "packageVersion": request.version, "appId": request.name, "options": options,
    });
    if request.dry_run {
        let Rendered { marathon_json: app } = call(change, "render", &body)?;
        return Rest::with("marathon", None, 0, &change.scheduler.remote, async |marathon| {
            preview::print(&marathon.cluster, &preview::request(marathon, "/v2/plan", &app).await?, as_json).await
        });
    }
    let installed: Verbatim<Installed> = call(change, "install", &body)?;
    if !as_json {
        output::line(printable(&format!("{} is being deployed; `mesos app list` shows it", installed.app_id)))?;
        installed.post_install_notes.as_deref().map_or(Ok(()), views::paragraph)?;
    }
    if !change.wait.detach {
        Client::with(&change.scheduler, async |client| await_app(client.cluster(), &installed.app_id, change.wait).await)?;
        Report::new(as_json).line(format_args!("{} is deployed", installed.app_id))?;
    }
    if as_json { output::json(&installed.json) } else { Ok(()) }
}

/// Waits until an app is deployed, or fails.
async fn await_app(cluster: &Remote, id: &str, flags: WaitFlags) -> Result<(), Failure> {
    let workloads = Workloads::open(cluster, None).await?;
    let mut last_ready = None;
    plan::wait(&cluster.node, flags, async || {
        let removed = || Failure::new(printable(&format!("another request has removed {id}")));
        let view = workloads.find(&format!("marathon:{id}")).await?.ok_or_else(removed)?.view;
        let summary = printable(&[vec![format!("{id} is {}", view.condition())], view.reasons].concat().join("; "));
        if view.problem == Some(Problem::Failing) {
            return Err(Failure::new(format!("{summary}; see `mesos why app {id}`")));
        }
        let has_progressed = last_ready.replace(view.ready) != Some(view.ready);
        Ok(match view.state {
            State::Running => Progress::Up,
            State::Stopped => Progress::Done,
            _ if has_progressed => Progress::Pending(summary),
            _ => Progress::Stalled { summary, limit: STALL_TIMEOUT },
        })
    })
    .await
}

/// Prints the stacks, and then the apps.
pub(super) async fn list_with(client: &Client, stacks: &[StackView], as_json: bool) -> Result<(), Failure> {
    let installed: Installations = client.call_package_api("list", &json!({})).await?;
    let describe = |one: Installation| {
        let package = one.package_information.package_definition;
        [one.app_id, package.name, package.version]
    };
    let apps = Vec::from_iter(installed.packages.into_iter().filter(|one| !one.is_stack).map(describe));
    if as_json {
        let apps = apps.iter().map(|[app, package, version]| json!({ "app": app, "package": package, "version": version }));
        return output::json(&stacks.iter().map(|stack| json!(stack)).chain(apps).collect::<Value>());
    }
    views::list(stacks, false, "no stack is from a package; `mesos package search` lists the packages")?;
    if apps.is_empty() {
        return Ok(());
    }
    let mut table = Table::new(&["MARATHON APP", "PACKAGE", "VERSION"]);
    for app in apps {
        table.row(app);
    }
    output::line("")?;
    views::print(&table)
}

pub(super) fn uninstall(DownArgs { stack: id, destroy_data, change }: &DownArgs, as_json: bool) -> Result<(), Failure> {
    let installed: Installations = call(change, "list", &json!({ "appId": id }))?;
    if installed.packages.iter().any(|one| one.is_stack) {
        return Err(Failure::new(printable(&format!("{id} is a stack; write its name without the slash"))));
    }
    let body = json!({ "appId": id, "keepData": !destroy_data });
    let removed: Verbatim<Uninstalled> = call(change, "uninstall", &body)?;
    if !as_json {
        let volumes = if *destroy_data { "destroyed" } else { "kept" };
        output::line(format!("{id} is stopping; its volumes, if it has any, are {volumes}"))?;
        removed.results.first().and_then(|one| one.post_uninstall_notes.as_deref()).map_or(Ok(()), views::paragraph)?;
    }
    if !change.wait.detach {
        Rest::with("marathon", None, 0, &change.scheduler.remote, async |rest| await_removal(rest, id, change.wait).await)?;
    }
    if as_json { output::json(&removed.json) } else { Ok(()) }
}

/// Waits until the tasks of a removed app have ended, which ends its deployment.
async fn await_removal(marathon: &Rest, id: &str, flags: WaitFlags) -> Result<(), Failure> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Deployment {
        affected_apps: Vec<String>,
    }

    plan::wait(&marathon.node, flags, async || {
        let running: Vec<Deployment> = marathon.read("/v2/deployments").await?;
        let mut affected = running.iter().flat_map(|deployment| &deployment.affected_apps);
        if affected.any(|app| app.trim_matches('/') == id.trim_matches('/')) {
            Ok(Progress::Stalled { summary: format!("{id}: waiting for its tasks to end"), limit: STALL_TIMEOUT })
        } else {
            Ok(Progress::Done)
        }
    })
    .await?;
    unreachable::require_no_tasks(marathon, &[], |task| task.workload().trim_matches('/') == id.trim_matches('/')).await
}
