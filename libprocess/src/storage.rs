//! The third layer, with `cluster`: state that survives a restart.

pub(crate) mod durable;
#[allow(missing_docs, reason = "only this workspace uses it")]
pub mod hosted;
pub mod journal;
