//! A scoped thread-local reference.

// This is the only module that erases a reference's lifetime for the duration of a call.
#![allow(unsafe_code)]

use std::{cell::Cell, ptr::NonNull};

/// Holds a reference while [`Scoped::lend`] lasts. It is neither `Send` nor `Sync`, so calls on it nest.
pub(crate) struct Scoped<T: ?Sized>(Cell<Option<NonNull<T>>>);

impl<T: ?Sized> Scoped<T> {
    pub(crate) const fn empty() -> Self {
        Scoped(Cell::new(None))
    }

    /// Holds `value` while `f` runs, then restores the previous value.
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

    /// Calls `ask` with the current value, if any.
    #[inline]
    pub(crate) fn with<R>(&self, ask: impl FnOnce(&T) -> R) -> Option<R> {
        // SAFETY: the pointer comes from a reference that `lend` holds, and `lend` removes it before returning or unwinding.
        // That call is still on this stack, since no other thread can access `self`. `ask` cannot keep the reference.
        self.0.get().map(|value| ask(unsafe { value.as_ref() }))
    }
}
