//! Messages that stay queued between two incarnations of a supervised child.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::{Exit, runtime::mailbox::AnySlot};

/// A supervisor owns this for as long as it may restart the child. Dropping it turns the kept messages into dead letters.
///
/// Its reference to the mailbox makes the registry give that mailbox to the next incarnation.
#[derive(Default)]
pub(crate) struct KeptMailbox(Mutex<Option<(Arc<dyn AnySlot>, Exit)>>);

impl KeptMailbox {
    pub(super) fn end_incarnation(&self, slot: &dyn AnySlot, why: &Exit) {
        slot.end_and_keep(why);
        *self.0.lock() = Some((slot.arc(), why.clone()));
    }
}

impl Drop for KeptMailbox {
    fn drop(&mut self) {
        if let Some((slot, why)) = self.0.get_mut() {
            slot.discard_kept(why);
        }
    }
}
