//! Marathon in a cluster with users. Every request goes through a standby.

use std::future::ready;

use libprocess::http::{Authentication, Authenticator, BoxedFuture, Principal};
use mesos_access::security::Security;

use super::*;

pub(super) const USER_HEADER: &str = "x-test-user";

/// Takes the caller's name from a header, which saves hashing passwords.
struct Trusting;

impl Authenticator for Trusting {
    fn scheme(&self) -> String {
        "Test".into()
    }

    fn authenticate(&self, request: &Request) -> BoxedFuture<Authentication> {
        Box::pin(ready(match request.headers.get(USER_HEADER) {
            Some(name) => Authentication::Principal(Principal { value: Some(name.clone()), ..Principal::default() }),
            None => Authentication::Unauthorized(String::new()),
        }))
    }
}

pub(super) fn install_gate(node: &Node) {
    let mut security = Security::for_client();
    security.own_authenticator = Some(Arc::new(Trusting));
    node.set_gate(security);
}

fn member(role: &str, run_as: &str) -> Value {
    json!({ "level": "member", "role": role, "run_as": [run_as] })
}

/// `admin` has deployed `/top`, `/eng/legacy` in the role `*`, and `/ops/db` in the role `ops`.
fn with_users(flags: &str, body: impl AsyncFn(&mut Marathon)) {
    scenario(1, flags, async |m| {
        m.sim.kill(&m.node);
        let users = [
            ("admin", json!({ "level": "administrator" })),
            ("viewer", json!({ "level": "viewer" })),
            ("ann", member("eng", "app")),
            ("bob", member("ops", "app")),
            ("root-ann", member("eng", "root")),
            ("nested", member("qa/web", "app")),
            ("star", member("*", "app")),
        ];
        for (name, grant) in users {
            m.edit_user("add", json!({ "name": name, "grants": [grant] })).await;
        }
        m.user.set(Some("admin"));
        m.add_instance("10.0.9.2:8080").await;
        m.add_instance("10.0.9.3:8080").await;
        m.change("PUT", "apps/top", app(json!({}))).await;
        m.change("PUT", "apps/eng/legacy", app(json!({ "env": { "KEY": "classified" } }))).await;
        m.change("PUT", "apps/ops/db", app(json!({ "role": "ops", "user": "app", "env": { "KEY": "classified" } }))).await;
        body(m).await;
    });
}

impl Marathon {
    fn by(&self, user: &'static str) -> &Marathon {
        self.user.set(Some(user));
        self
    }

    async fn edit_user(&self, action: &str, body: Value) {
        let master = self.cluster.master();
        let operator = self.sim.node("10.0.8.1:1").role(Role::Operator).start().await;
        let request = Request::post(&format!("/master/users/{action}"), &body);
        let response = operator.fetch(master.address(), request, secs(30)).await.unwrap();
        assert_eq!(response.status, 200, "{}", String::from_utf8_lossy(&response.body));
        self.sim.kill(&operator);
        self.wait(5).await;
    }

    async fn refuses(&self, method: &str, path: &str, body: Value, status: u16, cause: &str) {
        let (got, answer) = self.call(method, path, body.clone()).await;
        assert!(got == status && answer.to_string().contains(cause), "{method} {path} {body}: {got} {answer}");
    }

    /// The retained events.
    async fn events(&self) -> String {
        let stream = self.get_with("events", "last-event-id", "none").await.stream.unwrap();
        let mut text = String::new();
        // A heartbeat follows the last of them.
        while let Some(chunk) = stream.read().await.unwrap().filter(|chunk| chunk != b"\r\n") {
            text += &String::from_utf8_lossy(&chunk);
        }
        text
    }
}

fn pod(id: &str, container: Value) -> Value {
    let mut container = container;
    container["name"] = "main".into();
    container["exec"] = json!({ "command": { "shell": "sleep 99999" } });
    json!({ "id": id, "containers": [container], "volumes": [{ "name": "etc", "host": "/etc" }] })
}

/// An app whose deployment never ends.
fn stuck(id: &str, role: &str) -> Value {
    app(json!({ "id": id, "role": role, "user": "app", "healthChecks": check("/bad") }))
}

#[test]
fn members_see_only_their_roles() {
    with_users("", async |m| {
        m.by("admin").change("PUT", "apps/eng/moved", app(json!({ "env": { "KEY": "classified" } }))).await;
        let old = text(&m.get("apps/eng/moved").await["app"]["version"]);
        m.change("PUT", "apps/eng/moved?partialUpdate=false", app(json!({ "role": "eng", "user": "app" }))).await;
        m.by("bob").change("POST", "pods", pod("/ops/pod", json!({}))).await;
        let (_, ended) = m.call("PUT", "apps/ops/store", volumes::database(1)).await;
        m.settled().await;
        m.by("ann").change("POST", "apps", app(json!({ "id": "/eng/web" }))).await;
        let mixed = m.by("admin").begin("PUT", "apps", json!([stuck("/eng/slow", "eng"), stuck("/ops/slow", "ops")])).await;
        let foreign = m.begin("PUT", "apps/ops/slower", stuck("/ops/slower", "ops")).await;
        m.begin("PUT", "apps/ops/large", app(json!({ "role": "ops", "cpus": 999 }))).await;
        m.wait(5).await;

        let listings = [
            "apps?embed=apps.failures",
            "apps/*",
            "apps/*/tasks",
            "groups",
            "groups/apps",
            "pods",
            "pods/::status",
            "tasks",
            "deployments",
            &mixed,
            "queue",
            "volumes",
            "ui/services",
        ];
        let is_foreign =
            |shown: &str| ["/ops", "ops_", "/top", "legacy", "classified"].iter().any(|word| shown.contains(word));
        for path in listings {
            let shown = m.by("ann").get(path).await.to_string();
            assert!(!is_foreign(&shown), "{path}: {shown}");
            assert!(is_foreign(&m.by("viewer").get(path).await.to_string()), "{path}");
        }
        for (user, sees_all) in [("ann", false), ("viewer", true)] {
            let overview = m.by(user).serve(Request::get("/framework")).await;
            let shown = String::from_utf8_lossy(&overview.body);
            assert!(shown.contains("/eng/web") && is_foreign(&shown) == sees_all, "{user}: {shown}");
        }
        assert!(is_foreign(&m.by("viewer").events().await));
        let events = m.by("ann").events().await;
        assert!(!is_foreign(&events) && !events.contains(&format!(r#""version":"{old}""#)), "{events}");
        for kind in ["api_post_event", "status_update_event", "deployment_success", "add_health_check_event"] {
            assert!(events.contains(kind), "{kind}");
        }

        assert_eq!(column(&m.get("apps").await["apps"], "id"), ["/eng/moved", "/eng/slow", "/eng/web"]);
        assert_eq!(m.get(&mixed).await["affectedApps"], json!(["/eng/slow"]));
        assert_eq!(m.get("apps/eng/moved/versions").await["versions"].as_array().unwrap().len(), 1);
        for version in m.get("groups/versions").await.as_array().unwrap() {
            assert!(!is_foreign(&m.get(&format!("groups/versions/{}", text(version))).await.to_string()));
        }
        let paths = "apps/ops/db apps/ops/db/tasks apps/ops/db/versions apps/eng/legacy groups/ops pods/ops/pod::status why/top \
                     ui/service/ops/db ui/instances/ops/db";
        let more =
            [format!("apps/eng/moved/versions/{old}"), format!("deployments/{}", text(&ended["deploymentId"])), foreign];
        for path in paths.split(' ').chain(more.iter().map(String::as_str)) {
            m.by("ann").refuses("GET", path, Value::Null, 404, "does not exist").await;
            m.by("viewer").get(path).await;
        }
        assert!(m.by("ann").get("info").await["marathon_config"]["mesos_user"].is_null());
        assert_eq!(m.by("admin").get("info").await["marathon_config"]["mesos_user"], "www");
        m.by("stranger").refuses("GET", "apps", Value::Null, 403, "").await;
    });
}

#[test]
fn members_change_only_their_roles() {
    with_users("", async |m| {
        m.by("ann").change("POST", "apps", app(json!({ "id": "/eng/web" }))).await;
        m.change("POST", "pods", pod("/eng/pod", json!({}))).await;
        m.by("nested").change("PUT", "apps/qa/web/shop", app(json!({}))).await;
        for (path, role) in [("apps/eng/web", "eng"), ("pods/eng/pod", "eng"), ("apps/qa/web/shop", "qa/web")] {
            let shown = m.by("admin").get(path).await;
            let definition = shown.get("app").unwrap_or(&shown);
            assert_eq!((text(&definition["role"]), text(&definition["user"])), (role.into(), "app".into()));
        }
        assert_eq!(m.by("admin").tasks("qa/web/shop", "state").await, ["TASK_RUNNING"]);
        m.change("PUT", "apps/eng/rooted", app(json!({ "role": "eng", "user": "root" }))).await;
        m.change("PUT", "apps/eng/web?partialUpdate=false", app(json!({ "user": "app" }))).await;
        assert_eq!(m.get("apps/eng/web").await["app"]["role"], "eng", "an update without a role keeps it");
        let (before, tasks) = (m.get("groups").await, m.get("tasks").await);
        let task_of = async |id: &str| m.by("admin").tasks(id, "id").await.remove(0);
        let (db_task, root_task) = (task_of("ops/db").await, task_of("eng/rooted").await);

        let docker = |extra: Value| {
            let mut container = json!({ "type": "DOCKER", "docker": extra });
            container["docker"]["image"] = "busybox".into();
            app(json!({ "instances": 0, "container": container }))
        };
        let volume = |volume: Value| {
            let mut app = docker(json!({}));
            app["container"]["volumes"] = json!([volume]);
            app
        };
        let external = json!({ "name": "orders", "provider": "dvdi", "options": { "dvdi/driver": "local" } });
        let unconfined = json!({ "type": "MESOS", "linuxInfo": { "seccomp": { "unconfined": true } } });
        let probed = json!({
            "networks": [{ "name": "overlay" }],
            "container": { "type": "MESOS", "portMappings": [{ "name": "api", "containerPort": 80 }] },
            "readinessChecks": [{ "portName": "api", "preserveLastResponse": true }],
        });
        let privileged = [
            ("apps/eng/new", app(probed)),
            ("apps/eng/new", app(json!({ "user": "root" }))),
            ("apps/eng/new", docker(json!({ "privileged": true }))),
            ("apps/eng/new", docker(json!({ "parameters": [{ "key": "pid", "value": "host" }] }))),
            ("apps/eng/new", volume(json!({ "containerPath": "/h", "hostPath": "/etc" }))),
            ("apps/eng/new", volume(json!({ "containerPath": "/h", "external": external }))),
            ("apps/eng/new", app(json!({ "container": unconfined }))),
            ("pods/eng/new", pod("/eng/new", json!({ "user": "root" }))),
            ("pods/eng/new", pod("/eng/new", json!({ "volumeMounts": [{ "name": "etc", "mountPath": "etc" }] }))),
            ("apps/eng/rooted", json!({ "user": "app" })),
            ("groups/eng", json!({ "scaleBy": 2 })),
            ("groups/eng?dryRun=true", json!({ "apps": [] })),
        ];
        for (path, body) in privileged {
            m.by("ann").refuses("PUT", path, body, 403, "--role eng --run-as root").await;
        }
        let none = || Value::Null;
        let cases = [
            ("PUT", "apps/ops/db".to_owned(), app(json!({})), 403, "mesos grant ann member --role ops"),
            ("PUT", "apps/ops/free".into(), app(json!({})), 403, "mesos grant ann member --role ops"),
            ("PUT", "apps/engine/web".into(), app(json!({})), 403, "--role engine"),
            ("PUT", "apps/qa2".into(), app(json!({})), 403, "use an id in the group of your role"),
            ("PUT", "groups/sales".into(), json!({}), 403, "--role sales"),
            ("PUT", "groups".into(), json!({ "groups": [{ "id": "ops", "apps": [] }] }), 403, ""),
            ("PUT", "apps/eng/new".into(), app(json!({ "role": "*" })), 403, "--role '*'"),
            ("PUT", "apps/eng/legacy".into(), app(json!({})), 403, "may not see"),
            ("PUT", "apps/eng/new".into(), app(json!({ "dependencies": ["/ops/db"] })), 403, "cannot depend"),
            ("PUT", "apps/eng/new".into(), app(json!({ "dependencies": ["../../ops/none"] })), 403, "cannot depend"),
            ("PUT", "apps/eng/new".into(), app(json!({ "dependencies": ["legacy"] })), 403, "cannot depend"),
            ("PUT", "groups/eng".into(), json!({ "dependencies": ["/eng/other"] }), 403, "may not see"),
            ("PATCH", "groups/eng".into(), json!({ "enforceRole": true }), 403, "enforceRole"),
            ("PATCH", "apps/ops/db".into(), json!({ "instances": 0 }), 404, ""),
            ("POST", "apps/ops/db/restart".into(), none(), 404, ""),
            ("DELETE", "apps/ops/db".into(), none(), 404, ""),
            ("DELETE", "apps/ops/db/tasks".into(), none(), 404, ""),
            ("DELETE", "groups/ops".into(), none(), 404, ""),
            ("DELETE", "queue/ops/db/delay".into(), none(), 404, ""),
            ("POST", "tasks/delete".into(), json!({ "ids": [db_task] }), 200, r#"{"tasks":[]}"#),
            ("POST", "tasks/delete".into(), json!({ "ids": [root_task] }), 403, "--run-as root"),
            ("DELETE", format!("apps/eng/rooted/tasks/{root_task}?scale=true"), none(), 403, "--run-as root"),
            ("DELETE", "queue/eng/rooted/delay".into(), none(), 403, "--run-as root"),
            ("DELETE", "leader".into(), none(), 403, "administrator"),
        ];
        for (method, path, body, status, cause) in cases {
            m.by("ann").refuses(method, &path, body, status, cause).await;
        }
        for (method, path, body) in [
            ("PATCH", "apps/ops/db", json!({})),
            ("PUT", "apps", json!([])),
            ("DELETE", "apps/ops/db/tasks", none()),
            ("DELETE", "groups", none()),
            ("DELETE", "leader", none()),
        ] {
            m.by("viewer").refuses(method, path, body, 403, "mesos grant viewer").await;
        }
        m.by("nested").refuses("PUT", "apps/qa/shop", app(json!({})), 403, "--role qa").await;
        m.by("nested").refuses("PUT", "groups/qa", json!({ "dependencies": ["/qa/web"] }), 403, "--role qa").await;
        m.by("star").refuses("PUT", "apps/eng2", app(json!({})), 403, "administrator").await;
        assert_eq!(m.by("admin").get("groups").await, before);
        assert_eq!(m.get("tasks").await, tasks);

        m.by("ann").change("PUT", "apps/eng/image", docker(json!({}))).await;
        let shared = volume(json!({ "containerPath": "/h", "external": external }));
        m.by("admin").change("PUT", "apps/ops/disk", shared.clone()).await;
        m.by("root-ann").refuses("PUT", "apps/eng/disk", shared, 422, "/eng/disk and another app").await;
        m.change("DELETE", "apps/eng/rooted", none()).await;

        // A change of the root group acts on what the caller sees.
        let version = text(&m.by("ann").get("groups").await["version"]);
        m.change("PUT", "groups", json!({ "scaleBy": 2 })).await;
        assert_eq!(m.tasks("eng/web", "id").await.len(), 2);
        m.change("PUT", &format!("groups/versions/{version}"), none()).await;
        assert_eq!(m.tasks("eng/web", "id").await.len(), 1);
        m.change("DELETE", "groups", none()).await;
        let left = m.by("admin").get("apps").await;
        assert_eq!(column(&left["apps"], "id"), ["/eng/legacy", "/ops/db", "/ops/disk", "/qa/web/shop", "/top"]);
        assert_eq!(m.tasks("ops/db", "id").await, [db_task]);
    });
}

#[test]
fn members_end_only_their_own_deployments() {
    with_users("--max_running_deployments=8", async |m| {
        let mixed = m.by("admin").begin("PUT", "apps", json!([stuck("/eng/slow", "eng"), stuck("/ops/slow", "ops")])).await;
        for path in [mixed.clone(), format!("{mixed}?force=true"), "apps/eng/slow".into()] {
            m.by("ann").refuses("DELETE", &path, Value::Null, 403, "may not see").await;
            m.by("viewer").refuses("DELETE", &path, Value::Null, 403, "mesos grant viewer").await;
        }
        let own = m.by("ann").begin("PUT", "apps/eng/own", stuck("/eng/own", "eng")).await;
        m.refuses("PUT", "apps/eng/third", app(json!({})), 403, "/eng already has 2 running deployments").await;
        m.by("bob").refuses("DELETE", &own, Value::Null, 404, "").await;
        m.by("ann").begin("DELETE", &own, Value::Null).await;
        m.until(&own, |deployment| deployment["state"] == "failed").await;
        assert_eq!(m.by("admin").get(&mixed).await["state"], "running");
    });
}

#[test]
fn members_destroy_only_their_own_volumes() {
    with_users("", async |m| {
        m.by("bob").change("PUT", "apps/ops/store", volumes::database(1)).await;
        let path = format!("volumes/{}", text(&m.get("volumes").await["volumes"][0]["instanceId"]));
        m.by("ann").refuses("DELETE", &format!("{path}?force=true"), Value::Null, 404, "").await;
        m.refuses("POST", &format!("{path}/adopt"), Value::Null, 404, "").await;
        m.by("viewer").refuses("DELETE", &format!("{path}?force=true"), Value::Null, 403, "--role ops").await;
        assert_eq!(m.by("bob").call("DELETE", &format!("{path}?force=true"), Value::Null).await.0, 202);
    });
}

#[test]
fn revoking_a_grant_ends_access_and_streams() {
    with_users("", async |m| {
        let stream = m.by("bob").serve(Request::get("/v2/events")).await.stream.unwrap();
        m.edit_user("revoke", json!({ "name": "bob", "grants": [{ "level": "member", "role": "ops" }] })).await;
        m.refuses("GET", "apps/ops/db", Value::Null, 403, "").await;
        for _ in 0..10 {
            if !matches!(stream.read().await, Ok(Some(_))) {
                return;
            }
        }
        panic!("the stream is still open");
    });
}

#[test]
fn only_those_who_may_drain_set_the_label_that_holds_drains_up() {
    with_users("", async |m| {
        let labels = json!({ "mesos.drain": "cooperative" });
        m.by("ann").refuses("PUT", "apps/eng/web", app(json!({ "labels": labels })), 403, "holds up drains").await;
        let container = json!({ "name": "main", "exec": { "command": { "shell": "true" } }, "labels": labels });
        m.refuses("POST", "pods", json!({ "id": "/eng/pod", "containers": [container] }), 403, "holds up drains").await;
        m.by("admin").change("PUT", "apps/eng/web", app(json!({ "role": "eng", "user": "app", "labels": labels }))).await;
        m.by("ann").change("PUT", "apps/eng/web", json!({ "labels": {} })).await;
    });
}

#[test]
fn one_group_cannot_take_the_last_app() {
    with_users("--max_apps=5", async |m| {
        m.by("ann").change("PUT", "apps/eng/first", app(json!({}))).await;
        m.refuses("PUT", "apps/eng/second", app(json!({})), 422, "/eng holds 2 apps").await;
        m.by("admin").change("PUT", "apps/ops/last", app(json!({}))).await;
    });
}

#[test]
fn requests_wait_for_the_first_policy() {
    with_users("", async |m| {
        m.sim.kill(m.cluster.master());
        let node = m.sim.node("10.0.9.9:8080").role(Role::Framework).start().await;
        install_gate(&node);
        let masters = m.cluster.master().address().to_string();
        mesos_driver::join(&node, mesos_driver::Flags::of_master(&masters)).await.unwrap();
        let started = node.clock().now();
        assert_eq!(node.handle_request(Request::get("/metrics/snapshot")).await.status, 503);
        assert!(node.clock().now() - started >= secs(15));
        assert_eq!(node.handle_request(Request::get("/health")).await.status, 200);
    });
}
