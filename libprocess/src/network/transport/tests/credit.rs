//! Flow control: a stalled remote receiver uses little memory, and blocks no other receiver.

use std::{
    future::Future,
    pin::pin,
    sync::Arc,
    task::{Context as TaskContext, Wake, Waker},
};

use serde::{Deserializer, Serializer};

use super::*;
use crate::{
    ConnectionInfo,
    network::transport::credit::{WINDOW_FIRST, WINDOW_MAX},
    testing::{Sim, seeds, simulate},
};

fn connection(node: &Node) -> ConnectionInfo {
    node.connections().into_iter().next().expect("there is a connection")
}

/// Sends until `tell` fails, and returns the number of messages sent.
fn fill(to: &Pid<Word>, bytes: usize) -> usize {
    (0..100_000).take_while(|_| to.tell(Word::Bytes(vec![0; bytes])).is_ok()).count()
}

#[test]
fn a_remote_tell_knows_at_once_that_the_receiver_is_full() {
    simulate(seeds(50), async |sim| {
        let (a, b) = two(&sim).await;
        let there = notebook(&b, &a).await;
        let here = b.connect::<Word>(at("notebook", &b)).await.unwrap();
        assert!(b.suspend(&here, true));
        let bytes = 1 + sim.random().below(20_000) as usize;
        let mut taken = fill(&there, bytes);
        // The outbox also holds the type's layout, so it can be full just before the credit is used up.
        sim.settle().await;
        taken += fill(&there, bytes);
        assert!(taken * bytes <= WINDOW_FIRST + bytes, "{taken} messages of {bytes} bytes");
        assert!(matches!(there.tell(Word::Note(1)), Err(TellError::Full(Word::Note(1)))), "and the message comes back");
        sim.clock().advance(secs(5)).await;
        assert!(matches!(there.tell(Word::Note(1)), Err(TellError::Full(_))), "time alone makes no room");
        assert!(b.suspend(&here, false));
        sim.clock().advance(millis(20)).await;
        there.tell(Word::Note(1)).unwrap();
        assert_eq!(notes(&there).await.len(), taken + 1);
    });
}

/// Sends one message of the requested size.
const ONE_LARGE: Part = Part { words: |bytes| vec![Word::Bytes(vec![0; bytes as usize])], fails: false };

/// Makes `senders` actors send one large message each.
async fn send_large(sim: &Sim, from: &Node, to: &Pid<Word>, senders: usize, bytes: u64) {
    for n in 0..senders {
        let talker = from.spawn::<Talker>(format!("talker-{n}"), ONE_LARGE).await.unwrap();
        talker.tell(Word::Tell { whom: to.clone(), note: bytes }).unwrap();
    }
    sim.settle().await;
}

#[test]
fn small_messages_pass_large_ones_of_others_to_the_same_receiver() {
    simulate(seeds(30), async |sim| {
        let (a, b) = two(&sim).await;
        let there = notebook(&b, &a).await;
        sim.network().delay(millis(5)..=millis(5));
        let (senders, bytes) = (1 + sim.random().below(4) as usize, 700_000 + sim.random().below(300_000));
        send_large(&sim, &a, &there, senders, bytes).await;
        (0..100).for_each(|n| there.tell(Word::Note(n)).expect("large ones of others make nobody full"));
        sim.clock().advance(secs(2)).await;
        assert_eq!(notes(&there).await, [(0..100).collect(), vec![bytes; senders]].concat());
        sim.clock().advance(secs(1)).await;
        let (left, given) = capacity(&a, &b);
        assert_eq!(left, given, "both sides agree");
    });
}

#[test]
fn what_passes_large_messages_to_a_stopped_receiver_is_bounded() {
    for senders in [1, 30] {
        simulate(seeds(3), async |sim| {
            let (a, b) = two(&sim).await;
            let (there, here) = (notebook(&b, &a).await, b.find::<Word>("notebook").unwrap());
            assert!(b.suspend(&here, true));
            send_large(&sim, &a, &there, senders, 500_000).await;
            let mut small = 0;
            for _ in 0..5 {
                sim.clock().advance(secs(1)).await;
                small += fill(&there, 1000);
            }
            let taken = metric(&a, "transport/messages_sent") as usize;
            assert!(small * 1000 <= WINDOW_FIRST && taken - small <= 9, "{small} small ones of {taken}");
            assert!(b.suspend(&here, false));
            sim.clock().advance(secs(2)).await;
            assert_eq!(notes(&there).await.len(), small + senders);
        });
    }
}

#[test]
fn tasks_that_gave_up_waiting_for_a_receiver_are_forgotten() {
    struct Task(#[expect(dead_code, reason = "counts who holds it")] Arc<()>);
    #[expect(clippy::manual_noop_waker, reason = "the test counts its references")]
    impl Wake for Task {
        fn wake(self: Arc<Self>) {}
    }
    simulate(seeds(3), async |sim| {
        let (a, b) = two(&sim).await;
        let there = notebook(&b, &a).await;
        let here = b.connect::<Word>(at("notebook", &b)).await.unwrap();
        assert!(b.suspend(&here, true));
        fill(&there, 8000);
        let tasks = Arc::new(());
        for _ in 0..20 {
            for _ in 0..50 {
                let waker = Waker::from(Arc::new(Task(tasks.clone())));
                assert!(pin!(there.send(Word::Note(1))).poll(&mut TaskContext::from_waker(&waker)).is_pending());
            }
            sim.clock().advance(secs(1)).await;
        }
        let held = Arc::strong_count(&tasks) - 1;
        assert!(held <= 200, "{held} of 1000 tasks are held that all gave up");
    });
}

#[test]
fn a_stopped_receiver_stops_nobody_else_on_its_connection() {
    simulate(seeds(50), async |sim| {
        let (a, b) = two(&sim).await;
        let stopped = notebook(&b, &a).await;
        let here = b.connect::<Word>(at("notebook", &b)).await.unwrap();
        b.spawn::<Notebook>("other", ()).await.unwrap();
        let other = a.connect::<Word>(at("other", &b)).await.unwrap();
        assert!(b.suspend(&here, true));
        let waiting = fill(&stopped, 8000) as u64;
        let sender = stopped.clone();
        a.spawn_future(async move {
            for n in 0..200 {
                sender.send(Word::Note(n)).await.unwrap();
            }
        });
        let begun = sim.clock().now();
        for n in 0..2000 {
            other.send(Word::Note(n)).await.unwrap();
        }
        assert_eq!(notes(&other).await.len(), 2000);
        assert!(sim.clock().now() - begun < secs(1), "{:?}", sim.clock().now() - begun);
        let seen = connection(&a);
        let left = |name: &str| seen.credit.iter().find(|capacity| capacity.to == name).map(|capacity| capacity.left);
        assert!(left("notebook").is_some_and(|left| left <= 0) && left("other").is_some_and(|left| left > 0), "{seen:?}");
        assert!(b.suspend(&here, false));
        sim.clock().advance(secs(1)).await;
        let noted = notes(&stopped).await;
        assert!(noted[waiting as usize..].iter().copied().eq(0..200), "in order: {noted:?}");
    });
}

#[test]
fn a_window_grows_while_its_receiver_keeps_up_and_is_seen() {
    simulate(seeds(10).quick(3), async |sim| {
        let (a, b) = two(&sim).await;
        let there = notebook(&b, &a).await;
        for _ in 0..400 {
            there.send(Word::Bytes(vec![0; 40_000])).await.unwrap();
        }
        assert_eq!(notes(&there).await.len(), 400);
        let (from, to) = (connection(&a), connection(&b));
        let window = to.windows.iter().find(|window| window.to == "notebook").unwrap();
        assert!(window.window > 4 * WINDOW_FIRST && window.window <= WINDOW_MAX, "{to:?}");
        assert!(from.linked && from.dialled && !to.dialled && from.bytes_out > 16_000_000, "{from:?}");
        assert!(to.bytes_in > 16_000_000 && to.messages_received > 400 && from.rtt > Some(0.0));
        sim.clock().advance(secs(3)).await;
        let from = connection(&a);
        assert_eq!((from.frames_queued, from.messages_lost), (0, 0), "all is acknowledged with the heart-beats");
    });
}

#[test]
fn what_a_peer_does_not_have_yet_is_seen_while_it_is_cut_off() {
    simulate(seeds(10).quick(3), async |sim| {
        let (a, b) = two(&sim).await;
        let there = notebook(&b, &a).await;
        sim.network().cut_between(&a, &b);
        (0..100).for_each(|n| there.tell(Word::Note(n)).unwrap());
        sim.clock().advance(secs(2)).await;
        let cut = connection(&a);
        assert!(cut.frames_queued >= 100 && cut.bytes_queued >= 100 * size_of::<u64>(), "{cut:?}");
        sim.network().heal();
        assert_eq!(notes(&there).await.len(), 100);
        sim.clock().advance(secs(3)).await;
        assert_eq!(connection(&a).frames_queued, 0);
    });
}

#[test]
fn a_window_that_is_not_used_for_a_while_gives_back_what_it_grew_by() {
    simulate(seeds(10).quick(3), async |sim| {
        let (a, b) = two(&sim).await;
        let there = notebook(&b, &a).await;
        for _ in 0..100 {
            there.send(Word::Bytes(vec![0; 40_000])).await.unwrap();
        }
        sim.clock().advance(secs(1)).await;
        assert!(metric(&b, "transport/credit_promised") > 2.0 * WINDOW_FIRST as f64);
        sim.clock().advance(secs(30)).await;
        let promised = metric(&b, "transport/credit_promised");
        assert!(promised < 1.4 * WINDOW_FIRST as f64, "{promised}: but for what is too little to be given back");
        let (left, given) = capacity(&a, &b);
        assert_eq!(left, given, "both sides agree");
        there.send(Word::Note(1)).await.unwrap();
        assert_eq!(notes(&there).await.len(), 101);
    });
}

#[test]
fn credit_is_neither_lost_nor_doubled_by_links_that_break() {
    let report = simulate(seeds(100).quick(15), async |sim| {
        let (a, b) = two(&sim).await;
        let there = notebook(&b, &a).await;
        let sends = async {
            for n in 0..300 {
                there.send(Word::Bytes(vec![0; 1 + n])).await.unwrap();
                there.send(Word::Bytes(vec![0; 3000])).await.unwrap();
            }
        };
        let breaks = async {
            for _ in 0..10 {
                sim.clock().advance(sim.random().duration(millis(30))).await;
                sim.network().break_between(&a, &b);
            }
        };
        futures_util::future::join(sends, breaks).await;
        assert_eq!(notes(&there).await.len(), 600);
        sim.clock().advance(secs(3)).await;
        let (left, given) = capacity(&a, &b);
        assert_eq!(left, given, "both sides agree");
    });
    report.faults.expect_some();
}

/// The credit for the notebook, as the sender and the receiver see it.
fn capacity(from: &Node, to: &Node) -> (i64, i64) {
    let (from, to) = (connection(from), connection(to));
    let left = from.credit.iter().find(|capacity| capacity.to == "notebook").unwrap().left;
    let window = to.windows.iter().find(|window| window.to == "notebook").unwrap();
    (left, window.window as i64 - window.held as i64)
}

#[test]
fn a_stopped_receiver_stays_full_however_many_channels_to_others_are_opened_and_closed() {
    let report = simulate(seeds(4).quick(2), async |sim| {
        let (a, b) = two(&sim).await;
        let there = notebook(&b, &a).await;
        let here = b.connect::<Word>(at("notebook", &b)).await.unwrap();
        assert!(b.suspend(&here, true));
        let taken = fill(&there, 8000);
        for _ in 0..3 {
            // Each name needs its own channel, which exceeds the channel limit.
            for n in 0..17_000 {
                let nobody = a.pid::<Word>(&at(&format!("nobody-{n}"), &b).parse().unwrap());
                nobody.send(Word::Nothing).await.unwrap();
                if sim.random().below(8_000) == 0 {
                    sim.network().break_between(&a, &b);
                }
            }
            sim.clock().advance(secs(1)).await;
            assert!(matches!(there.tell(Word::Note(1)), Err(TellError::Full(_))));
        }
        assert!(b.suspend(&here, false));
        sim.clock().advance(secs(1)).await;
        assert_eq!(notes(&there).await.len(), taken);
        sim.clock().advance(secs(1)).await;
        let (left, given) = capacity(&a, &b);
        assert_eq!(left, given, "and both sides agree");
        assert!(connection(&a).credit.len() < 40_000, "those who hold nothing are forgotten");
    });
    report.faults.expect_some();
}

#[test]
fn channels_to_those_who_are_gone_are_closed_while_much_is_sent_and_nothing_of_it_is_lost() {
    const GONE: u64 = 400;
    const NOTES: u64 = 5_000;
    simulate(seeds(2).quick(1), async |sim| {
        let (a, b) = two(&sim).await;
        let there = notebook(&b, &a).await;
        for n in 0..GONE {
            let gone = a.pid::<Word>(&at(&format!("gone-{n}"), &b).parse().unwrap());
            gone.send(Word::Nothing).await.unwrap();
            for note in n * NOTES..(n + 1) * NOTES {
                there.send(Word::Note(note)).await.unwrap();
            }
            if sim.random().below(100) == 0 {
                sim.network().break_between(&a, &b);
            }
        }
        let open = connection(&b).windows.len();
        assert!(open < 300, "{open} receivers are known by channels of theirs");
        assert!(notes(&there).await.into_iter().eq(0..GONE * NOTES));
    });
}

#[test]
fn a_stopped_receiver_stays_full_when_its_node_is_lost_and_found_again() {
    let report = simulate(seeds(20), async |sim| {
        let (a, b) = two(&sim).await;
        let there = notebook(&b, &a).await;
        let here = b.connect::<Word>(at("notebook", &b)).await.unwrap();
        assert!(b.suspend(&here, true));
        let taken = fill(&there, 8000);
        sim.clock().advance(secs(1)).await;
        for _ in 0..5 {
            sim.network().cut_between(&a, &b);
            sim.clock().advance(secs(15)).await;
            sim.network().heal_between(&a, &b);
            let more = fill(&there, 8000);
            sim.clock().advance(secs(5)).await;
            assert_eq!((more, fill(&there, 8000)), (1, 0), "one by which its node learns what it has to give");
        }
        assert!(b.suspend(&here, false));
        sim.clock().advance(secs(1)).await;
        assert_eq!(notes(&there).await.len(), taken + 5);
        for _ in 0..100 {
            there.send(Word::Bytes(vec![0; 8000])).await.unwrap();
        }
        sim.clock().advance(secs(1)).await;
        let (left, given) = capacity(&a, &b);
        assert_eq!(left, given, "both sides agree");
    });
    report.faults.expect_some();
}

#[test]
fn whoever_got_an_answer_has_capacity_for_the_next_question() {
    /// Replies with the text's length.
    struct Measure;
    impl Actor for Measure {
        type Args = ();
        type Message = Word;
        async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
            ctx.accept_remote();
            Ok(Measure)
        }
        async fn handle(&mut self, word: Word, _ctx: &mut Context<Self>) -> Result<(), Exit> {
            if let Word::Echo { text, reply } = word {
                reply.send(text.len().to_string());
            }
            Ok(())
        }
    }
    simulate(seeds(50), async |sim| {
        let (a, b) = two(&sim).await;
        b.spawn::<Measure>("measure", ()).await.unwrap();
        let there = a.connect::<Word>(at("measure", &b)).await.unwrap();
        for _ in 0..5 {
            let bytes = 100_000 + sim.random().below(700_000) as usize;
            let answer = there.ask(|reply| Word::Echo { text: "x".repeat(bytes), reply }, secs(5)).await;
            assert_eq!(answer, Ok(bytes.to_string()));
        }
    });
}

/// Encodes like a 1 MB [`Word`]. Serialising it sends another, to simulate concurrent senders.
#[derive(Debug)]
struct AtOnce {
    whom: Pid<AtOnce>,
    more: usize,
}

impl Serialize for AtOnce {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if let Some(more) = self.more.checked_sub(1) {
            self.whom.tell(AtOnce { whom: self.whom.clone(), more }).unwrap();
        }
        Word::Bytes(vec![0; 1_000_000]).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for AtOnce {
    fn deserialize<D: Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
        Err(serde::de::Error::custom("it is read as a word"))
    }
}

impl Wire for AtOnce {
    const NAME: &'static str = Word::NAME;
    const VERSION: u16 = Word::VERSION;
}

#[test]
fn however_many_send_large_messages_at_once_their_node_sends_no_more_than_it_has_credit_for() {
    const MANY: usize = 16;
    simulate(seeds(10).quick(3), async |sim| {
        let (a, b) = two(&sim).await;
        let there = notebook(&b, &a).await;
        let here = b.connect::<Word>(at("notebook", &b)).await.unwrap();
        assert!(b.suspend(&here, true));
        let whom = a.pid::<AtOnce>(&there.address());
        whom.tell(AtOnce { whom: whom.clone(), more: MANY - 1 }).unwrap();
        sim.clock().advance(secs(1)).await;
        let to = connection(&b);
        let held = to.windows.iter().find(|window| window.to == "notebook").unwrap().held;
        assert!((1 << 20..4 << 20).contains(&held), "{held} bytes of {MANY} messages");
        assert!(matches!(there.tell(Word::Note(1)), Err(TellError::Full(_))));
        assert!(b.suspend(&here, false));
        there.send(Word::Note(1)).await.unwrap();
        let noted = notes(&there).await;
        assert!(noted.len() == MANY + 1 && noted.ends_with(&[1_000_000, 1]), "{noted:?}");
        assert_eq!(metric(&a, "transport/messages_lost"), 0.0);
    });
}

/// Sends to nonexistent actors, one channel each, until no channel can be opened.
async fn crowd(sim: &Sim, from: &Node, to: &Node) -> usize {
    for n in 0..140_000 {
        let nobody = from.pid::<Word>(&at(&format!("nobody-{n}"), to).parse().unwrap());
        if nobody.tell(Word::Nothing).is_err() {
            // A full send buffer drains soon, so retry.
            sim.clock().advance(millis(50)).await;
            if nobody.tell(Word::Nothing).is_err() {
                return n;
            }
        }
    }
    panic!("there was one for each");
}

#[test]
fn new_pairs_wait_while_a_large_message_that_waits_keeps_very_many_channels_open() {
    simulate(seeds(4).quick(1), async |sim| {
        let (a, b) = two(&sim).await;
        let there = notebook(&b, &a).await;
        let here = b.connect::<Word>(at("notebook", &b)).await.unwrap();
        let other = b.spawn::<Notebook>("other", ()).await.unwrap();
        assert!(b.suspend(&here, true));
        // The second one begins when the first is handled.
        for _ in 0..2 {
            there.tell(Word::Bytes(vec![0; 3 << 19])).unwrap();
            sim.clock().advance(secs(1)).await;
        }
        let opened = crowd(&sim, &a, &b).await;
        assert!(opened > 40_000, "{opened}");
        there.tell(Word::Note(1)).expect("whoever has a channel goes on");
        let late = a.pid::<Word>(&other.address());
        a.spawn_future(async move { late.send(Word::Note(2)).await.unwrap() });
        sim.clock().advance(secs(1)).await;
        assert_eq!(notes(&other).await, [0; 0]);
        assert!(b.suspend(&here, false));
        // Meanwhile all channels are closed, and this pair has another one behind its large message.
        for n in 3..60 {
            there.send(Word::Note(n)).await.unwrap();
            sim.clock().advance(sim.random().duration(millis(10))).await;
            if n.is_multiple_of(9) {
                a.core.transport().unwrap().break_links();
            }
        }
        sim.clock().advance(secs(30)).await;
        let expected: Vec<_> = [3 << 19, 3 << 19, 1].into_iter().chain(3..60).collect();
        assert_eq!((notes(&here).await, notes(&other).await), (expected, vec![2]));
        assert_eq!(metric(&a, "transport/messages_lost"), 0.0);
    });
}
