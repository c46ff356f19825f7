//! Cron jobs. The clock starts at midnight.

use super::*;

fn hourly(policy: CronCollisionPolicy) -> JobConfiguration {
    JobConfiguration { cron_schedule: Some("0 * * * *".into()), cron_collision_policy: policy, ..job(ad_hoc("report"), 2) }
}

fn running(policy: CronCollisionPolicy) -> Rig {
    let mut rig = Rig::new();
    rig.call("scheduleCronJob", [field(1, hourly(policy))]).unwrap();
    rig.harness.advance(mins(59));
    assert_eq!(rig.statuses("report"), []);
    rig.harness.fail_over();
    rig.harness.advance(mins(1));
    rig.settle("a");
    assert_eq!(rig.statuses("report"), [Status::Running; 2]);
    rig
}

#[test]
fn next_run_starts_after_the_last_one_was_killed() {
    let mut rig = running(CronCollisionPolicy::KillExisting);
    rig.call("replaceCronTemplate", [field(1, JobConfiguration { instance_count: 3, ..hourly(Default::default()) })])
        .unwrap();
    rig.harness.advance(mins(60));
    rig.report("report", 0, TaskState::Killed);
    rig.harness.fail_over();
    assert_eq!(rig.statuses("report"), [Status::Killing]);
    rig.confirm_kills();
    assert_eq!(rig.statuses("report"), [Status::Pending; 3]);
}

#[test]
fn cancel_new_skips_a_run() {
    let mut rig = running(CronCollisionPolicy::CancelNew);
    rig.report("report", 0, TaskState::Finished);
    rig.harness.advance(mins(60));
    assert_eq!(rig.statuses("report"), [Status::Running]);
    rig.report("report", 1, TaskState::Finished);
    assert_eq!(rig.statuses("report"), []);
    rig.call("startCronJob", [field(4, key("report"))]).unwrap();
    assert_eq!(rig.statuses("report"), [Status::Pending; 2]);
}

#[test]
fn descheduling_lets_the_run_finish() {
    let mut rig = running(CronCollisionPolicy::KillExisting);
    rig.call("descheduleCronJob", [field(4, key("report"))]).unwrap();
    rig.harness.advance(mins(60));
    assert_eq!(rig.statuses("report"), [Status::Running; 2]);
    assert_refused(rig.call("startCronJob", [field(4, key("report"))]), "is not scheduled with cron");
    assert_refused(rig.call("scheduleCronJob", [field(1, hourly(Default::default()))]), "is not a cron job");
}

#[test]
fn invalid_cron_jobs_are_refused() {
    let mut rig = Rig::new();
    let with = |schedule: &str| JobConfiguration { cron_schedule: Some(schedule.into()), ..hourly(Default::default()) };
    assert_refused(rig.call("scheduleCronJob", [field(1, with("* * * * * *"))]), "five fields");
    assert_refused(rig.call("scheduleCronJob", [field(1, with("61 * * * *"))]), "cronSchedule");
    assert_refused(rig.call("scheduleCronJob", [field(1, hourly(CronCollisionPolicy::RunOverlap))]), "RUN_OVERLAP");
    assert_refused(rig.call("replaceCronTemplate", [field(1, with("* * * * *"))]), "is not scheduled");
    assert_refused(rig.call("createJob", [field(1, with("* * * * *"))]), "use scheduleCronJob");
}
