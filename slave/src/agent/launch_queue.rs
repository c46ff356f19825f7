//! Limits how many executors start at once. Hundreds of them would starve the agent until their handshakes time out.

use std::collections::{BTreeSet, VecDeque};

use libprocess::prelude::*;
use mesos_protocol::ids::ContainerId;

use super::{Agent, Message};

const STARTING_MAX: usize = 32;

/// Downloads, modules and custom executors can take minutes, and must not hold up other launches for longer than this.
const SLOW_LAUNCH: std::time::Duration = secs(2);

#[derive(Default)]
pub(super) struct LaunchQueue {
    /// At most one entry for each task that the agent's resources can hold.
    pub(super) waiting: VecDeque<ContainerId>,
    /// Launched, and neither registered nor ended.
    pub(super) starting: BTreeSet<ContainerId>,
}

impl Agent {
    /// Runs after every message.
    pub(super) fn launch_waiting(&mut self, ctx: &mut Context<Self>) {
        while self.launches.starting.len() < STARTING_MAX
            && let Some(container_id) = self.launches.waiting.pop_front()
        {
            let timeout = self.args.config.flags.executor_registration_timeout;
            ctx.after(timeout, ("registration", &container_id), Message::NotRegistered(container_id.clone()));
            if let Some(executor) = self.state.executor_mut(&container_id)
                && (executor.is_custom()
                    || executor.info.container.is_some()
                    || self.args.config.default_container_info.is_some()
                    || !self.args.config.containers().isolator_modules().is_empty()
                    || executor.info.command.iter().any(|command| !command.uris.is_empty()))
            {
                ctx.after(SLOW_LAUNCH, ("slow launch", &container_id), Message::SlowLaunch(container_id.clone()));
            }
            self.watch_downloads(&container_id, ctx);
            self.launch_container(&container_id, ctx);
            self.launches.starting.insert(container_id);
        }
    }
}
