//! Replies to the queries of the endpoints and metrics.

use std::net::IpAddr;

use libprocess::prelude::*;
use mesos_containerizer::SandboxPath;
use mesos_protocol::{
    agent::AgentInfo,
    container::ContainerStatus,
    ids::ContainerId,
    messages::task_nodes::{Origin, Refusal},
};

use super::{Agent, Phase};
use crate::{
    ownership::Ownership,
    snapshot::{ExecutorContainer, Query, Snapshot},
    state,
    task_nodes::Location,
};

impl Agent {
    pub(super) fn on_query(&self, query: Query, ctx: &Context<Self>) {
        match query {
            Query::Id(reply) => reply.send(self.membership.agent_id.clone()),
            Query::Principal(id, reply) => {
                let active = self.state.frameworks.get(&id).map(|framework| &*framework.info);
                reply.send(active.or_else(|| self.state.history.framework(&id)).and_then(|info| info.principal.clone()));
            }
            Query::Run(..) | Query::Snapshot(_) if self.phase == Phase::Recovering => {}
            Query::Run(path, reply) => reply.send(self.find_run(&path)),
            Query::Snapshot(reply) => reply.send(self.snapshot()),
            Query::Containers(reply) => reply.send(self.executor_containers(ctx.node().address().ip())),
            Query::Origin(container_id, reply) => reply.send(self.origin(&container_id)),
            Query::Resources(reply) => reply.send((self.total_resources(), self.state.used())),
        }
    }

    fn origin(&self, container_id: &ContainerId) -> Result<Location, Refusal> {
        let (Phase::Running, Some(agent_id), Some(leader)) = (self.phase, self.membership.agent_id.clone(), self.leader)
        else {
            return Err(Refusal::Unavailable("the agent is not registered with a master".to_owned()));
        };
        let ended = || Refusal::Denied("the task has ended".to_owned());
        let (framework_id, executor_id) = self.state.containers.get(container_id).cloned().ok_or_else(ended)?;
        let executor = self.state.executor_named(&framework_id, &executor_id).ok_or_else(ended)?;
        if executor.container_id != *container_id || executor.phase() == state::Phase::Terminated {
            return Err(ended());
        }
        let tasks = match self.state.frameworks.get(&framework_id) {
            Some(framework) if executor.run.is_some() => framework.tasks_in(&executor_id).count(),
            _ => 1,
        };
        Ok(Location { origin: Origin { agent_id, framework_id, executor_id }, leader, tasks })
    }

    fn find_run(&self, path: &SandboxPath) -> Option<(ContainerId, Ownership)> {
        let completed = self.state.history.executors_of(&path.framework_id);
        let completed = completed.filter(|run| run.info.executor_id == path.executor_id);
        let active = self.state.executor_named(&path.framework_id, &path.executor_id);
        let mut runs = completed
            .map(|run| (&run.container_id, &run.ownership))
            .chain(active.map(|run| (&run.container_id, &run.ownership)));
        let (id, ownership) = runs.rfind(|(id, _)| path.container_id.as_ref().is_none_or(|wanted| wanted == *id))?;
        Some((id.clone(), ownership.clone()))
    }

    fn snapshot(&self) -> Snapshot {
        let history = &self.state.history;
        Snapshot {
            info: AgentInfo { id: self.membership.agent_id.clone(), ..AgentInfo::clone(&self.args.info) },
            total: self.total_resources(),
            used: self.state.used(),
            master: self.master_name(),
            operations: self.operation_records().to_vec(),
            frameworks: self
                .state
                .frameworks
                .iter()
                .map(|(id, framework)| history.active_framework(id, framework))
                .collect(),
            completed_frameworks: history.completed_frameworks(),
        }
    }

    fn executor_containers(&self, ip: IpAddr) -> Vec<ExecutorContainer> {
        let status = |executor: &state::Executor| {
            let mut status = ContainerStatus::default();
            executor.complete(&mut status, ip, &self.args.host.actors);
            status
        };
        let alive = self.state.executors().filter(|(_, _, executor)| executor.phase() != state::Phase::Terminated);
        let containers = alive.map(|(framework_id, executor_id, executor)| ExecutorContainer {
            ownership: executor.ownership.clone(),
            id: executor.container_id.clone(),
            framework_id: framework_id.clone(),
            executor_id: executor_id.clone(),
            name: executor.info.name.clone().unwrap_or_default(),
            source: executor.info.source.clone().unwrap_or_default(),
            status: status(executor),
            destroying: executor.destroying,
        });
        containers.collect()
    }
}
