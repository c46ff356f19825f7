//! Which ended jobs stay.

use super::*;

impl Rig {
    fn keeping_two() -> Rig {
        Rig(Harness::new(mesos_protocol::flags::read("--keep_jobs 2").unwrap()))
    }

    fn run_job(&mut self, spec: Value) {
        self.submit(spec);
        self.run(|_| 0);
    }

    fn listed(&mut self) -> Vec<Value> {
        self.get("")["jobs"].as_array().unwrap().iter().map(|job| job["id"].clone()).collect()
    }
}

#[test]
fn oldest_ended_jobs_are_removed() {
    let mut rig = Rig::keeping_two();
    for job in 1..=4 {
        rig.submit(json!({}));
        if job > 1 {
            rig.call("POST", &format!("{job}/cancel"), Value::Null);
        }
    }
    assert_eq!(rig.listed(), [4, 3, 1]);
}

#[test]
fn job_outlasts_those_of_a_busier_submitter() {
    for collect in [json!([]), json!(["out"])] {
        let mut rig = Rig::keeping_two();
        rig.run_job(json!({ "user": "ann", "collect": collect }));
        for _ in 0..4 {
            rig.run_job(json!({ "user": "bob", "collect": collect }));
        }
        assert_eq!(rig.listed(), [5, 1]);
        rig.submit(json!({ "user": "ann", "after": [1] }));
        assert_eq!(rig.state(6), "queued");
    }
}

#[test]
fn job_stays_until_its_files_are_fetched() {
    let mut rig = Rig::keeping_two();
    rig.submit(json!({ "collect": ["out"] }));
    assert_eq!(rig.call("POST", "1/fetched", Value::Null).0, 409);
    rig.run(|_| 0);
    assert_eq!(rig.call("POST", "1/fetched", Value::Null).0, 200);
    // A retry collects new files.
    assert_eq!(rig.call("POST", "1/tasks/1/retry", Value::Null).0, 200);
    rig.run(|_| 0);
    for _ in 0..4 {
        rig.run_job(json!({}));
    }
    assert_eq!(rig.listed(), [5, 4, 1]);
    assert_eq!(rig.call("POST", "1/fetched", Value::Null).0, 200);
    assert_eq!(rig.listed(), [5, 4]);
}
