//! The parts of the masters' replies that commands read. Older masters lack some members.

use std::{collections::BTreeMap, net::SocketAddr};

use mesos_protocol::{
    resources::{Resource, Resources},
    status::TaskState,
};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use crate::verbatim::Verbatim;

/// The reply to `GET /master/slaves`.
#[derive(Default, Deserialize)]
pub struct Agents {
    #[serde(rename = "slaves")]
    pub registered: Vec<Agent>,
    /// Those that have not reregistered with a new leader.
    #[serde(default, rename = "recovered_slaves")]
    pub recovered: Vec<Agent>,
    #[serde(default, rename = "unreachable_agents")]
    pub(crate) unreachable: Vec<Agent>,
    pub(crate) master_region: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Agent {
    pub id: String,
    pub hostname: String,
    pub active: bool,
    /// It is drained, or makes no offers for another reason that an operator has.
    #[serde(default)]
    pub deactivated: bool,
    #[serde(rename = "agent_address", deserialize_with = "address")]
    pub address: Option<SocketAddr>,
    pub attributes: BTreeMap<String, Attribute>,
    pub domain: Option<Domain>,
    reserved_resources_full: BTreeMap<String, Vec<Value>>,
    unreserved_resources_full: Vec<Value>,
    used_resources_full: Vec<Value>,
}

#[derive(Deserialize)]
#[serde(untagged)]
pub enum Attribute {
    Number(f64),
    Text(String),
}

#[derive(Deserialize)]
pub struct Domain {
    /// The region and the zone.
    pub fault_domain: BTreeMap<String, DomainLevel>,
}

#[derive(Deserialize)]
pub struct DomainLevel {
    pub name: String,
}

impl Agent {
    /// The attribute `name`, or else the host name.
    pub fn name(&self) -> &str {
        match self.attributes.get("name") {
            Some(Attribute::Text(name)) => name,
            _ => &self.hostname,
        }
    }

    pub fn reserved(&self) -> Resources {
        self.reserved_resources_full.values().flatten().filter_map(resource).collect()
    }

    pub fn used(&self) -> Resources {
        self.used_resources_full.iter().filter_map(resource).collect()
    }

    pub fn total(&self) -> Resources {
        let mut total = self.reserved();
        total.extend(self.unreserved_resources_full.iter().filter_map(resource));
        total
    }

    pub fn free(&self) -> Resources {
        let mut free = self.total();
        free.subtract_what_is_there(&self.used());
        free
    }
}

fn resource(json: &Value) -> Option<Resource> {
    let message: mesos_v1::Resource = mesos_v1::json::decode(json.to_string().as_bytes()).ok()?;
    Resource::try_from(message).ok().map(Resource::unallocated)
}

/// An agent that is gone has an empty address, or none.
fn address<'de, D: Deserializer<'de>>(member: D) -> Result<Option<SocketAddr>, D::Error> {
    Ok(Option::<String>::deserialize(member)?.and_then(|text| text.parse().ok()))
}

/// The reply to `GET /master/tasks`.
#[derive(Deserialize)]
pub(super) struct TaskPage {
    pub(super) tasks: Vec<Task>,
}

/// The master's record of a task.
pub type Task = Verbatim<TaskFields>;

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub struct TaskFields {
    pub id: String,
    pub name: String,
    pub state: String,
    pub framework_id: String,
    pub executor_id: String,
    #[serde(rename = "slave_id")]
    pub agent_id: String,
    #[serde(deserialize_with = "address")]
    pub agent_address: Option<SocketAddr>,
    statuses: Vec<Status>,
}

#[derive(Clone, Deserialize)]
struct Status {
    message: Option<String>,
}

impl TaskFields {
    /// Whether the task is in a terminal state.
    pub fn is_over(&self) -> bool {
        self.state.parse().is_ok_and(TaskState::is_terminal)
    }

    pub fn is_unreachable(&self) -> bool {
        self.state == TaskState::Unreachable.name()
    }

    pub fn last_message(&self) -> &str {
        self.statuses.last().and_then(|status| status.message.as_deref()).unwrap_or_default()
    }
}

/// The tasks or frameworks that a search has found.
#[derive(Default, Deserialize)]
pub struct Found {
    pub rows: Vec<Row>,
    pub total: usize,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Row {
    pub id: String,
    pub name: String,
    pub state: String,
    pub framework_id: String,
}

/// The reply to `GET /inspect/connections` or `GET /inspect/cluster`.
#[derive(Deserialize)]
#[serde(untagged)]
pub(super) enum Neighbours {
    Connections(Vec<Connection>),
    Cluster { node: SocketAddr, members: Vec<Member> },
}

#[derive(Deserialize)]
pub(super) struct Connection {
    peer: SocketAddr,
    role: String,
    linked: bool,
}

#[derive(Deserialize)]
pub(super) struct Member {
    node: SocketAddr,
    state: String,
}

impl Neighbours {
    /// Skips operator clients, and executors, which talk only to their agent. A member that is down stays, so that listings say
    /// that it does not answer.
    pub(super) fn nodes(&self) -> Vec<SocketAddr> {
        match self {
            Neighbours::Connections(all) => {
                let daemons = all.iter().filter(|one| one.linked && !["Operator", "Executor"].contains(&one.role.as_str()));
                daemons.map(|one| one.peer).collect()
            }
            Neighbours::Cluster { node, members } => {
                members.iter().filter(|one| one.state != "Left" && one.node != *node).map(|one| one.node).collect()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn named(answer: &Value) -> Vec<String> {
        Neighbours::deserialize(answer).unwrap().nodes().iter().map(SocketAddr::to_string).collect()
    }

    #[test]
    fn task_keeps_its_json_and_is_over_in_a_terminal_state() {
        for (state, is_over) in [("TASK_FINISHED", true), ("TASK_RUNNING", false), ("TASK_UNREACHABLE", false), ("", false)]
        {
            let record = json!({ "state": state, "agent_address": null, "labels": [] });
            let task = Task::deserialize(&record).unwrap();
            assert_eq!(task.is_over(), is_over, "{state}");
            assert_eq!(json!(task), record);
        }
    }

    #[test]
    fn members_and_frameworks_are_inspected() {
        let member = |node: &str, state: &str| json!({ "node": node, "role": "Anyone", "state": state });
        let members = [("10.0.0.1:1", "Alive"), ("10.0.0.2:1", "Alive"), ("10.0.0.3:1", "Down"), ("10.0.0.4:1", "Left")];
        let members = members.map(|(node, state)| member(node, state));
        let cluster = json!({ "node": "10.0.0.1:1", "members": members, "names": [], "groups": [] });
        assert_eq!(named(&cluster), ["10.0.0.2:1", "10.0.0.3:1"], "neither itself nor those that have left");
        let peer = |peer: &str, role: &str, linked: bool| json!({ "peer": peer, "role": role, "linked": linked });
        let connections = json!([
            peer("10.0.0.5:1", "Framework", true),
            peer("10.0.0.6:1", "Framework", false),
            peer("10.0.0.8:1", "Operator", true),
            peer("10.0.0.9:1", "Executor", true),
        ]);
        assert_eq!(named(&connections), ["10.0.0.5:1"]);
    }
}
