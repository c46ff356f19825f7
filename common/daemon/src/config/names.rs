//! Maps every spelling of a name to its flag.

use std::any::TypeId;

use clap::{Arg, Command};

use super::{
    Rules,
    unsupported::{self, Group},
};
use crate::spelling;

/// Names from older Mesos releases. In addition, `slave` stands for `agent` everywhere.
pub const RENAMED: [(&str, &str); 6] = [
    ("authenticate", "authenticate_frameworks"),
    ("authenticate_http", "authenticate_http_readwrite"),
    ("credentials", "http_credentials"),
    ("docker_sandbox_directory", "sandbox_directory"),
    ("docker_sock", "docker_socket"),
    ("user_sorter", "role_sorter"),
];

/// `MESOS_*` variables that an agent sets for its tasks, or that frameworks read.
const OTHER_VARIABLES: &str = "agent_endpoint agent_id agent_pid allocation_role checkpoint container_id directory executor_id \
    failover_timeout framework_id native_java_library native_library principal sandbox subscription_backoff_max";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Daemon {
    Master,
    Agent,
    /// `mesos local`, which is both.
    Local,
    /// A framework, with its name.
    Framework(&'static str),
    /// `mesos lb`.
    Balancer,
}

/// What a name refers to.
#[derive(Clone, Copy)]
pub enum Target<'a> {
    Flag(&'a Arg),
    Unsupported(&'static str, &'static Group),
}

impl<'a> Target<'a> {
    pub fn name(self) -> &'a str {
        match self {
            Target::Flag(flag) => flag.get_long().unwrap_or_default(),
            Target::Unsupported(name, _) => name,
        }
    }

    pub fn is_boolean(self) -> bool {
        matches!(self, Target::Flag(flag) if flag.get_value_parser().type_id() == TypeId::of::<bool>())
    }
}

/// The flags of the selected subcommand.
pub struct Scope<'a> {
    root: &'a Command,
    command: &'a Command,
    /// The subcommands from the root to `command`.
    path: Vec<&'a str>,
    globals: Vec<&'a Arg>,
    rules: Rules,
    pub(super) daemon: Option<Daemon>,
}

impl<'a> Scope<'a> {
    pub fn new(root: &'a Command, rules: Rules) -> Scope<'a> {
        Scope { root, command: root, path: Vec::new(), globals: Vec::new(), rules, daemon: (rules.daemon_at)(&[]) }
    }

    /// Descends into the subcommand `word`, if there is one.
    pub fn enter(&mut self, word: &str) -> bool {
        let Some(below) = self.command.find_subcommand(word) else { return false };
        self.globals.extend(self.command.get_arguments().filter(|flag| flag.is_global_set()));
        self.command = below;
        self.path.push(below.get_name());
        self.daemon = (self.rules.daemon_at)(&self.path);
        true
    }

    pub(super) fn path(&self) -> impl Iterator<Item = &'a str> {
        self.path.iter().copied()
    }

    /// The number of the positional argument, from 0, with which the words stop being this command's.
    pub(super) fn trailing_position(&self) -> Option<usize> {
        if self.command.is_allow_external_subcommands_set() {
            return Some(0);
        }
        self.command.get_positionals().position(Arg::is_trailing_var_arg_set)
    }

    /// The flags that `daemon` recognises, but does not implement.
    pub fn unsupported(&self, daemon: Daemon) -> impl Iterator<Item = &'static Group> {
        // The load balancer's own node serves no HTTPS.
        let tls = if daemon == Daemon::Balancer { &[] } else { unsupported::TLS };
        (self.rules.unsupported)(daemon).into_iter().chain(tls)
    }

    pub(super) fn find_unsupported(&self, daemon: Daemon, name: &str) -> Option<(&'static str, &'static Group)> {
        self.unsupported(daemon).find_map(|group| Some((group.find(name)?, group)))
    }

    pub(super) fn framework(&self) -> Option<&'static str> {
        if let Some(Daemon::Framework(name)) = self.daemon { Some(name) } else { None }
    }

    /// The flag name in a variable such as `MARATHON_HTTP_PORT`.
    pub(super) fn own_variable(&self, variable: &str) -> Option<String> {
        Some(variable.strip_prefix(&spelling::framework_prefix(self.framework()?))?.strip_prefix('_')?.to_lowercase())
    }

    pub(super) fn is_run(&self) -> bool {
        self.command.get_name() == "run"
    }

    pub fn flags(&self) -> impl Iterator<Item = &'a Arg> {
        self.command.get_arguments().chain(self.globals.iter().copied()).filter(|flag| flag.get_long().is_some())
    }

    /// The target of a name, and whether the name negates it with `no-`. Defined flags win over unsupported ones.
    pub fn find(&self, name: &str) -> Option<(Target<'a>, bool)> {
        let exact = |name: &str| {
            let name = canonical(name);
            let defined = self.flags().find(|flag| is_named(flag, &name)).map(Target::Flag);
            defined
                .or_else(|| self.find_unsupported(self.daemon?, &name).map(|(name, group)| Target::Unsupported(name, group)))
        };
        exact(name).map(|target| (target, false)).or_else(|| {
            let negated = name.strip_prefix("no").or_else(|| self.framework().and(name.strip_prefix("disable")))?;
            let target = exact(negated.strip_prefix(['-', '_'])?)?;
            (target.is_boolean() || matches!(target, Target::Unsupported(..))).then_some((target, true))
        })
    }

    /// The flag name that a variable spells, or `None` if the variable is not meant for this command.
    pub(super) fn flag_of_variable(&self, variable: &str) -> Option<String> {
        if let Some(flag) = self.flags().find(|flag| flag.get_env().is_some_and(|own| own == variable)) {
            return flag.get_long().map(str::to_owned);
        }
        if variable.starts_with("LIBPROCESS_SSL_") {
            return Some(variable.to_lowercase());
        }
        if variable == "SSL_ENABLED" && matches!(self.daemon, Some(Daemon::Master | Daemon::Agent)) {
            return Some("ssl_enabled".to_owned());
        }
        if self.framework().is_some() {
            // Tasks get `MARATHON_APP_*`, `CHRONOS_JOB_*` and `CHRONOS_RESOURCE_*`, and a framework may run as a task.
            let is_for_tasks = |name: &str| ["app_", "job_", "resource_"].iter().any(|prefix| name.starts_with(prefix));
            return self.own_variable(variable).filter(|name| self.find(name).is_some() || !is_for_tasks(name));
        }
        let name = variable.strip_prefix("MESOS_")?.to_lowercase();
        // A flag that declares an unusual variable does not read the usual one.
        let opted_out = matches!(self.find(&name), Some((Target::Flag(flag), _))
            if flag.get_env().is_none_or(|own| *own != *spelling::variable(flag.get_long().unwrap_or_default())));
        (!opted_out).then_some(name)
    }

    /// Whether another command or program reads the variable of this name.
    pub(super) fn is_used_elsewhere(&self, name: &str) -> bool {
        fn defines(command: &Command, name: &str) -> bool {
            command.get_arguments().any(|flag| is_named(flag, name))
                || command.get_subcommands().any(|below| defines(below, name))
        }
        let name = canonical(name);
        defines(self.root, &name)
            || self.find_unsupported(Daemon::Local, &name).is_some()
            || OTHER_VARIABLES.split(' ').any(|other| other == name)
    }
}

pub(super) fn canonical(name: &str) -> String {
    let name = name.replace('-', "_").replace("slave", "agent");
    RENAMED.iter().find(|(old, _)| *old == name).map_or(name, |(_, new)| (*new).to_owned())
}

fn is_named(flag: &Arg, name: &str) -> bool {
    flag.get_long().into_iter().chain(flag.get_all_aliases().unwrap_or_default()).any(|own| canonical(own) == name)
}
