//! Runs HyperQueue's Python package as a baseline. Its server listens on all addresses without authentication, so it runs in
//! a network namespace that has only loopback.

use std::process::Command;

use crate::suites::{durable, ha::daemons::Outcome};

/// The driver uses the package's internals.
const VERSION: &str = "0.27.0";

/// The worker and the client reach the server by the host name, which must resolve to loopback.
const ISOLATED: &str = r#"ip link set lo up && hostname localhost && exec python3 -c "$@""#;

/// Returns whether the package is installed, and warns if it is not.
pub(crate) fn check_installed() -> bool {
    let output =
        Command::new("python3").args(["-c", "import importlib.metadata as m; print(m.version('hyperqueue'))"]).output();
    let is_installed = output.is_ok_and(|output| output.stdout.trim_ascii() == VERSION.as_bytes());
    if !is_installed {
        eprintln!("batch_rate: no comparison, because the python3 on PATH lacks the package hyperqueue=={VERSION}");
    }
    is_installed
}

/// Seconds for a job of `true` tasks on a new server and worker. Fails unless all tasks have succeeded.
pub(crate) fn run(tasks: u64, slots: u32) -> Outcome<f64> {
    let directory = durable::folder()?;
    let output = Command::new("unshare")
        .args(["--net", "--uts", "--map-root-user", "sh", "-c", ISOLATED, "sh", include_str!("hyperqueue_round.py")])
        .args([tasks.to_string(), slots.to_string()])
        .current_dir(&directory)
        .output()?;
    if !output.status.success() {
        return Err(format!("HyperQueue failed: {}", String::from_utf8_lossy(&output.stderr)).into());
    }
    Ok(String::from_utf8(output.stdout)?.lines().last().unwrap_or_default().parse()?)
}
