//! Which peer roles the master's ports admit.

use libprocess::keys::ClusterKey;
use libprocess::prelude::*;
use libprocess::testing::{seeds, simulate};
use libprocess::{AskError, ConnectError, Role};

use super::kit::*;

#[tokio::test]
async fn agents_and_frameworks_come_in_through_their_own_port_only() {
    let key = ClusterKey::generate();
    let with = |role| Node::builder().bind("127.0.0.1:0").key(key.clone()).role(role).threads(1).start();
    let (master, agent, framework) = (with(Role::Master), with(Role::Agent), with(Role::Framework));
    let (master, agent, framework) = (master.await.unwrap(), agent.await.unwrap(), framework.await.unwrap());
    crate::start(&master, flags().into()).await.unwrap();
    let at = format!("master@{}", master.address());
    agent.connect::<FromAgent>(at.clone()).await.unwrap();
    framework.connect::<FromScheduler>(at.clone()).await.unwrap();
    let refused = |error: ConnectError| matches!(error, ConnectError::Failed { cause: AskError::Refused, .. });
    assert!(framework.connect::<FromAgent>(at.clone()).await.is_err_and(refused));
    assert!(agent.connect::<FromScheduler>(at).await.is_err_and(refused));
    for node in [&framework, &agent, &master] {
        node.shut_down(Duration::from_secs(5)).await;
    }
}

/// Links itself to a master, and fails at its first message.
struct Linked;

impl Actor for Linked {
    type Args = Pid;
    type Message = ();

    async fn start(master: Pid, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.link(&master);
        Ok(Linked)
    }

    async fn handle(&mut self, (): (), _ctx: &mut Context<Self>) -> Result<(), Exit> {
        Err(Exit::failed("planted"))
    }
}

#[test]
fn a_peer_that_links_itself_to_the_master_fails_alone() {
    simulate(seeds(10), async |sim| {
        let Stage { node } = Stage::new(&sim, flags()).await;
        let peer = sim.node("10.0.0.2:1").role(Role::Framework).start().await;
        let master = Address::new("master", node.address());
        let incarnation = node.untyped(&master).pin();
        let linked = peer.spawn::<Linked>("linked", peer.untyped(&master)).await.unwrap();
        sim.clock().advance(secs(1)).await;
        linked.tell(()).unwrap();
        sim.clock().advance(secs(1)).await;
        assert_eq!(node.untyped(&master).pin(), incarnation);
    });
}
