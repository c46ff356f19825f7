//! Typed tasks in real processes. The simulator's generated stories cover the other faults.

use std::io::Write;

use mesos_conformance::Program;

use super::*;

struct Scheduler {
    program: Program,
    url: String,
    client: http::Client,
}

impl Scheduler {
    fn start(cluster: &Local, path: PathBuf) -> Scheduler {
        let port = ports::free().to_string();
        let flags = ["--master", &cluster.master, "--port", &port, "--lease_ttl", "3secs"];
        let program = cluster.testbed.launch(cluster.testbed.command_at(path, &flags));
        Scheduler { program, url: format!("http://127.0.0.1:{port}"), client: http::Client::start().unwrap() }
    }

    /// Repeats the request until a leader has accepted it.
    fn call(&self, cluster: &Local, request: http::Request) -> Value {
        let mut body = None;
        let is_accepted = cluster.testbed.eventually(TIMEOUT, || {
            let response = wait(self.client.request(&self.url, request.clone(), TIMEOUT)).ok();
            body = response.filter(|response| response.is_success()).map(|response| response.body);
            body.is_some()
        });
        assert!(is_accepted, "{}", self.program.stderr());
        serde_json::from_slice(&body.unwrap()).unwrap()
    }

    fn wait_for(&self, cluster: &Local, path: &str, holds: impl Fn(&Value) -> bool) -> Value {
        let read = || self.call(cluster, http::Request::get(path));
        assert!(cluster.testbed.eventually(TIMEOUT, || holds(&read())), "{}\n{}", read(), self.program.stderr());
        read()
    }
}

fn executors(cluster: &Local) -> Vec<String> {
    let listing: Value = serde_json::from_str(&cluster.expect("frameworks --json", 0, &[])).unwrap();
    let frameworks = listing["frameworks"].as_array().unwrap().iter();
    let executors = frameworks.flat_map(|framework| framework["executors"].as_array().unwrap());
    executors.map(|executor| executor["executor_id"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn generated_stack_runs_a_search_through_an_upgrade_and_is_removed() {
    let cluster = Local::start(2, &["--with=services", "--services_port=0", "--resources=cpus:1.5;mem:2048"]);
    let testbed = &cluster.testbed;
    cluster.expect("new framework tune", 0, &["cd tune"]);
    // The crate has the example's sources. `tests/new-framework` compiles it.
    let path = testbed.path("tune/target/release/mesos-tune");
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::copy(example(testbed, "search"), &path).unwrap();
    cluster.expect("service up tune/tune.yaml --wait", 0, &["2/2 ready"]);
    cluster.expect("call tune", 0, &["Start", "total=", "Summary"]);
    cluster.expect("call tune Start total=20000", 0, &["at most 10000"]);
    cluster.expect("call tune Start total=200", 0, &[r#"{"Ok":null}"#]);
    let ended = || {
        let summary = serde_json::from_str::<Value>(&cluster.start_command("call tune Summary").wait(TIMEOUT).stdout);
        summary.ok().and_then(|summary| summary["ended"].as_u64()).unwrap_or(0)
    };
    assert!(testbed.eventually(TIMEOUT, || ended() > 0));
    cluster.expect("mailbox tune", 0, &["search@"]);
    cluster.expect("mailbox tune/election", 0, &["election@"]);
    cluster.expect("mailbox services", 0, &["services@"]);
    let old_executor = executors(&cluster).remove(0);

    // Another checksum makes it another build.
    fs::File::options().append(true).open(&path).unwrap().write_all(b"2").unwrap();
    cluster.expect("service up tune/tune.yaml --wait", 0, &["2/2 ready"]);
    cluster.expect("call tune Start total=250", 0, &[r#"{"Ok":null}"#]);
    assert!(testbed.eventually(TIMEOUT, || ended() == 250));
    let export = cluster.expect("framework state export tune trial/", 0, &[]);
    let trials = Vec::from_iter(export.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()["value"].take()));
    assert_eq!(trials.len(), 250);
    for trial in &trials {
        let (rate, score) = (trial["parameters"]["rate"].as_f64().unwrap(), &trial["result"]["Ok"]);
        let expected = 9.0 * (1.0 - 2.0 * rate).powi(2 * score["epochs"].as_i64().expect("it has a score") as i32);
        assert!((score["loss"].as_f64().unwrap() - expected).abs() < 1e-9, "{trial}");
    }
    assert!(trials.iter().any(|trial| trial["result"]["Ok"]["epochs"] != 20), "no trial was stopped early");
    assert!(testbed.eventually(TIMEOUT, || !executors(&cluster).contains(&old_executor)));

    cluster.expect("framework remove tune", 1, &["--destroy-data"]);
    cluster.expect("remove tune", 0, &["tune is removed"]);
    assert!(!cluster.expect("frameworks", 0, &[]).contains("tune"));
    cluster.expect("service up tune/tune.yaml --wait", 0, &["2/2 ready"]);
    assert!(testbed.eventually(TIMEOUT, || ended() == 250));
    cluster.expect("remove tune --destroy-data", 0, &["tune is removed"]);
    cluster.expect("framework state list tune", 1, &["nothing is stored under tune"]);
    assert!(!cluster.expect("service list", 0, &[]).contains("tune"));
    assert!(executors(&cluster).is_empty());
}

#[test]
fn blocked_and_aborted_tasks_spare_their_neighbours() {
    let cluster = Local::start(1, &[]);
    let testbed = &cluster.testbed;
    let scheduler = Scheduler::start(&cluster, example(testbed, "typed-faults"));
    let submit = |name: &str, job: Value| scheduler.call(&cluster, http::Request::post(&format!("/jobs/{name}"), &job));
    let start_blocking = |name: &str, file: &str| {
        submit(name, json!({ "Block": testbed.path(file) }));
        let logs = || cluster.start_command(&format!("logs --stderr {name}")).wait(TIMEOUT);
        assert!(testbed.eventually(TIMEOUT, || logs().stdout.contains("blocking on purpose")), "{:?}", logs());
    };

    start_blocking("stuck", "never");
    start_blocking("first", "done");
    cluster.expect("kill stuck", 0, &[]);
    scheduler.wait_for(&cluster, "/jobs", |jobs| jobs["stuck"]["Err"] == "it was killed");

    start_blocking("second", "done");
    submit("aborts", json!("Abort"));
    let jobs = scheduler.wait_for(&cluster, "/jobs", |jobs| !jobs["aborts"].is_null());
    assert!(jobs["aborts"]["Err"].as_str().unwrap().contains("Executor terminated"), "{jobs}");

    fs::write(testbed.path("done"), "").unwrap();
    let jobs = scheduler.wait_for(&cluster, "/jobs", |jobs| jobs.as_object().unwrap().len() == 4);
    let [first, second] = ["first", "second"].map(|name| jobs[name]["Ok"].as_u64().unwrap_or_else(|| panic!("{jobs}")));
    assert_ne!(first, second, "they have not run separately");
    assert!(testbed.eventually(TIMEOUT, || executors(&cluster).is_empty()));
}

#[test]
fn row_that_stops_every_leader_can_be_deleted() {
    let cluster = Local::start(1, &[]);
    let program = example(&cluster.testbed, "typed-faults");
    let scheduler = Scheduler::start(&cluster, program.clone());
    scheduler.call(&cluster, http::Request::post("/jobs/damaged", &()));
    let line = format!(r#"{{"key":"result/damaged","value":{}}}"#, u128::MAX);
    cluster.expect("framework state list faults", 0, &["result/damaged", "framework_id"]);
    cluster.expect("framework state show faults result/damaged", 0, &[&u128::MAX.to_string()]);
    cluster.expect("framework state export faults", 0, &[&line, r#"{"key":"framework_id","base64":"#]);
    cluster.expect("framework state list fualts", 1, &["nothing is stored under fualts"]);
    cluster.expect("framework state show faults other", 1, &["has no key other"]);
    cluster.expect("framework state delete faults mesos/format", 1, &["would misread"]);
    cluster.expect("framework state delete faults result/damaged", 1, &["faults is running"]);

    scheduler.program.signal(Signal::SIGKILL);
    let failing = Scheduler::start(&cluster, program.clone());
    assert!(cluster.testbed.eventually(TIMEOUT, || failing.program.stderr().contains("mesos framework state delete")));
    cluster.expect("framework state delete faults result/damaged", 0, &[&line]);
    let repaired = Scheduler::start(&cluster, program);
    assert_eq!(repaired.call(&cluster, http::Request::get("/jobs")), json!({}));
}
