//! Finds the labels that no load balancer can apply, and the claims that are taken, so that a deploy can refuse them.

use serde_json::{Value, json};

use super::{
    Config,
    claims::Claims,
    explain::with_flags,
    labels::{defined_port, groups_of, is_labelled},
    services::{Conflict, select},
};
use crate::{items, text};

/// With these flags, a load balancer applies the most labels.
const USUAL_FLAGS: [&str; 3] = ["--group=*", "--allow-template-overrides", "--ssl-certs=any.pem"];

/// What a load balancer would ignore or refuse of one app's labels.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("a load balancer would report: {}", problems.join("; "))]
pub struct LabelProblems {
    problems: Vec<String>,
}

/// An app of a definition, with the problems of its labels.
#[derive(Debug, thiserror::Error)]
#[error("the labels of {app} are invalid, and {problems}")]
pub struct InvalidLabels {
    app: String,
    problems: LabelProblems,
}

/// Checks an app in the form in which a framework lists it for load balancers.
///
/// What depends on a load balancer's flags, on its host or on other apps passes. The load balancer reports that when it runs.
pub fn check_app(app: &Value, has_users: bool) -> Result<(), LabelProblems> {
    if !is_labelled(app) {
        return Ok(());
    }
    let problems_with = |config: &Config| {
        let warnings = select([app], config, &Claims::default()).warnings;
        Vec::from_iter(warnings.into_iter().map(|warning| warning.message))
    };
    let usual = Config { has_users, ..with_flags(&USUAL_FLAGS) };
    let problems = problems_with(&usual);
    let on_other_ports = Config { http_port: 0, https_port: 0, stats_port: 0, app_id_port: 0, ..usual };
    if problems.is_empty() || problems_with(&on_other_ports).is_empty() { Ok(()) } else { Err(LabelProblems { problems }) }
}

/// Lists the claims of `app` that the load balancers of its groups would leave with one of the `earlier` apps.
pub fn conflicts(app: &Value, earlier: &[Value], has_users: bool) -> Vec<Conflict> {
    let mut config = Config { has_users, ..with_flags(&USUAL_FLAGS) };
    let groups = groups_of(app);
    if !groups.is_empty() {
        config.group = Vec::from_iter(groups);
    }
    let held = select(earlier, &config, &Claims::default()).claims;
    let warnings = select(earlier.iter().chain([app]), &config, &held).warnings;
    let own = warnings.into_iter().filter(|warning| warning.app == text(&app["id"]));
    own.filter_map(|warning| warning.conflict).collect()
}

/// Checks each app in a definition for Marathon, as a user has written it: an app, a group or a list of apps.
pub fn check_definition(definition: &Value) -> Result<(), InvalidLabels> {
    for member in [definition, &definition["apps"], &definition["groups"]].into_iter().flat_map(items) {
        check_definition(member)?;
    }
    let is_pod = definition["containers"].is_array();
    if is_pod || !is_labelled(definition) {
        return Ok(());
    }
    let app = as_listed(definition.clone());
    check_app(&app, false).map_err(|problems| InvalidLabels { app: text(&app["id"]).to_owned(), problems })
}

/// Fills in what Marathon would: labels as text, the default port, and service ports.
fn as_listed(mut app: Value) -> Value {
    for value in app["labels"].as_object_mut().into_iter().flat_map(|labels| labels.values_mut()) {
        if value.is_number() || value.is_boolean() {
            *value = value.to_string().into();
        }
    }
    if app["portDefinitions"].is_null() {
        app["portDefinitions"] = match app["ports"].as_array() {
            Some(ports) => ports.iter().map(|port| json!({ "port": port })).collect(),
            None => json!([{}]),
        };
    }
    for list in ["/container/portMappings", "/container/docker/portMappings", "/portDefinitions"] {
        let definitions = app.pointer_mut(list).and_then(Value::as_array_mut).into_iter().flatten();
        for (definition, assigned) in definitions.zip((1..=u16::MAX).rev()) {
            if definition.is_object() && defined_port(definition).is_none() {
                definition["servicePort"] = assigned.into();
            }
        }
    }
    app
}
