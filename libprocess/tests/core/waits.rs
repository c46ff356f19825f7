//! What handlers await, where the chains end, and deadlocks in the simulator.

use std::{sync::mpsc, time::Duration};

use libprocess::{
    Durable,
    keys::ClusterKey,
    membership::Seed,
    prelude::*,
    testing::{Sim, record, seeds, simulate},
    waits::{self, Cause, Explanation, Graph},
};

use crate::{
    kit::{NODE, get, view},
    real::{block_on, until},
};

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "test.work", version = 1)]
enum Work {
    /// Asks the first of these actors to do the same with the others.
    Chain(Vec<Pid<Work>>, Reply<()>),
    /// Passes the request to the first actor, which is slow, and then asks the second.
    Forward(Pid<Work>, Pid<Work>, Reply<()>),
    AskToForward(Pid<Work>, Pid<Work>),
    Sleep(Duration, Reply<()>),
    Flood(Pid<Work>),
    Store,
    Noise,
}

struct Relay;

impl Durable for Relay {
    type Event = crate::kit::Knock;

    fn apply(&mut self, _: &Self::Event) {}
}

impl Actor for Relay {
    type Args = ();
    type Message = Work;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.accept_remote();
        Ok(Relay)
    }

    async fn handle(&mut self, work: Work, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match work {
            Work::Chain(actors, reply) => {
                if let Some((next, rest)) = actors.split_first() {
                    let _ = next.ask(|reply| Work::Chain(rest.to_vec(), reply), mins(1)).await;
                }
                reply.send(());
            }
            Work::AskToForward(router, slow) => router.ask(|reply| Work::Forward(slow, ctx.me(), reply), mins(1)).await?,
            Work::Forward(slow, caller, reply) => {
                slow.tell(Work::Sleep(secs(10), reply))?;
                ctx.me().tell(Work::Chain(vec![caller], Reply::pair().0))?;
            }
            Work::Sleep(time, reply) => {
                ctx.node().sleep(time).await;
                reply.send(());
            }
            Work::Flood(other) => loop {
                other.send(Work::Noise).await?;
            },
            Work::Store => _ = ctx.recover(Relay).await?,
            Work::Noise => {}
        }
        Ok(())
    }
}

/// The actors a, b and c, each on its own node, with PIDs as the test's node sees them.
async fn three(sim: &Sim) -> (Vec<Node>, [Pid<Work>; 3]) {
    let (mut nodes, mut pids) = (Vec::new(), Vec::new());
    for (number, name) in (1..).zip(["a", "b", "c"]) {
        let node = sim.node(&format!("10.0.0.{number}:1")).start().await;
        pids.push(sim.test_node().pid(&node.spawn::<Relay>(name, ()).await.unwrap().address()));
        nodes.push(node);
    }
    (nodes, pids.try_into().unwrap())
}

fn chain(actors: &[&Pid<Work>], timeout: Duration) -> libprocess::wire::Ask<Work, ()> {
    actors[0].ask(|reply| Work::Chain(actors[1..].iter().map(|pid| (*pid).clone()).collect(), reply), timeout)
}

async fn survey(from: &Node, first: &Pid<Work>) -> Graph {
    let mut graph = Graph::default();
    let ask = |node| async move {
        let response = from.fetch(node, libprocess::http::Request::get(waits::ROUTE), secs(2)).await;
        Ok(serde_json::from_slice(&response.map_err(|error| error.to_string())?.body).unwrap())
    };
    graph.survey(vec![first.address().node], ask).await;
    graph
}

async fn why(from: &Node, pid: &Pid<Work>) -> Explanation {
    survey(from, pid).await.explain(pid.address().node, &pid.address().name)
}

#[test]
fn deadlock_fails_the_run_with_its_cycle() {
    let run = record(1, async |sim| {
        let (_, [a, b, c]) = three(&sim).await;
        let _ = chain(&[&a, &b, &c, &a], mins(1)).await;
    });
    let failure = run.failure().unwrap();
    assert!(failure.contains(": deadlock: 3 actors await each other") && run.time < secs(2), "{failure}");
    assert!(failure.contains("c@10.0.0.3:1 handles Chain and awaits the reply to Chain from a@10.0.0.1:1"), "{failure}");
}

#[test]
fn short_deadlock_explains_a_failed_test() {
    let run = record(1, async |sim| {
        let (_, [a, b, _]) = three(&sim).await;
        chain(&[&a, &b, &a], millis(300)).await.unwrap();
    });
    assert!(run.failure().unwrap().contains("there was a deadlock: 2 actors"), "{run:?}");
}

#[test]
fn full_mailboxes_deadlock() {
    let run = record(1, async |sim| {
        let node = sim.node(NODE).start().await;
        let (a, b) = (node.spawn::<Relay>("a", ()).await.unwrap(), node.spawn::<Relay>("b", ()).await.unwrap());
        a.tell(Work::Flood(b.clone())).unwrap();
        b.tell(Work::Flood(a)).unwrap();
        sim.clock().advance(secs(5)).await;
    });
    assert!(run.failure().unwrap().contains("handles Flood and awaits capacity in the mailbox of b@"));
}

#[test]
fn healthy_runs_report_no_deadlock() {
    simulate(seeds(1000).quick(100), async |sim| {
        let (nodes, [a, b, c]) = three(&sim).await;
        sim.network().delay(millis(1)..=millis(400));
        for _ in 0..2 {
            let mut order = [&a, &b, &c];
            order.rotate_left(sim.random().below(3) as usize);
            let _slow = order[2].ask(|reply| Work::Sleep(sim.random().duration(secs(3)), reply), mins(1));
            let reply = chain(&order, mins(1));
            sim.clock().advance(sim.random().duration(secs(3))).await;
            assert!(survey(&nodes[0], order[0]).await.findings().is_empty());
            reply.await.unwrap();
        }
    });
}

#[test]
fn forwarded_request_is_no_certain_deadlock() {
    simulate(seeds(10), async |sim| {
        let (_, [a, b, c]) = three(&sim).await;
        a.tell(Work::AskToForward(b, c)).unwrap();
        sim.clock().advance(secs(5)).await;
        assert_eq!(why(sim.test_node(), &a).await.cause, Cause::PossibleDeadlock);
        sim.clock().advance(secs(6)).await;
        assert_eq!(why(sim.test_node(), &a).await.cause, Cause::Idle);
    });
}

#[test]
fn operator_ends_a_deadlock() {
    for (verb, time) in [("kill", secs(1)), ("stop", secs(6))] {
        simulate(seeds(5), async |sim| {
            sim.expect_deadlocks();
            let (nodes, [a, b, c]) = three(&sim).await;
            let _reply = chain(&[&a, &b, &c, &b], mins(1));
            sim.clock().advance(secs(2)).await;
            let explanation = why(sim.test_node(), &a).await;
            assert_eq!((explanation.cause, explanation.cycle_from), (Cause::Deadlock, Some(1)));
            assert!(get(&nodes[1], "/inspect/state/b").await.contains("in the handler of Chain and awaits a reply from c@"));

            let request = libprocess::http::Request::post(&format!("/operate/{verb}/c"), &());
            assert!(sim.test_node().fetch(nodes[2].address(), request, secs(1)).await.unwrap().is_success());
            sim.clock().advance(time).await;
            assert_eq!(view(&nodes[2], "/inspect/exits").await[0]["last_messages"][0]["from"], "b@10.0.0.2:1");
            assert_eq!(why(sim.test_node(), &a).await.cause, Cause::Idle);
        });
    }
}

#[test]
fn chains_end_at_their_cause() {
    for cause in [Cause::Suspended, Cause::Timer, Cause::SlowDisk, Cause::UnreachableNode] {
        simulate(seeds(5), async |sim| {
            let (nodes, [a, b, c]) = three(&sim).await;
            chain(&[&a, &b, &c], secs(1)).await.unwrap();
            let suspend = |name| nodes[2].suspend(&nodes[2].untyped(&Address::new(name, nodes[2].address())), true);
            match cause {
                Cause::Suspended => assert!(suspend("c")),
                Cause::Timer => c.tell(Work::Sleep(secs(30), Reply::pair().0)).unwrap(),
                Cause::SlowDisk => {
                    nodes[2].open_journal("/journal").await.unwrap();
                    assert!(suspend("journal"));
                    c.tell(Work::Store).unwrap();
                }
                _ => sim.pause(&nodes[2]),
            }
            sim.clock().advance(secs(1)).await;
            let _reply = chain(&[&a, &b, &c], mins(1));
            sim.clock().advance(secs(1)).await;
            let explanation = why(sim.test_node(), &a).await;
            assert_eq!((explanation.cause, explanation.steps.len()), (cause, 3), "{explanation:#?}");
        });
    }
}

#[test]
fn send_to_own_full_mailbox_fails() {
    simulate(seeds(1), async |sim| {
        let node = sim.node(NODE).start().await;
        let actor = node.spawn::<Relay>("a", ()).await.unwrap();
        actor.tell(Work::Flood(actor.clone())).unwrap();
        assert!(node.wait_for_exit(&actor).await.to_string().contains("await itself"));
    });
}

struct Blocker;

impl Actor for Blocker {
    type Args = ();
    type Message = mpsc::Receiver<()>;

    async fn start((): (), _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Blocker)
    }

    async fn handle(&mut self, release: Self::Message, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        let _ = release.recv();
        Ok(())
    }
}

#[test]
fn blocked_node_stays_a_member_and_names_the_blocker() {
    let key = ClusterKey::generate();
    let builder = || Node::builder().bind("127.0.0.1:0").role(Role::Operator).key(key.clone()).threads(2);
    let blocked = block_on(builder().seeds(Seed::NONE).start()).unwrap();
    let victim = block_on(blocked.spawn::<Relay>("victim", ()).into_future()).unwrap();
    let (_release, held) = mpsc::channel();
    block_on(blocked.spawn::<Blocker>("blocker", ()).into_future()).unwrap().tell(held).unwrap();
    victim.tell(Work::Noise).unwrap();

    let peer = block_on(builder().seeds([blocked.address()]).start()).unwrap();
    until("the blocked node's gossip", || peer.members().len() == 2 && blocked.members().len() == 2);
    until("the report", || block_on(why(&peer, &victim)).summary.starts_with("blocked thread: a handler of blocker@"));
}

#[test]
fn port_is_free_while_handles_live() {
    block_on(async {
        let key = ClusterKey::generate();
        let start = |address: String| Node::builder().bind(address).key(key.clone()).start();
        // No other test takes ports of this address.
        let old = start("127.0.58.1:0".to_owned()).await.unwrap();
        let peer = start("127.0.0.1:0".to_owned()).await.unwrap();
        peer.spawn::<Relay>("a", ()).await.unwrap();
        let by_host_name = old.connect::<Work>(format!("a@localhost:{}", peer.address().port())).await.unwrap();
        chain(&[&by_host_name], mins(1)).await.unwrap();
        old.shut_down(secs(5)).await;
        start(old.address().to_string()).await.unwrap();
    });
}
