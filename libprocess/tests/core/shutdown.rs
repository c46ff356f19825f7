//! Node shutdown (phases, draining, timeouts, forcing), and stopping one actor after its queued messages.

use std::time::Duration;

use libprocess::{
    Phase, SpawnError,
    prelude::*,
    testing::{Sim, seeds, simulate},
};

use crate::kit::*;

/// Processes orders in the background, and takes part in the shutdown phases.
struct Shop {
    journal: Journal,
    args: Args,
    open: u32,
    accepts: bool,
    done: Option<Reply<()>>,
}

#[derive(Clone)]
struct Args {
    journal: Journal,
    /// An order takes this long.
    work: Duration,
    /// Never completes its shutdown phase.
    stubborn: bool,
}

#[derive(Debug)]
enum Message {
    Order(u32, Reply<bool>),
    Worked(u32, Reply<bool>),
    Phase(Phase, Reply<()>),
}

impl Actor for Shop {
    type Args = Args;
    type Message = Message;

    async fn start(args: Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        for phase in [Phase::Leave, Phase::StopAccepting, Phase::Drain] {
            ctx.join_shutdown(phase, move |done| Message::Phase(phase, done));
        }
        Ok(Shop { journal: args.journal.clone(), args, open: 0, accepts: true, done: None })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Order(_, reply) if !self.accepts => reply.send(false),
            Message::Order(n, reply) => {
                self.open += 1;
                let (node, work) = (ctx.node(), self.args.work);
                ctx.pipe(async move { node.sleep(work).await }, move |()| Message::Worked(n, reply));
            }
            Message::Worked(n, reply) => {
                self.journal.note(format_args!("worked {n}"));
                reply.send(true);
                self.open -= 1;
                if self.open == 0 {
                    self.done = None;
                }
            }
            Message::Phase(phase, done) => {
                self.journal.note(format_args!("{phase:?} at {:?}", ctx.clock().now()));
                self.accepts = false;
                if phase == Phase::Drain && (self.open > 0 || self.args.stubborn) {
                    self.done = Some(done);
                } else {
                    done.send(());
                }
            }
        }
        Ok(())
    }

    async fn stop(&mut self, why: &Exit, _ctx: &mut Context<Self>) {
        self.journal.note(format_args!("stop: {why}"));
    }
}

async fn shop(sim: &Sim, work: Duration, stubborn: bool) -> (Node, Journal, Pid<Message>) {
    let journal = Journal::default();
    let node = sim.node(NODE).start().await;
    let args = Args { journal: journal.clone(), work, stubborn };
    let shop = node.spawn::<Shop>("shop", args).capacity(1000).await.unwrap();
    (node, journal, shop)
}

#[test]
fn a_node_ends_in_phases_and_loses_no_accepted_work() {
    simulate(seeds(50), async |sim| {
        let (node, journal, shop) = shop(&sim, secs(2), false).await;
        let orders: Vec<_> = (0..5).map(|n| shop.ask(|reply| Message::Order(n, reply), mins(1))).collect();
        let ending = node.clone();
        sim.test_node().spawn_future(async move { ending.shut_down(secs(10)).await });
        sim.clock().advance(secs(1)).await;
        let late = shop.ask(|reply| Message::Order(9, reply), mins(1)).await;
        assert_eq!(late, Ok(false), "nothing new is accepted");
        for order in orders {
            assert_eq!(order.await, Ok(true));
        }
        assert_eq!(node.wait_for_shutdown().await, Ok(()));
        let lines = journal.lines();
        assert_eq!(lines[..2], ["StopAccepting at 0ns", "Drain at 0ns"]);
        assert!(lines[2..7].iter().all(|line| line.starts_with("worked")), "{lines:?}");
        assert_eq!(lines[7..], ["Leave at 2s", "stop: shutdown"]);
        assert_eq!(node.dead_letters().total(), 0);
    });
}

#[test]
fn phases_and_ends_that_never_come_are_bounded_in_time() {
    simulate(seeds(30), async |sim| {
        let (node, journal, _shop) = shop(&sim, secs(2), true).await;
        let slow = Script { slow_stop: mins(60), ..Script::new(&journal) };
        let _slow = node.spawn::<Puppet>("slow", slow).await.unwrap();
        node.shut_down(secs(5)).await;
        assert_eq!(sim.clock().now(), secs(10), "5 s for the phases, 5 s for the ends of actors");
        let lines = journal.lines();
        assert_eq!(lines[..4], ["slow start", "StopAccepting at 0ns", "Drain at 0ns", "Leave at 5s"]);
        assert_eq!(lines[4..], ["stop: shutdown"], "the other one came to its end in order, and the slow one was killed");
        assert_eq!(node.actors(), 0);
    });
}

#[test]
fn a_second_call_hurries_the_first() {
    simulate(seeds(30), async |sim| {
        for (address, ends_at) in [("10.0.0.1:1", secs(3)), ("10.0.0.2:1", secs(3 + 3))] {
            let journal = Journal::default();
            let node = sim.node(address).start().await;
            let args = Args { journal: journal.clone(), work: secs(2), stubborn: true };
            let _shop = node.spawn::<Shop>("shop", args).await.unwrap();
            let slow = Script { slow_stop: mins(60), ..Script::new(&journal) };
            let _slow = node.spawn::<Puppet>("slow", slow).await.unwrap();
            let (ending, begun) = (node.clone(), sim.clock().now());
            sim.test_node().spawn_future(async move { ending.shut_down(mins(60)).await });
            sim.clock().advance(secs(2)).await;
            node.shut_down(secs(1)).await;
            assert_eq!(sim.clock().now(), ends_at, "begun at {begun:?}");
            assert_eq!((node.actors(), node.wait_for_shutdown().await), (0, Ok(())));
        }
    });
}

#[test]
fn a_node_that_one_of_its_own_actors_ends_goes_on_with_that_without_it() {
    /// Shuts its own node down, and awaits that.
    struct Ender;
    impl Actor for Ender {
        type Args = ();
        type Message = ();
        async fn start((): (), _ctx: &mut Context<Self>) -> Result<Self, Exit> {
            Ok(Ender)
        }
        async fn handle(&mut self, (): (), ctx: &mut Context<Self>) -> Result<(), Exit> {
            ctx.node().shut_down(secs(5)).await;
            Ok(())
        }
    }
    simulate(seeds(30), async |sim| {
        let (node, journal) = (sim.node(NODE).start().await, Journal::default());
        let _other = node.spawn::<Puppet>("other", Script::new(&journal)).await.unwrap();
        node.spawn::<Ender>("ender", ()).await.unwrap().tell(()).unwrap();
        assert_eq!(node.wait_for_shutdown().await, Ok(()));
        assert_eq!(sim.clock().now(), secs(5), "it was killed in its time");
        assert_eq!(journal.of("other"), ["start", "stop: shutdown"]);
        node.shut_down(secs(1)).await;
    });
}

#[test]
fn during_the_phases_actors_may_start_others_and_afterwards_none() {
    simulate(seeds(20), async |sim| {
        let (node, journal, _shop) = shop(&sim, secs(2), true).await;
        let ending = node.clone();
        sim.test_node().spawn_future(async move { ending.shut_down(secs(5)).await });
        sim.clock().advance(secs(1)).await;
        assert!(node.spawn::<Puppet>("helper", Script::new(&journal)).await.is_ok());
        node.wait_for_shutdown().await.unwrap();
        assert_eq!(journal.of("helper"), ["start", "stop: shutdown"]);
        let late = node.spawn::<Puppet>("late", Script::new(&journal)).await;
        assert_eq!(late.err(), Some(SpawnError::ShuttingDown));
    });
}

/// Handles one number a second.
struct Slow(Journal);

impl Actor for Slow {
    type Args = (Journal, bool);
    type Message = u64;

    async fn start((journal, drains): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        if drains {
            ctx.drain_at_shutdown();
        }
        Ok(Slow(journal))
    }

    async fn handle(&mut self, n: u64, ctx: &mut Context<Self>) -> Result<(), Exit> {
        ctx.node().sleep(secs(1)).await;
        self.0.note(n);
        Ok(())
    }

    async fn stop(&mut self, why: &Exit, _ctx: &mut Context<Self>) {
        self.0.note(format_args!("stop: {why}"));
    }
}

#[test]
fn an_actor_that_drains_handles_all_that_waits_before_its_node_ends() {
    simulate(seeds(30), async |sim| {
        for (address, drains, expected) in
            [("10.0.0.1:1", true, vec!["0", "1", "2", "stop: shutdown"]), ("10.0.0.2:1", false, vec!["0", "stop: shutdown"])]
        {
            let journal = Journal::default();
            let node = sim.node(address).start().await;
            let slow = node.spawn::<Slow>("slow", (journal.clone(), drains)).await.unwrap();
            (0..3).for_each(|n| slow.tell(n).unwrap());
            sim.settle().await;
            node.shut_down(secs(10)).await;
            assert_eq!(journal.lines(), expected);
            assert_eq!(node.dead_letters().total(), if drains { 0 } else { 2 });
        }
    });
}

#[test]
fn what_waits_is_handled_before_a_finish_and_not_before_a_stop() {
    simulate(seeds(30), async |sim| {
        let journal = Journal::default();
        let node = sim.node(NODE).start().await;
        let slow = node.spawn::<Slow>("slow", (journal.clone(), false)).await.unwrap();
        (0..3).for_each(|n| slow.tell(n).unwrap());
        node.finish(&slow);
        slow.tell(3).unwrap();
        assert_eq!(node.wait_for_exit(&slow).await, Exit::Shutdown);
        assert_eq!(sim.clock().now(), secs(3));
        assert_eq!(journal.take(), ["0", "1", "2", "stop: shutdown"]);
        assert_eq!(node.dead_letters().total(), 1, "what came after the finish");
        let slow = node.spawn::<Slow>("slow", (journal.clone(), false)).await.unwrap();
        (0..3).for_each(|n| slow.tell(n).unwrap());
        node.stop(&slow, secs(5)).await;
        assert_eq!(journal.take(), ["stop: shutdown"]);
        assert_eq!(node.dead_letters().total(), 4);
    });
}

/// Delays each number, then forwards it. The last stage logs it.
struct Stage(Duration, Option<Pid<u64>>, Journal);

impl Actor for Stage {
    type Args = (Duration, Option<Pid<u64>>, Journal);
    type Message = u64;

    async fn start((work, next, journal): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.drain_at_shutdown();
        Ok(Stage(work, next, journal))
    }

    async fn handle(&mut self, number: u64, ctx: &mut Context<Self>) -> Result<(), Exit> {
        ctx.node().sleep(self.0).await;
        match &self.1 {
            Some(next) => next.tell(number)?,
            None => self.2.note(number),
        }
        Ok(())
    }
}

#[test]
fn work_that_is_passed_on_from_one_to_the_next_is_drained_to_its_end() {
    simulate(seeds(30), async |sim| {
        let (node, journal, mut first) = (sim.node(NODE).start().await, Journal::default(), None);
        for work in [1000, 100, 10] {
            let stage = node.spawn::<Stage>(format!("stage-{work}"), (millis(work), first, journal.clone()));
            first = Some(stage.await.unwrap());
        }
        (0..5).for_each(|number| first.as_ref().unwrap().tell(number).unwrap());
        node.shut_down(mins(1)).await;
        assert_eq!(journal.lines(), ["0", "1", "2", "3", "4"]);
        assert_eq!(sim.clock().now(), millis(5110), "and no longer than that takes");
    });
}

#[test]
fn an_actor_that_is_to_finish_handles_the_answers_to_its_requests_but_waits_for_nothing_piped() {
    simulate(seeds(30), async |sim| {
        let (node, journal) = (sim.node(NODE).start().await, Journal::default());
        let (worker, slow) = (puppet(&node, "worker", &journal).await, puppet(&node, "slow", &journal).await);
        let _held = slow.ask(|reply| Do::Hold(secs(2), reply), secs(5));
        worker.tell(Do::Request(slow.clone(), secs(5))).unwrap();
        worker.tell(Do::Pipe(mins(60), 1)).unwrap();
        node.finish(&worker);
        sim.clock().advance(secs(3)).await;
        assert_eq!(journal.of("worker"), ["start", "got an answer", "stop: shutdown"]);
    });
}

#[test]
fn a_restart_that_falls_due_while_the_node_ends_does_not_change_the_order_of_ends() {
    simulate(seeds(30), async |sim| {
        let (node, journal) = (sim.node(NODE).shut_down_on_failure(secs(1)).start().await, Journal::default());
        let top = node.supervisor("top").backoff(secs(1)..=secs(1)).start().await.unwrap();
        top.child::<Puppet>("store", Script::new(&journal)).start().await.unwrap();
        top.child::<Puppet>("flaky", Script::new(&journal)).start().await.unwrap().tell(Do::Fail).unwrap();
        node.spawn::<Puppet>("user", Script { slow_stop: secs(2), ..Script::new(&journal) }).await.unwrap();
        sim.settle().await;
        journal.take();
        node.shut_down(secs(10)).await;
        assert_eq!(journal.lines(), ["user stop: shutdown", "store stop: shutdown"]);
        assert_eq!(node.wait_for_shutdown().await, Ok(()));
    });
}

#[test]
fn work_that_keeps_coming_leaves_time_for_the_last_phase() {
    simulate(seeds(10), async |sim| {
        let (node, journal, _shop) = shop(&sim, secs(1), false).await;
        for n in 0..8 {
            let stage =
                node.spawn::<Stage>(format!("stage-{n}"), (secs(1), None, Journal::default())).capacity(2).await.unwrap();
            node.spawn_future(async move { while stage.send(0).await.is_ok() {} });
        }
        sim.settle().await;
        let leaves_in_time = async {
            sim.clock().advance(secs(7)).await;
            assert!(journal.lines().iter().any(|line| line.starts_with("Leave")), "{:?}", journal.lines());
        };
        futures_util::future::join(node.shut_down(secs(10)), leaves_in_time).await;
    });
}
