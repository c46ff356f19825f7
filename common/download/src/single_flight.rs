//! Merges concurrent requests for the same thing.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use parking_lot::Mutex;
use tokio::sync::OnceCell;

/// Runs one future per key at a time, and shares its output among the callers that overlap with it.
pub struct SingleFlight<K, T>(Mutex<BTreeMap<K, Weak<OnceCell<T>>>>);

impl<K, T> Default for SingleFlight<K, T> {
    fn default() -> Self {
        SingleFlight(Mutex::new(BTreeMap::new()))
    }
}

impl<K: Ord, T: Clone> SingleFlight<K, T> {
    /// Runs `work`, or waits for the caller that already runs its own. If that caller is cancelled, a waiter takes over.
    pub async fn run(&self, key: K, work: impl Future<Output = T>) -> T {
        let cell = self.cell(key);
        cell.get_or_init(|| work).await.clone()
    }

    fn cell(&self, key: K) -> Arc<OnceCell<T>> {
        let mut running = self.0.lock();
        running.retain(|_, cell| cell.upgrade().is_some_and(|cell| !cell.initialized()));
        let cell = running.get(&key).and_then(Weak::upgrade).unwrap_or_default();
        running.insert(key, Arc::downgrade(&cell));
        cell
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Poll, Waker};

    use super::*;

    #[test]
    fn waiter_takes_over_and_shares_its_result() {
        let (flights, mut cx) = (SingleFlight::default(), Context::from_waker(Waker::noop()));
        let mut first = Box::pin(flights.run("key", std::future::pending()));
        let [mut second, mut third, mut later] = [2, 3, 4].map(|n| Box::pin(flights.run("key", std::future::ready(n))));
        assert!(first.as_mut().poll(&mut cx).is_pending());
        assert!(second.as_mut().poll(&mut cx).is_pending() && third.as_mut().poll(&mut cx).is_pending());
        drop(first);
        assert_eq!(second.as_mut().poll(&mut cx), Poll::Ready(2));
        assert_eq!(later.as_mut().poll(&mut cx), Poll::Ready(4));
        assert_eq!(third.as_mut().poll(&mut cx), Poll::Ready(2));
    }
}
