//! Command-line handling: link names, variables, dashes, help, completion, logs, colours, keys.

use std::fs;
use std::io::Read;
use std::os::unix::fs::{MetadataExt, symlink};
use std::process::Stdio;
use std::time::Duration;

use mesos_conformance::{Program, TIMEOUT, Testbed, http, ports};
use nix::pty::openpty;
use nix::sys::signal::Signal;

const ALL: [&str; 15] = [
    "run",
    "local",
    "master",
    "agent",
    "tasks",
    "agents",
    "frameworks",
    "kill",
    "logs",
    "tree",
    "top",
    "mailbox",
    "deadletters",
    "version",
    "completion",
];

fn answers(address: &str) -> bool {
    http::get(address, "/health", Duration::from_secs(1)).is_ok_and(|answer| answer.status == 200)
}

#[test]
fn links_are_the_daemons_they_are_named_after() {
    let testbed = Testbed::default();
    for name in ["mesos-master", "mesos-slave", "mesos-agent"] {
        symlink(testbed.mesos(), testbed.path(name)).unwrap();
    }
    let port = ports::free();
    let address = format!("127.0.0.1:{port}");
    let work = |name: &str| format!("--work_dir={}", testbed.path(name).display());
    let words = ["--ip=127.0.0.1", &format!("--port={port}"), &work("m")];
    let mut master = testbed.launch(testbed.command_at(testbed.path("mesos-master"), &words));
    master.wait_for(&format!("master at {address}\n"), TIMEOUT);
    let agents = ["mesos-slave", "mesos-agent"].map(|name| {
        let (to, wait) = (format!("--master={address}"), "--registration_backoff_factor=10ms");
        let words = [&to, "--ip=127.0.0.1", "--port=0", &work(&format!("{name}-work")), "--resources=cpus:1;mem:64", wait];
        testbed.launch(testbed.command_at(testbed.path(name), &words))
    });
    let both = || {
        testbed.json(&["agents", "--master", &address]).is_some_and(|list| mesos_conformance::testbed::length(&list) == 2)
    };
    assert!(testbed.eventually(TIMEOUT, both), "{agents:?}");
}

#[test]
fn flags_come_from_variables_and_the_command_line_wins() {
    let testbed = Testbed::default();
    let (port, other) = (ports::free(), ports::free());
    let mut command = testbed.command(&["master", "--port", &port.to_string()]);
    command.env("MESOS_PORT", other.to_string()).env("MESOS_IP", "127.0.0.1").env("MESOS_WORK_DIR", testbed.path("m"));
    command.env("MESOS_CLUSTER", "shop").env("MESOS_ALLOCATION_INTERVAL", "50ms");
    let mut master = testbed.launch(command);
    let address = format!("127.0.0.1:{port}");
    master.wait_for(&format!("master at {address}\n"), TIMEOUT);
    assert!(!answers(&format!("127.0.0.1:{other}")));
    assert!(testbed.path("m").is_dir(), "the work folder that the variable names");
    let flags = http::get(&address, "/flags", TIMEOUT).unwrap().body;
    assert!(flags.contains("shop") && flags.contains("50ms"), "{flags}");
    let mut agents = testbed.command(&["agents"]);
    agents.env("MESOS_MASTER", &address).env("MESOS_JSON", "1");
    let ended = testbed.launch(agents).wait(TIMEOUT);
    assert!(ended.status == 0 && ended.stdout.contains("\"slaves\""), "{}{}", ended.stdout, ended.stderr);
}

#[test]
fn what_is_yes_or_no_is_spelled_as_in_mesos() {
    let testbed = Testbed::default();
    for flag in ["--no-switch_user", "--no_switch_user", "--switch-user=0", "--switch_user=false"] {
        let ended = testbed.run(&["run", flag, "true"], TIMEOUT);
        assert_eq!(ended.status, 0, "{flag}: {}", ended.stderr);
    }
    let ended = testbed.run(&["run", "--switch_user=perhaps", "true"], TIMEOUT);
    assert!(ended.status == 2 && ended.stderr.contains("perhaps"), "{}: {}", ended.status, ended.stderr);
}

#[test]
fn every_command_explains_itself_with_examples() {
    let testbed = Testbed::default();
    for words in ALL.iter().map(|command| vec![*command]).chain([vec!["cluster", "new-key"], vec![]]) {
        let ended = testbed.run(&[&words[..], &["--help"]].concat(), TIMEOUT);
        assert_eq!((ended.status, ended.stderr.as_str()), (0, ""), "{words:?}");
        assert!(ended.stdout.contains("Example") && ended.stdout.contains("  mesos "), "{words:?}: {}", ended.stdout);
    }
    for view in ["tasks", "agents", "frameworks", "kill", "logs", "tree", "top", "mailbox", "deadletters", "version"] {
        let help = testbed.run(&[view, "--help"], TIMEOUT).stdout;
        assert!(help.contains("--master") && help.contains("--json"), "{view}: {help}");
    }
}

#[test]
fn shells_complete_commands_and_flags() {
    let testbed = Testbed::default();
    for shell in ["bash", "zsh", "fish"] {
        let ended = testbed.run(&["completion", shell], TIMEOUT);
        assert_eq!(ended.status, 0, "{shell}: {}", ended.stderr);
        assert!(["deadletters", "new-key", "no-wait"].iter().all(|word| ended.stdout.contains(word)), "{shell}");
    }
    let script = "eval \"$(\"$0\" completion bash)\"; COMP_WORDS=(mesos dead); COMP_CWORD=1; _mesos mesos dead mesos; echo ${COMPREPLY[@]}";
    let ended = testbed.launch(testbed.command_at("bash", &["-c", script, &testbed.mesos()])).wait(TIMEOUT);
    assert_eq!((ended.status, ended.stdout.as_str()), (0, "deadletters\n"), "{}", ended.stderr);
}

/// A master that has said where it listens.
fn master(testbed: &Testbed, words: &[&str]) -> Program {
    let work = format!("--work_dir={}", testbed.path("work").display());
    let mut master = testbed.start(&[&["master", "--ip=127.0.0.1", "--port=0", &work], words].concat());
    master.wait_until("it says where it listens", TIMEOUT, |master| master.stdout().contains('\n'));
    master
}

#[test]
fn log_has_the_level_and_the_form_that_were_asked_for() {
    let testbed = Testbed::default();
    let mut chatty = master(&testbed, &["--log-level=debug", "--log-json"]);
    chatty.wait_for("elected as the leader", TIMEOUT);
    chatty.signal(Signal::SIGTERM);
    let ended = chatty.wait(TIMEOUT);
    let lines: Vec<serde_json::Value> =
        ended.stderr.lines().map(|line| serde_json::from_str(line).unwrap_or_else(|_| panic!("no JSON: {line}"))).collect();
    assert!(
        lines.iter().any(|line| line["level"] == "DEBUG") && lines.iter().any(|line| line["level"] == "INFO"),
        "{lines:?}"
    );
    let silent = master(&testbed, &["--log_level=error"]);
    assert!(answers(silent.stdout().trim_start_matches("master at ").trim()));
    silent.signal(Signal::SIGTERM);
    assert_eq!(silent.wait(TIMEOUT).stderr, "");
    let said = master(&testbed, &["--json"]).stdout();
    let said: serde_json::Value = serde_json::from_str(&said).unwrap();
    assert!(said["role"] == "master" && said["address"].as_str().is_some_and(|at| at.starts_with("127.0.0.1:")), "{said}");
}

/// What a command shows on a terminal.
fn on_terminal(testbed: &Testbed, words: &[&str], colours: bool) -> String {
    let terminal = openpty(None, None).unwrap();
    let mut command = testbed.command(words);
    command.stdout(Stdio::from(terminal.slave));
    if colours {
        command.env_remove("NO_COLOR");
    }
    let child = testbed.launch(command);
    // The command's own end of the terminal is open until it ends; then reading fails.
    let mut shown = Vec::new();
    let _ = fs::File::from(terminal.master).read_to_end(&mut shown);
    assert_eq!(child.wait(TIMEOUT).status, 0);
    String::from_utf8_lossy(&shown).into_owned()
}

#[test]
fn colours_are_for_terminals_only() {
    let testbed = Testbed::default();
    let (_local, address) = testbed.local(1, &[]);
    let words = ["agents", "--master", &address];
    let shown = on_terminal(&testbed, &words, true);
    assert!(shown.contains("\u{1b}[32mactive\u{1b}[0m"), "{shown:?}");
    let plain = on_terminal(&testbed, &words, false);
    assert!(plain.contains("active") && !plain.contains('\u{1b}'), "NO_COLOR is heard: {plain:?}");
    let mut command = testbed.command(&words);
    command.env_remove("NO_COLOR");
    let piped = testbed.launch(command).wait(TIMEOUT).stdout;
    assert!(piped.contains("active") && !piped.contains('\u{1b}'), "{piped:?}");
}

#[test]
fn keys_are_made_once_and_join_those_who_share_them() {
    let testbed = Testbed::default();
    let (key, other) = (testbed.path("key").display().to_string(), testbed.path("other").display().to_string());
    for file in [&key, &other] {
        let made = testbed.run(&["cluster", "new-key", file], TIMEOUT);
        assert!(made.status == 0 && made.stdout.contains(file.as_str()), "{}{}", made.stdout, made.stderr);
        assert_eq!(fs::metadata(file).unwrap().mode() & 0o777, 0o600, "readable by its owner only");
    }
    assert_ne!(fs::read(&key).unwrap(), fs::read(&other).unwrap());
    let again = testbed.run(&["cluster", "new-key", &key], TIMEOUT);
    assert!(again.status == 1 && again.stderr.contains(&key), "{}: {}", again.status, again.stderr);

    let master = master(&testbed, &["--cluster-key", &key]);
    let address = master.stdout().trim_start_matches("master at ").trim().to_owned();
    let read = |flags: &[&str]| testbed.run(&[&["agents", "--master", &address], flags].concat(), TIMEOUT);
    let shared = read(&["--cluster_key", &key]);
    assert_eq!(shared.status, 0, "{}", shared.stderr);
    for flags in [vec!["--cluster-key", &other], vec!["--insecure"], vec![]] {
        let refused = read(&flags);
        assert!(refused.status == 1 && refused.stderr.contains(&address), "{flags:?}: {}", refused.stderr);
        assert!(refused.stderr.contains("key"), "{flags:?}: it says what may be wrong: {}", refused.stderr);
    }
    // The same of what is without a key: it joins nobody's cluster.
    let run = testbed.run(&["run", "--master", &address, "--cluster-key", &other, "true"], TIMEOUT);
    assert!(run.status == 125 && run.stderr.contains("key"), "{}: {}", run.status, run.stderr);
}
