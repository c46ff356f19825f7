//! Authentication, ACLs, rate limits, the firewall and HTTPS, on real daemons.

mod agents;
mod balancers;
mod call_tokens;
mod callers;
mod frameworks;
mod https;
mod log_archive;
mod routes;
mod views;

use std::{fs, net::SocketAddr, time::Duration};

use libprocess::{
    Node, Role,
    http::{Client, Credential, Request},
    os::blocking::wait,
};
use mesos_conformance::{Ended, Program, TIMEOUT, Testbed, ports};
use serde_json::{Value, json};

/// Each principal's secret is `pw`.
const PRINCIPALS: [(&str, &str); 2] = [("ops", "Basic b3BzOnB3"), ("eve", "Basic ZXZlOnB3")];

struct Site {
    master: String,
    client: Client,
    daemon: Program,
    testbed: Testbed,
}

fn testbed() -> Testbed {
    let testbed = Testbed::default();
    libprocess::keys::ClusterKey::generate().write(testbed.path("key")).unwrap();
    let credentials = PRINCIPALS.map(|(name, _)| json!({ "principal": name, "secret": "pw" }));
    fs::write(testbed.path("credentials"), json!({ "credentials": credentials }).to_string()).unwrap();
    for ((name, _), credential) in PRINCIPALS.iter().zip(credentials) {
        fs::write(testbed.path(name), format!("\u{feff}{credential}\r\n")).unwrap();
    }
    fs::write(testbed.path("wrong"), r#"{"principal": "ops", "secret": "guess"}"#).unwrap();
    testbed
}

/// A rule that gives `principal` the objects `values`.
fn grant(principal: &str, object: &str, values: &[&str]) -> Value {
    json!({ "principals": { "values": [principal] }, object: { "values": values } })
}

/// A rule that denies `principal` everything.
fn deny(principal: &str, object: &str) -> Value {
    json!({ "principals": { "values": [principal] }, object: { "type": "NONE" } })
}

fn call(kind: &str, body: Value) -> Request {
    Request::post("/api/v1", &json!({ "type": kind, kind.to_lowercase(): body }))
}

fn user() -> String {
    nix::unistd::User::from_uid(nix::unistd::geteuid()).unwrap().unwrap().name
}

impl Site {
    fn new(flags: &[&str]) -> Site {
        Site::in_testbed(testbed(), flags)
    }

    fn in_testbed(testbed: Testbed, flags: &[&str]) -> Site {
        let fixed =
            ["--cluster-key=key", "--registry=in_memory", "--allocation_interval=100ms", "--credentials=credentials"];
        let (daemon, master) = testbed.master_with(&[&fixed, flags].concat());
        Site { master, client: Client::start().unwrap(), daemon, testbed }
    }

    fn start_agent(&self, flags: &[&str]) -> (Program, String) {
        let port = ports::free().to_string();
        let work = format!("--work_dir=agent-{port}");
        let fixed = ["agent", "--master", &self.master, "--port", &port, &work, "--registration_backoff_factor=10ms"];
        (self.testbed.start_with_key(&[&fixed, flags].concat()), format!("127.0.0.1:{port}"))
    }

    fn agent(&self, flags: &[&str]) -> (Program, String) {
        let (mut agent, address) = self.start_agent(flags);
        agent.wait_for("registered", TIMEOUT);
        (agent, address)
    }

    fn start_command(&self, command: &str, flags: &[&str]) -> Program {
        self.testbed.start_with_key(&[&[command, "--master", &self.master], flags].concat())
    }

    fn command(&self, command: &str, flags: &[&str]) -> Ended {
        self.start_command(command, flags).wait(TIMEOUT)
    }

    /// Starts a task that keeps running, as `ops`.
    fn task(&self, name: &str, flags: &[&str]) -> Program {
        let fixed =
            ["--name", name, "--command=sleep 1000", "--resources=cpus:0.1;mem:32", "--principal=ops", "--secret=pw"];
        let mut task = self.start_command("execute", &[&fixed, flags].concat());
        task.wait_for("TASK_RUNNING", TIMEOUT);
        task
    }

    fn http(&self, daemon: &str, caller: Option<&str>, mut request: Request) -> (u16, String) {
        let header = PRINCIPALS.iter().find(|(name, _)| Some(*name) == caller);
        request.headers.extend(header.map(|(_, value)| ("authorization".to_owned(), (*value).to_owned())));
        let response = wait(self.client.request(&format!("http://{daemon}"), request, TIMEOUT)).unwrap();
        (response.status, String::from_utf8_lossy(&response.body).into_owned())
    }

    fn json(&self, daemon: &str, caller: &str, path: &str) -> Value {
        let (status, body) = self.http(daemon, Some(caller), Request::get(path));
        assert_eq!(status, 200, "{path}: {body}");
        serde_json::from_str(&body).unwrap()
    }

    fn curl(&self, options: &[&str]) -> Program {
        let fixed = ["-qsSN", "--noproxy", "*", "-H", "Content-Type: application/json"];
        self.testbed.launch(self.testbed.command_at("curl", &[&fixed, options].concat()))
    }

    fn operator(&self, caller: Option<&str>) -> Operator {
        self.key_holder(Role::Operator, caller)
    }

    fn key_holder(&self, role: Role, caller: Option<&str>) -> Operator {
        let builder = Node::builder().bind("127.0.0.1:0").role(role).threads(1).cluster_key(self.testbed.path("key"));
        let builder = caller
            .map(|name| Credential::new(name, "pw").unwrap())
            .into_iter()
            .fold(builder, libprocess::Builder::credential);
        Operator(wait(builder.start()).unwrap())
    }
}

/// A caller over QUIC.
struct Operator(Node);

impl Operator {
    /// The body of a streamed response is not read.
    fn send(&self, daemon: &str, request: Request) -> (u16, String) {
        let response = wait(self.0.fetch_stream(daemon.parse::<SocketAddr>().unwrap(), request, TIMEOUT)).unwrap();
        (response.status, String::from_utf8_lossy(&response.body).into_owned())
    }
}

impl Drop for Operator {
    fn drop(&mut self) {
        wait(self.0.shut_down(Duration::from_millis(200)));
    }
}

#[test]
fn invalid_settings_are_refused_at_start() {
    let testbed = testbed();
    let rule = |action: &str, rule: Value| format!("--acls={}", json!({ action: [rule] }));
    for (flag, cause) in [
        (r#"--acls={"run_task": []}"#.to_owned(), "is not an action"),
        (r#"--acls={"run_tasks": [], "run_tasks": []}"#.to_owned(), "appears twice"),
        (rule("run_tasks", grant("ops", "roles", &["a"])), "rule 1 of run_tasks: users is missing"),
        (rule("run_tasks", json!({ "principals": { "value": ["a"] }, "users": {} })), "unknown field `value`"),
        (rule("view_flags", grant("ops", "flags", &["port"])), "ANY or NONE"),
        (rule("get_endpoints", grant("ops", "paths", &["/state"])), "/state cannot be authorised"),
        ("--acls=".to_owned(), "expected a JSON object"),
        (r#"--rate_limits={"limits": [{"principal": "a", "qps": 0}]}"#.to_owned(), "qps is 0"),
        (r#"--rate_limits={"limits": [{"principal": "a"}, {"principal": "a"}]}"#.to_owned(), "listed twice"),
        (r#"--firewall_rules={"disabled": {}}"#.to_owned(), "unknown field"),
        ("--authenticate_http_frameworks".to_owned(), "needs credentials"),
        ("--credentials=ops".to_owned(), "cannot be used"),
        ("--ssl_enabled".to_owned(), "--ssl_cert_file"),
    ] {
        let ended = testbed.start_with_key(&["master", "--registry=in_memory", "--port=0", &flag]).wait(TIMEOUT);
        assert!(ended.status != 0 && ended.stderr.contains(cause), "{flag}: {}", ended.stderr);
    }
}

#[test]
fn firewall_covers_every_spelling_and_transport() {
    let site = Site::new(&[r#"--firewall_rules={"disabled_endpoints": {"paths": ["/state", "/files/browse"]}}"#]);
    let operator = site.operator(None);
    for path in ["/state", "/state.json", "/master/state", "/master/state/more", "/files/browse", "/files/browse.json"] {
        for (status, body) in
            [site.http(&site.master, None, Request::get(path)), operator.send(&site.master, Request::get(path))]
        {
            assert!(status == 403 && body.contains("is disabled"), "{path}: {status} {body}");
        }
    }
    assert_eq!(site.http(&site.master, None, Request::get("/state-summary")).0, 200);
}
