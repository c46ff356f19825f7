//! The flags with which `mesos local` adds frameworks: `--with`, and `--NAME_port` for each.

use clap::{
    Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, builder::PossibleValue, error::ErrorKind,
    parser::ValueSource, value_parser,
};

use crate::frameworks::{self, BUILT_IN, BuiltIn, runs_locally};

/// The value of `--with` that stands for every framework that can run locally.
const ALL: &str = "all";

#[derive(Debug)]
pub(crate) struct FrameworkFlags {
    /// The frameworks to run, each with its port.
    pub(super) ports: Vec<(&'static BuiltIn, u16)>,
}

fn port_flag(framework: &BuiltIn) -> String {
    format!("{}_port", framework.name)
}

impl Args for FrameworkFlags {
    fn augment_args(command: Command) -> Command {
        // The others are accepted, so that their own errors can say what they need.
        let names = frameworks::names().map(|name| PossibleValue::new(name).hide(!runs_locally(name)));
        let with = Arg::new("with")
            .long("with")
            .env("MESOS_LOCAL_WITH")
            .help("Also run these frameworks, separated by commas")
            .value_name("NAME")
            .value_delimiter(',')
            .value_parser(Vec::from_iter(names.chain([ALL.into()])))
            .action(ArgAction::Append);
        let mut command = command.arg(with);
        for framework in BUILT_IN {
            let name = framework.name;
            if framework.is_legacy {
                let switch = Arg::new(name).long(name).env(format!("MESOS_LOCAL_{}", name.to_uppercase()));
                command = command.arg(switch.help(format!("The same as --with {name}")).action(ArgAction::SetTrue));
            }
            let port = Arg::new(port_flag(framework))
                .long(port_flag(framework))
                .help(format!("The port of {name}; 0 picks a free port"))
                .value_name("PORT")
                .hide(!runs_locally(name))
                .value_parser(value_parser!(u16))
                .default_value(framework.port.to_string());
            command = command.arg(port);
        }
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        FrameworkFlags::augment_args(command)
    }
}

impl FromArgMatches for FrameworkFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let listed = Vec::from_iter(matches.get_many::<String>("with").into_iter().flatten().map(String::as_str));
        let mut ports = Vec::new();
        for framework in BUILT_IN {
            let (name, flag) = (framework.name, port_flag(framework));
            let is_listed = listed.contains(&name) || (listed.contains(&ALL) && runs_locally(name));
            if is_listed || (framework.is_legacy && matches.get_flag(name)) {
                ports.push((framework, matches.get_one(&flag).copied().unwrap_or(framework.port)));
            } else if !framework.is_legacy && matches.value_source(&flag) == Some(ValueSource::CommandLine) {
                let message = format!("--{flag} is set, but {name} does not run; add --with {name}\n");
                return Err(clap::Error::raw(ErrorKind::MissingRequiredArgument, message));
            }
        }
        Ok(FrameworkFlags { ports })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        FrameworkFlags::from_arg_matches(matches).map(|flags| *self = flags)
    }
}
