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

pub(super) fn start(cluster: &Cluster, count: usize) -> Outcome<Vec<Node>> {
    let one = |_| {
        let node = wait(Node::builder().bind("127.0.0.1:0").role(Role::Agent).cluster_key(cluster.path("key")).start())?;
        wait(node.spawn::<StubAgent>("agent", cluster.master(0)).into_future())?;
        Ok(node)
    };
    (0..count).map(one).collect()
}

struct StubAgent {
    master: Pid<ToMaster>,
    id: Option<AgentId>,
    tasks: BTreeSet<(FrameworkId, TaskId)>,
}

impl Actor for StubAgent {
    type Args = SocketAddr;
    type Message = ToAgent;

    async fn start(master: SocketAddr, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.serve();
        let (master, port) = (ctx.node().pid(&Address::new("master", master)), ctx.node().address().port());
        let info =
            AgentInfo::named("localhost").port(port).resources("cpus:12;mem:65536;ports:[31000-32200]".parse()?).build();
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
}
