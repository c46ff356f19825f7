//! The cluster's Services, and how a pod finds them: through variables and its resolver.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, SocketAddr},
};

use mesos_protocol::values::Labels;
use serde::Deserialize;
use serde_json::json;

use crate::{cluster::below, model::Pod, status::Problem, watch::Change};

pub(crate) const DOMAIN: &str = "cluster.local";
/// The agent writes the container's `/etc/resolv.conf` from this label of its network.
const DNS_LABEL: &str = "mesos.dns";
/// With this one, it puts the fully qualified name into `/etc/hosts`.
const DOMAIN_LABEL: &str = "mesos.domain";

/// The spec of a Service.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Service {
    #[serde(rename = "clusterIP")]
    cluster_ip: String,
    #[serde(rename = "type")]
    kind: String,
    external_name: String,
    pub(crate) ports: Vec<Port>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Port {
    pub(crate) name: String,
    pub(crate) protocol: String,
    pub(crate) port: u16,
}

/// Members of a pod's spec.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Naming {
    enable_service_links: Option<bool>,
    subdomain: Option<String>,
    dns_policy: String,
    dns_config: Option<DnsConfig>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct DnsConfig {
    nameservers: Vec<String>,
    searches: Vec<String>,
    options: Vec<DnsOption>,
}

#[derive(Deserialize)]
struct DnsOption {
    name: String,
    value: Option<String>,
}

impl Service {
    /// A headless Service has none.
    pub(crate) fn address(&self) -> Option<IpAddr> {
        self.cluster_ip.parse().ok()
    }

    pub(crate) fn alias(&self) -> Option<&str> {
        (self.kind == "ExternalName").then_some(&self.external_name)
    }

    fn add_variables(&self, name: &str, variables: &mut BTreeMap<String, String>) {
        let Some(ip) = self.address() else { return };
        let mut set = |suffix: &str, value: String| {
            variables.insert(format!("{name}_{suffix}").to_uppercase().replace('-', "_"), value);
        };
        set("SERVICE_HOST", ip.to_string());
        for (index, Port { name, protocol, port }) in self.ports.iter().enumerate() {
            let protocol = protocol.to_lowercase();
            let url = format!("{protocol}://{}", SocketAddr::new(ip, *port));
            if index == 0 {
                set("SERVICE_PORT", port.to_string());
                set("PORT", url.clone());
            }
            if !name.is_empty() {
                set(&format!("SERVICE_PORT_{name}"), port.to_string());
            }
            let link = format!("PORT_{port}_{protocol}");
            set(&link, url);
            set(&format!("{link}_PROTO"), protocol);
            set(&format!("{link}_PORT"), port.to_string());
            set(&format!("{link}_ADDR"), ip.to_string());
        }
    }
}

#[derive(Default)]
pub(crate) struct Services {
    /// `--cluster_dns`.
    server: Option<Ipv4Addr>,
    /// By `NAMESPACE/NAME`.
    pub(crate) by_key: BTreeMap<String, Service>,
    pub(crate) has_listed: bool,
}

impl Services {
    pub(crate) fn new(server: Option<Ipv4Addr>) -> Services {
        Services { server, ..Services::default() }
    }

    pub(crate) fn apply(&mut self, change: Change) {
        match change {
            Change::Put(key, object) => match Service::deserialize(&object["spec"]) {
                Ok(service) => _ = self.by_key.insert(key, service),
                Err(error) => tracing::warn!("cannot read the Service {key}: {error}"),
            },
            Change::Gone(key) => _ = self.by_key.remove(&key),
            Change::Listed(keys) => {
                self.by_key.retain(|key, _| keys.contains(key));
                self.has_listed = true;
            }
            Change::Watching | Change::Failed(_) => {}
        }
    }

    pub(crate) fn admit(&self, pod: &Pod) -> Result<(), Problem> {
        if self.server.is_some() && !self.has_listed {
            return Err(Problem::in_config("the bridge has not listed the Services yet; if that lasts, see its log".into()));
        }
        let naming = &pod.spec.naming;
        if pod.spec.host_network && (naming.dns_config.is_some() || naming.dns_policy == "ClusterFirstWithHostNet") {
            let message = "a pod with hostNetwork has its agent's resolver; remove dnsPolicy and dnsConfig";
            return Err(Problem::new("Unsupported", message));
        }
        if naming.dns_config.is_some() && naming.dns_policy != "None" && self.server_for(naming).is_none() {
            let message = "Mesos cannot add dnsConfig to the agent's resolver; set dnsPolicy to None, and list nameservers";
            return Err(Problem::new("Unsupported", message));
        }
        Ok(())
    }

    pub(crate) fn variables(&self, pod: &Pod) -> BTreeMap<String, String> {
        let mut variables = BTreeMap::new();
        if let Some(api) = self.by_key.get("default/kubernetes") {
            api.add_variables("kubernetes", &mut variables);
        }
        if pod.spec.naming.enable_service_links != Some(false) {
            for (name, service) in below(&self.by_key, &pod.metadata.namespace) {
                service.add_variables(name, &mut variables);
            }
        }
        variables
    }

    pub(crate) fn network_labels(&self, pod: &Pod) -> Labels {
        let labels = self.resolver_label(pod);
        match &pod.spec.naming.subdomain {
            Some(subdomain) => labels.with(DOMAIN_LABEL, format!("{subdomain}.{}.svc.{DOMAIN}", pod.metadata.namespace)),
            None => labels,
        }
    }

    /// Without a label, the pod gets the agent's default resolver.
    fn resolver_label(&self, pod: &Pod) -> Labels {
        let mut nameservers = Vec::new();
        let mut search = Vec::new();
        let mut options = BTreeMap::new();
        if let Some(server) = self.server_for(&pod.spec.naming) {
            nameservers.push(server.to_string());
            search = vec![format!("{}.svc.{DOMAIN}", pod.metadata.namespace), format!("svc.{DOMAIN}"), DOMAIN.to_owned()];
            options.insert("ndots", "ndots:5".to_owned());
        }
        if let Some(config) = &pod.spec.naming.dns_config {
            nameservers.extend_from_slice(&config.nameservers);
            search.extend_from_slice(&config.searches);
            for DnsOption { name, value } in &config.options {
                options.insert(name, value.as_ref().map_or_else(|| name.clone(), |value| format!("{name}:{value}")));
            }
        }
        if nameservers.is_empty() {
            return Labels::none();
        }
        let dns = json!({ "nameservers": nameservers, "search": search, "options": Vec::from_iter(options.values()) });
        Labels::none().with(DNS_LABEL, dns.to_string())
    }

    fn server_for(&self, naming: &Naming) -> Option<Ipv4Addr> {
        match naming.dns_policy.as_str() {
            "Default" | "None" => None,
            _ => self.server,
        }
    }
}
