//! Backups, restores and full volumes, with services whose data is one file.

use super::*;
use crate::deploy::shell;

/// Each start adds a line to its data, and shows that in the file STACK-INDEX.
const STORE: &str = r#"
options:
  version: {type: string, default: "1.0", upgrades: {"1": ["2"], "2": []}}
  disk: {type: integer, default: 20}
  schedule: {type: string, default: ""}
services:
  db:
    stateful: true
    instances: 2
    volume: "{{ options.disk }}"
    update: {watch: 100ms}
    backup: {to: $DIR/backups, schedule: "{{ options.schedule }}", keep: 2}
    ready: {command: test -e started, interval: 100ms}
    command: |
      echo $SERVICE_STACK-$SERVICE_INDEX >> data/rows
      [ -e data/blob ] || seq 800000 > data/blob
      seq 800000 | cmp - data/blob || exit
      [ -e data/tool ] || { touch data/tool; chown 999:999 data/tool; chmod 4700 data/tool; }
      stat -c '%u:%g %a %y' data/tool > $DIR/$SERVICE_STACK-$SERVICE_INDEX.tool
      ls -A data/ > $DIR/$SERVICE_STACK-$SERVICE_INDEX.files
      cp data/rows $DIR/$SERVICE_STACK-$SERVICE_INDEX
      echo {{ stack.id }} > $DIR/$SERVICE_STACK.id
      touch started; exec sleep 1000
"#;

const HOOKS: &str = r#"
    hooks:
      backup: cat data/rows; [ ! -e $DIR/broken ] || { echo no space >&2; exit 4; }
      restore: cat > data/rows; [ ! -e $DIR/broken ]
      join: echo $SERVICE_INDEX >> $DIR/joins
"#;

fn start(source: &str) -> Cluster {
    let cluster = Cluster::start(1);
    cluster.write("store.yaml", source);
    cluster.expect("service up store.yaml --name old --wait --min-uptime 0s", 0, &[]);
    cluster
}

fn only_backup(cluster: &Cluster) -> String {
    shell(&cluster.testbed, "basename backups/index/*.json .json").trim().to_owned()
}

#[test]
fn volumes_are_copied_into_another_stack() {
    let cluster = start(STORE);
    cluster.expect("service backup old", 1, &["all its instances stop", "add --stop"]);
    cluster.expect("service backup old --stop", 1, &["no such directory"]);
    assert_eq!(cluster.read("old-0"), "old-0\n", "a wrong location has stopped it");
    shell(&cluster.testbed, "mkdir backups");
    cluster.expect("service restore old --destroy-data", 1, &["no complete backup", "unchanged"]);
    cluster.expect("service backup old --stop", 0, &["wrote old.db-"]);
    assert_eq!(cluster.read("old-1"), "old-1\nold-1\n");

    cluster.expect("service up store.yaml --name new --set disk=6 --wait --min-uptime 0s", 0, &[]);
    cluster.expect("service restore new", 1, &["add --destroy-data"]);
    let tasks = cluster.column("new", "task");
    let name = only_backup(&cluster);
    cluster.expect(
        "service restore new --destroy-data",
        1,
        &["new.db has no backup", &format!("--backup: {name}"), "unchanged"],
    );
    assert_eq!(cluster.column("new", "task"), tasks);
    let restore = format!("service restore new --backup {name} --destroy-data");
    cluster.expect(&restore, 0, &["restored old.db-"]);
    assert_eq!([cluster.read("new-0"), cluster.read("new-1")], ["old-0\nnew-0\n", "old-1\nnew-1\n"]);
    assert_eq!(cluster.read("new.id"), cluster.read("old.id"));
    assert_eq!(cluster.read("new-0.tool"), cluster.read("old-0.tool"));

    let advice = "service up --name new --set disk=12";
    assert!(cluster.testbed.eventually(TIMEOUT, || cluster.expect("service show new", 0, &[]).contains(advice)));
    cluster.expect(&format!("{advice} --wait --min-uptime 0s"), 0, &[]);
    assert!(!cluster.expect("service show new", 0, &[]).contains("% full"));

    let tasks = cluster.column("new", "task");
    shell(&cluster.testbed, "truncate -s -1 backups/old*/1/data.00000001");
    cluster.expect(&restore, 1, &["is damaged", "unchanged"]);
    cluster.expect("service up --name new --set version=2.0 --wait --min-uptime 0s", 0, &[]);
    cluster.expect(&restore, 1, &["--set version=1.0"]);
    assert_eq!(cluster.column("new", "task"), tasks);
}

#[test]
fn hooks_back_up_and_restore() {
    let cluster = start(&format!("{STORE}{HOOKS}"));
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/../fixtures/service-backup-1");
    shell(&cluster.testbed, &format!("cp -r '{fixture}' backups; touch broken"));
    cluster.expect("service backup old", 1, &["status 4: no space"]);
    cluster.expect("service show old", 0, &["the last backup failed"]);

    let restore = "service restore old --backup app.db-20260101T000000.000Z --destroy-data";
    cluster.expect(restore, 1, &["The data is unchanged"]);
    let has_old_data = || [cluster.read("old-0"), cluster.read("old-1")] == ["old-0\nold-0\n", "old-1\nold-1\n"];
    assert!(cluster.testbed.eventually(TIMEOUT, has_old_data));
    assert_eq!(cluster.read("old-0.files"), "blob\nrows\ntool\n");
    shell(&cluster.testbed, "rm broken");
    cluster.expect(restore, 0, &["restored app.db-20260101T000000.000Z"]);
    assert_eq!([cluster.read("old-0"), cluster.read("old-1")], ["one\ntwo\nold-0\n", "old-1\n"]);
    assert_eq!(cluster.read("joins"), "0\n1\n0\n1\n");

    let tasks = cluster.column("old", "task");
    let manual: Value = serde_json::from_str(&cluster.expect("service backup old --json", 0, &[])).unwrap();
    cluster.write("often.yaml", &format!("{STORE}{HOOKS}").replace("default: \"\"", "default: '* * * * * *'"));
    cluster.expect("service up often.yaml --name old --detach", 0, &[]);
    assert!(
        cluster
            .testbed
            .eventually(TIMEOUT, || cluster.expect("service backups old", 0, &[]).matches("scheduled").count() > 3)
    );
    // It is refused while a backup runs.
    assert!(
        cluster.testbed.eventually(TIMEOUT, || cluster
            .start_command("service up store.yaml --name old --detach")
            .wait(TIMEOUT)
            .status
            == 0)
    );
    let index = shell(&cluster.testbed, "ls backups/index");
    assert!(index.contains("app.db") && index.contains(manual["name"].as_str().unwrap()), "{index}");
    assert_eq!((index.lines().count(), shell(&cluster.testbed, "ls backups").lines().count()), (4, 5), "{index}");
    assert_eq!(cluster.column("old", "task"), tasks);
}

#[test]
fn init_does_not_overwrite_restored_data() {
    let hooks = r#"
    hooks:
      init: echo empty > data/rows
      backup: cat data/rows
      restore: cat > data/rows
"#;
    let cluster = start(&format!("{STORE}{hooks}").replace("instances: 2", "instances: 1"));
    shell(&cluster.testbed, "mkdir backups");
    cluster.expect("service backup old", 0, &["wrote old.db-"]);
    cluster.expect("service up store.yaml --name new --wait --min-uptime 0s", 0, &[]);
    assert_eq!(cluster.read("new-0"), "empty\nnew-0\n");
    cluster.expect(
        &format!("service restore new --backup {} --destroy-data", only_backup(&cluster)),
        0,
        &["restored old.db-"],
    );
    assert_eq!(cluster.read("new-0"), "empty\nold-0\nnew-0\n");
}

#[test]
fn restore_does_not_choose_between_stacks_of_one_name() {
    let cluster = start(&format!("{STORE}{HOOKS}"));
    shell(&cluster.testbed, "mkdir backups");
    cluster.expect("service backup old", 0, &["wrote old.db-"]);
    let earlier = only_backup(&cluster);
    cluster.expect("service down old --destroy-data", 0, &[]);
    cluster.expect("service up store.yaml --name old --wait --min-uptime 0s", 0, &[]);

    let restore = "service restore old --destroy-data";
    cluster.expect(restore, 0, &[&format!("restored {earlier}")]);
    let newest: Value = serde_json::from_str(&cluster.expect("service backup old --json", 0, &[])).unwrap();
    cluster.expect(restore, 1, &["several stacks", &earlier, newest["name"].as_str().unwrap(), "unchanged"]);
    cluster.expect(&format!("{restore} --backup {earlier}"), 0, &[&format!("restored {earlier}")]);
}
