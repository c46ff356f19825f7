//! `POST /v2/change`, which the commands use.

use mesos_framework::plan::{Consent, Plan};

use super::{volumes::database, *};

const CRASH: &str = "sleep 1; exit 1";

fn deploy(id: &str, members: Value) -> Value {
    let mut file = app(members);
    file["id"] = id.into();
    json!({ "deploy": file })
}

fn deploy_shop(apps: &[(&str, Value)]) -> Value {
    let apps = Vec::from_iter(apps.iter().map(|(id, members)| deploy(id, members.clone())["deploy"].take()));
    json!({ "deploy": { "id": "shop", "apps": apps } })
}

impl Marathon {
    async fn plan(&self, intent: &Value) -> Plan {
        let (status, mut preview) = self.call("POST", "change?dryRun=true", intent.clone()).await;
        assert_eq!(status, 200, "{preview}");
        serde_json::from_value(preview["effects"].take()).unwrap()
    }

    async fn command(&self, id: &str) -> String {
        text(&self.get(&format!("apps/{id}")).await["app"]["cmd"])
    }
}

#[test]
fn only_the_commands_wait_for_a_successor_to_stay_up() {
    scenario(1, "", async |m| {
        m.change("POST", "change", deploy("web", json!({ "instances": 2 }))).await;
        let old = m.live_tasks().await;
        let deployment = m.begin("POST", "change?maxFailures=3", deploy("web", json!({ "cmd": CRASH }))).await;
        m.sim.kill(&m.node);
        m.restart().await;
        m.settled().await;
        assert!(text(&m.get(&deployment).await["reason"]).contains("failing tasks"));
        assert_eq!((m.command("web").await.as_str(), m.live_tasks().await), ("sleep 99999", old.clone()));

        m.change("PUT", "apps/web", json!({ "cmd": CRASH })).await;
        assert!(m.live_tasks().await.iter().all(|task| !old.contains(task)));
        assert_eq!(m.command("web").await, CRASH);
    });
}

#[test]
fn failed_fix_returns_to_the_version_that_worked() {
    scenario(1, "", async |m| {
        m.change("POST", "change", deploy("web", json!({}))).await;
        let old = m.live_tasks().await;
        m.begin("POST", "change?maxFailures=3", deploy("web", json!({ "cpus": 999 }))).await;
        m.explains("web", "no offer fits").await;
        m.change("POST", "change?maxFailures=3", deploy("web", json!({ "cmd": CRASH }))).await;
        assert_eq!(m.get("apps/web").await["app"]["cpus"], 0.1);
        assert_eq!((m.command("web").await.as_str(), m.live_tasks().await), ("sleep 99999", old));
    });
}

#[test]
fn cancelled_version_is_no_fallback() {
    scenario(1, "", async |m| {
        m.change("POST", "change", deploy("web", json!({}))).await;
        let old = m.live_tasks().await;
        let stuck = m.begin("POST", "change?maxFailures=3", deploy("web", json!({ "cpus": 999 }))).await;
        assert!(m.call("DELETE", &format!("{stuck}?force=true"), Value::Null).await.0 < 300);
        m.change("POST", "change?maxFailures=3", deploy("web", json!({ "cmd": CRASH }))).await;
        assert_eq!(m.get("apps/web").await["app"]["cpus"], 0.1);
        assert_eq!((m.command("web").await.as_str(), m.live_tasks().await), ("sleep 99999", old));
    });
}

#[test]
fn omitted_apps_stay_until_the_others_are_proven() {
    scenario(1, "--mesos_role=db", async |m| {
        m.change("POST", "change", deploy_shop(&[("api", json!({})), ("cache", json!({})), ("db", database(1))])).await;
        let tasks = m.live_tasks().await;
        let volumes = column(&m.get("volumes").await["volumes"], "instanceId");
        for crashing in ["api", "renamed"] {
            m.change("POST", "change?maxFailures=3", deploy_shop(&[(crashing, json!({ "cmd": CRASH }))])).await;
            assert_eq!(column(&m.get("apps").await["apps"], "id"), ["/shop/api", "/shop/cache", "/shop/db"]);
            assert_eq!(m.live_tasks().await, tasks);
            assert_eq!(column(&m.get("volumes").await["volumes"], "instanceId"), volumes);
        }

        m.change("POST", "change?maxFailures=3", deploy_shop(&[("renamed", json!({}))])).await;
        assert_eq!(m.live_tasks().await, m.tasks("shop/renamed", "id").await);
        m.until("volumes", |listed| listed["volumes"] == json!([])).await;
    });
}

#[test]
fn omitted_app_frees_its_fixed_port_first() {
    scenario(1, "", async |m| {
        for id in ["old", "new"] {
            let fixed = json!({ "requirePorts": true, "portDefinitions": [{ "port": 31000 }] });
            m.change("POST", "change?maxFailures=3", deploy_shop(&[(id, fixed)])).await;
        }
        assert_eq!(m.live_tasks().await, m.tasks("shop/new", "id").await);
    });
}

#[test]
fn force_removes_the_omitted_apps_of_a_stalled_deployment() {
    scenario(1, "", async |m| {
        m.change("POST", "change", deploy_shop(&[("old", json!({}))])).await;
        let too_big = deploy_shop(&[("new", json!({ "cpus": 999 }))]);
        let deployment = m.begin("POST", "change?maxFailures=3", too_big.clone()).await;
        m.explains("shop/new", "no offer fits").await;
        assert_eq!(m.get(&deployment).await["pendingRemovals"], json!(["/shop/old"]));
        assert_eq!(m.live_tasks().await.len(), 1);

        m.begin("POST", "change?force=true", too_big).await;
        m.wait(60).await;
        assert_eq!(m.live_tasks().await, Vec::<String>::new());
    });
}

#[test]
fn app_with_volumes_falls_back_only_to_the_same_program() {
    scenario(1, "--mesos_role=db", async |m| {
        m.change("POST", "change", deploy("db", database(1))).await;
        let mut broken = deploy("db", database(1));
        broken["deploy"]["cmd"] = CRASH.into();
        m.change("POST", "change?maxFailures=2", broken.clone()).await;
        assert_eq!(m.command("db").await, "sleep 99999");

        broken["deploy"]["uris"] = json!(["/next.tgz"]);
        let deployment = m.begin("POST", "change?maxFailures=2", broken).await;
        m.until("why/db", |why| why["failures"].as_u64() > Some(3)).await;
        assert_eq!(m.get(&deployment).await["state"], "running");
    });
}

#[test]
fn change_is_refused_once_its_plan_is_outdated() {
    scenario(1, "", async |m| {
        let intent = json!({ "deploy": { "id": "shop", "apps": [app(json!({ "id": "web" }))] } });
        let seen = m.plan(&intent).await;
        assert!(!seen.needs(Consent::Yes));
        m.change("PUT", "apps/shop/api", app(json!({}))).await;
        assert_eq!(m.call("POST", &format!("change?if_plan={}", seen.digest()), intent.clone()).await.0, 412);
        assert_eq!(column(&m.get("apps").await["apps"], "id"), ["/shop/api"]);

        let current = m.plan(&intent).await;
        assert!(current.needs(Consent::Yes));
        m.change("POST", &format!("change?if_plan={}", current.digest()), intent).await;
        assert_eq!(column(&m.get("apps").await["apps"], "id"), ["/shop/web"]);
    });
}

#[test]
fn ending_another_apps_deployment_needs_consent() {
    scenario(1, "", async |m| {
        let stuck = |id: &str| app(json!({ "id": id, "healthChecks": check("/bad") }));
        m.begin("PUT", "apps", json!([stuck("a"), stuck("b")])).await;
        m.begin("PUT", "apps/c", stuck("c")).await;
        for (id, needs_consent) in [("a", true), ("c", false)] {
            let plan = m.plan(&json!({ "scale": { "id": id, "instances": 0 } })).await;
            assert_eq!(plan.needs(Consent::Yes), needs_consent, "{plan:?}");
        }
    });
}

#[test]
fn stopping_a_dependency_needs_consent() {
    scenario(1, "", async |m| {
        m.change("POST", "change", deploy("data/db", json!({}))).await;
        let stop = json!({ "scale": { "id": "data/db", "instances": 0 } });
        let intents = [stop.clone(), json!({ "remove": { "id": "data/db" } }), json!({ "remove": { "id": "data" } })];
        for dependency in ["/data/db", "/data"] {
            m.change("POST", "change", deploy("web", json!({ "dependencies": [dependency] }))).await;
            for intent in &intents {
                let plan = m.plan(intent).await;
                assert!(plan.needs(Consent::Yes), "{plan:?}");
                assert_eq!(plan.descriptions().last().unwrap(), "leave /web without its dependency /data/db");
            }
        }
        assert!(!m.plan(&json!({ "scale": { "id": "data/db", "instances": 2 } })).await.needs(Consent::Yes));
        m.change("POST", "change", json!({ "scale": { "id": "web", "instances": 0 } })).await;
        assert!(!m.plan(&stop).await.needs(Consent::Yes));
    });
}

#[test]
fn removal_of_a_group_keeps_its_volumes() {
    scenario(1, "--mesos_role=db", async |m| {
        m.change("POST", "change", deploy("shop/data/db", database(1))).await;
        assert!(m.plan(&json!({ "remove": { "id": "shop", "destroyData": true } })).await.needs(Consent::DestroyData));
        m.change("POST", "change", json!({ "remove": { "id": "shop" } })).await;
        m.wait(120).await;
        assert_eq!(m.get("groups").await["groups"], json!([]));
        assert_eq!(m.live_tasks().await, Vec::<String>::new());
        assert_eq!(column(&m.get("volumes").await["volumes"], "state"), ["unknown"]);
    });
}

#[test]
fn removal_keeps_volumes_across_a_failover() {
    scenario(1, "--mesos_role=db", async |m| {
        m.change("POST", "change", deploy("db", database(2))).await;
        let instances = column(&m.get("volumes").await["volumes"], "instanceId");
        m.begin("POST", "change", json!({ "remove": { "id": "db" } })).await;
        m.sim.kill(&m.node);
        m.restart().await;
        m.settled().await;
        m.wait(120).await;
        assert_eq!(m.live_tasks().await, Vec::<String>::new());
        assert_eq!(column(&m.get("volumes").await["volumes"], "state"), ["unknown", "unknown"]);

        m.change("POST", "change", deploy("db", database(2))).await;
        assert_eq!(column(&m.get("volumes").await["volumes"], "instanceId"), instances);
    });
}
