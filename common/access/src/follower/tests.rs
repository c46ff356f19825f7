use libprocess::testing::{Sim, seeds, simulate};

use super::*;

const MASTER: &str = "10.0.0.1:5050";

/// Stands for an actor of the master that has another protocol.
struct Idle;

impl Actor for Idle {
    type Args = ();
    type Message = ();

    async fn start((): (), _: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Idle)
    }

    async fn handle(&mut self, (): (), _: &mut Context<Self>) -> Result<(), Exit> {
        Ok(())
    }
}

/// A master's node without any actor, and the gate of a node that follows it.
async fn follow_empty_master(sim: &Sim) -> (Node, Arc<Security>) {
    let master = sim.node(MASTER).start().await;
    let framework = sim.node("10.0.1.1:1").start().await;
    framework.set_gate(Security::for_client());
    start(&framework, Detector::new(MASTER).unwrap(), None).await.unwrap();
    (master, Security::of(&framework))
}

#[test]
fn starting_master_gives_no_policy() {
    simulate(seeds(5), async |sim| {
        let (_master, security) = follow_empty_master(&sim).await;
        sim.clock().advance(secs(30)).await;
        assert!(!security.has_policy());
    });
}

#[test]
fn leader_without_the_actor_gives_no_policy() {
    simulate(seeds(5), async |sim| {
        let (master, security) = follow_empty_master(&sim).await;
        mesos_detector::testing::lead(&master).await.unwrap();
        master.spawn::<Idle>("master", ()).await.unwrap();
        sim.clock().advance(secs(30)).await;
        assert!(!security.has_policy());
    });
}
