//! Adding and removing members.

use super::*;

#[test]
fn unlisted_node_waits_for_add() {
    simulate(seeds(2), async |sim| {
        let cluster = Cluster::new(&sim);
        cluster.start(0, on_disk()).await;
        cluster.push(1).await;
        cluster.start(1, on_disk().peers(vec![address(0)])).await;
        cluster.until_waiting(1, "waiting to be added").await;
        cluster.wait(secs(5)).await;
        for _ in 0..2 {
            cluster.replica(0).add(&address(1)).await.unwrap();
        }
        cluster.healthy(2).await;
        cluster.converge(&[1]).await;
        assert_mentions(cluster.replica(0).add(&address(2)).await, "cannot reach");
        cluster.start(2, on_disk()).await;
        assert_mentions(cluster.replica(0).add(&address(2)).await, "another group");
    });
}

#[test]
fn removed_node_stays_out_until_added() {
    simulate(seeds(1), async |sim| {
        let (cluster, leader) = Cluster::formed(&sim).await;
        let (n, replica, term) = ((leader + 1) % 3, cluster.replica(leader), cluster.status(leader).term);
        for value in [2, 3] {
            replica.remove(&address(n)).await.unwrap();
            cluster.push(value).await;
            cluster.until_waiting(n, "removed").await;
            if value == 2 {
                cluster.kill(n)
            } else {
                cluster.wipe(n).await
            }
            cluster.start(n, of_three()).await;
            cluster.wait(secs(8)).await;
            assert_eq!((replica.status().members.len(), replica.status().term), (2, term));
            replica.add(&address(n)).await.unwrap();
            cluster.converge(&Vec::from_iter(1..=value)).await;
        }
    });
}

#[test]
fn leaders_remove_themselves_down_to_one() {
    simulate(seeds(2), async |sim| {
        let (cluster, mut leader) = Cluster::formed(&sim).await;
        for value in [2, 3] {
            cluster.replica(leader).remove(&address(leader)).await.unwrap();
            cluster.until_waiting(leader, "removed").await;
            let removed = sim.clock().now();
            leader = cluster.push(value).await;
            assert!(sim.clock().now() - removed < secs(1));
        }
        (0..3).for_each(|n| cluster.crash(n));
        cluster.start(leader, of_three()).await;
        cluster.push(4).await;
        cluster.converge(&[1, 2, 3, 4]).await;
    });
}

#[test]
fn refuses_to_lose_the_quorum() {
    simulate(seeds(1), async |sim| {
        let (cluster, leader) = Cluster::formed(&sim).await;
        let (replica, down) = (cluster.replica(leader), (leader + 1) % 3);
        cluster.crash(down);
        assert_mentions(replica.remove(&address((leader + 2) % 3)).await, "quorum of 2");
        assert_mentions(replica.remove(&address(7)).await, "not a member");
        replica.remove(&address(down)).await.unwrap();
        cluster.healthy(2).await;
    });
}
