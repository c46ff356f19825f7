//! Tells the actor `usage` what each container is allocated, and whom to charge.

use std::collections::BTreeSet;

use libprocess::prelude::*;
use mesos_access::role_of;
use mesos_protocol::{
    framework::FrameworkInfo,
    ids::ContainerId,
    labels::{FrameworkLabel, TaskLabel},
    resources::Name,
    roles::Role,
    usage::{Account, MAX_NAME_BYTES},
};

use super::Agent;
use crate::{
    state::{Entry, Executor, Framework, Phase},
    status_updates::TaskKey,
    usage::{self, Event, Size},
};

impl Agent {
    pub(super) fn account(&mut self, event: Event, ctx: &mut Context<Self>) {
        if self.args.usage.is_some() {
            self.usage.post(usage::Message::Event(event, ctx.clock().since_epoch()), ctx);
        }
    }

    /// Call it when a task has joined or left its executor.
    pub(super) fn account_for_task(&mut self, key: &TaskKey, ctx: &mut Context<Self>) {
        let Some(framework) = self.state.frameworks.get(&key.0) else { return };
        let Some(entry) = framework.tasks.get(&key.1).filter(|entry| entry.sequence > 0) else { return };
        let Some(executor) = framework.executors.get(&entry.executor_id) else { return };
        if executor.phase() != Phase::Terminated {
            let account = account_of(&framework.info, executor, Some(entry));
            self.account(Event::Allocated(executor.container_id.clone(), account, size_of(framework, executor)), ctx);
        }
    }

    pub(super) fn account_for_recovered(&mut self, found: BTreeSet<ContainerId>, ctx: &mut Context<Self>) {
        let mut events = Vec::new();
        for framework in self.state.frameworks.values() {
            for (id, executor) in framework.executors.iter().filter(|(_, executor)| found.contains(&executor.container_id)) {
                let tasks = Vec::from_iter(framework.tasks.values().filter(|entry| entry.executor_id == *id));
                let started = tasks.iter().filter_map(|entry| entry.task.statuses.first()?.timestamp).min();
                let account = account_of(&framework.info, executor, tasks.first().copied());
                let size = size_of(framework, executor);
                events.push(Event::Recovered(executor.container_id.clone(), account, size, started.unwrap_or_default()));
            }
        }
        self.account(Event::Remaining(found), ctx);
        for event in events {
            self.account(event, ctx);
        }
    }
}

/// The master allocates nothing to a command executor, which has no `run`.
fn size_of(framework: &Framework, executor: &Executor) -> Size {
    let mut parts = Vec::from_iter(framework.tasks_in(&executor.info.executor_id).map(|entry| &entry.info.resources));
    let instances = if executor.is_default() { 1 } else { parts.len() as u32 };
    if executor.run.is_some() {
        parts.push(&executor.info.resources);
    }
    let sum = |name: Name| parts.iter().filter_map(|part| part.scalar(&name)).map(|amount| amount.as_f64()).sum::<f64>();
    Size { instances, cpus: sum(Name::CPUS), mem: sum(Name::MEM), gpus: sum(Name::GPUS) }
}

fn account_of(framework: &FrameworkInfo, executor: &Executor, task: Option<&Entry>) -> Account {
    let label = |label: TaskLabel| task?.info.labels.get(label.key());
    let resources = task.map_or(&executor.info.resources, |entry| &entry.info.resources);
    let name = task.map_or(executor.info.executor_id.as_str(), |entry| &entry.info.name);
    let users = [
        framework.labels.get(FrameworkLabel::RestrictedUser.key()),
        label(TaskLabel::Author),
        framework.principal.as_deref(),
        task.and_then(|entry| entry.task.user.as_deref()),
    ];
    let cut = |name: &str| name[..name.floor_char_boundary(MAX_NAME_BYTES)].to_owned();
    Account {
        role: role_of(resources, framework).cloned().unwrap_or_else(Role::any),
        principal: framework.principal.as_deref().map(cut),
        user: cut(users.into_iter().flatten().next().unwrap_or(&executor.ownership.user)),
        framework: cut(&framework.name),
        workload: cut(label(TaskLabel::Workload).unwrap_or_else(|| without_number(name))),
    }
}

/// Many frameworks number the tasks of one workload, as in `worker-7`.
fn without_number(name: &str) -> &str {
    match name.rsplit_once([' ', '-', '_', '.', '#']) {
        Some((stem, number)) if number.parse::<u64>().is_ok() => stem,
        _ => name,
    }
}
