//! Inspection of other nodes through this one, for callers that cannot reach them: browsers, and anyone who inspects an
//! executor, since executors talk only to their agent.
//!
//! The caller needs access to the same view on this node. The other node then checks this node's role.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use futures_util::future::join_all;
use serde_json::{Value, json};

use crate::{
    management::{
        http::{Access, Request, Response},
        ui::Listing,
    },
    node::{Node, NodeCore, restarts::RESTARTING},
    runtime::{collections::Collect, role::Role},
};

/// The views that are relayed.
const VIEWS: [&str; 12] = [
    "connections",
    "deadletters",
    "exits",
    "log",
    "mailbox",
    "relations",
    "state",
    "top",
    "trace",
    "tree",
    "types",
    "waits",
];

/// Nodes that one request asks.
const NODES_MAX: usize = 100;

/// Longer than the wait for an actor's state.
const RELAY_TIMEOUT: Duration = Duration::from_secs(7);
const SURVEY_TIMEOUT: Duration = Duration::from_millis(1500);

/// A message that has been running or waiting for this many milliseconds marks its actor as stuck.
const STUCK_MS: f64 = 5000.0;

pub(super) fn serve(core: &Arc<NodeCore>) {
    let help = "a view of a connected node: /inspect/node/<ip:port>/tree";
    core.route_job("/inspect/node/", Access::Read, help, |core, request| async move {
        relay(Node::from_core(core), request).await.unwrap_or_else(|refusal| refusal)
    });
    let help = "one list for this node and those connected to it: /inspect/all/<nodes, tree, top, exits, deadletters or \
                connections>?node=&search=&sort=&order=&offset=&limit=";
    core.route_job("/inspect/all/", Access::Read, help, |core, request| async move {
        survey(Node::from_core(core), request).await.map_or_else(|refusal| refusal, |page| Response::json(&page))
    });
}

/// A node, and the agent through which it is reached if it is not a peer of this one.
#[derive(Clone, Copy)]
struct Target {
    address: SocketAddr,
    role: Role,
    via: Option<SocketAddr>,
}

/// Why a node shows no view.
#[derive(Debug, thiserror::Error)]
enum ViewError {
    #[error(transparent)]
    Unreachable(#[from] crate::AskError),
    #[error(transparent)]
    Malformed(#[from] serde_json::Error),
    /// With the body of its response.
    #[error("{0}")]
    Refused(String),
}

impl Target {
    /// The value of `?node=`.
    fn id(&self) -> String {
        self.via.map_or_else(|| self.address.to_string(), |via| format!("{via}/{}", self.address))
    }

    fn label(&self, mut row: Value) -> Value {
        if let Some(members) = row.as_object_mut() {
            members.insert("node".to_owned(), self.id().into());
            members.insert("node_role".to_owned(), self.role.to_string().into());
        }
        row
    }

    async fn get(&self, node: &Node, caller: &Request, view: &str) -> Result<Value, ViewError> {
        let hop = self.via.map(|_| format!("node/{}/", self.address)).unwrap_or_default();
        let request = Request::get(&format!("/inspect/{hop}{view}"));
        let response = match self.via.unwrap_or(self.address) {
            here if here == node.address() => Ok(node.core.read_as(caller, request).await),
            peer => node.fetch(peer, request.on_behalf_of(caller), SURVEY_TIMEOUT).await,
        };
        match response? {
            response if response.is_success() => Ok(serde_json::from_slice(&response.body)?),
            response => Err(ViewError::Refused(String::from_utf8_lossy(&response.body).trim().to_owned())),
        }
    }
}

/// This node, then the peers that accept reads from its role.
fn neighbours(node: &Node) -> Vec<Target> {
    let readable = |role| match node.role() {
        Role::Master | Role::Operator | Role::Anyone => true,
        Role::Agent => role == Role::Executor,
        Role::Framework | Role::Executor => false,
    };
    let mut peers: Vec<_> = node.connections().into_iter().filter(|peer| peer.linked && readable(peer.role)).collect();
    let order = [Role::Master, Role::Framework, Role::Agent];
    peers.sort_by_key(|peer| (order.iter().position(|role| *role == peer.role).unwrap_or(order.len()), peer.peer));
    let peers = peers.into_iter().map(|peer| (peer.peer, peer.role));
    let all = std::iter::once((node.address(), node.role())).chain(peers);
    all.map(|(address, role)| Target { address, role, via: None }).collect()
}

fn not_connected(address: &str) -> Response {
    Response::error(404, &format!("this node is not connected to {address}; /inspect/all/nodes lists the nodes"))
}

async fn relay(node: Node, request: Request) -> Result<Response, Response> {
    let (address, rest) = request.rest.trim_start_matches('/').split_once('/').unwrap_or_default();
    let view = rest.strip_prefix("node/").and_then(|hop| hop.split_once('/')).map_or(rest, |(_, view)| view);
    if !view.split('/').next().is_some_and(|name| VIEWS.contains(&name)) {
        return Err(Response::error(404, &format!("use /inspect/node/<ip:port>/<view> with one of {}", VIEWS.join(", "))));
    }
    node.check_read(&request, &format!("/inspect/{view}")).await?;
    let target = neighbours(&node).into_iter().find(|target| address.parse() == Ok(target.address));
    let target = target.ok_or_else(|| not_connected(address))?.address;
    let inner = Request { path: format!("/inspect/{rest}"), query: request.query.clone(), ..Request::get("/") };
    if target == node.address() {
        return Ok(as_data(node.core.read_as(&request, inner).await));
    }
    Ok(node.relay_inspection(target, view, inner.on_behalf_of(&request)).await)
}

impl Node {
    /// This node and the daemons that it can inspect: masters first, then frameworks, then agents.
    #[doc(hidden)]
    pub fn inspectable_daemons(&self) -> Vec<SocketAddr> {
        neighbours(self).iter().filter(|target| target.role != Role::Operator).map(|target| target.address).collect()
    }

    /// Passes a request that this node has authorised to another node. `view` is the end of its path, such as `trace/NAME`.
    #[doc(hidden)]
    pub async fn relay_inspection(&self, to: SocketAddr, view: &str, request: Request) -> Response {
        let response = match view.starts_with("trace") || view == "deadletters/follow" {
            true => self.fetch_stream(to, request, RELAY_TIMEOUT).await,
            false => self.fetch(to, request, RELAY_TIMEOUT).await,
        };
        response.map_or_else(|error| Response::error(502, &format!("{to} did not respond: {error}")), as_data)
    }
}

/// Another node's response must not become a page of this origin.
fn as_data(response: Response) -> Response {
    let content_type = match (response.is_success(), response.stream.is_some()) {
        (true, true) => "application/x-ndjson",
        (true, false) => "application/json",
        (false, _) => "text/plain; charset=utf-8",
    };
    let headers = [("x-content-type-options".to_owned(), "nosniff".to_owned())].into();
    Response { content_type: content_type.to_owned(), headers, ..response }
}

/// All nodes, or the one that `wanted` names. An agent comes with its executors.
async fn targets(node: &Node, caller: &Request, wanted: Option<&str>) -> Result<Vec<Target>, Response> {
    let mut targets = neighbours(node);
    let mut seen: BTreeSet<SocketAddr> = targets.iter().map(|target| target.address).collect_set();
    if let Some(wanted) = wanted {
        targets.retain(|target| wanted.split('/').next() == Some(&target.id()));
    }
    // Without peer authentication, every node has the role `Anyone`.
    let may_be_agent =
        |target: &&Target| matches!(target.role, Role::Agent | Role::Anyone) && target.address != node.address();
    let agents: Vec<Target> = targets.iter().filter(may_be_agent).take(NODES_MAX).copied().collect();
    for (agent, peers) in
        agents.iter().zip(join_all(agents.iter().map(|agent| agent.get(node, caller, "connections"))).await)
    {
        for peer in items(peers.unwrap_or_default()).into_iter().filter(|peer| peer["linked"] == true) {
            let Ok((address, role)) = serde_json::from_value(json!([peer["peer"], peer["role"]])) else { continue };
            if matches!(role, Role::Executor | Role::Anyone) && seen.insert(address) {
                targets.push(Target { address, role, via: Some(agent.address) });
            }
        }
    }
    if let Some(wanted) = wanted {
        targets.retain(|target| !wanted.contains('/') || target.id() == wanted);
        targets.first().ok_or_else(|| not_connected(wanted))?;
    }
    Ok(targets)
}

async fn survey(node: Node, request: Request) -> Result<Value, Response> {
    let (listing, view) = (Listing::parse(&request)?, request.rest.trim_start_matches('/'));
    let wanted = request.query.get("node").map(String::as_str).filter(|wanted| !wanted.is_empty());
    let (source, query) = match view {
        "nodes" => ("top", "?limit=1"),
        "tree" => (view, "?limit=500"),
        "top" => (view, if wanted.is_some() { "" } else { "?limit=1000" }),
        "exits" | "deadletters" | "connections" => (view, ""),
        _ => return Err(Response::error(404, "use /inspect/all/<nodes, tree, top, exits, deadletters or connections>")),
    };
    node.check_read(&request, &format!("/inspect/{source}")).await?;
    let mut targets = targets(&node, &request, wanted).await?;
    // These two have a row per node, so only the nodes of the page are asked.
    let per_node = matches!(view, "nodes" | "tree");
    let mut page = Value::Null;
    if per_node {
        page = listing.page(targets.iter().map(|target| target.label(json!({ "state": target.role.to_string() }))));
        let by_id: BTreeMap<String, Target> = targets.iter().map(|target| (target.id(), *target)).collect_map();
        let on_page = |row: &Value| by_id.get(row["node"].as_str()?).copied();
        targets = items(page["rows"].take()).iter().filter_map(on_page).collect();
    }
    let nodes_left_out = targets.len().saturating_sub(NODES_MAX);
    targets.truncate(NODES_MAX);
    let path = format!("{source}{query}");
    let answers = join_all(targets.iter().map(|target| target.get(&node, &request, &path))).await;
    let (mut rows, mut errors, mut actors_left_out) = (Vec::new(), Vec::new(), 0u64);
    for (target, answer) in targets.iter().zip(answers) {
        match answer {
            Ok(answer) => {
                actors_left_out =
                    actors_left_out.saturating_add(answer["left_out"].as_u64().filter(|_| !per_node).unwrap_or(0));
                rows.extend(rows_of(view, answer).into_iter().map(|row| target.label(row)));
            }
            Err(why) => {
                (if per_node { &mut rows } else { &mut errors }).push(target.label(json!({ "error": why.to_string() })))
            }
        }
    }
    match per_node {
        true => page["rows"] = rows.into(),
        false => page = listing.page(rows),
    }
    page["errors"] = errors.into();
    page["nodes_left_out"] = nodes_left_out.into();
    page["actors_left_out"] = actors_left_out.into();
    Ok(page)
}

/// The objects in a list.
fn items(list: Value) -> Vec<Value> {
    if let Value::Array(items) = list { items.into_iter().filter(Value::is_object).collect() } else { Vec::new() }
}

fn rows_of(view: &str, mut answer: Value) -> Vec<Value> {
    let mut take = |name: &str| answer.get_mut(name).map(Value::take).unwrap_or_default();
    match view {
        "nodes" => vec![json!({ "info": take("node"), "threads": take("threads") })],
        "tree" => vec![json!({ "tree": with_states(take("tree")), "left_out": take("left_out") })],
        "top" => with_states(take("actors")),
        "deadletters" => items(take("newest")),
        _ => items(answer),
    }
}

/// Adds `state`, and `attention`, which is highest for the actors that an operator should look at first.
fn with_states(actors: Value) -> Vec<Value> {
    let with_state = |mut actor: Value| {
        let number = |name: &str| actor[name].as_f64().unwrap_or(0.0);
        let (state, rank) = match () {
            () if actor["suspended"] == true => ("suspended", 2.0),
            () if actor["current"].as_str().is_some_and(|current| current.starts_with(RESTARTING)) => ("restarting", 1.0),
            () if number("current_ms").max(number("oldest_ms")) >= STUCK_MS => ("stuck", 2.0),
            () if actor["current"].is_string() => ("running", 0.0),
            () => ("idle", 0.0),
        };
        let attention = rank + number("restarts").min(1.0) + number("busy_ms") / (number("busy_ms") + 1000.0);
        (actor["state"], actor["attention"]) = (state.into(), attention.into());
        if let Some(children) = actor.get_mut("children") {
            *children = with_states(children.take()).into();
        }
        actor
    };
    items(actors).into_iter().map(with_state).collect()
}
