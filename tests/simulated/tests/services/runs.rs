//! The hook `release`, jobs, and the tasks of `mesos run --like`.

use super::{stateful::database, *};

/// It takes 10 s, and then fails if the tag is `bad`.
const HOOK: &str = "echo migrating to {{ options.tag }}; sleep 10; {% if options.tag == 'bad' %}exit 4{% endif %}";

/// `web` has the hook, and depends on `db`. All three services change with the tag.
fn shop(web: Value) -> Value {
    let mut services = database(json!({"instances": 1}));
    services["worker"] = service(json!({}));
    services["web"] = service(json!({"instances": 2, "depends_on": ["db"], "hooks": {"release": HOOK}}));
    services["web"].as_object_mut().unwrap().extend(web.as_object().unwrap().clone());
    services
}

impl Rig {
    /// The starts of instances.
    fn instance_starts(&self) -> Vec<Start> {
        ["db-0", "web-0", "web-1", "worker-0"].iter().flat_map(|name| self.starts(name)).collect()
    }

    /// The failure or progress of each run, or `ok`.
    async fn results(&self) -> Vec<String> {
        let runs = self.get("stacks/app/runs").await;
        let result = |run: &Value| run["failure"].as_str().or(run["progress"].as_str()).unwrap_or("ok").to_owned();
        runs["runs"].as_array().unwrap().iter().map(result).collect()
    }

    pub(super) async fn gauge(&self, name: &str) -> f64 {
        self.pass(secs(3)).await;
        self.leader.metrics().snapshot()[&format!("framework/{name}")]
    }

    async fn problems(&self) -> String {
        let response = self.standby.handle_request(Request::get("/framework/list")).await;
        let row = serde_json::from_slice::<Value>(&response.body).unwrap()["rows"][0].clone();
        if row["problem"].is_null() { String::new() } else { row["reasons"].to_string() }
    }
}

#[test]
fn hook_runs_once_between_its_dependencies_and_the_update() {
    simulate(seeds(10).quick(1), async |sim| {
        let mut rig = Rig::new(&sim, 3).await;
        rig.up(shop(json!({}))).await;
        rig.becomes("ready").await;
        let hook = rig.starts("web-release")[0].clone();
        assert!(rig.starts("db-0")[0].at + secs(3) <= hook.at);
        assert!(["web-0", "worker-0"].iter().all(|name| rig.starts(name)[0].at >= hook.ended.unwrap()));
        let task = rig.cluster.ledger().task(&hook.task_id).unwrap();
        assert!(task.command.as_ref().unwrap().environment.iter().any(|variable| variable.name == "DB_HOST"));

        let begun = rig.now();
        rig.set_tag("two").await;
        rig.pass(secs(4)).await;
        rig.fail_over().await;
        rig.becomes("ready").await;
        let ended = rig.starts("web-release")[1].ended.unwrap();
        assert!(rig.instance_starts().iter().all(|start| start.at < begun || start.at >= ended));
        assert_eq!(rig.instance_starts().len(), 8);

        rig.set_tag("two").await;
        rig.post("stacks/app/rollback", json!({})).await;
        rig.becomes("ready").await;
        rig.down(false).await;
        rig.becomes("down").await;
        rig.set_tag("one").await;
        rig.becomes("ready").await;
        // The last request has made revision 3, since it sets an option that revision 1 has left alone.
        assert_eq!(rig.results().await, ["ok"; 3]);
    });
}

#[test]
fn failing_hook_changes_no_instance() {
    simulate(seeds(10).quick(1), async |sim| {
        let rig = Rig::new(&sim, 3).await;
        rig.up(shop(json!({}))).await;
        rig.becomes("ready").await;
        let source = json!({
            "name": "app", "options": {"tag": {"type": "string", "default": "bad"}}, "services": shop(json!({"instances": 1})),
        });
        rig.post("stacks", json!({"source": source.to_string()})).await;
        let stack = rig.until("stacks/app", |stack| stack["state"] == "ready" && stack["failure"].is_string()).await;
        assert_eq!(stack["revision"], 1);
        assert!(stack["failure"].as_str().unwrap().contains("the hook release has failed: Command exited with status 4"));
        assert!(rig.instance_starts().iter().all(|start| start.ended.is_none()));
        assert_eq!((rig.instance_starts().len(), rig.starts("web-release").len()), (4, 3));
        let id = rig.get("stacks/app/runs").await["runs"][2]["id"].as_str().unwrap().to_owned();
        assert!(rig.get(&format!("stacks/app/runs/{id}/output")).await["output"].to_string().contains("migrating to"));
        assert_eq!(rig.gauge("releases_failed").await, 1.0);

        rig.up(shop(json!({"instances": 1}))).await;
        rig.becomes("ready").await;
        assert_eq!((rig.column("state").await.len(), rig.gauge("releases_failed").await), (3, 0.0));
    });
}

#[test]
fn next_deploy_waits_for_a_running_hook() {
    simulate(seeds(10).quick(1), async |sim| {
        let rig = Rig::new(&sim, 3).await;
        rig.up(shop(json!({}))).await;
        rig.becomes("ready").await;
        rig.set_tag("two").await;
        rig.until("stacks/app/runs", |runs| runs["runs"][1]["progress"] == "running").await;
        rig.set_tag("three").await;
        rig.set_tag("four").await;
        rig.becomes("ready").await;
        let hooks = rig.starts("web-release");
        assert!(hooks.len() == 3 && hooks[1].ended.unwrap() <= hooks[2].at);
        assert_eq!(rig.instance_starts().len(), 8);

        // So does a deploy without a hook, also while the hook's agent is away.
        rig.up(shop(json!({"hooks": {"release": "sleep 200"}}))).await;
        rig.until("stacks/app/runs", |runs| runs["runs"][3]["progress"] == "running").await;
        let agent = rig.cluster.agent(rig.agent_of("web-release")).clone();
        rig.up(shop(json!({"hooks": {}, "env": {"NEW": "yes"}}))).await;
        rig.cluster.cut(&agent);
        rig.pass(secs(120)).await;
        assert_eq!(rig.results().await[3], "running");
        rig.cluster.heal();
        rig.becomes("ready").await;
        assert_eq!(rig.results().await, ["ok"; 4]);
        assert!(rig.starts("web-0").last().unwrap().at >= rig.starts("web-release")[3].ended.unwrap());
    });
}

#[test]
fn hook_that_hangs_or_cannot_start_fails_the_update() {
    simulate(seeds(5).quick(1), async |sim| {
        let rig = Rig::new(&sim, 3).await;
        rig.up(shop(json!({}))).await;
        rig.becomes("ready").await;
        for (web, cause) in [
            (json!({"hooks": {"release": "sleep 999", "timeout": "20s"}}), "timed out after 20secs"),
            (json!({"cpus": 999, "update": {"timeout": "30s"}}), "has not started within 30secs"),
        ] {
            rig.up(shop(web)).await;
            let stack = rig.until("stacks/app", |stack| stack["state"] == "ready" && stack["failure"].is_string()).await;
            assert!(stack["failure"].as_str().unwrap().contains(cause), "{}", stack["failure"]);
        }
        rig.pass(secs(5)).await;
        assert_eq!((rig.instance_starts().len(), rig.cluster.ledger().running().len()), (4, 4));
    });
}

#[test]
fn hook_takes_its_time_unless_its_agent_stays_away() {
    simulate(seeds(3).quick(1), async |sim| {
        let rig = Rig::new(&sim, 3).await;
        rig.up(shop(json!({"hooks": {"release": "sleep 660"}}))).await;
        rig.pass(secs(650)).await;
        assert_eq!(rig.results().await, ["running"]);
        rig.becomes("ready").await;
        assert_eq!(rig.results().await, ["ok"]);

        rig.up(shop(json!({"hooks": {"release": "sleep 9999"}}))).await;
        rig.until("stacks/app/runs", |runs| runs["runs"][1]["progress"] == "running").await;
        let agent = rig.cluster.agent(rig.agent_of("web-release")).clone();
        rig.cluster.cut(&agent);
        rig.pass(secs(600)).await;
        assert_eq!(rig.results().await[1], "running");
        rig.until("stacks/app/runs", |runs| runs["runs"][1]["failure"].is_string()).await;
        assert!(rig.results().await[1].contains("its agent has been unreachable for 10mins"), "{:?}", rig.results().await);
    });
}

#[test]
fn deploy_repairs_the_dependency_of_a_hook() {
    simulate(seeds(5).quick(1), async |sim| {
        let rig = Rig::new(&sim, 3).await;
        let mut services = shop(json!({}));
        services["db"]["command"] = "exit 1".into();
        rig.up(services).await;
        rig.pass(secs(30)).await;
        assert_eq!(rig.starts("web").len() + rig.starts("worker").len(), 0);
        rig.up(shop(json!({}))).await;
        rig.becomes("ready").await;
        assert_eq!(rig.results().await, ["ok"]);
    });
}

#[test]
fn job_runs_on_its_schedule_and_its_failure_is_named() {
    simulate(seeds(5).quick(1), async |sim| {
        let mut rig = Rig::new(&sim, 3).await;
        let command = "sleep 1; {% if options.tag == 'two' %}exit 5{% endif %}";
        rig.up(shop(json!({"jobs": {"report": {"schedule": "*/2 * * * *", "command": command}}}))).await;
        rig.becomes("ready").await;
        let before = rig.starts("web-job-report").len();
        let begun = rig.now();
        rig.fail_over().await;
        rig.pass(secs(600) - (rig.now() - begun)).await;
        assert!((before + 4..=before + 6).contains(&rig.starts("web-job-report").len()));
        assert_eq!((rig.problems().await, rig.gauge("jobs_failed").await), (String::new(), 0.0));

        rig.set_tag("two").await;
        rig.pass(secs(200)).await;
        rig.fail_over().await;
        assert!(rig.problems().await.contains("the last run of the job report failed: Command exited with status 5"));
        assert_eq!(rig.gauge("jobs_failed").await, 1.0);

        rig.up(shop(json!({"jobs": {"report": {"schedule": "", "command": "sleep 5"}}}))).await;
        rig.becomes("ready").await;
        rig.post("stacks/app/services/web/run", json!({"job": "report"})).await;
        assert!(rig.refusal("stacks/app/services/web/run", json!({"job": "report"})).await.contains("already"));
        rig.pass(secs(10)).await;
        assert_eq!(rig.problems().await, "");

        rig.down(true).await;
        rig.until("stacks", |stacks| stacks["stacks"] == json!([])).await;
        rig.up(shop(json!({"hooks": {}}))).await;
        assert_eq!(rig.results().await.len(), 0);
    });
}

#[test]
fn job_that_runs_too_long_is_named_and_never_overlaps() {
    simulate(seeds(3).quick(1), async |sim| {
        let rig = Rig::new(&sim, 1).await;
        let jobs = json!({"sync": {"schedule": "* * * * *", "command": "sleep 9999", "timeout": "15mins"}});
        rig.up(json!({"cron": service(json!({"instances": 0, "jobs": jobs}))})).await;
        rig.pass(secs(800)).await;
        assert!(rig.problems().await.contains("the job sync is overdue"));
        rig.pass(secs(200)).await;
        let runs = rig.starts("cron-job-sync");
        assert!(runs.len() == 2 && runs[0].ended.unwrap() <= runs[1].at);
        assert!(rig.problems().await.contains("timed out after 15mins"));
    });
}

#[test]
fn task_of_a_command_lasts_while_its_client_does() {
    simulate(seeds(5).quick(1), async |sim| {
        let mut rig = Rig::new(&sim, 1).await;
        rig.up(json!({"web": service(json!({}))})).await;
        rig.becomes("ready").await;
        for _ in 0..3 {
            rig.post("stacks/app/services/web/run", json!({})).await;
        }
        let runs = rig.get("stacks/app/runs").await;
        let path =
            |position: usize, action| format!("stacks/app/runs/{}/{action}", runs["runs"][position]["id"].as_str().unwrap());
        rig.set_tag("two").await;
        rig.fail_over().await;
        for _ in 0..3 {
            rig.post(&path(0, "renew"), json!({})).await;
            rig.post(&path(1, "renew"), json!({})).await;
            rig.pass(secs(60)).await;
        }
        rig.post(&path(1, "end"), json!({"exit_code": 0})).await;
        rig.pass(secs(5)).await;
        assert_eq!(
            BTreeSet::from_iter(rig.results().await),
            ["running", "ok", "its client has gone"].map(str::to_owned).into()
        );
        assert_eq!(rig.problems().await, "");
        rig.down(false).await;
        rig.until("stacks", |stacks| stacks["stacks"] == json!([])).await;
        assert_eq!(rig.cluster.ledger().running().len(), 0);
    });
}

#[test]
fn service_without_a_ready_instance_is_counted() {
    simulate(seeds(3).quick(1), async |sim| {
        let mut rig = Rig::new(&sim, 1).await;
        rig.up(database(json!({"instances": 1}))).await;
        assert_eq!(rig.gauge("services_down").await, 0.0);
        rig.becomes("ready").await;
        rig.cluster.reboot_agent(0);
        rig.pass(secs(120)).await;
        assert_eq!(rig.gauge("services_down").await, 1.0);
        rig.cluster.restart_agent(0).await;
        rig.becomes("ready").await;
        assert_eq!(rig.gauge("services_down").await, 0.0);
    });
}

#[test]
fn instance_leaves_the_balancer_before_it_is_killed() {
    for fails_over in [false, true] {
        simulate(seeds(5).quick(1), async |sim| {
            let mut rig = Rig::new(&sim, 3).await;
            let web = json!({"instances": 2, "labels": {"HAPROXY_GROUP": "external", "HAPROXY_0_PORT": "9000"}});
            rig.up(json!({"web": service(web)})).await;
            rig.becomes("ready").await;
            let old = rig.starts("web-0")[0].task_id.clone();
            rig.set_tag("two").await;
            while rig.get("balancer").await.to_string().contains(old.as_str()) {
                rig.pass(millis(200)).await;
            }
            let left = rig.now();
            if fails_over {
                rig.fail_over().await;
            }
            rig.becomes("ready").await;
            let ended = rig.starts("web-0")[0].ended.unwrap();
            assert!(fails_over || ended >= left + secs(2), "it left at {left:?}, and ended at {ended:?}");
        });
    }
}
