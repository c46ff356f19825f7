//! Opens the archive that `tests/fixtures/0.5.0/keyed.md` describes.

use std::collections::BTreeSet;

use mesos_conformance::{TIMEOUT, clusters::Local};
use serde_json::{Value, json};

use super::bank::{Bank, Sample};
use super::column;

const KEYED: Sample = Sample { archive: "0.5.0/keyed.tar.xz", program: "bank-ledger", stack: "bank", env: &[] };

/// Each hub has sent one message to each leaf.
const HUBS: u64 = 32;
const LEAVES: u64 = 1000;

#[test]
fn volumes_open() {
    assert_contents(&Bank::from_volumes(&KEYED).cluster, 42);
}

#[test]
fn backup_opens() {
    assert_contents(&Bank::from_backup(&KEYED).cluster, 30);
}

fn assert_contents(cluster: &Local, balance_of_bob: u64) {
    for (account, expected) in [("ann", 70), ("bob", balance_of_bob), ("zoë/x", 7)] {
        assert_eq!(balance(cluster, account), expected, "{account}");
    }
    assert!(cluster.testbed.eventually(TIMEOUT, || balance(cluster, "cy") == 10), "cy lacks one of its two reminders");
    assert_idempotency_keys(cluster);
    assert_parked_message(cluster);
    assert_fan_out(cluster);
    assert_eq!(call(cluster, "ann Deposit amount=1"), 71);
}

/// Calls an account, and returns the number that it replies with.
fn call(cluster: &Local, words: &str) -> u64 {
    cluster.expect(&format!("call bank/account/{words}"), 0, &[]).trim().parse().unwrap()
}

fn balance(cluster: &Local, account: &str) -> u64 {
    call(cluster, &format!("{account} Balance"))
}

fn export(cluster: &Local, arguments: &str) -> Vec<Value> {
    let lines = cluster.expect(&format!("keys export {arguments}"), 0, &[]);
    lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn assert_idempotency_keys(cluster: &Local) {
    // This key expires in 2101. The reply is the balance of that time.
    assert_eq!(call(cluster, "ann Deposit amount=100 --idempotency-key opening"), 100);
    cluster.expect("call bank/account/ann Deposit amount=1 --idempotency-key opening", 1, &["another message"]);
    assert_eq!(balance(cluster, "ann"), 70);

    // This one expired in 2021, so the call takes effect again once the partition's leader has deleted it.
    let repeat = || call(cluster, "dan Deposit amount=4 --idempotency-key expired");
    assert!(cluster.testbed.eventually(TIMEOUT, || repeat() == 8), "the expired idempotency key was kept");
}

fn assert_parked_message(cluster: &Local) {
    let inbox = export(cluster, "bank/account --prefix pat")[0]["inbox"].take();
    assert_eq!(column(&inbox, "/message"), json!(["Poison", { "Credit": 3 }]));
    assert_eq!(column(&inbox, "/from"), json!(["account/ann", "account/ann"]));
    assert_eq!(balance(cluster, "pat"), 0);

    // A new leader tries the message again, and it can be dropped only between two attempts.
    let is_dropped = || cluster.start_command("keys drop bank/account pat").wait(TIMEOUT).status == 0;
    assert!(cluster.testbed.eventually(TIMEOUT, is_dropped));
    assert!(cluster.testbed.eventually(TIMEOUT, || balance(cluster, "pat") == 3), "the second message was not delivered");
}

/// Every message is in an outbox or an inbox, or has been counted once, whether the partition is stuck or drains.
fn assert_fan_out(cluster: &Local) {
    let mut missing = BTreeSet::new();
    // An export is no snapshot, so it can miss a message that is handled meanwhile. The next one has its event.
    let is_complete = cluster.testbed.eventually(TIMEOUT, || {
        missing = (0..HUBS).flat_map(|hub| (0..LEAVES).map(move |leaf| (hub, format!("tally/leaf-{leaf}")))).collect();
        for key in export(cluster, "bank/tally") {
            let name = format!("tally/{}", key["key"].as_str().unwrap());
            let mut counted = BTreeSet::new();
            for event in key["events"].as_array().unwrap() {
                let hub = event.as_u64().unwrap();
                assert!(counted.insert(hub), "{name} has counted hub {hub} twice");
                missing.remove(&(hub, name.clone()));
            }
            for stored in key["inbox"].as_array().unwrap() {
                missing.remove(&(hub_of(stored), name.clone()));
            }
            for stored in key["outbox"].as_array().unwrap() {
                missing.remove(&(hub_of(stored), stored["to"].as_str().unwrap().to_owned()));
            }
        }
        missing.is_empty()
    });
    assert!(is_complete, "{} messages are lost, such as {:?}", missing.len(), missing.first());
}

fn hub_of(stored: &Value) -> u64 {
    stored["message"]["Count"].as_u64().unwrap_or_else(|| panic!("unexpected message: {stored}"))
}
