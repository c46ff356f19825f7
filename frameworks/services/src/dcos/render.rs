//! Turns a Universe package and a user's options into a Marathon app.

use std::{borrow::Cow, fmt};

use base64::{Engine, prelude::BASE64_STANDARD};
use mustache2::{
    Data,
    render::{RenderManager, SourceCache, provider::SourceProvider},
};
use serde_json::{Map, Value, json};

use super::universe::{required, single_value};
use crate::stack::{number, suggestion};

pub(super) const NAME_LABEL: &str = "DCOS_PACKAGE_NAME";
pub(super) const VERSION_LABEL: &str = "DCOS_PACKAGE_VERSION";
pub(super) const METADATA_LABEL: &str = "DCOS_PACKAGE_METADATA";
/// Marathon's limit for a definition.
const MAX_APP_BYTES: usize = 256 << 10;

/// `origin` is that of the package's repository.
pub(super) fn app(
    definition: &Value,
    options: Option<Map<String, Value>>,
    id: Option<String>,
    origin: &str,
) -> Result<Value, String> {
    let template = definition["marathon"]["v2AppMustacheTemplate"].as_str().ok_or("the package has no Marathon app")?;
    let template = BASE64_STANDARD.decode(template).ok().and_then(|bytes| String::from_utf8(bytes).ok());
    let template = template.ok_or("the package's template is not UTF-8 text in Base64")?;
    let mut values = resolve_object(&definition["config"], options.unwrap_or_default(), "")?;
    values.insert("resource".to_owned(), definition["resource"].clone());

    let text = render(&template, &values.into())?;
    let mut app: Map<String, Value> = serde_json::from_str(&text).map_err(|error| {
        let line = text.lines().nth(error.line().saturating_sub(1)).unwrap_or_default().trim();
        format!("the package's template does not give a JSON object with these options: {error}, in {line:.100}")
    })?;
    if let Some(id) = id {
        app.insert("id".to_owned(), id.into());
    }
    let labels = app.entry("labels").or_insert(json!({})).as_object_mut();
    labels.ok_or("the template's labels are not an object")?.extend(package_labels(definition, origin));
    Ok(app.into())
}

/// `DCOS_PACKAGE_OPTIONS` is left out, because options include passwords, and tasks show their labels.
fn package_labels(definition: &Value, origin: &str) -> impl Iterator<Item = (String, Value)> {
    let members = ["packagingVersion", "name", "version", "description", "maintainer", "tags", "postUninstallNotes"];
    let metadata =
        Map::from_iter(members.iter().filter_map(|name| Some(((*name).to_owned(), definition.get(name)?.clone()))));
    let labels = [
        (NAME_LABEL, definition["name"].clone()),
        (VERSION_LABEL, definition["version"].clone()),
        (METADATA_LABEL, BASE64_STANDARD.encode(Value::from(metadata).to_string()).into()),
        ("DCOS_PACKAGE_RELEASE", definition["releaseVersion"].as_u64().unwrap_or(0).to_string().into()),
        ("DCOS_PACKAGE_REGISTRY_VERSION", definition["packagingVersion"].clone()),
        ("DCOS_PACKAGE_IS_FRAMEWORK", (definition["framework"] == true).to_string().into()),
        ("DCOS_PACKAGE_SOURCE", origin.into()),
    ];
    labels.into_iter().map(|(name, value)| (name.to_owned(), value))
}

/// Checks the given members against a JSON Schema, and adds its defaults. `prefix` is empty or ends with a dot.
fn resolve_object(schema: &Value, mut given: Map<String, Value>, prefix: &str) -> Result<Map<String, Value>, String> {
    given.retain(|_, value| !value.is_null());
    let none = Map::new();
    let properties = schema["properties"].as_object().unwrap_or(&none);
    let mut values = schema["default"].as_object().cloned().unwrap_or_default();
    for (name, member) in properties {
        let path = format!("{prefix}{name}");
        let value = match given.remove(name) {
            Some(Value::Object(members)) if member["properties"].is_object() => {
                resolve_object(member, members, &format!("{path}."))?.into()
            }
            Some(value) => convert(member, value).map_err(|why| format!("option {path}: {why}"))?,
            None if values.contains_key(name) => continue,
            None if has_defaults(member) => resolve_object(member, Map::new(), &format!("{path}."))?.into(),
            None if member["default"].is_null() => continue,
            None => member["default"].clone(),
        };
        values.insert(name.clone(), value);
    }
    let is_open = schema["additionalProperties"] == true || schema["additionalProperties"].is_object();
    if !is_open && let Some(name) = given.keys().next() {
        return Err(format!(
            "there is no option {prefix}{name:.60}{}",
            suggestion(name, properties.keys().map(String::as_str))
        ));
    }
    values.extend(given);
    if let Some(name) = required(schema).find(|name| !values.contains_key(*name)) {
        return Err(format!("the option {prefix}{name} is required; set it with --options or --set"));
    }
    Ok(values)
}

/// An object without defaults stays absent, and so do the requirements of its members.
fn has_defaults(schema: &Value) -> bool {
    let mut members = schema["properties"].as_object().into_iter().flat_map(Map::values);
    members.any(|member| !member["default"].is_null() || has_defaults(member))
}

/// Text is converted to the schema's type.
fn convert(schema: &Value, value: Value) -> Result<Value, String> {
    if let Some(spec) = single_value(schema) {
        return spec.convert(&value);
    }
    if schema["properties"].is_object() {
        return Err("it is a group of options; set its members".to_owned());
    }
    let Some(kind @ ("array" | "object")) = schema["type"].as_str() else { return Ok(value) };
    let value = match value {
        Value::String(text) => serde_json::from_str(&text).unwrap_or_default(),
        other => other,
    };
    let fits = if kind == "array" { value.is_array() } else { value.is_object() };
    if fits { Ok(value) } else { Err(format!("expected a JSON {kind}")) }
}

fn render(template: &str, values: &Value) -> Result<String, String> {
    // The library cannot read other characters than ASCII in a tag, such as a comment.
    let source = OneTemplate(Some(escape(template, |c| !c.is_ascii())));
    let cache = SourceCache::default();
    let mut output = Bounded::default();
    let result = RenderManager::new(source, &cache).render_to(&mut output, (), data(values, false));
    match result {
        _ if output.has_overflowed => Err("the rendered app is larger than 256 KiB".to_owned()),
        Err(error) => Err(format!("the package's template is malformed: {}", error.message)),
        Ok(()) => Ok(output.text),
    }
}

/// Text is escaped for a JSON string, whichever tag writes it. It then has nothing left that the library would escape for HTML.
fn data(value: &Value, is_in_array: bool) -> Data {
    match value {
        Value::Null => Data::Null,
        Value::Bool(flag) => Data::Bool(*flag),
        Value::String(text) => Data::String(escape(text, |c| c.is_control() || "\"\\&<>".contains(c))),
        Value::Number(given) => {
            let float = given.as_f64().unwrap_or_default();
            match given.as_i64() {
                // In DC/OS a section is shown for the number 0 too, as the library does for any text.
                _ if !is_in_array => {
                    Data::String(if given.is_f64() { number(float).to_string() } else { given.to_string() })
                }
                Some(whole) => Data::Int(whole),
                None => Data::Float(float),
            }
        }
        Value::Array(items) => Data::List(items.iter().map(|item| data(item, true)).collect()),
        Value::Object(members) => {
            Data::Map(members.iter().map(|(name, member)| (name.clone(), data(member, is_in_array))).collect())
        }
    }
}

/// Writes the chosen characters as JSON's `\uXXXX`.
fn escape(text: &str, is_chosen: impl Fn(char) -> bool) -> String {
    let mut escaped = String::new();
    for c in text.chars() {
        if is_chosen(c) {
            escaped.extend(c.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")));
        } else {
            escaped.push(c);
        }
    }
    escaped
}

/// Gives the template once, so that it cannot include files or itself.
struct OneTemplate(Option<String>);

impl SourceProvider for OneTemplate {
    type Key = ();

    fn get_src(&mut self, (): &()) -> Result<String, Cow<'static, str>> {
        self.0.take().ok_or("partials are not supported".into())
    }

    fn resolve_partial(&self, (): &(), _name: &str) {}

    fn display_key((): &()) -> Cow<'_, str> {
        "the template".into()
    }
}

#[derive(Default)]
struct Bounded {
    text: String,
    has_overflowed: bool,
}

impl fmt::Write for Bounded {
    fn write_str(&mut self, part: &str) -> fmt::Result {
        self.has_overflowed |= self.text.len() + part.len() > MAX_APP_BYTES;
        if self.has_overflowed {
            return Err(fmt::Error);
        }
        self.text.push_str(part);
        Ok(())
    }
}
