//! Hides from restricted local users what the master hides too, in the definitions of Marathon and Chronos.

use libprocess::http::Response;
use serde_json::Value;

/// Variables, URIs, Docker parameters and the options of volume drivers often hold passwords.
const PRIVATE_MEMBERS: [&str; 9] =
    ["artifacts", "env", "environment", "environmentVariables", "fetch", "options", "parameters", "storeUrls", "uris"];

/// Objects whose keys are chosen by users.
const FREE_MEMBERS: [&str; 2] = ["labels", "secrets"];

/// Empties the members of a JSON response that often hold passwords, such as `env` and `uris`, at any depth. Use it for a caller
/// that may see definitions, but not their secrets. Any other response stays as it is.
pub fn redact_response(mut response: Response) -> Response {
    if let Some(text) = redact_json(&response.body) {
        response.body = text.into_bytes();
    }
    response
}

/// Empties the private members of all definitions in a document. `None` if it is not JSON.
pub fn redact_json(document: &[u8]) -> Option<String> {
    let mut value: Value = serde_json::from_slice(document).ok()?;
    redact(&mut value);
    Some(value.to_string())
}

/// Each member keeps its type, so that clients can still read the definition.
fn redact(value: &mut Value) {
    match value {
        Value::Array(elements) => {
            for element in elements {
                redact(element);
            }
        }
        Value::Object(members) => {
            for (name, member) in members {
                let is_private = PRIVATE_MEMBERS.contains(&name.as_str());
                match member {
                    Value::Array(elements) if is_private => elements.clear(),
                    Value::Object(entries) if is_private => entries.clear(),
                    _ if FREE_MEMBERS.contains(&name.as_str()) => {}
                    other => redact(other),
                }
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn definitions_keep_all_but_their_private_members() {
        let app = |env: Value, list: Value| {
            let container = json!({ "docker": { "image": "web", "parameters": list } });
            json!({ "apps": [{ "id": "/web", "env": env, "uris": list, "container": container, "labels": { "env": "prod" } }] })
        };
        let redacted = redact_response(Response::json(&app(json!({ "PASSWORD": "s3cret" }), json!(["s3cret"]))));
        assert_eq!(serde_json::from_slice::<Value>(&redacted.body).unwrap(), app(json!({}), json!([])));
        assert_eq!(redact_response(Response::text("digraph G {}")).body, b"digraph G {}");
    }
}
