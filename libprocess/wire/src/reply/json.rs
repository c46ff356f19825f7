//! Gives a message that is decoded from JSON a reply whose value becomes JSON.

use std::cell::RefCell;

use serde::{Serialize, ser::Error as _};

use super::Reply;
use crate::{Subject, nulls::Nulls};

/// Gets the text of the value, or why JSON cannot express it.
pub type JsonReply = Reply<serde_json::Result<Vec<u8>>>;

/// What a message gets from its call, and not from the body.
struct Call {
    reply: Option<JsonReply>,
    subject: Subject,
}

thread_local! {
    /// `Some` during [`with_json_reply`].
    static CALL: RefCell<Option<Call>> = const { RefCell::new(None) };
}

/// While `decode` runs, the first reply that is decoded from `{}` passes its value to `reply`, every [`Subject`] is decoded as
/// `subject`, and PIDs are refused.
pub fn with_json_reply<R>(reply: JsonReply, subject: Subject, decode: impl FnOnce() -> R) -> R {
    struct Restore(Option<Call>);
    impl Drop for Restore {
        fn drop(&mut self) {
            drop(CALL.replace(self.0.take()));
        }
    }
    let _restore = Restore(CALL.replace(Some(Call { reply: Some(reply), subject })));
    decode()
}

pub(crate) fn is_active() -> bool {
    CALL.with_borrow(Option::is_some)
}

/// `None` outside [`with_json_reply`].
pub(crate) fn subject() -> Option<Subject> {
    CALL.with_borrow(|call| call.as_ref().map(|call| call.subject.clone()))
}

pub(super) fn take<T: Serialize + Send>() -> Result<Reply<T>, &'static str> {
    let reply = CALL.with_borrow_mut(|call| call.as_mut()?.reply.take());
    let reply = reply.ok_or("a message from JSON may hold only one Reply")?;
    Ok(reply.adapt(|value: T| encode(&value)))
}

/// serde_json would write a number that is not finite as `null`.
fn encode(value: &impl Serialize) -> serde_json::Result<Vec<u8>> {
    match Nulls::of(value).first_number {
        Some(number) => Err(serde_json::Error::custom(format!("{number}; reply with `None` or a text in its place"))),
        None => serde_json::to_vec(value),
    }
}
