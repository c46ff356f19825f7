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

/// The lengths of UUIDs, hashes, keys and signatures.
const BYTE_LENGTHS: &[usize] = &[16, 0, 4, 8, 12, 20, 32, 64];

pub(super) struct Samples {
    /// See [`crate::Wire::SAMPLES`].
    own_texts: &'static [&'static str],
    counter: u8,
}

impl Samples {
    pub(super) fn new(own_texts: &'static [&'static str]) -> Samples {
        Samples { own_texts, counter: 0 }
    }

    /// After this many attempts, every sample has been offered.
    pub(super) fn max_attempts(&self) -> usize {
        TEXTS.len() + self.own_texts.len() + 1
    }

    pub(super) fn text(&self, attempt: usize) -> &'static str {
        let position = attempt % (TEXTS.len() + self.own_texts.len());
        if position < TEXTS.len() { TEXTS[position] } else { self.own_texts[position - TEXTS.len()] }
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
