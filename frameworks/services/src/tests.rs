//! The API and the stack file, without a cluster. `tests/simulated` has the behaviour over time.

mod client_urls;
mod data;
mod every_agent;
mod images;
mod keyed;
mod kill_mode;
mod labels;
mod open_stacks;
mod outages;
mod plans;
mod programs;
mod released;
mod removal;
mod secrets;
mod templates;
mod uploads;

use std::collections::BTreeMap;

use libprocess::http::Request;
use mesos_driver::state::Entry;
use mesos_framework::{Settings, prelude::*, testing::Harness};
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::{Services, catalogue, stack};

struct Rig(Harness<Services>);

impl Rig {
    fn new() -> Rig {
        Rig::with(BTreeMap::new())
    }

    fn with(stored: BTreeMap<String, Value>) -> Rig {
        let entry = |(key, value): (String, Value)| {
            let text = match value.as_str() {
                Some(text) if key.starts_with("package/") => text.to_owned(),
                _ => value.to_string(),
            };
            Entry::new(key, text.into_bytes().into(), 1)
        };
        let settings: Settings = mesos_protocol::flags::read("--role eng --user www").unwrap();
        Rig(Harness::load(settings, (), stored.into_iter().map(entry).collect()).unwrap())
    }

    /// The plan's changes, or the error.
    fn send(&mut self, request: Value) -> Result<Value, String> {
        match self.0.call("POST", "/v1/stacks", request) {
            (200, plan) => Ok(plan["changes"].clone()),
            (_, error) => Err(error["message"].as_str().unwrap().to_owned()),
        }
    }

    fn up(&mut self, source: &str) -> Result<Value, String> {
        self.send(json!({ "source": source }))
    }

    fn get(&mut self, path: &str) -> Value {
        self.0.call("GET", &format!("/v1/{path}"), Value::Null).1
    }
}

/// A stack `app` whose service `web` has a command and these members.
fn with_members(members: &str) -> String {
    format!("name: app\nservices:\n  web:\n    command: serve\n    {members}\n")
}

#[test]
fn errors_name_the_place_and_the_fix() {
    for (members, expected) in [
        ("instanses: 2", r#"line 5: unknown member "instanses"; did you mean "instances"?"#),
        ("ports: [{name: a, nubmer: 1}]", r#"line 5: unknown member "nubmer"; did you mean "number"?"#),
        ("update: {zzz: 1}", "use one of batch, canary"),
        ("command: twice", "line 5"),
        ("mem: 1GB", r#"expected a number without a unit, found "1GB""#),
        ("backup:\n      schedule: */5 * * * *", "line 6: a value that starts with * needs quotes"),
        ("settle: 5", "5secs"),
        ("cpus: .nan", "expected a number"),
        ("instances: 1001", "services.web.instances: at most 1000"),
        ("instances: '{{ options.size }}'", "services.web.instances: undefined value"),
        ("volume: 10", "services.web.volume: needs stateful: true"),
        ("ready: {tcp: htp}\n    ports: [http]", r#"there is no port "htp"; did you mean "http"?"#),
        ("ready: {http: /, tcp: a}", "set one of command, http and tcp"),
        ("ports: [a-b, a_b]", "a_b occurs twice"),
        ("files: {../x: y}", "must be a path in the sandbox"),
        ("instances: 2\n    files: {x: '{{ peers[1].host }}'}", "a stateless instance may be its only peer"),
        ("instances: every-agent", r#"or every_agent, found "every-agent""#),
        ("instances: every_agent\n    stateful: true\n    volume: 5", "web.volume: cannot be combined with every_agent"),
        ("instances: every_agent\n    stateful: true", "web.stateful: cannot be combined"),
        ("instances: every_agent\n    autoscale: {min: 1, max: 3, cpu: 1}", "web.autoscale: cannot be combined"),
        ("instances: every_agent\n    hooks: {leave: x}", "web.hooks.leave: cannot be combined"),
        ("instances: every_agent\n    placement: {spread: [rack]}", "web.placement.spread: cannot be combined"),
        ("instances: every_agent\n    placement: {constraints: [[rack, UNIQUE]]}", "UNIQUE cannot be combined"),
        ("hooks: {join: '{{ instance.port }}'}", "services.web.hooks.join: undefined value"),
        ("hooks: {release: '{{ instance.port }}'}", "services.web.hooks.release: undefined value"),
        ("jobs: {report: {command: x}}", "schedule"),
        ("jobs: {report: {command: x, schedule: nightly}}", "jobs.report.schedule: "),
        ("jobs: {report: {command: x, schedule: '0 3 * * *', time_zone: Berlin}}", "such as Europe/Berlin"),
        ("jobs: {report: {command: x, schedule: '', timeout: 0secs}}", "jobs.report.timeout"),
        ("jobs: {report: {command: '{{ nothing }}', schedule: ''}}", "jobs.report.command: undefined value"),
        ("jobs: {a.b: {command: x, schedule: ''}}", "services.web.jobs: "),
        ("backup: {}", "backup: needs a volume"),
        ("hooks: {backup: dump}", "need the service's member backup"),
        ("update: {last: primary}", "needs role_probe"),
        ("mem: 1\nsecurity: {client: {password: $KEY}}", "security.client.password: $KEY is not among passwords"),
        ("mem: 1\nsecurity: {passwords: ['A B']}", "use capitals"),
        ("mem: 1\nsecurity: {authority: CA}", "add CA to the secrets"),
        ("env: {A B: c}", "is not a valid name"),
        ("secrets: {KEY: ops/key}", "the stack's role eng may not use ops/key"),
        ("labels: {mesos.drain: cooperative}", "is reserved"),
        ("depends_on: [wbe]", r#"did you mean "app.web"?"#),
        ("depends_on: [web]", "depends on itself"),
        ("depends_on: {zk: zookeeper.server}", r#"no running stack "zookeeper"; install it first"#),
        ("placement: {constraints: [[rack, SPREAD]]}", "unknown operator"),
        ("autoscale: {min: 1, max: 3}", "set either cpu, or command and target"),
        ("autoscale: {min: 1, max: 3, actor: A, restarts: 1}", "needs actors: true"),
        ("autoscale: {min: 1, max: 3, actor: A}", "set actor together with"),
        ("autoscale: {min: 1, max: 3, cpu: 1, mailbox_length: 5}", "set actor together with"),
        ("autoscale: {min: 1, max: 3, cpu: 1, actor: A, restarts: 1}", "set either cpu"),
        ("autoscale: {min: 1, max: 3, actor: A, oldest_age: 0s}", "above 0"),
        ("autoscale: {min: 0, max: 3, cpu: 0.5}", "1 <= min <= max"),
    ] {
        let mut rig = Rig::new();
        let error = rig.up(&with_members(members)).unwrap_err();
        assert!(error.contains(expected), "{members}: {error}");
        assert_eq!(rig.get("stacks")["stacks"], json!([]));
    }
}

#[test]
fn oversized_and_exploding_files_are_refused() {
    let mut laughs = "a0: &a0 [x, x, x, x, x, x, x, x, x]\n".to_owned();
    for level in 1..12 {
        laughs += &format!("a{level}: &a{level} [{}]\n", vec![format!("*a{}", level - 1); 9].join(", "));
    }
    let indented: String = laughs.lines().map(|line| format!("      {line}\n")).collect();
    let nested = format!("options: {{a: {{type: map, default: {}{}}}}}", "[".repeat(5000), "]".repeat(5000));
    for source in [format!("options:\n  a:\n    type: map\n    default:\n{indented}"), nested, "#".repeat(200_000)] {
        assert!(Rig::new().up(&(with_members("") + &source)).is_err());
    }
}

#[test]
fn json_and_files_saved_on_windows_read_alike() {
    let yaml = with_members("files:\n      a: |\n        one\n        two\n    env: {V: 1.10}");
    let json = r#"{"$schema": "x", "name": "app", "services": {"web": {"command": "serve",
        "files": {"a": "one\ntwo\n"}, "env": {"V": "1.10"}, "instances": 1}}}"#;
    let mut rig = Rig::new();
    rig.up(&yaml).unwrap();
    for source in [format!("\u{feff}{}", yaml.replace('\n', "\r\n")), json.replace("        ", "\t")] {
        assert_eq!(rig.up(&source), Ok(json!(["store the revision, which restarts no instance"])));
    }
}

const WITH_OPTIONS: &str = "
name: app
options:
  size: {type: integer, default: 2, minimum: 1, maximum: 9}
  mode: {type: string, default: fast, choices: [fast, safe]}
  config: {type: map, default: {a: 1}}
program: {}
services:
  db: {command: 'db {{ options.mode }}', stateful: true, volume: 5}
  web: {command: serve, instances: '{{ options.size }}', env: {C: \"{{ options.config | length }}\"}}
";

#[test]
fn options_are_typed_and_kept_and_affect_only_their_services() {
    let mut rig = Rig::new();
    rig.up(WITH_OPTIONS).unwrap();
    let mut set = |options: Value| rig.send(json!({ "name": "app", "options": options }));
    for (options, expected) in [
        (json!({"size": "many"}), r#"option size: expected a whole number, found "many""#),
        (json!({"size": 10}), "option size: 10 is above the maximum 9"),
        (json!({"mode": "x"}), r#"option mode: "x" is not one of ["fast","safe"]"#),
        (json!({"sise": 1}), r#"there is no option "sise"; did you mean "size"?"#),
        (json!({"mode.x": 1}), "the option mode is not a map"),
        (json!({"url": "https://example.org/a.tgz"}), "program: url and sha256 must be set together"),
    ] {
        assert_eq!(set(options), Err(expected.to_owned()));
    }
    assert_eq!(
        set(json!({"size": "3"})),
        Ok(json!(["change the option size from 2 to 3", "scale web from 2 to 3 instances"]))
    );
    assert_eq!(set(json!({"mode": "safe"})).unwrap()[1], "update the instances of db, for options.mode");
    assert_eq!(set(json!({"config.b.c": true})).unwrap()[1], "update the instances of web, for options.config");
    assert_eq!(set(json!({"config.a": null, "mode": null})).unwrap().as_array().unwrap().len(), 4);
    assert_eq!(rig.up(WITH_OPTIONS), Ok(json!([])));
    let options = &rig.get("stacks/app")["options"];
    assert_eq!(json!([options["size"], options["mode"], options["config"]]), json!([3, "fast", {"b.c": "true"}]));
}

#[test]
fn scaling_lasts_until_its_option_is_set() {
    let mut rig = Rig::new();
    rig.up(WITH_OPTIONS).unwrap();
    assert_eq!(rig.0.call("POST", "/v1/stacks/app/services/web/scale", json!({"instances": 5})).0, 200);
    assert_eq!(rig.up(WITH_OPTIONS), Ok(json!([])));
    assert_eq!(rig.send(json!({"name": "app", "options": {"size": 2}})), Ok(json!(["scale web from 5 to 2 instances"])));
    assert_eq!(rig.get("stacks/app")["services"][1]["wanted"], 2);
}

#[test]
fn changes_that_would_strand_data_or_dependents_are_refused() {
    let mut rig = Rig::new();
    rig.up(WITH_OPTIONS).unwrap();
    for (old, new, expected) in [
        (", volume: 5", "", "services.db.volume: cannot change from 5"),
        ("volume: 5", "volume: 5, ports: [a]", "services.db.ports: cannot change"),
        (", stateful: true, volume: 5", "", "services.db.stateful: cannot change"),
        ("name: app", "name: app\nrole: ops", "cannot change; use another name"),
    ] {
        let error = rig.up(&WITH_OPTIONS.replace(old, new)).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    rig.up("{name: user, services: {a: {command: x, depends_on: [app.db]}}}").unwrap();
    assert!(rig.up(&with_members("")).unwrap_err().contains("the stack user depends on app.db"));
    assert_eq!(rig.0.call("DELETE", "/v1/stacks/app", Value::Null).0, 409);
    assert!(rig.up(&WITH_OPTIONS.replace("volume: 5", "volume: 5, depends_on: [user.a]")).unwrap_err().contains("itself"));
}

#[test]
fn old_revisions_are_pruned_unless_a_task_has_one() {
    let mut rig = Rig::new();
    rig.up(&with_members("")).unwrap();
    let task = rig.0.offer("a", "cpus:1;mem:1024").remove(0).task_id;
    rig.0.update(&task, TaskState::Running);
    rig.0.advance(secs(2));
    for number in 0..15 {
        rig.up(&with_members(&format!("env: {{N: {number}}}"))).unwrap();
    }
    rig.0.fail_over();
    let stack = rig.get("stacks/app");
    let numbers = Vec::from_iter(stack["revisions"].as_array().unwrap().iter().map(|one| one["revision"].as_u64().unwrap()));
    assert_eq!(numbers, [1, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16]);
    assert_eq!((&stack["services"][0]["ready"], rig.0.killed.len()), (&json!(1), 0));
}

#[test]
fn added_repository_takes_precedence_and_has_versions() {
    let package = |version: &str| format!("package: {{version: '{version}', description: Mine}}\n{}", with_members(""));
    let shadow = package("2").replace("name: app", "name: zookeeper");
    let mut rig = Rig::new();
    let mut put = |files: Value| rig.0.call("PUT", "/v1/repositories/mine", json!({ "origin": "here", "files": files }));
    assert_eq!(put(json!({"a.yaml": package("1.9"), "b.yaml": package("1.10"), "c.yaml": shadow})).0, 200);
    assert!(put(json!({"d.yaml": with_members("")})).1["message"].as_str().unwrap().starts_with("d.yaml: a package needs"));
    rig.0.fail_over();
    assert_eq!(rig.get("packages/app")["versions"], json!(["1.10", "1.9"]));
    assert_eq!(rig.get("packages?query=MINE")["packages"][1]["name"], "zookeeper");

    rig.send(json!({"package": "app", "version": "1.9", "only_new": true})).unwrap();
    assert!(rig.send(json!({"package": "app", "only_new": true})).unwrap_err().contains("exists"));
    assert_eq!(rig.0.call("DELETE", "/v1/repositories/mine", Value::Null).0, 204);
    assert_eq!(
        (&rig.get("packages/zookeeper")["repository"], &rig.get("stacks/app")["version"]),
        (&json!("built-in"), &json!("1.9"))
    );
}

#[test]
fn built_in_packages_are_valid_with_their_defaults() {
    let mut rig = Rig::new();
    let names = catalogue::BUILT_IN.iter().map(|(file, _)| file.trim_end_matches(".yaml"));
    // Others depend on these. Generating secrets needs a cluster, so they run without passwords.
    let first = ["zookeeper", "kafka", "hdfs"];
    // A default secret belongs to the default role, and this stack's role is another.
    let is_secret = |default: &Value| default.as_str().is_some_and(|name| name.starts_with("services/"));
    for name in first.into_iter().chain(names.filter(|name| !first.contains(name))) {
        let package = rig.get(&format!("packages/{name}"));
        assert!(package["tested"].is_string(), "{name}");
        let required = package["options"]
            .as_object()
            .unwrap()
            .iter()
            .filter(|(_, one)| one["default"].is_null() && one["type"] != "map" || is_secret(&one["default"]));
        let options: BTreeMap<_, _> = required.map(|(name, _)| (name, "eng/x")).collect();
        rig.send(json!({ "package": name, "options": options, "dry_run": true }))
            .unwrap_or_else(|why| panic!("{name}: {why}"));
        if first.contains(&name) {
            let options = if name == "hdfs" { json!({}) } else { json!({ "auth": false }) };
            rig.send(json!({ "package": name, "options": options })).unwrap();
        }
    }
}

#[test]
fn events_needs_the_password_of_its_kafka() {
    let install = |members: &str, role: &str| {
        let broker = format!("{{command: serve, stateful: true, ports: [client], {members}}}");
        let mut rig = Rig::new();
        rig.up(&format!("name: kafka\nsecurity: {{auth: true}}\nservices:\n  broker: {broker}\n")).unwrap();
        rig.send(json!({ "package": "events", "role": role, "options": { "key_secret": format!("{role}/x") } }))
    };
    let url = "secrets: {PASSWORD: eng/password}, client_url: 'kafka://admin:$PASSWORD@$ADDRESS'";
    install(url, "eng").unwrap();
    assert!(install(url, "ops").unwrap_err().contains("put both stacks into one role"));
    assert!(install("mem: 1", "eng").unwrap_err().contains("run `mesos package upgrade kafka`"));
}

#[test]
fn published_schema_is_current() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/stack.schema.json");
    let published: Value = serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap();
    assert!(published == stack::schema(), "run `mesos service schema > docs/stack.schema.json`");
}

/// The fixture has a stack in the middle of an update, with a kept volume, and a repository.
#[test]
fn format_1_opens_whole() {
    let mut rig = Rig::with(serde_json::from_str(include_str!("../fixtures/state-1.json")).unwrap());
    let stack = rig.get("stacks/app");
    assert_eq!(json!([stack["state"], stack["revision"], stack["options"]["tag"]]), json!(["updating", 2, "two"]));
    let volumes = rig.get("volumes");
    assert_eq!(Vec::from_iter(volumes["volumes"].as_array().unwrap().iter().map(|one| &one["state"])), ["used", "kept"]);
    let instances = rig.get("instances");
    assert_eq!(
        Vec::from_iter(instances["instances"].as_array().unwrap().iter().map(|one| &one["state"])),
        ["ready", "ready"]
    );
    assert_eq!(rig.get("packages/app")["repository"], "mine");
    rig.0.advance(secs(60));
    assert_eq!((rig.0.killed.len(), rig.0.step().wanted("app.db/0")), (0, 0));
}

#[test]
fn records_of_a_recovery_open() {
    let mut stored: BTreeMap<String, Value> = serde_json::from_str(include_str!("../fixtures/state-1.json")).unwrap();
    stored.extend(serde_json::from_str::<BTreeMap<_, _>>(include_str!("../fixtures/recovery-1.json")).unwrap());
    stored.remove("mesos/replica/app.db/1").unwrap();
    let mut rig = Rig::with(stored);
    assert!(rig.get("instances?pattern=app.db-1").to_string().contains("its volume was not found"));
    let releases = |rig: &Rig| rig.0.stored().bytes("mesos/released/").count();
    assert_eq!(releases(&rig), 1);
    rig.0.advance(secs(1_807_776_000 - 1_767_225_600));
    assert_eq!(releases(&rig), 0);
}

/// The fixture has a hook `release` that is being tried again, a failed job, and a cancelled move.
#[test]
fn records_of_runs_and_moves_open() {
    let mut stored: BTreeMap<String, Value> = serde_json::from_str(include_str!("../fixtures/state-1.json")).unwrap();
    stored.extend(serde_json::from_str::<BTreeMap<_, _>>(include_str!("../fixtures/runs-1.json")).unwrap());
    let mut rig = Rig::with(stored);
    rig.0.advance(secs(1));
    let runs = rig.get("stacks/app/runs");
    let failures = BTreeMap::from_iter(
        runs["runs"].as_array().unwrap().iter().map(|run| (run["id"].as_str().unwrap(), run["failure"].as_str())),
    );
    assert_eq!(failures, [("bfeb770126e7-9", Some("Command exited with status 1")), ("bfeb770126e7-b", None)].into());
    assert_eq!(rig.0.step().wanted("app.web.release"), 1);
    let stack = rig.get("stacks/app");
    assert_eq!(stack["services"][0]["last_move"]["to"], "host2");
    assert!(stack.to_string().contains("Command exited with status 2"), "{stack}");
}

#[test]
fn stopped_stack_opens_with_its_scale() {
    let mut rig = Rig::new();
    rig.up(&with_members("")).unwrap();
    rig.0.call("POST", "/v1/stacks/app/services/web/scale", json!({"instances": 3}));
    let records: BTreeMap<String, Value> = serde_json::from_str(include_str!("../fixtures/stopped-1.json")).unwrap();
    rig.0.apply(|_, step| crate::storage::put(step, "stack/app", &records["stack/app"]));
    rig.0.fail_over();
    rig.0.advance(secs(60));
    assert_eq!(rig.get("stacks/app")["state"], "down");
    assert_eq!(rig.up(&with_members("")), Ok(json!(["start web with 3 instances"])));
}

#[test]
fn scale_outlives_removal_only_with_volumes() {
    let mut rig = Rig::with(serde_json::from_str(include_str!("../fixtures/state-1.json")).unwrap());
    for service in ["db", "web"] {
        assert_eq!(rig.0.call("POST", &format!("/v1/stacks/app/services/{service}/scale"), json!({"instances": 5})).0, 200);
    }
    assert_eq!(rig.0.call("DELETE", "/v1/stacks/app", Value::Null).0, 202);
    let (_, plan) = rig.0.call("POST", "/v1/stacks", json!({ "name": "app" }));
    assert!(plan["warnings"].to_string().contains("db keeps its scale of 5"), "{plan}");
    let services = &rig.get("stacks/app")["services"];
    assert_eq!([&services[0]["wanted"], &services[1]["wanted"]], [5, 1]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if std::env::var_os("MESOS_TEST_FULL").is_some() { 256 } else { 32 }))]

    #[test]
    fn damaged_file_is_refused_or_accepted_whole(start in 0..WITH_OPTIONS.len(), length in 0..12usize, text in "[-a-z0-9{}%:,.'\"\\[\\] \n&*!|]{0,6}") {
        let end = (start + length).min(WITH_OPTIONS.len());
        let mut rig = Rig::new();
        let is_accepted = rig.up(&format!("{}{text}{}", &WITH_OPTIONS[..start], &WITH_OPTIONS[end..])).is_ok();
        rig.0.fail_over();
        prop_assert_eq!(rig.get("stacks")["stacks"].as_array().unwrap().len(), usize::from(is_accepted));
    }
}

#[test]
fn one_team_leaves_stacks_and_state_for_the_others() {
    for (padding, filler, unit) in [(0, 0, "stacks"), (100_000, 50 << 20, "bytes of state")] {
        let mut rig = Rig::new();
        rig.0.fill(filler);
        let source = with_members(&format!("instances: 0\n# {}", "x".repeat(padding)));
        let mut fill = |team: &str| {
            let up = |number| Request::post("/v1/stacks", &json!({ "name": format!("{team}{number}"), "source": source }));
            rig.0.post_until_refused(team, up)
        };
        let (first, refusal) = fill("eng");
        assert!(
            refusal.contains("role eng holds") && refusal.contains(unit) && refusal.contains("such as eng"),
            "{refusal}"
        );
        assert!(fill("ops").0 >= first / 10, "{first}");
    }
}
