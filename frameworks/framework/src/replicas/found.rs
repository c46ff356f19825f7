//! Takes over the tasks that were launched after the backup from which the masters were restored.

use std::collections::BTreeSet;

use mesos_protocol::{ids::TaskId, resources::Resources};

use super::{Home, Replica, Replicas, Run, Site, replica::VolumeFate};
use crate::{Step, tasks::Task, volumes::inventory::ActiveTask};

/// What a framework makes of a task that it has no record of.
pub struct Found<'a> {
    /// The task as the master lists it.
    pub task: &'a ActiveTask,
    /// See [`Run::version`].
    pub version: u64,
    /// See [`Run::configuration`].
    pub configuration: String,
    /// In the order of the demand.
    pub ports: Vec<u16>,
}

impl Replicas {
    /// Makes a task that of a replica, unless the replica has one among `active`, or has another volume. Returns whether it
    /// did.
    pub(crate) fn take_over(&mut self, index: u32, found: Found<'_>, active: &BTreeSet<TaskId>, step: &mut Step) -> bool {
        let Found { task, version, configuration, ports } = found;
        let home = self.replicas.get(&index).and_then(|replica| replica.home.as_ref());
        let is_at_home = home.map(|home| &home.id) == task.reservation.as_ref();
        let involves_volume = home.is_some_and(Home::has_volume) || !task.offer.resources.persistent_volumes().is_empty();
        if index >= self.limit || (involves_volume && !is_at_home) {
            return false;
        }
        let owner = self.owner(index);
        let replica = self.replicas.entry(index).or_insert_with(|| Replica::new(version));
        // A task that was taken over a moment ago is among them too.
        if replica.runs().any(|run| active.contains(&run.task) && !run.is_stopping) {
            return false;
        }
        for ended in [replica.run.take(), replica.old.take()].into_iter().flatten() {
            step.forget(&ended.task);
        }

        let site = Site::of(&task.offer, ports);
        if !is_at_home && let Some(id) = &task.reservation {
            replica.give_up_home(VolumeFate::Keep, step);
            step.own(id, &task.offer.role, true);
            replica.home = Some(Home::new(id.clone(), site.clone(), task.offer.role.clone(), &Resources::none()));
        }
        if let Some(home) = &mut replica.home {
            home.site = site.clone();
            home.is_confirmed = true;
        }
        step.record(Task {
            location: site.location.clone(),
            has_started: true,
            resources: task.offer.resources.clone(),
            ..Task::new(task.status.task_id.clone(), &owner, site.agent.clone(), task.offer.role.clone())
        });
        replica.run = Some(Run::found(&task.status, version, configuration, site, step.now));
        replica.version = version;
        replica.on_joined();
        self.edited.insert(index);
        self.save(step);
        true
    }
}
