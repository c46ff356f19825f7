use super::*;

#[test]
fn old_tasks_stay_until_all_new_ones_are_healthy() {
    let mut rig = Rig::new("");
    let old = rig.service(json!({ "instances": 2 }), json!({}));
    assert_eq!(old[0].as_str(), "app-v1-1767225600000-1-a-DEFAULT");
    rig.deploy("v2", json!({ "healthcheck": { "uri": "ping" } }));
    let new = rig.start("a");
    rig.respond(&format!("health:{}", new[0]), 200, Value::Null);
    rig.0.fetched(&format!("health:{}", new[1]), Err("connection refused".into()));
    rig.0.fail_over();
    rig.0.advance(secs(2));
    assert_eq!((rig.reap(), rig.result("v2")), (vec![], Value::Null));
    rig.respond(&format!("health:{}", new[1]), 204, Value::Null);
    assert_eq!(rig.get("tasks/cleaning")[0]["cleanupType"], "NEW_DEPLOY_SUCCEEDED");
    assert_eq!((rig.reap(), &rig.result("v2")["deployState"]), (old, &json!("SUCCEEDED")));
}

#[test]
fn failed_deploy_leaves_the_old_tasks() {
    let check = |members| json!({ "healthcheck": with(json!({ "uri": "/" }), members) });
    let health = |task: &TaskId| format!("health:{task}");
    type Fault<'a> = &'a dyn Fn(&mut Rig, &TaskId);
    let cases: [(Value, Fault<'_>, &str, &str); 6] = [
        (
            json!({ "considerHealthyAfterRunningForSeconds": 5 }),
            &|rig, task| rig.0.update(task, TaskState::Failed),
            "FAILED",
            "TASK_FAILED_ON_STARTUP",
        ),
        (check(json!({})), &|rig, task| rig.0.update(task, TaskState::Finished), "FAILED", "TASK_EXPECTED_RUNNING_FINISHED"),
        (
            check(json!({ "maxRetries": 0 })),
            &|rig, task| rig.respond(&health(task), 503, Value::Null),
            "FAILED",
            "TASK_FAILED_HEALTH_CHECKS",
        ),
        (
            check(json!({ "startupTimeoutSeconds": 0 })),
            &|rig, task| rig.0.fetched(&health(task), Err("refused".into())),
            "FAILED",
            "TASK_FAILED_HEALTH_CHECKS",
        ),
        (check(json!({})), &|rig, _| rig.0.advance(secs(120)), "OVERDUE", "TASK_FAILED_HEALTH_CHECKS"),
        (
            check(json!({})),
            &|rig, _| drop(rig.ok("DELETE", "deploys/deploy/v2/request/app", Value::Null)),
            "CANCELED",
            "DEPLOY_CANCELLED",
        ),
    ];
    for (members, fault, state, reason) in cases {
        let mut rig = Rig::new("");
        let old = rig.service(json!({ "instances": 2 }), json!({}));
        rig.deploy("v2", members);
        let new = rig.start("a");
        let check = health(&new[1]);
        if rig.0.fetches.contains_key(&check) {
            rig.respond(&check, 200, Value::Null);
        }
        fault(&mut rig, &new[0]);
        let result = rig.result("v2");
        assert_eq!(json!([result["deployState"], result["deployFailures"][0]["reason"]]), json!([state, reason]));
        let killed = rig.reap();
        assert!(killed.contains(&new[1]) && !killed.iter().any(|task| old.contains(task)), "{reason}");
        rig.0.advance(secs(600));
        assert_eq!((rig.launch("a"), rig.reap()), (vec![], vec![]), "{reason}");
        assert_eq!(rig.call("POST", "deploys", json!({ "deploy": deploy("v2", json!({})) })).0, 400);
    }
}

#[test]
fn first_deploy_that_does_not_fit_says_why() {
    let mut rig = Rig::new("");
    rig.request(json!({}));
    rig.deploy("v1", json!({ "resources": { "cpus": 100, "memoryMb": 1 } }));
    rig.launch("a");
    rig.0.advance(secs(120));
    let failure = &rig.result("v1")["deployFailures"][0];
    assert!(
        failure["reason"] == "TASK_COULD_NOT_BE_SCHEDULED" && failure["message"].as_str().unwrap().contains("cpus"),
        "{failure}"
    );
    assert_eq!(rig.get("tasks/scheduled"), json!([]));
}

#[test]
fn canary_takes_groups_and_then_the_rest() {
    let mut rig = Rig::new("");
    let old = rig.service(json!({ "instances": 5 }), json!({}));
    let canary = json!({ "enableCanaryDeploy": true, "canaryCycleCount": 2, "acceptanceMode": "TIMED", "waitMillisBetweenGroups": 300_000 });
    rig.deploy("v2", json!({ "canarySettings": canary }));
    for replaced in [&old[..1], &old[1..2], &old[2..]] {
        assert_eq!(rig.start("a").len(), replaced.len());
        assert_eq!((rig.reap(), rig.launch("a")), (replaced.to_vec(), vec![]));
        rig.0.fail_over();
        rig.0.advance(secs(300));
    }
    assert_eq!(rig.result("v2")["deployState"], "SUCCEEDED");
}

#[test]
fn manual_steps_go_forward_and_back() {
    let mut rig = Rig::new("");
    rig.service(json!({ "instances": 3 }), json!({}));
    rig.deploy("v2", json!({ "deployInstanceCountPerStep": 2, "autoAdvanceDeploySteps": false }));
    for (target, expected) in [(1, "v1 v2 v2"), (3, "v1 v1 v2"), (0, "v2 v2 v2")] {
        rig.0.advance(secs(1));
        rig.start("a");
        rig.reap();
        rig.0.advance(secs(3600));
        let tasks = rig.get("tasks/active/ids");
        assert_eq!(
            Vec::from_iter(tasks.as_array().unwrap().iter().map(|id| id["deployId"].as_str().unwrap())).join(" "),
            expected
        );
        let update = json!({ "requestId": "app", "deployId": "v2", "targetActiveInstances": target });
        assert_eq!(rig.call("POST", "deploys/update", update).0, if target == 0 { 400 } else { 200 });
    }
}

#[test]
fn deploy_can_unpause_and_update_the_request() {
    let mut rig = Rig::new("");
    let old = rig.service(json!({ "instances": 3 }), json!({}));
    rig.act("POST", "pause", json!({ "killTasks": false }));
    rig.0.update(&old[2], TaskState::Failed);
    rig.0.advance(secs(60));
    assert_eq!((rig.launch("a"), rig.reap()), (vec![], vec![]));
    let updated = json!({ "id": "app", "requestType": "SERVICE", "instances": 1 });
    rig.ok(
        "POST",
        "deploys",
        json!({ "deploy": deploy("v2", json!({})), "unpauseOnSuccessfulDeploy": true, "updatedRequest": updated }),
    );
    assert_eq!(rig.state(), "DEPLOYING_TO_UNPAUSE");
    assert_eq!(rig.start("a").len(), 1);
    assert_eq!((rig.reap(), rig.state()), (old[..2].to_vec(), json!("ACTIVE")));
}

#[test]
fn bounce_replaces_all_at_once_or_one_by_one_or_expires() {
    for is_incremental in [false, true] {
        let mut rig = Rig::new("");
        let old = rig.service(json!({ "instances": 2 }), json!({}));
        rig.act("POST", "bounce", json!({ "incremental": is_incremental }));
        let new = rig.launch("b");
        rig.0.update(&new[0], TaskState::Running);
        assert_eq!(rig.reap(), old[..usize::from(is_incremental)]);
        rig.0.fail_over();
        rig.0.update(&new[1], TaskState::Running);
        assert_eq!(rig.reap(), old[usize::from(is_incremental)..]);

        rig.act("POST", "bounce", json!({ "durationMillis": 5000 }));
        let unwanted = rig.launch("c");
        rig.0.advance(secs(5));
        assert_eq!(rig.reap(), unwanted);
        assert_eq!(rig.get("tasks/ids/request/app")["healthy"].as_array().unwrap().len(), 2);
    }
}

#[test]
fn expiring_actions_are_undone() {
    let mut rig = Rig::new("");
    rig.service(json!({ "instances": 12 }), json!({}));
    assert_eq!(rig.call("PUT", "requests/request/app/scale", json!({ "instances": 5 })).0, 400);
    rig.act("PUT", "scale?largeScaleDownAcknowledged=true", json!({ "instances": 5, "durationMillis": 9000 }));
    rig.act("PUT", "scale", json!({ "instances": 4, "durationMillis": 1000 }));
    assert_eq!(rig.reap().len(), 8);
    rig.act("POST", "pause", json!({ "durationMillis": 2000 }));
    assert_eq!(rig.reap().len(), 4);
    rig.0.fail_over();
    rig.0.advance(secs(1));
    assert_eq!(rig.launch("a"), []);
    rig.0.advance(secs(1));
    assert_eq!(rig.launch("a").len(), 12);
}

#[test]
fn failing_request_cools_down_and_is_then_paused() {
    let mut rig = Rig::new("--pause_after_cooldowns 1");
    let mut tasks = rig.service(json!({}), json!({}));
    for expected in ["SYSTEM_COOLDOWN", "PAUSED"] {
        for delay in [1, 2, 4, 8, 119] {
            assert_eq!(rig.state(), "ACTIVE");
            rig.0.update(&tasks[0], TaskState::Failed);
            rig.0.advance(secs(delay));
            tasks = rig.start("a");
        }
        assert_eq!((tasks, rig.state()), (vec![], json!(expected)));
        rig.0.advance(secs(1));
        tasks = rig.start("a");
    }
    assert_eq!(tasks, []);
}

const BALANCER: &str = "balancer:app";

fn balanced() -> Value {
    json!({ "serviceBasePath": "/app", "loadBalancerGroups": ["external"] })
}

/// Answers the change that was posted, and returns the tasks that it adds and removes.
fn apply_change(rig: &mut Rig, state: &str) -> [Vec<TaskId>; 2] {
    let body = rig.0.fetches[BALANCER].body.clone().unwrap();
    rig.respond(BALANCER, 200, json!({ "loadBalancerState": "WAITING" }));
    rig.0.advance(secs(1));
    assert_eq!(
        rig.0.fetches[BALANCER].url,
        format!("http://localhost/lb/{}?key=1", body["loadBalancerRequestId"].as_str().unwrap())
    );
    assert_eq!(rig.0.killed, []);
    rig.respond(BALANCER, 200, json!({ "loadBalancerState": state }));
    let task = |upstream: &Value| TaskId::new(upstream["requestId"].as_str().unwrap()).unwrap();
    ["addUpstreams", "removeUpstreams"].map(|member| body[member].as_array().unwrap().iter().map(task).collect())
}

#[test]
fn tasks_are_killed_only_after_they_have_left_the_balancer() {
    let mut rig = Rig::new("--load_balancer_uri http://localhost/lb?key=1");
    let first = rig.service(json!({ "instances": 2, "loadBalanced": true }), balanced());
    assert_eq!(apply_change(&mut rig, "SUCCESS"), [first.clone(), vec![]]);

    rig.deploy("v2", balanced());
    let second = rig.start("a");
    assert_eq!(apply_change(&mut rig, "FAILED"), [second.clone(), first.clone()]);
    assert_eq!(rig.result("v2")["deployFailures"][0]["reason"], "LOAD_BALANCER_UPDATE_FAILED");
    assert_eq!(rig.reap(), second);

    rig.0.advance(secs(5));
    rig.deploy("v3", balanced());
    let third = rig.start("a");
    rig.0.fail_over();
    assert_eq!(apply_change(&mut rig, "SUCCESS"), [third.clone(), first.clone()]);
    assert_eq!(rig.reap(), first);

    rig.act("PUT", "scale", json!({ "instances": 1 }));
    rig.0.fail_over();
    assert_eq!(apply_change(&mut rig, "SUCCESS"), [vec![], third[1..].to_vec()]);
    assert_eq!(rig.reap(), third[1..]);
}

#[test]
fn silent_balancer_fails_the_deploy_and_a_late_success_is_undone() {
    let mut rig = Rig::new("--load_balancer_uri http://localhost/lb?key=1");
    let first = rig.service(json!({ "loadBalanced": true }), balanced());
    apply_change(&mut rig, "SUCCESS");
    rig.deploy("v2", balanced());
    let second = rig.start("a");
    rig.0.fetched(BALANCER, Err("timed out".into()));
    rig.0.advance(secs(60));
    assert_eq!((&rig.result("v2")["deployState"], rig.0.fetches[BALANCER].method), (&json!("FAILED"), "DELETE"));
    rig.respond(BALANCER, 200, json!({ "loadBalancerState": "SUCCESS" }));
    assert_eq!(apply_change(&mut rig, "SUCCESS"), [first, second.clone()]);
    assert_eq!(rig.reap(), second);
}

#[test]
fn service_is_deleted_from_the_balancer_after_its_upstreams() {
    let mut rig = Rig::new("--load_balancer_uri http://localhost/lb?key=1");
    let tasks = rig.service(json!({ "loadBalanced": true }), balanced());
    apply_change(&mut rig, "SUCCESS");
    rig.ok("DELETE", "requests/request/app", json!({ "deleteFromLoadBalancer": true }));
    assert_eq!(apply_change(&mut rig, "SUCCESS"), [vec![], tasks.clone()]);
    assert_eq!(rig.reap(), tasks);
    for state in ["FAILED", "SUCCESS"] {
        rig.0.advance(secs(5));
        rig.0.fail_over();
        assert_eq!(rig.state(), "DELETING");
        assert_eq!(rig.0.fetches[BALANCER].body.as_ref().unwrap()["action"], "DELETE");
        apply_change(&mut rig, state);
    }
    assert_eq!(rig.call("GET", "requests/request/app", Value::Null).0, 404);
}

#[test]
fn each_instance_gets_its_docker_volume() {
    let source = json!({ "type": "DOCKER_VOLUME", "dockerVolume": { "name": "data-%i", "driverOptions": { "size": "1" } } });
    let volumes = json!([{ "containerPath": "/data", "source": source }]);
    let mut rig = Rig::new("");
    rig.request(json!({ "instances": 2 }));
    let plain = deploy("v0", json!({ "containerInfo": { "type": "MESOS", "volumes": volumes } }));
    assert_eq!(rig.call("POST", "deploys", json!({ "deploy": plain })).0, 400);
    rig.deploy("v1", json!({ "containerInfo": { "type": "DOCKER", "docker": { "image": "db" }, "volumes": volumes } }));
    let mut tasks = rig.0.offer("a", PLENTY);
    tasks.sort_by(|one, other| one.task_id.cmp(&other.task_id));
    let options = vec![("size".to_owned(), "1".to_owned())];
    let expected = mesos_protocol::container::VolumeSource::Docker { driver: None, name: "data-2".into(), options };
    assert_eq!(tasks[1].container.as_ref().unwrap().volumes[0].source, Some(expected));
}

#[test]
fn invalid_group_labels_are_refused() {
    let mut rig = Rig::new("");
    rig.request(json!({}));
    for members in [
        json!({ "labels": { "mesos.group": "two words" } }),
        json!({ "mesosTaskLabels": { "2": [{ "key": "mesos.group.reaches", "value": "db" }] } }),
    ] {
        let (status, error) = rig.call("POST", "deploys", json!({ "deploy": deploy("v1", members) }));
        assert_eq!(status, 400, "{error}");
    }
    rig.deploy("v1", json!({ "labels": { "mesos.group.reaches": "db" }, "taskLabels": { "1": { "mesos.group": "shop" } } }));
}

#[test]
fn a_failure_is_stored_with_the_end_of_its_task() {
    use mesos_protocol::status::Source;

    let mut rig = Rig::new("");
    let tasks = rig.service(json!({}), json!({}));
    rig.0.apply(|scheduler, step| {
        let size_without_failure = step.stored_size("request/app");
        let task = step.task(&tasks[0]).unwrap().clone();
        let status = TaskStatus::new(task.id.clone(), TaskState::Failed, Source::Executor);
        let (entry, shared) = scheduler.change("app").unwrap();
        entry.on_task(&task, Outcome::Failed, &status, shared, step);
        assert!(step.stored_size("request/app") > size_without_failure);
    });
}
