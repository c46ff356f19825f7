//! The two ends of a worker process that downloads.

use std::{
    fs::File,
    io::{self, Write},
    process::ExitCode,
};

use libprocess::os::process::Launch;
use mesos_os::subprocess::{STDERR_MAX, run_into};
use nix::sys::stat::{Mode, umask};
use serde::de::DeserializeOwned;

/// Like [`run_into`], for a process that prints its progress. `stdout` must be readable.
pub async fn run_reporting(launch: Launch, input: Vec<u8>, stdout: File, progress: &crate::Progress) -> io::Result<()> {
    progress.follow(stdout.try_clone()?);
    run_into(launch, input, stdout).await
}

/// The main function of a worker: handles the JSON request on stdin, and reports an error the way [`run_into`] expects it.
pub fn serve<R: DeserializeOwned>(handle: impl FnOnce(R) -> io::Result<()>) -> ExitCode {
    // If a download exhausts memory, the kernel should kill this process and no task.
    let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    mesos_http_client::install_tls_provider();
    umask(Mode::from_bits_truncate(0o022));
    let request = serde_json::from_reader(io::stdin().lock());
    let Err(error) = request.map_err(mesos_os::context("this command is internal to the agent")).and_then(handle) else {
        return ExitCode::SUCCESS;
    };
    let message = error.to_string().replace(char::is_control, " ");
    let _ = io::stderr().write_all(&message.as_bytes()[..message.len().min(STDERR_MAX)]);
    ExitCode::FAILURE
}
