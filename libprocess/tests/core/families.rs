//! Actors with children. Once an exit is reported, the actor and its whole subtree can be restarted.

use std::time::Duration;

use libprocess::{
    prelude::*,
    testing::{Sim, seeds, simulate},
};

use crate::kit::*;

/// Has a child, and two more below a supervisor of its own.
struct House;

impl Actor for House {
    type Args = Script;
    type Message = Do;

    async fn start(script: Script, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.spawn::<Puppet>("lodger", script.clone()).await?;
        let family = ctx.supervisor("family").start().await?;
        for name in ["elder", "younger"] {
            family.child::<Puppet>(name, script.clone()).shutdown(secs(30)).start().await?;
        }
        Ok(House)
    }

    async fn handle(&mut self, message: Do, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Do::Panic => panic!("planted"),
            _ => Err(Exit::failed("planted")),
        }
    }
}

/// A `House` under a supervisor that allows one restart. Each of its descendants takes 3 s to stop.
async fn house(sim: &Sim) -> (Node, Journal, Pid<Do>) {
    sim.expect_panics("planted");
    let (journal, node) = (Journal::default(), sim.node(NODE).start().await);
    let script = Script { slow_stop: secs(3), ..Script::new(&journal) };
    let top = node.supervisor("top").intensity(1, mins(1)).start().await.unwrap();
    let house = top.child::<House>("house", script).start().await.unwrap();
    assert_eq!(journal.take(), ["lodger start", "elder start", "younger start"]);
    (node, journal, house)
}

#[test]
fn an_actor_returns_when_its_children_have_ended_in_order_and_in_their_own_time() {
    simulate(seeds(60), async |sim| {
        let (node, journal, house) = house(&sim).await;
        match sim.random().below(3) {
            0 => house.tell(Do::Panic).unwrap(),
            1 => house.tell(Do::Fail).unwrap(),
            _ => node.kill(&house),
        }
        sim.clock().advance(millis(5900)).await;
        assert!(matches!(house.tell(Do::Note(0)), Err(TellError::NoSuchActor(_))), "it takes no messages meanwhile");
        let mut ended = journal.take();
        sim.clock().advance(millis(200)).await;
        ended.extend(journal.take());
        assert_eq!(ended.iter().position(|line| line == "elder stop: shutdown"), Some(2), "{ended:?}");
        assert_eq!(ended[3..], ["lodger start", "elder start", "younger start"], "{ended:?}");
    });
}

#[test]
fn children_of_an_actor_that_is_killed_once_more_are_killed_too() {
    simulate(seeds(30), async |sim| {
        let (node, journal, house) = house(&sim).await;
        house.tell(Do::Fail).unwrap();
        sim.clock().advance(secs(1)).await;
        // The actor is only waiting for its children, which are killed at the timeout.
        node.stop(&house, secs(1)).await;
        assert_eq!(sim.clock().now(), secs(2));
        sim.settle().await;
        assert_eq!(journal.take(), ["lodger start", "elder start", "younger start"]);
    });
}

/// Takes a while to start.
struct Slow;

impl Actor for Slow {
    type Args = (Duration, Journal);
    type Message = ();

    async fn start((time, journal): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.node().sleep(time).await;
        journal.note("has started");
        Ok(Slow)
    }

    async fn handle(&mut self, (): (), _ctx: &mut Context<Self>) -> Result<(), Exit> {
        Ok(())
    }
}

#[test]
fn a_child_that_still_starts_ends_with_its_supervisor() {
    simulate(seeds(30), async |sim| {
        let (journal, node) = (Journal::default(), sim.node(NODE).start().await);
        let top = node.supervisor("top").start().await.unwrap();
        let (pid, slow) = (top.pid(), top.child::<Slow>("slow", (secs(60), journal.clone())));
        sim.test_node().spawn_future(async move { drop(slow.start().await) });
        sim.clock().advance(secs(1)).await;
        node.kill(&pid);
        assert_eq!(node.wait_for_exit(&pid).await, Exit::Killed);
        assert_eq!(sim.clock().now(), secs(1 + 5), "it had the time of any child");
        assert!(node.find::<()>("slow").is_none());
        sim.clock().advance(mins(2)).await;
        assert!(journal.lines().is_empty());
    });
}

#[test]
fn a_top_that_fails_right_after_its_start_ends_the_node_too() {
    /// Fails as soon as it runs.
    struct Hasty;
    impl Actor for Hasty {
        type Args = ();
        type Message = ();
        async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
            drop(ctx.me().tell(()));
            Ok(Hasty)
        }
        async fn handle(&mut self, (): (), _ctx: &mut Context<Self>) -> Result<(), Exit> {
            Err(Exit::failed("planted"))
        }
    }
    simulate(seeds(30), async |sim| {
        let node = sim.node(NODE).shut_down_on_failure(secs(5)).start().await;
        let top = node.supervisor("top").intensity(0, mins(1)).with::<Hasty>("hasty", (), |child| child);
        // The exit notice is queued while the supervisor starts another child.
        let top = top.with::<Slow>("slow", (secs(1), Journal::default()), |child| child);
        drop(top.start().await);
        assert!(matches!(node.wait_for_shutdown().await, Err(Exit::Failed(why)) if why.starts_with("hasty ended 1 times")));
    });
}

#[test]
fn an_actor_that_fails_to_start_after_its_first_child_is_tried_again_when_that_has_ended() {
    /// Has a child, and fails as long as it is told to.
    struct Unlucky;
    impl Actor for Unlucky {
        type Args = Script;
        type Message = Do;
        async fn start(script: Script, ctx: &mut Context<Self>) -> Result<Self, Exit> {
            let child = Script { failing_starts: Default::default(), ..script.clone() };
            ctx.spawn::<Puppet>("child", child).await?;
            let mut failing = script.failing_starts.lock().unwrap();
            *failing = failing.saturating_sub(1);
            if *failing > 0 { Err(Exit::failed("not yet")) } else { Ok(Unlucky) }
        }
        async fn handle(&mut self, _: Do, _ctx: &mut Context<Self>) -> Result<(), Exit> {
            Err(Exit::failed("planted"))
        }
    }
    simulate(seeds(30), async |sim| {
        let (journal, node) = (Journal::default(), sim.node(NODE).start().await);
        let script = Script { slow_stop: secs(1), ..Script::new(&journal) };
        let top = node.supervisor("top").intensity(3, mins(1)).start().await.unwrap();
        let unlucky = top.child::<Unlucky>("unlucky", script.clone()).start().await.unwrap();
        *script.failing_starts.lock().unwrap() = 3;
        unlucky.tell(Do::Fail).unwrap();
        sim.clock().advance(secs(10)).await;
        assert_eq!(
            journal.lines().iter().filter(|line| *line == "child start").count(),
            4,
            "the first life and three tries"
        );
        assert!(top.list().await.unwrap()[0].life.is_some(), "three failures are forgiven");
    });
}
