//! `/master/foreign-agents`: lists the agents of other clusters, and lets them join. The gate admits only administrators.

use libprocess::http::{Request, Response};
use mesos_protocol::ids::AgentId;
use serde::Deserialize;
use serde_json::json;

use super::redirect;
use crate::master::Master;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Admit {
    agents: Vec<AgentId>,
}

pub(crate) fn list(master: &mut Master, request: &Request) -> Result<Response, Response> {
    if !request.rest.is_empty() {
        return Err(redirect::unserved(request));
    }
    mesos_http::require_method(request, &["GET"])?;
    let waiting = master.state.foreign.iter().filter(|(_, agent)| !agent.is_admitted);
    let agents = waiting.map(|(id, agent)| {
        json!({
            "id": id,
            "hostname": agent.hostname,
            "address": agent.address.node,
            "cluster_id": agent.cluster_id,
            "tasks": agent.tasks,
            "executors": agent.executors,
            "has_reservations": agent.has_reservations,
        })
    });
    Ok(Response::json(&json!({ "agents": Vec::from_iter(agents) })))
}

pub(crate) fn admit(master: &mut Master, request: &Request) -> Result<Response, Response> {
    let Admit { agents } = crate::access::body(request)?;
    if let Some(unknown) = agents.iter().find(|id| !master.state.foreign.contains_key(*id)) {
        let why = format!("the agent {unknown} is not waiting to join; `mesos status` names those that are");
        return Err(Response::error(409, &why));
    }
    for id in &agents {
        mesos_http::security::audit(request, "admitting an agent of another cluster", id);
        master.admit_foreign_agent(id);
    }
    Ok(Response::json(&json!({ "admitted": agents })))
}
