//! Graceful shutdown delivers earlier messages, even if links break meanwhile.

use super::*;
use crate::testing::{seeds, simulate};

/// The notes in a node's notebook after one second.
async fn noted(sim: &Sim, node: &Node) -> Vec<u64> {
    sim.clock().advance(secs(1)).await;
    notes(&node.find("notebook").unwrap()).await
}

#[test]
fn last_words_arrive_though_the_good_bye_overtakes_them() {
    simulate(seeds(100), async |sim| {
        let (a, b) = two(&sim).await;
        let there = notebook(&b, &a).await;
        sim.network().delay(millis(1)..=millis(50));
        there.tell(Word::Note(1)).unwrap();
        let began = sim.clock().now();
        a.shut_down(SOON).await;
        assert!(sim.clock().now() - began < millis(250), "it waits for nothing but one round trip");
        assert_eq!(noted(&sim, &b).await, [1]);
        assert_eq!(a.dead_letters().total(), 0, "and it knows that they did");
    });
}

#[test]
fn last_words_arrive_though_they_are_the_first() {
    simulate(seeds(50), async |sim| {
        let (a, b) = two(&sim).await;
        let here = b.spawn::<Notebook>("notebook", ()).await.unwrap();
        a.pid::<Word>(&here.address()).tell(Word::Note(1)).unwrap();
        a.shut_down(SOON).await;
        assert_eq!(noted(&sim, &b).await, [1]);
    });
}

#[test]
fn last_words_arrive_over_the_next_link_whichever_side_dials_it() {
    let report = simulate(seeds(200), async |sim| {
        let (a, b) = two(&sim).await;
        let (a, b) = if sim.random().below(2) == 0 { (a, b) } else { (b, a) };
        let (there, back) = (notebook(&b, &a).await, notebook(&a, &b).await);
        sim.network().delay(millis(1)..=millis(20));
        // A pending message makes the surviving node dial too.
        back.tell(Word::Nothing).unwrap();
        (0..3).for_each(|n| there.tell(Word::Note(n)).unwrap());
        let breaks = async {
            sim.clock().advance(sim.random().duration(millis(10))).await;
            sim.network().break_between(&a, &b);
        };
        futures_util::future::join(a.shut_down(SOON), breaks).await;
        assert_eq!(noted(&sim, &b).await, [0, 1, 2]);
    });
    report.faults.expect_some();
}

#[test]
fn a_node_that_ends_waits_briefly_for_one_that_is_cut_off_and_not_at_all_if_that_is_old_news() {
    for (tried_for, waits_max) in [(secs(0), millis(2200)), (secs(3), millis(200))] {
        let report = simulate(seeds(10), async |sim| {
            let (a, b) = two(&sim).await;
            let here = b.spawn::<Notebook>("notebook", ()).await.unwrap();
            sim.network().cut_between(&a, &b);
            a.pid::<Word>(&here.address()).tell(Word::Note(1)).unwrap();
            sim.clock().advance(tried_for).await;
            let began = sim.clock().now();
            a.shut_down(SOON).await;
            assert!(sim.clock().now() - began < waits_max, "{:?}", sim.clock().now() - began);
        });
        report.faults.expect_some();
    }
}

#[test]
fn a_link_that_comes_up_during_shutdown_does_not_delay_it() {
    let report = simulate(seeds(100), async |sim| {
        let (a, b) = two(&sim).await;
        let here = notebook(&a, &b).await.address();
        sim.network().delay(millis(1)..=millis(20));
        let began = sim.clock().now();
        // The new incarnation's hello ends the association, which discards the queued Bye.
        sim.crash(&b);
        let returns = async {
            sim.clock().advance(millis(10)).await;
            sim.restart(&b).await.pid::<Word>(&here).tell(Word::Nothing).unwrap();
        };
        futures_util::future::join(a.shut_down(SOON), returns).await;
        assert!(sim.clock().now() - began < secs(1), "{:?}", sim.clock().now() - began);
    });
    report.faults.expect_some();
}
