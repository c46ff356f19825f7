//! Packages in the Universe format, which the scheduler's DC/OS package API installs as Marathon apps.

use mesos_client::{
    deploy::preview,
    failure::Failure,
    output,
    remote::Remote,
    rest::{Rest, Wait},
    table::{Table, printable},
    verbatim::Verbatim,
    workloads::Workloads,
};
use mesos_framework::workloads::{Problem, State};
use serde::de::DeserializeOwned;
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
    if request.role.is_some() || request.user.is_some() || change.waits() {
        return Err(Failure::new(
            "this package runs as a Marathon app, so --role, --user and --wait do not apply; omit them",
        ));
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
    if as_json {
        return output::json(&installed.json);
    }
    output::line(printable(&format!("{} is being deployed; `mesos app list` shows it", installed.app_id)))?;
    installed.post_install_notes.as_deref().map_or(Ok(()), views::paragraph)?;
    if change.follows_rollout() {
        Client::with(&change.scheduler, async |client| follow(client.cluster(), &installed.app_id).await)?;
    }
    Ok(())
}

/// Shows an app's progress until it is deployed or fails.
async fn follow(cluster: &Remote, id: &str) -> Result<(), Failure> {
    let workloads = Workloads::open(cluster, None).await?;
    let mut wait = Wait::new(&cluster.node, None);
    while let Some(view) = workloads.find(&format!("marathon:{id}")).await?.map(|app| app.view) {
        let progress = printable(&[vec![format!("{id} is {}", view.condition())], view.reasons].concat().join("; "));
        if view.problem == Some(Problem::Failing) {
            return Err(Failure::new(format!("{progress}; see `mesos why app {id}`")));
        }
        if matches!(view.state, State::Running | State::Stopped) {
            return output::line(progress);
        }
        wait.report("the deployment goes on:", progress).await?;
    }
    Ok(())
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
    if change.waits() {
        return Err(Failure::new("--wait does not apply to a Marathon app; omit it"));
    }
    let body = json!({ "appId": id, "keepData": !destroy_data });
    let removed: Verbatim<Uninstalled> = call(change, "uninstall", &body)?;
    if as_json {
        return output::json(&removed.json);
    }
    output::line(format!("{id} is stopping"))?;
    removed.results.first().and_then(|one| one.post_uninstall_notes.as_deref()).map_or(Ok(()), views::paragraph)
}
