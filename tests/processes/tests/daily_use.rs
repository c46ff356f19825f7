//! Names in place of ids, completion, tables on a terminal, `--watch` and `mesos status`.

use mesos_conformance::{Program, TIMEOUT, Testbed, clusters::Local, ports};
use serde_json::{Value, json};

use crate::inspection::on_terminal;

const RESOURCES: &str = "--resources=cpus:2;mem:1024;disk:2048";

fn task(cluster: &Local, name: &str) -> Program {
    let mut command = cluster.command(&format!("run --name={name}"));
    command.arg(format!("echo I am {name}; sleep 600"));
    let mut task = cluster.testbed.launch(command);
    task.wait_for("I am", TIMEOUT);
    task
}

#[test]
fn names_and_prefixes_select_tasks_frameworks_and_agents() {
    let cluster = Local::start(2, &[RESOURCES]);
    let [web, _worker] = ["web", "worker"].map(|name| task(&cluster, name));
    cluster.expect("logs web", 0, &["I am web"]);
    cluster.expect("cat --task=wo", 0, &["I am worker"]);
    cluster.expect("exec wo cat stdout", 0, &["I am worker"]);
    cluster.expect("kill w", 1, &["several tasks match w", "web.", "worker."]);
    assert!(!cluster.expect("tasks --framework=0000", 0, &["web."]).contains("worker."));
    cluster.expect("why framework 0001", 0, &["-0001"]);
    cluster.expect("kill we", 1, &["no task or workload is named we"]);
    cluster.expect("kill web.", 0, &["killing web."]);
    web.wait(TIMEOUT);
    cluster.expect("logs web", 0, &["I am web"]);

    cluster.expect("drain deactivate agent-2", 0, &[]);
    let is_deactivated = || cluster.expect("status", 0, &[]).contains("deactivated");
    assert!(cluster.testbed.eventually(TIMEOUT, is_deactivated));
    assert!(cluster.program.stdout().contains(&format!("web UI: http://{}/", cluster.master)));
}

#[test]
fn bash_completes_names() {
    let cluster = Local::start(2, &[RESOURCES]);
    let _task = task(&cluster, "web");
    let script = r#"eval "$("$0" completion bash)"; COMP_LINE="mesos $1 $2"; COMP_POINT=${#COMP_LINE}
        _mesos_with_names "$0" "$2"; echo "${COMPREPLY[@]}""#;
    for (command, typed, expected) in [("kill", "w", "web web."), ("drain start", "ag", "agent-1 agent-2")] {
        let line = format!("{command} --master={}", cluster.master);
        let shell = cluster.testbed.command_at("bash", &["-c", script, &cluster.testbed.mesos(), &line, typed]);
        let ended = cluster.testbed.launch(shell).wait(TIMEOUT);
        assert!(ended.stdout.starts_with(expected), "{ended:?}");
    }
}

#[test]
fn watched_table_fits_the_terminal_and_its_ids_work() {
    let cluster = Local::start(2, &[RESOURCES]);
    let mut terminal = on_terminal(&cluster.testbed, &["tasks", "--watch", "--master", &cluster.master]);
    let mut piped = cluster.start_command("tasks -w");
    terminal.wait_for("no active tasks");
    let name = "a-name-that-is-far-too-long-for-its-column";
    let _task = task(&cluster, name);
    piped.wait_for(name, TIMEOUT);
    piped.wait_for("-S", TIMEOUT);
    terminal.wait_for("agent-");
    let mut screen = String::new();
    assert!(cluster.testbed.eventually(TIMEOUT, || {
        screen = terminal.shows();
        screen.contains("TASK_RUNNING")
    }));
    assert!(screen.starts_with("ID") && screen.lines().all(|line| line.chars().count() <= 110), "{screen}");
    let id = screen.lines().nth(1).unwrap().split(' ').next().unwrap();
    assert!(id.contains('…'), "{screen}");
    cluster.expect(&format!("kill {id}"), 0, &[name]);
    terminal.wait_for("no active tasks");
}

#[test]
fn status_groups_repeated_failures() {
    let cluster = Local::start(1, &[RESOURCES]);
    cluster.expect("status --check", 0, &["1 active", "Nothing needs attention"]);
    let broken = ["run", "--master", &cluster.master, "--name=broken", "--instances=3", "exit 3"];
    assert_eq!(cluster.testbed.run(&broken, TIMEOUT).status, 3);
    let mut status = cluster.start_command("status --watch");
    status.wait_for("3 times", TIMEOUT);
    assert!(status.stdout().contains("broken"));
    cluster.expect("status", 0, &["broken"]);
    cluster.expect("status --check", 1, &["broken", "something needs attention"]);
    cluster.expect("status --check --json", 1, &["broken"]);
}

#[test]
fn dead_host_is_named() {
    let testbed = Testbed::default();
    let (program, master) =
        testbed.master_with(&["--work_dir=m", "--agent_ping_timeout=1secs", "--max_agent_ping_timeouts=3"]);
    let cluster = Local { program, master, testbed };
    let line = format!("agent --work_dir=a --port={} --hostname=db-7 {RESOURCES}", ports::free());
    let agent = cluster.start_command(&line);
    let is_listed = |state: &str| cluster.expect("agents", 0, &[]).contains(&format!("{state}  db-7"));
    assert!(cluster.testbed.eventually(TIMEOUT, || is_listed("active")));
    agent.signal(nix::sys::signal::Signal::SIGKILL);
    assert!(cluster.testbed.eventually(TIMEOUT, || is_listed("unreachable")));
    assert!(!cluster.expect("status --check", 1, &["1 unreachable", "db-7", "mark-gone"]).contains("in all"));
    cluster.expect("drain mark-gone db-7", 0, &["agent db-7 is gone"]);
    cluster.expect("status --check", 0, &["Nothing needs attention"]);
}

#[test]
fn stop_fails_while_an_agent_is_unreachable() {
    let testbed = Testbed::default();
    let (program, master) =
        testbed.master_with(&["--work_dir=m", "--agent_ping_timeout=2secs", "--max_agent_ping_timeouts=5"]);
    let cluster = Local { program, master, testbed };
    let agent = cluster.start_command(&format!("agent --work_dir=a --port={} --hostname=db-7 {RESOURCES}", ports::free()));
    let mut schedulers = ["marathon --http_port", "start services --port", "start batch --port"]
        .map(|line| cluster.start_command(&format!("{line}={} --master={}", ports::free(), cluster.master)));
    for scheduler in &mut schedulers {
        scheduler.wait_for("subscribed", TIMEOUT);
    }
    let volume = "{containerPath: data, mode: RW, persistent: {size: 10}}";
    let app =
        format!("{{id: /eng/db, role: eng, cmd: sleep 600, cpus: 0.1, container: {{type: MESOS, volumes: [{volume}]}}}}");
    let stack = "{name: shop, services: {db: {command: sleep 600, stateful: true, volume: 10}}}";
    for definition in [app.as_str(), stack, &stack.replace("shop", "wiki")] {
        std::fs::write(cluster.testbed.path("file.yaml"), definition).unwrap();
        cluster.expect("deploy file.yaml --min-uptime 0secs", 0, &[]);
    }
    cluster.expect("batch submit --cpus 0.1 sleep 600", 0, &[]);
    assert!(cluster.testbed.eventually(TIMEOUT, || cluster.expect("tasks", 0, &[]).matches("TASK_RUNNING").count() == 4));

    agent.signal(nix::sys::signal::Signal::SIGKILL);
    assert!(cluster.testbed.eventually(TIMEOUT, || cluster.expect("agents", 0, &[]).contains("unreachable")));
    for line in ["kill shop.db-0", "stop shop", "stop shop", "batch cancel 1", "remove /eng/db"] {
        cluster.expect(line, 1, &["may still run", "db-7 is unreachable", "mesos drain mark-gone"]);
    }
    cluster.expect("remove wiki --destroy-data", 1, &["the change is recorded", "still has its data"]);

    cluster.expect("drain mark-gone db-7 --yes", 0, &[]);
    for line in ["stop shop", "remove shop --destroy-data", "batch cancel 1"] {
        cluster.expect(line, 0, &[]);
    }
}

#[test]
fn drain_needs_consent_for_what_cannot_move() {
    let cluster = Local::start(1, &[RESOURCES, "--with=marathon,services", "--marathon_port=0", "--services_port=0"]);
    let volume = "{containerPath: data, mode: RW, persistent: {size: 10}}";
    let app =
        format!("{{id: /eng/diary, role: eng, cmd: sleep 600, cpus: 0.1, container: {{type: MESOS, volumes: [{volume}]}}}}");
    let stack = "{name: shop, services: {db: {command: sleep 600, stateful: true, volume: 10}, web: {command: sleep 600}}}";
    std::fs::write(cluster.testbed.path("app.yaml"), app).unwrap();
    std::fs::write(cluster.testbed.path("stack.yaml"), stack).unwrap();
    cluster.expect("app deploy app.yaml", 0, &[]);
    cluster.expect("service up stack.yaml --wait", 0, &[]);
    cluster.expect("status shop --check", 0, &[]);

    let agents = cluster.expect("agents", 0, &[]);
    let agent = agents.lines().nth(1).unwrap().split(' ').next().unwrap();
    let mut terminal = on_terminal(&cluster.testbed, &["drain", "start", agent, "--graceful", "--master", &cluster.master]);
    terminal.wait_for("[y/N]");
    terminal.press("n\n");
    terminal.wait_for("nothing was changed");

    let effects =
        ["stop /eng/diary until", "stop shop.db until", "mesos service move shop.db-0", "kill shop.web after 10mins"];
    cluster.expect(&format!("drain start {agent}"), 1, &effects);
    cluster.expect(&format!("drain start {agent} --force --mark-gone"), 1, &["give up the volume", "add --yes"]);
    cluster.expect(&format!("drain mark-gone {agent}"), 1, &["kill the tasks of shop.web", "give up the volume"]);
    cluster.expect("drain", 0, &["no agent is deactivated or draining"]);
    cluster.expect("status shop --check", 0, &[]);

    // The web server has nowhere to go, so it runs until the deadline.
    cluster.expect(&format!("drain start {agent} --yes --timeout 1secs"), 1, &["waiting for shop-web-0"]);
    let mut waiting = cluster.start_command(&format!("drain start {agent} --yes"));
    waiting.wait_for("waiting for", TIMEOUT);
    cluster.expect(&format!("drain reactivate {agent}"), 0, &[]);
    let ended = waiting.wait(TIMEOUT);
    assert!(ended.status == 1 && ended.stderr.contains("the drain was cancelled"), "{ended:?}");
    cluster.expect(&format!("drain start {agent} --force"), 0, &["is drained"]);
}

#[test]
fn drain_stops_an_instance_once_its_successor_is_ready() {
    let cluster = Local::start(2, &[RESOURCES, "--with=marathon,services", "--marathon_port=0", "--services_port=0"]);
    let log = cluster.testbed.path("log").display().to_string();
    let script =
        format!("trap 'echo stopped >>{log}; exit' TERM; sleep 2; echo ready >>{log}; touch ready; sleep 600 & wait");
    let check =
        json!({ "protocol": "COMMAND", "command": { "value": "test -e ready" }, "intervalSeconds": 1, "delaySeconds": 0 });
    let app = json!({ "id": "web", "cmd": script, "cpus": 0.1, "healthChecks": [check] });
    std::fs::write(cluster.testbed.path("app.json"), app.to_string()).unwrap();
    cluster.expect("app deploy app.json", 0, &[]);

    let tasks: Value = serde_json::from_str(&cluster.expect("tasks --json", 0, &[])).unwrap();
    let agent = tasks["tasks"][0]["slave_id"].as_str().unwrap();
    cluster.expect(&format!("drain start {agent}"), 0, &["is drained"]);
    assert_eq!(std::fs::read_to_string(log).unwrap(), "ready\nready\nstopped\n");

    // The other agent has the resources for a second instance of each, but the rules allow none.
    cluster.expect(&format!("drain reactivate {agent}"), 0, &[]);
    let app = "{id: pair, cmd: sleep 600, cpus: 0.1, instances: 2, constraints: [[name, UNIQUE]]}";
    let stack = "{name: shop, services: {web: {command: sleep 600, instances: 2, placement: {one_per_agent: true}}}}";
    for definition in [app, stack] {
        std::fs::write(cluster.testbed.path("file.yaml"), definition).unwrap();
        cluster.expect("deploy file.yaml --min-uptime 0secs", 0, &[]);
    }
    let effects = ["kill /pair after", "name:UNIQUE is not met", "kill shop.web after", "it already has an instance"];
    cluster.expect(&format!("drain start {agent}"), 1, &effects);
}

#[test]
fn marathons_volume_example_runs_on_a_local_cluster() {
    let cluster = Local::start(1, &[RESOURCES, "--with=marathon", "--marathon_port=0"]);
    let page = std::fs::read_to_string(mesos_conformance::workspace::root().join("docs/marathon.md")).unwrap();
    let example = page.split("```").find(|block| block.contains(r#""persistent":"#)).unwrap();
    std::fs::write(cluster.testbed.path("app.json"), example.trim_start_matches("json")).unwrap();
    cluster.expect("app deploy app.json", 0, &[]);
    cluster.expect("app volumes", 0, &["used"]);
}

#[test]
fn batch_job_is_found_by_its_name() {
    let cluster = Local::start(1, &[RESOURCES, "--with=batch", "--batch_port=0"]);
    cluster.expect("batch submit --name=report --wait echo done", 0, &[]);
    cluster.expect("batch logs report", 0, &["done"]);
    cluster.expect("batch remove reprot", 1, &["no job is named reprot"]);
    cluster.expect("batch submit --name=report --wait true", 0, &[]);
    cluster.expect("batch remove report --destroy-data", 0, &["job 2"]);
}

#[test]
fn decline_filter_counts_down() {
    let cluster = Local::start(1, &[RESOURCES, "--with=marathon", "--marathon_port=0"]);
    std::fs::write(cluster.testbed.path("app.yaml"), "{id: big, cmd: date, cpus: 99}").unwrap();
    let _deploy = cluster.start_command("app deploy app.yaml");
    let remaining = || {
        let explanation = cluster.start_command("why framework marathon").wait(TIMEOUT).stdout;
        explanation.split_once(" ends in ")?.1.split(' ').next()?.parse::<f64>().ok()
    };
    let mut highest = 0.0_f64;
    assert!(cluster.testbed.eventually(TIMEOUT, || {
        let Some(seconds) = remaining() else { return false };
        highest = highest.max(seconds);
        seconds < highest
    }));
}
