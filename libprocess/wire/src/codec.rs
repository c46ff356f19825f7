//! The codec for network and disk: bincode 1 with fixed-width integers and a size limit.
//!
//! Other crates write the same bytes, so the implementation can be replaced here without a protocol change.

use std::{io, panic::catch_unwind};

use bincode::Options;
use serde::{Serialize, de::DeserializeOwned};

/// Maximum size of an encoded value: 64 MiB.
pub const LIMIT: u64 = 64 << 20;

/// An encoding or decoding error.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CodecError {
    /// The value needs more bytes than the limit.
    #[error("the value is larger than {LIMIT} bytes")]
    TooLarge,
    /// The input is truncated, has trailing bytes, or has an unknown variant.
    #[error("malformed data: {0}")]
    Malformed(String),
}

#[inline]
fn options() -> impl Options {
    bincode::options().with_fixint_encoding().with_limit(LIMIT)
}

fn reason(error: bincode::ErrorKind) -> CodecError {
    match error {
        bincode::ErrorKind::SizeLimit => CodecError::TooLarge,
        other => CodecError::Malformed(other.to_string()),
    }
}

/// Appends the encoding of `value` to `out`, which is unchanged on error.
///
/// # Errors
/// The value is too large, or its serialiser fails.
pub fn encode_into<T: Serialize + ?Sized>(value: &T, out: &mut Vec<u8>) -> Result<(), CodecError> {
    let start = out.len();
    let mut bounded = Bounded { out, most: start.saturating_add(LIMIT as usize), full: false };
    // bincode's own limit would serialise each value twice, first to measure it. That doubles the time, and fails for values
    // that can be serialised only once.
    let written = bincode::options().with_fixint_encoding().serialize_into(&mut bounded, value);
    let full = bounded.full;
    written.map_err(|error| {
        out.truncate(start);
        if full { CodecError::TooLarge } else { reason(*error) }
    })
}

/// The position with which an enum's value is written.
pub(crate) fn variant_index<T: Serialize>(value: &T) -> u32 {
    let mut start = Vec::new();
    let mut bounded = Bounded { out: &mut start, most: size_of::<u32>(), full: false };
    // This fails at the variant's first field.
    let _ = bincode::options().with_fixint_encoding().serialize_into(&mut bounded, value);
    u32::from_le_bytes(start.try_into().unwrap_or_default())
}

/// Appends to a vector up to a length.
struct Bounded<'a> {
    out: &'a mut Vec<u8>,
    most: usize,
    full: bool,
}

impl io::Write for Bounded<'_> {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_all(bytes).map(|()| bytes.len())
    }

    #[inline]
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.out.len() + bytes.len() > self.most {
            self.full = true;
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.out.extend_from_slice(bytes);
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Encodes `value`.
///
/// # Errors
/// See [`encode_into`].
pub fn encode<T: Serialize + ?Sized>(value: &T) -> Result<Vec<u8>, CodecError> {
    let mut out = Vec::new();
    encode_into(value, &mut out)?;
    Ok(out)
}

/// Decodes one value from all of `bytes`. Never panics, and bounds its allocations.
///
/// # Errors
/// [`CodecError::Malformed`] if the input is invalid.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    // A custom `Deserialize` may panic, and the decoding thread serves other actors too.
    let read = catch_unwind(|| options().deserialize(bytes).map_err(|error| reason(*error)));
    read.unwrap_or_else(|_| Err(CodecError::Malformed("the decoder panicked".to_owned())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mutations;
    use proptest::prelude::*;
    use serde::Deserialize;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Shape {
        Empty,
        Named { text: String, numbers: Vec<u64> },
        Nested(Option<Box<Shape>>),
    }

    proptest! {
        #[test]
        fn what_is_written_is_read(text: String, numbers: Vec<u64>) {
            let shape = Shape::Nested(Some(Box::new(Shape::Named { text, numbers })));
            prop_assert_eq!(decode::<Shape>(&encode(&shape).unwrap()).unwrap(), shape);
        }

        #[test]
        fn no_bytes_panic(bytes: Vec<u8>) {
            let _ = decode::<Shape>(&bytes);
        }
    }

    #[test]
    fn trailing_bytes_and_unknown_variants_are_errors() {
        let mut bytes = encode(&Shape::Empty).unwrap();
        bytes.push(0);
        assert!(matches!(decode::<Shape>(&bytes), Err(CodecError::Malformed(_))));
        assert!(matches!(decode::<Shape>(&[9, 0, 0, 0]), Err(CodecError::Malformed(_))));
    }

    #[test]
    fn a_value_is_written_once_and_one_beyond_the_limit_leaves_nothing() {
        struct Counted(std::cell::Cell<u32>);
        impl Serialize for Counted {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                self.0.set(self.0.get() + 1);
                serializer.serialize_u32(7)
            }
        }
        let counted = Counted(std::cell::Cell::new(0));
        let mut out = vec![1, 2];
        encode_into(&counted, &mut out).unwrap();
        assert_eq!((counted.0.get(), out.as_slice()), (1, [1, 2, 7, 0, 0, 0].as_slice()));
        let large = serde_bytes_of(LIMIT as usize);
        assert_eq!(encode_into(&large, &mut out), Err(CodecError::TooLarge));
        assert_eq!(out, [1, 2, 7, 0, 0, 0]);
    }

    /// A value whose bytes are written at once, with their length before them.
    fn serde_bytes_of(length: usize) -> impl Serialize {
        String::from_utf8(vec![b'x'; length]).unwrap()
    }

    #[test]
    fn a_claimed_length_beyond_the_bytes_takes_no_memory() {
        let bytes = [[1, 0, 0, 0].as_slice(), &u64::MAX.to_le_bytes()].concat();
        assert!(decode::<Shape>(&bytes).is_err());
    }

    /// One of each shape.
    const CORPUS: &str = "00000000
        010000000700000000000000636f756e74657202000000000000000100000000000000ffffffffffffffff
        0200000000
        0200000001010000000700000000000000636f756e74657202000000000000000100000000000000ffffffffffffffff";

    #[test]
    fn mutated_values_are_read_or_refused() {
        mutations::mutate(&mutations::from_hex(CORPUS), mutations::reads::<Shape>);
    }
}
