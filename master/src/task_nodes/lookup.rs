//! Resolves stable names for programs, and serves `/master/task-nodes` for commands and the web UI.

use std::net::SocketAddr;

use libprocess::{
    Node,
    collections::Collect,
    http::{Request, Response},
};
use mesos_access::{Approver, security::audit};
use mesos_protocol::{
    ids::{AgentId, ExecutorId, FrameworkId},
    messages::task_nodes::{self, AGENT_ROUTE, MASTER_ROUTE, Origin, Refusal, Stage},
};
use serde_json::json;

use super::{
    directory::{Directory, Entry},
    identity::Identity,
    rights,
};

/// The nodes in one listing.
const MAX_LISTED: usize = 1000;

/// The ready nodes with this name, among those that the caller may reach.
pub(super) fn resolve(
    directory: &Directory,
    name: &str,
    may_reach: impl Fn(&Identity) -> bool,
) -> Result<task_nodes::Response, Refusal> {
    let mut found = directory.named(name);
    found.retain(|(_, entry)| may_reach(&entry.identity));
    // A group of mere clients must not make the name of a serving group ambiguous.
    if found.iter().any(|(_, entry)| entry.member.stage == Stage::Ready) {
        found.retain(|(_, entry)| entry.member.stage == Stage::Ready);
    }
    let Some((_, first)) = found.first() else {
        return Err(Refusal::Denied(format!(
            "no actor node that this caller may reach is named {name:.100}; `mesos tree` lists the nodes, and a task \
             reaches another group only through depends_on or mesos.group.reaches, within its role and its framework's principal"
        )));
    };
    let group = first.identity.claims.group.clone();
    if found.iter().any(|(_, entry)| entry.identity.claims.group != group) {
        let roles = found.iter().map(|(_, entry)| entry.identity.role.as_str()).collect_set();
        let fix = match roles.len() {
            1 => {
                format!("their frameworks have different principals, so name a service, as in {name}.SERVICE, or rename one")
            }
            _ => format!("put a role in front, as in {}:{name}", first.identity.role),
        };
        return Err(Refusal::Denied(format!("several groups have nodes named {name}; {fix}")));
    }
    let ready = found.iter().filter(|(_, entry)| entry.member.stage == Stage::Ready);
    Ok(task_nodes::Response::Found { group, nodes: ready.map(|(_, entry)| entry.address).collect() })
}

/// The nodes that the caller may inspect: all, those with `?name=`, or those of one executor.
pub(super) fn list(directory: &Directory, approver: &Approver, request: &Request) -> Result<Response, Response> {
    mesos_http::require_method(request, &["GET"])?;
    let origin = request.query.contains_key("executor_id").then(|| origin_in(request)).transpose()?;
    let mut nodes = match (request.query.get("name"), &origin) {
        (Some(name), _) => directory.named(name),
        (None, Some(origin)) => directory.of_origin(origin).collect(),
        (None, None) => directory.nodes.iter().collect(),
    };
    nodes.retain(|(_, entry)| rights::check(approver, &entry.identity.role).is_ok());
    nodes.sort_by_key(|(_, entry)| (&entry.identity.claims.group, entry.identity.name.len(), &entry.identity.name));
    let row = |(id, Entry { origin, identity, address, member, .. }): &(&String, &Entry)| {
        json!({
            "id": id, "name": identity.name, "role": identity.role, "address": address, "state": member.stage,
            "hostname": identity.hostname, "agent_id": origin.agent_id, "framework_id": origin.framework_id,
            "executor_id": origin.executor_id,
        })
    };
    Ok(Response::json(&json!({ "nodes": Vec::from_iter(nodes.iter().take(MAX_LISTED).map(row)), "total": nodes.len() })))
}

fn origin_in(request: &Request) -> Result<Origin, Response> {
    let id = |name: &str| request.query.get(name).map_or("", String::as_str);
    Ok(Origin {
        agent_id: AgentId::new(id("agent_id")).map_err(mesos_http::invalid)?,
        framework_id: FrameworkId::new(id("framework_id")).map_err(mesos_http::invalid)?,
        executor_id: ExecutorId::new(id("executor_id")).map_err(mesos_http::invalid)?,
    })
}

/// Authorises a request for an endpoint of one node, and returns the node's agent.
pub(super) fn agent_for(directory: &Directory, approver: &Approver, request: &Request) -> Result<SocketAddr, Response> {
    let rest = request.rest.trim_start_matches('/');
    let (id, path) = rest.split_once('/').unwrap_or((rest, ""));
    let unknown = || Response::error(404, &format!("this actor node has ended; {MASTER_ROUTE} lists the nodes"));
    let identity = &directory.nodes.get(id).ok_or_else(unknown)?.identity;
    match path {
        "metrics" => rights::check_metrics(approver, &identity.role)?,
        _ => rights::check(approver, &identity.role)?,
    }
    Ok(identity.agent)
}

pub(super) async fn relay(node: Node, agent: SocketAddr, mut request: Request) -> Result<Response, Response> {
    let rest = request.rest.trim_start_matches('/').to_owned();
    let view = match rest.splitn(3, '/').collect::<Vec<_>>()[..] {
        [_, "inspect", view] | [_, view @ "metrics"] => {
            mesos_http::require_method(&request, &["GET"])?;
            view
        }
        [_, "operate", action] => {
            mesos_http::require_method(&request, &["POST"])?;
            node.require_write(&mut request).await?;
            let key = request.query.get("key").map(|key| format!(" {key:?}")).unwrap_or_default();
            audit(&request, "controlling an actor", format_args!("{rest}{key}"));
            action
        }
        _ => {
            return Err(Response::error(
                404,
                &format!(
                    "use {MASTER_ROUTE}/ID/inspect/VIEW, {MASTER_ROUTE}/ID/metrics or {MASTER_ROUTE}/ID/operate/ACTION"
                ),
            ));
        }
    };
    let path = format!("{AGENT_ROUTE}/{rest}");
    let body = std::mem::take(&mut request.body);
    let inner = Request { method: request.method.clone(), path, query: request.query.clone(), body, ..Request::default() };
    let mut response = node.relay_inspection(agent, view, inner.on_behalf_of(&request)).await;
    // The relay declares every body as JSON.
    if view == "metrics" && response.is_success() {
        response.content_type = "text/plain; version=0.0.4".to_owned();
    }
    Ok(response)
}
