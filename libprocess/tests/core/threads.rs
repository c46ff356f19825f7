//! Behaviour that needs real threads.

#![allow(clippy::disallowed_methods, reason = "the time that a node takes to end is real")]

use std::{
    sync::{
        atomic::{AtomicUsize, Ordering},
        mpsc::{Receiver, Sender, channel},
    },
    thread::{self, ThreadId},
    time::{Duration, Instant},
};

use libprocess::{
    Overflow,
    prelude::*,
    testing::{HANG_TIMEOUT, Probe},
};

use crate::{
    kit::*,
    real::{block_on, until},
};

/// Blocks its thread on each received channel until the sender is dropped.
struct Blocks;

impl Actor for Blocks {
    type Args = ();
    type Message = Receiver<()>;

    async fn start(_: (), _: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Blocks)
    }

    async fn handle(&mut self, gone: Receiver<()>, _: &mut Context<Self>) -> Result<(), Exit> {
        let _ = gone.recv();
        Ok(())
    }
}

/// Blocks the actor's thread until the result is dropped, and checks that an actor on the only shared thread still replies.
async fn block_beside_others(node: &Node, blocks: &Pid<Receiver<()>>) -> Sender<()> {
    let other = puppet(node, "other", &Journal::default()).await;
    let (holds, gone) = channel();
    blocks.tell(gone).unwrap();
    until("the handler's start", || node.mailbox("blocks").is_some_and(|waiting| waiting.is_empty()));
    assert!(other.ask(Do::Answer, HANG_TIMEOUT).await.is_ok(), "it starves");
    holds
}

/// Starts a pinned child from its own handler's thread.
struct Parent;

impl Actor for Parent {
    type Args = ();
    type Message = ();

    async fn start(_: (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.spawn::<Blocks>("blocks", ()).pinned().await?;
        Ok(Parent)
    }

    async fn handle(&mut self, (): (), _: &mut Context<Self>) -> Result<(), Exit> {
        Ok(())
    }
}

#[test]
fn minimal_node_can_pin_an_actor() {
    block_on(async {
        let node = Node::builder().minimal().start().await.unwrap();
        node.spawn::<Parent>("parent", ()).await.unwrap();
        drop(block_beside_others(&node, &node.find("blocks").unwrap()).await);
        node.shut_down(secs(5)).await;
    });
}

#[test]
fn a_handler_that_blocks_its_thread_is_counted_and_its_mailbox_stays_readable() {
    block_on(async {
        let node = Node::builder().threads(1).start().await.unwrap();
        let blocks = node.spawn::<Blocks>("blocks", ()).pinned().await.unwrap();
        let holds = block_beside_others(&node, &blocks).await;
        blocks.tell(channel().1).unwrap();
        let waiting = node.mailbox("blocks").unwrap();
        assert_eq!((waiting.len(), waiting[0].text.as_str()), (1, "Receiver { .. }"));
        let held = || node.metrics().counter("libprocess/handlers_held_thread").value();
        until("the warning", || held() == 1);
        let busy_ms = node.list_actors().iter().find(|actor| actor.id == "blocks").unwrap().busy_ms;
        assert!(busy_ms >= 1000, "{busy_ms} ms, before the turn has ended");
        drop(holds);
        until("the end of the handler", || node.mailbox("blocks").is_some_and(|waiting| waiting.is_empty()));
        assert_eq!(held(), 1, "one turn is told once");
        node.shut_down(Duration::from_secs(1)).await;
    });
}

#[test]
fn a_node_ends_without_the_actors_that_block_its_threads_for_ever() {
    block_on(async {
        let node = Node::builder().threads(2).start().await.unwrap();
        let journal = Journal::default();
        let _healthy = node.spawn::<Puppet>("healthy", Script::new(&journal)).pinned().await.unwrap();
        // Block both shared threads, which hold all timers, and two more.
        let one = node.spawn::<Blocks>("one", ()).await.unwrap();
        let two = node.spawn::<Blocks>("two", ()).spread().await.unwrap();
        let three = node.spawn::<Blocks>("three", ()).blocking().await.unwrap();
        let four = node.spawn::<Blocks>("four", ()).pinned().await.unwrap();
        for blocks in [one, two, three, four] {
            let (holds, gone) = channel();
            blocks.tell(gone).unwrap();
            std::mem::forget(holds);
        }
        let begun = Instant::now();
        node.shut_down(millis(500)).await;
        assert!(begun.elapsed() < secs(10), "{:?}", begun.elapsed());
        assert!(node.wait_for_shutdown().await.is_ok());
        assert_eq!(journal.of("healthy"), ["start", "stop: shutdown"]);
    });
}

/// Sends a request while it stops, and logs whether it got a reply.
struct LastWord((Pid<Do>, Journal));

impl Actor for LastWord {
    type Args = (Pid<Do>, Journal);
    type Message = ();

    async fn start(args: Self::Args, _: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(LastWord(args))
    }

    async fn handle(&mut self, _: (), _: &mut Context<Self>) -> Result<(), Exit> {
        Ok(())
    }

    async fn stop(&mut self, _: &Exit, _: &mut Context<Self>) {
        let LastWord((whom, journal)) = self;
        let answered = whom.ask(Do::Answer, HANG_TIMEOUT).await.is_ok();
        journal.note(format_args!("answered: {answered}"));
    }
}

/// Starts another actor, ends it and waits for its end, all in one handler.
struct Foreman((Pid<Do>, Journal));

impl Actor for Foreman {
    type Args = (Pid<Do>, Journal);
    type Message = Reply<()>;

    async fn start(args: Self::Args, _: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Foreman(args))
    }

    async fn handle(&mut self, reply: Reply<()>, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let other = ctx.spawn::<LastWord>("other", self.0.clone()).await?;
        ctx.node().stop(&other, secs(20)).await;
        reply.send(());
        Ok(())
    }
}

#[test]
fn a_handler_that_starts_ends_and_awaits_another_actor_leaves_the_only_thread_free() {
    block_on(async {
        let node = Node::builder().threads(1).start().await.unwrap();
        let journal = Journal::default();
        let third = puppet(&node, "third", &journal).await;
        let foreman = node.spawn::<Foreman>("foreman", (third, journal.clone())).await.unwrap();
        assert_eq!(foreman.ask(|reply| reply, mins(1)).await, Ok(()));
        assert_eq!(journal.lines(), ["third start", "answered: true"]);
        assert!(node.list_actors().iter().all(|actor| actor.id != "other"), "it has ended");
        node.shut_down(secs(1)).await;
    });
}

#[test]
fn a_blocking_actor_may_block() {
    block_on(async {
        let node = Node::builder().threads(1).start().await.unwrap();
        let blocks = node.spawn::<Blocks>("blocks", ()).blocking().await.unwrap();
        let holds = block_beside_others(&node, &blocks).await;
        // Longer than the watchdog allows other actors.
        node.sleep(millis(1800)).await;
        drop(holds);
        blocks.tell(channel().1).unwrap();
        until("the end of both", || node.list_actors().iter().any(|actor| actor.id == "blocks" && actor.handled == 2));
        assert_eq!(node.metrics().counter("libprocess/handlers_held_thread").value(), 0);
        node.shut_down(Duration::from_secs(1)).await;
    });
}

#[test]
fn order_and_bounds_hold_across_threads() {
    block_on(async {
        let journal = Journal::default();
        let node = Node::builder().threads(2).start().await.unwrap();
        let mut probe = Probe::<Do>::new(&node, "probe").await;
        let a = node.spawn::<Puppet>("a", Script::new(&journal)).spread().capacity(4).await.unwrap();
        let b = node.spawn::<Puppet>("b", Script::new(&journal)).pinned().await.unwrap();
        b.tell(Do::SendNotes(a.clone(), 5000)).unwrap();
        b.tell(Do::SendNotes(probe.pid(), 1000)).unwrap();
        for n in 0..1000 {
            assert!(matches!(probe.next(HANG_TIMEOUT).await, Do::Note(m) if m == n));
        }
        a.send(Do::End).await.unwrap();
        assert!(matches!(node.wait_for_exit(&a).await, Exit::Normal | Exit::NoSuchActor));
        let notes = journal.of("a");
        assert_eq!(notes.len(), 5002);
        assert!((0..5000).all(|n| notes[n + 1] == n.to_string()));
        node.shut_down(Duration::from_secs(1)).await;
    });
}

#[test]
fn senders_at_full_speed_displace_the_oldest_and_nothing_is_lost_uncounted() {
    const SENDERS: u64 = 8;
    const EACH: u64 = 10_000;
    const CAPACITY: usize = 100;
    block_on(async {
        // Send to a suspended actor, and to a running one.
        for stands_still in [true, false] {
            let (node, journal) = (Node::builder().threads(1).start().await.unwrap(), Journal::default());
            let news = node.spawn::<Puppet>("news", Script::new(&journal)).capacity(CAPACITY).overflow(Overflow::DropOldest);
            let news = news.await.unwrap();
            assert!(node.suspend(&news, stands_still));
            thread::scope(|threads| {
                for sender in 0..SENDERS {
                    let news = news.clone();
                    threads.spawn(move || (0..EACH).for_each(|n| news.tell(Do::Note(sender * EACH + n)).unwrap()));
                }
            });
            node.suspend(&news, false);
            node.finish(&news);
            node.wait_for_exit(&news).await;
            let handled: Vec<u64> = journal.of("news").iter().filter_map(|line| line.parse().ok()).collect();
            let displaced = node.dead_letters().total();
            assert_eq!(handled.len() as u64 + displaced, SENDERS * EACH);
            assert_eq!(node.metrics().snapshot()["libprocess/messages_displaced"], displaced as f64);
            for sender in 0..SENDERS {
                let end = (sender + 1) * EACH;
                let of_it: Vec<u64> = handled.iter().copied().filter(|n| n / EACH == sender).collect();
                assert!(of_it.is_sorted_by(|one, next| one < next), "{of_it:?}");
                let newest = end - of_it.len() as u64..end;
                assert!(!stands_still || of_it.iter().copied().eq(newest), "{of_it:?} are not its newest");
            }
            assert!(!stands_still || handled.len() >= CAPACITY, "{}", handled.len());
            node.shut_down(secs(1)).await;
        }
    });
}

#[test]
fn a_dropped_question_is_counted_by_the_node_of_the_thread() {
    block_on(async {
        let journal = Journal::default();
        let node = Node::builder().threads(1).start().await.unwrap();
        let a = puppet(&node, "a", &journal).await;
        assert_eq!(a.ask(Do::Forget, HANG_TIMEOUT).await, Err(AskError::Unanswered));
        assert_eq!(node.metrics().snapshot().get("libprocess/unanswered"), Some(&1.0));
        node.shut_down(Duration::from_secs(1)).await;
    });
}

/// Has a child on the same thread.
struct Keeper;

impl Actor for Keeper {
    type Args = ();
    type Message = Duration;

    async fn start(_: (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.spawn::<Blocks>("child", ()).await?;
        Ok(Keeper)
    }

    async fn handle(&mut self, _: Duration, _: &mut Context<Self>) -> Result<(), Exit> {
        Ok(())
    }
}

#[test]
fn a_thread_of_ones_own_stays_so_when_a_neighbour_ends_and_is_used_again_when_its_owner_is_gone() {
    block_on(async {
        let node = Node::builder().threads(1).start().await.unwrap();
        let thread = |name: &str| node.list_actors().into_iter().find(|actor| actor.id == name).unwrap().thread;
        let keeper = node.spawn::<Keeper>("keeper", ()).pinned().await.unwrap();
        let child = node.find::<Receiver<()>>("child").unwrap();
        assert_eq!(thread("child"), thread("keeper"));
        node.stop(&child, Duration::from_secs(5)).await;
        drop(child);
        let second = node.spawn::<Blocks>("second", ()).pinned().await.unwrap();
        assert_ne!(thread("second"), thread("keeper"));
        let free = thread("keeper");
        node.stop(&keeper, Duration::from_secs(5)).await;
        drop(keeper);
        // The exit is reported just before the thread releases the mailbox, so an early spawn gets another thread.
        let mut others = Vec::new();
        let third = loop {
            let name = format!("third-{}", others.len());
            let third = node.spawn::<Blocks>(name.as_str(), ()).pinned().await.unwrap();
            if thread(&name) == free {
                break third;
            }
            others.push(third);
            assert!(others.len() < 50, "its thread is never used again");
        };
        node.stop(&second, Duration::from_secs(5)).await;
        node.stop(&third, Duration::from_secs(5)).await;
        node.shut_down(Duration::from_secs(1)).await;
    });
}

static GIVEN_BACK: AtomicUsize = AtomicUsize::new(0);

#[test]
fn after_the_end_of_many_actors_each_thread_gives_back_what_it_can() {
    const MANY: u64 = 5_000;
    block_on(async {
        let gives_back = || {
            let has_actors = std::thread::current().name() != Some("libprocess");
            GIVEN_BACK.fetch_add(usize::from(has_actors), Ordering::Relaxed);
        };
        let node = Node::builder().threads(2).on_idle(gives_back).start().await.unwrap();
        let supervisor = node.supervisor("many").start().await.unwrap();
        let names = (0..MANY).map(|n| (format!("idle-{n}").into(), ()));
        supervisor.children::<Blocks>(names).await.unwrap();
        let known = node.find::<Receiver<()>>("idle-7").unwrap();
        node.stop(&supervisor.pid(), Duration::from_secs(60)).await;
        until("both threads to give back", || GIVEN_BACK.load(Ordering::Relaxed) >= 2);
        // A name that a PID still refers to keeps its mailbox.
        assert!(matches!(known.tell(channel().1), Err(TellError::NoSuchActor(_))));
        node.spawn::<Blocks>("idle-7", ()).await.unwrap();
        known.tell(channel().1).unwrap();
        until("the message", || node.list_actors().iter().any(|actor| actor.id == "idle-7" && actor.handled == 1));
        node.shut_down(Duration::from_secs(1)).await;
    });
}

#[test]
fn memory_is_given_back_again_and_again_though_no_actor_ends_and_their_thread_never_rests() {
    static CALLS: AtomicUsize = AtomicUsize::new(0);
    block_on(async {
        let gives_back = || {
            CALLS.fetch_add(1, Ordering::Relaxed);
        };
        let node = Node::builder().threads(1).on_idle(gives_back).start().await.unwrap();
        let (go_on, held) = channel();
        node.spawn::<Blocks>("busy", ()).await.unwrap().tell(held).unwrap();
        let before = CALLS.load(Ordering::Relaxed);
        until("three more calls", || CALLS.load(Ordering::Relaxed) >= before + 3);
        assert!(go_on.send(()).is_ok(), "the handler held its thread all the time");
        node.shut_down(Duration::from_secs(1)).await;
    });
}

/// Reports its thread.
struct Lodger;

impl Actor for Lodger {
    type Args = ();
    type Message = Reply<ThreadId>;

    async fn start(_: (), _: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Lodger)
    }

    async fn handle(&mut self, reply: Reply<ThreadId>, _: &mut Context<Self>) -> Result<(), Exit> {
        reply.send(thread::current().id());
        Ok(())
    }
}

#[test]
fn actors_that_are_spread_run_on_all_shared_threads_of_their_node_in_turn() {
    block_on(async {
        let node = Node::builder().threads(3).start().await.unwrap();
        let mut threads = Vec::new();
        for n in 0..6 {
            let lodger = node.spawn::<Lodger>(format!("lodger-{n}"), ()).spread().await.unwrap();
            threads.push(lodger.ask(|reply| reply, HANG_TIMEOUT).await.unwrap());
        }
        let [one, two, three, ..] = threads[..] else { panic!("{threads:?}") };
        assert!(one != two && two != three && three != one, "{threads:?}");
        assert_eq!(threads[3..], [one, two, three]);
        node.shut_down(secs(1)).await;
    });
}

#[test]
fn a_node_whose_threads_are_all_blocked_is_looked_into_from_another() {
    block_on(async {
        let key = libprocess::keys::ClusterKey::generate();
        let node = || Node::builder().bind("127.0.0.1:0").key(key.clone()).threads(2);
        let (node, operator) = (node().start().await.unwrap(), node().role(Role::Operator).start().await.unwrap());
        let both = [node.spawn::<Blocks>("one", ()).await.unwrap(), node.spawn::<Blocks>("two", ()).spread().await.unwrap()];
        let holds = both.map(|blocks| {
            let (holds, gone) = channel();
            blocks.tell(gone).unwrap();
            blocks.tell(channel().1).unwrap();
            holds
        });
        until("the handler's start", || node.mailbox("one").is_some_and(|waiting| waiting.len() == 1));
        for (path, shown) in [("/inspect/mailbox/one", "Receiver"), ("/inspect/top", "two"), ("/metrics", "libprocess")] {
            let answer = operator.fetch(node.address(), libprocess::http::Request::get(path), HANG_TIMEOUT).await.unwrap();
            assert!(String::from_utf8_lossy(&answer.body).contains(shown), "{path}: {answer:?}");
        }
        drop(holds);
        node.shut_down(secs(1)).await;
        operator.shut_down(secs(1)).await;
    });
}
