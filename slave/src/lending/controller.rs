//! QoS controller: evicts the borrowers that no longer fit beside what the owners use.

use libprocess::prelude::*;

use super::{
    Request,
    load::{Load, Loan},
};
use crate::agent;

/// The share of the agent's memory above which borrowers are evicted. The rest is for growth until the next measurement.
const MEM_THRESHOLD: f64 = 0.95;

pub(super) struct Controller {
    agent: Pid<agent::Message>,
    /// The CPUs that the owners used in the previous measurement.
    previous_cpus: f64,
}

impl Actor for Controller {
    type Args = Pid<agent::Message>;
    type Message = Load;

    async fn start(agent: Self::Args, _: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Controller { agent, previous_cpus: 0.0 })
    }

    async fn handle(&mut self, load: Load, _: &mut Context<Self>) -> Result<(), Exit> {
        let Load { mut cpus, mem } = load;
        let mut evictions = Vec::new();
        for loan in not_fitting(mem.loans, mem.total * MEM_THRESHOLD - mem.used) {
            cpus.loans.retain(|other| other.borrower != loan.borrower);
            let why =
                format!("Evicted for lack of memory: regular tasks use {:.0} of the agent's {} MB", mem.used, mem.total);
            evictions.push((loan.borrower, why));
        }
        // The CPU weights protect the owners, so one busy measurement is not worth a borrower's work.
        let sustained = cpus.used.min(self.previous_cpus);
        self.previous_cpus = cpus.used;
        for loan in not_fitting(cpus.loans, cpus.total - sustained) {
            let why =
                format!("Evicted for lack of CPU: regular tasks use {:.1} of the agent's {} CPUs", cpus.used, cpus.total);
            evictions.push((loan.borrower, why));
        }
        if !evictions.is_empty() {
            let _ = self.agent.tell(agent::Message::Lending(Request::Evict(evictions)));
        }
        Ok(())
    }
}

/// Hands out what is `available`, and returns the remaining loans. The oldest come first, because they have the most work to
/// lose, and those that use more than they borrowed come last.
fn not_fitting(mut loans: Vec<Loan>, mut available: f64) -> Vec<Loan> {
    loans.sort_by_key(|loan| loan.excess > 0.0);
    let mut remaining = Vec::new();
    for loan in loans {
        let needed = loan.amount + loan.excess;
        if needed <= available {
            available -= needed;
        } else {
            remaining.push(loan);
        }
    }
    remaining
}
