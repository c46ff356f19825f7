//! `mesos batch logs` of long output, and after the agent got a new id.

use std::fs;

use mesos_conformance::{Program, TIMEOUT, Testbed, ports};
use nix::sys::signal::Signal;

fn bytes_read(program: &Program) -> u64 {
    let counters = fs::read_to_string(format!("/proc/{}/io", program.pid())).unwrap();
    counters.lines().find_map(|line| line.strip_prefix("rchar: ")).unwrap().parse().unwrap()
}

#[test]
fn output_is_read_from_its_end_and_under_a_new_agent_id() {
    let testbed = Testbed::default();
    let (_master, address) = testbed.master_with(&["--ip=127.0.0.1", "--work_dir=master"]);
    let master = format!("--master={address}");
    let start_agent = |port: u16| {
        let port = format!("--port={port}");
        testbed.start(&["agent", &master, "--ip=127.0.0.1", &port, "--work_dir=agent", "--resources=cpus:1;mem:1024"])
    };
    let port = ports::free();
    let mut agent = start_agent(port);
    let _scheduler = testbed.start(&["start", "batch", &master, "--ip=127.0.0.1", "--port=0"]);
    let batch = |verb: &str, words: &[&str]| testbed.start(&[&["batch", verb, &master], words].concat()).wait(TIMEOUT);
    let await_logs = |words: &[&str], expected: &str| {
        assert!(testbed.eventually(TIMEOUT, || batch("logs", words).stdout == expected), "{:?}", batch("logs", words));
    };
    assert!(testbed.eventually(TIMEOUT, || batch("list", &[]).status == 0));

    // The two tasks run one after the other, and share a file.
    assert_eq!(batch("submit", &["--cpus=1", "--array=1-2", "--wait", "seq 30000"]).status, 0);
    await_logs(&["1", "-n2"], "29999\n30000\n29999\n30000\n");
    for (count, lines) in [("-n0", 0), ("-n20000", 20_000), ("-n40000", 30_000)] {
        assert_eq!(batch("logs", &["1", "2", count]).stdout.lines().count(), lines);
    }

    let script = r#"seq 2300000; touch "$0"; while [ -e "$0" ]; do sleep 0.1; done"#;
    let running = testbed.path("running");
    assert_eq!(batch("submit", &["--", "sh", "-c", script, running.to_str().unwrap()]).status, 0);
    assert!(testbed.eventually(TIMEOUT, || running.exists()));
    let before = bytes_read(&agent);
    await_logs(&["2", "-n2"], "2299999\n2300000\n");
    fs::remove_file(running).unwrap();
    assert_eq!(batch("wait", &["2"]).status, 0);
    await_logs(&["2", "-n2"], "2299999\n2300000\n");
    let read = bytes_read(&agent) - before;
    assert!(read < 8_000_000, "the agent has read {read} bytes for the end of 17 MB");

    for (port, id) in [(port, "-S1"), (ports::free(), "-S2")] {
        agent.signal(Signal::SIGUSR1);
        agent.wait(TIMEOUT);
        agent = start_agent(port);
        assert!(testbed.eventually(TIMEOUT, || testbed.start(&["agents", &master]).wait(TIMEOUT).stdout.contains(id)));
        await_logs(&["1", "2", "-n1"], "30000\n");
    }
}
