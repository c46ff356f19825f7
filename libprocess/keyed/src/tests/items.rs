//! Streams of items: a journal actor, and what its writers and readers see.

mod events;
mod projections;
mod storage;

use std::{cell::RefCell, marker::PhantomData};

use futures_util::FutureExt;
use libprocess::{Conversions, Durable};

use super::{repairs::operate, *};
use crate::{
    Commit, CommitContext, CommitErrorKind, Followed, Follower, Gap, Keyed, Position, StreamConfig, StreamError, StreamPage,
};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, Wire)]
#[wire(name = "test.line", version = 1)]
struct Line(String);

/// The next version, which converts both ways.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct SignedLine {
    author: String,
    text: String,
}

impl From<String> for Line {
    fn from(text: String) -> Line {
        Line(text)
    }
}

impl From<String> for SignedLine {
    fn from(text: String) -> SignedLine {
        SignedLine { author: "ann".to_owned(), text }
    }
}

impl Wire for SignedLine {
    const NAME: &'static str = Line::NAME;
    const VERSION: u16 = 2;

    fn conversions() -> Conversions<Self> {
        let up = |Line(text)| SignedLine { author: "unknown".to_owned(), text };
        Conversions::new().up(up).down(|line: Self| Ok(Line(line.text)))
    }
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "test.journal.message", version = 1)]
enum Message {
    /// The reply is false if the commit is too large.
    Append(Vec<String>, Reply<bool>),
    /// Appends so many items of 60 KiB, which may be more than a message can hold.
    AppendLarge(usize, Reply<bool>),
    /// Queues an item, and replies with the numbers of the last two.
    AppendAndRead(String, Reply<Vec<u64>>),
    TrimBefore(u64, Reply<()>),
    KeepLast(u64, Reply<()>),
    Forget(Reply<()>),
    /// Replies with the error.
    AppendOtherType(Reply<String>),
}

#[derive(Serialize, Deserialize, Wire)]
#[wire(name = "test.journal.event", version = 1)]
struct Unused;

struct Journal<I>(PhantomData<fn(I)>);

impl<I: Wire + From<String>> Durable for Journal<I> {
    type Event = Unused;

    fn apply(&mut self, _: &Unused) {}
}

impl<I: Wire + From<String>> Journal<I> {
    async fn append(&mut self, texts: Vec<String>, reply: Reply<bool>, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let commit = texts.into_iter().map(I::from).fold(Commit::queued(), Commit::append);
        match ctx.commit_and_reply(self, commit, reply, true).await {
            Ok(()) => {}
            Err(error) if error.kind() == CommitErrorKind::TooLarge => error.into_reply().send(false),
            Err(error) => error.push_back()?,
        }
        Ok(())
    }
}

impl<I: Wire + From<String>> Actor for Journal<I> {
    type Args = ();
    type Message = Message;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.recover(Journal(PhantomData)).await
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Append(texts, reply) => self.append(texts, reply, ctx).await?,
            Message::AppendLarge(count, reply) => self.append(vec!["x".repeat(60 << 10); count], reply, ctx).await?,
            Message::AppendAndRead(text, reply) => {
                ctx.commit(self, Commit::queued().append(I::from(text))).await?;
                let page = ctx.read_stream::<I>(Position::last(2), 10).await?;
                reply.send(page.items.iter().map(|item| item.number).collect());
            }
            Message::TrimBefore(number, reply) => {
                ctx.commit(self, Commit::new().trim_before(number).reply(reply, ())).await?
            }
            Message::KeepLast(count, reply) => ctx.commit(self, Commit::new().keep_last(count).reply(reply, ())).await?,
            Message::Forget(reply) => ctx.commit(self, Commit::new().forget().reply(reply, ())).await?,
            Message::AppendOtherType(reply) => {
                reply.send(ctx.commit(self, Commit::new().append(Unused)).await.unwrap_err().to_string());
            }
        }
        Ok(())
    }
}

fn release<I: Wire + From<String>>() -> Release {
    Release::Other(|node, config| {
        async move { Keyed::<Journal<I>>::start_with(&node, "account", (), config).await.map(drop) }.boxed_local()
    })
}

fn with_lines(partitions: u32) -> Config {
    Config::new().partitions(partitions).stream(StreamConfig::<Line>::new())
}

struct Journals {
    program: Program,
    keys: Keys<Message>,
}

impl Journals {
    async fn start(sim: &Sim, instances: u32, config: Config) -> Journals {
        Journals::start_as(Program::new(sim, instances, config)).await
    }

    async fn start_as(program: Program) -> Journals {
        program.release.set(release::<Line>());
        program.start_all().await;
        program.until_on_disk().await;
        let keys = Keys::connect(program.sim.test_node(), "account", program::addresses()).await.unwrap();
        Journals { program, keys }
    }

    async fn update(&mut self, config: Config) {
        self.program.config = config;
        for instance in 0..self.program.count.get() {
            self.program.restart(instance).await;
        }
    }

    async fn ask<T: Send + 'static>(&self, key: &str, request: impl FnOnce(Reply<T>) -> Message) -> T {
        self.keys.pid(key).ask(request, secs(30)).await.unwrap()
    }

    async fn try_append(&self, key: &str, texts: Vec<String>) -> Result<bool, AskError> {
        self.keys.pid(key).ask(|reply| Message::Append(texts, reply), secs(30)).await
    }

    /// One item for each word.
    async fn append(&self, key: &str, words: &str) {
        assert_eq!(self.try_append(key, words.split(' ').map(str::to_owned).collect()).await, Ok(true));
    }

    async fn read(&self, key: &str, from: Position, limit: usize) -> StreamPage<Line> {
        self.keys.read_stream(key, from, limit, secs(30)).await.unwrap()
    }

    /// As in "1:a 2:b".
    async fn shown(&self, key: &str, from: Position) -> String {
        let items = self.read(key, from, 100).await.items;
        Vec::from_iter(items.iter().map(|item| format!("{}:{}", item.number, item.value.0))).join(" ")
    }

    /// The texts and the gaps that a follower gets until it has waited for 20 s.
    async fn drain(&self, follower: &mut Follower<Line>) -> String {
        let mut seen = Vec::new();
        while let Some(followed) = self.program.sim.test_node().within(secs(20), follower.next()).await {
            seen.push(match followed.unwrap() {
                Followed::Item(item) => item.value.0,
                Followed::Gap(gap) => format!("{gap:?}"),
            });
        }
        seen.join(" ")
    }

    fn metric(&self, name: &str) -> u64 {
        (0..self.program.count.get()).map(|instance| self.program.node(instance).metrics().snapshot()[name] as u64).sum()
    }
}

#[test]
fn ranges_are_read_and_trimmed() {
    simulate(few_seeds(), async |sim| {
        let journals = Journals::start(&sim, 1, with_lines(1)).await;
        assert_eq!(journals.shown("ann", Position::START).await, "");
        journals.append("ann", "a b c d").await;
        assert_eq!(journals.ask("ann", |reply| Message::AppendAndRead("e".into(), reply)).await, [4, 5]);
        assert_eq!(journals.shown("ann", Position::after(3)).await, "4:d 5:e");
        assert_eq!(journals.shown("ann", Position::before(4, 2)).await, "2:b 3:c");
        assert_eq!(journals.shown("ann", Position::before(2, 9)).await, "1:a");
        let page = journals.read("ann", Position::START, 2).await;
        assert_eq!((page.items.len(), page.next, page.is_at_end), (2, Position::after(2), false));

        journals.ask("ann", |reply| Message::TrimBefore(3, reply)).await;
        assert_eq!(journals.shown("ann", Position::START).await, "3:c 4:d 5:e");
        assert_eq!(journals.read("ann", Position::after(1), 9).await.gap, Some(Gap::Trimmed));
        assert_eq!(journals.read("ann", Position::after(2), 9).await.gap, None);
        journals.ask("ann", |reply| Message::KeepLast(0, reply)).await;
        journals.append("ann", "f").await;
        assert_eq!(journals.shown("ann", Position::last(5)).await, "6:f");
        assert_eq!(journals.keys.list("", None, secs(5)).await.unwrap().keys[0].key, "ann");
    });
}

#[test]
fn forgotten_stream_frees_its_space_and_keeps_its_numbers_used() {
    simulate(few_seeds(), async |sim| {
        let journals = Journals::start(&sim, 1, with_lines(1)).await;
        for _ in 0..3 {
            assert_eq!(journals.try_append("ann", vec!["x".to_owned(); 1000]).await, Ok(true));
        }
        journals.append("bob", "a").await;
        journals.ask("bob", |reply| Message::KeepLast(0, reply)).await;
        journals.ask("ann", Message::Forget).await;
        assert_eq!(journals.keys.delete("bob", secs(5)).await, Ok(true));
        journals.program.wait(secs(1)).await;
        journals.program.until("the deletion", || journals.program.total("bytes") == 0).await;
        assert_eq!(journals.keys.list("", None, secs(5)).await.unwrap().keys, []);
        journals.append("ann", "new").await;
        assert_eq!(journals.shown("ann", Position::START).await, "3001:new");
    });
}

#[test]
fn full_volume_refuses_items_until_a_trim() {
    simulate(few_seeds(), async |sim| {
        let mut program = Program::new(&sim, 1, with_lines(1));
        program.max_state_bytes = 20_000;
        let journals = Journals::start_as(program).await;
        let mut count = 0;
        while journals.try_append("ann", vec!["x".repeat(1000)]).await == Ok(true) {
            count += 1;
        }
        assert_eq!(journals.try_append("ann", vec!["x".repeat(1000)]).await, Err(AskError::Full));
        assert_eq!(journals.read("ann", Position::START, 100).await.items.len(), count);
        journals.ask("ann", |reply| Message::KeepLast(1, reply)).await;
        journals.program.wait(secs(3)).await;
        assert_eq!(journals.try_append("ann", vec!["x".repeat(10_000)]).await, Ok(true));
    });
}

#[test]
fn mistakes_are_refused() {
    simulate(few_seeds(), async |sim| {
        let journals = Journals::start(&sim, 1, with_lines(1)).await;
        assert_eq!(journals.try_append("ann", vec!["a".to_owned(), "x".repeat(65 << 10)]).await, Ok(false));
        assert_eq!(journals.try_append("ann", vec![String::new(); 1025]).await, Ok(false));
        assert!(!journals.ask("ann", |reply| Message::AppendLarge(18, reply)).await);
        assert!(journals.ask("bob", |reply| Message::AppendLarge(17, reply)).await);
        assert_mentions(journals.ask("ann", Message::AppendOtherType).await, "use that type");
        assert_eq!(journals.shown("ann", Position::START).await, "");
        let misread = journals.keys.read_stream::<Unused>("ann", Position::START, 1, secs(5)).await;
        assert!(matches!(misread, Err(StreamError::Refused(cause)) if cause.contains("test.line")));
    });
}

#[test]
fn follower_outlasts_failovers_and_lets_its_key_sleep() {
    simulate(few_seeds(), async |sim| {
        let journals = Journals::start(&sim, 3, with_lines(1).idle_after(secs(1))).await;
        let program = &journals.program;
        journals.append("ann", "old a").await;
        let mut follower = journals.keys.follow("ann", Position::last(1));
        let write = async {
            program.wait(secs(3)).await;
            assert_eq!(journals.metric("keyed/active"), 0);
            let leader = program.leader_of("ann").await;
            program.crash(leader);
            program.wait(secs(6)).await;
            journals.append("ann", "b").await;
            program.start(leader).await.unwrap();
            program.ready().await;
            journals.append("ann", "c").await;
            let frozen = program.node(program.leader_of("ann").await);
            sim.pause(&frozen);
            program.wait(secs(8)).await;
            journals.append("ann", "d").await;
            sim.resume(&frozen);
        };
        let (seen, ()) = futures_util::future::join(journals.drain(&mut follower), write).await;
        assert_eq!(seen, "a b c d");

        let mut slow = journals.keys.follow("ann", Position::after(1));
        journals.ask("ann", |reply| Message::KeepLast(1, reply)).await;
        assert_eq!(journals.drain(&mut slow).await, "Trimmed d");
        journals.ask("ann", Message::Forget).await;
        journals.append("ann", "e").await;
        assert_eq!(journals.drain(&mut follower).await, "Reset e");
    });
}

#[test]
fn waiting_followers_keep_no_call_out() {
    simulate(few_seeds(), async |sim| {
        let journals = Journals::start(&sim, 1, with_lines(1)).await;
        let results = RefCell::new(Vec::new());
        let follow = async |_| {
            let followed = journals.keys.follow::<Line>("ann", Position::after(0)).next().await;
            results.borrow_mut().push(followed.map(drop));
        };
        let write = async {
            journals.program.wait(secs(2)).await;
            assert_eq!(*results.borrow(), vec![Err(StreamError::Failed(AskError::Full)); 6]);
            journals.append("ann", "a").await;
        };
        futures_util::future::join(futures_util::future::join_all((0..1030).map(follow)), write).await;
        assert_eq!(results.borrow().iter().filter(|result| result.is_ok()).count(), 1024);
    });
}
