//! First formation, and nodes that lost their disk.

use super::*;

#[test]
fn waits_for_every_peer_and_adopts_the_seed() {
    simulate(seeds(2), async |sim| {
        let cluster = Cluster::new(&sim);
        cluster.start(0, of_three()).await;
        cluster.start(1, of_three().seed(seed(&[7]))).await;
        cluster.wait(secs(15)).await;
        assert_mentions(cluster.status(1).waiting_for, &format!("waiting for {}", address(2)));
        assert!(!cluster.status(0).formed && !cluster.status(1).formed);
        cluster.start(2, of_three()).await;
        cluster.push(8).await;
        cluster.converge(&[7, 8]).await;
        cluster.wipe(1).await;
        cluster.start(1, of_three().seed(seed(&[7]))).await;
        cluster.converge(&[7, 8]).await;
    });
}

#[test]
fn adopts_a_group_of_one() {
    simulate(seeds(2), async |sim| {
        let cluster = Cluster::new(&sim);
        cluster.start(2, on_disk()).await;
        cluster.push(1).await;
        cluster.crash(2);
        join_all((0..3).map(|n| cluster.start(n, of_three()))).await;
        cluster.push(2).await;
        cluster.converge(&[1, 2]).await;
        cluster.kill(2);
        cluster.push(3).await;
        cluster.converge(&[1, 2, 3]).await;
    });
}

#[test]
fn group_that_requires_state_waits_for_a_seed() {
    simulate(seeds(2), async |sim| {
        let cluster = Cluster::new(&sim);
        let config = || of_three().require_state("restore a backup");
        join_all((0..3).map(|n| cluster.start(n, config()))).await;
        join_all((0..3).map(|n| cluster.until_waiting(n, "restore a backup"))).await;
        cluster.wait(secs(15)).await;
        assert!((0..3).all(|n| !cluster.status(n).formed));
        cluster.crash(2);
        cluster.start(2, config().seed(seed(&[7]))).await;
        cluster.converge(&[7]).await;
        cluster.wipe(0).await;
        cluster.start(0, config()).await;
        cluster.converge(&[7]).await;
    });
}

#[test]
fn refuses_several_states() {
    for groups in 0..=2 {
        simulate(seeds(1), async |sim| {
            let cluster = Cluster::new(&sim);
            for n in 0..2 {
                if n < groups {
                    cluster.start(n, on_disk().seed(seed(&[n as u64]))).await;
                    cluster.kill(n);
                }
                cluster.start(n, of_three().seed(seed(&[n as u64]))).await;
            }
            cluster.start(2, of_three()).await;
            join_all((0..3).map(|n| cluster.until_waiting(n, "10.0.0.1:5050 and 10.0.0.2:5050 each hold"))).await;
            assert!(cluster.leaders().is_empty());
            cluster.wipe(0).await;
            cluster.start(0, of_three()).await;
            cluster.converge(&[1]).await;
        });
    }
}

#[test]
fn survives_a_crash_at_any_step() {
    for (victim, step) in
        (0..2).flat_map(|victim| (1..24).step_by(if full() { 1 } else { 3 }).map(move |step| (victim, step)))
    {
        simulate(Seeds::of([step]), async |sim| {
            let cluster = Cluster::new(&sim);
            let config = |n| if n == 0 { of_three().seed(seed(&[7])) } else { of_three() };
            for n in [2, 1 - victim, victim] {
                cluster.start(n, config(n)).await;
            }
            let node = cluster.node(victim);
            let crash_when_idle = async {
                cluster.wait(secs(4)).await;
                sim.crash(&node);
            };
            crate::runtime::race(sim.crash_at_step(&node, step), crash_when_idle).await;
            cluster.start(victim, config(victim)).await;
            cluster.healthy(3).await;
            cluster.converge(&[7]).await;
        });
    }
}

#[test]
fn wiped_node_rejoins_under_a_new_id() {
    simulate(seeds(2), async |sim| {
        let (cluster, _) = Cluster::formed(&sim).await;
        for n in 0..3 {
            let old = cluster.status(n).members[n].id;
            cluster.wipe(n).await;
            cluster.start(n, of_three()).await;
            let replaced =
                |status: Status| status.members.len() == 3 && status.members.iter().all(|member| member.id != old);
            cluster.until("the replacement", || (0..3).all(|n| replaced(cluster.status(n)))).await;
        }
        cluster.push(2).await;
        cluster.converge(&[1, 2]).await;
    });
}

#[test]
fn wiped_node_does_not_vote() {
    simulate(seeds(1), async |sim| {
        let (cluster, leader) = Cluster::formed(&sim).await;
        let (stale, wiped) = ((leader + 1) % 3, (leader + 2) % 3);
        cluster.kill(stale);
        cluster.push(2).await;
        cluster.kill(leader);
        cluster.wipe(wiped).await;
        join_all([stale, wiped].map(|n| cluster.start(n, of_three()))).await;
        cluster.wait(secs(20)).await;
        assert!(cluster.leaders().is_empty() && !cluster.status(wiped).formed);
        cluster.start(leader, of_three()).await;
        cluster.converge(&[1, 2]).await;
    });
}

#[test]
fn port_admits_only_listed_roles() {
    simulate(seeds(1), async |sim| {
        let mut replicas = Vec::new();
        for (n, role) in [Role::Agent, Role::Master, Role::Master].into_iter().enumerate() {
            replicas.push(start(&sim.node(&address(n)).role(role).start().await, of_three().roles(&[Role::Master])).await);
        }
        sim.clock().advance(secs(10)).await;
        assert_mentions(replicas[0].status().waiting_for, &AskError::Refused.to_string());
        assert!(replicas.iter().all(|replica| !replica.status().formed));
    });
}
