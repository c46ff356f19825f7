//! An executor's credential authenticates only its own run, and no task can read it.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender as ToTest, channel};
use std::time::Duration;

use libprocess::keys::ExecutorCredential;
use libprocess::os::blocking;
use libprocess::prelude::*;
use mesos_conformance::{TIMEOUT, Testbed, binary, http, skip};
use mesos_containerizer::{
    Boxed, ContainerConfig, ContainerSpec, Ended, LaunchError, Machine,
    simulated::{Run, SimulatedMachine},
};
use mesos_protocol::messages::agent_executor::{ToAgent, ToExecutor};
use parking_lot::Mutex;

use crate::faults::{SMALL, actors};

/// A mock launcher that hands each container configuration to the test.
struct Captor(Mutex<ToTest<ContainerConfig>>);

/// A container whose executor is played by the test.
struct Played;

impl Run for Played {
    fn pid(&self) -> Option<i32> {
        None
    }

    fn ended(&mut self) -> Boxed<Ended> {
        Box::pin(std::future::pending())
    }

    fn destroy(&self) {}
}

impl SimulatedMachine for Captor {
    fn machine(&self) -> Machine {
        Machine::default()
    }

    fn launch(&self, config: ContainerConfig, _spec: ContainerSpec) -> Boxed<Result<Box<dyn Run>, LaunchError>> {
        self.0.lock().send(config).unwrap();
        Box::pin(async { Ok(Box::new(Played) as Box<dyn Run>) })
    }
}

/// A mock executor, driven by the test.
struct Speaker {
    heard: ToTest<ToExecutor>,
    agent: Pid<ToAgent>,
}

#[derive(Debug)]
enum Said {
    Heard(ToExecutor),
    Say(ToAgent),
}

impl Actor for Speaker {
    type Args = (Arc<Mutex<ToTest<ToExecutor>>>, SocketAddr);
    type Message = Said;

    async fn start((heard, agent): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port(|_, message| Said::Heard(message));
        let heard = heard.lock().clone();
        Ok(Speaker { heard, agent: ctx.node().pid(&Address::new("agent", agent)) })
    }

    async fn handle(&mut self, said: Said, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        match said {
            Said::Heard(message) => drop(self.heard.send(message)),
            Said::Say(message) => drop(self.agent.send(message).await),
        }
        Ok(())
    }
}

/// A node with the credential of that run, and an actor on it.
fn executor(of: &ContainerConfig) -> (Node, Pid<Said>, Receiver<ToExecutor>) {
    let credential = ExecutorCredential::from_bytes(of.credential.bytes()).unwrap();
    let node = Node::builder().bind("127.0.0.1:0").role(Role::Executor).threads(1).executor(credential);
    let (heard, hears) = channel();
    blocking::wait(async {
        let node = node.start().await.unwrap();
        let args = (Arc::new(Mutex::new(heard)), of.agent);
        let speaker = node.spawn::<Speaker>("executor", args).await.unwrap();
        (node, speaker, hears)
    })
}

fn register(run: &ContainerConfig) -> Said {
    Said::Say(ToAgent::Register {
        framework_id: run.framework_id.clone(),
        executor_id: run.executor_id.clone(),
        container_id: run.container_id.clone(),
        unacknowledged_tasks: Vec::new(),
        unacknowledged_updates: Vec::new(),
    })
}

#[test]
fn an_executor_with_the_credential_of_another_run_is_refused() {
    let testbed = Testbed::default();
    let agent = actors::node(&testbed, Role::Agent);
    let (_master, address) = testbed.master();
    let (launched, launches) = channel();
    let flags = mesos_slave::Flags {
        master: Some(address.clone()),
        work_dir: Some(testbed.path("agent")),
        resources: Some(SMALL.into()),
        registration_backoff_factor: Duration::ZERO,
        ..mesos_slave::Flags::default()
    };
    blocking::wait(mesos_slave::start(&agent, flags.into(), Arc::new(Captor(Mutex::new(launched))))).unwrap();
    let _run = testbed.start(&["run", "--master", &address, "--instances", "2", "true"]);
    let (one, other) = (launches.recv_timeout(TIMEOUT).unwrap(), launches.recv_timeout(TIMEOUT).unwrap());
    let (node, speaker, hears) = executor(&one);

    speaker.tell(register(&other)).unwrap();
    let refused = || {
        let page = http::get(&agent.address().to_string(), "/metrics/snapshot", TIMEOUT).unwrap().body;
        page.contains("\"slave/refused_executors\":1")
    };
    assert!(testbed.eventually(TIMEOUT, refused), "the agent counts it");
    speaker.tell(register(&one)).unwrap();
    match hears.recv_timeout(TIMEOUT).unwrap() {
        ToExecutor::Registered { container_id, .. } => assert_eq!(container_id, one.container_id, "the only answer"),
        message => panic!("{message:?}"),
    }
    let (second, speaker, hears) = executor(&other);
    speaker.tell(register(&other)).unwrap();
    let answer = hears.recv_timeout(TIMEOUT).unwrap();
    assert!(matches!(&answer, ToExecutor::Registered { container_id, .. } if *container_id == other.container_id));
    for node in [&node, &second, &agent] {
        blocking::wait(node.shut_down(Duration::from_secs(1)));
    }
}

/// Searches `$WHERE` for the plain-text parts of an executor credential: the run's name and the issuer. A decoy file that
/// the task creates shows that the search works.
fn search(places: &str) -> String {
    format!(
        "printf 'executor %s/%s\\nlibproc%s\\n' \"$MESOS_EXECUTOR_ID\" \"$MESOS_CONTAINER_ID\" 'ess executors of' > words; \
         cat words > decoy; id -un; timeout 60 grep -a -l -s -F -f words decoy {places} < /dev/null; echo searched"
    )
}

#[test]
fn a_task_of_the_agents_user_finds_no_credential_in_environment_descriptors_and_sandbox() {
    let testbed = Testbed::default();
    // In its own folder everything but what it made and what it prints.
    let places = "/proc/self/environ /proc/$$/environ $(find . -type f ! -name words ! -name decoy ! -name stdout) \
                  $(find /proc/self/fd /proc/$$/fd -lname '/*' ! -lname '*/stdout' ! -lname '/dev/*' ! -lname '/proc/*')";
    let ended = testbed.run(&["run", &search(places)], TIMEOUT);
    let lines: Vec<&str> = ended.stdout.lines().collect();
    assert_eq!(&lines[1..], ["decoy", "searched"], "{}\n{}", ended.stdout, ended.stderr);
}

#[test]
fn a_task_of_another_user_finds_no_credential_in_any_process_or_file_that_it_may_read() {
    let mesos = binary::mesos();
    if !skip::needs_root() {
        return;
    }
    let testbed = Testbed::new(mesos);
    fs::set_permissions(testbed.path(""), fs::Permissions::from_mode(0o711)).unwrap();
    // What is older was not made by this cluster.
    let mark = testbed.path("mark");
    fs::write(&mark, "").unwrap();
    let (_master, address) = testbed.master();
    let _agent = testbed.agent(&address, SMALL, 1);
    let places = format!(
        "/proc/[0-9]*/environ /proc/[0-9]*/cmdline \
         $(find /proc/[0-9]*/fd -type l -lname '/*' ! -lname '/dev/*' ! -lname '/proc/*' ! -lname \"$PWD/*\" 2>/dev/null) \
         $(find / /run /dev/shm -xdev -type f -readable -newer {} -size -1024k ! -path '/proc/*' ! -path '/sys/*' \
         ! -path \"$PWD/*\" ! -path '*/target/*' 2>/dev/null)",
        mark.display()
    );
    let look = format!(
        "for what in environ maps fd/0; do head -c 1 /proc/$PPID/$what >/dev/null 2>&1 && echo open $what; done; {}",
        search(&places)
    );
    let ended = testbed.run(&["run", "--master", &address, "--user", "nobody", &look], TIMEOUT);
    assert_eq!(
        ended.stdout, "nobody\ndecoy\nsearched\n",
        "its executor is closed to it, and nothing is found: {}",
        ended.stderr
    );
}
