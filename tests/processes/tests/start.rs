//! What every framework gets from the library and the command line: `mesos start`, `mesos local --with`, `mesos why` and `main`.

mod outside;

use std::fs;

use mesos_conformance::{Program, TIMEOUT, Testbed, http, ports};
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::chronos::curl;

fn testbed() -> Option<Testbed> {
    mesos_conformance::skip::needs_program("curl")?;
    Some(Testbed::default())
}

/// Waits until a daemon prints its address.
pub(crate) fn address_of(name: &str, program: &mut Program) -> String {
    let announcement = format!("{name} at ");
    let find = |program: &Program| Some(program.stdout().split_once(&announcement)?.1.split_once('\n')?.0.to_owned());
    program.wait_until("it prints its address", TIMEOUT, |program| find(program).is_some());
    find(program).unwrap()
}

/// Null while the daemon has no answer.
fn get(address: &str, path: &str) -> Value {
    let answer = http::get(address, path, TIMEOUT).ok().filter(|answer| answer.status == 200);
    answer.and_then(|answer| serde_json::from_str(&answer.body).ok()).unwrap_or_default()
}

fn submit(testbed: &Testbed, batch: &str, job: &Value) {
    let url = format!("http://{batch}/v1/jobs");
    let response = curl(testbed, &["-H", "Content-Type: application/json", "-d", &job.to_string(), &url]);
    assert!(response.starts_with("HTTP/1.1 201"), "{response}");
}

fn write_setting(testbed: &Testbed, path: &str, value: &str) {
    let path = testbed.path(&format!("etc/{path}"));
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, value).unwrap();
}

/// Repeats `mesos why` until its output has `expected`, and returns that output.
#[track_caller]
fn await_why(testbed: &Testbed, master: &str, words: &[&str], expected: &str) -> String {
    let mut last = None;
    let found = testbed.eventually(TIMEOUT, || {
        let ended = last.insert(testbed.run(&[&["why"], words, &["--master", master]].concat(), TIMEOUT));
        ended.status == 0 && ended.stdout.contains(expected)
    });
    assert!(found, "{expected}: {last:?}");
    last.unwrap().stdout
}

#[test]
fn standby_takes_over_with_settings_from_files_and_variables() {
    let Some(testbed) = &testbed() else { return };
    let (_master, master) = testbed.master();
    write_setting(testbed, "mesos/zk", &master);
    write_setting(testbed, "batch/conf/lease_ttl", "3secs\r\n");
    write_setting(testbed, "batch/conf/framework_name", "overridden");
    write_setting(testbed, "default/batch", "BATCH_ROLE=eng\n");
    let start = || {
        let mut command = testbed.command(&["start", "batch"]);
        command.env("BATCH_PORT", "0").env("BATCH_FRAMEWORK_NAME", "night").env("BATCH_MESOS_ROLE", "ignored");
        let mut daemon = testbed.launch(command);
        let address = address_of("batch", &mut daemon);
        (daemon, address)
    };
    let (mut first, first_address) = start();
    submit(testbed, &first_address, &json!({ "command": "true" }));
    first.wait_for("ignoring unknown variable BATCH_MESOS_ROLE", TIMEOUT);
    let flags = get(&first_address, "/flags");
    assert_eq!(["lease_ttl", "framework_name", "role"].map(|name| &flags["flags"][name]), ["3secs", "night", "eng"]);

    // The framework has another name, so its label finds it. There is no agent, so the master explains.
    let explained = await_why(testbed, &master, &["batch", "1"], "The master explains:");
    assert!(explained.starts_with("1: 1 task waits in role eng: there has been no offer\n"), "{explained}");
    let id = get(&first_address, "/framework")["id"].clone();

    let (second, second_address) = start();
    first.signal(Signal::SIGKILL);
    let leads = || get(&second_address, "/framework")["leader"] == second_address.as_str();
    assert!(testbed.eventually(TIMEOUT, leads), "{second:?}");
    await_why(testbed, &master, &["night"], "1: 1 task waits");
    assert_eq!(get(&second_address, "/framework")["id"], id);
    let has_metric =
        || http::get(&second_address, "/metrics", TIMEOUT).unwrap().body.contains("framework_demands_waiting 1");
    assert!(testbed.eventually(TIMEOUT, has_metric));
    second.signal(Signal::SIGTERM);
    assert_eq!(second.wait(TIMEOUT).status, 0);
}

#[test]
fn local_runs_frameworks_and_why_explains_their_queues() {
    let Some(testbed) = &testbed() else { return };
    let port = ports::free();
    let batch_port = format!("--batch_port={port}");
    let flags = [
        "--with=batch,marathon",
        "--chronos",
        &batch_port,
        "--marathon_port=0",
        "--chronos_port=0",
        "--resources=cpus:2;mem:1024",
    ];
    let (mut local, master) = testbed.local(1, &flags);
    let batch = address_of("batch", &mut local);
    assert_eq!(batch, format!("127.0.0.1:{port}"));
    assert!(get(&address_of("marathon", &mut local), "/v2/apps")["apps"].is_array());
    let job = json!({ "name": "large", "command": "true", "cpus": 64 });
    fs::write(testbed.path("job.json"), job.to_string()).unwrap();
    assert!(
        testbed.eventually(TIMEOUT, || testbed.run(&["job", "add", "job.json", "--master", &master], TIMEOUT).status == 0)
    );
    await_why(testbed, &master, &["chronos", "large"], "large: 1 task waits");

    submit(testbed, &batch, &json!({ "command": "true", "cpus": 64 }));
    let explained = await_why(testbed, &master, &["batch"], "cpus");
    assert!(explained.starts_with("1: 1 task waits") && !explained.contains("The master"), "{explained}");
    await_why(testbed, &master, &["batch", "1", "--scheduler", &batch], "1: 1 task waits");
    let unknown = testbed.run(&["why", "batch", "2", "--scheduler", &batch], TIMEOUT);
    assert!(unknown.status == 1 && unknown.stderr.contains("batch has no workload 2"), "{unknown:?}");
    assert_eq!(testbed.json(&["why", "batch", "1", "--master", &master]).unwrap()["queue"][0]["owner"], "1");
    await_why(testbed, &master, &["framework", "batch"], "for framework");
    let ended = testbed.run(&["why", "bacth", "--master", &master], TIMEOUT);
    assert!(ended.status == 1 && ended.stderr.contains("did you mean `mesos why batch`?"), "{ended:?}");
}

#[test]
fn help_shows_each_frameworks_own_flags() {
    let Some(testbed) = &testbed() else { return };
    let help = |words: &[&str]| {
        let text = testbed.run(&[words, &["--help"]].concat(), TIMEOUT).stdout;
        Vec::from_iter(text.split_whitespace()).join(" ")
    };
    let batch = help(&["start", "batch"]);
    for expected in ["--port", "[default: 7070]", "BATCH_PORT", "--framework_name", "--join_token"] {
        assert!(batch.contains(expected), "{expected}: {batch}");
    }
    for legacy in ["Marathon", "Chronos", "MESOSPHERE", "Mesosphere", "--mesos_", "keystore", "--http_port", "8080"] {
        assert!(!batch.contains(legacy), "{legacy}: {batch}");
    }
    for (name, port, variable) in [("marathon", 8080, "MARATHON_HTTP_PORT"), ("chronos", 4400, "CHRONOS_HTTP_PORT")] {
        let text = help(&[name]);
        assert!(text.contains(&format!("[default: {port}]")) && text.contains(variable), "{text}");
        assert_eq!(help(&["start", name]).replace("mesos start ", "mesos "), text);
    }
}

#[test]
fn misspelt_names_and_foreign_flags_are_refused() {
    let Some(testbed) = &testbed() else { return };
    let cases: [(&[&str], &[&str]); 7] = [
        (&["start", "bacth"], &["marathon, chronos, batch", "did you mean batch?"]),
        (&["start", "../no-such-framework"], &["install another as mesos-NAME"]),
        (&["start", "master"], &["did you mean `mesos master`?"]),
        (&["start", "batch", "--zk_timeout=1000"], &["unexpected argument '--zk_timeout'"]),
        (&["local", "--with=batch,cronos"], &["marathon, chronos, batch", "similar value exists: 'chronos'"]),
        (&["local", "--batch_port=0"], &["add --with batch"]),
        (&["cluster", "init", "--with=bacth"], &["similar value exists: 'batch'"]),
    ];
    for (words, expected) in cases {
        let ended = testbed.run(words, TIMEOUT);
        assert!(ended.status == 2 && expected.iter().all(|text| ended.stderr.contains(text)), "{words:?}: {ended:?}");
    }
}
