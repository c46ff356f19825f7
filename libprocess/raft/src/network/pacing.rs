//! Reduces the requests that the leader of a busy group sends to a member. A request and its sync cost far more than an entry.
//!
//! A new commit index travels with the next entries. openraft sends it at once in a request of its own, which doubles the
//! messages and makes the next entries wait for that reply.
//!
//! A member whose last entries were committed without it gets the next ones after a pause, in one batch. The members that formed
//! the majority do not pause. If one of them stalls, a commit waits for at most two pauses, and the roles change.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::{Stream, StreamExt, stream};
use libprocess::time::millis;
use openraft::raft::AppendEntriesRequest;

use crate::{
    runtime::{Instant, now, sleep, timeout},
    storage::Store,
    types::Types,
};

const PAUSE: Duration = millis(25);
/// A member that has missed this many entries does not pause again, so that it still counts as up to date.
const MAX_MISSED_ENTRIES: u64 = 64;
/// There is no pause after a batch of this size, so that a member can catch up at full speed.
const LARGE_BATCH_BYTES: u64 = 64 << 10;

type Append = AppendEntriesRequest<Types>;

pub(super) struct Pacing {
    store: Arc<Store>,
    /// A commit index waits this long for entries, if the last two batches were at most this far apart.
    max_delay: Duration,
    /// In a row.
    max_pauses: u32,
    may_pause: AtomicBool,
}

impl Pacing {
    pub(super) fn new(store: Arc<Store>) -> Arc<Pacing> {
        // Groups with tables share their node's load, so each has its batches further apart. Only their leaders serve reads.
        let (max_delay, max_pauses) = if store.table.is_some() { (millis(100), 4) } else { (millis(20), 1) };
        Arc::new(Pacing { store, max_delay, max_pauses, may_pause: AtomicBool::new(false) })
    }

    /// Pauses again for as long as new entries arrive, and the other members commit them.
    async fn pause(&self) {
        let first = self.store.last_index();
        for _ in 0..self.max_pauses {
            let before = self.store.last_index();
            sleep(PAUSE).await;
            let last = self.store.last_index();
            let is_needed = self.store.committed_index() < Some(before);
            if is_needed || last == before || last >= first + MAX_MISSED_ENTRIES {
                return;
            }
        }
    }

    /// `is_committed` says whether the entries were committed before this member's reply counted.
    pub(super) fn on_acknowledged(&self, bytes: u64, is_committed: bool) {
        self.may_pause.store(is_committed && (1..LARGE_BATCH_BYTES).contains(&bytes), Relaxed);
    }

    pub(super) fn apply(self: Arc<Self>, input: impl Stream<Item = Append> + Unpin) -> impl Stream<Item = Append> {
        let requests = Requests { pacing: self, input: input.fuse(), last_entries: None, is_busy: false };
        stream::unfold(requests, |mut requests| async { Some((requests.next().await?, requests)) })
    }
}

struct Requests<S> {
    pacing: Arc<Pacing>,
    input: stream::Fuse<S>,
    last_entries: Option<Instant>,
    is_busy: bool,
}

impl<S: Stream<Item = Append> + Unpin> Requests<S> {
    async fn next(&mut self) -> Option<Append> {
        if self.is_busy && self.pacing.may_pause.load(Relaxed) {
            self.pacing.pause().await;
            // The pause must not make the group look idle.
            self.last_entries = Some(now());
        }
        let mut request = self.input.next().await?;
        // The next request continues from the same entry, so its reply also answers the one that it replaces.
        if request.entries.is_empty()
            && self.is_busy
            && let Some(Some(next)) = timeout(self.pacing.max_delay, self.input.next()).await
        {
            request = next;
        }
        if !request.entries.is_empty() {
            self.is_busy = self.last_entries.is_some_and(|at| now() <= at + self.pacing.max_delay);
            self.last_entries = Some(now());
        }
        Some(request)
    }
}
