//! What the HTTP APIs of masters and agents share: decoding calls, content negotiation and RecordIO streams.

mod call;
pub mod daemon;
pub mod files;
pub mod legacy;
pub mod model;
mod records;
pub mod session;

pub use call::{accepted, accepts, decode, empty, form, invalid, parse, reply, require_method};
pub use mesos_access::{acl, security};
pub use records::{RecordStream, StreamError, record};

/// The label that the master adds to a framework of a local user without full access. Agents run the tasks of such a framework
/// as its user, or not at all.
pub const RESTRICTED_LABEL: &str = mesos_protocol::labels::FrameworkLabel::RestrictedUser.key();
