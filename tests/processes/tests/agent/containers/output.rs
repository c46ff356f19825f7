//! Programs that keep their stdout locked.

use super::*;

/// Waits in `splice` for a silent socket, with unread output in the pipe. Meanwhile, it writes to stderr twice.
const SPLICES: &str = "
import os, socket, threading
silent, other = socket.socketpair()
other.send(b'x' * 100)
for delay, text in [(0.5, b'one '), (1, b'two')]:
    threading.Timer(delay, os.write, [2, text]).start()
while True:
    os.splice(silent.fileno(), 1, 10)
";

#[test]
fn splice_blocks_neither_supervisor_nor_agent() {
    let Some(python) = skip::needs_program("python3") else { return };
    let python = python.to_str().unwrap();
    for flags in ["", "--isolation=namespaces/pid"] {
        let Some(host) = Host::new() else { return };
        let _agent = host.agent(flags);
        host.submit("relay", TaskInfo::command(format!("exec {python} -c \"$SCRIPT\"")).env("SCRIPT", SPLICES));
        host.reaches("relay", TaskState::Running);
        host.until("stderr is copied", || host.file("relay", "stderr").len() == "one two".len());

        let mut session = host.testbed.start(&["exec", "--master", &host.master, "relay", "--", python, "-c", SPLICES]);
        session.wait_for("two", TIMEOUT);
        host.kill("relay");
        assert_eq!(host.file("relay", "stdout"), "x".repeat(100));
    }
}
