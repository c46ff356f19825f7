//! Reads and follows a stream from any node. A follower is a series of reads, each of which waits at the key's owner.

use std::{collections::VecDeque, fmt, sync::Arc, time::Duration};

use libprocess::{WireType, codec, prelude::*};

use super::{Gap, MAX_PAGE_ITEMS, Position, RawPage, ReadRequest, Start, StreamError, StreamItem, StreamPage};
use crate::{Keys, keys::Gateway, protocol::Purpose};

/// How long one read of a follower waits for an item.
pub(super) const FOLLOW_WAIT: Duration = mins(1);
/// For the reply, beyond that wait.
const REPLY_TIMEOUT: Duration = secs(10);
const RETRY_DELAY: Duration = millis(250);

impl Gateway {
    pub(crate) async fn read_stream(
        self: &Arc<Self>,
        key: &str,
        request: ReadRequest,
        timeout: Duration,
    ) -> Result<RawPage, StreamError> {
        let bytes = self.request(key, Purpose::Read(request), "", timeout).await.map_err(StreamError::Failed)?;
        let page = codec::decode::<Result<RawPage, String>>(&bytes);
        page.map_err(|_| StreamError::Failed(AskError::NotUnderstood))?.map_err(StreamError::Refused)
    }

    /// The next page for a follower. It is empty if nothing has happened within `wait`, or if `start` is not a number yet.
    pub(super) async fn await_page(
        self: &Arc<Self>,
        key: &str,
        wire: &WireType,
        start: Start,
        wait: Duration,
    ) -> Result<RawPage, StreamError> {
        let wait_ms = Some(wait.as_millis() as u32);
        let request = ReadRequest { wait_ms, ..ReadRequest::new(wire, start, MAX_PAGE_ITEMS) };
        loop {
            match self.read_stream(key, request.clone(), wait + REPLY_TIMEOUT).await {
                Err(StreamError::Failed(AskError::TimedOut | AskError::ConnectionLost)) => {
                    self.node.sleep(RETRY_DELAY).await
                }
                result => return result,
            }
        }
    }
}

/// # Read a key's stream
/// `I` is the type in the program's [`StreamConfig`](crate::StreamConfig). The key's actor is not woken.
impl<M: Wire> Keys<M> {
    /// Up to `limit` items, which is at least 1 and at most 1,000. The page reflects all commits that were acknowledged before
    /// this call.
    pub async fn read_stream<I: Wire>(
        &self,
        key: impl AsRef<str>,
        from: Position,
        limit: usize,
        timeout: Duration,
    ) -> Result<StreamPage<I>, StreamError> {
        let request = ReadRequest::new(WireType::of::<I>(), from.0, limit);
        self.gateway.read_stream(key.as_ref(), request, timeout).await?.decode()
    }

    /// Gets the key's committed items from this position on, each once and in order, also through failovers and updates. The
    /// first [`Follower::next`] looks the position up.
    pub fn follow<I: Wire>(&self, key: impl AsRef<str>, from: Position) -> Follower<I> {
        Follower { gateway: self.gateway.clone(), key: key.as_ref().into(), next_page: from, unread: VecDeque::new() }
    }
}

/// A cursor in a key's stream, from [`Keys::follow`]. It holds up to 16 KiB of items and one more, and delays nobody if it is slow.
pub struct Follower<I> {
    gateway: Arc<Gateway>,
    key: Arc<str>,
    next_page: Position,
    unread: VecDeque<Followed<I>>,
}

/// What a [`Follower`] gets.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Followed<I> {
    /// The next item.
    Item(StreamItem<I>),
    /// The items that follow do not continue the earlier ones.
    Gap(Gap),
}

impl<I: Wire> Follower<I> {
    /// Waits for the next item, also while the key has no leader. Nothing is lost if the future is dropped.
    ///
    /// # Errors
    /// See [`StreamError`]. The follower keeps its position, so it can try again.
    pub async fn next(&mut self) -> Result<Followed<I>, StreamError> {
        loop {
            if let Some(followed) = self.unread.pop_front() {
                return Ok(followed);
            }
            let page = self.gateway.await_page(&self.key, WireType::of::<I>(), self.next_page.0, FOLLOW_WAIT).await?;
            let StreamPage { gap, items, next, .. } = page.decode()?;
            self.next_page = next;
            self.unread.extend(gap.map(Followed::Gap));
            self.unread.extend(items.into_iter().map(Followed::Item));
        }
    }
}

impl<I> fmt::Debug for Follower<I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Follower({}/{})", self.gateway.name, self.key)
    }
}
