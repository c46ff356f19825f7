//! The metrics endpoints, and the metrics that every node has.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use libprocess_wire::Reply;

use super::types;
use crate::{
    management::http::{Access, Request, Response},
    node::NodeCore,
    runtime::collections::Collect,
};

pub(super) fn serve(core: &Arc<NodeCore>) {
    core.route_job("/metrics/snapshot", Access::Read, "all metrics, flat JSON; ?timeout=, ?jsonp=", snapshot);
    core.route_fn("/system/stats.json", Access::Read, "load and memory of the machine", |_| Response::json(&stats()));
    core.route_job("/metrics", Access::Read, "all metrics in Prometheus format; ?timeout=", prometheus);
    register(core);
}

/// Timeout for collecting a metrics snapshot, unless the `timeout` parameter overrides it.
const SNAPSHOT_WITHIN: Duration = Duration::from_secs(10);

/// Half of Prometheus's default scrape timeout of 10 s.
const SCRAPE_WITHIN: Duration = Duration::from_secs(5);

/// Collects all metrics, subject to the rate limit and the timeout.
async fn values(core: &Arc<NodeCore>, request: &Request, within: Duration) -> Result<BTreeMap<String, f64>, Response> {
    let within = match request.query.get("timeout").map(|text| libprocess_wire::units::lenient_duration(text)) {
        None => within,
        Some(Some(within)) => within,
        Some(None) => {
            let why = format!("timeout must be a number and a unit: {}?timeout=5secs", request.path);
            return Err(Response::error(400, &why));
        }
    };
    let Some(turn) = core.http().snapshots.next(core.settings().snapshots, core.clock.now()) else {
        return Err(Response::error(503, "too many metrics requests are queued; retry later"));
    };
    core.sleep_until(turn).await;
    Ok(core.metrics.snapshot_until(core.sleep(within)).await)
}

async fn prometheus(core: Arc<NodeCore>, request: Request) -> Response {
    // Use half of the scraper's timeout, and leave the rest for the transfer.
    let told = request.headers.get("x-prometheus-scrape-timeout-seconds").and_then(|text| text.parse::<f64>().ok());
    let half = told.and_then(|secs| Duration::try_from_secs_f64(secs / 2.0).ok());
    let mut text = match values(&core, &request, half.unwrap_or(SCRAPE_WITHIN)).await {
        Ok(values) => core.metrics.prometheus(&values),
        Err(refused) => return refused,
    };
    let (reply, by_type) = Reply::pair();
    core.scan(reply, |core| types::prometheus(&types::by_type(core)));
    text += &by_type.await.unwrap_or_default();
    Response::bytes("text/plain; version=0.0.4", text.into_bytes())
}

async fn snapshot(core: Arc<NodeCore>, request: Request) -> Response {
    let jsonp = request.query.get("jsonp").filter(|name| !name.is_empty());
    if jsonp.is_some_and(|name| !name.chars().all(|c| c.is_ascii_alphanumeric() || "_$.".contains(c))) {
        return Response::error(400, "jsonp must be a function name");
    }
    let response = match values(&core, &request, SNAPSHOT_WITHIN).await {
        Ok(values) => Response::json(&values),
        Err(refused) => return refused,
    };
    match jsonp {
        None => response,
        Some(function) => {
            let body = String::from_utf8_lossy(&response.body).into_owned();
            Response::bytes("text/javascript", format!("{function}({body});").into_bytes())
        }
    }
}

fn stats() -> BTreeMap<&'static str, f64> {
    let values = [
        ("avg_load_1min", load(0)),
        ("avg_load_5min", load(1)),
        ("avg_load_15min", load(2)),
        ("cpus_total", cpus()),
        ("mem_total_bytes", memory("MemTotal:")),
        ("mem_free_bytes", memory("MemAvailable:")),
    ];
    values.into_iter().filter(|(_, value)| value.is_finite()).collect_map()
}

fn cpus() -> f64 {
    std::thread::available_parallelism().map_or(1.0, |n| n.get() as f64)
}

fn register(core: &Arc<NodeCore>) {
    let pull = |name: &str, value: fn(&NodeCore) -> f64| {
        let me = Arc::downgrade(core);
        core.metrics.pull(name, move || me.upgrade().map_or(f64::NAN, |core| value(&core)));
    };
    pull("libprocess/actors", |core| core.registry.len() as f64);
    pull("libprocess/dead_letters", |core| core.dead_letters.total() as f64);
    pull("libprocess/unanswered", |core| core.unanswered.load(Ordering::Relaxed) as f64);
    pull("libprocess/asks_given_up", |core| core.given_up.load(Ordering::Relaxed) as f64);
    pull("libprocess/messages_displaced", |core| core.displaced.load(Ordering::Relaxed) as f64);
    pull("libprocess/pending_asks", |core| core.pending.len() as f64);
    pull("libprocess/uptime_secs", |core| core.clock.now().as_secs_f64());
    pull("system/cpus_total", |_| cpus());
    for (at, name) in ["system/load_1min", "system/load_5min", "system/load_15min"].into_iter().enumerate() {
        core.metrics.pull(name, move || load(at));
    }
    for (key, name) in [("MemTotal:", "system/mem_total_bytes"), ("MemAvailable:", "system/mem_free_bytes")] {
        core.metrics.pull(name, move || memory(key));
    }
}

fn load(at: usize) -> f64 {
    let text = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    text.split(' ').nth(at).and_then(|word| word.parse().ok()).unwrap_or(f64::NAN)
}

fn memory(key: &str) -> f64 {
    let text = std::fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let line = text.lines().find_map(|line| line.strip_prefix(key));
    let kilobytes = line.and_then(|rest| rest.trim().trim_end_matches("kB").trim().parse::<f64>().ok());
    kilobytes.map_or(f64::NAN, |n| n * 1024.0)
}
