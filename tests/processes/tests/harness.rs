//! Tests of the harness: no process outlives its `Testbed`, waits time out, and output is complete.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::time::Duration;

use mesos_conformance::binary::Mesos;
use mesos_conformance::{TIMEOUT, Testbed, http, ports, processes};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

/// An environment that runs the shell, to test the harness without `mesos`.
fn shell() -> Testbed {
    Testbed::new(&Mesos::at(Path::new("/bin/sh")))
}

#[test]
fn nothing_outlives_a_capacity_even_if_the_test_panics() {
    let testbed = shell();
    let tag = testbed.tag().to_owned();
    let failed = catch_unwind(AssertUnwindSafe(|| {
        let testbed = testbed;
        // One child, one in a session of its own, one whose parent is gone.
        let mut it = testbed.start(&["-c", "sleep 600 & setsid sleep 601 & (sleep 602 &) ; echo ready; wait"]);
        it.wait_for("ready", TIMEOUT);
        assert!(testbed.eventually(TIMEOUT, || testbed.processes().len() == 4), "{:#?}", testbed.processes());
        panic!("as a failing test does");
    }));
    assert!(failed.is_err());
    assert_eq!(processes::of(&tag, Path::new("/does/not/exist")), []);
}

#[test]
fn killed_test_leaves_no_daemon() {
    const VICTIM: &str = "CONFORMANCE_VICTIM";
    let testbed = shell();
    if std::env::var_os(VICTIM).is_some() {
        // The last one can be recognised only by its parent.
        let daemons = testbed.start(&["-c", "setsid sleep 601 & (sleep 602 &); (cd / && exec env -i sleep 603) & wait"]);
        daemons.wait(TIMEOUT);
        return;
    }
    let words = ["harness::killed_test_leaves_no_daemon", "--exact"];
    let mut command = testbed.command_at(std::env::current_exe().unwrap(), &words);
    command.env(VICTIM, "1");
    let mut victim = testbed.launch(command);
    let mut daemons = Vec::new();
    victim.wait_until("its daemons run", TIMEOUT, |victim| {
        daemons = [testbed.processes(), processes::descendants(victim.pid())].concat();
        ["sleep 601", "sleep 602", "sleep 603"].iter().all(|line| daemons.iter().any(|daemon| daemon.command == *line))
    });

    killpg(Pid::from_raw(victim.pid()), Signal::SIGKILL).unwrap();
    let are_gone = || daemons.iter().all(|daemon| daemon.resident() == 0);
    assert!(testbed.eventually(TIMEOUT, are_gone), "{daemons:#?}");
}

#[test]
fn output_is_whole_and_the_status_is_that_of_a_shell() {
    let testbed = shell();
    let ended = testbed.run(&["-c", "seq 1 200000; echo no >&2; kill -9 $$"], TIMEOUT);
    assert_eq!((ended.status, ended.stdout.lines().count(), ended.stderr.as_str()), (137, 200_000, "no\n"));
    assert_eq!(testbed.run(&["-c", "exit 7"], TIMEOUT).status, 7);
}

#[test]
fn what_goes_on_for_too_long_is_ended_and_shown() {
    let testbed = shell();
    let failed =
        catch_unwind(AssertUnwindSafe(|| testbed.run(&["-c", "echo here; exec sleep 600"], Duration::from_millis(300))));
    let message = failed.unwrap_err().downcast::<String>().unwrap();
    assert!(message.contains("goes on after 300ms") && message.contains("stdout: here"), "{message}");
    testbed.is_quiet(TIMEOUT, &[]);
}

#[test]
fn nobody_listens_on_a_free_port() {
    let address = format!("127.0.0.1:{}", ports::free());
    assert!(http::get(&address, "/health", Duration::from_secs(1)).is_err());
}

#[test]
fn ports_of_a_process_are_found() {
    let socket = std::net::TcpListener::bind(("127.0.0.1", 0)).unwrap();
    let own = i32::try_from(std::process::id()).unwrap();
    assert!(processes::listening(own).contains(&socket.local_addr().unwrap().port()));
    assert!(processes::listening(i32::MAX).is_empty());
}

#[test]
#[should_panic(expected = "no command rnu")]
fn missing_command_fails_the_test() {
    mesos_conformance::binary::with_commands(&["run", "rnu"]);
}
