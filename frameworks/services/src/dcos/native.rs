//! Presents the catalogue's own packages in the Universe format, and installs them as stacks.

use base64::{Engine, prelude::BASE64_STANDARD};
use libprocess::collections::Collect;
use mesos_framework::prelude::*;
use serde_json::{Map, Value, json};

use super::{Answer, PackageRequest, respond};
use crate::{
    Services,
    api::secrets,
    model::{OptionKind, OptionSpec, PackageView, Plan, UpRequest},
    stack::{Param, StackFile},
};

/// By DC/OS' convention, its member `name` names an installation. A package's own option of this name takes precedence.
const SERVICE: &str = "service";

pub(super) fn definition(view: &PackageView) -> Value {
    let mut properties = Map::from_iter(view.options.iter().map(|(name, spec)| (name.clone(), schema(spec))));
    let name = json!({ "type": "string", "description": "The name of the stack", "default": view.name });
    properties.entry(SERVICE).or_insert(json!({ "type": "object", "properties": { "name": name } }));
    let required = view.options.iter().filter(|(_, spec)| spec.default.is_none() && spec.kind != OptionKind::Map);
    let mut config = json!({ "type": "object", "properties": properties, "additionalProperties": false });
    if required.clone().next().is_some() {
        config["required"] = required.map(|(name, _)| name.as_str()).collect();
    }
    // The client installs only a package that has a template. The stack file takes its place.
    let template = BASE64_STANDARD.encode(view.source.as_deref().unwrap_or_default());
    let package = &view.package;
    let mut definition = json!({
        "packagingVersion": "4.0", "name": view.name, "version": package.version, "description": package.description,
        "tags": package.tags, "postInstallNotes": package.notes, "config": config,
        "marathon": { "v2AppMustacheTemplate": template },
    });
    if is_always_open(view) {
        // The client knows no plans, but shows this before it asks whether to install.
        definition["preInstallNotes"] =
            "This package has no authentication: anyone who reaches the agents can use it.".into();
    }
    definition
}

fn is_always_open(view: &PackageView) -> bool {
    let file = view.source.as_deref().and_then(|source| StackFile::parse(source).ok());
    file.and_then(|file| file.security).is_some_and(|security| matches!(security.auth, Param::Value(false)))
}

fn schema(spec: &OptionSpec) -> Value {
    let mut schema = json!({
        "type": spec.kind, "description": spec.description, "default": spec.default,
        "minimum": spec.minimum, "maximum": spec.maximum,
    });
    if spec.kind == OptionKind::Map {
        schema["type"] = "object".into();
        schema["additionalProperties"] = json!({ "type": "string" });
    }
    if !spec.choices.is_empty() {
        schema["enum"] = spec.choices.clone().into();
    }
    if let Some(members) = schema.as_object_mut() {
        members.retain(|_, value| !value.is_null());
    }
    schema
}

/// A dry run gives the plan in place of a rendered app.
pub(super) fn install(
    services: &mut Services,
    call: &Call<'_>,
    view: &PackageView,
    request: PackageRequest,
    is_dry_run: bool,
    step: &mut Step,
) -> Result<Answer, ApiError> {
    let mut options = request.options.unwrap_or_default();
    let mut name = request.app_id;
    if !view.options.contains_key(SERVICE)
        && let Some(service) = options.remove(SERVICE)
    {
        let has_one_member = service.as_object().is_some_and(|members| members.len() == 1);
        let given = if has_one_member { service["name"].as_str() } else { None };
        let given = given.ok_or_else(|| ApiError::bad_request(r#"option service: expected {"name": "STACK"}"#))?;
        name.get_or_insert(given.to_owned());
    }
    let request = UpRequest {
        name: name.map(|name| name.trim_start_matches('/').to_owned()),
        package: Some(view.name.clone()),
        version: Some(view.package.version.clone()),
        options: options.into_iter().collect_map(),
        only_new: !is_dry_run,
        dry_run: is_dry_run,
        ..UpRequest::default()
    };
    let package = view.name.clone();
    let version = view.package.version.clone();
    let describe = move |plan: Plan| {
        let id = format!("/{}", plan.stack);
        if is_dry_run {
            return json!({ "marathonJson": { "id": id, "changes": plan.changes } });
        }
        json!({ "packageName": package, "packageVersion": version, "appId": id, "postInstallNotes": plan.notes })
    };
    Ok(secrets::create_and_apply(services, call, request, step, |call, plan| respond(call, plan.map(describe))))
}
