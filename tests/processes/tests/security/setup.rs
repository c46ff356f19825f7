//! `mesos cluster init` and `mesos cluster join`, on hosts that are network namespaces with a directory each.

mod uploads;

use std::{fs, os::unix::fs::PermissionsExt};

use mesos_conformance::{Program, TIMEOUT, Testbed, docker};
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::deploy::{
    has_programs,
    hosts::{AGENTS, MASTERS, NETWORK},
    shell, until,
};

const PASSWORD: &str = "correct-horse";
const ALL_MASTERS: &str = "10.70.0.10:5050,10.70.0.11:5050,10.70.0.12:5050";
/// Only the test's mount namespace sees it.
const HOST_NAMES: &str = "printf '10.70.0.10 m1.test\\n10.70.0.20 a1.test\\n' >hosts && mount --bind hosts /etc/hosts";

struct Site {
    testbed: Testbed,
}

impl Site {
    fn new() -> Option<Site> {
        if !(has_programs(&["curl"]) && docker::isolate()) {
            return None;
        }
        let testbed = Testbed::default();
        shell(&testbed, NETWORK);
        shell(&testbed, HOST_NAMES);
        fs::write(testbed.path("password"), PASSWORD).unwrap();
        Some(Site { testbed })
    }

    fn start(&self, host: &str, words: &[&str]) -> Program {
        let mut command = self.testbed.command_at("ip", &[&["netns", "exec", host, &self.testbed.mesos()], words].concat());
        command.env("MESOS_CONFIG_ROOT", self.testbed.path(&format!("{host}/etc")));
        self.testbed.launch(command)
    }

    #[track_caller]
    fn run(&self, host: &str, words: &[&str]) -> String {
        let ended = self.start(host, words).wait(TIMEOUT);
        assert_eq!(ended.status, 0, "{words:?}: {}", ended.stderr);
        ended.stdout
    }

    #[track_caller]
    fn refuses(&self, host: &str, words: &[&str], cause: &str) {
        let ended = self.start(host, &[words, &["--no-start"]].concat()).wait(TIMEOUT);
        assert!(ended.status == 1 && ended.stderr.contains(cause), "{cause}: {}", ended.stderr);
    }

    #[track_caller]
    fn daemon(&self, host: &str, name: &str, words: &[&str]) -> Program {
        let mut daemon = self.start(host, words);
        daemon.wait_until("the daemon listens", TIMEOUT, |daemon| daemon.stdout().contains(&format!("{name} at {host}")));
        daemon
    }

    #[track_caller]
    fn init(&self) -> Program {
        let flags = ["--ip", MASTERS[0], "--hostname=m1.test", "--password-file=password", "--work_dir=10.70.0.10/master"];
        self.daemon(MASTERS[0], "master", &[&["cluster", "init"], &flags[..]].concat())
    }

    #[track_caller]
    fn join(&self, host: &str, name: &str, printed: &str, flags: &[&str]) -> Program {
        let (token, work_dir) = (token(printed, name), format!("--work_dir={host}/{name}"));
        self.daemon(host, name, &[&["cluster", "join", &token, &work_dir], flags].concat())
    }

    fn read(&self, host: &str, file: &str) -> String {
        fs::read_to_string(self.testbed.path(&format!("{host}/etc/{file}"))).unwrap()
    }

    /// Repeats a request until its output matches.
    #[track_caller]
    fn https(&self, options: &str, url: &str, pattern: &str) -> String {
        let curl = format!("curl -sS --noproxy '*' -m 20 --cacert {}/etc/mesos/https-ca.pem --location-trusted", MASTERS[0]);
        until(&self.testbed, &format!("{curl} {options} 'https://{url}' | grep -E '{pattern}'"))
    }

    #[track_caller]
    fn await_masters(&self, count: usize) {
        let list = format!("$MESOS masters --master {ALL_MASTERS} --cluster-key {}/etc/mesos/cluster-key", MASTERS[0]);
        until(&self.testbed, &format!("[ $({list} | grep -cE '(leader|follower) +up') = {count} ]"));
    }

    /// The two commands on the administrator's machine. `login` is the line that `init` has printed.
    fn log_in_and_add_member(&self, login: &str) {
        assert!(login.starts_with("mesos login 10.70.0.10:5050 --user admin --fingerprint sha256:"), "{login}");
        let mut words: Vec<&str> = login.split(' ').skip(1).collect();
        words.push("--password-file=password");
        self.run_as_user(&words);
        self.run_as_user(&["user", "add", "bob", "--role=eng", "--run-as=nobody", "--password-file=password"]);
        let authority = self.run_as_user(&["context", "https-ca"]);
        assert!(authority.starts_with("-----BEGIN CERTIFICATE-----"), "{authority}");
    }

    /// Starts a command with a home directory that no daemon shares, and without a host's configuration.
    fn start_as_user(&self, words: &[&str]) -> Program {
        let mut command =
            self.testbed.command_at("ip", &[&["netns", "exec", AGENTS[0], &self.testbed.mesos()], words].concat());
        command.env("HOME", self.testbed.path("administrator"));
        self.testbed.launch(command)
    }

    #[track_caller]
    fn run_as_user(&self, words: &[&str]) -> String {
        let ended = self.start_as_user(words).wait(TIMEOUT);
        assert_eq!(ended.status, 0, "{words:?}: {}", ended.stderr);
        ended.stdout
    }
}

fn token(printed: &str, daemon: &str) -> String {
    let mut tokens = printed.lines().filter_map(|line| line.trim().strip_prefix("mesos cluster join "));
    tokens.find(|token| token.split('.').nth(1) == Some(daemon)).unwrap().to_owned()
}

/// A token's daemon and masters, with another join token.
fn with_join_token(token: &str, other: &str) -> String {
    format!("{}{}", &token[..token.find("join1.").unwrap()], other[other.find("join1.").unwrap()..].trim())
}

fn stop(daemon: Program) {
    daemon.signal(Signal::SIGTERM);
    assert_eq!(daemon.wait(TIMEOUT).status, 0);
}

#[test]
fn secure_cluster_in_eight_commands() {
    let Some(site) = Site::new() else { return };
    let (testbed, admin) = (&site.testbed, format!("-u admin:{PASSWORD}"));
    // What the packages leave on a host.
    for host in MASTERS {
        shell(
            testbed,
            &format!(
                "mkdir -p {host}/etc/mesos; cp -R $REPOSITORY/cli/packaging/etc {host}; chmod -R o-w {host}
                cp key {host}/etc/mesos/cluster-key; echo localhost:5050 >{host}/etc/mesos/zk"
            ),
        );
    }

    let first = site.init();
    let printed = first.stdout();
    let _others = [MASTERS[1], MASTERS[2]].map(|host| site.join(host, "master", &printed, &[]));
    site.await_masters(3);
    let _named_agent = site.join(AGENTS[0], "agent", &printed, &["--hostname=a1.test"]);
    let agent = site.join(AGENTS[1], "agent", &printed, &[]);
    let marathon = site.join(MASTERS[1], "marathon", &printed, &[]);
    site.log_in_and_add_member(printed.lines().map(str::trim).find(|line| line.starts_with("mesos login")).unwrap());

    let status = "-o /dev/null -w '%{http_code}'";
    let masters = ["m1.test:5050/state", "10.70.0.11:5050/state", "10.70.0.12:5050/state"];
    for url in masters.into_iter().chain(["a1.test:5051/state", "10.70.0.21:5051/state", "10.70.0.11:8080/v2/apps"]) {
        site.https(&format!("{status} {admin}"), url, "200");
        assert_eq!(site.https(status, url, ".").trim(), "401", "{url}");
        assert_eq!(shell(testbed, &format!("curl -sS --noproxy '*' {status} {admin} http://{url}")), "403", "{url}");
    }
    let bob = format!("-u bob:{PASSWORD}");
    assert_eq!(site.https(&bob, "10.70.0.12:5050/master/https-ca", "."), site.read(AGENTS[0], "mesos/https-ca.pem"));
    assert_eq!(site.https(&format!("{status} {bob}"), "m1.test:5050/master/users", ".").trim(), "403");
    let app = json!({ "id": "/web", "cpus": 0.1, "mem": 32, "cmd": "sleep 1000", "portDefinitions": [] });
    let put = format!("{admin} -X PUT -H 'Content-Type: application/json' -d '{app}'");
    site.https(&put, "10.70.0.11:8080/v2/apps/web?force=true", "deploymentId");
    site.https(&admin, "10.70.0.11:8080/v2/apps/web/tasks", "TASK_RUNNING");

    // Any master serves a user who can reach no other.
    for host in MASTERS {
        let curl = format!("curl -sSk --noproxy '*' {admin} -H X-Forwarded-For:192.0.2.1 https://{host}:5050/slaves");
        assert!(shell(testbed, &curl).contains("a1.test"));
    }
    site.run(AGENTS[1], &["login", "https://10.70.0.12:5050", "--user=admin", "--password-file=password", "--context=url"]);
    assert!(site.run(AGENTS[1], &["agents"]).contains("a1.test"));
    site.run(AGENTS[1], &["context", "remove", "url"]);

    // Only masters have the keys, and the package's key is replaced but kept.
    let (key, authority) = (site.read(MASTERS[0], "mesos/cluster-key"), site.read(MASTERS[0], "mesos/https-authority"));
    for host in MASTERS {
        assert_eq!(site.read(host, "mesos/cluster-key"), key);
        assert_eq!(site.read(host, "mesos/cluster-key.old-1"), fs::read_to_string(testbed.path("key")).unwrap());
    }
    for secret in [key.trim(), authority.lines().nth(2).unwrap()] {
        assert!(!printed.contains(secret));
        let holders = shell(testbed, &format!("grep -rlF -D skip -e '{secret}' 10.70.0.* | cut -d/ -f1 | sort -u"));
        assert_eq!(Vec::from_iter(holders.lines()), MASTERS);
    }
    let mode =
        |file: &str| fs::metadata(testbed.path(&format!("10.70.0.11/etc/mesos/{file}"))).unwrap().permissions().mode();
    for file in ["cluster-key", "cluster-key.old-1", "https-authority", "master.pem", "marathon.pem", "marathon.token"] {
        assert_eq!(mode(file) & 0o777, 0o600, "{file}");
    }
    assert_eq!(["cluster-authority", "https-ca.pem"].map(|file| mode(file) & 0o777), [0o644; 2]);

    // The tokens named only the first master. The daemons restart without it, and without their tokens.
    let lists_all = || {
        let mut masters = Vec::from_iter(site.read(MASTERS[0], "mesos-master/masters").trim().split(',').map(String::from));
        masters.sort();
        masters.join(",") == "10.70.0.11:5050,10.70.0.12:5050,m1.test:5050"
    };
    assert!(testbed.eventually(TIMEOUT, lists_all));
    [first, marathon, agent].into_iter().for_each(stop);
    shell(testbed, "rm 10.70.0.11/etc/marathon/conf/join_token 10.70.0.21/etc/mesos-slave/join_token");
    let certificate = site.read(AGENTS[1], "mesos/agent.pem");
    let _agent = site.daemon(AGENTS[1], "agent", &["agent"]);
    assert!(testbed.eventually(TIMEOUT, || site.read(AGENTS[1], "mesos/agent.pem") != certificate), "no renewal");
    let _marathon = site.daemon(MASTERS[1], "marathon", &["marathon"]);
    site.https(&admin, "10.70.0.11:8080/v2/apps/web/tasks", "TASK_RUNNING");
    site.https(&format!("{status} {admin}"), "10.70.0.21:5051/state", "200");

    // Both commands can be repeated.
    let _first = site.init();
    site.await_masters(3);
    let printed = site.run(MASTERS[2], &["cluster", "join-commands"]);
    site.run(MASTERS[1], &["cluster", "join", &token(&printed, "master"), "--no-start"]);
    for host in MASTERS {
        assert_eq!([site.read(host, "mesos/cluster-key"), site.read(host, "mesos/https-authority")], [&*key, &*authority]);
    }
    let _chronos = site.join(AGENTS[1], "chronos", &printed, &[]);
    site.https(&format!("{status} {admin}"), "10.70.0.21:4400/v1/scheduler/jobs", "200");
    site.https(&bob, "m1.test:5050/master/auth/whoami", "eng");
    site.run(MASTERS[0], &["cluster", "init", "--admin=admin", "--no-start"]);
    site.refuses(MASTERS[0], &["cluster", "init", "--admin=bob"], "does not list the administrator bob");

    // A scheduler exits without its user or that user's grant.
    site.https(&admin, "m1.test:5050/master/trusted-frameworks", r#""principal": ?"chronos""#);
    for words in [["user", "remove", "chronos"], ["revoke", "chronos", "framework"]] {
        let ended = site.start_as_user(&words).wait(TIMEOUT);
        assert!(ended.status == 1 && ended.stderr.contains("end the scheduler chronos"), "{ended:?}");
    }

    // A master's host sets a framework up without a token for it.
    let (agent, master) = (token(&printed, "agent"), token(&printed, "master"));
    site.refuses(AGENTS[1], &["cluster", "join", &agent, "--with=batch"], "needs the token for a master");
    let work_dir = "--work_dir=10.70.0.12/master";
    site.run(MASTERS[2], &["cluster", "join", &master, work_dir, "--with=batch", "--no-start"]);
    let _batch = site.daemon(MASTERS[2], "batch", &["start", "batch"]);
    site.https(&admin, "10.70.0.12:7070/framework", r#""id": ?""#);
}

#[test]
fn master_without_state_waits_for_a_restore() {
    let Some(site) = Site::new() else { return };
    let (testbed, host) = (&site.testbed, MASTERS[0]);
    let first = site.init();
    site.log_in_and_add_member(first.stdout().lines().map(str::trim).find(|line| line.starts_with("mesos login")).unwrap());
    site.run_as_user(&["registry", "backup", "backup"]);
    stop(first);
    site.refuses(host, &["cluster", "init", "--new-cluster"], "holds a cluster's state");

    shell(testbed, "rm -r 10.70.0.10/master");
    site.refuses(host, &["cluster", "init"], "mesos registry restore");
    let mut waiting = site.daemon(host, "master", &["master"]);
    waiting.wait_for("mesos cluster init --new-cluster", TIMEOUT);
    assert_eq!(site.https("-o /dev/null -w '%{http_code}'", "m1.test:5050/flags", ".").trim(), "401");
    for command in ["status", "doctor"] {
        let ended = site.start(host, &[command, &format!("--cluster-key={host}/etc/mesos/cluster-key")]).wait(TIMEOUT);
        let printed = format!("{}{}", ended.stdout, ended.stderr);
        assert!(printed.contains("has no state") && printed.contains("mesos registry restore"), "{ended:?}");
    }
    stop(waiting);

    let elsewhere = site.start(host, &["registry", "restore", "backup", "--work_dir=10.70.0.10"]).wait(TIMEOUT);
    assert!(elsewhere.status == 1 && elsewhere.stderr.contains("10.70.0.10/master, not"), "{elsewhere:?}");
    let restored = site.start(host, &["registry", "restore", "backup"]).wait(TIMEOUT);
    assert!(restored.status == 0 && restored.stderr.contains("mesos secret put"), "{restored:?}");
    let _restored = site.daemon(host, "master", &["master"]);
    assert!(site.run_as_user(&["user", "list"]).contains("bob"));
}

#[test]
fn wrong_tokens_and_hosts_are_refused() {
    let Some(site) = Site::new() else { return };
    let (testbed, [host, foreign]) = (&site.testbed, AGENTS);
    // An attempt that fails half-way can be repeated.
    fs::write(testbed.path("short"), "short").unwrap();
    let init = ["cluster", "init", "--ip", MASTERS[0], "--password-file=short", "--work_dir=10.70.0.10/master"];
    site.refuses(MASTERS[0], &init, "a password has");
    let key = site.read(MASTERS[0], "mesos/cluster-key");
    let first = site.init();
    assert_eq!(site.read(MASTERS[0], "mesos/cluster-key"), key);
    let printed = first.stdout();
    site.log_in_and_add_member(printed.lines().map(str::trim).find(|line| line.starts_with("mesos login")).unwrap());

    let init =
        ["cluster", "init", "--ip", foreign, "--password-file=password", "--work_dir=foreign", "--no-start", "--json"];
    let other: Value = serde_json::from_str(&site.run(foreign, &init)).unwrap();
    let issue = |daemon: &str, role: &str, principal: &str| {
        let key = "--cluster-key=10.70.0.10/etc/mesos/cluster-key";
        let join = site.run(MASTERS[0], &["cluster", "token", key, "--role", role, "--principal", principal]);
        with_join_token(&token(&printed, daemon), &join)
    };
    let brief = site.run(MASTERS[0], &["cluster", "join-commands", "--ttl=1secs"]);
    shell(testbed, "sleep 2");
    let (master, agent) = (token(&printed, "master"), token(&printed, "agent"));
    for (token, cause) in [
        (token(&brief, "agent"), "has expired"),
        (agent[..agent.len() - 9].to_owned(), "cut off"),
        (with_join_token(&master, other["tokens"]["master"].as_str().unwrap()), "cannot enrol"),
        (issue("master", "operator", "new-master:1"), "new master has expired"),
        (issue("master", "operator", "admin"), "only the token for a new master"),
        (issue("marathon", "framework", "bob"), "needs the grant `framework`"),
    ] {
        site.refuses(host, &["cluster", "join", &token, "--work_dir=unused"], cause);
    }
    site.refuses(host, &["cluster", "join", &agent, "--work_dir=unused", "--hostname=m1.test"], "does not resolve to");
    site.refuses(host, &["cluster", "join", &master, "--work_dir=foreign"], "set up by hand");
    assert_eq!(shell(testbed, &format!("find {host} -type f")), "");

    let foreign_key = site.read(foreign, "mesos/cluster-key");
    site.refuses(foreign, &["cluster", "join", &master], "another cluster");
    assert_eq!(site.read(foreign, "mesos/cluster-key"), foreign_key);
    site.refuses(MASTERS[0], &["cluster", "init", "--work_dir=elsewhere"], "is set up with --work_dir");

    // With the unit installed, systemd starts the daemon. The command sees an empty /etc, and a script as systemctl.
    fs::write(testbed.path("token"), &agent).unwrap();
    let script = format!(
        r#"mkdir -p bin /run/systemd/system
        printf '#!/bin/sh\necho "$*" >>calls\n' >bin/systemctl; chmod +x bin/systemctl
        PATH=$PWD/bin:$PATH MESOS_CONFIG_ROOT=/etc ip netns exec {host} unshare --mount \
            sh -ec 'mount -t tmpfs none /etc; $MESOS cluster join - --work_dir=unused <token'
        cat calls"#
    );
    assert_eq!(shell(testbed, &script), "cat mesos-slave\nenable mesos-slave\nrestart mesos-slave\n");

    let script = format!(
        r#"rm calls; PATH=$PWD/bin:$PATH MESOS_CONFIG_ROOT=/etc ip netns exec {host} unshare --mount \
            sh -ec 'mount -t tmpfs none /etc; $MESOS cluster init --ip {host} --password-file=password \
                --work_dir=own --with batch >&2'
        grep -v ^cat calls"#
    );
    let calls = "enable mesos-master\nrestart mesos-master\nenable mesos-framework@batch\nrestart mesos-framework@batch\n";
    assert_eq!(shell(testbed, &script), calls);

    // The stored authority follows a rotation of the cluster key.
    let authority = site.read(MASTERS[0], "mesos/cluster-authority");
    shell(testbed, "for step in prepare switch; do $MESOS cluster rotate-key $step 10.70.0.10/etc/mesos/cluster-key; done");
    assert!(testbed.eventually(TIMEOUT, || site.read(MASTERS[0], "mesos/cluster-authority") != authority));
}
