//! Watches the schedulers' messages: counts commits and launches, and says when the fault is due.

use std::{collections::BTreeSet, net::SocketAddr, sync::Arc};

use libprocess::{
    Reply,
    testing::{Passing, Sim, Verdict},
    wire::Wire,
};
use mesos_protocol::{
    ids::TaskId,
    messages::{master_scheduler::ToMaster, state},
    operation::Operation,
};
use parking_lot::Mutex;

use super::Fault;
use crate::filters;

/// The first byte of an encoded [`state::Request::Commit`]. A filter cannot decode a request, because that takes its `Reply`.
const COMMIT_TAG: u8 = 2;

/// The moments that a run had.
#[derive(Clone, Copy, Default)]
pub(super) struct Counts {
    pub(super) commits: u64,
    pub(super) commits_since_launch: u64,
    pub(super) responses: u64,
}

/// What a run has shown so far.
#[derive(Default)]
pub(super) struct Observed {
    pub(super) counts: Counts,
    /// The sender of the last commit.
    pub(super) scheduler: Option<SocketAddr>,
    /// The receiver of the last request to the state store.
    pub(super) master: Option<SocketAddr>,
    /// The leading scheduler has crashed, and no other has subscribed yet.
    pub(super) is_leaderless: bool,
    pub(super) launched: BTreeSet<TaskId>,
    pub(super) launched_twice: BTreeSet<TaskId>,
    /// Completes when the fault is due. Dropping it calls the fault off.
    pub(super) trigger: Option<Reply<Fault>>,
    plan: Option<(Fault, u64)>,
}

impl Observed {
    /// Starts to watch the network.
    pub(super) fn watch(sim: &Sim, plan: Option<(Fault, u64)>, trigger: Reply<Fault>) -> Arc<Mutex<Observed>> {
        let observed = Arc::new(Mutex::new(Observed { plan, trigger: Some(trigger), ..Observed::default() }));
        let (for_state, for_calls) = (observed.clone(), observed.clone());
        sim.network().filter(move |passing| match passing.protocol {
            state::Request::NAME => for_state.lock().on_state_request(passing),
            _ => Verdict::Pass,
        });
        sim.network().filter(filters::of(move |call: &ToMaster, _| {
            match call {
                ToMaster::Accept { operations, .. } => operations.iter().for_each(|one| for_calls.lock().on_operation(one)),
                ToMaster::AcceptTracked { operations, .. } => {
                    operations.iter().for_each(|one| for_calls.lock().on_operation(&one.operation));
                }
                ToMaster::Subscribe { .. } | ToMaster::SubscribeConstrained { .. } => for_calls.lock().is_leaderless = false,
                _ => {}
            }
            Verdict::Pass
        }));
        observed
    }

    /// The client has the response to a request that changes something.
    pub(super) fn on_response(&mut self) {
        self.counts.responses += 1;
        self.fire_if_due();
    }

    fn on_state_request(&mut self, passing: &Passing<'_>) -> Verdict {
        self.master = Some(passing.to.node);
        if passing.bytes.first() != Some(&COMMIT_TAG) {
            return Verdict::Pass;
        }
        self.scheduler = Some(passing.from_node);
        self.counts.commits += 1;
        self.counts.commits_since_launch += u64::from(!self.launched.is_empty());
        if self.fire_if_due() == Some(Fault::CrashBeforeCommit) { Verdict::Drop } else { Verdict::Pass }
    }

    fn on_operation(&mut self, operation: &Operation) {
        let (Operation::Launch { tasks } | Operation::LaunchGroup { tasks, .. }) = operation else { return };
        for task in tasks {
            if !self.launched.insert(task.task_id.clone()) {
                self.launched_twice.insert(task.task_id.clone());
            }
        }
    }

    fn fire_if_due(&mut self) -> Option<Fault> {
        let (fault, _) = self.plan.filter(|(fault, moment)| fault.moments(self.counts) > *moment)?;
        self.trigger.take()?.send(fault);
        Some(fault)
    }
}
