//! Acknowledged events survive power cuts, failed syncs and full disks.

use super::*;

#[test]
fn what_was_confirmed_survives_power_cuts_at_any_moment() {
    let moves = AtomicU32::new(0);
    let report = simulate(seeds(150).quick(40), async |sim| {
        let mut running = node(&sim).await;
        let mut confirmed: BTreeMap<u32, u64> = BTreeMap::new();
        let mut asked: BTreeMap<u32, u64> = BTreeMap::new();
        for round in 0..6 {
            // The idle account's events must be moved to newer segments, so power cuts also hit moves.
            let idle = running.spawn::<Account>("idle", ()).await.unwrap();
            if round == 0 {
                idle.ask(|reply| Ask::Note("keep me".into(), reply), secs(5)).await.unwrap();
            }
            assert_eq!(look(&idle).await, (0, 0, "keep me".to_owned()), "in round {round}");
            let mut accounts = Vec::new();
            for n in 0..5 {
                let account = running.spawn::<Account>(format!("account-{n}"), ()).await.unwrap();
                let (total, deposits, _) = look(&account).await;
                let (least, most) = (confirmed.get(&n).copied().unwrap_or(0), asked.get(&n).copied().unwrap_or(0));
                assert!((least..=most).contains(&total), "account {n} has {total}, confirmed {least}, asked for {most}");
                // Paired deposits are atomic.
                assert_eq!(total, deposits, "half of a pair was kept");
                assert_eq!(total % 2, 0, "half of a pair was kept");
                confirmed.insert(n, total);
                asked.insert(n, total);
                accounts.push(account);
            }
            let until = sim.clock().now() + sim.random().duration(Duration::from_millis(120));
            let mut open = Vec::new();
            while sim.clock().now() < until {
                for (n, account) in (0..).zip(&accounts) {
                    if sim.random().below(3) > 0 {
                        let (reply, answer) = Reply::pair();
                        account.tell(Ask::Twice(1, reply)).unwrap();
                        *asked.entry(n).or_default() += 2;
                        open.push((n, answer));
                    }
                }
                sim.clock().advance(sim.random().duration(Duration::from_millis(8))).await;
                let mut still = Vec::new();
                for (n, mut answer) in open {
                    match std::pin::Pin::new(&mut answer).poll(&mut std::task::Context::from_waker(std::task::Waker::noop()))
                    {
                        std::task::Poll::Ready(Ok(total)) => {
                            let best = confirmed.entry(n).or_default();
                            *best = total.max(*best);
                        }
                        std::task::Poll::Ready(Err(error)) => panic!("{error}"),
                        std::task::Poll::Pending => still.push((n, answer)),
                    }
                }
                open = still;
            }
            running = again(&sim, &running).await;
        }
        moves.fetch_add(u32::from(!segments(&running).await.contains(&1)), Ordering::Relaxed);
    });
    let faults = report.faults.to_string();
    assert!(faults.contains("crashes") && faults.contains("writes torn by a crash"), "{faults}");
    // A single replayed seed need not cause a move.
    assert!(report.runs == 1 || moves.into_inner() > 0, "nothing was ever moved");
}

/// Uses accounts for six rounds while `trouble` injects disk faults, with a power cut or process exit between rounds. Every
/// state that an account reported must survive.
async fn keeps_what_it_said(sim: Sim, trouble: impl Fn(&DiskFaults, &Sim)) {
    const ACCOUNTS: usize = 3;
    let mut running = node(&sim).await;
    let (mut said, mut asked) = ([0; ACCOUNTS], [0; ACCOUNTS]);
    for _ in 0..6 {
        let mut accounts = Vec::new();
        for n in 0..ACCOUNTS {
            let account = running.spawn::<Account>(format!("account-{n}"), ()).await.unwrap();
            let (total, ..) = look(&account).await;
            let (least, most) = (said[n], asked[n]);
            assert!((least..=most).contains(&total), "account {n} has {total}, said {least}, was asked for {most}");
            (said[n], asked[n]) = (total, total);
            accounts.push(account);
        }
        let disk = sim.disk(&running);
        trouble(&disk, &sim);
        for _ in 0..sim.random().below(60) {
            let answers = accounts.iter().map(async |account| {
                let told = account.ask(|reply| Ask::Deposit(1, reply), secs(1)).await;
                // The account may briefly outlive a failed deposit.
                let looked = account.ask(Ask::Look, secs(1)).await;
                told.ok().max(looked.ok().map(|(total, ..)| total))
            });
            for (n, total) in futures_util::future::join_all(answers).await.into_iter().enumerate() {
                asked[n] += 1;
                said[n] = said[n].max(total.unwrap_or(0));
            }
        }
        disk.fail_syncs(0.0);
        disk.limit(None);
        running = if sim.random().below(2) == 0 {
            again(&sim, &running).await
        } else {
            sim.kill(&running);
            let running = sim.restart(&running).await;
            running.open_journal_at(place()).await.unwrap();
            running
        };
    }
}

#[test]
fn nothing_that_was_said_is_lost_when_syncs_fail() {
    let report = simulate(seeds(150).quick(40), async |sim| keeps_what_it_said(sim, |disk, _| disk.fail_syncs(0.05)).await);
    // A single replayed seed need not hit this fault.
    assert!(report.runs == 1 || report.faults.of("writes lost after a failed sync") > 0, "{}", report.faults);
}

#[test]
fn nothing_that_was_said_is_lost_when_the_disk_is_full_and_emptied_again() {
    simulate(seeds(150).quick(10), async |sim| {
        keeps_what_it_said(sim, |disk, sim| disk.limit(Some(sim.random().below(4 * SMALL)))).await;
    });
}
