//! The metrics of a task's node: scraping and autoscaling.

use super::*;

fn start(settings: &str) -> Cluster {
    let cluster = Cluster::with("services", 1);
    let ping = example(&cluster.testbed, "ping");
    let service = format!("{{command: exec {}, actors: true, mem: 256, {settings}}}", ping.display());
    cluster.write("ping.yaml", &format!("name: ping\nservices:\n  node: {service}\n"));
    cluster.expect("service up ping.yaml --wait", 0, &["1/1 ready"]);
    cluster
}

#[test]
fn count_follows_a_mailbox() {
    let cluster = start("autoscale: {min: 1, max: 2, actor: Counter, mailbox_length: 0.5, interval: 1s, cooldown: 1s}");
    let has_second_copy = || cluster.expect("service ps ping", 0, &[]).contains("node-1");
    cluster.expect("actor suspend ping.node-0/counter", 0, &[]);
    let mut client = cluster.testbed.command_at(example(&cluster.testbed, "ping"), &["ping.node-0/counter"]);
    client.env("MESOS_MASTER", &cluster.master);
    let _client = cluster.testbed.launch(client);
    assert!(cluster.testbed.eventually(TIMEOUT, has_second_copy));
    cluster.expect("actor resume ping.node-0/counter", 0, &[]);
    assert!(cluster.testbed.eventually(TIMEOUT, || !has_second_copy()));
}

#[test]
fn unknown_actor_type_is_reported() {
    let cluster = start("autoscale: {min: 1, max: 2, actor: Countr, handler_time: 0.7, interval: 1s}");
    let instances = || cluster.expect("service ps ping --json", 0, &[]);
    assert!(cluster.testbed.eventually(TIMEOUT, || instances().contains("no actor has the type Countr")), "{}", instances());
}

#[test]
fn discovered_target_serves_metrics() {
    let cluster = start("instances: 1");
    let client = http::Client::start().unwrap();
    let get =
        |host: &str, path: &str| wait(client.request(&format!("http://{host}"), http::Request::get(path), TIMEOUT)).unwrap();
    let targets: Value = serde_json::from_slice(&get(&cluster.master, "/master/task-nodes/targets").body).unwrap();
    let labels = &targets[0]["labels"];
    assert_eq!(labels["node"], "ping.node-0");
    assert_eq!(labels["service"], "ping.node");
    let metrics = get(targets[0]["targets"][0].as_str().unwrap(), labels["__metrics_path__"].as_str().unwrap());
    assert!(metrics.content_type.starts_with("text/plain"));
    assert!(String::from_utf8_lossy(&metrics.body).contains("\nlibprocess_actors "));
}
