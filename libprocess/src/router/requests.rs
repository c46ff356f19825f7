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

/// So long a member of another node is passed over after a request found nobody there: it has nothing to answer, and would
/// be asked first.
const GONE: Duration = Duration::from_secs(5);

/// What a router knows of a member by its own requests.
#[derive(Default)]
pub(super) struct Record {
    /// Those that it has not answered.
    pub(super) open: AtomicUsize,
    /// Until when it counts as gone, in ms of the node's clock.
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
    /// What is known of the member, if it was picked as the one that has least to do.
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
