//! Responses and error messages name the true cause.

use std::{
    collections::BTreeSet,
    fs,
    io::{self, BufRead, BufReader, Write},
    net::TcpStream,
    thread,
    time::{Duration, Instant},
};

use mesos_conformance::{TIMEOUT, Testbed, http, ports, skip};
use nix::sys::signal::Signal;

const SUBSCRIBE: &str = r#"{"type":"SUBSCRIBE","subscribe":{"framework_info":{"user":"root","name":"hoarder"}}}"#;

/// Returns the status of the response, and the open connection. `line` is a method and a path.
fn request(address: &str, line: &str, headers: &str, body: &str) -> io::Result<(u16, TcpStream)> {
    let mut stream = http::connect(address, TIMEOUT)?;
    let length = body.len();
    let head = format!("Host: localhost\r\nContent-Type: application/json\r\nContent-Length: {length}\r\n{headers}");
    stream.write_all(format!("{line} HTTP/1.1\r\n{head}\r\n{body}").as_bytes())?;
    let mut first = String::new();
    BufReader::new(&stream).read_line(&mut first)?;
    let status = first.split(' ').nth(1).and_then(|status| status.parse().ok());
    Ok((status.ok_or(io::ErrorKind::UnexpectedEof)?, stream))
}

#[track_caller]
fn assert_contains(text: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| text.contains(part)), "{parts:?} in {text}");
}

/// Repeats a request from before a daemon starts until it has stopped, and returns all statuses.
fn statuses_over_a_lifetime(testbed: &Testbed, words: &[&str], port: u16, line: &str, body: &str) -> BTreeSet<u16> {
    let address = format!("127.0.0.1:{port}");
    let mut daemon = testbed.start(words);
    let mut statuses = BTreeSet::new();
    let deadline = Instant::now() + TIMEOUT;
    let mut stopping = false;
    while daemon.runs() {
        assert!(Instant::now() < deadline, "{words:?}: {statuses:?}");
        match request(&address, line, "", body) {
            Ok((status, _)) => drop(statuses.insert(status)),
            Err(_) => thread::sleep(Duration::from_millis(1)),
        }
        if !stopping && statuses.contains(&200) && daemon.stdout().contains(&address) {
            assert_eq!(http::get(&address, "/no/such/path", TIMEOUT).unwrap().status, 404);
            daemon.signal(Signal::SIGTERM);
            stopping = true;
        }
    }
    assert!(stopping, "{words:?} exited: {}", daemon.stderr());
    statuses
}

#[test]
fn daemons_answer_503_while_they_start_and_stop() {
    let testbed = Testbed::default();
    let (_master, address) = testbed.master();
    let master = format!("--master={address}");
    let cases: [(&[&str], &str, &str, &str); 4] = [
        (&["master", "--work_dir=m"], "--port", "POST /api/v1/scheduler", SUBSCRIBE),
        (&["agent", "--work_dir=a", &master], "--port", "GET /slave(1)/state", ""),
        (&["marathon", &master], "--http_port", "GET /ping", ""),
        (&["chronos", &master], "--http_port", "GET /ping", ""),
    ];
    for (words, port_flag, line, body) in cases {
        let port = ports::free();
        let flag = format!("{port_flag}={port}");
        let statuses = statuses_over_a_lifetime(&testbed, &[words, &[&flag]].concat(), port, line, body);
        assert!(statuses.is_subset(&[200, 503].into()), "{words:?}: {statuses:?}");
    }
}

#[test]
fn routes_serve_once_health_succeeds() {
    let testbed = Testbed::default();
    for round in 0..3 {
        let address = format!("127.0.0.1:{}", ports::free());
        let port = address.replace("127.0.0.1:", "--port=");
        let mut master = testbed.start(&["master", &port, &format!("--work_dir=m{round}")]);
        let status = |path| http::get(&address, path, TIMEOUT).map_or(0, |answer| answer.status);
        while status("/health") != 200 {
            assert!(master.runs(), "{}", master.stderr());
        }
        // The scheduler API takes only POST.
        assert_eq!(["/api/v1/scheduler", "/", "/state"].map(status), [405, 200, 200]);
    }
}

#[test]
fn routes_of_a_restarting_actor_answer_503() {
    let testbed = Testbed::default();
    let (_master, address) = testbed.master();
    // A suspended supervisor does not restart its child.
    for (action, actor) in [("suspend", "control"), ("stop", "files")] {
        assert_eq!(testbed.run(&["actor", action, actor, "--master", &address], TIMEOUT).status, 0);
    }
    let status = |path| http::get(&address, path, TIMEOUT).unwrap().status;
    assert!(testbed.eventually(TIMEOUT, || status("/files/debug") != 200));
    assert_eq!(["/files/debug", "/files/debug.json", "/filesystem"].map(status), [503, 503, 404]);
    assert_eq!(testbed.run(&["actor", "resume", "control", "--master", &address], TIMEOUT).status, 0);
    assert!(testbed.eventually(TIMEOUT, || status("/files/debug") == 200));
    assert_eq!(status("/files/read?path=/none"), 404);
}

#[test]
fn websocket_is_refused_and_other_upgrades_are_ignored() {
    let testbed = Testbed::default();
    let (_master, address) = testbed.master();
    let status = |line, headers| request(&address, line, headers, "").unwrap().0;
    assert_eq!(status("GET /state", "Connection: close\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"), 400);
    assert_eq!(status("POST /api/v1", "Connection: Upgrade\r\nUpgrade: WebSocket\r\n"), 400);
    assert_eq!(status("CONNECT /state", ""), 400);
    assert_eq!(status("GET /state", "Connection: close\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n"), 200);
}

const SHIFTED_CLOCK: &str = "
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, clock, time);
    if (clock == CLOCK_REALTIME) time->tv_sec += 86400 * atol(getenv(\"SHIFT_DAYS\"));
    return result;
}
";

#[test]
fn wrong_clock_is_not_blamed_on_the_key() {
    let Some(cc) = skip::needs_program("cc") else { return };
    let testbed = Testbed::default();
    let (_master, address) = testbed.master();
    fs::write(testbed.path("clock.c"), SHIFTED_CLOCK).unwrap();
    assert_eq!(
        testbed.launch(testbed.command_at(cc, &["-shared", "-fPIC", "-o", "clock.so", "clock.c"])).wait(TIMEOUT).status,
        0
    );
    let shifted = |days: &str, words: &[&str]| {
        let mut command = testbed.command(&[words, &["--master", &address]].concat());
        command.env("LD_PRELOAD", testbed.path("clock.so")).env("SHIFT_DAYS", days);
        testbed.launch(command)
    };
    // Two days ahead, only the master objects to a certificate.
    for days in ["-400", "2", "400"] {
        let mut agent = shifted(days, &["agent", "--port=0", &format!("--work_dir=agent{days}")]);
        agent.wait_for("the clocks of the two hosts differ", TIMEOUT);
        assert!(!agent.stderr().contains("same cluster key"), "{}", agent.stderr());
        assert_contains(&shifted(days, &["agents"]).wait(TIMEOUT).stderr, &["the clocks of the two hosts differ"]);
    }
    assert_contains(&shifted("-400", &["doctor"]).wait(TIMEOUT).stdout, &["correct the clocks"]);
}

#[test]
fn run_names_the_framework_that_holds_the_offers() {
    let testbed = Testbed::default();
    let (mut master, address) = testbed.master();
    let _agent = testbed.agent(&address, "cpus:2;mem:512", 1);
    let (status, _subscription) = request(&address, "POST /api/v1/scheduler", "", SUBSCRIBE).unwrap();
    assert_eq!(status, 200);
    master.wait_until("an offer is outstanding", TIMEOUT, |_| {
        http::get(&address, "/master/offers", TIMEOUT).is_ok_and(|offers| offers.body.contains("framework_id"))
    });
    let ended = testbed.run(&["run", "--master", &address, "--no-wait", "true"], TIMEOUT);
    assert_contains(&ended.stderr, &["hoarder", "--offer_timeout"]);
    assert!(!ended.stderr.contains("add an agent"), "{}", ended.stderr);
}

#[test]
fn why_and_doctor_name_a_suspended_actor() {
    let testbed = Testbed::default();
    let (_master, address) = testbed.master();
    let run = |words: &[&str]| testbed.run(&[words, &["--master", &address]].concat(), TIMEOUT);
    for actor in ["allocator", "leadership"] {
        assert_eq!(run(&["actor", "suspend", actor]).status, 0);
        let cause = format!("the actor {actor} of the master at {address} is suspended");
        let fix = format!("mesos actor resume '{actor}@{address}'");
        let doctor = testbed.start(&["doctor", "--master", &address]);
        assert_contains(&run(&["why", "role", "*"]).stderr, &[&cause, &fix]);
        let doctor = doctor.wait(TIMEOUT);
        assert_eq!(doctor.status, 1);
        assert_contains(&doctor.stdout, &[&cause, &fix]);
    }
    for actor in ["leadership", "allocator"] {
        assert_eq!(run(&["actor", "resume", &format!("{actor}@{address}")]).status, 0);
    }
    assert_eq!(run(&["why", "role", "*"]).status, 0);
}
