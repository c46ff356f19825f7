//! Agents that report tasks as running without starting processes, so that 10,000 tasks fit on one machine.

use std::{collections::BTreeSet, net::SocketAddr};

use libprocess::{os::blocking::wait, prelude::*};
use mesos_protocol::{
    agent::AgentInfo,
    ids::{AgentId, FrameworkId, TaskId, UpdateUuid},
    messages::master_agent::{ToAgent, ToMaster},
    status::{Source, StatusUpdate, TaskState, TaskStatus},
};

use crate::suites::ha::daemons::{Cluster, Outcome};

/// The agents are dealt out to this many nodes, each of which is a rack.
pub(crate) const RACKS: usize = 10;

/// Returns the nodes.
pub(crate) fn start(cluster: &Cluster, count: usize, resources: &str) -> Outcome<Vec<Node>> {
    let node = |_| wait(Node::builder().bind("127.0.0.1:0").role(Role::Agent).cluster_key(cluster.path("key")).start());
    let nodes = (0..RACKS).map(node).collect::<Result<Vec<_>, _>>()?;
    for number in 0..count {
        let (rack, node) = (number % RACKS, &nodes[number % RACKS]);
        let mut info =
            AgentInfo::named(format!("host-{number}")).port(node.address().port()).resources(resources.parse()?).build();
        info.attributes = format!("rack:r{rack}").parse()?;
        wait(node.spawn::<StubAgent>(format!("agent-{number}"), (cluster.master(0), info)).into_future())?;
    }
    Ok(nodes)
}

struct StubAgent {
    master: Pid<ToMaster>,
    id: Option<AgentId>,
    tasks: BTreeSet<(FrameworkId, TaskId)>,
}

impl Actor for StubAgent {
    type Args = (SocketAddr, AgentInfo);
    type Message = ToAgent;

    async fn start((master, info): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.accept_remote();
        let master = ctx.node().pid(&Address::new("master", master));
        master.send(ToMaster::Register { info: Box::new(info), version: env!("CARGO_PKG_VERSION").into() }).await?;
        Ok(StubAgent { master, id: None, tasks: BTreeSet::new() })
    }

    async fn handle(&mut self, message: ToAgent, ctx: &mut Context<Self>) -> Result<(), Exit> {
        if let ToAgent::Registered { agent_id, .. } = &message {
            self.id = Some(agent_id.clone());
        }
        let Some(agent_id) = self.id.clone() else { return Ok(()) };
        let (task, state) = match message {
            ToAgent::RunTask { framework, task, .. } => {
                ((framework.id.ok_or_else(|| Exit::failed("no framework id"))?, task.task_id), TaskState::Running)
            }
            ToAgent::KillTask { framework_id, task_id, .. } => ((framework_id, task_id), TaskState::Killed),
            ToAgent::Ping { seq, .. } => {
                let pong = ToMaster::Pong { agent_id, seq, tasks: self.tasks.iter().cloned().collect() };
                return Ok(self.master.send(pong).await?);
            }
            _ => return Ok(()),
        };
        match state {
            TaskState::Running => self.tasks.insert(task.clone()),
            _ => self.tasks.remove(&task),
        };
        let status = TaskStatus::new(task.1, state, Source::Executor)
            .agent(agent_id.clone())
            .uuid(UpdateUuid::from_random(ctx.random().bytes()));
        let update = Box::new(StatusUpdate { framework_id: task.0, status, latest_state: Some(state) });
        Ok(self.master.send(ToMaster::StatusUpdate { agent_id, update }).await?)
    }

    async fn stop(&mut self, _why: &Exit, _ctx: &mut Context<Self>) {
        if let Some(agent_id) = self.id.take() {
            // The master may be gone already.
            let _ = self.master.send(ToMaster::Unregister { agent_id }).await;
        }
    }
}
