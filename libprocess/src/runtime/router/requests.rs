//! Tracks outstanding requests per member, for least-busy routing.

use std::{
    future::Future,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use libprocess_wire::{Ask, AskError};

use crate::node::NodeCore;

/// How long a remote member is skipped after a request found it unreachable. Having no outstanding requests, it would
/// otherwise be picked first.
const GONE: Duration = Duration::from_secs(5);

/// Statistics from a router's requests to one member.
#[derive(Default)]
pub(super) struct Record {
    /// Number of outstanding requests.
    pub(super) open: AtomicUsize,
    /// The member is skipped until this time, in ms of the node's clock.
    gone_until: AtomicU64,
}

impl Record {
    pub(super) fn is_gone(&self, now: Duration) -> bool {
        (now.as_millis() as u64) < self.gone_until.load(Ordering::Relaxed)
    }
}

/// The future of [`Router::ask`](super::Router::ask).
pub struct Asked<M: 'static, T> {
    ask: Pin<Box<Ask<M, T>>>,
    /// The member's record, if least-busy routing picked it.
    of: Option<(Arc<Record>, Arc<NodeCore>)>,
}

impl<M: 'static, T> Asked<M, T> {
    pub(super) fn new(ask: Ask<M, T>, of: Option<(Arc<Record>, Arc<NodeCore>)>) -> Self {
        if let Some((record, _)) = &of {
            record.open.fetch_add(1, Ordering::Relaxed);
        }
        Asked { ask: Box::pin(ask), of }
    }
}

impl<M: 'static, T> Future for Asked<M, T> {
    type Output = Result<T, AskError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let answer = ready!(self.ask.as_mut().poll(cx));
        if let (Err(AskError::NoSuchActor | AskError::ConnectionLost), Some((record, core))) = (&answer, &self.of) {
            let until = core.clock.lately() + GONE;
            record.gone_until.store(until.as_millis() as u64, Ordering::Relaxed);
        }
        Poll::Ready(answer)
    }
}

impl<M: 'static, T> Drop for Asked<M, T> {
    fn drop(&mut self) {
        if let Some((record, _)) = &self.of {
            record.open.fetch_sub(1, Ordering::Relaxed);
        }
    }
}
