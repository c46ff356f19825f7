//! Checks, task groups and custom executors on real processes.

use std::{os::unix::process::CommandExt, path::Path};

use mesos_conformance::{mock_server::MockServer, skip};
use mesos_protocol::{
    checks::{HealthCheck, HealthProbe, IpProtocol::V4},
    executor::{ExecutorInfo, ExecutorKind},
};

use super::*;

fn health(probe: HealthProbe) -> HealthCheck {
    let (delay, grace_period) = Default::default();
    HealthCheck { delay, grace_period, interval: millis(500), timeout: TIMEOUT, consecutive_failures: 1, probe }
}

fn shell(script: &str) -> HealthCheck {
    health(HealthProbe::Command(Box::new(CommandInfo::shell(script))))
}

fn get(scheme: &str, port: u16, path: &str) -> HealthCheck {
    health(HealthProbe::Http {
        protocol: V4,
        scheme: Some(scheme.into()),
        port,
        path: Some(path.into()),
        statuses: Vec::new(),
    })
}

fn executor(id: &str) -> ExecutorInfo {
    ExecutorInfo { resources: Resources::none().cpus(0.1).mem(MiB(32)), ..ExecutorInfo::new(id.parse().unwrap()) }
}

fn becomes_healthy(site: &Site, id: &str) {
    site.until(&format!("{id} is healthy"), || site.updates(id).iter().any(|status| status.healthy == Some(true)));
}

#[test]
fn probes_reach_real_servers_and_commands() {
    let site = Site::new(&[]);
    let _agent = site.agent("");
    let server = MockServer::start(|request| match request.path.as_str() {
        "/up" => request.reply("204 No Content", ""),
        "/moved" => request.reply("302 Found\r\nLocation: /down", ""),
        "/hung" => request.stall(),
        _ => request.reply("503 Service Unavailable", ""),
    });
    let port = server.address.rsplit(':').next().unwrap().parse().unwrap();
    let tcp = |port| health(HealthProbe::Tcp { protocol: V4, port });
    let cases = [
        ("http", get("http", port, "/up"), None),
        ("tcp", tcp(port), None),
        ("command", shell("echo probed; test $COLOR = red -a -e stdout"), None),
        ("redirect", get("http", port, "/moved"), Some("HTTP status 503")),
        ("hung", HealthCheck { timeout: millis(300), ..get("http", port, "/hung") }, Some("timed out")),
        ("closed", tcp(ports::free()), Some("Connection refused")),
        ("exit", shell("exit 3"), Some("exited with status 3")),
    ];
    let task = |check| TaskInfo::command("sleep 1000").env("COLOR", "red").health_check(check);
    cases.iter().for_each(|(id, check, _)| site.submit(id, task(check.clone())));
    site.submit(
        "slow",
        task(HealthCheck { timeout: secs(1), consecutive_failures: u32::MAX, ..shell("sleep 1000 & echo $!; wait") }),
    );
    for (id, _, failure) in cases {
        let Some(cause) = failure else {
            becomes_healthy(&site, id);
            continue;
        };
        let end = site.end(id);
        assert!(end.state == TaskState::Killed && end.message.as_ref().unwrap().contains(cause), "{end:?}");
    }
    assert_eq!(site.file("command", "stdout"), "");
    site.reaches("slow", TaskState::Running);
    site.until("a probe that timed out is killed", || {
        site.file("slow", "stderr").lines().filter_map(|line| line.parse().ok()).any(|pid| !runs(pid))
    });
}

#[test]
fn https_probes_accept_any_certificate() {
    let Some(site) = skip::needs_program("openssl").map(|_| Site::new(&[])) else { return };
    let (_agent, port) = (site.agent(""), ports::free());
    let server = format!(
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=test -keyout key -out cert && \
         exec openssl s_server -www -key key -cert cert -accept 127.0.0.1:{port}"
    );
    site.submit(
        "tls",
        TaskInfo::command(server).health_check(HealthCheck { grace_period: TIMEOUT, ..get("https", port, "/") }),
    );
    becomes_healthy(&site, "tls");
}

#[test]
fn task_groups_survive_an_agent_restart() {
    let site = Site::new(&[]);
    let agent = site.agent("");
    let task = |id: &str, script: &str| TaskInfo::command(script).id(id.parse().unwrap()).cpus(0.1).mem(MiB(32));
    let launch =
        |tasks| site.log.lock().groups.push((ExecutorInfo { kind: Some(ExecutorKind::Default), ..executor("pod") }, tasks));
    let exits = |count| {
        site.until("the executor exits", || site.log.lock().executor_exits == vec![("pod".to_owned(), Some(0)); count])
    };
    launch(vec![task("first", r#"test "$MESOS_SANDBOX" -ef . -a -z "$MESOS_AGENT_ENDPOINT""#)]);
    assert_eq!(site.end("first").state, TaskState::Finished);
    exits(1);

    launch(vec![task("main", WAITS).health_check(shell("test ! -e tasks")), task("sidecar", "sleep 1000 & echo $!; wait")]);
    launch(vec![task("other", WAITS)]);
    let [main, sidecar, other] = ["main", "sidecar", "other"].map(|id| {
        site.reaches(id, TaskState::Running);
        let stdout = || site.file("pod", &format!("tasks/{id}/stdout"));
        site.until("the task prints a pid", || stdout().contains('\n'));
        stdout().trim().parse::<i32>().unwrap()
    });
    becomes_healthy(&site, "main");
    stop(agent, Signal::SIGKILL);
    fs::write(site.sandbox("pod").join("tasks/main/go"), "").unwrap();
    site.until("the main task exits without an agent", || !runs(main));
    let _agent = site.agent("");
    assert_eq!(site.end("main").message.unwrap(), "Command exited with status 7");
    assert_eq!(site.end("sidecar").state, TaskState::Killed);
    assert!(!runs(sidecar) && runs(other));
    site.kill("other");
    exits(2);
}

#[test]
fn a_failed_probe_does_not_kill_a_task_that_has_exited() {
    let site = Site::new(&[]);
    let agent = site.agent("");
    let exit_file = site.testbed.path("exit");
    let has_exited = exit_file.clone();
    let server = MockServer::start(move |request| {
        request.reply(if has_exited.exists() { "503 Service Unavailable" } else { "200 OK" }, "");
    });
    let port = server.address.rsplit(':').next().unwrap().parse().unwrap();
    let script = format!("echo $$; until [ -e {} ]; do sleep 0.1; done", exit_file.display());
    let task = TaskInfo::command(script).id("web".parse().unwrap()).cpus(0.1).mem(MiB(32));
    let pod = ExecutorInfo { kind: Some(ExecutorKind::Default), ..executor("pod") };
    site.log.lock().groups.push((pod, vec![task.health_check(get("http", port, "/health"))]));
    becomes_healthy(&site, "web");
    let stdout = || site.file("pod", "tasks/web/stdout");
    site.until("the task prints a pid", || stdout().contains('\n'));

    // Without an agent, the executor cannot learn of the exit.
    stop(agent, Signal::SIGKILL);
    fs::write(exit_file, "").unwrap();
    site.until("the task exits", || !runs(stdout().trim().parse().unwrap()));
    let earlier = server.requests("/health");
    site.until("the probes continue", || server.requests("/health") >= earlier + 2);
    let _agent = site.agent("");
    assert_eq!(site.end("web").state, TaskState::Finished);
    assert!(site.updates("web").iter().all(|status| status.healthy != Some(false)));
}

#[test]
fn the_example_executor_runs_as_its_user_across_an_agent_restart() {
    let Some(site) = skip::needs_program("curl").filter(|_| skip::needs_root()).map(|_| Site::new(&[])) else { return };
    let example = Path::new(&site.testbed.mesos()).with_file_name("examples/words");
    fs::copy(example, site.testbed.path("words")).expect("run `cargo build -p mesos-executors --example words` first");
    let command = Some(CommandInfo::shell(site.testbed.path("words").to_str().unwrap()).user("nobody"));
    let words = ExecutorInfo { command, ..executor("words") };
    let count = |id: &str| site.run(id, TaskDraft::by(words.clone()).data(b"one two".to_vec()));
    let agent = site.agent("");
    let before = count("before");
    assert_eq!(before.message.unwrap(), "2 words");
    stop(agent, Signal::SIGKILL);
    let agent = site.agent("");
    let after = count("after");
    assert_eq!((after.state, after.container_status), (TaskState::Finished, before.container_status));
    let framework = json(&site.master, "/state")["frameworks"][0].take();
    assert_eq!(
        (&framework["executors"][0]["executor_id"], &framework["used_resources"]["cpus"]),
        (&"words".into(), &0.1.into())
    );

    let call = serde_json::json!({ "type": "HEARTBEAT", "framework_id": { "value": framework["id"] }, "executor_id": { "value": "words" } });
    let url = format!("127.0.0.1:{}/api/v1/executor", site.port);
    for (uid, status) in [(0, "202"), (65534, "202"), (1, "403")] {
        let mut curl =
            site.testbed.command_at("curl", &["-sw%{http_code}", "--noproxy", "*", "--json", &call.to_string(), &url]);
        curl.uid(uid);
        let output = site.testbed.launch(curl).wait(TIMEOUT).stdout;
        assert!(output.ends_with(status), "uid {uid}: {output}");
    }
    stop(agent, Signal::SIGUSR1);
    let log = site.file("words", "stderr");
    assert!(log.contains("lost the connection to the agent") && log.lines().all(|line| line.contains(" WARN ")), "{log}");
    site.until("the executor exits by itself", || site.log.lock().executor_exits == [("words".to_owned(), Some(0))]);
}

#[test]
fn executor_returns_a_result_and_ends_if_a_killed_task_blocks_it() {
    #[derive(serde::Serialize, serde::Deserialize, libprocess::Wire)]
    #[wire(name = "test.length", version = 1)]
    struct Length(usize);

    let site = Site::new(&[]);
    let program = Path::new(&site.testbed.mesos()).with_file_name("examples/blocking-executor");
    let command = Some(CommandInfo::shell(program.to_str().unwrap()));
    let task = |data: &[u8]| TaskDraft::by(ExecutorInfo { command: command.clone(), ..executor("own") }).data(data.to_vec());
    let _agent = site.agent("");
    let result = mesos_framework::tasks::result_of::<Length>(&site.run("counts", task(b"abc")));
    assert!(matches!(result, Ok(Some(Length(3)))));

    site.submit("blocks", task(b"block"));
    site.reaches("blocks", TaskState::Running);
    site.kill("blocks");
    let killed = site.end("blocks");
    assert_eq!(killed.state, TaskState::Killed);
    assert!(killed.message.unwrap().contains("thread was blocked"));
    site.until("the executor exits", || site.log.lock().executor_exits == [("own".to_owned(), Some(256))]);
}

#[test]
fn off_loopback_the_api_is_open_only_to_the_agents_own_address() {
    const SCRIPT: &str = r#"
        ip link set lo up && ip address add 10.9.9.1/24 dev lo && "$0" cluster new-key key >&2 || exit
        "$0" agent --ip=10.9.9.1 --master=10.9.9.1:5050 --cluster_key=key --work_dir=work --no-hostname_lookup >&2 &
        call() { curl -s --noproxy '*' --interface $1 --json '{"type":"HEARTBEAT","framework_id":{"value":"f"},
            "executor_id":{"value":"e"}}' 10.9.9.1:5051/api/v1/executor; }
        until call 10.9.9.1 | grep Framework; do sleep 0.2; done
        call 10.9.9.2
        kill $!; wait"#;
    let tools = skip::needs_root() && ["ip", "curl"].iter().all(|tool| skip::needs_program(tool).is_some());
    let Some(testbed) = tools.then(Testbed::default) else { return };
    let ended =
        testbed.launch(testbed.command_at("unshare", &["--net", "sh", "-c", SCRIPT, &testbed.mesos()])).wait(TIMEOUT);
    if ended.stderr.contains("unshare failed") {
        return skip::skip("needs a network namespace");
    }
    assert_eq!(
        ended.stdout, "Framework cannot be found\nthe caller is not authorised for this request\n",
        "{}",
        ended.stderr
    );
}
