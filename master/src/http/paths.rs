//! The paths that only the leader serves, and their other spellings.
//!
//! Actors register routes under `/master`. Every other spelling is an alias, so one firewall rule covers them all, and a
//! follower redirects them all through its `/master` route.

use libprocess::{Node, http::calls};
use mesos_protocol::messages::task_nodes::MASTER_CALL_ROUTE;

pub(crate) const API: &str = "/master/api/v1";
pub(crate) const KILL: &str = "/master/kill";
pub(crate) const FOREIGN_AGENTS: &str = "/master/foreign-agents";
pub(crate) const ADMIT: &str = "/master/foreign-agents/admit";

/// A legacy read endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Endpoint {
    State,
    StateSummary,
    Tasks,
    Slaves,
    Frameworks,
    Offers,
    /// `/master/ui/*`.
    Ui,
}

pub(super) const READS: [(&str, Endpoint, &str); 6] = [
    ("/master/state", Endpoint::State, "everything: agents, frameworks, tasks, offers"),
    ("/master/state-summary", Endpoint::StateSummary, "agents and frameworks, with task counts"),
    ("/master/tasks", Endpoint::Tasks, "tasks; ?limit=&offset=&order=&framework_id=&task_id="),
    ("/master/slaves", Endpoint::Slaves, "agents; ?slave_id="),
    ("/master/frameworks", Endpoint::Frameworks, "frameworks; ?framework_id="),
    ("/master/offers", Endpoint::Offers, "outstanding offers"),
];

/// These also answer with the suffix `.json`.
const WITH_SUFFIX: &[&str] = &["/state", "/state-summary", "/tasks", "/slaves", "/frameworks", "/offers", "/roles"];

const OTHERS: &[&str] = &[
    "/api/v1",
    "/api/v1/scheduler",
    "/create-volumes",
    "/destroy-volumes",
    "/drain",
    "/foreign-agents",
    "/foreign-agents/admit",
    "/kill",
    "/machine/down",
    "/machine/up",
    "/maintenance/schedule",
    "/maintenance/status",
    "/quota",
    "/reserve",
    "/teardown",
    "/trusted-frameworks",
    "/unreserve",
    "/weights",
    "/why",
];

pub(crate) fn add_aliases(node: &Node) {
    for path in WITH_SUFFIX.iter().chain(OTHERS) {
        node.alias_route(path, &format!("/master{path}"));
    }
    for path in WITH_SUFFIX {
        for prefix in ["", "/master"] {
            node.alias_route(&format!("{prefix}{path}.json"), &format!("/master{path}"));
        }
    }
    node.alias_route(calls::ROUTE, MASTER_CALL_ROUTE);
    // As in DC/OS.
    node.alias_route("/service", super::framework_proxy::PATH);
    for path in ["/flags", "/health"] {
        node.alias_route(&format!("/master{path}"), path);
    }
    for name in ["browse", "debug", "download", "read"] {
        node.alias_route(&format!("/files/{name}.json"), &format!("/files/{name}"));
    }
}

/// Whether a leader that has recovered serves this path.
pub(super) fn is_known(path: &str) -> bool {
    let known = |path: &str| WITH_SUFFIX.contains(&path) || OTHERS.contains(&path) || path.starts_with("/quota/");
    let for_ui = |path: &str| {
        ["/actors", "/agent/", "/call/", "/framework/", "/stuck-actors", "/task-nodes", "/terminal", "/ui/"]
            .iter()
            .any(|start| path.starts_with(start))
    };
    path.strip_prefix("/master").is_some_and(|path| known(path) || for_ui(path))
}
