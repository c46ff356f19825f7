//! Masters that have stretched their agents' heartbeats as far as for tens of thousands of agents.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use libprocess::{
    Address, Node,
    testing::{Sim, Verdict, seeds, simulate},
    time::secs,
};
use mesos_kit::{Cluster, Order};
use mesos_protocol::status::TaskState;

const AGENTS: usize = 17;

async fn start(sim: &Sim) -> Cluster {
    start_with(sim, 5).await
}

async fn start_with(sim: &Sim, missed_pings_max: u32) -> Cluster {
    let cluster = Cluster::new(sim)
        .masters(3)
        .master_flags(|flags| flags.max_agent_ping_timeouts = missed_pings_max)
        .agents(AGENTS as u8)
        .start()
        .await;
    cluster.masters().iter().for_each(|master| master.limit_heartbeats(1));
    await_connections(&cluster).await;
    cluster
}

async fn await_connections(cluster: &Cluster) {
    let is_stretched = async |cluster: &Cluster| {
        cluster.agents().iter().all(|agent| {
            let mut seconds = Vec::from_iter(agent.node.announced_heartbeats().iter().map(|(_, every)| every.as_secs()));
            seconds.sort_unstable();
            seconds == [32, 100, 100]
        })
    };
    cluster.until("all agents are connected to all masters", is_stretched).await;
}

/// The leader, while the master `former` is down.
fn successor(cluster: &Cluster, former: usize) -> Option<&Node> {
    let mut running = cluster.masters().iter().enumerate().filter(|(index, _)| *index != former).map(|(_, node)| node);
    running.find(|node| node.metrics().snapshot()["master/elected"] == 1.0)
}

fn active_agents(cluster: &Cluster, former: usize) -> usize {
    successor(cluster, former).unwrap().metrics().snapshot()["master/slaves_active"] as usize
}

/// The master from which the first agent gets the access policy.
async fn policy_source(cluster: &Cluster) -> String {
    let node = &cluster.agent(0).node;
    let follower = node.untyped(&Address::new("access", node.address()));
    node.inspect(&follower, secs(1)).await.unwrap().0["leader"].as_str().unwrap_or_default().to_owned()
}

/// Cuts the leader's power, and expects all agents at its successor before any has missed a heartbeat.
async fn fail_over(sim: &Sim, cluster: &Cluster) -> usize {
    let former = cluster.leader().await.unwrap();
    sim.crash(&cluster.masters()[former]);
    cluster.until("another master leads", async |cluster| successor(cluster, former).is_some()).await;
    sim.clock().advance(secs(2)).await;
    assert_eq!(active_agents(cluster, former), AGENTS);
    former
}

#[test]
fn new_leader_invites_the_agents_also_after_a_restart() {
    let report = simulate(seeds(10).quick(1), async |sim| {
        let mut cluster = start(&sim).await;
        let shop = cluster.shop("shop").await;
        shop.order((0..AGENTS).map(|_| Order::of("sleep 100000"))).await;
        shop.running(&cluster, AGENTS).await;
        for _ in 0..2 {
            let former = fail_over(&sim, &cluster).await;
            sim.clock().advance(secs(50)).await;
            cluster.restart_member(former).await;
            cluster.masters()[former].limit_heartbeats(1);
            await_connections(&cluster).await;
        }
        assert_eq!(cluster.tasks().await.iter().filter(|task| task.state == "TASK_RUNNING").count(), AGENTS);
        for (id, _) in shop.journal.launched() {
            assert_eq!(shop.journal.states(&id).last(), Some(&TaskState::Running), "{id}");
        }
    });
    report.faults.expect_some();
}

#[test]
fn agent_without_an_invitation_finds_the_leader_itself() {
    let report = simulate(seeds(10).quick(1), async |sim| {
        let cluster = start(&sim).await;
        let former = cluster.leader().await.unwrap();
        sim.network().cut(&cluster.agent(0).node);
        sim.crash(&cluster.masters()[former]);
        // Long enough for the new leader to lose the agent, and the invitation with it, and for the agent to lose all masters.
        sim.clock().advance(secs(140)).await;
        assert_eq!(active_agents(&cluster, former), AGENTS - 1);
        sim.network().heal();
        // The longest delay after a search that has just failed.
        sim.clock().advance(secs(200)).await;
        assert_eq!(active_agents(&cluster, former), AGENTS);
    });
    report.faults.expect_some();
}

#[test]
fn agents_rarely_search_while_no_master_leads() {
    let report = simulate(seeds(10).quick(1), async |sim| {
        let mut cluster = start(&sim).await;
        cluster.install_gates();
        cluster.kill_agent(0);
        cluster.restart_agent(0).await;
        await_connections(&cluster).await;
        sim.clock().advance(secs(40)).await;

        let (masters, requests) = (cluster.masters(), Arc::new(AtomicUsize::new(0)));
        let (counted, agents) = (requests.clone(), Vec::from_iter(cluster.agents().iter().map(|it| it.node.address())));
        sim.network().filter(move |passing| {
            let is_search = &*passing.to.name == "leadership" && agents.contains(&passing.from_node);
            counted.fetch_add(usize::from(is_search), Ordering::Relaxed);
            Verdict::Pass
        });
        for (one, other) in [(0, 1), (0, 2), (1, 2)] {
            sim.network().cut_between(&masters[one], &masters[other]);
        }
        sim.clock().advance(secs(64)).await;
        assert_eq!(requests.load(Ordering::Relaxed), 0, "agents that are connected to a standby wait for an invitation");
        sim.clock().advance(secs(160)).await;
        // Each agent and the one follower of the policy ask three masters, at most once in 64 s.
        let requests = requests.load(Ordering::Relaxed);
        assert!((AGENTS * 3..=(AGENTS + 1) * 3 * 3).contains(&requests), "{requests} requests");

        sim.network().heal();
        cluster.until("a master leads", async |cluster| successor(cluster, usize::MAX).is_some()).await;
        sim.clock().advance(secs(3)).await;
        assert_eq!(active_agents(&cluster, usize::MAX), AGENTS);
        assert_eq!(policy_source(&cluster).await, successor(&cluster, usize::MAX).unwrap().address().to_string());
    });
    report.faults.expect_some();
}

#[test]
fn disconnected_agent_returns_with_the_next_ping() {
    let report = simulate(seeds(10).quick(1), async |sim| {
        let cluster = start_with(&sim, 20).await;
        sim.clock().advance(secs(40)).await;
        let is_registered = || cluster.agent(0).node.metrics().snapshot()["slave/registered"] == 1.0;
        sim.network().cut(&cluster.agent(0).node);
        // Both sides lose each other, but the agent is not unreachable yet.
        sim.clock().advance(secs(100)).await;
        assert!(!is_registered());
        sim.network().heal();
        // One ping interval, and one attempt to connect. A search could take minutes.
        sim.clock().advance(secs(21)).await;
        assert!(is_registered());
    });
    report.faults.expect_some();
}

#[test]
fn dead_agent_is_unreachable_within_90_seconds_and_idle_ones_stay() {
    let report = simulate(seeds(10).quick(1), async |sim| {
        let cluster = start(&sim).await;
        sim.clock().advance(sim.random().duration(secs(30))).await;
        sim.crash(&cluster.agent(0).node);
        sim.clock().advance(secs(90)).await;
        // The gauges are updated once a second.
        sim.clock().advance(secs(1)).await;
        let metrics = cluster.read("/metrics/snapshot").await;
        assert_eq!(metrics["master/slaves_unreachable"], 1.0);
        assert_eq!(metrics["master/slaves_active"], AGENTS as f64 - 1.0);
        assert_eq!(metrics["master/slave_reregistrations"], 0.0);
    });
    report.faults.expect_some();
}

#[test]
fn access_policy_follows_the_new_leader_at_once() {
    let report = simulate(seeds(10).quick(2), async |sim| {
        let mut cluster = start(&sim).await;
        cluster.install_gates();
        cluster.kill_agent(0);
        cluster.restart_agent(0).await;
        await_connections(&cluster).await;
        sim.clock().advance(secs(5)).await;

        let former = fail_over(&sim, &cluster).await;
        assert_eq!(policy_source(&cluster).await, successor(&cluster, former).unwrap().address().to_string());
    });
    report.faults.expect_some();
}
