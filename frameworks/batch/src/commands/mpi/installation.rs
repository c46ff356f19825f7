//! Finds an mpiexec that fits the program. With another implementation's mpiexec, each rank would believe that it is alone.

use std::{
    env,
    fs::File,
    io::Read,
    path::{self, Path, PathBuf},
    process::{Command, Stdio},
};

use mesos_client::failure::Failure;

use super::flags::MpiArgs;

/// Debian installs both implementations, under the longer names.
const NAMES: [&str; 3] = ["mpiexec", "mpiexec.hydra", "mpiexec.openmpi"];
/// A program names its libraries near its start.
const SCANNED_BYTES: u64 = 8 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Library {
    Mpich,
    OpenMpi,
}

/// The process manager behind an mpiexec.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Runtime {
    /// Of MPICH.
    Hydra,
    /// Of Open MPI 4.
    Orte,
    /// Of Open MPI 5.
    Prrte,
}

impl Runtime {
    /// Reads the output of `mpiexec --version`.
    fn of_version(text: &str) -> Result<Runtime, String> {
        if text.starts_with("HYDRA build details") {
            return Ok(Runtime::Hydra);
        }
        let version = text.split_once("(Open MPI) ").or_else(|| text.split_once("(OpenRTE) "));
        match version.and_then(|(_, rest)| rest.split_once('.')?.0.parse::<u32>().ok()) {
            Some(4) => Ok(Runtime::Orte),
            Some(5) => Ok(Runtime::Prrte),
            Some(major) => Err(format!("belongs to Open MPI {major}, but only its versions 4 and 5 are supported")),
            None => Err("belongs neither to MPICH nor to Open MPI".to_owned()),
        }
    }

    fn library(self) -> Library {
        match self {
            Runtime::Hydra => Library::Mpich,
            Runtime::Orte | Runtime::Prrte => Library::OpenMpi,
        }
    }
}

impl Library {
    /// The implementation that a program is linked with. Scripts and static programs have none.
    fn of_program(bytes: &[u8]) -> Option<Library> {
        let mut named = bytes.strip_prefix(b"\x7fELF")?.split(|byte| *byte == 0).filter_map(|name| match name {
            b"libmpich.so.12" | b"libmpichfort.so.12" | b"libmpi.so.12" | b"libmpifort.so.12" => Some(Library::Mpich),
            b"libmpi.so.40" | b"libmpi_mpifh.so.40" | b"libmpi_usempif08.so.40" => Some(Library::OpenMpi),
            _ => None,
        });
        let first = named.next()?;
        named.all(|other| other == first).then_some(first)
    }

    fn name(self) -> &'static str {
        match self {
            Library::Mpich => "MPICH",
            Library::OpenMpi => "Open MPI",
        }
    }
}

#[derive(Debug)]
pub(super) struct Installation {
    /// An absolute path.
    pub(super) mpiexec: PathBuf,
    pub(super) runtime: Runtime,
}

impl Installation {
    pub(super) fn find(args: &MpiArgs) -> Result<Installation, Failure> {
        let system_path: Vec<_> = env::split_paths(&env::var_os("PATH").unwrap_or_default()).collect();
        let base = if args.program().contains('/') { args.wdir.as_deref().unwrap_or("") } else { "" };
        let program = Path::new(base).join(args.program());
        let library = candidates(&system_path, &[&program]).first().and_then(|path| Library::of_program(&start_of(path)));

        let directories = args.path.clone().map_or(system_path, |directory| vec![directory]);
        let names = args.mpiexec.as_deref().map_or(NAMES.map(Path::new).to_vec(), |name| vec![Path::new(name)]);
        let mut first_refusal = None;
        for mpiexec in candidates(&directories, &names) {
            match check(&mpiexec, library) {
                Ok(runtime) => return Ok(Installation { mpiexec, runtime }),
                Err(why) => _ = first_refusal.get_or_insert(format!("{} {why}", mpiexec.display())),
            }
        }
        let why = first_refusal.unwrap_or_else(|| match &args.path {
            Some(directory) => format!("cannot find {} in {}", names[0].display(), directory.display()),
            None => format!("cannot find {}", names[0].display()),
        });
        let wanted = library.map_or("MPICH or Open MPI", Library::name);
        Err(Failure::new(format!("{why}; install {wanted} here and on the agents, or name its mpiexec with --mpiexec")))
    }
}

/// The existing files with these names, as a shell would search for them.
fn candidates(directories: &[PathBuf], names: &[&Path]) -> Vec<PathBuf> {
    let paths = match names {
        [name] if name.components().count() > 1 => vec![name.to_path_buf()],
        _ => directories.iter().flat_map(|directory| names.iter().map(|name| directory.join(name))).collect(),
    };
    paths.iter().filter(|path| path.is_file()).filter_map(|path| path::absolute(path).ok()).collect()
}

/// Empty if the file cannot be read. The agents may be able to run it nevertheless.
fn start_of(path: &Path) -> Vec<u8> {
    let mut bytes = Vec::new();
    let _ = File::open(path).and_then(|file| file.take(SCANNED_BYTES).read_to_end(&mut bytes));
    bytes
}

fn check(mpiexec: &Path, linked: Option<Library>) -> Result<Runtime, String> {
    let output = Command::new(mpiexec).arg("--version").stdin(Stdio::null()).output();
    let output = output.map_err(|error| format!("cannot be started: {error}"))?;
    let found = Runtime::of_version(&String::from_utf8_lossy(&output.stdout))?;
    match linked {
        Some(linked) if linked != found.library() => {
            Err(format!("belongs to {}, but the program is linked with {}", found.library().name(), linked.name()))
        }
        _ => Ok(found),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn versions_name_the_runtime() {
        for (text, runtime) in [
            ("HYDRA build details:\n    Version:   4.0.2\n", Some(Runtime::Hydra)),
            ("mpiexec.openmpi (OpenRTE) 4.1.4\n\nReport bugs", Some(Runtime::Orte)),
            ("mpirun (Open MPI) 4.1.6\n", Some(Runtime::Orte)),
            ("mpiexec (Open MPI) 5.0.11\n", Some(Runtime::Prrte)),
            ("mpiexec (Open MPI) 40.0\n", None),
            ("Intel(R) MPI Library for Linux* OS, Version 2021.9", None),
        ] {
            assert_eq!(Runtime::of_version(text).ok(), runtime, "{text}");
        }
    }

    proptest! {
        #[test]
        fn other_versions_are_refused(text in "(x \\(Open MPI\\) |\\(OpenRTE\\) )?[^45H]{0,20}") {
            prop_assert!(Runtime::of_version(&text).is_err());
        }

        #[test]
        fn finds_the_library_anywhere(before in any::<Vec<u8>>(), after in any::<Vec<u8>>()) {
            let of = |start: &[u8], names: &[u8]| Library::of_program(&[start, &before, names, &after].concat());
            prop_assert_eq!(of(b"\x7fELF", b"\0libmpich.so.12\0"), Some(Library::Mpich));
            prop_assert_eq!(of(b"\x7fELF", b"\0libmpi_mpifh.so.40\0libmpi.so.40\0"), Some(Library::OpenMpi));
            prop_assert_eq!(of(b"\x7fELF", b"\0libmpi.so.12\0libmpi.so.40\0"), None);
            prop_assert_eq!(of(b"\x7fELF", b"\0libmpi.so.400\0"), None);
            prop_assert_eq!(of(b"#!/bin/sh", b"\0libmpi.so.40\0"), None);
        }
    }
}
