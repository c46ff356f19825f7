//! Services and ad-hoc jobs.

use super::*;

#[test]
fn task_keeps_its_id_from_pending_to_running() {
    let mut rig = Rig::new();
    let mut config = service("web");
    config.resources.insert(Resource::NamedPort("http".into()));
    config.metadata.insert(Metadata { key: "team".into(), value: "shop".into() });
    rig.create(config, 1).unwrap();
    let pending = rig.active("web").remove(0);
    assert_eq!((pending.status, pending.assigned_task.task.tier.as_deref()), (Status::Pending, Some("preemptible")));

    rig.harness.fail_over();
    let launched = rig.harness.offer("a", AGENT).remove(0);
    assert_eq!(launched.task_id.as_str(), pending.assigned_task.task_id);
    assert!(format!("{:?}", launched.labels).contains("org.apache.aurora.metadata.team"));
    rig.report("web", 0, TaskState::Starting);
    rig.report("web", 0, TaskState::Running);
    let running = rig.active("web").remove(0);
    let events = Vec::from_iter(running.task_events.iter().map(|event| event.status));
    assert_eq!(events, [Status::Pending, Status::Assigned, Status::Starting, Status::Running]);
    assert!((31000..31100).contains(&running.assigned_task.assigned_ports["http"]));
    assert_refused(rig.create(service("web"), 1), "already exists");
}

#[test]
fn service_is_throttled_and_restarted() {
    let mut rig = Rig::new();
    rig.start(service("web"), 1);
    let first = rig.active("web").remove(0).assigned_task.task_id;
    rig.report("web", 0, TaskState::Failed);
    let second = rig.active("web").remove(0);
    assert_eq!((second.status, second.failure_count, second.ancestor_id), (Status::Throttled, 1, Some(first)));
    assert!(rig.harness.offer("a", AGENT).is_empty());
    rig.harness.advance(secs(1));
    rig.settle("a");
    assert_eq!(rig.statuses("web"), [Status::Running]);
    rig.report("web", 0, TaskState::Finished);
    assert_eq!(rig.statuses("web"), [Status::Throttled]);
}

#[test]
fn ad_hoc_instance_ends_with_success_or_its_last_failure() {
    let mut rig = Rig::new();
    rig.start(TaskConfig { max_task_failures: 2, ..ad_hoc("once") }, 3);
    rig.report("once", 0, TaskState::Finished);
    rig.report("once", 1, TaskState::Failed);
    rig.report("once", 2, TaskState::Unreachable);
    rig.harness.fail_over();
    rig.settle("a");
    let retried = Vec::from_iter(rig.active("once").iter().map(|task| (task.assigned_task.instance_id, task.failure_count)));
    assert_eq!(retried, [(1, 1), (2, 0)]);
    rig.report("once", 1, TaskState::Failed);
    rig.report("once", 2, TaskState::Finished);
    assert_eq!(rig.statuses("once"), []);

    let Ok(Some(Payload::JobSummary(result))) = rig.call("getJobSummary", [field(1, "www".to_owned())]) else { panic!() };
    let stats = &result.summaries.first().unwrap().stats;
    assert_eq!((stats.finished_task_count, stats.failed_task_count), (2, 3));
    rig.call("pruneTasks", [field(1, TaskQuery::default())]).unwrap();
    let keys = Vec::from_iter(rig.harness.stored().bytes("").map(|(key, _)| key));
    assert_eq!(keys, ["format", "mesos/format"]);
}

#[test]
fn kill_add_and_restart_instances() {
    let mut rig = Rig::new();
    rig.start(service("web"), 3);
    rig.call("killTasks", [field(4, key("web")), field(5, BTreeSet::from([1u32])), field(6, "too many".to_owned())])
        .unwrap();
    rig.call("restartShards", [field(5, key("web")), field(3, BTreeSet::from([2u32]))]).unwrap();
    rig.call("addInstances", [field(3, InstanceKey { job_key: key("web"), instance_id: 0 }), field(4, 1u32)]).unwrap();
    rig.harness.fail_over();
    assert_eq!(rig.statuses("web"), [Status::Running, Status::Killing, Status::Restarting, Status::Pending]);
    assert_eq!(rig.active("web")[1].task_events.last().unwrap().message.as_deref(), Some("Killed by anonymous: too many"));
    rig.settle("a");
    let Ok(Some(Payload::ConfigSummary(result))) = rig.call("getConfigSummary", [field(1, key("web"))]) else { panic!() };
    assert_eq!(result.summary.groups.first().unwrap().instances, ranges([0, 2, 3]));
    assert_refused(rig.call("restartShards", [field(5, key("web")), field(3, BTreeSet::from([1u32]))]), "only active");

    rig.call("killTasks", [field(4, key("web"))]).unwrap();
    rig.confirm_kills();
    assert!(rig.harness.framework().jobs.is_empty());
    let again = rig.send(Protocol::Json, encode(Protocol::Json, "killTasks", [field(4, key("web"))]));
    assert_eq!((again.response_code, again.details[0].message.as_str()), (ResponseCode::Ok, "No tasks to kill."));
}

#[test]
fn queries_filter_and_page() {
    let mut rig = Rig::new();
    rig.start(service("web"), 3);
    rig.create(service("api"), 2).unwrap();
    let all = TaskQuery::default;
    for (query, expected) in [
        (all(), 5),
        (TaskQuery { role: "ww".into(), ..all() }, 0),
        (TaskQuery { job_keys: [key("api")].into(), ..all() }, 2),
        (TaskQuery { slave_hosts: ["a".to_owned()].into(), instance_ids: [0, 1].into(), ..all() }, 2),
        (TaskQuery { statuses: [Status::Pending].into(), ..all() }, 2),
        (TaskQuery { offset: 3, limit: 1, ..all() }, 1),
    ] {
        assert_eq!(rig.query(query.clone()).len(), expected, "{query:?}");
    }
    let Ok(Some(Payload::ScheduleStatus(list))) = rig.call("getTasksWithoutConfigs", [field(1, all())]) else { panic!() };
    assert!(list.tasks.iter().all(|task| task.assigned_task.task.executor_config.is_none()));
}

#[test]
fn unsupported_settings_are_refused_by_name() {
    let base = || service("web");
    let appc = MesosContainer { image: Some(Image::Appc(AppcImage::default())), volumes: Vec::new() };
    let dedicated = TaskConstraint::Value(ValueConstraint { negated: false, values: ["www/db".to_owned()].into() });
    let executor = |name: &str, data: &str| Some(ExecutorConfig { name: name.into(), data: data.into() });
    let coordinator = CoordinatorSlaPolicy { coordinator_url: "ftp://localhost".into(), status_key: String::new() };
    for (config, expected) in [
        (TaskConfig { tier: Some("revocable".into()), ..base() }, "the tier revocable is not supported"),
        (TaskConfig { tier: Some("preemptible".into()), production: true, ..base() }, "production contradicts"),
        (TaskConfig { container: Some(Container::Mesos(appc)), ..base() }, "AppcImage is not supported"),
        (TaskConfig { constraints: constraint("dedicated", dedicated), ..base() }, "dedicated: it is not supported"),
        (TaskConfig { executor_config: executor("compose", ""), ..base() }, "the executor compose is not supported"),
        (TaskConfig { executor_config: executor("AuroraExecutor", "{"), ..base() }, "executorConfig.data"),
        (TaskConfig { executor_config: None, ..base() }, "executorConfig is missing"),
        (TaskConfig { executor_config: thermos("serve {{thermos.ports[http]}}"), ..base() }, "uses the port http"),
        (TaskConfig { sla_policy: Some(SlaPolicy::Coordinator(coordinator)), ..base() }, "coordinatorUrl"),
        (TaskConfig { resources: resources(0.0, 64), ..base() }, "must be positive"),
        (TaskConfig { resources: resources(1e300, 64), ..base() }, "must be from 0"),
        (TaskConfig { contact_email: Some("x".repeat(20_000)), ..base() }, "at most 16 KiB"),
        (service("a/b"), "the job name \"a/b\" is invalid"),
    ] {
        let mut rig = Rig::new();
        assert_refused(rig.create(config, 1), expected);
        assert!(rig.harness.framework().jobs.is_empty());
    }
    assert_refused(Rig::new().create(base(), 1001), "instanceCount");
    assert_refused(Rig::new().call("snapshot", []), "snapshot is not supported");
}

#[test]
fn docker_container_runs_without_an_executor() {
    let mut rig = Rig::new();
    let container = Some(Container::Docker(DockerContainer { image: "nginx".into(), parameters: Vec::new() }));
    let mesos_download_uris =
        [MesosFetcherUri { value: "/srv/site.tar".into(), extract: true, ..Default::default() }].into();
    rig.create(TaskConfig { executor_config: None, container, mesos_download_uris, ..service("web") }, 1).unwrap();
    let task = rig.harness.offer("a", AGENT).remove(0);
    let command = task.command.unwrap();
    assert_eq!(task.container.unwrap().docker.unwrap().image, "nginx");
    assert_eq!((command.value, command.user.as_deref(), command.uris.len()), (None, Some("www"), 1));
}

#[test]
fn links_of_the_client_lead_to_the_ui() {
    for (path, page) in [
        ("/scheduler/www", "/#/jobs?search=www"),
        ("/scheduler/www/prod/web", "/#/jobs/www/prod/web"),
        ("/scheduler/www/prod/web/update/1-2", "/#/updates/www/prod/web/1-2"),
        ("/scheduler/a%0Ab", "/#/jobs"),
    ] {
        assert_eq!(Rig::new().harness.request(&Request::get(path), &Approver::default()).headers["location"], page);
    }
}

impl Rig {
    fn create_as(&mut self, member: &str, job: JobConfiguration) -> Reply {
        let mut request =
            Request { body: encode(Protocol::Binary, "createJob", [field(1, job)]), ..Request::post("/api", &()) };
        request.headers.insert("content-type".into(), Protocol::Binary.media_type().into());
        let response = self.harness.request(&request, &Approver::of_member(member));
        let mut input = Protocol::Binary.reader(&response.body).unwrap();
        input.read_message_begin().unwrap();
        Returned::read(&mut *input).unwrap().success
    }
}

#[test]
fn one_team_leaves_state_for_the_others() {
    let mut rig = Rig::new();
    rig.harness.fill(52 << 20);
    let mut fill = |team: &str| {
        let create = |number| {
            let config = TaskConfig { executor_config: thermos(&"x".repeat(50_000)), ..service(&format!("{team}{number}")) };
            (number, rig.create_as(team, job(config, 1)))
        };
        let (number, refusal) = (0..).map(create).find(|(_, reply)| reply.response_code != ResponseCode::Ok).unwrap();
        (number, refusal.details[0].message.clone())
    };
    let (first, refusal) = fill("eng");
    assert!(refusal.contains("role eng holds") && refusal.contains("such as www/prod/eng"), "{refusal}");
    assert!(fill("ops").0 >= first / 10, "{first}");
}

#[test]
fn workloads_of_a_user_are_listed_and_stopped() {
    let mut rig = Rig::new();
    rig.start(service("own"), 2);
    rig.start(service("other"), 1);
    rig.harness.apply(|aurora, _| aurora.jobs.get_mut("www:prod:own").unwrap().state.author = Some("bob".into()));
    let stopped = rig.harness.call("POST", "/framework/workloads?author=bob", Value::Null).1;
    assert_eq!((stopped, rig.harness.killed.len()), (json!({ "workloads": ["www:prod:own"] }), 2));
    rig.settle("a");
    assert_eq!((rig.active("own").len(), rig.active("other").len()), (0, 1));
}

#[test]
fn thermos_runs_in_a_docker_image_with_announced_ports() {
    let mut rig = Rig::new();
    let process = json!({ "name": "main", "cmdline": "serve {{thermos.ports[alias]}} {{thermos.ports[tls]}}" });
    let announce = json!({ "primary_port": "http", "portmap": { "alias": "health", "health": "http", "tls": "443" } });
    let data = json!({ "task": { "processes": [process] }, "announce": announce }).to_string();
    let mut config = service("web");
    config.executor_config = Some(ExecutorConfig { name: "AuroraExecutor".into(), data });
    config.container = Some(Container::Docker(DockerContainer { image: "python".into(), parameters: Vec::new() }));
    assert_refused(rig.create(config.clone(), 1), "uses the port http");
    config.resources.insert(Resource::NamedPort("http".into()));
    rig.create(config, 1).unwrap();
    let task = rig.harness.offer("a", "cpus:1;mem:64;disk:64;ports:[31000-31000]").remove(0);
    assert!(task.executor.unwrap().container.unwrap().image.is_some());
    let assignment: Value = serde_json::from_slice(&task.data.unwrap()).unwrap();
    assert_eq!(assignment["V1"]["ports"], json!({ "alias": 31000, "health": 31000, "http": 31000, "tls": 443 }));
    let names = Vec::from_iter(task.discovery.unwrap().ports.into_iter().filter_map(|port| port.name));
    assert_eq!(names, ["http", "alias", "health", "tls"]);
}

#[test]
fn partition_policy_delays_the_replacement() {
    let mut rig = Rig::new();
    for (name, reschedule) in [("later", true), ("never", false)] {
        rig.start(
            TaskConfig { partition_policy: Some(PartitionPolicy { reschedule, delay_secs: 100 }), ..service(name) },
            1,
        );
    }
    let mut report_after = |seconds, state| {
        rig.harness.advance(secs(seconds));
        rig.harness.fail_over();
        ["later", "never"].map(|name| {
            rig.report(name, 0, state);
            rig.statuses(name)[0]
        })
    };
    assert_eq!(report_after(0, TaskState::Unreachable), [Status::Partitioned; 2]);
    assert_eq!(report_after(90, TaskState::Running), [Status::Running; 2]);
    assert_eq!(report_after(0, TaskState::Unreachable), [Status::Partitioned; 2]);
    assert_eq!(report_after(99, TaskState::Unreachable), [Status::Partitioned; 2]);
    assert_eq!(report_after(1, TaskState::Unreachable), [Status::Pending, Status::Partitioned]);
    assert_eq!(rig.active("never")[0].times_partitioned, 2);
    rig.call("killTasks", [field(4, key("never"))]).unwrap();
    rig.report("never", 0, TaskState::Unreachable);
    assert!(rig.active("never").is_empty());
}

#[test]
fn only_a_services_output_rotates() {
    for (config, rotates) in [(service("web"), true), (ad_hoc("report"), false)] {
        let mut rig = Rig::new();
        rig.create(config, 1).unwrap();
        let task = rig.harness.offer("a", AGENT).remove(0);
        let command = task.executor.as_ref().unwrap().command.as_ref().unwrap();
        assert_eq!(command.environment.iter().any(|variable| variable.name == "CONTAINER_LOGGER_SERVICE"), rotates);
    }
}
