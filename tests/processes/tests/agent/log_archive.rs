//! The log archive in a directory. tests/systems/seaweedfs covers S3.

use mesos_conformance::Ended;
use mesos_protocol::executor::ExecutorKind;

use super::*;

const ARCHIVE: &str = "--log_archive=archive --container_log_max_size=4KB --container_log_max_files=1";

/// Removes a sandbox as soon as it may.
const EAGER_GC: &str = "--gc_delay=0secs --disk_watch_interval=100ms";

/// Writes `seq 10000` once the file `go` is in its sandbox, and then creates the file `done`.
const CHATTY: &str = "until [ -e go ]; do sleep 0.1; done; seq 10000; echo oops >&2; touch done";

fn numbers(count: u32) -> String {
    (1..=count).map(|number| format!("{number}\n")).collect()
}

fn site(master_flags: &[&str]) -> Site {
    let site = Site::new(master_flags);
    fs::create_dir(site.testbed.path("archive")).unwrap();
    site
}

fn logs(site: &Site, words: &[&str]) -> Ended {
    site.testbed.run(&[&["logs", "--master", &site.master], words].concat(), TIMEOUT)
}

#[track_caller]
fn assert_logs(site: &Site, words: &[&str], expected: &str) {
    assert_streams(site, words, expected, "");
}

#[track_caller]
fn assert_streams(site: &Site, words: &[&str], expected: &str, stderr: &str) {
    let ended = logs(site, words);
    assert_eq!((ended.status, ended.stderr.as_str()), (0, stderr));
    assert!(ended.stdout == expected, "{} bytes instead of {}: {:.200}", ended.stdout.len(), expected.len(), ended.stdout);
}

fn await_archived(site: &Site, id: &str) -> Value {
    let summary = || site.get(&format!("/files/archive?task_id={id}"));
    site.until(&format!("{id} is archived"), || summary()["complete"] == true);
    summary()
}

fn metric(site: &Site, name: &str) -> f64 {
    site.get("/metrics/snapshot")[name].as_f64().unwrap_or_default()
}

/// Starts a [`CHATTY`] task, and returns its sandbox.
fn start_chatty(site: &Site, id: &str) -> PathBuf {
    site.submit(id, TaskInfo::command(CHATTY));
    site.reaches(id, TaskState::Running);
    site.sandbox(id)
}

fn move_store(site: &Site, from: &str, to: &str) {
    fs::rename(site.testbed.path(from), site.testbed.path(to)).unwrap();
}

#[test]
fn logs_outlive_sandbox_agent_and_task() {
    let site = site(&["--max_completed_tasks_per_framework=1"]);
    let agent = site.agent(&format!("{ARCHIVE} {EAGER_GC}"));
    let sandbox = start_chatty(&site, "chatty");
    site.go("chatty");
    site.until("the sandbox is collected", || !sandbox.exists());
    assert_streams(&site, &["chatty"], &numbers(10_000), "oops\n");
    assert_logs(&site, &["chatty", "--stderr"], "oops\n");
    let printed: Value = serde_json::from_str(&logs(&site, &["chatty", "--stderr", "--json"]).stdout).unwrap();
    assert_eq!(printed["data"], "oops\n");

    assert_eq!(stop(agent, Signal::SIGUSR1), 0);
    fs::remove_dir_all(site.testbed.path("work")).unwrap();
    let _other = site.agent(ARCHIVE);
    assert_streams(&site, &["chatty"], &numbers(10_000), "oops\n");

    site.run("later", TaskInfo::command("true"));
    site.until("the master forgets the task", || json(&site.master, "/tasks?task_id=chatty")["tasks"][0].is_null());
    assert_streams(&site, &["chatty"], &numbers(10_000), "oops\n");
    for words in [&["unknown"][..], &["chatty", "--framework=other"]] {
        let ended = logs(&site, words);
        assert!(ended.status == 1 && ended.stderr.contains("there is no task"), "{}", ended.stderr);
    }
    for (query, status) in [("", 400), ("task_id=..", 400), ("task_id=chatty&file=complete", 400), ("task_id=x", 404)] {
        let address = format!("127.0.0.1:{}", site.port);
        assert_eq!(http::get(&address, &format!("/files/archive?{query}"), TIMEOUT).unwrap().status, status, "{query}");
    }
}

#[test]
fn logs_of_thermos_processes_are_kept() {
    let site = site(&[]);
    let _agent = site.agent(&format!("{ARCHIVE} {EAGER_GC}"));
    let script = "mkdir -p '.logs/a b/0'; seq 2000000 >'.logs/a b/0/stdout'; until [ -e go ]; do sleep 0.1; done";
    site.submit("job", TaskInfo::command(script));
    site.reaches("job", TaskState::Running);
    let sandbox = site.sandbox("job");
    site.go("job");
    site.until("the sandbox is collected", || !sandbox.exists());
    let cat = |file: &str| site.testbed.run(&["cat", "--master", &site.master, "--task=job", "--file", file], TIMEOUT);
    let all = numbers(2_000_000);
    assert!(cat(".logs/a b/0/stdout").stdout == all);
    assert!(cat("go").stderr.contains("go was empty or is not in the log archive"));

    // The range spans two objects.
    let start = (4 << 20) - 10;
    let path = format!("/files/archive?task_id=job&file=.logs/a%20b/0/stdout&offset={start}&length=30");
    let part = http::get(&format!("127.0.0.1:{}", site.port), &path, TIMEOUT).unwrap();
    assert_eq!(part.body, all[start..start + 30]);
}

#[test]
fn rotations_without_an_agent_are_kept() {
    let site = site(&[]);
    let agent = site.agent(ARCHIVE);
    let sandbox = start_chatty(&site, "chatty");
    stop(agent, Signal::SIGKILL);
    site.go("chatty");
    site.until("the task has written", || sandbox.join("done").exists());
    let _agent = site.agent(ARCHIVE);
    await_archived(&site, "chatty");
    assert_streams(&site, &["chatty", "--archived"], &numbers(10_000), "oops\n");
    let kept = site.file("chatty", "stdout.1") + &site.file("chatty", "stdout");
    assert_streams(&site, &["chatty"], &kept, "oops\n");
}

#[test]
fn outage_holds_the_sandbox_across_a_restart() {
    let site = site(&[]);
    let agent = site.agent(&format!("{ARCHIVE} {EAGER_GC}"));
    move_store(&site, "archive", "away");
    let sandbox = start_chatty(&site, "chatty");
    site.go("chatty");
    site.until("the collector has passed over the sandbox", || metric(&site, "gc/path_removals_pending") == 1.0);
    site.until("all output waits", || metric(&site, "log_archive/backlog_bytes") == (numbers(10_000).len() + 5) as f64);
    let actor = format!("log_archive@127.0.0.1:{}", site.port);
    let shown = site.testbed.run(&["state", "--master", &site.master, &actor], TIMEOUT).stdout;
    assert!(shown.contains("backlog_files") && shown.contains("archive is gone"), "{shown}");
    assert!(site.testbed.run(&["tree", "--master", &site.master], TIMEOUT).stdout.contains("log_archive"));
    assert!(logs(&site, &["chatty", "--archived"]).stderr.contains("cannot read the log archive"));
    stop(agent, Signal::SIGKILL);
    assert!(sandbox.exists());

    move_store(&site, "away", "archive");
    let _agent = site.agent(&format!("{ARCHIVE} {EAGER_GC}"));
    site.until("the sandbox is collected", || !sandbox.exists());
    assert_streams(&site, &["chatty"], &numbers(10_000), "oops\n");
}

#[test]
fn full_backlog_is_reported_as_missing() {
    let site = site(&[]);
    let _agent = site.agent(&format!("{ARCHIVE} --log_archive_backlog=8KB"));
    move_store(&site, "archive", "away");
    site.run("chatty", TaskInfo::command("seq 10000"));
    move_store(&site, "away", "archive");
    await_archived(&site, "chatty");
    let (all, ended) = (numbers(10_000), logs(&site, &["chatty", "--archived"]));
    assert_eq!(ended.stdout, [&all[..2 * 4096], &all[11 * 4096..]].concat());
    assert!(ended.stderr.contains(&format!("{} bytes of this output are missing", 9 * 4096)), "{}", ended.stderr);
}

#[test]
fn timeout_releases_the_sandbox() {
    let site = site(&[]);
    let _agent = site.agent(&format!("{ARCHIVE} {EAGER_GC} --log_archive_timeout=100ms"));
    move_store(&site, "archive", "away");
    let sandbox = start_chatty(&site, "chatty");
    site.go("chatty");
    site.until("the sandbox is collected", || !sandbox.exists());
    assert_eq!(metric(&site, "log_archive/dropped_containers"), 1.0);
    move_store(&site, "away", "archive");
    site.until("the manifest is archived", || site.get("/files/archive?task_id=chatty")["complete"] == false);
    assert!(logs(&site, &["chatty"]).stderr.contains("does not have the end of this output"));
}

#[test]
fn links_in_a_sandbox_are_not_followed() {
    let site = site(&[]);
    let _agent = site.agent(ARCHIVE);
    fs::write(site.testbed.path("other"), "not a log").unwrap();
    let script = r#"ln -sf "$OTHER" stdout; ln -sf "$OTHER" stdout.1; ln -sf "$OTHER" stderr; seq 10000"#;
    site.run("links", TaskInfo::command(script).env("OTHER", site.testbed.path("other").to_str().unwrap()));
    await_archived(&site, "links");
    assert_logs(&site, &["links", "--archived"], &numbers(10_000));
    assert_logs(&site, &["links", "--archived", "--stderr"], "");
}

#[test]
fn group_tasks_have_their_own_logs() {
    let site = site(&[]);
    let _agent = site.agent(&format!("--log_archive=archive {EAGER_GC}"));
    let task = |id: &str, script: &str| TaskInfo::command(script).id(id.parse().unwrap()).cpus(0.1).mem(MiB(32));
    let resources = Resources::none().cpus(0.1).mem(MiB(32));
    let executor =
        ExecutorInfo { kind: Some(ExecutorKind::Default), resources, ..ExecutorInfo::new("pod".parse().unwrap()) };
    // The second writes more than one object holds.
    site.log.lock().groups.push((executor, vec![task("small", "echo one"), task("large", "seq 700000")]));
    for id in ["small", "large"] {
        await_archived(&site, id);
    }
    site.until("the sandbox is collected", || metric(&site, "gc/path_removals_succeeded") == 1.0);
    assert_logs(&site, &["small"], "one\n");
    assert_logs(&site, &["large"], &numbers(700_000));
}

#[test]
fn bad_flags_are_refused_without_their_secrets() {
    let site = site(&[]);
    fs::write(site.testbed.path("bad.json"), r#""s3cret""#).unwrap();
    let endpoint = format!("127.0.0.1:{}", ports::free());
    let s3 = format!("--log_archive=s3://logs --log_archive_endpoint=http://{endpoint}");
    for (flags, cause) in [
        ("--log_archive=missing".to_owned(), "is not a directory"),
        ("--log_archive=gs://logs".to_owned(), "must be a directory or s3://"),
        ("--log_archive=archive --log_archive_region=here".to_owned(), "need --log_archive=s3://"),
        ("--log_archive=s3://key:s3cret@logs".to_owned(), "must be s3://BUCKET/PREFIX"),
        ("--log_archive=s3://logs".to_owned(), "needs --log_archive_endpoint"),
        (format!("--log_archive=s3://logs --log_archive_endpoint=http://key:s3cret@{endpoint}"), "without a user"),
        (s3.clone(), "needs --log_archive_credentials"),
        (format!("{s3} --log_archive_credentials=bad.json"), "expected JSON"),
        (format!("{s3} '--log_archive_credentials={{s3cret}}'"), "must name a file"),
    ] {
        let ended = site.spawn(EXEC, &flags).wait(TIMEOUT);
        assert!(ended.status != 0 && ended.stderr.contains(cause), "{flags}: {}", ended.stderr);
        assert!(!ended.stderr.contains("s3cret"), "{}", ended.stderr);
    }
}
