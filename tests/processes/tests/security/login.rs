//! `mesos login`, contexts, finding frameworks through the master, and drivers that have only a password.

use std::{
    fs::{self, File},
    io::Write,
    net::SocketAddr,
    os::unix::fs::PermissionsExt,
    path::Path,
};

use libprocess::{
    Node, Role,
    http::{Request, Response},
    identity::ClusterAuthority,
    keys::ClusterKey,
    os::blocking::wait,
    time::secs,
};
use mesos_conformance::{Ended, Program, TIMEOUT, Testbed, ports};
use serde_json::{Value, json};

const PASSWORD: &str = "correct horse";
const CONTEXTS: &str = "home/.config/mesos/contexts.json";

/// The file `password` holds every user's password.
fn testbed() -> Testbed {
    let testbed = Testbed::default();
    fs::write(testbed.path("password"), format!("{PASSWORD}\n")).unwrap();
    testbed
}

/// A node in this process that holds a cluster key.
struct Holder(Node);

impl Holder {
    fn start(key: &ClusterKey, role: Role) -> Holder {
        Holder(wait(Node::builder().bind("127.0.0.1:0").threads(1).role(role).key(key.clone()).start()).unwrap())
    }
}

impl Drop for Holder {
    fn drop(&mut self) {
        wait(self.0.shut_down(secs(1)));
    }
}

/// A cluster with a key of its own, and the address of its first leader.
struct Cluster<'a> {
    testbed: &'a Testbed,
    address: String,
    /// `--cluster-key=FILE`.
    key: String,
    authority: ClusterAuthority,
    operator: Holder,
    masters: Vec<Program>,
}

impl<'a> Cluster<'a> {
    fn start(testbed: &'a Testbed, name: &str, port: u16) -> Cluster<'a> {
        Cluster::with_masters(testbed, name, &[port])
    }

    fn with_masters(testbed: &'a Testbed, name: &str, ports: &[u16]) -> Cluster<'a> {
        let secret = ClusterKey::generate();
        secret.write(testbed.path(name)).unwrap();
        let key = format!("--cluster-key={name}");
        let addresses: Vec<_> = ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        let start = |port: &u16| {
            let own = [
                format!("--port={port}"),
                format!("--work_dir={name}.{port}"),
                format!("--masters={}", addresses.join(",")),
            ];
            let mut master = testbed.start(&["master", &key, &own[0], &own[1], &own[2], "--allocation_interval=100ms"]);
            master.wait_for("master at", TIMEOUT);
            master
        };
        let mut cluster = Cluster {
            testbed,
            masters: ports.iter().map(start).collect(),
            address: String::new(),
            key,
            authority: ClusterAuthority::of_key(&secret).unwrap(),
            operator: Holder::start(&secret, Role::Operator),
        };
        let mut candidates = addresses.iter().cycle();
        assert!(testbed.eventually(TIMEOUT, || {
            cluster.address.clone_from(candidates.next().unwrap());
            cluster.send(Request::get("/master/slaves")).is_success()
        }));
        cluster
    }

    fn send(&self, request: Request) -> Response {
        wait(self.operator.0.fetch(self.address.parse::<SocketAddr>().unwrap(), request, TIMEOUT)).unwrap()
    }

    #[track_caller]
    fn post(&self, path: &str, body: &Value) {
        let response = self.send(Request::post(path, body));
        assert!(response.is_success(), "{}", String::from_utf8_lossy(&response.body));
    }

    /// Also writes the user's credential to a file of that name.
    fn add_user(&self, name: &str, grant: &Value) {
        self.post("/master/users/add", &json!({ "name": name, "password": PASSWORD, "grants": [grant] }));
        fs::write(self.testbed.path(name), json!({ "principal": name, "secret": PASSWORD }).to_string()).unwrap();
    }

    fn with_administrator(self) -> Cluster<'a> {
        self.add_user("ada", &json!({ "level": "administrator" }));
        self
    }

    fn log_in(&self, user: &str, flags: &[&str]) -> Ended {
        let fingerprint = self.authority.fingerprint();
        let words = ["login", &self.address, "--user", user, "--password-file=password", "--fingerprint", &fingerprint];
        self.testbed.run(&[&words, flags].concat(), TIMEOUT)
    }

    fn agent(&self) -> Program {
        let port = format!("--port={}", ports::free());
        let words = ["agent", "--master", &self.address, &self.key, &port, "--work_dir=agent"];
        let mut agent = self
            .testbed
            .start(&[&words[..], &["--resources=cpus:2;mem:512", "--registration_backoff_factor=10ms"]].concat());
        agent.wait_for("registered", TIMEOUT);
        agent
    }

    /// Starts Marathon or Chronos, and returns its address once it has subscribed.
    fn framework(&self, name: &str, flags: &[&str]) -> (Program, String) {
        let port = ports::free().to_string();
        let mut daemon = self.testbed.start(&[&[name, "--master", &self.address, "--http_port", &port], flags].concat());
        let address = format!("127.0.0.1:{port}");
        daemon.wait_until("it has subscribed", TIMEOUT, |_| self.frameworks().contains(&format!("@{address}")));
        (daemon, address)
    }

    fn frameworks(&self) -> String {
        String::from_utf8_lossy(&self.send(Request::get("/master/frameworks")).body).into_owned()
    }

    /// `--join_token=...`.
    fn token(&self, role: &str) -> String {
        let token = ok(self.testbed.run(&["cluster", "token", "--role", role, "--principal", role, &self.key], TIMEOUT));
        format!("--join_token={}", token.trim())
    }

    /// Configures the test environment as a host of this cluster.
    fn join_host(&self) {
        fs::create_dir_all(self.testbed.path("etc/mesos")).unwrap();
        fs::write(self.testbed.path("etc/mesos/cluster-authority"), format!("{}\n", self.authority)).unwrap();
        fs::write(self.testbed.path("etc/mesos/zk"), format!("{}\n", self.address)).unwrap();
    }
}

#[track_caller]
fn ok(ended: Ended) -> String {
    assert_eq!(ended.status, 0, "{ended:?}");
    ended.stdout
}

#[track_caller]
fn assert_fails(ended: &Ended, cause: &str) {
    assert!(ended.status != 0 && ended.stderr.contains(cause), "{ended:?}");
}

fn run_with(testbed: &Testbed, variable: &str, value: &str, words: &[&str]) -> Ended {
    let mut command = testbed.command(words);
    command.env(variable, value);
    testbed.launch(command).wait(TIMEOUT)
}

/// Answers the question about the fingerprint on a terminal.
fn answer(testbed: &Testbed, words: &[&str], answer: &str) -> Ended {
    let terminal = nix::pty::openpty(None, None).unwrap();
    let mut command = testbed.command(words);
    command.stdin(terminal.slave);
    let mut keys = File::from(terminal.master);
    writeln!(keys, "{answer}").unwrap();
    testbed.launch(command).wait(TIMEOUT)
}

#[test]
fn login_verifies_the_master_and_ends_with_the_password() {
    let (testbed, port) = (testbed(), ports::free());
    let run = |words: &[&str]| testbed.run(words, TIMEOUT);
    let cluster = Cluster::start(&testbed, "a", port).with_administrator();
    cluster.add_user("bob", &json!({ "level": "viewer" }));
    let (address, fingerprint) = (cluster.address.clone(), cluster.authority.fingerprint());
    let unverified = ["login", &address, "--user=bob", "--password-file=password", "--context=prod"];
    assert_fails(&run(&unverified), &format!("unknown authority {fingerprint}"));
    assert_fails(&run(&[&unverified[..], &["--fingerprint", &format!("sha256:{}", "0".repeat(64))]].concat()), "not sent");
    assert_fails(&answer(&testbed, &unverified, "n"), "not accepted");
    assert_fails(&cluster.log_in("nobody", &[]), "wrong user name or password");
    assert_fails(&run(&["agents", "--master", &address]), "mesos login");
    assert!(!testbed.path(CONTEXTS).exists());

    let accepted = answer(&testbed, &unverified, "y");
    assert!(accepted.stderr.contains(&fingerprint) && ok(accepted).contains("logged in as bob"));
    ok(run(&["agents"]));
    assert_eq!(fs::metadata(testbed.path(CONTEXTS)).unwrap().permissions().mode() & 0o777, 0o600);
    assert!(!fs::read_to_string(testbed.path(CONTEXTS)).unwrap().contains(PASSWORD));
    let listed = ok(run(&["context", "list", "--json"]));
    assert!(listed.contains(&fingerprint) && !listed.contains("join1."), "{listed}");

    let other_machine = fs::read_to_string(testbed.path(CONTEXTS)).unwrap();
    ok(run(&["login", "--password-file=password"]));
    let stolen = fs::read_to_string(testbed.path(CONTEXTS)).unwrap();
    ok(run(&["logout"]));
    let logged_out = fs::read_to_string(testbed.path(CONTEXTS)).unwrap();
    fs::write(testbed.path(CONTEXTS), stolen).unwrap();
    assert_fails(&run(&["agents"]), "has ended with a logout");
    assert_fails(&run(&["run", "true"]), "has ended with a logout");
    ok(run(&["logout"]));
    assert_eq!(fs::read_to_string(testbed.path(CONTEXTS)).unwrap(), logged_out);
    fs::write(testbed.path(CONTEXTS), other_machine).unwrap();
    ok(run(&["agents"]));
    ok(run(&["logout"]));
    assert!(!fs::read_to_string(testbed.path(CONTEXTS)).unwrap().contains("join1."));
    assert_fails(&run(&["run", "true"]), "run `mesos login --context prod`");
    ok(run(&["login", "--password-file=password"]));

    let assert_ended = || {
        assert!(
            testbed
                .eventually(TIMEOUT, || run(&["agents"]).stderr.contains("was refused; run `mesos login --context prod`"))
        );
    };
    cluster.post("/master/auth/password", &json!({ "name": "bob", "password": "another password" }));
    assert_ended();
    assert_fails(&run(&["login", "--password-file=password"]), "wrong user name or password");
    fs::write(testbed.path("new"), "another password").unwrap();
    ok(run(&["login", "--password-file=new"]));
    ok(run(&["agents"]));
    cluster.post("/master/users/remove", &json!({ "name": "bob" }));
    assert_ended();

    let guess = || run(&["login", "--user=ada", "--password-file=new"]);
    assert!(testbed.eventually(TIMEOUT, || guess().stderr.contains("too many failed logins")));

    drop(cluster);
    let replaced = Cluster::start(&testbed, "b", port).with_administrator();
    let changed = format!("is {}, but the context prod has {fingerprint}", replaced.authority.fingerprint());
    assert_fails(&run(&["agents"]), &changed);
    assert_fails(&answer(&testbed, &["login", &address, "--user=ada", "--password-file=password"], "y"), &changed);
    assert_fails(&run(&["agents", "--credential=ada"]), "the password was not sent");
    assert!(ok(replaced.log_in("ada", &[])).contains("the current context is prod"));
    ok(run(&["agents"]));
}

#[test]
fn login_has_no_rights_once_the_users_are_lost() {
    let testbed = testbed();
    let mut cluster = Cluster::start(&testbed, "a", ports::free());
    ok(testbed.run(&["registry", "backup", "backup", "--master", &cluster.address, &cluster.key], TIMEOUT));
    cluster = cluster.with_administrator();
    ok(cluster.log_in("ada", &[]));
    ok(testbed.run(&["tasks"], TIMEOUT));

    cluster.masters.clear();
    ok(testbed.run(&["registry", "restore", "backup", "--work_dir=restored"], TIMEOUT));
    let port = cluster.address.replace("127.0.0.1:", "--port=");
    let mut master = testbed.start(&["master", &cluster.key, &port, "--work_dir=restored"]);
    master.wait_for("master at", TIMEOUT);
    for command in [&["tasks"][..], &["run", "true"], &["user", "add", "ada", "--administrator", "--no-password"]] {
        assert_fails(&testbed.run(command, TIMEOUT), "this login has no rights");
    }
    ok(testbed.run(&["tasks", "--master", &cluster.address, &cluster.token("operator")], TIMEOUT));
}

#[test]
fn context_outlives_the_master_of_its_login() {
    let (testbed, ports) = (testbed(), [(); 3].map(|()| ports::free()));
    let mut cluster = Cluster::with_masters(&testbed, "a", &ports).with_administrator();
    let context: Value = serde_json::from_str(&ok(cluster.log_in("ada", &["--json"]))).unwrap();
    assert_eq!(context["masters"].as_array().unwrap().len(), 3, "{context}");
    let leader = ports.iter().position(|port| cluster.address == format!("127.0.0.1:{port}")).unwrap();
    drop(cluster.masters.remove(leader));
    assert!(testbed.eventually(TIMEOUT, || testbed.run(&["agents"], TIMEOUT).status == 0));
    ok(testbed.run(&["login", "--password-file=password"], TIMEOUT));
}

#[test]
fn one_setting_selects_the_cluster_and_its_marathon() {
    let testbed = testbed();
    let run = |words: &[&str]| testbed.run(words, TIMEOUT);
    let [a, b] = ["a", "b"].map(|name| Cluster::start(&testbed, name, ports::free()).with_administrator());
    let (_marathon_a, marathon_a) = a.framework("marathon", &[&a.key]);
    let _marathon_b = b.framework("marathon", &[&b.key]);
    ok(b.log_in("ada", &["--context=b"]));
    ok(a.log_in("ada", &["--context=a"]));
    for id in ["in-a", "in-b"] {
        fs::write(testbed.path(id), json!({ "id": id, "cmd": "true", "instances": 0 }).to_string()).unwrap();
    }
    assert!(
        testbed.eventually(TIMEOUT, || ["a", "b"].iter().all(|name| run(&["app", "list", "--context", name]).status == 0))
    );
    ok(run(&["app", "deploy", "in-a"]));
    ok(run_with(&testbed, "MESOS_MASTER", &b.address, &["app", "deploy", "in-b"]));
    let apps = |ended: Ended| {
        let listed = ok(ended);
        Vec::from_iter(["in-a", "in-b"].into_iter().filter(|id| listed.contains(id)))
    };
    assert_eq!(apps(run(&["app", "list"])), ["in-a"]);
    assert_eq!(apps(run_with(&testbed, "MESOS_CONTEXT", "b", &["app", "list"])), ["in-b"]);
    assert_fails(
        &run_with(&testbed, "MESOS_MASTER", &b.address, &["app", "list", "--context=a"]),
        "no master of the context a",
    );
    assert_fails(&run(&["agents", "--context=c"]), "no context \"c\"");

    ok(run(&["context", "use", "b"]));
    assert_eq!(apps(run(&["app", "list"])), ["in-b"]);
    assert_eq!(apps(run(&["app", "list", "--marathon", &marathon_a, &a.key])), ["in-a"]);
    assert_fails(&run(&["app", "list", "--marathon", &marathon_a]), "in another cluster");
    assert_eq!(ok(run(&["run", "--context=none", "echo own cluster"])), "own cluster\n");

    // A daemon takes no login from a context.
    let lb = ["lb", "--dry", "--group=*"];
    assert_fails(&run_with(&testbed, "MESOS_MASTER", &b.address, &lb), "refused the connection");
    assert!(ok(run_with(&testbed, "MESOS_MASTER", &b.address, &[&lb[..], &[&b.key]].concat())).contains("frontend"));

    a.join_host();
    assert_eq!(apps(run(&["app", "list"])), ["in-b"]);
    ok(run(&["context", "remove", "b"]));
    assert_eq!(apps(run(&["app", "list", &a.key])), ["in-a"]);
    ok(run(&["context", "remove", "a"]));
    ok(run(&["login", "--user=ada", "--password-file=password"]));
    assert_eq!(apps(run(&["app", "list"])), ["in-a"]);
}

#[test]
fn only_trusted_frameworks_are_found() {
    let testbed = testbed();
    let cluster = Cluster::start(&testbed, "a", ports::free());
    let address = cluster.address.clone();
    let jobs = |flag: &str| testbed.run(&["job", "list", "--master", &address, flag], TIMEOUT);
    let assert_found = |flag: &str| assert!(testbed.eventually(TIMEOUT, || jobs(flag).status == 0), "{:?}", jobs(flag));

    let operator = cluster.token("operator");
    let mut impostor = testbed.start(&["run", "--master", &cluster.address, &operator, "--name=chronos", "true"]);
    impostor.wait_until("it has subscribed", TIMEOUT, |_| cluster.frameworks().contains("chronos"));
    assert_fails(&jobs(&cluster.key), "is not trusted");
    let framework = cluster.token("framework");
    let (_before_users, _) = cluster.framework("chronos", &[&framework]);
    assert_found(&operator);

    // Once there are users, the role in a certificate is not enough: every member can get it.
    let cluster = cluster.with_administrator();
    cluster.add_user("framework", &json!({ "level": "member", "role": "eng", "run_as": ["nobody"] }));
    cluster.add_user("bob", &json!({ "level": "member", "role": "ops", "run_as": ["nobody"] }));
    // The earlier two have lost their rights, and may exit at any time. This one has the rights to stay.
    let mut member = testbed.start(&["run", "--master", &address, &framework, "--name=chronos", "--role=eng", "true"]);
    member.wait_until("it has subscribed", TIMEOUT, |_| cluster.frameworks().contains("\"eng\""));
    ok(cluster.log_in("bob", &[]));
    let jobs = || testbed.run(&["job", "list"], TIMEOUT);
    assert_fails(&jobs(), "is not trusted");

    cluster.post("/master/users/grant", &json!({ "name": "framework", "grants": [{ "level": "framework" }] }));
    let (_first, first) = cluster.framework("chronos", &[&framework, "--zk_path=/first"]);
    let (_second, second) = cluster.framework("chronos", &[&cluster.key, "--zk_path=/second"]);
    let names_both = || {
        let why = jobs().stderr;
        ["several frameworks", first.as_str(), second.as_str()].into_iter().all(|part| why.contains(part))
    };
    assert!(testbed.eventually(TIMEOUT, names_both), "{:?}", jobs());
}

#[test]
fn drivers_need_only_a_password() {
    let testbed = testbed();
    let run = |words: &[&str]| testbed.run(words, TIMEOUT);
    let cluster = Cluster::start(&testbed, "a", ports::free()).with_administrator();
    cluster.add_user("shared", &json!({ "level": "framework" }));
    let _agent = cluster.agent();
    let example = Path::new(&testbed.mesos()).with_file_name("examples/hello");
    assert!(example.exists(), "run `cargo build --example hello` first");
    let hello = |words: &[&str]| testbed.launch(testbed.command_at(&example, words)).wait(TIMEOUT);
    assert_fails(&hello(&[]), "set --master, or run `mesos login ADDRESS`");

    cluster.join_host();
    let authority = testbed.path("etc/mesos/cluster-authority");
    fs::write(&authority, ClusterAuthority::of_key(&ClusterKey::generate()).unwrap().to_string()).unwrap();
    assert_fails(&hello(&["--credential=ada"]), "the password was not sent");
    assert_fails(&run(&["chronos", "--credential=shared", "--http_port=0"]), "the password was not sent");

    cluster.join_host();
    ok(hello(&["--credential=ada"]));
    assert_eq!(ok(run(&["run", "--credential=ada", "echo ran"])), "ran\n");
    let execute = ["execute", "--name=one", "--command=true", "--principal=ada", "--secret"];
    assert_fails(&run(&[&execute[..], &["wrong password"]].concat()), "wrong user name or password");
    ok(run(&[&execute[..], &[PASSWORD]].concat()));
    let secret = ["--mesos_authentication_principal=shared", "--mesos_authentication_secret", PASSWORD];
    let _marathon = cluster.framework("marathon", &secret);

    // From here on, the authority comes from the context.
    fs::remove_dir_all(testbed.path("etc/mesos")).unwrap();
    ok(cluster.log_in("ada", &[]));
    let _chronos = cluster.framework("chronos", &["--credential=shared"]);
    let trusted: Value = serde_json::from_slice(&cluster.send(Request::get("/master/trusted-frameworks")).body).unwrap();
    let owners: Vec<_> = trusted["frameworks"].as_array().unwrap().iter().map(|framework| &framework["principal"]).collect();
    assert_eq!(owners, ["shared", "shared"], "{trusted}");
    assert!(testbed.eventually(TIMEOUT, || ["app", "job"].iter().all(|command| run(&[command, "list"]).status == 0)));
    ok(hello(&[]));
    assert_eq!(ok(run(&["run", "echo $MESOS_SANDBOX"])).lines().filter(|line| line.contains("/agent/")).count(), 1);
}
