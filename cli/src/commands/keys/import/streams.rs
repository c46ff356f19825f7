//! Checks that a file has each stream whole. A stream takes several lines, and the first one already replaces it.

use std::collections::BTreeMap;

use super::Line;
use crate::commands::keys::shown;

#[derive(Debug, thiserror::Error)]
pub(super) enum StreamError {
    #[error("it needs either `events`, or `offset` and `items`")]
    NoData,
    #[error("its offset is {offset}, but the earlier lines have {count} items of {}", shown(key))]
    Offset { key: String, offset: u64, count: u64 },
    #[error("the events of {} must come once, before its items", shown(.0))]
    LateEvents(String),
    #[error(
        "the file is cut short: it has {count} of the {length} items of {}; if that is intended, remove the member `stream` from \
         the key's first line",
        shown(key)
    )]
    Incomplete { key: String, count: u64, length: u64 },
}

/// What the lines so far say about one key's stream.
#[derive(Default)]
struct Stream {
    /// These two are from the key's own line.
    length: u64,
    last_number: u64,
    count: u64,
    highest_number: u64,
}

#[derive(Default)]
pub(super) struct Streams(BTreeMap<String, Stream>);

impl Streams {
    pub(super) fn add(&mut self, line: &Line) -> Result<(), StreamError> {
        let key = line.key.clone();
        match (&line.events, line.offset, &line.items) {
            (None, Some(offset), Some(items)) => {
                let stream = self.0.entry(key.clone()).or_default();
                if offset != stream.count {
                    return Err(StreamError::Offset { key, offset, count: stream.count });
                }
                stream.count += items.len() as u64;
                stream.highest_number = items.iter().map(|item| item.number).fold(stream.highest_number, u64::max);
            }
            (Some(_), _, None) if self.0.contains_key(&key) => return Err(StreamError::LateEvents(key)),
            (Some(_), _, None) => {
                // `mesos keys show` describes a stream too, but prints none of its items.
                if let Some(summary) = &line.stream
                    && line.was_awake.is_none()
                {
                    self.0.insert(
                        key,
                        Stream { length: summary.length, last_number: summary.last_number, ..Stream::default() },
                    );
                }
            }
            _ => return Err(StreamError::NoData),
        }
        Ok(())
    }

    pub(super) fn finish(self) -> Result<(), StreamError> {
        for (key, Stream { length, last_number, count, highest_number }) in self.0 {
            // A stream that was trimmed during its export has fewer items, but still its last one.
            if count < length && highest_number < last_number {
                return Err(StreamError::Incomplete { key, count, length });
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;

    fn check(lines: &[Value]) -> Result<(), StreamError> {
        let mut streams = Streams::default();
        for line in lines {
            streams.add(&serde_json::from_value(line.clone()).unwrap())?;
        }
        streams.finish()
    }

    /// The lines of one key, whose lines of items have these sizes.
    fn export(sizes: &[u64]) -> Vec<Value> {
        let length: u64 = sizes.iter().sum();
        let mut lines =
            vec![json!({ "key": "a", "events": [], "stream": { "length": length, "last_number": length + 10 } })];
        let mut offset = 0;
        for size in sizes {
            let items = Vec::from_iter((1..=*size).map(|number| json!({ "number": offset + number + 10, "item": 0 })));
            lines.push(json!({ "key": "a", "offset": offset, "items": items }));
            offset += size;
        }
        lines
    }

    #[test]
    fn shown_and_trimmed_streams_pass() {
        let mut lines = export(&[2]);
        lines[0]["stream"]["length"] = 5.into();
        assert!(check(&lines).is_ok());
        lines[0]["was_awake"] = true.into();
        assert!(check(&lines[..1]).is_ok());
    }

    #[test]
    fn misspelt_member_is_refused() {
        assert!(matches!(check(&[json!({ "key": "a", "offset": 0, "itms": [] })]), Err(StreamError::NoData)));
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(7), ..ProptestConfig::default() })]

        #[test]
        fn any_missing_line_of_items_is_noticed(sizes in prop::collection::vec(1..5_u64, 1..6), choice: prop::sample::Index) {
            let mut lines = export(&sizes);
            prop_assert!(check(&lines).is_ok());
            let position = 1 + choice.index(sizes.len());
            prop_assert!(check(&lines[..position]).is_err());
            lines.remove(position);
            prop_assert!(check(&lines).is_err());
        }
    }
}
