//! Read locking that may nest, without starving writers.

use std::{cell::Cell, ops::Deref};

use parking_lot::{RwLock, RwLockReadGuard};

thread_local! {
    /// Router read locks that this thread holds.
    static DEPTH: Cell<usize> = const { Cell::new(0) };
}

pub(super) struct ReadGuard<'a, T>(RwLockReadGuard<'a, T>);

/// Delivery can run code that routes again, so a nested read must overtake a waiting writer. An outermost read must not:
/// overlapping senders would keep a resize waiting for ever.
pub(super) fn read<T>(lock: &RwLock<T>) -> ReadGuard<'_, T> {
    let nested = DEPTH.replace(DEPTH.get() + 1) > 0;
    ReadGuard(if nested { lock.read_recursive() } else { lock.read() })
}

impl<T> Deref for ReadGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> Drop for ReadGuard<'_, T> {
    fn drop(&mut self) {
        DEPTH.set(DEPTH.get() - 1);
    }
}
