//! Fits a project's `Cargo.lock` to its manifests, so that `cargo build --locked` works.
//!
//! Only Cargo can do that: the file must have exactly the crates that the project's features need.

use std::{
    env, fs, io,
    path::Path,
    process::{Command, Stdio},
};

use super::sources::Sources;
use crate::output;

#[derive(Clone, Copy, PartialEq)]
enum Network {
    Unused,
    Used,
}

/// Only warns of a failure, since the first build without `--locked` does the same.
pub(super) fn update(project: &Path, as_json: bool) {
    if project.join("Cargo.lock").exists()
        && let Err(error) = try_update(project)
    {
        let fix = "run `cargo update --workspace` in the crate before you build with --locked";
        output::complain(&format!("warning: cannot update Cargo.lock: {error}; {fix}"), as_json);
    }
}

fn try_update(project: &Path) -> io::Result<()> {
    let path = project.join("Cargo.lock");
    let before = fs::read_to_string(&path)?;
    if run_cargo(project, Network::Unused).is_ok() {
        // Without the network, Cargo settles for whichever versions it happens to have.
        let of_release = Sources::Embedded.read("Cargo.lock").unwrap_or_default();
        let after = fs::read_to_string(&path)?;
        let mut checksums = after.lines().filter(|line| line.starts_with("checksum = "));
        if checksums.all(|checksum| before.contains(checksum) || of_release.contains(checksum)) {
            return Ok(());
        }
        fs::write(&path, before)?;
    }
    run_cargo(project, Network::Used)
}

/// With `--workspace`, the locked versions of other crates stay.
fn run_cargo(project: &Path, network: Network) -> io::Result<()> {
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(["update", "--workspace", "--quiet", "--color=never", "--config=net.retry=0"]);
    if network == Network::Unused {
        cargo.arg("--offline");
    }
    let ended = cargo.current_dir(project).stdin(Stdio::null()).output();
    let ended = ended.map_err(mesos_os::context("cannot run cargo"))?;
    if ended.status.success() {
        return Ok(());
    }
    let errors = String::from_utf8_lossy(&ended.stderr);
    let cause = errors.lines().find_map(|line| line.strip_prefix("error: "));
    Err(io::Error::other(cause.map_or_else(|| format!("cargo ended with {}", ended.status), str::to_owned)))
}
