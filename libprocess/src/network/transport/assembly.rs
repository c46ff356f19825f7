//! Reassembles fragmented messages and replies.

use std::collections::BTreeMap;

use libprocess_wire::NodeIncarnation;

use crate::runtime::actor::message_context::MessageContext;

/// Byte limit for reassemblies that need no admission. A peer starts at most half of this at once, plus one message.
const PARTIAL_MAX: usize = 256 << 20;

/// Maximum number of concurrent reassemblies, including discarded ones.
const PARTIALS_MAX: usize = 16 << 10;

/// Maximum allocation before the first part arrives.
const BEFOREHAND: usize = 64 << 10;

/// The payload being reassembled.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum What {
    /// `admitted` is the admission id, or 0 if the message needs none or is discarded.
    Message {
        channel: u32,
        number: u64,
        ask: u64,
        msg_context: Option<MessageContext>,
        admitted: u64,
    },
    Answer {
        question: u64,
        incarnation: NodeIncarnation,
    },
}

/// An incomplete message or reply.
struct Partial {
    what: What,
    bytes: usize,
    came: usize,
    body: Vec<u8>,
    /// The payload is unwanted, so its parts are counted and discarded.
    dropped: bool,
}

impl Partial {
    /// The bytes that count towards `PARTIAL_MAX`.
    fn unasked(&self) -> usize {
        let admitted = matches!(self.what, What::Message { admitted, .. } if admitted != 0);
        if admitted || self.dropped { 0 } else { self.bytes }
    }
}

/// A complete message or reply. `body` is `None` if it was discarded.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Whole {
    pub(crate) what: What,
    pub(crate) bytes: usize,
    pub(crate) body: Option<Vec<u8>>,
}

/// The reassemblies in progress for one peer.
#[derive(Default)]
pub(crate) struct Assemblies {
    partial: BTreeMap<u32, Partial>,
    /// Total size of the reassemblies that need no admission.
    unasked: usize,
}

impl Assemblies {
    /// Starts reassembling `bytes` bytes under the id `part`. Returns false if a limit is exceeded.
    pub(crate) fn begin(&mut self, part: u32, what: What, bytes: usize, dropped: bool) -> bool {
        let mut partial = Partial { what, bytes, came: 0, body: Vec::new(), dropped };
        self.unasked += partial.unasked();
        if self.unasked > PARTIAL_MAX || self.partial.len() >= PARTIALS_MAX {
            return false;
        }
        if !dropped {
            partial.body.reserve(bytes.min(BEFOREHAND));
        }
        self.partial.insert(part, partial).is_none()
    }

    /// Adds a part, and returns the payload once it is complete. Fails on an unknown id or excess bytes.
    pub(crate) fn part(&mut self, part: u32, bytes: &[u8]) -> Result<Option<Whole>, ()> {
        let partial = self.partial.get_mut(&part).ok_or(())?;
        partial.came += bytes.len();
        if partial.came > partial.bytes {
            return Err(());
        }
        if !partial.dropped {
            partial.body.extend_from_slice(bytes);
        }
        if partial.came < partial.bytes {
            return Ok(None);
        }
        let partial = self.partial.remove(&part).ok_or(())?;
        self.unasked -= partial.unasked();
        let Partial { what, bytes, body, dropped, .. } = partial;
        Ok(Some(Whole { what, bytes, body: (!dropped).then_some(body) }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WHAT: What = What::Answer { question: 1, incarnation: 2 };

    #[test]
    fn parts_become_whole_and_dropped_ones_cost_nothing() {
        let mut assemblies = Assemblies::default();
        assert!(assemblies.begin(1, WHAT, 5, false) && assemblies.begin(2, WHAT, 4, true));
        assert_eq!(assemblies.part(1, b"abc"), Ok(None));
        assert_eq!(assemblies.part(2, b"wxyz"), Ok(Some(Whole { what: WHAT, bytes: 4, body: None })));
        let whole = Whole { what: WHAT, bytes: 5, body: Some(b"abcde".to_vec()) };
        assert_eq!(assemblies.part(1, b"de"), Ok(Some(whole)));
        assert_eq!(assemblies.unasked, 0);
    }

    #[test]
    fn parts_of_nothing_too_many_bytes_and_claims_beyond_the_bound_are_refused() {
        let mut assemblies = Assemblies::default();
        assert!(assemblies.part(7, b"x").is_err());
        assert!(assemblies.begin(1, WHAT, 2, false));
        assert!(assemblies.part(1, b"abc").is_err());
    }

    /// How many such reassemblies a peer can start.
    fn begun(what: What, bytes: usize, dropped: bool) -> usize {
        let mut assemblies = Assemblies::default();
        (0..1 << 20).take_while(|part| assemblies.begin(*part, what, bytes, dropped)).count()
    }

    #[test]
    fn whatever_a_peer_begins_has_a_bound() {
        assert_eq!(begun(WHAT, 64 << 20, false), 4, "answers to one question");
        assert_eq!(begun(WHAT, 1 << 20, false), 256);
        assert_eq!(begun(WHAT, 0, false), PARTIALS_MAX, "answers without any bytes");
        assert_eq!(begun(WHAT, 64 << 20, true), PARTIALS_MAX, "what nobody wants");
    }
}
