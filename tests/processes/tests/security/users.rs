//! The commands for users and grants, a member's tasks, and Chronos under the policy.

mod batch;
mod deployer;
mod removal;
mod services;
mod singularity;

use std::{fs, os::unix::fs::PermissionsExt};

use mesos_conformance::{Ended, Program, TIMEOUT, Testbed, ports, skip};
use serde_json::{Value, json};

const PASSWORD: &str = "long enough";

/// The caller that holds the cluster key.
const KEY: &str = "";

struct Site {
    _master: Program,
    master: String,
    chronos: String,
    testbed: Testbed,
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Asserts the exit status, and a part of the output.
#[track_caller]
fn expect(ended: &Ended, status: i32, text: &str) {
    assert!(ended.status == status && (ended.stdout.contains(text) || ended.stderr.contains(text)), "{ended:?}");
}

impl Site {
    fn new(flags: &[&str]) -> Site {
        let testbed = Testbed::default();
        // Tasks of other users must reach their sandboxes.
        fs::set_permissions(testbed.path(""), fs::Permissions::from_mode(0o755)).unwrap();
        libprocess::keys::ClusterKey::generate().write(testbed.path("key")).unwrap();
        fs::write(testbed.path("password"), format!("{PASSWORD}\n")).unwrap();
        let fixed = ["--cluster-key=key", "--work_dir=master", "--allocation_interval=100ms"];
        let (daemon, master) = testbed.master_with(&[&fixed, flags].concat());
        Site { _master: daemon, master, chronos: format!("127.0.0.1:{}", ports::free()), testbed }
    }

    fn start(&self, caller: &str, words: &[&str]) -> Program {
        let mut command = self.testbed.command(words);
        command.env("MESOS_MASTER", &self.master).env("MESOS_CHRONOS", &self.chronos);
        if caller == KEY {
            command.env("MESOS_CLUSTER_KEY", self.testbed.path("key"));
        } else {
            let token = self.run(KEY, &format!("cluster token --role operator --principal {caller}"));
            command.env("MESOS_JOIN_TOKEN", token.stdout.trim());
        }
        self.testbed.launch(command)
    }

    fn run(&self, caller: &str, line: &str) -> Ended {
        self.start(caller, &words(line)).wait(TIMEOUT)
    }

    fn add_user(&self, arguments: &str) -> Ended {
        let ended = self.run(KEY, &format!("user add {arguments} --password-file password"));
        expect(&ended, 0, "added");
        ended
    }

    fn agent(&self) -> Program {
        let line = format!("agent --port={} --work_dir=agent --resources=cpus:4;mem:2048;disk:4096", ports::free());
        let mut agent = self.start(KEY, &words(&line));
        agent.wait_for("registered", TIMEOUT);
        agent
    }

    fn start_chronos(&self, flags: &str) -> Program {
        let port = self.chronos.rsplit(':').next().unwrap();
        let mut chronos = self.start(KEY, &words(&format!("chronos --http_port={port} {flags}")));
        chronos.wait_for("subscribed", TIMEOUT);
        chronos
    }

    fn add_job(&self, caller: &str, job: &Value) -> Ended {
        fs::write(self.testbed.path("job.json"), job.to_string()).unwrap();
        self.run(caller, "job add job.json")
    }

    /// Calls Chronos with a user's password. `call` is a method and a path.
    fn http(&self, user: &str, call: &str, body: &Value) -> (u16, String) {
        self.http_below(&format!("{}/v1/scheduler", self.chronos), user, call, body)
    }

    fn http_below(&self, base: &str, user: &str, call: &str, body: &Value) -> (u16, String) {
        let (method, path) = call.split_once(' ').unwrap();
        let (login, url) = (format!("{user}:{PASSWORD}"), format!("http://{base}/{path}"));
        let body = body.to_string();
        let mut options = vec!["-qsS", "--noproxy", "*", "-w", "\n%{http_code}", "-u", &login, "-X", method, &url];
        if method != "GET" {
            options.extend(["-H", "Content-Type: application/json", "-d", &body]);
        }
        let output = self.testbed.launch(self.testbed.command_at("curl", &options)).wait(TIMEOUT).stdout;
        let (body, status) = output.rsplit_once('\n').unwrap();
        (status.parse().unwrap(), body.to_owned())
    }

    #[track_caller]
    fn expect_http(&self, user: &str, call: &str, body: &Value, status: u16, text: &str) {
        let response = self.http(user, call, body);
        assert!(response.0 == status && response.1.contains(text), "{user} {call} {body}: {response:?}");
    }
}

#[test]
fn commands_manage_users_and_grants() {
    let site = Site::new(&[]);
    expect(&site.run(KEY, "user list"), 0, "no users");
    expect(&site.run(KEY, "user add bob"), 1, "--password-file");
    expect(&site.run("eve", "user add bob --viewer --no-password"), 1, "lock out the connected principal eve");
    expect(&site.run("eve", "user add eve --viewer --no-password"), 1, "leave the cluster without an administrator");
    let first = site.add_user("bob --yes --role eng --run-as nobody,www");
    expect(&first, 0, "now enforced");
    expect(&first, 0, "no administrator");
    expect(&site.run(KEY, "user add ada --administrator --no-password"), 0, "grants: administrator");
    expect(&site.run("ada", "revoke bob member --role eng --run-as www"), 0, "member --role eng --run-as nobody\n");
    expect(&site.run("ada", "grant bob veiwer"), 2, "similar value exists: 'viewer'");
    expect(&site.run("ada", "grant bob member"), 2, "set --role");
    expect(&site.run("bob", "grant bob administrator"), 1, "not authorized");

    expect(&site.run("bob", "auth whoami"), 0, "bob\ngrants: member --role eng");
    expect(&site.run("bob", "auth can-i run nobody"), 0, "yes: the grant `member --role eng");
    expect(&site.run("bob", "auth can-i run_tasks root"), 1, "mesos grant bob member --role eng --run-as root");
    expect(&site.run("bob", "auth can-i run_taks"), 2, "similar value exists: 'run_tasks'");
    expect(&site.run("bob", "auth can-i administer --as ada"), 2, "not authorized");
    expect(&site.run("ada", "auth can-i use-role ops --as bob --json"), 1, r#""allowed": false"#);

    let stranger = site.run("eve", "auth whoami");
    expect(&stranger, 0, "not a user");
    expect(&site.run("bob", "user passwd --password-file password"), 1, "--current-password-file");
    expect(&site.run("bob", "user passwd --password-file password --current-password-file password"), 0, "set the password");
    expect(&site.run(KEY, "revoke ada administrator"), 0, "no administrator");
    expect(&site.run(KEY, "grant ada administrator"), 0, "grants of ada: administrator");
    for line in ["revoke ada administrator", "user remove ada", "user remove ada --disable_policy"] {
        expect(&site.run("ada", line), 1, "leave the cluster without an administrator");
    }
    expect(&site.run("ada", "user remove ada --yes"), 0, "your own user");
    let listed: Value = serde_json::from_str(&site.run(KEY, "user list --json").stdout).unwrap();
    let grant = json!({ "level": "member", "role": "eng", "run_as": ["nobody"] });
    assert_eq!(listed["users"], json!([{ "name": "bob", "has_password": true, "grants": [grant] }]));
    expect(&site.run(KEY, "user remove bob"), 1, "--disable_policy");
    expect(&site.run(KEY, "user remove bob --disable_policy"), 0, "no longer enforces");
}

#[test]
fn member_runs_tasks_with_its_role_and_user() {
    if !skip::needs_root() {
        return;
    }
    let site = Site::new(&["--no-root_submissions"]);
    let _agent = site.agent();
    expect(&site.run(KEY, "run --user nobody whoami"), 0, "nobody\n");
    expect(&site.run(KEY, "execute --user nobody --name own --command true"), 0, "TASK_FINISHED");
    site.add_user("bob --role eng --run-as nobody");
    expect(&site.run("bob", "execute --name default --command true"), 0, "TASK_FINISHED");
    expect(&site.run("bob", "run --role ops true"), 125, "mesos grant bob member --role ops");

    let mut running = site.start("bob", &["run", "whoami; sleep 1000"]);
    running.wait_for("nobody\n", TIMEOUT);
    let tasks: Value = serde_json::from_str(&site.run("bob", "tasks --json").stdout).unwrap();
    let task = &tasks["tasks"][0];
    assert_eq!(task["role"], "eng", "{tasks}");
    let id = task["id"].as_str().unwrap();
    expect(&site.run("bob", &format!("logs {id}")), 0, "nobody\n");
    expect(&site.run("bob", &format!("kill {id}")), 0, "killing");
    assert!(running.wait(TIMEOUT).stderr.contains("TASK_KILLED"));
}

#[test]
fn chronos_jobs_belong_to_roles() {
    if skip::needs_program("curl").is_none() {
        return;
    }
    let own = nix::unistd::User::from_uid(nix::unistd::geteuid()).unwrap().unwrap();
    let user = if own.uid.is_root() { "nobody" } else { &own.name };
    let site = Site::new(&[]);
    site.add_user("ada --administrator");
    site.add_user("vic --viewer");
    site.add_user(&format!("bob --role eng --run-as {user}"));
    site.add_user(&format!("eve --role ops --run-as {user}"));
    let (_agent, _chronos) = (site.agent(), site.start_chronos("--user=root"));
    let none = &Value::Null;

    expect(&site.add_job("bob", &json!({ "name": "payroll", "command": "true", "schedule": "R0//P1D" })), 0, "added");
    let stored: Value = serde_json::from_str(&site.http("bob", "GET job/payroll", none).1).unwrap();
    assert_eq!(json!([stored["role"], stored["runAsUser"]]), json!(["eng", user]));
    expect(&site.run("bob", "job run payroll"), 0, "queued");
    let history = || site.http("vic", "GET job/payroll/history", none).1;
    assert!(site.testbed.eventually(TIMEOUT, || history().contains("success")), "{}", history());
    expect(&site.run(KEY, "tasks --all --json"), 0, r#""role": "eng""#);

    for (field, value, cause) in [
        ("role", json!("ops"), "member --role ops"),
        ("runAsUser", json!("root"), "--run-as root"),
        ("container", json!({ "image": "a", "volumes": [{ "containerPath": "/h", "hostPath": "/h" }] }), "host volume"),
        ("container", json!({ "image": "a", "parameters": [{ "key": "label", "value": "a" }] }), "Docker parameters"),
    ] {
        site.expect_http("bob", "POST iso8601", &json!({ "name": "payroll", "command": "true", field: value }), 403, cause);
    }
    for call in ["PUT job/payroll", "PUT job/success/payroll", "DELETE task/kill/payroll", "DELETE job/payroll"] {
        site.expect_http("eve", call, none, 400, "not found");
        site.expect_http("vic", call, none, 403, "mesos grant vic member --role eng");
    }
    for call in ["GET job/payroll", "GET job/payroll/history", "GET job/stat/payroll"] {
        site.expect_http("eve", call, none, 400, "not found");
    }
    site.expect_http("eve", "PUT task/ct:1:0:payroll:", &json!({ "statusCode": 0 }), 400, "not active");
    site.expect_http("eve", "POST iso8601", &json!({ "name": "payroll", "command": "true" }), 403, "is taken");
    let child = json!({ "name": "audit", "command": "true", "parents": ["payroll"], "role": "ops", "runAsUser": user });
    site.expect_http("eve", "POST dependency", &child, 400, "there is no job");

    // An administrator links the jobs of two roles.
    site.expect_http("ada", "POST dependency", &child, 204, "");
    site.expect_http("bob", "PUT job/success/payroll", none, 403, "a job that you may not change");
    site.expect_http("eve", "POST iso8601", &json!({ "name": "audit", "command": "true" }), 403, "may not see");
    for path in words("jobs jobs/summary jobs/overview jobs/search stats/mean graph/dot graph/csv ui/jobs ui/timeline") {
        for (caller, shown, hidden) in [("bob", "payroll", "audit"), ("eve", "audit", "payroll")] {
            let (_, body) = site.http(caller, &format!("GET {path}"), none);
            assert!(body.contains(shown) && !body.contains(hidden), "{caller} {path}: {body}");
        }
    }
    site.expect_http("eve", "DELETE job/audit", none, 204, "");
    site.expect_http("bob", "DELETE job/payroll", none, 204, "");
}

#[test]
fn chronos_obeys_the_acls_of_the_masters() {
    let deny = |object: &str| json!([{ "principals": { "values": ["eve"] }, object: { "type": "NONE" } }]);
    let acls = json!({
        "register_frameworks": deny("roles"), "run_tasks": deny("users"), "view_frameworks": deny("users"),
        "view_tasks": deny("users"), "administer": deny("nodes"),
    });
    let site = Site::new(&[&format!("--acls={acls}")]);
    let _chronos = site.start_chronos("--http_credentials=admin:secret");
    let job = |name: &str| json!({ "name": name, "command": "true", "schedule": "R0//P1D" });
    assert!(site.testbed.eventually(TIMEOUT, || site.add_job("ops", &job("payroll")).status == 0));
    expect(&site.add_job("eve", &job("other")), 1, "the masters' --acls");
    expect(&site.run("eve", "job list"), 0, "no jobs");
    expect(&site.run("eve", "job remove payroll"), 1, "not found");
    expect(&site.run("eve", &format!("actor suspend chronos@{}", site.chronos)), 1, "administer");
    expect(&site.run("ops", "job list"), 0, "payroll");
}
