//! The resource usage of tasks, collected from their agents.

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use futures_util::{StreamExt, stream};
use libprocess::{collections::Collect, http::Request};
use serde_json::Value;

use super::text;
use crate::remote::{Remote, replies::Task};

const CONCURRENT_REQUESTS: usize = 64;

/// Adds its executor's `statistics` to each active task whose agent replies within `timeout`.
pub(super) async fn add(cluster: &Remote, mut tasks: Vec<Task>, timeout: Duration) -> Vec<Value> {
    let agent = |task: &Task| if task.is_over() { None } else { task.agent_address };
    let key = |agent: SocketAddr, of: &Value| (agent, text(of, "framework_id"), text(of, "executor_id"));
    let fetch = |agent| async move {
        let response = cluster.node.fetch(agent, Request::get("/monitor/statistics"), timeout).await.ok();
        let executors: Vec<Value> =
            response.and_then(|response| serde_json::from_slice(&response.body).ok()).unwrap_or_default();
        stream::iter(executors.into_iter().map(move |mut executor| (key(agent, &executor), executor["statistics"].take())))
    };
    let agents = tasks.iter().filter_map(agent).collect_set();
    let replies =
        stream::iter(agents).map(fetch).buffer_unordered(CONCURRENT_REQUESTS).take_until(cluster.node.sleep(timeout));
    let usage: BTreeMap<_, _> = replies.flatten().collect().await;
    for task in &mut tasks {
        if let Some(statistics) = agent(task).and_then(|agent| usage.get(&key(agent, &task.json))) {
            task.json["statistics"] = statistics.clone();
        }
    }
    tasks.into_iter().map(|task| task.json).collect()
}

/// User and system time as `H:MM:SS.s`.
pub(super) fn cpu_time(task: &Value) -> String {
    let seconds = |field: &str| task["statistics"][field].as_f64();
    let Some((user, system)) = seconds("cpus_user_time_secs").zip(seconds("cpus_system_time_secs")) else {
        return "-".into();
    };
    let tenths = ((user + system) * 10.0) as u64;
    format!("{}:{:02}:{:02}.{}", tenths / 36_000, tenths / 600 % 60, tenths / 10 % 60, tenths % 10)
}

/// Resident memory in MB.
pub(super) fn memory(task: &Value) -> String {
    task["statistics"]["mem_rss_bytes"].as_f64().map_or("-".into(), |bytes| format!("{:.1}", bytes / f64::from(1 << 20)))
}
