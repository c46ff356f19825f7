//! Turns `FIELD=VALUE` arguments into the body of a call, by the message's schema.

use serde_json::Value;

use crate::commands::list;

/// A recursive type may refer to itself without end.
const MAX_REFERENCES: usize = 16;

fn resolve<'a>(mut schema: &'a Value, document: &'a Value) -> &'a Value {
    for _ in 0..MAX_REFERENCES {
        match schema["$ref"].as_str().and_then(|target| document.pointer(target.trim_start_matches('#'))) {
            Some(target) => schema = target,
            None => break,
        }
    }
    schema
}

/// The schema of an `Option`'s content, or else the schema itself.
fn content<'a>(schema: &'a Value, document: &'a Value) -> &'a Value {
    let schema = resolve(schema, document);
    list(schema, "anyOf").next().map_or(schema, |first| resolve(first, document))
}

/// The fields, as the command takes them.
pub(super) fn usage(schema: &Value, document: &Value) -> String {
    let schema = resolve(schema, document);
    let Some(properties) = schema["properties"].as_object() else {
        return if schema.is_null() { String::new() } else { "--data JSON".to_owned() };
    };
    let describe = |(name, field): (&String, &Value)| {
        let kind = match content(field, document)["type"].as_str() {
            Some("string") => "TEXT",
            Some("integer" | "number") => "NUMBER",
            Some("boolean") => "true|false",
            _ => "JSON",
        };
        if list(schema, "required").any(|required| required == name) {
            format!("{name}={kind}")
        } else {
            format!("[{name}={kind}]")
        }
    };
    Vec::from_iter(properties.iter().map(describe)).join(" ")
}

/// Numbers keep their text, and the node judges them.
pub(super) fn body(arguments: &[String], schema: &Value, document: &Value) -> Result<String, String> {
    let properties = &resolve(schema, document)["properties"];
    let mut names = Vec::new();
    let mut members = Vec::new();
    for argument in arguments {
        let Some((name, value)) = argument.split_once('=').filter(|(name, _)| !properties[name].is_null()) else {
            let takes = if schema.is_null() { "no fields".to_owned() } else { usage(schema, document) };
            return Err(format!("{argument:?} is not a field of the message, which takes {takes}"));
        };
        if names.contains(&name) {
            return Err(format!("the field {name} is given twice"));
        }
        names.push(name);
        let is_text = content(&properties[name], document)["type"] == "string";
        // Such as a variant without data, among others that have some.
        let is_word = serde_json::from_str::<Value>(value).is_err();
        let value = if is_text || is_word { Value::from(value).to_string() } else { value.to_owned() };
        members.push(format!("{}:{value}", Value::from(name)));
    }
    Ok(if members.is_empty() && properties.is_null() { String::new() } else { format!("{{{}}}", members.join(",")) })
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};
    use serde_json::json;

    use super::*;

    fn document() -> Value {
        let note = json!({ "anyOf": [{ "$ref": "#/Name" }, { "type": "null" }] });
        let add = json!({ "properties": { "count": { "type": "integer" }, "note": note }, "required": ["count"] });
        json!({ "Name": { "type": "string" }, "Add": add })
    }

    fn parse(arguments: &[&str]) -> Result<Value, String> {
        let arguments = Vec::from_iter(arguments.iter().map(|argument| argument.to_string()));
        body(&arguments, &json!({ "$ref": "#/Add" }), &document()).map(|text| serde_json::from_str(&text).unwrap())
    }

    #[test]
    fn schema_decides_between_text_and_json() {
        assert_eq!(parse(&["count=2", "note=2"]), Ok(json!({ "count": 2, "note": "2" })));
        assert!(parse(&["cuont=2"]).unwrap_err().ends_with("takes count=NUMBER [note=TEXT]"));
        assert!(parse(&["count=1", "count=2"]).unwrap_err().contains("twice"));
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Default::default() })]

        #[test]
        fn values_stay_in_their_fields(count in "[0-9\",:{}a ]{0,12}", note in ".{0,12}") {
            let body = parse(&[&format!("count={count}"), &format!("note={note}")]).unwrap();
            prop_assert_eq!(body.as_object().unwrap().len(), 2);
            prop_assert_eq!(&body["note"], &note);
        }
    }
}
