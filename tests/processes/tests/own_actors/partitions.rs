//! Inspection and calls of the keyed actors of the example `keyed-bank`.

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
        let mut client = testbed.command_at(example(testbed, "keyed-bank"), &["bank", "deposit", key, "1"]);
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

    check_calls_and_data(&cluster);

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
}

/// Four instances have six replicas each, and three have eight.
#[test]
fn scaling_warns_of_small_instances_which_still_start() {
    let cluster = Cluster::with("services", 4);
    let testbed = &cluster.testbed;
    let write_stack = |instances: u32, mem: u32| {
        let command = format!("exec {:?}", example(testbed, "keyed-bank"));
        let node = json!({ "command": command, "keyed": true, "instances": instances, "mem": mem, "volume": 26 });
        fs::write(testbed.path("bank.yaml"), json!({ "name": "bank", "services": { "node": node } }).to_string()).unwrap();
    };
    let plan = || cluster.expect("service plan bank.yaml", 0, &[]);
    write_stack(4, 120);
    cluster.expect("service up bank.yaml --wait", 0, &[]);
    cluster.expect("call bank/account/ann Deposit amount=5", 0, &["5"]);
    assert!(!cluster.expect("status", 0, &[]).contains("of memory"));

    let memory_warning =
        "bank.node too small: at a scale of 3, each instance needs 128 MiB of memory for its replicas, and has 120";
    write_stack(3, 120);
    assert!(testbed.eventually(TIMEOUT, || plan().contains(memory_warning)), "{}", plan());
    write_stack(3, 128);
    assert!(!plan().contains("of memory"), "{}", plan());

    let scale = format!("{} service scale bank 3", testbed.mesos());
    let mut on_terminal = testbed.command_at("sh", &["-c", r#"echo n | script -qec "$0" /dev/null"#, &scale]);
    on_terminal.env("MESOS_MASTER", &cluster.master);
    let declined = testbed.launch(on_terminal).wait(TIMEOUT);
    assert!(declined.status == 1 && declined.stdout.contains("Continue? [y/N]"), "{declined:?}");
    cluster.expect("service list", 0, &["4/4"]);

    cluster.expect("service scale bank 3 --yes", 0, &[memory_warning, "needs a volume of"]);
    cluster.expect("service restart bank.node-0 --wait", 0, &["3/3 ready"]);
    cluster.expect("status", 0, &["bank.node-0", "8 replicas of keyed actors need 128 MiB of memory"]);
    cluster.expect("call bank/account/ann Deposit amount=1", 0, &["6"]);
}

#[test]
fn erasure_and_removal_name_a_replaced_instances_volume() {
    let cluster = Cluster::with("services", 3);
    let testbed = &cluster.testbed;
    let command = format!("exec {:?}", example(testbed, "keyed-bank"));
    let node = json!({ "command": command, "keyed": true, "instances": 3, "mem": 256, "volume": 64 });
    cluster.write("bank.yaml", &json!({ "name": "bank", "services": { "node": node } }).to_string());
    cluster.expect("service up bank.yaml --wait", 0, &[]);
    cluster.expect("call bank/account/ann Deposit amount=5", 0, &["5"]);
    let unknown_volume = || {
        let listed: Value = serde_json::from_str(&cluster.expect("service volumes --json", 0, &[])).unwrap();
        let unknown = listed.as_array().unwrap().iter().find(|volume| volume["state"] == "unknown")?;
        Some(unknown["id"].as_str().unwrap().to_owned())
    };
    let replace_instance = || {
        cluster.expect("service replace bank.node-1 --force --wait", 0, &[]);
        assert!(testbed.eventually(TIMEOUT, || unknown_volume().is_some()));
        unknown_volume().unwrap()
    };

    let volume = replace_instance();
    cluster.expect("keys erase bank/account ann --destroy-data", 1, &["incomplete", &volume, "volumes destroy"]);
    cluster.expect(&format!("service volumes destroy {volume}"), 0, &[]);
    cluster.expect("keys erase bank/account ann --destroy-data", 0, &["erased"]);

    replace_instance();
    cluster.expect("service down bank --destroy-data --wait", 0, &["bank is removed"]);
    assert_eq!(unknown_volume(), None);
}

fn check_calls_and_data(cluster: &Cluster) {
    cluster.expect("call bank", 0, &["account/KEY", "Transfer", "amount=NUMBER to=TEXT"]);
    // These keys do not fit into a path.
    for key in ["a/../b", "17/"] {
        for _ in 0..2 {
            assert_eq!(
                cluster.expect(&format!("call bank/account/{key} Deposit amount=5 --idempotency-key 1"), 0, &[]),
                "5\n"
            );
        }
        cluster.expect(&format!("keys show bank/account {key}"), 0, &[r#"{"balance":5}"#, r#"{"Credited":5}"#]);
        cluster.expect(&format!("state bank/account/{key}"), 0, &["5"]);
    }
    cluster.expect("call bank/account/17/ Deposit amount=6 --idempotency-key 1", 1, &["not handled", "another message"]);
    cluster.expect("call bank/account/17 Deposit amount=many", 1, &["field `amount`"]);
    cluster.expect("call bank/account/17 Credit", 2, &["takes Balance, Deposit, Transfer"]);
    cluster.expect("call bank/account/17/ Transfer to=18 amount=2", 0, &["3"]);
    assert!(cluster.testbed.eventually(TIMEOUT, || cluster.expect("call bank/account/18 Balance", 0, &[]) == "2\n"));

    let listed = |arguments: &str| {
        let lines = cluster.expect(&format!("keys {arguments}"), 0, &[]);
        Vec::from_iter(lines.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()["key"].take()))
    };
    assert_eq!(listed("list bank/account --prefix 1 --json"), ["17", "17/", "18"]);
    let exported = cluster.expect("keys export bank/account --prefix 18", 0, &[]);
    // Larger than a body may be over HTTP.
    let padded = exported.replace(r#""Credited":2"#, &format!(r#""Credited":{}7"#, " ".repeat(5 << 20)));
    fs::write(cluster.testbed.path("18.jsonl"), padded).unwrap();
    cluster.expect("keys import bank/account 18.jsonl", 1, &["line 1", "--destroy-data"]);
    let first = r#"{"key":"18","events":[],"reminders":[]}"#;
    for (rest, problem) in [
        (r#"{"key":"19","events":["#, "line 2"),
        (r#"{"key":"18","offset":0,"items":[{"item":1}]}"#, "cannot check its items"),
        (r#"{"key":"19","events":[],"reminders":[],"stream":{"length":3,"last_number":3}}"#, "cut short"),
    ] {
        fs::write(cluster.testbed.path("bad.jsonl"), format!("{first}\n{rest}")).unwrap();
        cluster.expect("keys import bank/account bad.jsonl --destroy-data", 1, &["nothing was imported", problem]);
    }
    assert_eq!(cluster.expect("call bank/account/18 Balance", 0, &[]), "2\n");
    cluster.expect("keys import bank/account 18.jsonl --destroy-data", 0, &["imported 1 keys"]);
    cluster.expect("keys import bank/account 18.jsonl", 0, &["1 had that data already"]);
    assert_eq!(cluster.expect("call bank/account/18 Balance", 0, &[]), "7\n");
    cluster.expect("keys retry bank/account --all", 0, &["retrying 0 keys"]);
    cluster.expect("keys delete bank/account 17%2F --percent-encoded", 2, &["--destroy-data"]);
    cluster.expect("keys delete bank/account 17%2F --percent-encoded --destroy-data", 0, &["deleted"]);
    cluster.expect("keys drop bank/account 17", 1, &["no failing or parked message"]);
    assert_eq!(listed("export bank/account --prefix 1"), ["17", "18"]);
    cluster.expect("call bank/account/17/ Deposit amount=6 --idempotency-key 1", 1, &["another message"]);
    cluster.expect("keys erase bank/account 17/ --destroy-data", 0, &["is rewriting its files", "erased", "backups"]);
    cluster.expect("call bank/account/17/ Deposit amount=6 --idempotency-key 1", 0, &["6"]);
}
