//! Mailbox order, capacity and the control lane.

use std::{
    future::Future,
    pin::pin,
    sync::Arc,
    task::{Wake, Waker},
    time::Duration,
};

use libprocess::{
    prelude::*,
    testing::{Probe, Sim, seeds, simulate},
};

use crate::kit::*;

#[test]
fn order_holds_per_pair_and_nothing_is_lost_when_senders_wait_for_capacity() {
    simulate(seeds(100), async |sim| {
        let journal = Journal::default();
        let node = sim.node(NODE).start().await;
        let receiver = node.spawn::<Puppet>("receiver", Script::new(&journal)).capacity(3).await.unwrap();
        let (a, b) = (puppet(&node, "a", &journal).await, puppet(&node, "b", &journal).await);
        a.tell(Do::SendNotes(receiver.clone(), 50)).unwrap();
        b.tell(Do::SendNotes(receiver.clone(), 50)).unwrap();
        sim.settle().await;
        let mut notes = journal.of("receiver");
        assert_eq!(notes.len(), 101, "start and both series");
        // Both series count alike, so each value must come twice and never before its predecessor did.
        let mut seen = [0; 50];
        for note in notes.drain(1..) {
            let n: usize = note.parse().unwrap();
            assert!(n == 0 || seen[n - 1] > seen[n], "{n} overtook {}", n - 1);
            seen[n] += 1;
        }
        assert!(seen.iter().all(|count| *count == 2));
    });
}

#[test]
fn a_full_mailbox_gives_the_message_back_and_send_waits_for_capacity() {
    simulate(seeds(50), async |sim| {
        let journal = Journal::default();
        let node = sim.node(NODE).start().await;
        let slow = node.spawn::<Puppet>("slow", Script::new(&journal)).capacity(2).await.unwrap();
        let held = slow.ask(|reply| Do::Hold(secs(5), reply), mins(1));
        sim.settle().await;
        slow.tell(Do::Note(1)).unwrap();
        slow.tell(Do::Note(2)).unwrap();
        let Err(TellError::Full(Do::Note(3))) = slow.tell(Do::Note(3)) else { panic!("the third message must come back") };
        slow.send(Do::Note(3)).await.unwrap();
        assert_eq!(sim.clock().now(), secs(5), "send waits until the handler is done");
        held.await.unwrap();
        sim.settle().await;
        assert_eq!(journal.of("slow"), ["start", "1", "2", "3"]);
    });
}

#[test]
fn capacity_1_everywhere_still_delivers_all_and_notices_and_timers_are_never_refused() {
    simulate(seeds(100), async |sim| {
        let journal = Journal::default();
        let node = sim.node(NODE).override_capacity(1).start().await;
        let hub = puppet(&node, "hub", &journal).await;
        let mut others = Vec::new();
        for name in ["a", "b", "c"] {
            let other = puppet(&node, name, &journal).await;
            hub.send(Do::Monitor(other.erase())).await.unwrap();
            others.push(other);
        }
        hub.send(Do::After(secs(1), "tick", 99)).await.unwrap();
        for other in &others {
            other.send(Do::SendNotes(hub.clone(), 20)).await.unwrap();
            other.send(Do::End).await.unwrap();
        }
        sim.clock().advance(secs(2)).await;
        let hub = journal.of("hub");
        assert_eq!(hub.iter().filter(|line| line.parse::<u64>().is_ok()).count(), 61, "{hub:?}");
        assert_eq!(hub.iter().filter(|line| line.contains("ended: normal")).count(), 3, "{hub:?}");
    });
}

#[test]
fn control_overtakes_bulk() {
    simulate(seeds(50), async |sim| {
        let journal = Journal::default();
        let node = sim.node(NODE).start().await;
        let a = puppet(&node, "a", &journal).await;
        assert!(node.suspend(&a, true));
        for n in 0..100 {
            a.tell(Do::Note(n)).unwrap();
        }
        sim.settle().await;
        assert_eq!(journal.of("a"), ["start"], "a suspended actor handles nothing");
        node.inspect(&a, secs(1)).await.unwrap();
        assert_eq!(node.mailbox("a").unwrap().len(), 20, "what waits is shown, up to a bound");
        node.stop(&a, secs(1)).await;
        assert_eq!(journal.of("a"), ["start", "stop: shutdown"]);
        assert_eq!(node.dead_letters().total(), 100);
    });
}

#[test]
fn a_suspended_actor_goes_on_where_it_stood() {
    simulate(seeds(30), async |sim| {
        let journal = Journal::default();
        let node = sim.node(NODE).start().await;
        let a = puppet(&node, "a", &journal).await;
        assert!(node.suspend(&a, true));
        (0..5).for_each(|n| a.tell(Do::Note(n)).unwrap());
        sim.clock().advance(secs(10)).await;
        assert!(node.suspend(&a, false));
        sim.settle().await;
        assert_eq!(journal.of("a"), ["start", "0", "1", "2", "3", "4"]);
    });
}

#[test]
fn an_exit_notice_comes_after_the_last_words() {
    simulate(seeds(100), async |sim| {
        let journal = Journal::default();
        let node = sim.node(NODE).start().await;
        let watcher = puppet(&node, "watcher", &journal).await;
        let speaker = puppet(&node, "speaker", &journal).await;
        watcher.tell(Do::Monitor(speaker.erase())).unwrap();
        sim.settle().await;
        speaker.tell(Do::SendNotes(watcher.clone(), 30)).unwrap();
        speaker.tell(Do::Fail).unwrap();
        sim.settle().await;
        let lines = journal.of("watcher");
        assert_eq!(lines.len(), 32);
        assert_eq!(lines[31], "learns that monitor speaker ended: failed: planted");
    });
}

#[test]
fn asking_oneself_fails_at_once_but_requesting_oneself_works() {
    simulate(seeds(30), async |sim| {
        let journal = Journal::default();
        let node = sim.node(NODE).start().await;
        let a = puppet(&node, "a", &journal).await;
        let answer = a.ask(Do::AskSelf, mins(2)).await.unwrap();
        assert_eq!(answer, Err(AskError::Refused));
        assert_eq!(sim.clock().now(), Duration::ZERO, "it must not wait for the time-out");
        a.tell(Do::RequestSelf).unwrap();
        sim.settle().await;
        assert_eq!(journal.of("a"), ["start", "got an answer"]);
    });
}

#[test]
fn a_probe_is_told_by_actors() {
    simulate(seeds(30), async |sim| {
        let journal = Journal::default();
        let node = sim.node(NODE).start().await;
        let mut probe = Probe::<Do>::new(&node, "neighbour").await;
        let a = puppet(&node, "a", &journal).await;
        a.tell(Do::SendNotes(probe.pid(), 2)).unwrap();
        assert!(matches!(probe.next(secs(1)).await, Do::Note(0)));
        assert!(matches!(probe.next(secs(1)).await, Do::Note(1)));
        probe.expect_silence(secs(60)).await;
    });
}

#[test]
fn the_next_incarnation_of_a_name_has_the_capacity_that_it_asks_for() {
    simulate(seeds(3), async |sim| {
        let node = sim.node(NODE).start().await;
        let script = Script::new(&Journal::default());
        let a = node.spawn::<Puppet>("a", script.clone()).capacity(2).await.unwrap();
        node.stop(&a, secs(1)).await;
        node.spawn::<Puppet>("a", script).capacity(5).await.unwrap();
        let taken = (0..10).take_while(|n| a.tell(Do::Note(*n)).is_ok()).count();
        assert_eq!(taken, 5);
    });
}

#[test]
fn whoever_waits_for_capacity_gets_it_beside_others_who_tell_whenever_there_is_some() {
    simulate(seeds(20), async |sim| {
        let journal = Journal::default();
        let node = sim.node(NODE).start().await;
        let capacity = 1 + sim.random().below(9) as usize;
        let slow = node.spawn::<Puppet>("slow", Script::new(&journal)).capacity(capacity).await.unwrap();
        let fill = || while slow.tell(Do::Hold(secs(1), Reply::pair().0)).is_ok() {};
        fill();
        puppet(&node, "sender", &journal).await.tell(Do::SendNotes(slow.clone(), 3)).unwrap();
        for _ in 0..60 {
            sim.clock().advance(secs(1)).await;
            fill();
        }
        assert_eq!(journal.of("slow"), ["start", "0", "1", "2"], "with room for {capacity}");
    });
}

#[test]
fn whoever_only_tells_gets_capacity_beside_others_who_wait_for_it_all_the_time() {
    simulate(seeds(20), async |sim| {
        let journal = Journal::default();
        let node = sim.node(NODE).start().await;
        let capacity = 1 + sim.random().below(9) as usize;
        let slow = node.spawn::<Puppet>("slow", Script::new(&journal)).capacity(capacity).await.unwrap();
        for _ in 0..3 {
            let (node, slow) = (node.clone(), slow.clone());
            node.clone().spawn_future(async move {
                // Ends with the receiver.
                while slow.send(Do::Hold(secs(1), Reply::pair().0)).await.is_ok() {}
            });
        }
        let mut told = 0;
        for _ in 0..200 {
            sim.clock().advance(millis(500)).await;
            told += u64::from(slow.tell(Do::Note(told)).is_ok());
        }
        assert!(told >= 10, "{told} of 100 with room for {capacity}");
        node.stop(&slow, secs(1)).await;
    });
}

/// A suspended actor with a full mailbox.
async fn full(sim: &Sim) -> (Node, Pid<Do>) {
    let node = sim.node(NODE).start().await;
    let a = node.spawn::<Puppet>("a", Script::new(&Journal::default())).capacity(1).await.unwrap();
    node.suspend(&a, true);
    a.tell(Do::Note(0)).unwrap();
    (node, a)
}

/// Polls a blocked send once as `task`, then drops it.
fn gives_up(a: &Pid<Do>, task: Arc<impl Wake + Send + Sync + 'static>) {
    let waker = Waker::from(task);
    assert!(pin!(a.send(Do::Note(1))).poll(&mut std::task::Context::from_waker(&waker)).is_pending());
}

#[test]
fn tasks_that_gave_up_are_forgotten_by_a_mailbox_without_capacity() {
    struct Task(#[expect(dead_code, reason = "counts who holds it")] Arc<()>);
    #[expect(clippy::manual_noop_waker, reason = "the test counts its references")]
    impl Wake for Task {
        fn wake(self: Arc<Self>) {}
    }
    simulate(seeds(3), async |sim| {
        let (_node, a) = full(&sim).await;
        let tasks = Arc::new(());
        for _ in 0..20 {
            for _ in 0..50 {
                gives_up(&a, Arc::new(Task(tasks.clone())));
            }
            sim.clock().advance(secs(1)).await;
        }
        let held = Arc::strong_count(&tasks) - 1;
        assert!(held <= 100, "{held} of 1000 tasks are held that all gave up");
    });
}

#[test]
fn tasks_that_give_up_and_try_again_are_kept_once_by_a_mailbox_without_capacity() {
    struct Task;
    #[expect(clippy::manual_noop_waker, reason = "the test counts its references")]
    impl Wake for Task {
        fn wake(self: Arc<Self>) {}
    }
    simulate(seeds(3), async |sim| {
        let (_node, a) = full(&sim).await;
        let tasks = [Arc::new(Task), Arc::new(Task), Arc::new(Task)];
        for n in 0..1000 {
            gives_up(&a, tasks[n % tasks.len()].clone());
        }
        let held: usize = tasks.iter().map(|task| Arc::strong_count(task) - 1).sum();
        assert!(held >= tasks.len() && held <= 3 * tasks.len(), "{held} entries for {} tasks", tasks.len());
    });
}
