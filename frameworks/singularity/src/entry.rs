//! One request with its deploys and tasks. Callbacks change it, and [`Entry::advance`] draws the consequences once per commit.

mod acceptance;
mod actions;
mod balancer;
mod command;
mod deploys;
mod health;
mod instances;
mod launch;
mod runs;
mod tasks;

use std::collections::BTreeMap;

use mesos_driver::access::{Approver, Denied, Workload};
use mesos_framework::{prelude::*, replicas::Replicas, table::Budget};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub(crate) use self::{
    actions::{Expiring, ExpiringKind},
    deploys::{DeployState, Marker, Pending},
    runs::{PendingRun, PendingType},
    tasks::{CleanupType, TaskRecord, Update},
};
use crate::{
    Config,
    journal::{EventType, Journal},
    machines::Machines,
    model::{Deploy, Millis, Request, now, time},
    storage,
};

/// The prefixes of the keys of timers and HTTP requests. The request's id follows.
pub(crate) const TIMER: &str = "request:";
pub(crate) const HEALTH: &str = "health:";
pub(crate) const BALANCER: &str = "balancer:";
pub(crate) const ACCEPTANCE: &str = "acceptance:";

names!(State { Active, Paused, SystemCooldown, Finished, DeployingToUnpause, Deleting });

/// What all requests use.
pub(crate) struct Shared {
    pub(crate) config: Config,
    pub(crate) journal: Journal,
    pub(crate) machines: Machines,
}

/// The role and Unix user that decide who sees something.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Scope {
    pub(crate) role: Role,
    pub(crate) user: String,
}

impl Scope {
    pub(crate) fn workload(&self) -> Workload<'_> {
        Workload::new(&self.role, &self.user)
    }
}

/// The stored state of a request.
#[derive(Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) definition: Request,
    pub(crate) state: State,
    pub(crate) updated_at: Millis,
    /// When the schedule was set. A recurrence rule without a start counts from then.
    #[serde(default)]
    scheduled_since: Millis,
    /// Its user is that of deploys that name none.
    pub(crate) scope: Scope,
    pub(crate) active: Option<Marker>,
    pub(crate) pending: Option<Pending>,
    /// The last number that was given to a deploy, a run or a call of the load balancer.
    sequence: u64,
    pub(crate) expiring: BTreeMap<ExpiringKind, Expiring>,
    /// While it is paused, its tasks go on.
    keeps_tasks: bool,
    /// Tasks that are launched before it has all its instances again are not checked.
    skips_checks: bool,
    cooldown: tasks::Cooldown,
    pub(crate) launches_after: Millis,
    pub(crate) balancer: balancer::Balancer,
}

pub(crate) struct Entry {
    pub(crate) record: Record,
    /// By version.
    pub(crate) deploys: BTreeMap<u64, Deploy>,
    pub(crate) replicas: Replicas,
    pub(crate) tasks: BTreeMap<TaskId, TaskRecord>,
    pub(crate) runs: BTreeMap<u64, PendingRun>,
    /// The record as it is stored.
    saved: Value,
    /// The earliest time at which `advance` has something to do.
    wake_at: Option<Millis>,
    mailed_at: Option<Millis>,
}

impl Entry {
    /// Stores a new request.
    pub(crate) fn create(definition: Request, scope: Scope, step: &mut Step) -> Result<Entry, ApiError> {
        let record = Record {
            definition,
            state: State::Active,
            updated_at: now(step),
            scheduled_since: now(step),
            scope,
            active: None,
            pending: None,
            sequence: 0,
            expiring: BTreeMap::new(),
            keeps_tasks: false,
            skips_checks: false,
            cooldown: tasks::Cooldown::default(),
            launches_after: 0,
            balancer: balancer::Balancer::default(),
        };
        step.put(storage::request(&record.definition.id), &record, Budget::NewWork)?;
        Ok(Entry::new(record))
    }

    fn new(record: Record) -> Entry {
        Entry {
            deploys: BTreeMap::new(),
            replicas: Replicas::new(&record.definition.id),
            tasks: BTreeMap::new(),
            runs: BTreeMap::new(),
            saved: json!(record),
            wake_at: None,
            mailed_at: None,
            record,
        }
    }

    pub(crate) fn load(record: Record, stored: &Snapshot, step: &mut Step) -> Result<Entry, LoadError> {
        let id = record.definition.id.clone();
        let mut entry = Entry::new(record);
        entry.replicas = Replicas::load(&id, stored, step)?;
        for (version, deploy) in stored.models::<storage::StoredDeploy>(&storage::deploy(&id, ""))? {
            let number = version.parse().map_err(|error| LoadError::new(storage::deploy(&id, version), error))?;
            entry.deploys.insert(number, deploy.migrate());
        }
        let runs = stored.models::<PendingRun>(&storage::run(&id, ""))?;
        entry.runs.extend(runs.into_values().map(|run| (run.number, run)));
        // The record is written after the deploys and runs that it counts, so a failover may have kept only those.
        for number in entry.deploys.keys().chain(entry.runs.keys()) {
            entry.record.sequence = entry.record.sequence.max(*number);
        }
        let tasks = stored.models::<TaskRecord>(&storage::task(&id, ""))?;
        entry.tasks.extend(tasks.into_values().map(|task| (task.id.clone(), task)));
        let marked = entry.record.active.iter().chain(entry.record.pending.as_ref().map(|pending| &pending.marker));
        let mut versions = marked.map(|marker| marker.version).chain(entry.tasks.values().map(|task| task.version));
        match versions.find(|version| !entry.deploys.contains_key(version)) {
            Some(version) => Err(LoadError::new(storage::deploy(&id, version), "it is missing")),
            None => Ok(entry),
        }
    }

    pub(crate) fn id(&self) -> &str {
        &self.record.definition.id
    }

    pub(crate) fn active_deploy(&self) -> Option<&Deploy> {
        self.deploys.get(&self.record.active.as_ref()?.version)
    }

    pub(crate) fn pending_deploy(&self) -> Option<&Deploy> {
        self.deploys.get(&self.record.pending.as_ref()?.marker.version)
    }

    /// The definition that applies to the tasks of a version. A pending deploy may bring its own.
    fn definition_of(&self, version: u64) -> &Request {
        let pending = self.record.pending.as_ref().filter(|pending| pending.marker.version == version);
        pending.and_then(|pending| pending.updated_request.as_ref()).unwrap_or(&self.record.definition)
    }

    /// The scope of a deploy's tasks, or without a deploy, of the request.
    pub(crate) fn scope_of(&self, deploy: Option<&Deploy>) -> Scope {
        let user = deploy.and_then(Deploy::unix_user).unwrap_or(&self.record.scope.user);
        Scope { role: self.record.scope.role.clone(), user: user.to_owned() }
    }

    pub(crate) fn scope(&self) -> Scope {
        self.scope_of(self.active_deploy().or(self.pending_deploy()))
    }

    /// The caller must be able to see each deploy.
    pub(crate) fn is_visible(&self, approver: &Approver) -> bool {
        let sees = |deploy| approver.sees_workload(&self.scope_of(deploy).workload());
        if self.deploys.is_empty() { sees(None) } else { self.deploys.values().map(Some).all(sees) }
    }

    /// Checks that the caller could run each of the deploys directly.
    pub(crate) fn check_change(&self, approver: &Approver) -> Result<(), Denied> {
        if self.deploys.is_empty() {
            return approver.check_workload(&self.record.scope.workload());
        }
        for deploy in self.deploys.values() {
            self.check_deploy(deploy, None, approver)?;
        }
        Ok(())
    }

    /// `user` replaces the deploy's.
    pub(crate) fn check_deploy(&self, deploy: &Deploy, user: Option<&str>, approver: &Approver) -> Result<(), Denied> {
        let scope = self.scope_of(Some(deploy));
        // A deploy's id can be `..`, and a rack's name can be any path.
        let fill = |text: &str| deploy.fill_in(text, &[("RACK_ID", "/".to_owned())]);
        let container = deploy.container_info.as_ref().map(|container| container.to_mesos(&[], 1, &fill));
        let workload = Workload::new(&scope.role, user.unwrap_or(&scope.user)).container(container.as_ref());
        approver.check_workload(&deploy.privilege().map_or(workload, |privilege| workload.privileged(privilege)))
    }

    /// Returns false if the request has been deleted, and nothing is left of it.
    pub(crate) fn advance(&mut self, shared: &mut Shared, step: &mut Step) -> bool {
        self.wake_at = None;
        self.expire_actions(shared, step);
        self.expire_cooldown(shared, step);
        self.check_tasks(shared, step);
        if self.record.definition.is_long_running() {
            self.advance_instances(shared, step);
        } else {
            self.advance_runs(shared, step);
        }
        self.drop_unused_deploys(step);

        let timer = format!("{TIMER}{}", self.id());
        if self.record.state == State::Deleting && self.tasks.is_empty() && self.record.balancer.is_idle() {
            step.cancel_timer(&timer);
            return false;
        }
        self.save_record(step);
        match self.wake_at {
            Some(at) => step.wake_at(timer, time(at)),
            None => step.cancel_timer(&timer),
        }
        true
    }

    /// Stores the request's record if it has changed.
    fn save_record(&mut self, step: &mut Step) {
        let record = json!(self.record);
        if record != self.saved {
            storage::put(step, storage::request(self.id()), &record);
            self.saved = record;
        }
    }

    /// Deletes the stored state. The history stays.
    pub(crate) fn remove(self, shared: &mut Shared, step: &mut Step) {
        shared.journal.request_changed(&self, EventType::Deleted, None, None, step);
        for version in self.deploys.keys() {
            step.delete(storage::deploy(self.id(), version));
        }
        step.delete(storage::request(self.id()));
        self.replicas.remove(false, step);
    }

    /// Queues the waiting launches again, because their constraints have changed.
    pub(crate) fn requeue(&mut self, step: &mut Step) {
        self.replicas.requeue(step);
        for number in self.runs.keys() {
            step.withdraw(&self.run_owner(*number));
        }
    }

    fn drop_unused_deploys(&mut self, step: &mut Step) {
        let marked = self.record.active.iter().chain(self.record.pending.as_ref().map(|pending| &pending.marker));
        let mut used = Vec::from_iter(marked.map(|marker| marker.version));
        if used.len() == self.deploys.len() {
            return;
        }
        used.extend(self.tasks.values().map(|task| task.version));
        used.extend(self.replicas.all().values().map(|replica| replica.version));
        for (version, _) in self.deploys.extract_if(.., |version, _| !used.contains(version)) {
            step.delete(storage::deploy(&self.record.definition.id, version));
        }
    }

    fn next_number(&mut self) -> u64 {
        self.record.sequence += 1;
        self.record.sequence
    }

    /// Whether `at` has come. If not, `advance` is due then.
    fn is_due(&mut self, at: Millis, step: &Step) -> bool {
        if at > now(step) {
            self.wake_at = Some(self.wake_at.map_or(at, |earlier| earlier.min(at)));
        }
        at <= now(step)
    }

    fn set_state(&mut self, state: State, event: EventType, by: &By, shared: &mut Shared, step: &mut Step) {
        self.record.state = state;
        self.note(event, by, shared, step);
    }

    /// Records a change in the request's history.
    pub(crate) fn note(&mut self, event: EventType, by: &By, shared: &mut Shared, step: &mut Step) {
        self.record.updated_at = now(step);
        shared.journal.request_changed(self, event, by.user.as_deref(), by.message.as_deref(), step);
    }
}

/// Who has asked for a change, and why.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct By {
    pub(crate) user: Option<String>,
    pub(crate) message: Option<String>,
}

impl By {
    /// Singularity's own decision.
    fn system(message: impl Into<String>) -> By {
        By { user: None, message: Some(message.into()) }
    }
}
