//! Join tokens, revocation and key rotation. Only the masters are given the cluster key.

mod confinement;
mod lifecycle;
mod members;
mod secrets;

use std::{fs, io, net::SocketAddr, path::Path};

use libprocess::{Builder, Node, Role, identity::JoinToken, keys::ClusterKey, os::blocking::wait, time::secs};
use mesos_conformance::{Ended, Program, TIMEOUT, Testbed, clusters::Masters, http, ports, workspace};
use nix::sys::signal::Signal;
use serde_json::Value;

struct Site {
    masters: Vec<Program>,
    addresses: Vec<SocketAddr>,
    /// The value for `--master`.
    list: String,
    testbed: Testbed,
}

impl Site {
    fn new(masters: usize) -> Site {
        let testbed = Testbed::default();
        ClusterKey::generate().write(testbed.path("key")).unwrap();
        let Masters { programs, addresses, list } = testbed.masters((0..masters).map(|_| ports::free()), &[]);
        let addresses = addresses.iter().map(|address| address.parse().unwrap()).collect();
        let site = Site { masters: programs, addresses, list, testbed };
        site.wait("a master leads", || site.run(&["agents", "--cluster-key=key"]).status == 0);
        site
    }

    fn start(&self, words: &[&str]) -> Program {
        let mut command = self.testbed.command(words);
        command.env("MESOS_MASTER", &self.list);
        self.testbed.launch(command)
    }

    fn run(&self, words: &[&str]) -> Ended {
        self.start(words).wait(TIMEOUT)
    }

    #[track_caller]
    fn ok(&self, words: &[&str]) -> String {
        let ended = self.run(words);
        assert_eq!(ended.status, 0, "{}", ended.stderr);
        ended.stdout
    }

    /// Runs a command with the cluster key.
    #[track_caller]
    fn admin(&self, words: &[&str]) -> Value {
        serde_json::from_str(&self.ok(&[words, &["--cluster-key=key", "--json"]].concat())).unwrap()
    }

    /// Returns `--join_token=...`.
    fn token(&self, role: &str, principal: &str) -> String {
        let token = self.admin(&["cluster", "token", "--role", role, "--principal", principal]);
        format!("--join_token={}", token["token"].as_str().unwrap())
    }

    /// Starts an agent whose host name and work directory are `name`, and waits until it is registered.
    fn agent(&self, name: &str, port: u16, flags: &[&str]) -> Program {
        let own = [format!("--port={port}"), format!("--work_dir={name}"), format!("--hostname={name}")];
        let words = ["agent", &own[0], &own[1], &own[2], "--resources=cpus:2;mem:512", "--registration_backoff_factor=10ms"];
        let mut agent = self.start(&[&words[..], flags].concat());
        agent.wait_until("it is registered", TIMEOUT, |agent| agent.stderr().contains("registered"));
        self.wait("the agent is active", || self.active_agent(name).is_some());
        agent
    }

    fn active_agent(&self, name: &str) -> Option<Value> {
        let agents = self.admin(&["agents"]);
        entries(&agents, "slaves").iter().find(|agent| agent["hostname"] == name && agent["active"] == true).cloned()
    }

    /// Starts `mesos run` with a task that runs until [`Site::finish`].
    fn long_task(&self, token: &str) -> Program {
        let script =
            format!("echo begun; until [ -e {} ]; do sleep 0.2; done; echo done", self.testbed.path("gate").display());
        let mut run = self.start(&["run", token, &script]);
        run.wait_until("the task runs", TIMEOUT, |run| run.stdout() == "begun\n");
        run
    }

    fn finish(&self, run: Program) {
        fs::write(self.testbed.path("gate"), "").unwrap();
        let ended = run.wait(TIMEOUT);
        assert_eq!((ended.status, ended.stdout.as_str()), (0, "begun\ndone\n"), "{}", ended.stderr);
    }

    /// A node in this process that enrols with `--join_token=...`.
    fn builder(&self, token: &str) -> Builder {
        let token: JoinToken = token.strip_prefix("--join_token=").unwrap().parse().unwrap();
        let masters = self.addresses.clone();
        Node::builder().bind("127.0.0.1:0").threads(1).join_token(token).enrol_at(move || Ok(masters.clone()))
    }

    fn node(&self, token: &str) -> Running {
        Running::start(self.builder(token)).unwrap()
    }

    #[track_caller]
    fn wait(&self, what: &str, condition: impl FnMut() -> bool) {
        assert!(self.testbed.eventually(TIMEOUT, condition), "timed out waiting until {what}");
    }
}

/// A node that shuts down when it is dropped.
struct Running(Node);

impl Running {
    fn start(builder: Builder) -> io::Result<Running> {
        wait(builder.start()).map(Running)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        wait(self.0.shut_down(secs(1)));
    }
}

fn entries<'a>(value: &'a Value, field: &str) -> &'a [Value] {
    value.get(field).unwrap_or(value).as_array().unwrap()
}

fn kill(program: &mut Program) {
    program.signal(Signal::SIGKILL);
    program.wait_until("it has exited", TIMEOUT, |program| !program.runs());
}

#[track_caller]
fn assert_fails(ended: &Ended, cause: &str) {
    assert!(ended.status != 0 && ended.stderr.contains(cause), "{ended:?}");
}

#[test]
fn agent_restarts_without_token_and_keeps_its_tasks() {
    let (site, port) = (Site::new(1), ports::free());
    let token = site.token("agent", "rack-1");
    let mut agent = site.agent("a", port, &[&token]);
    let flags = http::get(&format!("127.0.0.1:{port}"), "/flags", TIMEOUT).unwrap().body;
    assert!(flags.contains("join_token") && !flags.contains("join1."), "{flags}");
    let run = site.long_task(&site.token("framework", "batch"));
    let id = site.active_agent("a").unwrap()["id"].clone();
    kill(&mut agent);
    let _agent = site.agent("a", port, &[]);
    assert_eq!(site.active_agent("a").unwrap()["id"], id);
    assert!(site.ok(&["agents", &site.token("operator", "ada")]).contains(id.as_str().unwrap()));
    site.finish(run);
}

#[test]
fn agent_gives_up_the_cluster_key_and_keeps_its_tasks() {
    let (site, port) = (Site::new(1), ports::free());
    let mut agent = site.agent("a", port, &["--cluster-key=key"]);
    let run = site.long_task("--cluster-key=key");
    let id = site.active_agent("a").unwrap()["id"].as_str().unwrap().to_owned();
    kill(&mut agent);
    let _agent = site.agent("a", port, &[&site.token("agent", &id)]);
    assert_eq!(site.active_agent("a").unwrap()["id"], id);
    site.finish(run);
}

#[test]
fn frameworks_run_with_tokens() {
    let site = Site::new(1);
    let _agent = site.agent("a", ports::free(), &[&site.token("agent", "a")]);
    let operator = site.token("operator", "ada");
    let _daemons = [("marathon", "app"), ("chronos", "job")].map(|(name, client)| {
        let port = ports::free();
        let daemon = site.start(&[name, &site.token("framework", name), &format!("--http_port={port}")]);
        let at = format!("--{name}=127.0.0.1:{port}");
        site.wait("its API answers", || site.run(&[client, "list", &at, &operator]).status == 0);
        assert_fails(&site.run(&[client, "list", &at, &site.token("framework", "other")]), "role operator");
        daemon
    });
    let owners = site.admin(&["cluster", "status"])["owners"].as_object().unwrap().values().cloned().collect::<Vec<_>>();
    assert!(owners.len() == 2 && owners.contains(&"chronos".into()) && owners.contains(&"marathon".into()), "{owners:?}");

    let hello = Path::new(&site.testbed.mesos()).with_file_name("examples/hello");
    assert!(hello.exists(), "run `cargo build --example hello` first");
    let words = ["--master", &site.list, &site.token("framework", "hello")];
    let ended = site.testbed.launch(site.testbed.command_at(&hello, &words)).wait(TIMEOUT);
    assert_eq!(ended.status, 0, "{}", ended.stderr);
}

#[test]
fn unusable_tokens_are_refused_with_the_cause() {
    let site = Site::new(1);
    let token = |flags: &[&str]| site.ok(&[&["cluster", "token", "--role=operator"], flags].concat()).trim().to_owned();
    let agents = |token: &str| site.run(&["agents", "--join_token", token]);
    let (valid, brief) = (token(&["--cluster-key=key"]), token(&["--cluster-key=key", "--ttl=1secs"]));
    fs::write(site.testbed.path("token"), format!("\u{feff}{valid}\r\n")).unwrap();
    assert_eq!(agents(&format!("file://{}", site.testbed.path("token").display())).status, 0);
    assert_fails(&agents(&valid[..valid.len() - 8]), "cut off");
    assert_fails(&agents(&token(&[])), "another cluster");
    assert_fails(&agents(&token(&["--cluster-key=key", "--address=127.0.0.9"])), "is for 127.0.0.9");
    site.wait("the token has expired", || agents(&brief).stderr.contains("has expired"));
    assert_fails(&site.run(&["agents", &site.token("agent", "a")]), "has the role agent");
    assert_fails(&site.run(&["agents", &site.token("framework", "f")]), "role operator");
    assert_fails(&site.run(&["master", "--port=0", "--work_dir=m", "--join_token", &valid]), "needs the cluster key");
    assert_fails(&site.run(&["cluster", "token", "--role=agent", "--principal=a b"]), "ASCII letters");
}

/// The certificate in the fixture is for the agent 127.0.0.1:5051, and is valid for a hundred years.
#[test]
fn identity_1_and_backup_4_open() {
    let (site, fixtures) = (crate::masters::Site::new(), workspace::root().join("tests/fixtures"));
    let token: JoinToken = format!("file://{}", fixtures.join("identity-1/token").display()).parse().unwrap();
    assert_eq!((token.role(), token.principal()), (Role::Agent, "rack-7"));

    let directory = site.testbed.path("identity");
    fs::create_dir(&directory).unwrap();
    for name in ["key", "identity.json"] {
        fs::copy(fixtures.join("identity-1").join(name), directory.join(name)).unwrap();
        fs::set_permissions(directory.join(name), std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();
    }
    let builder = Node::builder().bind("127.0.0.1:0").advertise(([127, 0, 0, 1], 5051).into()).role(Role::Agent);
    assert_eq!(Running::start(builder.identity_dir(directory)).unwrap().0.principal().as_deref(), Some("rack-7"));

    assert_eq!(site.restore(fixtures.join("registry-4.backup").to_str().unwrap()).status, 0);
    let _master = site.single();
    let status = site.json(&["cluster", "status"]);
    assert!(status["revoked"]["rack-7"].is_u64() && status["owners"]["test"] == "batch", "{status}");
    assert_eq!(site.value("city"), "Zürich");
}
