//! Inspection of the keyed actors of the example `keyed-bank`.

use std::fs;

use mesos_conformance::TIMEOUT;
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use serde_json::{Value, json};

use super::example;
use crate::services::Cluster;

const KEYS: [&str; 5] = ["17", "ann@example.com", "http://host:80/a/b/?c=%41#d", "<b>two words</b>", "/é"];

#[test]
fn commands_show_partitions_and_find_keys() {
    let cluster = Cluster::with("services", 3);
    let testbed = &cluster.testbed;
    let command = format!("echo $$ >>{:?}; exec {:?}", testbed.path("pids"), example(testbed, "keyed-bank"));
    let node = json!({ "command": command, "keyed": true, "instances": 3, "mem": 256, "volume": 64 });
    fs::write(testbed.path("bank.yaml"), json!({ "name": "bank", "services": { "node": node } }).to_string()).unwrap();
    cluster.expect("service up bank.yaml --wait", 0, &[]);
    cluster.expect("mailbox bank/account/17", 1, &["may be asleep"]);

    // A new stack is still spreading its leaders, and a change of leader puts a partition's keys to sleep.
    let has_preferred_leaders = || {
        let state: Value = serde_json::from_str(&cluster.expect("partitions bank --json", 0, &[])).unwrap();
        let partitions = state["types"][0]["partitions"].as_array().unwrap();
        partitions.iter().all(|one| one["leader"].is_number() && one["leader"] == one["wanted"][0])
    };
    assert!(testbed.eventually(TIMEOUT, has_preferred_leaders));

    for key in KEYS {
        let mut client = testbed.command_at(example(testbed, "keyed-bank"), &["bank/account", "deposit", key, "1"]);
        client.env("MESOS_MASTER", &cluster.master);
        let ended = testbed.launch(client).wait(TIMEOUT);
        assert_eq!(ended.status, 0, "{ended:?}");

        let mut mailbox = cluster.command("mailbox --json");
        mailbox.arg(format!("bank/account/{key}"));
        let ended = testbed.launch(mailbox).wait(TIMEOUT);
        assert!(ended.status == 0 && ended.stdout.contains(&format!("\"account/{key}\"")), "{ended:?}");
        for view in ["tree bank", "top bank --json"] {
            cluster.expect(view, 0, &[&format!("account/{key}")]);
        }
    }
    assert!(testbed.eventually(TIMEOUT, || cluster.expect("partitions bank", 0, &["LEADER"]).contains("account: 5 keys")));
    cluster.expect("partitions", 2, &["STACK"]);
    cluster.expect(&format!("partitions --node {}", cluster.master), 1, &["no keyed actors"]);

    let state: Value = serde_json::from_str(&cluster.expect("partitions bank.node-1 --json", 0, &[])).unwrap();
    assert_eq!(state["instance"], 1);

    let pids = fs::read_to_string(testbed.path("pids")).unwrap();
    let signal_two = |signal| {
        for pid in pids.lines().take(2) {
            kill(Pid::from_raw(pid.parse().unwrap()), signal).unwrap();
        }
    };
    signal_two(Signal::SIGSTOP);
    let is_reported = testbed.eventually(TIMEOUT, || cluster.expect("partitions bank", 0, &[]).contains("no leader"));
    signal_two(Signal::SIGCONT);
    assert!(is_reported);

    // A documented limit: these keys do not fit into a path.
    for key in ["a/../b", "17/"] {
        cluster.expect(&format!("mailbox bank/account/{key}"), 1, &["cannot be inspected by name"]);
    }
}
