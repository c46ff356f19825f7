//! The objects that the bridge watches, and where their changes go.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use libprocess::Exit;
use mesos_framework::{Handle, prelude::*};
use serde_json::Value;

use crate::{
    Config, Kubernetes,
    claims::Claims,
    client::{subject, text},
    model::Pod,
    namespaces::Mapping,
    services::Services,
    status::Problem,
    watch::{Change, Collection, Sink},
};

/// What a launch needs to know besides its pod.
pub(crate) struct Cluster {
    pub(crate) services: Services,
    pub(crate) claims: Claims,
}

impl Cluster {
    pub(crate) fn new(config: &Config) -> Cluster {
        Cluster { services: Services::new(config.cluster_dns), claims: Claims::new(config) }
    }

    pub(crate) fn admit(&self, pod: &Pod, mapping: &Mapping) -> Result<(), Problem> {
        self.services.admit(pod)?;
        self.claims.admit(pod, mapping).map_err(|cause| Problem::new("FailedMount", cause))
    }
}

/// Each with the name of its actor. Without the flags, the bridge's ClusterRole may allow only pods.
pub(crate) fn watched(config: &Config) -> Vec<(&'static str, Collection)> {
    let mut all = vec![("pods", Collection::BoundPods)];
    if config.cluster_dns.is_some() || config.no_services {
        all.push(("services", Collection::Services));
    }
    if config.pod_cidr.is_some() || config.no_services {
        all.push(("network-policies", Collection::NetworkPolicies));
    }
    if config.provision_volumes {
        all.extend([("claims", Collection::Claims), ("volumes", Collection::Volumes)]);
    }
    all
}

/// The entries whose keys start with `PARENT/`, each with the rest of its key.
pub(crate) fn below<'a, T>(
    map: &'a BTreeMap<String, T>,
    parent: &str,
) -> impl Iterator<Item = (&'a str, &'a T)> + use<'a, T> {
    let prefix = format!("{parent}/");
    map.range(prefix.clone()..).map_while(move |(key, value)| Some((key.strip_prefix(&prefix)?, value)))
}

impl Sink for Handle<Kubernetes> {
    async fn deliver(&self, collection: Collection, changes: Vec<Change>) -> Result<(), Exit> {
        let applied = self.apply(move |bridge, step| {
            for change in changes {
                bridge.on_change(collection, change, step);
            }
        });
        applied.await
    }
}

impl Kubernetes {
    pub(crate) fn on_change(&mut self, collection: Collection, change: Change, step: &mut Step) {
        if let Change::Put(_, object) = &change
            && let Some((subject, message)) = unsupported(collection, object, &self.config)
        {
            let event = self.client.warn_about(&subject, &Problem::new("Unsupported", message), step.now());
            step.fetch(format!("event {}", text(&subject["uid"])), event);
        }
        match collection {
            Collection::BoundPods => self.on_pod_change(change, step),
            Collection::Services if self.config.no_services => {}
            Collection::Services => self.cluster.services.apply(change),
            Collection::Claims => self.cluster.claims.on_claim(change),
            Collection::Volumes => self.cluster.claims.on_volume(change, step),
            Collection::EndpointSlices | Collection::NetworkPolicies | Collection::Nodes => {}
        }
    }

    fn on_pod_change(&mut self, change: Change, step: &mut Step) {
        match change {
            Change::Put(key, object) => match Pod::parse(&object) {
                Ok(pod) => self.on_pod(pod, step),
                Err(error) => tracing::warn!("cannot read the pod {key}: {error}"),
            },
            Change::Gone(key) => self.on_pod_gone(&key, step),
            Change::Listed(keys) => self.on_listed(&keys, step),
            Change::Watching => self.watch_error = None,
            Change::Failed(cause) => self.watch_error = Some(cause),
        }
    }
}

/// The subject and message of an event, for an object that would silently do nothing.
fn unsupported(collection: Collection, object: &Value, config: &Config) -> Option<(Value, &'static str)> {
    let awaits_balancer = object["spec"]["type"] == "LoadBalancer" && object["status"]["loadBalancer"]["ingress"].is_null();
    match collection {
        Collection::NetworkPolicies => Some((
            subject("networking.k8s.io/v1", "NetworkPolicy", object),
            "Mesos does not enforce network policies; every pod can reach every other",
        )),
        Collection::Services if config.no_services && !object["spec"]["selector"].is_null() => Some((
            subject("v1", "Service", object),
            "this cluster has no kube-proxy or DNS; Services need a stack that was installed with --user root, without services=false",
        )),
        Collection::Services if awaits_balancer => Some((
            subject("v1", "Service", object),
            "Mesos gives a LoadBalancer no external address; use its node port on any agent",
        )),
        _ => None,
    }
}
