//! Batch jobs under the policy.

use mesos_conformance::{TIMEOUT, ports, skip};
use serde_json::{Value, json};

use super::{KEY, Site, expect, words};

#[test]
fn one_role_cannot_reserve_all_of_the_state() {
    if skip::needs_program("curl").is_none() {
        return;
    }
    let (site, port) = (Site::new(&[]), ports::free());
    site.add_user("bob --role eng --run-as nobody");
    site.add_user("eve --role ops --run-as daemon");
    let mut scheduler = site.start(KEY, &words(&format!("start batch --port={port}")));
    scheduler.wait_for("subscribed", TIMEOUT);
    let declare = |user, bytes: u64| {
        let job = json!({ "command": "true", "input": { "lines": 1, "line_bytes": bytes } });
        site.http_below(&format!("127.0.0.1:{port}/v1"), user, "POST jobs", &job)
    };
    assert_eq!(declare("bob", 48 << 20).0, 201);
    for bytes in (10..=26).rev().map(|power| 3 << power >> 2) {
        while declare("bob", bytes).0 == 201 {}
    }
    let (status, refusal) = declare("bob", 1 << 20);
    assert!(status == 507 && refusal.contains("such as job 1 ("), "{status} {refusal}");
    assert_eq!(declare("eve", 4 << 20).0, 201);
    expect(&site.run("bob", "batch cancel 1"), 0, "job 1");
    assert_eq!(declare("bob", 1 << 20).0, 201);
}

#[test]
fn batch_jobs_belong_to_roles() {
    if !skip::needs_root() {
        return;
    }
    let site = Site::new(&[]);
    let _agent = site.agent();
    let mut scheduler = site.start(KEY, &words(&format!("start batch --port={}", ports::free())));
    scheduler.wait_for("subscribed", TIMEOUT);
    site.add_user("bob --role eng --run-as nobody");
    site.add_user("eve --role ops --run-as daemon");

    expect(&site.run("bob", "batch submit --wait whoami"), 0, "1 of 1");
    expect(&site.run("bob", "batch logs 1"), 0, "nobody\n");
    expect(&site.run("bob", "batch submit --user root true"), 1, "mesos grant bob member --role eng --run-as root");
    expect(&site.run("bob", "batch submit --role ops true"), 1, "mesos grant bob member --role ops");

    expect(&site.run("eve", "batch submit sleep 1000"), 0, "2\n");
    for line in ["show 2", "show 2 1", "logs 2", "wait 2", "cancel 2", "retry 2", "remove 2", "submit --after 2 true"] {
        expect(&site.run("bob", &format!("batch {line}")), 1, "there is no job 2");
    }
    let listed = |caller: &str| {
        let listing: Value = serde_json::from_str(&site.run(caller, "batch list --json").stdout).unwrap();
        let describe = |job: &Value| format!("{} {}", job["submitter"].as_str().unwrap(), job["role"].as_str().unwrap());
        listing["jobs"].as_array().unwrap().iter().map(describe).collect::<Vec<_>>()
    };
    assert_eq!(listed("bob"), ["bob eng"]);
    assert_eq!(listed(KEY), ["eve ops", "bob eng"]);

    // A job's output, variables and tasks are those of its Unix user.
    site.add_user("cat --role eng --run-as daemon");
    expect(&site.run("cat", "batch show 1"), 0, "whoami");
    expect(&site.run("cat", "batch logs 1"), 1, "belongs to its Unix user");
    expect(&site.run("cat", "batch submit --input-from 1 true"), 1, "belongs to its Unix user");
    site.add_user("dan --role ops --run-as nobody");
    let mut slot = String::new();
    let has_slot = || {
        let listing: Value = serde_json::from_str(&site.run("dan", "tasks --json").stdout).unwrap_or_default();
        slot = listing["tasks"][0]["id"].as_str().unwrap_or_default().to_owned();
        !slot.is_empty()
    };
    assert!(site.testbed.eventually(TIMEOUT, has_slot));
    expect(&site.run("dan", &format!("kill {slot}")), 1, "belongs to its Unix user");

    // A member sees the other jobs of its role, but changes only those of its run-as users.
    expect(&site.run(KEY, "batch submit --role eng --cpus 64 true"), 0, "3\n");
    expect(&site.run("bob", "batch show 3"), 0, "root");
    expect(&site.run("bob", "batch cancel 3"), 1, "--run-as root");
    expect(&site.run("bob", "stop 3"), 1, "--run-as root");
    expect(&site.run("bob", "stop 2"), 1, "no workload of that name");
    expect(&site.run("eve", "batch cancel 2"), 0, "job 2");
    expect(&site.run("bob", "batch remove 1 --destroy-data"), 0, "job 1");
}

#[test]
fn commands_in_a_job_have_the_current_rights_of_its_submitter() {
    if !skip::needs_root() {
        return;
    }
    let site = Site::new(&[]);
    let _agent = site.agent();
    let mut scheduler = site.start(KEY, &words(&format!("start batch --port={}", ports::free())));
    scheduler.wait_for("subscribed", TIMEOUT);
    site.add_user("bob --role eng --run-as nobody,daemon");
    site.add_user("eve --role eng --run-as nobody");
    expect(&site.run("eve", "batch submit --max-running 0 true"), 0, "1\n");
    let script = "scancel 1; echo jobs: $(squeue -h -o %i); sbatch --user daemon --wrap true; while squeue >/dev/null; do sleep 0.2; done";
    let submit = ["sbatch", "--user=nobody", "--chdir=/", "--output=/dev/stdout", "--mem=500", "--wrap", script];
    expect(&site.start("bob", &submit).wait(TIMEOUT), 0, "job 2");
    let mut logs = site.start(KEY, &words("batch logs --follow 2"));
    logs.wait_for("only with its own role and user", TIMEOUT);
    expect(&site.run(KEY, "revoke bob member --role eng --run-as nobody"), 0, "daemon");
    let ended = logs.wait(TIMEOUT);
    assert!(ended.stdout.contains("jobs: 2\n") && ended.stdout.contains("not authorized"), "{ended:?}");
    assert!(!site.run("eve", "batch show 1").stdout.contains("cancelled"));
}

#[test]
fn viewer_cannot_read_what_a_job_exports() {
    if skip::needs_program("curl").is_none() {
        return;
    }
    let site = Site::new(&[]);
    let _agent = site.agent();
    let port = ports::free();
    let mut scheduler = site.start(KEY, &words(&format!("start batch --port={port}")));
    scheduler.wait_for("subscribed", TIMEOUT);
    site.add_user("vera --viewer");
    let submit = ["sbatch", "--wait", "--export=ALL,PW=hunter2", "--wrap", "echo cannot log in with $PW >&2; false"];
    expect(&site.start(KEY, &submit).wait(TIMEOUT), 1, "cannot log in with hunter2");

    for line in ["batch show 1", "batch show 1 --json", "batch show 1 1", "status 1", "list --json"] {
        let ended = site.run("vera", line);
        assert!(ended.stdout.contains("wrap") || ended.stdout.contains("failed"), "{line}: {ended:?}");
        assert!(!format!("{ended:?}").contains("hunter2"), "{line}: {ended:?}");
    }
    for path in ["1", "1/tasks", "1/tasks/1", "ui"] {
        let (status, body) =
            site.http_below(&format!("127.0.0.1:{port}/v1/jobs"), "vera", &format!("GET {path}"), &json!({}));
        assert!(status == 200 && !body.contains("hunter2"), "{path}: {status} {body}");
    }
    expect(&site.run(KEY, "status 1"), 0, "hunter2");

    expect(&site.run(KEY, "batch submit --export PW=hunter2 sleep 1000"), 0, "2\n");
    expect(&site.run(KEY, "batch show 2"), 0, "PW=hunter2");
    let shown = site.run("vera", "batch show 2 --json").stdout;
    assert!(shown.contains("sleep 1000") && !shown.contains("hunter2"), "{shown}");
    let state = || site.http_below(&site.master, "vera", "GET state", &json!({})).1;
    assert!(site.testbed.eventually(TIMEOUT, || state().contains("batch job 2")));
    assert!(!state().contains("hunter2"));
    expect(&site.run(KEY, "batch cancel 2"), 0, "job 2");
}
