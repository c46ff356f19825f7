//! The actor nodes of tasks. Commands reach them through the leading master, which authorises each request.

use std::{net::SocketAddr, sync::PoisonError};

use libprocess::http::Request;
use mesos_protocol::messages::task_nodes::{MASTER_ROUTE, Stage};
use serde::Deserialize;

use super::{AGENTS_WITHIN, Remote, escaped};
use crate::{failure::Failure, table::printable};

#[derive(Clone, Deserialize)]
pub struct TaskNode {
    id: String,
    pub name: String,
    pub role: String,
    pub hostname: String,
    pub state: Stage,
    pub address: SocketAddr,
}

#[derive(Deserialize)]
struct Listing {
    nodes: Vec<TaskNode>,
}

impl Remote {
    /// The nodes with this stable name or address, among those that the caller may inspect.
    pub async fn task_nodes_named(&self, name: &str) -> Result<Vec<TaskNode>, Failure> {
        let response = self.get_optional(&format!("{MASTER_ROUTE}?name={}", escaped(name))).await?;
        let nodes = response.map(|response| self.remember(&response.body)).unwrap_or_default();
        if nodes.is_empty() {
            return Err(Failure::new(printable(&format!(
                "no actor node in your roles is named {name}; `mesos tree` lists the nodes, and a service has them only with \
                 `actors: true`, once its program has called mesos_task::main"
            ))));
        }
        Ok(nodes)
    }

    /// The nodes in the executor of the active task with this id.
    pub async fn nodes_of_task(&self, task_id: &str) -> Result<Vec<TaskNode>, Failure> {
        let tasks = self.tasks(&[("task_id", task_id)]).await?;
        let Some(task) = tasks.iter().find(|task| !task.is_over()) else { return Ok(Vec::new()) };
        // A command task's executor has the task's id.
        let executor_id = if task.executor_id.is_empty() { &task.id } else { &task.executor_id };
        let [agent, framework, executor] = [&task.agent_id, &task.framework_id, executor_id].map(|id| escaped(id));
        let path = format!("{MASTER_ROUTE}?agent_id={agent}&framework_id={framework}&executor_id={executor}");
        Ok(self.get_optional(&path).await?.map(|response| self.remember(&response.body)).unwrap_or_default())
    }

    /// Empty if the master does not lead, or is stuck.
    pub(super) async fn all_task_nodes(&self, master: SocketAddr) -> Vec<TaskNode> {
        let response = self.node.fetch(master, Request::get(MASTER_ROUTE), AGENTS_WITHIN).await;
        response.map(|response| self.remember(&response.body)).unwrap_or_default()
    }

    /// The stable names of the tasks' nodes. Requests to those addresses then go through the leader.
    pub async fn task_node_names(&self) -> Vec<(SocketAddr, String)> {
        let nodes = if self.is_node { Vec::new() } else { self.all_task_nodes(self.master).await };
        nodes.into_iter().map(|node| (node.address, node.name)).collect()
    }

    fn remember(&self, listing: &[u8]) -> Vec<TaskNode> {
        let nodes = serde_json::from_slice(listing).map_or_else(|_| Vec::new(), |listing: Listing| listing.nodes);
        let by_address = nodes.iter().map(|node| (node.address, node.clone())).collect();
        *self.task_nodes.lock().unwrap_or_else(PoisonError::into_inner) = by_address;
        nodes
    }

    /// The node at this address in the last listing.
    pub fn task_node(&self, address: SocketAddr) -> Option<TaskNode> {
        self.task_nodes.lock().unwrap_or_else(PoisonError::into_inner).get(&address).cloned()
    }

    /// Turns a request for a task's node into one for the leader. Others stay as they are.
    pub(super) fn route(&self, at: SocketAddr, request: Request) -> (SocketAddr, Request) {
        match self.task_node(at) {
            Some(node) => {
                (*self.leader(), Request { path: format!("{MASTER_ROUTE}/{}{}", node.id, request.path), ..request })
            }
            None => (at, request),
        }
    }
}
