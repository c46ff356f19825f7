//! Rounds in a network namespace that has only loopback, for baselines that may contact other hosts.

use std::{fs, process::Command};

use super::ha::daemons::Outcome;

/// Runs a round in a new network namespace, and returns its numbers.
pub(super) fn run(round: &str, size: u64) -> Outcome<Vec<f64>> {
    let mut isolated = Command::new("unshare");
    isolated.args(["--net", "--map-root-user"]).arg(std::env::current_exe()?);
    let output = isolated.args(["ha", "--round", round, &size.to_string()]).output()?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into());
    }
    Ok(String::from_utf8(output.stdout)?.split_whitespace().map(str::parse).collect::<Result<_, _>>()?)
}

/// Fails outside such a namespace. Inside, it brings loopback up.
pub(super) fn require() -> Outcome<()> {
    if fs::read_to_string("/proc/self/net/route")?.lines().count() > 1 {
        return Err("this round must run in its own network namespace".into());
    }
    Command::new("ip").args(["link", "set", "lo", "up"]).status()?;
    Ok(())
}
