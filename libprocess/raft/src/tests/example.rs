//! The `counter` example as three processes.

use std::{
    io::{BufRead, BufReader},
    net::{TcpListener, UdpSocket},
    process::{Child, Command, Stdio},
    sync::mpsc,
};

use libprocess::testing::HANG_TIMEOUT;

struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn counter_survives_sigkill() {
    let tests = std::env::current_exe().unwrap();
    let program = tests.ancestors().map(|directory| directory.join("examples/counter")).find(|path| path.is_file());
    let program = program.expect("the example counter is missing; cargo test -p libprocess-raft builds it");
    let directory = tempfile::tempdir().unwrap();
    // Each process has a loopback address of its own, so no other test can take its port while it is down.
    let [.., high, low] = std::process::id().to_be_bytes();
    let addresses = [2, 3, 4].map(|host| {
        let candidates = (0..100).map(|_| TcpListener::bind(format!("127.{high}.{low}.{host}:0")).unwrap());
        candidates.map(|tcp| tcp.local_addr().unwrap()).find(|address| UdpSocket::bind(address).is_ok()).unwrap().to_string()
    });
    let (sender, totals) = mpsc::channel();
    let start = |n: usize| {
        let mut command = Command::new(&program);
        command.arg(directory.path().join(n.to_string())).args([&addresses[n], &addresses.join(",")]);
        let mut child = command.env("XDG_STATE_HOME", directory.path()).stdout(Stdio::piped()).spawn().unwrap();
        let (lines, sender, pid) = (BufReader::new(child.stdout.take().unwrap()).lines(), sender.clone(), child.id());
        std::thread::spawn(move || lines.map_while(Result::ok).try_for_each(|line| sender.send((pid, line))));
        Some(Process(child))
    };
    let mut last = 0;
    // Waits for totals from a running process, and returns that process.
    let mut count = |processes: &[Option<Process>; 3], mut lines: usize| loop {
        let (pid, line) = totals.recv_timeout(HANG_TIMEOUT).unwrap();
        let Some(n) = processes.iter().position(|process| process.as_ref().is_some_and(|process| process.0.id() == pid))
        else {
            continue;
        };
        let total: u64 = line.parse().unwrap();
        assert!(total > last, "{total} came after {last}");
        (last, lines) = (total, lines - 1);
        if lines == 0 {
            return n;
        }
    };

    let mut processes = [0, 1, 2].map(start);
    for _ in 0..2 {
        let leader = count(&processes, 5);
        processes[leader] = None;
        count(&processes, 1);
        processes[leader] = start(leader);
    }
    drop(processes);
    count(&[0, 1, 2].map(start), 2);
}
