//! Combines the namespaces of `--pod_namespaces` with those that administrators map while the bridge runs.

use libprocess::collections::Collect;
use mesos_framework::prelude::*;
use serde::Deserialize;
use serde_json::json;

use crate::{Kubernetes, namespaces::Mapping};

/// A value is the part of a mapping after `NAMESPACE=`.
pub(crate) const KEY_PREFIX: &str = "namespace/";
const MAX_MAPPINGS: usize = 1000;
const MAX_BYTES: usize = 4096;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct MapRequest {
    mapping: String,
}

fn parse(namespace: &str, text: &str) -> Result<Mapping, String> {
    if namespace.len() > 63 || namespace.contains('=') {
        return Err(format!("{namespace:.70} is not the name of a namespace"));
    }
    if text.len() > MAX_BYTES || !text.contains(':') {
        return Err("expected ROLE:USER, such as eng:web=1001,batch, in at most 4 KiB".to_owned());
    }
    format!("{namespace}={text}").parse()
}

impl Kubernetes {
    /// Sets `namespaces`. The flag wins over a stored mapping.
    pub(crate) fn combine_mappings(&mut self, step: &Step) -> Result<(), String> {
        let mut all = Vec::new();
        if let ([], Some(user)) = (&self.config.pod_namespaces[..], &step.settings().user) {
            all.push(Mapping::of_default(step.settings().role.clone(), user));
        }
        for (namespace, text) in self.stored_mappings.rows() {
            all.push(parse(namespace, text)?);
        }
        all.extend(self.config.pod_namespaces.clone());
        self.namespaces = all.into_iter().map(|mapping| (mapping.name.clone(), mapping)).collect_map();
        self.nodes.roles = self.namespaces.values().map(|mapping| mapping.role.clone()).collect_set();
        Ok(())
    }

    /// Handles an administrator's PUT or DELETE.
    pub(crate) fn change_mapping(
        &mut self,
        namespace: &str,
        call: &Call<'_>,
        step: &mut Step,
    ) -> Result<Response, ApiError> {
        if self.config.pod_namespaces.iter().any(|mapping| mapping.name == namespace) {
            let message =
                format!("the package's option `namespaces`, or --pod_namespaces, maps {namespace}; change it there");
            return Err(ApiError::new(409, message));
        }
        if call.method == "PUT" {
            let MapRequest { mapping } = call.json()?;
            parse(namespace, &mapping).map_err(ApiError::bad_request)?;
            if self.stored_mappings.get(namespace).is_none() && self.stored_mappings.rows().len() >= MAX_MAPPINGS {
                return Err(ApiError::new(409, format!("{MAX_MAPPINGS} namespaces are mapped; unmap one first")));
            }
            self.stored_mappings.insert(namespace, mapping, step)?;
        } else if self.stored_mappings.remove(namespace, step).is_none() {
            return Err(ApiError::not_found(format!("{namespace:.70} was not mapped with `mesos kubernetes map`")));
        }
        self.combine_mappings(step).map_err(ApiError::bad_request)?;
        self.admit_again(namespace, step);
        Ok(Response::json(&json!({ "namespace": self.namespaces.get(namespace) })))
    }
}
