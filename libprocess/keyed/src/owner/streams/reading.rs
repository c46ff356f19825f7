//! Reads a page of a stream, and lets a follower's read wait for the next item.

use std::{sync::Arc, time::Duration};

use libprocess::{WireType, prelude::*};
use libprocess_raft::table::ScanLimit;
use serde_bytes::ByteBuf;

use crate::{
    errors::{Damage, ReadError, StoreError},
    formats::{Encoded, Format},
    owner::{
        Message, Owner, Tenure,
        control::{ControlError, encode},
        receipts::Repeatable,
    },
    protocol::Verdict,
    state::stream::{self, Entry, Head},
    stream::{Gap, MAX_PAGE_ITEMS, RawPage, ReadRequest, Start},
};

/// A page ends with the item that reaches this size. One import can take it back.
const PAGE_BYTES: usize = 512 << 10;
/// This is what a follower that stops reading holds.
const FOLLOWER_PAGE_BYTES: usize = 16 << 10;

/// A page whose items are as they were stored.
pub(super) struct StoredPage {
    gap: Option<Gap>,
    pub(super) items: Vec<(u64, Encoded)>,
    cursor: u64,
    is_at_end: bool,
}

impl Owner {
    pub(in crate::owner) fn serve_read(
        &self,
        key: Arc<str>,
        request: ReadRequest,
        reply: Repeatable,
        ctx: &mut Context<Self>,
    ) {
        let reads = &self.tenure.keyed.budget.open_stream_reads;
        let charge = reads.charge(1);
        if reads.is_exceeded() {
            return reply.finish(Err(AskError::Full));
        }
        let tenure = self.tenure.clone();
        let page = reply.while_wanted(async move {
            let _counted = charge;
            encode(tenure.read_for_client(&key, &request).await)
        });
        ctx.pipe(async move { reply.finish(page.await.map(|bytes| Verdict::Reply(bytes.into()))) }, |()| Message::Served);
    }
}

impl Tenure {
    async fn read_for_client(&self, key: &Arc<str>, request: &ReadRequest) -> Result<RawPage, ControlError> {
        let own = (self.keyed.streams()?.wire)();
        let page = match request.wait_ms {
            Some(wait_ms) => self.await_page(key, request, millis(wait_ms.into())).await,
            None => self.read_current_page(key, request, PAGE_BYTES).await,
        };
        match page {
            Ok(page) => Ok(page.convert(own, request)?),
            // The next owner can read it.
            Err(_) if !self.has_lease() => Err(ControlError::Moving),
            Err(error) => Err(error),
        }
    }

    /// For the key's own actor, whose reply waits for a check of the leadership anyway.
    pub(crate) async fn read_for_actor(&self, key: &str, request: &ReadRequest) -> Result<RawPage, StoreError> {
        let own = (self.keyed.streams()?.wire)();
        let page = self.read_page(key, request.start, request.limit as usize, PAGE_BYTES).await;
        page.map_err(StoreError::Unread)?.convert(own, request)
    }

    async fn read_current_page(&self, key: &str, request: &ReadRequest, bytes: usize) -> Result<StoredPage, ControlError> {
        self.replica.barrier().await.map_err(|_| ControlError::Moving)?;
        Ok(self.read_page(key, request.start, request.limit as usize, bytes).await?)
    }

    /// A deposed leader has only committed items too, so an item needs no check of the leadership.
    async fn await_page(&self, key: &Arc<str>, request: &ReadRequest, wait: Duration) -> Result<StoredPage, ControlError> {
        // Any other position becomes a number at once, so that it does not move while the follower waits.
        let Start::After(_) = request.start else { return self.read_current_page(key, request, FOLLOWER_PAGE_BYTES).await };
        let deadline = self.node.clock().now() + wait;
        let watch = self.streams.watch(key);
        loop {
            // Before the read, so that no change is missed.
            let changed = watch.changed.notified();
            let mut page = self.read_page(key, request.start, request.limit as usize, FOLLOWER_PAGE_BYTES).await?;
            if page.gap == Some(Gap::Reset) {
                // The follower may have got its last item from a newer leader.
                page = self.read_current_page(key, request, FOLLOWER_PAGE_BYTES).await?;
            }
            let time_left = deadline.saturating_sub(self.node.clock().now());
            if page.gap.is_some() || !page.items.is_empty() || self.node.within(time_left, changed).await.is_none() {
                return Ok(page);
            }
        }
    }

    pub(super) async fn read_page(
        &self,
        key: &str,
        start: Start,
        limit: usize,
        bytes: usize,
    ) -> Result<StoredPage, ReadError> {
        let _permit = self.keyed.budget.stream_reads.acquire().await;
        let mut earlier_head = None;
        loop {
            let head: Head = self.read_stream_row(stream::head_row(key)).await?.unwrap_or_default();
            let (offset, gap) = head.locate(start);
            let mut end = head.len().min(offset + limit.min(MAX_PAGE_ITEMS) as u64);
            if let Start::Before { number, .. } = start {
                end = end.min(head.locate(Start::Before { number, count: 0 }).0);
            }
            let items = self.read_items(key, &head, offset..end, bytes).await?;
            if offset == end || !items.is_empty() {
                let next = offset + items.len() as u64;
                let cursor = match next {
                    _ if next == head.len() => head.end().saturating_sub(1),
                    0 => 0,
                    _ => head.number_at(next - 1),
                };
                return Ok(StoredPage { gap, items, cursor, is_at_end: next == head.len() });
            }
            // The items were trimmed and deleted after the head was read, unless that is the same again.
            if earlier_head.replace(head.clone()) == Some(head) {
                return Err(Damage::Missing.into());
            }
        }
    }

    /// The first items at these offsets, as far as they exist.
    async fn read_items(
        &self,
        key: &str,
        head: &Head,
        offsets: std::ops::Range<u64>,
        bytes: usize,
    ) -> Result<Vec<(u64, Encoded)>, ReadError> {
        let range = stream::entry_rows(key, head.number_at(offsets.start)..head.number_at(offsets.end));
        let (rows, _) = self.scan_up_to(range, ScanLimit { rows: (offsets.end - offsets.start) as usize, bytes }).await?;
        let mut items = Vec::with_capacity(rows.len());
        for (offset, (row, value)) in offsets.zip(rows) {
            let number = stream::entry_number(&row)?;
            match stream::decode(&value)? {
                Entry::Item(item) if number == head.number_at(offset) => items.push((number, item)),
                _ => break,
            }
        }
        Ok(items)
    }
}

impl StoredPage {
    /// Converts the items to this program's type `own`, or to an older one for an older reader.
    fn convert(self, own: &'static WireType, request: &ReadRequest) -> Result<RawPage, StoreError> {
        let down = own.down_to(request.version);
        let wire = down.map_or(own, |down| down.older);
        let mut items = Vec::with_capacity(self.items.len());
        for (number, Encoded { version, bytes }) in self.items {
            if version == wire.version() {
                items.push((number, Arc::unwrap_or_clone(bytes)));
                continue;
            }
            let unconverted = |cause: &dyn std::fmt::Display| StoreError::UnconvertedItem(number, cause.to_string());
            let current = own.transcode(version, &bytes).map_err(|cause| unconverted(&cause))?;
            let converted = match down {
                Some(down) => (down.transcode)(&current).map_err(|cause| unconverted(&cause))?,
                None => current.into_owned(),
            };
            items.push((number, ByteBuf::from(converted)));
        }
        let format = (Format::id_of(wire) != request.format_id).then(|| Format::of(wire));
        Ok(RawPage { format, gap: self.gap, items, cursor: self.cursor, is_at_end: self.is_at_end })
    }
}
