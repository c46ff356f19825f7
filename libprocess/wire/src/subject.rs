//! The end user for whom a message is sent.

use serde::{Deserialize, Deserializer, Serialize};

use crate::reply::json;

/// The name that serde has for a [`Subject`].
pub(crate) const SERDE_NAME: &str = "$libprocess::Subject";

/// The end user for whom a message is sent. Make it a field of a message, beside the `Reply`.
///
/// In a call with JSON it is the claim `sub` of the caller's user token, and the body cannot set it. It has no name if the caller
/// has another credential. A Rust caller sets it like any other field. The guide is `docs/end-users.md`.
///
/// It is encoded as an `Option<String>`, so events and replies can hold it too.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename = "$libprocess::Subject")]
pub struct Subject(Option<String>);

impl Subject {
    /// The subject of a call that no end user has made.
    pub const NONE: Subject = Subject(None);

    /// The end user of this name.
    pub fn new(name: impl Into<String>) -> Subject {
        Subject(Some(name.into()))
    }

    /// The end user's name. `None` if the caller has no user token, as with `mesos call` or the application's back end.
    pub fn name(&self) -> Option<&str> {
        self.0.as_deref()
    }
}

impl<'de> Deserialize<'de> for Subject {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Subject, D::Error> {
        #[derive(Deserialize)]
        #[serde(rename = "$libprocess::Subject")]
        struct Encoded(Option<String>);

        let Encoded(name) = Encoded::deserialize(deserializer)?;
        // In a call with JSON the input never counts, even where a hand-written `Deserialize` hides this field from tracing.
        Ok(json::subject().unwrap_or(Subject(name)))
    }
}
