//! Finds the actor that a user has named.

use std::net::SocketAddr;

use libprocess::{http::Request, time::secs};
use mesos_protocol::messages::{
    schedulers::Location,
    task_nodes::{Stage, split_name},
};

use crate::{
    commands::list,
    failure::Failure,
    identity::Identity,
    keyed,
    remote::{ANSWER_MAX, Remote, Scheduler, TaskNode, all, escaped},
    table::printable,
};

/// The nodes that an error lists.
const MAX_SHOWN: usize = 5;

pub(crate) trait LocateActor {
    /// The node and the name of an actor that was typed as `NAME`, `NAME@HOST:PORT` or `NODE/NAME`. `NODE` may be a
    /// framework.
    async fn locate_actor(&self, actor: &str) -> Result<(SocketAddr, String), Failure>;
}

impl LocateActor for Remote {
    async fn locate_actor(&self, actor: &str) -> Result<(SocketAddr, String), Failure> {
        let name = crate::commands::actor::name_of(actor, self.master)?;
        if let Some(node) = &self.only_tasks {
            return locate_among(self, node, self.task_nodes_named(node).await?, &name).await;
        }
        if self.is_node {
            return Ok((self.master, name));
        }
        let Some((node, name_in_task)) = split_name(actor) else { return locate_plain(self, name).await };
        let mut unknown = None;
        match self.scheduler_named(node).await {
            Scheduler::Leading(Location { address, .. }) => match self.get(address, &mailbox_path(name_in_task)).await {
                Ok(_) => return Ok((address, name_in_task.to_owned())),
                Err(failure) => match locate_task(self, name_in_task).await {
                    Some(found) => return Ok(found),
                    None => unknown = Some(failure),
                },
            },
            Scheduler::Absent(failure) | Scheduler::Ambiguous(failure) => unknown = Some(failure),
            Scheduler::Unknown => {}
        }
        let unknown = match self.task_nodes_named(node).await {
            Ok(nodes) => return locate_among(self, node, nodes, name_in_task).await,
            Err(no_nodes) => unknown.unwrap_or(no_nodes),
        };
        // What looked like the colon after a role may be part of a key, as in `crawler/page/http://host`.
        if let Some((stack, name_in_task)) = actor.split_once('/')
            && stack != node
            && let Ok(nodes) = self.task_nodes_named(stack).await
        {
            return locate_among(self, stack, nodes, name_in_task).await;
        }
        // The name of one of the master's actors may have a slash too.
        match self.get(self.master, &mailbox_path(actor)).await {
            Ok(_) => Ok((self.master, name)),
            Err(_) => Err(unknown),
        }
    }
}

/// One of the master's actors, or else the leading actor of a framework, or the actor of a typed task.
async fn locate_plain(cluster: &Remote, name: String) -> Result<(SocketAddr, String), Failure> {
    if !is_member(cluster).await {
        let response = cluster.node.fetch(cluster.master, Request::get(&mailbox_path(&name)), ANSWER_MAX).await;
        if !response.is_ok_and(|response| matches!(response.status, 403 | 404)) {
            return Ok((cluster.master, name));
        }
    }
    match cluster.scheduler_named(&name).await {
        Scheduler::Leading(Location { address, actor, .. }) => Ok((address, actor)),
        Scheduler::Absent(failure) | Scheduler::Ambiguous(failure) => Err(failure),
        Scheduler::Unknown => Ok(locate_task(cluster, &name).await.unwrap_or((cluster.master, name))),
    }
}

/// The master would log a member's request for one of its actors as denied. A master in trouble must not delay its inspection.
async fn is_member(cluster: &Remote) -> bool {
    let identity = cluster.node.within(secs(1), Identity::of(cluster)).await.and_then(Result::ok);
    identity.and_then(|identity| identity.user?.as_member()).is_some()
}

/// The actor that has the id of its task.
async fn locate_task(cluster: &Remote, task_id: &str) -> Option<(SocketAddr, String)> {
    let node = cluster.nodes_of_task(task_id).await.ok()?.pop()?;
    Some((node.address, task_id.to_owned()))
}

/// The nodes that the start of a name selects.
pub(crate) struct Nodes {
    /// Their stable name or address. `None` for a node that belongs to no task.
    pub(crate) name: Option<String>,
    pub(crate) addresses: Vec<SocketAddr>,
}

/// Splits `[ROLE:]NODES[/REST]`. If the command has named its node in another way, all of it is the rest.
pub(crate) async fn split_nodes<'a>(cluster: &Remote, name: &'a str) -> Result<(Nodes, &'a str), Failure> {
    if cluster.is_node {
        return Ok((Nodes { name: None, addresses: vec![cluster.master] }, name));
    }
    let find = async |name: &str| {
        let addresses = cluster.task_nodes_named(name).await?.iter().map(|node| node.address).collect();
        Ok::<_, Failure>(Nodes { name: Some(name.to_owned()), addresses })
    };
    if let Some(nodes) = &cluster.only_tasks {
        return Ok((find(nodes).await?, name));
    }
    // A role may have slashes, and a key may have a colon.
    let (first, rest) = name.split_once('/').unwrap_or((name, ""));
    match find(first).await {
        Ok(nodes) => Ok((nodes, rest)),
        Err(unknown) if name.contains(':') => {
            let (with_role, rest) = split_name(name).unwrap_or((name, ""));
            Ok((find(with_role).await.map_err(|_| unknown)?, rest))
        }
        Err(unknown) => Err(unknown),
    }
}

fn mailbox_path(actor: &str) -> String {
    format!("/inspect/mailbox/{}", escaped(actor))
}

/// A keyed actor is looked for on all `nodes`. For any other actor, their `name` must select one node.
async fn locate_among(
    cluster: &Remote,
    name: &str,
    mut nodes: Vec<TaskNode>,
    actor: &str,
) -> Result<(SocketAddr, String), Failure> {
    if is_keyed(cluster, &nodes, actor).await {
        nodes = running_key(cluster, name, nodes, actor).await?;
    }
    Ok((only_one(name, nodes)?, actor.to_owned()))
}

async fn is_keyed(cluster: &Remote, nodes: &[TaskNode], actor: &str) -> bool {
    let Some((type_name, _key)) = actor.split_once('/') else { return false };
    let addresses = Vec::from_iter(nodes.iter().map(|node| node.address));
    let state = keyed::read_state(cluster, &addresses).await.unwrap_or_default();
    list(&state, "types").any(|keyed_type| keyed_type["name"] == type_name)
}

/// The nodes on which a keyed actor is awake, ready or not. Fails if there is none.
async fn running_key(cluster: &Remote, name: &str, nodes: Vec<TaskNode>, actor: &str) -> Result<Vec<TaskNode>, Failure> {
    // A node refuses `..` in a path. It ignores a final slash, and would reply for another key.
    if actor.ends_with('/') || actor.split('/').any(|segment| segment == "..") {
        return Err(Failure::new(printable(&format!(
            "{actor} cannot be inspected by name, because it ends with a slash or has the segment `..`; \
             `mesos top {name} --json` shows its queue, and `mesos keys show` its data"
        ))));
    }
    let path = mailbox_path(actor);
    let replies = all(nodes.iter().map(|node| cluster.json_if_found(node.address, &path))).await;
    let mut running = Vec::new();
    let mut unanswered = String::new();
    for (node, reply) in nodes.into_iter().zip(replies) {
        match reply {
            Ok(Some(_)) => running.push(node),
            Ok(None) => {}
            Err(failure) => unanswered = format!("; {} could not be asked: {}", node.name, failure.why),
        }
    }
    if running.is_empty() {
        return Err(Failure::new(printable(&format!(
            "{actor} is not running in {name}, so it may be asleep; its next message starts it on its partition's leader, \
             and `mesos exits {name}` shows whether it has failed{unanswered}"
        ))));
    }
    Ok(running)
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
