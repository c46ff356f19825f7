//! Starts a node inside a container, and links it to its group.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use libprocess::{Builder, identity::tasks::Candidate, keys::ExecutorCredential, prelude::*};
pub use mesos_protocol::messages::task_nodes::Stage;
use mesos_protocol::{
    ids::{ContainerId, FrameworkId},
    messages::task_nodes::{
        ACTOR, CREDENTIAL_VARIABLE, NAME_VARIABLE, Refusal, Request, Response, check_node_name, scheduler_group,
    },
};
use parking_lot::Mutex;

use crate::{
    admission::Group,
    keeper::{self, Goal, Keeper, Message},
};

/// Longer than a failover of the masters, or a restart of the agent.
pub const JOIN_TIMEOUT: Duration = mins(1);

/// A node's handle to its group.
#[derive(Clone, Debug)]
pub struct Link(Pid<Message>);

/// Starts a node with the container's credential. It does not wait for the master. Returns `None` without a credential.
///
/// # Errors
/// The credential is malformed, or the node cannot start.
pub async fn start_node(builder: Builder, stage: Stage) -> Result<Option<(Node, Link)>, Exit> {
    let Ok(text) = std::env::var(CREDENTIAL_VARIABLE) else { return Ok(None) };
    let invalid = |name: &str| Exit::failed(format!("{name} is invalid; pass it to the program as the agent has set it"));
    let credential = ExecutorCredential::from_text(&text).map_err(|_| invalid(CREDENTIAL_VARIABLE))?;
    // MESOS_CONTAINER_ID would name a nested container in a process that `mesos exec` has started.
    let container_id = credential.executor().rsplit(' ').next().and_then(|id| ContainerId::new(id).ok());
    let container_id = container_id.ok_or_else(|| invalid(CREDENTIAL_VARIABLE))?;
    let name = own_name()?;
    let agent = credential.node();
    let address = SocketAddr::new(mesos_detector::local_ip_towards(agent), 0);
    let group = Arc::default();
    let filtered = Arc::clone(&group);
    let builder = builder.bind(address.to_string()).task(credential).prepare(move |node| {
        restrict(node, filtered, agent);
        Ok(())
    });
    let node = builder.start().await?;
    let link = Link::start_with(&node, agent, container_id, name, stage, group).await?;
    Ok(Some((node, link)))
}

/// The node's name within its container, if it has one.
pub fn own_name() -> Result<Option<String>, Exit> {
    let name = std::env::var_os(NAME_VARIABLE).unwrap_or_default().to_string_lossy().into_owned();
    check_node_name(&name).map_err(Exit::failed)?;
    Ok(if name.is_empty() { None } else { Some(name) })
}

fn restrict(node: &Node, group: Arc<Mutex<Group>>, agent: SocketAddr) {
    let gossiping = group.clone();
    node.trust_tasks();
    node.filter_peers(move |candidate| group.lock().admit(candidate, agent));
    // Clients and the nodes of other groups may connect, but stay out of the membership.
    node.restrict_cluster(move |sender| match sender.task_claims() {
        Some(claims) => gossiping.lock().is_named(&claims.group),
        // Without peer authentication, only the address tells the group.
        None => gossiping.lock().members.values().any(|member| Some(member.gossip) == sender.address),
    });
}

/// Lets the nodes of a framework's tasks and executors connect to its scheduler's node. They can use only the ports that name
/// [`Role::Executor`].
pub fn admit_tasks_of(node: &Node, framework_id: &FrameworkId) {
    let scheduler = scheduler_group(framework_id);
    node.filter_peers(move |candidate| match candidate {
        Candidate::Task { claims, .. } if !claims.reaches.contains(&scheduler) => {
            Err("it is a task of another framework".to_owned())
        }
        _ => Ok(()),
    });
}

impl Link {
    /// Links a node that is running already, as in the simulator.
    ///
    /// # Errors
    /// The node has a link, or is shutting down.
    pub async fn start(node: &Node, agent: SocketAddr, container_id: ContainerId, stage: Stage) -> Result<Link, Exit> {
        let group = Arc::default();
        restrict(node, Arc::clone(&group), agent);
        Link::start_with(node, agent, container_id, None, stage, group).await
    }

    async fn start_with(
        node: &Node,
        agent: SocketAddr,
        container_id: ContainerId,
        name: Option<String>,
        stage: Stage,
        group: Arc<Mutex<Group>>,
    ) -> Result<Link, Exit> {
        let args = keeper::Args {
            agent: node.pid(&Address::new(ACTOR, agent)),
            container_id,
            // A simulated node has no key.
            key: node.task_key().unwrap_or_else(|| std::array::from_fn(|_| node.random().bits() as u8)),
            name,
            group,
            goal: Arc::new(Mutex::new(Goal { stage, gossip: node.clone() })),
        };
        let supervisor = node
            .supervisor("mesos-task")
            .on_runtime_thread()
            .intensity(100, secs(1))
            .backoff(millis(50)..=secs(5))
            .start()
            .await?;
        Ok(Link(supervisor.child::<Keeper>(keeper::NAME, args).start().await?))
    }

    /// The link of a node that has one.
    pub fn of(node: &Node) -> Option<Link> {
        node.find(keeper::NAME).map(Link)
    }

    /// Tells the leader how far the node is, and which node gossips for it.
    ///
    /// # Errors
    /// The node is shutting down.
    pub async fn announce(&self, stage: Stage, gossip: &Node) -> Result<(), Exit> {
        Ok(self.0.send(Message::Announce(Goal { stage, gossip: gossip.clone() })).await?)
    }

    /// Waits until the node has its certificate and the leader knows its stage. Returns the node of the framework's scheduler.
    ///
    /// # Errors
    /// Why that has not happened in time.
    pub async fn confirmed(&self, timeout: Duration) -> Result<Option<SocketAddr>, Exit> {
        match self.0.ask(Message::AwaitConfirmation, timeout).await {
            Ok(scheduler) => Ok(scheduler),
            Err(error) => {
                let refusal = self.0.ask(Message::LastRefusal, secs(1)).await.ok().flatten();
                let cause = refusal.map_or_else(|| error.to_string(), |refusal| refusal.to_string());
                Err(Exit::failed(format!("cannot join this task's group: {cause}")))
            }
        }
    }

    pub async fn ask(&self, request: Request, timeout: Duration) -> Result<Response, Refusal> {
        self.0.ask(|reply| Message::Ask(request, reply), timeout).await.map_err(Refusal::no_reply)?
    }
}
