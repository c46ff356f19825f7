//! Logging to stderr, as text or JSON lines.

#[doc(inline)]
pub use libprocess::internal::subscriber::{Level, flush, to_stderr, to_stderr_and};
