//! Serves the resource estimator and the QoS controller.

use std::collections::BTreeMap;

use libprocess::prelude::*;
use mesos_protocol::{ids::ContainerId, resources::Resources, status::TaskState};

use super::{Agent, Phase};
use crate::{
    lending::{Holder, Holdings, Request},
    state,
};

impl Agent {
    pub(super) fn on_lending(&mut self, request: Request, ctx: &mut Context<Self>) {
        match request {
            Request::Holdings(reply) => reply.send(self.holdings()),
            Request::Estimate(estimate) if estimate == self.estimate => {}
            Request::Estimate(estimate) => {
                self.estimate = estimate;
                self.report_estimate(ctx);
            }
            Request::Evict(evictions) => {
                for (container_id, why) in evictions {
                    self.evict(&container_id, why, ctx);
                }
            }
        }
    }

    /// Also called for each ping, because reports are not acknowledged.
    pub(super) fn report_estimate(&mut self, ctx: &mut Context<Self>) {
        if self.phase == Phase::Running && self.args.config.lending.estimates() {
            self.report_resources(ctx);
        }
    }

    fn evict(&mut self, container_id: &ContainerId, why: String, ctx: &mut Context<Self>) {
        // The container's revocable tasks may have ended since it was measured.
        let spec = super::spec::of_container(&self.state, container_id);
        if spec.is_some_and(|spec| !spec.resources.revocable().is_empty()) {
            tracing::info!(container = %container_id, why, "evicting a container");
            self.preempt_container(container_id, TaskState::Gone, why, ctx);
        }
    }

    fn holdings(&self) -> Holdings {
        let mut executors = BTreeMap::new();
        for (framework_id, executor_id, executor) in self.state.executors() {
            if !executor.destroying && executor.phase() != state::Phase::Terminated {
                let holder = Holder {
                    id: executor.container_id.clone(),
                    resources: executor.info.resources.clone(),
                    is_starting: executor.phase() == state::Phase::Registering,
                };
                executors.insert((framework_id, executor_id), holder);
            }
        }
        for (framework_id, _, entry) in self.state.tasks().filter(|(_, _, entry)| !entry.is_over()) {
            if let Some(holder) = executors.get_mut(&(framework_id, &entry.executor_id)) {
                holder.resources.add(&entry.task.resources);
            }
        }
        // A command executor that has outlived its task is about to exit. It must not turn from a borrower into an owner.
        executors.retain(|(framework_id, executor_id), holder| {
            let executor = self.state.executor_named(framework_id, executor_id);
            executor.is_some_and(|executor| executor.run.is_some() || holder.resources != executor.info.resources)
        });
        let standalone = self.args.host.containers.running().into_iter().filter(|container| container.standalone);
        let standalone =
            standalone.map(|container| Holder { id: container.id, resources: Resources::none(), is_starting: false });
        Holdings { total: self.args.info.resources.clone(), containers: executors.into_values().chain(standalone).collect() }
    }
}
