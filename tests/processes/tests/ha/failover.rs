//! Tasks and commands while masters and agents fail.

use super::*;

/// `mesos run` of a task that prints its pid and a line number until the gate `stop` opens, and then exits with 7.
struct Counter {
    run: Program,
    pid: String,
}

impl Counter {
    fn start(group: &Group, master: &str, flags: &[&str]) -> Counter {
        let (stop, count) = (group.path("stop"), group.path("count"));
        let script =
            format!("i=0; until [ -e {stop} ]; do i=$((i+1)); echo $$ $i; sleep 0.2; done; echo $i >>{count}; exit 7");
        let mut run = group.start(&[&["run", "--master", master, &script], flags].concat());
        run.wait_until("the task prints", TIMEOUT, |run| run.stdout().contains('\n'));
        Counter { pid: run.stdout().split(' ').next().unwrap().to_owned(), run }
    }

    fn await_output(&mut self) {
        let before = self.run.stdout().len();
        self.run.wait_until("more output arrives", TIMEOUT, |run| run.stdout().len() > before);
    }

    fn await_recovery(&mut self, group: &Group) {
        group.await_agents();
        let is_back = |framework: &Value| framework["name"] == "run" && framework["active"] == true;
        group.wait("the framework has resubscribed", || group.view("frameworks").iter().any(is_back));
        self.await_output();
    }

    /// Checks that one process printed every line once, and returns the output.
    fn finish(self, group: &Group) -> String {
        group.open_gate("stop");
        let ended = self.run.wait(TIMEOUT);
        assert_eq!(ended.status, 7, "{}", ended.stderr);
        let count: u32 = group.read("count").trim().parse().unwrap();
        assert_eq!(ended.stdout, (1..=count).map(|line| format!("{} {line}\n", self.pid)).collect::<String>());
        ended.stdout
    }
}

#[test]
fn task_survives_the_leader_its_agent_and_all_masters() {
    let mut group = Group::new(2);
    let mut counter = Counter::start(&group, &group.list, &[]);
    let task = group.view("tasks").remove(0);
    let mut logs = group.start(&["logs", "-f", "--master", &group.list, task["id"].as_str().unwrap()]);
    logs.wait_for(" 1\n", TIMEOUT);

    group.kill_leader();
    counter.await_recovery(&group);

    let port = task["agent_address"].as_str().unwrap().replace("127.0.0.1:", "--port=");
    let agent = group.agents.iter().position(|agent| agent.words().contains(&port.as_str())).unwrap();
    kill(&mut group.agents[agent]);
    group.agents[agent] = group.start(&group.agents[agent].words());
    group.agents[agent].wait_for("registered", TIMEOUT);
    counter.await_recovery(&group);

    group.crash_and_restart_masters();
    counter.await_recovery(&group);
    assert_eq!(group.view("tasks")[0]["slave_id"], task["slave_id"]);

    let (output, logs) = (counter.finish(&group), logs.wait(TIMEOUT));
    assert_eq!((logs.status, logs.stdout), (0, output), "{}", logs.stderr);
}

#[test]
fn leader_is_killed_repeatedly_while_tasks_launch() {
    // The default run has the simulated `masters::failovers_lose_no_write_and_no_task`.
    if !mesos_conformance::skip::needs_full_run() {
        return;
    }
    let mut group = Group::new(1);
    let mut counter = Counter::start(&group, &group.list, &[]);
    let rounds = if std::env::var_os("MESOS_TEST_FULL").is_some() { 20 } else { 2 };
    for round in 0..rounds {
        let script = format!("echo ran >>{}; echo out; exit 3", group.path("runs"));
        let mut load =
            group.start(&["run", "--master", &group.list, "--name=load", "--cpus=0.6", "--instances=12", &script]);
        load.wait_for("TASK_FAILED", TIMEOUT);
        let killed = group.kill_leader();
        let load = load.wait(TIMEOUT);
        assert_eq!((load.status, load.stdout), (3, "out\n".repeat(12)), "{}", load.stderr);
        assert_eq!(group.read("runs").lines().count(), 12 * (round + 1), "{}", load.stderr);
        group.restart_master(killed);
        group.wait("the restarted master has rejoined", || matches!(group.status(killed), Some(200 | 307)));
        counter.await_recovery(&group);
    }
    counter.finish(&group);
}

#[test]
fn stopped_leader_resumes_as_a_follower() {
    let group = Group::new(1);
    let mut counter = Counter::start(&group, &group.list, &[]);
    let stopped = group.leader();
    group.masters[stopped].signal(Signal::SIGSTOP);
    group.mesos(&["frameworks", "--master", &group.list]);
    counter.await_recovery(&group);
    group.masters[stopped].signal(Signal::SIGCONT);
    group.wait("the old leader redirects", || group.status(stopped) == Some(307));
    assert_eq!(group.mesos(&["run", "--master", &group.addresses[stopped], "echo hello"]), "hello\n");
    counter.finish(&group);
}

#[test]
fn updates_wait_while_the_majority_is_down() {
    let mut group = Group::new(0);
    let survivor = group.leader();
    let (first, second) = ((survivor + 1) % 3, (survivor + 2) % 3);
    kill(&mut group.masters[first]);
    group.add_agent(&group.list.clone());
    let mut counter = Counter::start(&group, &group.list, &[]);

    kill(&mut group.masters[second]);
    group.wait("the survivor has stepped down", || group.status(survivor) == Some(503));
    counter.await_output();
    assert!(group.mesos(&["tree", "--master", &group.list]).contains("leadership"));
    group.open_gate("stop");
    group.wait("the task has exited", || !is_running(&counter.pid));
    assert!(counter.run.runs());

    group.restart_master(first);
    counter.finish(&group);
}

#[test]
fn registry_survives_the_crash_of_every_process() {
    let mut group = Group::new(2);
    let ids = |agents: &[Value]| agents.iter().map(|agent| agent["id"].clone()).collect::<Vec<_>>();
    let before = ids(&group.view("slaves"));
    group.masters.iter().for_each(|master| master.signal(Signal::SIGSTOP));
    group.agents.iter_mut().for_each(kill);
    group.crash_and_restart_masters();
    let recovered = |group: &Group| ids(group.ask_leader("slaves").1["recovered_slaves"].as_array().unwrap());
    assert_eq!(recovered(&group), before);

    group.agents = vec![group.start(&group.agents[0].words())];
    group.await_agents();
    assert_eq!((ids(&group.view("slaves")), recovered(&group)), (before[..1].to_vec(), before[1..].to_vec()));
}

#[test]
fn host_name_of_one_follower_is_enough() {
    let mut group = Group::new(0);
    let leader = group.leader();
    let follower = (leader + 1) % 3;
    let name = group.addresses[follower].replace("127.0.0.1", "localhost");
    group.add_agent(&name);
    let mut counter = Counter::start(&group, &name, &[]);
    for command in ["tree", "top"] {
        let shown = group.mesos(&[command, "--json", "--master", &name]);
        assert!(group.addresses.iter().all(|master| shown.contains(master)), "{shown}");
    }

    // The only master that the agent and the framework were given stays down through an election.
    kill(&mut group.masters[follower]);
    kill(&mut group.masters[leader]);
    group.restart_master(leader);
    counter.await_recovery(&group);
    counter.finish(&group);
}

#[test]
fn kill_waits_for_the_election() {
    let mut group = Group::new(1);
    let counter = Counter::start(&group, &group.list, &[]);
    let task = group.view("tasks").remove(0);
    group.kill_leader();
    group.mesos(&["kill", "--master", &group.list, task["id"].as_str().unwrap()]);
    let ended = counter.run.wait(TIMEOUT);
    assert_eq!(ended.status, 143, "{}", ended.stderr);
}

#[test]
fn task_without_checkpointing_ends_with_its_agent() {
    let mut group = Group::new(1);
    let counter = Counter::start(&group, &group.list, &["--no-checkpoint"]);
    kill(&mut group.agents[0]);
    group.wait("the task is gone", || !is_running(&counter.pid));
}

#[test]
fn killed_run_frees_its_resources_after_the_failover_timeout() {
    let mut group = Group::new(1);
    let mut counter = Counter::start(&group, &group.list, &["--cpus=2"]);
    group.kill_leader();
    counter.await_recovery(&group);
    kill(&mut counter.run);
    assert_eq!(group.mesos(&["run", "--master", &group.list, "--cpus=2", "echo offered again"]), "offered again\n");
    assert!(!is_running(&counter.pid));
    let has_executor = || group.testbed.processes().iter().any(|process| process.command.starts_with("mesos-executor"));
    group.wait("the executors are gone", || !has_executor());
}
