//! What the configuration loader must know of this program: which commands are daemons, and their unsupported flags.

mod frameworks;
pub(crate) mod reference;
mod unsupported;

use std::ffi::OsString;

use clap::{ArgMatches, Command};
use mesos_daemon::config::{self as loader, Daemon, Rules};
pub(crate) use mesos_daemon::config::{ConfigFlags, Loaded, Source, values};

const RULES: Rules = Rules { daemon_at, unsupported: unsupported::groups };

/// Parses `line`, whose first word is the program's name, together with the environment and the files.
pub(crate) fn load(command: Command, line: Vec<OsString>) -> Result<(ArgMatches, Loaded), clap::Error> {
    loader::load(command, RULES, line)
}

fn daemon_at(path: &[&str]) -> Option<Daemon> {
    let framework = match path {
        [.., "master"] => return Some(Daemon::Master),
        [.., "agent"] => return Some(Daemon::Agent),
        [.., "local"] => return Some(Daemon::Local),
        ["lb"] => return Some(Daemon::Balancer),
        ["start", name] => crate::frameworks::named(name),
        [name] => crate::frameworks::legacy_named(name),
        _ => None,
    };
    framework.map(|framework| Daemon::Framework(framework.name))
}
