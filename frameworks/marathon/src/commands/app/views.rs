//! The `mesos app` commands that only read.

use mesos_client::{
    deploy::states::{StateFilter, for_reader},
    failure::Failure,
    json::{list, list_of, text},
    output::{self, show},
    rest::Rest,
    table::Table,
};
use serde_json::{Value, json};

use super::{Urls, explain, replies::AppState};

const SHOWN_VERSIONS: usize = 5;

/// One line of counts, and a line for each reason.
pub(super) fn summary(state: &AppState) -> String {
    let mut summary = format!("{}: {} of {} instances ready", state.id, state.ready, state.wanted);
    if state.outdated != 0 {
        summary += &format!(", and {} of another version", state.outdated);
    }
    for reason in &state.reasons {
        summary += &format!("\n  {}", reason.replace(char::is_control, " "));
    }
    summary
}

/// The summary, and a line for each warning about the definition.
pub(super) fn summary_with_warnings(state: &AppState) -> String {
    state.warnings.iter().fold(summary(state), |text, warning| format!("{text}\n  warning: {warning}"))
}

fn joined(of: &Value, field: &str) -> String {
    list(of, field).map(Value::to_string).collect::<Vec<_>>().join(",")
}

fn app_state(app: &Value) -> &'static str {
    match app["instances"].as_u64() {
        _ if list(app, "deployments").next().is_some() => "deploying",
        Some(0) => "suspended",
        wanted if app["tasksRunning"].as_u64() < wanted || app["tasksUnhealthy"] != 0 => "degraded",
        _ => "stable",
    }
}

pub(super) async fn list_all(rest: &Rest, filter: &StateFilter, as_json: bool) -> Result<(), Failure> {
    let apps = rest.get("/v2/apps").await?;
    let pods = rest.get("/v2/pods::status").await?;
    let apps: Vec<_> = list(&apps, "apps").filter(|app| filter.matches(app_state(app))).collect();
    let pods: Vec<_> = list_of(&pods).filter(|pod| filter.matches(&text(pod, "status").to_lowercase())).collect();
    let all = json!({ "apps": apps, "pods": pods });
    let table = || {
        let mut table = Table::new(&["ID", "KIND", "STATE", "RUNNING", "SERVICE PORTS", "VERSION"]);
        for app in list(&all, "apps") {
            let state = app_state(app);
            let running = format!("{}/{}", app["tasksRunning"], app["instances"]);
            table.row([
                text(app, "id"),
                "app".into(),
                for_reader(state),
                running,
                joined(app, "ports"),
                text(app, "version"),
            ]);
        }
        for pod in list_of(&all["pods"]) {
            let stable = list(pod, "instances").filter(|instance| instance["status"] == "STABLE").count();
            let (running, state) =
                (format!("{stable}/{}", pod["spec"]["scaling"]["instances"]), text(pod, "status").to_lowercase());
            table.row([
                text(pod, "id"),
                "pod".into(),
                for_reader(&state),
                running,
                String::new(),
                text(&pod["spec"], "version"),
            ]);
        }
        table
    };
    show(as_json, &all, table, filter.if_empty("no apps; `mesos app deploy FILE` adds one"))
}

pub(super) async fn show_one(rest: &Rest, id: &str, as_json: bool) -> Result<(), Failure> {
    let state = explain(rest, id).await?;
    let urls = Urls::of(&state);
    let found = rest.get(&urls.base).await?;
    let definition = found.get("app").unwrap_or(&found);
    if !as_json {
        output::line(summary_with_warnings(&state))?;
        for pointer in ["/cmd", "/args", "/container/docker/image", "/cpus", "/mem", "/ports"] {
            if let Some(value) = definition.pointer(pointer).filter(|value| !value.is_null()) {
                output::line(format!("{:9} {value}", pointer.rsplit('/').next().unwrap_or_default()))?;
            }
        }
        let mut versions = urls.versions(rest).await?;
        versions.truncate(SHOWN_VERSIONS);
        output::line(format!("versions  {}\n", versions.join(" ")))?;
    }
    let table = || {
        let mut table = Table::new(&["TASK", "STATE", "HEALTHY", "HOST", "PORTS", "VERSION"]);
        for task in state.tasks {
            let healthy = task.healthy.map(|healthy| healthy.to_string()).unwrap_or_default();
            let ports = Vec::from_iter(task.ports.iter().map(u16::to_string)).join(",");
            table.row([task.id, task.state, healthy, task.host, ports, task.version]);
        }
        table
    };
    show(as_json, definition, table, "no tasks")
}
