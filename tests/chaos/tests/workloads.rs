//! Generated stories about a stack, two apps and two jobs, on the real schedulers and three masters.
//!
//! A seed chooses the [`steps`]. They are sent as the commands send them, and are judged by a [`model`] of the manual: at all
//! times for [`safety`], and after the faults for [`progress`]. A failure prints its story, and then shrinks it to the steps
//! that it needs. Keep those in [`stories`]. A few stories also run on [`real`] processes.

mod faults;
mod files;
mod hooks;
mod model;
mod moves;
mod progress;
mod real;
mod requests;
mod runs;
mod safety;
mod secrets;
mod steps;
mod stories;
mod world;
mod worlds;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use libprocess::{
    testing::{
        Sim,
        stories::{explore, story_seeds},
    },
    time::secs,
};
use mesos_protocol::ids::TaskId;

use self::{
    model::Model,
    steps::{Quality, Service, Shape, Step},
    world::Scheduler,
    worlds::{Platform, World},
};

/// How often the load balancer and the tasks are looked at.
const CHECK_INTERVAL: Duration = secs(4);
/// A story can last for several virtual hours.
const MAX_SIMULATION_STEPS: u64 = 200_000_000;

struct Story {
    world: World,
    model: Model,
    schedulers: BTreeSet<Scheduler>,
    /// The steps so far, and what they led to.
    log: Vec<String>,
    /// The number of releases so far.
    releases: u32,
    /// The releases of `Web` that a rollback has named, and so has started without their hook.
    named_releases: BTreeSet<u32>,
    settled_at: Duration,
    /// There has been a fault since then.
    has_faults: bool,
    /// The number of the world's tasks whose start has been checked.
    checked_starts: usize,
    /// The positions of those whose end has not.
    unended: Vec<usize>,
    /// The tasks that a fault has ended.
    excused: BTreeSet<TaskId>,
    /// When each service was told to restart, until it has settled.
    restarted: BTreeMap<Service, Duration>,
    drained_hosts: BTreeSet<String>,
    gone_hosts: BTreeSet<String>,
    /// The address that each moved host had before. A restored state may still have that.
    former_addresses: BTreeMap<String, String>,
    /// With the model and the drained hosts of that time.
    masters_backup: Option<faults::MastersBackup>,
    /// The parent of `Publish` has been removed since it was deployed.
    is_publish_orphaned: bool,
    /// A request to Chronos went unanswered.
    are_jobs_unknown: bool,
}

impl Story {
    async fn begin(platform: Platform<'_>, shape: Shape, steps: &[Step]) -> Story {
        let mut schedulers = BTreeSet::new();
        for step in steps {
            match step {
                Step::Deploy(service, _) => schedulers.insert(Scheduler::of(service.workload())),
                Step::DeployJob(..) => schedulers.insert(Scheduler::Chronos),
                _ => false,
            };
        }
        Story {
            world: World::start(platform, &schedulers).await,
            model: Model::new(shape),
            schedulers,
            log: vec![format!("{shape:?}")],
            releases: 0,
            named_releases: BTreeSet::new(),
            settled_at: Duration::ZERO,
            has_faults: false,
            checked_starts: 0,
            unended: Vec::new(),
            excused: BTreeSet::new(),
            restarted: BTreeMap::new(),
            drained_hosts: BTreeSet::new(),
            gone_hosts: BTreeSet::new(),
            former_addresses: BTreeMap::new(),
            masters_backup: None,
            is_publish_orphaned: false,
            are_jobs_unknown: false,
        }
    }

    fn note(&mut self, line: String) {
        self.log.push(format!("{:>6} s {line}", self.world.now().as_secs()));
    }

    /// The first sentence of `problem` must name no ids, because shrinking compares it.
    fn fail(&self, problem: String) -> ! {
        panic!("{problem}\nafter {} s of this story:\n{}", self.world.now().as_secs(), self.log.join("\n"))
    }

    async fn wait(&mut self, time: Duration) {
        let end = self.world.now() + time;
        while self.world.now() < end {
            self.world.pass(CHECK_INTERVAL.min(end - self.world.now())).await;
            self.check_safety().await;
        }
    }

    async fn apply(&mut self, step: Step) {
        self.check_safety().await;
        self.note(format!("{step:?}"));
        if step.is_fault() {
            self.note_fault();
        }
        match step {
            Step::Deploy(service, quality) => _ = self.deploy(service.workload(), &[service], quality).await,
            Step::DeployUnchanged(workload) => _ = self.deploy(workload, &[], Quality::Good).await,
            Step::Rollback(workload) => self.roll_back(workload).await,
            Step::RollbackTo(position) => self.roll_back_to(position).await,
            Step::Scale(service, instances) => self.scale(service, instances).await,
            Step::Restart(service) => self.restart(service).await,
            Step::Stop(workload) => self.stop(workload).await,
            Step::Start(workload) => self.start(workload).await,
            Step::Remove { workload, destroys_data } => self.remove(workload, destroys_data).await,
            Step::Replace { index, destroys_data } => self.replace(index, destroys_data).await,
            Step::BackUpData | Step::RestoreData => {
                self.settle().await;
                self.transfer_data(if step == Step::BackUpData { "backup" } else { "restore" }).await;
            }
            Step::MoveInstance(index) => self.move_instance(index).await,
            Step::CancelMove => self.cancel_move().await,
            Step::RunCommand => self.start_run(false).await,
            Step::RunNightly => self.start_run(true).await,
            Step::PutSecret => self.put_secret(),
            Step::RemoveSecretForAWhile => self.remove_secret_for_a_while().await,
            Step::DeployJob(job, quality) => self.deploy_job(job, quality).await,
            Step::RunJob(job) => self.run_job(job).await,
            Step::StopJob(job) => self.stop_job(job).await,
            Step::StartJob(job) => self.start_job(job).await,
            Step::RemoveJob(job) => self.remove_job(job).await,
            Step::Drain(agent) => self.drain(agent).await,
            Step::MarkGone { agent, waits_until_unreachable } => self.mark_gone(agent, waits_until_unreachable).await,
            Step::LoseHost(agent) => self.lose_host(agent).await,
            Step::MoveHost(agent) => self.move_host(agent).await,
            Step::BackUpMasters => self.back_up_masters().await,
            Step::RestoreMasters => self.restore_masters().await,
            Step::CrashTask(service) => self.crash_task(service),
            Step::Away(agents, absence) => self.take_away(agents, absence).await,
            Step::KillSchedulers(which) => self.world.kill_schedulers(which).await,
            Step::KillMasters(which) => self.world.kill_masters(which).await,
            Step::PauseMasters(which) => self.world.pause_masters(which).await,
            Step::Wait(seconds) => self.wait(secs(seconds)).await,
            Step::Heal => self.world.heal().await,
            Step::Settle => self.settle().await,
        }
    }
}

async fn tell(sim: &Sim, shape: Shape, steps: &[Step]) {
    if std::env::var_os("RUST_LOG").is_some() {
        libprocess::logging::init();
    }
    let mut story = Story::begin(Platform::Simulator(sim), shape, steps).await;
    for step in steps {
        story.apply(*step).await;
    }
    story.apply(Step::Settle).await;
}

#[test]
fn generated_stories() {
    explore(story_seeds(1..=8, 50).max_steps(MAX_SIMULATION_STEPS), steps::generate, tell);
}
