//! The row with the events of one key. It starts with their size after the last compaction (u32). Each event is its version
//! (u16), its length (u32) and its bytes.

use libprocess::hosted::Event;
use serde_bytes::ByteBuf;

const EVENT_HEADER_BYTES: usize = 6;
/// A history is long once it has grown by its compacted size and this much more.
const SLACK_BYTES: usize = 256;

/// The size of a key's events, which is all that a write needs to know of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Extent {
    pub(crate) len: usize,
    pub(super) compacted_len: usize,
}

impl Extent {
    pub(crate) fn of(row: Option<&[u8]>) -> Extent {
        let (compacted_len, events) = split(row.unwrap_or_default());
        Extent { len: events.len(), compacted_len }
    }

    pub(super) fn of_compacted(events: &[ByteBuf]) -> Extent {
        let len = size_of(events);
        Extent { len, compacted_len: len }
    }

    pub(super) fn is_long(self) -> bool {
        self.len > 2 * self.compacted_len + SLACK_BYTES
    }
}

/// The compacted size, and the events.
pub(super) fn split(row: &[u8]) -> (usize, &[u8]) {
    row.split_first_chunk().map_or((0, &[]), |(compacted, events)| (u32::from_le_bytes(*compacted) as usize, events))
}

/// The start of a row.
pub(super) fn header(compacted_len: usize) -> [u8; 4] {
    (compacted_len as u32).to_le_bytes()
}

pub(super) fn size_of(events: &[ByteBuf]) -> usize {
    events.iter().map(|event| EVENT_HEADER_BYTES + event.len()).sum()
}

/// `prefix`, and then the events.
pub(super) fn encode(prefix: &[u8], version: u16, events: &[ByteBuf]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(prefix.len() + size_of(events));
    bytes.extend_from_slice(prefix);
    for event in events {
        bytes.extend(version.to_le_bytes());
        bytes.extend((event.len() as u32).to_le_bytes());
        bytes.extend_from_slice(event);
    }
    bytes
}

/// `None` if the row is damaged.
pub(crate) fn events_of(row: &[u8]) -> Option<Vec<Event>> {
    let mut events = Vec::new();
    let (_, mut unread) = split(row);
    while !unread.is_empty() {
        let (version, rest) = unread.split_first_chunk()?;
        let (length, rest) = rest.split_first_chunk()?;
        let (event, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
        events.push((u16::from_le_bytes(*version), event.to_vec()));
        unread = rest;
    }
    Some(events)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn events_round_trip_and_truncation_invents_none(events in prop::collection::vec(any::<Event>(), 0..8), cut in 0..400_usize) {
            let mut row = header(7).to_vec();
            for (version, bytes) in &events {
                row = encode(&row, *version, &[bytes.clone().into()]);
            }
            prop_assert_eq!(&events_of(&row).unwrap(), &events);
            prop_assert_eq!(Extent::of(Some(&row)), Extent { len: row.len() - 4, compacted_len: 7 });
            row.truncate(cut);
            prop_assert!(events_of(&row).is_none_or(|read| events.starts_with(&read)));
        }
    }
}
