//! Lists and removes what was installed from packages: stacks, and the apps in Marathon that have a package's labels.

use base64::{Engine, prelude::BASE64_STANDARD};
use libprocess::{Node, http::Request};
use mesos_driver::leader::peer::Peer;
use mesos_framework::prelude::*;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    Answer,
    render::{METADATA_LABEL, NAME_LABEL, VERSION_LABEL},
    respond,
};
use crate::{
    Services,
    api::{control, visible},
};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Selection {
    package_name: Option<String>,
    app_id: Option<String>,
    #[serde(default)]
    all: bool,
    /// Keeps an app's volumes. `dcos` does not send it, and warns of their loss.
    #[serde(default)]
    keep_data: bool,
}

struct Installation {
    /// An app's id, or `/STACK`.
    id: String,
    is_stack: bool,
    package: String,
    version: String,
    description: String,
    uninstall_notes: Option<String>,
}

pub(super) fn list(call: &Call<'_>, selection: Selection) -> Answer {
    with_selected(call, selection, |selected, _, call, _| {
        let describe = |one: &Installation| {
            let package = json!({ "name": one.package, "version": one.version, "description": one.description });
            json!({ "appId": one.id, "isStack": one.is_stack, "packageInformation": { "packageDefinition": package } })
        };
        Ok(respond(call, Ok(json!({ "packages": Vec::from_iter(selected.iter().map(describe)) }))))
    })
}

pub(super) fn uninstall(call: &Call<'_>, selection: Selection) -> Result<Answer, ApiError> {
    if selection.package_name.is_none() && selection.app_id.is_none() {
        return Err(ApiError::bad_request("expected packageName or appId"));
    }
    let (takes_all, keeps_data) = (selection.all, selection.keep_data);
    Ok(with_selected(call, selection, move |selected, services, call, step| {
        if selected.is_empty() {
            return Err(ApiError::not_found(
                "nothing with this name or id is installed; `mesos package list` shows what is",
            ));
        }
        if selected.len() > 1 && !takes_all {
            let ids = Vec::from_iter(selected.iter().map(|one| one.id.as_str())).join(", ");
            return Err(ApiError::new(409, format!("the package is installed as {ids}; use --app-id or --all")));
        }
        for stack in selected.iter().filter(|one| one.is_stack) {
            control::down(services, call, &stack.id[1..], false, step)?;
        }
        let original = call.request.clone();
        let work = move |node: Node| async move {
            let mut results = Vec::new();
            for one in selected {
                if !one.is_stack {
                    let removal = json!({ "remove": { "id": one.id, "destroyData": !keeps_data } });
                    change_marathon(&node, &original, Request::post("/v2/change", &removal)).await?;
                }
                results.push(json!({
                    "packageName": one.package, "packageVersion": one.version, "appId": one.id,
                    "postUninstallNotes": one.uninstall_notes,
                }));
            }
            Ok::<_, ApiError>(json!({ "results": results }))
        };
        Ok(Answer::later(work, |result, _, call, _| respond(call, result)))
    }))
}

/// Asks Marathon for its apps, and then calls `then` with the selected installations that the caller may see.
fn with_selected(
    call: &Call<'_>,
    selection: Selection,
    then: impl FnOnce(Vec<Installation>, &mut Services, &Call<'_>, &mut Step) -> Result<Answer, ApiError> + Send + 'static,
) -> Answer {
    let original = call.request.clone();
    Answer::later(
        move |node| apps(node, original),
        move |apps, services, call, step| {
            let mut selected = match apps {
                Ok(apps) => apps,
                Err(error) => return respond(call, Err(error)),
            };
            selected.extend(stacks(services, call));
            selected.retain(|one| {
                selection.package_name.as_ref().is_none_or(|name| *name == one.package)
                    && selection.app_id.as_ref().is_none_or(|id| id.trim_matches('/') == one.id.trim_matches('/'))
            });
            // The client groups only neighbours.
            selected.sort_by(|a, b| (&a.package, &a.id).cmp(&(&b.package, &b.id)));
            then(selected, services, call, step).unwrap_or_else(|error| respond(call, Err(error)))
        },
    )
}

fn stacks(services: &Services, call: &Call<'_>) -> Vec<Installation> {
    let mut installed = Vec::new();
    for stack in visible(services, call).filter(|stack| !stack.is_down()) {
        let current = stack.current();
        let (Some(name), Some(package)) = (&current.record.package, &current.package) else { continue };
        let notes = format!("Its volumes are kept. `mesos service down {} --destroy-data` destroys them.", stack.name());
        installed.push(Installation {
            id: format!("/{}", stack.name()),
            is_stack: true,
            package: name.clone(),
            version: package.version.clone(),
            description: package.description.clone(),
            uninstall_notes: Some(notes),
        });
    }
    installed
}

/// There are none without a Marathon, or for a caller that it does not admit.
async fn apps(node: Node, original: Request) -> Result<Vec<Installation>, ApiError> {
    let Some(marathon) = find_marathon(&node).await? else { return Ok(Vec::new()) };
    let response = marathon.send(&original, Request::get(&format!("/v2/apps?label={NAME_LABEL}"))).await;
    if response.status == 403 {
        return Ok(Vec::new());
    }
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let describe = |app: &Value| {
        let labels = &app["labels"];
        let metadata = BASE64_STANDARD.decode(text(&labels[METADATA_LABEL])).unwrap_or_default();
        let metadata: Value = serde_json::from_slice(&metadata).unwrap_or_default();
        Installation {
            id: text(&app["id"]),
            is_stack: false,
            package: text(&labels[NAME_LABEL]),
            version: text(&labels[VERSION_LABEL]),
            description: text(&metadata["description"]),
            uninstall_notes: metadata["postUninstallNotes"].as_str().map(str::to_owned),
        }
    };
    Ok(read(&response)?["apps"].as_array().into_iter().flatten().map(describe).collect())
}

async fn find_marathon(node: &Node) -> Result<Option<Peer>, ApiError> {
    Peer::find(node, "marathon").await.map_err(|cause| ApiError::new(503, format!("cannot look for Marathon: {cause}")))
}

/// Sends a request to Marathon as the caller of `original`.
pub(super) async fn change_marathon(node: &Node, original: &Request, request: Request) -> Result<Value, ApiError> {
    let absent = "a Universe package needs Marathon, and no trusted framework has the name marathon; start `mesos marathon`";
    let marathon = find_marathon(node).await?.ok_or_else(|| ApiError::new(409, absent))?;
    read(&marathon.send(original, request).await)
}

fn read(response: &Response) -> Result<Value, ApiError> {
    let body: Value = serde_json::from_slice(&response.body).unwrap_or_default();
    if response.is_success() {
        return Ok(body);
    }
    let text = String::from_utf8_lossy(&response.body);
    let mut why = format!("Marathon did not accept the request: {:.500}", body["message"].as_str().unwrap_or(&text));
    for detail in body["details"].as_array().into_iter().flatten() {
        let errors = Vec::from_iter(detail["errors"].as_array().into_iter().flatten().filter_map(Value::as_str));
        why += &format!("; {}: {}", detail["path"].as_str().unwrap_or_default(), errors.join(", "));
    }
    // `dcos` would replace the message of a 403 with one that names no cause.
    Err(ApiError::new(if response.status == 403 { 400 } else { response.status }, why))
}
