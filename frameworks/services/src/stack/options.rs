//! Typed options, and the values that users set.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::{Change, StackFile, check_name, suggestion};

const MAX_VALUE_BYTES: usize = 4096;
const MAX_MAP_ENTRIES: usize = 200;
const MAX_TOTAL_BYTES: usize = 32 << 10;

/// Values by the options' names.
pub type Options = BTreeMap<String, Value>;

/// A value that users set.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct OptionSpec {
    /// Its type.
    #[serde(rename = "type")]
    pub kind: OptionKind,
    /// One line.
    #[serde(default)]
    pub description: String,
    /// Without a default, the option is required. A map is empty by default.
    pub default: Option<Value>,
    /// The lowest number.
    pub minimum: Option<f64>,
    /// The highest number.
    pub maximum: Option<f64>,
    /// The allowed values.
    #[serde(default)]
    pub choices: Vec<Value>,
    /// Limits changes, once the stack has run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) change: Option<Change>,
    /// For the version of a program: each supported series, such as "4.1", with those that it can be upgraded to directly.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) upgrades: BTreeMap<String, Vec<String>>,
    /// For the version of a program: each series, with the others into which its backups can be restored.
    // Clients of release 0.5.0 would reject it in the description of a package.
    #[serde(default, skip_serializing)]
    pub(crate) restores: BTreeMap<String, Vec<String>>,
    /// For a boolean: the version option whose upgrade it makes final. It holds only for the revision that sets it.
    // Clients of release 0.6.0 would reject it in the description of a package.
    #[serde(default, skip_serializing)]
    pub(crate) finalizes: Option<String>,
    /// For a map: patterns with * of the keys that cannot be set, each with advice.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) refused: BTreeMap<String, String>,
}

/// The type of an option.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OptionKind {
    /// Text.
    String,
    /// A whole number.
    Integer,
    /// Any number.
    Number,
    /// True or false.
    Boolean,
    /// Text by keys.
    Map,
}

impl OptionSpec {
    /// Converts a value, which may be text, to the option's type.
    pub(crate) fn convert(&self, value: &Value) -> Result<Value, String> {
        let converted = self.kind.convert(value)?;
        let number = converted.as_f64();
        if let Some(minimum) = self.minimum.filter(|minimum| number.is_some_and(|number| number < *minimum)) {
            return Err(format!("{converted} is below the minimum {minimum}"));
        }
        if let Some(maximum) = self.maximum.filter(|maximum| number.is_some_and(|number| number > *maximum)) {
            return Err(format!("{converted} is above the maximum {maximum}"));
        }
        if !self.choices.is_empty()
            && !self.choices.iter().any(|choice| self.kind.convert(choice).as_ref() == Ok(&converted))
        {
            return Err(format!("{converted} is not one of {}", Value::from(self.choices.clone())));
        }
        if let Some(series) =
            self.restores.keys().chain(self.restores.values().flatten()).find(|series| !self.upgrades.contains_key(*series))
        {
            return Err(format!("restores: add the series {series:.40} to upgrades"));
        }
        if !self.upgrades.is_empty() {
            self.check_series(converted.as_str().ok_or("upgrades needs the type string")?)?;
        }
        Ok(converted)
    }

    /// A condition is part of the pattern, so that release 0.4.0 can still read the stored file.
    fn check_keys(&self, value: &Value, all: &Options) -> Result<(), String> {
        for (rule, advice) in &self.refused {
            let mut keys = value.as_object().ok_or("refused needs the type map")?.keys();
            let pattern = match rule.split_once(" if ") {
                Some((_, option)) if all.get(option) == Some(&Value::Bool(false)) => continue,
                Some((pattern, _)) => pattern,
                None => rule,
            };
            let pattern = wildmatch::WildMatch::new(pattern);
            if let Some(key) = keys.find(|key| pattern.matches(key)) {
                return Err(format!("{key:.100} cannot be set; {advice:.300}"));
            }
        }
        Ok(())
    }
}

impl OptionKind {
    fn convert(self, value: &Value) -> Result<Value, String> {
        if self == OptionKind::Map {
            let entries = value.as_object().ok_or("expected a map; set an entry with NAME.KEY=VALUE")?;
            if entries.len() > MAX_MAP_ENTRIES {
                return Err(format!("a map has at most {MAX_MAP_ENTRIES} entries"));
            }
            return entries.iter().map(|(key, value)| Ok((key.clone(), Value::from(text(value)?)))).collect();
        }
        let text = text(value)?;
        let (converted, expected) = match self {
            OptionKind::Integer => (text.trim().parse::<i64>().ok().map(Value::from), "a whole number"),
            OptionKind::Number => (text.trim().parse::<f64>().ok().filter(|n| n.is_finite()).map(number), "a number"),
            OptionKind::Boolean => (text.trim().to_lowercase().parse::<bool>().ok().map(Value::from), "true or false"),
            OptionKind::String | OptionKind::Map => return Ok(text.into()),
        };
        converted.ok_or_else(|| format!("expected {expected}, found {text:.40?}"))
    }
}

/// Replaces the entries of maps whose keys suggest a password, such as `config.requirepass`.
pub(crate) fn hide_passwords(options: &Options) -> Options {
    const ENDINGS: [&str; 7] = ["pass", "password", "passwd", "secret", "token", "masterauth", "jaas.config"];
    let mut shown = options.clone();
    for (key, value) in shown.values_mut().filter_map(Value::as_object_mut).flatten() {
        if ENDINGS.iter().any(|ending| key.to_lowercase().ends_with(ending)) {
            *value = "(hidden)".into();
        }
    }
    shown
}

/// A whole number is written without a fraction.
pub(crate) fn number(number: f64) -> Value {
    if number.fract() == 0.0 && number.abs() < 1e15 { Value::from(number as i64) } else { Value::from(number) }
}

fn text(value: &Value) -> Result<String, String> {
    match value {
        Value::String(text) if text.len() > MAX_VALUE_BYTES => Err("a value has at most 4 KiB".to_owned()),
        Value::String(text) => Ok(text.clone()),
        Value::Bool(_) | Value::Number(_) => Ok(value.to_string()),
        _ => Err("expected a single value".to_owned()),
    }
}

impl StackFile {
    /// The file's options, and those that choose its program.
    pub fn all_options(&self) -> BTreeMap<String, OptionSpec> {
        let mut all = self.options.clone();
        let Some(program) = &self.program else { return all };
        for (name, default, description) in [
            ("image", &program.image, "A container image with the program"),
            ("url", &program.url, "An archive with the program; needs sha256"),
            ("sha256", &program.sha256, "The archive's SHA-256 checksum"),
            (
                "path",
                &program.path,
                "The program's directory, on the agents or in the archive; without one, PATH is searched",
            ),
        ] {
            all.entry(name.to_owned()).or_insert_with(|| OptionSpec {
                kind: OptionKind::String,
                description: description.to_owned(),
                default: Some(default.as_str().into()),
                minimum: None,
                maximum: None,
                choices: Vec::new(),
                change: None,
                refused: BTreeMap::new(),
                upgrades: BTreeMap::new(),
                restores: BTreeMap::new(),
                finalizes: None,
            });
        }
        all
    }

    /// Applies `changes` to the values that were set before. Those of options that the file lacks, or that
    /// finalize an upgrade, are dropped.
    pub(crate) fn set_options(&self, before: &Options, changes: &Options) -> Result<Options, String> {
        let specs = self.all_options();
        let mut set = before.clone();
        set.retain(|name, _| specs.get(name).is_some_and(|spec| spec.finalizes.is_none()));
        for (path, value) in changes {
            let (name, key) = path.split_once('.').map_or((path.as_str(), None), |(name, key)| (name, Some(key)));
            let Some(spec) = specs.get(name) else {
                return Err(format!("there is no option {name:.60?}{}", suggestion(name, specs.keys().map(String::as_str))));
            };
            let value = match key {
                None if value.is_null() => {
                    set.remove(name);
                    continue;
                }
                None => value.clone(),
                Some(_) if spec.kind != OptionKind::Map => return Err(format!("the option {name} is not a map")),
                Some(key) => {
                    let current = set.get(name).or(spec.default.as_ref()).and_then(Value::as_object);
                    let mut entries = current.cloned().unwrap_or_default();
                    entries.insert(key.to_owned(), value.clone());
                    entries.retain(|_, value| !value.is_null());
                    entries.into()
                }
            };
            set.insert(name.to_owned(), spec.convert(&value).map_err(|why| format!("option {name}: {why}"))?);
        }
        Ok(set)
    }

    /// The values of all options.
    pub(crate) fn option_values(&self, set: &Options) -> Result<Options, String> {
        let mut values = Options::new();
        for (name, spec) in self.all_options() {
            check_name("option", &name)?;
            let empty = if spec.kind == OptionKind::Map { Some(Value::from(Map::new())) } else { None };
            let Some(value) = set.get(&name).or(spec.default.as_ref()).or(empty.as_ref()) else {
                return Err(format!("the option {name} is required; set it with --set {name}=VALUE"));
            };
            let value = spec.convert(value).map_err(|why| format!("option {name}: {why}"))?;
            values.insert(name, value);
        }
        for (name, spec) in &self.options {
            if let Some(version) = &spec.finalizes {
                let has_upgrades = self.options.get(version).is_some_and(|other| !other.upgrades.is_empty());
                if spec.kind != OptionKind::Boolean || !has_upgrades {
                    return Err(format!("option {name}: finalizes needs the type boolean, and an option with upgrades"));
                }
            }
            spec.check_keys(&values[name], &values).map_err(|why| format!("option {name}: {why}"))?;
        }
        if serde_json::json!(values).to_string().len() > MAX_TOTAL_BYTES {
            return Err("the options' values are larger than 32 KiB in all".to_owned());
        }
        Ok(values)
    }
}
