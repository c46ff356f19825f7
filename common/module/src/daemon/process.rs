//! A module's program as a child process of the daemon.

use std::{
    env, fs,
    io::{self, Write},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use libprocess::os::{
    blocking,
    process::{Launch, Output, ProcessId, Signal, describe_status, signal},
};

use crate::program::Handover;

/// Kills the process when it is dropped.
struct Guard(ProcessId);

impl Drop for Guard {
    fn drop(&mut self) {
        // It has usually exited already.
        let _ = signal(self.0, Signal::SIGKILL);
    }
}

pub(super) async fn check(file: PathBuf) -> io::Result<()> {
    let metadata = blocking::run(move || fs::metadata(file)).await?;
    if !metadata.is_file() || metadata.permissions().mode() & 0o111 == 0 {
        return Err(io::Error::other("it is not an executable file"));
    }
    Ok(())
}

/// Runs the program, and describes its end. Dropping the future kills it.
pub(super) async fn run(file: PathBuf, handover: Handover) -> String {
    let ended = async {
        let (reader, mut writer) = io::pipe()?;
        let spawn = move || launch(&file).stdin(reader.into()).spawn().map(|child| (Guard(child.id()), child));
        let (_guard, child) = blocking::run(spawn).await?;
        let bytes = serde_json::to_vec(&handover)?;
        // If the program exits without reading this, its status says more than the broken pipe.
        let _ = blocking::run(move || writer.write_all(&bytes)).await;
        child.wait().await
    };
    match ended.await {
        Ok(status) => format!("its program {}", describe_status(status)),
        Err(error) => error.to_string(),
    }
}

fn launch(file: &Path) -> Launch {
    // The daemon's own variables can hold a join token or a credential.
    let inherited =
        env::vars_os().filter(|(name, _)| name == "MESOS_LOG_LEVEL" || !name.to_string_lossy().starts_with("MESOS_"));
    Launch::new(file).envs(inherited).stderr(Output::Inherit).dies_with_parent(Signal::SIGKILL)
}
