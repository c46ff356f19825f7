//! `mesos registry recover` under running services.

use super::*;

#[test]
fn services_survive_the_loss_of_two_masters() {
    let mut site = Site::with_masters(3);
    site.add_agent(&[]);
    site.add_marathon(ports::free(), &["--zk_session_timeout=5000"]);
    let (old_masters, starts) = (site.masters.join(","), site.path("starts"));
    let app = |id: &str| json!({ "id": id, "cpus": 0.1, "cmd": format!("echo $MESOS_TASK_ID >> {starts}; exec sleep 600") });
    succeeded(site.deploy(&app("old"), &[]));
    site.mesos(&["weights", "set", "prod", "2.5", "--master", &old_masters]);
    site.mesos(&["cluster", "revoke", "rack-7", "--master", &old_masters]);
    let task = site.get("apps/old")["app"]["tasks"][0].clone();

    let work_dirs: Vec<String> = site.masters.iter().map(|master| site.path(master.split_once(':').unwrap().1)).collect();
    let refused = site.start(&["registry", "recover", "--work_dir", &work_dirs[0]]).wait(TIMEOUT);
    assert_eq!(refused.status, 1);
    assert_contains(&refused.stderr, "stop it first");

    for master in &mut site.daemons[..3] {
        master.signal(Signal::SIGKILL);
        master.wait_until("it has exited", TIMEOUT, |master| !master.runs());
    }
    // Only a majority is sure to have the last write.
    let last_entry = |n: &usize| {
        let found = site.testbed.json(&["registry", "recover", "--dry_run", "--work_dir", &work_dirs[*n]]).unwrap();
        (found["last_entry"][0].as_u64().unwrap(), found["last_entry"][1].as_u64().unwrap())
    };
    let survivor = (0..3).max_by_key(last_entry).unwrap();
    assert_contains(&site.mesos(&["registry", "recover", "--work_dir", &work_dirs[survivor]]), "raft.old-1");

    let survivor_port = site.masters[survivor].split_once(':').unwrap().1.parse().unwrap();
    let new_ports = [survivor_port, ports::free(), ports::free()];
    let new_masters = new_ports.map(|port| format!("127.0.0.1:{port}")).join(",");
    for port in new_ports {
        site.add_daemon(port, &["master", "--masters", &new_masters]);
    }
    // The agent and Marathon keep running, and know only the old addresses.
    let deploy = |site: &Site, id: &str| {
        let request = || Request { method: "PUT".into(), ..Request::post(&format!("/v2/apps/{id}?force=true"), &app(id)) };
        let accepted = site.testbed.eventually(TIMEOUT, || (200..300).contains(&site.send(request()).0));
        assert!(accepted, "{}", site.daemons[4].stderr());
        site.until(&format!("apps/{id}"), |body| body["app"]["tasksRunning"] == 1);
    };
    deploy(&site, "new");
    assert_contains(&site.mesos(&["weights", "--master", &new_masters]), "2.5");
    assert_contains(&site.mesos(&["cluster", "status", "--master", &new_masters]), "rack-7");

    // The lost masters return together, with a quorum of the old group.
    let lost: Vec<Program> = (0..3).filter(|n| *n != survivor).map(|n| site.start(&site.daemons[n].words())).collect();
    for master in lost {
        let ended = master.wait(TIMEOUT);
        assert_eq!(ended.status, 1);
        assert_contains(&ended.stderr, "recovered without it");
    }
    deploy(&site, "last");
    let after = site.get("apps/old")["app"]["tasks"][0].clone();
    assert_eq!((&after["id"], &after["slaveId"], &after["state"]), (&task["id"], &task["slaveId"], &json!("TASK_RUNNING")));
    assert_eq!(site.await_lines("starts", 3).len(), 3);
}
