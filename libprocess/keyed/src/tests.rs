//! Simulated programs with keyed accounts.

mod account;
mod actors;
mod backups;
mod blocking;
mod browsing;
mod chaos;
mod commits;
mod disk;
mod erasure;
mod forgetting;
mod generated;
mod items;
mod life_cycle;
mod pacing;
mod parts;
mod program;
mod queued;
mod removed;
mod renaming;
mod repairs;
mod routing;
mod storage;
mod streams;

use std::{cell::Cell, time::Duration};

use libprocess::{
    prelude::*,
    testing::{Seeds, Sim, seeds, simulate},
};

use self::{
    account::{Action, Request},
    program::{Program, Release},
};
use crate::{CallError, Config, Keys};

thread_local! {
    pub(crate) static DISABLES_FENCE: Cell<bool> = const { Cell::new(false) };
    pub(crate) static IGNORES_MARKS: Cell<bool> = const { Cell::new(false) };
    pub(crate) static OPENS_GATES: Cell<bool> = const { Cell::new(false) };
    pub(crate) static QUEUEING_DELAY: Cell<Duration> = const { Cell::new(Duration::ZERO) };
    pub(crate) static STAYS_IN_MEMORY: Cell<bool> = const { Cell::new(false) };
}

fn few_seeds() -> Seeds {
    seeds(10).quick(1).once()
}

fn two_partitions() -> Config {
    Config::new().partitions(2)
}

fn call(keys: &Keys<Request>, key: &str, action: Action) -> impl Future<Output = Result<i64, AskError>> + use<> {
    keys.pid(key).ask(|reply| Request { action, reply: Some(reply) }, secs(10))
}

async fn call_once(keys: &Keys<Request>, key: &str, id: &str, action: Action) -> Result<i64, CallError> {
    keys.call(key, id, |reply| Request { action, reply: Some(reply) }, secs(10)).await
}

#[track_caller]
fn assert_mentions(text: impl std::fmt::Debug, words: &str) {
    let text = format!("{text:?}");
    assert!(text.contains(words), "{words:?} is not in {text}");
}
