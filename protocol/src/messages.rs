//! Messages between the components: one enum per link and direction.
//!
//! A link can break, lose messages in flight, and deliver late. Each message therefore documents who retries it, or why its
//! loss is harmless. Every message from a master carries its term. Variants are encoded by position, so new ones go at the
//! end of an enum.

/// The default master port.
pub const MASTER_PORT: u16 = 5050;

/// In an `impl Wire`, compiles the type's codec in this crate, instead of in each crate that sends or receives the type.
macro_rules! precompiled_codec {
    () => {
        #[inline(never)]
        fn __encode(&self, out: &mut Vec<u8>) -> Result<(), libprocess_wire::codec::CodecError> {
            libprocess_wire::codec::encode_into(self, out)
        }

        #[inline(never)]
        fn __decode(bytes: &[u8]) -> Result<Self, libprocess_wire::codec::CodecError> {
            libprocess_wire::codec::decode(bytes)
        }

        #[inline(never)]
        fn __describe() -> libprocess_wire::WireType {
            libprocess_wire::WireType::describe::<Self>()
        }
    };
}

pub mod agent_executor;
pub mod authentication;
#[allow(missing_docs, reason = "only this workspace uses it")]
#[doc(hidden)]
pub mod conditions;
pub mod executors;
pub mod leadership;
pub mod master_agent;
pub mod master_scheduler;
pub mod operations;
#[doc(hidden)]
pub mod schedulers;
pub mod state;
#[doc(hidden)]
pub mod task_nodes;

#[cfg(test)]
mod tests;

#[doc(hidden)]
pub use self::leadership::{addresses::ResolveMasters, invitation::Invitation};
