//! An upgrade from release 0.1.0: the master, then agents and clients, then more masters.

use std::fs;

use mesos_conformance::{Room, binary, ports, workspace};
use nix::sys::signal::Signal;

use super::{SOON, is_full_run, shell, until};

#[test]
fn from_0_1_0() {
    let Some(room) = &is_full_run().then(|| binary::with_commands(&["master"])).flatten().map(Room::new) else { return };
    let released = workspace::root().join("target/0.1.0");
    assert!(released.join("hello").exists(), "run tests/released first, as tests/run --full does");
    let (old, new) = (&released.join("mesos").display().to_string(), &room.mesos());
    let ports = [(); 5].map(|()| ports::free());
    let addresses = ports.map(|port| format!("127.0.0.1:{port}"));
    let (master, list) = (&addresses[0], &addresses[..3].join(","));
    let daemon = |program: &str, n: usize, words: &[&str]| {
        let mut command = room.command_at(program, words);
        command.args([format!("--port={}", ports[n]), format!("--work_dir={}", room.path(&n.to_string()).display())]);
        room.launch(command)
    };
    let agent = |program, n| daemon(program, n, &["agent", "--master", master, "--resources=cpus:2;mem:512"]);
    let stop = |daemon: mesos_conformance::Program| {
        daemon.signal(Signal::SIGTERM);
        assert_eq!(daemon.wait(SOON).status, 0);
    };
    let old_clients_work = || {
        assert_eq!(until(room, &format!("{old} run --master {master} 'echo hello'")), "hello\n");
        shell(room, &format!("{} --master {master}", released.join("hello").display()));
    };
    let cluster_id = || {
        let state = until(room, &format!("curl -fsSL --noproxy '*' {master}/master/state"));
        serde_json::from_str::<serde_json::Value>(&state).unwrap()["cluster_id"].as_str().unwrap().to_owned()
    };

    let (first, _old_agent) = (daemon(old, 0, &["master"]), agent(old, 3));
    old_clients_work();
    let id = cluster_id();
    let wait =
        format!("cd {}; echo $$ >>starts; until [ -e finish ]; do sleep 0.2; done; echo done", room.path("").display());
    let task = room.launch(room.command_at(old, &["run", "--master", master, &wait]));
    until(room, "cat starts");
    let second_agent = agent(old, 4);

    stop(first);
    let first = daemon(new, 0, &["master"]);
    old_clients_work();

    stop(second_agent);
    let _new_agent = agent(new, 4);
    old_clients_work();

    stop(first);
    let _masters = [0, 1, 2].map(|n| daemon(new, n, &["master", "--masters", list]));
    until(room, &format!("{new} masters transfer {master} --master {list}"));
    old_clients_work();
    assert_eq!(cluster_id(), id);

    // The task of the old command, on the old agent, has run through all of it.
    fs::write(room.path("finish"), "").unwrap();
    let ended = task.wait(SOON);
    assert_eq!((ended.status, ended.stdout.as_str()), (0, "done\n"), "{}", ended.stderr);
    assert_eq!(shell(room, "wc -l <starts"), "1\n");
}
