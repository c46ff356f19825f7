//! Agents, frameworks and executors authenticate, and are held to the ACLs and rate limits.

use super::*;

fn refused(ended: &Ended, cause: &str) {
    assert!(ended.status != 0 && ended.stderr.contains(cause), "{cause}: {}: {}", ended.status, ended.stderr);
}

/// A scheduler that uses the HTTP API.
pub(super) struct Scheduler<'a> {
    site: &'a Site,
    caller: &'a str,
    pub(super) events: Program,
}

impl<'a> Scheduler<'a> {
    fn subscribe(site: &'a Site, caller: &'a str, role: &str) -> Scheduler<'a> {
        let info = json!({ "name": "test", "user": user(), "role": role });
        Scheduler::subscribe_with(site, caller, json!({ "framework_info": info }))
    }

    pub(super) fn subscribe_with(site: &'a Site, caller: &'a str, subscribe: Value) -> Scheduler<'a> {
        let subscribe = json!({ "type": "SUBSCRIBE", "subscribe": subscribe }).to_string();
        let url = format!("{}/api/v1/scheduler", site.master);
        Scheduler { site, caller, events: site.curl(&["-D", "-", "-u", &format!("{caller}:pw"), "-d", &subscribe, &url]) }
    }

    /// The first event of this type.
    fn event(&mut self, kind: &str) -> Value {
        let find = |text: String| {
            let mut events =
                text.lines().filter_map(|line| serde_json::Deserializer::from_str(line).into_iter::<Value>().next()?.ok());
            events.find(|event| event["type"] == kind)
        };
        self.events.wait_until(kind, TIMEOUT, |events| find(events.stdout()).is_some());
        find(self.events.stdout()).unwrap()[kind.to_lowercase()].clone()
    }

    fn request(&mut self, kind: &str, body: Value) -> Request {
        let id = self.event("SUBSCRIBED")["framework_id"].clone();
        let mut request =
            Request::post("/api/v1/scheduler", &json!({ "type": kind, "framework_id": id, kind.to_lowercase(): body }));
        let head = self.events.stdout();
        let stream = head.lines().find_map(|line| line.strip_prefix("mesos-stream-id: ")).unwrap();
        request.headers.insert("mesos-stream-id".to_owned(), stream.to_owned());
        request
    }

    pub(super) fn accept(&mut self, operation: impl FnOnce(&Value) -> Value) {
        let offer = self.event("OFFERS")["offers"][0].clone();
        let request =
            self.request("ACCEPT", json!({ "offer_ids": [offer["id"]], "operations": [operation(&offer["agent_id"])] }));
        assert_eq!(self.site.http(&self.site.master, Some(self.caller), request), (202, String::new()));
    }
}

pub(super) fn scalar(name: &str, value: f64) -> Value {
    json!({ "name": name, "type": "SCALAR", "scalar": { "value": value } })
}

#[test]
fn agents_and_frameworks_must_authenticate() {
    let acls = format!("--acls={}", json!({ "register_agents": [deny("eve", "agents")] }));
    let site = Site::new(&["--authenticate", "--authenticate_slaves", "--authenticate_http_frameworks", &acls]);
    let cases: [(&[&str], _); 3] = [
        (&[], "requires agents to authenticate"),
        (&["--credential=wrong"], "failed"),
        (&["--credential=eve"], "register_agents"),
    ];
    for (flags, cause) in cases {
        let (mut agent, _) = site.start_agent(flags);
        agent.wait_until(cause, TIMEOUT, |agent| {
            agent.stderr().lines().any(|line| line.contains("refused this agent") && line.contains(cause))
        });
    }
    assert_eq!(site.json(&site.master, "ops", "/slaves")["slaves"], json!([]));
    let _agent = site.agent(&["--credential=ops"]);
    refused(&site.command("run", &["true"]), "requires frameworks to authenticate");
    refused(&site.command("run", &["--credential=wrong", "true"]), "authentication as \"ops\" failed");
    let ran = site.command("run", &["--credential=ops", "echo hello"]);
    assert_eq!((ran.status, ran.stdout.as_str()), (0, "hello\n"), "{}", ran.stderr);
    assert!(
        site.daemon.stderr().lines().any(|line| line.contains("LAUNCH") && line.contains("ops")),
        "{}",
        site.daemon.stderr()
    );

    let subscribe = Request::post("/api/v1/scheduler", &json!({}));
    assert_eq!(site.http(&site.master, None, subscribe.clone()).0, 401);
    assert_eq!(site.operator(None).send(&site.master, subscribe).0, 401);
    Scheduler::subscribe(&site, "eve", "*").event("SUBSCRIBED");

    refused(&site.command("marathon", &["--http_port=0"]), "requires frameworks to authenticate");
    let port = ports::free().to_string();
    let flags = ["--http_port", &port, "--mesos_authentication_principal=ops", "--mesos_authentication_secret=pw"];
    let mut marathon = site.start_command("marathon", &flags);
    marathon.wait_for("marathon at", TIMEOUT);
    let app = Request::post("/v2/apps", &json!({ "id": "web", "cmd": "sleep 1000", "cpus": 0.1, "mem": 32 }));
    assert_eq!(site.http(&format!("127.0.0.1:{port}"), None, app).0, 201);
    marathon.wait_for("API call", TIMEOUT);
    assert!(site.testbed.eventually(TIMEOUT, || site.json(&site.master, "ops", "/tasks").to_string().contains("web")));
}

#[test]
fn acls_limit_roles_users_reservations_and_state() {
    let acls = json!({
        "register_frameworks": [grant("eve", "roles", &["dev", "dev/%"]), deny("eve", "roles")],
        "run_tasks": [deny("eve", "users")],
        "reserve_resources": [deny("eve", "roles")],
        "teardown_frameworks": [grant("eve", "framework_principals", &["eve"]), deny("eve", "framework_principals")],
        "access_framework_state": [deny("eve", "namespaces")],
    });
    let site = Site::new(&[&format!("--acls={acls}")]);
    let _agent = site.agent(&[]);
    let execute = |flags: &[&str]| site.command("execute", &[&["--name=task", "--command=true"], flags].concat());
    refused(&execute(&["--credential=eve", "--role=prod"]), "register_frameworks for \"prod\"");
    refused(&execute(&["--credential=eve", "--principal=ops"]), "does not match");
    refused(&execute(&["--principal=ops"]), "must authenticate as its principal");
    let denied = execute(&["--credential=eve", "--role=dev/a"]);
    assert!(denied.status != 0 && (denied.stdout + &denied.stderr).contains("REASON_TASK_UNAUTHORIZED"));
    refused(&site.command("marathon", &["--http_port=0", "--credential=eve"]), "access_framework_state");

    let _task = site.task("task", &[]);
    let error = Scheduler::subscribe(&site, "eve", "prod").event("ERROR");
    assert!(error["message"].as_str().unwrap().contains("register_frameworks"), "{error}");
    let mut scheduler = Scheduler::subscribe(&site, "eve", "dev");
    let mut cpus = scalar("cpus", 0.1);
    cpus["reservations"] = json!([{ "type": "DYNAMIC", "role": "dev", "principal": "eve" }]);
    scheduler.accept(|_| json!({ "type": "RESERVE", "id": { "value": "r" }, "reserve": { "resources": [cpus] } }));
    let status = &scheduler.event("UPDATE_OPERATION_STATUS")["status"];
    assert!(status["message"].as_str().unwrap().contains("reserve_resources"), "{status}");
    // The framework of the denied task may not have been removed yet.
    let frameworks = || site.json(&site.master, "ops", "/frameworks")["frameworks"].as_array().unwrap().clone();
    assert!(site.testbed.eventually(TIMEOUT, || frameworks().len() == 2), "{:?}", frameworks());
    for framework in frameworks() {
        let teardown = call("TEARDOWN", json!({ "framework_id": { "value": framework["id"] } }));
        assert_eq!(
            site.http(&site.master, Some("eve"), teardown).0,
            if framework["principal"] == "eve" { 200 } else { 403 }
        );
    }
}

#[test]
fn rate_limits_queue_and_then_refuse() {
    let limits =
        json!({ "limits": [{ "principal": "eve", "qps": 0.001, "capacity": 0 }, { "principal": "ops", "qps": 10 }] });
    let site = Site::new(&[&format!("--rate_limits={limits}"), "--authenticate_http_frameworks"]);
    let _agent = site.agent(&[]);
    let ran = site.command("run", &["--credential=ops", "--instances=2", "true"]);
    assert_eq!(ran.status, 0, "{}", ran.stderr);
    let drained = || {
        let metrics = site.json(&site.master, "ops", "/metrics/snapshot");
        let [received, processed] =
            ["received", "processed"].map(|stage| metrics[format!("frameworks/ops/messages_{stage}")].as_f64());
        received > Some(4.0) && received == processed
    };
    assert!(site.testbed.eventually(TIMEOUT, drained));

    let mut scheduler = Scheduler::subscribe(&site, "eve", "*");
    let suppress = scheduler.request("SUPPRESS", json!({}));
    assert_eq!([(); 2].map(|()| site.http(&site.master, Some("eve"), suppress.clone()).0), [202, 429]);
    drop(scheduler);
    refused(&site.command("run", &["--credential=eve", "true"]), "capacity(0) exceeded");
}

#[test]
fn executor_token_covers_only_its_own_container() {
    check_executor_token(false);
}

#[test]
fn executor_token_works_under_the_policy() {
    check_executor_token(true);
}

fn check_executor_token(has_users: bool) {
    let site = Site::new(&[]);
    fs::write(site.testbed.path("jwt"), "a key of thirty-two bytes, or more\n").unwrap();
    let flags = "--authenticate_http_executors --jwt_secret_key=jwt --http_authenticators=jwt --authenticate_http_readwrite \
                 --authenticate_http_readonly --executor_registration_timeout=5mins --resources=cpus:2;mem:512";
    let (_agent, agent) = site.agent(&Vec::from_iter(flags.split(' ')));
    if has_users {
        site.add_user("ada", &[json!({ "level": "administrator" })]);
        site.add_user("ops", &[json!({ "level": "framework" })]);
        site.await_status(&agent, "ada", "/flags", 200);
    }
    let mut scheduler = Scheduler::subscribe(&site, "ops", "*");
    let task = |name: &str, agent_id: &Value| {
        let file = site.testbed.path(name).display().to_string();
        let script = format!("echo $MESOS_CONTAINER_ID $MESOS_EXECUTOR_AUTHENTICATION_TOKEN > {file}; sleep 1000");
        let resources = [scalar("cpus", 0.1), scalar("mem", 32.0)];
        let executor = json!({ "executor_id": { "value": name }, "command": { "value": script }, "resources": resources });
        json!({ "name": name, "task_id": { "value": name }, "agent_id": agent_id, "resources": resources, "executor": executor })
    };
    scheduler
        .accept(|agent| json!({ "type": "LAUNCH", "launch": { "task_infos": [task("one", agent), task("two", agent)] } }));
    let [(own, token), (other, other_token)] = ["one", "two"].map(|name| {
        let read = || fs::read_to_string(site.testbed.path(name)).unwrap_or_default();
        assert!(site.testbed.eventually(TIMEOUT, || read().ends_with('\n')), "{}", scheduler.events.stdout());
        read().trim().split_once(' ').map(|(container, token)| (container.to_owned(), token.to_owned())).unwrap()
    });
    let send = |token: Option<&str>, mut request: Request| {
        request.headers.extend(token.map(|token| ("authorization".to_owned(), format!("Bearer {token}"))));
        site.http(&agent, None, request).0
    };
    let framework = scheduler.event("SUBSCRIBED")["framework_id"].clone();
    let heartbeat = json!({ "type": "HEARTBEAT", "framework_id": framework, "executor_id": { "value": "one" } });
    let tokens = [None, Some("a.b.c"), Some(&*other_token), Some(&*token)];
    assert_eq!(tokens.map(|token| send(token, Request::post("/api/v1/executor", &heartbeat))), [401, 401, 403, 202]);

    let launch = |parent: &str, user: Option<&str>| {
        let id = json!({ "value": "nested", "parent": { "value": parent } });
        call("LAUNCH_NESTED_CONTAINER", json!({ "container_id": id, "command": { "value": "true", "user": user } }))
    };
    let requests =
        [launch(&other, None), launch(&own, Some("daemon")), call("GET_FLAGS", json!({})), Request::get("/state")];
    assert_eq!(requests.map(|request| send(Some(&token), request)), [403, 403, 403, 401]);
    assert!(site.testbed.eventually(TIMEOUT, || send(Some(&token), launch(&own, None)) == 200));
    let nested = json!({ "container_id": { "value": "nested", "parent": { "value": own } } });
    let calls = ["WAIT_NESTED_CONTAINER", "REMOVE_NESTED_CONTAINER"].map(|kind| call(kind, nested.clone()));
    assert_eq!(calls.map(|request| send(Some(&token), request)), [200, 200]);
}
