//! Lets a new commit index travel with the next entries. openraft sends it at once in a request of its own, which doubles the
//! messages of a busy group and makes the next entries wait for that reply.

use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use libprocess::time::millis;
use openraft::raft::AppendEntriesRequest;

use crate::{
    runtime::{Instant, now, timeout},
    types::Types,
};

/// A commit index waits this long for entries, if the last two batches were at most this far apart.
const MAX_DELAY: Duration = millis(20);

type Append = AppendEntriesRequest<Types>;

struct Requests<S> {
    input: stream::Fuse<S>,
    last_entries: Option<Instant>,
    is_busy: bool,
}

impl<S: Stream<Item = Append> + Unpin> Requests<S> {
    async fn next(&mut self) -> Option<Append> {
        let mut request = self.input.next().await?;
        // The next request continues from the same entry, so its reply also answers the one that it replaces.
        if request.entries.is_empty()
            && self.is_busy
            && let Some(Some(next)) = timeout(MAX_DELAY, self.input.next()).await
        {
            request = next;
        }
        if !request.entries.is_empty() {
            self.is_busy = self.last_entries.is_some_and(|at| now() <= at + MAX_DELAY);
            self.last_entries = Some(now());
        }
        Some(request)
    }
}

pub(super) fn piggyback(input: impl Stream<Item = Append> + Unpin) -> impl Stream<Item = Append> {
    let requests = Requests { input: input.fuse(), last_entries: None, is_busy: false };
    stream::unfold(requests, |mut requests| async { Some((requests.next().await?, requests)) })
}
