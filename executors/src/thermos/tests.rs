use std::time::Duration;

use libprocess::time::secs;
use mesos_protocol::ids::{AgentId, TaskId};
use proptest::{prelude::*, test_runner::RngSeed};
use serde_json::{Value, json};

use super::{
    health::{Health, Probe, Verdict},
    plan::{Plan, Stage},
    template::expand,
    *,
};

/// Has every member that Aurora's client sends for a job without options.
fn complete() -> Value {
    let resources = json!({ "cpu": 1.0, "ram": 1 << 27, "disk": 1 << 27, "gpu": 0 });
    json!({
        "cluster": "west", "role": "www", "environment": "prod", "name": "web", "service": true, "production": false,
        "priority": 0, "max_task_failures": 1, "cron_collision_policy": "KILL_EXISTING", "enable_hooks": false, "metadata": [],
        "executor_config": { "name": "AuroraExecutor", "data": "" },
        "health_check_config": {
            "health_checker": { "http": { "endpoint": "/health", "expected_response": "ok", "expected_response_code": 0 } },
            "initial_interval_secs": 15.0, "interval_secs": 10.0, "timeout_secs": 1.0,
            "max_consecutive_failures": 0, "min_consecutive_successes": 1,
        },
        "lifecycle": { "http": {
            "port": "health", "graceful_shutdown_endpoint": "/quitquitquit", "shutdown_endpoint": "/abortabortabort",
            "graceful_shutdown_wait_secs": 5, "shutdown_wait_secs": 5,
        } },
        "task": {
            "name": "web", "max_failures": 1, "max_concurrency": 0, "finalization_wait": 30, "resources": resources,
            "constraints": [{ "order": ["a", "b"] }],
            "processes": [
                { "name": "a", "cmdline": "echo {{mesos.instance}} {{mesos.hostname}} {{thermos.task_id}} {{thermos.user}}" },
                { "name": "b", "cmdline": "serve {{thermos.ports[http]}}", "max_failures": 1, "min_duration": 5,
                  "daemon": false, "ephemeral": false, "final": false },
            ],
        },
    })
}

fn assignment(data: &Value) -> Assignment {
    let ports = [("http".to_owned(), 31000)].into();
    Assignment { data: data.to_string(), instance: 3, task_id: "web-3".into(), hostname: "host-1".into(), ports }
}

/// [`complete`] with one member set.
fn with(pointer: &str, value: Value) -> Value {
    let mut data = complete();
    let (parent, name) = pointer.rsplit_once('/').unwrap();
    data.pointer_mut(parent).unwrap()[name] = value;
    data
}

#[test]
fn references_get_the_assignments_values() {
    let description = Description::bind(&assignment(&complete()), "www").unwrap();
    assert_eq!(description.port_names(), ["http".to_owned()].into());
    let commands: Vec<_> = description.job.task.processes.iter().map(|process| &process.cmdline).collect();
    assert_eq!(commands, ["echo 3 host-1 web-3 www", "serve 31000"]);
    let braces = expand("${{{mesos.instance}}} {{&.Id}} {{}} {{a}b}} {{", |_| Ok("3".into()));
    assert_eq!(braces.unwrap(), "${3} {{.Id}} {{}} {{a}b}} {{");
}

#[test]
fn omitted_members_have_auroras_defaults() {
    let minimal = json!({ "task": { "processes": [{ "name": "a", "cmdline": "true" }], "constraints": null } });
    let [minimal, complete] = [minimal, complete()].map(|data| Description::parse(&data.to_string()).unwrap());
    let settings =
        |job: &description::Job| format!("{:?}", (&job.health_check_config, &job.lifecycle, job.task.max_failures));
    assert_eq!(settings(&minimal.job), settings(&complete.job));
    assert_eq!([minimal.shutdown_time(), complete.shutdown_time()], [secs(42); 2]);
    assert_eq!(Description::parse(&with("/lifecycle", json!({})).to_string()).unwrap().shutdown_time(), secs(30));
}

#[test]
fn invalid_descriptions_are_refused_by_name() {
    let many: Vec<_> = (0..257).map(|number| json!({ "name": number.to_string(), "cmdline": "" })).collect();
    let ports: String = (0..65).map(|number| format!("{{{{thermos.ports[{number}]}}}}")).collect();
    for (pointer, value, cause) in [
        ("/announce", json!({ "zk_path": "/web" }), "zk_path is not supported"),
        ("/announce", json!({ "portmap": { "a": "b", "b": "a" } }), "has a cycle"),
        ("/colour", json!("red"), "unknown field `colour`"),
        ("/task/user", json!("root"), "task.user is not supported"),
        ("/task/finalization_wait", json!(-1), "not between 0 and"),
        ("/task/processes", json!([]), "has 0 processes"),
        ("/task/processes", json!(many), "has 257 processes"),
        ("/task/processes/0/restart", json!(true), "unknown field `restart`"),
        ("/task/processes/0/logger", json!({ "mode": "syslog" }), "logger.mode syslog"),
        ("/task/processes/0/logger", json!({ "mode": "rotate", "rotate": { "log_size": 0 } }), "a log_size above 0"),
        ("/task/processes/0/name", json!("b"), "two processes have the name b"),
        ("/task/processes/0/name", json!(".."), "the process name"),
        ("/task/processes/0/name", json!("a/b"), "the process name"),
        ("/task/processes/0/cmdline", json!("{{profile.x}}"), "{{profile.x}} is unknown"),
        ("/task/processes/0/cmdline", json!("\0"), "NUL"),
        ("/task/processes/0/cmdline", json!(ports), "names 66 ports"),
        ("/task/processes/0/cmdline", json!("x".repeat(256 << 10)), "the limit is 262144"),
        ("/task/processes/0/daemon", json!(true), "a daemon never finishes"),
        ("/task/processes/0/ephemeral", json!(true), "only an ephemeral process"),
        ("/task/processes/0/final", json!(true), "only one of them is final"),
        ("/task/constraints/0/order", json!(["a", "c"]), "unknown process c"),
        ("/task/constraints/0/order", json!(["a", "b", "a"]), "cycle"),
        ("/health_check_config/interval_secs", json!(0), "greater than 0"),
        ("/lifecycle/http/shutdown_endpoint", json!("quit"), "must start with /"),
    ] {
        let error = Description::parse(&with(pointer, value).to_string()).unwrap_err();
        assert!(error.contains(cause), "{pointer}: {error}");
    }
    let nested = format!(r#"{{"metadata":{}"#, "[".repeat(100_000));
    assert!(Description::parse(&nested).unwrap_err().contains("recursion limit"));
}

#[test]
fn invalid_assignments_get_no_task() {
    let error = |assignment, container| task(&assignment, CommandInfo::shell(""), container).unwrap_err();
    let valid = assignment(&complete());
    assert!(error(Assignment { ports: BTreeMap::new(), ..valid.clone() }, None).contains("no port named http"));
    assert!(error(Assignment { hostname: "a;b".into(), ..valid.clone() }, None).contains("cannot put \"a;b\""));
    assert!(error(valid, Some(ContainerInfo::new(ContainerKind::Docker))).contains("DOCKER"));
}

#[test]
fn task_data_keeps_version_1() {
    let fixture = include_str!("../../../tests/fixtures/thermos-task-1.json").trim_end();
    let Data::V1(assignment) = serde_json::from_str(fixture).unwrap();
    let draft = task(&assignment, CommandInfo::shell(""), None).unwrap();
    let info = draft.on(AgentId::new("a").unwrap(), TaskId::new("t").unwrap());
    assert_eq!(info.data.as_deref(), Some(fixture.as_bytes()));
}

/// Returns the verdict after each probe. `+` passes and `-` fails.
fn verdicts(initial_interval: u32, max_failures: u32, min_successes: u32, probes: &str) -> String {
    let config = json!({
        "initial_interval_secs": initial_interval,
        "max_consecutive_failures": max_failures,
        "min_consecutive_successes": min_successes,
    });
    let mut health = Health::new(serde_json::from_value(config).unwrap(), Probe::Http(80));
    let verdict = |probe| match health.record((probe == '-').then(String::new)) {
        Verdict::Undecided => '?',
        Verdict::Healthy => 'H',
        Verdict::Failed(_) => 'F',
    };
    probes.chars().map(verdict).collect()
}

#[test]
fn health_probes_count_as_in_aurora() {
    assert_eq!(verdicts(15, 0, 1, "---"), "??F");
    assert_eq!(verdicts(15, 0, 1, "+-+-"), "HHHF");
    assert_eq!(verdicts(0, 1, 2, "-++-+--"), "??HHHHF");
    assert_eq!(verdicts(0, 1, 2, "+-+-"), "???F");
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn templates_replace_exactly_their_references(parts in prop::collection::vec("[a-zé $&]*\\{?[a-z]\\}{0,2} ", 1..6)) {
        let expanded = expand(&parts.join("{{thermos.ports[p]}}"), |_| Ok("80".into()));
        prop_assert_eq!(expanded, Ok(parts.join("80")));
    }

    #[test]
    fn text_without_references_only_loses_its_escapes(text in "[{}&aé]{0,24}") {
        if let Ok(expanded) = expand(&text, |_| Err("unexpected".into())) {
            prop_assert_eq!(expanded.replace('&', ""), text.replace('&', ""));
        }
    }

    #[test]
    fn mutated_descriptions_are_bound_or_refused(changes in prop::collection::vec((any::<prop::sample::Index>(), 32..127u8), 1..3)) {
        let mut bytes = complete().to_string().into_bytes();
        for (position, byte) in changes {
            *position.get_mut(&mut bytes) = byte;
        }
        let data = String::from_utf8(bytes).unwrap();
        match Description::parse(&data) {
            Ok(description) => {
                let ports = description.port_names().into_iter().map(|name| (name, 1)).collect();
                let assignment = Assignment { data, ports, ..assignment(&Value::Null) };
                prop_assert!(Description::bind(&assignment, "www").is_ok());
            }
            Err(error) => prop_assert!(error.starts_with("invalid Thermos task: ")),
        }
    }

    /// Runs random task graphs, in which the processes end in a random order.
    #[test]
    fn plans_keep_their_order_and_limits(
        succeeds in any::<[bool; 6]>(),
        edges in prop::collection::vec((0..6usize, 0..6usize), 0..8),
        concurrency in 0..4usize,
        choices in any::<[prop::sample::Index; 12]>(),
    ) {
        let edges: Vec<_> = edges.into_iter().filter(|(first, second)| first < second).collect();
        let processes: Vec<_> = (0..6).map(|name| json!({ "name": name.to_string(), "cmdline": "", "max_failures": 2 })).collect();
        let orders: Vec<_> = edges.iter().map(|(a, b)| json!({ "order": [a.to_string(), b.to_string()] })).collect();
        let task = json!({ "processes": processes, "constraints": orders, "max_failures": 0, "max_concurrency": concurrency });
        let mut plan = Plan::new(&serde_json::from_value(task).unwrap()).unwrap();

        let (mut running, mut finished, mut choices) = (Vec::new(), [false; 6], choices.iter());
        while plan.outcome(Stage::Regular).is_none() {
            while let Some((position, _)) = plan.next(Stage::Regular) {
                prop_assert!(edges.iter().all(|(first, second)| *second != position || finished[*first]));
                prop_assert!(plan.start(position) <= u64::from(!succeeds[position]));
                running.push(position);
            }
            prop_assert!(concurrency == 0 || running.len() <= concurrency);
            let position = running.remove(choices.next().unwrap().index(running.len()));
            finished[position] = succeeds[position];
            plan.end(position, Some(succeeds[position]), String::new(), Duration::ZERO);
        }
        prop_assert!(running.is_empty());
        prop_assert_eq!(plan.outcome(Stage::Regular), Some(edges.iter().all(|(first, _)| succeeds[*first])));
    }
}
