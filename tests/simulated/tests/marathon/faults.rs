//! Failures of actors, leaders and the stored state.

use mesos_driver::state::Store;
use mesos_kit::Download;

use super::*;

fn store(m: &Marathon) -> Store {
    Store::new(m.cluster.master(), m.cluster.master_list(), "/marathon").unwrap()
}

async fn stop(m: &Marathon) {
    m.sim.kill(&m.node);
    m.wait(15).await;
}

#[test]
fn a_deployment_survives_both_leaders() {
    simulate(seeds(40).quick(2), async |sim| {
        let m = &mut Marathon::start(&sim, Cluster::new(&sim).masters(3).agents(2), "").await;
        let leader = m.add_instance("10.0.9.2:8080").await;
        let strategy = json!({ "maximumOverCapacity": 0 });
        m.change("PUT", "apps/web", app(json!({ "instances": 3, "healthChecks": check("/"), "upgradeStrategy": strategy })))
            .await;
        let deployment = m.begin("POST", "apps/web/restart", Value::Null).await;
        let master = m.cluster.leader().await.unwrap();
        sim.clock().advance(sim.random().duration(secs(3))).await;
        sim.crash(&leader);
        sim.crash(&m.cluster.masters()[master]);
        let is_done = |body: &Value| {
            assert!(body["app"]["tasksHealthy"].as_u64() >= Some(3), "health is kept: {body}");
            body["app"]["deployments"] == json!([])
        };
        m.until("apps/web", is_done).await;
        assert_eq!(m.get(&deployment).await["state"], "succeeded");
        assert_eq!(m.get("info").await["leader"], "10.0.9.2:8080");
        assert_eq!(m.cluster.ledger().counts().len(), 6, "each instance is replaced once");
    });
}

#[test]
fn a_deployment_survives_its_actors() {
    simulate(seeds(60).quick(2).once(), async |sim| {
        let m = Marathon::start(&sim, Cluster::new(&sim).agents(1), "").await;
        m.change("PUT", "apps/web", app(json!({ "instances": 2, "healthChecks": check("/") }))).await;
        for victim in ["app-web", "deployment", "registry", "api", "events", "marathon"] {
            let deployment = m.begin("POST", "apps/web/restart", Value::Null).await;
            sim.clock().advance(millis(1 << sim.random().below(11))).await;
            m.node.kill(&m.actor(&victim.replace("deployment", &deployment.replace("s/", "-"))));
            m.settled().await;
            assert_eq!(m.tasks("web", "version").await, vec![text(&m.get(&deployment).await["version"]); 2], "{victim}");
        }
        m.wait(30).await;
        assert_eq!(m.tasks("web", "id").await, m.live_tasks().await);
    });
}

#[test]
fn a_leader_abdicates() {
    scenario(0, "", async |m| {
        m.add_instance("10.0.9.2:8080").await;
        let before = m.until("info", |info| info["frameworkId"].is_string()).await;
        m.begin("DELETE", "leader", Value::Null).await;
        assert_eq!(m.until("info", |info| info["leader"] != before["leader"]).await["frameworkId"], before["frameworkId"]);
    });
}

#[test]
fn nothing_is_killed_without_the_whole_state() {
    scenario(1, "", async |m| {
        m.change("PUT", "apps/web", app(json!({}))).await;
        let (tasks, store) = (m.live_tasks().await, store(m));
        for (prefix, damage, error) in [
            ("app/web:web", Some("{"), "cannot load the stored key app/web:web"),
            ("definition/", None, "no definition"),
            ("head", Some(r#"{"format":3}"#), "has format 3, but this release reads 2"),
        ] {
            stop(m).await;
            let entry = store.list(prefix).await.unwrap().remove(0);
            match damage {
                Some(value) => drop(store.put(&entry.key, value).await.unwrap()),
                None => store.delete(&entry.key).await.unwrap(),
            }
            let top = m.restart().await;
            let exit = m.node.wait_for_exit(&top).await.to_string();
            assert!(exit.contains(error), "{exit}");
            m.wait(1).await;
            store.put(entry.key, &*entry.value).await.unwrap();
        }
        stop(m).await;
        m.restart().await;
        m.wait(10).await;
        assert_eq!([m.live_tasks().await, m.tasks("web", "id").await], [tasks.clone(), tasks]);
    });
}

#[test]
fn a_change_of_several_batches_is_atomic() {
    scenario(0, "", async |m| {
        let apps: Value = (0..5).map(|n| json!({ "id": n, "instances": 0, "cmd": "x".repeat(220_000) })).collect();
        let store = store(m);
        m.change("PUT", "groups/empty", json!({})).await;
        let before = store.list("").await.unwrap();
        m.change("PUT", "apps", apps).await;
        assert_eq!(store.list("definition/").await.unwrap().len(), 6);
        // Leaves what a crash before the last batch would.
        stop(m).await;
        for entry in store.list("").await.unwrap().iter().filter(|entry| !entry.key.starts_with("definition/")) {
            store.delete(&entry.key).await.unwrap();
        }
        for entry in before {
            store.put(entry.key, &*entry.value).await.unwrap();
        }
        m.restart().await;
        assert_eq!(m.get("apps").await["apps"], json!([]));
        assert_eq!(store.list("definition/").await.unwrap().len(), 1);
    });
}

#[test]
fn a_torn_down_framework_starts_its_apps_again() {
    scenario(1, "", async |m| {
        m.change("PUT", "apps/web", app(json!({}))).await;
        let (old, framework) = (m.live_tasks().await, m.get("info").await["frameworkId"].take());
        let call = json!({ "type": "TEARDOWN", "teardown": { "framework_id": { "value": framework } } });
        assert!(m.cluster.master().handle_request(Request::post("/api/v1", &call)).await.is_success());
        m.until("why/web", |why| why["ready"] == 1 && why["tasks"][0]["id"] != old[0]).await;
    });
}

#[test]
fn state_of_format_1_opens() {
    let fixture: Value =
        serde_json::from_str(&std::fs::read_to_string("../fixtures/marathon-state-1.json").unwrap()).unwrap();
    scenario(0, "--mesos_role=db", async |m| {
        stop(m).await;
        let store = store(m);
        for (key, value) in fixture["stored"].as_object().unwrap() {
            store.put(key, value.to_string()).await.unwrap();
        }
        m.restart().await;
        // The first requests are answered before reconciliation finds the tasks gone.
        let served = fixture["served"].as_object().unwrap();
        let responses = futures_util::future::join_all(served.keys().map(|path| m.get(path))).await;
        served.iter().zip(responses).for_each(|((path, expected), actual)| assert_eq!(actual, *expected, "{path}"));
        assert_eq!(m.get("deployments").await[0]["affectedApps"], json!(["/shop/web"]));
    });
}

#[test]
fn a_slow_download_outlasts_only_the_default_launch_timeout() {
    for (flags, is_killed) in [("", false), ("--task_launch_timeout=300000", true)] {
        scenario(1, flags, async |m| {
            m.cluster.agent(0).machine.set_downloads(&[Download::image("large", 500)]);
            m.begin("PUT", "apps/web", app(json!({}))).await;
            m.wait(550).await;
            let body = m.get("apps/web?embed=app.failures").await;
            assert!(is_killed || body["app"]["tasksRunning"] == 1, "{body}");
            let failure = body["app"]["lastTaskFailure"].to_string();
            assert_eq!(failure.contains("--task_launch_timeout"), is_killed, "{body}");
        });
    }
}

#[test]
fn a_custom_executor_has_a_limit_on_staging() {
    for (flags, members) in [("", json!({ "executor": "run" })), ("--executor=run", json!({}))] {
        scenario(1, flags, async |m| {
            m.cluster.agent(0).machine.set_downloads(&[Download::image("large", 500)]);
            m.begin("PUT", "apps/web", app(members.clone())).await;
            m.wait(400).await;
            let body = m.get("apps/web?embed=app.failures").await;
            let failure = body["app"]["lastTaskFailure"].to_string();
            assert!(failure.contains("--task_launch_timeout"), "{body}");
        });
    }
}
