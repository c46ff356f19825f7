//! `mesos local` takes the flags of both daemons. Its help lists only those that `mesos run` takes too.

use std::{collections::BTreeMap, ffi::OsString};

use clap::{Arg, ArgMatches, Args, Command, FromArgMatches, parser::ValueSource};

use crate::{config, run::Inherited, spelling};

/// The flags that the embedded cluster sets itself, and those for agents that restart.
const EXCLUDED: [&str; 9] = [
    "master",
    "masters",
    "quorum",
    "registry",
    "work_dir",
    "registration_backoff_factor",
    "recover",
    "runtime_dir",
    "keep_tasks",
];

#[derive(Debug)]
pub(crate) struct DaemonFlags {
    pub(super) master: mesos_master::Config,
    pub(super) agent: mesos_slave::Config,
    pub(super) shown_by_agents: BTreeMap<String, String>,
}

fn definition<F: Args>() -> Command {
    F::augment_args(Command::new("mesos"))
}

fn accepted(daemon: &Command) -> impl Iterator<Item = &Arg> {
    daemon.get_arguments().filter(|flag| flag.get_long().is_some_and(|name| !EXCLUDED.contains(&name)))
}

/// Parses one daemon's share of the command line, into which the loader has already merged the environment.
/// Also returns the values for `/flags`.
fn read<F: Args>(matches: &ArgMatches) -> Result<(F, BTreeMap<String, String>), clap::Error> {
    let daemon = spelling::as_in_mesos(definition::<F>()).mut_args(|flag| flag.env(None));
    let mut line = vec![OsString::from("mesos")];
    for flag in accepted(&daemon) {
        let id = flag.get_id().as_str();
        if let Some(values) = matches.get_raw(id)
            && matches.value_source(id) == Some(ValueSource::CommandLine)
        {
            let prefix = OsString::from(format!("--{}=", flag.get_long().unwrap_or_default()));
            line.extend(values.map(|value| OsString::from_iter([prefix.as_os_str(), value])));
        }
    }
    let (matches, loaded) = config::load(daemon, line)?;
    Ok((F::from_arg_matches(&matches)?, loaded.values()))
}

impl Args for DaemonFlags {
    fn augment_args(command: Command) -> Command {
        let daemons = [definition::<mesos_master::Config>(), definition::<mesos_slave::Config>()];
        daemons.iter().flat_map(accepted).fold(Inherited::augment_args(command), |command, flag| {
            let defined = command.get_arguments().any(|known| known.get_id() == flag.get_id());
            if defined { command } else { command.arg(flag.clone().hide(true)) }
        })
    }

    fn augment_args_for_update(command: Command) -> Command {
        DaemonFlags::augment_args(command)
    }
}

impl FromArgMatches for DaemonFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let (master, _) = read(matches)?;
        let (agent, mut shown_by_agents) = read(matches)?;
        shown_by_agents.retain(|name, _| !EXCLUDED.contains(&name.as_str()));
        Ok(DaemonFlags { master, agent, shown_by_agents })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        DaemonFlags::from_arg_matches(matches).map(|flags| *self = flags)
    }
}
