//! A reply that converts its value, and passes it on to a reply of another type.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    pin::Pin,
};

use serde::de::DeserializeOwned;

use super::{Port, Reply, decode_result};
use crate::{AskError, Exported};

pub(super) type AnyUnwanted = Pin<Box<dyn Future<Output = ()> + Send + Sync>>;

/// An [`Adapter`] without the type of the original reply.
pub(super) trait AnyAdapter<T>: Send {
    fn finish(self: Box<Self>, result: Result<T, AskError>);
    fn is_wanted(&self) -> bool;
    fn unwanted(&self) -> AnyUnwanted;
}

pub(super) struct AdaptedPort<T>(pub(super) Box<dyn AnyAdapter<T>>);

struct Adapter<T: Send + 'static, F> {
    original: Reply<T>,
    convert: F,
}

impl<T: Send + 'static, U, F: FnOnce(U) -> Result<T, AskError> + Send> AnyAdapter<U> for Adapter<T, F> {
    fn finish(self: Box<Self>, result: Result<U, AskError>) {
        let Adapter { original, convert } = *self;
        // The conversion is user code, and may run in the reader of a connection.
        let convert = |value| catch_unwind(AssertUnwindSafe(|| convert(value))).unwrap_or(Err(AskError::NotUnderstood));
        original.finish(result.and_then(convert));
    }

    fn is_wanted(&self) -> bool {
        self.original.is_wanted()
    }

    fn unwanted(&self) -> AnyUnwanted {
        Box::pin(self.original.unwanted())
    }
}

/// When an adapted reply is sent to another node, its value returns to this node, which has the conversion.
impl<T: DeserializeOwned> Exported for AdaptedPort<T> {
    fn complete(self: Box<Self>, result: Result<&[u8], AskError>) {
        self.0.finish(decode_result(result));
    }

    fn is_wanted(&self) -> bool {
        self.0.is_wanted()
    }
}

impl<T: Send + 'static> Reply<T> {
    /// Returns a reply that takes a `U`, and sends `convert` of it to this reply's caller. Use it in
    /// [`Conversions`](crate::Conversions) when the type of a reply has changed.
    pub fn adapt<U: Send + 'static>(self, convert: impl FnOnce(U) -> T + Send + 'static) -> Reply<U> {
        self.try_adapt(|value| Ok(convert(value)))
    }

    pub(super) fn try_adapt<U: Send>(self, convert: impl FnOnce(U) -> Result<T, AskError> + Send + 'static) -> Reply<U> {
        let port = AdaptedPort(Box::new(Adapter { original: self, convert }));
        Reply::new(Port::Adapted(port))
    }
}
