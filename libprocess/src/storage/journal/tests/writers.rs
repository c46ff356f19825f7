//! Only one node at a time writes a journal.

use super::*;

#[test]
fn a_journal_is_written_by_one_node_at_a_time() {
    simulate(seeds(3), async |sim| {
        let running = node(&sim).await;
        let second = async |node: &Node| node.spawn::<Journal>("second", place()).await;
        let why = second(&running).await.unwrap_err().to_string();
        assert!(why.contains("another node writes the journal"), "{why}");
        // A crash releases the lock.
        sim.crash(&running);
        let running = sim.restart(&running).await;
        second(&running).await.unwrap();
    });
}

#[test]
fn a_node_that_was_hurried_writes_over_nothing_of_the_next_one_in_its_process() {
    simulate(seeds(50), async |sim| {
        let (mut running, mut confirmed) = (node(&sim).await, 0);
        for _ in 0..6 {
            let account = running.spawn::<Account>("account", ()).await.unwrap();
            let (total, ..) = look(&account).await;
            assert!((confirmed..=confirmed + 1).contains(&total), "it has {total}, and {confirmed} was confirmed");
            confirmed = deposit(&account, 1).await;
            let (reply, _nobody_waits) = Reply::pair();
            account.tell(Ask::Deposit(1, reply)).unwrap();
            sim.clock().advance(sim.random().duration(millis(5))).await;
            running.shut_down(Duration::ZERO).await;
            running = sim.restart(&running).await;
            running.open_journal_at(place()).await.unwrap();
        }
    });
}

#[test]
fn nothing_is_confirmed_behind_what_somebody_else_wrote_to_the_journal() {
    simulate(seeds(10), async |sim| {
        let running = node(&sim).await;
        deposit(&running.spawn::<Account>("account", ()).await.unwrap(), 1).await;
        let running = again(&sim, &running).await;
        let other = running.disk().open_append(&folder::path(Path::new("journal"), 1), 0).await.unwrap();
        other.commit(vec![1]).await.unwrap();
        let account = running.spawn::<Account>("account", ()).await.unwrap();
        let answer = account.ask(|reply| Ask::Deposit(1, reply), secs(5)).await;
        assert!(answer.is_err(), "{answer:?}");
        let running = again(&sim, &running).await;
        let account = running.spawn::<Account>("account", ()).await.unwrap();
        assert_eq!(look(&account).await.0, 1);
    });
}
