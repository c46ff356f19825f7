//! What each release has stored opens whole. The files in `tests/fixtures` must never be regenerated.

mod bank;
mod bookings;
mod keyed_0_5_0;
mod release_0_4_0;
mod release_0_5_0;
mod release_0_6_0;
mod streams_0_6_0;
mod typed_tasks_0_6_0;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use libprocess::os::blocking::wait;
use mesos_conformance::{TIMEOUT, Testbed, binary, docker, ports, workspace};
use serde_json::{Value, json};

use crate::masters::Site;

const MASTER: &str = "127.0.0.1:5050";
const AGENT: &str = "127.0.0.1:5051";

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
    assert!(String::from_utf8_lossy(&fs::read(site.testbed.path("check")).unwrap()).contains(agents));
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
        let term = assert_registry(&site, 0);
        assert!(if from_backup { term > 3 } else { term == 3 }, "term {term}");
        assert_eq!((site.value("city").as_str(), wait(site.store().list("")).unwrap().len()), ("Zürich", 1));
        let refused = wait(site.store().try_acquire("other", TIMEOUT)).err().unwrap();
        assert!(refused.to_string().contains("scheduler-2"), "{refused}");
    }
}

fn unpack(name: &str, testbed: &Testbed) {
    let file = fs::File::open(fixture(name)).unwrap();
    let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(file));
    // A volume belongs to the user of its task.
    archive.set_preserve_ownerships(true);
    archive.unpack(testbed.path("")).unwrap();
}

fn unpack_cluster(release: &str, from_backup: bool) -> Option<Testbed> {
    unpack_work_directories(&format!("{release}/cluster.tar.gz"), from_backup)
}

/// The files name the default ports, so the test runs again in a network namespace, and gets the directory only there.
fn unpack_work_directories(archive: &str, from_backup: bool) -> Option<Testbed> {
    if !docker::isolate() {
        return None;
    }
    let testbed = Testbed::new(binary::mesos());
    unpack(archive, &testbed);
    if from_backup {
        fs::rename(testbed.path("master"), testbed.path("lost")).unwrap();
        assert_eq!(testbed.run(&["registry", "restore", "backup", "--work_dir=master"], TIMEOUT).status, 0);
        // A backup has only the checksums of uploads.
        if testbed.path("lost/uploads").exists() {
            fs::rename(testbed.path("lost/uploads"), testbed.path("master/uploads")).unwrap();
        }
    }
    Some(testbed)
}

/// Repeats a GET request until it succeeds with JSON that satisfies `holds`, and returns that.
fn poll(testbed: &Testbed, curl_flags: &[&str], address: &str, path: &str, holds: &dyn Fn(&Value) -> bool) -> Value {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let mut curl = testbed.command_at("curl", &["-fsS", "--noproxy", "*", &format!("http://{address}{path}")]);
        curl.args(curl_flags);
        let ended = testbed.launch(curl).wait(TIMEOUT);
        if ended.status == 0 {
            let body: Value = serde_json::from_str(&ended.stdout).unwrap();
            if holds(&body) {
                return body;
            }
        }
        assert!(Instant::now() < deadline, "{path}: {}{}", ended.stdout, ended.stderr);
        thread::sleep(Duration::from_millis(200));
    }
}

/// The ids of the running tasks in a response of `/master/tasks`.
fn running(tasks: &Value) -> Vec<String> {
    let tasks = tasks["tasks"].as_array().unwrap().iter().filter(|task| task["state"] == "TASK_RUNNING");
    tasks.map(|task| task["id"].as_str().unwrap().to_owned()).collect()
}

/// The value at a JSON pointer in each element of an array.
fn column(array: &Value, pointer: &str) -> Value {
    array.as_array().unwrap().iter().map(|element| element.pointer(pointer).cloned().unwrap_or_default()).collect()
}

/// Waits for the contents of `rows` on a task's volume. It is read through the sandbox, wherever the agent keeps the volume.
fn assert_rows(testbed: &Testbed, agent_state: &Value, task: &str, expected: &str) {
    let frameworks = agent_state["frameworks"].as_array().unwrap();
    let executors = frameworks.iter().flat_map(|framework| framework["executors"].as_array());
    let executor = executors.flatten().find(|executor| executor["id"] == task).unwrap();
    let rows = Path::new(executor["directory"].as_str().unwrap()).join("data/rows");
    let read_rows = || fs::read_to_string(&rows).unwrap_or_default();
    assert!(testbed.eventually(TIMEOUT, || read_rows() == expected), "{} holds {:?}", rows.display(), read_rows());
}

#[test]
fn cluster_of_0_2_0_opens() {
    open_cluster_of_0_2_0(false);
}

#[test]
fn backup_of_0_2_0_opens() {
    open_cluster_of_0_2_0(true);
}

/// Starts all daemons on the files that `0.2.0/README.md` describes. To the agent, this is a reboot.
fn open_cluster_of_0_2_0(from_backup: bool) {
    const MARATHON: &str = "127.0.0.1:8080";
    const CHRONOS: &str = "127.0.0.1:4400";
    const AGENT_ID: &str = "ea592101-fbdc-4d36-9ae1-29bbbc15cfb1-S0";
    const DB_INSTANCE: &str = "shop_db.instance-9cf3263b-c602-4627-a9c8-ede47c58e589";

    let Some(testbed) = unpack_cluster("0.2.0", from_backup) else { return };
    let agent_dir = format!("--work_dir={}", testbed.path("agent").display());
    let resources = "--resources=cpus:4;mem:2048;disk:1000";
    let _daemons = [
        testbed.start(&["master", "--work_dir=master"]),
        testbed.start(&["agent", "--master", MASTER, &agent_dir, "--hostname=node1", resources, "--attributes=rack:r1"]),
        testbed.start(&["marathon", "--master", MASTER, "--mesos_role", "db"]),
        testbed.start(&["chronos", "--master", MASTER]),
    ];
    let until = |address: &str, path: &str, holds: &dyn Fn(&Value) -> bool| poll(&testbed, &[], address, path, holds);
    let get = |address: &str, path: &str| until(address, path, &|_| true);

    // Every task of the fixture has ended, so those that the master shows as running are new.
    let tasks = running(&until(MASTER, "/master/tasks", &|tasks| running(tasks).len() == 4));
    let count = |prefix: &str| tasks.iter().filter(|id| id.starts_with(prefix)).count();
    assert_eq!([DB_INSTANCE, "shop_web.", "pair."].map(count), [1, 2, 1], "{tasks:?}");

    // Each start of /shop/db appends a line.
    let db = tasks.iter().find(|id| id.starts_with(DB_INSTANCE)).unwrap();
    let agent = get(AGENT, "/state");
    assert_rows(&testbed, &agent, db, "row\nrow\n");
    assert_eq!((&agent["id"], &agent["attributes"]["rack"]), (&json!(AGENT_ID), &json!("r1")));

    let state = get(MASTER, "/master/state");
    assert_eq!(state["cluster_id"], "6700a65b-a00a-4748-a82e-dada12c2349b");
    let volumes = get(MASTER, "/master/slaves")["slaves"][0]["reserved_resources_full"]["db"].take();
    let volumes: Vec<_> =
        volumes.as_array().unwrap().iter().filter_map(|one| one["disk"]["persistence"]["id"].as_str()).collect();
    assert_eq!(volumes, ["shop_db#data#c711caf0-a31b-4bbd-8b31-87bc0e7345e4"]);
    assert_eq!(get(MASTER, "/master/weights"), json!([{ "role": "db", "weight": 2.5 }]));
    let roles = get(MASTER, "/master/roles");
    let etl = roles["roles"].as_array().unwrap().iter().find(|role| role["name"] == "etl").unwrap();
    assert_eq!(etl["quota"]["limit"]["cpus"], 3.0);

    let web = until(MARATHON, "/v2/apps/shop/web", &|web| web["app"]["tasksRunning"] == 2);
    assert_eq!((&web["app"]["instances"], &web["app"]["env"]["CITY"]), (&json!(2), &json!("Zürich")));
    let versions = ["2026-12-26T04:50:17.827Z", "2026-12-26T04:50:13.731Z"];
    assert_eq!(get(MARATHON, "/v2/apps/shop/web/versions")["versions"], json!(versions));
    assert_eq!(get(MARATHON, &format!("/v2/apps/shop/web/versions/{}", versions[1]))["env"]["CITY"], "Bern");
    until(MARATHON, "/v2/apps/shop/db", &|app| app["app"]["tasks"][0]["id"] == *db);
    until(MARATHON, "/v2/pods/pair::status", &|pod| pod["status"] == "STABLE");

    let jobs = get(CHRONOS, "/scheduler/jobs");
    let jobs = jobs.as_array().unwrap();
    let successes: Vec<_> =
        jobs.iter().map(|job| (job["name"].as_str().unwrap(), job["successCount"].as_u64().unwrap())).collect();
    assert_eq!(successes, [("nightly", 1), ("report", 1)]);
    assert_eq!((&jobs[0]["schedule"], &jobs[1]["parents"]), (&json!("R/2099-01-01T03:00:00.000Z/P1D"), &json!(["nightly"])));
    // Both frameworks keep their ids, and the old state still starts tasks.
    let frameworks = until(MASTER, "/master/frameworks", &|all| all["frameworks"][1].is_object());
    let ids: Vec<_> = frameworks["frameworks"].as_array().unwrap().iter().map(|framework| &framework["id"]).collect();
    assert!(["0000", "0001"].iter().all(|end| ids.contains(&&json!(AGENT_ID.replace("S0", end)))), "{ids:?}");
    assert_eq!(testbed.run(&["job", "run", "nightly", "--chronos", CHRONOS], TIMEOUT).status, 0);
    until(CHRONOS, "/scheduler/jobs", &|jobs| jobs[1]["successCount"] == 2);
}

#[test]
fn cluster_of_0_3_0_opens() {
    open_cluster_of_0_3_0(false);
}

#[test]
fn backup_of_0_3_0_opens() {
    open_cluster_of_0_3_0(true);
}

/// Starts all daemons on the files that `0.3.0/README.md` describes. To the agent, this is a reboot.
fn open_cluster_of_0_3_0(from_backup: bool) {
    const BATCH: &str = "127.0.0.1:7070";
    const SERVICES: &str = "127.0.0.1:7080";
    const SINGULARITY: &str = "127.0.0.1:7099/singularity/api";
    const KEY: &str = "--cluster-key=key";
    const AGENT_ID: &str = "edab0833-4c82-4c3c-82c4-09f8f2956525-S0";
    const OLD_WORKER: &str = "worker-one-1798637058245-1-node1-DEFAULT";

    let Some(testbed) = unpack_cluster("0.3.0", from_backup) else { return };
    let agent_dir = format!("--work_dir={}", testbed.path("agent").display());
    let resources = "--resources=cpus:4;mem:2048;disk:1000";
    let _agent = testbed.start(&["agent", KEY, "--master", MASTER, &agent_dir, "--hostname=node1", resources]);
    // No master runs yet, so this refusal comes from the agent's stored policy.
    crate::deploy::until(&testbed, &format!("curl -s --noproxy '*' {AGENT}/state | grep 'user name and password'"));
    let _daemons = [
        testbed.start(&["master", KEY, "--work_dir=master"]),
        testbed.start(&["start", "services", KEY, "--master", MASTER]),
        testbed.start(&["start", "batch", KEY, "--master", MASTER]),
        // By default, the history would expire two weeks after the fixture was written.
        testbed.start(&["start", "singularity", KEY, "--master", MASTER, "--history_age=10000days"]),
    ];
    let until = |address: &str, path: &str, holds: &dyn Fn(&Value) -> bool| {
        poll(&testbed, &["-u", "admin:sample-password"], address, path, holds)
    };
    let get = |address: &str, path: &str| until(address, path, &|_| true);

    // The agent reports the two tasks in its journal as gone, and the frameworks replace them.
    let tasks = until(MASTER, "/master/tasks", &|tasks| running(tasks).len() == 2 && tasks["tasks"][3].is_object());
    for id in ["shop-db-0.e8cfbaa07f70-5", OLD_WORKER] {
        let old = tasks["tasks"].as_array().unwrap().iter().find(|task| task["id"] == id);
        assert_eq!(old.unwrap()["state"], "TASK_GONE");
    }
    // The third line needs the volume, the stack's stored option and the decrypted secret.
    let db = running(&tasks).into_iter().find(|id| id.starts_with("shop-db-0.")).unwrap();
    let agent = get(AGENT, "/state");
    assert_eq!(agent["id"], AGENT_ID);
    assert_rows(&testbed, &agent, &db, "hello Zürich\nsalut Zürich\nsalut Zürich\n");

    assert_eq!(get(MASTER, "/master/state")["cluster_id"], "076a50a7-60b5-4571-a821-5e6413655f95");
    assert_eq!(column(&get(MASTER, "/master/secrets")["secrets"], "/name"), json!(["services/city"]));
    assert_eq!(column(&get(MASTER, "/master/users")["users"], "/name"), json!(["admin", "member"]));
    let member = poll(&testbed, &["-u", "member:sample-password"], MASTER, "/master/auth/whoami", &|_| true);
    assert_eq!(member["user"]["grants"], json!([{ "level": "member", "role": "eng", "run_as": ["nobody"] }]));
    let ids = json!([0, 1, 2].map(|n| format!("ad921cc1-a8a1-8151-b20d-2cbd388ae9d8-000{n}")));
    until(MASTER, "/master/frameworks", &|all| column(&all["frameworks"], "/id") == ids);

    let shop = until(SERVICES, "/v1/stacks/shop", &|shop| shop["services"][0]["instances"][0]["task"] == db);
    assert_eq!(shop["revision"], 2);
    assert_eq!(column(&shop["revisions"], "/created"), json!([1_798_637_048, 1_798_637_052]));
    let volumes = until(SERVICES, "/v1/volumes", &|all| all["volumes"][0]["state"] == "used");
    assert_eq!(column(&volumes["volumes"], "/id"), json!(["shop.db.0.e8cfbaa07f70-2"]));

    let jobs = get(BATCH, "/v1/jobs");
    assert_eq!(column(&jobs["jobs"], "/name"), json!(["huge", "lines"]));
    assert_eq!(column(&jobs["jobs"], "/state"), json!(["queued", "failed"]));
    let lines = get(BATCH, "/v1/jobs/1/tasks");
    assert_eq!(column(&lines["tasks"], "/line"), json!(["a", "b", "c"]));
    assert_eq!(column(&lines["tasks"], "/exit_code"), json!([0, 1, 0]));
    assert_eq!(lines["tasks"][1]["sandbox"]["executor_id"], "1.d046c65ef969-2");

    let worker = get(SINGULARITY, "/requests/request/worker");
    assert_eq!(worker["state"], "ACTIVE");
    assert_eq!(worker["activeDeploy"]["id"], "one");
    assert_eq!(worker["activeDeploy"]["command"], "sleep 6000");
    let history = |kind: &str| get(SINGULARITY, &format!("/history/request/worker/{kind}"));
    assert_eq!(column(&history("requests"), "/eventType"), json!(["CREATED"]));
    assert_eq!(column(&history("deploys"), "/deployResult/deployState"), json!(["SUCCEEDED"]));
    assert_eq!(column(&history("tasks"), "/taskId/id"), json!([OLD_WORKER]));
    for path in ["/agents", "/racks"] {
        assert_eq!(column(&get(SINGULARITY, path), "/firstSeenAt"), json!([1_798_637_058_245_u64]));
    }
}

#[test]
fn released_journal_opens() {
    let site = Site::new();
    copy("0.1.0/key_value", &site.testbed.path("store"));
    let example = Path::new(&site.testbed.mesos()).with_file_name("examples/key_value");
    assert!(example.exists(), "run `cargo build -p libprocess --example key_value` first");
    let address = format!("127.0.0.1:{}", ports::free());
    let mut server = site.testbed.launch(site.testbed.command_at(&example, &["serve", "store", &address]));
    server.wait_for("the store is open", TIMEOUT);
    let listed = site.testbed.launch(site.testbed.command_at(&example, &["list", &address])).wait(TIMEOUT);
    assert_eq!(listed.stdout, "city Zürich\ncolour blue\n");
}
