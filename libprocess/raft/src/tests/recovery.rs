//! Reading the directory of a stopped replica.

use super::*;
use crate::recover;

#[test]
fn recovers_the_snapshot_and_the_whole_log() {
    simulate(seeds(3).quick(1), async |sim| {
        let (cluster, leader) = Cluster::formed(&sim).await;
        for value in 2..=25 {
            cluster.push(value).await;
        }
        let expected = Vec::from_iter(1..=25);
        cluster.converge(&expected).await;
        let directory = Path::new("/raft");
        assert_mentions(recover::<List>(&cluster.node(leader), directory).await.err(), "in use");
        let applied = cluster.status(leader).applied;
        // No disk says yet that the last entry is committed.
        (0..3).for_each(|n| cluster.kill(n));
        for n in 0..3 {
            let recovered = recover::<List>(&cluster.boot(n).await, directory).await.unwrap().unwrap();
            assert_eq!(recovered.state.values, expected);
            assert_eq!(recovered.members, Vec::from_iter((0..3).map(address)));
            assert_eq!(recovered.last_entry.1, applied);
            cluster.kill(n);
        }

        // Reading has changed nothing.
        join_all((0..3).map(|n| cluster.start(n, of_three()))).await;
        cluster.converge(&expected).await;
        assert!(recover::<List>(&cluster.node(0), Path::new("/other")).await.unwrap().is_none());
        assert!(!cluster.node(0).disk().exists(Path::new("/other")).await.unwrap());
    });
}
