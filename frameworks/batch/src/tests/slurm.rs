//! What the commands of Slurm need: searches, start times, singletons, holds and requeues.

use super::*;
use crate::storage;

impl Rig {
    /// Each entry as `JOB_INDEX+COUNT STATE`.
    fn search(&mut self, mut search: Value) -> Vec<String> {
        let mut entries = Vec::new();
        loop {
            let (status, page) = self.0.call("POST", "/v1/jobs/search", search.clone());
            assert_eq!(status, 200, "{page}");
            for job in page["jobs"].as_array().unwrap() {
                for tasks in job["tasks"].as_array().unwrap() {
                    let state = tasks["first"]["state"].as_str().unwrap();
                    entries.push(format!("{}_{}+{} {state}", job["id"], tasks["first"]["index"], tasks["count"]));
                }
            }
            if page["next"].is_null() {
                return entries;
            }
            search["from"] = page["next"].clone();
        }
    }
}

#[test]
fn search_pages_results_and_sums_up_waiting_tasks() {
    let mut rig = Rig::new();
    rig.submit(json!({ "array": "1-6000", "name": "large" }));
    let slot = rig.offer("a", 1).remove(0);
    let mut items = rig.take(&slot, 1000);
    while !items.is_empty() {
        let results = items.iter().map(|item| result(item, 0)).collect();
        items = rig.report(&slot, Report { results, wanted: 1000, ..Report::default() }).items;
    }
    rig.end(&[slot], TaskState::Finished);
    rig.submit(json!({ "array": "1-1000000" }));
    assert_eq!(rig.call("POST", "2/tasks/5/cancel", Value::Null).0, 200);
    assert_eq!(rig.search(json!({})), ["2_1+4 waiting", "2_6+999995 waiting"]);
    assert_eq!(rig.search(json!({ "jobs": [2, 9], "ended_since": 0 })).len(), 3);
    let all = rig.search(json!({ "names": ["large"], "ended_since": 0 }));
    assert_eq!(all, Vec::from_iter((1..=6000).map(|index| format!("1_{index}+1 succeeded"))));
    assert!(rig.search(json!({ "submitters": ["other"] })).is_empty());
}

#[test]
fn job_waits_for_its_start_time_and_its_namesakes() {
    let mut rig = Rig::new();
    let start = rig.0.step().now().as_secs() + 60;
    rig.submit(json!({ "name": "a", "not_before": start }));
    rig.submit(json!({ "name": "a", "singleton": true }));
    rig.submit(json!({ "name": "a", "singleton": true }));
    rig.submit(json!({ "name": "b", "singleton": true }));
    assert_eq!(rig.call("POST", "2/cancel", Value::Null).0, 200);
    assert_eq!([1, 3, 4].map(|job| rig.state(job)), ["blocked", "blocked", "queued"]);
    rig.run(|_| 0);
    rig.0.advance(secs(61));
    assert_eq!([1, 3].map(|job| rig.state(job)), ["queued", "blocked"]);
    rig.run(|_| 1);
    assert_eq!(rig.state(3), "queued");
}

#[test]
fn release_brings_the_limit_back() {
    let mut rig = Rig::new();
    rig.submit(json!({ "array": "1-9%2" }));
    for (action, slots) in [("hold", 0), ("hold", 0), ("release", 2), ("release", 2)] {
        assert_eq!(rig.call("POST", &format!("1/{action}"), Value::Null).0, 200);
        assert_eq!(rig.0.step().wanted("1"), slots);
    }
}

#[test]
fn requeued_task_runs_again_only_after_it_has_stopped() {
    for ends_by_itself in [false, true] {
        let mut rig = Rig::new();
        rig.submit(json!({}));
        let slot = rig.offer("a", 1).remove(0);
        let item = rig.take(&slot, 1).remove(0);
        assert_eq!(rig.call("POST", "1/tasks/1/requeue", Value::Null).0, 200);
        assert!(rig.report(&slot, Report { running: vec![0], wanted: 1, ..Report::default() }).items.is_empty());
        assert!(
            rig.0.sent.iter().any(|(_, data)| protocol::decode::<ToExecutor>(data).unwrap() == ToExecutor::Cancel(vec![0]))
        );
        let (results, returned) = if ends_by_itself { (vec![result(&item, 255)], vec![]) } else { (vec![], vec![0]) };
        let again = rig.report(&slot, Report { results, returned, wanted: 1, ..Report::default() }).items.remove(0);
        assert_eq!(again.attempt, 1);
        rig.report(&slot, Report { results: vec![result(&again, 0)], ..Report::default() });
        rig.end(&[slot], TaskState::Finished);
        assert_eq!(rig.state(1), "succeeded");
    }
}

#[test]
fn task_that_may_run_only_once_fails_with_its_executor() {
    let mut rig = Rig::new();
    rig.submit(json!({ "array": "1-9", "at_most_once": true }));
    let slots = rig.offer("a", 1);
    assert_eq!(rig.take(&slots[0], 5).len(), 1);
    assert_eq!(rig.call("POST", "1/tasks/1/requeue", Value::Null).0, 409);
    rig.end(&slots, TaskState::Gone);
    assert_eq!(rig.search(json!({ "ended_since": 0 })), ["1_1+1 failed", "1_2+8 waiting"]);
    assert!(rig.get("1/tasks/1")["tail"].as_str().unwrap().contains("may run only once"));
}

#[test]
fn token_covers_only_jobs_with_the_same_submitter_role_and_user() {
    let mut rig = Rig::new();
    rig.submit(json!({ "user": "www", "env": { "MESOS_SBATCH_DIRECTORY": "/" } }));
    let slot = rig.offer("a", 1).remove(0);
    for (role, user) in [("*", "www"), ("ops", "www"), ("*", "root")] {
        rig.submit(json!({ "role": role, "user": user }));
    }
    let mut of_eve = Request::post("/v1/jobs", &json!({ "command": "true", "user": "www" }));
    of_eve.principal = Some(libprocess::http::Principal { value: Some("eve".to_owned()), claims: BTreeMap::new() });
    assert_eq!(rig.0.request(&of_eve, &Approver::default()).status, 201);

    assert_eq!(rig.call_from(&slot, "POST", "search", &json!({})).1["jobs"].as_array().unwrap().len(), 2);
    for job in 3..=5 {
        assert_eq!(rig.call_from(&slot, "POST", &format!("{job}/cancel"), &Value::Null).0, 404);
        assert_eq!(rig.call_from(&slot, "POST", "", &json!({ "command": "true", "after": [job] })).0, 404);
    }
    assert_eq!(rig.call_from(&slot, "GET", "", &Value::Null).0, 404);
    assert_eq!(rig.call_from(&slot, "POST", "2/cancel", &Value::Null).0, 200);
    assert_eq!(rig.call_from(&slot, "POST", "", &json!({ "command": "true", "user": "root" })).0, 403);
    assert_eq!(rig.call_from(&slot, "POST", "", &json!({ "command": "true", "role": "ops" })).0, 403);
    let (_, job) = rig.call_from(&slot, "POST", "", &json!({ "command": "true" }));
    assert_eq!(json!([job["role"], job["spec"]["user"], job["submitter"]]), json!(["*", "www", "www"]));
}

#[test]
fn job_waits_for_single_tasks_and_resumes_with_them() {
    let mut rig = Rig::new();
    rig.submit(json!({ "array": "1-3" }));
    let slot = rig.offer("a", 1).remove(0);
    for (member, indexes) in [("after", "1"), ("after", "1-2"), ("after_failure", "2"), ("after_any", "2-3")] {
        rig.submit(json!({ member: [1], "after_tasks": [{ "job": 1, "indexes": indexes }] }));
    }
    for exit_code in [0, 1] {
        let results = vec![result(&rig.take(&slot, 1)[0], exit_code)];
        rig.report(&slot, Report { results, ..Report::default() });
    }
    assert_eq!([2, 3, 4, 5].map(|job| rig.state(job)), ["queued", "failed", "queued", "blocked"]);
    assert_eq!(rig.call("POST", "1/tasks/2/requeue", Value::Null).0, 200);
    assert_eq!(rig.state(3), "blocked");
    let unknown = json!({ "command": "true", "after": [1], "after_tasks": [{ "job": 1, "indexes": "4" }] });
    assert_eq!(rig.call("POST", "", unknown).0, 400);
}

#[test]
fn dependent_waits_until_a_cancelled_task_has_stopped() {
    let mut rig = Rig::new();
    rig.submit(json!({ "array": "1-2" }));
    let slot = rig.offer("a", 1).remove(0);
    rig.take(&slot, 1);
    rig.submit(json!({ "after_any": [1], "after_tasks": [{ "job": 1, "indexes": "1" }] }));
    assert_eq!(rig.call("POST", "1/tasks/1/cancel", Value::Null).0, 200);
    assert_eq!(rig.state(2), "blocked");
    rig.report(&slot, Report { running: vec![0], ..Report::default() });
    assert_eq!(rig.state(2), "blocked");
    rig.report(&slot, Report { returned: vec![0], ..Report::default() });
    assert_eq!(rig.state(2), "queued");
}

#[test]
fn stored_job_with_all_of_these_opens() {
    let stored: BTreeMap<String, Value> = serde_json::from_str(include_str!("../../fixtures/slurm-3.json")).unwrap();
    let entries = stored.into_iter().map(|(key, value)| Entry::new(key, value.to_string().into_bytes().into(), 1));
    let settings: Settings = mesos_protocol::flags::unsaid();
    let mut rig = Rig(Harness::load(settings, Config::default(), entries.collect()).unwrap());
    assert_eq!(rig.get("1")["message"], "waiting until 2100-01-01T00:00:00Z");
    assert_eq!(rig.call("POST", "1/release", Value::Null).1["spec"]["max_running"], 2);
    assert_eq!(rig.get("2")["spec"]["after_tasks"], json!([{ "job": 1, "indexes": "2" }]));
    assert_eq!(rig.get("2")["spec"]["mail"]["on"], json!(["end", "time_limit"]));
}

#[test]
fn job_never_gets_the_id_of_a_task() {
    let mut rig = Rig::new();
    rig.submit(json!({ "array": "0-2" }));
    rig.0.apply(|_, step| storage::put(step, storage::LAST_JOB, &9_999_999));
    rig.0.fail_over();
    assert_eq!(rig.call("POST", "", json!({ "command": "true" })).1["id"], 10_000_003);
}
