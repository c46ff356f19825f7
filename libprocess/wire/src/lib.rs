//! Types that cross the network: [`Wire`], [`Pid`], [`Reply`], their errors and the codec.
//!
//! Message crates can use these without depending on the actor runtime, which plugs in by implementing [`Route`].
//!
//! ```text
//!   Pid<M> ── Route<M> ──┬── a local mailbox            (libprocess)
//!                        ├── a port of a local actor    (libprocess)
//!                        └── Far<M>: encode, then a Path to the other node
//! ```
//!
//! This crate uses no clocks, threads or sockets, and only [`codec`] uses bincode. [`lock`] and [`primitives`] are shared
//! with the runtime's mailboxes.

pub mod address;
pub mod codec;
#[allow(missing_docs, reason = "only this workspace uses it")]
#[doc(hidden)]
pub mod condition;
mod conversions;
mod error;
#[doc(hidden)]
pub mod layout;
pub mod lock;
#[cfg(test)]
mod mutations;
#[allow(missing_docs, reason = "only this workspace uses it")]
mod nulls;
mod oneshot;
mod pid;
pub mod primitives;
mod reply;
mod scope;
mod subject;
#[doc(hidden)]
pub mod units;
#[allow(missing_docs, reason = "only this workspace uses it")]
#[doc(hidden)]
pub mod waits;
mod wire_type;

pub use address::{Address, AddressError, Incarnation, Name, NodeIncarnation};
pub use conversions::Conversions;
pub use error::{AskError, TellError};
pub use oneshot::{Answer, Dropped, dropping_because};
pub use pid::{AnyRoute, Ask, Encode, Far, FarAway, Path, Pid, Protocol, Route, Runtime, Send, Term, TimerKey, Untyped};
pub use reply::{LetGo, Reply, Token, Unwanted};
pub use scope::{Asked, Exported, Scope, enter_scope, with_scope};
pub use subject::Subject;
pub use wire_type::WireType;

#[doc(hidden)]
pub use conversions::{Down, Unconverted};
#[doc(hidden)]
pub use nulls::Nulls;
#[doc(hidden)]
pub use reply::{
    json::{JsonReply, with_json_reply},
    observe_replies,
    relayed::{EncodedReply, relay},
};
use serde::{Serialize, de::DeserializeOwned};

/// A type that can cross the network, or be stored. With `libprocess`, derive it:
///
/// ```text
/// #[derive(Serialize, Deserialize, Wire)]
/// #[wire(name = "shop.cart.message", version = 1)]
/// ```
///
/// Other nodes and stored data know the type by that name and version. Variants are encoded by position, so add new ones at the
/// end. An older peer treats an unknown variant as a dead letter. After any other change, data of the old type is refused unless
/// [`Wire::conversions`] converts it.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be sent to another node or stored, because it does not implement `Wire`",
    note = "add `#[derive(Serialize, Deserialize, Wire)]` and `#[wire(name = \"myapp.message\", version = 1)]` to it, or \
            wrap it in a struct that has them"
)]
pub trait Wire: Serialize + DeserializeOwned + std::marker::Send + 'static {
    /// Name of the protocol, unique in a cluster: `mesos.agent-to-master`.
    const NAME: &'static str;
    /// Protocol version. Increase it on incompatible changes.
    const VERSION: u16;
    /// Valid texts for fields that are parsed from a string. Needed only if a warning says that a field rejects every sample
    /// value, so that changes of this type cannot be detected.
    const SAMPLES: &'static [&'static str] = &[];

    /// Conversions from and to older versions of this type.
    fn conversions() -> Conversions<Self> {
        Conversions::new()
    }

    /// The runtime calls the codec through these three methods. As defaults, they are compiled in every crate that sends or
    /// receives the type. A type that overrides them has them compiled once, in its own crate.
    #[doc(hidden)]
    #[inline]
    fn __encode(&self, out: &mut Vec<u8>) -> Result<(), codec::CodecError> {
        codec::encode_into(self, out)
    }

    #[doc(hidden)]
    #[inline]
    fn __decode(bytes: &[u8]) -> Result<Self, codec::CodecError> {
        codec::decode(bytes)
    }

    #[doc(hidden)]
    fn __describe() -> WireType {
        WireType::describe::<Self>()
    }
}
