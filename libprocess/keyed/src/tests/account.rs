//! An account, and its events as several releases of a program define them.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    io::ErrorKind,
    marker::PhantomData,
    time::Duration,
};

use libprocess::{Conversions, Durable, journal::JournalError, prelude::*};
use serde_bytes::ByteBuf;

use crate::{Commit, CommitContext, KeyedContext, Keys};

/// Applying this amount panics.
pub(super) const POISON: i64 = i64::MIN;
pub(super) const STORAGE_FULL: i64 = -2;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Action {
    Read,
    Add(i64),
    /// Adds an amount, unless this number was applied before. The commit of an even number is queued.
    Once(u64, i64),
    /// Adds 1 if the balance is this.
    Follow(i64),
    /// Stores an event of this size. Replies with -1 or [`STORAGE_FULL`] if that is refused.
    Pad(usize),
    Sleep(Duration),
    /// Passes the action to another key after 100 ms, and awaits the reply.
    Forward(String, Box<Action>),
    /// Replies with -1 if the reminder is refused.
    Remind(String, Duration, Box<Action>),
    Cancel(String),
    PanicIfEmpty,
    Exit,
    Forget,
    /// A padded history is compacted only after this.
    AllowCompaction,
    /// Replies with the new balance.
    Commit(Vec<Step>),
    AddAndFail(i64),
    /// Fails if the balance is 0.
    AddUnlessEmpty(i64),
    AddAll(Unordered),
    /// Replies with the old balance, and adds the amount later, from a piped future.
    ReplyThenAdd(i64),
    /// Like `Commit`, with a queued one.
    Queue(Vec<Step>),
    /// Runs these in one handler.
    All(Vec<Action>),
    /// Sends the action to another key, without a reply.
    Tell(String, Box<Action>),
    AwaitCommits,
    /// The first time that an actor gets this, it pipes the action, and replies. Later it runs the action at once.
    FirstTimeLater(Duration, Box<Action>),
    /// Adds the balance to [`SHOWN`].
    ShowOutside,
}

#[allow(clippy::disallowed_types, reason = "its random order is what a test needs")]
type Unordered = std::collections::HashSet<i64>;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Step {
    Add(i64),
    /// To a type and a key.
    Send(String, String, Action),
    Remind(String, Duration, Action),
    Cancel(String),
    Pad(usize),
}

thread_local! {
    /// How often `AddUnlessEmpty` has failed, by message id.
    pub(super) static FAILED_IDS: RefCell<BTreeMap<Option<String>, u32>> = RefCell::default();
    pub(super) static SHOWN: RefCell<Vec<i64>> = RefCell::default();
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "test.request", version = 1)]
pub(super) struct Request {
    pub(super) action: Action,
    pub(super) reply: Option<Reply<i64>>,
}

#[derive(Clone, Default, Serialize, Deserialize, Wire)]
#[wire(name = "test.added", version = 1)]
pub(super) struct Added {
    numbers: Vec<u64>,
    amount: i64,
    padding: ByteBuf,
}

pub(super) const UNCONVERTED: u8 = 0;
pub(super) const UP_ONLY: u8 = 1;
pub(super) const UP_AND_DOWN: u8 = 2;

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Noted<const CONVERSIONS: u8> {
    note: String,
    added: Added,
}

impl<const CONVERSIONS: u8> From<Added> for Noted<CONVERSIONS> {
    fn from(added: Added) -> Self {
        Noted { note: "new".into(), added }
    }
}

impl<const CONVERSIONS: u8> From<Noted<CONVERSIONS>> for Added {
    fn from(noted: Noted<CONVERSIONS>) -> Self {
        noted.added
    }
}

impl<const CONVERSIONS: u8> Wire for Noted<CONVERSIONS> {
    const NAME: &'static str = Added::NAME;
    const VERSION: u16 = 2;

    fn conversions() -> Conversions<Self> {
        match CONVERSIONS {
            UNCONVERTED => Conversions::new(),
            UP_ONLY => Conversions::new().up::<Added>(Self::from),
            _ => Conversions::new().up::<Added>(Self::from).down(|noted: Self| Ok(noted.added)),
        }
    }
}

pub(super) trait Event: Wire + Clone + Sync + From<Added> + Into<Added> {}
impl<E: Wire + Clone + Sync + From<Added> + Into<Added>> Event for E {}

pub(super) struct Account<E> {
    balance: i64,
    numbers: BTreeSet<u64>,
    is_padded: bool,
    has_delayed: bool,
    event: PhantomData<E>,
}

impl<E: Event> Durable for Account<E> {
    type Event = E;

    fn apply(&mut self, event: &E) {
        let added: Added = event.clone().into();
        assert!(added.amount != POISON, "a bad account");
        self.balance += added.amount;
        self.numbers.extend(added.numbers);
        self.is_padded |= !added.padding.is_empty();
    }

    fn compact(&self) -> Option<Vec<E>> {
        let all = Added { numbers: self.numbers.iter().copied().collect(), amount: self.balance, ..Added::default() };
        (!self.is_padded).then(|| vec![all.into()])
    }
}

impl<E: Event> Actor for Account<E> {
    type Args = ();
    type Message = Request;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.recover(Account {
            balance: 0,
            numbers: BTreeSet::new(),
            is_padded: false,
            has_delayed: false,
            event: PhantomData,
        })
        .await
    }

    async fn handle(&mut self, Request { action, reply }: Request, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let actions = match action {
            Action::Commit(steps) => return self.commit(Commit::new(), steps, reply, ctx).await,
            Action::Queue(steps) => return self.commit(Commit::queued(), steps, reply, ctx).await,
            Action::All(actions) => actions,
            Action::FirstTimeLater(_, action) if self.has_delayed => vec![*action],
            action => vec![action],
        };
        let mut result = self.balance;
        for action in actions {
            result = self.run(action, ctx).await?;
        }
        if let Some(reply) = reply {
            reply.send(result);
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        Inspection::of(&self.balance)
    }
}

impl<E: Event> Account<E> {
    async fn commit(
        &mut self,
        mut commit: Commit<Self>,
        steps: Vec<Step>,
        reply: Option<Reply<i64>>,
        ctx: &mut Context<Self>,
    ) -> Result<(), Exit> {
        let mut balance = self.balance;
        for step in steps {
            commit = match step {
                Step::Add(amount) => {
                    balance += amount;
                    commit.event(E::from(Added { amount, ..Added::default() }))
                }
                Step::Send(type_name, key, action) => commit.send(&type_name, key, Request { action, reply: None }),
                Step::Remind(name, delay, action) => commit.remind(&name, delay, Request { action, reply: None }),
                Step::Cancel(name) => commit.cancel_reminder(&name),
                Step::Pad(bytes) => commit.event(E::from(Added { padding: vec![0; bytes].into(), ..Added::default() })),
            };
        }
        if let Some(reply) = reply {
            commit = commit.reply(reply, balance);
        }
        Ok(ctx.commit(self, commit).await?)
    }

    async fn run(&mut self, action: Action, ctx: &mut Context<Self>) -> Result<i64, Exit> {
        let added = |numbers, amount| E::from(Added { numbers, amount, ..Added::default() });
        match action {
            Action::Add(amount) => ctx.persist(self, added(vec![], amount)).await?,
            Action::Once(number, amount) if !self.numbers.contains(&number) => {
                let commit = if number.is_multiple_of(2) { Commit::queued() } else { Commit::new() };
                ctx.commit(self, commit.event(added(vec![number], amount))).await?
            }
            Action::Follow(balance) if balance == self.balance => ctx.persist(self, added(vec![], 1)).await?,
            Action::Read | Action::Once(..) | Action::Follow(_) => {}
            Action::Pad(bytes) => {
                match ctx.persist(self, Added { padding: vec![0; bytes].into(), ..Added::default() }.into()).await {
                    Ok(()) => {}
                    Err(JournalError::Disk(error)) if error.kind() == ErrorKind::StorageFull => return Ok(STORAGE_FULL),
                    Err(_) => return Ok(-1),
                }
            }
            Action::Sleep(time) => ctx.node().sleep(time).await,
            Action::Forward(key, action) => {
                ctx.node().sleep(millis(100)).await;
                let keys = Keys::local(&ctx.node(), "account").await?;
                return Ok(super::call(&keys, &key, *action).await?);
            }
            Action::Remind(name, delay, action) => {
                if ctx.remind(&name, delay, Request { action: *action, reply: None }).await.is_err() {
                    return Ok(-1);
                }
            }
            Action::Cancel(name) => ctx.cancel_reminder(&name).await?,
            Action::PanicIfEmpty => assert!(self.balance != 0, "a bad account: {}", ctx.key()),
            Action::AllowCompaction => self.is_padded = false,
            Action::Commit(_) | Action::All(_) => unreachable!("it needs the reply"),
            Action::Queue(steps) => self.commit(Commit::queued(), steps, None, ctx).await?,
            Action::Tell(key, action) => {
                let keys = Keys::local(&ctx.node(), "account").await?;
                keys.pid(key).send(Request { action: *action, reply: None }).await?;
            }
            Action::FirstTimeLater(delay, action) => {
                self.has_delayed = true;
                let node = ctx.node();
                ctx.pipe(async move { node.sleep(delay).await }, move |()| Request { action: *action, reply: None });
            }
            Action::AwaitCommits => ctx.await_commits().await?,
            Action::ShowOutside => SHOWN.with_borrow_mut(|shown| shown.push(self.balance)),
            Action::AddAndFail(amount) => {
                ctx.persist(self, added(vec![], amount)).await?;
                return Err(Exit::failed("on purpose"));
            }
            Action::AddUnlessEmpty(_) if self.balance == 0 => {
                FAILED_IDS.with_borrow_mut(|ids| *ids.entry(ctx.message_id()).or_default() += 1);
                return Err(Exit::failed("the account is empty"));
            }
            Action::AddUnlessEmpty(amount) => ctx.persist(self, added(vec![], amount)).await?,
            Action::AddAll(amounts) => ctx.persist(self, added(vec![], amounts.into_iter().sum())).await?,
            Action::ReplyThenAdd(amount) => {
                let node = ctx.node();
                ctx.pipe(async move { node.sleep(secs(1)).await }, move |()| Request {
                    action: Action::Add(amount),
                    reply: None,
                });
            }
            Action::Exit => ctx.exit(Exit::Normal),
            Action::Forget => {
                ctx.forget().await?;
                ctx.exit(Exit::Normal);
            }
        }
        Ok(self.balance)
    }
}
