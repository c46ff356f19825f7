//! Every generic command, against a healthy, a waiting and a failing workload of each framework.

use std::{env, ffi::OsString};

use mesos_conformance::{Ended, TIMEOUT, clusters::Local, skip};
use mesos_framework::{prelude::*, workloads::Change};
use serde_json::{Value, json};

use crate::{chronos::curl, start::address_of};

const SERVE: &str = "echo to stdout; echo to stderr >&2; exec sleep 600";
const CRASH: &str = "echo no such table >&2; exit 3";

/// The name, the command and the CPUs of the three workloads.
const WORK: [(&str, &str, f64); 3] = [("good", SERVE, 0.1), ("big", SERVE, 64.0), ("bad", CRASH, 0.1)];
const NAMES: [&str; 3] = ["good", "big", "bad"];

/// The exit statuses that are right, and texts that stdout and stderr must have.
type Expected = (&'static [i32], &'static str, &'static str);

/// Each command, with what it does for the healthy, the waiting and the failing workload.
const COMMANDS: [(&str, [Expected; 3]); 8] = [
    ("list NAME", [(&[0], "running", ""), (&[0], "waiting", ""), (&[0], "fail", "")]),
    ("list NAME --attention", [(&[0], "no workload matches", ""), (&[0], "NAME", ""), (&[0], "NAME", "")]),
    ("status", [(&[0], "Needs attention", ""), (&[0], "NAME", ""), (&[0], "failing", "")]),
    ("status NAME", [(&[0], "running, 1 of 1 ready", ""), (&[0], "waiting", ""), (&[0], "fail", "")]),
    ("why NAME", [(&[0], "running", ""), (&[0], "cpus: needs 64", ""), (&[0], "no such table", "")]),
    ("why FRAMEWORK NAME", [(&[0], "running", ""), (&[0], "cpus: needs 64", ""), (&[0], "no such table", "")]),
    // As in `mesos batch logs`, a job that waits has an empty output.
    ("logs NAME", [(&[0], "to stdout\n", "to stderr\n"), (&[0, 1], "", "cpus: needs 64"), (&[0], "", "no such table")]),
    ("exec NAME echo inside", [(&[0], "inside\n", ""), (&[125], "", "cpus: needs 64"), (&[125], "", "is not running")]),
];

fn check(cluster: &Local, framework: &str, names: [&str; 3]) {
    for (command, expectations) in COMMANDS {
        for (name, (statuses, stdout, stderr)) in names.into_iter().zip(expectations) {
            let line = command.replace("NAME", name).replace("FRAMEWORK", framework);
            let stdout = stdout.replace("NAME", name);
            let mut last: Option<Ended> = None;
            let holds = cluster.testbed.eventually(TIMEOUT, || {
                let ended = last.insert(cluster.start_command(&line).wait(TIMEOUT));
                statuses.contains(&ended.status) && ended.stdout.contains(&stdout) && ended.stderr.contains(stderr)
            });
            assert!(holds, "{line}: expected {statuses:?}, {stdout:?} and {stderr:?} in {last:#?}");
        }
    }
    let healthy = names[0];
    let shown: Value = serde_json::from_str(&cluster.expect(&format!("status {healthy} --json"), 0, &[])).unwrap();
    for member in ["name", "task"] {
        let name = shown["instances"][0][member].as_str().unwrap();
        cluster.expect(&format!("status {name}"), 0, &[healthy, "running"]);
        cluster.expect(&format!("exec {name} echo inside"), 0, &["inside"]);
    }
    for (command, status) in [("status", 1), ("why", 1), (&format!("why {framework}"), 1), ("logs", 1), ("exec", 125)] {
        cluster.expect(&format!("{command} {healthy}x"), status, &[&format!("did you mean `mesos {command} {healthy}`?")]);
    }
    super::verbs::check(cluster, framework, healthy);
}

const RESOURCES: &str = "--resources=cpus:4;mem:2048;disk:1024";

fn cluster_with(framework: &str) -> Local {
    Local::start(1, &[&format!("--with={framework}"), &format!("--{framework}_port=0"), RESOURCES])
}

fn check_files(framework: &str, command: &str, definition: fn(&str, &str, f64) -> Value) {
    let cluster = cluster_with(framework);
    for (name, script, cpus) in WORK {
        std::fs::write(cluster.testbed.path("file"), definition(name, script, cpus).to_string()).unwrap();
        cluster.expect(command, 0, &[]);
    }
    check(&cluster, framework, NAMES);
}

fn send(cluster: &Local, method: &str, url: &str, body: &Value) {
    let response =
        curl(&cluster.testbed, &["-X", method, "-H", "Content-Type: application/json", "-d", &body.to_string(), url]);
    assert!(response.starts_with("HTTP/1.1 20"), "{response}");
}

#[test]
fn marathon_apps() {
    check_files("marathon", "deploy file --detach", |id, cmd, cpus| json!({ "id": id, "cmd": cmd, "cpus": cpus }));
}

#[test]
fn marathon_pods() {
    check_files("marathon", "deploy file --detach", |id, shell, cpus| {
        let main =
            json!({ "name": "main", "exec": { "command": { "shell": shell } }, "resources": { "cpus": cpus, "mem": 32 } });
        json!({ "id": id, "containers": [main] })
    });
}

#[test]
fn chronos() {
    check_files("chronos", "deploy file", |name, command, cpus| json!({ "name": name, "command": command, "cpus": cpus }));
}

#[test]
fn services() {
    check_files(
        "services",
        "deploy file --detach",
        |name, command, cpus| json!({ "name": name, "services": { "main": { "command": command, "cpus": cpus } } }),
    );
}

#[test]
fn batch() {
    let cluster = cluster_with("batch");
    for (name, command, cpus) in WORK {
        let mut submit = cluster.command(&format!("batch submit --name={name} --cpus={cpus}"));
        submit.arg(command);
        assert_eq!(cluster.testbed.launch(submit).wait(TIMEOUT).status, 0);
    }
    check(&cluster, "batch", NAMES);
    cluster.expect("logs 3", 0, &["no such table"]);
    cluster.expect("batch submit --name=bad --cpus=0.1 --wait -- echo newest", 0, &[]);
    cluster.expect("logs bad", 0, &["newest"]);
}

#[test]
fn singularity() {
    let Some(_) = skip::needs_program("curl") else { return };
    let mut cluster = cluster_with("singularity");
    let api = format!("http://{}/singularity/api", address_of("singularity", &mut cluster.program));
    for (id, command, cpus) in WORK {
        send(&cluster, "POST", &format!("{api}/requests"), &json!({ "id": id, "requestType": "WORKER" }));
        let resources = json!({ "cpus": cpus, "memoryMb": 32, "numPorts": 0 });
        let deploy = json!({ "requestId": id, "id": "v1", "command": command, "resources": resources });
        send(&cluster, "POST", &format!("{api}/deploys"), &json!({ "deploy": deploy }));
    }
    check(&cluster, "singularity", NAMES);
}

#[test]
fn aurora() {
    let Some(_) = skip::needs_program("curl") else { return };
    let mut cluster = cluster_with("aurora");
    let api = format!("http://{}/api", address_of("aurora", &mut cluster.program));
    let user = mesos_driver::current_user().unwrap();
    for (name, command, cpus) in WORK {
        let key = json!({ "rec": { "1": { "str": user }, "2": { "str": "prod" }, "3": { "str": name } } });
        let data = json!({ "task": { "processes": [{ "name": "main", "cmdline": command }] } }).to_string();
        let task = json!({ "rec": {
            "25": { "rec": { "1": { "str": "AuroraExecutor" }, "2": { "str": data } } },
            "28": key,
            "32": { "set": ["rec", 3, { "1": { "dbl": cpus } }, { "2": { "i64": 64 } }, { "3": { "i64": 64 } }] },
        } });
        send(
            &cluster,
            "POST",
            &api,
            &json!([1, "createJob", 1, 0, { "1": { "rec": { "6": task, "8": { "i32": 1 }, "9": key } } }]),
        );
    }
    check(&cluster, "aurora", NAMES.map(|name| format!("{user}/prod/{name}")).each_ref().map(String::as_str));
}

#[test]
fn myriad() {
    let Some(_) = skip::needs_program("curl") else { return };
    let cluster = Local::start(3, &[RESOURCES]);
    let mut start = cluster.command("start myriad --port=0 --profile=good=1:64 --profile=big=64:64 --profile=bad=2:64");
    start.arg(format!("--master={}", cluster.master));
    start.arg(format!("--node_command=case $NODE_MANAGER_OPTIONS in *vcores=2*) {CRASH};; esac; {SERVE}"));
    let mut myriad = cluster.testbed.launch(start);
    let url = format!("http://{}/api/cluster/flexup", address_of("myriad", &mut myriad));
    for profile in NAMES {
        send(&cluster, "PUT", &url, &json!({ "profile": profile, "instances": 1 }));
    }
    check(&cluster, "myriad", ["nm-0", "nm-1", "nm-2"]);
}

/// A user's framework, which has code for only one of the generic commands.
struct Own;

impl Framework for Own {
    type Config = ();

    const DESCRIPTOR: Descriptor = Descriptor::new("own", "Run three commands", 0);

    fn load(_config: &(), _stored: &Snapshot, step: &mut Step) -> Result<Own, LoadError> {
        for (name, _, cpus) in WORK {
            step.want(name, Demand::new(Needs::new(cpus, 32.0, 0.0)));
        }
        Ok(Own)
    }

    fn on_request(&mut self, call: &Call<'_>, _step: &mut Step) -> Result<Response, ApiError> {
        Err(call.no_route())
    }

    fn on_placed(&mut self, placement: &Placement, _step: &mut Step) -> Option<TaskDraft> {
        let (_, command, _) = WORK.into_iter().find(|(name, ..)| *name == placement.owner)?;
        Some(TaskDraft::new(CommandInfo::shell(command)))
    }

    fn change_workload(&mut self, id: &str, change: Change, _: &Call<'_>, step: &mut Step) -> Result<String, ApiError> {
        if change != Change::Stop {
            return Err(change.refuse("use `mesos stop`"));
        }
        for task in Vec::from_iter(step.tasks_of(id).map(|task| task.id.clone())) {
            step.kill(&task);
        }
        Ok("start the framework again".to_owned())
    }

    fn on_task(&mut self, _task: &Task, _outcome: Outcome, _status: &TaskStatus, _step: &mut Step) {}
}

/// The test executable also plays the framework's program.
#[test]
fn own_framework() {
    if env::var_os("OWN_MASTER").is_some() {
        let _ = mesos_framework::daemon::main_with::<Own>(vec![OsString::from("mesos-own")]);
        return;
    }
    let cluster = Local::start(1, &[RESOURCES]);
    let mut program = cluster.testbed.command_at(env::current_exe().unwrap(), &["--exact", "workloads::any::own_framework"]);
    program.env("OWN_MASTER", &cluster.master);
    let _framework = cluster.testbed.launch(program);
    check(&cluster, "own", NAMES);
}
