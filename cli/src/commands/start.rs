//! `mesos start`: runs a framework as a daemon.

use std::{
    env,
    ffi::OsString,
    os::unix::{fs::PermissionsExt, process::CommandExt},
    path::{Path, PathBuf},
    process::Command,
};

use libprocess::os::blocking;
use mesos_daemon::{TlsFlags, run_until_stopped};

use crate::{
    args::ShownFlags,
    daemons::announce,
    failure::Failure,
    frameworks::{self, FrameworkArgs},
};

pub(super) fn run(args: FrameworkArgs, shown: ShownFlags, as_json: bool) -> Result<(), Failure> {
    let FrameworkArgs { framework, mut daemon, legacy, start } = args;
    daemon.enrol_task()?;
    let node = match legacy {
        Some(legacy) => legacy.start_node(&daemon, &framework.local_views(), shown)?,
        None => daemon.start_node(&framework.local_views(), shown, TlsFlags::apply)?,
    };
    mesos_http::daemon::serve_version(&node);
    let top = blocking::wait(start(node.clone(), daemon.master))?;
    announce(as_json, framework.name, &node)?;
    Ok(run_until_stopped(framework.name, &node, &top)?)
}

/// Replaces this process with `mesos-NAME`. `words` are the end of the command line, from NAME on.
pub(super) fn run_separate(words: &[OsString]) -> Result<(), Failure> {
    let name = words[0].to_string_lossy();
    let program = find_program(&name).ok_or_else(|| unknown(&name))?;
    // Global flags such as --json may come before the name.
    let mut before: Vec<OsString> = env::args_os().skip(1).collect();
    before.truncate(before.len() - words.len());
    before.retain(|word| word != "start" && word != "--");
    let error = Command::new(&program).args(before).args(&words[1..]).exec();
    Err(Failure::new(format!("cannot run {}: {error}", program.display())))
}

fn find_program(name: &str) -> Option<PathBuf> {
    let file_name = format!("mesos-{name}");
    // Links such as mesos-master are this program, and no frameworks.
    if name.contains('/') || crate::daemon(&file_name).is_some() {
        return None;
    }
    let own_directory = env::current_exe().ok().and_then(|path| path.parent().map(Path::to_owned));
    let search_path = env::var_os("PATH").unwrap_or_default();
    let directories = own_directory.into_iter().chain(env::split_paths(&search_path).filter(|path| path.is_absolute()));
    directories.map(|directory| directory.join(&file_name)).find(|path| is_program(path))
}

fn is_program(path: &Path) -> bool {
    path.metadata().is_ok_and(|metadata| metadata.is_file() && metadata.permissions().mode() & 0o111 != 0)
}

fn unknown(name: &str) -> Failure {
    let known = Vec::from_iter(frameworks::names()).join(", ");
    let fix = match frameworks::nearest(name, frameworks::names()) {
        Some(nearest) => format!("did you mean {nearest}?"),
        None if crate::daemon(&format!("mesos-{name}")).is_some() => format!("did you mean `mesos {name}`?"),
        None => "install another as mesos-NAME, beside this program or on PATH".to_owned(),
    };
    Failure::new(format!("there is no framework {name:?}; the built-in ones are {known}; {fix}")).with_code(2)
}
