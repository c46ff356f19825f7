//! A leader that most agents cannot reach hands over to a master that they do reach.

use std::{ops::Range, time::Duration};

use libprocess::{
    Node,
    http::Request,
    testing::{Sim, Verdict, seeds, simulate},
    time::{mins, secs},
};
use mesos_kit::{Cluster, Order};
use mesos_protocol::status::TaskState;
use serde_json::json;

const AGENTS: usize = 5;
const ALL: Range<usize> = 0..AGENTS;
const MOST: Range<usize> = 0..3;

/// An agent is unreachable after 75 s at the earliest.
const HANDOVER_TIME: Duration = secs(40);

/// The cluster, its leader and the two other masters.
async fn start(sim: &Sim, agents: usize) -> (Cluster, [Node; 3]) {
    let cluster = Cluster::new(sim).masters(3).agents(agents as u8).start().await;
    sim.clock().advance(secs(20) + sim.random().duration(secs(15))).await;
    let leader = cluster.leader().await.unwrap();
    let masters = [0, 1, 2].map(|offset| cluster.masters()[(leader + offset) % 3].clone());
    (cluster, masters)
}

fn cut(cluster: &Cluster, agents: Range<usize>, master: &Node) {
    for agent in &cluster.agents()[agents] {
        cluster.sim().network().cut_between(&agent.node, master);
    }
}

fn metric(master: &Node, name: &str) -> usize {
    master.metrics().snapshot().get(name).map_or(0, |value| *value as usize)
}

fn leads(master: &Node) -> bool {
    metric(master, "master/elected") == 1
}

async fn assert_keeps_leading(sim: &Sim, master: &Node, time: Duration) {
    for second in 0..time.as_secs() {
        assert!(leads(master), "{} has stopped leading after {second} s", master.address());
        sim.clock().advance(secs(1)).await;
    }
}

async fn assert_takes_over(sim: &Sim, master: &Node, agents: usize, time: Duration) {
    let deadline = sim.clock().now() + time;
    while !leads(master) || metric(master, "master/slaves_active") < agents {
        assert!(sim.clock().now() < deadline, "{} does not lead {agents} agents after {time:?}", master.address());
        sim.clock().advance(secs(1)).await;
    }
}

#[test]
fn leader_hands_over_before_a_task_is_lost() {
    simulate(seeds(20).quick(3), async |sim| {
        let (mut cluster, [leader, also_cut, reached]) = start(&sim, AGENTS).await;
        let shop = cluster.shop("shop").await;
        shop.order(ALL.map(|_| Order::of("sleep 100000").cpus(3.0))).await;
        let tasks = shop.running(&cluster, AGENTS).await;
        let agents = if sim.random().below(2) == 0 { ALL } else { MOST };
        cut(&cluster, agents.clone(), &leader);
        cut(&cluster, agents, &also_cut);

        assert_takes_over(&sim, &reached, AGENTS, HANDOVER_TIME).await;
        assert_keeps_leading(&sim, &reached, mins(2)).await;
        assert!(shop.journal.agents_lost().is_empty());
        for task in tasks {
            assert!(
                shop.journal.states(&task).iter().all(|state| matches!(state, TaskState::Starting | TaskState::Running))
            );
        }
    });
}

#[test]
fn leader_stays_for_a_minority() {
    simulate(seeds(5).quick(1), async |sim| {
        let (cluster, [leader, ..]) = start(&sim, AGENTS).await;
        cut(&cluster, 0..2, &leader);
        assert_keeps_leading(&sim, &leader, mins(3)).await;
    });
}

#[test]
fn leader_stays_if_no_master_is_reached_by_most() {
    simulate(seeds(5).quick(1), async |sim| {
        let (cluster, [leader, second, third]) = start(&sim, AGENTS).await;
        cut(&cluster, ALL, &leader);
        cut(&cluster, MOST, &second);
        cut(&cluster, 2..AGENTS, &third);
        assert_keeps_leading(&sim, &leader, secs(70)).await;
    });
}

#[test]
fn outage_of_the_agents_and_its_end_cause_no_handover() {
    simulate(seeds(20).quick(4), async |sim| {
        let (cluster, masters) = start(&sim, AGENTS).await;
        let is_paused = sim.random().below(2) == 0;
        for agent in cluster.agents() {
            if is_paused { sim.pause(&agent.node) } else { cluster.cut(agent) }
        }
        assert_keeps_leading(&sim, &masters[0], secs(20) + sim.random().duration(mins(2))).await;
        cluster.heal();
        for agent in cluster.agents().iter().filter(|_| is_paused) {
            sim.resume(&agent.node);
        }
        assert_keeps_leading(&sim, &masters[0], mins(1)).await;
    });
}

/// In a large cluster, a standby's dead connections look alive for over two minutes.
#[test]
fn open_connections_do_not_count_without_a_probe() {
    simulate(seeds(5).quick(1), async |sim| {
        const MANY: usize = 17;
        let (cluster, [leader, stale, reached]) = start(&sim, MANY).await;
        for master in cluster.masters() {
            master.limit_heartbeats(1);
        }
        sim.clock().advance(mins(3)).await;
        cut(&cluster, 0..MANY, &leader);
        cut(&cluster, 0..MANY, &stale);
        assert_takes_over(&sim, &reached, MANY, secs(60)).await;
        assert_eq!(metric(&leader, "master/slave_unreachable_scheduled"), 0);
    });
}

#[test]
fn sample_stands_for_many_agents() {
    simulate(seeds(2).quick(1), async |sim| {
        let (cluster, [leader, also_cut, reached]) = start(&sim, 100).await;
        cut(&cluster, 0..80, &leader);
        cut(&cluster, 0..80, &also_cut);
        assert_takes_over(&sim, &reached, 100, HANDOVER_TIME).await;
    });
}

#[test]
fn successor_must_have_caught_up_and_answer_probes() {
    // A master of release 0.5.0 has no actor `handover`.
    for silent_actor in ["raft", "handover"] {
        simulate(seeds(5).quick(1), async move |sim| {
            let (cluster, [leader, also_cut, reached]) = start(&sim, AGENTS).await;
            let address = reached.address();
            sim.network().filter(move |message| {
                if message.to.node == address && *message.to.name == *silent_actor { Verdict::Drop } else { Verdict::Pass }
            });
            cut(&cluster, ALL, &leader);
            cut(&cluster, ALL, &also_cut);
            assert_keeps_leading(&sim, &leader, mins(2)).await;

            // By now the agents are unreachable, and still count.
            sim.network().no_filters();
            assert_takes_over(&sim, &reached, AGENTS, HANDOVER_TIME).await;
        });
    }
}

#[test]
fn new_leader_waits_while_agents_reregister() {
    simulate(seeds(10).quick(2), async |sim| {
        let (cluster, [former, leader, also_cut]) = start(&sim, AGENTS).await;
        cut(&cluster, ALL, &leader);
        cut(&cluster, ALL, &also_cut);
        let transfer = Request::post("/master/masters/transfer", &json!({ "address": leader.address() }));
        assert_eq!(former.handle_request(transfer).await.status, 200);
        assert_takes_over(&sim, &leader, 0, secs(5)).await;

        // Each agent that returns shows that reregistration is still under way.
        for agent in &cluster.agents()[..2] {
            assert_keeps_leading(&sim, &leader, secs(40)).await;
            sim.network().heal_between(&agent.node, &leader);
        }
        assert_keeps_leading(&sim, &leader, secs(60)).await;
        assert_takes_over(&sim, &former, AGENTS, HANDOVER_TIME).await;
    });
}

#[test]
fn next_handover_waits_ten_minutes_even_after_a_restart() {
    simulate(seeds(5).quick(1), async |sim| {
        let (mut cluster, [first, second, third]) = start(&sim, AGENTS).await;
        cut(&cluster, ALL, &first);
        cut(&cluster, ALL, &third);
        assert_takes_over(&sim, &second, AGENTS, HANDOVER_TIME).await;
        let handed_over = sim.clock().now();

        // The third master has seen no handover in its present incarnation.
        cluster.heal();
        let index = cluster.masters().iter().position(|master| master.address() == third.address()).unwrap();
        sim.kill(&third);
        cluster.restart_member(index).await;
        let third = cluster.masters()[index].clone();
        sim.clock().advance(secs(90)).await;
        let transfer = Request::post("/master/masters/transfer", &json!({ "address": third.address() }));
        assert_eq!(second.handle_request(transfer).await.status, 200);
        assert_takes_over(&sim, &third, AGENTS, secs(10)).await;

        cut(&cluster, ALL, &second);
        cut(&cluster, ALL, &third);
        assert_keeps_leading(&sim, &third, handed_over + mins(10) - sim.clock().now()).await;
        assert_takes_over(&sim, &first, AGENTS, HANDOVER_TIME).await;
    });
}
