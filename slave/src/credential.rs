//! The credential that authenticates an executor to its agent.

use libprocess::{
    Node, Sender,
    keys::{executor_credential, lasting_executor_credential},
};
use mesos_containerizer::Credential;
use mesos_protocol::ids::{ContainerId, ExecutorId};

/// A credential for one executor run. A node that no process can reach, as in the simulator, issues an empty one.
pub(crate) fn issue(node: &Node, executor_id: &ExecutorId, container_id: &ContainerId) -> Credential {
    let issued = executor_credential(node, &run(executor_id, container_id));
    match issued.and_then(|credential| credential.to_bytes()) {
        Ok(bytes) => Credential::new(bytes),
        Err(error) => {
            tracing::debug!(%executor_id, %error, "no credential was issued");
            Credential::default()
        }
    }
}

/// Whether the sender presented the credential of that executor run. Without authentication, senders name no run.
pub(crate) fn admits(sender: &Sender, executor_id: &ExecutorId, container_id: &ContainerId) -> bool {
    sender.executor.as_deref().is_none_or(|authenticated| authenticated == run(executor_id, container_id))
}

/// The credential for a container's actor nodes, as text. It does not let them act as the executor.
///
/// A container of any age may start a node, and its environment cannot change. So the credential outlasts the container, and the
/// agent refuses its requests once the container has ended.
pub(crate) fn issue_for_nodes(node: &Node, container_id: &ContainerId) -> Option<String> {
    lasting_executor_credential(node, &nodes_of(container_id)).and_then(|credential| credential.to_text()).ok()
}

/// Whether the sender presented that credential.
pub(crate) fn admits_node(sender: &Sender, container_id: &ContainerId) -> bool {
    sender.executor.as_deref().is_none_or(|authenticated| authenticated == nodes_of(container_id))
}

/// It has no slash, so it is never the name of a run. The nodes read the container id from its last word.
fn nodes_of(container_id: &ContainerId) -> String {
    format!("nodes of {container_id}")
}

/// What a credential names. Container ids are made by the agent and hold no separator, so two runs never have one name.
fn run(executor_id: &ExecutorId, container_id: &ContainerId) -> String {
    format!("{executor_id}/{container_id}")
}

#[cfg(test)]
mod tests {
    use libprocess::{
        keys::{ClusterKey, ExecutorCredential},
        os::blocking::wait,
        prelude::*,
    };
    use mesos_protocol::messages::task_nodes::{ACTOR, ToAgent};

    use super::*;

    struct Port;

    impl Actor for Port {
        type Args = ();
        type Message = ();

        async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
            ctx.port_for(&[Role::Executor], |_, _: ToAgent| ());
            Ok(Port)
        }

        async fn handle(&mut self, (): (), _: &mut Context<Self>) -> Result<(), Exit> {
            Ok(())
        }
    }

    #[test]
    fn old_container_can_start_a_node() {
        wait(async {
            let builder = || Node::builder().bind("127.0.0.1:0").threads(1);
            let agent = builder().key(ClusterKey::generate()).role(Role::Agent).certificate_lifetime(secs(6));
            let agent = agent.start().await.unwrap();
            agent.spawn::<Port>(ACTOR, ()).await.unwrap();
            let variable = issue_for_nodes(&agent, &ContainerId::new("pod").unwrap()).unwrap();
            agent.sleep(secs(8)).await;

            let node = builder().task(ExecutorCredential::from_text(&variable).unwrap()).start().await.unwrap();
            node.connect::<ToAgent>(Address::new(ACTOR, agent.address()).to_string()).await.unwrap();
        });
    }
}
