//! All stacks, and how their services depend on each other.

mod masters;
mod runs;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use libprocess::{
    Context, Exit,
    collections::{Collect, LookupMap},
};
use mesos_executors::command::requests::Reply;
use mesos_framework::{
    Host,
    fetch::{Fetched, Service as Server},
    history::History,
    http::Answer,
    plan::Effect,
    prelude::*,
    replicas::{Home, Replica, index_of},
    volumes::inventory::ActiveTask,
    workloads::{Change, WorkloadView},
};
use mesos_protocol::ids::ExecutorId;
use serde_json::{Value, json};

use self::masters::Masters;
use crate::{
    api,
    catalogue::Catalogue,
    dcos,
    deployment::{Deployment, Phase, removal},
    model::RunKind,
    program::preflight,
    revision::Spec,
    service::{
        self, Conditions, Part, Service,
        addresses::Addresses,
        backups, calls,
        members::{Dependencies, Dependency, Surroundings},
        moves,
        runs::Run,
        service_of,
    },
    stack::ClientUrl,
    storage,
};

/// The start of the key of the timer that ends a service's `settle` time.
const SETTLE_TIMER: &str = "settle:";
/// The role of stacks when neither they, the caller nor `--role` name one. Reservations cannot be made for `*`.
const DEFAULT_ROLE: &str = "services";

/// The services framework. Start it with [`mesos_framework::start`].
pub struct Services {
    pub(crate) stacks: BTreeMap<String, Deployment>,
    pub(crate) catalogue: Catalogue,
    /// For each service, those that depend on it. All are named `STACK.SERVICE`.
    pub(crate) dependents: LookupMap<String, BTreeSet<String>>,
    /// The services that have to be advanced before the next commit.
    changed: BTreeSet<String>,
    history: History<Run>,
    /// The framework's name in Mesos.
    pub(crate) name: String,
    /// `None` until the leader has started.
    masters: Option<Arc<dyn Server>>,
}

pub(crate) fn default_role(step: &Step) -> Role {
    let configured = &step.settings().role;
    if configured.is_any() { Role::new(DEFAULT_ROLE).expect("the name is valid") } else { configured.clone() }
}

impl Framework for Services {
    type Config = ();

    const DESCRIPTOR: Descriptor = Descriptor::new("services", "Run stacks of services, and install packages", crate::PORT)
        .routes(api::ROUTES)
        .local_views(&["/v1/balancer", "/v1/instances"])
        .authorises_requests()
        .orders_writes()
        .runs_replicas()
        .ui("Stacks", crate::ui::MAIN, crate::ui::ASSETS)
        .needs_locally(mesos_framework::LocalNeeds::PortsAndPrograms);

    fn load((): &(), stored: &Snapshot, step: &mut Step) -> Result<Services, LoadError> {
        let mut services = Services {
            stacks: BTreeMap::new(),
            catalogue: Catalogue::load(stored)?,
            dependents: LookupMap::new(),
            changed: BTreeSet::new(),
            history: History::load_models(stored, storage::RUNS, runs::RETENTION)?,
            name: step.settings().name.clone().unwrap_or_else(|| Self::DESCRIPTOR.name.to_owned()),
            masters: None,
        };
        step.look_for_volumes(&default_role(step));
        for (name, state) in stored.models(storage::STACKS)? {
            services.stacks.insert(name.clone(), Deployment::load(state, stored, step)?);
            services.on_stack_changed(&name);
        }
        for group in services.changed.clone() {
            services.review(&group, step);
            services.service_mut(&group).map(Service::note_members);
        }
        Ok(services)
    }

    async fn start_actors(&mut self, ctx: &mut Context<Host<Services>>) -> Result<(), Exit> {
        self.masters = Some(Arc::new(Masters(ctx.node())));
        Ok(())
    }

    fn on_request(&mut self, call: &Call<'_>, step: &mut Step) -> Result<Response, ApiError> {
        // Responses describe what the earlier messages of this commit have led to.
        self.before_commit(step);
        api::respond(self, call, step)
    }

    fn answer(&mut self, call: &Call<'_>, step: &mut Step) -> Answer<Services> {
        match call.path {
            ["capabilities" | "package", ..] => dcos::answer(self, call, step),
            ["v1", "stacks", stack, "services", service, "failure"] if call.method == "GET" => {
                api::failure::answer(self, call, stack, service, step).unwrap_or_else(|error| Answer::Now(error.into()))
            }
            ["v1", "stacks", stack, "runs", id, "output"] if call.method == "GET" => {
                api::failure::of_run(self, call, stack, id, step).unwrap_or_else(|error| Answer::Now(error.into()))
            }
            ["v1", "stacks"] if call.method == "POST" => {
                preflight::answer(self, call, step).unwrap_or_else(|error| Answer::Now(error.into()))
            }
            _ => Answer::Now(self.on_request(call, step).unwrap_or_else(Response::from)),
        }
    }

    fn on_placed(&mut self, placement: &Placement, step: &mut Step) -> Option<TaskDraft> {
        let group = service_of(&placement.owner);
        let part = Part::of(&placement.owner);
        let service = self.service(group)?;
        let dependencies = self.dependencies(match part {
            Part::Instance => service.spec_of(service.replicas.all().get(&index_of(&placement.owner)?)?.version),
            Part::StandIn => &service.spec,
            Part::Run => service.spec_of_run(service.run_of(&placement.owner)?),
        });
        let framework = self.name.clone();
        let service = self.change(group)?;
        match part {
            Part::Instance => {}
            Part::StandIn => return service.launch_receiver(placement, &dependencies, &framework, step),
            Part::Run => return service.launch_run(placement, &dependencies, &framework, step),
        }
        if let Some(Ok(address)) = placement.member().address.as_deref().map(str::parse) {
            service.agents.insert(placement.owner.to_string(), address);
        }
        service.launch(placement, &dependencies, &framework, step)
    }

    fn on_reserved(&mut self, owner: &str, home: Home, step: &mut Step) {
        let Some(service) = self.change(service_of(owner)) else { return };
        let replicas =
            if Part::of(owner) == Part::StandIn { service.mover.stand_in.as_mut() } else { Some(&mut service.replicas) };
        if let Some(replicas) = replicas {
            replicas.on_reserved(owner, home, &service.spec.port_numbers(), step);
        }
    }

    fn on_task(&mut self, task: &Task, outcome: Outcome, status: &TaskStatus, step: &mut Step) {
        let group = service_of(&task.owner);
        if let Some((stack, service)) = group.split_once('.')
            && let Some(stack) = self.stacks.get_mut(stack)
        {
            stack.note_image(service, task, status, step);
        }
        if let Some(service) = self.change(group) {
            service.on_task(task, outcome, status, step);
        }
        self.record_ended_runs(group, step);
    }

    /// The next deploy must wait for a hook `release` that may still run.
    fn keeps_unreachable(&self, task: &Task, _step: &Step) -> bool {
        let run = self.service(service_of(&task.owner)).and_then(|service| service.run_of(&task.owner));
        run.is_some_and(|run| run.view.kind == RunKind::Release)
    }

    fn on_agent_lost(&mut self, agent: &AgentId, step: &mut Step) {
        let kept = step.tasks_on(agent).filter(|task| self.keeps_unreachable(task, step));
        for task in Vec::from_iter(kept.map(|task| task.id.clone())) {
            step.reconcile(&task);
        }
    }

    /// Clients could not renew their leases while the masters were away.
    fn on_subscribed(&mut self, _step: &mut Step) {
        for service in self.stacks.values_mut().flat_map(|stack| stack.services.values_mut()) {
            service.leases.clear();
        }
    }

    fn on_restored(&mut self, tasks: &[ActiveTask], step: &mut Step) {
        // The replicas must know their counts.
        self.before_commit(step);
        let active = tasks.iter().map(|task| (&task.status.task_id, task)).collect_map();
        let is_unrecorded = |task: &&ActiveTask| step.task(&task.status.task_id).is_none();
        let mut groups = BTreeSet::new();
        for task in Vec::from_iter(tasks.iter().filter(is_unrecorded)) {
            // A task's name is that of its instance.
            let Some((group, Ok(index))) = task.name.rsplit_once('-').map(|(group, index)| (group, index.parse())) else {
                continue;
            };
            let Some(service) = self.service(group).filter(|service| service.spec.stack.role == task.offer.role) else {
                continue;
            };
            let spec = service.spec_of(service.version_of(task).unwrap_or(service.version));
            let surroundings = service.surroundings(spec, &self.dependencies(spec));
            if let Some(service) = self.service_mut(group) {
                service.take_over(index, task, &surroundings, &active, step);
                groups.insert(group);
            }
            step.end_transaction();
        }
        for service in self.stacks.values_mut().flat_map(|stack| stack.services.values_mut()) {
            if service.note_unconfirmed(&active, step) {
                self.changed.insert(service.spec.group());
                step.end_transaction();
            }
        }
        for group in groups {
            self.review(group, step);
        }
    }

    fn on_maintenance(&mut self, task: &Task, _step: &mut Step) {
        self.change(service_of(&task.owner));
    }

    fn on_timer(&mut self, key: &str, step: &mut Step) {
        if let Some(group) = key.strip_prefix(SETTLE_TIMER) {
            self.review(group, step);
        } else if let Some(group) = key.strip_prefix(calls::TIMER) {
            self.send_calls(group, step);
        } else if let Some(stack) = key.strip_prefix(runs::RELEASE_TIMER) {
            self.advance_stack(stack, step);
        } else if let Some(stack) = key.strip_prefix(removal::KEY) {
            self.advance_removal(stack, step);
        } else {
            let timers = [backups::TIMER, moves::TIMER, service::runs::TIMER, service::draining::TIMER];
            self.change(service_of(timers.iter().find_map(|timer| key.strip_prefix(timer)).unwrap_or(key)));
        }
    }

    fn on_fetched(&mut self, key: &str, result: Result<Fetched, String>, step: &mut Step) {
        if let Some(name) = key.strip_prefix(removal::KEY)
            && let Some(stack) = self.stacks.get_mut(name)
            && stack.on_removal_reply(result, step)
        {
            self.on_stack_changed(name);
        }
    }

    fn on_message(&mut self, agent: &AgentId, executor: &ExecutorId, data: &[u8], step: &mut Step) {
        // A command executor has the id of its task.
        let task = TaskId::new(executor.as_str()).ok().and_then(|id| step.task(&id)).filter(|task| task.agent == *agent);
        let Some((task, reply)) = task.cloned().zip(serde_json::from_slice::<Reply>(data).ok()) else { return };
        let group = service_of(&task.owner);
        if reply.name == moves::NAME {
            if let Some(service) = self.change(group) {
                service.on_move_reply(&task.id, reply, step);
            }
        } else if self.service_mut(group).is_some_and(|service| service.on_reply(&task.id, reply, step)) {
            self.change(group);
        }
    }

    fn before_commit(&mut self, step: &mut Step) {
        while let Some(group) = self.changed.pop_first() {
            self.advance(&group, step);
            step.end_transaction();
        }
    }

    fn change_workload(&mut self, id: &str, change: Change, call: &Call<'_>, step: &mut Step) -> Result<String, ApiError> {
        match change {
            Change::Stop => {
                api::control::down(self, call, id, false, step)?;
                if let Some(stack) = self.stacks.get_mut(id) {
                    stack.keep_definition(step);
                }
                Ok(format!("run `mesos restart {id}`"))
            }
            Change::Remove { destroy_data } => {
                api::control::down(self, call, id, destroy_data, step)?;
                Ok("deploy its file or install its package again".to_owned())
            }
            _ => Err(change.refuse("this route only stops or removes a stack; the routes below /v1/stacks do the rest")),
        }
    }

    fn change_warnings(&self, id: &str, change: Change, _call: &Call<'_>, _step: &Step) -> Vec<impl Into<Effect>> {
        Vec::from_iter(self.stacks.get(id).and_then(|stack| api::effects::of_change(stack, change)))
    }

    fn workloads(&self, call: &Call<'_>, step: &Step) -> Vec<WorkloadView> {
        api::workloads::describe(self, call, step)
    }

    fn workloads_of(&self, user: &str) -> Vec<String> {
        let running = self.stacks.values().filter(|stack| !stack.is_down());
        let own = running.filter(|stack| stack.current().record.author.as_deref() == Some(user));
        own.map(|stack| stack.name().to_owned()).collect()
    }

    fn stop_workload(&mut self, name: &str, step: &mut Step) {
        if let Some(stack) = self.stacks.get_mut(name) {
            stack.set_phase(Phase::Down, step);
            stack.keep_definition(step);
            self.on_stack_changed(name);
        }
    }

    fn inspect(&self) -> Value {
        let alerts = self.stacks.values().flat_map(|stack| stack.services.values()).map(|service| service.alerts);
        json!({
            "stacks": self.stacks.len(),
            "services_down": alerts.clone().filter(|alerts| alerts.is_down).count(),
            "jobs_failed": alerts.clone().map(|alerts| alerts.failed_jobs).sum::<usize>(),
            "backups_failed": alerts.filter(|alerts| alerts.has_failed_backup).count(),
            "releases_failed": self.stacks.values().filter(|stack| stack.has_failed_release()).count(),
        })
    }
}

impl Services {
    pub(crate) fn service(&self, group: &str) -> Option<&Service> {
        let (stack, name) = group.split_once('.')?;
        self.stacks.get(stack)?.services.get(name)
    }

    fn service_mut(&mut self, group: &str) -> Option<&mut Service> {
        let (stack, name) = group.split_once('.')?;
        self.stacks.get_mut(stack)?.services.get_mut(name)
    }

    /// A service that is advanced before the next commit.
    pub(crate) fn change(&mut self, group: &str) -> Option<&mut Service> {
        self.changed.insert(group.to_owned());
        self.service_mut(group)
    }

    /// Call it when a stack's revision or phase has changed.
    pub(crate) fn on_stack_changed(&mut self, name: &str) {
        for service in self.stacks.get(name).into_iter().flat_map(|stack| stack.services.values()) {
            // Entries stay when a dependency is dropped, so their readers check them.
            for dependency in service.versions.values().flat_map(|spec| spec.dependencies()) {
                self.dependents.entry(dependency.clone()).or_default().insert(service.spec.group());
            }
            self.changed.insert(service.spec.group());
        }
    }

    /// Restarts the tasks whose revision is not known, because a user has just chosen the stack's revision.
    pub(crate) fn outdate_unknown_revisions(&mut self, name: &str, step: &mut Step) {
        let services = self.stacks.get_mut(name).into_iter().flat_map(|stack| stack.services.values_mut());
        let mut groups = Vec::new();
        for service in services.filter(|service| service.state.awaits_deploy || !service.of_unknown_revision().is_empty()) {
            service.outdate_unknown_revisions(step);
            groups.push(service.spec.group());
        }
        for group in groups {
            self.review(&group, step);
        }
    }

    /// The services that now depend on `group`.
    pub(crate) fn dependents_of<'a>(&'a self, group: &'a str) -> impl Iterator<Item = &'a Service> {
        let listed = self.dependents.get(group).into_iter().flatten().filter_map(|dependent| self.service(dependent));
        listed.filter(move |dependent| dependent.spec.dependencies().any(|dependency| dependency == group))
    }

    /// A dependency that a service waits for: one that has never been ready, or one in its stack that is being updated.
    pub(crate) fn awaited<'a>(&self, spec: &'a Spec) -> Option<&'a String> {
        spec.dependencies().find(|group| {
            let Some(dependency) = self.service(group) else { return true };
            let is_in_stack = dependency.spec.stack.name == spec.stack.name;
            dependency.state.ready_version.is_none_or(|version| is_in_stack && version != dependency.version)
        })
    }

    fn dependencies(&self, spec: &Spec) -> Dependencies {
        let describe = |group: &String| match self.service(group) {
            Some(service) => Dependency::new(&service.spec, service.members(), spec, &self.name),
            None => Dependency::default(),
        };
        spec.service.depends_on.0.iter().map(|(alias, group)| (alias.clone(), describe(group))).collect_map()
    }

    /// The URLs of a service's dependencies, by the dependency's name, whether or not the service may use their secrets.
    pub(crate) fn client_urls<'a>(&'a self, spec: &'a Spec) -> impl Iterator<Item = (&'a String, ClientUrl)> {
        spec.dependencies().filter_map(|group| Some((group, self.service(group)?.spec.service.client_url_at("")?)))
    }

    fn surroundings(&self, service: &Service, versions: impl IntoIterator<Item = u64>) -> BTreeMap<u64, Surroundings> {
        let describe = |version| {
            let spec = service.spec_of(version);
            (version, service.surroundings(spec, &self.dependencies(spec)))
        };
        BTreeSet::from_iter(versions).into_iter().map(describe).collect_map()
    }

    fn conditions(&self, stack: &Deployment, service: &Service) -> Conditions {
        let (state, group) = (&stack.state, service.spec.group());
        // A rollback would need a service that the update omits, unless that has never been ready.
        let is_omitted = !stack.current().services.contains_key(&service.spec.name);
        let is_unwanted =
            stack.is_down() || (is_omitted && (state.phase == Phase::Done || service.state.ready_version.is_none()));
        let is_needed = |dependent: &Service| dependent.spec.stack.name == stack.name() && dependent.has_tasks();
        let hold = stack.hold_of(&service.spec.name);
        let is_unreleased = hold.is_some_and(|hold| hold.revision.is_none());
        Conditions {
            stops: is_unwanted && !(service.state.ready_version.is_some() && self.dependents_of(&group).any(is_needed)),
            is_held: is_unwanted || is_unreleased || self.awaited(&service.spec).is_some(),
            may_fail: state.fallback.is_some() && state.phase != Phase::Done,
            is_rolling_back: state.phase == Phase::RollingBack,
            is_down: stack.is_down(),
            is_unreleased,
            awaits_release: hold.is_some(),
            releases: stack.releases(),
        }
    }

    fn advance(&mut self, group: &str, step: &mut Step) {
        let Some((stack_name, name)) = group.split_once('.') else { return };
        if self.stacks.get_mut(stack_name).is_some_and(|stack| stack.find_volumes(name, step)) {
            self.on_stack_changed(stack_name);
        }
        let Some((stack, service)) = self.stacks.get(stack_name).zip(self.service(group)) else { return };
        let conditions = self.conditions(stack, service);
        let has_dependents = self.dependents.contains_key(group);
        let Some(service) = self.service_mut(group) else { return };
        let ready_version = service.state.ready_version;
        service.advance(conditions, step);

        let (spec, has_stopped) = (service.spec.clone(), conditions.stops && !service.has_tasks());
        let has_new_readiness = service.state.ready_version != ready_version;
        if (has_dependents || spec.service.stateful || spec.follows_peers()) && service.note_members() {
            self.on_members_changed(group, step);
        }
        if has_new_readiness {
            self.changed.extend(self.dependents.get(group).into_iter().flatten().cloned());
        }
        if has_stopped {
            // Those that have stopped already are left out, in case services of different revisions depend on each other.
            let waiting =
                spec.dependencies().filter(|group| self.service(group).is_some_and(|other| !other.conditions.stops));
            self.changed.extend(Vec::from_iter(waiting.cloned()));
        }
        self.send_calls(group, step);
        self.record_ended_runs(group, step);
        self.start_due_jobs(group, step);
        self.advance_removal(stack_name, step);

        let Some(stack) = self.stacks.get_mut(stack_name) else { return };
        if stack.remove_if_empty(name, step) {
            for dependency in spec.dependencies() {
                self.dependents.entry(dependency.clone()).or_default().remove(group);
            }
            self.dependents.retain(|_, dependents| !dependents.is_empty());
        }
        if stack.services.is_empty() {
            if let Some(stack) = self.stacks.remove(stack_name) {
                stack.delete(step);
            }
            self.forget_runs(stack_name, step);
        } else {
            self.advance_stack(stack_name, step);
        }
    }

    fn advance_removal(&mut self, name: &str, step: &mut Step) {
        let Some(stack) = self.stacks.get(name).filter(|stack| stack.is_being_removed() && stack.has_stopped()) else {
            return;
        };
        let role = format!("{}/", stack.state.identity.role);
        let of_others = self.stacks.values().filter(|other| other.name() != name).flat_map(Deployment::used_secrets);
        let in_role = of_others.filter(|secret| secret.trim_start_matches('/').starts_with(&role));
        let kept_secrets = Vec::from_iter(in_role.cloned().collect_set());
        let Some(stack) = self.stacks.get_mut(name) else { return };
        stack.advance_removal(self.masters.clone(), &kept_secrets, step);
        if !stack.is_being_removed() {
            self.on_stack_changed(name);
        }
    }

    fn advance_stack(&mut self, name: &str, step: &mut Step) {
        self.advance_release(name, step);
        if self.stacks.get_mut(name).is_some_and(|stack| stack.check_update(step)) {
            self.on_stack_changed(name);
        }
    }

    /// Starts the `settle` time of the services whose templates or variables may show these members.
    fn on_members_changed(&mut self, group: &str, step: &mut Step) {
        let is_stateful = self.service(group).is_some_and(|service| service.spec.service.stateful);
        let dependents = Vec::from_iter(self.dependents.get(group).into_iter().flatten().cloned());
        for affected in dependents.iter().map(String::as_str).chain([group]) {
            let Some(service) = self.service_mut(affected) else { continue };
            let has_addresses = is_stateful && affected != group;
            if service.replicas.has_tasks()
                && (has_addresses || service.versions.values().any(|spec| spec.follows_members()))
            {
                service.is_settling = true;
                step.wake_at(format!("{SETTLE_TIMER}{affected}"), step.now() + service.spec.service.settle.0);
            }
        }
    }

    /// Finds the instances that need a restart or a reload. While members are being placed, it finds only requested restarts,
    /// and tries again later.
    pub(crate) fn review(&mut self, group: &str, step: &mut Step) {
        let Some(service) = self.service(group) else { return };
        let dependencies = service.spec.dependencies().filter_map(|group| self.service(group));
        let lacks_members = dependencies.chain([service]).any(Service::is_being_placed);
        let following = service.versions.iter().filter(|(_, spec)| spec.follows_members()).map(|(version, _)| *version);
        let is_settling = following.clone().next().is_some() && lacks_members;
        let versions = if is_settling { Vec::new() } else { Vec::from_iter(following) };
        let surroundings = self.surroundings(service, versions);
        let running = service.replicas.all().values().flat_map(Replica::runs).map(|run| run.version).collect_set();
        let addresses_of = |spec: &Spec| Addresses::of(spec, &self.dependencies(spec));
        let addresses = running.into_iter().map(|version| (version, addresses_of(service.spec_of(version)))).collect_map();
        let confirmed = self.confirmed_addresses(service, &addresses);
        let Some(service) = self.change(group) else { return };
        service.record_addresses(&addresses, step);
        service.review(&surroundings, &confirmed);
        service.is_settling = is_settling;
        if is_settling {
            step.wake_at(format!("{SETTLE_TIMER}{group}"), step.now() + service.spec.service.settle.0.max(secs(1)));
        }
    }

    /// Leaves the [unconfirmed](service::State::unconfirmed) instances out of the addresses of each version.
    fn confirmed_addresses(&self, service: &Service, all: &BTreeMap<u64, Addresses>) -> BTreeMap<u64, Addresses> {
        let mut confirmed = all.clone();
        for (version, addresses) in &mut confirmed {
            for (alias, group) in &service.spec_of(*version).service.depends_on.0 {
                if let Some(dependency) = self.service(group) {
                    addresses.remove(alias, &dependency.state.unconfirmed);
                }
            }
        }
        confirmed
    }

    fn send_calls(&mut self, group: &str, step: &mut Step) {
        let Some(versions) = self.service_mut(group).map(|service| service.plan_calls(step)) else { return };
        let Some(surroundings) = self.service(group).map(|service| self.surroundings(service, versions)) else { return };
        if let Some(service) = self.service_mut(group) {
            service.send_calls(&surroundings, step);
        }
    }
}
