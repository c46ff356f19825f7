//! Sends the requests that the commands send, and tells the model about those that were accepted.

use libprocess::time::secs;
use serde_json::{Value, json};

use super::{
    Story,
    files::{Release, Releases},
    model::{Deployed, Presence, Version},
    steps::{Job, Quality, Service, Workload},
    world::{Answer, Scheduler, ip_of},
};

pub(super) const STACK: &str = "/v1/stacks/shop";

impl Story {
    /// Returns the reply to a request that was accepted. Like the commands, it first looks the workload up.
    pub(super) async fn request(&mut self, workload: Workload, method: &str, path: &str, body: Value) -> Option<Value> {
        let scheduler = Scheduler::of(workload);
        self.world.get(scheduler, "/framework/list").await?;
        match self.world.send(scheduler, method, path, body).await {
            Answer::Accepted(reply) => return Some(reply),
            Answer::Refused(status, why) => self.note(format!("  refused with {status}: {why:.200}")),
            Answer::Unknown => {
                self.note("  no answer".to_owned());
                self.model.lose_track_of(workload);
            }
        }
        None
    }

    fn new_release(&mut self, quality: Quality) -> Release {
        self.releases += 1;
        Release { number: self.releases, quality }
    }

    /// Returns whether it was accepted. The other services keep the releases of the last file.
    pub(super) async fn deploy(&mut self, workload: Workload, changed: &[Service], quality: Quality) -> bool {
        let before = self.model.workload(workload).history.last().cloned();
        let mut releases = before.as_ref().map_or_else(Releases::new, |version| version.releases.clone());
        for service in workload.services() {
            if changed.contains(service) {
                releases.insert(*service, self.new_release(quality));
            } else if !releases.contains_key(service) {
                releases.insert(*service, self.new_release(Quality::Good));
            }
        }
        self.note(format!("  {releases:?}"));
        if workload == Workload::Shop {
            self.deploy_stack(releases).await
        } else {
            self.deploy_app(workload, releases).await
        }
    }

    async fn deploy_stack(&mut self, releases: Releases) -> bool {
        let source = self.world.stack_file(&self.model.shape, &releases).to_string();
        let Some(plan) = self.request(Workload::Shop, "POST", "/v1/stacks", json!({ "source": source })).await else {
            return false;
        };
        let revision = plan["revision"].as_u64().unwrap();
        let before = self.model.workload(Workload::Shop).clone();
        let last = before.history.last().map(|version| &version.releases);
        if last == Some(&releases) && before.presence == Presence::Running && before.open_changes == 0 {
            return true;
        }
        self.model.note_change(Workload::Shop);
        for service in Workload::Shop.services() {
            let is_unchanged = before.candidates().iter().all(|version| version.releases[service] == releases[service]);
            if !is_unchanged || before.presence != Presence::Running {
                self.model.allow_update(*service);
            }
        }
        let deployed = self.model.workload(Workload::Shop);
        deployed.presence = Presence::Running;
        deployed.has_no_fallback |= before.presence != Presence::Running;
        // A stack that was removed altogether counts from 1 again.
        let is_new_stack = before.presence == Presence::Absent && revision == 1;
        if is_new_stack {
            deployed.history.clear();
            deployed.revisions.clear();
        }
        deployed.revisions.insert(revision, releases.clone());
        if deployed.history.last().is_none_or(|last| last.revision != revision) {
            deployed.history.push(Version { releases, revision, instances: None, is_certain: false });
        }
        if before.presence == Presence::Absent {
            self.reset_scale(before.open_changes > 0).await;
        }
        true
    }

    /// A removed stack forgets its scale, except that of a service that keeps volumes.
    async fn reset_scale(&mut self, may_have_had_volumes: bool) {
        let shape = self.model.shape;
        self.model.service(Service::Web).count = shape.instances(Service::Web);
        if may_have_had_volumes {
            self.scale(Service::Db, shape.db_instances).await;
        } else if self.model.data.db.is_empty() {
            self.model.service(Service::Db).count = shape.db_instances;
        }
    }

    async fn deploy_app(&mut self, workload: Workload, releases: Releases) -> bool {
        let service = workload.services()[0];
        let instances = self.running_count(workload).unwrap_or(self.model.shape.app_instances);
        let file = self.world.app_file(&self.model.shape, service, releases[&service], instances);
        let path = format!("/v2/apps/{}?partialUpdate=false&force=true", workload.name());
        let is_accepted = self.request(workload, "PUT", &path, file).await.is_some();
        if is_accepted {
            self.add_app_version(service, releases, instances);
        }
        is_accepted
    }

    /// The last scale of an app that is not 0.
    fn running_count(&mut self, workload: Workload) -> Option<u32> {
        self.model.workload(workload).history.iter().rev().find_map(|version| version.instances.filter(|count| *count > 0))
    }

    fn add_app_version(&mut self, service: Service, releases: Releases, instances: u32) {
        let history = &mut self.model.workload(service.workload()).history;
        let before = history.last().cloned();
        if before.as_ref().is_none_or(|before| before.releases != releases || before.instances != Some(instances)) {
            history.push(Version { releases, revision: 0, instances: Some(instances), is_certain: true });
            self.model.apply_app_version(service, before.as_ref());
        }
    }

    pub(super) async fn scale(&mut self, service: Service, instances: u32) {
        let workload = service.workload();
        let body = json!({ "instances": instances });
        if workload == Workload::Shop {
            let path = format!("{STACK}/services/{}/scale", service.name());
            if self.request(workload, "POST", &path, body).await.is_some() {
                self.model.note_change(workload);
                self.model.scale(service, instances);
            }
        } else if let Some(version) = self.model.workload(workload).history.last().cloned()
            && self.request(workload, "PATCH", &format!("/v2/apps/{}?force=true", workload.name()), body).await.is_some()
        {
            self.add_app_version(service, version.releases, instances);
        }
    }

    pub(super) async fn restart(&mut self, service: Service) {
        let workload = service.workload();
        let path = match workload {
            Workload::Shop => format!("{STACK}/services/{}/restart", service.name()),
            _ => format!("/v2/apps/{}/restart?force=true", workload.name()),
        };
        if self.request(workload, "POST", &path, json!({})).await.is_none() {
            return;
        }
        self.model.note_change(workload);
        self.model.allow_update(service);
        self.restarted.insert(service, self.world.now());
        let history = &mut self.model.workload(workload).history;
        if workload != Workload::Shop {
            history.extend(history.last().cloned());
        }
    }

    pub(super) async fn roll_back(&mut self, workload: Workload) {
        self.restarted.retain(|service, _| service.workload() != workload);
        if workload == Workload::Shop { self.roll_back_stack().await } else { self.roll_back_app(workload).await }
    }

    async fn roll_back_stack(&mut self) {
        let before = self.model.workload(Workload::Shop).clone();
        let is_reachable = self.world.get(Scheduler::Services, STACK).await.is_some();
        if self.request(Workload::Shop, "POST", &format!("{STACK}/rollback"), json!({})).await.is_none() {
            let is_known = !self.model.workload(Workload::Shop).is_unknown;
            let may_be_moving = !self.model.data.moving.is_empty();
            if is_reachable
                && is_known
                && !may_be_moving
                && before.presence == Presence::Running
                && before.has_certain_predecessor()
            {
                self.fail("a rollback was refused, although an earlier revision had been rolled out".to_owned());
            }
            return;
        }
        self.model.note_change(Workload::Shop);
        self.model.workload(Workload::Shop).roll_back_stack();
        let after = self.model.workload(Workload::Shop).clone();
        if after.has_forgotten_versions && !after.history.iter().any(|version| version.is_certain) {
            return self.model.lose_track_of(Workload::Shop);
        }
        if after.history.is_empty() {
            self.fail("a rollback was accepted, although every earlier revision had been left by a rollback".to_owned());
        }
        self.allow_updates_since(&before);
    }

    /// `mesos rollback --to` also leaves the revisions that it passes over.
    pub(super) async fn roll_back_to(&mut self, position: usize) {
        let before = self.model.workload(Workload::Shop).clone();
        // The model does not know what a revision does without the hook that it has failed.
        let revisions = before.revisions.iter().filter(|(_, releases)| !self.model.fails_its_hook(releases));
        let Some((&revision, releases)) = revisions.cycle().nth(position) else { return };
        self.named_releases.insert(releases[&Service::Web].number);
        if self
            .request(Workload::Shop, "POST", &format!("{STACK}/rollback"), json!({ "revision": revision }))
            .await
            .is_none()
        {
            return;
        }
        self.restarted.retain(|service, _| service.workload() != Workload::Shop);
        self.model.note_change(Workload::Shop);
        let history = &mut self.model.workload(Workload::Shop).history;
        history.retain(|version| version.revision < revision);
        history.push(Version { releases: releases.clone(), revision, instances: None, is_certain: false });
        self.model.workload(Workload::Shop).has_no_fallback = true;
        self.allow_updates_since(&before);
    }

    fn allow_updates_since(&mut self, before: &Deployed) {
        let after = self.model.workload(Workload::Shop).clone();
        for service in Workload::Shop.services() {
            let mut releases = before.candidates().iter().chain(after.candidates()).map(|version| version.releases[service]);
            let first = releases.next();
            if releases.any(|release| Some(release) != first) {
                self.model.allow_update(*service);
            }
        }
    }

    async fn roll_back_app(&mut self, workload: Workload) {
        let before = self.model.workload(workload).history.last().cloned();
        if self.request(workload, "POST", "/v2/change", json!({ "rollback": { "id": workload.name() } })).await.is_some() {
            self.model.workload(workload).roll_back_app();
            self.model.apply_app_version(workload.services()[0], before.as_ref());
        }
    }

    pub(super) async fn stop(&mut self, workload: Workload) {
        if workload != Workload::Shop {
            return self.scale(workload.services()[0], 0).await;
        }
        let change = json!({ "id": workload.name(), "change": "stop" });
        if self.model.workload(workload).presence == Presence::Running
            && self.request(workload, "POST", "/framework/change", change).await.is_some()
        {
            self.model.note_change(workload);
            self.model.allow_anything(workload);
            self.model.workload(workload).presence = Presence::Stopped;
        }
    }

    pub(super) async fn start(&mut self, workload: Workload) {
        if workload != Workload::Shop {
            if let Some(instances) = self.running_count(workload) {
                self.scale(workload.services()[0], instances).await;
            }
        } else if self.model.workload(workload).presence == Presence::Stopped
            && self.request(workload, "POST", "/v1/stacks", json!({ "name": workload.name() })).await.is_some()
        {
            self.model.note_change(workload);
            self.model.allow_anything(workload);
            self.model.workload(workload).presence = Presence::Running;
        }
    }

    pub(super) async fn remove(&mut self, workload: Workload, destroys_data: bool) {
        let path = match workload {
            Workload::Shop => format!("{STACK}?destroy_data={destroys_data}"),
            _ => format!("/v2/apps/{}?force=true", workload.name()),
        };
        if workload == Workload::Store && !destroys_data && !self.release_store().await {
            return;
        }
        let is_accepted = self.request(workload, "DELETE", &path, Value::Null).await.is_some();
        if destroys_data && (is_accepted || self.model.workload(workload).is_unknown) {
            self.model.data.destroy(|_, volume| volume.service.workload() == workload);
            if workload == Workload::Shop {
                self.model.data.emptied.clear();
            } else if workload == Workload::Store {
                let data = &mut self.model.data;
                data.destroyed_store.extend(std::mem::take(&mut data.store).into_keys());
            }
        }
        if !is_accepted {
            return;
        }
        self.model.note_change(workload);
        self.model.allow_anything(workload);
        let deployed = self.model.workload(workload);
        deployed.presence = Presence::Absent;
        if workload == Workload::Shop {
            // A stack keeps its revisions for as long as it has tasks or volumes.
            for version in &mut deployed.history {
                version.is_certain = false;
            }
        } else {
            deployed.history.clear();
        }
    }

    /// Stops the app, and takes its volumes from it. Returns whether that is done.
    async fn release_store(&mut self) -> bool {
        self.scale(Service::Store, 0).await;
        self.world.pass(secs(20)).await;
        let Some(listing) = self.world.get(Scheduler::Marathon, "/v2/volumes?appId=/store").await else { return false };
        for instance in listing["volumes"].as_array().into_iter().flatten().filter(|one| one["state"] != "unknown") {
            let path = format!("/v2/volumes/{}/release", instance["instanceId"].as_str().unwrap());
            if self.request(Workload::Store, "POST", &path, Value::Null).await.is_none() {
                return false;
            }
        }
        self.model.wanted(Service::Store) == 0
    }

    pub(super) async fn replace(&mut self, index: u32, destroys_data: bool) {
        let body = json!({ "index": index, "force": true, "destroy_data": destroys_data });
        let is_accepted =
            self.request(Workload::Shop, "POST", &format!("{STACK}/services/db/replace"), body).await.is_some();
        if !is_accepted && !self.model.workload(Workload::Shop).is_unknown {
            return;
        }
        self.model.note_change(Workload::Shop);
        self.model.allow_update(Service::Db);
        if let Some(given_up) = self.model.data.db.remove(&index).filter(|_| destroys_data) {
            self.model.data.destroy(|id, _| id == given_up);
        }
        // With hooks, another instance may have the data. A stack that was destroyed has forgotten its backups.
        if self.model.data.backup.is_some() && !self.has_backup_hooks() && !self.model.workload(Workload::Shop).is_unknown {
            let stack = self.world.get(Scheduler::Services, STACK).await.unwrap_or_default();
            if stack["services"][0]["backups"].is_array() {
                self.model.data.emptied.insert(index);
            }
        }
        // A restore may have brought back a volume that the instance had given up.
        if destroys_data && self.model.workload(Workload::Shop).is_unknown {
            self.model.data.destroy(|id, _| id.starts_with(&format!("shop.db.{index}.")));
        }
        if is_accepted && let Some(address) = self.model.db_addresses.get(&index).cloned() {
            self.check_left_balancer(Service::Db, &address).await;
        }
    }

    /// Gives up the volumes that are lost for good, as the manual says.
    pub(super) async fn give_up_lost_volumes(&mut self) {
        let listing = self.world.get(Scheduler::Services, "/v1/volumes").await.unwrap_or_default();
        for volume in listing["volumes"].as_array().into_iter().flatten() {
            let id = volume["id"].as_str().unwrap();
            if self.is_gone(&volume["hostname"]) && volume["state"] != "unknown" {
                let index = id.split('.').nth(2).unwrap().parse().unwrap();
                if volume["state"] == "used" {
                    self.replace(index, true).await;
                } else {
                    self.request(Workload::Shop, "DELETE", &format!("/v1/volumes/{id}"), Value::Null).await;
                }
            }
        }
        let listing = self.world.get(Scheduler::Marathon, "/v2/volumes").await.unwrap_or_default();
        for instance in listing["volumes"].as_array().into_iter().flatten() {
            // A restore brings back an instance whose volume was destroyed since. `mesos status` gives this advice.
            let id = instance["persistenceIds"][0].as_str().unwrap_or_default();
            let is_missing = self.world.complete_agent_list().await.is_some_and(|agents| !agents.contains(id));
            let was_destroyed = is_missing && self.model.data.destroyed_store.contains(id);
            let is_lost = was_destroyed || self.is_gone(&instance["host"]);
            if is_lost && !["unknown", "destroying"].contains(&instance["state"].as_str().unwrap()) {
                let path = format!("/v2/volumes/{}?force=true", instance["instanceId"].as_str().unwrap());
                self.request(Workload::Store, "DELETE", &path, Value::Null).await;
                self.model.note_change(Workload::Store);
                self.model.service(Service::Store).may_start = true;
            }
        }
    }

    fn is_gone(&self, hostname: &Value) -> bool {
        self.gone_hosts.iter().any(|host| hostname.as_str().map(ip_of) == Some(host))
    }

    /// Backs the database up, or restores its last backup, and waits for that.
    pub(super) async fn transfer_data(&mut self, action: &str) {
        let is_exact = self.model.workload(Workload::Shop).open_changes == 0;
        let stops = action == "restore" || !self.has_backup_hooks();
        let body = if action == "backup" { json!({ "stop": stops }) } else { json!({ "destroy_data": true }) };
        if !is_exact || self.request(Workload::Shop, "POST", &format!("{STACK}/services/db/{action}"), body).await.is_none()
        {
            return;
        }
        if action == "backup" && self.model.data.emptied.range(..self.model.wanted(Service::Db)).next().is_some() {
            self.fail("a backup of an empty volume has begun, which a restore would take".to_owned());
        }
        self.model.note_change(Workload::Shop);
        if stops {
            self.model.allow_update(Service::Db);
        }
        self.restarted.remove(&Service::Db);
        let result = loop {
            self.wait(secs(5)).await;
            let stack = self.world.get(Scheduler::Services, STACK).await.unwrap_or_default();
            let last = stack["services"][0]["backups"].as_array().and_then(|all| all.last()).cloned();
            if let Some(result) = last.filter(|result| result["progress"].is_null()) {
                break result;
            }
        };
        self.note(format!("  failure: {}", result["failure"]));
        // Real executors do not choose between the backups of a destroyed stack and those of its successor.
        if result["failure"].as_str().is_some_and(|why| why.contains("backups from several stacks")) {
            return;
        }
        if result["failure"].is_null() {
            self.model.data.emptied.clear();
        }
        if self.has_backup_hooks() {
            return self.on_hook_result(action, &result);
        }
        let count = self.model.wanted(Service::Db);
        let data = &mut self.model.data;
        let is_possible = action == "backup" || data.backup.as_ref().is_some_and(|backup| backup.len() == count as usize);
        if result["failure"].is_null() != is_possible {
            self.fail(format!("the {action} should have had another result: {result}"));
        }
        if action == "backup" {
            let records = data.db.range(..count).map(|(index, id)| (*index, data.volumes[id].records.clone()));
            data.backup = Some(records.collect());
        } else if is_possible {
            for (index, records) in data.backup.clone().unwrap_or_default() {
                data.volumes.get_mut(&data.db[&index]).unwrap().records = records;
            }
        }
    }
}

// Jobs.
impl Story {
    /// A job whose request goes unanswered may run in any case.
    async fn job_request(&mut self, method: &str, path: &str, body: Value) -> bool {
        if self.world.get(Scheduler::Chronos, "/framework/list").await.is_none() {
            return false;
        }
        let answer = self.world.send(Scheduler::Chronos, method, path, body).await;
        self.are_jobs_unknown |= matches!(answer, Answer::Unknown);
        self.note(format!("  {:.200}", format!("{answer:?}")));
        matches!(answer, Answer::Accepted(_))
    }

    async fn change_job(&mut self, job: Job, change: Value) -> bool {
        self.job_request("POST", "/framework/change", json!({ "id": job.name(), "change": change })).await
    }

    fn enable_job(&mut self, job: Job) {
        let state = self.model.job(job);
        state.presence = Presence::Running;
        state.may_run = true;
    }

    fn disable_job(&mut self, job: Job, presence: Presence) {
        let state = self.model.job(job);
        state.presence = presence;
        state.is_due = false;
    }

    pub(super) async fn deploy_job(&mut self, job: Job, quality: Quality) {
        if self.job_request("POST", "/v1/scheduler/iso8601", self.world.job_file(job, quality)).await {
            self.enable_job(job);
            self.model.job(job).is_scheduled |= job == Job::Build;
            self.is_publish_orphaned &= job != Job::Publish;
        }
    }

    pub(super) async fn run_job(&mut self, job: Job) {
        if self.job_request("PUT", &format!("/v1/scheduler/job/{}", job.name()), Value::Null).await {
            // A request for a job that is running is skipped.
            let is_running =
                self.world.tasks.iter().any(|task| task.program == job.name() && task.started + secs(5) > self.world.now());
            let is_due = !is_running && !self.has_faults;
            let state = self.model.job(job);
            state.allowed_runs += 1;
            state.is_due |= is_due;
        }
    }

    pub(super) async fn stop_job(&mut self, job: Job) {
        if self.change_job(job, json!("stop")).await {
            self.disable_job(job, Presence::Stopped);
        }
    }

    pub(super) async fn start_job(&mut self, job: Job) {
        if self.change_job(job, json!("restart")).await {
            self.enable_job(job);
            self.model.job(job).is_scheduled |= self.is_publish_orphaned;
        }
    }

    /// Its children do not start until a user says so.
    pub(super) async fn remove_job(&mut self, job: Job) {
        if !self.change_job(job, json!({ "remove": { "destroy_data": false } })).await {
            return;
        }
        self.disable_job(job, Presence::Absent);
        if job == Job::Build && self.model.job(Job::Publish).presence != Presence::Absent && !self.is_publish_orphaned {
            self.disable_job(Job::Publish, Presence::Stopped);
            self.is_publish_orphaned = true;
        }
    }
}
