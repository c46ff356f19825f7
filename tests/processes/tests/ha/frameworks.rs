//! Scheduler failover. Each scheduler is a process: this test executable, started again with [`ARGUMENT`] set.

use libprocess::{Node, os::blocking};
use mesos_conformance::TIMEOUT;
use mesos_driver::{Flags, prelude::*};

use super::{Group, Program, kill};

#[allow(dead_code)] // its `main`
#[path = "../../../../sdk/driver/examples/work_queue.rs"]
mod work_queue;

const ARGUMENT: &str = "CONFORMANCE_SCHEDULER";

fn start_scheduler(group: &Group, test: &str, argument: &str) -> Program {
    let words = ["--exact", &format!("ha::frameworks::{test}"), "--nocapture"];
    let mut command = group.testbed.command_at(std::env::current_exe().unwrap(), &words);
    command.env(ARGUMENT, argument).env("MESOS_MASTER", &group.list);
    group.launch(command)
}

/// In a process from [`start_scheduler`], runs the framework and exits.
fn become_scheduler<F: Actor<Args = String, Message: From<Event>>>() {
    let (Ok(argument), Ok(masters)) = (std::env::var(ARGUMENT), std::env::var("MESOS_MASTER")) else { return };
    let exit = blocking::wait(async {
        let node = Node::builder().bind("127.0.0.1:0").role(libprocess::Role::Framework).start().await.unwrap();
        mesos_driver::run::<F>(&node, Flags::of_master(masters), argument).await
    });
    eprintln!("{exit}");
    std::process::exit(i32::from(exit != Exit::Normal));
}

fn framework_id(scheduler: &mut Program) -> String {
    scheduler.wait_for("leading as ", TIMEOUT);
    scheduler.stdout().split_once("leading as ").unwrap().1.lines().next().unwrap().to_owned()
}

#[test]
fn work_queue_standby_loses_no_job() {
    become_scheduler::<work_queue::Queue>();
    let mut group = Group::new(1);
    // Two jobs fit. Job 0 ends under the first scheduler, job 1 under none, and job 2 runs across the takeover.
    let gates = ["true".to_owned(), group.gate("killed"), group.gate("replaced"), "true".into(), "true".into()];
    let jobs: String = (0..5).map(|job| format!("echo {job} >>{}; {}\n", group.path("runs"), gates[job])).collect();
    let mut active = start_scheduler(&group, "work_queue_standby_loses_no_job", &jobs);
    let id = framework_id(&mut active);
    let mut standby = start_scheduler(&group, "work_queue_standby_loses_no_job", &jobs);
    standby.wait_for("waiting for the lease", TIMEOUT);
    active.wait_for("done TASK_FINISHED", TIMEOUT);
    group.wait("three jobs have started", || group.read("runs").lines().count() == 3);
    assert!(!standby.stdout().contains("leading"));

    kill(&mut active);
    group.kill_leader();
    group.open_gate("killed");
    assert_eq!(framework_id(&mut standby), id);
    group.open_gate("replaced");
    let ended = standby.wait(TIMEOUT);
    assert_eq!((ended.status, ended.stdout.matches("done TASK_FINISHED").count()), (0, 4), "{ended:?}");
    let mut runs: Vec<u32> = group.read("runs").lines().map(|job| job.parse().unwrap()).collect();
    runs.sort_unstable();
    assert_eq!(runs, [0, 1, 2, 3, 4]);
}

/// Launches one task unless it is given a framework id, and never acknowledges the task's terminal update.
struct Forgetful {
    driver: Driver,
    launched: bool,
    held: Vec<Update>,
}

impl Actor for Forgetful {
    type Args = String;
    type Message = Event;

    async fn start(id: String, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let info = FrameworkInfo { id: id.parse().ok(), ..FrameworkInfo::named("forgetful").failover_timeout(mins(10)) };
        Ok(Forgetful { launched: info.id.is_some(), driver: Driver::subscribe(info, ctx).await?, held: Vec::new() })
    }

    async fn handle(&mut self, event: Event, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        match event {
            Event::Subscribed { framework_id, .. } => println!("leading as {framework_id}"),
            Event::Offers(mut offers) if !self.launched => {
                self.launched = true;
                self.driver.launch(offers.remove(0), [TaskInfo::command("exit 9").cpus(0.1).mem(MiB(32))]);
            }
            Event::Update(update) if update.state.is_terminal() => {
                println!("{update:?}");
                self.held.push(update);
            }
            _ => {}
        }
        Ok(())
    }
}

#[test]
fn successor_receives_the_unacknowledged_update() {
    become_scheduler::<Forgetful>();
    let group = Group::new(1);
    let start = |id: &str| {
        let mut scheduler = start_scheduler(&group, "successor_receives_the_unacknowledged_update", id);
        scheduler.wait_for("TASK_FAILED: Command exited with status 9", TIMEOUT);
        scheduler
    };
    let mut killed = start("");
    let id = framework_id(&mut killed);
    kill(&mut killed);
    let replaced = start(&id);
    assert_eq!(framework_id(&mut start(&id)), id);
    let ended = replaced.wait(TIMEOUT);
    assert!(ended.status == 1 && ended.stderr.contains("Framework failed over"), "{ended:?}");
}
