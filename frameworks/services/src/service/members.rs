//! What templates see of an instance, its peers and its dependencies.

use std::{collections::BTreeMap, sync::Arc};

use libprocess::collections::Collect;
use mesos_framework::replicas::{Replicas, Site};
use mesos_protocol::messages::task_nodes::keyed;
use minijinja::{Value, value::Serde};
use serde::Serialize;
use serde_json::json;

use super::Service;
use crate::{
    revision::Spec,
    stack::{ClientUrl, number},
};

/// An instance with an address.
#[derive(Clone, Debug, Hash, Serialize)]
pub(crate) struct Member {
    pub(crate) index: u32,
    name: String,
    pub(crate) host: String,
    hostname: String,
    pub(crate) ports: BTreeMap<String, u16>,
    pub(crate) addresses: BTreeMap<String, String>,
    /// The name of its first port.
    #[serde(skip)]
    first_port: Option<String>,
    /// Its agent's value of the first attribute that the service spreads over.
    #[serde(skip)]
    domain: Option<String>,
}

impl Member {
    pub(crate) fn at(spec: &Spec, index: u32, site: &Site) -> Member {
        let domain = spec.policy.spread.first().and_then(|attribute| site.location.get(attribute)).map(str::to_owned);
        Member { domain, ..Member::new(spec, index, &site.host, site.location.hostname(), &site.ports) }
    }

    /// Stands in for an instance while a stack file is validated.
    pub(crate) fn example(spec: &Spec, index: u32) -> Member {
        Member::new(spec, index, "192.0.2.1", "host", &vec![31000; spec.service.ports.len()])
    }

    fn new(spec: &Spec, index: u32, host: &str, hostname: &str, numbers: &[u16]) -> Member {
        let ports: BTreeMap<String, u16> = spec.port_names().cloned().zip(numbers.iter().copied()).collect_map();
        let bracketed = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
        Member {
            index,
            name: format!("{}-{index}", spec.name),
            host: host.to_owned(),
            hostname: hostname.to_owned(),
            addresses: ports.iter().map(|(name, port)| (name.clone(), format!("{bracketed}:{port}"))).collect_map(),
            first_port: spec.port_names().next().cloned(),
            domain: None,
            ports,
        }
    }

    pub(crate) fn first_port(&self) -> Option<u16> {
        self.ports.get(self.first_port.as_ref()?).copied()
    }

    pub(crate) fn first_address(&self) -> Option<&String> {
        self.addresses.get(self.first_port.as_ref()?)
    }
}

#[derive(Default, Serialize)]
pub(crate) struct Dependency {
    pub(crate) instances: Vec<Member>,
    pub(crate) dns: String,
    #[serde(skip)]
    pub(crate) is_stateful: bool,
    /// `None` also if the dependent may not use its secret.
    #[serde(skip)]
    pub(crate) url: Option<ClientUrl>,
}

impl Dependency {
    /// The service `spec` with its `instances`, as `dependent` sees it.
    pub(crate) fn new(spec: &Spec, instances: Vec<Member>, dependent: &Spec, framework: &str) -> Dependency {
        let address = instances.first().and_then(Member::first_address);
        let url = address.and_then(|address| spec.service.client_url_at(address));
        Dependency {
            instances,
            dns: spec.dns_name(framework),
            is_stateful: spec.service.stateful,
            url: url.filter(|url| url.is_usable_in(&dependent.stack.role)),
        }
    }
}

/// By alias.
pub(crate) type Dependencies = BTreeMap<String, Dependency>;

/// The instances that have a place, in order. A stateless one need not be ready, because that may depend on its peers.
pub(crate) fn peers(spec: &Spec, versions: &BTreeMap<u64, Arc<Spec>>, replicas: &Replicas, count: u32) -> Vec<Member> {
    let in_service = replicas.all().range(..count);
    if spec.service.stateful {
        let homes = in_service.filter_map(|(index, replica)| Some((index, replica.home.as_ref()?)));
        return homes.map(|(index, home)| Member::at(spec, *index, &home.site)).collect();
    }
    let mut peers = Vec::new();
    if !spec.uses_peers {
        return peers;
    }
    for (index, replica) in in_service {
        // While a replacement starts, the old task is the one that serves.
        let run = replica.serving().next().or(replica.runs().find(|run| !run.is_stopping));
        let Some(run) = run else { continue };
        let peer = Member::at(versions.get(&run.version).map_or(spec, Arc::as_ref), *index, &run.site);
        // A task of another revision may lack a port that the templates name.
        if spec.port_names().all(|name| peer.ports.contains_key(name)) {
            peers.push(peer);
        }
    }
    peers
}

impl Service {
    pub(crate) fn peers(&self, spec: &Spec) -> Vec<Member> {
        peers(spec, &self.versions, &self.replicas, self.state.count)
    }

    /// What dependents see: the placed instances of a stateful service, or else those that serve.
    pub(crate) fn members(&self) -> Vec<Member> {
        if self.spec.service.stateful {
            return self.peers(&self.spec);
        }
        let in_service = self.replicas.all().range(..self.state.count);
        let serving = in_service.filter_map(|(index, replica)| Some((index, replica.serving().next()?)));
        serving.map(|(index, run)| Member::at(self.spec_of(run.version), *index, &run.site)).collect()
    }
}

/// The part of a context that all instances share.
pub(crate) struct Surroundings {
    values: BTreeMap<&'static str, Value>,
    /// The peers of a stateless service, by index. A new task is not among them yet, so each context adds its own instance.
    stateless_peers: Option<BTreeMap<u32, Value>>,
    /// For a keyed service. Each context fills in its own instance and domain.
    keyed: Option<keyed::Settings>,
}

impl Surroundings {
    /// `count` is the wanted number of instances. `peers` lacks those that are being placed, as after a `replace`.
    pub(crate) fn new(spec: &Spec, count: u32, peers: &[Member], dependencies: &Dependencies) -> Surroundings {
        let service =
            json!({ "name": spec.name, "cpus": number(spec.service.cpus.get()), "mem": number(spec.service.mem()) });
        let mut values = BTreeMap::from([
            ("options", Serde(&spec.options).into()),
            ("stack", Serde(spec.stack.for_templates()).into()),
            ("service", Serde(service).into()),
            ("dependencies", Serde(dependencies).into()),
        ]);
        let mut stateless_peers = None;
        if spec.service.stateful {
            values.insert("peers", Serde(peers).into());
        } else if spec.uses_peers {
            stateless_peers = Some(peers.iter().map(|peer| (peer.index, Serde(peer).into())).collect_map());
        }
        let keyed = spec.service.keyed.then(|| spec.service.keyed_settings(count, spec.revision));
        Surroundings { values, stateless_peers, keyed }
    }

    /// Volumes that were restored from another stack have its id in their data.
    pub(crate) fn with_data_id(mut self, spec: &Spec, id: Option<&String>) -> Surroundings {
        if let Some(id) = id {
            let mut stack = spec.stack.for_templates();
            stack["id"] = json!(id);
            self.values.insert("stack", Serde(stack).into());
        }
        self
    }

    /// For a stateless service that uses `peers`: the surroundings of an instance that is the only one.
    pub(crate) fn alone(&self) -> Option<Surroundings> {
        let alone = || Surroundings { values: self.values.clone(), stateless_peers: Some(BTreeMap::new()), keyed: None };
        self.stateless_peers.is_some().then(alone)
    }

    pub(crate) fn context(&self, instance: &Member, replaces: Option<Member>) -> Value {
        let mut described = json!(instance);
        described["replaces"] = json!(replaces);
        let mut values = self.values.clone();
        if let Some(mut peers) = self.stateless_peers.clone() {
            peers.insert(instance.index, Serde(instance).into());
            values.insert("peers", peers.into_values().collect());
        }
        if let Some(shared) = &self.keyed {
            let settings = keyed::Settings { instance: instance.index, domain: instance.domain.clone(), ..*shared };
            values.insert("keyed_settings", json!(settings).to_string().into());
        }
        values.insert("instance", Serde(described).into());
        values.into()
    }
}
