//! The agent on real processes, seen by a checkpointing framework that runs in the test.

mod api;
mod archives;
mod container_calls;
mod containers;
mod docker;
mod executors;
mod fetcher;
mod hosts;
mod images;
mod log_archive;
mod operator;
mod programs;
mod recovery;
mod thermos;

use std::{fs, os::unix::fs::PermissionsExt, path::PathBuf, sync::Arc, time::Duration};

use libprocess::os::blocking;
use mesos_conformance::{Program, TIMEOUT, Testbed, http, ports};
use mesos_driver::prelude::*;
use mesos_protocol::{executor::ExecutorInfo, framework::FrameworkCapability, status::TaskStatus, task::TaskDraft};
use nix::sys::signal::Signal;
use parking_lot::Mutex;
use serde_json::Value;

/// Prints its pid, and exits with status 7 once the file `go` is in its sandbox.
const WAITS: &str = "echo $$; until [ -e go ]; do sleep 0.1; done; echo done; exit 7";

#[derive(Default)]
struct Log {
    wanted: Vec<TaskDraft>,
    groups: Vec<(ExecutorInfo, Vec<TaskDraft>)>,
    updates: Vec<TaskStatus>,
    executor_exits: Vec<(String, Option<i32>)>,
}

struct Framework(Driver, Arc<Mutex<Log>>);

impl Actor for Framework {
    type Args = Arc<Mutex<Log>>;
    type Message = Event;

    async fn start(log: Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let info = FrameworkInfo::named("test").capability(FrameworkCapability::PartitionAware).failover_timeout(TIMEOUT);
        let info = info.capability(FrameworkCapability::GpuResources);
        Ok(Framework(Driver::subscribe(FrameworkInfo { checkpoint: true, ..info }, ctx).await?, log))
    }

    async fn handle(&mut self, event: Event, _: &mut Context<Self>) -> Result<(), Exit> {
        let mut log = self.1.lock();
        match event {
            Event::Offers(offers) => offers.into_iter().for_each(|offer| {
                let filters = Filters::refuse(Duration::from_millis(100));
                // What an ended task or executor has held can be offered by itself, and is too little for a group.
                let fits = |(executor, tasks): &mut (ExecutorInfo, Vec<TaskDraft>)| {
                    let tasks = tasks.iter().map(|task| task.clone().on(offer.agent_id.clone(), self.0.new_task_id()));
                    let needed = tasks.fold(executor.resources.clone(), |sum, task| sum + &task.resources);
                    offer.resources.scalar_quantities().contains(&needed.scalar_quantities())
                };
                if let Some((executor, tasks)) = log.groups.pop_if(fits) {
                    let tasks =
                        tasks.into_iter().map(|task| task.on(offer.agent_id.clone(), self.0.new_task_id())).collect();
                    return self.0.accept(
                        [offer],
                        [Operation::LaunchGroup { executor: Box::new(executor), tasks }],
                        filters,
                    );
                }
                // The GPUs of an ended task can be offered later than the rest of the agent.
                let gpus = |resources: &Resources| resources.scalar(&mesos_protocol::resources::Name::GPUS);
                let lacks_gpus = |task: &TaskDraft| {
                    gpus(&task.clone().on(offer.agent_id.clone(), self.0.new_task_id()).resources) > gpus(&offer.resources)
                };
                match log.wanted.is_empty() || log.wanted.iter().any(lacks_gpus) {
                    true => self.0.decline(offer, filters),
                    false => drop(self.0.launch_filtered(offer, log.wanted.drain(..), filters)),
                }
            }),
            Event::Update(update) => log.updates.push(TaskStatus::clone(&update)),
            Event::Failure { executor_id: Some(id), status, .. } => log.executor_exits.push((id.to_string(), status)),
            _ => {}
        }
        Ok(())
    }
}

/// A master, the framework, and a place for one agent.
struct Site {
    master: String,
    port: u16,
    log: Arc<Mutex<Log>>,
    node: libprocess::Node,
    _master: Program,
    testbed: Testbed,
}

impl Site {
    fn new(master_flags: &[&str]) -> Site {
        let testbed = Testbed::default();
        fs::set_permissions(testbed.path(""), fs::Permissions::from_mode(0o755)).unwrap();
        let node = crate::faults::actors::node(&testbed, libprocess::Role::Framework);
        let fixed = ["--ip=127.0.0.1", "--registry=in_memory", "--allocation_interval=100ms"];
        let (process, master) = testbed.master_with(&[&fixed, master_flags].concat());
        let log = Arc::<Mutex<Log>>::default();
        blocking::wait(async {
            mesos_driver::join(&node, mesos_driver::Flags::of_master(&master)).await.unwrap();
            node.spawn::<Framework>("framework", log.clone()).await.unwrap();
        });
        Site { master, port: ports::free(), log, node, _master: process, testbed }
    }

    /// Starts the agent from a shell. `prefix` ends with the program, and has the path of `mesos` in `$0`.
    fn spawn(&self, prefix: &str, flags: &str) -> Program {
        let script = format!(
            "{prefix} agent --master={} --ip=127.0.0.1 --port={} --work_dir=\"$1\" --hostname=host-1 \
             '--resources=cpus:100;mem:100000;disk:100' --registration_backoff_factor=10ms {flags}",
            self.master, self.port
        );
        let words = ["-c", &script, &self.testbed.mesos(), &self.testbed.path("work").display().to_string()];
        self.testbed.launch(self.testbed.command_at("/bin/sh", &words))
    }

    fn agent_by(&self, prefix: &str, flags: &str) -> Program {
        let mut agent = self.spawn(prefix, flags);
        agent.wait_for("registered", TIMEOUT);
        agent
    }

    fn agent(&self, flags: &str) -> Program {
        self.agent_by(EXEC, flags)
    }

    fn get(&self, path: &str) -> Value {
        json(&format!("127.0.0.1:{}", self.port), path)
    }

    fn agent_id(&self) -> String {
        self.get("/state")["id"].as_str().unwrap().to_owned()
    }

    fn until(&self, what: &str, holds: impl FnMut() -> bool) {
        let held = self.testbed.eventually(TIMEOUT, holds);
        let log = self.log.lock();
        let updates = log.updates.iter().rev().take(10).map(|status| (&status.task_id, status.state, &status.message));
        assert!(held, "timed out until {what}; the last updates were {:?}", updates.collect::<Vec<_>>());
    }

    fn submit(&self, id: &str, task: TaskDraft) {
        self.log.lock().wanted.push(task.id(TaskId::new(id).unwrap()).cpus(0.1).mem(MiB(32)));
    }

    /// Runs a task that first prints a pid, and returns that pid.
    fn start(&self, id: &str, command: &str) -> i32 {
        self.submit(id, TaskInfo::command(command).kill_grace(TIMEOUT));
        self.reaches(id, TaskState::Running);
        self.until("the task prints its pid", || self.file(id, "stdout").contains('\n'));
        self.file(id, "stdout").lines().next().unwrap().parse().unwrap()
    }

    fn run(&self, id: &str, task: TaskDraft) -> TaskStatus {
        self.submit(id, task);
        self.end(id)
    }

    fn updates(&self, id: &str) -> Vec<TaskStatus> {
        self.log.lock().updates.iter().filter(|status| status.task_id.as_str() == id).cloned().collect()
    }

    fn reaches(&self, id: &str, state: TaskState) {
        self.until(&format!("{id} is {state}"), || self.updates(id).last().is_some_and(|last| last.state == state));
    }

    /// The task's only terminal update.
    fn end(&self, id: &str) -> TaskStatus {
        let terminal = || self.updates(id).into_iter().filter(|status| status.state.is_terminal());
        self.until(&format!("{id} ends"), || terminal().count() > 0);
        assert_eq!(terminal().count(), 1);
        terminal().next().unwrap()
    }

    fn sandbox(&self, id: &str) -> PathBuf {
        let framework = fs::read_dir(self.testbed.path("work/slaves/latest/frameworks")).unwrap().next().unwrap().unwrap();
        framework.path().join("executors").join(id).join("runs/latest").canonicalize().unwrap()
    }

    fn file(&self, id: &str, name: &str) -> String {
        fs::read_to_string(self.sandbox(id).join(name)).unwrap()
    }

    fn go(&self, id: &str) {
        fs::write(self.sandbox(id).join("go"), "").unwrap();
    }

    /// Lets a [`WAITS`] task exit, and checks that its exit status arrives.
    fn finish(&self, id: &str) {
        self.go(id);
        assert_eq!(self.end(id).message.unwrap(), "Command exited with status 7");
    }

    fn kill(&self, id: &str) {
        let ended = self.testbed.run(&["kill", "--master", &self.master, id], TIMEOUT);
        assert_eq!(ended.status, 0, "{}", ended.stderr);
        assert_eq!(self.end(id).state, TaskState::Killed);
    }
}

const EXEC: &str = r#"exec "$0""#;

impl Drop for Site {
    fn drop(&mut self) {
        blocking::wait(self.node.shut_down(Duration::ZERO));
    }
}

fn json(address: &str, path: &str) -> Value {
    http::get(address, path, TIMEOUT).ok().and_then(|answer| serde_json::from_str(&answer.body).ok()).unwrap_or_default()
}

fn stop(agent: Program, signal: Signal) -> i32 {
    agent.signal(signal);
    agent.wait(TIMEOUT).status
}

fn runs(pid: i32) -> bool {
    libprocess::os::process::look_up(pid).unwrap().is_some_and(|process| !process.has_ended())
}
