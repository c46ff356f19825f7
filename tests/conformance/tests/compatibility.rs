//! Files and programs of earlier releases keep working. The files in `tests/fixtures` must never be regenerated.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use libprocess::os::blocking::wait;
use mesos_conformance::{ports, workspace};
use sha2::{Digest, Sha256};

use crate::masters::{Site, TIMEOUT};

fn fixture(name: &str) -> PathBuf {
    workspace::root().join("tests/fixtures").join(name)
}

fn copy(name: &str, to: &Path) {
    assert!(Command::new("cp").arg("-r").arg(fixture(name)).arg(to).status().unwrap().success());
}

/// Checks the contents of `0.1.0/master/registry`, from which the later master fixtures descend. Returns the term.
fn assert_registry(site: &Site, leader: usize) -> u64 {
    let state = site.state(leader);
    assert_eq!(state["cluster_id"], "bf90125c-afab-4c16-a190-2a180f7acbd0");
    assert_eq!(state["recovered_slaves"].as_array().unwrap().len(), 2);
    // The views leave out resources, but a backup holds every field.
    site.json(&["registry", "backup", "check"]);
    let released = fs::read_to_string(fixture("0.1.0/master/registry")).unwrap();
    let agents = released.split_once("\"agents\"").unwrap().1;
    assert!(String::from_utf8_lossy(&fs::read(site.room.path("check")).unwrap()).contains(agents));
    state["term"].as_u64().unwrap()
}

#[test]
fn released_master_upgrades_and_then_grows() {
    let site = Site::new();
    copy("0.1.0/master", &site.work_dir(0));
    let master = site.single();
    assert_eq!(assert_registry(&site, 0), 2);
    drop(master);
    let _masters = [2, 1, 0].map(|n| site.member(n));
    site.healthy(3);
    site.transfer(1);
    assert!(assert_registry(&site, 1) > 2);
}

/// The log holds an agent that joined and left, a released lease, a deleted key, a value and a lease that is held.
#[test]
fn master_log_1_and_backup_2_open() {
    for from_backup in [false, true] {
        let site = Site::new();
        match from_backup {
            true => assert_eq!(site.restore(fixture("registry-2.backup").to_str().unwrap()).status, 0),
            false => copy("master-log-1", &site.work_dir(0)),
        }
        let _master = site.single();
        assert_eq!(assert_registry(&site, 0), 3);
        assert_eq!((site.value("city").as_str(), wait(site.store().list("")).unwrap().len()), ("Zürich", 1));
        let refused = wait(site.store().try_acquire("other", TIMEOUT)).err().unwrap();
        assert!(refused.to_string().contains("scheduler-2"), "{refused}");
    }
}

#[test]
fn released_journal_opens() {
    let site = Site::new();
    copy("0.1.0/key_value", &site.room.path("store"));
    let example = Path::new(&site.room.mesos()).with_file_name("examples/key_value");
    assert!(example.exists(), "run `cargo build -p libprocess --example key_value` first");
    let address = format!("127.0.0.1:{}", ports::free());
    let mut server = site.room.launch(site.room.command_at(&example, &["serve", "store", &address]));
    server.wait_for("the store is open", TIMEOUT);
    let listed = site.room.launch(site.room.command_at(&example, &["list", &address])).wait(TIMEOUT);
    assert_eq!(listed.stdout, "city Zürich\ncolour blue\n");
}

/// The build compiles the examples. This keeps their code, apart from comment lines, as it was released.
#[test]
fn released_examples_are_unchanged() {
    for line in fs::read_to_string(fixture("0.1.0/examples.sha256")).unwrap().lines() {
        let (expected, path) = line.split_once(' ').unwrap();
        let source = fs::read_to_string(workspace::root().join(path)).unwrap();
        let code: String = source.split_inclusive('\n').filter(|line| !line.trim_start().starts_with("//")).collect();
        assert_eq!(
            format!("{:x}", Sha256::digest(code)),
            expected,
            "{path} must compile as released; add a new example instead"
        );
    }
}
