//! Inspecting a running cluster and controlling its actors, with the real program: also on a real terminal.

use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::OwnedFd;
use std::process::Stdio;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use mesos_conformance::{Program, TIMEOUT, Testbed, ports};
use nix::pty::{OpenptyResult, Winsize, openpty};
use parking_lot::Mutex;
use serde_json::Value;

/// A program on a terminal of its own, and what its screen shows.
pub(crate) struct OnTerminal {
    program: Program,
    keys: File,
    screen: Arc<Mutex<vt100::Parser>>,
    restored: Arc<Mutex<Vec<u8>>>,
}

pub(crate) fn on_terminal(testbed: &Testbed, words: &[&str]) -> OnTerminal {
    let (rows, columns) = (24, 110);
    let size = Winsize { ws_row: rows, ws_col: columns, ws_xpixel: 0, ws_ypixel: 0 };
    let OpenptyResult { master, slave } = openpty(&size, None).unwrap();
    let end = || Stdio::from(slave.try_clone().unwrap());
    let mut command = testbed.command(words);
    command.env("TERM", "xterm-256color").stdin(end()).stdout(end()).stderr(end());
    let child = command.spawn().unwrap();
    // Only the program holds the terminal's own end from here on.
    drop((command, slave));
    let keys = File::from(OwnedFd::try_clone(&master).unwrap());
    let screen = Arc::new(Mutex::new(vt100::Parser::new(rows.try_into().unwrap(), columns.try_into().unwrap(), 0)));
    let restored = Arc::<Mutex<Vec<u8>>>::default();
    let (shown, all, mut output) = (screen.clone(), restored.clone(), File::from(master));
    thread::spawn(move || {
        let mut buffer = [0; 4096];
        while let Ok(count @ 1..) = output.read(&mut buffer) {
            shown.lock().process(&buffer[..count]);
            all.lock().extend_from_slice(&buffer[..count]);
        }
    });
    OnTerminal { program: Program::new(child, words.join(" ")), keys, screen, restored }
}

impl OnTerminal {
    pub(crate) fn shows(&self) -> String {
        self.screen.lock().screen().contents()
    }

    pub(crate) fn press(&mut self, keys: &str) {
        self.keys.write_all(keys.as_bytes()).unwrap();
    }

    pub(crate) fn wait_for(&mut self, what: &str) {
        let screen = self.screen.clone();
        let holds = move || screen.lock().screen().contents().contains(what);
        let mut waited = Duration::ZERO;
        while !holds() {
            assert!(waited < TIMEOUT && self.program.runs(), "{what:?} is not shown:\n{}", self.shows());
            thread::sleep(Duration::from_millis(20));
            waited += Duration::from_millis(20);
        }
    }
}

#[test]
fn top_fills_a_terminal_follows_keys_and_gives_the_terminal_back() {
    let testbed = Testbed::default();
    let (_local, address) = testbed.local(1, &[]);
    let mut top = on_terminal(&testbed, &["top", "--master", &address]);
    top.wait_for("allocator");
    top.wait_for("QUEUE");
    top.wait_for("actors  [");
    assert!(top.shows().lines().next().unwrap().starts_with(&address), "{}", top.shows());
    // A filter leaves one row, and Enter inspects it.
    top.press("/registrar\r");
    top.wait_for("filter: registrar");
    assert!(!top.shows().contains("allocator"), "{}", top.shows());
    top.press("\r");
    top.wait_for("Mailbox Trace Times State");
    top.wait_for("handled, busy");
    top.press("s");
    top.wait_for("\"term\"");
    top.press("\t\u{1b}");
    top.wait_for("ACTOR");
    // Esc in the list drops the filter. The allocator has something to do all the time, and its trace shows it.
    top.press("\u{1b}");
    top.wait_for("allocator");
    top.press("/allocator\r");
    top.wait_for("filter: allocator");
    top.press("\r");
    top.wait_for("handled, busy");
    top.press("t");
    top.wait_for("allocator <-");
    top.press("q");
    let restored = top.restored.clone();
    let ended = top.program.wait(TIMEOUT);
    assert_eq!(ended.status, 0);
    let leave = b"\x1b[?1049l";
    let holds = || restored.lock().windows(leave.len()).any(|window| window == leave);
    assert!(testbed.eventually(TIMEOUT, holds), "the terminal is as it was before");
}

#[test]
fn top_off_a_terminal_is_a_table_and_json() {
    let testbed = Testbed::default();
    let (_local, address) = testbed.local(1, &[]);
    let table = testbed.run(&["top", "--master", &address], TIMEOUT);
    assert_eq!(table.status, 0, "{}", table.stderr);
    assert!(table.stdout.starts_with("ACTOR") && table.stdout.contains("allocator"), "{}", table.stdout);
    let value = testbed.json(&["top", "--master", &address]).unwrap();
    assert!(value["actors"].as_array().unwrap().iter().any(|actor| actor["id"] == "registrar"));
}

#[test]
fn an_operator_sees_states_traces_exits_and_connections_of_all_nodes() {
    let testbed = Testbed::default();
    let (_local, address) = testbed.local(1, &[]);
    let master = ["--master", address.as_str()];
    let state = testbed.run(&["state", "registrar", master[0], master[1]], TIMEOUT);
    assert_eq!(state.status, 0, "{}", state.stderr);
    let (there, nowhere) = (format!("registrar@{address}"), format!("127.0.0.1:{}", ports::free()));
    let mailbox = testbed.run(&["mailbox", &there, "--master", &nowhere], TIMEOUT);
    assert!(mailbox.status == 0 && mailbox.stdout.starts_with(&there), "no master is asked: {}", mailbox.stderr);
    assert!(serde_json::from_str::<Value>(&state.stdout).is_ok_and(|state| state.is_object()), "{}", state.stdout);
    let trace = testbed.run(&["trace", "allocator", "--limit", "2", "--json", master[0], master[1]], TIMEOUT);
    assert_eq!(trace.status, 0, "{}", trace.stderr);
    let records: Vec<Value> = trace.stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(records.len(), 2);
    assert!(records.iter().all(|record| record["actor"] == "allocator" && record["outcome"] == "handled"), "{records:?}");
    let exits = testbed.run(&["exits", master[0], master[1]], TIMEOUT);
    let none = "no abnormal exits; --all includes normal ones\n";
    assert_eq!((exits.status, exits.stdout.as_str()), (0, none), "{}", exits.stderr);
    let connections = testbed.json(&["connections", master[0], master[1]]).unwrap();
    let nodes = connections["nodes"].as_array().unwrap();
    assert_eq!(nodes.len(), 2, "the master and its agent");
    assert!(nodes[0]["answer"].as_array().unwrap().len() >= 2, "its agent and this command: {connections:#}");
}

#[test]
fn an_operator_suspends_an_actor_and_lets_it_go_on_and_the_log_says_who() {
    let testbed = Testbed::default();
    let (local, address) = testbed.local(1, &["--log-level", "warn"]);
    let act = |words: &[&str]| {
        let ended = testbed.run(&[&["actor"], words, &["--master", &address]].concat(), TIMEOUT);
        assert_eq!(ended.status, 0, "{words:?}: {}", ended.stderr);
        ended.stdout
    };
    assert!(act(&["suspend", "allocator"]).starts_with("allocator is suspended"));
    let suspended = || {
        let top = testbed.json(&["top", "--master", &address]).unwrap();
        let allocator = top["actors"].as_array().unwrap().iter().find(|actor| actor["id"] == "allocator").cloned();
        allocator.unwrap()["state"] == "suspended"
    };
    assert!(suspended());
    assert_eq!(act(&["resume", "allocator"]), "allocator is resumed\n");
    assert!(!suspended());
    assert_eq!(act(&["log-level", "allocator", "debug", "--for", "1mins"]), "allocator logs at debug for 60 s\n");
    assert!(act(&["stop", "allocator"]).starts_with("allocator has ended"));
    let ended = testbed.run(&["exits", "--all", "--master", &address], TIMEOUT);
    assert!(ended.stdout.lines().any(|line| line.contains("allocator#") && line.ends_with("shutdown")), "{}", ended.stdout);
    let nobody = testbed.run(&["actor", "suspend", "nobody", "--master", &address], TIMEOUT);
    assert_eq!(nobody.status, 1);
    assert!(nobody.stderr.contains("no actor named nobody on this node"), "{}", nobody.stderr);
    let log = local.stderr();
    for act in ["suspend", "resume", "log level debug", "stop"] {
        let noted = |line: &&str| line.contains("operator action") && line.contains(act) && line.contains("operator at");
        assert!(log.lines().any(|line| noted(&line)), "{act} is not in the log: {log}");
    }
}

#[test]
fn whoever_looks_sees_all_nodes_that_the_first_one_knows() {
    let testbed = Testbed::default();
    let (_master, master) = testbed.master();
    let (port, work) = (ports::free(), testbed.path("member"));
    let member = format!("127.0.0.1:{port}");
    let (port, work) = (format!("--port={port}"), format!("--work_dir={}", work.display()));
    let _member = testbed.start(&["agent", "--master", &master, "--join", &master, "--ip=127.0.0.1", &port, &work]);
    let seen = |first: &[&str]| -> Vec<String> {
        let connections = testbed.json(&[&["connections"], first].concat()).unwrap_or_default();
        let nodes = connections["nodes"].as_array().cloned().unwrap_or_default();
        nodes.iter().filter_map(|node| node["address"].as_str().map(str::to_owned)).collect()
    };
    let both = [member.clone(), master.clone()];
    assert!(testbed.eventually(TIMEOUT, || seen(&["--node", &member]) == both), "a node and the members of its cluster");
    let both = [master.clone(), member];
    assert!(
        testbed.eventually(TIMEOUT, || seen(&["--master", &master]) == both),
        "an agent that is a member too comes once"
    );
}

#[test]
fn all_nodes_are_seen_while_the_master_stands_still_and_a_incarnation_means_no_other() {
    let testbed = Testbed::default();
    let (_local, address) = testbed.local(1, &[]);
    let former = testbed.run(&["actor", "stop", &format!("master@{address}#0000000000000001-3")], TIMEOUT);
    assert_eq!(former.status, 1);
    let incarnation = former.stderr.split_once("is incarnation ").and_then(|(_, rest)| rest.split_once(',')).unwrap().0;
    assert_eq!(testbed.run(&["actor", "suspend", &format!("master@{address}#{incarnation}")], TIMEOUT).status, 0);
    let top = testbed.json(&["top", "--master", &address]).unwrap();
    let state = |id: &str| top["actors"].as_array().unwrap().iter().find(|actor| actor["id"] == id).map(|it| &it["state"]);
    assert!(state("master").is_some_and(|state| state == "suspended") && state("agent").is_some(), "{top:#}");
    assert_eq!(testbed.run(&["actor", "resume", "master", "--master", &address], TIMEOUT).status, 0);
}
