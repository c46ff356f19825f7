//! The OpenAPI 3.1 document of a node's calls.

use std::sync::Arc;

use libprocess_wire::{address::escape, layout::Method};
use serde_json::{Map, Value, json};

use super::{DEFAULT_TIMEOUT, MAX_TIMEOUT, Target};

fn content(schema: &Value) -> Value {
    json!({ "application/json": { "schema": schema } })
}

pub(super) fn document<'a>(targets: impl Iterator<Item = &'a Arc<Target>>) -> Value {
    let failure = json!({
        "type": "object",
        "properties": { "message": { "type": "string" }, "may_have_been_handled": { "type": "boolean" } },
        "required": ["message", "may_have_been_handled"],
    });
    let mut schemas = Map::from_iter([("Failure".to_owned(), failure)]);
    let mut paths = Map::new();
    for target in targets {
        schemas.extend(target.interface.components.clone());
        let actor = Vec::from_iter(target.name.split('/').map(|segment| escape(segment).to_string())).join("/");
        let key = if target.is_keyed { "/{key}" } else { "" };
        for (name, method) in &target.interface.methods {
            paths.insert(format!("/{actor}{key}/{}", escape(name)), json!({ "post": operation(target, name, method) }));
        }
    }
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Actors", "version": "1" },
        // Relative to the document, so that it holds through any proxy.
        "servers": [{ "url": "." }],
        "security": [{ "token": [] }, { "password": [] }],
        "paths": paths,
        "components": {
            "schemas": schemas,
            "securitySchemes": {
                "token": { "type": "http", "scheme": "bearer" },
                "password": { "type": "http", "scheme": "basic" },
            },
        },
    })
}

fn operation(target: &Target, name: &str, method: &Method) -> Value {
    let text = json!({ "type": "string" });
    let seconds = json!({ "type": "number", "maximum": MAX_TIMEOUT.as_secs(), "default": DEFAULT_TIMEOUT.as_secs() });
    let mut parameters = vec![json!({ "name": "timeout", "in": "query", "description": "In seconds", "schema": seconds })];
    if target.is_keyed {
        let description = "A call that is repeated with the same value takes effect once, until the value expires (by default \
                           after 24 hours). Do not repeat a call after status 409: it was applied.";
        parameters.push(json!({ "name": "key", "in": "path", "required": true, "schema": text }));
        parameters.push(json!({ "name": "Idempotency-Key", "in": "header", "description": description, "schema": text }));
    }
    let failure = json!({ "$ref": "#/components/schemas/Failure" });
    let mut operation = json!({
        "operationId": format!("{}_{name}", target.name),
        "summary": name,
        "tags": [target.name],
        "parameters": parameters,
        "responses": {
            "200": { "description": "The reply", "content": content(&method.response) },
            "default": { "description": "Why there is no reply", "content": content(&failure) },
        },
    });
    if let Some(request) = &method.request {
        operation["requestBody"] = json!({ "required": true, "content": content(request) });
    }
    operation
}
