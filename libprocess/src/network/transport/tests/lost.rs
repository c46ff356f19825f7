//! Loss of a peer: unacknowledged messages become dead letters, and its messages arrive before the exit notices.

use super::*;
use crate::testing::{seeds, simulate};

#[test]
fn what_a_lost_node_has_not_confirmed_becomes_dead_letters_one_for_each_message() {
    let report = simulate(seeds(20), async |sim| {
        let (a, b) = two(&sim).await;
        let there = notebook(&b, &a).await;
        let to = |name| a.pid::<Word>(&at(name, &b).parse().unwrap());
        there.tell(Word::Bytes(vec![0; 200_000])).unwrap();
        there.send(Word::Note(0)).await.unwrap();
        sim.clock().advance(secs(3)).await;
        sim.network().cut_between(&a, &b);
        let part = Part { words: |count| (0..count).map(Word::Note).collect(), fails: false };
        a.spawn::<Talker>("talker", part).await.unwrap().tell(Word::Tell { whom: there, note: 5 }).unwrap();
        for (name, bytes) in [("cut", 140_000), ("half-cut", 1_000_000), ("not-admitted", 2_000_000), ("unwritten", 1)] {
            sim.settle().await;
            to(name).tell(Word::Bytes(vec![0; bytes])).unwrap();
        }
        sim.clock().advance(secs(15)).await;

        let lost = [("cut", 1), ("half-cut", 1), ("not-admitted", 1), ("notebook", 5), ("unwritten", 1)];
        assert_eq!(a.dead_letters().by_receiver(), lost.map(|(name, count)| (at(name, &b), count)));
        assert_eq!(metric(&a, "transport/messages_lost"), 9.0);
        let samples = a.dead_letters().samples();
        let of = |name| samples.iter().find(|letter| letter.to == at(name, &b)).expect("one is kept of each receiver");
        assert_eq!((&*of("notebook").from, &*of("cut").message), ("talker", "test.word (140012 bytes to another node)"));
        assert_eq!(of("cut").why, "failed: not confirmed by its node, which was silent for too long");
    });
    report.faults.expect_some();
}

#[test]
fn what_a_node_got_before_it_ended_in_order_is_no_dead_letter() {
    simulate(seeds(20), async |sim| {
        let (a, b) = two(&sim).await;
        let there = notebook(&b, &a).await;
        there.tell(Word::Note(1)).unwrap();
        assert_eq!(notes(&there).await, [1]);
        b.shut_down(SOON).await;
        sim.clock().advance(secs(15)).await;
        assert_eq!((a.dead_letters().total(), metric(&a, "transport/messages_lost")), (0, 0.0));
    });
}

#[test]
fn what_is_told_to_an_address_that_is_not_the_nodes_own_is_a_dead_letter_that_names_the_right_one() {
    simulate(seeds(5), async |sim| {
        let (a, b) = two(&sim).await;
        sim.network().net.float(SocketAddr::from(([10, 0, 0, 9], 1)), b.address());
        a.pid::<Word>(&"notebook@10.0.0.9:1".parse().unwrap()).tell(Word::Note(1)).unwrap();
        sim.clock().advance(secs(1)).await;
        let letters = a.dead_letters().samples();
        assert!(matches!(&letters[..], [letter] if letter.why.contains("advertises 10.0.0.2:1")), "{letters:?}");
    });
}

#[test]
fn the_loss_of_a_node_is_told_after_what_came_from_it_and_waits_for_capacity() {
    let part = Part { words: |count| (0..count).map(Word::Note).collect(), fails: false };
    simulate(seeds(20), async |sim| {
        let (a, b) = two(&sim).await;
        let listener = a.spawn::<Listener>("listener", ()).capacity(2).await.unwrap();
        let talker = b.spawn::<Talker>("talker", part).await.unwrap();
        let heard = listener.ask(|reply| Heard::Watch(a.pid(&talker.address()), reply), secs(60));
        sim.clock().advance(secs(1)).await;
        assert!(a.suspend(&listener, true));
        talker.tell(Word::Tell { whom: b.pid(&listener.address()), note: 20 }).unwrap();
        sim.clock().advance(secs(1)).await;
        sim.kill(&b);
        sim.clock().advance(secs(15)).await;
        assert!(a.suspend(&listener, false));
        assert_eq!(heard.await, Ok(((0..20).collect(), Exit::NodeLost)));
    });
}
