//! A master with many agents: stretched heartbeats.

use std::collections::BTreeSet;

use super::*;
use crate::{
    SharedThread,
    network::transport::{connections::peers, frame::INTERVALS},
    testing::{seeds, simulate},
};

/// A master that sends one heartbeat per second, and agents that monitor it.
async fn cluster(sim: &Sim, agents: usize) -> (Node, Vec<Node>) {
    let (master, agents) = standby(sim, agents).await;
    for agent in &agents {
        monitor(agent, &master).await;
    }
    sim.clock().advance(secs(20)).await;
    (master, agents)
}

/// Monitors the notebook of `node` until it ends.
async fn monitor(from: &Node, node: &Node) {
    let (watching, pid) = (from.clone(), from.connect::<Word>(at("notebook", node)).await.unwrap());
    from.spawn_future(async move { drop(watching.wait_for_exit(&pid).await) });
}

/// The same without monitors.
async fn standby(sim: &Sim, agents: usize) -> (Node, Vec<Node>) {
    let master = sim.node("10.0.0.1:5050").role(Role::Master).start().await;
    master.limit_heartbeats(1);
    master.spawn::<Notebook>("notebook", ()).await.unwrap();
    let mut nodes = Vec::new();
    for n in 1..=agents {
        let agent = sim.node(&format!("10.0.1.{n}:5051")).role(Role::Agent).start().await;
        agent.connect::<Word>(at("notebook", &master)).await.unwrap();
        nodes.push(agent);
    }
    sim.clock().advance(secs(20)).await;
    (master, nodes)
}

/// The distinct intervals that the node's peers have announced, in seconds.
fn intervals(node: &Node) -> Vec<u64> {
    let seconds: BTreeSet<u64> = node.announced_heartbeats().iter().map(|(_, interval)| interval.as_secs()).collect();
    seconds.into_iter().collect()
}

fn is_linked(node: &Node, peer: &Node) -> bool {
    node.connections().iter().any(|connection| connection.peer == peer.address() && connection.linked)
}

#[test]
fn interval_follows_the_number_of_agents_and_loses_no_live_one() {
    simulate(seeds(10).quick(3), async |sim| {
        let (master, agents) = cluster(&sim, 9).await;
        let (first, since) = (&agents[0], agents[0].connections()[0].since);
        assert_eq!((intervals(&master), intervals(first)), (vec![16], vec![16]));
        assert_eq!(metric(&master, "transport/heartbeat_interval_secs"), 16.0);

        sim.clock().advance(secs(60) + sim.random().duration(secs(16))).await;
        agents[1..].iter().for_each(|agent| sim.kill(agent));
        sim.clock().advance(secs(60)).await;
        assert_eq!((intervals(&master), intervals(first)), (vec![1], vec![1]));
        assert_eq!(first.connections()[0].since, since, "the connection was kept throughout");

        sim.crash(first);
        sim.clock().advance(secs(11)).await;
        assert!(!is_linked(&master, first), "a small cluster notices within ten seconds");
    });
}

#[test]
fn silent_agent_is_lost_after_three_intervals_and_a_framework_after_ten_seconds() {
    let report = simulate(seeds(10).quick(3), async |sim| {
        let (master, agents) = cluster(&sim, 9).await;
        let framework = sim.node("10.0.2.1:8080").role(Role::Framework).start().await;
        let on_framework = notebook(&framework, &master).await;
        let on_agent = notebook(&agents[0], &master).await;
        sim.crash(&framework);
        sim.crash(&agents[0]);
        assert_eq!(ended(&master, &on_framework, secs(11)).await, Some(Exit::NodeLost));
        assert_eq!(ended(&master, &on_agent, secs(30)).await, None);
        assert_eq!(ended(&master, &on_agent, secs(10)).await, Some(Exit::NodeLost));
    });
    report.faults.expect_some();
}

#[test]
fn link_without_monitors_is_dormant_until_one_starts() {
    simulate(seeds(10).quick(3), async |sim| {
        let (master, agents) = standby(&sim, 9).await;
        let (first, since) = (&agents[0], agents[0].connections()[0].since);
        assert_eq!((intervals(&master), intervals(first)), (vec![100], vec![100]));
        let on_master = first.connect::<Word>(at("notebook", &master)).await.unwrap();
        for _ in 0..30 {
            sim.clock().advance(sim.random().duration(secs(150))).await;
            assert!(notes(&on_master).await.is_empty());
        }
        assert_eq!(first.connections()[0].since, since, "the connection was kept throughout");

        monitor(first, &master).await;
        sim.clock().advance(secs(1)).await;
        assert_eq!((intervals(&master), intervals(first)), (vec![16, 100], vec![16]));
    });
}

#[test]
fn dead_dormant_link_is_noticed_sooner_when_it_is_used() {
    simulate(seeds(10).quick(3), async |sim| {
        let (master, agents) = standby(&sim, 9).await;
        let on_master = agents[0].connect::<Word>(at("notebook", &master)).await.unwrap();
        // A crash would end the simulated links by their idle timeout.
        sim.pause(&master);
        sim.clock().advance(secs(21)).await;
        on_master.tell(Word::Nothing).unwrap();
        sim.clock().advance(secs(33)).await;
        assert!(!is_linked(&agents[0], &master));
        assert!(is_linked(&agents[1], &master));
        sim.clock().advance(secs(80)).await;
        assert!(!is_linked(&agents[1], &master));
    });
}

#[test]
fn interval_survives_a_broken_link() {
    let report = simulate(seeds(10).quick(3), async |sim| {
        let (master, agents) = cluster(&sim, 9).await;
        let on_agent = notebook(&agents[0], &master).await;
        sim.network().break_links(&agents[0]);
        assert_eq!(ended(&master, &on_agent, secs(120)).await, None);
        assert_eq!((intervals(&master), master.announced_heartbeats().len()), (vec![16], 9));
    });
    report.faults.expect_some();
}

#[test]
fn periodic_requests_carry_the_heartbeats() {
    simulate(seeds(5).quick(2), async |sim| {
        let (master, agents) = cluster(&sim, 9).await;
        let on_agent = notebook(&agents[0], &master).await;
        let bytes = |node: &Node| node.connections()[0].bytes_out;
        for round in 0..12 {
            assert!(notes(&on_agent).await.is_empty());
            sim.clock().advance(secs(1)).await;
            let before = (bytes(&master), bytes(&agents[0]));
            sim.clock().advance(secs(14)).await;
            // A request in the first half of the interval carries no heartbeat, but each comes a second earlier in it.
            assert!(round < 9 || (bytes(&master), bytes(&agents[0])) == before, "round {round}");
        }
    });
}

#[tokio::test]
async fn released_agent_keeps_the_configured_interval() {
    let (key, thread) = (ClusterKey::generate(), SharedThread::start().unwrap());
    let builder = |role| Node::builder().bind("127.0.0.1:0").key(key.clone()).role(role).shared_thread(&thread);
    let master = builder(Role::Master).start().await.unwrap();
    master.limit_heartbeats(1);
    let mut agents = vec![builder(Role::Agent).speaks((1, INTERVALS - 1)).start().await.unwrap()];
    for _ in 0..9 {
        agents.push(builder(Role::Agent).start().await.unwrap());
    }
    for agent in &agents {
        agent.spawn::<Notebook>("notebook", ()).await.unwrap();
        monitor(&master, agent).await;
    }
    assert!(until(&master, mins(1), || intervals(&master) == [16]).await, "{:?}", intervals(&master));
    let released = peers(&master.core).into_iter().find(|peer| peer.address == agents[0].address()).unwrap();
    assert!(released.is_linked() && !released.is_stretched());
    assert_eq!((released.announced_interval(), intervals(&agents[0])), (None, vec![]));
    end(&agents.iter().chain([&master]).collect::<Vec<_>>()).await;
}
