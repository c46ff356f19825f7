//! What must hold at all times.

use libprocess::time::secs;

use super::{
    Story,
    model::Instances,
    steps::{Job, Quality, Service, Workload},
    world::{Scheduler, Task},
};

impl Story {
    pub(super) fn running(&self, service: Service) -> impl Iterator<Item = &Task> {
        self.world.tasks.iter().filter(move |task| task.program == service.name() && task.ended.is_none())
    }

    /// Looks at the cluster, and checks all that has happened since the last look.
    pub(super) async fn check_safety(&mut self) {
        self.world.observe().await;
        while let Some(task) = self.world.tasks.get(self.checked_starts).cloned() {
            self.checked_starts += 1;
            self.note(format!("  {} {} starts at {} as {}", task.program, task.release, task.address, task.id));
            self.check_start(&task);
            self.unended.push(self.checked_starts - 1);
        }
        self.excuse_drains();
        let ended = Vec::from_iter(self.unended.extract_if(.., |position| self.world.tasks[*position].ended.is_some()));
        for position in ended {
            let task = self.world.tasks[position].clone();
            self.note(format!("  {} {} ends at {}", task.program, task.release, task.address));
            self.check_end(&task);
        }
        for service in Service::ALL {
            self.check_backends(service);
        }
        self.write_during_moves();
    }

    fn check_start(&mut self, task: &Task) {
        if let Some(job) = Job::ALL.into_iter().find(|job| job.name() == task.program) {
            return self.check_run(job, task);
        }
        let Some(service) = service_of(task) else { return self.check_run_start(task) };
        if service == Service::Web {
            self.check_released(task);
        }
        let instances = self.model.service(service);
        if !instances.may_start && !instances.may_stop {
            self.fail(format!("{} started a task without a request or a fault", task.program));
        }
        let overlaps = |other: &Task| other.started < task.started && other.ended.is_none_or(|end| end > task.started);
        if task.volume.is_some() && self.world.tasks.iter().any(|other| other.volume == task.volume && overlaps(other)) {
            self.fail(format!("two tasks of {} run on one volume", task.program));
        }
        if let (Service::Store, Some(volume)) = (service, &task.volume) {
            self.check_store_volume(volume, &task.host);
        }
        if let (Service::Db, Some(index)) = (service, task.index()) {
            self.follow_move(task, index);
            let before = self.model.db_addresses.insert(index, task.address.clone());
            if before.as_ref() != Some(&task.address) {
                self.model.workload(Workload::Shop).edition += u32::from(task.volume.is_some());
                // The first instance gives the dependents their DB_HOST.
                if before.is_some() || index == 0 {
                    self.model.allow_update(Service::Web);
                }
            }
            // A dependent that started while the scale was 0 has no address, even if the instance returns to its old one.
            let mut unended = self.unended.iter().map(|position| &self.world.tasks[*position]);
            if unended.any(|task| task.variables.get("DB_ADDRESSES").is_some_and(String::is_empty)) {
                self.model.allow_update(Service::Web);
            }
        }
    }

    /// An app gets a new volume only if it needs more than it has.
    fn check_store_volume(&mut self, volume: &str, host: &str) {
        let Instances { count, peak, .. } = *self.model.service(Service::Store);
        let data = &mut self.model.data;
        let is_new = data.store.insert(volume.to_owned(), host.to_owned()).is_none();
        if !is_new || data.store.len() <= count.max(peak) as usize {
            return;
        }
        if data.store_losses == 0 {
            self.fail("an instance of store starts empty, although the app has a volume for it".to_owned());
        }
        data.store_losses -= 1;
    }

    fn check_run(&mut self, job: Job, task: &Task) {
        // A child may start before the end of its parent has been checked.
        if job == Job::Build && task.quality == Quality::Good {
            self.model.job(Job::Publish).allowed_runs += 1;
        }
        let state = self.model.job(job);
        let is_allowed = state.may_run && (state.is_scheduled || state.allowed_runs > 0);
        state.allowed_runs = state.allowed_runs.saturating_sub(1);
        state.is_due = false;
        if !is_allowed && !self.are_jobs_unknown {
            self.fail(format!("the job {} ran without a schedule, a request or a parent's success", task.program));
        }
    }

    fn check_end(&mut self, task: &Task) {
        let Some(service) = service_of(task) else { return };
        if task.quality != Quality::Good || self.excused.contains(&task.id) {
            return;
        }
        let instances = &self.model.definitions.services[&service];
        // A stateful instance counts as replaced once its successor has a place, which may be before that starts.
        let has_successor = |other: &Task| other.program == task.program && other.started > self.settled_at;
        let is_replaced = instances.replaceable.contains(&task.id)
            && (service == Service::Db || self.world.tasks.iter().any(has_successor));
        let is_called_off = instances.has_lost_contact && task.started > self.settled_at && task.volume.is_none();
        if !instances.may_stop && !is_replaced && !is_called_off {
            self.fail(format!("a healthy task of {} was killed without a request; it is {}", task.program, task.id));
        }
    }

    fn check_backends(&mut self, service: Service) {
        let backends = self.world.backends.get(&service).cloned().unwrap_or_default();
        let now = self.world.now();
        let is_listed = |task: &&Task| backends.iter().any(|backend| backend.address == task.address);
        let serving = self.running(service).filter(|task| task.answers(now)).filter(is_listed).count() as u32;
        let floor = self.model.service(service).floor;
        if serving < floor {
            let name = service.name();
            self.fail(format!(
                "the load balancer lacks healthy backends of {name}; {serving} of {floor} are in {backends:?}"
            ));
        }
        if floor > 0
            && let Err(why) = self.world.request_through_balancer(service)
        {
            self.fail(format!("a request to {} through the load balancer has failed; {why}", service.name()));
        }
    }

    /// A stateful instance that was given up must get no more requests, even if it still answers.
    pub(super) async fn check_left_balancer(&mut self, service: Service, address: &str) {
        let scheduler = Scheduler::of(service.workload());
        if self.world.get(scheduler, "/framework/list").await.is_none() {
            return;
        }
        let given_up_at = self.world.now();
        self.wait(secs(4)).await;
        let is_listed = self.world.backends[&service].iter().any(|backend| backend.address == address);
        let is_reused = self.running(service).any(|task| task.address == address && task.started >= given_up_at);
        if is_listed && !is_reused && self.world.is_balancer_current(scheduler) {
            self.fail(format!("an instance of {} that was given up is still in the load balancer", service.name()));
        }
    }
}

fn service_of(task: &Task) -> Option<Service> {
    Service::ALL.into_iter().find(|service| service.name() == task.program)
}
