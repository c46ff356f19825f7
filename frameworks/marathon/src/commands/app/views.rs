//! The `mesos app` commands that only read.

use std::collections::BTreeMap;

use libprocess::http::Request;
use mesos_client::{
    deploy::states::{StateFilter, for_reader},
    failure::Failure,
    output::{self, show},
    rest::Rest,
    table::Table,
    verbatim::Verbatim,
    workloads::{MAX_LISTED, PAGE_SIZE, Page, ROUTE},
};
use serde_json::json;

use super::{
    Urls, explain,
    replies::{AppState, Apps, Definition, Pod},
};

const SHOWN_VERSIONS: usize = 5;

/// One line of counts, and a line for each reason.
pub(super) fn summary(state: &AppState) -> String {
    let mut summary = format!("{}: {} of {} instances ready", state.id, state.serving, state.wanted);
    if state.outdated != 0 {
        summary += &format!("; {} updated, {} to replace", state.ready, state.outdated);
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

fn joined(ports: &[u16]) -> String {
    Vec::from_iter(ports.iter().map(u16::to_string)).join(",")
}

/// The counts that `mesos list` shows, by id.
async fn ready_counts(rest: &Rest) -> Result<BTreeMap<String, String>, Failure> {
    let mut counts = BTreeMap::new();
    for offset in (0..MAX_LISTED).step_by(PAGE_SIZE) {
        let response = rest.send(Request::get(&format!("{ROUTE}?offset={offset}&limit={PAGE_SIZE}"))).await?;
        let rows = Page::of(&response)?.unwrap_or_default().rows;
        let is_last = rows.len() < PAGE_SIZE;
        counts.extend(rows.into_iter().map(|view| (view.id, format!("{}/{}", view.ready, view.wanted))));
        if is_last {
            break;
        }
    }
    Ok(counts)
}

pub(super) async fn list_all(rest: &Rest, filter: &StateFilter, as_json: bool) -> Result<(), Failure> {
    let Apps { mut apps } = rest.read("/v2/apps").await?;
    let mut pods: Vec<Verbatim<Pod>> = rest.read("/v2/pods::status").await?;
    apps.retain(|app| filter.matches(app.state()));
    pods.retain(|pod| filter.matches(&pod.status.to_lowercase()));
    let all = json!({ "apps": apps, "pods": pods });
    let counts = if as_json { BTreeMap::new() } else { ready_counts(rest).await? };
    let count = |id: &String, running: u64, wanted: u64| counts.get(id).cloned().unwrap_or(format!("{running}/{wanted}"));
    let table = || {
        let mut table = Table::new(&["ID", "KIND", "STATE", "READY", "SERVICE PORTS", "VERSION"]);
        for app in &apps {
            let ready = count(&app.id, app.tasks_running, app.instances);
            let ports = joined(app.ports.as_deref().unwrap_or_default());
            table.row([app.id.clone(), "app".into(), for_reader(app.state()), ready, ports, app.version.clone()]);
        }
        for pod in &pods {
            let stable = pod.instances.iter().filter(|instance| instance.status == "STABLE").count();
            let ready = count(&pod.id, stable as u64, pod.spec.scaling.instances);
            let state = for_reader(&pod.status.to_lowercase());
            table.row([pod.id.clone(), "pod".into(), state, ready, String::new(), pod.spec.version.clone()]);
        }
        table
    };
    show(as_json, &all, table, filter.if_empty("no apps; `mesos app deploy FILE` adds one"))
}

pub(super) async fn show_one(rest: &Rest, id: &str, as_json: bool) -> Result<(), Failure> {
    let state = explain(rest, id).await?;
    let urls = Urls::of(&state);
    let (Definition::OfApp { app: definition } | Definition::OfPod(definition)) = rest.read(&urls.base).await?;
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
            let ports = joined(&task.ports);
            table.row([task.id, task.state, healthy, task.host, ports, task.version]);
        }
        table
    };
    show(as_json, &definition, table, "no tasks")
}
