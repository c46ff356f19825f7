//! The stored format, and its bounds.

use std::collections::BTreeMap;

use mesos_protocol::{
    ids::AgentId,
    messages::state::{CommitId, StateError, Write},
    usage::{Report, Row},
};
use serde_json::Value;

use super::records::{Batch, DAY, NAMESPACE, PERIOD_BYTES, RESOLUTIONS, expired_rows};
use crate::framework_state::data::{Action, Operation, Outcome, Store, footprint};

/// Friday, 1 January 2027, 09:00 UTC.
const NOW: u64 = 1_798_794_000;

#[derive(Default)]
struct Rig {
    store: Store,
    commits: u64,
}

impl Rig {
    fn commit(&mut self, writes: Vec<Write>) -> Outcome {
        self.commits += 1;
        let action = Action::Commit { id: CommitId::new(1, self.commits, self.commits), token: None, writes };
        self.store.apply(Operation { namespace: NAMESPACE.to_owned(), action })
    }

    fn add(&mut self, now: u64, report: &Report) {
        let mut batch = Batch::new(now);
        batch.add(&self.store, report);
        self.commit(expired_rows(&self.store, now)).unwrap();
        self.commit(batch.expired_receipts(&self.store)).unwrap();
        self.commit(batch.into_writes()).unwrap();
    }
}

/// It has one row with 120 allocated CPU seconds.
fn report(hour: u64) -> Report {
    let mut file: Value = serde_json::from_str(include_str!("../../../tests/fixtures/agent-usage-1.json")).unwrap();
    let mut report: Report = serde_json::from_value(file["unconfirmed"].take()).unwrap();
    report.rows[0].hour = hour;
    report
}

#[test]
fn repeated_report_gives_the_fixture() {
    let mut rig = Rig::default();
    let mut stale = Batch::new(NOW);
    stale.add(&rig.store, &report(NOW));
    rig.add(NOW, &report(NOW));
    rig.add(NOW, &report(NOW));
    assert!(matches!(rig.commit(stale.into_writes()), Err(StateError::Conflict { .. })));
    let hex = |bytes: &[u8]| String::from_iter(bytes.iter().map(|byte| format!("{byte:02x}")));
    let stored = BTreeMap::from_iter(rig.store.scan(NAMESPACE, "").map(|(key, value)| (key.to_owned(), hex(value))));
    let fixture = include_str!("../../../tests/fixtures/master-usage-1.json");
    assert_eq!(stored, serde_json::from_str::<BTreeMap<String, String>>(fixture).unwrap());
}

#[test]
fn full_period_keeps_the_totals() {
    let mut rig = Rig::default();
    let template = report(NOW);
    for id in 1..=20 {
        let row = |number: u64| {
            let mut row: Row = template.rows[0].clone();
            row.account.role = format!("role-{id}-{number}").parse().unwrap();
            row
        };
        rig.add(NOW, &Report { id, rows: (0..100).map(row).collect(), ..template.clone() });
    }
    let bytes: usize = rig.store.scan(NAMESPACE, "v1/hour/").map(|(key, value)| footprint(key, value)).sum();
    assert!(bytes < PERIOD_BYTES[2] + 200, "{bytes}");
    let rows = RESOLUTIONS[0].rows(&rig.store, NOW);
    assert_eq!(rows.iter().map(|(_, amounts)| amounts.cpus_allocated).sum::<f64>(), 2000.0 * 120.0);
}

#[test]
fn old_periods_and_receipts_expire() {
    let mut rig = Rig::default();
    for day in 0..500 {
        let now = NOW + day * DAY;
        rig.add(now, &Report { agent_id: AgentId::new(format!("agent-{day}")).unwrap(), ..report(now) });
    }
    let counts = ["v1/hour/", "v1/day/", "v1/week/", "v1/agent/"].map(|prefix| rig.store.scan(NAMESPACE, prefix).count());
    assert_eq!(counts, [3, 63, 54, 8]);
}
