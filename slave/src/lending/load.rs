//! Turns measurements of containers into the load on the agent's CPUs and memory.

use std::collections::BTreeMap;

use libprocess::collections::Collect;
use mesos_containerizer::Usage;
use mesos_protocol::{
    ids::ContainerId,
    resources::{Name, Resources},
};

use super::{Holder, Holdings};

#[derive(Clone, Debug)]
pub(super) struct Load {
    pub(super) cpus: ResourceLoad,
    /// In MB.
    pub(super) mem: ResourceLoad,
}

/// A container is a borrower of each resource that it holds as revocable, and an owner of the other.
#[derive(Clone, Debug, Default)]
pub(super) struct ResourceLoad {
    pub(super) total: f64,
    /// What the owners use.
    pub(super) used: f64,
    /// What the owners without a measurement hold.
    pub(super) unmeasured: f64,
    /// Oldest first.
    pub(super) loans: Vec<Loan>,
}

#[derive(Clone, Debug)]
pub(super) struct Loan {
    pub(super) borrower: ContainerId,
    pub(super) amount: f64,
    /// Memory that the borrower uses beyond `amount`, which a limit above its request allows.
    pub(super) excess: f64,
}

impl ResourceLoad {
    fn new(total: &Resources, name: &Name) -> ResourceLoad {
        ResourceLoad { total: amount(total, name), ..ResourceLoad::default() }
    }

    /// Returns the loan of a borrower.
    fn add(&mut self, holder: &Holder, name: &Name, used: Option<f64>) -> Option<&mut Loan> {
        let borrowed = amount(&holder.resources.revocable(), name);
        if borrowed > 0.0 {
            self.loans.push(Loan { borrower: holder.id.clone(), amount: borrowed, excess: 0.0 });
            return self.loans.last_mut();
        }
        match used {
            Some(used) => self.used += used,
            None => self.unmeasured += amount(&holder.resources, name),
        }
        None
    }
}

/// Remembers the previous round of measurements.
#[derive(Default)]
pub(super) struct Meter {
    previous: BTreeMap<ContainerId, Usage>,
    /// The position of each container, oldest first.
    ranks: BTreeMap<ContainerId, usize>,
}

impl Meter {
    pub(super) fn next_load(&mut self, holdings: Holdings, measured: BTreeMap<ContainerId, Usage>) -> Load {
        let Holdings { total, mut containers } = holdings;
        containers.sort_by_key(|holder| self.ranks.get(&holder.id).copied().unwrap_or(usize::MAX));
        let mut load = Load { cpus: ResourceLoad::new(&total, &Name::CPUS), mem: ResourceLoad::new(&total, &Name::MEM) };
        for holder in &containers {
            let usage = measured.get(&holder.id);
            load.cpus.add(holder, &Name::CPUS, usage.and_then(|usage| cpus_between(self.previous.get(&holder.id)?, usage)));
            // An owner's page cache is not lent: it includes shared memory, and databases depend on it.
            let mem = usage.map(|usage| megabytes(usage.mem_total_bytes.unwrap_or(usage.mem_rss_bytes)));
            let loan = load.mem.add(holder, &Name::MEM, mem);
            if let (Some(loan), Some(usage)) = (loan, usage) {
                loan.excess = (megabytes(usage.mem_rss_bytes) - loan.amount).max(0.0);
            }
        }
        self.ranks = containers.into_iter().map(|holder| holder.id).zip(0..).collect_map();
        self.previous = measured;
        load
    }
}

/// `None` if the clock or the counter went back.
fn cpus_between(earlier: &Usage, later: &Usage) -> Option<f64> {
    let cpu_time = |usage: &Usage| usage.cpus_user_time_secs + usage.cpus_system_time_secs;
    let spent = cpu_time(later) - cpu_time(earlier);
    let elapsed = later.timestamp - earlier.timestamp;
    (elapsed > 0.0 && spent >= 0.0).then(|| spent / elapsed)
}

fn amount(resources: &Resources, name: &Name) -> f64 {
    resources.scalar(name).map_or(0.0, |amount| amount.as_f64())
}

fn megabytes(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}
