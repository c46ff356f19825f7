//! Conversions between the current version of a type and its older versions.

use std::{
    any::Any,
    marker::PhantomData,
    panic::{AssertUnwindSafe, catch_unwind},
};

use crate::{
    Dropped, Wire, WireType,
    codec::{self, CodecError},
    dropping_because,
};

/// How a type converts from and to its older versions. [`Wire::conversions`] returns it.
///
/// An older version is a copy of the type as it was, with the same `NAME` and its old `VERSION`. Conversions are not chained:
/// list each version that is still stored or running.
#[must_use]
pub struct Conversions<M> {
    pub(crate) ups: Vec<Up>,
    pub(crate) downs: Vec<Down>,
    current: PhantomData<fn(M) -> M>,
}

impl<M> Default for Conversions<M> {
    fn default() -> Self {
        Conversions { ups: Vec::new(), downs: Vec::new(), current: PhantomData }
    }
}

impl<M: Wire> Conversions<M> {
    /// No conversions.
    pub fn new() -> Self {
        Self::default()
    }

    /// Reads messages, events, commands and snapshots of the version of `Old`.
    ///
    /// # Panics
    /// `Old` has another `NAME`.
    pub fn up<Old: Wire>(mut self, convert: fn(Old) -> M) -> Self {
        let read = move |bytes: &[u8]| run(convert, codec::decode(bytes)?);
        self.ups.push(Up {
            older: Self::older::<Old>(),
            decode: Box::new(move |bytes| Ok(Box::new(read(bytes)?))),
            transcode: Box::new(move |bytes| codec::encode(&read(bytes)?)),
        });
        self
    }

    /// Sends messages and commands to nodes that still have the version of `Old`. `convert` returns a value that `Old` cannot
    /// express as its error, and that value is refused.
    ///
    /// # Panics
    /// `Old` has another `NAME`.
    pub fn down<Old: Wire>(mut self, convert: fn(M) -> Result<Old, M>) -> Self {
        let transcode = move |bytes: &[u8]| match run(convert, codec::decode(bytes)?)? {
            Ok(old) => Ok(codec::encode(&old)?),
            Err(value) => {
                let cause = "the older version cannot express this value".to_owned();
                Err(Unconverted { cause, value: Some(Box::new(value)) })
            }
        };
        self.downs.push(Down { older: Self::older::<Old>(), transcode: Box::new(transcode) });
        self.downs.sort_by_key(|down| std::cmp::Reverse(down.older.version()));
        self
    }

    fn older<Old: Wire>() -> &'static WireType {
        const { assert!(Old::VERSION < M::VERSION, "raise VERSION above that of the old type") };
        assert_eq!(Old::NAME, M::NAME, "give all versions of a type the same NAME");
        WireType::of::<Old>()
    }
}

/// A conversion is user code, and its thread serves other actors too.
fn run<A, B>(convert: fn(A) -> B, value: A) -> Result<B, CodecError> {
    catch_unwind(AssertUnwindSafe(|| convert(value)))
        .map_err(|_| CodecError::Malformed("the conversion panicked".to_owned()))
}

type FromBytes<T, E> = Box<dyn Fn(&[u8]) -> Result<T, E> + Send + Sync>;

/// A conversion from an older version.
pub(crate) struct Up {
    pub(crate) older: &'static WireType,
    pub(crate) decode: FromBytes<Box<dyn Any>, CodecError>,
    pub(crate) transcode: FromBytes<Vec<u8>, CodecError>,
}

/// A conversion to an older version.
#[allow(missing_docs, reason = "only this workspace uses it")]
pub struct Down {
    pub older: &'static WireType,
    /// Takes the encoding of the current version.
    pub transcode: FromBytes<Vec<u8>, Unconverted>,
}

/// Why a value was not converted down. It holds the value, so that a request in it can be failed with the right cause first.
#[derive(Debug, thiserror::Error)]
#[error("{cause}")]
pub struct Unconverted {
    cause: String,
    value: Option<Box<dyn Any + Send>>,
}

impl From<CodecError> for Unconverted {
    fn from(error: CodecError) -> Self {
        Unconverted { cause: error.to_string(), value: None }
    }
}

impl Drop for Unconverted {
    fn drop(&mut self) {
        dropping_because(Dropped::TakenBack, || drop(self.value.take()));
    }
}
