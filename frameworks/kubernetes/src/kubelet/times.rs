//! Applies `--since` and `--timestamps` to a log whose lines start with their times.

/// A time in UTC with nine decimals, and a space. Such times sort as text.
const PREFIX_BYTES: usize = 31;

pub(super) struct TimeFilter {
    since: Vec<u8>,
    shows_times: bool,
    /// Of the current line, as far as it has been read.
    prefix: Vec<u8>,
}

impl TimeFilter {
    pub(super) fn new(since: Option<jiff::Timestamp>, shows_times: bool) -> TimeFilter {
        let since = since.map(|time| format!("{time:.9}")).unwrap_or_default().into_bytes();
        TimeFilter { since, shows_times, prefix: Vec::new() }
    }

    pub(super) fn start_line(&mut self) {
        self.prefix.clear();
    }

    pub(super) fn apply(&mut self, piece: &[u8]) -> Vec<u8> {
        let mut shown = Vec::new();
        for part in piece.split_inclusive(|byte| *byte == b'\n') {
            let (time, text) = part.split_at(part.len().min(PREFIX_BYTES - self.prefix.len()));
            self.prefix.extend(time);
            if self.prefix.len() == PREFIX_BYTES && self.prefix >= self.since {
                if self.shows_times && !time.is_empty() {
                    shown.extend(&self.prefix);
                }
                shown.extend(text);
            }
            if part.ends_with(b"\n") {
                self.start_line();
            }
        }
        shown
    }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { cases: 128, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn result_does_not_depend_on_pieces(text in "([a é]{0,40}\n){0,9}", since in 0..9i64, size in 1..80usize, shows: bool) {
            let time = |second| jiff::Timestamp::from_second(second).unwrap();
            let mut log = String::new();
            let mut expected = String::new();
            for (second, line) in (0..).zip(text.split_inclusive('\n')) {
                let timed = format!("{:.9} {line}", time(second));
                log.push_str(&timed);
                if second >= since {
                    expected.push_str(if shows { &timed } else { line });
                }
            }
            let mut filter = TimeFilter::new(Some(time(since)), shows);
            let shown = Vec::from_iter(log.as_bytes().chunks(size).flat_map(|piece| filter.apply(piece)));
            prop_assert_eq!(shown, expected.into_bytes());
        }
    }
}
