//! A process that kills a test's daemons when the test ends, even by SIGKILL.

use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// Runs `reaper.sh`. Dropping it waits until the daemons are gone.
#[derive(Debug)]
pub(crate) struct Reaper(Child);

impl Reaper {
    pub(crate) fn start(tag: &str, directory: &Path) -> io::Result<Reaper> {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", include_str!("reaper.sh")]).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        // Test runners and Ctrl-C signal the test's whole process group.
        let mut child = command.process_group(0).spawn()?;
        let input = child.stdin.as_mut().expect("stdin is a pipe");
        writeln!(input, "{tag}\n{}", directory.display())?;
        Ok(Reaper(child))
    }
}

impl Drop for Reaper {
    fn drop(&mut self) {
        // `wait` closes the script's input first.
        let _ = self.0.wait();
    }
}
