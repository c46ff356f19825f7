//! Finds the actor that a user has named.

use std::net::SocketAddr;

use mesos_protocol::messages::task_nodes::{Stage, split_name};

use crate::{
    failure::Failure,
    remote::{Remote, TaskNode, escaped},
    table::printable,
};

/// The nodes that an error lists.
const MAX_SHOWN: usize = 5;

pub(crate) trait LocateActor {
    /// The node and the name of an actor that was typed as `NAME`, `NAME@HOST:PORT` or `NODE/NAME`.
    async fn locate_actor(&self, actor: &str) -> Result<(SocketAddr, String), Failure>;
}

impl LocateActor for Remote {
    async fn locate_actor(&self, actor: &str) -> Result<(SocketAddr, String), Failure> {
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
