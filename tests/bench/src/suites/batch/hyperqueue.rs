//! Runs HyperQueue's Python package as a baseline.

use crate::suites::{ha::daemons::Outcome, python};

/// The driver uses the package's internals.
const VERSION: &str = "0.27.0";

/// Returns whether the package is installed, and warns if it is not.
pub(crate) fn check_installed() -> bool {
    python::check_installed("batch_rate", "hyperqueue", VERSION)
}

/// Seconds for a job of `true` tasks on a new server and worker. Fails unless all tasks have succeeded.
pub(crate) fn run(tasks: u64, slots: u32) -> Outcome<f64> {
    Ok(python::run("HyperQueue", include_str!("hyperqueue_round.py"), &[tasks, slots.into()])?.parse()?)
}
