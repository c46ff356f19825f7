//! A ring buffer with one reader. Overflow drops and counts the oldest entries.

use std::{
    collections::VecDeque,
    future::poll_fn,
    sync::atomic::{AtomicU64, Ordering},
    task::{Poll, Waker},
};

use parking_lot::Mutex;

/// The buffer's capacity.
const RING: usize = 1024;

struct Contents<T> {
    records: VecDeque<T>,
    reader: Option<Waker>,
    ended: bool,
}

pub(crate) struct RingBuffer<T> {
    kept: Mutex<Contents<T>>,
    lost: AtomicU64,
}

impl<T> Default for RingBuffer<T> {
    fn default() -> Self {
        let kept = Contents { records: VecDeque::new(), reader: None, ended: false };
        RingBuffer { kept: Mutex::new(kept), lost: AtomicU64::new(0) }
    }
}

impl<T> RingBuffer<T> {
    pub(crate) fn push(&self, record: T) {
        let mut kept = self.kept.lock();
        let oldest = if kept.records.len() == RING { kept.records.pop_front() } else { None };
        kept.records.push_back(record);
        let reader = kept.reader.take();
        drop(kept);
        if oldest.is_some() {
            self.lost.fetch_add(1, Ordering::Relaxed);
        }
        if let Some(reader) = reader {
            reader.wake();
        }
    }

    /// Closes the buffer, and wakes the reader.
    pub(crate) fn end(&self) {
        let mut kept = self.kept.lock();
        kept.ended = true;
        let reader = kept.reader.take();
        drop(kept);
        if let Some(reader) = reader {
            reader.wake();
        }
    }

    /// The oldest record; `None` once it has ended.
    pub(crate) async fn next(&self) -> Option<T> {
        poll_fn(|cx| {
            let mut kept = self.kept.lock();
            match kept.records.pop_front() {
                Some(record) => Poll::Ready(Some(record)),
                None if kept.ended => Poll::Ready(None),
                None => {
                    kept.reader = Some(cx.waker().clone());
                    Poll::Pending
                }
            }
        })
        .await
    }

    /// Takes all buffered records.
    pub(crate) fn take(&self) -> Vec<T> {
        std::mem::take(&mut self.kept.lock().records).into()
    }

    /// Number of records dropped unread.
    pub(crate) fn lost(&self) -> u64 {
        self.lost.load(Ordering::Relaxed)
    }
}
