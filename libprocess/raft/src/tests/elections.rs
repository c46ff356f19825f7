//! Leader changes.

use super::*;

#[test]
fn killed_leader_is_replaced_without_timeout() {
    simulate(seeds(3), async |sim| {
        let (cluster, mut leader) = Cluster::formed(&sim).await;
        for value in 2..5 {
            let (old, killed) = (leader, sim.clock().now());
            cluster.kill(old);
            leader = cluster.push(value).await;
            assert!(sim.clock().now() - killed < millis(300), "{:?}", sim.clock().now() - killed);
            cluster.start(old, of_three()).await;
            cluster.converge(&Vec::from_iter(1..=value)).await;
        }
    });
}

#[test]
fn isolated_leader_steps_down() {
    simulate(seeds(2), async |sim| {
        let (cluster, old) = Cluster::formed(&sim).await;
        let (replica, cut) = (cluster.replica(old), sim.clock().now());
        sim.network().cut(&cluster.node(old));
        let results = futures_util::future::join(replica.propose(Edit::Push(99)), replica.barrier()).await;
        assert_eq!(results, (Err(Error::NotLeader), Err(Error::NotLeader)));
        assert!(sim.clock().now() - cut <= secs(3) && replica.status().leader.is_none());
        let leader = cluster.push(2).await;
        sim.network().heal();
        cluster.converge(&[1, 2]).await;
        assert_eq!(replica.status().leader, Some(cluster.node(leader).address()));
    });
}

#[test]
fn paused_leader_loses_its_lease() {
    simulate(seeds(2), async |sim| {
        let (cluster, old) = Cluster::formed(&sim).await;
        sim.pause(&cluster.node(old));
        cluster.wait(secs(3)).await;
        assert!(!cluster.status(old).leading);
        let leader = cluster.push(2).await;
        sim.resume(&cluster.node(old));
        cluster.converge(&[1, 2]).await;
        assert_eq!(cluster.leaders(), [leader]);
    });
}

#[test]
fn rejoining_and_stalls_cause_no_election() {
    simulate(seeds(1), async |sim| {
        let (cluster, leader) = Cluster::formed(&sim).await;
        let (term, follower) = (cluster.status(leader).term, (leader + 1) % 3);
        sim.network().cut(&cluster.node(follower));
        cluster.wait(secs(15)).await;
        assert_eq!(cluster.status(follower).leader, None);
        assert_eq!(cluster.status(leader).members[follower].reachable, Some(false));
        sim.network().heal();
        cluster.healthy(3).await;
        cluster.kill(follower);
        cluster.start(follower, of_three()).await;
        for n in 0..3 {
            sim.pause(&cluster.node(n));
            cluster.wait(secs(2)).await;
            sim.resume(&cluster.node(n));
            cluster.wait(secs(1)).await;
        }
        assert_eq!((cluster.push(2).await, cluster.status(leader).term), (leader, term));
        assert_eq!(cluster.replica(follower).propose(Edit::Push(3)).await, Err(Error::NotLeader));
    });
}

#[test]
fn transfer_and_shutdown_hand_over() {
    simulate(seeds(2), async |sim| {
        let (cluster, old) = Cluster::formed(&sim).await;
        let next = (old + 1) % 3;
        cluster.replica(old).transfer(Some(&address(next))).await.unwrap();
        assert_eq!(cluster.push(2).await, next);
        let term = cluster.status(next).term;
        cluster.node(next).shut_down(secs(5)).await;
        assert_eq!(cluster.status(next).term, term + 1, "it saw its successor elected");
        let leader = cluster.push(3).await;
        assert_mentions(cluster.replica(leader).transfer(Some(&address(next))).await, "not an available");
        assert_eq!(cluster.push(4).await, leader);
    });
}

#[test]
fn quorum_returns() {
    simulate(seeds(2), async |sim| {
        let (cluster, leader) = Cluster::formed(&sim).await;
        cluster.kill((leader + 1) % 3);
        cluster.kill((leader + 2) % 3);
        assert_eq!(cluster.replica(leader).propose(Edit::Push(2)).await, Err(Error::NotLeader));
        cluster.start((leader + 1) % 3, of_three()).await;
        assert_eq!(values(&cluster.replica(cluster.leader().await)), [1, 2]);
        cluster.push(3).await;
        cluster.wait(secs(10)).await;
        cluster.push(4).await;
    });
}
