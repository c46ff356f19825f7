//! Replies to the queries of the endpoints and metrics.

use std::net::IpAddr;

use libprocess::prelude::*;
use mesos_protocol::{agent::AgentInfo, container::ContainerStatus};

use super::{Agent, Phase};
use crate::{
    snapshot::{ExecutorContainer, Query, Snapshot},
    state,
};

impl Agent {
    pub(super) fn on_query(&self, query: Query, ctx: &Context<Self>) {
        match query {
            Query::Id(reply) => reply.send(self.membership.agent_id.clone()),
            Query::Principal(id, reply) => {
                let active = self.state.frameworks.get(&id).map(|framework| &*framework.info);
                reply.send(active.or_else(|| self.state.history.framework(&id)).and_then(|info| info.principal.clone()));
            }
            Query::Snapshot(_) if self.phase == Phase::Recovering => {}
            Query::Snapshot(reply) => reply.send(self.snapshot()),
            Query::Containers(reply) => reply.send(self.executor_containers(ctx.node().address().ip())),
            Query::Resources(reply) => reply.send((self.total_resources().clone(), self.state.used())),
        }
    }

    fn snapshot(&self) -> Snapshot {
        let history = &self.state.history;
        Snapshot {
            info: AgentInfo { id: self.membership.agent_id.clone(), ..AgentInfo::clone(&self.args.info) },
            total: self.total_resources().clone(),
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
            executor.complete(&mut status, ip);
            status
        };
        let alive = self.state.executors().filter(|(_, _, executor)| executor.phase() != state::Phase::Terminated);
        let alive = alive.filter_map(|found| Some((&self.state.frameworks.get(found.0)?.info, found)));
        let containers = alive.map(|(framework, (framework_id, executor_id, executor))| ExecutorContainer {
            user: mesos_http::acl::executor_user(&executor.info, framework).to_owned(),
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
