//! A task's text stays intact, and its secrets stay hidden: names, arguments, environment and sandbox files.

use mesos_conformance::{TIMEOUT, http};
use serde_json::Value;

use crate::faults::Cluster;

#[test]
fn text_stays_intact() {
    let cluster = Cluster::small();
    non_ascii_task_can_be_paged_and_killed(&cluster);
    several_words_are_a_program_and_its_arguments(&cluster);
}

fn several_words_are_a_program_and_its_arguments(cluster: &Cluster) {
    let run = |words: &[&str]| cluster.testbed.run(&[&["run", "--master", &cluster.address], words].concat(), TIMEOUT);
    let ended = run(&["--", "sh", "-c", "echo one two; exit 3"]);
    assert_eq!((ended.status, ended.stdout.as_str()), (3, "one two\n"), "{ended:?}");
    assert_eq!(run(&["no-such-program", "argument"]).status, 127);
    assert_eq!(run(&["echo", "--name=late"]).status, 2);
    let missing = cluster.testbed.run(&["run", "--master", &cluster.address, "--no-shell", "no-such-program"], TIMEOUT);
    assert!(missing.status != 0 && missing.stderr.contains("no-such-program"), "{missing:?}");
}

fn non_ascii_task_can_be_paged_and_killed(cluster: &Cluster) {
    let script = "yes 日 | head -n 30000 | tr -d '\\n' >text; echo written; sleep 600";
    let mut run = cluster.testbed.start(&["run", "--master", &cluster.address, "--name", "Übung", script]);
    run.wait_for("written\n", TIMEOUT);
    let tasks = cluster.testbed.json(&["tasks", "--master", &cluster.address]).unwrap();
    let [id, framework, agent] = ["id", "framework_id", "agent_address"].map(|key| tasks["tasks"][0][key].as_str().unwrap());
    let read = |offset: usize| -> Value {
        let path = format!("/files/read?path=/frameworks/{framework}/executors/{id}/runs/latest/text&offset={offset}");
        serde_json::from_str(&http::get(agent, &path, TIMEOUT).unwrap().body).unwrap()
    };
    let page = |offset| read(offset)["data"].as_str().unwrap().to_owned();
    for second in [page(0).len(), 65536] {
        assert!(page(0) + &page(second) == "日".repeat(30_000), "second page at {second}");
    }
    for beyond in [90_000, 90_001, usize::MAX] {
        assert_eq!(read(beyond), serde_json::json!({ "data": "", "offset": 90_000 }));
    }
    assert_eq!(cluster.testbed.run(&["kill", "--master", &cluster.address, id], TIMEOUT).status, 0);
    assert_eq!(run.wait(TIMEOUT).status, 143);
}

#[test]
fn environment_values_are_redacted() {
    let cluster = Cluster::small();
    let (testbed, agent) = (&cluster.testbed, format!("127.0.0.1:{}", cluster.agent_port));
    let actors = ["agent", "containerizer"].map(|name| format!("{name}@{agent}"));
    let mesos = |words: &[&str]| {
        let ended = testbed.run(words, TIMEOUT);
        assert_eq!(ended.status, 0, "{ended:?}");
        ended.stdout
    };
    let trace = testbed.start(&["trace", "--master", &cluster.address, "master"]);
    for actor in &actors {
        mesos(&["actor", "log-level", actor, "trace"]);
        mesos(&["actor", "suspend", actor]);
    }
    let run = testbed.start(&["run", "--master", &cluster.address, "--env", "TOKEN=s3cret", "printenv TOKEN"]);
    let mut shown = String::new();
    for (actor, variable) in actors.iter().zip(["TOKEN", "MESOS_SANDBOX"]) {
        let mailbox = || mesos(&["mailbox", "--json", actor]);
        assert!(testbed.eventually(TIMEOUT, || mailbox().contains(variable)), "{}", mailbox());
        shown += &mailbox();
        mesos(&["actor", "resume", actor]);
        shown += &mesos(&["state", actor]);
    }
    assert_eq!(run.wait(TIMEOUT).stdout, "s3cret\n");
    assert!(!shown.contains("/usr/bin"), "the executor's PATH is shown: {shown}");
    for text in [shown, trace.stdout(), cluster.agent.stderr(), cluster.master.stderr()] {
        assert!(!text.contains("s3cret"), "{text}");
    }
}
