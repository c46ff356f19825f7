//! Which processes of an instance get SIGTERM.

use mesos_conformance::TIMEOUT;

use super::Cluster;

/// On SIGTERM, it lets its child finish the job, and records how the child ended.
const WORKER: &str = r#"
trap 'touch $DIR/$SERVICE_NAME.signalled' TERM
(touch $DIR/$SERVICE_NAME.started; until [ -e $DIR/$SERVICE_NAME.signalled ]; do sleep 0.1; done; sleep 0.5) &
child=$!
until [ -e $DIR/$SERVICE_NAME.signalled ]; do sleep 0.1; done
wait $child
echo $? > $DIR/$SERVICE_NAME.status
"#;

const STACK: &str = "
name: work
services:
  default: {kill_grace: 10mins, command: exec sh $DIR/worker.sh}
  all: {kill_grace: 10mins, kill_mode: all, command: exec sh $DIR/worker.sh}
  wrapped: {kill_grace: 10mins, command: sh $DIR/worker.sh; true}
  init: {kill_grace: 10mins, kill_mode: main, command: exec sleep 600, hooks: {init: sh $DIR/worker.sh; true}}
";

#[test]
fn a_workers_child_may_finish() {
    let cluster = Cluster::start(1);
    cluster.write("worker.sh", WORKER);
    cluster.write("work.yaml", STACK);
    cluster.expect("deploy work.yaml", 0, &[]);
    let expected = [("default", "0\n"), ("all", "143\n"), ("wrapped", "0\n"), ("init", "0\n")];
    let has_started = |service: &str| cluster.testbed.path(&format!("{service}.started")).exists();
    assert!(cluster.testbed.eventually(TIMEOUT, || expected.iter().all(|(service, _)| has_started(service))));
    cluster.expect("stop work", 0, &["work is stopped"]);
    for (service, status) in expected {
        assert_eq!(cluster.read(&format!("{service}.status")), status, "{service}");
    }
}
