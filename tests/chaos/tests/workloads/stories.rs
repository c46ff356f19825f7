//! Stories that once went wrong, each shrunk to the steps that it needs.

use libprocess::testing::{seeds, simulate};

use super::{
    steps::{
        Absence::*,
        Agents, Job,
        Quality::*,
        Replicated,
        Service::{self, Db, Web},
        Shape,
        Step::{self, *},
        Workload::{self, Shop},
    },
    tell,
};

fn check(shape: Shape, steps: &[Step]) {
    simulate(seeds(5).quick(1).once(), async |sim| tell(&sim, shape, steps).await);
}

const DEPLOY_ALL: [Step; 4] = [Deploy(Web, Good), Deploy(Service::Api, Good), Deploy(Service::Store, Good), Settle];

fn check_all_workloads(shape: Shape, steps: &[Step]) {
    check(shape, &[&DEPLOY_ALL, steps].concat());
}

#[test]
fn hooks_and_moves_meet_faults() {
    let steps = [
        &[Deploy(Web, Good), Settle, Deploy(Web, HookFails), Settle][..],
        &[Deploy(Web, Good), Wait(1), KillSchedulers(Replicated::All), Settle, RunCommand, RunNightly],
        &[MoveInstance(0), Wait(8), Away(Agents::All, PowerCut), Wait(20), Settle, Deploy(Web, Good)],
    ];
    check(Shape { web_has_runs: true, ..Shape::default() }, &steps.concat());
}

#[test]
fn tasks_outlast_the_absence_of_all_agents() {
    let steps = [Away(Agents::All, Paused), Wait(60), Settle, Away(Agents::All, CutFromMasters), Wait(60)];
    check_all_workloads(Shape::default(), &steps);
}

#[test]
fn new_scheduler_waits_for_the_agents_that_return_with_it() {
    let shape = Shape { web_instances: 3, ..Shape::default() };
    let outage = [Away(Agents::All, Paused), KillSchedulers(Replicated::All), Wait(60), Settle];
    check(shape, &[&[Deploy(Web, Good), Settle][..], &outage, &outage, &outage].concat());
}

#[test]
fn instances_without_volumes_outlast_the_absence_of_all_agents() {
    let shape = Shape { db_has_volume: false, web_is_on_every_agent: true, ..Shape::default() };
    check(shape, &[Deploy(Web, Good), Settle, Away(Agents::All, CutFromMasters), Wait(90)]);
}

#[test]
fn instances_without_volumes_keep_their_places_through_a_long_absence() {
    let shape = Shape { db_instances: 2, db_has_volume: false, ..Shape::default() };
    check(shape, &[Deploy(Web, Good), Settle, Away(Agents::All, Killed), Wait(200), Settle, CrashTask(Db)]);
}

#[test]
fn tasks_that_are_newer_than_the_backup_outlast_a_restore() {
    let crashes = Service::ALL.map(CrashTask);
    check_all_workloads(Shape::default(), &[&[BackUpMasters][..], &crashes, &[Settle, RestoreMasters, Wait(30)]].concat());
}

#[test]
fn tasks_that_are_newer_than_the_backup_serve_while_their_agents_are_away() {
    let crashes = [Web, Service::Api].map(CrashTask);
    let moves = [LoseHost(0), Settle, Restart(Web), Restart(Service::Api), Settle];
    for changes in [&crashes[..], &moves] {
        let outage = [Settle, Away(Agents::All, CutFromMasters), RestoreMasters, Wait(120)];
        let shape = Shape { db_has_volume: false, ..Shape::default() };
        check(shape, &[&[Deploy(Web, Good), Deploy(Service::Api, Good), Settle, BackUpMasters], changes, &outage].concat());
    }
}

#[test]
fn destroyed_stack_does_not_return_with_a_volume_that_is_newer_than_the_backup() {
    let changes = [Deploy(Web, Good), Settle, BackUpMasters, Replace { index: 0, destroys_data: true }];
    let remove = |destroys_data| Remove { workload: Shop, destroys_data };
    let rest = [remove(false), Wait(1), RestoreMasters, Wait(60), remove(true)];
    check(Shape { db_instances: 2, ..Shape::default() }, &[&changes[..], &rest].concat());
}

#[test]
fn app_whose_volume_was_destroyed_after_the_backup_starts_on_the_advice_of_status() {
    let remove = Remove { workload: Workload::Store, destroys_data: true };
    check(Shape::default(), &[Deploy(Service::Store, Good), Settle, BackUpMasters, remove, Wait(20), RestoreMasters]);
}

#[test]
fn rollback_leaves_a_broken_app_that_was_deployed_twice() {
    let deploys = [Deploy(Service::Store, Good), Deploy(Service::Store, Crashes), DeployUnchanged(Workload::Store)];
    check(Shape::default(), &[&deploys[..], &[Rollback(Workload::Store)]].concat());
}

#[test]
fn release_that_is_newer_than_the_backup_serves_until_it_is_replaced() {
    let deploy = [BackUpMasters, Deploy(Web, Good), Deploy(Service::Api, Good), Settle];
    for absence in [&[][..], &[Away(Agents::One(3), Killed)]] {
        check_all_workloads(Shape::default(), &[&deploy[..], absence, &[RestoreMasters, Wait(90)]].concat());
    }
}

#[test]
fn instances_on_every_agent_outlast_a_restore() {
    let shape = Shape { web_is_on_every_agent: true, db_has_volume: false, ..Shape::default() };
    let changes = [LoseHost(0), Wait(60), Settle, LoseHost(0), Wait(60)];
    check(shape, &[&[Deploy(Web, Good), Settle, BackUpMasters][..], &changes, &[RestoreMasters]].concat());
}

#[test]
fn update_on_every_agent_passes_a_host_that_has_just_died() {
    let shape = Shape { web_is_on_every_agent: true, ..Shape::default() };
    for agent in 0..3 {
        check(shape, &[Deploy(Web, Good), Settle, LoseHost(agent), Restart(Web)]);
    }
}

#[test]
fn first_deployment_that_is_never_ready_needs_attention() {
    check(Shape::default(), &[Deploy(Db, NeverReady)]);
}

#[test]
fn second_rollback_skips_the_release_that_the_first_one_left() {
    for service in [Web, Service::Api] {
        let deploy = [Deploy(service, Good), Settle];
        let roll_back = [Rollback(service.workload()), Settle];
        check(Shape::default(), &[deploy, deploy, roll_back, deploy, roll_back].concat());
    }
}

#[test]
fn failed_update_does_not_fall_back_to_a_rejected_release() {
    let steps = [Deploy(Web, Good), Settle, Deploy(Web, Good), Settle, Rollback(Shop), Deploy(Web, Crashes)];
    check(Shape::default(), &steps);
}

#[test]
fn dependents_follow_a_replaced_database_but_not_its_scale() {
    let steps = [Deploy(Web, Good), Settle, Scale(Db, 2), Settle, Replace { index: 0, destroys_data: true }];
    check(Shape::default(), &steps);
}

#[test]
fn dependents_follow_a_database_that_returns_from_a_scale_of_0() {
    check(Shape::default(), &[Deploy(Web, Good), Settle, Scale(Db, 0), Restart(Web), Settle, Scale(Db, 1)]);
}

#[test]
fn replaced_database_leaves_the_balancer_while_it_is_unreachable() {
    let replace = Replace { index: 0, destroys_data: true };
    check(Shape::default(), &[Deploy(Web, Good), Settle, Away(Agents::All, CutFromMasters), Wait(60), replace]);
}

#[test]
fn child_of_a_removed_job_does_not_start() {
    let steps = [DeployJob(Job::Build, Crashes), DeployJob(Job::Publish, Good), Wait(70), RemoveJob(Job::Build), Wait(70)];
    check(Shape::default(), &steps);
}

#[test]
fn data_outlasts_a_removal_and_follows_a_restore() {
    let removals = [Shop, Workload::Store].map(|workload| Remove { workload, destroys_data: false });
    let steps = [&[BackUpData][..], &removals, &[Settle], &DEPLOY_ALL, &[RestoreData]].concat();
    check_all_workloads(Shape::default(), &steps);
}

#[test]
fn restore_after_a_replacement_takes_no_empty_backup() {
    let loss = [Replace { index: 0, destroys_data: true }, BackUpData, RestoreData, BackUpData];
    check(Shape::default(), &[&[Deploy(Web, Good), BackUpData, Settle][..], &loss].concat());
}

#[test]
fn unreachable_instance_serves_until_it_has_a_successor_with_the_new_address() {
    let shape = Shape { web_instances: 3, db_instances: 2, db_has_volume: false, ..Shape::default() };
    check(shape, &[Deploy(Web, Good), Settle, Away(Agents::AllBut(2), Killed), Wait(90)]);
}

#[test]
fn rejected_revision_can_be_named() {
    let deploy = [Deploy(Web, Good), Settle];
    check(
        Shape::default(),
        &[deploy, deploy, [Rollback(Shop), Settle], [RollbackTo(1), Settle], [Rollback(Shop), Settle]].concat(),
    );
}

#[test]
fn successor_keeps_serving_when_its_predecessor_returns_with_a_restore() {
    let shape = Shape { web_instances: 3, app_instances: 3, ..Shape::default() };
    let outage = [Away(Agents::AllBut(3), CutFromMasters), Wait(90), Heal, RestoreMasters, Wait(30)];
    check_all_workloads(shape, &[&[BackUpMasters][..], &outage].concat());
}

#[test]
fn app_that_is_removed_in_an_outage_leaves_no_task_on_its_kept_volumes() {
    let remove = Remove { workload: Workload::Store, destroys_data: false };
    check(
        Shape::default(),
        &[Deploy(Service::Store, Good), Settle, Away(Agents::All, Paused), Wait(200), remove, Settle, remove],
    );
}

#[test]
fn update_that_was_given_up_stays_so_at_a_scale_of_0() {
    let shape = Shape { web_instances: 1, web_surges: false, ..Shape::default() };
    check(shape, &[Deploy(Web, Good), Settle, Deploy(Web, NeverReady), Wait(90), Scale(Web, 0), Settle, Rollback(Shop)]);
}

#[test]
fn agents_that_a_handover_has_brought_back_take_replacements() {
    let cuts = [Away(Agents::AllBut(3), CutFromLeader), Wait(200), Away(Agents::AllBut(1), CutFromLeader), Wait(60)];
    check_all_workloads(Shape::default(), &cuts);
}
