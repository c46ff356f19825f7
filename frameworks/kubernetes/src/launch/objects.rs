//! The ConfigMaps, Secrets and the token that a pod refers to.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use base64::{Engine, prelude::BASE64_STANDARD};
use libprocess::collections::Collect;
use mesos_protocol::container::Secret;
use serde_json::{Map, Value, json};

use super::Budget;
use crate::model::{Pod, Selector};

const LOGIN_KEY: &str = ".dockerconfigjson";
const MAX_REFERENCES: usize = 64;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reference {
    ConfigMap(String),
    Secret(String),
    Token,
}

impl Reference {
    /// The object that one of two alternative members names.
    pub(crate) fn either<'a>(
        config_map: &'a Option<Selector>,
        secret: &'a Option<Selector>,
    ) -> Option<(Reference, &'a Selector)> {
        match (config_map, secret) {
            (Some(selector), _) => Some((Reference::ConfigMap(selector.name.clone()), selector)),
            (_, Some(selector)) => Some((Reference::Secret(selector.name.clone()), selector)),
            _ => None,
        }
    }
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reference::ConfigMap(name) => write!(f, "ConfigMap {name}"),
            Reference::Secret(name) => write!(f, "Secret {name}"),
            Reference::Token => f.write_str("token of its service account"),
        }
    }
}

fn references(pod: &Pod) -> BTreeSet<Reference> {
    let mut all = pod.spec.image_pull_secrets.iter().map(|secret| Reference::Secret(secret.name.clone())).collect_set();
    let mut selected = Vec::new();
    for container in pod.spec.all_containers() {
        for set in &container.env_from {
            selected.extend(Reference::either(&set.config_map_ref, &set.secret_ref));
        }
        for source in container.env.iter().map(|variable| &variable.value_from) {
            selected.extend(Reference::either(&source.config_map_key_ref, &source.secret_key_ref));
        }
    }
    for files in pod.spec.volumes.iter().flat_map(|volume| volume.sources()) {
        selected.extend(Reference::either(&files.config_map, &files.secret));
        if files.service_account_token.is_some() {
            all.insert(Reference::Token);
        }
    }
    all.extend(selected.into_iter().map(|(reference, _)| reference));
    all
}

/// The API server's responses, by the text of their references.
#[derive(Default)]
pub(crate) struct Objects(BTreeMap<String, Result<Option<Value>, String>>);

impl Objects {
    pub(crate) fn insert(&mut self, reference: &str, response: Result<Option<Value>, String>) {
        self.0.insert(reference.to_owned(), response);
    }

    /// The pod's references that have no response yet.
    pub(crate) fn missing(&self, pod: &Pod) -> Result<BTreeSet<Reference>, String> {
        let mut all = references(pod);
        if all.len() > MAX_REFERENCES {
            return Err(format!("a pod may use {MAX_REFERENCES} ConfigMaps and Secrets; merge some"));
        }
        for reference in &all {
            // The API server does not check the names in volumes, and they become part of a path.
            if let Reference::ConfigMap(name) | Reference::Secret(name) = reference
                && (name.is_empty() || name.starts_with('.') || name.contains(['/', '%']))
            {
                return Err(format!("{name:?} is not the name of a ConfigMap or Secret in the pod's namespace"));
            }
        }
        all.retain(|reference| !self.0.contains_key(&reference.to_string()));
        Ok(all)
    }

    fn get(&self, reference: &Reference, is_optional: bool) -> Result<&Value, String> {
        match self.0.get(&reference.to_string()) {
            Some(Ok(Some(object))) => Ok(object),
            Some(Err(cause)) => Err(format!("cannot get the {reference}: {cause}")),
            _ if is_optional => Ok(&Value::Null),
            _ => Err(format!("the {reference} does not exist; create it")),
        }
    }

    pub(super) fn keys(&self, reference: &Reference, is_optional: bool) -> Result<Vec<&String>, String> {
        let object = self.get(reference, is_optional)?;
        Ok(["data", "binaryData"].iter().filter_map(|member| object[member].as_object()).flat_map(Map::keys).collect())
    }

    pub(super) fn value(&self, reference: &Reference, key: &str, is_optional: bool) -> Result<Option<Vec<u8>>, String> {
        let object = self.get(reference, is_optional)?;
        match (reference, object["data"][key].as_str(), object["binaryData"][key].as_str()) {
            (Reference::ConfigMap(_), Some(text), _) => Ok(Some(text.into())),
            (_, Some(encoded), _) | (_, _, Some(encoded)) => {
                BASE64_STANDARD.decode(encoded).map(Some).map_err(|_| format!("{key} in the {reference} is not base64"))
            }
            _ if is_optional => Ok(None),
            _ => Err(format!("the {reference} has no key {key}; add it")),
        }
    }

    pub(super) fn token(&self) -> Result<Vec<u8>, String> {
        let token = self.get(&Reference::Token, false)?["status"]["token"].as_str();
        Ok(token.ok_or("the API server has issued no token")?.into())
    }

    /// The `imagePullSecrets` that do not exist, or are of another type. The pull is tried without them.
    pub(crate) fn missing_logins<'a>(&self, pod: &'a Pod) -> Vec<&'a str> {
        let names = pod.spec.image_pull_secrets.iter().map(|selector| selector.name.as_str());
        names.filter(|name| self.value(&Reference::Secret((*name).to_owned()), LOGIN_KEY, true) == Ok(None)).collect()
    }

    /// One Docker configuration with the logins of all `imagePullSecrets`. For each registry, the first one wins.
    pub(super) fn registry_login(&self, pod: &Pod, budget: &mut Budget) -> Result<Option<Secret>, String> {
        let mut logins = Map::new();
        for selector in pod.spec.image_pull_secrets.iter().rev() {
            let reference = Reference::Secret(selector.name.clone());
            let Some(text) = self.value(&reference, LOGIN_KEY, true)? else { continue };
            budget.spend(text.len())?;
            let config: Value = serde_json::from_slice(&text).unwrap_or_default();
            let invalid = || format!("the {reference} has no logins; use `kubectl create secret docker-registry`");
            logins.extend(config["auths"].as_object().ok_or_else(invalid)?.clone());
        }
        Ok((!logins.is_empty()).then(|| Secret::Value(json!({ "auths": logins }).to_string().into_bytes().into())))
    }
}
