//! Turns allocations and samples into hourly amounts. It has no clock: all times are seconds since the Unix epoch.

use std::collections::{BTreeMap, BTreeSet};

use mesos_containerizer::{FinalUsage, Usage};
use mesos_protocol::{
    ids::{AgentId, ContainerId},
    usage::{Account, Amounts, HOUR, MAX_ROWS, OTHER, Report, Row},
};
use serde::{Deserialize, Serialize};

pub(super) const VERSION: u32 = 1;

/// Unreported rows. From half as many on, new rows lose their workload's name. Beyond it, the oldest are dropped.
const MAX_BACKLOG: usize = 8192;

/// A longer time between two readings means that the clock was set.
const MAX_GAP: f64 = (7 * 24 * HOUR) as f64;

const MIB: f64 = (1 << 20) as f64;

/// What the master has allocated to a container.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Size {
    pub(crate) instances: u32,
    pub(crate) cpus: f64,
    pub(crate) mem: f64,
    pub(crate) gpus: f64,
}

/// How far a container has been charged.
#[derive(Serialize, Deserialize)]
struct Meter {
    account: Account,
    size: Size,
    allocated_until: f64,
    sampled_at: f64,
    /// The container's CPU counter. `None` if its earlier use must not be charged.
    cpu_seconds: Option<f64>,
    /// `None` before the first sample.
    mem: Option<f64>,
    /// The most instances since the last sample.
    instances: u32,
    /// The same since the agent's start.
    #[serde(skip)]
    most_instances: f64,
}

/// Sorted by hour and account.
#[derive(Default, Serialize, Deserialize)]
struct Backlog(Vec<Row>);

/// The stored format. Counters and amounts are written together, so a restart charges nothing twice.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Ledger {
    version: u32,
    pub(super) saved_at: Option<f64>,
    meters: BTreeMap<ContainerId, Meter>,
    backlog: Backlog,
    pub(super) unconfirmed: Option<Report>,
}

impl Ledger {
    pub(super) fn encode(&mut self, now: f64) -> serde_json::Result<Vec<u8>> {
        self.version = VERSION;
        self.saved_at = Some(now);
        libprocess::os::checked_json::encode(self)
    }

    pub(super) fn containers(&self) -> Vec<ContainerId> {
        self.meters.keys().cloned().collect()
    }

    pub(super) fn never_sampled(&self) -> Vec<ContainerId> {
        self.meters.iter().filter(|(_, meter)| meter.mem.is_none()).map(|(id, _)| id.clone()).collect()
    }

    pub(super) fn backlog(&self) -> usize {
        self.backlog.0.len()
    }

    pub(super) fn is_idle(&self) -> bool {
        self.meters.is_empty() && self.backlog.0.is_empty() && self.unconfirmed.is_none()
    }

    /// Opens or resizes a container's meter. A container keeps its first account.
    pub(super) fn allocate(&mut self, id: ContainerId, account: Account, size: Size, now: f64) {
        let meter = self.meters.entry(id).or_insert_with(|| Meter::new(account, size, now));
        meter.charge_allocation(now, &mut self.backlog);
        meter.size = size;
        meter.instances = meter.instances.max(size.instances);
    }

    /// Takes over a container from before a restart. If it has no meter and is older than the file, it was either charged
    /// in full or started without accounting.
    pub(super) fn recover(&mut self, id: ContainerId, account: Account, size: Size, started: f64, now: f64) {
        let is_new = self.saved_at.is_some_and(|saved_at| saved_at < started);
        let meter = self.meters.entry(id).or_insert_with(|| match is_new {
            true => Meter::new(account, size, started),
            false => Meter { cpu_seconds: None, ..Meter::new(account, size, now) },
        });
        meter.size = size;
    }

    /// The other containers have ended at an unknown time, and are charged no further.
    pub(super) fn retain(&mut self, ids: &BTreeSet<ContainerId>) {
        self.meters.retain(|id, _| ids.contains(id));
    }

    pub(super) fn sample(&mut self, id: &ContainerId, usage: Option<&Usage>, now: f64) {
        let Some(meter) = self.meters.get_mut(id) else { return };
        meter.charge_allocation(now, &mut self.backlog);
        if let Some(usage) = usage {
            let cpu_seconds = usage.cpus_user_time_secs + usage.cpus_system_time_secs;
            let mem = (usage.mem_rss_bytes + usage.mem_shared_bytes) as f64 / MIB;
            meter.charge_use(cpu_seconds, mem, usage.mem_peak_bytes as f64 / MIB, now, &mut self.backlog);
        }
    }

    pub(super) fn end(&mut self, id: &ContainerId, last: Option<FinalUsage>, now: f64) {
        let Some(mut meter) = self.meters.remove(id) else { return };
        let ended = last.map_or(now, |last| last.time.as_secs_f64());
        meter.charge_allocation(ended, &mut self.backlog);
        if meter.cpu_seconds.is_some() {
            let cpu_seconds = last.map_or(0.0, |last| last.cpu.as_secs_f64());
            let peak = last.map_or(0.0, |last| last.peak_bytes as f64 / MIB);
            meter.charge_use(cpu_seconds, meter.mem.unwrap_or(peak), peak, ended, &mut self.backlog);
        }
    }

    /// Moves the oldest rows into a report, unless the previous one is unconfirmed.
    pub(super) fn prepare_report(&mut self, agent_id: &AgentId, id: u64) {
        let count = self.backlog().min(MAX_ROWS);
        if self.unconfirmed.is_none() && count > 0 {
            let rows = self.backlog.0.drain(..count).collect();
            self.unconfirmed = Some(Report { agent_id: agent_id.clone(), id, rows });
        }
    }
}

impl Meter {
    fn new(account: Account, size: Size, start: f64) -> Meter {
        let instances = size.instances;
        Meter {
            account,
            size,
            allocated_until: start,
            sampled_at: start,
            cpu_seconds: Some(0.0),
            mem: None,
            instances,
            most_instances: 0.0,
        }
    }

    fn charge_allocation(&mut self, now: f64, backlog: &mut Backlog) {
        for (hour, seconds) in split_by_hour(self.allocated_until, now) {
            let amounts = Amounts {
                instance_seconds: f64::from(self.size.instances) * seconds,
                cpus_allocated: self.size.cpus * seconds,
                mem_allocated: self.size.mem * seconds,
                gpus_allocated: self.size.gpus * seconds,
                ..Amounts::default()
            };
            backlog.add(hour, &self.account, &amounts);
        }
        self.allocated_until = now;
    }

    fn charge_use(&mut self, cpu_seconds: f64, mem: f64, lifetime_peak: f64, now: f64, backlog: &mut Backlog) {
        let before = self.cpu_seconds.unwrap_or(cpu_seconds);
        // Without cgroups, a sample can miss a process.
        let used = (cpu_seconds - before).max(0.0);
        let elapsed = now - self.sampled_at;
        let instances = f64::from(self.instances.max(1));
        self.most_instances = self.most_instances.max(instances);
        let mem_peak = (mem / instances).max(lifetime_peak / self.most_instances);
        let mean_mem = mem.midpoint(self.mem.unwrap_or(mem));
        let parts = split_by_hour(self.sampled_at, now);
        if parts.is_empty() {
            backlog.add(hour_of(now), &self.account, &Amounts { cpus_used: used, ..Amounts::default() });
        }
        for (hour, seconds) in parts {
            let amounts = Amounts {
                cpus_used: used * seconds / elapsed,
                mem_used: mean_mem * seconds,
                // Clock ticks distort the rate of a shorter time.
                cpus_peak: used / elapsed.max(1.0) / instances,
                mem_peak,
                ..Amounts::default()
            };
            backlog.add(hour, &self.account, &amounts);
        }
        self.sampled_at = now;
        self.cpu_seconds = Some(before + used);
        self.mem = Some(mem);
        self.instances = self.size.instances;
    }
}

impl Backlog {
    fn add(&mut self, hour: u64, account: &Account, amounts: &Amounts) {
        if *amounts == Amounts::default() {
            return;
        }
        match self.0.binary_search_by(|row| (row.hour, &row.account).cmp(&(hour, account))) {
            Ok(index) => self.0[index].amounts.add(amounts),
            Err(_) if self.0.len() >= MAX_BACKLOG / 2 && account.workload != OTHER => {
                self.add(hour, &Account { workload: OTHER.to_owned(), ..account.clone() }, amounts);
            }
            Err(index) => self.0.insert(index, Row { hour, account: account.clone(), amounts: *amounts }),
        }
        if self.0.len() > MAX_BACKLOG {
            let dropped = self.0.remove(0);
            tracing::warn!(role = %dropped.account.role, "dropping the oldest usage, which no master has stored");
        }
    }
}

fn hour_of(time: f64) -> u64 {
    time as u64 / HOUR * HOUR
}

/// The seconds of a span that fall into each hour.
fn split_by_hour(mut from: f64, to: f64) -> Vec<(u64, f64)> {
    let mut parts = Vec::new();
    while from < to && to - from <= MAX_GAP {
        let hour = hour_of(from);
        let end = to.min((hour + HOUR) as f64);
        parts.push((hour, end - from));
        from = end;
    }
    parts
}

#[cfg(test)]
mod tests {
    use libprocess::time::secs;

    use super::*;

    /// Saved at 3,000 s. The container `c` has 2 CPUs and 1 GPU, and has used 100 CPU seconds.
    fn fixture() -> (Ledger, ContainerId, Account, Size) {
        let ledger: Ledger = serde_json::from_str(include_str!("../../../tests/fixtures/agent-usage-1.json")).unwrap();
        let id = ledger.containers().remove(0);
        let (account, size) = (ledger.meters[&id].account.clone(), ledger.meters[&id].size);
        (ledger, id, account, size)
    }

    fn charged(ledger: &Ledger, amount: fn(&Amounts) -> f64) -> Vec<f64> {
        ledger.backlog.0.iter().map(|row| amount(&row.amounts)).collect()
    }

    const EXIT: Option<FinalUsage> = Some(FinalUsage { time: secs(3900), cpu: secs(400), peak_bytes: 1 << 20 });

    #[test]
    fn exit_during_downtime_is_charged_once() {
        let (mut ledger, id, account, size) = fixture();
        for now in [5000.0, 6000.0] {
            ledger.recover(id.clone(), account.clone(), size, 1000.0, now);
            ledger.end(&id, EXIT, now);
            assert_eq!(charged(&ledger, |amounts| amounts.cpus_used), [200.0, 100.0]);
            assert_eq!(charged(&ledger, |amounts| amounts.gpus_allocated), [600.0, 300.0]);
            assert_eq!(charged(&ledger, |amounts| amounts.mem_used), [30_000.0, 15_000.0]);
            ledger = serde_json::from_slice(&ledger.encode(now).unwrap()).unwrap();
        }
        assert_eq!(ledger.unconfirmed.unwrap().id, 7);
    }

    #[test]
    fn unsaved_container_is_charged_from_its_start() {
        let (mut ledger, _, account, size) = fixture();
        let id = ContainerId::new("new").unwrap();
        ledger.recover(id.clone(), account, size, 3700.0, 5000.0);
        ledger.end(&id, EXIT, 5000.0);
        assert_eq!(charged(&ledger, |amounts| amounts.cpus_used), [400.0]);
        assert_eq!(charged(&ledger, |amounts| amounts.mem_used), [200.0]);
    }

    #[test]
    fn backlog_is_bounded() {
        let (mut ledger, id, ..) = fixture();
        for hour in 1..10_000 {
            ledger.sample(&id, None, (hour * HOUR) as f64);
        }
        assert_eq!(ledger.backlog(), MAX_BACKLOG);
    }
}
