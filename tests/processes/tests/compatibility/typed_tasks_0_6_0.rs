//! Opens `search.tar.gz`, which `tests/fixtures/0.6.0/README.md` describes.

use std::path::Path;

use mesos_conformance::TIMEOUT;
use serde_json::Value;

use super::{MASTER, unpack_work_directories};

const KEY: &str = "--cluster-key=key";

#[test]
fn state_opens() {
    finish_search(false);
}

#[test]
fn backup_opens() {
    finish_search(true);
}

/// To the agent, this is a reboot.
fn finish_search(from_backup: bool) {
    let Some(testbed) = unpack_work_directories("0.6.0/search.tar.gz", from_backup) else { return };
    let export = |prefix: &str| -> Vec<Value> {
        let ended = testbed.run(&["framework", "state", "export", "search", prefix, KEY], TIMEOUT);
        ended.stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    };
    let has_result = |trial: &Value| !trial["value"]["result"].is_null();

    let _master = testbed.start(&["master", KEY, "--work_dir=master"]);
    assert!(testbed.eventually(TIMEOUT, || export("trial/").len() == 16));
    let ended_before = Vec::from_iter(export("trial/").into_iter().filter(has_result));
    assert_eq!([ended_before.len(), export("mesos/request/").len(), export("mesos/checkpoint/").len()], [5, 11, 1]);

    let agent_dir = format!("--work_dir={}", testbed.path("agent").display());
    let resources = "--resources=cpus:0.55;mem:2048;disk:1000";
    let _agent = testbed.start(&["agent", KEY, "--master", MASTER, &agent_dir, "--hostname=node1", resources]);
    let program = Path::new(&testbed.mesos()).with_file_name("examples/search");
    let scheduler = testbed.launch(testbed.command_at(program, &[KEY, "--master", MASTER]));
    let has_ended = || export("trial/").into_iter().filter(has_result).count() == 16;
    assert!(testbed.eventually(TIMEOUT, has_ended), "{}", scheduler.stderr());

    // Each loss follows from the trial's stored input. A checkpoint that did not load would fail its trial.
    let trials = export("trial/");
    for trial in &trials {
        let rate = trial["value"]["parameters"]["rate"].as_f64().unwrap();
        let score = &trial["value"]["result"]["Ok"];
        let epochs = score["epochs"].as_i64().unwrap_or_else(|| panic!("{trial} has failed"));
        let expected = 9.0 * (1.0 - 2.0 * rate).powi(2 * epochs as i32);
        assert!((score["loss"].as_f64().unwrap() - expected).abs() < 1e-9, "{trial}");
    }
    assert!(ended_before.iter().all(|trial| trials.contains(trial)));
    let resumed = trials.iter().find(|trial| trial["key"] == "trial/4").unwrap();
    assert!(resumed["value"]["result"]["Ok"]["epochs"].as_i64() >= Some(15), "{resumed}");
}
