//! Describes what a task needs and runs, in the terms of Mesos.

use std::{collections::BTreeMap, mem::replace};

use mesos_framework::{
    prelude::*,
    replicas::{Replicas, Site, index_of},
    sandbox,
};
use mesos_protocol::labels::TaskLabel;

use super::{
    Entry, PendingRun, Shared, TaskRecord,
    command::{command, variables},
};
use crate::{
    machines::DEFAULT_RACK,
    model::{Artifact, Deploy, ExternalArtifact, Request, RunNow, Texts, now, time},
};

/// The fields are not empty, and the values fit the operator.
fn constraint(field: &str, operator: &str, value: &str) -> Option<Constraint> {
    Constraint::new([field, operator, value]).ok()
}

/// A regular expression that matches each of the values literally.
fn any_of<'a>(values: impl IntoIterator<Item = &'a String>) -> String {
    let escape = |c: char| if c.is_ascii_punctuation() { format!("\\x{:02x}", c as u32) } else { c.to_string() };
    Vec::from_iter(values.into_iter().map(|value| value.chars().map(escape).collect::<String>())).join("|")
}

impl Request {
    /// `agentAttributeMinimums` binds the first indexes to the first value, the next ones to the second, and so on.
    pub(super) fn minimums_for(&self, index: u32) -> Vec<Constraint> {
        let of_attribute = |(attribute, minimums): (&String, &BTreeMap<String, u8>)| {
            let mut bound = 0;
            let (value, _) = minimums.iter().find(|(_, percent)| {
                bound += (self.count() * u32::from(**percent)).div_ceil(100);
                index < bound
            })?;
            constraint(attribute, "EQUALS", value)
        };
        self.agent_attribute_minimums.iter().filter_map(of_attribute).collect()
    }
}

impl Entry {
    pub(super) fn demand(&self, version: u64, run: &RunNow, shared: &Shared) -> Demand {
        let none = Deploy::default();
        let (request, deploy) = (self.definition_of(version), self.deploys.get(&version).unwrap_or(&none));
        let resources = run.resources.as_ref().unwrap_or(deploy.resources());
        let extra = deploy.custom_executor_resources.clone().unwrap_or_default();
        let needs = Needs::new(
            resources.cpus + extra.cpus,
            resources.memory_mb + extra.memory_mb,
            resources.disk_mb + extra.disk_mb,
        );
        let needs = needs.ports(deploy.host_ports(resources));

        let choose =
            |overrides: &'_ Texts, own: &'_ Texts| if overrides.is_empty() { own.clone() } else { overrides.clone() };
        let required = choose(&run.required_agent_attribute_overrides, &request.required_agent_attributes);
        let allowed = choose(&run.allowed_agent_attribute_overrides, &request.allowed_agent_attributes);
        let mut strict = Vec::from_iter(required.iter().filter_map(|(name, value)| constraint(name, "EQUALS", value)));
        let mut lenient = Vec::new();
        for (name, value) in &shared.config.reserved_attributes {
            if required.get(name) != Some(value) && allowed.get(name) != Some(value) {
                lenient.extend(constraint(name, "UNLIKE", &any_of([value])));
            }
        }
        let rack = &shared.config.rack_attribute;
        if !request.rack_affinity.is_empty() {
            let list =
                if request.rack_affinity.iter().any(|name| name == DEFAULT_RACK) { &mut lenient } else { &mut strict };
            list.extend(constraint(rack, "LIKE", &any_of(&request.rack_affinity)));
        }
        // Agents in the default rack lack the attribute. With those, the replicas are only spread where offers allow it.
        let is_usable = |name: &&String| request.rack_affinity.is_empty() || request.rack_affinity.contains(name);
        let racks = Vec::from_iter(shared.machines.active_racks().filter(is_usable));
        if request.rack_sensitive == Some(true) && !racks.is_empty() && racks.iter().all(|name| *name != DEFAULT_RACK) {
            strict.extend(constraint(rack, "MAX_PER", &request.count().div_ceil(racks.len() as u32).to_string()));
        }

        let scope = self.scope_of(Some(deploy));
        let mut demand = Demand::new(needs).constraints(strict).lenient_constraints(lenient).priority(request.priority());
        if request.max_tasks_per_offer > 0 {
            demand = demand.max_per_offer(&request.id, request.max_tasks_per_offer);
        }
        demand.role(scope.role).user(run.run_as_user_override.clone().unwrap_or(scope.user))
    }

    pub(crate) fn on_placed(&mut self, placement: &Placement, shared: &mut Shared, step: &mut Step) -> Option<TaskDraft> {
        let (task, draft) = match index_of(&placement.owner) {
            Some(index) => {
                let version = self.replicas.all().get(&index)?.version;
                let (task, draft) = self.describe(placement, version, index + 1, None, shared, step)?;
                let mut replicas = replace(&mut self.replicas, Replicas::new(""));
                let draft = replicas.on_placed(placement, step, |_, _, _, _| Ok((draft, String::new())));
                self.replicas = replicas;
                (task, draft?)
            }
            None => {
                let run = self.take_run(&placement.owner, step)?;
                let instance = (1..).find(|number| self.tasks.values().all(|task| task.instance != *number))?;
                self.describe(placement, self.record.active.as_ref()?.version, instance, Some(run), shared, step)?
            }
        };
        let id = task.id.clone();
        self.tasks.insert(id.clone(), task);
        self.add_update(&id, "TASK_LAUNCHED", None, None, shared, step);
        Some(draft)
    }

    fn describe(
        &self,
        placement: &Placement,
        version: u64,
        instance: u32,
        run: Option<PendingRun>,
        shared: &Shared,
        step: &Step,
    ) -> Option<(TaskRecord, TaskDraft)> {
        let (request, deploy, site) =
            (self.definition_of(version), self.deploys.get(&version)?, Site::from(placement.member()));
        let rack = site.location.get(&shared.config.rack_attribute).unwrap_or(DEFAULT_RACK).to_owned();
        let place =
            format!("{instance}-{}-{}", super::tasks::sanitize(site.location.hostname()), super::tasks::sanitize(&rack));
        let id_at = |started_at| TaskId::new(format!("{}-{}-{started_at}-{place}", request.id, deploy.id));
        // A task can end within a millisecond, or the clock can go back.
        let is_free = |id: &TaskId| !self.tasks.contains_key(id) && shared.journal.task(id.as_str()).is_none();
        let started_at = (now(step)..).find(|time| id_at(*time).as_ref().map_or(true, is_free))?;

        let mut scope = self.scope_of(Some(deploy));
        scope.user = run.as_ref().and_then(|run| run.body.run_as_user_override.clone()).unwrap_or(scope.user);
        let skips_for_deploy = self.record.pending.is_some() && deploy.skip_healthchecks_on_deploy == Some(true);
        let task = TaskRecord {
            id: id_at(started_at).ok()?,
            request_id: request.id.clone(),
            deploy_id: deploy.id.clone(),
            version,
            started_at,
            instance,
            rack,
            agent_address: placement.member().address.clone(),
            site,
            scope,
            run,
            updates: Vec::new(),
            checks: Default::default(),
            cleanup: None,
            running_since: None,
            is_healthy: false,
            skips_checks: self.record.skips_checks || skips_for_deploy,
        };
        let mut markers = self.record.active.iter().chain(self.record.pending.iter().map(|pending| &pending.marker));
        let author = markers.find(|marker| marker.deploy_id == deploy.id).and_then(|marker| marker.by.user.as_deref());
        let draft = draft(&task, request, deploy).charged_to(&request.id, author);
        Some((task, draft))
    }
}

fn draft(task: &TaskRecord, request: &Request, deploy: &Deploy) -> TaskDraft {
    let none = RunNow::default();
    let run = task.run.as_ref().map_or(&none, |run| &run.body);
    let mut command = command(deploy, &run.command_line_args);
    command =
        variables(task, request, deploy, run).into_iter().fold(command, |command, (name, value)| command.env(name, value));
    if request.is_long_running() {
        command = sandbox::with_rotated_output(command);
    }
    command.user = Some(task.scope.user.clone()).filter(|user| !user.is_empty());
    command.uris.extend(deploy.uris.iter().chain(&run.extra_artifacts).map(Artifact::to_mesos));
    command
        .uris
        .extend(deploy.executor_data.iter().flat_map(|data| &data.external_artifacts).map(ExternalArtifact::to_mesos));

    let mut draft = TaskDraft::new(command).id(task.id.clone()).name(&request.id);
    if let Some(grace) = deploy.executor_data.as_ref().and_then(|data| data.sig_kill_processes_after_millis) {
        draft = draft.kill_grace(time(grace));
    }
    if let Some(container) = &deploy.container_info {
        draft = draft.container(
            container.to_mesos(task.offered_ports(deploy, run), task.instance, &|path| task.fill_in(deploy, path)),
        );
    }
    if let Some(check) = deploy.healthcheck.as_ref().and_then(super::health::file_check) {
        draft = draft.check(check);
    }
    if run.resources.is_none() && deploy.resources.is_none() {
        draft = draft.label(TaskLabel::DefaultMem.key(), "true");
    }
    let labels = deploy.labels_of(&task.instance.to_string());
    labels.iter().fold(draft, |draft, (key, value)| draft.label(key, value))
}
