//! The part of a [`Framework`] that matching uses. As a trait object, it lets all frameworks share one copy of that code.

use std::time::Duration;

use mesos_protocol::task::TaskDraft;

use super::{Placement, TaskGroup};
use crate::{Descriptor, Framework, Step, replicas::Home, tasks::Task};

pub(crate) trait Callbacks {
    fn descriptor(&self) -> Descriptor;
    fn ends_by(&self, task: &Task, step: &Step) -> Option<Duration>;
    fn on_placed(&mut self, placement: &Placement, step: &mut Step) -> Option<TaskDraft>;
    fn on_placed_group(&mut self, placement: &Placement, step: &mut Step) -> Option<TaskGroup>;
    fn on_reserved(&mut self, owner: &str, home: Home, step: &mut Step);
}

impl<F: Framework> Callbacks for F {
    fn descriptor(&self) -> Descriptor {
        F::DESCRIPTOR
    }

    fn ends_by(&self, task: &Task, step: &Step) -> Option<Duration> {
        Framework::ends_by(self, task, step)
    }

    fn on_placed(&mut self, placement: &Placement, step: &mut Step) -> Option<TaskDraft> {
        Framework::on_placed(self, placement, step)
    }

    fn on_placed_group(&mut self, placement: &Placement, step: &mut Step) -> Option<TaskGroup> {
        Framework::on_placed_group(self, placement, step)
    }

    fn on_reserved(&mut self, owner: &str, home: Home, step: &mut Step) {
        Framework::on_reserved(self, owner, home, step);
    }
}
