//! The commands of Apache Mesos, called by their link names.

use std::{
    fs,
    os::unix::fs::{PermissionsExt, symlink},
};

use mesos_conformance::{Program, TIMEOUT, Testbed, ports};
use serde_json::{Value, json};

/// Keeps files in the directory `hdfs` beside the directory of this script.
const HADOOP: &str = r#"#!/bin/sh
store=$(dirname "$0")/../hdfs
case $2 in
    -mkdir) mkdir -p "$store/${4#hdfs://}" ;;
    -copyFromLocal) [ ! -e "$store/${4#hdfs://}" ] && cp "$3" "$store/${4#hdfs://}" ;;
    -copyToLocal) cp "$store/${3#hdfs://}" "$4" ;;
esac
"#;

struct Shell {
    testbed: Testbed,
    port: u16,
}

impl Shell {
    fn with_cluster() -> (Shell, Program) {
        let testbed = Testbed::default();
        fs::create_dir(testbed.path("bin")).unwrap();
        for name in ["execute", "resolve", "local", "ps", "cat", "tail"] {
            symlink(testbed.mesos(), testbed.path(&format!("bin/mesos-{name}"))).unwrap();
        }
        fs::write(testbed.path("bin/hadoop"), HADOOP).unwrap();
        fs::set_permissions(testbed.path("bin/hadoop"), fs::Permissions::from_mode(0o755)).unwrap();
        let shell = Shell { testbed, port: ports::free() };
        let flags = "--num_slaves=2 --work_dir=work --hostname=here --cluster=old '--resources=cpus:1;cpus(eng):1;mem:999;disk:99;disk(eng):9'";
        let mut local = shell.start(&format!("unset MESOS_MASTER; exec mesos-local --port={} {flags}", shell.port));
        local.wait_for("Ctrl-C", TIMEOUT);
        (shell, local)
    }

    fn start(&self, script: &str) -> Program {
        let mut command = self.testbed.command_at("sh", &["-c", &format!("PATH=$PWD/bin:$PATH; {script}")]);
        command.env("MESOS_MASTER", format!("127.0.0.1:{}", self.port));
        self.testbed.launch(command)
    }

    #[track_caller]
    fn expect(&self, script: &str, status: i32, text: &str) {
        let ended = self.start(script).wait(TIMEOUT);
        assert!(
            ended.status == status && (ended.stdout.contains(text) || ended.stderr.contains(text)),
            "{script}: {ended:?}"
        );
    }
}

fn task(id: &str, command: &str) -> Value {
    let resources = [("cpus", 0.1), ("mem", 32.0)]
        .map(|(name, value)| json!({ "name": name, "type": "SCALAR", "scalar": { "value": value } }));
    json!({ "name": id, "task_id": { "value": id }, "agent_id": { "value": "" }, "resources": resources, "command": { "value": command } })
}

#[test]
fn resolve_execute_and_read_files() {
    let (shell, _local) = Shell::with_cluster();
    assert!(shell.testbed.path("work/agent-2").is_dir());
    let mut execute = shell.start(
        r#"echo $MESOS_MASTER >masters; MASTER=$(mesos-resolve file://masters); [ "$MASTER" = $MESOS_MASTER ] &&
           mesos-execute --master=$MASTER --name="cluster-test" --env="{\"ROOM\": \"$PWD\"}" \
               --command='echo one >log; touch $ROOM/ready; until [ -e $ROOM/go ]; do sleep 0.1; done; echo two >>log'"#,
    );
    execute.wait_for("Received status update TASK_RUNNING for task 'cluster-test'\n", TIMEOUT);
    assert!(shell.testbed.eventually(TIMEOUT, || shell.testbed.path("ready").exists()));
    shell.expect("mesos-ps", 0, "mesos-execute instance  cluster-test  here");
    shell.expect("mesos-cat --task=cluster-test --file=log", 0, "one\n");
    shell.expect("mesos-cat --task=cluster-test --file=none", 1, "there is no");
    let mut tail = shell.start("mesos-tail --task=cluster-test --file=log");
    tail.wait_for("one\n", TIMEOUT);
    fs::write(shell.testbed.path("go"), "").unwrap();
    assert_eq!((execute.wait(TIMEOUT).status, tail.wait(TIMEOUT).stdout.as_str()), (0, "one\ntwo\n"));
    let unresolved = shell.start(&format!("mesos-resolve --timeout=300ms 127.0.0.1:{}", ports::free())).wait(TIMEOUT);
    assert_eq!((unresolved.status, unresolved.stdout.as_str()), (1, ""));
}

#[test]
fn execute_flags() {
    let (shell, _local) = Shell::with_cluster();
    fs::write(shell.testbed.path("task.json"), task("json", "true").to_string()).unwrap();
    for (flags, status, text) in [
        ("--task=file://task.json --content_type=json", 0, "Submitted task 'json' to agent"),
        (
            "--name=a --no-shell --command=/bin/false",
            1,
            "message: 'Command exited with status 1'\n  source: SOURCE_EXECUTOR",
        ),
        ("--name=b --command='sleep 600' --kill_after=10ms --checkpoint=true", 1, "TASK_KILLED"),
        ("--name=c --command=true --role=eng '--resources=cpus:2;mem:32'", 0, "TASK_FINISHED"),
        ("--name=d", 1, "set --command"),
        ("--command=true --task={}", 2, "cannot be used with"),
        ("--task={}", 1, "name"),
        ("--task_group={}", 1, "no tasks"),
    ] {
        shell.expect(&format!("mesos-execute {flags}"), status, text);
    }
}

#[test]
fn cat_reads_a_persistent_volume() {
    let (shell, _local) = Shell::with_cluster();
    let agents = || shell.testbed.json(&["agents", &format!("--master=127.0.0.1:{}", shell.port)]).unwrap();
    assert!(shell.testbed.eventually(TIMEOUT, || agents()["slaves"][0].is_object()));
    shell.expect(
        &format!("{} volumes create {} eng db --size=9", shell.testbed.mesos(), agents()["slaves"][0]["id"]),
        0,
        "",
    );
    let ready = shell.testbed.path("ready");
    let mut task = task("db", &format!("echo stored >data/file; touch {}; sleep 600", ready.display()));
    task["resources"].as_array_mut().unwrap().push(json!({
        "name": "disk", "type": "SCALAR", "scalar": { "value": 9 }, "role": "eng",
        "disk": { "persistence": { "id": "db" }, "volume": { "container_path": "data", "mode": "RW" } },
    }));
    let mut execute = shell.start(&format!("mesos-execute --role=eng '--task={task}'"));
    execute.wait_until("the task has written its file", TIMEOUT, |_| ready.exists());
    shell.expect("mesos-cat --task=db --file=data/file", 0, "stored\n");
    shell.expect("mesos-cat --task=db --file=data/../db/file", 1, "leads out");
}

#[test]
fn execute_a_task_group_and_a_package() {
    let (shell, _local) = Shell::with_cluster();
    let group = json!({ "tasks": [task("one", "echo first"), task("two", "until [ -e go ]; do sleep 0.1; done")] });
    let mut execute = shell.start(&format!("mesos-execute '--task_group={group}'"));
    execute.wait_for("TASK_RUNNING for task 'two'", TIMEOUT);
    // The task may end, and take the command along, before the command exits.
    shell.start(&format!("{} exec two touch go", shell.testbed.mesos())).wait(TIMEOUT);
    let ended = execute.wait(TIMEOUT);
    assert!(ended.status == 0 && ended.stdout.contains("Submitted task group with tasks { one, two }"), "{ended:?}");
    shell.expect("mesos-cat --task=one --file=stdout", 0, "first\n");
    let package = "echo 'exit 0' >app; mesos-execute --name=packed --package=app --command='sh app'";
    shell.expect(package, 0, "TASK_FINISHED");
    shell.expect(package, 1, "--overwrite");
}
