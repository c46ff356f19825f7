//! Updates of the service `web`. A configuration's priority tells the versions apart.

use super::*;
use crate::model::JobUpdateStatus::*;

const WATCH: std::time::Duration = secs(10);

fn request(priority: i32, instance_count: u32, settings: JobUpdateSettings) -> JobUpdateRequest {
    let task_config = Arc::new(TaskConfig { priority, ..service("web") });
    JobUpdateRequest { task_config, instance_count, settings, ..JobUpdateRequest::default() }
}

fn settings(update_group_size: u32) -> JobUpdateSettings {
    let min_wait_in_instance_running_ms = WATCH.as_millis() as u32;
    JobUpdateSettings { update_group_size, min_wait_in_instance_running_ms, rollback_on_failure: true, ..Default::default() }
}

impl Rig {
    fn with_web(instances: u32) -> Rig {
        let mut rig = Rig::new();
        rig.start(service("web"), instances);
        rig
    }

    fn update(&mut self, request: JobUpdateRequest) {
        let result = self.call("startJobUpdate", [field(1, request)]);
        assert!(matches!(result, Ok(Some(Payload::StartJobUpdate(_)))), "{result:?}");
    }

    /// Of the last update.
    fn details(&mut self) -> JobUpdateDetails {
        let query = JobUpdateQuery { job_key: Some(key("web")), ..JobUpdateQuery::default() };
        let Ok(Some(Payload::GetJobUpdateDetails(mut found))) = self.call("getJobUpdateDetails", [field(2, query)]) else {
            panic!()
        };
        found.details_list.remove(0)
    }

    fn control(&mut self, name: &str) -> Result<Option<Payload>, String> {
        let key = self.details().update.summary.key;
        self.call(name, [field(1, key)])
    }

    /// The last update's status, and the version of each instance.
    fn progress(&mut self) -> (JobUpdateStatus, Vec<i32>) {
        let versions = self.active("web").iter().map(|task| task.assigned_task.task.priority).collect();
        (self.details().update.summary.state.status, versions)
    }

    /// Lets the current batch start and pass its watch, under a new leader, and the next one begin.
    fn pass_batch(&mut self) {
        self.settle("a");
        self.harness.fail_over();
        self.harness.advance(WATCH);
        self.settle("a");
    }

    fn fail(&mut self, instance: u32) {
        self.report("web", instance, TaskState::Failed);
        self.harness.advance(secs(4));
        self.settle("a");
    }
}

#[test]
fn new_service_starts_in_batches() {
    let mut rig = Rig::new();
    rig.update(request(1, 3, settings(2)));
    assert_eq!(rig.progress(), (RollingForward, vec![1, 1]));
    assert_refused(rig.call("killTasks", [field(4, key("web"))]), "JOB_UPDATING_ERROR");
    assert_refused(rig.call("startJobUpdate", [field(1, request(2, 3, settings(2)))]), "active update already exists");
    rig.pass_batch();
    assert_eq!(rig.progress(), (RollingForward, vec![1, 1, 1]));
    rig.pass_batch();
    assert_eq!(rig.progress(), (RolledForward, vec![1, 1, 1]));
    assert_eq!(rig.call("startJobUpdate", [field(1, request(1, 3, settings(2)))]), Ok(None));
}

#[test]
fn failure_rolls_back_in_reverse_order() {
    let mut rig = Rig::with_web(4);
    rig.update(request(1, 4, settings(1)));
    rig.pass_batch();
    rig.pass_batch();
    rig.fail(2);
    assert_eq!(rig.progress(), (RollingBack, vec![1, 1, 0, 0]));
    rig.pass_batch();
    assert_eq!(rig.progress(), (RollingBack, vec![1, 0, 0, 0]));
    rig.pass_batch();
    rig.pass_batch();
    assert_eq!(rig.progress(), (RolledBack, vec![0; 4]));

    let details = rig.details();
    assert!(details.update_events[1].message.as_ref().unwrap().contains("instance 2 failed"));
    let of_two = details.instance_events.iter().filter(|event| event.instance_id == 2).map(|event| event.action.to_string());
    let expected = ["INSTANCE_UPDATING", "INSTANCE_UPDATE_FAILED", "INSTANCE_ROLLING_BACK", "INSTANCE_ROLLED_BACK"];
    assert_eq!(Vec::from_iter(of_two), expected);
    assert_eq!(rig.harness.stored().bytes("config/").count(), 1);
}

#[test]
fn failed_creation_leaves_nothing() {
    let mut rig = Rig::new();
    rig.update(request(1, 3, settings(2)));
    rig.settle("a");
    rig.fail(0);
    assert_eq!(rig.progress(), (RolledBack, vec![]));
    assert!(rig.harness.framework().jobs.is_empty());
}

#[test]
fn failure_limits_count_tasks_and_instances() {
    let mut rig = Rig::with_web(3);
    let limits = JobUpdateSettings { max_per_instance_failures: 1, max_failed_instances: 1, ..settings(1) };
    rig.update(request(1, 3, JobUpdateSettings { rollback_on_failure: false, ..limits }));
    rig.settle("a");
    rig.fail(0);
    assert_eq!(rig.progress(), (RollingForward, vec![1, 0, 0]));
    rig.fail(0);
    rig.harness.fail_over();
    assert_eq!(rig.progress(), (RollingForward, vec![1, 1, 0]));
    rig.fail(1);
    rig.fail(1);
    assert_eq!(rig.progress(), (Failed, vec![1, 1, 0]));
}

#[test]
fn pause_resume_roll_back_and_abort() {
    let mut rig = Rig::with_web(3);
    rig.update(request(1, 4, settings(1)));
    assert_refused(rig.control("resumeJobUpdate"), "the update is ROLLING_FORWARD");
    let key = rig.details().update.summary.key;
    assert_refused(rig.call("pauseJobUpdate", [field(1, key.clone()), field(3, "x".repeat(1025))]), "at most 1024 bytes");
    assert_refused(rig.call("pauseJobUpdate", [field(1, key), field(3, "\0".to_owned())]), "control characters");
    rig.control("pauseJobUpdate").unwrap();
    rig.pass_batch();
    assert_eq!(rig.progress(), (RollForwardPaused, vec![1, 0, 0]));
    rig.control("resumeJobUpdate").unwrap();
    rig.pass_batch();
    rig.control("rollbackJobUpdate").unwrap();
    rig.settle("a");
    assert_eq!(rig.progress(), (RollingBack, vec![1, 1, 0]));
    rig.control("abortJobUpdate").unwrap();
    rig.pass_batch();
    assert_eq!(rig.progress(), (Aborted, vec![1, 1, 0]));
    assert_refused(rig.control("pauseJobUpdate"), "no active update");
}

#[test]
fn canary_changes_only_its_range_and_surplus_goes_last() {
    let mut rig = Rig::with_web(4);
    rig.update(request(1, 4, JobUpdateSettings { update_only_these_instances: ranges([1]), ..settings(5) }));
    rig.pass_batch();
    assert_eq!(rig.progress(), (RolledForward, vec![0, 1, 0, 0]));

    let Ok(Some(Payload::GetJobUpdateDiff(diff))) = rig.call("getJobUpdateDiff", [field(1, request(1, 3, settings(5)))])
    else {
        panic!()
    };
    let instances = [diff.update, diff.unchanged, diff.remove].map(|groups| groups.first().unwrap().instances.clone());
    assert_eq!(instances, [ranges([0, 2]), ranges([1]), ranges([3])]);
    rig.update(request(1, 3, settings(5)));
    assert_eq!(rig.statuses("web"), [Status::Killing, Status::Running, Status::Killing, Status::Running]);
    rig.pass_batch();
    assert_eq!(rig.progress(), (RolledForward, vec![1, 1, 1]));
}

#[test]
fn queue_refills_and_batch_waits() {
    for (wait_for_batch_completion, expected) in [(false, vec![1, 1, 1]), (true, vec![1, 1, 0])] {
        let mut rig = Rig::with_web(3);
        rig.update(request(
            1,
            3,
            JobUpdateSettings { wait_for_batch_completion, max_per_instance_failures: 1, ..settings(2) },
        ));
        rig.settle("a");
        rig.fail(1);
        rig.harness.advance(secs(6));
        rig.settle("a");
        assert_eq!(rig.progress(), (RollingForward, expected));
    }
}

#[test]
fn variable_batches_pause_by_themselves() {
    let mut rig = Rig::with_web(5);
    let strategy = VariableBatchStrategy { group_sizes: vec![1, 2], autopause_after_batch: true };
    rig.update(request(
        1,
        5,
        JobUpdateSettings { update_strategy: Some(JobUpdateStrategy::VariableBatch(strategy)), ..settings(0) },
    ));
    for expected in [vec![1, 0, 0, 0, 0], vec![1, 1, 1, 0, 0]] {
        rig.pass_batch();
        assert_eq!(rig.progress(), (RollForwardPaused, expected));
        rig.control("resumeJobUpdate").unwrap();
    }
    rig.pass_batch();
    assert_eq!(rig.progress(), (RolledForward, vec![1; 5]));
}

#[test]
fn update_moves_only_while_it_gets_pulses() {
    let mut rig = Rig::with_web(2);
    rig.update(request(1, 2, JobUpdateSettings { block_if_no_pulses_after_ms: Some(5000), ..settings(1) }));
    assert_eq!(rig.progress(), (RollForwardAwaitingPulse, vec![0, 0]));
    rig.control("pulseJobUpdate").unwrap();
    rig.settle("a");
    assert_eq!(rig.progress(), (RollingForward, vec![1, 0]));
    rig.harness.advance(WATCH);
    rig.settle("a");
    assert_eq!(rig.progress(), (RollForwardAwaitingPulse, vec![1, 0]));
    rig.control("pulseJobUpdate").unwrap();
    rig.pass_batch();
    rig.control("pulseJobUpdate").unwrap();
    assert_eq!(rig.progress(), (RolledForward, vec![1, 1]));
    let finished = Payload::PulseJobUpdate(Pulse { status: JobUpdatePulseStatus::Finished });
    assert_eq!(rig.control("pulseJobUpdate"), Ok(Some(finished)));
}

#[test]
fn sla_aware_update_waits_for_uptime() {
    let mut rig = Rig::with_web(3);
    let mut request = request(1, 3, JobUpdateSettings { sla_aware: true, ..settings(3) });
    assert_refused(rig.call("startJobUpdate", [field(1, request.clone())]), "needs an slaPolicy");
    Arc::make_mut(&mut request.task_config).sla_policy =
        Some(SlaPolicy::Count(CountSlaPolicy { count: 2, duration_secs: 60 }));
    rig.update(request);
    for expected in [vec![0, 0, 0], vec![1, 0, 0], vec![1, 1, 0]] {
        rig.harness.advance(secs(50));
        rig.settle("a");
        assert_eq!(rig.progress(), (RollingForward, expected));
        rig.harness.advance(secs(10));
        rig.settle("a");
    }
}

#[test]
fn state_of_format_1_loads_and_goes_on() {
    let mut rig = Rig::with(serde_json::from_str(include_str!("../../fixtures/state-1.json")).unwrap());
    assert_eq!(rig.progress(), (RollingForward, vec![2, 1]));
    assert_eq!(rig.query(TaskQuery { statuses: [Status::Killed].into(), ..TaskQuery::default() }).len(), 1);
    assert_eq!(rig.harness.framework().quota("www").in_units()[0], 4.0);
    assert_eq!(rig.harness.framework().maintenance.mode("b"), MaintenanceMode::Drained);
    rig.harness.advance(mins(60));
    rig.pass_batch();
    assert_eq!(rig.progress(), (RolledForward, vec![2, 2]));
    assert_eq!(rig.statuses("report"), [Status::Running]);
}
