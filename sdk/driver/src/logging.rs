//! Logging to stderr, as text or JSON lines.

#[doc(inline)]
pub use libprocess::logging::subscriber::{Level, flush, to_stderr, to_stderr_and};
