//! The example with one injected bug at a time. The contract must find each, and name it.

use std::time::Duration;

use libprocess::{Exit, Node, Pid, http::Request, testing::seeds};
use mesos_framework::{Settings, prelude::*};
use mesos_kit::contract::{Fault, Subject, check_fault};
use serde_json::Value;

use super::{Queue, queue::Jobs};

const FORGETS_JOBS: u8 = 0;
const IGNORES_NEVER_STARTED: u8 = 1;
const IGNORES_LOST: u8 = 2;
const KILLS_NOTHING: u8 = 3;
const REUSES_TASK_IDS: u8 = 4;

struct Buggy<const BUG: u8>(Queue);

impl<const BUG: u8> Framework for Buggy<BUG> {
    type Config = ();
    const DESCRIPTOR: Descriptor = Queue::DESCRIPTOR;

    fn load(config: &(), stored: &Snapshot, step: &mut Step) -> Result<Self, LoadError> {
        let empty = Snapshot::default();
        Queue::load(config, if BUG == FORGETS_JOBS { &empty } else { stored }, step).map(Buggy)
    }

    fn on_request(&mut self, call: &Call<'_>, step: &mut Step) -> Result<Response, ApiError> {
        if BUG == KILLS_NOTHING && call.method == "DELETE" {
            return Ok(Response::text("cancelled"));
        }
        self.0.on_request(call, step)
    }

    fn on_placed(&mut self, placement: &Placement, step: &mut Step) -> Option<TaskDraft> {
        let draft = self.0.on_placed(placement, step)?;
        Some(if BUG == REUSES_TASK_IDS { draft.id(TaskId::new(&placement.owner).unwrap()) } else { draft })
    }

    fn on_task(&mut self, task: &Task, outcome: Outcome, status: &TaskStatus, step: &mut Step) {
        if !matches!((BUG, outcome), (IGNORES_NEVER_STARTED, Outcome::NeverStarted) | (IGNORES_LOST, Outcome::Lost)) {
            self.0.on_task(task, outcome, status, step);
        }
    }
}

struct BuggyJobs<const BUG: u8>;

impl<const BUG: u8> Subject for BuggyJobs<BUG> {
    const TIMEOUT: Duration = secs(45);

    async fn start(&self, node: &Node, masters: &str) -> Result<Pid, Exit> {
        mesos_framework::start::<Buggy<BUG>>(node, masters, Settings::default(), ()).await
    }

    fn submit(&self, n: usize, command: &str) -> Request {
        Jobs.submit(n, command)
    }

    fn show(&self, n: usize, receipt: &Value) -> Request {
        Jobs.show(n, receipt)
    }

    fn is_done(&self, job: &Value) -> bool {
        Jobs.is_done(job)
    }

    fn cancel(&self, n: usize, receipt: &Value) -> Request {
        Jobs.cancel(n, receipt)
    }
}

/// It stops at the first seed that finds the bug.
fn find<const BUG: u8>(fault: Fault) {
    check_fault(&BuggyJobs::<BUG>, fault, seeds(20).must_fail());
}

#[test]
#[should_panic = "an acknowledged request is lost"]
fn forgotten_job_is_found() {
    find::<FORGETS_JOBS>(Fault::CrashAfterResponse);
}

/// The bug shows only if the commit is applied and the launch after it does not happen.
#[test]
#[should_panic = "accepted work does not finish"]
fn ignored_failed_launch_is_found() {
    find::<IGNORES_NEVER_STARTED>(Fault::CrashAfterCommit);
}

#[test]
#[should_panic = "accepted work does not finish"]
fn ignored_lost_task_is_found() {
    find::<IGNORES_LOST>(Fault::AgentPartition);
}

#[test]
#[should_panic = "a task is leaked"]
fn leaked_task_is_found() {
    find::<KILLS_NOTHING>(Fault::CrashBeforeCommit);
}

#[test]
#[should_panic = "a task id is launched twice"]
fn reused_task_id_is_found() {
    find::<REUSES_TASK_IDS>(Fault::AgentReboot);
}
