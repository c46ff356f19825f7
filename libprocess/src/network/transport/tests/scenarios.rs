//! Equivalents of the Apache Mesos runtime's guarantees that no other test covers.

use std::{
    fs::File,
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    thread,
};

use nix::sys::resource::{Resource, getrlimit, setrlimit};

use super::*;
use crate::testing::{seeds, simulate};

#[test]
fn a_message_from_outside_of_actors_comes_without_a_sender() {
    simulate(seeds(10), async |sim| {
        let (a, b) = (sim.node("10.0.0.1:1").start().await, sim.node("10.0.0.2:1").start().await);
        let mut probe = Probe::<Word>::with_port(&b, "probe").await;
        for to in [probe.pid(), a.connect::<Word>(at("probe", &b)).await.unwrap()] {
            to.tell(Word::Note(1)).unwrap();
            let heard = probe.next_with_sender(SOON).await;
            assert!(matches!(heard.message, Word::Note(1)));
            assert!(heard.from.unwrap().pid.is_none());
        }
    });
}

#[test]
fn an_actor_whose_id_needs_escaping_is_reached_by_its_printed_address() {
    simulate(seeds(5), async |sim| {
        let (a, b) = (sim.node("10.0.0.1:1").start().await, sim.node("10.0.0.2:1").start().await);
        let mut probe = Probe::<Word>::with_port(&b, "a b/ü@(1)").await;
        let printed = probe.pid().address().to_string();
        assert_eq!(printed, "a%20b%2F%C3%BC%40(1)@10.0.0.2:1");
        for node in [&a, &b] {
            node.connect::<Word>(&printed).await.unwrap().tell(Word::Note(1)).unwrap();
            assert!(matches!(probe.next(SOON).await, Word::Note(1)));
        }
    });
}

/// Accepts the notebook's protocol, but replies differently.
struct Shouter;

impl Actor for Shouter {
    type Args = ();
    type Message = Word;

    async fn start((): (), _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Shouter)
    }

    async fn handle(&mut self, word: Word, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        if let Word::Echo { text, reply } = word {
            reply.send(text.to_uppercase());
        }
        Ok(())
    }
}

#[test]
fn behind_pids_of_one_type_each_actor_answers_in_its_own_way() {
    simulate(seeds(10), async |sim| {
        let node = sim.node("10.0.0.1:1").start().await;
        let all: [Pid<Word>; 2] =
            [node.spawn::<Notebook>("notebook", ()).await.unwrap(), node.spawn::<Shouter>("shouter", ()).await.unwrap()];
        let mut answers = Vec::new();
        for pid in &all {
            answers.push(pid.ask(|reply| Word::Echo { text: "hello".into(), reply }, SOON).await.unwrap());
        }
        assert_eq!(answers, ["hello", "HELLO"]);
    });
}

#[tokio::test]
async fn work_of_no_actor_runs_on_a_thread_of_the_node() {
    let node = Node::builder().threads(1).start().await.unwrap();
    let (reply, answer) = Reply::<String>::pair();
    node.spawn_future(async move { reply.send(format!("{:?}", thread::current().id())) });
    assert_ne!(answer.await.unwrap(), format!("{:?}", thread::current().id()));
    end(&[&node]).await;
}

/// How long a clerk sleeps before it begins.
const NAP: Duration = millis(5);

/// Reports the time, and runs a chain of tasks.
struct Clerk {
    done: Arc<AtomicU64>,
}

#[derive(Debug)]
enum Task {
    Time(Reply<Duration>),
    /// Sleeps, sets a zero-delay timer, and sends itself a message.
    Begin(Pid<Task>),
    Done,
    /// Fires after that time.
    Later(Duration),
}

impl Actor for Clerk {
    type Args = Arc<AtomicU64>;
    type Message = Task;

    async fn start(done: Arc<AtomicU64>, _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Clerk { done })
    }

    async fn handle(&mut self, task: Task, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match task {
            Task::Time(reply) => reply.send(ctx.clock().now()),
            Task::Begin(me) => {
                ctx.node().sleep(NAP).await;
                ctx.after(Duration::ZERO, "at once", Task::Done);
                me.tell(Task::Done)?;
            }
            Task::Done => drop(self.done.fetch_add(1, Ordering::Relaxed)),
            Task::Later(time) => ctx.after(time, "later", Task::Done),
        }
        Ok(())
    }
}

#[test]
fn whoever_is_told_something_has_the_time_of_who_told_it() {
    simulate(seeds(10), async |sim| {
        let node = sim.node("10.0.0.1:1").start().await;
        let (one, two) = (node.spawn::<Clerk>("one", Arc::default()), node.spawn::<Clerk>("two", Arc::default()));
        let (one, two) = (one.await.unwrap(), two.await.unwrap());
        for _ in 0..10 {
            sim.clock().advance(sim.random().duration(secs(100))).await;
            // The idle actor's clock does not lag.
            let early = one.ask(Task::Time, SOON).await.unwrap();
            let late = two.ask(Task::Time, SOON).await.unwrap();
            assert!(late >= early && late <= sim.clock().now() && late - early < millis(1), "{early:?} {late:?}");
        }
    });
}

#[test]
fn all_is_done_when_a_run_has_settled() {
    simulate(seeds(20), async |sim| {
        let node = sim.node("10.0.0.1:1").start().await;
        let done = Arc::new(AtomicU64::new(0));
        let clerk = node.spawn::<Clerk>("clerk", done.clone()).await.unwrap();
        for round in 1..=10 {
            clerk.tell(Task::Begin(clerk.clone())).unwrap();
            // Settles when the nap is over.
            sim.clock().advance(NAP).await;
            assert_eq!(done.load(Ordering::Relaxed), 2 * round);
        }
    });
}

#[test]
fn a_timer_of_a_node_that_began_anew_fires_and_those_from_before_do_not() {
    simulate(seeds(20), async |sim| {
        let node = sim.node("10.0.0.1:1").start().await;
        let (before, after) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicU64::new(0)));
        let clerk = node.spawn::<Clerk>("clerk", before.clone()).await.unwrap();
        clerk.tell(Task::Later(secs(5))).unwrap();
        sim.clock().advance(secs(1)).await;
        sim.crash(&node);
        let node = sim.restart(&node).await;
        let clerk = node.spawn::<Clerk>("clerk", after.clone()).await.unwrap();
        clerk.tell(Task::Later(secs(2))).unwrap();
        sim.clock().advance(secs(60)).await;
        assert_eq!((before.load(Ordering::Relaxed), after.load(Ordering::Relaxed)), (0, 1));
    });
}

#[test]
fn all_who_watch_a_node_that_dies_are_told_once_whatever_became_of_their_links() {
    simulate(seeds(50), async |sim| {
        let (a, b, c) = (
            sim.node("10.0.0.1:1").start().await,
            sim.node("10.0.0.2:1").start().await,
            sim.node("10.0.0.3:1").start().await,
        );
        let there = notebook(&b, &a).await;
        let before = super::resume::count_end(&a, &there);
        sim.clock().advance(secs(1)).await;
        sim.network().break_between(&a, &b);
        // Add a watch over the next link, and one from a node that was never connected.
        let anew = super::resume::count_end(&a, &there);
        let first = super::resume::count_end(&c, &c.pid::<Word>(&there.address()));
        sim.clock().advance(secs(1)).await;
        assert_eq!([&before, &anew, &first].map(|told| told.load(Ordering::Relaxed)), [0, 0, 0]);
        sim.kill(&b);
        sim.clock().advance(secs(30)).await;
        assert_eq!([&before, &anew, &first].map(|told| told.load(Ordering::Relaxed)), [1, 1, 1]);
    });
}

/// Set for the process that has no descriptor left.
const ALONE: &str = "LIBPROCESS_TEST_WITHOUT_DESCRIPTORS";

#[test]
fn whoever_watches_an_actor_elsewhere_without_a_free_descriptor_is_told_its_end() {
    // Use a subprocess, because the other tests need descriptors.
    let name = "network::transport::tests::scenarios::without_a_free_descriptor";
    let mut alone = Command::new(std::env::current_exe().unwrap());
    let ended = alone.args(["--exact", name, "--nocapture"]).env(ALONE, "1").output().unwrap();
    let said = String::from_utf8_lossy(&ended.stdout);
    assert!(ended.status.success() && said.contains("was told"), "{said}{}", String::from_utf8_lossy(&ended.stderr));
}

/// Runs only inside the test above.
#[tokio::test]
async fn without_a_free_descriptor() {
    if std::env::var_os(ALONE).is_none() {
        return;
    }
    let (a, b) = pair().await;
    let here = b.spawn::<Notebook>("notebook", ()).await.unwrap();
    let (_, most) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    setrlimit(Resource::RLIMIT_NOFILE, 256.min(most), most).unwrap();
    let held: Vec<File> = std::iter::from_fn(|| File::open("/dev/null").ok()).collect();
    // There is no link yet.
    let there = a.pid::<Word>(&at("notebook", &b).parse().unwrap());
    let (reply, told) = Reply::<Exit>::pair();
    let watching = a.clone();
    a.spawn_future(async move { reply.send(watching.wait_for_exit(&there).await) });
    let (slot, _) = crate::runtime::actor::context::local(&here.erase()).unwrap();
    let is_watched = || slot.head().family.lock().relations.as_ref().is_some_and(|relations| !relations.watchers.is_empty());
    assert!(until(&a, Duration::from_secs(20), is_watched).await, "no link came about");
    b.kill(&here);
    let why = a.core.within(Duration::from_secs(20), told).await;
    assert_eq!(why.expect("it waits for ever"), Ok(Exit::Killed));
    println!("was told");
    drop(held);
    end(&[&a, &b]).await;
}
