//! Members mean what they do in the original Singularity.

use libprocess::http::Request;
use mesos_driver::access::Approver;
use mesos_protocol::{container::VolumeMode, task::VariableValue};

use super::*;

const ONE_PORT: &str = "cpus:8;mem:1024;ports:[31000-31000]";

/// The task of a deploy that has been stored and loaded.
fn task_of(members: Value) -> TaskInfo {
    let mut rig = Rig::new("");
    rig.request(json!({}));
    rig.deploy("v1", members);
    rig.0.fail_over();
    rig.0.offer("a", ONE_PORT).remove(0)
}

fn variable<'a>(task: &'a TaskInfo, name: &str) -> &'a str {
    let found = task.command.as_ref().unwrap().environment.iter().find(|variable| variable.name == name);
    let VariableValue::Plain(value) = &found.unwrap().value else { panic!("{name} is a secret") };
    value
}

#[test]
fn only_long_running_output_rotates() {
    const MARK: &str = "CONTAINER_LOGGER_SERVICE";
    const STDOUT: &str = "CONTAINER_LOGGER_MAX_STDOUT_SIZE";
    let service = task_of(json!({ "env": { STDOUT: "1GB" } }));
    assert_eq!(variable(&service, STDOUT), "1GB");
    assert_eq!(variable(&service, MARK), "true");

    for (kind, rotates) in [("WORKER", true), ("RUN_ONCE", false)] {
        let mut rig = Rig::new("");
        rig.request(json!({ "requestType": kind }));
        rig.deploy("v1", json!({}));
        let command = rig.0.offer("a", ONE_PORT).remove(0).command.unwrap();
        assert_eq!(command.environment.iter().any(|variable| variable.name == MARK), rotates, "{kind}");
    }
}

#[test]
fn commands() {
    let docker = json!({ "type": "DOCKER", "docker": { "image": "a" } });
    let data = json!({ "cmd": "run 'a b'", "extraCmdLineArgs": ["-n 1"] });
    for (members, expected) in [
        (json!({}), json!([true, "serve", []])),
        (json!({ "arguments": ["serve", "-v"] }), json!([false, "serve", ["serve", "-v"]])),
        (json!({ "containerInfo": docker }), json!([false, "serve", []])),
        (json!({ "containerInfo": docker, "shell": true }), json!([true, "serve", []])),
        (json!({ "command": null, "executorData": data }), json!([true, "run 'a b' -n 1", []])),
        (
            json!({ "command": null, "executorData": data, "containerInfo": docker }),
            json!([false, null, ["run", "a b", "-n", "1"]]),
        ),
    ] {
        let command = task_of(members).command.unwrap();
        assert_eq!(json!([command.shell, command.value, command.arguments]), expected);
    }
}

#[test]
fn mesos_task_shows_host_and_ports_but_no_passwords() {
    let mut rig = Rig::new("");
    rig.request(json!({}));
    rig.deploy("v1", json!({ "env": { "PASSWORD": "swordfish" }, "uris": ["http://a:swordfish@localhost/a"] }));
    let task = rig.0.offer("a", ONE_PORT).remove(0);
    let command = rig.get(&format!("tasks/task/{}", task.task_id))["mesosTask"]["command"].take();
    assert_eq!(command["value"], "serve");
    for name in ["TASK_HOST", "PORT0"] {
        let expected = json!({ "name": name, "value": variable(&task, name) });
        assert!(command["environment"]["variables"].as_array().unwrap().contains(&expected), "{command}");
    }
    assert!(!command.to_string().contains("swordfish"));
    rig.0.update(&task.task_id, TaskState::Failed);
    assert_eq!(rig.get(&format!("history/task/{}", task.task_id))["task"]["mesosTask"]["command"], command);
}

#[test]
fn references_uris_threads_and_port_indexes() {
    let id = "${TASK_REQUEST_ID}-${TASK_DEPLOY_ID}-${TASK_STARTED_AT}-${TASK_INSTANCE_NO}-${TASK_HOST}-${TASK_RACK_ID}";
    let network = json!({ "name": "net", "portMappings": [{ "hostPort": 0, "containerPort": 80 }] });
    let task = task_of(json!({
        "env": { "A": id }, "taskEnv": { "1": { "B": "${TASK_ID}" } }, "uris": ["http://localhost/a.tgz"],
        "command": null, "executorData": { "cmd": "serve", "maxTaskThreads": 2048 },
        "containerInfo": { "type": "MESOS", "networkInfos": [network] },
    }));
    assert_eq!([variable(&task, "A"), variable(&task, "B")], [task.task_id.as_str(); 2]);
    assert_eq!(variable(&task, "CONTAINER_PIDS_LIMIT"), "2048");
    assert_eq!(task.command.unwrap().uris[0].value, "http://localhost/a.tgz");
    let mapping = &task.container.unwrap().networks[0].port_mappings[0];
    assert_eq!((mapping.host_port, mapping.container_port), (31000, 80));
}

#[test]
fn stored_deploy_keeps_the_meaning_of_its_format() {
    let describe = |deploy: &Value| {
        let mut stored: BTreeMap<String, Value> = serde_json::from_str(include_str!("../../fixtures/state-1.json")).unwrap();
        stored.insert("deploy/job/1".into(), deploy.clone());
        let mut rig = Rig::load("", stored);
        rig.0.fail_over();
        rig.0.advance(secs(10));
        let task = rig.0.offer("b", ONE_PORT).remove(0);
        let container = task.container.as_ref().unwrap();
        let volume = &container.volumes[0];
        json!([
            task.command.as_ref().unwrap().arguments,
            variable(&task, "DIR"),
            variable(&task, "PORT"),
            volume.host_path,
            volume.mode == VolumeMode::ReadOnly,
            container.networks[0].port_mappings.len(),
        ])
    };
    let mut deploy: Value = serde_json::from_str(include_str!("../../fixtures/deploy-2.json")).unwrap();
    assert_eq!(describe(&deploy), json!([["a"], "job", "31000", "/srv/1", true, 2]));
    deploy.as_object_mut().unwrap().remove("format");
    assert_eq!(describe(&deploy), json!([["serve", "a"], "${TASK_REQUEST_ID}", "80", "/srv/${TASK_INSTANCE_NO}", false, 0]));
}

#[test]
fn schedules() {
    // It is Thursday, 1 January.
    for (members, day) in [
        (json!({ "schedule": "0 3 1 * 1" }), 5),
        (json!({ "schedule": "0 3 1 * 6-7" }), 3),
        (json!({ "schedule": "0 3 * * 1#2" }), 11),
        (json!({ "schedule": "0 3 1 * *", "quartzSchedule": "0 0 3 9 * ?" }), 9),
    ] {
        let mut rig = Rig::new("");
        let next_day = |rig: &mut Rig| {
            let next = millis(rig.get("tasks/scheduled/ids")[0]["nextRunAt"].as_u64().unwrap());
            (next - rig.0.step().now()).as_secs() / 86_400 + 1
        };
        rig.request(with(json!({ "requestType": "SCHEDULED" }), members));
        rig.deploy("v1", json!({}));
        assert_eq!(next_day(&mut rig), day);
        let read = rig.get("requests/request/app")["request"].take();
        rig.request(with(read, json!({ "schedule": "0 3 20 * *" })));
        assert_eq!(next_day(&mut rig), 20);
    }
}

#[test]
fn tasks_per_offer_are_limited() {
    for (kind, runs) in [("WORKER", 0), ("ON_DEMAND", 3)] {
        let mut rig = Rig::new("");
        rig.request(json!({ "requestType": kind, "instances": 3, "maxTasksPerOffer": 2 }));
        rig.deploy("v1", json!({}));
        for _ in 0..runs {
            rig.act("POST", "run", Value::Null);
        }
        assert_eq!([rig.launch("a").len(), rig.launch("a").len()], [2, 1], "{kind}");
    }
}

#[test]
fn group_and_references_obey_the_policy() {
    let mut rig = Rig::new("");
    let mut post = |path: &str, body: Value| {
        rig.0.request(&Request::post(&format!("/singularity/api/{path}"), &body), &Approver::of_member("eng")).status
    };
    assert_eq!(["ops", "eng", "ops"].map(|group| post("requests", json!({ "id": "app", "group": group }))), [403, 200, 400]);
    let members = json!({ "containerInfo": { "volumes": [{ "containerPath": "a", "hostPath": "${TASK_DEPLOY_ID}/b" }] } });
    assert_eq!(["..", "v1"].map(|id| post("deploys", json!({ "deploy": deploy(id, members.clone()) }))), [403, 200]);
}

#[test]
fn reply_has_zeros_and_can_be_posted_again() {
    let mut rig = Rig::new("");
    rig.request(json!({ "requestType": "ON_DEMAND" }));
    let mapping = json!({ "hostPortType": "FROM_OFFER", "hostPort": 0, "containerPort": 80 });
    let container = json!({ "type": "DOCKER", "docker": { "image": "a", "network": "BRIDGE", "portMappings": [mapping] } });
    rig.deploy("v1", json!({ "containerInfo": container, "runImmediately": {}, "labels": { "a": "b" }, "uris": ["/a"] }));
    let read = with(rig.get("history/request/app/deploy/v1")["deploy"].take(), json!({ "id": "v2" }));
    assert_eq!(read["containerInfo"]["docker"]["portMappings"][0]["hostPort"], 0);
    assert_eq!(rig.ok("POST", "deploys", json!({ "deploy": read }))["activeDeploy"], read);
}
