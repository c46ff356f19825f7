//! Failovers between the commits of one callback.

use super::*;
use crate::storage;

/// With these numbers of further writes, a commit ends after each of a callback's first writes in turn.
const FURTHER_WRITES: std::ops::Range<u32> = 1012..1026;

fn write_further(count: u32, step: &mut Step) {
    for number in 0..count {
        storage::put(step, format!("further/{number}"), &number);
    }
}

fn has_key(stored: &Snapshot, key: &str) -> bool {
    stored.bytes(key).next().is_some()
}

#[test]
fn a_submission_is_stored_whole() {
    let mut checked = 0;
    for count in FURTHER_WRITES {
        let mut rig = Rig::new();
        rig.submit(json!({}));
        let definition = rig.0.stored().model("job/1").unwrap().unwrap();
        rig.0.apply(|batch, step| {
            batch.submit(definition, &Approver::default(), step).unwrap();
            write_further(count, step);
        });
        for stored in &rig.0.interrupted {
            Harness::<Batch>::load(Settings::default(), Config::default(), stored.clone()).unwrap();
            let last_job = if has_key(stored, "job/2") { 2 } else { 1 };
            assert_eq!(stored.get::<u64>(storage::LAST_JOB).unwrap(), Some(last_job));
            checked += 1;
        }
    }
    assert!(checked > 0);
}

#[test]
fn a_removed_job_keeps_no_uploads() {
    let references = storage::references_key(1);
    let mut checked = 0;
    for count in FURTHER_WRITES {
        let mut rig = Rig::new();
        rig.submit(json!({}));
        rig.0.apply(|_, step| storage::put(step, references.clone(), &json!({})));
        rig.0.apply(|batch, step| {
            batch.remove(1, step);
            write_further(count, step);
        });
        for stored in &rig.0.interrupted {
            assert_eq!(has_key(stored, &references), has_key(stored, "job/1"));
            checked += 1;
        }
    }
    assert!(checked > 0);
}

#[test]
fn an_executors_number_is_not_used_twice() {
    let mut rig = Rig::new();
    rig.submit(json!({ "array": "1-2" }));
    let earlier_state: Value = rig.0.stored().get("state/1").unwrap().unwrap();
    rig.0.offer("a", "cpus:1;mem:8192");
    rig.0.apply(|_, step| storage::put(step, "state/1", &earlier_state));
    rig.0.fail_over();
    rig.offer("b", 1);
    assert_eq!(rig.0.stored().bytes("sandbox/1/").count(), 2);
}
