//! Finds what a host already has. Everything here blocks.

use std::{
    env,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use nix::unistd::Uid;

use super::{Query, Request, Verdict, store::Store};
use mesos_os::subprocess::find_program;

pub(super) const NO_CLIENT: &str = "the agent has no micromamba, mamba or conda on its PATH; download micromamba to its host and run \
     `sudo install micromamba /usr/local/bin/`, or use your own copy of the program with `--set path=DIRECTORY`, url or image";

fn find_command(name: &str, search_path: &str) -> Option<PathBuf> {
    let directories = Vec::from_iter(search_path.split(':').map(Path::new).filter(|directory| directory.is_absolute()));
    Some(find_program(name, &directories)).filter(|found| found.is_absolute())
}

/// The agent's conda client.
pub(super) fn find_client() -> Option<PathBuf> {
    let search_path = env::var("PATH").unwrap_or_default();
    let on_path = ["micromamba", "mamba", "conda"].into_iter().filter_map(|name| find_command(name, &search_path));
    // The clients' installers define a shell function and one of these, and may leave PATH as it is.
    let named = ["MAMBA_EXE", "CONDA_EXE"].into_iter().filter_map(env::var_os).map(PathBuf::from);
    on_path.chain(named).find(|client| client.is_file())
}

/// The outermost directory above `path` that other users cannot enter.
pub(super) fn closed_ancestor(path: &Path) -> Option<&Path> {
    path.ancestors().skip(1).filter(|directory| directory.metadata().is_ok_and(|found| found.mode() & 0o001 == 0)).last()
}

fn has(name: &str, search_path: &str) -> bool {
    let path = Path::new(name);
    if !path.is_absolute() {
        return find_command(name, search_path).is_some();
    }
    // Root must not tell a user what is in private directories.
    path.canonicalize().is_ok_and(|real| {
        !Uid::effective().is_root() || (closed_ancestor(path).is_none() && closed_ancestor(&real).is_none())
    })
}

/// The first entry of which the host has no alternative.
pub(super) fn first_missing<'a>(entries: &'a [String], search_path: &str) -> Option<&'a String> {
    entries.iter().find(|entry| !entry.split('|').any(|name| has(name, search_path)))
}

pub(super) fn has_own_program(request: &Request, search_path: &str) -> bool {
    !request.provides.is_empty() && first_missing(&request.provides, search_path).is_none()
}

/// Whether an agent could run a program whose tasks have this `PATH`. It asks no registry.
pub fn check(work_dir: &Path, query: &Query, search_path: &str) -> Verdict {
    let Query { role, request, needs } = query;
    if !request.has_packages() || has_own_program(request, search_path) {
        let missing = first_missing(&request.provides, search_path).or_else(|| first_missing(needs, search_path));
        let advice = "install it on the agents, or add `--set path=DIRECTORY`, url or image";
        return Verdict { obstacle: missing.map(|name| format!("{} is not on PATH; {advice}", name.replace('|', " or "))) };
    }
    let store = Store::new(work_dir);
    let can_install = store.is_installed(&store.key(role, request)) || find_client().is_some();
    Verdict { obstacle: (!can_install).then(|| format!("cannot install {}: {NO_CLIENT}", request.summary())) }
}
