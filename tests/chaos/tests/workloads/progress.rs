//! What must hold once the faults are over: all that was accepted has happened, or `mesos status` names it.

use std::{collections::BTreeSet, time::Duration};

use libprocess::time::{mins, secs};
use serde_json::Value;

use super::{
    Story,
    model::{Instances, Presence, Volume},
    requests::STACK,
    runs::HOOK,
    steps::{AGENTS, Job, Quality, Service, Workload},
    world::{Scheduler, Task},
};

/// Longer than a restored master waits for the agents that its backup lists, plus the longest back-off.
const SETTLE_TIMEOUT: Duration = mins(25);
/// The cluster has settled when it has been as expected for this long.
const QUIET_TIME: Duration = secs(12);

/// How a workload has ended up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    /// It runs the version at this position of its history.
    Runs(usize),
    Stopped,
    /// It cannot become ready, and `mesos status` says so.
    NeedsAttention,
}

impl Story {
    pub(super) async fn settle(&mut self) {
        self.world.heal().await;
        let deadline = self.world.now() + SETTLE_TIMEOUT;
        while !self.is_control_plane_up().await {
            self.world.reactivate_agents().await;
            self.wait_before(deadline, "the agents and schedulers have not returned").await;
        }
        self.world.reactivate_agents().await;
        self.drained_hosts.clear();
        for workload in Workload::ALL {
            if self.model.workload(workload).is_unknown {
                self.deploy_again(workload, deadline).await;
            }
        }

        let mut quiet_since = (self.world.now(), Vec::new());
        while quiet_since.1.is_empty() || self.world.now() < quiet_since.0 + QUIET_TIME {
            let may_lack_volumes =
                self.model.workload(Workload::Store).is_unknown && !self.model.data.destroyed_store.is_empty();
            if !self.gone_hosts.is_empty() || may_lack_volumes {
                self.give_up_lost_volumes().await;
            }
            let (endings, problem) = match self.endings().await {
                Ok(endings) => (endings, "the workloads keep changing".to_owned()),
                Err(problem) => (Vec::new(), problem),
            };
            if endings.is_empty() || endings != quiet_since.1 {
                quiet_since = (self.world.now(), endings);
            }
            self.wait_before(deadline, &problem).await;
        }
        for (workload, ending) in quiet_since.1 {
            self.on_settled(workload, ending);
        }
        self.check_volumes_exist().await;
        for job in Job::ALL {
            let is_parent_active = self.model.job(Job::Build).may_run;
            let state = self.model.job(job);
            state.may_run = state.presence == Presence::Running;
            state.allowed_runs = state.allowed_runs.min(is_parent_active.into());
        }
        self.has_faults = false;
        self.settled_at = self.world.now();
    }

    async fn wait_before(&mut self, deadline: Duration, problem: &str) {
        if self.world.now() > deadline {
            self.fail(problem.to_owned());
        }
        self.wait(secs(4)).await;
    }

    async fn is_control_plane_up(&self) -> bool {
        for scheduler in &self.schedulers {
            if self.world.get(*scheduler, "/framework/list").await.is_none() {
                return false;
            }
        }
        self.world.complete_agent_list().await.is_some()
    }

    /// A user who does not know what became of a workload deploys and scales it again.
    async fn deploy_again(&mut self, workload: Workload, deadline: Duration) {
        self.note(format!("  deploying {workload:?} again"));
        // A restored master waits this long for agents before its frameworks act.
        self.wait(secs(70)).await;
        self.model.workload(workload).history.clear();
        self.model.workload(workload).presence = Presence::Stopped;
        while !self.deploy(workload, workload.services(), Quality::Good).await {
            self.wait_before(deadline, "a workload cannot be deployed again").await;
        }
        for service in workload.services() {
            let instances = self.model.shape.instances(*service);
            self.scale(*service, instances).await;
            self.model.service(*service).count = instances;
        }
    }

    async fn endings(&self) -> Result<Vec<(Workload, Ending)>, String> {
        if let Some(job) = self.model.definitions.jobs.iter().find(|(_, state)| state.is_due) {
            return Err(format!("the job {} has not run on request", job.0.name()));
        }
        let mut endings = Vec::new();
        for workload in Workload::ALL {
            let scheduler = Scheduler::of(workload);
            let mut row = Value::Null;
            if self.schedulers.contains(&scheduler) {
                let listing = self.world.get(scheduler, &format!("/framework/list?name={}", workload.name())).await;
                row = listing.ok_or("a scheduler does not answer")?["rows"][0].clone();
            }
            let ending = match self.ending(workload, &row, self.hidden_revision(workload).await) {
                Err(_) if self.has_lost_volumes(workload).await => Ending::NeedsAttention,
                other => other.map_err(|problem| format!("{problem}; {} is listed as {row}", workload.name()))?,
            };
            endings.push((workload, ending));
        }
        Ok(endings)
    }

    /// `mesos status` lists the volumes that a restore has left without an owner.
    async fn has_lost_volumes(&self, workload: Workload) -> bool {
        let path = match workload {
            Workload::Shop => "/v1/volumes/lost",
            Workload::Store => "/v2/volumes/lost",
            Workload::Api => return false,
        };
        if !self.model.definitions.workloads[&workload].is_unknown {
            return false;
        }
        let lost = self.world.get(Scheduler::of(workload), path).await.unwrap_or_default();
        lost["volumes"].as_array().is_some_and(|volumes| !volumes.is_empty())
    }

    /// The stack's revision, while a service has no task that would show whether an update was given up.
    async fn hidden_revision(&self, workload: Workload) -> Option<u64> {
        let has_idle_service = workload.services().iter().any(|service| self.model.wanted(*service) == 0);
        if workload != Workload::Shop || !has_idle_service || !self.schedulers.contains(&Scheduler::Services) {
            return None;
        }
        self.world.get(Scheduler::Services, STACK).await?["revision"].as_u64()
    }

    fn ending(&self, workload: Workload, row: &Value, hidden_revision: Option<u64>) -> Result<Ending, String> {
        let deployed = &self.model.definitions.workloads[&workload];
        let name = workload.name();
        // A stack that cannot become ready goes on trying its hook.
        if workload == Workload::Shop
            && let Some(task) = self.leftover_run(deployed.presence == Presence::Running)
            && (task.program != HOOK || row["problem"].is_null())
        {
            return Err(format!("{name} has a task that should have ended; it is {}", task.id));
        }
        if deployed.presence != Presence::Running {
            let has_tasks = workload.services().iter().any(|service| self.running(*service).next().is_some());
            return if has_tasks { Err(format!("{name} has tasks although it was stopped")) } else { Ok(Ending::Stopped) };
        }

        let candidates = deployed.candidates();
        let first = deployed.history.len() - candidates.len();
        let newest_works = candidates.last().is_some_and(|version| self.model.works(version));
        // An update that nothing has disturbed must succeed if it can, and otherwise must be rolled back.
        let is_exact =
            !deployed.is_disturbed && !deployed.has_no_fallback && deployed.open_changes <= 1 && !deployed.is_unknown;
        let mut problem = format!("{name} neither works nor needs attention");
        for (offset, version) in candidates.iter().enumerate().rev().filter(|(_, version)| self.model.works(version)) {
            match workload
                .services()
                .iter()
                .try_for_each(|service| self.check_service(*service, version.releases[service].number))
            {
                Ok(()) if !version.is_certain && hidden_revision.is_some_and(|current| current < version.revision) => {
                    problem = format!("{name} has given an update up");
                }
                Ok(()) if ["running", "stopped"].contains(&row["state"].as_str().unwrap_or_default()) => {
                    return Ok(Ending::Runs(first + offset));
                }
                Ok(()) => problem = format!("{name} runs as it should, but is not shown so"),
                Err(_) if newest_works && offset + 1 < candidates.len() => {}
                Err(why) => problem = why,
            }
            if newest_works && !deployed.is_disturbed && deployed.open_changes <= 1 {
                break;
            }
        }
        let may_fail = match candidates {
            _ if workload == Workload::Shop && deployed.is_unknown => row["state"] != "running",
            _ if workload == Workload::Shop && deployed.is_disturbed && row["state"] == "failed" => true,
            [fallback, _] if is_exact && fallback.is_certain => !self.model.works(fallback) && !newest_works,
            _ if newest_works && !deployed.is_disturbed && deployed.open_changes <= 1 => false,
            _ => candidates.iter().any(|version| !self.model.works(version)),
        };
        if may_fail && !row["problem"].is_null() { Ok(Ending::NeedsAttention) } else { Err(problem) }
    }

    /// Checks that a service's tasks and backends are exactly those of a release.
    fn check_service(&self, service: Service, release: u32) -> Result<(), String> {
        let name = service.name();
        let tasks = Vec::from_iter(self.running(service));
        let wanted = self.model.wanted(service) as usize;
        if let Some(task) = tasks.iter().find(|task| task.release != release) {
            return Err(format!("{name} runs a release that was not asked for; it is {}, not {release}", task.release));
        }
        if tasks.len() != wanted {
            return Err(format!("{name} has the wrong number of tasks; {} run, not {wanted}", tasks.len()));
        }
        if self.restarted.get(&service).is_some_and(|time| tasks.iter().any(|task| task.started < *time)) {
            return Err(format!("{name} has a task that was not restarted"));
        }
        let backends = self.world.backends.get(&service).map_or(&[][..], Vec::as_slice);
        // HAProxy's check takes out a backend on a dead host, for as long as its framework keeps that task.
        let is_on_dead_host =
            |address: &&String| self.gone_hosts.iter().any(|host| address.starts_with(&format!("{host}:")));
        let listed =
            BTreeSet::from_iter(backends.iter().map(|backend| &backend.address).filter(|one| !is_on_dead_host(one)));
        if listed != BTreeSet::from_iter(tasks.iter().map(|task| &task.address)) {
            return Err(format!("the load balancer does not have exactly the tasks of {name}; it has {listed:?}"));
        }
        if service == Service::Web {
            tasks.iter().try_for_each(|task| self.check_dependency(task))?;
        }
        Ok(())
    }

    /// A dependent may lack instances that were added after its start, but must not have an address that has changed.
    fn check_dependency(&self, dependent: &Task) -> Result<(), String> {
        let given = Vec::from_iter(dependent.variables["DB_ADDRESSES"].split(','));
        for db in self.running(Service::Db) {
            let index = db.index().unwrap_or(0) as usize;
            if !given.contains(&db.address.as_str()) && index < given.len() {
                return Err(format!("web has an outdated address of db; {given:?} lacks {}", db.address));
            }
        }
        Ok(())
    }

    fn on_settled(&mut self, workload: Workload, ending: Ending) {
        if self.model.workload(workload).open_changes > 0 {
            self.note(format!("  {workload:?}: {ending:?}"));
        }
        if ending == Ending::NeedsAttention {
            // Its scheduler goes on trying, so the permissions stay.
            for service in workload.services() {
                self.model.service(*service).allow_changes();
            }
            let deployed = self.model.workload(workload);
            deployed.open_changes = deployed.open_changes.max(2);
            return;
        }
        if let Ending::Runs(position) = ending {
            let history = &mut self.model.workload(workload).history;
            history.truncate(position + 1);
            history[position].is_certain = true;
            if workload == Workload::Shop {
                self.model.data.moving.clear();
            }
            for service in workload.services() {
                self.check_new_service(*service);
                self.write_to_volumes(*service);
            }
        }
        let deployed = self.model.workload(workload);
        deployed.open_changes = 0;
        deployed.is_disturbed = false;
        deployed.has_no_fallback = false;
        deployed.is_unknown = false;
        for service in workload.services() {
            let floor = self.model.wanted(*service);
            let instances = self.model.service(*service);
            *instances = Instances { count: instances.count, floor, ..Instances::default() };
            self.restarted.remove(service);
        }
    }

    /// HAProxy must notice a dead host by itself. Instances that start together on an undisturbed cluster are spread.
    fn check_new_service(&mut self, service: Service) {
        let name = service.name();
        if self.world.backends.get(&service).into_iter().flatten().any(|backend| !backend.is_checked) {
            self.fail(format!("HAProxy does not check the backends of {name}"));
        }
        let tasks = Vec::from_iter(self.running(service));
        let hosts = BTreeSet::from_iter(tasks.iter().map(|task| &task.host));
        let is_first = self.world.tasks.iter().filter(|task| task.program == name).count() == tasks.len();
        let are_new = tasks.iter().all(|task| task.started > self.settled_at);
        if is_first && are_new && !self.has_faults && hosts.len() < tasks.len().min(AGENTS) {
            self.fail(format!("instances of {name} share a host, although another one is free"));
        }
    }

    /// Checks that each instance has its own data, and writes more.
    fn write_to_volumes(&mut self, service: Service) {
        let tasks = Vec::from_iter(self.running(service).filter(|task| task.volume.is_some()).cloned());
        let is_unknown = self.model.workload(service.workload()).is_unknown;
        for task in tasks {
            let id = task.volume.clone().unwrap();
            let data = &mut self.model.data;
            let is_new = !data.volumes.contains_key(&id);
            let had = task.index().and_then(|index| data.db.insert(index, id.clone()));
            // A restore may bring back the volume that an instance had before.
            let has_left_data = had.is_some_and(|had| had != id && (is_new || !is_unknown));
            let records = self.world.volumes().read(&id);
            let new = || Volume { service, host: task.host.clone(), records: records.clone() };
            let volume = data.volumes.entry(id.clone()).or_insert_with(new);
            let is_intact = volume.records == records;
            let record = format!("{} at {:?}", task.id, self.world.now());
            self.world.volumes().append(&id, &record);
            volume.records.push(record);
            if has_left_data {
                self.fail(format!("an instance of {} runs without the data that it had", service.name()));
            }
            if !is_intact {
                self.fail(format!("a volume of {} does not hold what was written; it has {records:?}", service.name()));
            }
        }
    }

    async fn check_volumes_exist(&mut self) {
        let Some(listing) = self.world.complete_agent_list().await else { return };
        if let Some(id) = self.model.data.volumes.keys().find(|id| !listing.contains(*id)) {
            self.fail(format!("a volume was destroyed without a request; it is {id}"));
        }
    }
}
