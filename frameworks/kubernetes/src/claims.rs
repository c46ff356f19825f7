//! Backs PersistentVolumeClaims with Mesos' persistent volumes.
//!
//! The bridge stores nothing about a volume. Its id follows from its claim's uid, and the master lists it with its agent. That
//! agent's Node gets a label, which the PersistentVolume requires. So pods follow their data when a host changes its name.
//!
//! A volume is destroyed only when Kubernetes has released its PersistentVolume, and that has the policy `Delete`.

mod provision;

use std::collections::{BTreeMap, BTreeSet};

use libprocess::collections::{Collect, LookupMap};
use mesos_framework::{capacity::Agent, prelude::*};
use serde::Deserialize;
use serde_json::Value;

use self::provision::Request;
use crate::{
    Config, Kubernetes,
    client::{Client, text},
    model::{HostPath, Pod},
    namespaces::Mapping,
    watch::Change,
};

/// The name of the provisioner, and of the driver in a PersistentVolume.
const DRIVER: &str = "mesos.apache.org";

/// The member `persistentVolumeClaim` of a pod's volume.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ClaimReference {
    claim_name: String,
    pub(crate) read_only: bool,
}

/// A PersistentVolume of this driver.
struct Volume {
    id: String,
    role: Role,
}

pub(crate) struct Claims {
    client: Client,
    is_enabled: bool,
    /// The PersistentVolume of each bound claim, by `NAMESPACE/NAME`.
    bound: BTreeMap<String, String>,
    /// The claims that wait for a volume, by `NAMESPACE/NAME`.
    requests: BTreeMap<String, Request>,
    volumes: BTreeMap<String, Volume>,
    /// The PersistentVolumes that are a `hostPath`.
    host_paths: LookupMap<String, HostPath>,
    /// The PersistentVolumes to delete, whose destruction is recorded.
    destroyed: BTreeSet<String>,
}

/// Several Kubernetes clusters may share a role, so the id has the bridge's name.
fn volume_id(name: &str, step: &Step) -> String {
    let bridge = step.settings().name.as_deref().unwrap_or(Kubernetes::DESCRIPTOR.name);
    format!("{}.{name}", bridge.replace(|c: char| !c.is_ascii_alphanumeric(), "-"))
}

/// The roles of this bridge's volumes on an agent, by the names of their PersistentVolumes.
pub(crate) fn volumes_on(agent: &Agent, step: &Step) -> BTreeMap<String, Role> {
    let prefix = volume_id("", step);
    let mut volumes = BTreeMap::new();
    for (id, reserved) in step.volumes_in(&agent.total) {
        if let Some(name) = id.strip_prefix(&prefix)
            && let Some(reservation) = reserved.resources.iter().find_map(|resource| resource.reservation())
        {
            volumes.insert(name.to_owned(), reservation.role.clone());
        }
    }
    volumes
}

pub(crate) fn node_label(volume: &str) -> String {
    format!("volume.{DRIVER}/{volume}")
}

/// The role of a namespace's volumes, and of the pods that use them. Nothing can be reserved for `*`.
fn volume_role(mapping: &Mapping) -> Role {
    if mapping.role == Role::any() {
        Role::new(Kubernetes::DESCRIPTOR.name).expect("it is a lower-case word")
    } else {
        mapping.role.clone()
    }
}

fn claims_of(pod: &Pod) -> impl Iterator<Item = &ClaimReference> {
    pod.spec.volumes.iter().filter_map(|volume| volume.persistent_volume_claim.as_ref())
}

impl Claims {
    pub(crate) fn new(config: &Config) -> Claims {
        Claims {
            client: Client(config.service.clone()),
            is_enabled: config.provision_volumes,
            bound: BTreeMap::new(),
            requests: BTreeMap::new(),
            volumes: BTreeMap::new(),
            host_paths: LookupMap::new(),
            destroyed: BTreeSet::new(),
        }
    }

    pub(crate) fn on_claim(&mut self, change: Change) {
        match change {
            Change::Put(key, claim) if claim["status"]["phase"] == "Bound" => {
                self.close_request(&key);
                self.bound.insert(key, text(&claim["spec"]["volumeName"]).to_owned());
            }
            Change::Put(key, claim) => {
                self.bound.remove(&key);
                self.open_request(key, claim);
            }
            Change::Gone(key) => {
                self.bound.remove(&key);
                self.close_request(&key);
            }
            Change::Listed(keys) => {
                self.bound.retain(|key, _| keys.contains(key));
                for key in Vec::from_iter(self.requests.keys().filter(|key| !keys.contains(*key)).cloned()) {
                    self.close_request(&key);
                }
            }
            Change::Watching | Change::Failed(_) => {}
        }
    }

    pub(crate) fn on_volume(&mut self, change: Change, step: &mut Step) {
        match change {
            Change::Put(name, object) => self.put_volume(name, &object, step),
            Change::Gone(name) => {
                self.volumes.remove(&name);
                self.host_paths.remove(&name);
                self.destroyed.remove(&name);
            }
            Change::Listed(names) => {
                self.volumes.retain(|name, _| names.contains(name));
                self.host_paths.retain(|name, _| names.contains(name));
                self.destroyed.retain(|name| names.contains(name));
            }
            Change::Watching | Change::Failed(_) => {}
        }
    }

    fn put_volume(&mut self, name: String, object: &Value, step: &mut Step) {
        let source = &object["spec"]["csi"];
        let id = volume_id(&name, step);
        self.volumes.remove(&name);
        self.host_paths.remove(&name);
        if let Ok(host) = HostPath::deserialize(&object["spec"]["hostPath"]) {
            self.host_paths.insert(name, host);
            return;
        }
        if source["driver"] != DRIVER || source["volumeHandle"] != id || self.destroyed.contains(&name) {
            return;
        }
        let Ok(role) = Role::new(text(&source["volumeAttributes"]["role"])) else { return };
        if object["status"]["phase"] == "Released" && object["spec"]["persistentVolumeReclaimPolicy"] == "Delete" {
            step.destroy_volume(&id, &role);
            self.destroyed.insert(name);
        } else {
            step.keep_volume(&id, &role);
            self.volumes.insert(name, Volume { id, role });
        }
        step.end_transaction();
    }

    pub(crate) fn host_path(&self, pod: &Pod, claim: &ClaimReference) -> Option<&HostPath> {
        self.host_paths.get(self.bound.get(&format!("{}/{}", pod.metadata.namespace, claim.claim_name))?)
    }

    fn find(&self, pod: &Pod, claim: &ClaimReference) -> Result<&Volume, String> {
        if !self.is_enabled {
            return Err("claims need the bridge's --provision_volumes".to_owned());
        }
        let claim = &claim.claim_name;
        let Some(name) = self.bound.get(&format!("{}/{claim}", pod.metadata.namespace)) else {
            return Err(format!("the claim {claim} is not bound; that needs a pod without nodeName"));
        };
        self.volumes.get(name).ok_or_else(|| {
            format!("Mesos mounts only hostPath and its own volumes, unlike {name}; give {claim} the storage class mesos")
        })
    }

    pub(crate) fn admit(&self, pod: &Pod, mapping: &Mapping) -> Result<(), String> {
        for claim in claims_of(pod) {
            if let Some(HostPath { path, .. }) = self.host_path(pod, claim) {
                if mapping.allows_host_path(path) {
                    continue;
                }
                let fix = format!("mesos kubernetes map {} ROLE:USERS:hostPath={path}", mapping.name);
                return Err(format!("the claim {} needs a grant; an administrator can run `{fix}`", claim.claim_name));
            }
            let role = &self.find(pod, claim)?.role;
            if *role != volume_role(mapping) {
                return Err(format!("the claim {} is in the role {role}; map the namespace to that role", claim.claim_name));
            }
        }
        Ok(())
    }

    /// Completes the demand of an admitted pod.
    pub(crate) fn add_to(&self, demand: Demand, pod: &Pod) -> Demand {
        let volumes = Vec::from_iter(claims_of(pod).filter_map(|claim| self.find(pod, claim).ok()));
        match volumes.first() {
            Some(first) => {
                demand.role(first.role.clone()).volumes(volumes.iter().map(|volume| volume.id.clone()).collect_set())
            }
            None => demand,
        }
    }

    /// In the executor's sandbox. The volume's top belongs to the executor's user, and this to the first container's.
    pub(crate) fn directory(&self, pod: &Pod, claim: &ClaimReference) -> Result<String, String> {
        Ok(format!("{}/data", self.find(pod, claim)?.id))
    }
}
