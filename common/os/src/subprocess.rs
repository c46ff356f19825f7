//! Runs a short-lived process for its output, without a thread or a reactor.

use std::{
    fs::File,
    io,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use libprocess::os::{
    blocking,
    process::{Launch, Output, ProcessId, Signal, describe_status, look_up},
};
use nix::{
    sys::{
        memfd::{MFdFlags, memfd_create},
        signal::killpg,
    },
    unistd::Pid,
};

const STDOUT_MAX: u64 = 16 << 20;

/// Keeps error messages small enough for a status update.
pub const STDERR_MAX: usize = 2000;

/// Kills a process group when dropped.
struct Group(ProcessId);

impl Drop for Group {
    fn drop(&mut self) {
        if look_up(self.0.pid).is_ok_and(|leader| leader.is_some_and(|leader| leader.id == self.0)) {
            let _ = killpg(Pid::from_raw(self.0.pid), Signal::SIGKILL);
        }
    }
}

/// Runs a process with `input` as stdin, and returns its stdout. Dropping the future kills its process group.
///
/// # Errors
/// The end of its stderr, if it fails.
pub async fn run(launch: Launch, input: Vec<u8>) -> io::Result<Vec<u8>> {
    let stdout = memory_file(&[])?;
    run_into(launch, input, stdout.try_clone()?).await?;
    tail(&stdout, STDOUT_MAX)
}

/// Like [`run`], with a file as stdout.
///
/// # Errors
/// As for [`run`].
pub async fn run_into(launch: Launch, input: Vec<u8>, stdout: File) -> io::Result<()> {
    let stderr = memory_file(&[])?;
    let launch = launch
        .stdin(memory_file(&input)?.into())
        .stdout(Output::Descriptor(stdout.into()))
        .stderr(Output::Descriptor(stderr.try_clone()?.into()))
        .dies_with_parent(Signal::SIGKILL);
    let (_group, child) = blocking::run(move || launch.spawn().map(|child| (Group(child.id()), child))).await?;
    let status = child.wait().await?;
    if status.success() {
        return Ok(());
    }
    Err(io::Error::other(match String::from_utf8_lossy(&tail(&stderr, STDERR_MAX as u64)?).trim() {
        "" => format!("the process {}", describe_status(status)),
        message => message.to_owned(),
    }))
}

/// Passes a file to a process, and returns the path under which that process can open it.
pub fn share(launch: &mut Launch, file: File) -> PathBuf {
    format!("/proc/self/fd/{}", launch.inherit(file.into())).into()
}

/// The executable file `name` in the first of `directories` that has it. Otherwise `name` itself, for a search of `PATH`.
pub fn find_program(name: &str, directories: &[&Path]) -> PathBuf {
    let is_program = |path: &PathBuf| path.is_file() && nix::unistd::access(path, nix::unistd::AccessFlags::X_OK).is_ok();
    directories.iter().map(|directory| directory.join(name)).find(is_program).unwrap_or_else(|| name.into())
}

/// A file in memory.
pub fn memory_file(content: &[u8]) -> io::Result<File> {
    let file = File::from(memfd_create(c"mesos", MFdFlags::MFD_CLOEXEC)?);
    file.write_all_at(content, 0)?;
    Ok(file)
}

/// The last `limit` bytes of a file.
pub fn tail(file: &File, limit: u64) -> io::Result<Vec<u8>> {
    let size = file.metadata()?.len();
    let mut bytes = vec![0; size.min(limit) as usize];
    file.read_exact_at(&mut bytes, size.saturating_sub(limit))?;
    Ok(bytes)
}
