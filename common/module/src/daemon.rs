//! The side of masters and agents.
//!
//! ```text
//!  modules (one_for_one)                                      the program's node
//!   └─ module(NAME) ── starts the program, restarts it ──────▶ module (one_for_one)
//!         ▲ Locate, Failed                                      └─ NAME
//!       Handle ─────────────────── requests ───────────────────────▶
//! ```
//!
//! Requests go straight to the module's actor, from a future of the caller, so no handler of the daemon waits for a module.

pub(crate) mod flags;
pub(crate) mod handle;
pub(crate) mod hooks;
pub(crate) mod host;
pub(crate) mod launch;
pub(crate) mod problems;
mod process;
pub(crate) mod queue;
