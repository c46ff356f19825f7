//! Drives the scheduler through its API and the executors' protocol. It fails over after every step.

mod control;
mod failover;
mod images;
mod retention;
mod scheduling;
mod slurm;
mod stories;

use std::collections::BTreeMap;

use libprocess::http::Request;
use mesos_driver::{access::Approver, state::Entry};
use mesos_executors::batch::{
    calls,
    protocol::{self, Item, ItemResult, Reply, Report, ToExecutor, ToScheduler},
};
use mesos_framework::{Settings, prelude::*, testing::Harness};
use mesos_protocol::{messages::state::MAX_NAMESPACE_BYTES, task::TaskInfo};
use serde_json::{Value, json};

use crate::{Batch, Config, model::INPUT_PART_BYTES};

struct Rig(Harness<Batch>);

impl Rig {
    fn new() -> Rig {
        Rig(Harness::new(Config::default()))
    }

    fn call(&mut self, method: &str, path: &str, body: Value) -> (u16, Value) {
        let response = self.0.call(method, &format!("/v1/jobs/{path}"), body);
        self.0.fail_over();
        response
    }

    /// Calls with the token of a slot's job.
    fn call_from(&mut self, slot: &TaskInfo, method: &str, path: &str, body: &Value) -> (u16, Value) {
        let body = body.to_string().into_bytes().into();
        let call = calls::Call { method: method.to_owned(), path: format!("/v1/jobs/{path}"), query: BTreeMap::new(), body };
        self.0.sent.clear();
        self.0.message(&slot.agent_id, &slot.executor_id(), &protocol::encode(&ToScheduler::Call(7, call)));
        let answer = self.0.sent.iter().find_map(|(_, data)| match protocol::decode(data).unwrap() {
            ToExecutor::Inputs(7, answer) => Some(protocol::decode::<calls::Answer>(&answer.unwrap()).unwrap()),
            _ => None,
        });
        let calls::Answer { status, body } = answer.unwrap();
        (status, serde_json::from_slice(&body).unwrap())
    }

    fn get(&mut self, path: &str) -> Value {
        self.0.call("GET", &format!("/v1/jobs/{path}"), Value::Null).1
    }

    fn submit(&mut self, mut spec: Value) {
        spec["command"] = "true".into();
        self.0.advance(millis(1));
        let (status, job) = self.call("POST", "", spec);
        assert_eq!(status, 201, "{job}");
    }

    fn upload(&mut self, job: u64, part: usize, bytes: &[u8]) -> u16 {
        let request =
            Request { method: "PUT".into(), body: bytes.to_vec(), ..Request::get(&format!("/v1/jobs/{job}/input/{part}")) };
        self.0.request(&request, &Approver::default()).status
    }

    /// Returns the running slots.
    fn offer(&mut self, host: &str, cpus: u32) -> Vec<TaskInfo> {
        let slots = self.0.offer(host, &format!("cpus:{cpus};mem:8192;ports:[31000-31009]"));
        for slot in &slots {
            self.0.update(&slot.task_id, TaskState::Running);
        }
        slots
    }

    fn report(&mut self, slot: &TaskInfo, report: Report) -> Reply {
        self.0.sent.clear();
        self.0.message(&slot.agent_id, &slot.executor_id(), &protocol::encode(&ToScheduler::Report(report)));
        let reply = self.0.sent.iter().find_map(|(_, data)| match protocol::decode(data).unwrap() {
            ToExecutor::Reply(reply) => Some(reply),
            _ => None,
        });
        reply.unwrap()
    }

    fn take(&mut self, slot: &TaskInfo, wanted: u32) -> Vec<Item> {
        self.report(slot, Report { wanted, ..Report::default() }).items
    }

    fn end(&mut self, slots: &[TaskInfo], state: TaskState) {
        for slot in slots {
            self.0.update(&slot.task_id, state);
        }
        self.0.fail_over();
    }

    /// Runs what is queued in one slot, and returns the indexes. Those for which `exit_code` is not 0 fail.
    fn run(&mut self, exit_code: impl Fn(u64) -> u8) -> Vec<u64> {
        let (slots, mut indexes) = (self.offer("a", 1), Vec::new());
        let mut items = self.take(&slots[0], 3);
        while !items.is_empty() {
            self.0.fail_over();
            let index = |item: &Item| variable(item, "MESOS_ARRAY_INDEX").parse::<u64>().unwrap();
            indexes.extend(items.iter().map(index));
            let results = items.iter().map(|item| result(item, exit_code(index(item)))).collect();
            items = self.report(&slots[0], Report { results, wanted: 3, ..Report::default() }).items;
        }
        self.end(&slots, TaskState::Finished);
        indexes
    }

    fn state(&mut self, job: u64) -> Value {
        self.get(&job.to_string())["state"].clone()
    }
}

fn variable<'a>(item: &'a Item, name: &str) -> &'a str {
    &item.environment.iter().find(|(known, _)| known == name).unwrap().1
}

fn result(item: &Item, exit_code: u8) -> ItemResult {
    let tail = if exit_code == 0 { "" } else { "broken" }.to_owned();
    ItemResult { position: item.position, attempt: item.attempt, exit_code, timed_out: false, tail }
}

#[test]
fn retry_reruns_only_the_failed_tasks() {
    let mut rig = Rig::new();
    rig.submit(json!({ "array": "10-50:10", "retries": 1 }));
    let mut ran = rig.run(|index| if index == 30 { 7 } else { 0 });
    ran.sort();
    assert_eq!(ran, [10, 20, 30, 30, 40, 50]);
    assert_eq!(rig.get("1")["message"], "1 of 5 tasks failed");
    let failed = &rig.get("1/tasks?state=failed")["tasks"][0];
    let shown = json!([failed["index"], failed["exit_code"], failed["attempt"], failed["tail"], failed["sandbox"]["host"]]);
    assert_eq!(shown, json!([30, 7, 1, "broken", "a"]));
    assert_eq!(rig.call("POST", "1/retry", Value::Null).0, 200);
    assert_eq!(rig.run(|_| 0), [30]);
    assert_eq!(rig.state(1), "succeeded");
    assert_eq!(rig.call("DELETE", "1", Value::Null).0, 204);
    assert_eq!(Vec::from_iter(rig.0.stored().bytes("").map(|(key, _)| key)), ["format", "last_job", "mesos/format"]);
}

#[test]
fn lost_replies_repeat_no_task_and_a_lost_agent_only_its_unreported_ones() {
    let mut rig = Rig::new();
    rig.submit(json!({ "array": "1-100" }));
    let slots = rig.offer("a", 2);
    assert_eq!((slots.len(), slots[0].executor_id()), (2, slots[1].executor_id()));
    let items = rig.take(&slots[0], 4);
    rig.0.fail_over();
    assert_eq!(rig.take(&slots[0], 0), items, "the reply was lost");
    let report = Report { results: vec![result(&items[0], 0)], running: vec![1, 2], queued: vec![3], ..Report::default() };
    for _ in 0..2 {
        assert_eq!(rig.report(&slots[0], report.clone()).items, []);
    }
    let counts = json!({ "total": 100, "waiting": 97, "running": 2, "succeeded": 1, "failed": 0, "cancelled": 0 });
    assert_eq!(rig.get("1")["counts"], counts);
    rig.end(&slots, TaskState::Unreachable);
    assert_eq!(rig.run(|_| 0), Vec::from_iter(2..=100));
}

#[test]
fn dependents_wait_fail_and_can_be_retried() {
    let mut rig = Rig::new();
    rig.submit(json!({}));
    rig.submit(json!({ "after": [1] }));
    rig.submit(json!({ "after": [1, 2] }));
    assert_eq!(rig.get("3")["message"], "waiting for job 1, 2");
    rig.run(|_| 1);
    assert_eq!([rig.state(2), rig.state(3)], ["failed", "failed"]);
    assert_eq!(rig.call("POST", "2/retry", Value::Null).0, 409);
    for job in 1..=3 {
        assert_eq!(rig.call("POST", &format!("{job}/retry"), Value::Null).0, 200);
    }
    for job in 1..=3 {
        assert_eq!(rig.state(job), "queued");
        rig.run(|_| 0);
    }
    assert_eq!(rig.state(3), "succeeded");
}

#[test]
fn gang_starts_together_and_one_failure_ends_the_rest() {
    let mut rig = Rig::new();
    rig.submit(json!({ "gang": 3, "retries": 1 }));
    for attempt in 0..2 {
        assert!(rig.offer("a", 2).is_empty());
        let slots = rig.offer("b", 1);
        let early = rig.report(&slots[0], Report { wanted: 2, ..Report::default() });
        assert!(early.items.is_empty() && !early.is_exhausted, "the other executor is not ready");
        let last = rig.take(&slots[2], 1).remove(0);
        rig.0.fail_over();
        let first = rig.take(&slots[0], 2);
        let names = ["RANK", "WORLD_SIZE", "LOCAL_RANK", "LOCAL_WORLD_SIZE", "MASTER_ADDR", "MESOS_TASK_ATTEMPT"];
        assert_eq!(names.map(|name| variable(&first[1], name)).join(" "), format!("1 3 1 2 a {attempt}"));
        assert_eq!(names.map(|name| variable(&last, name)).join(" "), format!("2 3 0 1 a {attempt}"));
        assert_eq!(variable(&last, "MASTER_PORT"), variable(&first[0], "MASTER_PORT"));
        rig.report(&slots[2], Report { results: vec![result(&last, 3)], ..Report::default() });
        assert!(slots.iter().all(|slot| rig.0.killed.contains(&slot.task_id)));
        rig.end(&slots, TaskState::Killed);
    }
    let job = rig.get("1");
    assert_eq!(
        json!([job["state"], job["message"], job["counts"]["cancelled"]]),
        json!(["failed", "rank 2 exited with status 3", 2])
    );
}

#[test]
fn second_user_gets_slots_released_and_its_own_executor() {
    let mut rig = Rig::new();
    rig.submit(json!({ "array": "1-1000", "user": "first" }));
    let slots = rig.offer("a", 4);
    rig.submit(json!({ "array": "1-1000", "user": "second" }));
    rig.0.advance(secs(1));
    let release = rig.report(&slots[0], Report::default()).release;
    assert_eq!(release.len(), 2);
    for slot in &release {
        rig.0.update(slot, TaskState::Finished);
    }
    let new = rig.offer("a", 2);
    assert_eq!(Vec::from_iter(new.iter().map(|slot| slot.name.as_str())), ["true (job 2)"; 2]);
    assert_ne!(new[0].executor_id(), slots[0].executor_id());
}

#[test]
fn job_fails_when_its_executors_keep_failing() {
    let mut rig = Rig::new();
    rig.submit(json!({ "array": "1-10", "fetch": ["/missing"] }));
    for _ in 0..5 {
        for slot in rig.0.offer("a", "cpus:2;mem:1024") {
            let failed = TaskStatus::new(slot.task_id, TaskState::Failed, mesos_protocol::status::Source::Agent);
            rig.0.status(&failed.message("cannot fetch /missing"));
        }
        assert_eq!(rig.0.step().wanted("1"), 0);
        rig.0.advance(secs(5));
    }
    assert_eq!(rig.get("1")["message"], "its executors keep failing; the last with TASK_FAILED on a: cannot fetch /missing");
    assert_eq!(rig.state(1), "failed");
}

#[test]
fn task_over_an_isolators_limit_uses_its_retries() {
    let mut rig = Rig::new();
    rig.submit(json!({ "retries": 1 }));
    for attempt in 0..2 {
        let slot = rig.offer("a", 1).remove(0);
        assert_eq!(rig.take(&slot, 1)[0].attempt, attempt);
        let mut failed = TaskStatus::new(slot.task_id, TaskState::Failed, mesos_protocol::status::Source::Agent);
        failed.reason = Some(mesos_protocol::status::Reason::ContainerLimitation);
        rig.0.status(&failed.message("too many files"));
        rig.0.advance(secs(5));
    }
    assert_eq!(rig.state(1), "failed");
    assert!(rig.get("1/tasks").to_string().contains("too many files"), "{}", rig.get("1/tasks"));
}

#[test]
fn invalid_and_repeated_requests() {
    let mut rig = Rig::new();
    for (spec, cause) in [
        (json!({ "command": "true", "aray": "1-2" }), "unknown field `aray`"),
        (json!({ "command": " " }), "/command"),
        (json!({ "command": "true", "array": "1-2", "gang": 2 }), "/array"),
        (json!({ "command": "true", "after": [9] }), "there is no job 9"),
        (json!({ "command": "true", "constraints": [["hostname", "UNIQUE"]] }), "only a gang"),
        (json!({ "command": "true", "input": { "files": [{ "name": "../a", "size": 1 }] } }), "without a directory"),
        (json!({ "command": "true", "input": { "lines": 1, "line_bytes": 1 << 26 } }), "at most 48 MiB"),
    ] {
        let (status, error) = rig.call("POST", "", spec);
        assert!(status == 400 && error["message"].as_str().unwrap().contains(cause), "{error}");
    }
    let spec = json!({ "command": "true", "token": "t", "input": { "lines": 2, "line_bytes": 4 } });
    assert_eq!([rig.call("POST", "", spec.clone()).0, rig.call("POST", "", spec).0], [201, 200]);
    assert_eq!([rig.upload(1, 1, b"a\nb\n"), rig.upload(1, 0, b"a\nb\n"), rig.upload(1, 0, b"a\nb\n")], [400, 200, 200]);
    assert_eq!(rig.get("1/tasks/2")["line"], "b");

    rig.submit(json!({ "input": { "lines": 2, "line_bytes": 4 } }));
    rig.submit(json!({ "input": { "lines": 2, "line_bytes": 4 } }));
    assert_eq!(rig.upload(2, 0, b"abc\n"), 400);
    rig.0.advance(mins(10));
    assert_eq!([rig.state(1), rig.state(2), rig.state(3)], ["queued", "failed", "failed"]);
    assert_eq!(rig.call("POST", "3/retry", Value::Null).0, 409);
}

#[test]
fn million_lines_fit_the_store_and_a_second_million_is_refused() {
    let mut rig = Rig::new();
    let text: String = (0..1_000_000).map(|line| format!("{line:040}\n")).collect();
    let spec = json!({ "command": "true", "input": { "lines": 1_000_000, "line_bytes": text.len() } });
    rig.submit(spec.clone());
    assert_eq!(rig.0.call("POST", "/v1/jobs", spec).0, 507, "the first job has reserved its space");
    for (part, bytes) in text.as_bytes().chunks(INPUT_PART_BYTES).enumerate() {
        assert_eq!(rig.upload(1, part, bytes), 200);
    }
    assert_eq!(rig.get("1/tasks/1000000")["line"], format!("{:040}", 999_999));
    let stored: usize = rig.0.stored().bytes("").map(|(key, value)| key.len() + value.len() + 64).sum();
    assert!(stored + rig.0.framework().jobs[&1].reserved_bytes() < MAX_NAMESPACE_BYTES);
}

/// The fixture has each value as JSON, or a binary one as `{"bytes": […]}`.
fn open(fixture: &str) -> Rig {
    let fixture: BTreeMap<String, Value> = serde_json::from_str(fixture).unwrap();
    let entry = |(key, value): (String, Value)| {
        let bytes =
            serde_json::from_value::<Vec<u8>>(value["bytes"].clone()).unwrap_or_else(|_| value.to_string().into_bytes());
        Entry::new(key, bytes.into(), 1)
    };
    Rig(Harness::load(Settings::default(), Config::default(), fixture.into_iter().map(entry).collect()).unwrap())
}

#[test]
fn format_1_opens_whole() {
    let mut rig = open(include_str!("../fixtures/state-1.json"));
    assert_eq!([rig.state(1), rig.state(2), rig.state(3)], ["failed", "running", "blocked"]);
    let failed = rig.get("1/tasks/2");
    assert_eq!(json!([failed["line"], failed["exit_code"], failed["tail"]]), json!(["b", 7, "broken"]));
    assert_eq!((&rig.get("2")["slots"], &rig.get("2/tasks/1")["sandbox"]["host"]), (&json!(2), &json!("a")));
}
