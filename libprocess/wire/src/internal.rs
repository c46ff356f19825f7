//! What only the other crates of this workspace may use. It can change in any release.

use std::{borrow::Cow, sync::Arc, time::Duration};

use crate::{
    Answer, Protocol, Reply,
    address::AddressError,
    codec::CodecError,
    layout::{Layout, LayoutError, Layouts},
    wire_type::WireType,
};
pub use crate::{
    conversions::{Down, Unconverted},
    nulls::Nulls,
    reply::{
        json::{JsonReply, with_json_reply},
        observe_replies,
        relayed::{EncodedReply, relay},
    },
};

pub mod condition {
    pub use crate::condition::*;
}

pub mod layout {
    pub use crate::layout::*;
}

pub mod units {
    pub use crate::units::*;
}

pub mod waits {
    pub use crate::waits::*;
}

pub fn describe<M: crate::Wire>() -> WireType {
    WireType::describe::<M>()
}

pub fn reply_until<T: Send + 'static>(deadline: Option<Duration>) -> (Reply<T>, Answer<T>) {
    Reply::pair_until(deadline)
}

pub fn decode<M: crate::Wire>(version: u16, bytes: &[u8]) -> Result<M, CodecError> {
    WireType::decode(version, bytes)
}

/// Declares extension traits that forward to the `pub(crate)` methods of the same names, which have the documentation.
#[doc(hidden)]
#[macro_export]
macro_rules! expose_methods {
    ($(pub trait $name:ident for $type:ty $(where [$($generics:tt)*])? {
        $(fn $method:ident $(<$lifetime:lifetime>)? ($($parameters:tt)*) $(-> $output:ty)?;)*
    })*) => {$(
        pub trait $name: Sized {
            $(fn $method $(<$lifetime>)? ($($parameters)*) $(-> $output)?;)*
        }

        impl<$($($generics)*)?> $name for $type {
            $(
                #[inline]
                fn $method $(<$lifetime>)? ($($parameters)*) $(-> $output)? {
                    $crate::expose_methods!(@call $method $($parameters)*)
                }
            )*
        }
    )*};
    (@call $method:ident &mut $($rest:tt)*) => { $crate::expose_methods!(@call $method $($rest)*) };
    (@call $method:ident & $lifetime:lifetime $($rest:tt)*) => { $crate::expose_methods!(@call $method $($rest)*) };
    (@call $method:ident & $($rest:tt)*) => { $crate::expose_methods!(@call $method $($rest)*) };
    (@call $method:ident $($argument:ident $(: $type:ty)?),* $(,)?) => { Self::$method($($argument),*) };
}

expose_methods! {
    pub trait AddressErrorInternal for AddressError {
        fn new(text: &str, why: &'static str) -> Self;
    }

    pub trait WireTypeInternal for WireType {
        fn protocol(&self) -> Protocol;
        fn set_logger(warn: fn(&str));
        fn layout(&self) -> Result<&Arc<Layout>, &LayoutError>;
        fn defect(&self) -> Option<String>;
        fn downs(&self) -> &[Down];
        fn down_to(&self, version: u16) -> Option<&Down>;
        fn accepts(&self, version: u16) -> bool;
        fn check_sent(&self, version: u16, layout: Option<&Layout>) -> Result<(), LayoutError>;
        fn check_stored(&self, version: u16, stored: &Layouts) -> Result<(), LayoutError>;
        fn transcode<'a>(&self, version: u16, bytes: &'a [u8]) -> Result<Cow<'a, [u8]>, CodecError>;
    }
}
