//! Keeps principals to their own namespaces, and other frameworks out of what a member has written.

use mesos_access::{balancers, shares::Capacity};
use mesos_protocol::ids::FrameworkId;
use mesos_protocol::messages::schedulers::StackScheduler;
use mesos_protocol::messages::state::{MAX_NAMESPACES, MAX_TOTAL_BYTES, Request, StateError};

use crate::access::framework_ids::Stamp;
use crate::access::log::Entry;
use crate::identities::data::Edit;
use crate::replicated::Replicated;

/// Members together get half of the store, so that they cannot starve shared frameworks.
const MAX_MEMBER_NAMESPACES: usize = MAX_NAMESPACES / 2;
const MAX_MEMBER_BYTES: usize = MAX_TOTAL_BYTES / 2;

/// Where the driver's election stores the id of its framework.
const FRAMEWORK_ID_KEY: &str = "framework_id";

#[derive(Debug)]
pub(super) enum Client {
    /// A user that may not act for all roles.
    Member(String),
    /// Another principal that is kept to its own namespaces.
    Owner(String),
    /// A user on an operator's node who could run the stack whose scheduler owns the namespace.
    Teammate(String),
    /// An administrator or key holder on an operator's node.
    Operator,
    /// A key holder on another node.
    Unconfined,
    /// A load balancer, in the namespace that all of them share.
    Balancer,
}

/// What must be committed before a request is served.
pub(super) enum Prerequisite {
    Claim(Edit),
    Access(Entry),
}

type Decision = Result<Option<Prerequisite>, String>;

/// `has_uncommitted` tells whether writes to the namespace are queued or in flight.
pub(super) fn decide(
    state: &Replicated,
    client: &Client,
    namespace: &str,
    request: &Request,
    has_uncommitted: impl Fn() -> bool,
) -> Result<Option<Prerequisite>, StateError> {
    let is_empty = || state.store.bytes_of(namespace).is_none() && !has_uncommitted();
    let decision = match (client, state.identities.owners.get(namespace)) {
        (Client::Balancer, _) => Ok(None),
        _ if belongs_to_masters(namespace) => for_masters_records(client, namespace, request),
        (Client::Teammate(_), _) if only_reads_or_deletes(request) => Ok(None),
        (Client::Teammate(_), _) => Err(format!("only its stack's scheduler may write to the namespace {namespace:?}")),
        (Client::Member(name) | Client::Owner(name), Some(owner)) if name != owner => Err(format!(
            "the namespace {namespace:?} belongs to another principal than {name}; use another namespace or its owner's \
             token, or run `mesos cluster disown {namespace} --to {name}`"
        )),
        (Client::Member(name), _) => for_member(state, name, namespace, request, is_empty),
        _ => for_others(state, client, namespace, request, is_empty),
    };
    decision.map_err(StateError::Invalid)
}

/// Whether the masters keep their own records, or those of the load balancers, in this namespace.
pub(crate) fn belongs_to_masters(namespace: &str) -> bool {
    [
        crate::usage::NAMESPACE,
        crate::access::call_tokens::NAMESPACE,
        crate::access::logouts::NAMESPACE,
        crate::access::withdrawals::NAMESPACE,
        crate::access::secrets::generated::NAMESPACE,
        crate::handover::record::NAMESPACE,
        balancers::NAMESPACE,
    ]
    .contains(&namespace)
}

/// No framework writes these records. Operators may read and delete them.
fn for_masters_records(client: &Client, namespace: &str, request: &Request) -> Decision {
    if matches!(client, Client::Operator) && only_reads_or_deletes(request) {
        return Ok(None);
    }
    Err(format!("the namespace {namespace:?} holds the masters' own records; use another namespace"))
}

fn for_member(state: &Replicated, name: &str, namespace: &str, request: &Request, is_empty: impl Fn() -> bool) -> Decision {
    let written = &state.access.member_namespaces;
    let is_owned = state.identities.owners.contains_key(namespace);
    let has_written = written.get(namespace).is_some_and(|member| member == name);
    if is_owned && has_written {
        return check_share(state, name, request).map(|()| None);
    }
    if !is_owned {
        if !has_written && !is_empty() {
            return Err(format!(
                "the namespace {namespace:?} is in use, and a member such as {name} can claim only an empty one; use another \
                 namespace, or have an administrator run `mesos cluster disown {namespace} --to {name}`"
            ));
        }
        let exists = |other: &&String| state.identities.owners.contains_key(*other) || state.store.bytes_of(other).is_some();
        if !has_written && written.keys().filter(exists).count() >= MAX_MEMBER_NAMESPACES {
            return Err(format!(
                "all members together can have {MAX_MEMBER_NAMESPACES} namespaces; free an empty one with `mesos cluster disown`"
            ));
        }
        claim(state, name, namespace)?;
    }
    Ok(Some(Prerequisite::Access(Entry::Namespace { name: namespace.to_owned(), member: Some(name.to_owned()) })))
}

/// Checks that a member's writes leave room for the other members.
fn check_share(state: &Replicated, name: &str, request: &Request) -> Result<(), String> {
    let Request::Commit { writes, .. } = request else { return Ok(()) };
    let requested = writes.iter().filter_map(|write| Some(write.key.len() + write.value.as_ref()?.len())).sum();
    let written = &state.access.member_namespaces;
    let size = |namespace: &str| state.store.bytes_of(namespace).unwrap_or(0);
    let used = written.keys().map(|namespace| size(namespace)).sum();
    let held = || {
        let own = written.iter().filter(|(_, member)| *member == name);
        own.map(|(namespace, _)| (Some(format!("the namespace {namespace:?}")), size(namespace))).collect()
    };
    Capacity { unit: "bytes of state", limit: MAX_MEMBER_BYTES, used, requested }.check_share(name, held)
}

fn for_others(
    state: &Replicated,
    client: &Client,
    namespace: &str,
    request: &Request,
    is_empty: impl Fn() -> bool,
) -> Decision {
    let owner = state.identities.owners.get(namespace);
    let is_member = |name: &&String| state.access.users.get(name).is_some_and(|user| !user.serves_all_roles());
    let member = state.access.member_namespaces.get(namespace).or(owner.filter(is_member));
    // A member that has become a shared framework keeps its own state.
    if let Some(member) = member.filter(|member| !matches!(client, Client::Owner(name) if name == *member)) {
        if owner.is_none() && is_empty() {
            return Ok(Some(Prerequisite::Access(Entry::Namespace { name: namespace.to_owned(), member: None })));
        }
        if matches!(client, Client::Operator) && only_reads_or_deletes(request) {
            return Ok(None);
        }
        return Err(format!(
            "the namespace {namespace:?} holds the state of the member {member}, which no other framework may run on; use \
             another namespace, or delete its keys and run `mesos cluster disown`"
        ));
    }
    match client {
        Client::Owner(name) if owner.is_none() => {
            if !is_empty() && !is_meant_for(state, namespace, name) {
                return Err(format!(
                    "the namespace {namespace:?} holds state that {name} has not written; use another namespace, or have an \
                     administrator run `mesos cluster disown {namespace} --to {name}`"
                ));
            }
            claim(state, name, namespace).map(|edit| Some(Prerequisite::Claim(edit)))
        }
        _ => Ok(None),
    }
}

/// Whether a principal may take over what a holder of the cluster key has written: it is named after the namespace, or
/// the stored framework has subscribed with it.
fn is_meant_for(state: &Replicated, namespace: &str, principal: &str) -> bool {
    let is_namesake = match StackScheduler::of_principal(principal) {
        Some(scheduler) => scheduler.namespace() == namespace,
        // A framework in a task has the principal `task/ROLE/STACK`.
        None => principal.rsplit('/').next() == Some(namespace),
    };
    if is_namesake || state.access.member_namespaces.get(namespace).is_some_and(|member| member == principal) {
        return true;
    }
    let Some(entry) = state.store.get(namespace, FRAMEWORK_ID_KEY) else { return false };
    let Some(id) = str::from_utf8(&entry.value).ok().and_then(|id| FrameworkId::new(id).ok()) else { return false };
    match Stamp::of(&id) {
        Some(stamp) => stamp.has_principal(Some(principal)),
        None => state.access.framework_ids.0.get(&id).is_some_and(|owner| owner.principal.as_deref() == Some(principal)),
    }
}

fn claim(state: &Replicated, name: &str, namespace: &str) -> Result<Edit, String> {
    let claim = Edit::Claim { namespace: namespace.to_owned(), principal: name.to_owned() };
    state.identities.check(&claim).map(|()| claim)
}

pub(super) fn only_reads_or_deletes(request: &Request) -> bool {
    match request {
        Request::Commit { writes, .. } => writes.iter().all(|write| write.value.is_none()),
        Request::Acquire { .. } => false,
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use mesos_protocol::messages::state::{CommitId, Write};

    use super::*;
    use crate::access::framework_ids::Authentication;
    use crate::framework_state::data::{Action, Operation};

    #[test]
    fn key_holders_state_is_meant_for_its_namesake_and_its_frameworks_principal() {
        let id = Stamp::new("shop", Some("ops"), Authentication { holds_key: true, verified: false }).id(0);
        let action =
            Action::Commit { id: CommitId::new(1, 1, 1), token: None, writes: vec![Write::put(FRAMEWORK_ID_KEY, id)] };
        let mut state = Replicated::default();
        state.store.apply(Operation { namespace: "shop".to_owned(), action }).unwrap();
        for (principal, is_meant) in [("shop", true), ("task/eng/shop", true), ("ops", true), ("other", false)] {
            assert_eq!(is_meant_for(&state, "shop", principal), is_meant, "{principal}");
        }
    }
}
