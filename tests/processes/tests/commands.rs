//! Commands that inspect and control a cluster, as a user types them; with `--json` each prints one JSON value.

use std::fs;
use std::io::Read;
use std::net::TcpListener;
use std::os::unix::fs::{PermissionsExt, symlink};

use mesos_conformance::testbed::length;
use mesos_conformance::{Program, TIMEOUT, Testbed, binary, ports, workspace};
use nix::sys::signal::Signal;
use serde_json::Value;

const VIEWS: [&str; 6] = ["tasks", "agents", "frameworks", "tree", "top", "deadletters"];

#[test]
fn user_finds_reads_and_kills_a_task() {
    let testbed = Testbed::default();
    let (_master, address) = testbed.master();
    let _agent = testbed.agent(&address, "cpus:2;mem:512", 1);
    let command = "echo first; echo other >&2; while :; do echo more; sleep 0.1; done";
    let mut run = testbed.start(&["run", "--master", &address, "--name", "shop", command]);
    run.wait_for("more", TIMEOUT);

    let tasks = testbed.json(&["tasks", "--master", &address]).unwrap();
    let text = tasks.to_string();
    assert!(length(&tasks) == 1 && text.contains("TASK_RUNNING"), "{tasks}");
    let id = find(&tasks, &["id", "task_id"]).unwrap_or_else(|| panic!("no id in {tasks}"));
    let table = testbed.run(&["tasks", "--master", &address], TIMEOUT);
    assert!(table.status == 0 && table.stdout.contains(&id), "{}{}", table.stdout, table.stderr);
    assert!(!table.stdout.contains('\u{1b}'), "colours only on a terminal: {:?}", table.stdout);
    let frameworks = testbed.json(&["frameworks", "--master", &address]).unwrap();
    assert!(length(&frameworks) == 1 && frameworks.to_string().contains("shop"), "{frameworks}");

    let logs = testbed.run(&["logs", "--master", &address, &id], TIMEOUT);
    assert!(logs.status == 0 && logs.stdout.starts_with("first\nmore\n"), "{}{}", logs.stdout, logs.stderr);
    let mut follow = testbed.start(&["logs", "-f", "--master", &address, &id]);
    follow.wait_until("it follows", TIMEOUT, |it| it.stdout().lines().count() > 20);

    let killed = testbed.run(&["kill", "--master", &address, &id], TIMEOUT);
    assert_eq!(killed.status, 0, "{}", killed.stderr);
    let at_once = testbed.json(&["tasks", "--all", "--master", &address]).unwrap();
    assert_eq!(at_once["tasks"][0]["state"], "TASK_KILLED");
    let ended = run.wait(TIMEOUT);
    assert!(ended.status != 0 && ended.stderr.contains("TASK_KILLED"), "{}: {}", ended.status, ended.stderr);
    let followed = follow.wait(TIMEOUT);
    assert_eq!((followed.status, &followed.stdout), (0, &ended.stdout), "all that there was, to its end");
    let errors = testbed.run(&["logs", "--stderr", "--master", &address, &id], TIMEOUT);
    assert_eq!((errors.status, errors.stdout.as_str()), (0, "other\n"), "{}", errors.stderr);
    let unknown = testbed.run(&["kill", "--master", &address, "no-such-task"], TIMEOUT);
    assert!(unknown.status == 1 && unknown.stderr.contains("no-such-task"), "{}: {}", unknown.status, unknown.stderr);
}

#[test]
fn logs_that_follow_end_with_141_when_their_reader_leaves() {
    let testbed = Testbed::default();
    let (_master, address) = testbed.master();
    let _agent = testbed.agent(&address, "cpus:2;mem:512", 1);
    // One task that keeps printing, and one that goes silent.
    for command in ["while :; do echo line; sleep 0.05; done", "echo line; sleep 1000"] {
        let mut run = testbed.start(&["run", "--master", &address, command]);
        run.wait_for("line", TIMEOUT);
        let tasks = testbed.json(&["tasks", "--master", &address]).unwrap();
        let id = find(&tasks, &["id", "task_id"]).unwrap_or_else(|| panic!("no id in {tasks}"));
        let mut child = testbed.command(&["logs", "-f", "--master", &address, &id]).spawn().unwrap();
        let mut stdout = child.stdout.take().unwrap();
        let mut first = [0; 5];
        stdout.read_exact(&mut first).unwrap();
        assert_eq!(&first, b"line\n");
        drop(stdout);
        let ended = Program::new(child, "mesos logs -f, stdout closed".into()).wait(TIMEOUT);
        assert_eq!((ended.status, ended.stderr.as_str()), (141, ""), "{command}");
        assert!(run.runs(), "the task goes on without that reader");
        run.signal(Signal::SIGINT);
        assert_eq!(run.wait(TIMEOUT).status, 130);
    }
}

/// The first string under one of these names.
fn find(value: &Value, names: &[&str]) -> Option<String> {
    match value {
        Value::Object(fields) => names
            .iter()
            .find_map(|name| fields.get(*name)?.as_str().map(str::to_owned))
            .or_else(|| fields.values().find_map(|value| find(value, names))),
        Value::Array(values) => values.iter().find_map(|value| find(value, names)),
        _ => None,
    }
}

#[test]
fn every_view_prints_a_table_and_parses_as_json() {
    let testbed = Testbed::default();
    let (_master, address) = testbed.master();
    let _agent = testbed.agent(&address, "cpus:2;mem:512", 1);
    for view in VIEWS {
        let shown = testbed.run(&[view, "--master", &address], TIMEOUT);
        assert_eq!(shown.status, 0, "{view}: {}", shown.stderr);
        assert!(testbed.json(&[view, "--master", &address]).is_some(), "{view} --json");
    }
    let tree = testbed.run(&["tree", "--master", &address], TIMEOUT).stdout;
    for actor in ["master", "registrar", "allocator"] {
        assert!(tree.contains(actor), "{actor} in {tree}");
    }
    let top = testbed.run(&["top", "--master", &address], TIMEOUT).stdout;
    assert!(top.starts_with("ACTOR ") && ["master", "agent"].iter().all(|actor| top.contains(actor)), "{top}");
    let mailbox = testbed.run(&["mailbox", "--master", &address, "master"], TIMEOUT);
    assert!(mailbox.status == 0 && mailbox.stdout.starts_with("master@"), "{}{}", mailbox.stdout, mailbox.stderr);
    let unknown = testbed.run(&["mailbox", "--master", &address, "nobody"], TIMEOUT);
    assert!(unknown.status == 1 && unknown.stderr.contains("nobody"), "{}: {}", unknown.status, unknown.stderr);
    let version = testbed.json(&["version", "--master", &address]).unwrap();
    assert_eq!(version["master"], version["version"]);
    assert!(testbed.json(&["mailbox", "--master", &address, "master"]).is_some());
}

#[test]
fn version_and_help_need_no_cluster() {
    let testbed = Testbed::default();
    let version = testbed.run(&["version"], TIMEOUT);
    assert!(version.status == 0 && version.stdout.contains(env!("CARGO_PKG_VERSION")), "{}", version.stdout);
    assert!(testbed.json(&["version"]).is_some());
    for command in ["run", "local", "master", "agent", "tasks", "logs"] {
        let help = testbed.run(&[command, "--help"], TIMEOUT);
        assert!(help.status == 0 && help.stdout.contains("Usage"), "{command}: {}", help.stderr);
    }
}

#[test]
fn daemons_end_on_sigterm_and_leave_no_process() {
    let testbed = Testbed::default();
    let (master, address) = testbed.master();
    let agent = testbed.agent(&address, "cpus:2;mem:512", 1);
    let mut run = testbed.start(&["run", "--master", &address, "--no-checkpoint", "echo ready; sleep 1000"]);
    run.wait_for("ready", TIMEOUT);
    agent.signal(Signal::SIGTERM);
    let ended = agent.wait(TIMEOUT);
    assert_eq!(ended.status, 0, "{}", ended.stderr);
    testbed.is_quiet(TIMEOUT, &[master.pid(), run.pid()]);
    master.signal(Signal::SIGTERM);
    let ended = master.wait(TIMEOUT);
    assert_eq!(ended.status, 0, "{}", ended.stderr);
}

/// The shell blocks of the README that use the program, in order.
fn blocks(readme: &str) -> Vec<String> {
    let mut blocks: Vec<String> = Vec::new();
    let mut inside = false;
    for line in readme.lines() {
        match (line.trim(), inside) {
            ("```sh", _) => {
                inside = true;
                blocks.push(String::new());
            }
            ("```", true) => inside = false,
            (line, true) => {
                if let Some(block) = blocks.last_mut() {
                    block.push_str(line);
                    block.push('\n');
                }
            }
            _ => {}
        }
    }
    let programs = ["mesos ", "target/debug/mesos ", "cargo run -- "];
    blocks.retain(|block| block.lines().any(|line| programs.iter().any(|program| line.starts_with(program))));
    blocks
}

#[test]
fn commands_of_the_readme_work_as_typed() {
    let mesos = binary::mesos();
    // Where another master holds the port that the README names, it is read with another one.
    let port = if TcpListener::bind(("127.0.0.1", 5050)).is_ok() { 5050 } else { ports::free() };
    let address = format!("127.0.0.1:{port}");
    let testbed = Testbed::new(mesos);
    let readme = fs::read_to_string(workspace::root().join("README.md")).unwrap().replace("127.0.0.1:5050", &address);
    let blocks = blocks(&readme);
    assert!(blocks.len() >= 3, "the README shows how to start: {blocks:?}");
    assert_eq!(blocks.concat().matches("cargo ").count(), 1, "the README compiles once: {blocks:?}");
    // The program is already built, so stub the README's build tool.
    let tools = testbed.path("bin");
    fs::create_dir(&tools).unwrap();
    fs::create_dir_all(testbed.path("target/debug")).unwrap();
    symlink(&mesos.path, testbed.path("target/debug/mesos")).unwrap();
    let cargo = tools.join("cargo");
    fs::write(&cargo, "#!/bin/sh -e\n[ \"$1 $2\" = 'run --' ]\nshift 2\nexec target/debug/mesos \"$@\"\n").unwrap();
    fs::set_permissions(&cargo, fs::Permissions::from_mode(0o755)).unwrap();
    let path = format!("{}:{}", tools.display(), std::env::var("PATH").unwrap());
    let mut cluster: Option<Program> = None;
    for block in blocks {
        let stays = block.contains(" local ");
        // A cluster stays in its terminal, where Ctrl-C reaches it, while the next block is typed in another one.
        let script = if stays { format!("exec {block}") } else { block.clone() };
        let mut command = testbed.command_at("/bin/sh", &["-ec", &script]);
        command.env("PATH", &path);
        if port != 5050 {
            command.env("MESOS_PORT", port.to_string());
            if !block.contains(" run -- run ") {
                command.env("MESOS_MASTER", &address);
            }
        }
        if stays {
            cluster.insert(testbed.launch(command)).wait_for("Ctrl-C ends the cluster", TIMEOUT);
            continue;
        }
        let ended = testbed.launch(command).wait(TIMEOUT);
        assert_eq!(ended.status, 0, "{script}stdout: {}\nstderr: {}", ended.stdout, ended.stderr);
        assert!(ended.stdout.contains("hello from "), "{script}{}", ended.stdout);
    }
    let cluster = cluster.expect("the README starts a cluster");
    cluster.signal(Signal::SIGINT);
    assert_eq!(cluster.wait(TIMEOUT).status, 0);
    testbed.is_quiet(TIMEOUT, &[]);
}
