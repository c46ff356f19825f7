//! The Universe format. A package is stored as it appears in a repository's index: the members of its `package.json`, with
//! `releaseVersion`, `config`, `resource`, and its template in Base64.

use std::collections::BTreeMap;

use base64::{Engine, prelude::BASE64_STANDARD};
use mesos_driver::json::{from_value, parse};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::{
    catalogue::Entry,
    model::{OptionKind, OptionSpec, Package},
};

/// Stack files have no such member.
const MARKER: &str = "packagingVersion";
const MAX_NAME_BYTES: usize = 64;

/// The members that the catalogue needs.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Summary {
    packaging_version: String,
    name: String,
    version: String,
    #[serde(default)]
    release_version: u64,
    #[serde(default)]
    description: String,
    #[serde(default)]
    tags: Vec<String>,
    post_install_notes: Option<String>,
}

/// Gives each Universe package among a repository's files one file. It may come from an index, or from a directory with
/// `package.json`. Of several releases with one version, the last counts.
pub(crate) fn expand(mut files: BTreeMap<String, String>) -> Result<BTreeMap<String, String>, String> {
    let mut definitions = Vec::new();
    for file in Vec::from_iter(files.keys().cloned()) {
        let Some(Ok(mut content)) = files.get(&file).map(|text| parse(text.as_bytes())) else { continue };
        if let Some(packages) = content.get_mut("packages").and_then(Value::as_array_mut) {
            definitions.append(packages);
        } else if let Some(directory) = file.strip_suffix("package.json")
            && content.get(MARKER).is_some()
        {
            add_files(&mut content, directory, &mut files)?;
            definitions.push(content);
        } else {
            continue;
        }
        files.remove(&file);
    }
    definitions.sort_by_key(|definition| definition["releaseVersion"].as_u64());
    for definition in definitions {
        let label = format!("the package {}, version {}", definition["name"], definition["version"]);
        if definition.get(MARKER).is_none() {
            return Err(format!("{label:.100} has no {MARKER}"));
        }
        files.insert(label, definition.to_string());
    }
    Ok(files)
}

/// Moves the other files of a package's directory into its definition. The directory is named after the release.
fn add_files(definition: &mut Value, directory: &str, files: &mut BTreeMap<String, String>) -> Result<(), String> {
    for member in ["config", "resource", "command"] {
        let file = format!("{directory}{member}.json");
        if let Some(text) = files.remove(&file) {
            definition[member] = parse(text.as_bytes()).map_err(|error| format!("{file:.100}: {error}"))?;
        }
    }
    if let Some(template) = files.remove(&format!("{directory}marathon.json.mustache")) {
        definition["marathon"] = json!({ "v2AppMustacheTemplate": BASE64_STANDARD.encode(template) });
    }
    let release = directory.trim_end_matches('/').rsplit('/').next().and_then(|name| name.parse::<u64>().ok());
    definition["releaseVersion"] = release.unwrap_or(0).into();
    Ok(())
}

/// `None` if the source has another format.
pub(crate) fn entry(source: &str) -> Result<Option<Entry>, String> {
    let Some(definition) = parse(source.as_bytes()).ok().filter(|value| value.get(MARKER).is_some()) else {
        return Ok(None);
    };
    let Summary { packaging_version, name, version, release_version, description, tags, post_install_notes } =
        from_value(&definition).map_err(|error| error.to_string())?;
    if !["2.0", "3.0", "4.0", "5.0"].contains(&packaging_version.as_str()) {
        return Err(format!("{MARKER} {packaging_version:.20?} is not supported; use 2.0 to 5.0"));
    }
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    if name.len() > MAX_NAME_BYTES || !name.starts_with(char::is_alphanumeric) || !name.chars().all(is_allowed) {
        return Err(format!("{name:.80?} is not a valid package name; use up to {MAX_NAME_BYTES} letters, digits and -_."));
    }
    let mut options = BTreeMap::new();
    collect_options(&definition["config"], "", &mut options);
    let package = Package { version, description, tags, tested: None, notes: post_install_notes };
    Ok(Some(Entry { name, package, options, source: source.to_owned(), release: Some(release_version) }))
}

/// The single values in a JSON Schema, by paths such as `service.name`.
fn collect_options(schema: &Value, prefix: &str, options: &mut BTreeMap<String, OptionSpec>) {
    for (name, member) in schema["properties"].as_object().into_iter().flatten() {
        let Some(mut spec) = single_value(member) else {
            collect_options(member, &format!("{prefix}{name}."), options);
            continue;
        };
        // The catalogue shows an option without a default as required.
        if !required(schema).any(|other| other == name) {
            spec.default.get_or_insert("".into());
        }
        options.insert(format!("{prefix}{name}"), spec);
    }
}

pub(super) fn required(schema: &Value) -> impl Iterator<Item = &str> {
    schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str)
}

/// The option that a JSON Schema describes, unless it is an array, an object or untyped.
pub(super) fn single_value(schema: &Value) -> Option<OptionSpec> {
    Some(OptionSpec {
        change: None,
        upgrades: Default::default(),
        restores: Default::default(),
        refused: Default::default(),
        finalizes: None,
        kind: OptionKind::deserialize(&schema["type"]).ok()?,
        description: schema["description"].as_str().unwrap_or_default().to_owned(),
        default: schema.get("default").cloned(),
        minimum: schema["minimum"].as_f64(),
        maximum: schema["maximum"].as_f64(),
        choices: schema["enum"].as_array().cloned().unwrap_or_default(),
    })
}
