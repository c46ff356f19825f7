//! The values that the tracer offers. A type that validates its input gets the next one after each rejection.

const TEXTS: &[&str] = &[
    "a",
    "1",
    "",
    "/a",
    "1s",
    "1.0.0",
    "127.0.0.1",
    "127.0.0.1:1",
    "a@example.org",
    "https://example.org/",
    "2000-01-01",
    "00:00:00",
    "2000-01-01T00:00:00",
    "2000-01-01T00:00:00Z",
    "00000000-0000-4000-8000-000000000000",
];

/// For a type that rejects all of [`TEXTS`]. A longer `TEXTS` would pair texts with other numbers, and could make a type
/// untraceable that a release has traced.
const RARE_TEXTS: &[&str] = &["2000-01-01T00:00:00+00:00[+00:00]", "Mon", "January", "UTC"];

/// The lengths of UUIDs, hashes, keys and signatures.
const BYTE_LENGTHS: &[usize] = &[16, 0, 4, 8, 12, 20, 32, 64];

pub(super) struct Samples {
    texts: Vec<&'static str>,
    counter: u8,
    /// The type is traced as JSON would read it, and not as the codec does.
    pub(super) is_human_readable: bool,
}

impl Samples {
    /// `own_texts` are [`crate::Wire::SAMPLES`].
    pub(super) fn new(own_texts: &'static [&'static str]) -> Samples {
        Samples { texts: [TEXTS, own_texts].concat(), counter: 0, is_human_readable: false }
    }

    pub(super) fn for_json(own_texts: &'static [&'static str]) -> Samples {
        Samples { is_human_readable: true, ..Samples::new(own_texts).with_rare_texts() }
    }

    pub(super) fn with_rare_texts(mut self) -> Samples {
        self.texts.extend(RARE_TEXTS);
        self
    }

    /// After this many attempts, every sample has been offered.
    pub(super) fn max_attempts(&self) -> usize {
        self.texts.len() + 1
    }

    pub(super) fn text(&self, attempt: usize) -> &'static str {
        self.texts[attempt % self.texts.len()]
    }

    pub(super) fn bytes(attempt: usize) -> &'static [u8] {
        &[1; 64][..BYTE_LENGTHS[attempt % BYTE_LENGTHS.len()]]
    }

    pub(super) fn number(&mut self, attempt: usize) -> u8 {
        match attempt % 3 {
            0 => 1,
            1 => 0,
            // Ascending numbers, for ranges that must not be empty.
            _ => {
                self.counter = self.counter % 100 + 1;
                self.counter
            }
        }
    }
}
