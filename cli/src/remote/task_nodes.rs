//! The actor nodes of tasks. Commands reach them through the leading master, which authorises each request.

use std::{net::SocketAddr, sync::PoisonError};

use libprocess::http::Request;
use mesos_protocol::messages::task_nodes::{MASTER_ROUTE, Stage, split_name};
use serde::Deserialize;

use super::{AGENTS_WITHIN, Remote, escaped};
use crate::{failure::Failure, table::printable};

/// The nodes that an error lists.
const MAX_SHOWN: usize = 5;

#[derive(Clone, Deserialize)]
pub(crate) struct TaskNode {
    id: String,
    pub(crate) name: String,
    pub(crate) role: String,
    pub(crate) hostname: String,
    pub(crate) state: Stage,
    pub(super) address: SocketAddr,
}

#[derive(Deserialize)]
struct Listing {
    nodes: Vec<TaskNode>,
}

impl Remote {
    /// The nodes with this stable name or address, among those that the caller may inspect.
    pub(super) async fn task_nodes_named(&self, name: &str) -> Result<Vec<TaskNode>, Failure> {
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

    /// Empty if the master does not lead, is stuck, or is of an older release.
    pub(super) async fn all_task_nodes(&self, master: SocketAddr) -> Vec<TaskNode> {
        let response = self.node.fetch(master, Request::get(MASTER_ROUTE), AGENTS_WITHIN).await;
        response.map(|response| self.remember(&response.body)).unwrap_or_default()
    }

    /// The stable names of the tasks' nodes. Requests to those addresses then go through the leader.
    pub(crate) async fn task_node_names(&self) -> Vec<(SocketAddr, String)> {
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
    pub(crate) fn task_node(&self, address: SocketAddr) -> Option<TaskNode> {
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

    /// The node and the name of an actor that was typed as `NAME`, `NAME@HOST:PORT` or `NODE/NAME`.
    pub(crate) async fn locate_actor(&self, actor: &str) -> Result<(SocketAddr, String), Failure> {
        let name = crate::commands::actor::name_of(actor, self.master)?;
        if let Some(node) = &self.only_tasks {
            return Ok((only_one(node, self.task_nodes_named(node).await?)?, name));
        }
        let (false, Some((node, name_in_task))) = (self.is_node, split_name(actor)) else { return Ok((self.master, name)) };
        match self.task_nodes_named(node).await {
            Ok(nodes) => Ok((only_one(node, nodes)?, name_in_task.to_owned())),
            // The name of one of the master's actors may have a slash too.
            Err(unknown) => match self.get(self.master, &format!("/inspect/mailbox/{}", escaped(actor))).await {
                Ok(_) => Ok((self.master, name)),
                Err(_) => Err(unknown),
            },
        }
    }
}

/// During an update, the ready node counts before its successor or predecessor.
fn only_one(name: &str, mut nodes: Vec<TaskNode>) -> Result<SocketAddr, Failure> {
    if nodes.iter().any(|node| node.state == Stage::Ready) {
        nodes.retain(|node| node.state == Stage::Ready);
    }
    if let [node] = &nodes[..] {
        return Ok(node.address);
    }
    let distinct_name = |node: &TaskNode| match nodes.iter().filter(|other| other.name == node.name).count() {
        1 => node.name.clone(),
        _ => format!("{} ({} in role {})", node.address, node.name, node.role),
    };
    let names = Vec::from_iter(nodes.iter().take(MAX_SHOWN).map(distinct_name)).join(", ");
    Err(Failure::new(printable(&format!("{name} has {} nodes; name one of them, such as {names}", nodes.len()))))
}
