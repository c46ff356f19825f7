//! Mesos conventions for flag definitions: each flag has an environment variable, and booleans accept `0` and `1`.

use std::any::TypeId;

use clap::{Arg, ArgAction, Command, builder::BoolishValueParser};

/// Flags that are no settings.
pub const NO_SETTINGS: [&str; 2] = ["help", "version"];

/// The directory of the load balancer's settings, relative to `/etc`.
pub const BALANCER_DIRECTORY: &str = "mesos-lb";

/// Applies the conventions to a command's own flags. A flag without a variable gets `PREFIX_NAME`.
pub fn with_variables(command: Command, prefix: &str) -> Command {
    command.mut_args(|flag| with_variable(with_booleans(flag), prefix).hide_env_values(true))
}

/// The start of a framework's variables, such as `BATCH` in `BATCH_PORT`.
pub fn framework_prefix(name: &str) -> String {
    name.replace('-', "_").to_uppercase()
}

/// The directory of a framework's settings, relative to `/etc`.
pub fn framework_directory(name: &str) -> String {
    // `/etc/services` is the system's list of ports.
    if name == "services" { "mesos-services/conf".to_owned() } else { format!("{name}/conf") }
}

fn with_variable(flag: Arg, prefix: &str) -> Arg {
    match flag.get_long() {
        Some(name) if flag.get_env().is_none() && !NO_SETTINGS.contains(&name) => {
            let variable = variable(name).replacen("MESOS", prefix, 1);
            flag.env(variable)
        }
        _ => flag,
    }
}

fn with_booleans(flag: Arg) -> Arg {
    if flag.get_value_parser().type_id() != TypeId::of::<bool>()
        || flag.get_long().is_none_or(|name| NO_SETTINGS.contains(&name))
    {
        return flag;
    }
    let takes_value = matches!(flag.get_action(), ArgAction::Set);
    let flag = flag.value_parser(BoolishValueParser::new());
    // Otherwise it would take the next word, which may be the command to run.
    if takes_value { flag.require_equals(true) } else { flag }
}

/// The environment variable of a flag.
pub fn variable(flag: &str) -> String {
    format!("MESOS_{}", flag.replace('-', "_").to_uppercase())
}
