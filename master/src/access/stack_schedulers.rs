//! The users and namespaces of schedulers that have a member's rights. The leader creates such a user when its task enrols.

use std::collections::BTreeSet;

use futures_util::future::BoxFuture;
use libprocess::{
    Node,
    http::{Request, Response},
};
use mesos_access::{Approver, Caller, policy::Grant, security::audit, shares::Capacity};
use mesos_protocol::messages::{
    schedulers::{StackScheduler, split_namespace},
    state::MAX_NAMESPACES,
};
use serde::Deserialize;
use serde_json::json;

use super::{
    Services, body,
    log::{self, CommitError, Entry},
    user_api,
    users::{Change, Edit},
};
use crate::replicated::{Command, Replica, Replicated};

/// As many as all members can have namespaces.
const MAX_USERS: usize = MAX_NAMESPACES / 2;

type Served = BoxFuture<'static, Result<Response, Response>>;

#[derive(Debug, thiserror::Error)]
#[error("cannot add the user {name} for this scheduler: {cause}")]
pub(crate) struct AddUserError {
    name: String,
    cause: CommitError,
}

/// Does nothing if the user exists, so that an administrator can change its grants.
pub(crate) async fn add_user(node: &Node, replica: &Replica, scheduler: &StackScheduler) -> Result<(), AddUserError> {
    let name = scheduler.to_string();
    let exists = || replica.read(|state| state.access.users.get(&name).is_some());
    if !exists() {
        let grants = vec![Grant::Member { role: scheduler.role.clone(), run_as: [scheduler.user.clone()].into() }];
        let time = node.clock().since_epoch().as_millis() as u64;
        let edit = Edit { name: name.clone(), time, change: Change::Add { hash: None, grants } };
        let added = match replica.read(|state| check_new(state, scheduler, &edit)) {
            Ok(()) => log::commit(node, replica, Entry::Users(edit)).await,
            refused => refused,
        };
        match added {
            Ok(()) => tracing::info!(target: "audit", user = name, "adding the user of a stack's scheduler"),
            // Another instance has asked at the same time.
            Err(_) if exists() => {}
            Err(cause) => return Err(AddUserError { name, cause }),
        }
    }
    super::enforce(node, replica);
    Ok(())
}

fn check_new(state: &Replicated, scheduler: &StackScheduler, edit: &Edit) -> Result<(), CommitError> {
    let all = Vec::from_iter(state.access.users.names().filter_map(StackScheduler::of_principal));
    let team = scheduler.role.top_level();
    let held = || all.iter().filter(|other| other.role.top_level() == team).map(|own| (Some(&own.stack), 1)).collect();
    let capacity = Capacity { unit: "frameworks", limit: MAX_USERS, used: all.len(), requested: 1 };
    capacity.check_share(team, held).map_err(CommitError::Refused)?;
    state.access.users.check(edit, &state.identities).map_err(CommitError::Refused)
}

/// Whether the caller may read and delete what this namespace holds.
fn may_repair(state: &Replicated, approver: &Approver, caller: &Caller, namespace: &str) -> bool {
    let owner = state.identities.owners.get(namespace).or(state.access.member_namespaces.get(namespace));
    let could_run = |scheduler| approver.check_scheduler(&scheduler).is_ok();
    let is_administrator = !approver.is_under_policy() || approver.user().is_some_and(|user| user.is_administrator());
    is_administrator
        || owner
            .is_some_and(|owner| caller.name() == Some(owner) || StackScheduler::of_principal(owner).is_some_and(could_run))
}

/// The namespaces that a name can stand for: itself, or else those of stacks with that name.
pub(super) fn namespaces(Services { node, replica, .. }: Services, request: Request) -> Served {
    Box::pin(async move {
        mesos_http::require_method(&request, &["GET"])?;
        let name = request.query.get("name").ok_or_else(|| Response::error(400, "name the framework with ?name="))?;
        let (approver, caller) = (Approver::of(&node, &request), Caller::of(&request));
        let namespaces = replica.read(|state| {
            let stored = state.store.namespaces().map(|(namespace, ..)| namespace);
            let all = stored.chain(state.identities.owners.keys().map(String::as_str));
            let is_of_stack = |namespace: &str| split_namespace(namespace).is_some_and(|(_, stack)| stack == name);
            let mut found = BTreeSet::from_iter(all.filter(|other| other == name || is_of_stack(other)));
            found.retain(|namespace| may_repair(state, &approver, &caller, namespace));
            // A member's read claims a namespace, so an empty one must not hide another.
            let is_stored = |namespace: &&str| state.store.bytes_of(namespace).is_some();
            if found.iter().any(is_stored) {
                found.retain(is_stored);
            }
            if found.contains(name.as_str()) { json!([name]) } else { json!(found) }
        });
        Ok(Response::json(&json!({ "namespaces": namespaces })))
    })
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Forget {
    namespace: String,
}

/// The last step of `mesos framework remove`. It can be repeated.
pub(super) fn forget(services: Services, request: Request) -> Served {
    Box::pin(async move {
        let Forget { namespace } = body(&request)?;
        let Services { node, replica, .. } = &services;
        let (approver, caller) = (Approver::of(node, &request), Caller::of(&request));
        if !replica.read(|state| may_repair(state, &approver, &caller, &namespace)) {
            return Err(Response::error(403, &format!("the namespace {namespace:.100?} is not one of your frameworks'")));
        }
        free_namespace(&services, &request, namespace).await?;
        Ok(Response::json(&json!({})))
    })
}

/// Frees an empty namespace, and removes the user of a stack's scheduler that owns it.
pub(super) async fn free_namespace(services: &Services, request: &Request, namespace: String) -> Result<(), Response> {
    let Services { node, replica, .. } = services;
    let owner = replica.read(|state| {
        if state.store.bytes_of(&namespace).is_some() {
            return Err(Response::error(409, &format!("{namespace:?} is in use; run `mesos framework remove` again")));
        }
        Ok(state.identities.owners.get(&namespace).cloned())
    })?;
    let Some(owner) = owner else { return Ok(()) };
    audit(request, "freeing a framework's namespace", &namespace);
    // Each removed user leaves a revocation, so members must not use those up.
    let removes_user = StackScheduler::of_principal(&owner).is_some()
        && replica.read(|state| state.access.users.get(&owner).is_some() && state.identities.has_spare_revocations());
    if removes_user {
        user_api::edit(services, request, owner, Change::Remove { disable_policy: false }).await?;
    }
    if replica.read(|state| state.access.member_namespaces.contains_key(&namespace)) {
        log::commit(node, replica, Entry::Namespace { name: namespace.clone(), member: None }).await?;
    }
    let disown = Command::Identities(crate::identities::data::Edit::Disown { namespace });
    replica.propose(disown).await.map_err(|error| Response::error(503, &error.to_string()))?;
    Ok(())
}
