//! Rolling upgrades, locks, rollbacks and checks.

use super::*;

#[test]
fn upgrades_stay_within_their_capacities() {
    scenario(2, "", async |m| {
        m.change("PUT", "apps/web", app(json!({ "instances": 4, "healthChecks": check("/") }))).await;
        for (min, over, bounds) in [(1.0, 1.0, (4, 8)), (1.0, 0.0, (4, 5)), (0.5, 0.0, (2, 4)), (0.75, 0.25, (3, 5))] {
            let strategy = json!({ "minimumHealthCapacity": min, "maximumOverCapacity": over });
            m.begin("PUT", "apps/web", json!({ "upgradeStrategy": strategy, "env": { "A": "b" } })).await;
            let mut seen = (u64::MAX, 0);
            let observe = |body: &Value| {
                seen = (
                    seen.0.min(body["app"]["tasksHealthy"].as_u64().unwrap()),
                    seen.1.max(column(&body["app"]["tasks"], "id").len()),
                );
                body["app"]["deployments"] == json!([])
            };
            let version = text(&m.until("apps/web", observe).await["app"]["version"]);
            assert_eq!((seen, m.tasks("web", "version").await), (bounds, vec![version; 4]), "{strategy}");
        }
    });
}

#[test]
fn every_way_back_keeps_the_old_instances() {
    scenario(1, "", async |m| {
        let (good, bad) =
            (app(json!({ "instances": 2, "healthChecks": check("/") })), json!({ "healthChecks": check("/bad") }));
        m.change("PUT", "apps/web", good.clone()).await;
        let old = m.live_tasks().await;
        for way in ["timed out", "reverted", "forced", "cancelled"] {
            let mut update = bad.clone();
            update["labels"] = json!({ "MARATHON_DEPLOYMENT_TIMEOUT_SECONDS": (way == "timed out").then_some(10) });
            let deployment = m.begin("PUT", "apps/web", update).await;
            m.explains("web", "2 failing a health check").await;
            let (status, locked) = m.call("PUT", "apps/web", json!({ "instances": 3 })).await;
            assert!(status == 409 && deployment.ends_with(&text(&locked["deployments"][0]["id"])), "{locked}");
            match way {
                "reverted" => m.change("DELETE", &deployment, Value::Null).await,
                "forced" => m.change("PUT", "apps/web?force=true", good.clone()).await,
                "cancelled" => m.change("DELETE", &format!("{deployment}?force=true"), Value::Null).await,
                _ => m.settled().await,
            }
            assert!(text(&m.get(&deployment).await["reason"]).contains(way));
            let shown = m.until("apps/web", |body| column(&body["app"]["tasks"], "id") == old).await;
            assert_eq!(shown["app"]["healthChecks"][0]["path"], if way == "cancelled" { "/bad" } else { "/" });
        }
        m.change("PUT", "apps/web", json!({ "instances": 0 })).await;
    });
}

#[test]
fn instances_are_drained_while_a_balancer_exposes_all_apps() {
    scenario(1, "", async |m| {
        m.change("PUT", "apps/web", app(json!({ "instances": 3 }))).await;
        let time_to_scale = async |instances: u32| {
            let begun = m.sim.clock().now();
            m.change("PUT", "apps/web", json!({ "instances": instances })).await;
            m.sim.clock().now() - begun
        };
        assert!(time_to_scale(2).await < secs(3));
        let _stream = m.get_with("events", "x-marathon-balances-all", "true").await;
        assert!(time_to_scale(1).await >= secs(3));
    });
}

#[test]
fn readiness_and_draining_delay_the_kill() {
    scenario(1, "", async |m| {
        m.change("PUT", "apps/web", app(json!({ "labels": { "MARATHON_DRAIN_SECONDS": "20" } }))).await;
        let readiness =
            json!([{ "portName": "default", "path": "/bad", "intervalSeconds": 2, "preserveLastResponse": true }]);
        let deployment = m.begin("PUT", "apps/web", json!({ "readinessChecks": readiness })).await;
        m.until(&deployment, |body| body["currentActions"][0]["readinessCheckResults"][0]["lastResponse"]["status"] == 500)
            .await;
        assert_eq!(m.tasks("web", "state").await, ["TASK_RUNNING"; 2]);
        m.failing.lock().unwrap().clear();
        m.wait(15).await;
        assert_eq!(m.tasks("web", "state").await, ["TASK_KILLING", "TASK_RUNNING"]);
        assert_eq!(m.live_tasks().await.len(), 2);
        m.settled().await;
        assert_eq!(m.live_tasks().await.len(), 1);
    });
}

#[test]
fn unhealthy_instances_are_replaced() {
    scenario(1, "", async |m| {
        m.change("PUT", "apps/web", app(json!({ "healthChecks": check("/up") }))).await;
        let old = m.live_tasks().await;
        m.failing.lock().unwrap().insert("/up");
        m.until("apps/web", |body| body["app"]["tasksUnhealthy"] == 1).await;
        assert_eq!(m.explains("web", "health check failed").await["lastTaskFailure"]["taskId"], old[0]);
        m.wait(20).await;
        assert_eq!(m.cluster.ledger().counts().len(), 2, "the replacement is in its grace period");
        m.failing.lock().unwrap().clear();
        m.until("apps/web", |body| body["app"]["tasksHealthy"] == 1).await;
    });
}

#[test]
fn failures_back_off() {
    scenario(1, "", async |m| {
        let launches = || m.cluster.ledger().counts().len();
        m.begin("PUT", "apps/web", app(json!({ "cmd": "exit 3", "backoffSeconds": 2, "backoffFactor": 5 }))).await;
        m.wait(20).await;
        let delay = m.get("queue").await["queue"][0]["delay"].take();
        assert!(launches() == 3 && (40..50).contains(&delay["timeLeftSeconds"].as_u64().unwrap()), "{delay}");
        assert_eq!(m.explains("web", "backoff").await["lastTaskFailure"]["state"], "TASK_FAILED");
        assert_eq!(m.call("DELETE", "queue/web/delay", Value::Null).await.0, 204);
        m.wait(2).await;
        assert_eq!(launches(), 4);

        m.change("PUT", "apps/web?force=true", json!({ "cmd": "sleep 12; exit 3", "backoffSeconds": 600 })).await;
        let before = launches();
        m.wait(15).await;
        assert_eq!(launches(), before + 1, "a stable instance is replaced at once");
    });
}

#[test]
fn an_external_volume_is_never_mounted_twice() {
    scenario(1, "", async |m| {
        let external = json!({ "name": "data", "provider": "dvdi", "options": { "dvdi/driver": "nfs" } });
        let container =
            json!({ "docker": { "image": "db" }, "volumes": [{ "containerPath": "/data", "external": external }] });
        m.change("PUT", "apps/db", app(json!({ "container": container, "labels": { "MARATHON_DRAIN_SECONDS": "5" } })))
            .await;
        let old = m.live_tasks().await;
        m.begin("POST", "apps/db/restart", Value::Null).await;
        let is_done = |body: &Value| {
            assert!(column(&body["app"]["tasks"], "id").len() <= 1, "{body}");
            body["app"]["deployments"] == json!([])
        };
        m.until("apps/db", is_done).await;
        assert_ne!(m.live_tasks().await, old);
    });
}
