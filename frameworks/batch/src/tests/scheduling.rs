//! Past use, the deadlines of backfilled slots, and evictions.

use mesos_executors::batch::protocol::Cause;
use mesos_protocol::{
    ids::{FrameworkId, OfferId},
    offer::Offer,
    resources::Resources,
    status::{Reason, Source},
};

use super::*;

impl Rig {
    /// Offers one revocable CPU.
    fn lend(&mut self, host: &str) -> Vec<TaskInfo> {
        let lent = "cpus:1".parse::<Resources>().unwrap().map(|resource| resource.revocable(true));
        let resources = lent + &"mem:1024;ports:[31000-31009]".parse::<Resources>().unwrap();
        let offer =
            Offer::of(OfferId::new(host).unwrap(), FrameworkId::new("f").unwrap(), AgentId::new(host).unwrap(), resources);
        let slots = self.0.offers(vec![Offer { role: Role::any(), ..offer }]);
        for slot in &slots {
            self.0.update(&slot.task_id, TaskState::Running);
        }
        slots
    }

    fn cpu_hours(&self, submitter: &str) -> String {
        format!("{:.3}", self.0.framework().fair_share.cpu_seconds(submitter) / 3600.0)
    }

    /// Job 1 runs for up to 100 s, job 2 waits for it, and job 3 gets the slot that is returned.
    fn with_backfill(spec: Value) -> (Rig, TaskInfo) {
        let mut rig = Rig::new();
        rig.submit(json!({ "time_limit": 100, "user": "ann" }));
        let slots = rig.offer("a", 1);
        rig.take(&slots[0], 1);
        rig.report(&slots[0], Report { running: vec![0], ..Report::default() });
        rig.0.advance(secs(36));
        rig.submit(json!({ "gang": 2 }));
        rig.submit(spec);
        let slot = rig.offer("a", 1).remove(0);
        (rig, slot)
    }
}

#[test]
fn past_use_grows_halves_and_is_forgotten() {
    let mut rig = Rig(Harness::new(mesos_protocol::flags::read("--fair_share_half_life 1hrs").unwrap()));
    rig.submit(json!({ "cpus": 2, "user": "ann" }));
    let slots = rig.offer("a", 2);
    rig.0.advance(mins(60));
    rig.0.fail_over();
    assert_eq!(rig.cpu_hours("ann"), "1.443", "2 CPUs times (1 - 1/2) / ln 2");
    rig.end(&slots, TaskState::Killed);
    rig.0.advance(mins(60));
    assert_eq!(rig.cpu_hours("ann"), "0.721");
    rig.0.advance(mins(24 * 60));
    assert_eq!(rig.0.stored().bytes("share/").count(), 0);
}

#[test]
fn half_life_of_zero_ignores_past_use() {
    for (half_life, next) in [("7days", "true (job 2)"), ("0secs", "true (job 1)")] {
        let mut rig =
            Rig(Harness::new(mesos_protocol::flags::read(&format!("--fair_share_half_life {half_life}")).unwrap()));
        rig.submit(json!({ "user": "ann" }));
        let slots = rig.offer("a", 1);
        rig.0.advance(mins(60));
        rig.end(&slots, TaskState::Killed);
        rig.submit(json!({ "user": "bob" }));
        assert_eq!(rig.offer("a", 1)[0].name, next);
    }
}

#[test]
fn a_day_of_use_gives_a_newcomer_all_slots() {
    let mut rig = Rig::new();
    rig.submit(json!({ "array": "1-1000", "user": "ann" }));
    let slots = rig.offer("a", 4);
    rig.0.advance(mins(24 * 60));
    rig.submit(json!({ "array": "1-1000", "user": "bob" }));
    rig.0.advance(secs(1));
    assert_eq!(rig.report(&slots[0], Report::default()).release.len(), 4);
}

#[test]
fn backfilled_slot_that_starts_late_runs_nothing() {
    for gang in [None, Some(1)] {
        for (delay, items) in [(10, 1), (20, 0)] {
            let (mut rig, slot) = Rig::with_backfill(json!({ "time_limit": 50, "gang": gang }));
            rig.0.advance(secs(delay));
            rig.0.fail_over();
            let reply = rig.report(&slot, Report { wanted: 1, ..Report::default() });
            assert_eq!((reply.items.len(), reply.release.len() + rig.0.killed.len()), (items, 1 - items));
        }
    }
}

#[test]
fn held_agent_still_lends() {
    let (mut rig, _) = Rig::with_backfill(json!({ "time_limit": 50 }));
    rig.submit(json!({ "revocable": true }));
    let lent = "cpus:1;mem:128".parse::<Resources>().unwrap().map(|resource| resource.revocable(true));
    assert!(rig.0.offer("a", "mem:1024;ports:[31000-31009]").is_empty());
    let offer =
        Offer::of(OfferId::new("o").unwrap(), FrameworkId::new("f").unwrap(), AgentId::new("a").unwrap(), lent.clone());
    assert_eq!(rig.0.offers(vec![Offer { role: Role::any(), ..offer }])[0].resources, lent);
}

#[test]
fn gang_uses_no_retry_if_a_peer_fails_before_the_eviction_is_reported() {
    let mut rig = Rig::new();
    rig.submit(json!({ "gang": 2, "revocable": true }));
    rig.lend("a");
    let slots = rig.offer("b", 1);
    rig.take(&slots[0], 1);
    let item = rig.take(&slots[1], 1).remove(0);
    rig.report(&slots[1], Report { results: vec![result(&item, 1)], ..Report::default() });
    let gone = TaskStatus::new(slots[0].task_id.clone(), TaskState::Gone, Source::Agent);
    rig.0.status(&gone.reason(Reason::ContainerPreempted));
    rig.0.fail_over();
    rig.end(&slots[1..], TaskState::Killed);
    assert_eq!(json!([rig.state(1), rig.get("1/tasks/1")["attempt"]]), json!(["queued", 0]));
}

#[test]
fn kill_by_the_kernel_is_an_eviction() {
    for gang in [None, Some(1)] {
        let mut rig = Rig::new();
        rig.submit(json!({ "gang": gang, "revocable": true }));
        let slots = rig.lend("a");
        rig.fail_with(&slots[0], Cause::Executor);
        rig.end(&slots, TaskState::Killed);
        assert_eq!(json!([rig.state(1), rig.get("1")["evictions"]]), json!(["queued", 1]));
    }
}

#[test]
fn format_3_opens_whole() {
    let mut rig = open(include_str!("../../fixtures/state-3.json"));
    assert_eq!(rig.cpu_hours("ann"), "2.000");
    let job = rig.get("1");
    assert_eq!(json!([job["spec"]["revocable"], job["evictions"], job["slots"]]), json!([true, 3, 1]));
    let step = rig.0.step();
    let slot = step.tasks_of("1").next().unwrap();
    assert_eq!(rig.0.framework().ends_by(slot, step), Some(step.now() + secs(63)));
}
