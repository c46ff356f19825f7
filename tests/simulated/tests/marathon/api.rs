//! The routes for apps, tasks, groups and events.

use super::*;

#[test]
fn app_life_cycle() {
    scenario(2, "", async |m| {
        let body = app(json!({ "id": "prod/web", "instances": 2, "labels": { "team": "a" } }));
        let (status, created) = m.call("POST", "apps", body.clone()).await;
        assert_eq!((status, &created["id"], &created["ports"]), (201, &json!("/prod/web"), &json!([10000])));
        assert_eq!(m.call("POST", "apps", body).await.0, 409);
        m.settled().await;
        let first = m.tasks("/prod/web", "id").await;
        assert_eq!((first.len(), &first), (2, &m.live_tasks().await));
        for (query, found) in [("id=WEB", 1), ("cmd=other", 0), ("label=team==a", 1), ("label=team!=a", 0)] {
            assert_eq!(column(&m.get(&format!("apps?{query}")).await["apps"], "id").len(), found, "{query}");
        }
        let stats = &m.get("apps/prod/*?embed=apps.taskStats").await["*"][0]["taskStats"];
        assert_eq!(stats["totalSummary"]["stats"]["counts"]["running"], 2);
        let lines = String::from_utf8(m.get_with("tasks", "accept", "text/plain").await.body).unwrap();
        assert!(lines.starts_with("prod_web\t10000\t") && lines.matches(':').count() == 2, "{lines}");

        m.change("PUT", "apps/prod/web", m.get("apps/prod/web").await["app"].take()).await;
        m.change("PATCH", "apps/prod/web", json!({ "instances": 3 })).await;
        let versions = m.get("apps/prod/web/versions").await["versions"].take();
        assert_eq!(versions[1], created["version"]);
        assert_eq!(m.get(&format!("apps/prod/web/versions/{}", text(&versions[0]))).await["instances"], 3);
        m.change("PUT", "apps/prod/web", json!({ "version": versions[1] })).await;
        assert_eq!(m.live_tasks().await, first, "the youngest instance goes first");

        m.change("DELETE", &format!("apps/prod/web/tasks/{}?scale=true", first[0]), Value::Null).await;
        assert_eq!(m.live_tasks().await, first[1..]);
        m.begin("POST", "tasks/delete", json!({ "ids": first })).await;
        let second = m.until("tasks?status=running", |all| all["tasks"] != json!([])).await;
        m.change("POST", "apps/prod/web/restart", Value::Null).await;
        let third = m.tasks("prod/web", "id").await;
        assert!(second["tasks"][0]["id"] != first[1] && second["tasks"][0]["id"] != third[0]);

        assert!(m.node.inspect(&m.actor("app-prod_web"), secs(1)).await.is_ok());
        m.change("DELETE", "apps/prod/web", Value::Null).await;
        m.wait(1).await;
        assert!(m.live_tasks().await.is_empty() && m.node.inspect(&m.actor("app-prod_web"), secs(1)).await.is_err());
        assert_eq!(
            m.call("GET", "apps/prod/web", Value::Null).await,
            (404, json!({ "message": "App '/prod/web' does not exist" }))
        );
    });
}

#[test]
fn groups_deploy_in_dependency_order() {
    scenario(1, "", async |m| {
        let group = json!({ "id": "shop", "groups": [
            { "id": "data", "apps": [app(json!({ "id": "db", "healthChecks": check("/bad") }))] },
            { "id": "front", "dependencies": ["/shop/data"], "apps": [app(json!({ "id": "web" }))] },
        ] });
        let plan = m.call("PUT", "groups?dryRun=true", group.clone()).await.1;
        assert_eq!(plan["steps"][2], json!({ "actions": [{ "action": "ScaleApplication", "app": "/shop/front/web" }] }));
        m.begin("POST", "groups", group).await;
        m.explains("shop/data/db", "HTTP status 500").await;
        assert_eq!(m.explains("shop/front/web", "dependencies").await["tasks"], json!([]));
        m.failing.lock().unwrap().clear();
        m.settled().await;

        let shown = m.get("groups/shop").await;
        m.change("PUT", "groups/shop", shown.clone()).await;
        assert_eq!(m.get("groups/shop/versions").await, json!([shown["version"]]));
        m.change("PUT", "groups/shop", json!({ "scaleBy": 1.5 })).await;
        assert_eq!(m.live_tasks().await.len(), 4);
        m.change("PUT", "groups/shop", json!({ "groups": [{ "id": "data" }] })).await;
        assert_eq!(column(&m.get("groups/shop/apps").await, "id"), ["/shop/data/db"]);
        assert_eq!(m.get(&format!("groups/shop/versions/{}", text(&shown["version"]))).await, shown);
        m.change("PUT", "groups/shop", json!({ "version": shown["version"] })).await;
        assert_eq!(column(&m.get("tasks").await["tasks"], "appId"), ["/shop/data/db", "/shop/front/web"]);
        let scaled = text(&m.get("groups/shop/versions").await[2]);
        m.change("PUT", &format!("groups/shop/versions/{scaled}"), Value::Null).await;
        assert_eq!(m.live_tasks().await.len(), 4);
        m.change("DELETE", "groups/shop", Value::Null).await;
        assert_eq!((m.get("groups").await["groups"].take(), m.live_tasks().await), (json!([]), vec![]));
    });
}

#[test]
fn refused_requests_change_nothing() {
    scenario(0, "--max_apps=2 --max_running_deployments=1", async |m| {
        let named = |id: &str| app(json!({ "id": id }));
        for (path, body, status, place) in [
            ("apps", json!([named("a"), { "id": "b", "cmd": "x", "mem": "1 GB" }]), 400, "/(1)/mem"),
            ("apps", json!([named("a"), named("/a")]), 422, "/(1)/id"),
            ("apps", json!([named("a"), named("b"), named("c")]), 422, "/"),
            ("apps/a", json!("text"), 400, "/"),
            ("apps/a", app(json!({ "instances": 100_001 })), 422, "/instances"),
            ("apps/a", json!({ "cmd": "x".repeat(300_000) }), 422, "/"),
            (
                "groups/g",
                json!({ "apps": [named("a")], "groups": [{ "id": "h", "apps": [named("/x")] }] }),
                422,
                "/groups(0)/apps(0)/id",
            ),
            ("groups/g", json!({ "apps": [named("a")], "dependencies": ["/g/a"] }), 422, "/dependencies"),
        ] {
            let (actual, error) = m.call("PUT", path, body).await;
            assert_eq!((actual, text(&error["details"][0]["path"])), (status, place.into()), "{error}");
        }
        assert_eq!(m.get("groups/versions").await, json!([]));
        m.begin("POST", "apps", named("a")).await;
        assert_eq!(m.call("POST", "apps", named("b")).await.0, 403);
        for (path, line) in
            [("/metrics", r#""marathon.apps.active":{"value":1.0}"#), ("/metrics/prometheus", "marathon_apps_active 1")]
        {
            let request = Request { headers: [("accept".into(), "application/json".into())].into(), ..Request::get(path) };
            assert!(String::from_utf8_lossy(&m.node.handle_request(request).await.body).contains(line), "{path}");
        }
    });
}

async fn read_until(response: Response, wanted: &str) -> String {
    let (stream, mut text) = (response.stream.unwrap(), String::new());
    while !text.contains(wanted) {
        text += str::from_utf8(&stream.read().await.unwrap().unwrap()).unwrap();
        assert!(!text.ends_with(&"\r\n".repeat(10)), "only heartbeats after {text}");
    }
    text
}

#[test]
fn events_are_replayed_after_the_last_id() {
    scenario(1, "", async |m| {
        m.add_instance("10.0.9.2:8080").await;
        let path = "events?event_type=status_update_event&event_type=deployment_success";
        let live = m.get_with(path, "accept", "text/event-stream").await;
        m.change("PUT", "apps/web", app(json!({}))).await;
        let all = read_until(live, "deployment_success").await;
        assert!(all.contains("TASK_RUNNING") && !all.contains("api_post_event"), "{all}");
        let (id, rest) = all.split_once("\nid: ").unwrap().1.split_once('\r').unwrap();
        let replay = async |id| read_until(m.get_with(path, "last-event-id", id).await, "deployment_success").await;
        assert_eq!(replay(id).await.trim(), rest.trim());
        assert!(replay("of another leader").await.starts_with(": events were missed"));
    });
}
