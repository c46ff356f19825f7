//! A value of a [`Wire`] type that travels or is stored outside a mailbox, and may be read by another build of its program.

use libprocess::{
    RoundTripError, Wire, check_round_trip,
    codec::{self, CodecError},
    wire::{
        WireType,
        layout::{Layout, LayoutError},
    },
};
use serde::{Deserialize, Serialize};

/// The encoding of a value, with all that a reader needs to convert or refuse it. Its JSON form is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Encoded {
    #[serde(rename = "type")]
    pub name: String,
    pub version: u16,
    /// `None` if the type cannot be traced, or if the writer is older than 0.6.0.
    pub layout: Option<String>,
    #[serde(with = "base64_text")]
    pub bytes: Vec<u8>,
}

#[derive(Debug, thiserror::Error)]
pub enum ValueError {
    #[error("it has {size} bytes, and the limit is {limit}; put the data into a file or database, and pass its name")]
    TooLarge { size: usize, limit: usize },
    #[error("it is a {found:.100}, not a {expected}")]
    OtherType { found: String, expected: &'static str },
    #[error("version {0} of its type cannot express it")]
    Inexpressible(u16),
    #[error(transparent)]
    Changed(#[from] LayoutError),
    #[error(transparent)]
    Codec(#[from] CodecError),
    #[error(transparent)]
    Unrecoverable(#[from] RoundTripError),
}

impl Encoded {
    /// Refuses a value that takes more than `limit` bytes, or that could not be decoded again.
    pub fn new<T: Wire>(value: &T, limit: usize) -> Result<Encoded, ValueError> {
        let bytes = codec::encode(value)?;
        if bytes.len() > limit {
            return Err(ValueError::TooLarge { size: bytes.len(), limit });
        }
        check_round_trip::<T>(&bytes)?;
        Ok(Encoded::of_type(WireType::of::<T>(), bytes))
    }

    /// Like [`new`](Self::new), for a reader that has this `version` of the type. Without a conversion, the reader decides.
    pub fn for_version<T: Wire>(value: &T, version: u16, limit: usize) -> Result<Encoded, ValueError> {
        let current = Encoded::new(value, limit)?;
        let Some(down) = WireType::of::<T>().down_to(version) else { return Ok(current) };
        let bytes = (down.transcode)(&current.bytes).map_err(|_| ValueError::Inexpressible(version))?;
        Ok(Encoded::of_type(down.older, bytes))
    }

    fn of_type(wire: &WireType, bytes: Vec<u8>) -> Encoded {
        let layout = wire.layout().ok().map(|layout| layout.text().to_owned());
        Encoded { name: wire.name().to_owned(), version: wire.version(), layout, bytes }
    }

    /// Converts an older version, and refuses any other change of the type.
    pub fn decode<T: Wire>(&self) -> Result<T, ValueError> {
        if self.name != T::NAME {
            return Err(ValueError::OtherType { found: self.name.clone(), expected: T::NAME });
        }
        let layout = self.layout.as_deref().map(Layout::parse).transpose()?;
        WireType::of::<T>().check_sent(self.version, layout.as_deref())?;
        Ok(WireType::decode(self.version, &self.bytes)?)
    }
}

mod base64_text {
    use base64::{Engine, prelude::BASE64_STANDARD};
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub(super) fn serialize<S: Serializer>(bytes: &[u8], output: S) -> Result<S::Ok, S::Error> {
        output.serialize_str(&BASE64_STANDARD.encode(bytes))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<u8>, D::Error> {
        BASE64_STANDARD.decode(String::deserialize(input)?).map_err(D::Error::custom)
    }
}
