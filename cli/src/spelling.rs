//! Gives the flags of every command their variable `MESOS_<NAME>`. Those of frameworks have one already, and
//! [`variables`](crate::variables) takes some away again.

use clap::Command;
use mesos_daemon::spelling::{variable, with_variables};

/// A command, and those below it, with the Mesos spellings of its flags.
pub(crate) fn as_in_mesos(command: Command) -> Command {
    with_own_spellings(command).mut_subcommands(as_in_mesos)
}

/// Like [`as_in_mesos`], for the root and one of its subcommands.
pub(crate) fn only_for(root: Command, name: &str) -> Command {
    with_own_spellings(root)
        .mut_subcommands(|command| if command.get_name() == name { as_in_mesos(command) } else { command })
}

fn with_own_spellings(command: Command) -> Command {
    let prefix = match command.get_name() {
        // `MESOS_PORT` and `MESOS_DOMAIN` mean something else.
        name @ ("dns" | "lb") => variable(name),
        _ => "MESOS".to_owned(),
    };
    with_variables(command.mut_args(mesos_driver::with_both_spellings), &prefix)
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use mesos_daemon::spelling::NO_SETTINGS;

    use super::*;
    use crate::args;

    fn line(text: &str) -> Vec<OsString> {
        text.split(' ').map(OsString::from).collect()
    }

    #[test]
    fn no_before_a_name_means_false_up_to_the_end_of_flags() {
        let cli = args::read(line("mesos run --no-switch-user --no_insecure --no-wait -- --no-switch_user")).unwrap();
        let shown = cli.config.values();
        assert_eq!([&shown["switch_user"], &shown["insecure"], &shown["no-wait"]], ["false", "false", "true"]);
        let args::Command::Run(args::RunCommand::Run(run)) = cli.command else { panic!("another command") };
        assert_eq!(run.command, ["--no-switch_user"]);
    }

    #[test]
    fn every_flag_takes_hyphens_and_underscores() {
        let mut commands = vec![args::command()];
        while let Some(command) = commands.pop() {
            commands.extend(command.get_subcommands().cloned());
            for flag in command.get_arguments() {
                let names = Vec::from_iter(flag.get_long().into_iter().chain(flag.get_all_aliases().unwrap_or_default()));
                for spelling in names.iter().flat_map(|name| [name.replace('-', "_"), name.replace('_', "-")]) {
                    assert!(names.contains(&spelling.as_str()), "--{spelling} of {}", command.get_name());
                }
            }
        }
    }

    #[test]
    fn yes_and_no_are_spelled_as_in_mesos() {
        let switches = |flag: &str| {
            let read = args::read(line(&format!("mesos agent --master=h:1 --work_dir=/a {flag}")));
            let args::Command::Agent(agent) = read.unwrap().command else { panic!("another command") };
            agent.agent.flags.switch_user
        };
        for yes in ["--switch_user", "--switch-user=true", "--switch_user=1"] {
            assert!(switches(yes), "{yes}");
        }
        for no in ["--no-switch_user", "--no-switch-user", "--switch_user=0", "--switch_user=false"] {
            assert!(!switches(no), "{no}");
        }
        assert!(args::read(line("mesos agent --master=h:1 --work_dir=/a --switch_user=perhaps")).is_err());
    }

    #[test]
    fn every_flag_has_a_prefixed_variable_a_help_and_a_name_for_its_value() {
        fn check(command: &Command) {
            for flag in
                command.get_arguments().filter(|flag| flag.get_long().is_some_and(|name| !NO_SETTINGS.contains(&name)))
            {
                let (name, of) = (flag.get_id(), command.get_name());
                let variable = flag.get_env().and_then(|name| name.to_str()).unwrap_or_default();
                let is_own = (crate::frameworks::named(of).is_some() || of == "sbatch")
                    && [of.to_uppercase().as_str(), "MESOSPHERE"].iter().any(|own| variable.starts_with(own));
                assert!(is_own || variable.is_empty() || variable.starts_with("MESOS_"), "{variable} of {of} has no prefix");
                assert!(flag.get_help().is_some_and(|help| help.to_string().len() > 10), "--{name} of {of} has no help");
                let default = flag.get_default_values().first().and_then(|value| value.to_str()).unwrap_or_default();
                let takes_time = ["ns", "us", "ms", "secs", "mins", "hrs"]
                    .iter()
                    .any(|unit| default.strip_suffix(unit).is_some_and(|number| number.parse::<f64>().is_ok()));
                let value = flag.get_value_names().and_then(<[_]>::first).map(|name| name.as_str()).unwrap_or_default();
                assert!(!takes_time || value == "DURATION", "--{name} of {of} is a duration and does not say so");
            }
            for subcommand in command.get_subcommands() {
                check(subcommand);
            }
        }
        check(&args::command());
    }
}
