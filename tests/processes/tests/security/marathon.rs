//! Marathon, the load balancer and DNS under the cluster's policy and the masters' ACLs.

use std::fs;

use libprocess::{Node, Role, http::Request, identity::JoinToken, keys::ClusterKey, os::blocking::wait, time::secs};
use mesos_conformance::{Ended, Program, TIMEOUT, Testbed, ports, skip};
use serde_json::{Value, json};

const PASSWORD: &str = "long enough";
const KEY: &str = "--cluster-key=key";

/// A master, and two instances of Marathon with `--http_credentials`.
struct Site {
    master: String,
    /// The leader, then the standby.
    marathons: Vec<String>,
    daemons: Vec<Program>,
    key: ClusterKey,
    testbed: Testbed,
}

fn address(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

fn current_user() -> String {
    nix::unistd::User::from_uid(nix::unistd::geteuid()).unwrap().unwrap().name
}

#[track_caller]
fn assert_refused(ended: &Ended, cause: &str) {
    assert!(ended.status != 0 && ended.stderr.contains(cause), "{cause}: {ended:?}");
}

impl Site {
    fn new(master_flags: &[&str]) -> Site {
        let testbed = Testbed::default();
        let key = ClusterKey::generate();
        key.write(testbed.path("key")).unwrap();
        let fixed = [KEY, "--work_dir=master", "--allocation_interval=100ms"];
        let (daemon, master) = testbed.master_with(&[&fixed, master_flags].concat());
        let mut site = Site { master, marathons: Vec::new(), daemons: vec![daemon], key, testbed };
        for expected in ["elected as the leader", "marathon at"] {
            let port = ports::free();
            site.daemon(&["marathon", KEY, "--http_credentials=legacy:secret", &format!("--http_port={port}")], expected);
            site.marathons.push(address(port));
        }
        site
    }

    fn start(&self, words: &[&str]) -> Program {
        let mut command = self.testbed.command(words);
        command.env("MESOS_MASTER", &self.master);
        command.envs(self.marathons.last().filter(|_| words[0] != "marathon").map(|standby| ("MESOS_MARATHON", standby)));
        self.testbed.launch(command)
    }

    fn daemon(&mut self, words: &[&str], expected: &str) {
        let mut daemon = self.start(words);
        daemon.wait_for(expected, TIMEOUT);
        self.daemons.push(daemon);
    }

    fn token(&self, principal: &str) -> JoinToken {
        JoinToken::issue(&self.key, Role::Operator, principal, secs(3600), None).unwrap()
    }

    fn token_flag(&self, principal: &str) -> String {
        format!("--join_token={}", self.token(principal))
    }

    fn run_as(&self, principal: &str, words: &[&str]) -> Ended {
        self.start(&[words, &[&self.token_flag(principal)]].concat()).wait(TIMEOUT)
    }

    #[track_caller]
    fn ok(&self, principal: &str, words: &[&str]) -> String {
        let ended = self.run_as(principal, words);
        assert_eq!(ended.status, 0, "{ended:?}");
        ended.stdout
    }

    /// `login` is `USER:PASSWORD`, or empty.
    fn http(&self, login: &str, method: &str, url: &str, body: Value) -> (u16, String) {
        let body = body.to_string();
        let mut words = vec!["-qsS", "--noproxy", "*", "-w", "%{http_code}", "-X", method, url];
        if !login.is_empty() {
            words.extend(["-u", login]);
        }
        if body != "null" {
            words.extend(["-H", "Content-Type: application/json", "-d", &body]);
        }
        let output = self.testbed.launch(self.testbed.command_at("curl", &words)).wait(TIMEOUT).stdout;
        let (text, status) = output.split_at(output.len() - 3);
        (status.parse().unwrap(), text.to_owned())
    }

    fn get(&self, user: &str, url: &str) -> (u16, String) {
        self.http(&format!("{user}:{PASSWORD}"), "GET", url, Value::Null)
    }

    fn add_user(&self, name: &str, grant: Value) {
        let login = if name == "admin" { String::new() } else { format!("admin:{PASSWORD}") };
        let user = json!({ "name": name, "password": PASSWORD, "grants": [grant] });
        let (status, body) = self.http(&login, "POST", &format!("{}/master/users/add", self.master), user);
        assert_eq!(status, 200, "{body}");
    }

    fn write_app(&self, id: &str, extra: Value) {
        let mut app = json!({ "id": id, "cmd": "exec sleep 1000", "cpus": 0.1, "mem": 32 });
        app.as_object_mut().unwrap().extend(extra.as_object().unwrap().clone());
        fs::write(self.testbed.path("app.json"), app.to_string()).unwrap();
    }
}

#[test]
fn members_viewers_and_administrators() {
    if skip::needs_program("haproxy").is_none() {
        return;
    }
    let mut site = Site::new(&[]);
    site.daemon(&["agent", KEY, "--port=0", "--work_dir=agent", "--resources=cpus:2;mem:512"], "registered");
    let run_as = if nix::unistd::geteuid().is_root() { "nobody".to_owned() } else { current_user() };
    site.add_user("admin", json!({ "level": "administrator" }));
    site.add_user("ann", json!({ "level": "member", "role": "eng", "run_as": [run_as] }));
    site.add_user("bob", json!({ "level": "member", "role": "ops", "run_as": [run_as] }));
    site.add_user("eye", json!({ "level": "viewer" }));
    for marathon in &site.marathons {
        assert!(site.testbed.eventually(TIMEOUT, || site.get("eye", &format!("{marathon}/v2/apps")).0 == 200));
    }

    site.write_app("/eng/web", json!({ "portDefinitions": [{ "port": ports::free() }] }));
    site.ok("ann", &["app", "deploy", "app.json"]);
    assert_refused(&site.run_as("bob", &["app", "deploy", "app.json"]), "mesos grant bob member --role eng");
    assert_refused(&site.run_as("bob", &["app", "remove", "/eng/web"]), "does not exist");
    assert_refused(&site.run_as("eye", &["app", "scale", "/eng/web", "0"]), "mesos grant eye member --role eng");
    assert!(site.ok("ann", &["app", "list"]).contains("/eng/web"));
    assert!(site.ok("ann", &["why", "app", "/eng/web"]).contains("1 of 1"));
    let tasks: Value = serde_json::from_str(&site.get("admin", &format!("{}/master/tasks", site.master)).1).unwrap();
    assert_eq!((&tasks["tasks"][0]["role"], &tasks["tasks"][0]["user"]), (&json!("eng"), &json!(run_as)));
    for marathon in &site.marathons {
        let url = format!("{marathon}/v2/apps/eng/web");
        assert_eq!(["admin", "ann", "eye", "bob", "nobody"].map(|user| site.get(user, &url).0), [200, 200, 200, 404, 401]);
        assert_eq!(site.http("", "GET", &url, Value::Null).0, 401);
        let (status, body) = site.http("legacy:secret", "GET", &url, Value::Null);
        assert!(status == 403 && body.contains("mesos user add legacy"), "{status} {body}");
    }

    let (stats, by_id) = (ports::free(), ports::free());
    let (stats_flag, by_id_flag) = (format!("--stats-port={stats}"), format!("--app-id-port={by_id}"));
    let lb = ["lb", "--group=*", "--bind-addr=127.0.0.1", "--haproxy-config=haproxy.cfg", &stats_flag, &by_id_flag];
    assert_refused(&site.run_as("ann", &[&lb[..], &["--dry"]].concat()), "mesos grant ann viewer");
    let (url, login) = (format!("--marathon=http://{}", site.marathons[1]), format!("--auth-credentials=ann:{PASSWORD}"));
    assert_refused(&site.start(&[&lb[..], &["--dry", KEY, &url, &login]].concat()).wait(TIMEOUT), "mesos grant ann viewer");
    let mut balancer = site.start(&[&lb[..], &[&site.token_flag("eye")]].concat());
    balancer.wait_for("reloaded HAProxy", TIMEOUT);
    assert!(fs::read_to_string(site.testbed.path("haproxy.cfg")).unwrap().contains("backend eng_web"));
    let anonymous = |port: u16, path: &str| site.http("", "GET", &format!("{}{path}", address(port)), Value::Null).0;
    assert_eq!(["/_haproxy_health_check", "/haproxy?stats"].map(|path| anonymous(stats, path)), [200, 403]);
    balancer.wait_for("lb at", TIMEOUT);
    let port = balancer.stdout().trim().strip_prefix("lb at 127.0.0.1:").unwrap().parse().unwrap();
    assert!(site.testbed.eventually(TIMEOUT, || anonymous(port, "/flags") == 401));

    let dns = |principal: &str, port: u16| {
        let ports = [format!("--port={}", ports::free()), format!("--http_port={port}")];
        site.start(&["dns", &ports[0], &ports[1], &site.token_flag(principal)])
    };
    dns("ann", ports::free()).wait_for("mesos grant ann viewer", TIMEOUT);
    let port = ports::free();
    let _dns = dns("eye", port);
    let url = |path: &str| format!("{}/v1/{path}", address(port));
    let hosts = || site.http("", "GET", &url("hosts/web-eng.marathon.mesos"), Value::Null).1;
    assert!(site.testbed.eventually(TIMEOUT, || hosts().contains("127.0.0.1")), "{}", hosts());
    assert!(site.testbed.eventually(TIMEOUT, || anonymous(port, "/v1/enumerate") == 401));
    assert_eq!(["eye", "bob"].map(|user| site.get(user, &url("enumerate")).0), [200, 403]);
    assert_eq!(["admin", "eye"].map(|user| site.get(user, &url("config")).0), [200, 403]);

    site.ok("ann", &["app", "scale", "/eng/web", "0"]);
    site.ok("ann", &["app", "scale", "/eng/web", "1"]);
    site.ok("ann", &["app", "remove", "/eng/web"]);
}

#[test]
fn failed_tasks_output_needs_the_right_to_the_sandbox() {
    let acls = json!({ "access_sandboxes": [{ "principals": { "values": ["eve"] }, "users": { "type": "NONE" } }] });
    let mut site = Site::new(&[&format!("--acls={acls}")]);
    site.daemon(&["agent", KEY, "--port=0", "--work_dir=agent", "--resources=cpus:2;mem:512"], "registered");
    site.write_app("/web", json!({ "cmd": "echo classified >&2; exit 3", "backoffSeconds": 600 }));
    assert_refused(
        &site.run_as("ops", &["app", "deploy", "app.json", "--min-uptime=1mins", "--max_failures=1"]),
        "classified",
    );
    let shown = site.ok("eve", &["why", "app", "web"]);
    assert!(shown.contains("status 3") && !shown.contains("classified"), "{shown}");
}

#[test]
fn masters_acls_hold_without_users() {
    let deny = |object: &str| json!([{ "principals": { "values": ["eve"] }, object: { "type": "NONE" } }]);
    let acls = json!({
        "register_frameworks": deny("roles"), "run_tasks": deny("users"),
        "view_frameworks": deny("users"), "view_tasks": deny("users"),
    });
    let site = Site::new(&[&format!("--acls={acls}")]);
    site.write_app("/shop/web", json!({ "instances": 0, "env": { "KEY": "classified" } }));
    site.ok("ops", &["app", "deploy", "app.json"]);

    let master = site.master.parse().unwrap();
    let builder = Node::builder().bind("127.0.0.1:0").role(Role::Operator).threads(1);
    let eve = wait(builder.join_token(site.token("eve")).enrol_at(move || Ok(vec![master])).start()).unwrap();
    for marathon in &site.marathons {
        let send = |method: &str, path: &str, body: Value| {
            let request = Request { method: method.into(), ..Request::post(path, &body) };
            let response = wait(eve.fetch(marathon.parse().unwrap(), request, TIMEOUT)).unwrap();
            let text = String::from_utf8_lossy(&response.body).into_owned();
            assert!(!text.contains("classified") && (response.status != 200 || !text.contains("shop")), "{path}: {text}");
            response.status
        };
        assert!(site.testbed.eventually(TIMEOUT, || send("GET", "/v2/apps", Value::Null) == 200));
        for (method, path, body, status) in [
            ("GET", "/v2/groups", Value::Null, 200),
            ("GET", "/v2/apps/shop/web", Value::Null, 404),
            ("PUT", "/v2/apps/mine", json!({ "cmd": "id" }), 403),
            ("PUT", "/v2/apps/shop/web", json!({ "cmd": "id" }), 403),
            ("PUT", "/v2/groups/mine", json!({}), 403),
            ("DELETE", "/v2/apps/shop/web", Value::Null, 404),
            ("DELETE", "/v2/groups", Value::Null, 403),
            ("DELETE", "/v2/leader", Value::Null, 403),
            ("POST", "/operate/suspend/election", Value::Null, 403),
        ] {
            assert_eq!(send(method, path, body), status, "{method} {path} at {marathon}");
        }
        let (status, body) = site.http("legacy:secret", "GET", &format!("{marathon}/v2/apps/shop/web"), Value::Null);
        assert!(status == 200 && body.contains("classified"), "{status} {body}");
    }
    wait(eve.shut_down(secs(1)));
}
