use mesos_protocol::task::VariableValue;

use super::*;

#[test]
fn schedule_retries_and_never_overlaps() {
    let mut rig = Rig::new("");
    rig.request(json!({ "requestType": "SCHEDULED", "schedule": "*/5 * * * 0-7", "numRetriesOnFailure": 1 }));
    rig.deploy("v1", json!({}));
    rig.0.advance(secs(299));
    assert_eq!(rig.launch("a"), []);
    rig.0.fail_over();
    rig.0.advance(secs(1));
    let first = rig.start("a");
    assert_eq!(rig.call("POST", "requests/request/app/run", Value::Null).0, 409);
    rig.0.advance(secs(400));
    assert_eq!(rig.launch("a"), []);
    rig.0.update(&first[0], TaskState::Failed);
    let retry = rig.start("a");
    rig.0.update(&retry[0], TaskState::Failed);
    assert_eq!(rig.launch("a"), []);
    assert_eq!(rig.get("tasks/scheduled/ids")[0]["nextRunAt"], 1_767_225_600_000_u64 + 900_000);
}

#[test]
fn exhausted_schedule_and_single_run_finish() {
    let once = json!({ "requestType": "SCHEDULED", "quartzSchedule": "5 0 0 ? 1 5#1 2026" });
    for request in [once, json!({ "requestType": "RUN_ONCE" })] {
        let mut rig = Rig::new("");
        rig.request(request);
        rig.deploy("v1", json!({}));
        rig.0.advance(secs(5));
        let tasks = rig.start("a");
        rig.0.update(&tasks[0], TaskState::Finished);
        rig.0.fail_over();
        assert_eq!((rig.launch("a"), rig.state()), (vec![], json!("FINISHED")));
    }
}

#[test]
fn on_demand_runs_obey_their_limits() {
    let mut rig = Rig::new("");
    rig.request(json!({ "requestType": "ON_DEMAND", "instances": 2, "taskExecutionTimeLimitMillis": 9000 }));
    assert_eq!(rig.call("POST", "requests/request/app/run", Value::Null).0, 409);
    rig.deploy("v1", json!({}));
    for id in ["a", "b", "c", "d"] {
        rig.act("POST", "run", json!({ "runId": id }));
    }
    let running = rig.start("a");
    assert_eq!(running.len(), 2);
    let last = rig.get("track/run/app/d")["pendingTaskId"]["id"].take();
    rig.ok("DELETE", &format!("tasks/scheduled/task/{}", last.as_str().unwrap()), Value::Null);
    rig.0.advance(secs(9));
    assert_eq!(rig.reap(), running);
    assert_eq!(rig.launch("a").len(), 1);
    assert_eq!(rig.get("track/run/app/a")["failed"], true);
}

#[test]
fn run_is_at_most_30_days_ahead() {
    let mut rig = Rig::new("");
    rig.request(json!({ "requestType": "ON_DEMAND" }));
    let limit = 1_767_225_600_000_u64 + 30 * 24 * 3600 * 1000;
    rig.deploy("v1", json!({ "runImmediately": { "runAt": limit } }));
    let run = json!({ "runAt": limit + 1 });
    let deploy_with_run = json!({ "deploy": deploy("v2", json!({ "runImmediately": run })) });
    for (path, body) in [("requests/request/app/run", run), ("deploys", deploy_with_run)] {
        let (status, message) = rig.call("POST", path, body);
        assert!(status == 400 && message.as_str().unwrap().contains("30 days"), "{path}: {status} {message}");
    }
    assert_eq!(rig.get("tasks/scheduled/ids")[0]["nextRunAt"], limit);
}

#[test]
fn arguments_stay_text_and_later_variables_win() {
    let mut rig = Rig::new("");
    rig.request(json!({ "requestType": "ON_DEMAND" }));
    rig.deploy(
        "v1",
        json!({ "shell": true, "env": { "A": "1", "B": "1", "C": "1" }, "taskEnv": { "1": { "B": "2", "C": "2" } } }),
    );
    rig.act(
        "POST",
        "run",
        json!({ "commandLineArgs": ["it's; $x"], "envOverrides": { "C": "3" }, "runAsUserOverride": "eve" }),
    );
    let command = rig.0.offer("a", PLENTY).remove(0).command.unwrap();
    assert_eq!((command.value.as_deref(), command.user.as_deref()), (Some(r"serve 'it'\''s; $x'"), Some("eve")));
    for (name, value) in [("A", "1"), ("B", "2"), ("C", "3"), ("INSTANCE_NO", "1"), ("TASK_REQUEST_ID", "app")] {
        let found = command.environment.iter().find(|variable| variable.name == name).unwrap();
        assert_eq!(found.value, VariableValue::Plain(value.into()), "{name}");
    }
}

#[test]
fn recurrence_counts_from_when_it_was_set() {
    let mut rig = Rig::new("");
    let request =
        json!({ "requestType": "SCHEDULED", "scheduleType": "RFC5545", "schedule": "FREQ=MINUTELY;INTERVAL=7;COUNT=3" });
    rig.0.advance(secs(60));
    rig.request(request.clone());
    rig.deploy("v1", json!({}));
    for _ in 0..2 {
        rig.0.advance(secs(419));
        rig.request(with(request.clone(), json!({ "owners": [rig.0.launched.len().to_string()] })));
        rig.0.fail_over();
        assert_eq!(rig.launch("a"), []);
        rig.0.advance(secs(1));
        let tasks = rig.start("a");
        rig.0.update(&tasks[0], TaskState::Finished);
    }
    assert_eq!(rig.state(), "FINISHED");
}

#[test]
fn a_run_stored_before_its_request_is_not_overwritten() {
    let mut rig = Rig::new("");
    rig.request(json!({ "requestType": "ON_DEMAND" }));
    rig.deploy("v1", json!({}));
    let earlier_record: Value = rig.0.stored().get("request/app").unwrap().unwrap();
    rig.act("POST", "run", Value::Null);
    let mut stored: BTreeMap<String, Value> = rig.0.stored().list("").unwrap();
    stored.insert("request/app".to_owned(), earlier_record);

    let mut rig = Rig::load("", stored);
    rig.act("POST", "run", Value::Null);
    assert_eq!(rig.launch("a").len(), 2);
}
