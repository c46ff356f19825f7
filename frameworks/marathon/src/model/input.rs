//! Converts between the canonical definitions and the JSON of all API generations.

use mesos_driver::json::{self, from_value};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    App, Id, Labels, Pod,
    app::{Artifact, PortDefinition, UnreachableStrategy, UpgradeStrategy},
    checks::Protocol,
    container::{Container, DockerNetwork, Engine, Network, NetworkMode, PortMapping},
    default_mem, role, validation,
};
use crate::{
    Config,
    error::{Error, Result},
};

/// JSON pointers of the settings that have a legacy and a modern spelling.
const SPELLINGS: [(&str, &str); 4] = [
    ("/uris", "/fetch"),
    ("/ports", "/portDefinitions"),
    ("/container/docker/network", "/networks"),
    ("/container/docker/portMappings", "/container/portMappings"),
];

const ARCHIVES: [&str; 8] = [".tar", ".tar.bz2", ".tar.xz", ".gz", ".tgz", ".tbz2", ".txz", ".zip"];

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Legacy {
    uris: Vec<String>,
    ports: Option<Vec<u16>>,
    ip_address: Option<IpAddress>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct IpAddress {
    network_name: Option<String>,
    labels: Labels,
    discovery: IpDiscovery,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct IpDiscovery {
    ports: Vec<DiscoveryPort>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct DiscoveryPort {
    number: u16,
    name: Option<String>,
    protocol: Option<String>,
    labels: Labels,
}

/// An app in both spellings.
pub(crate) fn write_app(app: &App) -> Value {
    let mut value = default_mem::without_marks(json!(app));
    for member in ["cmd", "args", "user", "container", "ipAddress", "residency", "taskKillGracePeriodSeconds"] {
        value[member] = value[member].take();
    }
    value["uris"] = app.fetch.iter().map(|artifact| artifact.uri.as_str()).collect();
    value["ports"] = json!(app.service_ports());
    if let Some(Container { docker: Some(docker), port_mappings, .. }) = &app.container {
        value["container"]["docker"]["network"] = match app.network_mode() {
            NetworkMode::Host => json!(docker.network.unwrap_or(DockerNetwork::Host)),
            NetworkMode::Bridge => json!(DockerNetwork::Bridge),
            NetworkMode::Container => json!(DockerNetwork::User),
        };
        if let Some(mappings) = port_mappings {
            value["container"]["docker"]["portMappings"] = json!(mappings);
        }
    }
    if app.is_resident() {
        value["residency"] = json!({ "relaunchEscalationTimeoutSeconds": 3600, "taskLostBehavior": "WAIT_FOREVER" });
    }
    value
}

pub(crate) fn require_object(body: &Value) -> Result<()> {
    if body.is_object() { Ok(()) } else { Err(json::Error::at("/", "expected an object").into()) }
}

/// The member `id`, resolved against `group`.
pub(crate) fn read_id(body: &Value, group: &Id) -> Result<Id> {
    let text: Option<String> = member(body, "id")?;
    group.resolve(&text.ok_or_else(|| Error::invalid("/id", "is required"))?).map_err(|why| Error::invalid("/id", why))
}

pub(crate) fn member<T: serde::de::DeserializeOwned>(body: &Value, name: &str) -> Result<Option<T>> {
    require_object(body)?;
    from_value(&body[name]).map_err(|error| Error::from(error).within(&format!("/{name}")))
}

/// Checks dependencies. Relative ones stay relative until the catalog knows which ids exist.
pub(crate) fn read_dependencies(id: &Id, paths: &[String]) -> Result<Vec<String>> {
    let read = |(n, path): (usize, &String)| match id.resolve_dependency(path) {
        Ok(absolute) if path.starts_with('/') => Ok(absolute.to_string()),
        Ok(_) => Ok(path.clone()),
        Err(why) => Err(Error::invalid(format!("/dependencies({n})"), why)),
    };
    paths.iter().enumerate().map(read).collect()
}

/// Reads and validates an app. With `partial`, absent members keep their `current` values.
pub(crate) fn read_app(id: &Id, body: &Value, current: Option<&App>, partial: bool, config: &Config) -> Result<App> {
    require_object(body)?;
    // Port definitions that an update only inherits do not count as declared ports.
    let declared_ports = body["portDefinitions"].as_array().map_or(0, Vec::len);
    let names_mem = !body["mem"].is_null();
    let body = current.map_or_else(|| body.clone(), |current| merge(body.clone(), current, partial));
    refuse_csi_volumes(&body)?;
    let (mut app, legacy): (App, Legacy) = (from_value(&body)?, from_value(&body)?);
    for uri in &legacy.uris {
        if app.fetch.len() <= validation::MAX_ITEMS && !app.fetch.iter().any(|artifact| artifact.uri == *uri) {
            let path = uri.split(['?', '#']).next().unwrap_or_default();
            let extract = ARCHIVES.iter().any(|suffix| path.ends_with(suffix));
            app.fetch.push(Artifact { uri: uri.clone(), extract, ..Artifact::default() });
        }
    }
    app.mark_mem(names_mem, current);
    app.args.take_if(|args| args.is_empty());
    app.user.take_if(|user| user.is_empty());
    if let Some(container @ Container { docker: None, .. }) = &mut app.container
        && body["container"]["type"].is_null()
    {
        container.engine = Engine::Mesos;
    }
    drop_if_empty(&mut app.check);
    drop_if_empty(&mut app.resource_limits);
    if let Some(container) = &mut app.container {
        drop_if_empty(&mut container.linux_info);
    }
    app.role = role::canonical(app.role.take(), config);
    if let Some(address) = &legacy.ip_address {
        translate_discovery(&mut app, &address.discovery.ports)?;
    }
    translate_networks(&mut app, legacy.ip_address, config)?;
    complete_networks(&mut app.networks, config);
    translate_ports(&mut app, legacy.ports, declared_ports)?;
    for check in app.health_checks.iter_mut().filter(|check| check.protocol != Protocol::Command && check.port.is_none()) {
        check.port_index.get_or_insert(0);
    }
    for constraint in &mut app.constraints {
        if let Some(operator) = constraint.get_mut(1) {
            operator.make_ascii_uppercase();
        }
    }
    app.dependencies = read_dependencies(id, &app.dependencies)?;
    if app.has_exclusive_volumes() {
        stop_first_by_default(&body["upgradeStrategy"], &mut app.upgrade_strategy);
    }
    if app.is_resident() && body["unreachableStrategy"].is_null() {
        app.unreachable_strategy = UnreachableStrategy::Disabled;
    }
    validation::app(id, &app, &body, config)?;
    Ok(app)
}

pub(crate) fn read_pod(id: &Id, body: &Value, config: &Config) -> Result<Pod> {
    let mut pod: Pod = from_value(body)?;
    complete_networks(&mut pod.networks, config);
    pod.role = role::canonical(pod.role.take(), config);
    drop_if_empty(&mut pod.linux_info);
    for (n, container) in pod.containers.iter_mut().enumerate() {
        drop_if_empty(&mut container.check);
        drop_if_empty(&mut container.resource_limits);
        drop_if_empty(&mut container.linux_info);
        // Marathon requires `resources`, and completes it as it does for an app.
        let (given, defaults) = (&body["containers"][n]["resources"], App::default());
        if given.is_object() && given["cpus"].is_null() {
            container.resources.cpus = defaults.cpus;
        }
        if given.is_object() && given["mem"].is_null() {
            container.resources.mem = defaults.mem;
        }
        container.mark_mem(!given["mem"].is_null());
    }
    for endpoint in pod.containers.iter_mut().flat_map(|container| &mut container.endpoints) {
        endpoint.protocol = canonical_protocol(&endpoint.protocol.join(",")).split(',').map(String::from).collect();
        if pod.networks[0].mode != NetworkMode::Container {
            endpoint.host_port.get_or_insert(0);
        }
    }
    if pod.as_app().is_resident() {
        stop_first_by_default(&body["scheduling"]["upgrade"], &mut pod.scheduling.upgrade);
        if body["scheduling"]["unreachableStrategy"].is_null() {
            pod.scheduling.unreachable_strategy = UnreachableStrategy::Disabled;
        }
    }
    validation::pod(id, &pod, body, config)?;
    Ok(pod)
}

/// The options of a CSI volume have another shape, so reading them would give a misleading error.
fn refuse_csi_volumes(body: &Value) -> Result<()> {
    let mut volumes = body["container"]["volumes"].as_array().into_iter().flatten();
    match volumes.position(|volume| volume["external"]["provider"] == "csi") {
        Some(n) => Err(Error::invalid(
            format!("/container/volumes({n})/external/provider"),
            "CSI is not supported; use dvdi with a Docker volume driver",
        )),
        None => Ok(()),
    }
}

/// `{}` means the same as an absent member, and removes the member in a partial update.
fn drop_if_empty<T: Default + PartialEq>(member: &mut Option<T>) {
    member.take_if(|value| *value == T::default());
}

fn stop_first_by_default(given: &Value, upgrade: &mut UpgradeStrategy) {
    if given["minimumHealthCapacity"].is_null() {
        upgrade.minimum_health_capacity = 0.5;
    }
    if given["maximumOverCapacity"].is_null() {
        upgrade.maximum_over_capacity = 0.0;
    }
}

/// Lays an update over the current app. Clients send back both spellings after editing one, so the edited one wins.
fn merge(mut update: Value, current: &App, partial: bool) -> Value {
    let at = |value: &Value, pointer| value.pointer(pointer).filter(|found| !found.is_null()).cloned();
    let clear = |value: &mut Value, pointer| drop(value.pointer_mut(pointer).map(Value::take));
    let (shown, mut merged) = (write_app(current), if partial { json!(current) } else { json!({}) });
    for (legacy, modern) in SPELLINGS {
        let Some(sent) = at(&update, legacy) else { continue };
        let other = at(&update, modern);
        let is_inherited = partial && !modern.starts_with("/container");
        if sent != "NONE" && Some(sent) == at(&shown, legacy) && (other.is_some() || is_inherited) {
            clear(&mut update, legacy);
        } else if other.is_none() || other == at(&shown, modern) {
            clear(&mut update, modern);
            clear(&mut merged, modern);
        }
    }
    for (given, replaced) in [
        ("/cmd", "/args"),
        ("/args/0", "/cmd"),
        ("/ipAddress", "/networks"),
        ("/ipAddress/discovery/ports/0", "/container/portMappings"),
    ] {
        if at(&update, given).is_some() {
            clear(&mut merged, replaced);
        }
    }
    for (name, value) in update.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null()) {
        merged[name] = value.clone();
    }
    merged
}

/// The ports of `ipAddress.discovery` are container ports without a host port.
fn translate_discovery(app: &mut App, ports: &[DiscoveryPort]) -> Result<()> {
    if ports.is_empty() {
        return Ok(());
    }
    let container = app.container.get_or_insert(Container { engine: Engine::Mesos, ..Container::default() });
    if container.engine == Engine::Docker {
        return Err(Error::invalid("/ipAddress/discovery", "needs the container type MESOS; use container.portMappings"));
    }
    let mapping = |port: &DiscoveryPort| PortMapping {
        container_port: port.number,
        name: port.name.clone(),
        protocol: port.protocol.clone().unwrap_or_else(|| "tcp".into()),
        labels: port.labels.clone(),
        ..PortMapping::default()
    };
    match container.port_mappings.replace(ports.iter().map(mapping).collect()) {
        Some(given) if !given.is_empty() => {
            Err(Error::invalid("/ipAddress/discovery", "cannot be combined with container.portMappings; remove one"))
        }
        _ => Ok(()),
    }
}

fn translate_networks(app: &mut App, ip_address: Option<IpAddress>, config: &Config) -> Result<()> {
    let names_bridge =
        ip_address.as_ref().is_some_and(|address| address.network_name.as_ref() == Some(&config.mesos_bridge_name));
    let docker = app.container.as_mut().and_then(|container| container.docker.as_mut());
    let mode = match docker
        .and_then(|docker| docker.network.take_if(|network| *network != DockerNetwork::None).or(docker.network))
    {
        Some(DockerNetwork::Host | DockerNetwork::None) => NetworkMode::Host,
        Some(DockerNetwork::Bridge) => NetworkMode::Bridge,
        None if ip_address.is_none() => return Ok(()),
        None if names_bridge => NetworkMode::Bridge,
        Some(DockerNetwork::User) | None => NetworkMode::Container,
    };
    if app.networks.is_empty() {
        let IpAddress { network_name, labels, .. } = ip_address.unwrap_or_default();
        let name = if mode == NetworkMode::Container { network_name } else { None };
        app.networks.push(Network { mode, name, labels });
    } else if app.network_mode() != mode {
        return Err(Error::invalid("/networks", "must not specify both container.docker.network and networks"));
    }
    Ok(())
}

fn complete_networks(networks: &mut Vec<Network>, config: &Config) {
    if networks.is_empty() {
        networks.push(Network { mode: NetworkMode::Host, ..Network::default() });
    }
    for network in networks.iter_mut().filter(|network| network.mode == NetworkMode::Container && network.name.is_none()) {
        network.name.clone_from(&config.default_network_name);
    }
}

/// Without host networking, there are at least as many port mappings as `ports` or `declared` port definitions.
fn translate_ports(app: &mut App, ports: Option<Vec<u16>>, declared: usize) -> Result<()> {
    let (mode, name) = (app.network_mode(), Some("default".to_owned()));
    let legacy = app.container.as_mut().and_then(|container| container.docker.as_mut()?.port_mappings.take());
    let modern = app.container.as_mut().and_then(|container| container.port_mappings.take());
    let mappings = either(legacy, modern, |legacy, modern| legacy == modern).ok_or_else(|| {
        Error::invalid("/container/portMappings", "differs from container.docker.portMappings; remove one")
    })?;
    let defined = app.port_definitions.take();
    if mode == NetworkMode::Host {
        let listed =
            ports.map(|ports| ports.into_iter().map(|port| PortDefinition { port, ..PortDefinition::default() }).collect());
        let mut defined = either(listed, defined, |listed, defined| listed.port == defined.port)
            .ok_or_else(|| Error::invalid("/ports", "cannot specify both ports and port definitions"))?
            .unwrap_or_else(|| vec![PortDefinition { name, ..PortDefinition::default() }]);
        for port in &mut defined {
            port.protocol = canonical_protocol(&port.protocol);
        }
        app.port_definitions = Some(defined);
        return Ok(());
    }
    let mut mappings = mappings.unwrap_or_else(|| vec![PortMapping { name, ..PortMapping::default() }]);
    let declared = declared.max(ports.map_or(0, |ports| ports.len()));
    mappings.resize(mappings.len().max(declared), PortMapping::default());
    for mapping in &mut mappings {
        mapping.protocol = canonical_protocol(&mapping.protocol);
        mapping.host_port = mapping.host_port.or((mode == NetworkMode::Bridge).then_some(0));
    }
    app.require_ports = false;
    app.container.get_or_insert(Container { engine: Engine::Mesos, ..Container::default() }).port_mappings = Some(mappings);
    Ok(())
}

/// Picks between two spellings of a list. `None` if they contradict each other.
fn either<T>(legacy: Option<Vec<T>>, modern: Option<Vec<T>>, same: fn(&T, &T) -> bool) -> Option<Option<Vec<T>>> {
    match (legacy, modern) {
        (Some(legacy), Some(modern)) if modern.is_empty() => Some(Some(legacy)),
        (Some(legacy), Some(modern)) if !legacy.is_empty() => {
            (legacy.len() == modern.len() && legacy.iter().zip(&modern).all(|(a, b)| same(a, b))).then_some(Some(modern))
        }
        (legacy, modern) => Some(modern.or(legacy)),
    }
}

fn canonical_protocol(text: &str) -> String {
    text.to_ascii_lowercase().replace(' ', "").replace("tcp,udp", "udp,tcp")
}
