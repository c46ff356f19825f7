//! What the manual lets a user expect. It shares no code with the schedulers.
//!
//! The model is exact whenever the cluster has settled. In between, it knows what may happen: which services a request
//! allows to stop or start tasks, and how many of their instances must go on answering.

use std::collections::{BTreeMap, BTreeSet};

use mesos_protocol::ids::TaskId;

use super::{
    files::Releases,
    steps::{Job, Quality, Service, Shape, Workload},
};

/// A stack's revision, or an app's version.
#[derive(Clone, Debug)]
pub(super) struct Version {
    pub(super) releases: Releases,
    /// The number of a revision. It is 0 for an app.
    pub(super) revision: u64,
    /// Only an app's versions include its scale.
    pub(super) instances: Option<u32>,
    /// A revision is not certain until it is known to have been rolled out, because a stack may give an update up.
    pub(super) is_certain: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Presence {
    #[default]
    Absent,
    Stopped,
    Running,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Deployed {
    pub(super) presence: Presence,
    /// The versions that no rollback has left, oldest first.
    pub(super) history: Vec<Version>,
    /// The releases of all revisions, by number.
    pub(super) revisions: BTreeMap<u64, Releases>,
    /// The changes since it last settled on a working version.
    pub(super) open_changes: u32,
    /// One of them names a revision, or starts the stack. If that fails, the stack does not roll back.
    pub(super) has_no_fallback: bool,
    /// A fault has overlapped with those, so an update may have timed out.
    pub(super) is_disturbed: bool,
    /// A request went unanswered, or a restore has undone some. The user deploys it again.
    pub(super) is_unknown: bool,
    /// It may have versions from before that, which `history` lacks.
    pub(super) has_forgotten_versions: bool,
    /// Counts all changes of its definition and of its stateful instances' places.
    pub(super) edition: u32,
}

impl Deployed {
    /// The versions that it may end up with, oldest first.
    pub(super) fn candidates(&self) -> &[Version] {
        let certain = self.history.iter().rposition(|version| version.is_certain);
        &self.history[certain.unwrap_or(0)..]
    }

    /// Whether a rollback of a stack must find a revision.
    pub(super) fn has_certain_predecessor(&self) -> bool {
        let earlier = self.history.len() - self.candidates().len();
        self.history[..earlier].iter().any(|version| version.is_certain)
    }

    pub(super) fn roll_back_stack(&mut self) {
        let Some(left) = self.history.pop() else { return };
        // The stack may have given that revision up by itself. The rollback then leaves the one before it.
        if !left.is_certain
            && let Some(fallback) = self.history.iter_mut().rfind(|version| version.is_certain)
        {
            fallback.is_certain = false;
        }
        // It skips a revision that the next deployment has cut short.
        if self.history.last().is_some_and(|version| !version.is_certain) {
            self.open_changes += 1;
        }
    }

    /// Goes to the newest version with another release, and keeps the scale.
    pub(super) fn roll_back_app(&mut self) {
        let Some(left) = self.history.pop() else { return };
        while self.history.pop_if(|version| version.releases == left.releases).is_some() {}
        if let Some(restored) = self.history.last().cloned() {
            self.history.push(Version { instances: left.instances, ..restored });
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Instances {
    /// While its workload runs.
    pub(super) count: u32,
    /// The highest count since it last settled.
    pub(super) peak: u32,
    /// This many must answer through the load balancer at all times.
    pub(super) floor: u32,
    pub(super) may_stop: bool,
    pub(super) may_start: bool,
    /// Tasks whose agent was away while another agent could take a replacement.
    pub(super) replaceable: BTreeSet<TaskId>,
    /// An agent was away, so a launch or a replacement may be called off.
    pub(super) has_lost_contact: bool,
}

impl Instances {
    pub(super) fn allow_changes(&mut self) {
        self.may_stop = true;
        self.may_start = true;
    }

    pub(super) fn lower_floor(&mut self, instances: u32) {
        self.floor = self.floor.saturating_sub(instances);
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct JobState {
    pub(super) presence: Presence,
    /// It has been enabled at some time since the cluster last settled.
    pub(super) may_run: bool,
    /// It has a schedule of its own, or has been started with that of its removed parent.
    pub(super) is_scheduled: bool,
    /// The runs that requests and its parent's successes have asked for.
    pub(super) allowed_runs: u32,
    /// A run must start before the cluster settles.
    pub(super) is_due: bool,
}

/// All that a backup of the masters holds.
#[derive(Clone, Debug)]
pub(super) struct Definitions {
    pub(super) workloads: BTreeMap<Workload, Deployed>,
    pub(super) services: BTreeMap<Service, Instances>,
    pub(super) jobs: BTreeMap<Job, JobState>,
}

#[derive(Debug, Default)]
pub(super) struct Data {
    /// What each volume that a client has written to must hold, until a user destroys it.
    pub(super) volumes: BTreeMap<String, Volume>,
    /// The volume of each instance of `Db`.
    pub(super) db: BTreeMap<u32, String>,
    /// The host of each volume that an instance of `Store` has run on, also of those that scaling has stopped.
    pub(super) store: BTreeMap<String, String>,
    /// Those that a user has destroyed.
    pub(super) destroyed_store: BTreeSet<String>,
    /// The instances of `Store` that start empty, because their hosts are gone.
    pub(super) store_losses: usize,
    /// The instances of `Db` that may get another volume with their data.
    pub(super) moving: BTreeSet<u32>,
    /// The records of each instance of `Db` in its last backup.
    pub(super) backup: Option<BTreeMap<u32, Vec<String>>>,
    /// The instances of `Db` that are known to have lost their data since then. No backup may begin while one is in service.
    pub(super) emptied: BTreeSet<u32>,
}

#[derive(Debug)]
pub(super) struct Volume {
    pub(super) service: Service,
    pub(super) host: String,
    pub(super) records: Vec<String>,
}

impl Data {
    pub(super) fn destroy(&mut self, is_destroyed: impl Fn(&str, &Volume) -> bool) {
        self.volumes.retain(|id, volume| !is_destroyed(id, volume));
        self.db.retain(|_, id| self.volumes.contains_key(id));
    }
}

pub(super) struct Model {
    pub(super) shape: Shape,
    pub(super) definitions: Definitions,
    pub(super) data: Data,
    /// The last address of each instance of `Db`.
    pub(super) db_addresses: BTreeMap<u32, String>,
}

impl Model {
    pub(super) fn new(shape: Shape) -> Model {
        let instances = |service| (service, Instances { count: shape.instances(service), ..Instances::default() });
        let definitions = Definitions {
            workloads: Workload::ALL.map(|workload| (workload, Deployed::default())).into(),
            services: Service::ALL.map(instances).into(),
            jobs: Job::ALL.map(|job| (job, JobState::default())).into(),
        };
        Model { shape, definitions, data: Data::default(), db_addresses: BTreeMap::new() }
    }

    pub(super) fn workload(&mut self, workload: Workload) -> &mut Deployed {
        self.definitions.workloads.get_mut(&workload).unwrap()
    }

    pub(super) fn service(&mut self, service: Service) -> &mut Instances {
        self.definitions.services.get_mut(&service).unwrap()
    }

    pub(super) fn job(&mut self, job: Job) -> &mut JobState {
        self.definitions.jobs.get_mut(&job).unwrap()
    }

    /// The number of tasks that a service has once it has settled.
    pub(super) fn wanted(&self, service: Service) -> u32 {
        let is_running = self.definitions.workloads[&service.workload()].presence == Presence::Running;
        if is_running { self.definitions.services[&service].count } else { 0 }
    }

    /// Whether all tasks of a version can become ready.
    pub(super) fn works(&self, version: &Version) -> bool {
        let starts =
            version.releases.iter().all(|(service, release)| release.quality == Quality::Good || self.wanted(*service) == 0);
        starts && !self.fails_its_hook(&version.releases)
    }

    pub(super) fn fails_its_hook(&self, releases: &Releases) -> bool {
        self.shape.web_has_runs && releases.get(&Service::Web).is_some_and(|web| web.quality == Quality::HookFails)
    }

    pub(super) fn note_change(&mut self, workload: Workload) {
        let deployed = self.workload(workload);
        deployed.open_changes += 1;
        deployed.edition += 1;
    }

    /// A service's tasks may be replaced by others.
    pub(super) fn allow_update(&mut self, service: Service) {
        let surges = self.shape.surges(service);
        let instances = self.service(service);
        instances.allow_changes();
        // Marathon's upgrades count unreachable instances as lost.
        if !surges || (service == Service::Api && instances.has_lost_contact) {
            instances.floor = 0;
        }
    }

    pub(super) fn allow_anything(&mut self, workload: Workload) {
        for service in workload.services() {
            let instances = self.service(*service);
            instances.allow_changes();
            instances.floor = 0;
        }
    }

    pub(super) fn lose_track_of(&mut self, workload: Workload) {
        self.note_change(workload);
        self.workload(workload).is_unknown = true;
        self.workload(workload).has_forgotten_versions = true;
        self.workload(workload).revisions.clear();
        if workload == Workload::Shop {
            self.data.emptied.clear();
        }
        self.allow_anything(workload);
    }

    pub(super) fn scale(&mut self, service: Service, count: u32) {
        let before = self.wanted(service);
        let instances = self.service(service);
        instances.count = count;
        instances.peak = instances.peak.max(before).max(count);
        instances.may_start |= count > before;
        instances.may_stop |= count < before;
        instances.lower_floor(before.saturating_sub(count));
    }

    /// Follows the newest version of an app.
    pub(super) fn apply_app_version(&mut self, service: Service, before: Option<&Version>) {
        let workload = service.workload();
        self.note_change(workload);
        let Some(version) = self.workload(workload).history.last().cloned() else {
            return self.lose_track_of(workload);
        };
        self.scale(service, version.instances.unwrap_or(0));
        self.workload(workload).presence = Presence::Running;
        // A change in the middle of a deployment starts the upgrade again.
        if before.is_none_or(|before| before.releases != version.releases) || self.workload(workload).open_changes > 1 {
            self.allow_update(service);
        }
    }

    /// Any fault may delay an update beyond its timeout, and may lose a job's run.
    pub(super) fn note_fault(&mut self) {
        for deployed in self.definitions.workloads.values_mut() {
            deployed.is_disturbed = true;
        }
        for job in self.definitions.jobs.values_mut() {
            job.is_due = false;
        }
    }

    /// A workload that has not changed since the backup must not notice the restore.
    pub(super) fn restore(&mut self, backup: &Definitions) {
        for workload in Workload::ALL {
            let then = &backup.workloads[&workload];
            if then.open_changes > 0 || then.edition != self.workload(workload).edition {
                let floors = Vec::from_iter(workload.services().iter().map(|service| self.service(*service).floor));
                self.lose_track_of(workload);
                // The return to the release of the backup is an update like any other.
                for (&service, floor) in workload.services().iter().zip(floors) {
                    if then.open_changes == 0 && self.shape.surges(service) {
                        let fewest = backup.services[&service].floor.min(self.shape.instances(service));
                        self.service(service).floor = floor.min(fewest);
                    }
                }
            }
        }
        for (job, then) in &backup.jobs {
            let now = self.job(*job);
            now.presence = then.presence;
            now.may_run |= then.may_run;
            now.is_scheduled |= then.is_scheduled;
            now.allowed_runs += then.allowed_runs + 1;
        }
    }
}
