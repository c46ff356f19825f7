use libprocess::http::Request;
use mesos_framework::schedule::{Cron, TimeZone};
use proptest::prelude::*;

use super::*;
use crate::model::to_quartz;

#[test]
fn errors_name_the_member() {
    let request = |members| ("requests", with(json!({ "id": "app", "requestType": "SERVICE" }), members));
    let deploy = |members| ("deploys", json!({ "deploy": deploy("v1", members) }));
    for ((path, body), expected) in [
        (request(json!({ "instanses": 2 })), "/instanses: this member is unknown or not supported"),
        (request(json!({ "taskLogErrorRegex": "a" })), "/taskLogErrorRegex"),
        (request(json!({ "agentPlacement": "SPREAD_ALL_AGENTS" })), "/agentPlacement"),
        (request(json!({ "id": "a/b" })), "id: write 1 to 100"),
        (request(json!({ "instances": 0 })), "pause the request"),
        (request(json!({ "requestType": "RUN_ONCE" })), "cannot change"),
        (request(json!({ "id": "new", "requestType": "SCHEDULED", "schedule": "61 * * * *" })), "schedule: "),
        (deploy(json!({ "healthcheck": { "uri": "/", "portIndex": 1 } })), "raise numPorts"),
        (deploy(json!({ "healthcheck": { "uri": "/", "portindex": 1 } })), "/deploy/healthcheck/portindex"),
        (deploy(json!({ "uris": [{ "uri": "a" }, { "uri": "b", "cach": true }] })), "/deploy/uris(1)/cach"),
        (deploy(json!({ "customExecutorCmd": "mine" })), "customExecutorCmd"),
        (deploy(json!({ "env": { "STARTED_BY_USER": "root" } })), "STARTED_BY_USER"),
        (deploy(json!({ "command": "x".repeat(200_000) })), "128 KiB"),
        (("requests/request/app/pause", json!({ "instances": 2 })), "instances: this action does not take it"),
        (("priority/freeze", json!({})), "not supported"),
    ] {
        let mut rig = Rig::new("");
        rig.request(json!({ "readOnlyGroups": [], "group": null }));
        let (status, message) = rig.call("POST", path, body);
        assert!(status >= 400 && message.as_str().unwrap().contains(expected), "{expected}: {status} {message}");
    }
}

#[test]
fn deep_nesting_is_refused() {
    let request = Request { body: "[".repeat(100_000).into_bytes(), ..Request::post("/singularity/api/requests", &()) };
    assert_eq!(Rig::new("").0.request(&request, &Default::default()).status, 400);
}

/// A method, a path and a body.
type ApiCall = (&'static str, &'static str, Value);

fn calls() -> Vec<ApiCall> {
    let container = json!({ "type": "DOCKER", "docker": { "image": "a", "network": "BRIDGE", "portMappings": [{ "containerPort": 1, "hostPortType": "FROM_OFFER", "hostPort": 0 }] } });
    let members = json!({
        "containerInfo": container, "healthcheck": { "uri": "/", "portIndex": 0, "startupDelaySeconds": 0, "maxRetries": 1 },
        "deployHealthTimeoutSeconds": 60, "deployInstanceCountPerStep": 1, "deployStepWaitTimeMs": 5, "taskEnv": { "1": { "A": "b" } },
    });
    let job = json!({ "id": "job", "requestType": "SCHEDULED", "schedule": "* * * * 1-5", "scheduleTimeZone": "UTC", "taskExecutionTimeLimitMillis": 5, "waitAtLeastMillisAfterTaskFinishesForReschedule": 1 });
    vec![
        (
            "POST",
            "requests",
            json!({ "id": "app", "requestType": "SERVICE", "instances": 2, "rackSensitive": true, "agentAttributeMinimums": { "hostname": { "a": 50 } } }),
        ),
        ("POST", "deploys", json!({ "deploy": deploy("v1", json!({})) })),
        ("PUT", "requests/request/app/scale", json!({ "instances": 3, "durationMillis": 5, "bounce": true })),
        ("POST", "deploys", json!({ "deploy": deploy("v2", members) })),
        ("POST", "deploys/update", json!({ "requestId": "app", "deployId": "v2", "targetActiveInstances": 2 })),
        (
            "POST",
            "agents/agent/a/decommission",
            json!({ "durationMillis": 5, "revertToState": "ACTIVE", "killTasksOnDecommissionTimeout": true }),
        ),
        ("POST", "requests/request/app/pause", json!({ "killTasks": false, "durationMillis": 5 })),
        ("POST", "requests", job),
        (
            "POST",
            "deploys",
            json!({ "deploy": deploy("v1", json!({ "requestId": "job", "runImmediately": { "runAt": 5 } })) }),
        ),
        (
            "POST",
            "requests/request/job/run",
            json!({ "runAt": 5, "resources": { "cpus": 1, "memoryMb": 1, "numPorts": 0 } }),
        ),
        ("DELETE", "requests/request/app", json!({ "message": "done" })),
    ]
}

fn leaves<'a>(value: &'a mut Value, found: &mut Vec<&'a mut Value>) {
    match value {
        Value::Object(members) => {
            for member in members.values_mut() {
                leaves(member, found);
            }
        }
        Value::Array(items) => {
            for item in items {
                leaves(item, found);
            }
        }
        leaf => found.push(leaf),
    }
}

fn leaves_of(calls: &mut [ApiCall]) -> Vec<&mut Value> {
    let mut found = Vec::new();
    for (_, _, body) in calls {
        leaves(body, &mut found);
    }
    found
}

/// The bits of `fates` choose the agents, the tasks that fail, and the time between the calls.
fn assert_no_server_error(calls: Vec<ApiCall>, fates: u64) {
    let mut rig = Rig::new("");
    for (number, (method, path, body)) in calls.into_iter().enumerate() {
        let (status, response) = rig.call(method, path, body);
        assert!(status < 500, "{method} {path}: {status} {response}");
        let fate = fates >> (3 * number);
        let tasks = rig.start(if fate & 1 == 0 { "a" } else { "b" });
        if fate & 6 == 0
            && let Some(task) = tasks.first()
        {
            rig.0.update(task, TaskState::Failed);
        }
        rig.reap();
        rig.0.advance(secs(fate % 7 * 20));
        rig.0.fail_over();
        rig.get("state");
    }
}

#[test]
fn largest_numbers_cause_no_overflow() {
    for (position, _) in leaves_of(&mut calls()).iter().enumerate().filter(|(_, leaf)| leaf.is_number()) {
        for largest in [u32::MAX.into(), u64::MAX] {
            let mut calls = calls();
            *leaves_of(&mut calls)[position] = largest.into();
            assert_no_server_error(calls, u64::MAX);
        }
    }
}

fn odd_value() -> impl Strategy<Value = Value> {
    let fixed = json!([null, true, false, 0, 1, -1, 65535, u32::MAX, u64::MAX, 1e300, "", "app", "job", [], {}, [[1]]]);
    prop_oneof![4 => prop::sample::select(fixed.as_array().unwrap().clone()), 1 => ".{0,12}".prop_map(Value::from)]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn mutated_requests_cause_no_panic(mutations in prop::collection::vec((any::<prop::sample::Index>(), odd_value()), 1..5), fates: u64) {
        let mut calls = calls();
        for (position, value) in mutations {
            **position.get_mut(&mut leaves_of(&mut calls)) = value;
        }
        assert_no_server_error(calls, fates);
    }

    #[test]
    fn any_schedule_is_converted_or_refused(schedule in r"([0-8*?] ){0,6}[0-8*?,#/Lé-]{0,5}") {
        let (status, reply) = Rig::new("").call("POST", "requests", json!({ "id": "job", "schedule": schedule }));
        prop_assert!(status == 200 || reply.as_str().unwrap().starts_with("schedule: "), "{}", reply);
    }

    #[test]
    fn quartz_form_has_the_same_times(cron in r"(\*|[0-9]|\*/7) (\*|3) (\*|1[0-9]) \* (\*|[0-7]|[1-3]-[4-6]|0,6|[0-2]-5/2|[1-5]#[1-3])", time in 0..1_i64 << 41) {
        if let Some(quartz) = to_quartz(&cron) {
            let next = |cron: Result<Cron, String>| cron.unwrap().after(time);
            prop_assert_eq!(next(Cron::parse(&cron, TimeZone::UTC, time)), next(Cron::parse_quartz(&quartz, TimeZone::UTC, time)));
        }
    }
}
