//! Gives a message that is decoded from JSON a reply whose value becomes JSON.

use std::cell::RefCell;

use serde::Serialize;

use super::Reply;

/// Gets the text of the value, or why JSON cannot express it.
pub type JsonReply = Reply<serde_json::Result<Vec<u8>>>;

thread_local! {
    /// `Some` during [`with_json_reply`].
    static SLOT: RefCell<Option<Option<JsonReply>>> = const { RefCell::new(None) };
}

/// While `decode` runs, the first reply that is decoded from `{}` passes its value to `reply`, and PIDs are refused.
pub fn with_json_reply<R>(reply: JsonReply, decode: impl FnOnce() -> R) -> R {
    struct Restore(Option<Option<JsonReply>>);
    impl Drop for Restore {
        fn drop(&mut self) {
            drop(SLOT.replace(self.0.take()));
        }
    }
    let _restore = Restore(SLOT.replace(Some(Some(reply))));
    decode()
}

pub(crate) fn is_active() -> bool {
    SLOT.with_borrow(Option::is_some)
}

pub(super) fn take<T: Serialize + Send>() -> Result<Reply<T>, &'static str> {
    let reply = SLOT.replace(Some(None)).flatten().ok_or("a message from JSON may hold only one Reply")?;
    Ok(reply.adapt(|value: T| serde_json::to_vec(&value)))
}
