//! What the HTTP APIs of masters and agents share: decoding calls, content negotiation and RecordIO streams.

mod call;
mod records;

pub use call::{accepted, accepts, decode, empty, form, invalid, reply, require_method};
pub use records::{RecordStream, StreamError, record};
