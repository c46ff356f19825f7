//! Routers over groups, in one node and over several.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use super::*;
use crate::{
    Actor, Context, Exit, Wire,
    testing::{Probe, Sim, seeds, simulate},
    time::{millis, secs},
};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, Wire)]
#[wire(name = "test.job", version = 1)]
struct Job(u64);

/// A cluster with one worker per node.
async fn workers(sim: &Sim, nodes: usize) -> (Vec<Node>, Vec<Probe<Job>>) {
    let (mut all, mut probes): (Vec<Node>, Vec<Probe<Job>>) = (Vec::new(), Vec::new());
    for n in 0..nodes {
        let node = sim.node(&format!("10.0.0.{}:5050", n + 1)).start().await;
        node.join(all.first().map(Node::address)).unwrap();
        let probe = Probe::with_port(&node, format!("worker-{n}")).await;
        node.join_group("workers", &probe.pid()).await.unwrap();
        probes.push(probe);
        all.push(node);
    }
    sim.clock().advance(secs(2)).await;
    (all, probes)
}

#[test]
fn round_robin_reaches_all_members_on_all_nodes_equally() {
    simulate(seeds(20), async |sim| {
        let (nodes, mut probes) = workers(&sim, 4).await;
        let router = nodes[0].router("workers", Routing::RoundRobin);
        assert_eq!(router.len(), 4);
        for n in 0..40 {
            router.tell(Job(n)).unwrap();
        }
        for probe in &mut probes {
            for _ in 0..10 {
                probe.next(secs(1)).await;
            }
            probe.expect_silence(millis(10)).await;
        }
    });
}

#[test]
fn broadcast_reaches_each_member_once() {
    simulate(seeds(20), async |sim| {
        let (nodes, mut probes) = workers(&sim, 4).await;
        let router = nodes[1].router("workers", Routing::Broadcast(Job::clone));
        router.tell(Job(7)).unwrap();
        for probe in &mut probes {
            assert_eq!(probe.next(secs(1)).await, Job(7));
            probe.expect_silence(millis(10)).await;
        }
        assert_eq!(router.lost(), 0);
    });
}

#[test]
fn a_key_keeps_its_member_on_every_node_and_only_the_keys_of_a_lost_member_move() {
    simulate(seeds(10), async |sim| {
        let (nodes, mut probes) = workers(&sim, 4).await;
        let of = |node: &Node| node.router("workers", Routing::ConsistentHash(|job: &Job| job.0));
        let routers = [of(&nodes[0]), of(&nodes[2])];
        let mut member_of = BTreeMap::new();
        for key in 0..200 {
            for router in &routers {
                router.pid().send(Job(key)).await.unwrap();
            }
        }
        for (at, probe) in probes.iter_mut().enumerate() {
            while let Some(heard) = probe.try_next(secs(1)).await {
                let before = member_of.insert(heard.message.0, at);
                assert!(before.is_none_or(|before| before == at), "two nodes chose two members for {}", heard.message.0);
            }
        }
        let share = |at: usize| member_of.values().filter(|member| **member == at).count();
        for at in 0..4 {
            assert!((20..=90).contains(&share(at)), "member {at} has {} of 200 keys", share(at));
        }
        // When a member leaves, only its keys move.
        let gone = probes.pop().unwrap();
        nodes[3].kill(&gone.pid());
        sim.clock().advance(secs(1)).await;
        for key in 0..200 {
            routers[0].pid().send(Job(key)).await.unwrap();
        }
        let mut moved = 0;
        for (at, probe) in probes.iter_mut().enumerate() {
            while let Some(heard) = probe.try_next(secs(1)).await {
                if member_of[&heard.message.0] == 3 {
                    moved += 1;
                } else {
                    assert_eq!(member_of[&heard.message.0], at, "the key {} moved for nothing", heard.message.0);
                }
            }
        }
        assert_eq!(moved, share(3));
    });
}

#[test]
fn the_least_busy_member_gets_the_next_message() {
    simulate(seeds(20), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        let (idle, busy) = (Probe::<Job>::new(&node, "idle").await, Probe::<Job>::new(&node, "busy").await);
        for probe in [&idle, &busy] {
            node.join_group("workers", &probe.pid()).await.unwrap();
            node.suspend(&probe.pid(), true);
        }
        for n in 0..10 {
            busy.pid().tell(Job(n)).unwrap();
        }
        let router = node.router("workers", Routing::LeastBusy);
        for n in 0..9 {
            router.tell(Job(n)).unwrap();
        }
        let queue =
            |name: &str| node.list_actors().into_iter().find(|actor| actor.pid.to_string().starts_with(name)).unwrap().queue;
        assert_eq!((queue("idle"), queue("busy")), (9, 10));
    });
}

/// Two workers here that do nothing, and two on another node.
async fn idlers_and_others(sim: &Sim) -> (Node, Vec<Probe<Job>>) {
    let (here, there) = (sim.node("10.0.0.1:5050").start().await, sim.node("10.0.0.2:5050").start().await);
    here.join(crate::cluster::membership::Seed::NONE).unwrap();
    there.join([here.address()]).unwrap();
    let mut probes = Vec::new();
    for (node, name) in [(&here, "a"), (&there, "b"), (&here, "c"), (&there, "d")] {
        let probe = Probe::with_port(node, name).await;
        node.join_group("workers", &probe.pid()).await.unwrap();
        probes.push(probe);
    }
    for at in [0, 2] {
        here.suspend(&probes[at].pid(), true);
    }
    sim.clock().advance(secs(2)).await;
    (here, probes)
}

async fn heard(probe: &mut Probe<Job>) -> usize {
    let mut heard = 0;
    while probe.try_next(millis(100)).await.is_some() {
        heard += 1;
    }
    heard
}

#[test]
fn members_whose_mailboxes_are_not_seen_get_their_share_and_not_everything() {
    simulate(seeds(20), async |sim| {
        let (here, mut probes) = idlers_and_others(&sim).await;
        let router = here.router("workers", Routing::LeastBusy);
        for n in 0..80 {
            router.tell(Job(n)).unwrap();
        }
        for at in [0, 2] {
            here.suspend(&probes[at].pid(), false);
        }
        for probe in &mut probes {
            let heard = heard(probe).await;
            assert!((18..=22).contains(&heard), "{heard} of 80 messages for one of four");
        }
    });
}

#[test]
fn an_idle_member_that_is_seen_goes_before_busy_ones_and_those_that_are_not_seen() {
    simulate(seeds(20), async |sim| {
        let (here, mut probes) = idlers_and_others(&sim).await;
        for n in 0..10 {
            probes[0].pid().tell(Job(n)).unwrap();
        }
        here.suspend(&probes[2].pid(), false);
        let router = here.router("workers", Routing::LeastBusy);
        for n in 0..20 {
            router.tell(Job(n)).unwrap();
            sim.clock().advance(millis(10)).await;
        }
        assert_eq!(heard(&mut probes[2]).await, 20);
    });
}

#[test]
fn whoever_answered_all_questions_goes_before_one_that_did_not_also_on_another_node() {
    let (slow, quick) = (Load { asked: 3, told: Some(0) }, Load { asked: 0, told: None });
    assert_eq!((least(&[slow, quick]), least(&[quick, slow])), (Some(1), Some(0)));
}

#[test]
fn a_full_member_is_passed_over_and_full_is_told_when_all_are() {
    simulate(seeds(20), async |sim| {
        let node = sim.node("10.0.0.1:5050").override_capacity(4).start().await;
        let (one, mut two) = (Probe::<Job>::new(&node, "one").await, Probe::<Job>::new(&node, "two").await);
        for probe in [&one, &two] {
            node.join_group("workers", &probe.pid()).await.unwrap();
            node.suspend(&probe.pid(), true);
        }
        let router = node.router("workers", Routing::RoundRobin);
        for n in 0..8 {
            router.tell(Job(n)).unwrap();
        }
        assert!(matches!(router.tell(Job(8)), Err(TellError::Full(Job(8)))));
        // A blocked sender resumes when any member has capacity.
        node.suspend(&two.pid(), false);
        router.pid().send(Job(9)).await.unwrap();
        let mut heard = Vec::new();
        while let Some(job) = two.try_next(millis(100)).await {
            heard.push(job.message.0);
        }
        assert_eq!(heard.len(), 5, "{heard:?}");
    });
}

#[test]
fn a_router_without_members_says_so() {
    simulate(seeds(3), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        let router = node.router::<Job>("nobody", Routing::RoundRobin);
        assert!(router.is_empty());
        assert!(matches!(router.tell(Job(1)), Err(TellError::NoSuchActor(Job(1)))));
    });
}

#[test]
fn a_change_in_a_group_of_very_many_costs_a_look_at_each_of_them() {
    const MANY: usize = 50_000;
    simulate(seeds(1), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        let address = |n: usize| Address::new(format!("worker-{n}"), ([10, 0, 0, 2], 5050).into());
        let members: Vec<Address> = (0..MANY).map(address).collect();
        let typed = |address: &Address| Some(node.core.typed::<Job>(address));
        // A linear search per member would take minutes, not seconds.
        let before = follow(Vec::new(), &members, typed);
        before[7].record.open.store(3, Ordering::Relaxed);
        let others: Vec<Address> = members.iter().rev().filter(|member| **member != members[0]).cloned().collect();
        let after = follow(before, &others, |_| None);
        assert!(after.iter().map(|target| target.pid.address()).eq(others));
        assert_eq!(after[MANY - 8].record.open.load(Ordering::Relaxed), 3, "what is known of them is kept");
    });
}

#[test]
fn whoever_waits_for_a_key_waits_for_its_member_and_for_nobody_else() {
    simulate(seeds(20), async |sim| {
        let node = sim.node("10.0.0.1:5050").override_capacity(4).start().await;
        let (one, two) = (Probe::<Job>::new(&node, "one").await, Probe::<Job>::new(&node, "two").await);
        for probe in [&one, &two] {
            node.join_group("workers", &probe.pid()).await.unwrap();
            node.suspend(&probe.pid(), true);
            while probe.pid().tell(Job(0)).is_ok() {}
        }
        let router = node.router("workers", Routing::ConsistentHash(|job: &Job| job.0));
        let shared = &router.0;
        shared.refresh();
        let is_of_one = |key: &u64| {
            let targets = shared.targets.read();
            &*targets.all[shared.first(&targets, &Job(*key))].pid.address().name == "one"
        };
        let mut message = Some(Job((0..).find(is_of_one).unwrap()));
        let route = router.pid().route().clone();
        let has_capacity = |message: &Option<Job>| {
            let (route, message) = (route.clone(), message.clone());
            std::future::poll_fn(move |cx| Poll::Ready(route.poll_room(None, message.as_ref(), cx).is_ready()))
        };
        assert_eq!(route.offer(None, &mut message), Err(AskError::Full));
        node.suspend(&two.pid(), false);
        sim.settle().await;
        assert!(!has_capacity(&message).await, "the other one has some");
        // One member frees capacity between the refusal and the poll, while the other is full.
        node.suspend(&two.pid(), true);
        while two.pid().tell(Job(0)).is_ok() {}
        node.suspend(&one.pid(), false);
        sim.settle().await;
        assert!(has_capacity(&message).await);
        assert_eq!(route.offer(None, &mut message), Ok(()));
    });
}

/// Takes some time per request, and replies with the time left until the deadline.
struct Clerk;

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "test.question", version = 1)]
struct Question(Duration, Reply<Option<Duration>>);

impl Actor for Clerk {
    type Args = ();
    type Message = Question;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.accept_remote();
        ctx.join_group("clerks").await?;
        Ok(Clerk)
    }

    async fn handle(&mut self, Question(time, reply): Question, ctx: &mut Context<Self>) -> Result<(), Exit> {
        ctx.node().sleep(time).await;
        reply.send(ctx.time_left());
        Ok(())
    }
}

/// Two nodes with a clerk each.
async fn clerks(sim: &Sim) -> (Node, Node) {
    let (here, there) = (sim.node("10.0.0.1:5050").start().await, sim.node("10.0.0.2:5050").start().await);
    here.join(crate::cluster::membership::Seed::NONE).unwrap();
    there.join([here.address()]).unwrap();
    for node in [&here, &there] {
        node.spawn::<Clerk>("clerk", ()).await.unwrap();
    }
    sim.clock().advance(secs(2)).await;
    (here, there)
}

#[test]
fn a_question_over_the_pid_of_a_router_takes_its_deadline_along() {
    simulate(seeds(20), async |sim| {
        let (here, _there) = clerks(&sim).await;
        let clerks: Pid<Question> = here.router("clerks", Routing::RoundRobin).pid();
        for _ in 0..2 {
            let left = clerks.ask(|reply| Question(millis(100), reply), secs(3)).await.unwrap();
            assert!(left.is_some_and(|left| left <= millis(2900)), "{left:?}");
        }
    });
}

#[test]
fn a_question_goes_past_the_least_busy_member_if_that_one_is_full() {
    simulate(seeds(10), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        let small = Probe::<Question>::small(&node, "small", 1).await;
        let mut large = Probe::<Question>::new(&node, "large").await;
        for (probe, waiting) in [(&small, 1), (&large, 5)] {
            node.join_group("clerks", &probe.pid()).await.unwrap();
            node.suspend(&probe.pid(), true);
            for _ in 0..waiting {
                probe.pid().tell(Question(Duration::ZERO, Reply::pair().0)).unwrap();
            }
        }
        let asked = node.router("clerks", Routing::LeastBusy).ask(|reply| Question(Duration::ZERO, reply), secs(1));
        node.suspend(&large.pid(), false);
        for _ in 0..5 {
            large.next(secs(1)).await;
        }
        large.next(secs(1)).await.1.send(None);
        assert_eq!(asked.await, Ok(None));
    });
}

#[test]
fn a_member_whose_node_died_has_nothing_to_answer_and_is_asked_no_more_all_the_same() {
    let report = simulate(seeds(20), async |sim| {
        let (here, there) = clerks(&sim).await;
        let clerks = here.router::<Question>("clerks", Routing::LeastBusy);
        let lost = async || {
            let asked = (0..10).map(|_| clerks.ask(|reply| Question(millis(10), reply), secs(30)));
            join_all(asked).await.into_iter().filter(Result::is_err).count()
        };
        assert_eq!(lost().await, 0);
        sim.kill(&there);
        assert!(lost().await > 0);
        assert_eq!(clerks.len(), 2, "the cluster does not know of it yet");
        assert_eq!(lost().await, 0);
    });
    report.faults.expect_some();
}

/// A router whose one member is stalled and is full.
async fn stuck(node: &Node) -> (Router<Job>, Probe<Job>) {
    let member = Probe::small(node, "stuck", 1).await;
    node.join_group("workers", &member.pid()).await.unwrap();
    assert!(node.suspend(&member.pid(), true));
    member.pid().tell(Job(0)).unwrap();
    (node.router("workers", Routing::RoundRobin), member)
}

#[test]
fn whoever_waits_for_capacity_finds_a_member_that_joins() {
    simulate(seeds(10), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        let (router, _stuck) = stuck(&node).await;
        node.spawn_future(async move { router.pid().send(Job(1)).await.unwrap() });
        sim.clock().advance(secs(1)).await;
        let mut new = Probe::<Job>::new(&node, "new").await;
        node.join_group("workers", &new.pid()).await.unwrap();
        assert_eq!(new.next(millis(200)).await, Job(1));
    });
}

#[test]
fn the_capacity_of_a_member_that_refuses_the_message_ends_no_wait() {
    simulate(seeds(10), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        let (_, mut stuck) = stuck(&node).await;
        let router = Router::of_set(node.core.clone(), "set".into(), Routing::RoundRobin, None);
        router.add(stuck.pid());
        router.add(node.pid(&Address::new("no name is so long".repeat(20), "10.0.0.2:5050".parse().unwrap())));
        node.spawn_future(async move { router.pid().send(Job(1)).await.unwrap() });
        sim.clock().advance(secs(1)).await;
        assert!(node.suspend(&stuck.pid(), false));
        assert_eq!((stuck.next(secs(1)).await, stuck.next(secs(1)).await), (Job(0), Job(1)));
    });
}
