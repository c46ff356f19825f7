//! `mesos slurm link`.

use std::{
    fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use clap::Parser;
use mesos_client::{failure::Failure, output};

const NAMES: [&str; 7] = ["sacct", "sbatch", "scancel", "scontrol", "sinfo", "squeue", "srun"];

/// Create links to mesos with the names of Slurm's commands.
#[derive(Parser)]
pub(super) struct Link {
    /// Where the links go. Put it on your PATH.
    directory: PathBuf,
}

/// Also true for a link to an earlier copy, which may be gone.
fn is_ours(path: &Path) -> bool {
    fs::read_link(path).is_ok_and(|target| target.ends_with("mesos"))
}

pub(super) fn run(Link { directory }: &Link) -> Result<(), Failure> {
    let failed = |error| Failure::new(format!("cannot create the links in {}: {error}", directory.display()));
    let program = std::env::current_exe().map_err(failed)?;
    let paths = NAMES.map(|name| directory.join(name));
    let is_replaceable = |path: &Path| is_ours(path) || path.canonicalize().is_ok_and(|target| target == program);
    if let Some(path) = paths.iter().find(|path| path.symlink_metadata().is_ok() && !is_replaceable(path)) {
        return Err(Failure::new(format!("{} exists, and is no link to mesos; choose another directory", path.display())));
    }
    fs::create_dir_all(directory).map_err(failed)?;
    for path in &paths {
        if path.is_symlink() {
            fs::remove_file(path).map_err(failed)?;
        }
        symlink(&program, path).map_err(failed)?;
    }
    output::line(format!("linked {} in {}", NAMES.join(", "), directory.display()))?;
    let search_path = std::env::var_os("PATH").unwrap_or_default();
    match std::env::split_paths(&search_path).map(|entry| entry.join("sbatch")).find(|path| path.exists()) {
        Some(first) if is_replaceable(&first) => Ok(()),
        Some(first) => output::line(format!("to use them, put that directory on your PATH before {}", first.display())),
        None => output::line("to use them, put that directory on your PATH"),
    }
}
