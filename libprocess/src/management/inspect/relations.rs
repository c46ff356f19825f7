//! `/inspect/relations/NAME`: an actor's links and monitors, as a paged list.

use std::{net::SocketAddr, sync::Arc};

use serde_json::{Value, json};

use crate::{
    management::{
        http::{Request, Response},
        ui::Listing,
    },
    network::transport::connections,
    node::NodeCore,
    runtime::{
        actor::{Relation, lifecycle::Watcher},
        mailbox::AnySlot,
    },
};

const LINKED: &str = "linked";
const MONITORS: &str = "monitors";
const MONITORED_BY: &str = "monitored by";

/// `node` is `None` for this node. A peer does not say which of its actors holds a monitor.
fn row(state: &str, actor: Option<&str>, node: Option<SocketAddr>) -> Value {
    json!({ "state": state, "actor": actor, "node": node })
}

pub(super) fn list(core: &Arc<NodeCore>, request: &Request) -> Response {
    let (name, listing) = match (super::name_in(request), Listing::parse(request)) {
        (Ok(name), Ok(listing)) => (name, listing),
        (Err(refusal), _) | (_, Err(refusal)) => return refusal,
    };
    let Some(slot) = core.registry.get(&name) else { return super::nobody(core, &name) };
    let mut rows = Vec::new();
    if let Some(relations) = &slot.head().family.lock().relations {
        rows.extend(relations.links.ends().map(|(actor, node)| row(LINKED, Some(actor), node)));
    }
    rows.extend(local_monitors(&slot).iter().map(|actor| row(MONITORED_BY, Some(actor), None)));
    // A monitor is recorded only at its target.
    for other in core.registry.all().iter().filter(|other| local_monitors(other).contains(&name)) {
        rows.push(row(MONITORS, Some(&other.head().name), None));
    }
    for peer in connections::peers(core) {
        rows.extend(peer.monitored_by(&name).iter().map(|target| row(MONITORS, Some(&target.name), Some(target.node))));
        if peer.watches(slot.counter()) {
            rows.push(row(MONITORED_BY, None, Some(peer.address)));
        }
    }
    Response::json(&listing.page(rows))
}

/// The names of this node's actors that monitor `target`.
fn local_monitors(target: &Arc<dyn AnySlot>) -> Vec<String> {
    let mut monitors = Vec::new();
    if let Some(relations) = &target.head().family.lock().relations {
        for watcher in &relations.watchers {
            if let Watcher::Local { slot, counter, relation: Relation::Monitor(_) } = watcher {
                monitors.push((slot.clone(), *counter));
            }
        }
    }
    let running = monitors.into_iter().filter_map(|(slot, counter)| slot.upgrade().filter(|slot| slot.counter() == counter));
    running.map(|slot| slot.head().name.to_string()).collect()
}
