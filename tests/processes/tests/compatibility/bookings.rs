//! Opens the keyed archives whose accounts the program `bank-bookings` reads. Both hold the same bookings.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use mesos_conformance::TIMEOUT;

use super::bank::{Bank, Sample};

const OF_0_4_0: Sample = Sample { archive: "0.4.0/keyed.tar.gz", program: "bank-bookings", stack: "bank", env: &[] };
const IN_MEMORY_OF_0_6_0: Sample = Sample { archive: "0.6.0/keyed-in-memory.tar.xz", ..OF_0_4_0 };

/// 2027-01-09 19:00 UTC. The reminders of both archives were due by then.
const REMINDERS_DUE: Duration = Duration::from_secs(1_799_521_200);

#[test]
fn volumes_of_0_4_0_open() {
    assert_accounts(&Bank::from_volumes(&OF_0_4_0), 42);
}

#[test]
fn backup_of_0_4_0_opens() {
    assert_accounts(&Bank::from_backup(&OF_0_4_0), 30);
}

#[test]
fn partitions_in_memory_and_their_backup_of_0_6_0_open() {
    let bank = Bank::from_volumes(&IN_MEMORY_OF_0_6_0);
    assert_accounts(&bank, 42);
    bank.restore_backup();
    assert_accounts(&bank, 30);
}

/// Runs the program's client, and returns its output.
fn call(bank: &Bank, words: &[&str]) -> String {
    let testbed = &bank.cluster.testbed;
    let mut client = testbed.command_at(&bank.program, &["bank/account"]);
    client.args(words).env("MESOS_MASTER", &bank.cluster.master);
    let ended = testbed.launch(client).wait(TIMEOUT);
    assert_eq!(ended.status, 0, "{ended:?}");
    ended.stdout
}

fn assert_accounts(bank: &Bank, balance_of_bob: u64) {
    // Both accounts remember transfer number 1, so repeating it changes nothing.
    call(bank, &["transfer", "ann", "bob", "30", "1"]);
    for (account, balance) in [("ann", 70), ("bob", balance_of_bob), ("zoë/x", 7)] {
        assert_eq!(call(bank, &["balance", account]), format!("{account} has {balance}\n"));
    }
    if SystemTime::now() > UNIX_EPOCH + REMINDERS_DUE {
        let is_booked = || call(bank, &["balance", "cy"]) == "cy has 5\n";
        assert!(bank.cluster.testbed.eventually(TIMEOUT, is_booked), "the stored reminder was not delivered");
    }
    assert_eq!(call(bank, &["deposit", "ann", "1"]), "ann has 71\n");
}
