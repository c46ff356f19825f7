//! A durable account actor, shared by the journal tests in the submodules.

mod changed_types;
mod compaction;
mod confirmed;
mod crashes;
mod damaged;
mod endings;
mod histories;
mod sharing;
mod versions;
mod writers;

use std::{
    path::Path,
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};

use futures_util::FutureExt;

use super::*;
use crate::{
    Durable,
    codec::{self, CodecError},
    prelude::*,
    testing::{DiskFaults, Sim, seeds, simulate},
};

/// An account with its deposits, and a note that must be recovered exactly.
#[derive(Default)]
struct Account {
    total: u64,
    deposits: u64,
    note: String,
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "test.change", version = 2)]
enum Change {
    Deposited(u64),
    Noted(String),
    Counted { total: u64, deposits: u64 },
}

/// The only event of version 1: a deposit, in hundreds.
#[derive(Debug, Serialize, Deserialize)]
struct Hundreds(u8);

impl Wire for Hundreds {
    const NAME: &'static str = Change::NAME;
    const VERSION: u16 = 1;
}

#[derive(Debug)]
enum Ask {
    Deposit(u64, Reply<u64>),
    /// Deposits the amount twice, atomically.
    Twice(u64, Reply<u64>),
    Note(String, Reply<u64>),
    Look(Reply<(u64, u64, String)>),
    Forget(Reply<()>),
    /// Starts persisting a deposit, and drops the future.
    Drop(u64),
}

impl Durable for Account {
    type Event = Change;

    fn apply(&mut self, event: &Change) {
        match event {
            Change::Deposited(n) => {
                self.total += n;
                self.deposits += 1;
            }
            Change::Noted(text) => self.note.clone_from(text),
            Change::Counted { total, deposits } => (self.total, self.deposits) = (*total, *deposits),
        }
    }

    fn compact(&self) -> Option<Vec<Change>> {
        let counted = Change::Counted { total: self.total, deposits: self.deposits };
        Some(vec![counted, Change::Noted(self.note.clone())])
    }

    fn older(version: u16, bytes: &[u8]) -> Result<Change, CodecError> {
        assert_eq!(version, Hundreds::VERSION);
        let Hundreds(n) = codec::decode(bytes)?;
        Ok(Change::Deposited(100 * u64::from(n)))
    }
}

impl Actor for Account {
    type Args = ();
    type Message = Ask;

    async fn start(_: (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.recover(Account::default()).await
    }

    async fn handle(&mut self, message: Ask, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Ask::Deposit(n, reply) => {
                ctx.persist(self, Change::Deposited(n)).await?;
                reply.send(self.total);
            }
            Ask::Twice(n, reply) => {
                ctx.persist_all(self, vec![Change::Deposited(n), Change::Deposited(n)]).await?;
                reply.send(self.total);
            }
            Ask::Note(text, reply) => {
                ctx.persist(self, Change::Noted(text)).await?;
                reply.send(self.total);
            }
            Ask::Look(reply) => reply.send((self.total, self.deposits, self.note.clone())),
            Ask::Forget(reply) => {
                ctx.forget().await?;
                reply.send(());
                ctx.exit(Exit::Normal);
            }
            Ask::Drop(n) => {
                assert!(ctx.persist(self, Change::Deposited(n)).now_or_never().is_none());
                assert!(ctx.persist(self, Change::Deposited(n)).await.is_err(), "it does not know what was before");
            }
        }
        Ok(())
    }
}

const SMALL: u64 = 4096;

fn place() -> Place {
    Place { folder: "journal".into(), segment_max: SMALL, batch_max: format::BATCH_MAX, on_stall: None }
}

async fn node(sim: &Sim) -> Node {
    let node = sim.node("10.0.0.1:5050").start().await;
    node.open_journal_at(place()).await.unwrap();
    node
}

async fn again(sim: &Sim, node: &Node) -> Node {
    sim.crash(node);
    let node = sim.restart(node).await;
    node.open_journal_at(place()).await.unwrap();
    node
}

async fn look(account: &Pid<Ask>) -> (u64, u64, String) {
    account.ask(Ask::Look, secs(5)).await.unwrap()
}

async fn deposit(account: &Pid<Ask>, n: u64) -> u64 {
    account.ask(|reply| Ask::Deposit(n, reply), secs(60)).await.unwrap()
}

async fn segments(node: &Node) -> Vec<u64> {
    folder::segments(&*node.disk(), Path::new("journal")).await.unwrap()
}

/// Changes the bytes of the first segment.
async fn damage(node: &Node, change: impl FnOnce(&mut Vec<u8>)) {
    let path = folder::path(Path::new("journal"), 1);
    let mut bytes = node.disk().read(&path).await.unwrap();
    change(&mut bytes);
    node.disk().write_atomic(&path, bytes).await.unwrap();
}
