//! Dependencies, limits on failures, usage and uploads.

use mesos_executors::batch::protocol::{Cause, Details, Usage};

use super::*;

impl Rig {
    pub(super) fn fail_with(&mut self, slot: &TaskInfo, cause: Cause) {
        let item = self.take(slot, 1).remove(0);
        let usage = Usage { cpu: millis(1500), peak_memory: 200 << 20 };
        let details = Details { elapsed: secs(2), usage, cause: Some(cause) };
        let report = Report { results: vec![result(&item, 137)], ..Report::default() };
        let message = protocol::encode(&ToScheduler::DetailedReport(report, vec![details]));
        self.0.message(&slot.agent_id, &slot.executor_id(), &message);
    }

    fn post(&mut self, path: &str) -> u16 {
        self.call("POST", path, Value::Null).0
    }
}

fn upload(size: u64) -> Value {
    json!([{ "name": "a", "kind": "file", "content": format!("{:064}-{size}", 0) }])
}

#[test]
fn dependencies_on_each_result() {
    for (exit_code, states) in [(0, ["queued", "queued", "cancelled"]), (1, ["failed", "queued", "queued"])] {
        let mut rig = Rig::new();
        rig.submit(json!({}));
        for member in ["after", "after_any", "after_failure"] {
            rig.submit(json!({ member: [1] }));
        }
        rig.run(|_| exit_code);
        assert_eq!([2, 3, 4].map(|job| rig.state(job)), states);
    }
}

#[test]
fn retry_resumes_a_chain_but_no_cancelled_job() {
    let mut rig = Rig::new();
    rig.submit(json!({ "array": "1-4" }));
    rig.submit(json!({ "array": "2-4", "after_each": [1] }));
    rig.submit(json!({ "after": [2] }));
    rig.submit(json!({ "after": [1] }));
    rig.run(|index| u8::from(index == 3));
    assert_eq!(rig.run(|_| 0), [2, 4]);
    assert_eq!([2, 3, 4].map(|job| rig.state(job)), ["failed"; 3]);
    assert_eq!(rig.post("2/retry"), 409);
    assert_eq!([rig.post("4/cancel"), rig.post("1/retry")], [200, 200]);
    assert_eq!([2, 3, 4].map(|job| rig.state(job)), ["blocked", "blocked", "failed"]);
    assert_eq!([(); 3].map(|()| rig.run(|_| 0)), [[3], [3], [1]]);
    assert_eq!(rig.state(3), "succeeded");
}

#[test]
fn failed_retry_keeps_the_earlier_success() {
    let mut rig = Rig::new();
    rig.submit(json!({ "array": "1-2" }));
    rig.run(|_| 0);
    let success = rig.get("1/tasks/2");
    assert_eq!(rig.post("1/tasks/2/retry"), 200);
    rig.run(|_| 1);
    assert_ne!(rig.get("1/tasks/2")["sandbox"], success["sandbox"]);
    assert_eq!(rig.get("1/previous/tasks/2"), success);
}

#[test]
fn stored_previous_runs_open() {
    let page = r#""previous/1/0": {"bytes":[1,2,0,0,1,0,0,0,2,0,0,0,0,0,0,0]}, "last_job""#;
    let mut rig = open(&include_str!("../../fixtures/state-3.json").replace(r#""last_job""#, page));
    let task = rig.get("1/previous/tasks/1");
    assert_eq!([&task["state"], &task["sandbox"]["host"]], ["succeeded", "a"]);
}

#[test]
fn job_stops_at_its_limit_of_failures() {
    let mut rig = Rig::new();
    rig.submit(json!({ "array": "1-100", "max_failures": 2 }));
    assert_eq!(rig.run(|index| u8::from(index.is_multiple_of(3))).len(), 6);
    assert_eq!(rig.get("1")["message"], "it has reached its limit of 2 failed tasks");
    assert_eq!(rig.post("1/tasks/9-20/retry"), 200);
    assert_eq!(rig.run(|index| u8::from(index == 9)), Vec::from_iter(9..=20));
}

#[test]
fn executors_own_failure_uses_no_retry() {
    let mut rig = Rig::new();
    rig.submit(json!({}));
    let slots = rig.offer("a", 1);
    rig.fail_with(&slots[0], Cause::Executor);
    assert_eq!(rig.report(&slots[0], Report { wanted: 1, ..Report::default() }).release.len(), 1);
    rig.end(&slots, TaskState::Finished);
    assert_eq!(rig.run(|_| 0), [1]);
    assert_eq!(rig.get("1/tasks/1")["attempt"], 0);
}

#[test]
fn uploads_and_inputs_are_kept_while_they_are_needed() {
    let mut rig = Rig::new();
    let references = |rig: &Rig| rig.0.stored().bytes(mesos_protocol::uploads::REFERENCES_PREFIX).count();
    rig.submit(json!({ "uploads": upload(2 << 20), "collect": ["out"] }));
    rig.submit(json!({ "uploads": upload(100), "input_from": [1] }));
    assert_eq!(references(&rig), 2);
    rig.run(|_| 0);
    assert_eq!([rig.call("DELETE", "1", Value::Null).0, rig.post("1/tasks/1/retry")], [409, 409]);
    rig.run(|_| 0);
    assert_eq!(references(&rig), 1);
    assert_eq!(["1", "2"].map(|job| rig.call("DELETE", job, Value::Null).0), [204, 204]);
    assert_eq!(references(&rig), 0);
}

#[test]
fn format_2_opens_whole() {
    let mut new = Rig::new();
    new.submit(json!({ "array": "1-3%1", "uploads": upload(5), "collect": ["out/*"] }));
    new.submit(json!({ "array": "1-3", "after_each": [1], "input_from": [1] }));
    let slots = new.offer("a", 2);
    new.fail_with(&slots[0], Cause::Memory);
    new.post("1/tasks/3/cancel");
    for mut rig in [new, open(include_str!("../../fixtures/state-2.json"))] {
        let usage = json!({ "seconds": 2.0, "cpu_seconds": 1.5, "peak_mem": 200.0 });
        let task = rig.get("1/tasks/1");
        let job = rig.get("1");
        assert_eq!(json!([task["exceeded"], task["usage"], job["max_usage"]]), json!(["memory", usage, usage]));
        assert_eq!(json!([job["slots"], job["counts"]["cancelled"], job["spec"]["uploads"]]), json!([1, 1, upload(5)]));
        assert_eq!(rig.get("2")["message"], "waiting for the tasks of job 1");
    }
}

#[test]
fn only_an_ended_job_is_resized() {
    let mut rig = Rig::new();
    rig.submit(json!({}));
    assert_eq!(rig.call("POST", "1/resize", json!({ "mem": 512 })).0, 409);
    rig.run(|_| 1);
    assert_eq!([1, 512].map(|mem| rig.call("POST", "1/resize", json!({ "mem": mem })).0), [400, 200]);
    rig.post("1/retry");
    let memory = rig.offer("a", 1)[0].resources.scalar(&mesos_protocol::resources::Name::MEM);
    assert_eq!(memory.unwrap().as_f64(), 512.0);
}
