//! Operating a group of masters on real processes: membership, backups, recovery, wiped and full disks.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use libprocess::{Node, Role, keys::ClusterKey, os::blocking::wait, time::secs};
use mesos_conformance::{Ended, Program, TIMEOUT, Testbed, http, ports, skip};
use mesos_driver::state::Store;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use serde_json::Value;

/// Four addresses for masters, of which the first three are the initial group.
pub(crate) struct Site {
    pub(crate) testbed: Testbed,
    pub(crate) addresses: [String; 4],
    client: Node,
}

impl Site {
    pub(crate) fn new() -> Site {
        let testbed = Testbed::default();
        let key = ClusterKey::generate();
        key.write(testbed.path("key")).unwrap();
        let client = wait(Node::builder().bind("127.0.0.1:0").role(Role::Framework).key(key).start()).unwrap();
        Site { testbed, addresses: [(); 4].map(|()| format!("127.0.0.1:{}", ports::free())), client }
    }

    pub(crate) fn work_dir(&self, n: usize) -> PathBuf {
        self.testbed.path(&format!("m{n}"))
    }

    fn spawn(&self, n: usize, flags: &[&str]) -> Program {
        let (port, work_dir) = (self.addresses[n].replace("127.0.0.1:", "--port="), format!("--work_dir=m{n}"));
        self.testbed.start(&[&["master", "--ip=127.0.0.1", "--cluster-key=key", &port, &work_dir], flags].concat())
    }

    pub(crate) fn single(&self) -> Program {
        let mut master = self.spawn(0, &[]);
        master.wait_for("master at", TIMEOUT);
        master
    }

    pub(crate) fn member(&self, n: usize) -> Program {
        let mut master = self.spawn(n, &["--masters", &self.addresses[..3].join(","), "--quorum=2"]);
        master.wait_for("master at", TIMEOUT);
        master
    }

    fn command(&self, words: &[&str]) -> Ended {
        self.testbed.run(&[words, &["--cluster-key=key", "--master", &self.addresses.join(",")]].concat(), TIMEOUT)
    }

    pub(crate) fn json(&self, words: &[&str]) -> Value {
        let ended = self.command(&[words, &["--json"]].concat());
        assert_eq!(ended.status, 0, "{words:?}: {}", ended.stderr);
        serde_json::from_str(&ended.stdout).unwrap()
    }

    /// Waits until the group consists of this many voters that are up to date.
    pub(crate) fn healthy(&self, size: usize) -> Value {
        let mut group = Value::Null;
        let is_up = |master: &Value| master["role"] != "learner" && master["lag"] == 0 && master["reachable"] == true;
        let healthy = self.testbed.eventually(TIMEOUT, || {
            group = serde_json::from_str(&self.command(&["masters", "--json"]).stdout).unwrap_or_default();
            group["masters"].as_array().is_some_and(|masters| masters.len() == size && masters.iter().all(is_up))
        });
        assert!(healthy, "{group:#}");
        group
    }

    pub(crate) fn transfer(&self, n: usize) {
        assert_eq!(self.json(&["masters", "transfer", &self.addresses[n]])["leader"], self.addresses[n]);
    }

    /// `/master/state` of a master that leads.
    pub(crate) fn state(&self, n: usize) -> Value {
        serde_json::from_str(&http::get(&self.addresses[n], "/master/state", TIMEOUT).unwrap().body).unwrap()
    }

    pub(crate) fn store(&self) -> Store {
        Store::new(&self.client, &self.addresses.join(","), "test").unwrap()
    }

    pub(crate) fn value(&self, key: &str) -> String {
        String::from_utf8(wait(self.store().get(key)).unwrap().unwrap().value.to_vec()).unwrap()
    }

    pub(crate) fn restore(&self, file: &str) -> Ended {
        self.testbed.run(&["registry", "restore", file, "--work_dir=m0"], TIMEOUT)
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        wait(self.client.shut_down(secs(1)));
    }
}

#[track_caller]
fn assert_fails(ended: &Ended, parts: &[&str]) {
    assert!(ended.status == 1 && parts.iter().all(|part| ended.stderr.contains(part)), "{ended:?}");
}

#[test]
fn membership_changes() {
    let site = Site::new();
    let mut first = [0, 1].map(|n| site.member(n));
    first[0].wait_for(&site.addresses[2], TIMEOUT);
    assert_fails(&site.command(&["masters"]), &[&site.addresses[2]]);
    let _others = [2, 3].map(|n| site.member(n));
    site.healthy(3);
    wait(site.store().put("key", "kept")).unwrap();

    assert_fails(&site.command(&["masters", "remove", &site.addresses[3]]), &[&site.addresses[3]]);
    assert_fails(&site.command(&["masters", "add", "no such/host"]), &["host:port"]);
    site.json(&["masters", "add", &site.addresses[3]]);
    site.healthy(4);
    site.transfer(0);
    site.json(&["masters", "remove", &site.addresses[0]]);
    site.healthy(3);
    site.transfer(3);
    let table = site.command(&["masters", "list"]).stdout;
    assert!(table.contains(&format!("{}  leader", site.addresses[3])) && !table.contains(&site.addresses[0]), "{table}");
    drop(first);
    assert_eq!(site.value("key"), "kept");
}

#[test]
fn wiped_master_rejoins_under_a_new_id() {
    let site = Site::new();
    let [wiped, _second, _third] = [0, 1, 2].map(|n| site.member(n));
    let id = |group: Value| {
        group["masters"].as_array().unwrap().iter().find(|master| master["address"] == site.addresses[0]).unwrap()["id"]
            .clone()
    };
    let old_id = id(site.healthy(3));
    wait(site.store().put("key", "kept")).unwrap();
    drop(wiped);
    fs::remove_dir_all(site.work_dir(0)).unwrap();
    let _wiped = site.member(0);
    assert!(site.testbed.eventually(TIMEOUT, || id(site.healthy(3)) != old_id));
    site.transfer(0);
    assert_eq!(site.value("key"), "kept");
}

#[test]
fn backup_restores_into_a_new_group() {
    let site = Site::new();
    let master = site.single();
    let large = "x".repeat(300_000);
    wait(site.store().put("key", &large)).unwrap();
    let summary = site.json(&["registry", "backup", "backup"]);
    assert_eq!(fs::metadata(site.testbed.path("backup")).unwrap().permissions().mode() & 0o777, 0o600);
    assert_fails(&site.command(&["registry", "backup", "home"]), &["not a regular file"]);
    fs::write(site.testbed.path("notes"), "no backup").unwrap();
    assert_fails(&site.command(&["registry", "backup", "notes"]), &["overwrite notes", "--destroy-data"]);
    assert_eq!(fs::read_to_string(site.testbed.path("notes")).unwrap(), "no backup");
    site.json(&["registry", "backup", "notes", "--destroy-data"]);
    site.json(&["registry", "backup", "notes"]);
    let lost_version = wait(site.store().put("key", "after the backup")).unwrap();
    assert_fails(&site.restore("backup"), &["another master"]);
    drop(master);
    assert_fails(&site.restore("backup"), &["already holds", "move it away"]);

    fs::write(site.work_dir(0).join("raft/log"), "garbage").unwrap();
    assert_fails(&site.spawn(0, &[]).wait(TIMEOUT), &["raft/log"]);
    fs::remove_dir_all(site.work_dir(0)).unwrap();
    fs::write(site.testbed.path("short"), &fs::read(site.testbed.path("backup")).unwrap()[..1000]).unwrap();
    assert_fails(&site.restore("short"), &["short", "checksum"]);
    assert_eq!(site.restore("backup").status, 0);

    let _masters = [0, 1, 2].map(|n| site.member(n));
    site.healthy(3);
    site.transfer(2);
    assert_eq!(site.state(2)["cluster_id"], summary["cluster_id"]);
    assert!(site.value("key") == large);
    assert!(wait(site.store().put("key", "new")).unwrap() > lost_version);
}

#[test]
fn member_moves_to_a_new_address() {
    let site = Site::new();
    let [moved, _second, _third] = [0, 1, 2].map(|n| site.member(n));
    site.healthy(3);
    wait(site.store().put("key", "kept")).unwrap();
    drop(moved);
    fs::rename(site.work_dir(0), site.work_dir(3)).unwrap();
    let _moved = site.member(3);
    let [old, other, _, new] = &site.addresses;
    assert!(site.testbed.eventually(TIMEOUT, || site.command(&["masters"]).status == 0));
    assert_fails(&site.command(&["masters", "move", old, other]), &["is the address of the member"]);
    site.json(&["masters", "move", old, new]);
    site.healthy(3);
    site.transfer(3);
    assert_eq!(site.value("key"), "kept");
}

#[test]
fn recovery_at_a_new_address_stops_the_old_masters() {
    let site = Site::new();
    let recover = |work_dir: &str| site.testbed.run(&["registry", "recover", "--work_dir", work_dir], TIMEOUT);
    assert_fails(&recover("m3"), &["no such directory"]);
    assert_fails(&recover("home"), &["no master's state"]);
    let masters = [0, 1, 2].map(|n| site.member(n));
    let version = wait(site.store().put("key", "kept")).unwrap();
    site.healthy(3);
    drop(masters);

    fs::rename(site.work_dir(0), site.work_dir(3)).unwrap();
    let snapshot = fs::read(site.work_dir(3).join("raft/snapshot")).unwrap();
    assert_eq!(recover("m3").status, 0);
    assert_eq!(fs::read(site.work_dir(3).join("raft.old-1/snapshot")).unwrap(), snapshot);
    assert_fails(&recover("m3"), &["start the master"]);
    let _recovered = site.spawn(3, &[]);
    site.healthy(1);
    assert_eq!(site.value("key"), "kept");
    assert!(wait(site.store().put("key", "new")).unwrap() > version);

    // They cannot know the new address, so the recovered master has to find them.
    for old in [1, 2].map(|n| site.spawn(n, &["--masters", &site.addresses[..3].join(",")])) {
        assert_fails(&old.wait(TIMEOUT), &["recovered without it", &site.addresses[3]]);
    }
    assert_fails(&recover("m1"), &["outdated", "m1/raft/superseded"]);
    assert_eq!(site.value("key"), "new");

    fs::remove_dir_all(site.work_dir(1)).unwrap();
    let mut wiped = site.spawn(1, &["--masters", &site.addresses[3]]);
    wiped.wait_for("waiting to be added", TIMEOUT);
    site.json(&["masters", "add", &site.addresses[1]]);
    site.healthy(2);
}

#[test]
fn periodic_backup_restores() {
    let site = Site::new();
    assert_fails(&site.spawn(0, &["--registry_backup_dir=key/backups"]).wait(TIMEOUT), &["--registry_backup_dir"]);
    let mut master = site.spawn(0, &["--registry_backup_interval=1secs", "--registry_backup_dir=backups"]);
    wait(site.store().put("key", "in a periodic backup")).unwrap();
    let complete = || {
        let files = fs::read_dir(site.testbed.path("backups")).unwrap().map(|file| file.unwrap().path());
        let mut backups = files.filter(|path| path.extension().is_some_and(|extension| extension == "backup"));
        backups.find(|path| String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).contains("in a periodic backup"))
    };
    master.wait_until("a backup has the value", TIMEOUT, |_| complete().is_some());
    drop(master);
    let backup = complete().unwrap();
    assert_eq!(fs::metadata(&backup).unwrap().permissions().mode() & 0o777, 0o600);
    fs::remove_dir_all(site.work_dir(0)).unwrap();
    assert_eq!(site.restore(backup.to_str().unwrap()).status, 0);
    let _master = site.single();
    assert_eq!(site.value("key"), "in a periodic backup");
}

#[test]
fn full_disk_refuses_writes_until_space_returns() {
    struct Mounted(PathBuf);
    impl Drop for Mounted {
        fn drop(&mut self) {
            let _ = umount2(&self.0, MntFlags::MNT_DETACH);
        }
    }
    let site = Site::new();
    let disk = Mounted(site.work_dir(0));
    fs::create_dir(&disk.0).unwrap();
    if let Err(error) = mount(Some("tmpfs"), &disk.0, Some("tmpfs"), MsFlags::empty(), Some("size=32m")) {
        return skip::skip(&format!("cannot mount a small tmpfs: {error}"));
    }
    let mut master = site.single();
    wait(site.store().put("before", "1")).unwrap();
    fs::write(disk.0.join("filler"), vec![1; 32 << 20]).unwrap_err();
    let impatient = site.store().with_timeout(secs(2));
    let refused = || wait(impatient.put("large", vec![1; 500_000])).is_err_and(|error| error.to_string().contains("space"));
    assert!(site.testbed.eventually(TIMEOUT, refused), "{}", master.stderr());
    assert_fails(&site.command(&["masters"]), &["space"]);

    fs::remove_file(disk.0.join("filler")).unwrap();
    master.wait_until("writes succeed", TIMEOUT, |_| wait(site.store().put("after", "2")).is_ok());
    drop(master);
    let _master = site.single();
    assert_eq!([site.value("before"), site.value("after")], ["1", "2"]);
}

#[test]
fn local_runs_three_masters() {
    let testbed = Testbed::default();
    let (local, address) = testbed.local(1, &["--masters", "3"]);
    let group = testbed.json(&["masters", "--master", &address]).unwrap();
    assert_eq!(group["masters"].as_array().unwrap().len(), 3);
    assert_ne!(testbed.json(&["masters", "transfer", "--master", &address]).unwrap()["leader"], group["leader"]);
    assert_eq!(testbed.run(&["run", "--master", &address, "echo hello"], TIMEOUT).stdout, "hello\n");
    local.interrupt();
    assert_eq!(local.wait(TIMEOUT).status, 0);
    testbed.is_quiet(TIMEOUT, &[]);
    assert_eq!(testbed.leftovers(), Vec::<String>::new());
}
