//! Bad input from users and their machines: refused at once, with a sentence that names what, why and what to do.

use std::net::{TcpListener, UdpSocket};

use mesos_conformance::{Ended, Program, TIMEOUT, Testbed, ports};
use nix::sys::signal::Signal;

fn refused(ended: &Ended, words: &[&str]) {
    assert_ne!(ended.status, 0, "stdout: {}\nstderr: {}", ended.stdout, ended.stderr);
    for word in words {
        assert!(ended.stderr.contains(word), "{word:?} in: {}", ended.stderr);
    }
    assert!(!ended.stderr.contains("panicked"), "{}", ended.stderr);
}

#[test]
fn unknown_flag_is_named() {
    let testbed = Testbed::default();
    for command in ["run", "agent", "master"] {
        refused(&testbed.run(&[command, "--no-such-flag=1"], TIMEOUT), &["--no-such-flag"]);
    }
    refused(&testbed.run(&["no-such-command"], TIMEOUT), &["no-such-command"]);
}

#[test]
fn bad_duration_is_named_with_its_flag() {
    let testbed = Testbed::default();
    refused(
        &testbed.run(&["agent", "--master=127.0.0.1:1", "--registration_backoff_factor=5parsecs"], TIMEOUT),
        &["registration_backoff_factor", "5parsecs"],
    );
    refused(&testbed.run(&["master", "--allocation_interval=soon"], TIMEOUT), &["allocation_interval", "soon"]);
    for words in [["master", "--ip=127.0.0.1"], ["run", "true"]] {
        let mut command = testbed.command(&words);
        command.env("MESOS_ALLOCATION_INTERVAL", "never ever");
        refused(&testbed.launch(command).wait(TIMEOUT), &["never ever", "variable MESOS_ALLOCATION_INTERVAL"]);
    }
}

#[test]
fn an_unreadable_log_level_is_refused_with_those_there_are() {
    let testbed = Testbed::default();
    for words in [["run", "true"], ["agents", "--json"], ["master", "--registry=in_memory"]] {
        for (level, word) in [("loud", "loud"), ("libprocess=debug,chatty", "chatty"), ("libprocess", "libprocess")] {
            let ended = testbed.run(&[words[0], &format!("--log-level={level}"), words[1]], TIMEOUT);
            assert_eq!(ended.status, 2, "{words:?} {level}: {}", ended.stderr);
            refused(&ended, &["--log-level", word, "is not a log level", "off, error, warn, info, debug, trace"]);
        }
    }
    let mut command = testbed.command(&["agents"]);
    command.env("MESOS_LOG_LEVEL", "everything");
    let ended = testbed.launch(command).wait(TIMEOUT);
    assert_eq!(ended.status, 2, "{}", ended.stderr);
    refused(&ended, &["everything", "is not a log level"]);
}

#[test]
fn a_second_master_in_a_work_folder_is_refused() {
    let testbed = Testbed::default();
    let (mut first, address) = testbed.master();
    let port = address.rsplit(':').next().unwrap();
    let work = format!("--work_dir={}", testbed.path(&format!("master-{port}")).display());
    let second = testbed.run(&["master", "--ip=127.0.0.1", "--port=0", &work], TIMEOUT);
    assert_eq!(second.status, 1, "{}", second.stderr);
    refused(&second, &["another master is using", "--work_dir"]);
    assert!(testbed.json(&["agents", "--master", &address]).is_some(), "the first one goes on");
    // However it ends, the folder is free for the next one.
    first.signal(Signal::SIGKILL);
    first.wait_until("it is gone", TIMEOUT, |it| !it.runs());
    testbed.master_at(port.parse().unwrap());
}

#[test]
fn hints_fit_what_was_typed() {
    let testbed = Testbed::default();
    let (_master, address) = testbed.master();
    let stranger = testbed.run(&["run", "--insecure", "--master", &address, "true"], TIMEOUT);
    refused(&stranger, &["remove --insecure"]);
    assert!(!stranger.stderr.contains("use --insecure"), "{}", stranger.stderr);
    let nobody = format!("localhost:{}", ports::free());
    let absent = testbed.run(&["tree", "--master", &address, "--node", &nobody], TIMEOUT);
    refused(&absent, &["is a node there?"]);
    assert!(!absent.stderr.contains("--master"), "{}", absent.stderr);
    let by_name = address.replace("127.0.0.1", "localhost");
    let there = testbed.run(&["tree", "--master", &address, "--node", &by_name], TIMEOUT);
    assert!(there.status == 0 && there.stdout.contains("registrar"), "{}{}", there.stdout, there.stderr);
    // `--node` works without a master.
    let alone = testbed.run(&["tree", "--node", &by_name], TIMEOUT);
    assert!(alone.status == 0 && alone.stdout.contains("registrar"), "{}{}", alone.stdout, alone.stderr);
    let absent = testbed.run(&["tree", "--node", &nobody], TIMEOUT);
    refused(&absent, &["is a node there?"]);
}

#[test]
fn dashes_and_underscores_in_flags_are_alike() {
    let testbed = Testbed::default();
    refused(&testbed.run(&["master", "--allocation-interval=soon"], TIMEOUT), &["soon"]);
    refused(&testbed.run(&["master", "--allocation_interval", "soon"], TIMEOUT), &["soon"]);
}

#[test]
fn bad_resources_are_named() {
    let testbed = Testbed::default();
    let work = format!("--work_dir={}", testbed.path("work").display());
    for bad in ["cpus:many", "cpus:-1", "ports:[9-1]", "nonsense"] {
        let flag = format!("--resources={bad}");
        let ended = testbed.run(&["agent", "--master=127.0.0.1:1", "--ip=127.0.0.1", "--port=0", &work, &flag], TIMEOUT);
        refused(&ended, &["resource", bad.split(':').next_back().unwrap_or(bad)]);
        let ended = testbed.run(&["run", &flag, "true"], TIMEOUT);
        refused(&ended, &["resource"]);
        assert_eq!(ended.status, 125, "{bad}: {}", ended.stderr);
    }
    for (flag, bad) in [("--cpus", "-1"), ("--mem", "lots"), ("--instances", "0"), ("--env", "NAME")] {
        let ended = testbed.run(&["run", &format!("{flag}={bad}"), "true"], TIMEOUT);
        assert_eq!(ended.status, 2, "{flag}: {}", ended.stderr);
        refused(&ended, &[flag, bad]);
    }
}

#[test]
fn unreachable_master_ends_run_with_125_and_others_with_1() {
    let testbed = Testbed::default();
    let nobody = format!("127.0.0.1:{}", ports::free());
    let ended = testbed.run(&["run", "--master", &nobody, "true"], TIMEOUT);
    assert_eq!(ended.status, 125, "{}", ended.stderr);
    refused(&ended, &[&nobody]);
    let words: [&[&str]; 11] = [
        &["tasks"],
        &["agents"],
        &["frameworks"],
        &["tree"],
        &["top"],
        &["deadletters"],
        &["mailbox", "master"],
        &["kill", "task"],
        &["logs", "task"],
        &["logs", "-f", "task"],
        &["version"],
    ];
    for command in words {
        let ended = testbed.run(&[command, &["--master", &nobody]].concat(), TIMEOUT);
        assert_eq!(ended.status, 1, "{command:?}: {}", ended.stderr);
        refused(&ended, &[&nobody]);
    }
    // A black-hole host refuses nothing, so only a timeout detects it.
    let (_host, silent) = ports::silent_host();
    let (mut run, mut tasks) =
        (testbed.start(&["run", "--master", &silent, "true"]), testbed.start(&["tasks", "--master", &silent]));
    run.wait_for(&silent, TIMEOUT);
    tasks.wait_for(&silent, TIMEOUT);
    assert_eq!((run.wait(TIMEOUT).status, tasks.wait(TIMEOUT).status), (125, 1));
}

#[test]
fn ctrl_c_does_not_wait_for_a_master_that_is_silent() {
    let testbed = Testbed::default();
    let port = ports::free();
    let silent = UdpSocket::bind(("127.0.0.1", port)).unwrap();
    let _listener = TcpListener::bind(("127.0.0.1", port)).unwrap();
    for (signal, status) in [(Signal::SIGINT, 130), (Signal::SIGTERM, 143)] {
        let run = testbed.start(&["run", "--master", &format!("127.0.0.1:{port}"), "true"]);
        // The command waits for a reply from its first packet on.
        silent.set_read_timeout(Some(TIMEOUT)).unwrap();
        silent.recv(&mut [0; 2048]).unwrap();
        run.signal(signal);
        let ended = run.wait(TIMEOUT);
        assert_eq!((ended.status, ended.stderr.as_str()), (status, ""));
        // Drain old packets, so that they are not mistaken for the next command's first.
        silent.set_nonblocking(true).unwrap();
        while silent.recv(&mut [0; 2048]).is_ok() {}
        silent.set_nonblocking(false).unwrap();
    }
}

#[test]
fn agent_without_a_master_keeps_trying_and_says_so() {
    let testbed = Testbed::default();
    let port = ports::free();
    let nobody = format!("127.0.0.1:{port}");
    let mut agent = testbed.start(&[
        "agent",
        &format!("--master={nobody}"),
        "--ip=127.0.0.1",
        &format!("--port={}", ports::free()),
        &format!("--work_dir={}", testbed.path("agent").display()),
        "--resources=cpus:1;mem:64",
        "--registration_backoff_factor=100ms",
    ]);
    agent.wait_for("cannot register yet", TIMEOUT);
    assert!(agent.stderr().contains(&nobody), "{}", agent.stderr());
    let tries = |agent: &mut Program| agent.stderr().matches("cannot register yet").count();
    agent.wait_until("it goes on", TIMEOUT, |agent| tries(agent) >= 2);
    assert_eq!(agent.stderr().matches("node lost").count(), 1, "told once, however often it tries: {}", agent.stderr());
    assert!(agent.runs(), "{}", agent.stderr());
    let (_master, address) = testbed.master_at(port);
    let known = || {
        testbed.json(&["agents", "--master", &address]).is_some_and(|list| mesos_conformance::testbed::length(&list) == 1)
    };
    assert!(testbed.eventually(TIMEOUT, known), "{}", agent.stderr());
}

#[test]
fn port_in_use_says_whether_tcp_or_udp() {
    let testbed = Testbed::default();
    let work = format!("--work_dir={}", testbed.path("work").display());
    // Use ports outside the ephemeral range, so that the other protocol's port is free.
    let port = ports::free();
    let _tcp = TcpListener::bind(("127.0.0.1", port)).unwrap();
    let port = port.to_string();
    refused(&testbed.run(&["master", "--ip=127.0.0.1", &format!("--port={port}"), &work], TIMEOUT), &[&port, "TCP"]);
    let port = ports::free();
    let _udp = UdpSocket::bind(("127.0.0.1", port)).unwrap();
    let port = port.to_string();
    refused(&testbed.run(&["master", "--ip=127.0.0.1", &format!("--port={port}"), &work], TIMEOUT), &[&port, "UDP"]);
    let agent = ["agent", "--master=127.0.0.1:1", "--ip=127.0.0.1", &format!("--port={port}"), &work];
    refused(&testbed.run(&agent, TIMEOUT), &[&port, "UDP"]);
    let local = testbed.run(&["local", &format!("--port={port}")], TIMEOUT);
    refused(&local, &[&port, "UDP"]);
    assert_eq!((local.status, testbed.leftovers()), (1, Vec::new()));
}

#[test]
fn unwritable_work_folder_is_named() {
    let testbed = Testbed::default();
    // Below a plain file nobody can make a folder, not even root.
    std::fs::write(testbed.path("file"), "").unwrap();
    let work = testbed.path("file").join("work").display().to_string();
    let flag = format!("--work_dir={work}");
    refused(
        &testbed.run(&["master", "--ip=127.0.0.1", &format!("--port={}", ports::free()), &flag], TIMEOUT),
        &["work directory", &work],
    );
    let port = format!("--port={}", ports::free());
    refused(
        &testbed.run(&["agent", "--master=127.0.0.1:1", "--ip=127.0.0.1", &port, &flag], TIMEOUT),
        &["work directory", &work],
    );
}

#[test]
fn address_off_loopback_without_a_key_is_refused() {
    let testbed = Testbed::default();
    let work = format!("--work_dir={}", testbed.path("work").display());
    let port = format!("--port={}", ports::free());
    let agent: &[&str] = &["agent", "--master=127.0.0.1:1"];
    for daemon in [&["master"], agent] {
        let ended = testbed.run(&[daemon, &["--ip=0.0.0.0", &port, &work]].concat(), TIMEOUT);
        refused(&ended, &["--insecure", "mesos cluster new-key", "--cluster-key"]);
        assert_eq!(ended.status, 1, "{}", ended.stderr);
    }
    // The fix that the error message suggests.
    let key = testbed.path("key").display().to_string();
    assert_eq!(testbed.run(&["cluster", "new-key", &key], TIMEOUT).status, 0);
    let insecure: &[&str] = &["--insecure"];
    for way in [&["--cluster-key", &key], insecure] {
        let words = [&["master", "--ip=0.0.0.0", "--advertise_ip=127.0.0.1", &port, &work], way].concat();
        let mut master = testbed.start(&words);
        master.wait_for("master at 127.0.0.1:", TIMEOUT);
        master.signal(Signal::SIGTERM);
        assert_eq!(master.wait(TIMEOUT).status, 0, "{way:?}");
    }
}
