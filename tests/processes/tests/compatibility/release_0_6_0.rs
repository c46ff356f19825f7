//! Opens the cluster that `tests/fixtures/0.6.0/README.md` describes.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use mesos_conformance::{TIMEOUT, Testbed};
use serde_json::{Value, json};

use super::{AGENT, MASTER, assert_rows, column, poll, running, unpack_cluster};

const BATCH: &str = "127.0.0.1:7070";
const CHRONOS: &str = "127.0.0.1:4400";
const MARATHON: &str = "127.0.0.1:8080";
const SERVICES: &str = "127.0.0.1:7080";
const KEY: &str = "--cluster-key=key";

struct Cluster {
    testbed: Testbed,
}

impl Cluster {
    fn until(&self, address: &str, path: &str, holds: &dyn Fn(&Value) -> bool) -> Value {
        poll(&self.testbed, &["-u", "admin:sample-password"], address, path, holds)
    }

    fn get(&self, address: &str, path: &str) -> Value {
        self.until(address, path, &|_| true)
    }

    fn mesos(&self, line: &str) {
        let ended = self.testbed.run(&Vec::from_iter(line.split(' ').chain([KEY])), TIMEOUT);
        assert_eq!(ended.status, 0, "{line}: {ended:?}");
    }

    fn await_log(&self, workload: &str, text: &str) {
        let read_log = || self.testbed.run(&["logs", workload, KEY], TIMEOUT);
        assert!(self.testbed.eventually(TIMEOUT, || read_log().stdout.contains(text)), "{:?}", read_log());
    }
}

#[test]
fn cluster_opens() {
    open_cluster(false);
}

#[test]
fn cluster_backup_opens() {
    open_cluster(true);
}

/// To the agent, this is a reboot.
fn open_cluster(from_backup: bool) {
    let Some(testbed) = unpack_cluster("0.6.0", from_backup) else { return };
    // The stack's tasks run as nobody.
    fs::set_permissions(testbed.path(""), Permissions::from_mode(0o755)).unwrap();
    let cluster = Cluster { testbed };
    let testbed = &cluster.testbed;
    let agent_dir = format!("--work_dir={}", testbed.path("agent").display());
    let resources = "--resources=cpus:4;mem:2048;disk:1000";
    let _daemons = [
        testbed.start(&["master", KEY, "--work_dir=master"]),
        testbed.start(&["agent", KEY, "--master", MASTER, &agent_dir, "--hostname=node1", resources]),
        testbed.start(&["start", "services", KEY, "--master", MASTER]),
        testbed.start(&["start", "batch", KEY, "--master", MASTER]),
        testbed.start(&["marathon", KEY, "--master", MASTER]),
        testbed.start(&["chronos", KEY, "--master", MASTER]),
    ];

    // The agent reports the five tasks in its journal as gone, and the frameworks replace them.
    let tasks = cluster.until(MASTER, "/master/tasks", &|tasks| running(tasks).len() == 5 && tasks["tasks"][9].is_object());
    let task = |prefix: &str| running(&tasks).into_iter().find(|id| id.starts_with(prefix)).unwrap();
    let agent = cluster.get(AGENT, "/state");
    assert_eq!(agent["id"], "43313ff1-a026-437b-aa76-470f8f524f0b-S0");
    assert_rows(testbed, &agent, &task("notes-db-0."), "Zürich\nZürich\n");
    assert_rows(testbed, &agent, &task("shop_db.instance-e8e5e818-1fae-43ee-a4d1-c9976f50341a"), "order\norder\n");

    assert_master(&cluster);
    assert_apps(&cluster);
    assert_stack(&cluster);
    assert_jobs(&cluster);
}

fn assert_master(cluster: &Cluster) {
    assert_eq!(cluster.get(MASTER, "/master/state")["cluster_id"], "f2eabbe0-296d-4b82-9449-396cfa17b171");
    assert_eq!(column(&cluster.get(MASTER, "/master/secrets")["secrets"], "/name"), json!(["eng/city"]));
    assert_eq!(column(&cluster.get(MASTER, "/master/users")["users"], "/name"), json!(["admin", "ci"]));
    let ci = poll(&cluster.testbed, &["-u", "ci:sample-password"], MASTER, "/master/auth/whoami", &|_| true);
    let grants = ["member", "deployer"].map(|level| json!({ "level": level, "role": "eng", "run_as": ["nobody"] }));
    assert_eq!(ci["user"]["grants"], json!(grants));
}

fn assert_apps(cluster: &Cluster) {
    let versions = ["2027-01-09T14:51:16.138Z", "2027-01-09T14:51:12.059Z"];
    assert_eq!(cluster.get(MARATHON, "/v2/apps/shop/web/versions")["versions"], json!(versions));
    let earlier = cluster.get(MARATHON, &format!("/v2/apps/shop/web/versions/{}", versions[1]));
    assert_eq!(earlier["cmd"], "echo one $CITY; exec sleep 9999");
    cluster.await_log("/shop/web", "two Zürich");

    let deployments = cluster.get(MARATHON, "/v2/deployments");
    assert_eq!(column(&deployments, "/id"), json!(["271ecdb9-33af-4154-b917-02983d17176f"]));
    assert_eq!(deployments[0]["affectedApps"], json!(["/shop/big"]));
}

fn assert_stack(cluster: &Cluster) {
    let notes = cluster.get(SERVICES, "/v1/stacks/notes");
    assert_eq!(column(&notes["revisions"], "/created"), json!([1_799_506_246, 1_799_506_254]));
    // The job's schedule may have added a run since.
    let runs = cluster.get(SERVICES, "/v1/stacks/notes/runs")["runs"].take();
    let stored_runs = json!(runs.as_array().unwrap()[..3]);
    assert_eq!(column(&stored_runs, "/kind"), json!(["release", "release", "job"]));
    assert_eq!(column(&stored_runs, "/ended"), json!([1_799_506_248, 1_799_506_255, 1_799_506_264]));
    cluster.await_log("notes.web", "two");

    cluster.mesos("service runs notes.web --start report");
    cluster.mesos("service rollback notes --to=1 --detach");
    cluster.await_log("notes.web", "one");
}

fn assert_jobs(cluster: &Cluster) {
    // Its schedule may have added a success since.
    let nightly = cluster.get(CHRONOS, "/scheduler/jobs")[0].take();
    assert_eq!([&nightly["name"], &nightly["schedule"]], ["nightly", "0 3 * * *"]);
    assert!(nightly["successCount"].as_u64() >= Some(1), "{nightly}");

    let jobs = cluster.get(BATCH, "/v1/jobs")["jobs"].take();
    assert_eq!([column(&jobs, "/name"), column(&jobs, "/state")], [json!(["held"]), json!(["queued"])]);
    // The job's script is among its uploads.
    cluster.mesos("batch limit held none");
    cluster.mesos("batch wait held");
}
