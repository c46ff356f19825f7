//! `mesos tree`: the supervision tree of each node.

use std::{collections::BTreeSet, net::SocketAddr};

use libprocess::{collections::Collect, http::Request, time::secs};
use serde_json::{Value, json};

use super::{doing, list, list_of, text};
use crate::{
    failure::Failure,
    output,
    remote::{Remote, all},
    table::printable,
};

/// The idle keyed actors that are drawn below one parent.
const MAX_IDLE_KEYS: usize = 10;

/// Queries `path` on each selected node. A failing node is listed with its error; the call fails only if all do.
pub(crate) async fn of_nodes(cluster: &Remote, path: &str) -> Result<Vec<(SocketAddr, Value)>, Failure> {
    let nodes = cluster.nodes().await?;
    // Query concurrently, so that an unresponsive node does not delay the others.
    let answers = all(nodes.iter().map(|node| cluster.json(*node, path))).await;
    if let Some(Err(failure)) = answers.first()
        && answers.iter().all(Result::is_err)
    {
        return Err(failure.clone());
    }
    let answers = answers.into_iter().map(|answer| answer.unwrap_or_else(|failure| json!({ "error": failure.why })));
    Ok(nodes.iter().copied().zip(answers).collect())
}

/// Adds the task's description to the reply of a task's node.
fn add_task(cluster: &Remote, (node, answer): &mut (SocketAddr, Value)) {
    if let Some((task, members)) = cluster.task_node(*node).zip(answer.as_object_mut()) {
        let task = json!({ "name": task.name, "role": task.role, "hostname": task.hostname, "state": task.state });
        members.insert("task".to_owned(), task);
    }
}

/// Answers of several nodes as one value.
pub(super) fn as_one(answers: &[(SocketAddr, Value)]) -> Value {
    let nodes = answers.iter().map(|(node, answer)| json!({ "address": node.to_string(), "answer": answer }));
    json!({ "nodes": nodes.collect::<Vec<_>>() })
}

pub(super) async fn show(cluster: &Remote, as_json: bool) -> Result<(), Failure> {
    let answers = read_all(cluster).await?;
    if as_json {
        return output::json(&as_one(&answers));
    }
    output::line(answers.iter().map(|(node, answer)| draw(*node, answer)).collect::<Vec<_>>().join("\n\n"))
}

/// The trees of the selected nodes and their executors. An executor's has the member `agent`.
pub(super) async fn read_all(cluster: &Remote) -> Result<Vec<(SocketAddr, Value)>, Failure> {
    let mut nodes = of_nodes(cluster, "/inspect/tree").await?;
    nodes.extend(other_frameworks(cluster, &nodes).await);
    let executors = all(nodes.iter().map(|(node, answer)| executors(cluster, *node, answer))).await;
    let mut answers = Vec::new();
    for (mut node, executors) in nodes.into_iter().zip(executors) {
        add_task(cluster, &mut node);
        answers.push(node);
        answers.extend(executors);
    }
    Ok(answers)
}

async fn tree_at(cluster: &Remote, node: SocketAddr, path: &str) -> Value {
    cluster.json(node, path).await.unwrap_or_else(|failure| json!({ "error": failure.why }))
}

/// Frameworks that run in a command such as `mesos run`. Their role is operator, so only the master's list reveals them.
async fn other_frameworks(cluster: &Remote, known: &[(SocketAddr, Value)]) -> Vec<(SocketAddr, Value)> {
    if cluster.is_node {
        return Vec::new();
    }
    let Some((leader, _)) = known.first() else { return Vec::new() };
    if cluster.task_node(*leader).is_some() {
        return Vec::new();
    }
    // The master may be the actor that is stuck.
    let summary = cluster.node.fetch(*leader, Request::get("/master/state-summary"), secs(1)).await;
    let summary: Value = summary.ok().and_then(|response| serde_json::from_slice(&response.body).ok()).unwrap_or_default();
    let connected = list(&summary, "frameworks").filter(|framework| framework["connected"] == true);
    let mut nodes: BTreeSet<SocketAddr> =
        connected.filter_map(|framework| framework["pid"].as_str()?.rsplit_once('@')?.1.parse().ok()).collect_set();
    nodes.retain(|node| known.iter().all(|(known, _)| known != node));
    all(nodes.into_iter().map(|node| async move { (node, tree_at(cluster, node, "/inspect/tree").await) })).await
}

/// The executors and modules of a daemon. They talk only to that daemon, which relays the request.
async fn executors(cluster: &Remote, agent: SocketAddr, answer: &Value) -> Vec<(SocketAddr, Value)> {
    if answer["node"]["role"] != "agent" && answer["node"]["role"] != "master" {
        return Vec::new();
    }
    let peers = cluster.json(agent, "/inspect/connections").await.unwrap_or_default();
    let executors = list_of(&peers).filter(|peer| peer["linked"] == true && peer["role"] == "Executor");
    let mut executors: Vec<SocketAddr> = executors.filter_map(|peer| peer["peer"].as_str()?.parse().ok()).collect();
    executors.retain(|executor| cluster.task_node(*executor).is_none());
    let tree = |executor: SocketAddr| async move {
        let mut tree = tree_at(cluster, agent, &format!("/inspect/node/{executor}/tree")).await;
        if let Some(members) = tree.as_object_mut() {
            members.insert("agent".to_owned(), json!(agent));
        }
        (executor, tree)
    };
    all(executors.into_iter().map(tree)).await
}

fn draw(node: SocketAddr, answer: &Value) -> String {
    let node = match (answer["agent"].as_str(), answer["node"]["role"].as_str()) {
        _ if answer["task"].is_object() => {
            let [name, hostname, role, state] =
                ["name", "hostname", "role", "state"].map(|field| text(&answer["task"], field));
            printable(&format!("{node} ({name} on {hostname}, role {role}, {state})"))
        }
        (Some(daemon), _) if list(answer, "tree").any(|actor| actor["id"] == "(module)") => {
            format!("{node} (module of {daemon})")
        }
        (Some(agent), _) => format!("{node} (executor on {agent})"),
        (None, Some("framework" | "operator")) => format!("{node} (framework)"),
        _ => node.to_string(),
    };
    if let Some(why) = answer["error"].as_str() {
        return format!("node {node}\n└─ {why}");
    }
    let mut lines = Vec::new();
    branches(answer, "tree", "", &mut lines);
    // Align the names in one column, with the states beside them.
    let width = lines.iter().map(|(name, _)| name.chars().count()).max().unwrap_or(0);
    let drawn = lines.iter().map(|(name, state)| {
        let padding = " ".repeat(width - name.chars().count());
        printable(format!("{name}{padding}  {state}").trim_end())
    });
    let others = answer["left_out"].as_u64().filter(|others| *others > 0);
    let others = others.map(|others| format!("{others} less busy actors are not shown"));
    std::iter::once(format!("node {node}")).chain(drawn).chain(others).collect::<Vec<_>>().join("\n")
}

fn branches(of: &Value, field: &str, indent: &str, lines: &mut Vec<(String, String)>) {
    let (mut idle_keys, mut actors): (Vec<&Value>, Vec<&Value>) = list(of, field).partition(|actor| is_idle_key(of, actor));
    let omitted = idle_keys.len().saturating_sub(MAX_IDLE_KEYS);
    idle_keys.truncate(MAX_IDLE_KEYS);
    actors.extend(idle_keys);
    for (at, actor) in actors.iter().enumerate() {
        let (mark, below) = if at + 1 == actors.len() + omitted { ("└─", "   ") } else { ("├─", "│  ") };
        let strategy = actor["strategy"].as_str().map_or_else(String::new, |strategy| format!(" ({strategy})"));
        lines.push((format!("{indent}{mark} {}{strategy}", text(actor, "id")), state(actor)));
        let indent = format!("{indent}{below}");
        branches(actor, "children", &indent, lines);
        if let Some(more) = actor["only_in_top"].as_u64() {
            lines.push((format!("{indent}└─ {more} more"), "mesos top shows them".to_owned()));
        }
    }
    if omitted > 0 {
        lines.push((format!("{indent}└─ {omitted} more"), "idle; --json lists them".to_owned()));
    }
}

/// A keyed actor is named `TYPE/KEY`, and its parent `TYPE.partition-N`.
fn is_idle_key(parent: &Value, actor: &Value) -> bool {
    let is_key = text(parent, "id").contains(".partition-") && text(actor, "id").contains('/');
    is_key && state(actor) == "idle" && list(actor, "children").next().is_none()
}

/// An actor's current activity and queued messages.
fn state(actor: &Value) -> String {
    let mut state = if actor["suspended"] == true { "suspended".to_owned() } else { doing(actor) };
    if let Some(waiting @ 1..) = actor["queue"].as_u64() {
        state += &format!(", {waiting} queued");
    }
    if let Some(restarts @ 1..) = actor["restarts"].as_u64() {
        state += &format!(", {restarts} restarts");
    }
    state
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_keys_are_summarised() {
        let keys = Vec::from_iter((0..1000).map(|key| json!({ "id": format!("account/{key}"), "suspended": key == 999 })));
        let answer = json!({ "tree": [{ "id": "account.partition-0", "children": keys }] });
        let drawn = draw("10.0.0.1:5050".parse().unwrap(), &answer);
        assert!(["├─ account/999 ", "├─ account/9 ", "└─ 989 more"].iter().all(|line| drawn.contains(line)), "{drawn}");
    }

    #[test]
    fn children_hang_below_those_who_started_them() {
        let answer = json!({ "tree": [
            { "id": "http", "current": null, "queue": 0, "restarts": 0, "children": [] },
            { "id": "leader", "strategy": "rest_for_one", "queue": 0, "children": [
                { "id": "registrar", "current": "Apply", "current_ms": 12.3, "queue": 3, "restarts": 1, "children": [] },
                { "id": "master", "current": "RunTask", "current_ms": 0.1, "children": [] },
                { "id": "allocator", "suspended": true, "children": [] } ] },
        ] });
        let drawn = draw("10.0.0.1:5050".parse().unwrap(), &answer);
        let expected = "\
node 10.0.0.1:5050
├─ http                   idle
└─ leader (rest_for_one)  idle
   ├─ registrar           Apply 12 ms, 3 queued, 1 restarts
   ├─ master              RunTask 0.1 ms
   └─ allocator           suspended";
        assert_eq!(drawn, expected);
        let many = json!({ "tree": [{ "id": "http", "children": [] }], "left_out": 90_000 });
        let drawn = draw("10.0.0.1:5050".parse().unwrap(), &many);
        assert!(drawn.ends_with("└─ http  idle\n90000 less busy actors are not shown"), "{drawn}");
        let deep = json!({ "tree": [{ "id": "a", "children": [{ "id": "b", "children": [], "only_in_top": 2950 }] }] });
        let drawn = draw("10.0.0.1:5050".parse().unwrap(), &deep);
        assert!(
            drawn.ends_with("└─ a                idle\n   └─ b             idle\n      └─ 2950 more  mesos top shows them"),
            "{drawn}"
        );
        let gone = draw("10.0.0.1:5050".parse().unwrap(), &json!({ "error": "nothing answers" }));
        assert!(gone.ends_with("└─ nothing answers"));
    }
}
