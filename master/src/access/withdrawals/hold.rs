//! Keeps users out of a restored cluster until the masters have merged a record of withdrawn access, or cannot expect one.
//!
//! The *hold* is a key of the state store, so it outlasts restarts and elections.

use std::collections::BTreeSet;
use std::time::Duration;

use libprocess::http::Request;
use libprocess::{Node, Role};
use libprocess_raft::StateMachine;
use mesos_protocol::ids::AgentId;
use mesos_protocol::messages::state::{CommitId, Write};
use serde_json::Value;

use super::NAMESPACE;
use crate::access::Services;
use crate::framework_state::data::{Action, Operation};
use crate::replicated::{Command, Replicated};

/// Its value is the time of the restore, in decimal milliseconds since the Unix epoch.
const KEY: &str = "v1/hold";

/// How long a registered agent has to submit its copy. An agent of release 0.6.0 never does.
const SUBMIT_TIMEOUT: Duration = Duration::from_secs(10);
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const LIST_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) fn is_on(state: &Replicated) -> bool {
    state.store.get(NAMESPACE, KEY).is_some()
}

/// Puts the hold on a state that is being restored, if it has users, and agents that may keep a record.
pub(crate) fn begin(node: &Node, state: &mut Replicated) {
    let has_agents = state.registry.as_ref().is_some_and(|registry| !registry.agents.is_empty());
    if has_agents && !state.access.users.is_empty() {
        let now = node.clock().since_epoch().as_millis();
        state.apply(commit(node, Write::put(KEY, now.to_string())));
    }
}

/// The command that ends the hold.
pub(super) fn end(node: &Node) -> Command {
    commit(node, Write::delete(KEY))
}

fn commit(node: &Node, write: Write) -> Command {
    let id = CommitId::new(u128::from_le_bytes(node.random().bytes()), 1, 1);
    let action = Action::Commit { id, token: None, writes: vec![write] };
    Command::Store(vec![Operation { namespace: NAMESPACE.to_owned(), action }])
}

/// The agents that may bring a record. Those that were unreachable in the backup already have missed the later changes.
fn awaited(state: &Replicated) -> Vec<AgentId> {
    let Some(registry) = &state.registry else { return Vec::new() };
    let Some(entry) = state.store.get(NAMESPACE, KEY) else { return Vec::new() };
    let began = Duration::from_millis(serde_json::from_slice::<u64>(&entry.value).unwrap_or_default());
    let lost_since = registry.unreachable.iter().filter(|(_, absent)| absent.since >= began).map(|(id, _)| id);
    registry.agents.keys().chain(lost_since).cloned().collect()
}

async fn have_all_returned(Services { node, replica, .. }: &Services) -> bool {
    let request = Request { role: Some(Role::Operator), ..Request::get("/master/slaves") };
    let Ok(response) = node.fetch(node.address(), request, LIST_TIMEOUT).await else { return false };
    let Ok(listed) = serde_json::from_slice::<Value>(&response.body) else { return false };
    let Some(agents) = listed["slaves"].as_array() else { return false };
    let registered: BTreeSet<&str> = agents.iter().filter_map(|agent| agent["id"].as_str()).collect();
    replica.read(awaited).iter().all(|id| registered.contains(id.as_str()))
}

/// One check on the leader: ends the hold if each agent is gone, or has returned without a record.
pub(super) async fn end_if_no_record_is_left(services: Services) {
    let Services { node, replica, .. } = &services;
    if !have_all_returned(&services).await {
        node.sleep(CHECK_INTERVAL).await;
        return;
    }
    node.sleep(SUBMIT_TIMEOUT).await;
    if !have_all_returned(&services).await {
        return;
    }
    // A merge in progress finishes first.
    let _withdrawals = services.withdrawal_writer.lock().await;
    if !replica.read(is_on) {
        return;
    }
    match replica.propose(end(node)).await {
        Ok(_) => tracing::warn!(
            "no agent has a record of withdrawn access, so the users of the backup are admitted; repeat the removals, \
             revocations and password changes that followed the backup"
        ),
        Err(error) => tracing::warn!(%error, "cannot admit the users of the restored backup; retrying"),
    }
}
