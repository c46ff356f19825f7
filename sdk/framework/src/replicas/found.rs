//! Takes over the tasks that were launched after the backup from which the masters were restored.

use std::collections::BTreeMap;

use mesos_protocol::{ids::TaskId, resources::Resources};

use super::{Home, Replica, Replicas, Run, Site, replica::VolumeFate};
use crate::{Step, tasks::Task, volumes::inventory::ActiveTask};

/// All of a framework's tasks, by id.
pub type ActiveTasks<'a> = BTreeMap<&'a TaskId, &'a ActiveTask>;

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
    /// Makes a task that of a replica, unless the replica has a better one among `active`, or has another volume. Returns
    /// whether it did.
    pub fn take_over(&mut self, index: u32, found: Found<'_>, active: &ActiveTasks<'_>, step: &mut Step) -> bool {
        let Found { task, version, configuration, ports } = found;
        let home = self.replicas.get(&index).and_then(|replica| replica.home.as_ref());
        let is_at_home = home.map(|home| &home.id) == task.reservation.as_ref();
        let involves_volume = home.is_some_and(Home::has_volume) || !task.offer.resources.persistent_volumes().is_empty();
        if index >= self.limit || (involves_volume && !is_at_home) {
            return false;
        }
        let owner = self.owner(index);
        let replica = self.replicas.entry(index).or_insert_with(|| Replica::new(version));
        let site = Site::of(&task.offer, ports);
        let run = Run::found(&task.status, version, configuration, site.clone(), step.now);
        // Of two tasks that are up, the newer has replaced the other.
        let is_better = |own: &Run| {
            let Some(listed) = active.get(&own.task) else { return false };
            // The stored state may be older than the master's list.
            let is_up = own.is_up() || Run::found(&listed.status, version, String::new(), site.clone(), step.now).is_up();
            !run.is_up() || (is_up && listed.started >= task.started)
        };
        if replica.runs().any(|own| !own.is_stopping && is_better(own)) {
            return false;
        }
        for replaced in [replica.run.take(), replica.old.take()].into_iter().flatten() {
            step.tasks.remove(&replaced.task);
            step.delete_record(&replaced.task);
            step.kill(&replaced.task);
        }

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
        replica.run = Some(run);
        replica.version = version;
        // The task of the backup has not failed, but has been replaced since.
        replica.message = None;
        replica.on_joined();
        self.edited.insert(index);
        self.save(step);
        true
    }
}
