//! The member that a busy group's commits do not wait for.

use super::*;

/// Commits values one after another, and returns the longest time that one took.
async fn push_all(cluster: &Cluster, values: std::ops::Range<u64>) -> Duration {
    let mut longest = Duration::ZERO;
    for value in values {
        let start = cluster.sim.clock().now();
        cluster.push(value).await;
        longest = longest.max(cluster.sim.clock().now() - start);
    }
    longest
}

#[test]
fn spare_member_syncs_less_and_takes_over() {
    simulate(seeds(2), async |sim| {
        sim.network().delay(Duration::from_micros(100)..=Duration::from_micros(300));
        let cluster = Cluster::new(&sim);
        join_all((0..3).map(|n| cluster.start(n, of_three().snapshot_every(10_000)))).await;
        let leader = cluster.push(0).await;
        let followers = [(leader + 1) % 3, (leader + 2) % 3];
        let syncs = || followers.iter().map(|n| sim.disk(&cluster.node(*n)).syncs()).sum::<u64>();
        let before = syncs();
        push_all(&cluster, 1..200).await;
        assert!((199..320).contains(&(syncs() - before)), "{} syncs", syncs() - before);

        for (follower, first) in followers.into_iter().zip([200, 240]) {
            let disk = sim.disk(&cluster.node(follower));
            disk.stall(true);
            let longest = push_all(&cluster, first..first + 20).await;
            assert!(longest < millis(60), "{longest:?}");
            disk.stall(false);
            push_all(&cluster, first + 20..first + 40).await;
        }
        cluster.converge(&Vec::from_iter(0..280)).await;
    });
}
