//! Tests that cannot run here say so: a line on stdout, and in the file that `MESOS_SKIP_LOG` names.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::thread;

/// Notes that the running test did not check anything because of `reason`.
pub fn skip(reason: &str) {
    let line = format!("SKIPPED: {}: {reason}\n", running_test());
    // Bypasses `print!`, whose output the harness hides when a test passes.
    let _ = io::stdout().write_all(line.as_bytes());
    if let Some(path) = std::env::var_os("MESOS_SKIP_LOG")
        && let Ok(mut log) = OpenOptions::new().create(true).append(true).open(path)
    {
        let _ = log.write_all(line.as_bytes());
    }
}

/// The harness names the thread after the test; if it runs a single one on its main thread, the name is an argument.
pub(crate) fn running_test() -> String {
    let thread = thread::current();
    match thread.name() {
        Some(name) if name != "main" => name.to_owned(),
        _ => std::env::args().skip(1).find(|word| !word.starts_with('-')).unwrap_or_else(|| "a test".to_owned()),
    }
}

/// Whether this test runs as root; if not, it is noted as skipped.
pub fn needs_root() -> bool {
    let root = nix::unistd::geteuid().is_root();
    if !root {
        skip("needs root, to start tasks as another user");
    }
    root
}

/// Whether slow tests run, as under `tests/run --full`; if not, this one is noted as skipped.
pub fn needs_full_run() -> bool {
    let is_full = std::env::var_os("MESOS_TEST_FULL").is_some();
    if !is_full {
        skip("is slow; set MESOS_TEST_FULL to run it");
    }
    is_full
}

/// Distribution packages come first.
pub(crate) const SYSTEM_PATH: &str = "/usr/sbin:/usr/bin:/sbin:/bin:/usr/local/sbin:/usr/local/bin";

/// Finds an installed program, or notes the test as skipped.
pub fn needs_program(name: &str) -> Option<std::path::PathBuf> {
    let found = std::env::split_paths(SYSTEM_PATH).map(|directory| directory.join(name)).find(|path| path.exists());
    if found.is_none() {
        skip(&format!("needs the program {name}"));
    }
    found
}
