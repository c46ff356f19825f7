//! Packages, upgrades and clusters of several hosts.

pub(crate) mod hosts;
mod packages;
mod upgrade;

use mesos_conformance::{TIMEOUT, Testbed, skip, workspace};

pub(crate) fn has_programs(names: &[&str]) -> bool {
    names.iter().all(|name| skip::needs_program(name).is_some())
}

/// Runs a script in the test directory, with `$MESOS` and `$REPOSITORY` set, and returns its output. It must succeed.
#[track_caller]
pub(crate) fn shell(testbed: &Testbed, script: &str) -> String {
    let mut command = testbed.command_at("/bin/bash", &["-euo", "pipefail", "-c", script]);
    command.env("MESOS", testbed.mesos()).env("REPOSITORY", workspace::root());
    let ended = testbed.launch(command).wait(5 * TIMEOUT);
    assert_eq!(ended.status, 0, "{script}\n{}{}", ended.stdout, ended.stderr);
    ended.stdout
}

/// Repeats a script until it succeeds.
#[track_caller]
pub(crate) fn until(testbed: &Testbed, script: &str) -> String {
    let limit = TIMEOUT.as_secs();
    shell(testbed, &format!("until out=$({script}); do [ $SECONDS -lt {limit} ]; sleep 0.5; done; echo \"$out\""))
}
