//! Refuses an event that could not be recovered as it was written. Some serde attributes have that effect on a positional codec.

use libprocess_wire::{
    Wire,
    codec::{self, CodecError},
};

/// Most events fit, so their buffers never grow.
const USUAL_BYTES: usize = 128;

const FIX: &str = "move #[serde(skip)] variants to the end, and use no skip_serializing_if, untagged, flatten or serde_json::Value; \
     store a type that needs a self-describing format, such as Decimal, as a String";

/// Why a value cannot be stored.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "only this workspace uses it")]
pub enum RoundTripError {
    #[error(transparent)]
    Unencodable(CodecError),
    #[error("this `{type_name}` would be recovered as another value; {FIX}")]
    Changed { type_name: &'static str },
    #[error("this `{type_name}` could not be recovered ({cause}); {FIX}")]
    Undecodable { type_name: &'static str, cause: CodecError },
}

pub(super) fn encode<E: Wire>(event: &E) -> Result<Vec<u8>, RoundTripError> {
    let written = encode_with_capacity(event, USUAL_BYTES).map_err(RoundTripError::Unencodable)?;
    check::<E>(&written)?;
    Ok(written)
}

/// Checks that the encoding of an `E` decodes to the same value.
pub fn check<E: Wire>(written: &[u8]) -> Result<(), RoundTripError> {
    let type_name = std::any::type_name::<E>();
    match is_stable::<E>(written) {
        Ok(true) => Ok(()),
        Ok(false) => Err(RoundTripError::Changed { type_name }),
        Err(cause) => Err(RoundTripError::Undecodable { type_name, cause }),
    }
}

fn encode_with_capacity<E: Wire>(event: &E, capacity: usize) -> Result<Vec<u8>, CodecError> {
    let mut bytes = Vec::with_capacity(capacity);
    codec::encode_into(event, &mut bytes)?;
    Ok(bytes)
}

/// A type may normalise a value once when it decodes it. A variant after a skipped one changes with every round.
fn is_stable<E: Wire>(written: &[u8]) -> Result<bool, CodecError> {
    let round_trip = |bytes: &[u8]| encode_with_capacity(&codec::decode::<E>(bytes)?, bytes.len());
    let once = round_trip(written)?;
    if once == written {
        return Ok(true);
    }
    // A sum ignores the order of a hash map's entries.
    let sum = |bytes: &[u8]| bytes.iter().map(|byte| u64::from(*byte)).sum::<u64>();
    Ok(sum(&once) == sum(&round_trip(&once)?))
}

#[cfg(test)]
mod tests {
    use serde::{Deserialize, Serialize, de::DeserializeOwned};

    use super::*;

    #[derive(Serialize, Deserialize)]
    struct Event<T>(T);

    impl<T: Serialize + DeserializeOwned + Send + 'static> Wire for Event<T> {
        const NAME: &'static str = "test.event";
        const VERSION: u16 = 1;
    }

    #[derive(Serialize, Deserialize)]
    enum Change {
        #[serde(skip)]
        _Local,
        Deposit(u64),
        Withdraw(u64),
        Fee(u64),
    }

    #[derive(Serialize, Deserialize)]
    struct Sparse {
        #[serde(skip_serializing_if = "Option::is_none")]
        note: Option<u8>,
    }

    #[test]
    fn only_recoverable_events_are_encoded() {
        assert!(encode(&Event(Change::Deposit(100))).unwrap_err().to_string().contains("as another value"));
        assert!(encode(&Event(Sparse { note: None })).unwrap_err().to_string().contains("could not be recovered"));
        assert!(encode(&Event(serde_json::json!(1))).is_err());
        assert!(encode(&Event(Sparse { note: Some(1) })).is_ok());
        #[allow(clippy::disallowed_types, reason = "its changing order is what is tested")]
        let unordered = std::collections::HashSet::<u32>::from_iter(0..100);
        assert!(encode(&Event(unordered)).is_ok());
    }
}
