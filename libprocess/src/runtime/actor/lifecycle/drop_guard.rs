//! Keeps a panic in an actor's destructor from aborting the process.

#![allow(unsafe_code, reason = "an `Option` in place of `ManuallyDrop` would make every actor larger")]

use std::{
    mem::ManuallyDrop,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
};

/// Owns an actor. If its destructor panics while a handler's panic unwinds, only the handler's panic continues.
pub(super) struct DropGuard<A>(ManuallyDrop<A>);

impl<A> DropGuard<A> {
    pub(super) fn new(actor: A) -> Self {
        DropGuard(ManuallyDrop::new(actor))
    }

    #[inline(always)]
    pub(super) fn get(&mut self) -> &mut A {
        &mut self.0
    }
}

impl<A> Drop for DropGuard<A> {
    fn drop(&mut self) {
        // SAFETY: the field is private, and is dropped only here, after its last use.
        let dropped = catch_unwind(AssertUnwindSafe(|| unsafe { ManuallyDrop::drop(&mut self.0) }));
        if let Err(panic) = dropped
            && !std::thread::panicking()
        {
            resume_unwind(panic);
        }
    }
}
