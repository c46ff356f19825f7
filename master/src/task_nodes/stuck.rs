//! `/master/stuck-actors`: deadlocks, blocked threads, crash loops and conditions, on the nodes that the caller may inspect.

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use libprocess::{
    Node,
    collections::Collect,
    conditions::Condition,
    http::{Request, Response},
    time::millis,
    waits::{self, Graph, Report},
};
use mesos_access::Approver;
use mesos_protocol::messages::task_nodes::AGENT_ROUTE;
use serde_json::json;

use super::{directory::Directory, rights};
use crate::conditions::{MAX_CONDITIONS, MAX_MESSAGE_CHARS};

pub(super) const ROUTE: &str = "/master/stuck-actors";

/// For `?limit=`, which applies to the tasks' nodes and to the daemons separately.
const DEFAULT_LIMIT: usize = 100;
const MAX_LIMIT: usize = 1000;

const NODE_TIMEOUT: Duration = millis(1500);

struct TaskNode {
    id: String,
    name: String,
    agent: SocketAddr,
}

pub(super) struct Survey {
    request: Request,
    limit: usize,
    tasks: BTreeMap<SocketAddr, TaskNode>,
}

impl Survey {
    pub(super) fn new(directory: &Directory, approver: &Approver, request: Request) -> Result<Survey, Response> {
        mesos_http::require_method(&request, &["GET"])?;
        let Ok(limit @ 1..=MAX_LIMIT) = request.query.get("limit").map_or(Ok(DEFAULT_LIMIT), |text| text.parse()) else {
            return Err(Response::error(400, &format!("limit must be a number of nodes from 1 to {MAX_LIMIT}")));
        };
        let mut tasks = BTreeMap::new();
        for (id, entry) in &directory.nodes {
            let identity = &entry.identity;
            if rights::check(approver, &identity.role).is_ok() {
                tasks.insert(entry.address, TaskNode { id: id.clone(), name: identity.name.clone(), agent: identity.agent });
            }
        }
        Ok(Survey { request, limit, tasks })
    }

    /// `modules` are the rows for the daemons' failing modules.
    pub(super) async fn run(self, node: Node, modules: Vec<serde_json::Value>) -> Response {
        let may_inspect_daemons = node.check_read(&self.request, waits::ROUTE).await.is_ok();
        let daemons = if may_inspect_daemons { node.inspectable_daemons() } else { Vec::new() };
        let first = self.tasks.keys().take(self.limit).chain(daemons.iter().take(self.limit)).copied().collect();
        let mut graph = Graph::with_names(self.tasks.iter().map(|(address, task)| (*address, task.name.clone())));
        graph.survey(first, |address| self.report_of(address, &daemons, &node)).await;

        let mut unreachable = Vec::new();
        let mut conditions = if may_inspect_daemons { modules } else { Vec::new() };
        let mut nodes_left_out = 0;
        for address in self.tasks.keys().chain(&daemons) {
            let name = || self.tasks.get(address).map_or_else(|| address.to_string(), |task| task.name.clone());
            match graph.reports.get(address) {
                Some(Ok(report)) => {
                    for Condition { kind, message } in report.conditions.iter().take(MAX_CONDITIONS) {
                        let message = format!("{message:.MAX_MESSAGE_CHARS$}");
                        conditions
                            .push(json!({ "kind": "node", "name": name(), "state": kind.to_string(), "message": message }));
                    }
                }
                Some(Err(error)) => unreachable.push(json!({ "node": name(), "error": error })),
                None => nodes_left_out += 1,
            }
        }
        let findings = graph.findings();
        let steps = findings.iter().flat_map(|finding| &finding.steps);
        let task_nodes = steps.filter_map(|step| Some((step.node, &self.tasks.get(&step.node)?.id))).collect_map();
        Response::json(&json!({
            "findings": findings, "task_nodes": task_nodes, "unreachable": unreachable, "nodes_left_out": nodes_left_out,
            "conditions": conditions,
        }))
    }

    /// A report may name any address, so only known nodes are asked.
    async fn report_of(&self, address: SocketAddr, daemons: &[SocketAddr], node: &Node) -> Result<Report, String> {
        let (to, path) = match self.tasks.get(&address) {
            Some(task) => (task.agent, format!("{AGENT_ROUTE}/{}{}", task.id, waits::ROUTE)),
            None if daemons.contains(&address) => (address, waits::ROUTE.to_owned()),
            None => return Err("it is not among the nodes that you may inspect".to_owned()),
        };
        let response = if to == node.address() {
            node.read_as(&self.request, &path).await
        } else {
            let request = Request::get(&path).on_behalf_of(&self.request);
            node.fetch(to, request, NODE_TIMEOUT).await.map_err(|error| error.to_string())?
        };
        match response.status {
            200 => serde_json::from_slice(&response.body).map_err(|error| format!("its report is invalid: {error}")),
            _ => Err(format!("{:.200}", String::from_utf8_lossy(&response.body).trim())),
        }
    }
}
