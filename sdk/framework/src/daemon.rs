//! Runs a framework as a daemon, on top of `mesos-daemon`. Only [`main`] is a stable interface.

mod stack;

use std::{ffi::OsString, process::ExitCode};

use clap::{ArgMatches, Args, Command, FromArgMatches};
use libprocess::{Exit, Node, Pid, os::blocking};
use mesos_daemon::{
    CommonFlags, DaemonFlags, INFO_FILTER, TlsFlags, announce, command,
    config::{self, Daemon, Loaded, Rules},
    describe, print_error, print_usage, run_until_stopped,
};

use crate::{
    Descriptor, Framework, Settings,
    http::STATUS_ROUTE,
    typed::{
        program::{EXECUTOR_ARGUMENT, Program},
        runner,
    },
};

/// Runs a framework as the whole program, until SIGTERM or SIGINT. Call it before any thread is started.
///
/// The program has the flags of `mesos start`, those of [`Settings`], and those of the framework's
/// [`Config`](Framework::Config). For a framework named `queue`, `--port` is also read from the variable `QUEUE_PORT` and from
/// the file `/etc/queue/conf/port`. If the program is installed as `mesos-queue`, `mesos start queue` runs it.
///
/// The exit status is 0 after a signal, 1 after a failure, and 2 for invalid flags.
///
/// The agents start the same program to run its [typed tasks](crate::typed), so any code before this call runs there too.
pub fn main<F: Framework>() -> ExitCode {
    if std::env::args_os().nth(1).is_some_and(|word| word == EXECUTOR_ARGUMENT) {
        return runner::main::<F>();
    }
    mesos_node::advice::install();
    main_with::<F>(std::env::args_os().collect())
}

/// Like [`main`], with this command line. Its first word is the program's name.
pub fn main_with<F: Framework>(line: Vec<OsString>) -> ExitCode {
    let Descriptor { name, about, port, .. } = F::DESCRIPTOR;
    let port = if stack::of_this_task().is_some() { stack::port() } else { port };
    let command = command(name, about, port, |command| CommonFlags::augment_args(LibraryFlags::<F>::augment_args(command)));
    let rules = Rules { daemon_at: |_| Some(Daemon::Framework(F::DESCRIPTOR.name)), unsupported: |_| Vec::new() };
    let parsed = config::load(mesos_driver::same_dashes(command), rules, line).and_then(|(matches, loaded)| {
        let common = CommonFlags::from_arg_matches(&matches)?;
        Ok((common, DaemonFlags::from_arg_matches(&matches)?, LibraryFlags::<F>::from_arg_matches(&matches)?, loaded))
    });
    let (common, daemon, framework, loaded) = match parsed {
        Ok(parsed) => parsed,
        Err(error) => return print_usage(&error),
    };
    let outcome = run(&common, &daemon, framework, &loaded);
    mesos_driver::logging::flush();
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            print_error(name, &why, common.json);
            ExitCode::FAILURE
        }
    }
}

fn run<F: Framework>(
    common: &CommonFlags,
    daemon: &DaemonFlags,
    mut framework: LibraryFlags<F>,
    loaded: &Loaded,
) -> Result<(), String> {
    let name = F::DESCRIPTOR.name;
    daemon.log.start(common, name, INFO_FILTER)?;
    for warning in &loaded.warnings {
        tracing::warn!("{warning}");
    }
    if let Err(error) = libprocess::os::limits::raise_open_files() {
        tracing::warn!("cannot raise the open files limit: {error}");
    }
    if !F::task_types().is_empty() {
        let program = Program::of_this_process(name).map_err(|error| format!("cannot read this program's file: {error}"))?;
        framework.settings.program = Some(program);
    }
    let stack_scheduler = stack::of_this_task();
    if let Some(scheduler) = &stack_scheduler {
        stack::apply(scheduler, &mut framework.settings);
    }
    let own_name = format!("{}:{}", framework.settings.role, framework.settings.name(&F::DESCRIPTOR));
    let mut daemon = daemon.clone();
    daemon.enrol_task()?;
    let node = daemon.start_node(&local_views(&F::DESCRIPTOR), loaded.values(), TlsFlags::apply)?;
    let top = blocking::wait(framework.start(&node, &daemon.master)).map_err(describe)?;
    if stack_scheduler.is_some() {
        node.spawn_future(stack::report_ready(node.clone(), own_name));
    }
    announce(common.json, name, &node).map_err(|error| format!("cannot write to stdout: {error}"))?;
    run_until_stopped(name, &node, &top)
}

/// The paths that all local users may read, starting with the one that the library adds.
pub fn local_views(descriptor: &Descriptor) -> Vec<&'static str> {
    [STATUS_ROUTE].into_iter().chain(descriptor.local_views.iter().copied()).collect()
}

/// The [`Settings`] of a framework, and its own flags.
pub struct LibraryFlags<F: Framework> {
    settings: Settings,
    config: F::Config,
}

impl<F: Framework> LibraryFlags<F> {
    /// Calls [`start`](crate::start) with these flags.
    pub async fn start(self, node: &Node, masters: &str) -> Result<Pid, Exit> {
        crate::start::<F>(node, masters, self.settings, self.config).await
    }
}

impl<F: Framework> Args for LibraryFlags<F> {
    fn augment_args(command: Command) -> Command {
        F::Config::augment_args(Settings::augment_args(command))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<F: Framework> FromArgMatches for LibraryFlags<F> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(LibraryFlags { settings: Settings::from_arg_matches(matches)?, config: F::Config::from_arg_matches(matches)? })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|flags| *self = flags)
    }
}
