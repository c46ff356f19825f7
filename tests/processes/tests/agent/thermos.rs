//! The Thermos executor on real processes.

use mesos_conformance::mock_server::MockServer;
use mesos_executors::thermos::{self, Assignment};
use mesos_protocol::container::{ContainerInfo, ContainerKind, Image, ImageSource};
use serde_json::json;

use super::*;

fn draft(id: &str, data: Value, health_port: Option<u16>) -> TaskDraft {
    let ports = health_port.map(|port| ("health".to_owned(), port)).into_iter().collect();
    let assignment =
        Assignment { data: data.to_string(), instance: 7, task_id: id.into(), hostname: "host-1".into(), ports };
    thermos::task(&assignment, CommandInfo::shell("").env("COLOR", "red"), None).unwrap()
}

/// Waits until a process has printed a pid, and returns it.
fn printed_pid(site: &Site, id: &str, process: &str) -> i32 {
    let stdout = || fs::read_to_string(site.sandbox(id).join(format!(".logs/{process}/0/stdout"))).unwrap_or_default();
    site.until("the process prints a pid", || stdout().contains('\n'));
    stdout().lines().next().unwrap().parse().unwrap()
}

#[test]
fn processes_and_health_checks() {
    let site = Site::new(&[]);
    let _agent = site.agent("");
    processes_have_their_own_logs(&site);
    health_checks_and_shutdown_requests_use_http(&site);
    a_snoozed_health_check_passes(&site);
}

fn processes_have_their_own_logs(site: &Site) {
    let retried = "echo one >/dev/stderr; echo two >/dev/stderr; test -e tried || { touch tried; exit 1; }";
    let processes = json!([
        { "name": "setup", "cmdline": "echo export SIZE=9 >.thermos_profile; echo {{mesos.instance}} $COLOR; test ~ -ef ." },
        { "name": "retried", "cmdline": retried, "max_failures": 2, "min_duration": 0 },
        { "name": "quiet", "cmdline": "sleep 1000 & echo $!", "logger": { "destination": "file" } },
        { "name": "loud", "cmdline": "[[ $SIZE ]] && echo $SIZE", "logger": { "destination": "console" } },
        { "name": "last", "cmdline": "cat .logs/retried/1/stderr", "final": true },
    ]);
    let task = json!({ "processes": processes, "constraints": [{ "order": ["setup", "retried", "quiet", "loud"] }] });
    assert_eq!(site.words_of("steps", draft("steps", json!({ "task": task }), None)), "7 red 9 one two");
    assert_eq!(site.file("steps", ".logs/setup/0/stdout"), "7 red\n");
    assert!(site.file("steps", "stderr").contains("thermos: process retried exited with status 1\n"));
    assert!(!site.sandbox("steps").join(".logs/loud").exists());
    assert!(!runs(printed_pid(site, "steps", "quiet")));
}

fn health_checks_and_shutdown_requests_use_http(site: &Site) {
    let posts = Arc::<Mutex<Vec<String>>>::default();
    let seen = posts.clone();
    let server = MockServer::start(move |request| {
        if request.head.to_uppercase().starts_with("POST") {
            seen.lock().push(request.path.clone());
        }
        let body = if request.path == "/health" { "OK\n" } else { "starting" };
        request.reply("200 OK", body);
    });
    let port = server.address.rsplit(':').next().unwrap().parse().ok();
    let submit = |id: &str, checker: Value, port| {
        let main = "trap 'echo terminated; exit' TERM; sleep 1000 & echo $!; wait; while true; do sleep 0.1; done";
        let data = json!({
            "task": { "processes": [{ "name": "main", "cmdline": main }] },
            "health_check_config": {
                "health_checker": checker, "initial_interval_secs": 0, "interval_secs": 0.2, "timeout_secs": 60,
            },
            "lifecycle": { "http": { "graceful_shutdown_wait_secs": 0, "shutdown_wait_secs": 0 } },
        });
        site.submit(id, draft(id, data, port));
    };

    submit("web", json!({}), port);
    site.reaches("web", TaskState::Running);
    let pid = printed_pid(site, "web", "main");
    site.kill("web");
    site.until("both requests arrive", || *posts.lock() == ["/quitquitquit", "/abortabortabort"]);
    assert!(site.file("web", "stdout").ends_with("terminated\n") && !runs(pid));

    submit("wrong", json!({ "http": { "endpoint": "/status" } }), port);
    let end = site.end("wrong");
    assert_eq!(
        end.message.unwrap(),
        "Health check failed (1 in a row): GET /status returned \"starting\" instead of \"ok\""
    );
    assert!(site.updates("wrong").iter().all(|status| status.state != TaskState::Running));

    submit("shell", json!({ "shell": { "shell_command": "test $COLOR = red -a ! -e go" } }), None);
    site.reaches("shell", TaskState::Running);
    site.go("shell");
    let end = site.end("shell");
    assert!(end.state == TaskState::Failed && end.message.unwrap().contains("exited with status 1"));
}

#[test]
fn processes_survive_an_agent_restart_and_can_be_inspected() {
    let site = Site::new(&[]);
    let agent = site.agent("");
    let processes = json!([
        { "name": "first", "cmdline": "echo $$; until [ -e go ]; do sleep 0.1; done" },
        { "name": "second", "cmdline": "echo $$; exec sleep 1000" },
    ]);
    site.submit("web", draft("web", json!({ "task": { "processes": processes, "max_concurrency": 1 } }), None));
    site.reaches("web", TaskState::Running);
    printed_pid(&site, "web", "first");
    stop(agent, Signal::SIGKILL);
    site.go("web");
    let second = printed_pid(&site, "web", "second");
    let _agent = site.agent("");

    let mesos = |words: &[&str]| site.testbed.run(&[words, &["--master", &site.master]].concat(), TIMEOUT).stdout;
    let mut tree = String::new();
    site.until("the tree shows the process", || {
        tree = mesos(&["tree"]);
        tree.contains("process(second.0)")
    });
    let node = tree.lines().find_map(|line| line.split_once(" (executor on")).unwrap().0.trim_start_matches("node ");
    let state = site.get(&format!("/inspect/node/{node}/state/executor")).to_string();
    for part in [r#""state":"finished""#, "exited with status 0", r#""state":"running""#] {
        assert!(state.contains(part), "{state}");
    }
    assert!(mesos(&["logs", "web"]).contains(&second.to_string()));
    assert!(runs(second));
    site.kill("web");
    assert!(!runs(second));
}

fn a_snoozed_health_check_passes(site: &Site) {
    let processes = json!([{ "name": "main", "cmdline": "touch .healthchecksnooze; sleep 1000" }]);
    let checker = json!({ "shell": { "shell_command": "false" } });
    let health = json!({ "health_checker": checker, "initial_interval_secs": 1000, "interval_secs": 0.1 });
    site.submit(
        "snoozed",
        draft("snoozed", json!({ "task": { "processes": processes }, "health_check_config": health }), None),
    );
    site.reaches("snoozed", TaskState::Running);
}

#[test]
fn processes_run_in_an_image_but_not_under_docker() {
    let Some((site, busybox)) = images::setup() else { return };
    images::version(&busybox, "1").save(&site.testbed.path("images"), "app");
    let _agent = site.agent("--image_providers=docker --docker_registry=$PWD/images");
    let data = json!({ "task": { "processes": [{ "name": "main", "cmdline": "cat /version" }] } });
    let in_container = |id: &str, container: ContainerInfo| {
        let task = draft(id, data.clone(), None).on("agent".parse().unwrap(), id.parse().unwrap());
        let executor = ExecutorInfo { container: Some(Box::new(container)), ..*task.executor.unwrap() };
        TaskDraft::by(executor).data(task.data.unwrap())
    };
    let image = Image { source: ImageSource::Docker { name: "app".into(), config: None }, cached: true };
    let container = ContainerInfo { image: Some(image), ..ContainerInfo::new(ContainerKind::Mesos) };
    assert_eq!(site.words_of("image", in_container("image", container)), "1");
    assert_eq!(site.file("image", ".logs/main/0/stdout"), "1");

    let end = site.run("docker", in_container("docker", docker::docker(|_| ())));
    assert!(end.message.as_ref().unwrap().contains("the Thermos executor cannot use the container type DOCKER"), "{end:?}");
}
