//! A keyed actor that interprets scripts, and stores the id of each.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures_util::{StreamExt, stream};
use libprocess::{Durable, prelude::*};
use parking_lot::Mutex;
use serde_bytes::ByteBuf;

use super::{
    items::{Item, Observed, Streaming},
    linearizability::{Read, View},
    script::{Detour, Ending, Job, Queueing, Target, Write},
};
use crate::{Commit, CommitContext, KeyedContext, Keys, Position};

pub(super) const PANIC: &str = "the script panics";
const REQUEST_TIMEOUT: Duration = secs(3);
const BACKGROUND_TIMEOUT: Duration = secs(30);

/// What the handlers do outside their keys. No crash or restore takes it back.
#[derive(Default)]
pub(super) struct Outside {
    /// When each job first reached a handler.
    pub(super) begun: BTreeMap<u64, Duration>,
    /// The jobs that have passed all their detours.
    pub(super) finished: BTreeSet<u64>,
    /// The jobs whose commits were refused, and whose callers were told so.
    pub(super) refused: BTreeSet<u64>,
    /// Those of them whose callers must get `Full`.
    pub(super) pushed_back: BTreeSet<u64>,
    /// The jobs that went on early, because the stash was full.
    pub(super) unstashed: BTreeSet<u64>,
    /// The keys and sizes of the replies that handlers have sent, and callers still await.
    pub(super) replies: BTreeMap<u64, (Target, usize)>,
    /// What callers and other keys have seen of the keys' ids.
    pub(super) reads: Vec<Read>,
    pub(super) violations: Vec<String>,
    pub(super) queueing: Queueing,
    pub(super) streaming: Streaming,
    pub(super) observed: Observed,
    pub(super) is_fixed: bool,
    /// The failures that end by themselves have ended, also for the jobs that have not met theirs yet.
    pub(super) is_healed: bool,
    /// For the instances that start from now on.
    pub(super) is_renamed: bool,
    /// The name of a third type, for the instances that start from now on.
    pub(super) third_type: Option<String>,
    pub(super) earlier_third_types: Vec<String>,
    /// The instances that start from now on have the second type's other name, and forget its first.
    pub(super) lacks_stored_as: bool,
    /// How often a handler has got a job.
    pub(super) runs: u64,
    /// How often a script has failed on purpose, in a way that ends by itself.
    pub(super) transient_failures: u64,
    /// By job and detour.
    failures: BTreeMap<(u64, usize), u32>,
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "test.scripted.message", version = 1)]
pub(super) enum Message {
    Run(Job, Option<Reply<ByteBuf>>),
    /// The reply has the stored ids, oldest first.
    List(Reply<Vec<u64>>),
    Ping(Reply<()>),
    Unstash,
    Ignore,
    /// Stores the text.
    Note(String, Reply<()>),
    /// It must never arrive.
    Cancelled,
    WriteLate,
    /// The state of the sender.
    Shown(Target, View),
}

#[derive(Serialize, Deserialize, Wire)]
#[wire(name = "test.scripted.event", version = 1)]
pub(super) enum Event {
    Ran(u64),
    Padded(ByteBuf),
}

#[derive(Clone)]
pub(super) struct Environment {
    pub(super) outside: Arc<Mutex<Outside>>,
    /// Those that this instance's program uses.
    pub(super) type_names: [&'static str; 2],
}

pub(super) struct Interpreter {
    ids: Vec<u64>,
    padding: usize,
    outside: Arc<Mutex<Outside>>,
    type_names: [&'static str; 2],
}

fn bytes(size: usize) -> ByteBuf {
    vec![7; size].into()
}

impl Durable for Interpreter {
    type Event = Event;

    fn apply(&mut self, event: &Event) {
        match event {
            Event::Ran(id) => self.ids.push(*id),
            Event::Padded(padding) => self.padding = padding.len(),
        }
    }

    fn compact(&self) -> Option<Vec<Event>> {
        Some(self.ids.iter().map(|id| Event::Ran(*id)).chain([Event::Padded(bytes(self.padding))]).collect())
    }
}

impl Actor for Interpreter {
    type Args = Environment;
    type Message = Message;

    async fn start(Environment { outside, type_names }: Environment, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.recover(Interpreter { ids: Vec::new(), padding: 0, outside, type_names }).await
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Run(job, reply) => return self.run(job, reply, ctx).await,
            Message::List(reply) => reply.send(self.ids.clone()),
            Message::Ping(reply) => reply.send(()),
            Message::Unstash => ctx.unstash_all(),
            Message::Ignore => {}
            Message::Shown(target, view) => {
                let ended = ctx.clock().now();
                self.outside.lock().reads.push(Read { target, view, began: None, ended });
            }
            // A full volume may refuse it.
            Message::WriteLate => _ = ctx.commit(self, Commit::new()).await,
            Message::Cancelled => self.outside.lock().violations.push("a cancelled pipe has delivered".to_owned()),
            Message::Note(text, reply) => {
                let mut commit = Commit::new().event(Event::Padded(text.clone().into_bytes().into()));
                if self.outside.lock().streaming != Streaming::Never {
                    commit = commit.append(Item::Note(text));
                }
                ctx.commit(self, commit.reply(reply, ())).await?;
            }
        }
        Ok(())
    }
}

impl Interpreter {
    async fn pid_of(&self, target: Target, node: &Node) -> Result<Pid<Message>, Exit> {
        Ok(Keys::local(node, self.type_names[target.kind]).await?.pid(target.name()))
    }

    async fn run(&mut self, mut job: Job, reply: Option<Reply<ByteBuf>>, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let node = ctx.node();
        let now = ctx.clock().since_epoch();
        self.outside.lock().runs += 1;
        let run = self.outside.lock().runs;
        let begun = *self.outside.lock().begun.entry(job.id).or_insert(now);
        if job.awaits.is_some_and(|id| !self.ids.contains(&id)) && self.may_stash(&job, ctx) {
            return ctx.stash(Message::Run(job, reply)).map_err(|_| Exit::failed("the stash is full"));
        }
        while let Some(detour) = job.script.detours.get(job.position).copied() {
            if let Detour::Stash(time) = detour
                && now < begun + time
                && self.may_stash(&job, ctx)
            {
                ctx.after(begun + time - now, ("unstash", job.id), Message::Unstash);
                return ctx.stash(Message::Run(job, reply)).map_err(|_| Exit::failed("the stash is full"));
            }
            job.position += 1;
            match detour {
                Detour::Sleep(time) => node.sleep(time).await,
                Detour::Pipe(time) => {
                    ctx.pipe(async move { node.sleep(time).await }, |()| Message::Run(job, reply));
                    return Ok(());
                }
                Detour::ReplacedPipe(time) => {
                    ctx.pipe_named(("detour", run), std::future::ready(()), |()| Message::Cancelled);
                    node.sleep(time / 100).await;
                    ctx.pipe_named(("detour", run), async move { node.sleep(time).await }, |()| Message::Run(job, reply));
                    return Ok(());
                }
                Detour::Stream(time) => {
                    let items =
                        stream::iter([node.clone(), node]).then(move |node| async move { node.sleep(time / 2).await });
                    ctx.pipe_stream(("detour", run), items, |()| Message::WriteLate, Message::Run(job, reply));
                    return Ok(());
                }
                Detour::Offload => {
                    ctx.pipe(node.offload(|| ()), |_| Message::Run(job, reply));
                    return Ok(());
                }
                Detour::Request(target) => {
                    let pid = self.pid_of(target, &node).await?;
                    ctx.request(&pid, Message::Ping, REQUEST_TIMEOUT, |_| Message::Run(job, reply));
                    return Ok(());
                }
                Detour::Fail(times) if self.fails(&job, times) => return Err(Exit::failed("the script fails")),
                Detour::Panic(times) if self.fails(&job, times) => panic!("{PANIC}"),
                Detour::FailUntilFixed if !self.outside.lock().is_fixed => return Err(Exit::failed("the script has a bug")),
                Detour::Stash(_) | Detour::Fail(_) | Detour::Panic(_) | Detour::FailUntilFixed => {}
            }
        }
        self.outside.lock().finished.insert(job.id);
        self.write(&job, reply, ctx).await?;
        self.end(&job, ctx).await
    }

    fn may_stash(&self, job: &Job, ctx: &Context<Self>) -> bool {
        let has_capacity = ctx.stashed() < super::MIN_CAPACITY;
        if !has_capacity {
            self.outside.lock().unstashed.insert(job.id);
        }
        has_capacity
    }

    /// True for the first `times` attempts at the job's current detour.
    fn fails(&self, job: &Job, times: u32) -> bool {
        let mut outside = self.outside.lock();
        if outside.is_healed {
            return false;
        }
        let failures = outside.failures.entry((job.id, job.position)).or_default();
        if *failures == times {
            return false;
        }
        *failures += 1;
        outside.transient_failures += 1;
        true
    }

    /// For half of the jobs, the number from which on the stream has `count` items once the job has appended its own.
    async fn oldest_to_keep(&self, job: &Job, count: u64, ctx: &mut Context<Self>) -> Option<u64> {
        if job.id.is_multiple_of(2) {
            return None;
        }
        let page = ctx.read_stream::<Item>(Position::last(count - 1), 10).await.ok()?;
        let mut outside = self.outside.lock();
        let (expected, _) = outside.streaming.expect(&self.ids);
        if expected.last().is_some_and(|last| page.items.last().is_none_or(|item| item.value != *last)) {
            outside.violations.push(format!("an actor does not read its last item; in job {}", job.id));
        }
        Some(page.items.first()?.number)
    }

    async fn write(&mut self, job: &Job, mut reply: Option<Reply<ByteBuf>>, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let reminder_name = job.id.to_string();
        let reminded = job.reminded().map(|job| Message::Run(job, None));
        let is_queued = self.outside.lock().queueing.includes(job);
        let mut commit = if is_queued { Commit::queued() } else { Commit::new() };
        let streaming = self.outside.lock().streaming;
        let appends = streaming.appends(job.id) && job.script.stores_its_id();
        if appends {
            commit = commit.append(Item::Ran(job.id));
            if let Some(count) = streaming.keeps(job.id) {
                commit = match self.oldest_to_keep(job, count, ctx).await {
                    Some(number) => commit.trim_before(number),
                    None => commit.keep_last(count),
                };
            }
        }
        match &job.script.write {
            Write::Read { .. } => {}
            Write::Persist if is_queued || appends => ctx.commit(self, commit.event(Event::Ran(job.id))).await?,
            Write::Pad(size) if is_queued || appends => {
                ctx.commit(self, commit.event(Event::Ran(job.id)).event(Event::Padded(bytes(*size)))).await?;
            }
            Write::Persist => ctx.persist(self, Event::Ran(job.id)).await?,
            Write::Pad(size) => ctx.persist_all(self, vec![Event::Ran(job.id), Event::Padded(bytes(*size))]).await?,
            Write::Commit { reminder, reply: size, .. } => {
                let mut commit = commit.event(Event::Ran(job.id));
                for (to, sent) in job.sent() {
                    commit = commit.send(self.type_names[to.kind], to.name(), Message::Run(sent, None));
                }
                if let (Some(reminder), Some(message)) = (reminder, reminded) {
                    commit = commit.remind(&reminder_name, reminder.delay, message);
                    if reminder.is_cancelled {
                        commit = commit.cancel_reminder(&reminder_name);
                    }
                }
                match reply.take() {
                    None => ctx.commit(self, commit).await?,
                    Some(reply) if job.id.is_multiple_of(3) => ctx.commit(self, commit.reply(reply, bytes(*size))).await?,
                    Some(reply) => {
                        if let Err(error) = ctx.commit_and_reply(self, commit, reply, bytes(*size)).await {
                            self.outside.lock().refused.insert(job.id);
                            error.push_back()?;
                            self.outside.lock().pushed_back.insert(job.id);
                        }
                    }
                }
            }
            Write::Remind(delay) => ctx.remind(&reminder_name, *delay, reminded.expect("the job has a reminder")).await?,
            Write::Forget if job.id.is_multiple_of(2) => {
                let mut commit = commit.forget();
                if let Some(reply) = reply.take() {
                    commit = commit.reply(reply, bytes(0));
                }
                ctx.commit(self, commit).await?;
            }
            Write::Forget => {
                ctx.forget().await?;
                ctx.exit(Exit::Normal);
            }
        }
        if let Some(reply) = reply {
            if let Some((_, size)) = self.outside.lock().replies.get_mut(&job.id) {
                *size = job.script.reply_size();
            }
            reply.send(bytes(job.script.reply_size()));
        }
        ctx.unstash_all();
        Ok(())
    }

    async fn end(&mut self, job: &Job, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match job.script.ending {
            Ending::Stay => {}
            Ending::LateWrite(delay) => {
                let node = ctx.node();
                ctx.pipe(async move { node.sleep(delay).await }, |()| Message::WriteLate);
            }
            Ending::Show(target) => {
                let kind = usize::from(!ctx.name().starts_with(self.type_names[0]));
                let shown = Message::Shown(Target { kind, key: ctx.key().parse()? }, View::of(&self.ids));
                // It is only a sample.
                let _ = self.pid_of(target, &ctx.node()).await?.tell(shown);
            }
            Ending::Exit => ctx.exit(Exit::Normal),
            Ending::Panic => panic!("{PANIC}"),
            Ending::Background(delay, target) => {
                let node = ctx.node();
                let pid = self.pid_of(target, &node).await?;
                let outside = self.outside.clone();
                let id = job.id;
                let work = async move {
                    node.sleep(delay).await;
                    let began = node.clock().now();
                    let result = pid.ask(Message::Ping, BACKGROUND_TIMEOUT).await;
                    let waited = node.clock().now() - began;
                    if result == Err(AskError::TimedOut) && waited < BACKGROUND_TIMEOUT / 2 {
                        let violation = format!("background work timed out early; after {waited:?}, in job {id}");
                        outside.lock().violations.push(violation);
                    }
                };
                ctx.pipe(work, |()| Message::Ignore);
            }
        }
        Ok(())
    }
}
