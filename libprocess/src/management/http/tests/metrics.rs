//! The metrics endpoints: scenario 56.

use std::collections::BTreeSet;

use super::*;
use crate::testing::{seeds, simulate};

#[test]
fn a_snapshot_leaves_out_gauges_that_fail_or_are_late_and_sorts_its_keys() {
    simulate(seeds(5), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        let metrics = node.metrics();
        metrics.counter("test/z").add(1);
        metrics.gauge("test/a").set(2.0);
        metrics.ask("test/late", std::future::pending);
        metrics.ask("test/failing", || async { Err("no".to_owned()) });
        metrics.ask("test/asked", || async { Ok(3.0) });
        let begun = sim.clock().now();
        let (status, text) = body(&node, "/metrics/snapshot?timeout=3secs").await;
        assert_eq!((status, sim.clock().now() - begun), (200, secs(3)));
        let at = |key: &str| text.find(&format!("\"test/{key}\""));
        assert!(at("late").is_none() && at("failing").is_none(), "{text}");
        assert!(at("a") < at("asked") && at("asked") < at("z") && at("a").is_some(), "{text}");
        assert_eq!(body(&node, "/metrics/snapshot?timeout=soon").await.0, 400);
        let jsonp = body(&node, "/metrics/snapshot?timeout=1ms&jsonp=show").await.1;
        assert!(jsonp.starts_with("show({") && jsonp.ends_with("});"), "{jsonp}");
    });
}

#[test]
fn a_snapshot_waits_for_late_gauges_as_long_as_it_was_told() {
    simulate(seeds(5), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        node.metrics().gauge("test/here").set(2.0);
        node.metrics().ask("test/late", std::future::pending);
        let begun = sim.clock().now();
        let (status, text) = body(&node, "/metrics/snapshot?timeout=40secs").await;
        assert_eq!((status, sim.clock().now() - begun), (200, secs(40)));
        assert!(text.contains("test/here") && !text.contains("test/late"), "{text}");
    });
}

#[test]
fn snapshots_beyond_the_limit_wait_their_turn() {
    simulate(seeds(5), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        let begun = sim.clock().now();
        for _ in 0..5 {
            assert_eq!(body(&node, "/metrics/snapshot").await.0, 200);
        }
        assert_eq!(sim.clock().now() - begun, secs(2), "two in each second");
        assert_eq!(RateLimit::default(), RateLimit { count: 2, period: secs(1) });
    });
}

#[tokio::test]
async fn a_timer_is_seen_over_http_with_its_percentiles() {
    let node = Node::builder().threads(1).start().await.unwrap();
    let address = listen(&node, AnonymousAccess::All);
    let timer = node.metrics().timer("test/store_ms", mins(60), node.clock());
    (1..=101).for_each(|n| timer.record(millis(n)));
    let answer = over_tcp(address, "GET /metrics/snapshot HTTP/1.1").await;
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    let values: BTreeMap<String, f64> = serde_json::from_str(body).unwrap_or_else(|error| panic!("{error}: {head} {body}"));
    let keys: Vec<_> = values.keys().filter_map(|key| key.strip_prefix("test/store_ms/")).collect();
    assert_eq!(keys, ["count", "max", "min", "p50", "p90", "p95", "p99", "p999", "p9999"]);
    assert_eq!((values["test/store_ms"], values["test/store_ms/p50"], values["test/store_ms/p90"]), (101.0, 51.0, 91.0));
}

#[test]
fn prometheus_is_told_the_metrics_that_a_snapshot_shows() {
    simulate(seeds(5), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        let metrics = node.metrics();
        metrics.counter("test/count").add(2);
        metrics.timer("test/timer_ms", mins(60), node.clock()).record(millis(5));
        metrics.ask_all("test/roles", || async { Ok(BTreeMap::from([("test/roles/a-b/share".to_owned(), 0.5)])) });
        metrics.ask("test/late", std::future::pending);
        let shown = body(&node, "/metrics/snapshot?timeout=1secs").await.1;
        let shown: BTreeMap<String, f64> = serde_json::from_str(&shown).unwrap();
        let begun = sim.clock().now();
        let (status, text) = body(&node, "/metrics?timeout=3secs").await;
        assert_eq!((status, sim.clock().now() - begun), (200, secs(3)));
        let plain = |name: &String| name.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        let shown: BTreeSet<String> = shown.keys().map(plain).collect();
        let told = text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next().map(str::to_owned));
        // A snapshot has no labels, so the series by actor type are only for Prometheus.
        let (by_type, others): (BTreeSet<String>, _) = told.partition(|name| name.starts_with("libprocess_actor_"));
        assert_eq!((by_type.len(), &others), (7, &shown));
        assert!(shown.contains("test_roles_a_b_share") && !shown.contains("test_late"), "{shown:?}");
        assert!(text.contains("# TYPE test_count counter\ntest_count 2\n"), "{text}");
        assert_eq!(body(&node, "/metrics?timeout=soon").await.0, 400);
    });
}

#[tokio::test]
async fn the_machine_tells_of_its_load_and_memory() {
    let node = Node::builder().threads(1).start().await.unwrap();
    let (status, text) = body(&node, "/system/stats.json").await;
    let stats: BTreeMap<String, f64> = serde_json::from_str(&text).unwrap();
    assert_eq!(status, 200);
    let names = ["avg_load_15min", "avg_load_1min", "avg_load_5min", "cpus_total", "mem_free_bytes", "mem_total_bytes"];
    assert_eq!(stats.keys().map(String::as_str).collect::<Vec<_>>(), names);
    assert!(stats["mem_total_bytes"] >= stats["mem_free_bytes"] && stats["cpus_total"] >= 1.0);
}
