//! The Thermos executor.

use mesos_executors::thermos::{self, Assignment};
use mesos_protocol::task::KillPolicy;
use serde_json::{Value, json};

use super::*;

fn draft(task: &str, data: Value, ports: &[(&str, u16)]) -> TaskDraft {
    let ports = ports.iter().map(|(name, port)| (name.to_string(), *port)).collect();
    let assignment =
        Assignment { data: data.to_string(), instance: 7, task_id: task.into(), hostname: "host".into(), ports };
    thermos::task(&assignment, CommandInfo::shell(""), None).unwrap().id(id(task)).cpus(0.25).mem(MiB(32))
}

fn of_task(task: &str, description: Value) -> TaskDraft {
    draft(task, json!({ "task": description }), &[])
}

fn output(scene: &Scene, task: &str) -> String {
    scene.cluster.agent(0).machine.stdout(&id(task)).split_whitespace().collect::<Vec<_>>().join(" ")
}

/// The whole seconds from the task's first update to its last.
fn lifetime(scene: &Scene, task: &str) -> u64 {
    let times: Vec<_> = scene.updates(task).iter().map(|status| status.timestamp.unwrap()).collect();
    (times[times.len() - 1] - times[0]).as_secs()
}

#[test]
fn processes_run_in_order_until_their_limits() {
    simulate(seeds(20).quick(2), async |sim| {
        let scene = Scene::start(&sim).await;
        let last = json!({ "name": "last", "cmdline": "echo last", "final": true });
        let fails = json!({ "name": "a", "cmdline": "echo a; exit 3", "max_failures": 2 });
        let later = json!({ "name": "b", "cmdline": "sleep 20; echo b" });
        let cases = [
            (
                "ordered",
                json!({ "constraints": [{ "order": ["a", "b"] }], "processes": [
                    last, { "name": "b", "cmdline": "echo b" }, { "name": "a", "cmdline": "sleep 5; echo {{mesos.instance}}" },
                ] }),
                (Finished, "7 b last", "Task finished"),
            ),
            (
                "serial",
                json!({ "max_concurrency": 1, "processes": [later, { "name": "c", "cmdline": "echo c" }] }),
                (Finished, "b c", "Task finished"),
            ),
            (
                "failing",
                json!({ "processes": [fails, later, last] }),
                (Failed, "a a last", "Task failed; process a failed: exited with status 3"),
            ),
            (
                "tolerant",
                json!({ "max_failures": 2, "processes": [fails, later] }),
                (Finished, "a a b", "Task finished; process a failed: exited with status 3"),
            ),
            (
                "blocked",
                json!({ "max_failures": 0, "constraints": [{ "order": ["a", "b"] }], "processes": [fails, later] }),
                (Failed, "a a", "Task failed; process a failed: exited with status 3"),
            ),
            (
                "ephemeral",
                json!({ "processes": [
                    later,
                    { "name": "tick", "cmdline": "echo tick", "ephemeral": true, "daemon": true, "min_duration": 8 },
                    { "name": "broken", "cmdline": "false", "ephemeral": true },
                    { "name": "endless", "cmdline": FOREVER, "ephemeral": true },
                ] }),
                (Finished, "tick tick tick b", "Task finished"),
            ),
            (
                "finals",
                json!({ "processes": [
                    later, { "name": "x", "cmdline": "false", "final": true }, { "name": "y", "cmdline": FOREVER, "final": true },
                ], "finalization_wait": 3 }),
                (
                    Finished,
                    "b",
                    "Task finished; processes were killed at the end of the grace period; the final processes did not \
                     complete in time; final process x failed: exited with status 1",
                ),
            ),
        ];
        scene.launch(cases.iter().map(|(task, description, _)| of_task(task, description.clone()))).await;
        for (task, _, (state, words, message)) in cases {
            assert_eq!(scene.reaches(task, state).await.message.unwrap(), message);
            assert_eq!(output(&scene, task), words, "{task}");
        }
        scene.expect_clean().await;
    });
}

#[test]
fn a_task_is_running_only_once_it_is_healthy() {
    simulate(seeds(20).quick(2), async |sim| {
        let scene = Scene::start(&sim).await;
        let checked = |task, script: &str, checker: Value| {
            let processes = json!([{ "name": "main", "cmdline": format!("{script}; {FOREVER}") }]);
            let data = json!({ "task": { "processes": processes }, "health_check_config": { "health_checker": checker } });
            draft(task, data, &[("health", 80)])
        };
        let shell = |command| json!({ "shell": { "shell_command": command } });
        scene
            .launch([
                checked("http", "sleep 15; listen {{thermos.ports[health]}}; sleep 30; listen 80 500", json!({})),
                checked("shell", "sleep 15; touch up; sleep 30; rm up", shell("test up")),
                checked("closed", "true", json!({})),
                checked("body", "listen 80", json!({ "http": { "expected_response": "fine" } })),
                checked("code", "listen 80", json!({ "http": { "expected_response_code": 204 } })),
                checked("hung", "true", shell(FOREVER)),
            ])
            .await;
        for (task, was_healthy, cause) in [
            ("http", true, "GET /health returned the status 500"),
            ("shell", true, "exited with status 1"),
            ("closed", false, "refused"),
            ("body", false, "\"ok\" instead of \"fine\""),
            ("code", false, "200 instead of 204"),
            ("hung", false, "timed out after 1secs"),
        ] {
            let end = scene.reaches(task, Failed).await;
            assert!(end.healthy == Some(false) && end.message.as_ref().unwrap().contains(cause), "{end:?}");
            let updates = scene.updates(task);
            let running = updates.iter().find(|status| status.state == Running);
            let after =
                running.map(|status| (status.timestamp.unwrap() - updates[0].timestamp.unwrap()).as_secs_f64().round());
            assert_eq!(after, was_healthy.then_some(20.0), "{task}");
        }
        scene.expect_clean().await;
    });
}

#[test]
fn a_kill_escalates_from_requests_to_sigkill() {
    simulate(seeds(20).quick(2), async |sim| {
        let scene = Scene::start(&sim).await;
        // The seconds from the kill to the end, and whether the final process runs.
        let cases = [
            ("silent", "true", None, 0, "last"),
            ("replies", "listen 80", None, 10, "last"),
            ("stubborn", "listen 80; trap", None, 40, ""),
            ("hurried", "listen 80; trap", Some(KillPolicy::grace(secs(2))), 2, ""),
        ];
        let tasks = cases.map(|(task, script, ..)| {
            let main = json!({ "name": "main", "cmdline": format!("{script}; {FOREVER}"), "daemon": true });
            let processes = json!([main, { "name": "last", "cmdline": "echo last", "final": true }]);
            draft(
                task,
                json!({ "task": { "processes": processes }, "lifecycle": { "http": { "port": "admin" } } }),
                &[("admin", 80)],
            )
        });
        scene.launch(tasks).await;
        for (task, _, policy, seconds, words) in cases {
            scene.reaches(task, Running).await;
            let killed_at = sim.test_node().clock().since_epoch();
            match policy {
                Some(policy) => scene.driver().kill_with(&id(task), policy),
                None => scene.driver().kill(&id(task)),
            }
            let end = scene.reaches(task, Killed).await;
            assert_eq!(((end.timestamp.unwrap() - killed_at).as_secs(), &*output(&scene, task)), (seconds, words), "{task}");
        }
        scene.expect_clean().await;
    });
}

#[test]
fn the_plan_goes_on_while_the_agent_is_down() {
    simulate(seeds(20).quick(2), async |sim| {
        let mut scene = Scene::start(&sim).await;
        let processes =
            json!([{ "name": "a", "cmdline": "sleep 10; echo a" }, { "name": "b", "cmdline": "sleep 5; echo b" }]);
        let short = of_task("short", json!({ "processes": processes, "max_concurrency": 1 }));
        let processes =
            json!([{ "name": "a", "cmdline": FOREVER }, { "name": "last", "cmdline": "echo last", "final": true }]);
        scene.launch([short, of_task("long", json!({ "processes": processes }))]).await;
        scene.reaches("short", Running).await;
        scene.reaches("long", Running).await;
        scene.restart_agent(30).await;
        scene.reaches("short", Finished).await;
        assert_eq!(output(&scene, "short"), "a b");
        assert!(lifetime(&scene, "short") < 20);

        let agent = scene.updates("long")[0].agent_id.clone().unwrap();
        scene
            .cluster
            .until("the executor shuts down", async |_| {
                scene.driver().shut_down_executor(&agent, &ExecutorId::new("long").unwrap());
                output(&scene, "long") == "last"
            })
            .await;
        scene.expect_clean().await;
    });
}

#[test]
fn unreadable_data_fails_the_task() {
    simulate(seeds(2), async |sim| {
        let scene = Scene::start(&sim).await;
        let task = of_task("newer", json!({ "processes": [{ "name": "a", "cmdline": "true" }] }));
        scene.launch([task.data(br#"{"V2":{}}"#.to_vec())]).await;
        assert!(scene.reaches("newer", Failed).await.message.unwrap().contains("the agent may need an upgrade"));
        scene.expect_clean().await;
    });
}
