//! A process that is suspended for a while, by Ctrl-Z or system sleep, loses nothing.

use std::io::{self, Read, Write};
use std::thread;
use std::time::Duration;

use mesos_conformance::{TIMEOUT, Testbed, ports};
use nix::fcntl::{FcntlArg, fcntl};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

use super::Cluster;

/// Longer than the nodes' silence timeout of 10 s.
const STILL: Duration = Duration::from_secs(12);

const LINES: usize = 18;

fn counts() -> String {
    format!("for i in $(seq 1 {LINES}); do echo line $i; sleep 1; done; exit 5")
}

fn counted() -> String {
    (1..=LINES).map(|i| format!("line {i}\n")).collect()
}

#[test]
fn tasks_of_an_agent_that_stands_still_go_on() {
    let cluster = Cluster::small();
    let mut long = cluster.run(&counts());
    // This task exits during the suspension.
    let mut short = cluster.run("echo begun; sleep 3; echo ended; exit 4");
    long.wait_for("line 2\n", TIMEOUT);
    short.wait_for("begun\n", TIMEOUT);
    cluster.agent.signal(Signal::SIGSTOP);
    thread::sleep(STILL);
    cluster.agent.signal(Signal::SIGCONT);
    let ended = short.wait(TIMEOUT);
    assert_eq!((ended.status, ended.stdout.as_str()), (4, "begun\nended\n"), "{}", ended.stderr);
    let ended = long.wait(TIMEOUT);
    assert_eq!((ended.status, ended.stdout), (5, counted()), "{}", ended.stderr);
}

#[test]
fn a_run_that_is_stopped_by_ctrl_z_goes_on_with_its_task() {
    let testbed = Testbed::default();
    let mut run = testbed.start(&["run", &counts()]);
    run.wait_for("line 2\n", TIMEOUT);
    let job = Pid::from_raw(run.pid());
    killpg(job, Signal::SIGSTOP).unwrap();
    thread::sleep(STILL);
    killpg(job, Signal::SIGCONT).unwrap();
    let ended = run.wait(TIMEOUT);
    assert_eq!((ended.status, ended.stdout), (5, counted()), "{}", ended.stderr);
    testbed.is_quiet(super::TIMEOUT, &[]);
}

#[test]
fn a_master_whose_log_nobody_reads_goes_on() {
    let testbed = Testbed::default();
    let (mut reader, mut log) = io::pipe().unwrap();
    let size = fcntl(&log, FcntlArg::F_GETPIPE_SZ).unwrap() as usize;
    log.write_all(&vec![b'.'; size]).unwrap();
    let address = format!("127.0.0.1:{}", ports::free());
    let port = address.replace("127.0.0.1:", "--port=");
    let mut command = testbed.command(&["master", "--ip=127.0.0.1", &port, "--registry=in_memory"]);
    command.stderr(log);
    let mut master = testbed.launch(command);
    master.wait_until("the master says where it listens", TIMEOUT, |master| master.stdout().contains(&address));
    assert!(testbed.json(&["tree", "--master", &address]).is_some());
    // The buffered output arrives once it is read.
    let mut read = vec![0; size + 100];
    reader.read_exact(&mut read).unwrap();
    assert!(read[size..].iter().all(|byte| *byte != b'\0') && !read.ends_with(b"....."));
    master.signal(Signal::SIGTERM);
    assert_eq!(master.wait(TIMEOUT).status, 0);
}
