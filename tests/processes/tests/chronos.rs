//! Chronos and `mesos job` as real processes.

pub(crate) mod notifications;

use std::{
    fs,
    os::unix::{
        fs::{PermissionsExt, symlink},
        process::CommandExt,
    },
};

use mesos_conformance::{Ended, Program, TIMEOUT, Testbed, docker, image::Image, ports, processes, skip, workspace};
use serde_json::{Value, json};

pub(crate) const RESOURCES: &str = "--resources=cpus:4;mem:2048;disk:4096;ports:[31000-32000]";

pub(crate) fn testbed() -> Option<Testbed> {
    skip::needs_program("curl")?;
    Some(Testbed::default())
}

pub(crate) fn read(testbed: &Testbed, file: &str) -> String {
    fs::read_to_string(testbed.path(file)).unwrap_or_default()
}

/// Returns the response with its headers.
pub(crate) fn curl(testbed: &Testbed, words: &[&str]) -> String {
    testbed.launch(testbed.command_at("curl", &[&["-si", "--noproxy", "*"], words].concat())).wait(TIMEOUT).stdout
}

/// Runs the `sh` blocks of a page of the manual, with `/tmp` in the test directory. They use the default ports, so isolate
/// first.
pub(crate) fn follow(testbed: &Testbed, page: &str) -> String {
    let page = fs::read_to_string(workspace::root().join(page)).unwrap();
    let blocks: String = page.split("```").filter_map(|block| block.strip_prefix("sh\n")).collect();
    let script = format!("mesos() {{ \"$0\" \"$@\"; }}\n{}", blocks.replace("/tmp/", &testbed.path("").to_string_lossy()));
    let mut shell = testbed.command_at("/bin/sh", &["-ec", &script, &testbed.mesos()]);
    shell.env("no_proxy", "*");
    let ended = testbed.launch(shell).wait(TIMEOUT);
    assert_eq!(ended.status, 0, "{ended:?}");
    ended.stdout
}

struct Chronos<'a> {
    testbed: &'a Testbed,
    process: Program,
    master: String,
    address: String,
}

impl<'a> Chronos<'a> {
    fn start(testbed: &'a Testbed, master: &str, flags: &[&str]) -> Chronos<'a> {
        let port = ports::free().to_string();
        let mut command = testbed.command(&[&["chronos", "--master", master, "--http_port", &port], flags].concat());
        command.env("NO_PROXY", "127.0.0.1");
        let mut process = testbed.launch(command);
        process.wait_for("chronos at", TIMEOUT);
        Chronos { testbed, process, master: master.to_owned(), address: format!("127.0.0.1:{port}") }
    }

    fn job(&self, words: &[&str]) -> Ended {
        self.testbed.run(&[&["job"], words, &["--chronos", &self.address, "--master", &self.master]].concat(), TIMEOUT)
    }

    fn add(&self, job: Value) {
        fs::write(self.testbed.path("job.json"), job.to_string()).unwrap();
        let added = self.job(&["add", "job.json"]);
        assert_eq!(added.status, 0, "{added:?}");
    }

    fn await_status(&self, job: &str, status: &str) {
        let path = format!("/scheduler/job/{job}/history");
        let history = || mesos_conformance::http::get(&self.address, &path, TIMEOUT).unwrap().body;
        let reached = || serde_json::from_str::<Value>(&history()).unwrap()["runs"][0]["status"] == status;
        assert!(self.testbed.eventually(TIMEOUT, reached), "{job} is not {status}: {}", history());
    }
}

#[test]
fn manual_works_with_the_packaged_link_and_configuration() {
    let Some(testbed) = testbed().filter(|_| docker::isolate()) else { return };
    let _cluster = testbed.start(&["local", RESOURCES]);
    fs::create_dir_all(testbed.path("etc/chronos/conf")).unwrap();
    fs::write(testbed.path("etc/chronos/conf/mesos_task_mem"), "48\n").unwrap();
    symlink(testbed.mesos(), testbed.path("chronos")).unwrap();
    let mut link =
        testbed.command_at(testbed.path("chronos"), &["--zk_hosts", "localhost:2181", "--revive_offers_for_new_jobs"]);
    link.envs([("CHRONOS_MASTER", "localhost"), ("CHRONOS_MESOS_TASK_CPU", "0.3"), ("MESOS_PORT", "1")]);
    let mut chronos = testbed.launch(link);
    chronos.wait_for("subscribed", TIMEOUT);
    assert!(chronos.stderr().contains("has no effect"));

    assert!(follow(&testbed, "docs/chronos.md").contains("queued report"));
    chronos.wait_until("the date is written", TIMEOUT, |_| !read(&testbed, "test2.txt").is_empty());
    chronos
        .wait_until("the output is shown", TIMEOUT, |_| testbed.run(&["job", "logs", "report"], TIMEOUT).stdout == "done\n");
    let job = curl(&testbed, &["localhost:4400/v1/scheduler/job/date"]);
    assert!(job.contains(r#""cpus":0.3"#) && job.contains(r#""mem":48.0"#), "{job}");
    assert!(curl(&testbed, &["-H", "Accept: text/html", "localhost:4400"]).contains("/ui/jobs/main.js"));
    assert!(curl(&testbed, &["localhost:4400/metrics"]).contains("jobs.run.success.report"));
}

#[test]
fn kill_ends_the_process_tree() {
    let Some(testbed) = testbed() else { return };
    let (_cluster, master) = testbed.local(1, &[RESOURCES]);
    let (chronos, marker) = (Chronos::start(&testbed, &master, &[]), format!("{}-child", testbed.tag()));
    chronos.add(json!({"name": "long", "command": format!("sh -c 'sleep 600; true' {marker} & wait")}));
    assert!(testbed.eventually(TIMEOUT, || processes::with(&marker).len() >= 2));
    let again = chronos.job(&["run", "long"]);
    assert!(again.status == 1 && again.stderr.contains("still running"), "{again:?}");
    assert_eq!(chronos.job(&["kill", "long"]).status, 0);
    chronos.await_status("long", "killed");
    assert!(testbed.eventually(TIMEOUT, || processes::with(&marker).is_empty()));
    assert!(chronos.job(&["list"]).stdout.contains("idle"));
    assert!(chronos.job(&["remove", "long"]).stdout.starts_with("removing the job long"));
    assert_eq!(chronos.job(&["history", "long"]).stderr, "mesos: Job 'long' not found\n");
}

#[test]
fn jobs_survive_kill_9_of_every_process() {
    let Some(testbed) = testbed() else { return };
    let ports = [ports::free(), ports::free()];
    let start = || {
        let (master, address) = testbed.master_at(ports[0]);
        let agent = testbed.agent_at(ports[1], &address, "cpus:1;mem:512;disk:1024", 1);
        (Chronos::start(&testbed, &address, &["--zk_timeout=4000", "--failure_retry=0"]), master, agent)
    };
    let first = start();
    let command =
        format!("echo $CHRONOS_JOB_RUN_ATTEMPT >> {0}; grep -q 1 {0} || sleep 600", testbed.path("attempts").display());
    first.0.add(json!({"name": "parent", "command": command}));
    assert!(testbed.eventually(TIMEOUT, || read(&testbed, "attempts") == "0\n"));
    first.0.add(json!({"name": "child", "parents": ["parent"], "command": "true"}));
    drop(first);
    testbed.processes().iter().for_each(processes::Process::kill);
    testbed.is_quiet(TIMEOUT, &[]);

    let (chronos, _master, _agent) = start();
    chronos.await_status("child", "success");
    assert_eq!(read(&testbed, "attempts"), "0\n1\n");
}

#[test]
fn first_instance_authorises_a_request() {
    let Some(testbed) = testbed().filter(|_| skip::needs_root()) else { return };
    fs::set_permissions(testbed.path(""), fs::Permissions::from_mode(0o711)).unwrap();
    let (_master, master) = testbed.master();
    let mut leader = Chronos::start(&testbed, &master, &[]);
    leader.process.wait_for("subscribed", TIMEOUT);
    let (open, locked) =
        (Chronos::start(&testbed, &master, &[]), Chronos::start(&testbed, &master, &["--http_credentials=ada:s3cret"]));
    let as_nobody = |at: &Chronos, path: &str, words: &[&str]| {
        let mut curl = testbed.command_at("curl", &["-si", "--noproxy", "*", &format!("{}{path}", at.address)]);
        curl.args(words).uid(65534).gid(65534);
        testbed.launch(curl).wait(TIMEOUT).stdout
    };
    let (job, login) = (r#"-d{"name": "a", "command": "true"}"#, "-uada:s3cret");
    for (at, path, words, expected) in [
        (&leader, "/scheduler/iso8601", &[job][..], "--trust_loopback"),
        (&open, "/scheduler/iso8601", &[job], "HTTP/1.1 403"),
        (&locked, "/scheduler/iso8601", &[job], "HTTP/1.1 401"),
        (&locked, "/scheduler/jobs", &[], "HTTP/1.1 401"),
        (&open, "/scheduler/jobs", &[], "\r\n[]"),
        (&locked, "/ping", &[], "pong"),
        (&locked, "/flags", &[login], "(hidden)"),
        (&locked, "/scheduler/iso8601", &[job, login], "HTTP/1.1 204"),
    ] {
        let response = as_nobody(at, path, words);
        assert!(response.contains(expected), "{path} {words:?}: {response}");
    }
    assert!(locked.job(&["list"]).stdout.contains("queued"), "the cluster key needs no password");
}

#[test]
fn image_runs_in_both_containerizers() {
    let Some(testbed) = testbed().filter(|_| docker::isolate()) else { return };
    let (Some(engine), Some(image)) = (docker::Engine::start(&testbed), Image::busybox()) else { return };
    engine.load("busybox", &image);
    image.save(&testbed.path("images"), "busybox");
    let (_master, master) = testbed.master();
    let mut agent =
        testbed.command(&["agent", "--master", &master, "--work_dir=agent", RESOURCES, "--image_providers=docker"]);
    agent.args(engine.agent_flags()).arg("--docker_registry").arg(testbed.path("images"));
    agent.arg("--isolation=filesystem/linux,docker/runtime");
    let (_agent, chronos) = (testbed.launch(agent), Chronos::start(&testbed, &master, &[]));
    fs::create_dir(testbed.path("out")).unwrap();
    fs::write(testbed.path("input"), "fetched\n").unwrap();
    for kind in ["docker", "MESOS"] {
        let volumes = json!([{"containerPath": "/out", "hostPath": testbed.path("out"), "mode": "rw"}]);
        chronos.add(json!({
            "name": kind, "command": "(id -u web; cat $MESOS_SANDBOX/input) > /out/$CHRONOS_JOB_NAME", "uris": [testbed.path("input")],
            "container": {"type": kind, "image": "busybox", "volumes": volumes},
        }));
        chronos.await_status(kind, "success");
        assert_eq!(read(&testbed, &format!("out/{kind}")), "33\nfetched\n");
    }
}
