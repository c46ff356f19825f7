//! Read locking that may nest, without starving writers.

use std::{cell::Cell, ops::Deref};

use parking_lot::{Mutex, RecursiveRwLock, RecursiveRwLockReadGuard, RecursiveRwLockWriteGuard};

thread_local! {
    /// Router read locks that this thread holds.
    static DEPTH: Cell<usize> = const { Cell::new(0) };
}

pub(super) struct NestingLock<T> {
    /// Its readers overtake a waiting writer.
    value: RecursiveRwLock<T>,
    /// Held by the writer that waits for the value.
    turnstile: Mutex<()>,
}

pub(super) struct ReadGuard<'a, T>(RecursiveRwLockReadGuard<'a, T>);

impl<T> NestingLock<T> {
    pub(super) fn new(value: T) -> Self {
        NestingLock { value: RecursiveRwLock::new(value), turnstile: Mutex::new(()) }
    }

    /// Delivery can run code that routes again, so a nested read must overtake a waiting writer. An outermost read must not:
    /// overlapping senders would keep a resize waiting for ever.
    pub(super) fn read(&self) -> ReadGuard<'_, T> {
        let is_nested = DEPTH.replace(DEPTH.get() + 1) > 0;
        if !is_nested && self.turnstile.is_locked() {
            drop(self.turnstile.lock());
        }
        ReadGuard(self.value.read())
    }

    pub(super) fn write(&self) -> RecursiveRwLockWriteGuard<'_, T> {
        let _waiting = self.turnstile.lock();
        self.value.write()
    }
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
