//! The `mesos app` commands that start a deployment and follow it.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use clap::Args;
use libprocess::http::{Request, Response};
use mesos_client::{
    changes::{self, Report},
    deploy::{MIN_UPTIME, preview},
    failure::Failure,
    logs::excerpt,
    output,
    remote::escaped,
    rest::{Rest, Wait, json_of, typed},
    workloads::{self, Page},
};
use mesos_protocol::units::parse_duration;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    Urls, explain, last_failure,
    replies::{AppState, Deployment, Lock},
    uptime,
    views::summary,
    why_path,
};
use crate::{FileKind, model::file::without_instances};

/// Progress is shown for this many apps of a step.
const MAX_WATCHED: usize = 20;
const MAX_FAILURES: usize = 3;

#[derive(Args, Debug)]
pub(crate) struct ChangeFlags {
    /// Override a running deployment of the same apps. `deploy` needs no --force if that one has stalled.
    #[arg(long)]
    force: bool,
    /// Have Marathon roll the deployment back if it has not finished after this time.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    timeout: Option<Duration>,
    /// Without a timeout, exit with an error after seeing this many task failures; 0 waits forever.
    #[arg(long = "max_failures", value_name = "NUMBER", default_value_t = MAX_FAILURES)]
    max_failures: usize,
    /// Succeed only if no instance fails for this long after the deployment.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = MIN_UPTIME, conflicts_with = "detach")]
    min_uptime: Duration,
    /// Print the deployment's id without waiting for it.
    #[arg(long, short)]
    detach: bool,
}

impl ChangeFlags {
    /// The defaults of the other flags.
    pub(super) fn new(force: bool, detach: bool) -> ChangeFlags {
        let min_uptime = parse_duration(MIN_UPTIME).unwrap_or_default();
        ChangeFlags { force, timeout: None, max_failures: MAX_FAILURES, min_uptime, detach }
    }

    /// With `--detach`, the standard output has only the deployment's id.
    fn report(&self, as_json: bool) -> Report {
        if self.detach { Report::Stderr } else { Report::new(as_json) }
    }

    fn query(&self) -> String {
        let timeout = self.timeout.map(|timeout| format!("&timeout={}", timeout.as_secs_f64().ceil()));
        format!("force={}{}", self.force, timeout.unwrap_or_default())
    }
}

pub(super) enum Change {
    Scale(u32),
    Restart,
    Rollback(Option<String>),
    Remove,
}

/// The ids in a user's file.
struct Outline {
    id: String,
    apps: Vec<Value>,
}

impl Outline {
    /// Accepts members of any type, because Marathon's refusal says best what is wrong with them.
    fn of(definition: &Value) -> Outline {
        #[derive(Default, Deserialize)]
        #[serde(default)]
        struct Members {
            id: Value,
            apps: Value,
        }

        if let Value::Array(apps) = definition {
            return Outline { id: String::new(), apps: apps.clone() };
        }
        let Members { id, apps } = Members::deserialize(definition).unwrap_or_default();
        let id = match id {
            Value::Null => String::new(),
            Value::String(id) => id,
            other => other.to_string(),
        };
        Outline { id, apps: Vec::deserialize(apps).unwrap_or_default() }
    }
}

/// Writes the present counts into a file that has none. The REST API would reset them to 1.
pub(super) async fn keep_scale(rest: &Rest, file: &mut Value) -> Result<(), Failure> {
    for (id, holder) in without_instances(file) {
        let response = rest.send(Request::get(&why_path(id.as_str()))).await?;
        let is_new_or_refused = (400..500).contains(&response.status);
        if !is_new_or_refused {
            holder["instances"] = rest.decode::<AppState>(&response)?.running_count().into();
        }
    }
    Ok(())
}

pub(super) async fn deploy(rest: &Rest, file: Value, flags: &ChangeFlags, as_json: bool) -> Result<(), Failure> {
    let (kind, definition) = FileKind::of(&file);
    let Outline { id, apps } = Outline::of(definition);
    let path = match kind {
        FileKind::Apps => "/v2/apps".to_owned(),
        _ if id.is_empty() => return Err(Failure::new("the definition has no id; add a member such as \"id\": \"web\"")),
        FileKind::Group => "/v2/groups".to_owned(),
        FileKind::Pod => format!("/v2/pods/{}", escaped(&id)),
        FileKind::App => format!("/v2/apps/{}", escaped(&id)),
    };
    let ids = if id.is_empty() { apps.iter().map(|app| Outline::of(app).id).collect() } else { vec![id] };
    let put = async |flags: &ChangeFlags| {
        send(rest, "PUT", &format!("{path}?partialUpdate=false&{}", flags.query()), Some(definition)).await
    };
    // If the file is invalid, the request below says so. Marathon 0.2.0 makes no plans.
    let plan = preview::request(rest, "/v2/plan", &file).await;
    let mut response = put(flags).await?;
    if is_locked(&response) && are_stalled(rest, &ids).await? {
        eprintln!("replacing the earlier deployment, whose tasks fail or get no resources");
        response = put(&ChangeFlags { force: true, ..*flags }).await?;
    }
    let deployment = deployment_of(response)?;
    if let Ok(plan) = plan {
        let name = if ids.len() == 1 { ids[0].as_str() } else { "the list of apps" };
        flags.report(as_json).steps(name, &plan.steps)?;
    }
    print_warnings(rest, &ids).await;
    finish(rest, &deployment, &ids, flags, as_json).await
}

/// Whether each deployment of these apps or groups has stalled, and affects no other app.
async fn are_stalled(rest: &Rest, ids: &[String]) -> Result<bool, Failure> {
    let running: Vec<Deployment> = rest.read("/v2/deployments").await?;
    let own = Vec::from_iter(running.iter().filter(|deployment| deployment.affected().any(|app| is_among(app, ids))));
    for deployment in &own {
        if !deployment.affected().all(|app| is_among(app, ids)) || !has_problem(rest, deployment).await? {
            return Ok(false);
        }
    }
    Ok(!own.is_empty())
}

async fn has_problem(rest: &Rest, deployment: &Deployment) -> Result<bool, Failure> {
    for app in deployment.current().take(MAX_WATCHED) {
        let request = Request::get(&format!("{}?attention=true&name={}", workloads::ROUTE, escaped(app)));
        if Page::of(&rest.send(request).await?)?.is_some_and(|page| !page.rows.is_empty()) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether an app has one of the ids, or is in a group that has.
fn is_among(app: &str, ids: &[String]) -> bool {
    let folder = |id: &str| format!("/{}/", id.trim_matches('/')).replace("//", "/");
    ids.iter().any(|id| folder(app).starts_with(&folder(id)))
}

/// The change has been accepted by now, so a failure to read its warnings does not fail the command.
async fn print_warnings(rest: &Rest, ids: &[String]) {
    let mut warnings = BTreeSet::new();
    for id in ids {
        let Ok(found) = rest.read::<AppState>(&format!("/v2/why/{}?warningsOnly=true", escaped(id))).await else { break };
        warnings.extend(found.warnings);
    }
    for warning in warnings {
        eprintln!("warning: {warning}");
    }
}

pub(super) async fn apply(rest: &Rest, id: &str, change: Change, flags: &ChangeFlags, as_json: bool) -> Result<(), Failure> {
    let Started { deployment, effect, steps } = start(rest, id, change, flags).await?;
    flags.report(as_json).line(effect)?;
    for step in steps {
        flags.report(as_json).line(format_args!("  {step}"))?;
    }
    finish(rest, &deployment, &[id.to_owned()], flags, as_json).await
}

/// Scales an app to no instances in place of any running deployment, and waits without showing progress.
pub(super) async fn stop(rest: &Rest, id: &str, flags: &ChangeFlags, as_json: bool) -> Result<(), Failure> {
    let flags = ChangeFlags { force: true, ..*flags };
    let had_instances = explain(rest, id).await?.wanted > 0;
    let Started { deployment, effect, .. } = start(rest, id, Change::Scale(0), &flags).await?;
    if had_instances {
        flags.report(as_json).line(effect)?;
    }
    follow(rest, &deployment, &flags, true).await.map(drop)
}

/// A change that Marathon has accepted.
struct Started {
    deployment: String,
    /// A line that says what changes.
    effect: String,
    /// The details of a rollback.
    steps: Vec<String>,
}

async fn start(rest: &Rest, id: &str, change: Change, flags: &ChangeFlags) -> Result<Started, Failure> {
    let state = explain(rest, id).await?;
    let urls = Urls::of(&state);
    let own = format!("{}?{}", urls.base, flags.query());
    let name = &state.id;
    let mut steps = Vec::new();
    let (method, url, body, effect) = match change {
        Change::Scale(instances) if urls.is_pod => {
            let mut pod = rest.get(&urls.base).await?;
            pod["scaling"]["instances"] = instances.into();
            ("PUT", own, Some(pod), changes::scaling(name, state.wanted, instances))
        }
        Change::Scale(instances) => {
            ("PATCH", own, Some(json!({ "instances": instances })), changes::scaling(name, state.wanted, instances))
        }
        Change::Restart => {
            ("POST", format!("{}?{}", urls.below("restart"), flags.query()), None, changes::restarting(name, state.wanted))
        }
        // Reverting a rollback or a repeated deployment would deploy the broken version again.
        Change::Rollback(None) if state.deployment.is_some() && !state.is_rollback && !state.is_repeat => {
            let running = state.deployment.unwrap_or_default();
            let effect = format!("rolling {name} back to what it was before the running deployment {running}");
            ("DELETE", format!("/v2/deployments/{running}"), None, effect)
        }
        Change::Rollback(version) => {
            let versions = urls.versions(rest).await?;
            let version = match (version, state.rollback_version) {
                (Some(version), _) => Some(version),
                (None, Some(target)) => target,
                // Marathon 0.2.0 does not record rollbacks.
                (None, None) => versions.get(1).cloned(),
            };
            let advice = "see `mesos app show`, and name one with --to";
            let version =
                version.ok_or_else(|| Failure::new(format!("{id} has no earlier version to return to; {advice}")))?;
            let old = rest.get(&format!("{}/{}", urls.below("versions"), escaped(&version))).await?;
            let effect = match versions.first() {
                Some(current) if *current != version => format!("rolling {name} back from version {current} to {version}"),
                _ => changes::nothing(format_args!("{name} has the version {version} already")),
            };
            // Marathon 0.2.0 makes no plans.
            steps = preview::request(rest, "/v2/plan", &old).await.map(|plan| plan.steps).unwrap_or_default();
            ("PUT", format!("{own}&partialUpdate=false&restores={}", escaped(&version)), Some(old), effect)
        }
        Change::Remove => {
            let effect = match state.wanted {
                0 => format!("removing {name}"),
                count => format!("removing {name} and its {}", changes::counted(count, "instance")),
            };
            ("DELETE", format!("{}?force=true", urls.base), None, effect)
        }
    };
    let deployment = deployment_of(send(rest, method, &url, body.as_ref()).await?)?;
    Ok(Started { deployment, effect, steps })
}

async fn send(rest: &Rest, method: &str, url: &str, body: Option<&Value>) -> Result<Response, Failure> {
    let request = body.map_or_else(|| Request::get(url), |body| Request::post(url, body));
    rest.send(Request { method: method.to_owned(), ..request }).await
}

/// The id of the deployment that a request has started.
fn deployment_of(mut response: Response) -> Result<String, Failure> {
    match json_of(&response) {
        Ok(_) => Ok(response.headers.remove("marathon-deployment-id").unwrap_or_default()),
        Err(_) if is_locked(&response) => Err(Failure::new(
            "a deployment of this app is still running; see `mesos why app ID`, or override it with --force",
        )),
        Err(failure) => Err(failure),
    }
}

/// Marathon also uses 409 for an id that is taken. Only a lock lists deployments.
fn is_locked(response: &Response) -> bool {
    response.status == 409 && serde_json::from_slice(&response.body).is_ok_and(|lock: Lock| lock.deployments.is_some())
}

async fn finish(rest: &Rest, deployment: &str, ids: &[String], flags: &ChangeFlags, as_json: bool) -> Result<(), Failure> {
    if flags.detach {
        return if as_json { output::json(&json!({ "id": deployment })) } else { output::line(deployment) };
    }
    let outcome = follow(rest, deployment, flags, as_json).await?;
    let Deployment { version, .. } = typed(&outcome)?;
    // Repeating a change succeeds at once, even while the first attempt is stuck.
    for other in rest.read::<Vec<Deployment>>("/v2/deployments").await? {
        if other.version < version && other.affected().any(|app| is_among(app, ids)) {
            follow(rest, &other.id, flags, as_json).await?;
        }
    }
    uptime::watch(rest, ids, &version, flags.min_uptime).await?;
    if as_json { output::json(&outcome) } else { output::line(format!("deployment {deployment} succeeded")) }
}

/// Prints a deployment's progress until it succeeds.
async fn follow(rest: &Rest, id: &str, flags: &ChangeFlags, quiet: bool) -> Result<Value, Failure> {
    let (mut shown, mut failed_tasks) = (BTreeMap::new(), BTreeSet::new());
    // Read at each failure, because a rollback removes a new app.
    let mut last_output = String::new();
    let wait = Wait::new(&rest.node, None);
    loop {
        let reply = rest.get(&format!("/v2/deployments/{id}")).await?;
        let deployment: Deployment = typed(&reply)?;
        match deployment.state.as_str() {
            "running" => {}
            "succeeded" => return Ok(reply),
            _ => {
                return Err(Failure::new(format!(
                    "deployment {id} failed: {}{last_output}",
                    deployment.reason.unwrap_or_default()
                )));
            }
        }
        for app in deployment.current().take(MAX_WATCHED) {
            // An app that is being removed has no state any more.
            let Ok(state) = explain(rest, app).await else { continue };
            let progress = summary(&state);
            if !quiet && shown.insert(app.clone(), progress.clone()).as_ref() != Some(&progress) {
                output::line(&progress)?;
            }
            if let Some(failure) = &state.last_task_failure
                && failure.timestamp >= deployment.version
                && failed_tasks.insert(failure.task_id.clone())
            {
                last_output = excerpt::of_failure(last_failure(rest, app).await.as_ref());
            }
            if deployment.deadline.is_none() && (1..=failed_tasks.len()).contains(&flags.max_failures) {
                return Err(uptime::failing(rest, &state).await);
            }
        }
        wait.pause().await;
    }
}
