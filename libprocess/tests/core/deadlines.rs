//! Deadline propagation: expired requests are not started, and their work is cancelled.

use std::time::Duration;

use libprocess::{
    prelude::*,
    testing::{Sim, seeds, simulate},
};

use crate::kit::{Do, Journal, NODE, puppet};

/// How a nested request is made.
#[derive(Clone, Copy, Debug)]
enum How {
    /// Awaited in the handler.
    Asked,
    /// The reply arrives as a message.
    Requested,
    /// From a piped future.
    Piped,
    /// After the reply to an earlier request has arrived.
    GoingOn,
    /// Without the inherited deadline.
    OnOwnTime,
}

type Left = Result<Option<Duration>, AskError>;

#[derive(Debug)]
enum Message {
    /// Sleeps, then replies with the time left.
    Hold(Duration, Reply<Option<Duration>>),
    /// Sends `Hold` to another actor with a ten-minute timeout, and replies with the result.
    Pass(Pid<Message>, How, Duration, Reply<Left>),
    Passed(Left, Reply<Left>),
    WentOn(Pid<Message>, Duration, Reply<Left>),
    /// Works in the background for this long, unless the request is cancelled.
    Work(Duration, Reply<bool>),
    Worked,
    /// Sends `Work` to another actor, in the background.
    Employ(Pid<Message>, Duration),
    Employed,
    /// Tells another to note whether its message has a deadline.
    TellOn(Pid<Message>, Reply<()>),
    Note,
    /// Pipes work that notes its deadline after 1 s and after 3 s, and replies after this long.
    Background(Duration, Reply<()>),
    Answer(Reply<()>),
    NoteLater,
}

struct Worker {
    journal: Journal,
    node: Node,
}

/// Notes when it is dropped.
struct Dropped(Journal, Node);

impl Drop for Dropped {
    fn drop(&mut self) {
        self.0.note(format_args!("work ended at {:?}", self.1.clock().now()));
    }
}

impl Actor for Worker {
    type Args = Journal;
    type Message = Message;

    async fn start(journal: Journal, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Worker { journal, node: ctx.node() })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Hold(time, reply) => {
                self.journal.note(format_args!("{} begins", ctx.name()));
                self.node.sleep(time).await;
                reply.send(ctx.time_left());
            }
            Message::Pass(to, how, time, reply) => {
                let hold = move |reply| Message::Hold(time, reply);
                match how {
                    How::Asked => reply.send(to.ask(hold, mins(10)).await),
                    How::Requested => ctx.request(&to, hold, mins(10), move |left| Message::Passed(left, reply)),
                    How::Piped => {
                        let node = self.node.clone();
                        let later = async move {
                            node.sleep(millis(1)).await;
                            to.ask(hold, mins(10)).await
                        };
                        ctx.pipe(later, move |left| Message::Passed(left, reply));
                    }
                    How::GoingOn => {
                        let me = to.clone();
                        let first = move |reply| Message::Hold(Duration::ZERO, reply);
                        ctx.request(&to, first, mins(10), move |_| Message::WentOn(me, time, reply));
                    }
                    How::OnOwnTime => ctx.without_deadline(|ctx| {
                        ctx.request(&to, hold, mins(10), move |left| Message::Passed(left, reply));
                    }),
                }
            }
            Message::WentOn(to, time, reply) => {
                let hold = move |reply| Message::Hold(time, reply);
                ctx.request(&to, hold, mins(10), move |left| Message::Passed(left, reply));
            }
            Message::Passed(left, reply) => {
                self.journal.note(format_args!("passed at {:?}: {:?}", self.node.clock().now(), left.map(|_| ())));
                reply.send(left);
            }
            Message::Work(time, reply) => {
                assert!(reply.is_wanted());
                let (node, guard) = (self.node.clone(), Dropped(self.journal.clone(), self.node.clone()));
                let work = reply.while_wanted(async move {
                    let _guard = guard;
                    node.sleep(time).await;
                    true
                });
                let done = async move {
                    match work.await {
                        Some(done) => reply.send(done),
                        None => assert!(!reply.is_wanted()),
                    }
                };
                ctx.pipe(done, |()| Message::Worked);
            }
            Message::Worked | Message::Employed => {}
            Message::Employ(worker, time) => {
                ctx.request(&worker, |reply| Message::Work(time, reply), mins(60), |_| Message::Employed);
            }
            Message::TellOn(to, reply) => {
                to.tell(Message::Note)?;
                reply.send(());
            }
            Message::Background(time, reply) => {
                let node = self.node.clone();
                ctx.pipe(async move { node.sleep(secs(1)).await }, |()| Message::NoteLater);
                if time.is_zero() {
                    reply.send(());
                    assert_eq!(ctx.deadline(), None);
                } else {
                    ctx.after(time, "answer", Message::Answer(reply));
                }
            }
            Message::Answer(reply) => reply.send(()),
            Message::NoteLater => {
                self.journal.note(format_args!("{} has {:?}", ctx.name(), ctx.deadline()));
                let node = self.node.clone();
                ctx.pipe(async move { node.sleep(secs(2)).await }, |()| Message::Note);
            }
            Message::Note => self.journal.note(format_args!("{} has {:?}", ctx.name(), ctx.deadline())),
        }
        Ok(())
    }
}

async fn two(sim: &Sim) -> (Node, Journal, Pid<Message>, Pid<Message>) {
    let journal = Journal::default();
    let node = sim.node(NODE).start().await;
    let a = node.spawn::<Worker>("a", journal.clone()).await.unwrap();
    let b = node.spawn::<Worker>("b", journal.clone()).await.unwrap();
    (node, journal, a, b)
}

fn hold(time: Duration) -> impl FnOnce(Reply<Option<Duration>>) -> Message {
    move |reply| Message::Hold(time, reply)
}

#[test]
fn a_question_whose_asker_gave_up_before_its_handler_begins_is_not_handled() {
    simulate(seeds(50), async |sim| {
        let (node, journal, a, _b) = two(&sim).await;
        let held = a.ask(hold(secs(10)), mins(1));
        sim.settle().await;
        let (late, in_time) = (a.ask(hold(Duration::ZERO), secs(3)), a.ask(hold(Duration::ZERO), secs(30)));
        assert_eq!(late.await, Err(AskError::TimedOut));
        assert_eq!(sim.clock().now(), secs(3));
        assert_eq!(held.await, Ok(Some(secs(50))));
        assert_eq!(in_time.await, Ok(Some(secs(20))));
        assert_eq!(journal.of("a"), ["begins", "begins"], "the one in the middle must not begin");
        let letters = node.dead_letters().samples();
        assert_eq!(letters.len(), 1);
        assert_eq!((&*letters[0].to, &*letters[0].why), ("a", "failed: the caller gave up"));
        let metrics = node.metrics().snapshot();
        assert_eq!(metrics.get("libprocess/asks_given_up"), Some(&1.0));
        assert_eq!(metrics.get("libprocess/unanswered"), Some(&0.0));
    });
}

#[test]
fn piped_work_inherits_the_deadline_until_the_reply() {
    let cases = [(0, ["has None", "has None"]), (2, ["has Some(9s)", "has None"]), (4, ["has Some(9s)", "has Some(9s)"])];
    for (seconds, expected) in cases {
        simulate(seeds(3), async |sim| {
            let (_node, journal, a, _b) = two(&sim).await;
            a.ask(|reply| Message::Background(secs(seconds), reply), secs(9)).await.unwrap();
            sim.clock().advance(secs(5)).await;
            assert_eq!(journal.of("a"), expected, "with a reply after {seconds} s");
        });
    }
}

#[test]
fn an_actor_that_asks_on_passes_the_nearer_deadline() {
    for how in [How::Asked, How::Requested, How::Piped, How::GoingOn] {
        simulate(seeds(20), async |sim| {
            let (_node, _journal, a, b) = two(&sim).await;
            let left = a.ask(|reply| Message::Pass(b.clone(), how, secs(1), reply), secs(5)).await.unwrap();
            let now = sim.clock().now();
            assert_eq!(left, Ok(Some(secs(5) - now)), "{how:?}: the asker's deadline counts, not ten minutes");
            // The nested request's own timeout is shorter, so it applies.
            let passed = a.ask(|reply| Message::Pass(b.clone(), how, secs(1), reply), mins(60)).await.unwrap();
            let since = sim.clock().now() - now;
            assert!(passed.unwrap().is_some_and(|left| left <= mins(10) && left + since >= mins(10) - secs(1)));
        });
    }
}

#[test]
fn questions_asked_on_end_with_the_one_behind_them() {
    for how in [How::Requested, How::Piped, How::GoingOn] {
        simulate(seeds(20), async |sim| {
            let (_node, journal, a, b) = two(&sim).await;
            let end = a.ask(|reply| Message::Pass(b.clone(), how, secs(60), reply), secs(5)).await;
            // The reply that reports the nested timeout is due at the same instant, and may win.
            let in_time = matches!(end, Err(AskError::TimedOut) | Ok(Err(AskError::TimedOut)));
            assert!(in_time && sim.clock().now() == secs(5), "{how:?}: {end:?}");
            sim.settle().await;
            assert_eq!(journal.lines().last().unwrap(), "passed at 5s: Err(TimedOut)", "{how:?}");
        });
    }
}

#[test]
fn what_is_asked_on_own_time_outlasts_the_asker() {
    simulate(seeds(20), async |sim| {
        let (_node, journal, a, b) = two(&sim).await;
        let end = a.ask(|reply| Message::Pass(b, How::OnOwnTime, secs(60), reply), secs(5)).await;
        assert_eq!(end, Err(AskError::TimedOut));
        sim.clock().advance(mins(2)).await;
        assert_eq!(journal.lines().last().unwrap(), "passed at 60s: Ok(())");
    });
}

#[test]
fn deadlines_are_not_inherited_by_what_is_told_nor_by_later_messages() {
    simulate(seeds(20), async |sim| {
        let (_node, journal, a, b) = two(&sim).await;
        a.ask(|reply| Message::TellOn(b.clone(), reply), secs(5)).await.unwrap();
        let held = a.ask(hold(secs(1)), secs(5));
        a.tell(Message::Note).unwrap();
        held.await.unwrap();
        sim.settle().await;
        assert_eq!(
            (journal.of("b"), journal.of("a")),
            (vec!["has None".to_owned()], vec!["begins".into(), "has None".into()])
        );
    });
}

#[test]
fn work_stops_when_its_caller_gives_up() {
    simulate(seeds(50), async |sim| {
        let (node, journal, a, _b) = two(&sim).await;
        let work = |time, timeout| a.ask(move |reply| Message::Work(time, reply), timeout);
        assert_eq!(work(secs(1), secs(9)).await, Ok(true));
        assert_eq!(work(mins(10), secs(9)).await, Err(AskError::TimedOut));
        sim.settle().await;
        let begun = work(mins(10), mins(20));
        sim.clock().advance(secs(5)).await;
        drop(begun);
        sim.settle().await;
        assert_eq!(journal.lines(), ["work ended at 1s", "work ended at 10s", "work ended at 15s"]);
        let metrics = node.metrics().snapshot();
        assert_eq!(metrics.get("libprocess/unanswered"), Some(&0.0), "nobody waited for those answers");
    });
}

#[test]
fn work_stops_when_its_caller_dies() {
    simulate(seeds(50), async |sim| {
        let (node, journal, a, b) = two(&sim).await;
        a.tell(Message::Employ(b.clone(), mins(10))).unwrap();
        sim.clock().advance(secs(7)).await;
        assert!(journal.lines().is_empty());
        node.kill(&a);
        sim.settle().await;
        assert_eq!(journal.lines(), ["work ended at 7s"]);
        assert!(b.ask(hold(Duration::ZERO), secs(1)).await.is_ok(), "the worker itself goes on");
    });
}

#[test]
fn an_actor_that_fails_at_a_question_does_not_stop_under_its_deadline() {
    struct Failing(Journal);
    impl Actor for Failing {
        type Args = Journal;
        type Message = Reply<()>;
        async fn start(journal: Journal, _ctx: &mut Context<Self>) -> Result<Self, Exit> {
            Ok(Failing(journal))
        }
        async fn handle(&mut self, _: Reply<()>, ctx: &mut Context<Self>) -> Result<(), Exit> {
            self.0.note(format_args!("{:?}", ctx.time_left()));
            Err(Exit::failed("planted"))
        }
        async fn stop(&mut self, _why: &Exit, ctx: &mut Context<Self>) {
            self.0.note(format_args!("{:?}", ctx.time_left()));
        }
    }
    simulate(seeds(3), async |sim| {
        let (node, journal) = (sim.node(NODE).start().await, Journal::default());
        let failing = node.spawn::<Failing>("failing", journal.clone()).await.unwrap();
        assert_eq!(failing.ask(|reply| reply, secs(1)).await, Err(AskError::HandlerFailed));
        sim.settle().await;
        assert_eq!(journal.lines(), ["Some(1s)", "None"]);
    });
}

#[test]
fn a_question_times_out_in_the_task_that_it_was_handed_to() {
    simulate(seeds(3), async |sim| {
        let node = sim.node(NODE).start().await;
        let mut asked = puppet(&node, "slow", &Journal::default()).await.ask(|reply| Do::Hold(mins(1), reply), secs(1));
        assert_eq!(futures_util::FutureExt::now_or_never(&mut asked), None);
        assert_eq!((asked.await, sim.clock().now()), (Err(AskError::TimedOut), secs(1)));
    });
}
