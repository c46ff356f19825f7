use std::time::Duration;

use crate::{
    ActorInfo,
    prelude::*,
    testing::{seeds, simulate},
};

/// Stays busy for the requested time, on its node's clock.
struct Worker;

#[derive(Debug)]
enum Work {
    Quick,
    Slow(Duration),
    /// Sleeps several times.
    Naps(Vec<Duration>),
    /// Blocks the thread.
    Block(Duration),
    Fail,
    Done(Reply<()>),
    /// Replies with a snapshot of all actors, taken inside the handler.
    Look(Reply<Vec<ActorInfo>>),
}

impl Actor for Worker {
    type Args = ();
    type Message = Work;

    async fn start((): (), _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Worker)
    }

    async fn handle(&mut self, message: Work, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Work::Quick => {}
            Work::Slow(time) => ctx.node().sleep(time).await,
            Work::Naps(times) => {
                for time in times {
                    ctx.node().sleep(time).await;
                }
            }
            Work::Block(time) => block(ctx, time),
            Work::Fail => return Err(Exit::failed("asked to")),
            Work::Done(reply) => reply.send(()),
            Work::Look(reply) => {
                block(ctx, millis(300));
                reply.send(ctx.node().list_actors());
            }
        }
        Ok(())
    }
}

/// Lets time pass within the current turn.
fn block(ctx: &Context<Worker>, time: Duration) {
    let clock = &ctx.slot.head.worker.clock;
    clock.advance_to(clock.now() + time);
}

/// Takes two seconds in `start`, `exited` and `stop`.
struct Sluggish;

impl Actor for Sluggish {
    type Args = Pid;
    type Message = ();

    async fn start(watched: Pid, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.monitor(&watched);
        ctx.node().sleep(secs(2)).await;
        Ok(Sluggish)
    }

    async fn handle(&mut self, (): (), _ctx: &mut Context<Self>) -> Result<(), Exit> {
        Ok(())
    }

    async fn exited(&mut self, _notice: ExitNotice, ctx: &mut Context<Self>) -> Result<(), Exit> {
        ctx.node().sleep(secs(2)).await;
        Ok(())
    }

    async fn stop(&mut self, _why: &Exit, ctx: &mut Context<Self>) {
        ctx.node().sleep(secs(2)).await;
    }
}

fn of(actors: Vec<ActorInfo>, name: &str) -> ActorInfo {
    actors.into_iter().find(|actor| actor.id == name).unwrap()
}

/// An actor's current activity, and its duration in milliseconds.
fn doing(node: &Node, name: &str) -> (Option<String>, Option<f64>) {
    let actor = of(node.list_actors(), name);
    (actor.current, actor.current_ms)
}

fn does(what: &str, ms: u32) -> (Option<String>, Option<f64>) {
    (Some(what.to_owned()), Some(f64::from(ms)))
}

#[test]
fn an_actor_shows_since_when_it_starts_handles_a_message_or_a_notice_and_stops() {
    simulate(seeds(5), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        let worker = node.spawn::<Worker>("worker", ()).await.unwrap();
        worker.tell(Work::Naps(vec![secs(1); 3])).unwrap();
        worker.tell(Work::Slow(secs(2))).unwrap();
        let starting = node.spawn::<Sluggish>("sluggish", worker.erase()).into_future();
        sim.clock().advance(millis(1500)).await;
        assert_eq!(doing(&node, "sluggish"), does("(starting)", 1500));
        let sluggish = starting.await.unwrap();
        assert_eq!(doing(&node, "sluggish"), (None, None));
        sim.clock().advance(millis(500)).await;
        assert_eq!(doing(&node, "worker"), does("Naps", 2500), "it began before its last nap");
        sim.clock().advance(secs(1)).await;
        assert_eq!(doing(&node, "worker"), does("Slow", 500));
        worker.tell(Work::Fail).unwrap();
        sim.clock().advance(millis(2500)).await;
        assert_eq!(doing(&node, "sluggish"), does("(exit notice)", 1000));
        node.finish(&sluggish);
        sim.clock().advance(millis(1500)).await;
        assert_eq!(doing(&node, "sluggish"), does("(stopping)", 500));
    });
}

#[test]
fn busy_time_has_each_long_turn_and_also_the_one_that_still_runs() {
    simulate(seeds(5), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        let worker = node.spawn::<Worker>("worker", ()).await.unwrap();
        for turn in 1..=20 {
            worker.tell(Work::Block(millis(50))).unwrap();
            sim.clock().advance(secs(1)).await;
            assert_eq!(of(node.list_actors(), "worker").busy_ms, turn * 50);
        }
        let seen = of(worker.ask(Work::Look, secs(5)).await.unwrap(), "worker");
        assert_eq!((seen.current, seen.current_ms, seen.busy_ms), (Some("Look".to_owned()), Some(300.0), 1300));
    });
}

#[test]
fn an_actor_between_two_turns_is_ready_and_not_idle() {
    simulate(seeds(1), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        let worker = node.spawn::<Worker>("worker", ()).await.unwrap();
        let other = node.spawn::<Worker>("other", ()).await.unwrap();
        let mut seen = Vec::new();
        // The order of the two actors' turns is random each time.
        for _ in 0..50 {
            (0..400).for_each(|_| worker.tell(Work::Quick).unwrap());
            seen.push(of(other.ask(Work::Look, secs(5)).await.unwrap(), "worker").current);
            sim.settle().await;
        }
        assert!(seen.contains(&Some("(ready)".to_owned())), "{seen:?}");
        assert_eq!(doing(&node, "worker"), (None, None));
    });
}

#[test]
fn handler_times_are_kept_by_type_of_message_once_an_actor_has_handled_some() {
    simulate(seeds(20), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        let worker = node.spawn::<Worker>("worker", ()).await.unwrap();
        assert_eq!(node.handler_times("worker"), [], "an actor without messages has no table");
        for _ in 0..400 {
            worker.tell(Work::Slow(millis(2))).unwrap();
            worker.ask(Work::Done, secs(5)).await.unwrap();
        }
        let times = node.handler_times("worker");
        let slow = times.iter().find(|time| time.message == "Slow").unwrap();
        assert!(slow.samples >= 5, "one turn in sixteen is timed: {slow:?}");
        assert_eq!((slow.max_us, slow.p99_us, slow.mean_us), (2000, 2000, 2000.0));
        assert_eq!(node.handler_times("nobody"), []);
    });
}

#[test]
fn actors_that_take_turns_are_timed_alike() {
    simulate(seeds(5), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        let (one, two) = (node.spawn::<Worker>("one", ()).await.unwrap(), node.spawn::<Worker>("two", ()).await.unwrap());
        for _ in 0..1500 {
            one.ask(Work::Done, secs(5)).await.unwrap();
            two.ask(Work::Done, secs(5)).await.unwrap();
        }
        let samples = |name: &str| node.handler_times(name).iter().map(|time| time.samples).sum::<u64>();
        let (one, two) = (samples("one"), samples("two"));
        assert!(one > 30 && two > 30, "{one} and {two} samples of 1500 messages each");
    });
}

#[test]
fn the_last_error_and_the_exits_of_the_last_hour_are_shown() {
    simulate(seeds(5), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        let top = node.supervisor("top").start().await.unwrap();
        let worker = top.child::<Worker>("worker", ()).start().await.unwrap();
        worker.tell(Work::Fail).unwrap();
        sim.clock().advance(secs(1)).await;
        let actor = node.list_actors().into_iter().find(|actor| actor.id == "worker").unwrap();
        assert_eq!((actor.restarts, actor.last_error.as_deref()), (1, Some("failed: asked to")));
        let exits = node.exits().within(mins(60));
        assert_eq!((exits.len(), exits[0].id.as_str(), exits[0].reason.as_str()), (1, "worker", "failed: asked to"));
        assert!(exits[0].kind.ends_with("Worker"), "{}", exits[0].kind);
        sim.clock().advance(mins(61)).await;
        assert!(node.exits().within(mins(60)).is_empty() && node.exits().all().len() == 1);
        worker.tell(Work::Quick).unwrap();
    });
}

#[test]
fn a_supervisor_shows_its_strategy_without_its_help() {
    simulate(seeds(1), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        let top = node.supervisor("top").strategy(Strategy::RestForOne).start().await.unwrap();
        top.child::<Worker>("worker", ()).start().await.unwrap();
        let shown = |name: &str| serde_json::to_value(of(node.list_actors(), name)).unwrap()["strategy"].clone();
        assert_eq!((shown("top"), shown("worker")), ("rest_for_one".into(), serde_json::Value::Null));
    });
}

#[test]
fn ends_in_order_are_kept_too_and_push_out_none_of_the_others() {
    simulate(seeds(1), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        let failing = node.spawn::<Worker>("failing", ()).await.unwrap();
        failing.tell(Work::Fail).unwrap();
        sim.clock().advance(secs(1)).await;
        for n in 0..1100 {
            let worker = node.spawn::<Worker>(format!("worker-{n}"), ()).await.unwrap();
            node.stop(&worker, secs(1)).await;
        }
        let exits = node.exits();
        assert_eq!(exits.within(mins(60)).len(), 1);
        let all = exits.all_within(mins(60));
        assert_eq!((all.len(), all[0].id.as_str(), all[0].orderly), (1001, "failing", false));
        let last = all.last().unwrap();
        assert_eq!((last.id.as_str(), last.reason.as_str(), last.orderly), ("worker-1099", "shutdown", true));
    });
}

#[test]
fn an_actor_shows_the_memory_that_its_mailbox_and_its_incarnation_take() {
    simulate(seeds(5), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        let worker = node.spawn::<Worker>("worker", ()).await.unwrap();
        let memory = || node.list_actors().into_iter().find(|actor| actor.id == "worker").unwrap().memory;
        let idle = memory();
        assert!((200..10_000).contains(&idle), "{idle} bytes");
        node.suspend(&worker, true);
        for _ in 0..500 {
            worker.tell(Work::Quick).unwrap();
        }
        assert!(memory() >= idle + 500 * size_of::<Work>(), "{} bytes after {idle}", memory());
    });
}
