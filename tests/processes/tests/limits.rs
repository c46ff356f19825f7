//! Daemons at the limits of their host, and clients that half-close.

use std::{
    fs,
    io::{Read, Write},
    net::{Shutdown, TcpStream},
    os::unix::{fs::chown, process::CommandExt},
    time::Duration,
};

use mesos_conformance::{Program, TIMEOUT, Testbed, http, ports, skip};

const NOBODY: u32 = 65534;

fn start_limited(testbed: &Testbed, ulimit: &str, words: &[&str]) -> Program {
    let script = format!("ulimit {ulimit} && exec \"$0\" \"$@\"");
    let mut daemon = testbed.launch(testbed.command_at("sh", &[&["-c", &script, &testbed.mesos()], words].concat()));
    daemon.wait_for(&format!("{} at", words[0]), TIMEOUT);
    daemon
}

fn run(testbed: &Testbed, master: &str, command: &str) -> String {
    let ended = testbed.run(&["run", "--master", master, command], TIMEOUT);
    assert_eq!(ended.status, 0, "{}", ended.stderr);
    ended.stdout
}

fn send(address: &str, path: &str, headers: &str) -> TcpStream {
    let mut stream = http::connect(address, TIMEOUT).unwrap();
    stream.write_all(format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n").as_bytes()).unwrap();
    stream
}

fn half_close(mut stream: TcpStream) -> String {
    stream.shutdown(Shutdown::Write).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

#[test]
fn agent_raises_its_limit_and_tasks_get_the_original() {
    let testbed = Testbed::default();
    let (_master, address) = testbed.master();
    let agent = start_limited(&testbed, "-Sn 200", &["agent", "--master", &address, "--port=0", "--work_dir=agent"]);
    let limits = fs::read_to_string(format!("/proc/{}/limits", agent.pid())).unwrap();
    let line = limits.lines().find(|line| line.starts_with("Max open files")).unwrap();
    let numbers: Vec<u64> = line.split_whitespace().filter_map(|word| word.parse().ok()).collect();
    assert_eq!(numbers[0], numbers[1].min(1 << 20), "{line}");
    assert_eq!(run(&testbed, &address, "ulimit -Sn"), "200\n");
}

#[test]
fn probes_of_agents_leave_connections_for_clients() {
    let testbed = Testbed::default();
    let port = ports::free().to_string();
    let address = format!("127.0.0.1:{port}");
    let _master = start_limited(&testbed, "-n 512", &["master", "--port", &port, "--work_dir=master"]);
    let probe = |_| {
        let (mut stream, mut status) = (send(&address, "/health", "libprocess-optional-probe: 1\r\n"), [0; 12]);
        stream.read_exact(&mut status).unwrap();
        (&status == b"HTTP/1.1 200").then_some(stream)
    };
    let kept: Vec<_> = (0..400).filter_map(probe).collect();
    assert!((1..=64).contains(&kept.len()), "{} probes were kept", kept.len());
    assert_eq!(http::get(&address, "/health", TIMEOUT).unwrap().status, 200);
    let _agent = testbed.agent(&address, "cpus:1;mem:64", 1);
    assert_eq!(run(&testbed, &address, "echo alive"), "alive\n");
}

#[test]
fn idle_connections_do_not_starve_the_master() {
    let testbed = Testbed::default();
    // Each worker thread needs a few descriptors.
    let limit = 88 + 4 * std::thread::available_parallelism().unwrap().get();
    let port = ports::free().to_string();
    let address = format!("127.0.0.1:{port}");
    let mut master = start_limited(&testbed, &format!("-n {limit}"), &["master", "--port", &port, "--work_dir=master"]);
    let idle: Vec<_> = (0..limit).map(|_| send(&address, "/health", "")).collect();
    let refused = http::get(&address, "/health", TIMEOUT).unwrap();
    assert!(refused.status == 503 && refused.body.contains("too many HTTP connections"), "{refused:?}");
    let _agent = testbed.agent(&address, "cpus:1;mem:64", 1);
    assert_eq!(run(&testbed, &address, "echo alive"), "alive\n");
    drop(idle);
    master
        .wait_until("HTTP recovers", TIMEOUT, |_| http::get(&address, "/health", TIMEOUT).is_ok_and(|it| it.status == 200));
    assert!(!master.stderr().contains("Too many open files"), "{}", master.stderr());
}

#[test]
fn master_works_when_no_thread_can_start() {
    // The limit does not apply to root, so the master runs as another user.
    let Some(testbed) = skip::needs_root().then(Testbed::default) else { return };
    for directory in ["", "etc", "home"] {
        chown(testbed.path(directory), Some(NOBODY), None).unwrap();
    }
    assert_eq!(testbed.launch(testbed.command_at("install", &[&testbed.mesos(), "mesos"])).wait(TIMEOUT).status, 0);
    let as_nobody = |program: &str, words: &[&str]| {
        let mut command = testbed.command_at(program, words);
        command.uid(NOBODY).gid(NOBODY);
        testbed.launch(command)
    };
    let port = ports::free().to_string();
    let address = format!("127.0.0.1:{port}");
    let mut master = as_nobody("./mesos", &["master", "--port", &port, "--work_dir=master"]);
    master.wait_for("master at", TIMEOUT);
    assert_eq!(as_nobody("prlimit", &["--nproc=1", "--pid", &master.pid().to_string()]).wait(TIMEOUT).status, 0);
    // Idle I/O threads exit after 10 s.
    std::thread::sleep(Duration::from_secs(11));
    let _agent = testbed.agent(&address, "cpus:1;mem:64", 1);
    assert_eq!(run(&testbed, &address, "echo alive"), "alive\n");
    let state = half_close(send(&address, "/master/state", "Accept-Encoding: gzip\r\n"));
    assert!(state.contains("vary: accept-encoding") && state.contains("\"slaves\""), "sent uncompressed: {state}");
    assert!(master.runs() && !master.stderr().contains("panicked"), "{}", master.stderr());
}

#[test]
fn half_closed_client_gets_its_response() {
    let testbed = Testbed::default();
    let (_master, address) = testbed.master();
    for path in ["/master/state", "/metrics/snapshot", "/inspect/state/master"] {
        let response = half_close(send(&address, path, ""));
        let (head, body) = response.split_once("\r\n\r\n").unwrap_or_default();
        assert!(
            head.starts_with("HTTP/1.1 200") && serde_json::from_str::<serde_json::Value>(body).is_ok(),
            "{path}: {response}"
        );
    }
}
