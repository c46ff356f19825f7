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

/// Stops a node, and puts its files on the disk of another one, which is stopped too.
async fn copy_directory(cluster: &Cluster, from: usize, to: usize) {
    cluster.kill(from);
    let (source, target) = (cluster.boot(from).await.disk(), cluster.boot(to).await.disk());
    target.create_dir_all(Path::new("/raft")).await.unwrap();
    for file in ["/raft/log", "/raft/wal", "/raft/snapshot"].map(Path::new) {
        target.write_atomic(file, source.read(file).await.unwrap()).await.unwrap();
    }
    cluster.kill(from);
    cluster.kill(to);
}

#[test]
fn moved_member_keeps_its_id() {
    simulate(seeds(3), async |sim| {
        let (cluster, leader) = Cluster::formed(&sim).await;
        let (replica, old, other) = (cluster.replica(leader), (leader + 1) % 3, (leader + 2) % 3);
        let id = replica.status().members[old].id;
        let (from, to) = (address(old), address(3));
        copy_directory(&cluster, old, 3).await;
        assert_mentions(replica.move_member(&from, &to).await, "cannot reach");
        cluster.start(old, of_three()).await;
        cluster.start(3, of_three()).await;
        cluster.wait(secs(5)).await;
        assert_mentions(replica.move_member(&from, &to).await, "copies of one directory");
        cluster.kill(old);
        assert_mentions(replica.move_member(&address(other), &to).await, "does not have the data");
        assert_mentions(replica.move_member(&from, &address(other)).await, "is the address of the member");
        assert_mentions(replica.move_member(&address(7), &to).await, "not a member");
        assert_mentions(replica.add(&to).await, "new address instead");

        replica.move_member(&from, &to).await.unwrap();
        cluster.healthy(3).await;
        assert!(replica.status().members.iter().any(|member| member.id == id && member.address == to));
        // The quorum now needs the moved member.
        cluster.kill(other);
        cluster.push(2).await;
        cluster.converge(&[1, 2]).await;
    });
}

#[test]
fn two_of_three_move_at_once() {
    simulate(seeds(3), async |sim| {
        let (cluster, _) = Cluster::formed(&sim).await;
        // The third member cannot reach the moved ones, so one of them must win. That needs a log as long as the third's,
        // which it would not be if the third were elected between the two stops.
        cluster.wait(secs(5)).await;
        cluster.kill(0);
        cluster.kill(1);
        for old in [0, 1] {
            copy_directory(&cluster, old, old + 3).await;
        }
        join_all([3, 4].map(|n| cluster.start(n, of_three()))).await;
        cluster.wait(secs(10)).await;
        for old in [0, 1] {
            cluster.replica(cluster.leader().await).move_member(&address(old), &address(old + 3)).await.unwrap();
        }
        cluster.healthy(3).await;
        cluster.push(2).await;
        cluster.converge(&[1, 2]).await;
    });
}
