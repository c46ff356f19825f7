//! Keeps the tasks that were launched after the backup from which the masters were restored.
//!
//! A task's discovery information has its generation. If the restored state has another one, an instance without volumes is
//! replaced as in a drain, and one with volumes runs on until the next deployment. Pods are not kept.

use std::collections::BTreeSet;

use libprocess::collections::Collect;
use mesos_framework::{offers::AgentOffers, volumes::inventory::ActiveTask};
use mesos_protocol::{ids::TaskId, resources::Name, status::TaskState};

use super::{AppActor, Effect, instance::Instance, launch::Launch, placement::Claim};
use crate::model::{Id, Time, app::EVERY_AGENT};

impl Instance {
    /// Whether it was found after a restore, and is of a version that the app does not have.
    pub(crate) fn has_unknown_generation(&self) -> bool {
        self.generation == Time::default()
    }
}

impl AppActor {
    /// `tasks` are all that the master knows of this app.
    pub(super) fn on_restored(&mut self, tasks: &[ActiveTask]) {
        let active = tasks.iter().map(|task| &task.status.task_id).collect_set();
        for task in tasks {
            let Some((_, id)) = Id::of_task(task.status.task_id.as_str()) else { continue };
            let known = self.state.instances.get(id);
            if known.is_some_and(|instance| instance.tasks.iter().any(|own| own.id == task.status.task_id)) {
                continue;
            }
            // Volumes that no instance owns keep their task until a user decides.
            let is_left_alone = known.is_none() && task.reservation.is_some();
            if !is_left_alone && self.take_over(id, task, &active).is_none() {
                tracing::warn!(task = %task.status.task_id, "killing a task that belongs to no instance");
                self.effects.push(Effect::Kill(task.status.task_id.clone()));
            }
        }
    }

    fn take_over(&mut self, id: &str, task: &ActiveTask, active: &BTreeSet<&TaskId>) -> Option<()> {
        let definition = self.state.target.as_ref()?.definition.clone();
        let is_active = |instance: &Instance| instance.live_tasks().any(|task| active.contains(&task.id));
        let known = self.state.instances.get(id);
        let generation = task.version().and_then(|text| text.parse::<Time>().ok());
        let is_current = generation == Some(definition.generation);
        let is_wanted = definition.app().is_some()
            && self.rules.instances > 0
            && self.rules.is_resident() == task.reservation.is_some()
            && known.is_none_or(|instance| instance.keeps_its_place() && !is_active(instance))
            && (is_current || !self.rules.has_flag(EVERY_AGENT));
        if !is_wanted {
            return None;
        }

        let claim = Claim {
            instance: id.to_owned(),
            resources: task.offer.resources.clone(),
            host_ports: host_ports(task),
            reservation: known.and_then(|instance| instance.reservation.clone()),
            operations: Vec::new(),
        };
        if claim.host_ports.len() != self.rules.ports().iter().filter(|port| port.host_port.is_some()).count() {
            return None;
        }
        let launch = Launch {
            config: &self.shared.config,
            definition: &definition,
            agent: &AgentOffers::from(task.offer.clone()),
            attempt: task.status.task_id.as_str().rsplit('.').next()?.parse().ok()?,
            now: self.shared.now(),
        };
        let (mut instance, _) = launch.build(claim).ok()?;
        // The leader's checks start over. Until their first results, it keeps its traffic, and is drained if it has to stop.
        if task.status.state == TaskState::Running {
            for health in instance.tasks[0].health.iter_mut().filter(|health| !health.check.protocol.runs_on_agent()) {
                health.alive = Some(true);
            }
        }
        if !is_current {
            instance.generation = Time::default();
        }

        // It takes the place of an instance that has ended since the backup, even if that one's agent has yet to say so.
        let mut instances = self.state.instances.values();
        if let Some(ended) = instances.find(|one| one.reservation.is_none() && !is_active(one)).map(|one| one.id.clone()) {
            self.state.instances.remove(&ended);
            self.dirty.insert(ended);
        }
        tracing::info!(task = %task.status.task_id, is_current, "keeping a task that is newer than the state");
        self.state.instances.insert(id.to_owned(), instance);
        self.dirty.insert(id.to_owned());
        self.on_update(&task.status);
        Some(())
    }
}

/// In the order of the definition. The discovery information has a port once for each of its protocols.
fn host_ports(task: &ActiveTask) -> Vec<u16> {
    let own = task.offer.resources.ranges(&Name::PORTS);
    let numbers = task.discovery.iter().flat_map(|discovery| &discovery.ports).map(|port| port.number);
    let mut ports = Vec::from_iter(numbers.filter(|number| own.has((*number).into())));
    ports.dedup();
    ports
}
