//! The DC/OS package API, which `dcos package` calls. Native packages install as stacks, and [`universe`] packages as
//! Marathon apps.
//!
//! Every call is `POST /package/CALL` with a JSON body. Its response has a media type of its own, which clients check.

mod installed;
mod native;
mod render;
mod repositories;
#[cfg(test)]
mod tests;
pub(crate) mod universe;

use libprocess::http::Request;
use mesos_framework::{http, prelude::*};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::{Services, model::PackageView};

type Answer = http::Answer<Services>;

/// The body of the calls that name a package to describe or install.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct PackageRequest {
    package_name: String,
    package_version: Option<String>,
    options: Option<Map<String, Value>>,
    app_id: Option<String>,
}

#[derive(Deserialize)]
struct SearchRequest {
    query: Option<String>,
}

pub(crate) fn answer(services: &mut Services, call: &Call<'_>, step: &mut Step) -> Answer {
    // Responses describe what the earlier messages of this commit have led to.
    services.before_commit(step);
    route(services, call, step).unwrap_or_else(|error| respond(call, Err(error)))
}

fn route(services: &mut Services, call: &Call<'_>, step: &mut Step) -> Result<Answer, ApiError> {
    let body = match (call.method, call.path) {
        ("GET", ["capabilities"]) => json!({ "capabilities": [{ "name": "PACKAGE_MANAGEMENT" }] }),
        ("POST", ["package", "search"]) => search(services, call.json()?),
        ("POST", ["package", "describe"]) => json!({ "package": definition(&find(services, &call.json()?)?)? }),
        ("POST", ["package", "list-versions"]) => {
            let versions = find(services, &call.json()?)?.versions.into_iter().rev().enumerate();
            json!({ "results": Map::from_iter(versions.map(|(rank, version)| (version, rank.to_string().into()))) })
        }
        ("POST", ["package", action @ ("render" | "install")]) => {
            let request = call.json()?;
            let package = find(services, &request)?;
            let is_dry_run = *action == "render";
            if package.is_universe {
                return install_app(services, call, &package, request, is_dry_run);
            }
            return native::install(services, call, &package, request, is_dry_run, step);
        }
        ("POST", ["package", "list"]) => return Ok(installed::list(call, call.json()?)),
        ("POST", ["package", "uninstall"]) => return installed::uninstall(call, call.json()?),
        ("POST", ["package", "repository", "list"]) => repositories::list(services),
        ("POST", ["package", "repository", "add"]) => return repositories::add(call),
        ("POST", ["package", "repository", "delete"]) => repositories::delete(services, call, step)?,
        _ => return Err(call.no_route()),
    };
    Ok(respond(call, Ok(body)))
}

fn respond(call: &Call<'_>, result: Result<Value, ApiError>) -> Answer {
    let (response, kind, version) = match (result, call.path) {
        (Err(error), _) => (Response::from(error), "package.error".to_owned(), 1),
        (Ok(body), ["capabilities"]) => (Response::json(&body), "capabilities".to_owned(), 1),
        (Ok(body), path) => {
            let version = match path {
                [_, "describe"] => 3,
                [_, "install"] => 2,
                _ => 1,
            };
            (Response::json(&body), format!("{}-response", path.join(".")), version)
        }
    };
    let content_type = format!("application/vnd.dcos.{kind}+json;charset=utf-8;version=v{version}");
    Answer::Now(Response { content_type, ..response })
}

fn find(services: &Services, request: &PackageRequest) -> Result<PackageView, ApiError> {
    services.catalogue.find(&request.package_name, request.package_version.as_deref())
}

fn search(services: &Services, SearchRequest { query }: SearchRequest) -> Value {
    let query = query.unwrap_or_default();
    let mut found = services.catalogue.search(if query.contains('*') { "" } else { &query });
    if query.contains('*') {
        let pattern = wildmatch::WildMatch::new(&query);
        found.retain(|view| pattern.matches(&view.name));
    }
    let describe = |PackageView { name, package, .. }: PackageView| {
        json!({
            "name": name, "currentVersion": package.version, "description": package.description, "tags": package.tags,
            "framework": false, "selected": false,
        })
    };
    json!({ "packages": Vec::from_iter(found.into_iter().map(describe)) })
}

/// A package in the Universe format.
fn definition(package: &PackageView) -> Result<Value, ApiError> {
    if !package.is_universe {
        return Ok(native::definition(package));
    }
    Ok(mesos_driver::json::parse(package.source.as_deref().unwrap_or_default().as_bytes())?)
}

fn install_app(
    services: &Services,
    call: &Call<'_>,
    package: &PackageView,
    request: PackageRequest,
    is_dry_run: bool,
) -> Result<Answer, ApiError> {
    let definition = definition(package)?;
    let repository = services.catalogue.repositories().into_iter().find(|one| one.name == package.repository);
    let origin = repository.map(|repository| repository.origin).unwrap_or_default();
    let notes = &package.package.notes;
    let mut result =
        json!({ "packageName": package.name, "packageVersion": package.package.version, "postInstallNotes": notes });
    let original = call.request.clone();
    let work = move |node: libprocess::Node| async move {
        // On a thread of its own, a slow or malformed template cannot hold up the leader.
        let rendering = node.offload(move || render::app(&definition, request.options, request.app_id, &origin));
        let rendered = rendering.await.unwrap_or_else(|_| Err("the package's template is malformed".to_owned()));
        let app = rendered.map_err(ApiError::bad_request)?;
        if is_dry_run {
            return Ok(json!({ "marathonJson": app }));
        }
        let created = installed::change_marathon(&node, &original, Request::post("/v2/apps", &app)).await?;
        result["appId"] = created["id"].clone();
        Ok::<_, ApiError>(result)
    };
    Ok(Answer::later(work, |result, _, call, _| respond(call, result)))
}
