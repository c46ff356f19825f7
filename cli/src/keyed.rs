//! Reads the state of the actor `keyed`, in which every instance of a program with keyed actors reports all partitions.

pub(crate) mod data;

use std::net::SocketAddr;

use futures_util::{StreamExt, stream::FuturesUnordered};
use serde_json::Value;

use crate::{commands::list, failure::Failure, remote::Remote, table::printable};

/// The first state in which every partition has a leader, so that a frozen node causes no delay. If there is none, the one
/// with the most leaders, because a node that is cut off knows of none.
pub(crate) async fn read_state(cluster: &Remote, nodes: &[SocketAddr]) -> Result<Value, Failure> {
    let mut replies =
        FuturesUnordered::from_iter(nodes.iter().map(|node| cluster.json_if_found(*node, "/inspect/state/keyed")));
    let mut states = Vec::new();
    let mut why = "these nodes run no keyed actors; a service has them with `keyed: true`, once its program has called \
                   mesos_keyed::main"
        .to_owned();
    while let Some(reply) = replies.next().await {
        match reply {
            Ok(Some(state)) if is_complete(&state) => return Ok(state),
            Ok(Some(state)) if state["types"].is_array() => states.push(state),
            Err(failure) => {
                why = format!("no instance reports its partitions: {}; `mesos tasks` shows which are running", failure.why);
            }
            _ => {}
        }
    }
    let best = states.into_iter().max_by_key(|state| (leaders(state), partitions(state).count()));
    best.ok_or_else(|| Failure::new(printable(&why)))
}

fn partitions(state: &Value) -> impl Iterator<Item = &Value> {
    list(state, "types").flat_map(|keyed_type| list(keyed_type, "partitions"))
}

fn leaders(state: &Value) -> usize {
    partitions(state).filter(|partition| !partition["leader"].is_null()).count()
}

fn is_complete(state: &Value) -> bool {
    leaders(state) > 0 && leaders(state) == partitions(state).count()
}
