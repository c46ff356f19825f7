//! What a removed user has left in the frameworks.

use std::fs;

use mesos_conformance::{TIMEOUT, ports};
use serde_json::{Value, json};

use super::{KEY, Site, expect, words};

#[test]
fn workloads_of_a_removed_user_are_listed_and_stopped() {
    let site = Site::new(&[]);
    for user in ["bob", "eve"] {
        site.add_user(&format!("{user} --role eng --run-as nobody"));
    }
    let lines = ["start batch --port=", "start services --port=", "marathon --http_port="];
    let mut schedulers = lines.map(|line| site.start(KEY, &words(&format!("{line}{}", ports::free()))));
    let _chronos = site.start_chronos("--user=nobody");
    for scheduler in &mut schedulers {
        scheduler.wait_for("subscribed", TIMEOUT);
    }
    for user in ["bob", "eve"] {
        let app = json!({ "id": format!("/eng/{user}"), "cmd": "true" });
        fs::write(site.testbed.path("app.json"), app.to_string()).unwrap();
        expect(&site.run(user, "app deploy app.json --detach"), 0, "");
        fs::write(site.testbed.path("stack.yaml"), format!("{{name: {user}, services: {{main: {{command: env}}}}}}"))
            .unwrap();
        expect(&site.run(user, "service up stack.yaml --detach"), 0, "");
        expect(&site.add_job(user, &json!({ "name": user, "command": "true", "schedule": "R//P1D" })), 0, "");
        expect(&site.run(user, "batch submit true"), 0, "");
    }
    let listed = |line: &str| {
        let ended = site.run(KEY, &format!("user workloads {line} --json"));
        expect(&ended, 0, "");
        let found: Value = serde_json::from_str(&ended.stdout).unwrap();
        let describe = |one: &Value| format!("{} {}", one["framework"].as_str().unwrap(), one["name"].as_str().unwrap());
        let mut names = Vec::from_iter(found["workloads"].as_array().unwrap().iter().map(describe));
        names.sort();
        names
    };
    expect(&site.run("eve", "user workloads bob --stop"), 1, "administrator");

    let removed = site.run(KEY, "user remove bob");
    expect(&removed, 0, "mesos user workloads bob --stop");
    expect(&removed, 0, "/eng/bob");
    assert_eq!(listed("bob --stop"), ["batch 1", "chronos bob", "marathon /eng/bob", "services bob"]);
    assert_eq!(listed("bob"), [""; 0]);
    expect(&site.run(KEY, "service show bob"), 0, "stopped");
    assert_eq!(listed("eve"), ["batch 2", "chronos eve", "marathon /eng/eve", "services eve"]);
}
