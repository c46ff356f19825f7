//! `/master/trusted-frameworks`: the frameworks to which commands may send their users' requests.
//!
//! Any member of a role can subscribe a framework under any name, so the name alone identifies nothing.

use std::collections::BTreeSet;

use libprocess::http::{Request, Response};
use libprocess::wire::address::escape;
use libprocess::{Node, Role};
use mesos_access::acl::Action;
use mesos_access::security::Security;
use mesos_access::{Approver, Caller};
use mesos_protocol::ids::FrameworkId;
use mesos_protocol::labels::FrameworkLabel;
use serde_json::{Value, json};

use crate::http::framework_proxy;
use crate::http::ui::label;
use crate::state::{Framework, State};

pub(crate) fn frameworks(node: &Node, state: &State, request: &Request) -> Value {
    // `mesos run` has the role operator, and an HTTP scheduler has no node. Under --insecure all nodes have the role Anyone.
    let is_framework_node = |address| matches!(node.peer_role(address), Some(Role::Framework | Role::Anyone));
    let candidates: Vec<&Framework> = match request.query.get("framework_id") {
        Some(id) => FrameworkId::new(id).ok().and_then(|id| state.frameworks.get(&id)).into_iter().collect(),
        None => state.frameworks.values().collect(),
    };
    let is_proxy_disabled = Security::of(node).disabled_endpoints.iter().any(|path| path == framework_proxy::PATH);
    let rules = Approver::on(node);
    // Only ACLs filter the list: a member must find a shared framework that does not use the member's role yet.
    let viewer = rules.for_caller(&Caller::new(Caller::of(request).name(), true));

    let mut trusted = Vec::new();
    let (mut disconnected, mut disconnected_kinds) = (BTreeSet::new(), BTreeSet::new());
    for framework in candidates.into_iter().filter(|framework| viewer.sees_framework(&framework.info)) {
        let info = &framework.info;
        let kind = info.labels.get(FrameworkLabel::Kind.key());
        let owner = rules.for_caller(&Caller::new(info.principal.as_deref(), framework.authentication.holds_key));
        match framework.address.as_ref().filter(|_| framework.connected) {
            Some(address) if owner.serves_all_roles() && is_framework_node(address.node) => trusted.push(json!({
                "id": info.id,
                "name": info.name,
                "kind": kind,
                "principal": info.principal,
                "address": address.node,
                "webui_url": info.webui_url,
                "title": label(info, FrameworkLabel::Title.key()),
                "path": path_on_master(framework, &owner).filter(|_| !is_proxy_disabled),
            })),
            // After a failover, the master learns only at the next subscription who holds the cluster key.
            None if owner.serves_all_roles() || info.principal.is_none() => {
                disconnected.insert(&info.name);
                disconnected_kinds.extend(kind);
            }
            _ => {}
        }
    }
    json!({ "frameworks": trusted, "disconnected": disconnected, "disconnected_kinds": disconnected_kinds })
}

/// Where the master serves a trusted framework's section. Its scripts run there with the rights of the user who opens the page, so
/// the ACLs must not restrict its owner either.
fn path_on_master(framework: &Framework, owner: &Approver) -> Option<String> {
    let info = &framework.info;
    let has_section = info.webui_url.is_some()
        && [FrameworkLabel::Kind.key(), FrameworkLabel::Title.key()].iter().all(|key| label(info, key).is_some());
    let is_unrestricted = framework.authentication.holds_key || owner.acls_only().allows_all(Action::Administer);
    let id = info.id.as_ref().filter(|_| has_section && is_unrestricted)?;
    Some(format!("{}/{}/", framework_proxy::PATH, escape(id.as_str())))
}

/// `/master/peer-frameworks`: the same list for a framework that is itself trusted, and passes its users' requests on.
pub(crate) fn peers(node: &Node, state: &State, request: &Request) -> Response {
    match require_trusted(node, request) {
        Ok(()) => Response::json(&frameworks(node, state, request)),
        Err(refusal) => refusal,
    }
}

/// Admits only frameworks that may act for all roles.
pub(crate) fn require_trusted(node: &Node, request: &Request) -> Result<(), Response> {
    let refusal = "this endpoint is for frameworks with the cluster key or the grant `framework`";
    let Some(role) = request.role else { return Err(Response::error(404, refusal)) };
    let is_framework = role == Role::Framework || (role == Role::Anyone && node.role() == Role::Anyone);
    if !is_framework || !Approver::of(node, request).serves_all_roles() {
        return Err(Response::error(403, refusal));
    }
    Ok(())
}
