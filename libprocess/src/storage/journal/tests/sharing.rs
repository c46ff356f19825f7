//! The cost of many actors sharing one journal.

use super::*;

#[test]
fn many_actors_that_persist_at_once_share_very_few_syncs() {
    simulate(seeds(10), async |sim| {
        // The default segments are large enough that no history is compacted.
        let running = sim.node("10.0.0.1:5050").start().await;
        running.open_journal("journal").await.unwrap();
        let mut accounts = Vec::new();
        for n in 0..60 {
            accounts.push(running.spawn::<Account>(format!("account-{n}"), ()).await.unwrap());
        }
        let before = sim.disk(&running).syncs();
        let totals = futures_util::future::join_all(accounts.iter().map(|account| deposit(account, 1))).await;
        assert_eq!(totals, [1; 60]);
        // The first write gets its own sync, since no other is queued yet.
        let syncs = sim.disk(&running).syncs() - before;
        assert!((1..=3).contains(&syncs), "{syncs} syncs");
    });
}

#[test]
fn actors_that_recover_at_once_share_one_look_at_each_segment() {
    simulate(seeds(10), async |sim| {
        let running = node(&sim).await;
        let names: Vec<String> = (0..40).map(|n| format!("account-{n}")).collect();
        for name in &names {
            let account = running.spawn::<Account>(name.as_str(), ()).await.unwrap();
            deposit(&account, name.len() as u64).await;
            deposit(&account, 1).await;
            running.stop(&account, secs(1)).await;
        }
        let (segments, before) = (segments(&running).await.len() as u64, sim.disk(&running).reads());
        assert!(segments > 1, "there is one segment only");
        let spawning = names.iter().map(|name| running.spawn::<Account>(name.as_str(), ()).into_future());
        for (name, account) in names.iter().zip(futures_util::future::join_all(spawning).await) {
            assert_eq!(look(&account.unwrap()).await.0, name.len() as u64 + 1);
        }
        // The first recovery gets its own read pass, since no other is queued yet.
        let reads = sim.disk(&running).reads() - before;
        assert!(reads <= 2 * segments, "{segments} segments were read {reads} times");
    });
}

#[test]
fn an_actor_recovers_while_others_never_stop_to_persist() {
    simulate(seeds(10), async |sim| {
        let node = node(&sim).await;
        let mut busy = Vec::new();
        for n in 0..3 {
            let account = node.spawn::<Account>(format!("busy-{n}"), ()).await.unwrap();
            // Each account has its next deposit queued before the previous one completes.
            busy.push((0..200).map(|_| account.ask(|reply| Ask::Deposit(1, reply), mins(10))).collect::<Vec<_>>());
        }
        let late = node.spawn::<Account>("late", ()).await.unwrap();
        assert_eq!(look(&late).await, (0, 0, String::new()));
        let unanswered = busy.iter_mut().flatten().count();
        assert_eq!(unanswered, 600);
        let (last, time) = (deposit(&late, 5).await, sim.clock().now());
        assert_eq!(last, 5);
        for answer in busy.into_iter().flatten() {
            answer.await.unwrap();
        }
        assert!(sim.clock().now() > time, "the others were still at work");
    });
}
