//! The third layer, with `cluster`: state that survives a restart.

pub(crate) mod durable;
#[allow(missing_docs, reason = "internal")]
pub(crate) mod hosted;
pub mod journal;
