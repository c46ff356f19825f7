//! Compares the members' states at one log index. A difference only raises an alarm.
//!
//! The index is that of a membership entry that changes nothing, which members of every release can store. Of a table on disk,
//! each comparison reads the next rows, and all members keep that position for the time that they lead.

use std::{convert::Infallible, future::pending, io, time::Duration};

use futures_util::{
    FutureExt,
    future::{BoxFuture, join, join_all},
};
use libprocess::time::{mins, secs};
use tokio::sync::oneshot;

use super::Group;
use crate::{
    Member,
    protocol::{Digest, GetDigest, GetTableDigest, TableDigest},
    runtime::{sleep, timeout},
    storage::FIRST_KEY,
    table::{ScanLimit, Table, key_after},
};

const INTERVAL: Duration = mins(10);
const DIGEST_TIMEOUT: Duration = secs(30);
/// A comparison ends with the row that exceeds this size. Tests have small tables.
const COMPARED_BYTES: usize = if cfg!(test) { 128 << 10 } else { 32 << 20 };
const PAGE_LIMIT: ScanLimit = ScanLimit { rows: 2048, bytes: 256 << 10 };

impl Group {
    pub(super) async fn compare_states(&self) -> Infallible {
        if !self.shared.config.compares_states {
            pending::<Infallible>().await;
        }
        loop {
            let status = self.shared.status.until(|status| status.leading && status.members.len() > 1).await;
            // The jitter keeps the groups of one node from pausing together.
            let pause = INTERVAL - self.store.node.random().duration(INTERVAL / 10);
            if timeout(pause, self.deposed(status.term)).await.is_none() {
                self.compare(&self.shared.status.get().members).await;
            }
            // The next leader finds a lasting difference again.
            if self.shared.status.leading_term().is_none() {
                self.network.set_alarm(None);
            }
        }
    }

    async fn compare(&self, members: &[Member]) {
        let requests = join_all(members.iter().map(|member| self.prepare_request(member))).await;
        let mark_index = async {
            // The requests must arrive first. A member that misses the entry is left out of this round.
            sleep(self.shared.config.heartbeat()).await;
            timeout(DIGEST_TIMEOUT, self.repeat_membership()).await
        };
        let (replies, _) = join(join_all(requests.into_iter().flatten()), mark_index).await;
        let replies: Vec<(&Member, TableDigest)> = replies.into_iter().flatten().collect();
        let Some((_, TableDigest { digest: own, next })) = replies.iter().find(|(member, _)| member.id == self.id) else {
            return;
        };
        let digests = replies.iter().map(|(member, reply)| (member, &reply.digest));
        let comparable =
            Vec::from_iter(digests.filter(|(_, digest)| digest.version == own.version && digest.index == own.index));
        if comparable.iter().all(|(_, digest)| digest.checksum == own.checksum) {
            // After a difference, the same rows are compared again, so that the alarm lasts until the repair.
            *self.comparison_start.lock() = next.as_ref().map_or(FIRST_KEY, |next| next.as_slice()).to_vec();
            return self.network.set_alarm(None);
        }
        let listed = Vec::from_iter(
            comparable.iter().map(|(member, digest)| format!("{} has {:08x}", member.address, digest.checksum)),
        );
        self.network.set_alarm(Some(format!(
            "the states have different checksums at index {} ({}); stop the member that differs, move its directory away, \
             and start it again",
            own.index,
            listed.join(", ")
        )));
    }

    /// Connects to a member, and returns the request for its digest.
    async fn prepare_request<'a>(&self, member: &'a Member) -> Option<BoxFuture<'a, Option<(&'a Member, TableDigest)>>> {
        let request = if self.store.table.is_some() {
            let start = self.comparison_start.lock().clone().into();
            let port = self.network.port(&member.address).await?;
            async move { port.ask(|reply| GetTableDigest { start, reply }, DIGEST_TIMEOUT).await }.boxed()
        } else {
            let port = self.network.port(&member.address).await?;
            async move { Ok(TableDigest { digest: port.ask(GetDigest, DIGEST_TIMEOUT).await?, next: None }) }.boxed()
        };
        Some(request.map(move |reply| Some((member, reply.ok()?))).boxed())
    }

    /// Waits for the next membership entry. `None` if a later request takes the place of this one.
    pub(crate) async fn next_digest(&self) -> Option<(Digest, Table)> {
        let (sender, digest) = oneshot::channel();
        *self.digest_request.lock() = Some(sender);
        digest.await.ok()
    }

    /// Commands are applied again while it reads the rows.
    pub(crate) async fn next_table_digest(&self, start: Vec<u8>) -> Option<TableDigest> {
        self.comparison_start.lock().clone_from(&start);
        let (digest, table) = self.next_digest().await?;
        let mut hasher = crc32fast::Hasher::new_with_initial(digest.checksum);
        match hash_rows(&table, start, &mut hasher).await {
            Ok(next) => {
                Some(TableDigest { digest: Digest { checksum: hasher.finalize(), ..digest }, next: next.map(Into::into) })
            }
            Err(error) => {
                tracing::warn!("cannot compare the replica with the others: {error}");
                None
            }
        }
    }
}

/// Returns the key from which to go on. It counts row by row, because the members' pages end at different rows.
async fn hash_rows(table: &Table, mut start: Vec<u8>, hasher: &mut crc32fast::Hasher) -> io::Result<Option<Vec<u8>>> {
    let mut bytes = 0;
    loop {
        let page = table.scan(start.clone()..vec![u8::MAX], PAGE_LIMIT).await?;
        if page.is_empty() {
            return Ok(None);
        }
        for (key, value) in page {
            for part in [&key, &value] {
                hasher.update(&(part.len() as u64).to_le_bytes());
                hasher.update(part);
                bytes += part.len();
            }
            start = key_after(&key);
            if bytes >= COMPARED_BYTES {
                return Ok(Some(start));
            }
        }
    }
}
