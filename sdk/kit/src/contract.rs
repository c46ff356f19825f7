//! The contract that every framework must keep, checked in the simulator. Implement [`Subject`], and call [`check`].
//!
//! A run has two agents of 4 CPUs, and two instances of the framework. A client submits one piece of work that never ends
//! and two short ones, waits for the short ones, and cancels all three. One [`Fault`] strikes meanwhile.
//!
//! The run fails unless:
//! - no acknowledged request is lost;
//! - all accepted work finishes;
//! - no task or executor is left once all work is cancelled;
//! - no task id is launched twice.
//!
//! A seed replays exactly up to the fault, so a series of runs can strike at each commit in turn.

mod client;
mod observer;
mod run;

use std::{cell::Cell, time::Duration};

use libprocess::{
    Exit, Node, Pid,
    http::Request,
    testing::{Seeds, seeds, simulate},
    time::mins,
};
use serde_json::Value;

use self::observer::Counts;
use crate::Cluster;

/// Describes a framework to the contract. Pieces of work are numbered from 0, and all three must fit in the cluster together.
///
/// The client repeats a request after a timeout or a status of 500 or more. Bodies that are not JSON arrive as `null`.
pub trait Subject {
    /// How long each wait may take, in virtual time.
    const TIMEOUT: Duration = mins(5);

    /// Whether to check [`Fault::Upgrade`] too. Then implement [`start_upgraded`](Self::start_upgraded).
    const HAS_UPGRADE: bool = false;

    /// Prepares the cluster, for example by installing a [custom executor](crate::Machine::install) or
    /// [typed tasks](Cluster::install_tasks).
    fn prepare(&self, _cluster: &Cluster) {}

    /// Starts an instance on `node`. `masters` has the syntax of `--master`.
    fn start(&self, node: &Node, masters: &str) -> impl Future<Output = Result<Pid, Exit>>;

    /// Starts an instance of the framework's next build.
    fn start_upgraded(&self, node: &Node, masters: &str) -> impl Future<Output = Result<Pid, Exit>> {
        self.start(node, masters)
    }

    /// A request that has to precede the submission of piece `n`, and may be repeated.
    fn declare(&self, _n: usize) -> Option<Request> {
        None
    }

    /// Whether a repeated submission may be refused with this status.
    fn is_repetition(&self, status: u16) -> bool {
        status == 409
    }

    /// The request that submits piece `n`, which runs `command`.
    ///
    /// Repeating it must not create a second piece, so derive a name or token from `n`. A repetition may get status 409.
    fn submit(&self, n: usize, command: &str) -> Request;

    /// The request that shows piece `n`. `receipt` is the response to its submission. Status 404 means that it is lost.
    fn show(&self, n: usize, receipt: &Value) -> Request;

    /// Whether the response to [`show`](Self::show) says that the piece has succeeded, or for a service, that it is up.
    fn is_done(&self, shown: &Value) -> bool;

    /// The request that ends the tasks of piece `n`. The framework may refuse it for a piece that has ended.
    fn cancel(&self, n: usize, receipt: &Value) -> Request;
}

/// What goes wrong in a run. Whatever has crashed is restarted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fault {
    /// The leading scheduler crashes, and its commit does not reach the masters.
    CrashBeforeCommit,
    /// The masters apply a commit, and the scheduler crashes before their reply arrives.
    CrashAfterCommit,
    /// The scheduler crashes when the client has the response to a submission or cancellation.
    CrashAfterResponse,
    /// The leading master crashes while it replicates a commit, and another takes over.
    MasterFailover,
    /// At a commit, the busiest agent is cut off until the master finds it unreachable. It returns with its tasks.
    AgentPartition,
    /// At a commit, the busiest agent loses power. It returns without its tasks.
    AgentReboot,
    /// At a commit, the next build replaces the standby and then the leader, while their tasks keep running.
    Upgrade,
}

impl Fault {
    const ALL: [Fault; 7] = [
        Fault::CrashBeforeCommit,
        Fault::CrashAfterCommit,
        Fault::CrashAfterResponse,
        Fault::MasterFailover,
        Fault::AgentPartition,
        Fault::AgentReboot,
        Fault::Upgrade,
    ];

    /// How many moments at which it can strike have passed.
    fn moments(self, counts: Counts) -> u64 {
        match self {
            Fault::CrashAfterResponse => counts.responses,
            Fault::AgentPartition | Fault::AgentReboot | Fault::Upgrade => counts.commits_since_launch,
            _ => counts.commits,
        }
    }
}

/// Injects each kind of fault at one moment that the seed selects. With `MESOS_TEST_FULL` or `MESOS_SEED` set, it injects each
/// at every moment, and with the former for two seeds.
///
/// # Panics
/// If the framework breaks the contract.
pub fn check(subject: &impl Subject) {
    let faults = faults_of(subject);
    let seeds = seeds(2).quick(1);
    // A replay must include the moment that failed, whichever mode found it.
    if ["MESOS_TEST_FULL", "MESOS_SEED"].iter().any(|name| std::env::var_os(name).is_some()) {
        return faults.for_each(|fault| check_fault(subject, fault, seeds.clone()));
    }
    let (counts, random) = run_once(subject, &seeds, None);
    for (fault, byte) in faults.zip(random.to_le_bytes()) {
        run_once(subject, &seeds, Some((fault, u64::from(byte) * fault.moments(counts) / 256)));
    }
}

fn faults_of<S: Subject>(_subject: &S) -> impl Iterator<Item = Fault> {
    Fault::ALL.into_iter().filter(|fault| *fault != Fault::Upgrade || S::HAS_UPGRADE)
}

/// Injects one kind of fault at every moment, for each seed.
///
/// # Panics
/// If the framework breaks the contract.
pub fn check_fault(subject: &impl Subject, fault: Fault, seeds: Seeds) {
    for seed in seeds.each() {
        for moment in 0.. {
            let (counts, _) = run_once(subject, &seed, Some((fault, moment)));
            // The run ended before this moment, so it had no fault.
            if moment >= fault.moments(counts) {
                break;
            }
        }
    }
}

/// Returns what the run counted, and random bits from its seed.
fn run_once(subject: &impl Subject, seed: &Seeds, plan: Option<(Fault, u64)>) -> (Counts, u64) {
    match plan {
        Some((fault, moment)) => println!("contract: {fault:?} at moment {moment}"),
        None => println!("contract: no fault"),
    }
    let result = Cell::default();
    simulate(seed.clone().once(), async |sim| result.set((run::run(subject, &sim, plan).await, sim.random().bits())));
    result.get()
}
