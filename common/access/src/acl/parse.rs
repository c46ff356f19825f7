//! Reads the JSON of `--acls`. Anything unknown or repeated is an error, because a skipped rule would grant access.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use serde::Deserialize;
use serde::de::{self, DeserializeSeed, MapAccess, SeqAccess, Visitor};
use serde_json::Value;

use super::{Acls, Action, Entity, Rule};

/// The paths that `get_endpoints` can name.
const ENDPOINTS: [&str; 6] =
    ["/containerizer/debug", "/containers", "/files/debug", "/logging/toggle", "/metrics/snapshot", "/monitor/statistics"];

impl FromStr for Acls {
    type Err = String;

    fn from_str(text: &str) -> Result<Acls, String> {
        let mut json = serde_json::Deserializer::from_str(text);
        let acls = de::Deserializer::deserialize_map(&mut json, File).and_then(|acls| json.end().map(|()| acls));
        acls.map(|acls| Acls { source: text.to_owned(), ..acls }).map_err(|error| error.to_string())
    }
}

struct File;

impl<'de> Visitor<'de> for File {
    type Value = Acls;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(r#"an object such as {"permissive": false, "run_tasks": [...]}"#)
    }

    fn visit_map<M: MapAccess<'de>>(self, mut members: M) -> Result<Acls, M::Error> {
        let (mut acls, mut seen) =
            (Acls { permissive: true, rules: BTreeMap::new(), source: String::new() }, BTreeSet::new());
        while let Some(key) = members.next_key::<String>()? {
            if !seen.insert(key.clone()) {
                return Err(de::Error::custom(format!("{key} appears twice; merge the two")));
            }
            if key == "permissive" {
                acls.permissive = match members.next_value()? {
                    Value::Bool(permissive) => permissive,
                    Value::String(text) if text == "true" || text == "false" => text == "true",
                    _ => return Err(de::Error::custom("permissive must be true or false")),
                };
                continue;
            }
            let unknown = || de::Error::custom(format!("{key:?} is not an action; docs/access-control.md lists them"));
            let action = Action::from_key(&key).ok_or_else(unknown)?;
            acls.rules.insert(action, members.next_value_seed(Rules(action))?);
        }
        Ok(acls)
    }
}

struct Rules(Action);

impl<'de> DeserializeSeed<'de> for Rules {
    type Value = Vec<Rule>;

    fn deserialize<D: de::Deserializer<'de>>(self, deserializer: D) -> Result<Vec<Rule>, D::Error> {
        deserializer.deserialize_seq(self)
    }
}

impl<'de> Visitor<'de> for Rules {
    type Value = Vec<Rule>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a list of rules for {}", self.0.key())
    }

    fn visit_seq<S: SeqAccess<'de>>(self, mut list: S) -> Result<Vec<Rule>, S::Error> {
        let mut rules = Vec::new();
        while let Some(members) = list.next_element()? {
            let located = |why| de::Error::custom(format!("rule {} of {}: {why}", rules.len() + 1, self.0.key()));
            rules.push(rule(self.0, members).map_err(located)?);
        }
        Ok(rules)
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Member {
    #[serde(default, rename = "type")]
    kind: Kind,
    #[serde(default)]
    values: BTreeSet<String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum Kind {
    #[default]
    Some,
    Any,
    None,
}

/// The members of a rule. A map would keep only the last of two with the same name.
struct Members(BTreeMap<String, Member>);

impl<'de> Deserialize<'de> for Members {
    fn deserialize<D: de::Deserializer<'de>>(deserializer: D) -> Result<Members, D::Error> {
        deserializer.deserialize_map(Members(BTreeMap::new()))
    }
}

impl<'de> Visitor<'de> for Members {
    type Value = Members;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(r#"a rule such as {"principals": {"type": "ANY"}, "users": {"type": "NONE"}}"#)
    }

    fn visit_map<M: MapAccess<'de>>(mut self, mut members: M) -> Result<Members, M::Error> {
        while let Some((name, member)) = members.next_entry::<String, Member>()? {
            if self.0.insert(name.clone(), member).is_some() {
                return Err(de::Error::custom(format!("{name} appears twice in a rule; merge the two")));
            }
        }
        Ok(self)
    }
}

fn rule(action: Action, Members(mut members): Members) -> Result<Rule, String> {
    let mut entity = |name: &str| match members.remove(name) {
        Some(Member { kind: Kind::Some, values }) => Ok(Entity::Some(values)),
        Some(Member { kind: Kind::Any, .. }) => Ok(Entity::Any),
        Some(Member { kind: Kind::None, .. }) => Ok(Entity::None),
        None => Err(format!(r#"{name} is missing; add "{name}": {{"type": "ANY"}}"#)),
    };
    let (principals, objects) = (entity("principals")?, entity(action.object())?);
    if let Some(other) = members.keys().next() {
        return Err(format!("{other:?} is unknown; a rule has principals and {}", action.object()));
    }
    if let Entity::Some(values) = &objects {
        if !action.has_objects() {
            return Err(format!("{} must have the type ANY or NONE", action.object()));
        }
        if let Some(path) = values.iter().find(|path| action == Action::GetEndpoints && !ENDPOINTS.contains(&path.as_str()))
        {
            return Err(format!("{path} cannot be authorised by path; use one of {}", ENDPOINTS.join(", ")));
        }
    }
    Ok(Rule { principals, objects })
}

#[cfg(test)]
mod tests;
