//! The table of built-in frameworks. `mesos start`, `mesos local`, the configuration loader and `mesos cluster` follow it.

mod commands;
mod legacy;
mod subcommands;

use std::{ffi::OsStr, fmt};

use clap::{
    ArgMatches, Args, Command,
    builder::{PossibleValuesParser, TypedValueParser},
    error::ContextKind,
};
use futures_util::future::LocalBoxFuture;
use libprocess::{Exit, Node, Pid};
use mesos_client::{advice::Advice, commands::Commands};
use mesos_framework::{
    Descriptor, Framework, LocalNeeds, Settings,
    daemon::{self, LibraryFlags},
};

pub(crate) use self::{
    commands::{MainCommand, WhyCommand},
    subcommands::{FrameworkArgs, LegacyCommand, START_HELP, StartCommand},
};

/// A new framework needs one line here.
pub(crate) static BUILT_IN: &[BuiltIn] = &[
    legacy::MARATHON.with(mesos_marathon::commands::COMMANDS),
    legacy::CHRONOS.with(mesos_chronos::commands::COMMANDS),
    BuiltIn::started_by::<mesos_batch::Batch, BatchFlags>().with(mesos_batch::commands::COMMANDS),
    BuiltIn::of::<mesos_services::Services>().with(mesos_services::commands::COMMANDS),
    BuiltIn::of::<mesos_singularity::Singularity>(),
    BuiltIn::of::<mesos_aurora::Aurora>(),
    BuiltIn::of::<mesos_kubernetes::Kubernetes>().with(mesos_kubernetes::commands::COMMANDS),
    BuiltIn::of::<mesos_myriad::Myriad>().with(mesos_myriad::commands::COMMANDS),
];

/// Those that have commands, but no scheduler.
static WITHOUT_SCHEDULER: &[(&str, Commands)] = &[("events", mesos_events::commands::COMMANDS)];

pub(crate) const ADVICE: Advice = Advice { own_command, runs_locally };

/// Starts a framework on a node, given the list of masters, and returns its top actor.
pub(crate) type Start = Box<dyn FnOnce(Node, String) -> LocalBoxFuture<'static, Result<Pid, Exit>>>;

/// A framework that is part of this program.
pub(crate) struct BuiltIn {
    pub(crate) name: &'static str,
    pub(crate) port: u16,
    /// It replaces a program of the same name, and has that program's flags, its command `mesos NAME` and its systemd unit.
    pub(crate) is_legacy: bool,
    pub(crate) commands: Commands,
    pub(crate) local_needs: LocalNeeds,
    /// It keeps workloads for users, and knows who defined them.
    pub(crate) records_authors: bool,
    about: &'static str,
    local_views: fn() -> Vec<&'static str>,
    add_flags: fn(Command) -> Command,
    with_flags: fn(&ArgMatches) -> Result<Start, clap::Error>,
    pub(crate) with_defaults: fn() -> Start,
}

/// The flags of a framework, without those of its node.
trait Flags: Args + 'static {
    async fn start_on(self, node: Node, masters: String) -> Result<Pid, Exit>;

    fn into_start(self) -> Start {
        Box::new(move |node, masters| Box::pin(self.start_on(node, masters)))
    }
}

impl<F: Framework> Flags for LibraryFlags<F> {
    async fn start_on(self, node: Node, masters: String) -> Result<Pid, Exit> {
        self.start(&node, &masters).await
    }
}

// Batch has its own start function, because this crate is optimised for size.
#[derive(Args)]
struct BatchFlags {
    #[command(flatten)]
    settings: Settings,
    #[command(flatten)]
    config: mesos_batch::Config,
}

impl Flags for BatchFlags {
    async fn start_on(self, node: Node, masters: String) -> Result<Pid, Exit> {
        mesos_batch::start(node, masters, self.settings, self.config).await
    }
}

impl BuiltIn {
    const fn of<F: Framework>() -> BuiltIn {
        BuiltIn::started_by::<F, LibraryFlags<F>>()
    }

    const fn started_by<F: Framework, T: Flags>() -> BuiltIn {
        let Descriptor { name, about, port, local_needs, records_authors, .. } = F::DESCRIPTOR;
        BuiltIn {
            local_needs,
            records_authors,
            ..BuiltIn::new::<T>(name, about, port, || daemon::local_views(&F::DESCRIPTOR))
        }
    }

    const fn new<T: Flags>(
        name: &'static str,
        about: &'static str,
        port: u16,
        local_views: fn() -> Vec<&'static str>,
    ) -> BuiltIn {
        BuiltIn {
            name,
            port,
            is_legacy: false,
            commands: Commands::NONE,
            local_needs: LocalNeeds::Nothing,
            records_authors: true,
            about,
            local_views,
            add_flags: T::augment_args,
            with_flags: |matches| T::from_arg_matches(matches).map(T::into_start),
            with_defaults: || mesos_protocol::flags::unsaid::<T>().into_start(),
        }
    }

    const fn with(self, commands: Commands) -> BuiltIn {
        BuiltIn { commands, ..self }
    }

    /// The paths that all local users may read. There is at least one, and only the leader answers it.
    pub(crate) fn local_views(&self) -> Vec<&'static str> {
        (self.local_views)()
    }

    /// The words after `mesos` that run it.
    pub(crate) fn subcommand(&self) -> Vec<&'static str> {
        if self.is_legacy { vec![self.name] } else { vec!["start", self.name] }
    }
}

impl PartialEq for BuiltIn {
    fn eq(&self, other: &BuiltIn) -> bool {
        self.name == other.name
    }
}

impl Eq for BuiltIn {}

impl fmt::Debug for BuiltIn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

pub(crate) fn named(name: &str) -> Option<&'static BuiltIn> {
    BUILT_IN.iter().find(|framework| framework.name == name)
}

pub(crate) fn legacy_named(name: &str) -> Option<&'static BuiltIn> {
    named(name).filter(|framework| framework.is_legacy)
}

pub(crate) fn names() -> impl Iterator<Item = &'static str> {
    BUILT_IN.iter().map(|framework| framework.name)
}

/// Each framework's name, with what it adds to the command line.
pub(crate) fn all_commands() -> impl Iterator<Item = (&'static str, Commands)> {
    BUILT_IN.iter().map(|framework| (framework.name, framework.commands)).chain(WITHOUT_SCHEDULER.iter().copied())
}

/// Whether `mesos local --with` can run the framework.
pub(crate) fn runs_locally(name: &str) -> bool {
    named(name).is_some_and(|framework| framework.local_needs != LocalNeeds::OtherSystem)
}

fn own_command(name: &str) -> Option<String> {
    let (_, commands) = all_commands().find(|(known, _)| *known == name)?;
    let words = if legacy_named(name).is_some() { name } else { commands.start? };
    Some(format!("mesos {words}"))
}

/// Parses the name of a built-in framework. Its error lists the names, and the nearest one.
pub(crate) fn name_parser() -> impl TypedValueParser<Value = &'static BuiltIn> {
    PossibleValuesParser::new(names()).try_map(|name| named(&name).ok_or("there is no such framework"))
}

/// The one of `known` that `name` is probably a misspelling of.
pub(crate) fn nearest(name: &str, known: impl Iterator<Item = &'static str>) -> Option<String> {
    let error = PossibleValuesParser::new(known).parse_ref(&Command::new("mesos"), None, OsStr::new(name)).err()?;
    error.get(ContextKind::SuggestedValue).map(ToString::to_string)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_follows_the_table() {
        assert_eq!(own_command("chronos").unwrap(), "mesos chronos");
        assert_eq!(own_command("events").unwrap(), "mesos events api");
        assert_eq!(own_command("batch"), None);
        for framework in BUILT_IN {
            assert_eq!(runs_locally(framework.name), framework.name != "kubernetes", "{framework:?}");
        }
    }
}
