//! The hook `release`, jobs, `mesos run --like` and moves, with real processes.

use super::*;
use crate::deploy::shell;

const SHOP: &str = r#"
name: shop
options:
  tag: {type: string, default: one}
services:
  db:
    stateful: true
    volume: 20
    ports: [client]
    update: {watch: 100ms}
    command: |
      [ -e data/blob ] || { seq 800000 > data/blob; ln -s blob data/link; chmod 400 data/blob; }
      trap 'echo stopped >> data/rows; exit' TERM
      echo started >> data/rows
      seq 800000 | cmp - data/link && cp data/rows $DIR/rows
      sleep 1000 & wait
  web:
    depends_on: [db]
    settle: 100ms
    update: {watch: 100ms}
    env: {TAG: "{{ options.tag }}"}
    files: {app.sh: "echo running $TAG"}
    command: echo $TAG $DB_PORT >> $DIR/starts; exec sleep 1000
    hooks:
      init: test $TAG != no-init; echo installed > installed
      release: ./app.sh >> $DIR/releases; [ $TAG != bad ] || { echo the column exists >&2; exit 3; }
    jobs:
      report: {schedule: "0 3 1 1 *", command: "cat installed; test $TAG = one"}
"#;

fn start(agents: usize) -> Cluster {
    let cluster = Cluster::start(agents);
    cluster.write("shop.yaml", SHOP);
    cluster.expect("service up shop.yaml --wait --min-uptime 0s", 0, &["run the hook release of web"]);
    cluster
}

#[test]
fn deploy_shows_a_failed_hook_and_status_a_failed_job() {
    let cluster = start(1);
    cluster.expect("service runs shop.web --start report", 0, &["job report", "succeeded"]);
    let failure = ["back at revision 1", "the hook release has failed", "the column exists"];
    cluster.expect("service up --name shop --set tag=bad", 1, &failure);
    assert_eq!(cluster.read("releases"), "running one\nrunning bad\nrunning bad\n");
    assert_eq!(cluster.read("starts").lines().count(), 1);

    cluster.expect("service up --name shop --set tag=two --wait --min-uptime 0s", 0, &[]);
    cluster.expect("service runs shop.web --start report", 1, &["the job report has failed", "installed"]);
    cluster.expect("status", 0, &["the last run of the job report failed"]);
    cluster.expect("service runs shop.web --start reprot", 1, &["did you mean \"report\""]);
}

#[test]
fn command_has_the_setting_of_its_service() {
    let cluster = start(1);
    let script = r#"
        echo input | mesos run --like shop.web --env MORE=more './app.sh; cat installed -; echo $MORE $DB_PORT; exit 7' > out
        echo $? >> out
        mesos run --like shop.web echo 'a  $b' --mem 1 --dry-run >> out
        script -qec 'mesos run --like shop.web "test -t 0 && echo has a terminal"' /dev/null | tr -d '\r' >> out
        timeout 5 mesos run --like shop.web sleep 1000; true"#;
    shell(&cluster.testbed, &format!("set +e; export PATH=${{MESOS%/*}}:$PATH MESOS_MASTER={}; {script}", cluster.master));
    let port = cluster.read("starts").split_whitespace().nth(1).unwrap().to_owned();
    assert_eq!(
        cluster.read("out"),
        format!("running one\ninstalled\ninput\nmore {port}\n7\na  $b --mem 1 --dry-run\nhas a terminal\n")
    );
    cluster.expect("run --like shop.web --role other true", 2, &["cannot be used with"]);
    cluster.expect("run --like shop.web --mem 900GB --no-wait true", 125, &["mem"]);
    let runs = cluster.expect("service runs shop", 0, &["exited with status 7", "it was cancelled"]);
    assert!(!runs.contains("running"), "{runs}");
}

#[test]
fn volume_moves_with_its_last_write() {
    let cluster = start(2);
    let before = cluster.column("shop.db", "agent");
    cluster.expect("service move shop.web", 1, &["has no volume"]);
    cluster.expect("service move shop.db", 0, &["moved shop.db-0"]);
    assert_ne!(cluster.column("shop.db", "agent"), before);
    assert_eq!(cluster.read("rows"), "started\nstopped\nstarted\n");
    let address = cluster.column("shop.db", "address")[0].as_str().unwrap().to_owned();
    assert!(cluster.read("starts").trim_end().ends_with(address.rsplit(':').next().unwrap()));
    assert_eq!(cluster.expect("service volumes", 0, &[]).lines().count(), 2);
}
