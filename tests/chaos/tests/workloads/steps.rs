//! What a user and the world may do to the workloads, and how a seed chooses among it.

use libprocess::Random;

pub(super) const AGENTS: usize = 4;

/// What a user deploys as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Workload {
    /// A stack with the services `Web` and `Db`.
    Shop,
    /// An app.
    Api,
    /// An app with a volume.
    Store,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Service {
    /// It is stateless, and depends on `Db`.
    Web,
    /// It is stateful.
    Db,
    Api,
    Store,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Job {
    /// It has a schedule.
    Build,
    /// Its parent is `Build`.
    Publish,
}

impl Workload {
    pub(super) const ALL: [Workload; 3] = [Workload::Shop, Workload::Api, Workload::Store];

    pub(super) fn services(self) -> &'static [Service] {
        match self {
            Workload::Shop => &[Service::Web, Service::Db],
            Workload::Api => &[Service::Api],
            Workload::Store => &[Service::Store],
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Workload::Shop => "shop",
            Workload::Api => "api",
            Workload::Store => "store",
        }
    }
}

impl Service {
    pub(super) const ALL: [Service; 4] = [Service::Web, Service::Db, Service::Api, Service::Store];

    pub(super) fn workload(self) -> Workload {
        match self {
            Service::Web | Service::Db => Workload::Shop,
            Service::Api => Workload::Api,
            Service::Store => Workload::Store,
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Service::Web => "web",
            Service::Db => "db",
            Service::Api => "api",
            Service::Store => "store",
        }
    }
}

impl Job {
    pub(super) const ALL: [Job; 2] = [Job::Build, Job::Publish];

    pub(super) fn name(self) -> &'static str {
        match self {
            Job::Build => "build",
            Job::Publish => "publish",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Quality {
    Good,
    Crashes,
    NeverReady,
    /// Its hook `release` fails. For a service without one, it is like `Crashes`.
    HookFails,
}

/// Why an agent does not talk to the leading master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Absence {
    /// Its process gets SIGSTOP.
    Paused,
    /// Its process gets SIGKILL, and its tasks run on.
    Killed,
    CutFromLeader,
    CutFromMasters,
    /// Its tasks end.
    PowerCut,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Agents {
    All,
    One(usize),
    AllBut(usize),
}

impl Agents {
    /// The agents are numbered among those that are still in the cluster.
    pub(super) fn contains(self, agent: usize) -> bool {
        match self {
            Agents::All => true,
            Agents::One(one) => agent == one,
            Agents::AllBut(one) => agent != one,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Replicated {
    Leader,
    All,
}

/// A fault lasts until the next `Heal` or `Settle`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Deploys the service's workload, with a new release of that service.
    Deploy(Service, Quality),
    DeployUnchanged(Workload),
    Rollback(Workload),
    /// Names one of the stack's revisions, counted from the oldest, and from the start again if there are fewer.
    RollbackTo(usize),
    Scale(Service, u32),
    Restart(Service),
    Stop(Workload),
    Start(Workload),
    Remove {
        workload: Workload,
        destroys_data: bool,
    },
    Replace {
        index: u32,
        destroys_data: bool,
    },
    BackUpData,
    RestoreData,
    MoveInstance(u32),
    CancelMove,
    /// As `mesos run --like shop.web` does.
    RunCommand,
    /// Starts the job of `Web`.
    RunNightly,
    /// Gives the secret of `Web` a new value.
    PutSecret,
    /// Removes that secret, and puts it back.
    RemoveSecretForAWhile,

    DeployJob(Job, Quality),
    RunJob(Job),
    StopJob(Job),
    StartJob(Job),
    RemoveJob(Job),

    Drain(usize),
    /// Cuts an agent off, marks it gone, and adds another.
    MarkGone {
        agent: usize,
        waits_until_unreachable: bool,
    },
    /// Cuts the power of an agent's host for good, and adds another. Nobody marks it gone.
    LoseHost(usize),
    /// Starts an agent's host at another address, with its volumes.
    MoveHost(usize),
    BackUpMasters,
    RestoreMasters,

    CrashTask(Service),
    Away(Agents, Absence),
    KillSchedulers(Replicated),
    KillMasters(Replicated),
    PauseMasters(Replicated),

    /// In seconds.
    Wait(u64),
    Heal,
    /// Heals all faults, and waits until the cluster is as the model says.
    Settle,
}

impl Step {
    /// Whether it can delay a rollout.
    pub(super) fn is_fault(self) -> bool {
        matches!(
            self,
            Step::Drain(_)
                | Step::MarkGone { .. }
                | Step::LoseHost(_)
                | Step::MoveHost(_)
                | Step::RestoreMasters
                | Step::CrashTask(_)
                | Step::Away(..)
                | Step::KillSchedulers(_)
                | Step::KillMasters(_)
                | Step::PauseMasters(_)
        )
    }
}

/// What Marathon does about an instance whose agent is unreachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unreachable {
    Default,
    Disabled,
    After { inactive: u32, expunge: u32 },
}

/// The members of the definitions that stay the same during a story.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shape {
    pub(super) web_instances: u32,
    pub(super) web_surges: bool,
    pub(super) web_is_on_every_agent: bool,
    /// It has a hook `release` and a job.
    pub(super) web_has_runs: bool,
    pub(super) db_instances: u32,
    pub(super) db_has_volume: bool,
    /// It applies only to real processes, and only with a volume.
    pub(super) db_has_backup_hooks: bool,
    pub(super) app_instances: u32,
    pub(super) apps_check_on_agent: bool,
    pub(super) api_unreachable: Unreachable,
}

impl Default for Shape {
    fn default() -> Shape {
        Shape {
            web_instances: 2,
            web_surges: true,
            web_is_on_every_agent: false,
            web_has_runs: false,
            db_instances: 1,
            db_has_volume: true,
            db_has_backup_hooks: false,
            app_instances: 2,
            apps_check_on_agent: false,
            api_unreachable: Unreachable::Default,
        }
    }
}

impl Shape {
    pub(super) fn instances(&self, service: Service) -> u32 {
        match service {
            Service::Web if self.web_is_on_every_agent => AGENTS as u32,
            Service::Web => self.web_instances,
            Service::Db => self.db_instances,
            Service::Api | Service::Store => self.app_instances,
        }
    }

    pub(super) fn has_volume(&self, service: Service) -> bool {
        service == Service::Store || (service == Service::Db && self.db_has_volume)
    }

    /// Whether a replacement is ready before the old task stops.
    pub(super) fn surges(&self, service: Service) -> bool {
        service == Service::Api || (service == Service::Web && self.web_surges)
    }
}

struct Dice<'a>(&'a Random);

impl Dice<'_> {
    fn pick<T: Copy>(&self, choices: &[T]) -> T {
        choices[self.0.below(choices.len() as u64) as usize]
    }

    fn one_in(&self, cases: u64) -> bool {
        self.0.below(cases) == 0
    }

    fn agent(&self) -> usize {
        self.0.below(AGENTS as u64) as usize
    }

    fn shape(&self) -> Shape {
        let timed = Unreachable::After { inactive: self.pick(&[0, 30]), expunge: self.pick(&[30, 600]) };
        Shape {
            web_instances: self.pick(&[1, 2, 3]),
            web_surges: !self.one_in(4),
            web_is_on_every_agent: self.one_in(6),
            web_has_runs: self.one_in(2),
            db_instances: self.pick(&[1, 1, 2]),
            db_has_volume: !self.one_in(4),
            db_has_backup_hooks: self.one_in(2),
            app_instances: self.pick(&[1, 2]),
            apps_check_on_agent: self.one_in(2),
            api_unreachable: self.pick(&[Unreachable::Default, Unreachable::Default, Unreachable::Disabled, timed]),
        }
    }

    /// One step of each kind, with new values.
    fn steps(&self, services: &[Service]) -> Vec<Step> {
        let service = self.pick(services);
        let workload = service.workload();
        let job = self.pick(&Job::ALL);
        let broken = self.pick(&[Quality::Crashes, Quality::NeverReady, Quality::HookFails]);
        let agents = self.pick(&[Agents::All, Agents::One(self.agent()), Agents::AllBut(self.agent())]);
        let replicated = self.pick(&[Replicated::Leader, Replicated::All]);
        vec![
            Step::Deploy(service, Quality::Good),
            Step::Deploy(service, broken),
            Step::DeployUnchanged(workload),
            Step::Rollback(workload),
            self.pick(&[Step::Rollback(workload), Step::RollbackTo(self.pick(&[0, 1, 2, 3]))]),
            Step::Scale(service, self.pick(&[0, 1, 2, 3, 5])),
            Step::Restart(service),
            self.pick(&[Step::Stop(workload), Step::Start(workload)]),
            Step::Remove { workload, destroys_data: self.one_in(2) },
            Step::Replace { index: self.pick(&[0, 0, 1]), destroys_data: !self.one_in(3) },
            self.pick(&[Step::BackUpData, Step::RestoreData]),
            Step::MoveInstance(self.pick(&[0, 0, 1])),
            self.pick(&[Step::MoveInstance(0), Step::CancelMove]),
            self.pick(&[Step::RunCommand, Step::RunNightly]),
            self.pick(&[Step::PutSecret, Step::RemoveSecretForAWhile]),
            Step::DeployJob(job, self.pick(&[Quality::Good, Quality::Crashes])),
            self.pick(&[Step::RunJob(job), Step::StopJob(job), Step::StartJob(job)]),
            Step::RemoveJob(job),
            Step::Drain(self.agent()),
            Step::MarkGone { agent: self.agent(), waits_until_unreachable: self.one_in(2) },
            Step::LoseHost(self.agent()),
            Step::MoveHost(self.agent()),
            self.pick(&[Step::BackUpMasters, Step::RestoreMasters, Step::RestoreMasters]),
            Step::CrashTask(service),
            Step::Away(agents, self.pick(&[Absence::Paused, Absence::Killed])),
            Step::Away(agents, self.pick(&[Absence::CutFromLeader, Absence::CutFromMasters])),
            Step::Away(agents, Absence::PowerCut),
            Step::KillSchedulers(replicated),
            self.pick(&[Step::KillMasters(replicated), Step::PauseMasters(replicated)]),
        ]
    }
}

/// Each seed uses only some workloads and some kinds of steps, so that it repeats and combines those.
pub(super) fn generate(random: &Random) -> (Shape, Vec<Step>) {
    const STEPS: usize = 12;
    let dice = Dice(random);
    let shape = dice.shape();
    let mut workloads = Vec::from_iter(Workload::ALL.into_iter().filter(|_| dice.one_in(3)));
    if workloads.is_empty() {
        workloads.push(Workload::Shop);
    }
    let services = Vec::from_iter(workloads.iter().flat_map(|workload| workload.services()).copied());
    let all_kinds = dice.steps(&services).len() as u64;
    let kinds = Vec::from_iter((0..dice.pick(&[3, 5, 8])).map(|_| random.below(all_kinds) as usize));

    let mut chosen = Vec::new();
    for _ in 0..STEPS {
        let step = dice.steps(&services)[dice.pick(&kinds)];
        chosen.push(step);
        // A rollback has more to choose from after further deploys.
        if matches!(step, Step::Rollback(_) | Step::Remove { .. }) && dice.one_in(2) {
            chosen.extend([Step::Settle, Step::Deploy(dice.pick(&services), Quality::Good)]);
        }
        chosen.push(Step::Wait(dice.pick(&[0, 1, 5, 20, 60, 60, 200])));
        chosen.extend(dice.pick(&[None, None, Some(Step::Heal), Some(Step::Settle), Some(Step::Settle)]));
    }

    let mut steps = Vec::from_iter(workloads.iter().map(|workload| Step::Deploy(workload.services()[0], Quality::Good)));
    let is_about_jobs = |step: &Step| matches!(step, Step::DeployJob(..) | Step::RunJob(_) | Step::RemoveJob(_));
    if chosen.iter().any(is_about_jobs) {
        let build = Step::DeployJob(Job::Build, dice.pick(&[Quality::Good, Quality::Crashes]));
        steps.extend([build, Step::DeployJob(Job::Publish, Quality::Good)]);
    }
    steps.extend([Step::Settle, Step::BackUpMasters]);
    steps.extend(chosen);
    (shape, steps)
}
