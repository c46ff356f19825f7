//! Groups of one.

use libprocess::time::hours;

use super::*;
use crate::MAX_COMMAND_BYTES;

#[test]
fn leads_at_once_and_idles() {
    let steps = |idle| {
        let report = simulate(Seeds::of([1]), async |sim| {
            let node = sim.node(&address(0)).override_capacity(1).start().await;
            let replica = start(&node, Config::new()).await;
            assert!(replica.status().leading && sim.clock().now() < millis(1));
            assert!(join_all((0..20).map(|n| replica.propose(Edit::Push(n)))).await.iter().all(Result::is_ok));
            sim.clock().advance(idle).await;
            replica.barrier().await.unwrap();
            assert_eq!(replica.propose(Edit::Push(0)).await, Ok(21));
            assert_mentions(replica.remove(&address(0)).await, "only voter");
            assert_mentions(replica.transfer(None).await, "no other voter");
        });
        report.steps
    };
    assert_eq!(steps(hours(1)), steps(hours(100)));
}

#[test]
fn survives_actor_restarts() {
    simulate(seeds(2), async |sim| {
        for (n, config) in [Config::new(), on_disk()].into_iter().enumerate() {
            let node = sim.node(&address(n)).start().await;
            let replica = start(&node, config.snapshot_every(3).seed(seed(&[9]))).await;
            for round in 0..4 {
                assert_eq!(replica.propose(Edit::Push(round)).await, Ok(round as usize + 2));
                let mut seen = replica.status();
                let term = seen.term;
                sim.panic(&replica.pid(), "injected");
                assert_eq!(replica.barrier().await, Err(Error::NotLeader));
                while !seen.leading || seen.term == term {
                    seen = replica.leadership_changed(&seen).await;
                }
            }
            assert_eq!(values(&replica), [9, 0, 1, 2, 3]);
        }
    });
}

#[test]
fn enforces_limits() {
    simulate(Seeds::of([1]), async |sim| {
        let node = sim.node(&address(0)).start().await;
        for (config, words) in [
            (Config::new().peers(vec!["no-port".into()]), "no-port"),
            (Config::new().peers(vec![address(0), address(0)]), "listed twice"),
            (Config::new().election_timeout(Duration::ZERO), "out of range"),
            (Config::new().seed(vec![1]), "too short"),
        ] {
            assert_mentions(start_as::<List>(&node, config).await, words);
        }
        let replica = start(&node, Config::new()).await;
        assert_mentions(replica.propose(Edit::Pad(vec![0; MAX_COMMAND_BYTES].into())).await, "the limit is");
        let results = join_all((0..17).map(|_| replica.propose(Edit::Pad(vec![0; MAX_COMMAND_BYTES - 12].into())))).await;
        assert_eq!(results.into_iter().filter_map(Result::err).collect::<Vec<_>>(), [Error::Busy]);
        assert_eq!(replica.propose(Edit::Push(1)).await, Ok(1));
    });
}
