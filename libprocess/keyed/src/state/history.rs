//! The events of one key in one allocation. Each is its version (u16), its length (u32) and its bytes.

use libprocess::{internal::hosted::Event, prelude::*};
use serde_bytes::ByteBuf;

const HEADER_BYTES: usize = 6;
/// A history is long once it has grown by its compacted size and this much more.
const SLACK_BYTES: usize = 256;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct History {
    bytes: ByteBuf,
    compacted_len: usize,
}

impl History {
    pub(super) fn size_of(events: &[ByteBuf]) -> usize {
        events.iter().map(|event| HEADER_BYTES + event.len()).sum()
    }

    pub(super) fn compacted(version: u16, events: &[ByteBuf]) -> History {
        let mut history = History { bytes: ByteBuf::new(), compacted_len: Self::size_of(events) };
        history.append(version, events);
        history
    }

    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }

    pub(super) fn is_long(&self) -> bool {
        self.len() > 2 * self.compacted_len + SLACK_BYTES
    }

    pub(super) fn append(&mut self, version: u16, events: &[ByteBuf]) {
        let needed = Self::size_of(events);
        let len = self.len();
        // Doubling would waste too much of the memory that the state's limit allows for.
        if len + needed > self.bytes.capacity() {
            self.bytes.reserve_exact(needed + len / 4);
        }
        for event in events {
            self.bytes.extend(version.to_le_bytes());
            self.bytes.extend((event.len() as u32).to_le_bytes());
            self.bytes.extend_from_slice(event);
        }
    }

    pub(super) fn events(&self) -> Option<Vec<Event>> {
        let mut events = Vec::new();
        let mut unread = self.bytes.as_slice();
        while !unread.is_empty() {
            let (version, rest) = unread.split_first_chunk()?;
            let (length, rest) = rest.split_first_chunk()?;
            let (event, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
            events.push((u16::from_le_bytes(*version), event.to_vec()));
            unread = rest;
        }
        Some(events)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn events_round_trip_and_truncation_invents_none(events in prop::collection::vec(any::<Event>(), 0..8), cut in 0..400_usize) {
            let mut history = History::default();
            for (version, bytes) in &events {
                history.append(*version, &[bytes.clone().into()]);
            }
            prop_assert_eq!(&history.events().unwrap(), &events);
            history.bytes.truncate(cut);
            prop_assert!(history.events().is_none_or(|read| events.starts_with(&read)));
        }
    }
}
