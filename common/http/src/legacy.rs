//! The JSON of the endpoints that predate the v1 API, such as `/state`.
//!
//! Tasks and resources are serialised without an intermediate [`Value`], because a response can hold very many.

use std::collections::BTreeMap;

use libprocess::http::{Request, Response};
use mesos_protocol::agent::Domain;
use mesos_protocol::attributes::{Attribute, AttributeValue, Attributes};
use mesos_protocol::container::{ContainerStatus, IpAddress, NetworkInfo};
use mesos_protocol::executor::ExecutorInfo;
use mesos_protocol::framework::{FrameworkCapability, FrameworkInfo};
use mesos_protocol::ids::ContainerId;
use mesos_protocol::resources::{Amount, Name, Resource, Resources};
use mesos_protocol::status::TaskStatus;
use mesos_protocol::task::{CommandInfo, Task};
use mesos_protocol::values::{Label, Labels, Scalar};
use serde::ser::{Serialize, SerializeMap, Serializer};
use serde_json::{Value, json};

use crate::model::{self, Detail};

/// Wraps a JSON response in the function that `?jsonp=` names, if any.
pub fn jsonp(request: &Request, response: Response) -> Response {
    jsonp_function(request).map_or_else(|refusal| refusal, |function| wrap_jsonp(function, response))
}

/// The function that `?jsonp=` names. Fails with 400 or 403.
pub fn jsonp_function(request: &Request) -> Result<Option<&str>, Response> {
    let Some(function) = request.query.get("jsonp").filter(|name| !name.is_empty()) else { return Ok(None) };
    if !function.chars().all(|c| c.is_ascii_alphanumeric() || "_$.".contains(c)) {
        return Err(Response::error(400, "jsonp must be a function name"));
    }
    // Otherwise any web page could read the cluster's state through its visitor's browser.
    if request.headers.get("sec-fetch-site").is_some_and(|site| !matches!(site.as_str(), "same-origin" | "none")) {
        return Err(Response::error(403, "jsonp is refused for pages of another origin; serve both through one proxy"));
    }
    Ok(Some(function))
}

/// Wraps a successful JSON response in a call of the result of [`jsonp_function`].
pub fn wrap_jsonp(function: Option<&str>, response: Response) -> Response {
    let is_json = response.status == 200 && response.content_type == "application/json" && response.stream.is_none();
    match function.filter(|_| is_json) {
        Some(function) => Response::bytes("text/javascript", [function.as_bytes(), b"(", &response.body, b");"].concat()),
        None => response,
    }
}

/// A v1 message as a JSON value.
pub fn message(message: &dyn mesos_v1::Message) -> Value {
    serde_json::from_slice(&mesos_v1::json::encode(message)).unwrap_or_default()
}

/// Adds the members of `more` to `object`, except those that are `null`.
pub fn merge(mut object: Value, more: Value) -> Value {
    if let (Some(object), Value::Object(more)) = (object.as_object_mut(), more) {
        object.extend(more.into_iter().filter(|(_, value)| !value.is_null()));
    }
    object
}

/// Sums by name. `cpus`, `disk`, `gpus` and `mem` are always present; revocable resources appear as `<name>_revocable`.
pub fn resources(resources: &Resources) -> impl Serialize {
    Sums(resources)
}

struct Sums<'a>(&'a Resources);

impl Serialize for Sums<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        let mut write = |resources: &Resources, always: &[Name], suffix: &str| -> Result<(), S::Error> {
            for name in always.iter().chain(resources.names().filter(|name| !always.contains(name))) {
                map.serialize_key(&format_args!("{name}{suffix}"))?;
                match resources.iter().find(|resource| resource.name() == name).map(Resource::amount) {
                    Some(Amount::Ranges(_)) => map.serialize_value(&resources.ranges(name).to_string())?,
                    Some(Amount::Set(_)) => map.serialize_value(&resources.items(name).to_string())?,
                    _ => map.serialize_value(&resources.scalar(name).unwrap_or_default().as_f64())?,
                }
            }
            Ok(())
        };
        let always = [Name::CPUS, Name::DISK, Name::GPUS, Name::MEM];
        if self.0.iter().any(Resource::is_revocable) {
            write(&self.0.non_revocable(), &always, "")?;
            write(&self.0.revocable(), &[], "_revocable")?;
        } else {
            write(self.0, &always, "")?;
        }
        map.end()
    }
}

/// Complete resource objects, for the `*_resources_full` members.
pub fn resources_full(resources: &Resources) -> Value {
    model::resources(resources).iter().map(|resource| message(resource)).collect()
}

/// Sums of the reserved resources, by role.
pub fn reserved(total: &Resources) -> Value {
    total.reservations().iter().map(|(role, part)| (role.to_string(), json!(resources(part)))).collect()
}

/// Complete objects of the reserved resources, by role.
pub fn reserved_full(total: &Resources) -> Value {
    total.reservations().iter().map(|(role, part)| (role.to_string(), resources_full(part))).collect()
}

/// The role that resources are allocated to.
pub fn role(resources: &Resources) -> &str {
    resources.iter().find_map(Resource::allocated_to).map_or("*", |role| role.as_str())
}

/// Values by name.
pub fn attributes(attributes: &Attributes) -> Value {
    let value = |attribute: &Attribute| match attribute.value() {
        AttributeValue::Scalar(scalar) => json!(scalar.as_f64()),
        AttributeValue::Ranges(ranges) => json!(ranges.to_string()),
        AttributeValue::Text(text) => json!(&**text),
    };
    attributes.iter().map(|attribute| (attribute.name(), value(attribute))).collect()
}

/// A fault domain.
pub fn domain(domain: &Domain) -> Value {
    message(&mesos_v1::DomainInfo::from(domain))
}

/// A list of labels, or `None` if there are none.
pub fn labels(labels: &Labels) -> Option<Value> {
    let label = |label: &Label| merge(json!({ "key": label.key }), json!({ "value": label.value }));
    (!labels.is_empty()).then(|| labels.iter().map(label).collect())
}

/// The members of a framework that masters and agents both show.
pub fn framework(info: &FrameworkInfo) -> Value {
    let multi_role = info.has(FrameworkCapability::MultiRole) || info.roles.len() > 1;
    let always = json!({
        "id": info.id,
        "name": info.name,
        "user": info.user,
        "hostname": info.hostname.as_deref().unwrap_or(""),
        "failover_timeout": info.failover_timeout.as_secs_f64(),
        "checkpoint": info.checkpoint,
    });
    let role = (!multi_role).then(|| info.roles.first().map_or("*", |role| role.as_str()));
    merge(always, json!({ "principal": info.principal, "role": role, "roles": multi_role.then_some(&info.roles) }))
}

/// A command.
pub fn command(command: &CommandInfo, detail: Detail) -> Value {
    let command = model::command(command, detail);
    let uris: Value = command.uris.iter().map(|uri| json!({ "value": uri.value, "executable": uri.executable })).collect();
    merge(
        json!({ "shell": command.shell, "argv": command.arguments, "uris": uris }),
        json!({ "value": command.value, "environment": command.environment.as_ref().map(|all| message(all)) }),
    )
}

/// An executor's description.
pub fn executor(info: &ExecutorInfo, detail: Detail) -> Value {
    let detail = detail.for_command_of(info);
    let always = json!({
        "executor_id": info.executor_id,
        "name": info.name.as_deref().unwrap_or(""),
        "framework_id": info.framework_id,
        "command": info.command.as_ref().map_or_else(|| json!({ "argv": [], "uris": [] }), |info| command(info, detail)),
        "resources": resources(&info.resources),
        "role": role(&info.resources),
    });
    merge(always, json!({ "labels": labels(&info.labels), "type": info.kind.map(|kind| kind.name()) }))
}

/// A task, with the members and values that Apache Mesos gives.
pub fn task(task: &Task, detail: Detail) -> TaskJson<'_> {
    let limit = |amount: Scalar| if amount == Scalar::MAX { json!("Infinity") } else { json!(amount.as_f64()) };
    TaskJson {
        id: task.task_id.as_str(),
        name: &task.name,
        framework_id: task.framework_id.as_str(),
        executor_id: task.executor_id.as_ref().map_or("", |id| id.as_str()),
        slave_id: task.agent_id.as_str(),
        state: task.state.name(),
        resources: Sums(&task.resources),
        role: role(&task.resources),
        statuses: task.statuses.iter().map(|status| StatusJson { status, causes: false }).collect(),
        limits: task.limits.iter().map(|(name, amount)| (name.as_str(), limit(amount))).collect(),
        user: task.user.as_deref(),
        labels: labels(&task.labels),
        discovery: task.discovery.as_deref().map(|info| message(&mesos_v1::DiscoveryInfo::from(info))),
        container: task.container.as_deref().map(|info| message(&model::container(info, detail))),
        health_check: task.health_check.as_deref().map(|check| message(&model::health_check(check, detail))),
        agent_address: None,
    }
}

/// The serialisable result of [`task`].
#[derive(serde::Serialize)]
pub struct TaskJson<'a> {
    id: &'a str,
    name: &'a str,
    framework_id: &'a str,
    executor_id: &'a str,
    slave_id: &'a str,
    state: &'a str,
    resources: Sums<'a>,
    role: &'a str,
    statuses: Vec<StatusJson<'a>>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    limits: BTreeMap<&'a str, Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    labels: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    discovery: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    container: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    health_check: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    agent_address: Option<std::net::SocketAddr>,
}

impl TaskJson<'_> {
    /// Adds `reason`, `source` and `message` to each status.
    #[must_use]
    pub fn with_causes(mut self) -> Self {
        self.statuses.iter_mut().for_each(|status| status.causes = true);
        self
    }

    /// With the task's id as the `executor_id` of a command task, for which Apache Mesos gives an empty one.
    #[must_use]
    pub fn with_command_executor(mut self) -> Self {
        if self.executor_id.is_empty() {
            self.executor_id = self.id;
        }
        self
    }

    /// With what Apache Mesos lacks: causes, the agent's address and all `labels`.
    #[must_use]
    pub fn extended(self, labels: &Labels, agent_address: Option<std::net::SocketAddr>) -> Self {
        TaskJson { labels: Some(json!(labels.iter().as_slice())), agent_address, ..self }.with_causes()
    }
}

struct StatusJson<'a> {
    status: &'a TaskStatus,
    causes: bool,
}

impl Serialize for StatusJson<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (status, mut map) = (self.status, serializer.serialize_map(None)?);
        map.serialize_entry("state", status.state.name())?;
        map.serialize_entry("timestamp", &status.timestamp.unwrap_or_default().as_secs_f64())?;
        optional(&mut map, "labels", labels(&status.labels))?;
        optional(&mut map, "container_status", status.container_status.as_deref().map(Direct))?;
        optional(&mut map, "healthy", status.healthy)?;
        if self.causes {
            optional(&mut map, "reason", status.reason.map(|reason| reason.name()))?;
            optional(&mut map, "source", status.source.map(|source| source.name()))?;
            optional(&mut map, "message", status.message.as_deref())?;
        }
        map.end()
    }
}

fn optional<M: SerializeMap>(map: &mut M, name: &str, value: Option<impl Serialize>) -> Result<(), M::Error> {
    value.map_or(Ok(()), |value| map.serialize_entry(name, &value))
}

/// Gives the same JSON as [`message`] without parsing it, for the container status that nearly every task has.
struct Direct<'a, T>(&'a T);

fn direct_list<T>(items: &[T]) -> Option<Vec<Direct<'_, T>>> {
    (!items.is_empty()).then(|| items.iter().map(Direct).collect())
}

impl Serialize for Direct<'_, ContainerStatus> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        optional(&mut map, "container_id", self.0.container_id.as_ref().map(Direct))?;
        optional(&mut map, "network_infos", direct_list(&self.0.networks))?;
        optional(&mut map, "cgroup_info", self.0.net_cls_classid.map(|id| json!({ "net_cls": { "classid": id } })))?;
        optional(&mut map, "executor_pid", self.0.executor_pid)?;
        map.end()
    }
}

impl Serialize for Direct<'_, ContainerId> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("value", self.0.name())?;
        optional(&mut map, "parent", self.0.parent().as_ref().map(Direct))?;
        map.end()
    }
}

impl Serialize for Direct<'_, NetworkInfo> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let NetworkInfo { ip_addresses, name, groups, labels, port_mappings } = self.0;
        if !(groups.is_empty() && labels.is_empty() && port_mappings.is_empty()) {
            return message(&mesos_v1::NetworkInfo::from(self.0)).serialize(serializer);
        }
        let mut map = serializer.serialize_map(None)?;
        optional(&mut map, "ip_addresses", direct_list(ip_addresses))?;
        optional(&mut map, "name", name.as_deref())?;
        map.end()
    }
}

impl Serialize for Direct<'_, IpAddress> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("protocol", self.0.protocol.name())?;
        optional(&mut map, "ip_address", self.0.ip.as_deref())?;
        map.end()
    }
}

#[cfg(test)]
mod tests {
    use mesos_protocol::container::Secret;
    use mesos_protocol::task::{Variable, VariableValue};

    use super::*;

    #[test]
    fn container_status_matches_the_v1_api() {
        let expected = json!({
            "container_id": { "value": "b", "parent": { "value": "a" } },
            "network_infos": [{ "ip_addresses": [{ "protocol": "IPv4", "ip_address": "10.0.0.1" }], "name": "n" }, { "groups": ["g"] }],
            "cgroup_info": { "net_cls": { "classid": 3 } },
            "executor_pid": 7,
        });
        let status: mesos_v1::ContainerStatus = mesos_v1::json::decode(expected.to_string().as_bytes()).unwrap();
        assert_eq!(json!(Direct(&ContainerStatus::try_from(status).unwrap())), expected);
    }

    #[test]
    fn sums_resources_by_name() {
        let total: Resources = "cpus:2;cpus(eng):1;ports:[1-3];ports(eng):[4-5]".parse().unwrap();
        assert_eq!(
            serde_json::to_string(&resources(&total.with(Resource::cpus(4).revocable(true)))).unwrap(),
            r#"{"cpus":3.0,"disk":0.0,"gpus":0.0,"mem":0.0,"ports":"[1-5]","cpus_revocable":4.0}"#
        );
    }

    #[test]
    fn full_resources_have_both_reservation_formats() {
        let cpus = &reserved_full(&"cpus:2;cpus(eng):1".parse().unwrap())["eng"][0];
        assert_eq!((&cpus["role"], &cpus["reservations"]), (&json!("eng"), &json!([{ "type": "STATIC", "role": "eng" }])));
    }

    #[test]
    fn hides_secrets() {
        let mut info = CommandInfo::shell("true").env("PLAIN", "visible");
        let value = VariableValue::Secret(Secret::Value(b"abc".to_vec().into()));
        info.environment.push(Variable { name: "KEY".into(), value });
        let full = command(&info, Detail::Full).to_string();
        assert!(full.contains("visible") && full.contains("KEY") && !full.contains("YWJj"), "{full}");
        assert!(!command(&info, Detail::Restricted).to_string().contains("visible"));
    }

    #[test]
    fn jsonp_checks_name_and_origin() {
        let wrap = |request: &Request| jsonp(request, Response::json(&1));
        let mut request = Request::get("/state?jsonp=a.b");
        assert_eq!(wrap(&request).body, b"a.b(1);");
        assert_eq!(wrap(&Request::get("/state?jsonp=a()")).status, 400);
        request.headers.insert("sec-fetch-site".into(), "cross-site".into());
        assert_eq!(wrap(&request).status, 403);
    }
}
