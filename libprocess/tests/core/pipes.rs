//! Named futures and streams.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use futures_util::{StreamExt, stream};
use libprocess::{
    prelude::*,
    testing::{Probe, Sim, seeds, simulate},
};

const END: u32 = u32::MAX;

/// Passes the numbers of its pipes on to a probe.
struct Relay {
    output: Pid<u32>,
    /// How long each number's handler takes.
    handling_time: Duration,
}

#[derive(Debug)]
enum Message {
    /// A future that gives the number after the delay.
    Pipe {
        name: &'static str,
        delay: Duration,
        number: u32,
    },
    /// A future that never ends, and holds the reply.
    Keep(&'static str, Reply<()>),
    /// A stream of so many numbers, all ready at once. It counts those that were taken from it.
    Stream {
        name: &'static str,
        length: u32,
        taken: Arc<AtomicU32>,
    },
    PanickingStream,
    Timer {
        name: &'static str,
        delay: Duration,
        number: u32,
    },
    Cancel(&'static str),
    Sleep(Duration),
    Number(u32),
}

impl Actor for Relay {
    type Args = (Pid<u32>, Duration);
    type Message = Message;

    async fn start((output, handling_time): Self::Args, _: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Relay { output, handling_time })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let node = ctx.node();
        match message {
            Message::Pipe { name, delay, number } => {
                ctx.pipe_named(name, async move { node.sleep(delay).await }, move |()| Message::Number(number));
            }
            Message::Keep(name, reply) => ctx.pipe_named(name, std::future::pending(), move |()| Message::Keep(name, reply)),
            Message::Stream { name, length, taken } => {
                let numbers = stream::iter(0..length).inspect(move |_| _ = taken.fetch_add(1, Ordering::Relaxed));
                ctx.pipe_stream(name, numbers, Message::Number, Message::Number(END));
            }
            Message::PanickingStream => {
                let numbers = stream::iter([0, 1]).inspect(|number| assert_eq!(*number, 0, "on purpose"));
                ctx.pipe_stream("panics", numbers, Message::Number, Message::Number(END));
            }
            Message::Timer { name, delay, number } => ctx.after(delay, name, Message::Number(number)),
            Message::Cancel(name) => ctx.cancel(name),
            Message::Sleep(time) => node.sleep(time).await,
            Message::Number(number) => {
                self.output.send(number).await?;
                node.sleep(self.handling_time).await;
            }
        }
        Ok(())
    }
}

async fn start(sim: &Sim, handling_time: Duration) -> (Node, Pid<Message>, Probe<u32>) {
    let node = sim.node("10.0.0.1:5050").start().await;
    let probe = Probe::new(&node, "probe").await;
    let relay = node.spawn::<Relay>("relay", (probe.pid(), handling_time)).capacity(8).await.unwrap();
    (node, relay, probe)
}

#[test]
fn future_replaces_a_future_or_timer_of_its_name() {
    simulate(seeds(20), async |sim| {
        let (_node, relay, mut probe) = start(&sim, Duration::ZERO).await;
        relay.tell(Message::Timer { name: "a", delay: secs(1), number: 1 }).unwrap();
        relay.tell(Message::Pipe { name: "a", delay: secs(2), number: 2 }).unwrap();
        relay.tell(Message::Pipe { name: "b", delay: secs(3), number: 3 }).unwrap();
        relay.tell(Message::Pipe { name: "a", delay: secs(4), number: 4 }).unwrap();
        assert_eq!([probe.next(secs(5)).await, probe.next(secs(5)).await], [3, 4]);
        probe.expect_silence(mins(1)).await;
    });
}

#[test]
fn cancelled_future_is_silent_even_if_its_message_is_queued() {
    simulate(seeds(20), async |sim| {
        let (_node, relay, mut probe) = start(&sim, Duration::ZERO).await;
        relay.tell(Message::Pipe { name: "a", delay: secs(1), number: 1 }).unwrap();
        relay.tell(Message::Sleep(secs(5))).unwrap();
        relay.tell(Message::Cancel("a")).unwrap();
        // The queued message must not pass for that of the next future with this name.
        relay.tell(Message::Pipe { name: "a", delay: secs(1), number: 2 }).unwrap();
        assert_eq!(probe.next(secs(10)).await, 2);
        probe.expect_silence(mins(1)).await;
    });
}

#[test]
fn cancelling_drops_the_future_at_once() {
    simulate(seeds(20), async |sim| {
        let (_node, relay, _probe) = start(&sim, Duration::ZERO).await;
        let kept = relay.ask(|reply| Message::Keep("a", reply), mins(1));
        relay.tell(Message::Cancel("a")).unwrap();
        assert_eq!(kept.await, Err(AskError::Unanswered));
    });
}

#[test]
fn stream_arrives_in_order_and_then_ends() {
    simulate(seeds(20), async |sim| {
        let (_node, relay, mut probe) = start(&sim, Duration::ZERO).await;
        relay.tell(Message::Stream { name: "a", length: 100, taken: Arc::default() }).unwrap();
        for expected in (0..100).chain([END]) {
            assert_eq!(probe.next(secs(1)).await, expected);
        }
        probe.expect_silence(mins(1)).await;
    });
}

#[test]
fn slow_actor_slows_its_stream_down_and_can_cancel_it() {
    simulate(seeds(20), async |sim| {
        let (_node, relay, mut probe) = start(&sim, secs(1)).await;
        let taken = Arc::new(AtomicU32::new(0));
        relay.tell(Message::Stream { name: "a", length: 1_000_000, taken: taken.clone() }).unwrap();
        sim.clock().advance(millis(4500)).await;
        assert_eq!(taken.load(Ordering::Relaxed), 6, "five have reached the handler, and one is queued");

        relay.tell(Message::Cancel("a")).unwrap();
        for expected in 0..6 {
            assert_eq!(probe.next(secs(2)).await, expected);
        }
        probe.expect_silence(mins(1)).await;
        assert_eq!(Arc::strong_count(&taken), 1, "the stream was dropped");
    });
}

#[test]
fn stream_is_dropped_when_its_actor_exits() {
    simulate(seeds(20), async |sim| {
        let (node, relay, mut probe) = start(&sim, secs(1)).await;
        let taken = Arc::new(AtomicU32::new(0));
        relay.tell(Message::Stream { name: "a", length: 1_000_000, taken: taken.clone() }).unwrap();
        assert_eq!(probe.next(secs(1)).await, 0);
        node.stop(&relay, secs(5)).await;
        sim.settle().await;
        assert_eq!(Arc::strong_count(&taken), 1);
    });
}

#[test]
fn panic_in_a_stream_fails_its_actor() {
    simulate(seeds(20), async |sim| {
        let (node, relay, _probe) = start(&sim, Duration::ZERO).await;
        sim.expect_panics("on purpose");
        relay.tell(Message::PanickingStream).unwrap();
        assert!(matches!(node.wait_for_exit(&relay).await, Exit::Panic(text) if text.contains("on purpose")));
    });
}
