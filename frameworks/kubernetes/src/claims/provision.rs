//! Creates a volume on the agent that the Kubernetes scheduler has chosen for a claim, and then its PersistentVolume.

use std::{collections::BTreeMap, time::Duration};

use mesos_framework::prelude::*;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Claims, DRIVER, node_label, volume_id, volume_role, volumes_on};
use crate::{
    client::{Client, escape, subject, text},
    namespaces::Mapping,
    nodes::Nodes,
    quantity::Quantity,
    status::Problem,
};

const PROVISIONER: &str = "volume.kubernetes.io/storage-provisioner";
const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
/// For an offer, and then for the master to list the volume.
const TIMEOUT: Duration = secs(30);

pub(super) struct Request {
    claim: Value,
    /// Its StorageClass, once that has been read.
    class: Option<Value>,
    stage: Stage,
    /// The chosen Node. It does not follow the annotation during an attempt, so that no second volume is created.
    node: Option<String>,
    /// The claim is bound or gone.
    is_closed: bool,
    /// The message of the last event.
    problem: String,
}

/// Each with the time at which it began.
#[derive(Clone, Copy)]
enum Stage {
    New,
    Queued(Duration),
    Reserved(Duration),
}

impl Claims {
    pub(super) fn open_request(&mut self, key: String, claim: Value) {
        if claim["metadata"]["annotations"][PROVISIONER] != DRIVER || claim["spec"]["volumeName"].is_string() {
            return self.close_request(&key);
        }
        match self.requests.get_mut(&key) {
            Some(request) if request.claim["metadata"]["uid"] == claim["metadata"]["uid"] => request.claim = claim,
            _ => {
                let request =
                    Request { claim, class: None, stage: Stage::New, node: None, is_closed: false, problem: String::new() };
                self.requests.insert(key, request);
            }
        }
    }

    pub(super) fn close_request(&mut self, key: &str) {
        if let Some(request) = self.requests.get_mut(key) {
            request.is_closed = true;
        }
    }

    pub(crate) fn on_class(&mut self, key: &str, result: Result<Option<Value>, String>) {
        if let Some(request) = self.requests.get_mut(key) {
            request.class = result.ok().flatten();
        }
    }

    pub(crate) fn on_reserved(&mut self, key: &str, now: Duration) {
        if let Some(request) = self.requests.get_mut(key) {
            request.stage = Stage::Reserved(now);
        }
    }

    /// Advances all that is unfinished, after each list of the agents. That also repeats failed requests.
    pub(crate) fn review(&mut self, nodes: &Nodes, namespaces: &BTreeMap<String, Mapping>, step: &mut Step) {
        for name in &self.destroyed {
            step.fetch(
                format!("destroyed {name}"),
                self.client.request("DELETE", &format!("persistentvolumes/{name}"), None),
            );
        }
        self.requests.retain(|key, request| {
            let name = request.volume_name();
            let is_done = self.volumes.contains_key(&name) || self.destroyed.contains(&name);
            // The new volume of a deleted claim still gets its PersistentVolume, so that Kubernetes releases it.
            let has_new_volume = matches!(request.stage, Stage::Reserved(since) if step.now() < since + TIMEOUT);
            if is_done || (request.is_closed && !has_new_volume) {
                step.withdraw(key);
                return false;
            }
            if let Err(cause) = request.advance(key, &self.client, nodes, namespaces, step) {
                step.withdraw(key);
                request.report(cause, &self.client, step);
            }
            true
        });
    }
}

impl Request {
    fn volume_name(&self) -> String {
        format!("pvc-{}", text(&self.claim["metadata"]["uid"]))
    }

    fn subject(&self) -> Value {
        subject("v1", "PersistentVolumeClaim", &self.claim)
    }

    fn report(&mut self, cause: String, client: &Client, step: &mut Step) {
        if cause != self.problem {
            let event = client.warn_about(&self.subject(), &Problem::new("ProvisioningFailed", &cause), step.now());
            step.fetch(format!("event {}", self.volume_name()), event);
            self.problem = cause;
        }
    }

    fn advance(
        &mut self,
        key: &str,
        client: &Client,
        nodes: &Nodes,
        namespaces: &BTreeMap<String, Mapping>,
        step: &mut Step,
    ) -> Result<(), String> {
        let (metadata, spec) = (&self.claim["metadata"], &self.claim["spec"]);
        let Some(class) = &self.class else {
            // An earlier claim of this name may have left its demand.
            step.withdraw(key);
            let path = format!("/apis/storage.k8s.io/v1/storageclasses/{}", escape(text(&spec["storageClassName"])));
            step.fetch(format!("class {key}"), client.request("GET", &path, None));
            return Ok(());
        };
        let mebibytes = check(spec, class)?;
        let namespace = text(&metadata["namespace"]);
        let Some(mapping) = namespaces.get(namespace) else {
            return Err(format!("the namespace has no Mesos role; run `mesos kubernetes map {namespace} ROLE:USER`"));
        };
        if matches!(self.stage, Stage::New) {
            self.node = metadata["annotations"][SELECTED_NODE].as_str().map(str::to_owned);
        }
        let Some(node) = &self.node else { return Ok(()) };
        let Some(agent) = nodes.get(node).and_then(|node| node.agent.as_ref()) else {
            return Err(format!("the agent of the Node {node} is away; wait for it, or create the claim again"));
        };
        let name = self.volume_name();
        let id = volume_id(&name, step);
        if let Some(role) = volumes_on(agent, step).get(&name) {
            step.withdraw(key);
            let volume = self.persistent_volume(&id, role, mebibytes, class);
            step.fetch(format!("volume {name}"), client.request("POST", "persistentvolumes", Some(volume)));
            return Ok(());
        }

        let role = volume_role(mapping);
        let why = match self.stage {
            Stage::New => {
                let demand = Demand::new_volume(agent.id.clone(), id, mebibytes as f64);
                step.want(key, demand.role(role).user(&mapping.users[0].name));
                self.stage = Stage::Queued(step.now());
                return Ok(());
            }
            Stage::Queued(since) | Stage::Reserved(since) if step.now() < since + TIMEOUT => return Ok(()),
            Stage::Queued(_) => step.why_waiting(key).unwrap_or("the agent is full, or the role has reached its quota"),
            Stage::Reserved(_) => "the master has refused it; see the master's log",
        };
        let cause = format!("cannot reserve {mebibytes} MiB of disk in the role {role}: {why}");
        // The scheduler chooses a Node again once the annotation is gone.
        let path = format!("namespaces/{namespace}/persistentvolumeclaims/{}", text(&metadata["name"]));
        let change = json!({ "uid": metadata["uid"], "annotations": { SELECTED_NODE: null } });
        step.fetch(format!("reschedule {key}"), client.set_metadata(&path, &change));
        self.stage = Stage::New;
        Err(cause)
    }

    fn persistent_volume(&self, id: &str, role: &Role, mebibytes: u64, class: &Value) -> Value {
        let name = self.volume_name();
        let has_volume = json!({ "matchExpressions": [{ "key": node_label(&name), "operator": "Exists" }] });
        json!({
            "metadata": { "name": name, "annotations": { "pv.kubernetes.io/provisioned-by": DRIVER } },
            "spec": {
                "accessModes": self.claim["spec"]["accessModes"],
                "capacity": { "storage": format!("{mebibytes}Mi") },
                "claimRef": self.subject(),
                "csi": { "driver": DRIVER, "volumeHandle": id, "volumeAttributes": { "role": role } },
                "nodeAffinity": { "required": { "nodeSelectorTerms": [has_volume] } },
                "persistentVolumeReclaimPolicy": class["reclaimPolicy"],
                "storageClassName": class["metadata"]["name"],
            },
        })
    }
}

/// Refuses what a directory on one agent cannot be. Returns the size in MiB.
fn check(spec: &Value, class: &Value) -> Result<u64, String> {
    let has_options = ["parameters", "mountOptions"].iter().any(|member| !class[member].is_null());
    if class["volumeBindingMode"] != "WaitForFirstConsumer" || class["allowVolumeExpansion"] == true || has_options {
        return Err("its storage class needs WaitForFirstConsumer, and no parameters, mountOptions or expansion".to_owned());
    }
    for mode in spec["accessModes"].as_array().into_iter().flatten().map(text) {
        if !["ReadWriteOnce", "ReadWriteOncePod"].contains(&mode) {
            return Err(format!("Mesos does not support {mode}, because a volume is on one agent; use ReadWriteOnce"));
        }
    }
    if spec["volumeMode"] == "Block" {
        return Err("Mesos does not support block devices; use the volumeMode Filesystem".to_owned());
    }
    for member in ["dataSource", "dataSourceRef", "selector", "volumeAttributesClassName"] {
        if !spec[member].is_null() {
            return Err(format!("Mesos does not support {member}; create the claim without that"));
        }
    }
    let size = Quantity::deserialize(&spec["resources"]["requests"]["storage"]).map_err(|error| error.to_string())?;
    Ok(size.0.div_ceil(1000 << 20))
}
