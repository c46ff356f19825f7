//! Batch jobs, arrays and gangs, on the framework library.

#[doc(hidden)]
pub mod model;

/// The default HTTP port.
pub const PORT: u16 = 7070;
