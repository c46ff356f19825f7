//! The names below `cluster.local`. A query reads only the objects of one Service, so there is no zone to rebuild.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr},
};

use mesos_discovery::dns::Data;
use serde::Deserialize;
use serde_json::Value;

use crate::{
    client::text,
    cluster::below,
    services::{DOMAIN, Port, Services},
    watch::Change,
};

/// The ready endpoints in one EndpointSlice. Only those of headless Services have names.
struct Slice {
    /// Each with the first label of its name.
    endpoints: Vec<(String, IpAddr)>,
    ports: Vec<Port>,
}

impl Slice {
    fn parse(object: &Value) -> Slice {
        let mut endpoints = Vec::new();
        for endpoint in object["endpoints"].as_array().into_iter().flatten() {
            let address = text(&endpoint["addresses"][0]);
            if endpoint["conditions"]["ready"] != false
                && let Ok(ip) = address.parse()
            {
                let label = endpoint["hostname"].as_str().unwrap_or(address).replace(['.', ':'], "-");
                endpoints.push((label, ip));
            }
        }
        Slice { endpoints, ports: Vec::deserialize(&object["ports"]).unwrap_or_default() }
    }
}

#[derive(Default)]
pub(super) struct Names {
    pub(super) services: Services,
    /// By `NAMESPACE/SERVICE/NAME`.
    slices: BTreeMap<String, Slice>,
    /// Those keys, by `NAMESPACE/NAME`.
    slice_keys: BTreeMap<String, String>,
    has_listed_slices: bool,
}

impl Names {
    pub(super) fn is_complete(&self) -> bool {
        self.services.has_listed && self.has_listed_slices
    }

    pub(super) fn on_slice(&mut self, change: Change) {
        match change {
            Change::Put(key, object) => {
                self.remove_slice(&key);
                let service = text(&object["metadata"]["labels"]["kubernetes.io/service-name"]);
                let full_key = key.replacen('/', &format!("/{service}/"), 1);
                self.slices.insert(full_key.clone(), Slice::parse(&object));
                self.slice_keys.insert(key, full_key);
            }
            Change::Gone(key) => self.remove_slice(&key),
            Change::Listed(keys) => {
                for (_, full_key) in self.slice_keys.extract_if(.., |key, _| !keys.contains(key)) {
                    self.slices.remove(&full_key);
                }
                self.has_listed_slices = true;
            }
            Change::Watching | Change::Failed(_) => {}
        }
    }

    fn remove_slice(&mut self, key: &str) {
        if let Some(full_key) = self.slice_keys.remove(key) {
            self.slices.remove(&full_key);
        }
    }

    /// `None` if the name does not exist.
    pub(super) fn records(&self, name: &str) -> Option<Vec<Data>> {
        let labels = Vec::from_iter(name.strip_suffix('.')?.strip_suffix(DOMAIN)?.split_terminator('.'));
        match labels[..] {
            [] | ["svc" | "pod"] | [_, "pod"] => Some(Vec::new()),
            [namespace, "svc"] => below(&self.services.by_key, namespace).next().map(|_| Vec::new()),
            [address, _, "pod"] => {
                let ip: Ipv4Addr = address.replace('-', ".").parse().ok()?;
                Some(vec![Data::Address(ip.into())])
            }
            [ref prefix @ .., service, namespace, "svc"] => {
                let records = self.of_service(prefix, service, namespace)?;
                (!records.is_empty()).then(|| Vec::from_iter(records))
            }
            _ => None,
        }
    }

    /// `prefix` has the labels in front of the Service's name.
    fn of_service(&self, prefix: &[&str], name: &str, namespace: &str) -> Option<BTreeSet<Data>> {
        let key = format!("{namespace}/{name}");
        let service = self.services.by_key.get(&key)?;
        if let Some(target) = service.alias() {
            return prefix.is_empty().then(|| [Data::Alias(target.to_owned())].into());
        }
        let own_name = format!("{name}.{namespace}.svc.{DOMAIN}.");
        let mut records = BTreeSet::new();
        let mut add = |label: Option<&str>, ip: IpAddr, ports: &[Port]| {
            if prefix.is_empty() || prefix == label.as_slice() {
                records.insert(Data::Address(ip));
            }
            for port in ports.iter().filter(|port| selects(prefix, port)) {
                let target = label.map_or_else(|| own_name.clone(), |label| format!("{label}.{own_name}"));
                records.insert(Data::Service { target, port: port.port });
            }
        };
        if let Some(ip) = service.address() {
            add(None, ip, &service.ports);
        } else {
            for (_, slice) in below(&self.slices, &key) {
                for (label, ip) in &slice.endpoints {
                    add(Some(label), *ip, &slice.ports);
                }
            }
        }
        Some(records)
    }
}

fn selects(prefix: &[&str], port: &Port) -> bool {
    let names = |label: &str, value: &str| label.strip_prefix('_').is_some_and(|rest| rest.eq_ignore_ascii_case(value));
    match prefix {
        [] => true,
        [name, protocol] => names(name, &port.name) && names(protocol, &port.protocol),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};
    use serde_json::json;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn only_ready_endpoints_have_names(service in "svc|pod|[a-z]{1,5}", junk in "[a_./-]{1,9}") {
            let mut names = Names::default();
            names.services.apply(Change::Put(format!("shop/{service}"), json!({ "spec": { "clusterIP": "None" } })));
            let slice = json!({
                "metadata": { "labels": { "kubernetes.io/service-name": service } },
                "ports": [{ "name": "sql", "protocol": "TCP", "port": 5432 }],
                "endpoints": [
                    { "addresses": ["10.244.0.2"], "hostname": "db-0" },
                    { "addresses": ["10.244.0.3"], "hostname": "db-1", "conditions": { "ready": false } },
                ],
            });
            names.on_slice(Change::Put("shop/slice".into(), slice));
            let name = |prefix: &str| format!("{prefix}.{service}.shop.svc.{DOMAIN}.");
            prop_assert_eq!(names.records(&name("db-0")), Some(vec![Data::Address([10, 244, 0, 2].into())]));
            prop_assert_eq!(names.records(&name("_sql._tcp")), Some(vec![Data::Service { target: name("db-0"), port: 5432 }]));
            for prefix in ["db-1", "_sql._udp", &junk] {
                prop_assert_eq!(names.records(&name(prefix)), None);
            }
            names.on_slice(Change::Listed([].into()));
            prop_assert_eq!(names.records(&name("db-0")), None);
        }
    }
}
