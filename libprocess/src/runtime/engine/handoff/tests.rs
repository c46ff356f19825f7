use std::sync::{
    Arc, Mutex,
    atomic::{AtomicBool, Ordering},
};

use super::*;
use crate::{
    prelude::*,
    runtime::engine::{ClockSource, Runnable},
    testing::HANG_TIMEOUT,
};

/// A run queue entry that advances the clock, and may hand off to other entries.
struct Entry {
    worker: Arc<Worker>,
    takes: Duration,
    asks: Mutex<Vec<Arc<Entry>>>,
    ran: AtomicBool,
}

impl Entry {
    fn new(worker: &Arc<Worker>, takes: Duration, asks: Vec<Arc<Entry>>) -> Arc<Entry> {
        Arc::new(Entry { worker: worker.clone(), takes, asks: Mutex::new(asks), ran: AtomicBool::new(false) })
    }

    fn has_run(&self) -> bool {
        self.ran.load(Ordering::Relaxed)
    }
}

impl Runnable for Entry {
    fn run(self: Arc<Self>) {
        self.ran.store(true, Ordering::Relaxed);
        self.worker.clock.advance_to(self.worker.now() + self.takes);
        for asked in std::mem::take(&mut *self.asks.lock().unwrap()) {
            self.worker.enqueue(asked.clone());
            self.worker.lend_turn(Arc::as_ptr(&asked).cast());
        }
        // As the turn of an actor does.
        self.worker.lap();
    }
}

fn worker() -> Arc<Worker> {
    Worker::new(0, Arc::new(ClockSource::simulated()))
}

const SHORT: Duration = Duration::from_nanos(100);

#[test]
fn a_turn_lends_so_many_others_and_not_for_long() {
    for (takes, lent) in [(SHORT, 64), (Duration::from_micros(100), 8), (Duration::from_millis(1), 1)] {
        let worker = worker();
        let asked: Vec<_> = (0..100).map(|_| Entry::new(&worker, takes, Vec::new())).collect();
        worker.run(Entry::new(&worker, SHORT, asked.clone()));
        assert_eq!(asked.iter().filter(|entry| entry.has_run()).count(), lent, "{takes:?} each");
        assert_eq!(worker.ready_len(), 100 - lent, "the others wait as ever");
        // The next turn has a fresh handoff budget.
        let more = Entry::new(&worker, takes, Vec::new());
        worker.run(Entry::new(&worker, SHORT, vec![more.clone()]));
        assert!(more.has_run());
    }
}

#[test]
fn turns_are_lent_on_four_deep() {
    let worker = worker();
    let chain = (0..6).fold(Vec::new(), |mut chain: Vec<Arc<Entry>>, _| {
        chain.push(Entry::new(&worker, SHORT, chain.last().cloned().into_iter().collect()));
        chain
    });
    worker.run(chain[5].clone());
    let ran: Vec<bool> = chain.iter().rev().map(|entry| entry.has_run()).collect();
    assert_eq!(ran, [true, true, true, true, true, false]);
}

#[test]
fn who_became_ready_before_others_keeps_its_place() {
    let worker = worker();
    let (early, late) = (Entry::new(&worker, SHORT, Vec::new()), Entry::new(&worker, SHORT, Vec::new()));
    worker.enqueue(early.clone());
    worker.enqueue(late.clone());
    worker.lend_turn(Arc::as_ptr(&early).cast());
    assert!(!early.has_run() && worker.ready_len() == 2);
    worker.lend_turn(Arc::as_ptr(&late).cast());
    assert!(late.has_run() && worker.ready_len() == 1);
}

#[test]
fn a_turn_took_what_it_used_itself_and_not_what_it_lent() {
    let worker = worker();
    let work = |millis| worker.clock.advance_to(worker.now() + Duration::from_millis(millis));
    work(100);
    worker.lap();
    worker.running.store(7, Relaxed);
    work(1);
    let asked = Entry::new(&worker, Duration::from_millis(30), Vec::new());
    worker.enqueue(asked.clone());
    worker.lend_turn(Arc::as_ptr(&asked).cast());
    work(2);
    assert!(asked.has_run());
    assert_eq!((worker.turn_of(7), worker.turn_of(8)), (Some(Duration::from_millis(3)), None));
    assert_eq!(worker.lap(), 3_000_000);
}

#[derive(Debug)]
enum Say {
    /// Tell one, then ask another.
    Begin {
        told: Pid<Say>,
        asked: Pid<Say>,
        done: Reply<Result<(), AskError>>,
    },
    Ask(Reply<()>),
    Panic(Reply<()>),
    Note,
    /// Repeat a request until the note has arrived.
    UntilNoted {
        asked: Pid<Say>,
        done: Reply<u64>,
    },
}

type Log = Arc<Mutex<Vec<String>>>;

struct Speaker(Log);

impl Speaker {
    fn log(&self, what: &str) {
        let who = crate::runtime::current::current_name().map(|name| name.to_string()).unwrap_or_default();
        self.0.lock().unwrap().push(format!("{who} {what}"));
    }
}

impl Actor for Speaker {
    type Args = Log;
    type Message = Say;

    async fn start(log: Log, _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Speaker(log))
    }

    async fn handle(&mut self, say: Say, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        match say {
            Say::Begin { told, asked, done } => {
                told.tell(Say::Note).map_err(|error| Exit::failed(error.to_string()))?;
                let answered = asked.ask(Say::Ask, secs(60)).await;
                self.log("goes on");
                let failed = asked.ask(Say::Panic, secs(60)).await;
                self.log("goes on");
                done.send(answered.and(failed));
            }
            Say::Ask(reply) => {
                self.log("is asked");
                reply.send(());
            }
            Say::Panic(_reply) => panic!("on purpose"),
            Say::Note => self.log("is told"),
            Say::UntilNoted { asked, done } => {
                let mut asks = 0;
                while self.0.lock().unwrap().iter().all(|line| line != "told is told") {
                    asked.ask(Say::Ask, secs(60)).await?;
                    asks += 1;
                }
                done.send(asks);
            }
        }
        Ok(())
    }
}

async fn speakers() -> (Node, Log, [Pid<Say>; 3]) {
    let node = Node::builder().threads(1).start().await.unwrap();
    let log = Log::default();
    let speaker = async |name: &str| node.spawn::<Speaker>(name.to_owned(), log.clone()).await.unwrap();
    let speakers = [speaker("asker").await, speaker("told").await, speaker("asked").await];
    (node, log, speakers)
}

#[tokio::test]
async fn who_is_asked_works_within_the_askers_turn_as_itself() {
    let (_node, log, [asker, told, asked]) = speakers().await;
    let ended = asker.ask(|done| Say::Begin { told, asked, done }, HANG_TIMEOUT).await.unwrap();
    assert_eq!(ended, Err(AskError::HandlerFailed), "its panic is its own");
    let mut log = log.lock().unwrap().clone();
    // `told` may run earlier: there is no handoff if another thread queues work meanwhile.
    log.retain(|line| line != "told is told");
    assert_eq!(log, ["asked is asked", "asker goes on", "asker goes on"]);
}

#[tokio::test]
async fn who_asks_without_end_leaves_its_neighbours_their_turns() {
    let (_node, _log, [asker, told, asked]) = speakers().await;
    let asking = asker.ask(|done| Say::UntilNoted { asked, done }, HANG_TIMEOUT);
    told.tell(Say::Note).unwrap();
    asking.await.unwrap();
}
