//! `/master/scheduler`: finds a framework's leading scheduler by the framework's name.
//!
//! Any member can subscribe a framework under any name. So a trusted framework counts first, and another one only for callers
//! who could have started it themselves.

use libprocess::{
    Node, Role,
    http::{Request, Response},
};
use mesos_access::{Approver, Caller, acl::Action};
use mesos_protocol::{
    labels::FrameworkLabel,
    messages::schedulers::{Location, StackScheduler},
};

use crate::state::{Framework, State};

pub(crate) fn locate(node: &Node, state: &State, request: &Request) -> Result<Response, Response> {
    let name = request.query.get("name").ok_or_else(|| Response::error(400, "name the framework with ?name="))?;
    let rules = Approver::on(node);
    let caller = Caller::of(request);
    let approver = rules.for_caller(&caller);
    let is_trusted = |framework: &Framework| {
        // After a failover, the master learns only at the next subscription who holds the cluster key.
        let holds_key = framework.authentication.holds_key || (!framework.connected && framework.info.principal.is_none());
        rules.for_caller(&Caller::new(framework.info.principal.as_deref(), holds_key)).serves_all_roles()
    };
    let is_callers = |framework: &Framework| match stack_scheduler(framework) {
        Some(scheduler) => approver.allows(Action::RegisterFrameworks, scheduler.role.as_str()),
        None => framework.authentication.verified && framework.info.principal.as_deref() == caller.name(),
    };

    let viewer = approver.acls_only();
    let named =
        state.frameworks.values().filter(|framework| is_named(framework, name) && viewer.sees_framework(&framework.info));
    let (trusted, mut others): (Vec<_>, Vec<_>) = named.partition(|framework| is_trusted(framework));
    others.retain(|framework| is_callers(framework));
    let candidates = if trusted.is_empty() { others } else { trusted };
    let mut leaders = Vec::from_iter(candidates.iter().filter_map(|framework| location(node, framework)));
    // A scheduler of release 0.3.0 that failed before it stored its first id has registered twice.
    leaders.dedup_by_key(|leader| leader.address);
    match &leaders[..] {
        [leader] => Ok(Response::json(leader)),
        [] if candidates.iter().any(|framework| !framework.connected) => Err(Response::error(
            503,
            &format!("no scheduler of {name:.100} leads now; start one, or retry after its failover"),
        )),
        [] => Err(Response::error(
            404,
            &format!("no framework that you may reach is named {name:.100}; see `mesos frameworks`"),
        )),
        several => {
            let ids = Vec::from_iter(several.iter().map(|leader| leader.id.as_str())).join(", ");
            Err(Response::error(409, &format!("several frameworks are named {name:.100}; use one of their ids: {ids}")))
        }
    }
}

fn stack_scheduler(framework: &Framework) -> Option<StackScheduler> {
    StackScheduler::of_principal(framework.info.principal.as_deref()?)
}

/// `name` is the framework's id, its name or `ROLE:NAME`. Only frameworks with a leading actor have a kind.
fn is_named(framework: &Framework, name: &str) -> bool {
    let info = &framework.info;
    let has_role_and_name =
        |(role, name): (&str, &str)| info.name == name && info.roles.iter().any(|own| own.as_str() == role);
    let has_id = info.id.as_ref().is_some_and(|id| id.as_str() == name);
    (has_id || info.name == name || name.rsplit_once(':').is_some_and(has_role_and_name))
        && info.labels.get(FrameworkLabel::Kind.key()).is_some()
}

fn location(node: &Node, framework: &Framework) -> Option<Location> {
    let address = framework.address.as_ref().filter(|_| framework.connected)?.node;
    // Under --insecure all nodes have the role Anyone.
    if !matches!(node.peer_role(address), Some(Role::Framework | Role::Anyone)) {
        return None;
    }
    Some(Location {
        id: framework.info.id.clone()?,
        address,
        actor: framework.info.labels.get(FrameworkLabel::Kind.key())?.to_owned(),
        principal: framework.info.principal.clone(),
    })
}
