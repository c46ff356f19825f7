//! SIGKILL of leaders, and of everything.

use super::*;

const SHORT_LEASE: &str = "--zk_session_timeout=5000";

#[test]
fn both_leaders_die_during_a_deployment() {
    // The default run has the simulated `marathon::faults::a_deployment_survives_both_leaders`.
    if !mesos_conformance::skip::needs_full_run() {
        return;
    }
    let mut site = Site::with_masters(3);
    site.add_agent(&[]);
    site.add_marathon(ports::free(), &[SHORT_LEASE]);
    site.add_marathon(ports::free(), &[SHORT_LEASE]);
    let command = format!("echo $MESOS_TASK_ID >> {}; {SERVER} --directory {}", site.path("starts"), site.path("www"));
    let check = |path: &str| json!([{ "path": path, "intervalSeconds": 1, "maxConsecutiveFailures": 0 }]);
    fs::create_dir(site.testbed.path("www")).unwrap();
    succeeded(
        site.deploy(&json!({ "id": "web", "cmd": command, "cpus": 0.1, "instances": 2, "healthChecks": check("/") }), &[]),
    );
    let update = site.call(
        "PUT",
        "apps/web",
        json!({ "healthChecks": check("/gate"), "upgradeStrategy": { "maximumOverCapacity": 0 } }),
    );
    site.await_lines("starts", 3);

    let leads = |master: &String| http::get(master, "/master/slaves", TIMEOUT).is_ok_and(|answer| answer.status == 200);
    let mut master = None;
    assert!(site.testbed.eventually(TIMEOUT, || {
        master = site.masters.iter().position(leads);
        master.is_some()
    }));
    [master.unwrap(), 4].iter().for_each(|leader| site.daemons[*leader].signal(Signal::SIGKILL));
    site.until("leader", |body| body["leader"] == site.marathon);
    assert_eq!(site.get("apps/web")["app"]["tasksHealthy"], 2);
    fs::write(site.testbed.path("www/gate"), "").unwrap();
    site.until(&format!("deployments/{}", update["deploymentId"].as_str().unwrap()), |body| body["state"] == "succeeded");
    let (starts, tasks) = (site.lines("starts"), site.get("tasks").to_string());
    assert_eq!(starts.iter().map(|task| tasks.contains(task)).collect::<Vec<_>>(), [false, false, true, true]);
}

#[test]
fn definitions_survive_the_death_of_every_process() {
    let mut site = Site::new(&[SHORT_LEASE]);
    let app = |id: &str| json!({ "id": id, "cpus": 0.1, "args": ["sh", "-c", format!("echo up >> {}; exec sleep 600", site.path(id))] });
    succeeded(site.deploy(&app("old"), &[]));
    site.await_lines("old", 1);
    let created = site.call("POST", "apps", app("new"));
    site.daemons.iter().for_each(|daemon| daemon.signal(Signal::SIGKILL));
    site.testbed.processes().iter().for_each(|process| process.kill());
    for n in 0..site.daemons.len() {
        site.daemons[n].wait_until("it has exited", TIMEOUT, |daemon| !daemon.runs());
        site.daemons[n] = site.start(&site.daemons[n].words());
    }
    assert_eq!(site.until("apps/new", |body| body["app"]["tasksRunning"] == 1)["app"]["version"], created["version"]);
    assert_eq!(site.await_lines("old", 2).len(), 2);
    site.until("deployments", |running| *running == json!([]));
}
