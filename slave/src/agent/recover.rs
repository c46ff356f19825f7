//! Recovery: rebuilds the agent's state from its checkpoint and the containers on the machine.

use std::{net::SocketAddr, sync::Arc};

use libprocess::{collections::Collect, prelude::*};
use mesos_access::secrets::HasSecrets;
use mesos_containerizer::Ended;
use mesos_protocol::{
    agent::AgentInfo,
    attributes::{Attribute, AttributeValue},
    framework::FrameworkInfo,
    ids::TaskId,
    status::{Reason, TaskState},
};

use super::{Agent, Membership, spec};
use crate::{
    checkpoint::{self, Checkpoint, Event, Identity, StoredTask},
    config::{Policy, Recover},
    state::Verdict,
    status_updates::{self, TaskKey},
};

impl Agent {
    /// Runs before the first message, so early executors wait in the mailbox. The agent then registers without waiting for
    /// the other executors.
    pub(super) async fn recover(&mut self, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let started = ctx.clock().now();
        let (config, containers) = (self.args.config.clone(), self.args.host.actors.clone());
        let mut stored = Checkpoint::default();
        if let Some(checkpoint) = &self.args.checkpoint {
            let (reply, loaded) = Reply::pair();
            checkpoint.send(checkpoint::Message::Load(reply)).await?;
            stored = loaded.await?;
        }
        let boots = stored.identity.as_ref().and_then(|identity| identity.boot_id.clone()).zip(self.args.boot_id.clone());
        let rebooted = boots.is_some_and(|(before, now)| before != now);
        let cleanup = config.recovery.recover == Recover::Cleanup;
        let policy = config.recovery.reconfiguration_policy;
        if let Some(identity) = stored.identity.as_ref().filter(|_| !cleanup)
            && let Some(change) = forbidden_change(identity, &self.args.info, ctx.node().address(), policy)
        {
            let is_idle = stored.tasks.is_empty() && stored.executors.is_empty();
            if !rebooted && !is_idle {
                return Err(Exit::failed(format!(
                    "cannot recover the tasks in {}: {change}; restore the old setting, allow added resources and attributes \
                     with --reconfiguration_policy=additive, or kill the tasks by running once with --recover=cleanup",
                    self.args.work_dir.display()
                )));
            }
            tracing::warn!("{change}; no task is running, so the agent registers under a new id");
            self.commits.next.events.push(Event::Reset);
            stored = Checkpoint::default();
        }

        let commands = stored.tasks.values().filter(|task| task.info.executor.is_none());
        let wanted = commands.map(|task| &task.container_id).chain(stored.executors.keys()).cloned().collect_set();
        let found = containers.recover(wanted.clone(), config.recovery.strict).await?;
        self.status_updates.post(status_updates::Message::Attach(ctx.me()), ctx);
        if let Some(Identity { agent_id, cluster_id, term, .. }) = stored.identity {
            tracing::info!(%agent_id, tasks = stored.tasks.len(), containers = found.containers.len(), rebooted, "recovered");
            self.membership = Membership { term, cluster_id: Some(cluster_id), agent_id: Some(agent_id) };
        }
        for (container_id, executor) in stored.executors {
            let framework_id = executor.run.framework_id.clone();
            self.state.framework(&framework_id, FrameworkInfo::clone(&executor.framework));
            self.add_executor(&framework_id, executor.info.as_ref().clone(), Some(executor.run), container_id, true, ctx);
        }
        let mut tasks: Vec<_> = stored.tasks.into_iter().collect();
        // The tasks of a group need consecutive sequence numbers.
        tasks.sort_by_key(|(key, _)| stored.groups.get(key));
        for (key, task) in tasks {
            let _span = task_span!("recover", self, key);
            self.restore_task(&key, task, stored.groups.get(&key).cloned(), ctx);
        }
        self.account_for_recovered(found.containers.iter().cloned().collect_set(), ctx);
        for container_id in wanted {
            let Some(executor) = self.state.executor_mut(&container_id) else { continue };
            (executor.checkpointed, executor.used) = (true, true);
            if found.containers.contains(&container_id) {
                self.await_reconnection(&container_id, ctx);
                self.launch_container(&container_id, ctx);
            } else {
                let message =
                    if rebooted { "The agent's host rebooted" } else { "The container was gone when the agent restarted" };
                executor.verdict =
                    Some(Verdict { state: TaskState::Gone, reason: Reason::AgentRestarted, message: message.into() });
                self.on_ended(&container_id, Ok(Ended::default()), ctx);
            }
        }
        let node = ctx.node();
        node.metrics().counter("slave/recovery_errors").add(found.errors);
        node.metrics().gauge("slave/recovery_time_secs").set((ctx.clock().now() - started).as_secs_f64());
        if !cleanup {
            self.join(ctx);
        }
        self.commit(ctx);
        Ok(())
    }

    fn restore_task(&mut self, key: &TaskKey, mut stored: StoredTask, group: Option<TaskId>, ctx: &mut Context<Self>) {
        let framework = self.state.framework(&key.0, FrameworkInfo::clone(&stored.framework));
        let info = Arc::make_mut(&mut stored.info);
        let has_secrets = !info.secrets().is_empty();
        // Release 0.2.0 stored the values.
        info.conceal();
        let entry = framework.add_task(&key.0, stored.info.clone());
        entry.has_lost_secrets = has_secrets;
        for status in stored.acknowledged.iter().chain(&stored.pending) {
            entry.take(status);
            entry.heard |= super::updates::is_for_executors(status.state);
        }
        // The previous agent may have sent it.
        (entry.checkpointed, entry.sent, entry.pending) = (true, true, stored.pending.len());
        entry.task.user = stored.user;
        entry.task.status_update_state = stored.pending.front().or(stored.acknowledged.last()).map(|status| status.state);
        entry.task.status_update_uuid = stored.pending.front().and_then(|status| status.uuid);
        for status in stored.pending {
            let update = status_updates::Message::Update { framework_id: key.0.clone(), status: Box::new(status) };
            self.status_updates.post(update, ctx);
        }
        if stored.info.executor.is_none() {
            let executor =
                spec::command_executor(&key.0, &stored.info, self.args.config.flags.executor_shutdown_grace_period);
            self.add_executor(&key.0, executor, None, stored.container_id.clone(), true, ctx);
        }
        // Otherwise its executor has exited, and its terminal update is pending.
        if self.state.containers.contains_key(&stored.container_id)
            && let Some(framework) = self.state.frameworks.get_mut(&key.0)
        {
            framework.assign(&key.1, group);
        }
    }
}

/// Describes a change of the configuration that the policy does not allow.
fn forbidden_change(stored: &Identity, new: &AgentInfo, address: SocketAddr, policy: Policy) -> Option<String> {
    let old = &*stored.info;
    let allowed =
        |covers: fn(&AgentInfo, &AgentInfo) -> bool| covers(new, old) && (policy == Policy::Additive || covers(old, new));
    if stored.address != address {
        Some(format!("the address changed from {} to {address}", stored.address))
    } else if old.hostname != new.hostname {
        Some(format!("the host name changed from {} to {}", old.hostname, new.hostname))
    } else if let Some(domain) = old.domain.as_ref().filter(|_| old.domain != new.domain) {
        // Gaining one is allowed, because agents used to ignore --domain.
        Some(format!("the domain is no longer the zone {} of the region {}", domain.zone, domain.region))
    } else if !allowed(|all, part| all.resources.contains(&part.resources)) {
        Some(format!("the resources changed from \"{}\" to \"{}\"", old.resources, new.resources))
    } else if !allowed(|all, part| part.attributes.iter().all(|part| all.attributes.iter().any(|all| covers(all, part)))) {
        Some(format!("the attributes changed from \"{}\" to \"{}\"", old.attributes, new.attributes))
    } else {
        None
    }
}

fn covers(all: &Attribute, part: &Attribute) -> bool {
    all.name() == part.name()
        && match (all.value(), part.value()) {
            (AttributeValue::Ranges(all), AttributeValue::Ranges(part)) => all.contains(part),
            (all, part) => all == part,
        }
}
