//! What templates see of an instance, its peers and its dependencies.

use std::collections::BTreeMap;

use mesos_framework::replicas::{Replicas, Site};
use minijinja::{Value, value::Serde};
use serde::Serialize;
use serde_json::json;

use super::Service;
use crate::{revision::Spec, stack::number};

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
}

impl Member {
    pub(crate) fn at(spec: &Spec, index: u32, site: &Site) -> Member {
        Member::new(spec, index, &site.host, site.location.hostname(), &site.ports)
    }

    /// Stands in for an instance while a stack file is validated.
    pub(crate) fn example(spec: &Spec, index: u32) -> Member {
        Member::new(spec, index, "192.0.2.1", "host", &vec![31000; spec.service.ports.len()])
    }

    fn new(spec: &Spec, index: u32, host: &str, hostname: &str, numbers: &[u16]) -> Member {
        let ports: BTreeMap<String, u16> = spec.port_names().cloned().zip(numbers.iter().copied()).collect();
        let bracketed = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
        Member {
            index,
            name: format!("{}-{index}", spec.name),
            host: host.to_owned(),
            hostname: hostname.to_owned(),
            addresses: ports.iter().map(|(name, port)| (name.clone(), format!("{bracketed}:{port}"))).collect(),
            first_port: spec.port_names().next().cloned(),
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

#[derive(Serialize)]
pub(crate) struct Dependency {
    pub(crate) instances: Vec<Member>,
    pub(crate) dns: String,
}

/// By alias.
pub(crate) type Dependencies = BTreeMap<String, Dependency>;

/// The instances of a stateful service that have a place, in order.
pub(crate) fn peers(spec: &Spec, replicas: &Replicas, count: u32) -> Vec<Member> {
    let homes = replicas.all().range(..count).filter_map(|(index, replica)| Some((index, replica.home.as_ref()?)));
    homes.map(|(index, home)| Member::at(spec, *index, &home.site)).collect()
}

impl Service {
    /// What dependents see: the placed instances of a stateful service, or else the ready ones.
    pub(crate) fn members(&self) -> Vec<Member> {
        if self.spec.service.stateful {
            return peers(&self.spec, &self.replicas, self.state.count);
        }
        let ready = self.replicas.all().range(..self.state.count).filter(|(_, replica)| replica.is_ready());
        let serving = ready.filter_map(|(index, replica)| Some((index, replica.runs().find(|run| run.is_up())?)));
        serving.map(|(index, run)| Member::at(self.spec_of(run.version), *index, &run.site)).collect()
    }
}

/// The part of a context that all instances share.
pub(crate) struct Surroundings(BTreeMap<&'static str, Value>);

impl Surroundings {
    pub(crate) fn new(spec: &Spec, peers: &[Member], dependencies: &Dependencies) -> Surroundings {
        let service =
            json!({ "name": spec.name, "cpus": number(spec.service.cpus.get()), "mem": number(spec.service.mem.get()) });
        let mut values = BTreeMap::from([
            ("options", Serde(&spec.options).into()),
            ("stack", Serde(json!({ "name": spec.stack.name, "id": spec.stack.id })).into()),
            ("service", Serde(service).into()),
            ("dependencies", Serde(dependencies).into()),
        ]);
        if spec.service.stateful {
            values.insert("peers", Serde(peers).into());
        }
        Surroundings(values)
    }

    pub(crate) fn context(&self, instance: &Member, replaces: Option<Member>) -> Value {
        let mut described = json!(instance);
        described["replaces"] = json!(replaces);
        let mut values = self.0.clone();
        values.insert("instance", Serde(described).into());
        values.into()
    }
}
