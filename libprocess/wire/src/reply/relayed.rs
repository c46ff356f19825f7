//! Separates a message's encoding from its reply, so that a relay can resend the one and hold back the other.

use std::cell::RefCell;

use serde::{Serialize, de::DeserializeOwned};

use super::{Reply, Token, decode_result, encode_answer};

/// A reply whose value is encoded.
pub type EncodedReply = Reply<Vec<u8>>;

thread_local! {
    /// `Some` during [`relay`].
    static SLOT: RefCell<Option<Option<EncodedReply>>> = const { RefCell::new(None) };
}

/// Runs the codec with a slot for one reply, and also returns what the slot holds afterwards.
///
/// Decoding a reply takes it from the slot, and encoding one puts it there.
pub fn relay<R>(reply: Option<EncodedReply>, codec: impl FnOnce() -> R) -> (R, Option<EncodedReply>) {
    struct Restore(Option<Option<EncodedReply>>);
    impl Drop for Restore {
        fn drop(&mut self) {
            drop(SLOT.replace(self.0.take()));
        }
    }
    let _restore = Restore(SLOT.replace(Some(reply)));
    let result = codec();
    (result, SLOT.take().flatten())
}

pub(super) fn is_active() -> bool {
    SLOT.with_borrow(Option::is_some)
}

/// Returns a placeholder for the reply's token.
pub(super) fn put<T: DeserializeOwned + Send>(reply: Reply<T>) -> Result<Token, &'static str> {
    let encoded = reply.try_adapt(|bytes: Vec<u8>| decode_result(Ok(&bytes)));
    match SLOT.replace(Some(Some(encoded))).flatten() {
        None => Ok(Token { node: ([0, 0, 0, 0], 0).into(), life: 0, id: 0 }),
        Some(_) => Err("the message may hold only one reply"),
    }
}

pub(super) fn take<T: Serialize + Send>() -> Result<Reply<T>, &'static str> {
    let encoded = SLOT.replace(Some(None)).flatten().ok_or("the message has an unexpected reply")?;
    Ok(encoded.try_adapt(|answer: T| encode_answer(&answer)))
}
