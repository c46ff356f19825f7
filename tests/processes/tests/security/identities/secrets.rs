//! Secrets: who manages and gets them, where their values never appear, and key rotation.

use std::{os::unix::fs::PermissionsExt, process::Command};

use mesos_conformance::{
    docker::{Engine, isolate},
    image::Image,
    registry::{self, Registry},
    skip,
};
use serde_json::json;

use super::*;

const KEY: &str = "--cluster-key=key";

/// Commands compare a value with this pattern, so that they do not contain it.
const PATTERN: &str = "correct-h?rse";
const VALUE: &str = "correct-horse";

/// The value as text, as a JSON array of bytes, and in base64.
const ENCODINGS: [&str; 3] = [VALUE, "99,111,114,114,101,99,116,45,104", "Y29ycmVjdC1ob3Jz"];

/// A command that fails unless `text` expands to the value.
fn expect(text: &str) -> String {
    format!("case \"{text}\" in {PATTERN}) ;; *) exit 9;; esac")
}

impl Site {
    fn put(&self, caller: &str, name: &str, value: &[u8]) -> Ended {
        fs::write(self.testbed.path("value"), value).unwrap();
        let mut command = self.testbed.command(&["secret", "put", name, caller, "--master", &self.list]);
        command.stdin(fs::File::open(self.testbed.path("value")).unwrap());
        self.testbed.launch(command).wait(TIMEOUT)
    }

    fn with_secret() -> Site {
        let site = Site::new(1);
        let ended = site.put(KEY, "eng/db", VALUE.as_bytes());
        assert_eq!(ended.status, 0, "{}", ended.stderr);
        site
    }

    fn use_secret(&self, role: &str, name: &str) -> Ended {
        self.run(&["run", KEY, "--role", role, "--secret-env", &format!("A={name}"), &expect("$A")])
    }

    fn names(&self, caller: &str) -> Vec<String> {
        let listed: Value = serde_json::from_str(&self.ok(&["secret", "list", "--json", caller])).unwrap();
        entries(&listed, "secrets").iter().map(|secret| secret["name"].as_str().unwrap().to_owned()).collect()
    }

    fn master_dir(&self) -> String {
        self.addresses[0].port().to_string()
    }

    fn restart_master(&mut self, work_dir: &str) {
        let port = format!("--port={}", self.addresses[0].port());
        self.masters[0] = self.testbed.start(&["master", KEY, &port, "--work_dir", work_dir, "--masters", &self.list]);
        self.wait("a master leads", || self.run(&["agents", KEY]).status == 0);
    }

    /// The files below these paths that have the value.
    fn files_with_value(&self, paths: &[&str]) -> String {
        let mut grep = Command::new("grep");
        grep.arg("-rlF").args(ENCODINGS.iter().flat_map(|text| ["-e", text])).args(paths).current_dir(self.testbed.path(""));
        assert!(paths.iter().all(|path| self.testbed.path(path).exists()), "{paths:?}");
        String::from_utf8(grep.output().unwrap().stdout).unwrap()
    }

    fn define(&self, file: &str, definition: &Value) {
        fs::write(self.testbed.path(file), definition.to_string()).unwrap();
    }

    /// Returns the daemon, and the flag that locates it.
    fn framework(&self, name: &str, client: &str) -> (Program, String) {
        let port = ports::free();
        let daemon = self.start(&[name, KEY, &format!("--http_port={port}"), "--mesos_role=eng"]);
        let at = format!("--{name}=127.0.0.1:{port}");
        self.wait("its API answers", || self.run(&[client, "list", &at, KEY]).status == 0);
        (daemon, at)
    }
}

#[track_caller]
fn assert_hidden(text: &str) {
    assert!(ENCODINGS.iter().all(|encoding| !text.contains(encoding)), "{text}");
}

#[test]
fn values_reach_only_tasks_and_leave_no_trace() {
    let (site, port) = (Site::with_secret(), ports::free());
    let mut agent = site.agent("a", port, &[&site.token("agent", "a")]);
    assert_eq!(site.use_secret("eng/web", "/eng/db").status, 0);
    assert_fails(&site.use_secret("engine", "eng/db"), "a task in role engine may not use the secret eng/db");
    assert_fails(&site.use_secret("eng", "eng/none"), "mesos secret put eng/none");
    assert_eq!(site.put(KEY, "eng/binary", &[0xff]).status, 0);
    assert_fails(&site.use_secret("eng", "eng/binary"), "use it as a file");
    assert_fails(&site.put(KEY, "eng/large", &[b'x'; 65_537]), "at most 65536 bytes");
    assert_fails(&site.run(&["run", KEY, "--role=eng", "--secret-file=db=eng/db", "true"]), "add filesystem/linux");

    let variable = |name: &str, secret: Value| json!({ "name": name, "type": "SECRET", "secret": secret });
    let reference = variable("A", json!({ "type": "REFERENCE", "reference": { "name": "eng/db" } }));
    let inline = variable("B", json!({ "type": "VALUE", "value": { "data": "Y29ycmVjdC1ob3JzZQ==" } }));
    let environment = json!({ "variables": [reference, inline] });
    let check = format!("{}; {}", expect("$A"), expect("$B"));
    let script = format!("{check}; until [ -e {} ]; do sleep 0.2; done", site.testbed.path("gate").display());
    let scalar = |name: &str, value: f64| json!({ "name": name, "type": "SCALAR", "scalar": { "value": value } });
    let task = |id: &str, check_environment: &Value| {
        let command = json!({ "value": check, "environment": check_environment });
        json!({
            "name": id, "task_id": { "value": id }, "agent_id": { "value": "" },
            "resources": [scalar("cpus", 0.1), scalar("mem", 32.0)],
            "command": { "value": script, "environment": environment },
            "health_check": { "type": "COMMAND", "command": command, "delay_seconds": 0, "interval_seconds": 1,
                "consecutive_failures": 1000, "timeout_seconds": 60 },
        })
    };
    site.define("task.json", &task("single", &environment));
    // The check of a group's task inherits that task's variables.
    site.define("group.json", &json!({ "tasks": [task("member", &json!({}))] }));
    let runs = ["task=task.json", "task_group=group.json"].map(|flag| {
        let (flag, file) = flag.split_once('=').unwrap();
        site.start(&[
            "execute",
            KEY,
            "--role=eng",
            "--checkpoint",
            &format!("--{flag}=file://{}", site.testbed.path(file).display()),
        ])
    });
    let get = |address: &str, path: &str| http::get(address, path, TIMEOUT).unwrap().body;
    site.wait("both tasks are healthy", || get(&site.list, "/master/tasks").matches("\"healthy\":true").count() == 2);

    kill(&mut agent);
    assert_hidden(&agent.stderr());
    let agent = site.agent("a", port, &[]);
    for task in ["single", "member"] {
        site.ok(&["exec", KEY, task, "--", "sh", "-c", &check]);
    }
    let address = format!("127.0.0.1:{port}");
    for (address, path) in [(&site.list, "/master/state"), (&site.list, "/master/secrets"), (&address, "/state")] {
        let body = get(address, path);
        assert!(body.contains("eng"), "{path}: {body}");
        assert_hidden(&body);
    }
    let launch = json!({ "type": "LAUNCH_CONTAINER", "launch_container": { "container_id": { "value": "own" },
        "command": { "value": "true", "environment": environment }, "resources": [scalar("cpus", 0.1), scalar("mem", 32.0)] } });
    let operator = site.node(&site.token("operator", "ada"));
    let request = libprocess::http::Request::post("/api/v1", &launch);
    let refusal = wait(operator.0.fetch(address.parse().unwrap(), request, TIMEOUT)).unwrap();
    assert!(String::from_utf8_lossy(&refusal.body).contains("cannot resolve the secret"), "{refusal:?}");
    let files = site.files_with_value(&["a"]);
    assert!(files.lines().count() == 2 && files.lines().all(|file| file.starts_with("a/meta/secrets/")), "{files}");

    fs::write(site.testbed.path("gate"), "").unwrap();
    for run in runs {
        let ended = run.wait(TIMEOUT);
        assert_eq!(ended.status, 0, "{ended:?}");
    }
    site.ok(&["registry", "backup", "backup", KEY]);
    site.wait("no file has the value", || site.files_with_value(&["a", &site.master_dir(), "backup"]).is_empty());
    assert_hidden(&(agent.stderr() + &site.masters[0].stderr()));
}

#[test]
fn members_manage_their_roles() {
    let site = Site::with_secret();
    let member = |role: &str| json!({ "level": "member", "role": role });
    let users = [
        ("web", member("eng/web")),
        ("ops", member("ops")),
        ("viewer", json!({ "level": "viewer" })),
        ("shared", json!({ "level": "framework" })),
    ];
    let key = ClusterKey::load(site.testbed.path("key")).unwrap();
    let admin = Running::start(Node::builder().bind("127.0.0.1:0").threads(1).role(Role::Operator).key(key)).unwrap();
    let [web, ops, viewer, shared] = users.map(|(name, grant)| {
        let request = libprocess::http::Request::post("/master/users/add", &json!({ "name": name, "grants": [grant] }));
        assert_eq!(wait(admin.0.fetch(site.addresses[0], request, TIMEOUT)).unwrap().status, 200);
        site.token("operator", name)
    });
    assert_eq!(site.put(&web, "eng/web/api/token", b"x").status, 0);
    for caller in [&web, &ops, &viewer, &shared] {
        assert_fails(&site.put(caller, "eng/db", b"x"), "member --role eng`");
        assert_fails(&site.run(&["secret", "remove", "eng/db", caller]), "member --role eng`");
    }
    for caller in [&web, &viewer] {
        assert_eq!(site.names(caller), ["eng/db", "eng/web/api/token"]);
    }
    assert!(site.names(&ops).is_empty());
    // `mesos status` must not take a hidden secret for a missing one.
    let member = site.node(&site.token("operator", "ops"));
    for (role, status) in [("ops", 200), ("eng", 403)] {
        let request = libprocess::http::Request::get(&format!("/master/secrets?require_role={role}"));
        assert_eq!(wait(member.0.fetch(site.addresses[0], request, TIMEOUT)).unwrap().status, status, "{role}");
    }
    site.ok(&["secret", "remove", "eng/web/api/token", &web]);
    assert_fails(&site.run(&["secret", "remove", "eng/web/api/token", &web]), "there is no secret");

    let (_insecure, address) = site.testbed.master_with(&["--insecure", "--work_dir=insecure"]);
    let ended = site.run(&["secret", "put", "db", "--file=value", "--insecure", "--master", &address]);
    assert_fails(&ended, "need a cluster key");
}

#[test]
fn secrets_survive_rotation_and_restore() {
    let mut site = Site::with_secret();
    let assert_usable = |site: &Site, agent: &str| {
        let _agent = site.agent(agent, ports::free(), &[KEY]);
        let ended = site.use_secret("eng", "eng/db");
        assert_eq!(ended.status, 0, "{}", ended.stderr);
    };
    let rotate = |site: &Site, step: &str| site.ok(&["cluster", "rotate-key", step, "key"]);
    let rewraps = |site: &Site| site.masters[0].stderr().matches("rewrapped the key").count();
    site.ok(&["registry", "backup", "backup", KEY]);

    // A running master follows the rotation, and needs no retired key afterwards.
    rotate(&site, "prepare");
    site.wait("both keys wrap the data key", || rewraps(&site) == 1);
    rotate(&site, "switch");
    rotate(&site, "finish");
    site.wait("only the new key wraps it", || rewraps(&site) == 2);
    kill(&mut site.masters[0]);
    fs::rename(site.testbed.path("key.retired"), site.testbed.path("first")).unwrap();
    site.restart_master(&site.master_dir());
    assert_usable(&site, "a");

    // A whole rotation while no master runs.
    kill(&mut site.masters[0]);
    for step in ["prepare", "switch", "finish"] {
        rotate(&site, step);
    }
    assert_eq!(fs::metadata(site.testbed.path("key.retired")).unwrap().permissions().mode() & 0o777, 0o600);
    site.restart_master(&site.master_dir());
    assert_usable(&site, "b");

    // The backup needs the first key, and waits for it.
    kill(&mut site.masters[0]);
    site.ok(&["registry", "restore", "backup", "--work_dir=restored"]);
    site.restart_master("restored");
    assert_fails(&site.put(KEY, "eng/db", b"other"), "KEY_FILE.retired");
    fs::rename(site.testbed.path("first"), site.testbed.path("key.retired")).unwrap();
    site.wait("the data key is rewrapped", || rewraps(&site) == 1);
    assert_usable(&site, "c");
}

#[test]
fn files_and_logins_in_containers_and_frameworks() {
    if !skip::needs_root() || !isolate() {
        return;
    }
    let site = Site::with_secret();
    let Some((registry, busybox)) = Registry::with_password(&site.testbed).zip(Image::busybox()) else { return };
    let Some(engine) = Engine::start(&site.testbed) else { return };
    let image = registry.push("private", &busybox);
    assert_eq!(site.put(KEY, "eng/login", registry::docker_config(&registry.address).as_bytes()).status, 0);
    let (docker, default_registry) = (engine.agent_flags(), format!("--docker_registry=http://{}", registry.address));
    let flags =
        [KEY, "--image_providers=docker", "--docker_store_dir=store", &default_registry, &docker[0], &docker[1], &docker[2]];
    let agent = site.agent("a", ports::free(), &flags);
    let check = format!("{}; {}", expect("$A"), expect("$(cat $MESOS_SANDBOX/db)"));

    let run = ["run", KEY, "--role=eng", "--secret-env=A=eng/db", "--secret-file=db=eng/db", "--image", &image];
    assert_fails(&site.run(&[&run[..], &[&check]].concat()), &registry.address);
    site.ok(&[&run[..], &["--secret-login=eng/login", &check]].concat());

    assert_eq!(site.put(KEY, "eng/lines", b"one\ntwo").status, 0);
    let variable =
        json!({ "name": "A", "type": "SECRET", "secret": { "type": "REFERENCE", "reference": { "name": "eng/lines" } } });
    let task = json!({
        "name": "lines", "task_id": { "value": "lines" }, "agent_id": { "value": "" },
        "resources": [{ "name": "mem", "type": "SCALAR", "scalar": { "value": 64 } }],
        "command": { "value": "true", "environment": { "variables": [variable] } },
        "container": { "type": "DOCKER", "docker": { "image": image } },
    });
    let ended = site.run(&["execute", KEY, "--role=eng", &format!("--task={task}")]);
    assert!(ended.stdout.contains("or use a secret file"), "{ended:?}");

    let (_marathon, marathon) = site.framework("marathon", "app");
    for kind in ["MESOS", "DOCKER"] {
        let app = json!({
            "id": kind.to_lowercase(), "cmd": format!("{check}; exec sleep 600"), "cpus": 0.1, "mem": 64,
            "secrets": { "db": { "source": "/eng/db" }, "login": { "source": "eng/login" } },
            "env": { "A": { "secret": "db" } },
            "container": { "type": kind, "volumes": [{ "containerPath": "db", "secret": "db" }],
                "docker": { "image": image, "forcePullImage": true, "pullConfig": { "secret": "login" } } },
            "healthChecks": [{ "protocol": "COMMAND", "command": { "value": check }, "intervalSeconds": 1 }],
        });
        site.define("app.json", &app);
        site.ok(&["app", "deploy", "app.json", &marathon, KEY]);
        site.ok(&["app", "remove", &kind.to_lowercase(), &marathon, KEY]);
    }

    let (_chronos, chronos) = site.framework("chronos", "job");
    let secrets =
        json!([{ "source": "eng/db", "variable": "A", "file": "db" }, { "source": "eng/login", "registryLogin": true }]);
    let container = json!({ "type": "MESOS", "image": image, "forcePullImage": true });
    let job = json!({ "name": "job", "schedule": "R1//P1D", "command": check, "cpus": 0.1, "mem": 64, "disk": 0,
        "container": container, "secrets": secrets });
    site.define("job.json", &job);
    site.ok(&["job", "add", "job.json", &chronos, KEY]);
    site.wait("the job has succeeded", || site.ok(&["job", "list", &chronos, KEY]).contains("success"));
    site.wait("no file has the value", || site.files_with_value(&["a", &site.master_dir()]).is_empty());
    assert_hidden(&agent.stderr());
}
