//! Drives the jobs through the API. They are reloaded from their writes after every step, as after a leader change.

use std::sync::Mutex;

use mesos_driver::{prelude::*, state::Entry};
use mesos_framework::testing::Harness;
use serde_json::{Value, json};

use super::*;
use crate::{job::name_of_task, time::Millis};

/// When the harness starts: 2026-01-01T00:00:00Z.
const START: Millis = 1_767_225_600_000;

struct Rig {
    harness: Harness<Jobs>,
    subjects: Arc<Mutex<Vec<String>>>,
    /// Whether the leader changes after every step.
    fails_over: bool,
}

impl Rig {
    fn new(flags: &str) -> Rig {
        let config: Config = mesos_protocol::flags::read(flags).unwrap();
        let harness = Harness::load(config.settings(), config, Snapshot::default()).unwrap();
        let mut rig = Rig { harness, subjects: Arc::default(), fails_over: true };
        rig.reload();
        rig
    }

    fn reload(&mut self) {
        if !self.fails_over {
            return;
        }
        let indexes = |harness: &Harness<Jobs>| {
            let jobs = harness.framework();
            let wanted = Vec::from_iter(jobs.jobs.keys().map(|name| harness.step().wanted(name)));
            (wanted, jobs.edges.clone(), jobs.roles.clone(), jobs.definition_bytes)
        };
        let before = indexes(&self.harness);
        self.harness.fail_over();
        assert_eq!(indexes(&self.harness), before);
        let subjects = self.subjects.clone();
        let notify = move |notification: Notification| subjects.lock().unwrap().push(notification.subject);
        self.harness.apply(|jobs, _| jobs.notify = Arc::new(notify));
    }

    fn stored(&self) -> BTreeMap<String, Blob> {
        self.harness.stored().bytes("").map(|(key, value)| (key.to_owned(), value.clone())).collect()
    }

    fn call(&mut self, method: &str, path: &str, body: Value) -> (u16, Value) {
        let response = self.harness.call(method, &format!("/v1/scheduler/{path}"), body);
        self.reload();
        response
    }

    fn get(&mut self, path: &str) -> Value {
        self.call("GET", path, Value::Null).1
    }

    fn add(&mut self, name: &str, mut job: Value) {
        job["name"] = name.into();
        job["command"] = "true".into();
        assert_eq!(self.call("POST", "iso8601", job), (204, json!("")));
    }

    fn wait(&mut self, seconds: u64) {
        self.harness.advance(secs(seconds));
        self.reload();
    }

    fn offer(&mut self) -> Vec<TaskId> {
        self.offer_to("*")
    }

    fn offer_to(&mut self, role: &str) -> Vec<TaskId> {
        let ids = (OfferId::new("o").unwrap(), FrameworkId::new("f").unwrap(), AgentId::new("a").unwrap());
        let offer = Offer::of(ids.0, ids.1, ids.2, "cpus:1;mem:1024;disk:4096".parse().unwrap());
        let tasks = self.harness.offers(vec![Offer { hostname: "a1".into(), role: role.parse().unwrap(), ..offer }]);
        tasks.into_iter().map(|task| task.task_id).collect()
    }

    fn update(&mut self, task: &TaskId, state: TaskState) {
        self.harness.update(task, state);
        self.reload();
    }

    /// Runs the queued jobs to this state, and returns their names.
    fn run(&mut self, state: TaskState) -> String {
        let tasks = self.offer();
        for task in &tasks {
            self.update(task, state);
        }
        tasks.iter().map(|task| name_of_task(task.as_str())).collect::<Vec<_>>().join(" ")
    }

    fn last_run(&mut self, name: &str) -> Value {
        self.get(&format!("job/{name}/history"))["runs"][0].clone()
    }
}

#[test]
fn job_is_stored_only_while_its_plan_holds() {
    let mut rig = Rig::new("");
    let job = json!({ "name": "report", "command": "date", "schedule": "R0//P1D" });
    let digest = |rig: &mut Rig| {
        let effects = rig.call("POST", "plan", job.clone()).1["effects"].take();
        serde_json::from_value::<mesos_framework::plan::Plan>(effects).unwrap().digest()
    };
    let seen = digest(&mut rig);
    rig.add("report", json!({ "schedule": "R0//P1D" }));
    assert_eq!(rig.call("POST", &format!("iso8601?if_plan={seen}"), job.clone()).0, 412);
    assert_eq!(rig.get("job/report")["command"], "true");

    let current = digest(&mut rig);
    assert_eq!(rig.call("POST", &format!("iso8601?if_plan={current}"), job.clone()).0, 204);
    assert_eq!(rig.get("job/report")["command"], "date");
}

#[test]
fn accepts_real_world_jobs_and_its_own_output() {
    let mut rig = Rig::new("");
    let job = json!({"schedule": "R/2014-03-08T20:00:00.000Z/PT2H", "cpus": "0.5", "mem": "512", "scheduleTimeZone": "", "owner": "",
        "executor": "", "uris": ["/opt/a"], "container": {"type": "docker", "image": "a"}, "parents": null, "team": 1});
    rig.add("my job #1", job.clone());
    assert_eq!(rig.run(TaskState::Finished), "my job #1");
    let shown = rig.get("job/my%20job%20%231");
    let fields = ["/schedule", "/cpus", "/disk", "/retries", "/successCount", "/fetch/0/uri", "/container/type"];
    let expected = json!(["R/2026-01-01T02:00:00.000Z/PT2H", 0.5, 256.0, 2, 1, "/opt/a", "DOCKER"]);
    assert_eq!(json!(fields.map(|field| shown.pointer(field))), expected);
    rig.add("my job #1", shown.clone());
    assert_eq!(rig.get("/jobs/search?any=JOB"), json!([shown]));
    rig.add("my job #1", job);
    assert!(rig.offer().is_empty(), "sending a job again does not repeat its run");
}

#[test]
fn bad_input_changes_nothing() {
    let mut rig = Rig::new("");
    rig.add("a", json!({}));
    rig.add("b", json!({"parents": ["a"]}));
    let before = rig.stored();
    for (field, value, path) in [
        ("name", json!("a/b"), "/name"),
        ("command", json!(" "), "/command"),
        ("cpus", json!("0,5"), "/cpus"),
        ("mem", json!(-1), "/mem"),
        ("schedule", json!("daily"), "/schedule"),
        ("Schedule", json!("@daily"), "/Schedule"),
        ("scheduleTimeZone", json!("Mars"), "/scheduleTimeZone"),
        ("epsilon", json!("soon"), "/epsilon"),
        ("parents", json!(["b"]), "/parents"),
        ("parents", json!(["absent"]), "/parents"),
        ("owner", json!("a@example.com\r\nBcc: b@example.com"), "/owner"),
        ("constraints", json!([["rack", "NEAR", "a"]]), "/constraints(0)"),
        (
            "container",
            json!({"image": "a", "volumes": [{"containerPath": "/a", "mode": "x"}]}),
            "/container/volumes(0)/mode",
        ),
        ("description", json!("x".repeat(70_000)), "/"),
    ] {
        let (status, body) = rig.call("POST", "iso8601", json!({"name": "a", "command": "false", field: value}));
        assert!(status == 400 && body["message"].as_str().unwrap().starts_with(&format!("{path}: ")), "{field}: {body}");
    }
    assert_eq!(rig.call("PUT", "job/absent", Value::Null).0, 400);
    assert_eq!(rig.call("POST", "dependency", json!({"name": "a", "command": "false"})).0, 400);
    assert_eq!(rig.stored(), before);
}

#[test]
fn catch_up_policies() {
    for (field, value, runs) in
        [("catchUp", "once", 1), ("catchUp", "all", 5), ("catchUp", "none", 0), ("epsilon", "PT10S", 0)]
    {
        let mut rig = Rig::new("");
        rig.add("a", json!({"schedule": "* * * * *", field: value}));
        rig.wait(330);
        while !rig.run(TaskState::Finished).is_empty() {
            rig.wait(0);
        }
        assert_eq!(rig.get("job/a")["successCount"], runs, "{value}");
        assert_eq!(rig.last_run("a")["due"], "2026-01-01T00:05:00.000Z", "{value}");
    }
}

#[test]
fn queue_honours_priority_and_says_what_is_missing() {
    let mut rig = Rig::new("");
    rig.add("a", json!({"cpus": 1, "epsilon": "PT1M"}));
    rig.add("b", json!({"cpus": 1, "highPriority": true, "constraints": [["hostname", "LIKE", "a."]]}));
    rig.add("c", json!({"constraints": [["rack", "UNLIKE", "a"]]}));
    assert_eq!(rig.offer(), [TaskId::new(format!("ct:{START}:0:b:")).unwrap()]);
    rig.wait(60);
    assert_eq!(rig.last_run("a")["message"], "not started within epsilon: cpus: needs 1, offered 0 on a1");
    rig.offer();
    assert_eq!(rig.last_run("c")["message"], "no offered agent satisfies rack:UNLIKE:a");
}

#[test]
fn soft_errors_start_children_and_repeated_ones_disable() {
    let mut rig = Rig::new("--disable_after_failures 2");
    rig.add("a", json!({"schedule": "R//PT1M", "retries": 0, "softError": true}));
    rig.add("b", json!({"parents": ["a"]}));
    for _ in 0..2 {
        assert_eq!([rig.run(TaskState::Failed), rig.run(TaskState::Finished)], ["a", "b"]);
        rig.wait(60);
    }
    assert!(rig.offer().is_empty());
    assert_eq!(*rig.subjects.lock().unwrap(), ["job 'a' failed!", "job 'a' disabled"]);
    assert_eq!(rig.call("PUT", "job/success/a", Value::Null).1, "marked job a as successful: true");
    assert_eq!(rig.run(TaskState::Finished), "b");
}

#[test]
fn dropped_launch_is_repeated_and_returning_task_is_killed() {
    let mut rig = Rig::new("");
    rig.add("a", json!({"retries": 0}));
    rig.run(TaskState::Dropped);
    rig.wait(0);
    let task = rig.offer().remove(0);
    rig.update(&task, TaskState::Unreachable);
    assert_eq!(rig.last_run("a")["status"], "lost");
    rig.update(&task, TaskState::Running);
    assert_eq!(rig.harness.killed, [task]);
}

#[test]
fn children_of_a_deleted_job_inherit() {
    let mut rig = Rig::new("");
    rig.add("a", json!({"schedule": "R//PT1H"}));
    for (name, parents) in [("b", json!(["a"])), ("c", json!(["b"])), ("d", json!(["b", "c"]))] {
        rig.add(name, json!({"parents": parents}));
    }
    let running = rig.offer();
    rig.call("DELETE", "job/b", Value::Null);
    assert!(rig.get("graph/dot").as_str().unwrap().contains(r#""a" -> "c""#));
    rig.call("DELETE", "job/a", Value::Null);
    assert_eq!(rig.get("graph/csv"), "node,c,fresh,idle\nnode,d,fresh,idle\nlink,c,d\n");
    assert_eq!(rig.get("job/c")["schedule"], "R/2026-01-01T01:00:00.000Z/PT1H");
    assert_eq!((rig.stored().len(), rig.harness.killed), (5, running));
}

#[test]
fn async_job_reports_progress_and_result() {
    let mut rig = Rig::new("");
    rig.add("a", json!({"async": true, "dataJob": true}));
    let task = rig.offer().remove(0);
    rig.update(&task, TaskState::Finished);
    rig.wait(62);
    assert_eq!(rig.get("jobs/summary")["jobs"][0]["state"], "1 running");
    assert_eq!(
        rig.call("POST", &format!("job/a/task/{task}/progress"), json!({"numAdditionalElementsProcessed": 7})).0,
        204
    );
    assert_eq!(rig.call("PUT", &format!("task/{task}"), json!({"statusCode": 0})).0, 204);
    let row = json!({"taskId": task, "jobName": "a", "slaveId": "a", "startTime": "01/01/26 00:00:00", "endTime": "01/01/26 00:01:02",
        "duration": "1m2s", "status": "Success", "numElementsProcessed": 7});
    assert_eq!(rig.get("job/stat/a")["taskStatHistory"], json!([row]));
    assert_eq!(rig.get("stats/median"), json!([{"jobNameLabel": "a", "time": 62.0}]));
}

#[test]
fn result_that_is_reported_while_the_task_runs_counts_once() {
    for fails_over in [false, true] {
        let mut rig = Rig { fails_over, ..Rig::new("") };
        rig.add("a", json!({"async": true, "schedule": "R//PT1H"}));
        let task = rig.offer().remove(0);
        rig.update(&task, TaskState::Running);
        assert_eq!(rig.call("PUT", &format!("task/{task}"), json!({"statusCode": 0})).0, 204);
        rig.call("PUT", "job/a", Value::Null);
        assert_eq!(rig.offer().len(), 1, "the next run does not wait for the task");
        rig.update(&task, TaskState::Failed);
        let runs = rig.get("job/a/history")["runs"].take();
        assert_eq!(json!([runs[0]["status"], runs[1]["status"], runs[2]]), json!(["running", "success", null]));
        assert!(rig.harness.killed.is_empty() && rig.harness.step().task(&task).is_none());
    }
}

#[test]
fn task_of_a_deleted_job_is_killed_and_does_not_affect_its_successor() {
    for fails_over in [false, true] {
        let mut rig = Rig { fails_over, ..Rig::new("") };
        rig.add("a", json!({"schedule": "R//PT1S", "concurrent": true}));
        let task = rig.offer().remove(0);
        rig.wait(1);
        rig.call("DELETE", "job/a", Value::Null);
        rig.wait(1);
        assert!(rig.offer().is_empty());
        rig.add("a", json!({}));
        rig.update(&task, TaskState::Running);
        rig.update(&task, TaskState::Killed);
        // A new leader does not know the task, and kills it again.
        assert_eq!(rig.harness.killed, vec![task; 1 + usize::from(fails_over)]);
        assert_eq!(rig.run(TaskState::Finished), "a");
        assert_eq!(rig.get("job/a/history")["runs"].as_array().unwrap().len(), 1);
    }
}

#[test]
fn new_leader_repeats_a_kill() {
    let mut rig = Rig::new("");
    rig.add("a", json!({}));
    let task = rig.offer().remove(0);
    rig.call("DELETE", "task/kill/a", Value::Null);
    assert_eq!(rig.harness.killed, vec![task.clone(); 2]);
    rig.update(&task, TaskState::Dropped);
    assert_eq!(rig.last_run("a")["status"], "killed");
}

#[test]
fn job_runs_on_offers_of_its_role() {
    let mut rig = Rig::new("--mesos_role=batch");
    rig.add("default", json!({"role": ""}));
    rig.add("own", json!({"role": "eng"}));
    assert_eq!(json!([rig.get("job/default").get("role"), rig.get("job/own")["role"]]), json!([null, "eng"]));
    assert_eq!(json!(rig.harness.framework().roles), json!({"batch": 1, "eng": 1}));
    assert!(rig.offer_to("eng/sub").is_empty());
    for (role, name) in [("eng", "own"), ("batch", "default")] {
        assert_eq!(rig.harness.step().wanted(name), 1);
        assert_eq!(Vec::from_iter(rig.offer_to(role).iter().map(|task| name_of_task(task.as_str()))), [name]);
        assert_eq!(rig.harness.step().wanted(name), 0);
    }
    rig.call("DELETE", "job/own", Value::Null);
    assert_eq!(json!(rig.harness.framework().roles), json!({"batch": 1}));
    for (field, value) in [("role", "a b".to_owned()), ("role", "a".repeat(256)), ("Role", "eng".to_owned())] {
        let (status, body) = rig.call("POST", "iso8601", json!({"name": "bad", "command": "true", field: value}));
        assert!(status == 400 && body["message"].as_str().unwrap().contains(field), "{body}");
    }
}

#[test]
fn history_is_bounded() {
    let mut rig = Rig::new("");
    rig.add("a", json!({"schedule": "R//PT1S"}));
    for _ in 1..150 {
        rig.harness.advance(secs(1));
    }
    rig.reload();
    assert_eq!(rig.stored().len(), 3 + 100);
}

#[test]
fn opens_format_1() {
    let mut stored: BTreeMap<String, Value> = serde_json::from_str(include_str!("../../fixtures/state-1.json")).unwrap();
    let load = |stored: &BTreeMap<String, Value>| {
        let entries = stored.iter().map(|(key, value)| Entry::new(key.clone(), value.to_string().as_bytes().into(), 1));
        Harness::<Jobs>::load(Config::default().settings(), Config::default(), entries.collect())
    };
    let harness = load(&stored).unwrap();
    let jobs = harness.framework();
    let job = jobs.get("export").unwrap();
    assert_eq!(
        json!([1, jobs.history.of("export").next(), job.definition, job.state]),
        Value::from_iter(stored.values().cloned())
    );
    assert_eq!(job.shown_schedule(), "R7/2026-01-01T02:30:00.000+01:00/P1D");
    let task = harness.step().tasks_of("export").next().unwrap();
    assert_eq!((task.id.as_str(), task.location.hostname(), task.has_started), ("ct:1767144600000:0:export:", "a1", true));
    assert_eq!(Vec::from_iter(harness.stored().bytes("").map(|(key, _)| key)), Vec::from_iter(stored.keys()));
    stored.insert("format".into(), json!(2));
    assert!(load(&stored).err().unwrap().to_string().contains("the state has format 2"));
}

#[test]
fn one_team_leaves_state_for_the_others() {
    let mut rig = Rig::new("--user www");
    let mut fill = |team: &str| {
        let job = |number| json!({ "name": format!("{team}{number}"), "command": "x".repeat(60_000), "schedule": "R//P1D" });
        rig.harness.post_until_refused(team, |number| libprocess::http::Request::post("/scheduler/iso8601", &job(number)))
    };
    let (first, refusal) = fill("eng");
    assert!(refusal.contains("role eng holds") && refusal.contains("such as eng"), "{refusal}");
    assert!(fill("ops").0 >= first / 10, "{first}");
}
