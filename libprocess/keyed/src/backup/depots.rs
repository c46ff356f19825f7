//! The depots of a backup, as its coordinator sees them.

use std::{collections::BTreeMap, convert::Infallible, net::SocketAddr, time::Duration};

use futures_util::future::{join_all, try_join_all};
use libprocess::prelude::*;
use tokio::sync::Semaphore;

use super::{
    BackupError, BackupPart, PULL_TIMEOUT, Record,
    depot::{NAME, SILENCE_TIMEOUT},
    flatten,
    protocol::{FileId, Pulled, Saved, Step, ToDepot},
};
use crate::{
    Site,
    protocol::{POLL_INTERVAL, POLL_TIMEOUT},
};

/// For each depot. Each pull brings about 512 KiB.
const MAX_PULLS: usize = 8;
/// A depot's own pull times out first.
const STEP_TIMEOUT: Duration = PULL_TIMEOUT.saturating_add(secs(40));
const PING_INTERVAL: Duration = secs(10);

struct Remote {
    pid: Pid<ToDepot>,
    backup: String,
    part: u32,
    pulls: Semaphore,
}

impl Remote {
    async fn ask(&self, step: Step, timeout: Duration) -> Result<Saved, BackupError> {
        let saved = self.pid.ask(|reply| ToDepot::Save { backup: self.backup.clone(), step, reply }, timeout).await;
        flatten(saved).map_err(|cause| BackupError::Depot { node: self.pid.address().node, cause })
    }
}

/// In the order of their parts.
pub(super) struct Depots(Vec<Remote>);

impl Depots {
    /// Waits until each part has a depot.
    pub(super) async fn find(site: &Site, own: &BackupPart) -> Result<Depots, BackupError> {
        let node = &site.node;
        let remote = |at: SocketAddr, part| Remote {
            pid: node.pid(&Address::new(NAME, at)),
            backup: own.backup.clone(),
            part,
            pulls: Semaphore::new(MAX_PULLS),
        };
        let mut found = BTreeMap::from([(own.number, remote(node.address(), own.number))]);
        let deadline = node.clock().now() + SILENCE_TIMEOUT;
        while let Some(missing) = (0..own.count).find(|part| !found.contains_key(part)) {
            if node.clock().now() >= deadline {
                return Err(BackupError::SilentPart(missing));
            }
            node.sleep(POLL_INTERVAL).await;
            let candidates = Vec::from_iter(site.peer_nodes().into_iter().map(|at| remote(at, 0)));
            let replies = join_all(candidates.iter().map(|candidate| candidate.ask(Step::Ping, POLL_TIMEOUT))).await;
            for (candidate, reply) in candidates.into_iter().zip(replies) {
                if let Ok(Saved::Part(part)) = reply {
                    found.entry(part).or_insert(Remote { part, ..candidate });
                }
            }
        }
        Ok(Depots(found.into_values().filter(|remote| remote.part < own.count).collect()))
    }

    /// All directories come first, so that an interrupted backup cannot pass for one without the later types.
    pub(super) async fn begin(&self, names: &[String]) -> Result<(), BackupError> {
        try_join_all(self.0.iter().map(|remote| remote.ask(Step::Begin(names.to_vec()), STEP_TIMEOUT))).await.map(drop)
    }

    /// Keeps the depots waiting that have no file to write just now. One that has failed is noticed at its next step.
    pub(super) async fn keep_alive(&self, node: &Node) -> Infallible {
        loop {
            node.sleep(PING_INTERVAL).await;
            join_all(self.0.iter().map(|remote| remote.ask(Step::Ping, POLL_TIMEOUT))).await;
        }
    }

    /// A depot that misses this fails by itself.
    pub(super) async fn end(&self, outcome: &Result<(), BackupError>) {
        let step = || Step::End(outcome.as_ref().map(drop).map_err(ToString::to_string));
        join_all(self.0.iter().map(|remote| remote.ask(step(), STEP_TIMEOUT))).await;
    }

    /// A partition's file is on the node of its leader, if that has a depot.
    pub(super) fn file(&self, name: &str, number: u32, leader: Option<SocketAddr>) -> File<'_> {
        let at_leader = self.0.iter().find(|remote| Some(remote.pid.address().node) == leader);
        let remote = at_leader.unwrap_or(&self.0[number as usize % self.0.len()]);
        File { remote, id: FileId { name: name.to_owned(), number } }
    }
}

/// The file of one partition, in some depot.
pub(super) struct File<'a> {
    remote: &'a Remote,
    pub(super) id: FileId,
}

impl File<'_> {
    /// Replaces any earlier content.
    pub(super) async fn create(&self, partitions: u32) -> Result<(), BackupError> {
        self.remote.ask(Step::Create { file: self.id.clone(), partitions }, STEP_TIMEOUT).await.map(drop)
    }

    pub(super) async fn write(&self, record: Record) -> Result<(), BackupError> {
        self.remote.ask(Step::Write(self.id.clone(), record), STEP_TIMEOUT).await.map(drop)
    }

    /// After the inner error, which is the owner's, the copy can start over.
    pub(super) async fn pull(
        &self,
        owner: SocketAddr,
        export: u64,
        is_first: bool,
    ) -> Result<Result<Pulled, String>, BackupError> {
        let _permit = self.remote.pulls.acquire().await;
        match self.remote.ask(Step::Pull { file: self.id.clone(), owner, export, is_first }, STEP_TIMEOUT).await? {
            Saved::Pulled(pulled) => Ok(pulled),
            Saved::Part(_) => Ok(Err(AskError::NotUnderstood.to_string())),
        }
    }
}
