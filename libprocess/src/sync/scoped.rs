//! A scoped thread-local reference.

// The one place that keeps a reference for as long as a call lasts.
#![allow(unsafe_code)]

use std::{cell::Cell, ptr::NonNull};

/// Holds a reference while [`Scoped::lend`] lasts. It is neither `Send` nor `Sync`, so calls on it nest.
pub(crate) struct Scoped<T: ?Sized>(Cell<Option<NonNull<T>>>);

impl<T: ?Sized> Scoped<T> {
    pub(crate) const fn empty() -> Self {
        Scoped(Cell::new(None))
    }

    /// Holds `value` while `f` runs, and afterwards what it held before.
    #[inline]
    pub(crate) fn lend<R>(&self, value: &T, f: impl FnOnce() -> R) -> R {
        struct Restore<'a, T: ?Sized>(&'a Cell<Option<NonNull<T>>>, Option<NonNull<T>>);
        impl<T: ?Sized> Drop for Restore<'_, T> {
            #[inline]
            fn drop(&mut self) {
                self.0.set(self.1);
            }
        }
        let _restore = Restore(&self.0, self.0.replace(Some(NonNull::from(value))));
        f()
    }

    /// Asks what it holds, if anything.
    #[inline]
    pub(crate) fn with<R>(&self, ask: impl FnOnce(&T) -> R) -> Option<R> {
        // SAFETY: `lend` holds the reference that this was made of, and takes it out of here before it returns or unwinds. It
        // is still below this call on the stack, since no other thread reaches `self`; and `ask` cannot keep the reference.
        self.0.get().map(|value| ask(unsafe { value.as_ref() }))
    }
}
