//! A framework's command-line flags and environment variables.

use std::{net::SocketAddr, time::Duration};

use clap::{Arg, Args, Command};
use mesos_protocol::{framework::FrameworkInfo, roles::Role, units::parse_duration};

/// A framework's command-line flags. They override the [`FrameworkInfo`] in its code.
#[derive(Args, Clone, Debug, Default, PartialEq, Eq)]
pub struct Flags {
    /// The masters, separated by commas, or any one of them [default port: 5050].
    #[arg(long, env = "MESOS_MASTER", value_name = "HOST:PORT")]
    pub master: String,
    /// Display name of the framework [default: set by the program].
    #[arg(long, env = "MESOS_NAME")]
    pub name: Option<String>,
    /// Roles to receive offers for, separated by commas [default: set by the program, or *].
    #[arg(long, env = "MESOS_ROLE", value_name = "ROLE", value_delimiter = ',')]
    pub role: Vec<Role>,
    /// User that tasks run as [default: the current user].
    #[arg(long, env = "MESOS_USER")]
    pub user: Option<String>,
    /// The framework's principal.
    #[arg(long, env = "MESOS_PRINCIPAL")]
    pub principal: Option<String>,
    /// How long tasks keep running while the framework is disconnected [default: set by the program, or 0secs].
    #[arg(long = "failover_timeout", env = "MESOS_FAILOVER_TIMEOUT", value_name = "DURATION", value_parser = parse_duration)]
    pub failover_timeout: Option<Duration>,
    /// Mistakes for tests to find.
    #[arg(skip)]
    #[doc(hidden)]
    pub planted: Planted,
}

/// Faults that tests inject to verify that they detect them. No flag or environment variable sets them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Planted {
    /// Delivers duplicate status updates.
    pub shows_copies: bool,
}

impl Flags {
    /// Default flags with this master list.
    pub fn of_master(master: impl Into<String>) -> Flags {
        Flags { master: master.into(), ..Flags::default() }
    }

    /// Overrides fields of `info` with the operator's flags.
    pub(crate) fn complete(&self, mut info: FrameworkInfo) -> FrameworkInfo {
        if let Some(name) = &self.name {
            info.name.clone_from(name);
        }
        if let Some(user) = &self.user {
            info.user.clone_from(user);
        }
        if let Some(timeout) = self.failover_timeout {
            info.failover_timeout = timeout;
        }
        info.principal = self.principal.clone().or(info.principal);
        match self.role.as_slice() {
            [] => info,
            [role] => info.role(role.clone()),
            roles => info.roles(roles.iter().cloned()),
        }
    }
}

/// Resolves a comma-separated list of `host` or `host:port`, skipping unknown hosts. The default port is 5050.
///
/// # Errors
/// The list is empty or malformed, or none of its hosts resolves.
pub fn masters(text: &str) -> Result<Vec<SocketAddr>, String> {
    mesos_node::masters(text)
}

/// Makes `-` and `_` interchangeable in the long flags of a command and its subcommands.
pub fn same_dashes(command: Command) -> Command {
    command.mut_args(with_both_spellings).mut_subcommands(same_dashes)
}

/// Like [`same_dashes`], for one flag.
pub fn with_both_spellings(flag: Arg) -> Arg {
    let names = flag.get_long().into_iter().chain(flag.get_all_aliases().unwrap_or_default());
    let spelled = names.flat_map(|name| [name.replace('_', "-"), name.replace('-', "_")]);
    let own = flag.get_long().map(str::to_owned);
    let mut aliases: Vec<String> = spelled.filter(|spelling| Some(spelling) != own.as_ref()).collect();
    aliases.sort();
    aliases.dedup();
    flag.aliases(aliases)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn masters_are_hosts_with_or_without_a_port() {
        let read = |text: &str| masters(text).unwrap().iter().map(ToString::to_string).collect::<Vec<_>>();
        assert_eq!(read("127.0.0.1"), ["127.0.0.1:5050"]);
        assert_eq!(read("10.0.0.1:1, 10.0.0.2"), ["10.0.0.1:1", "10.0.0.2:5050"]);
        assert_eq!(read("[::1]:7"), ["[::1]:7"]);
        assert_eq!(read("::1"), ["[::1]:5050"]);
        assert!(masters("").unwrap_err().contains("no master is named"));
        assert!(masters("localhost:http").unwrap_err().contains("is not a port"));
        assert!(masters("zk://h:2181").unwrap_err().contains("the path is missing"));
        assert!(masters("localhost:99999").unwrap_err().contains("is not a port"));
    }

    #[test]
    fn dashes_and_underscores_in_flags_are_the_same() {
        let flag = |name: &'static str| Arg::new(name).long(name).global(true);
        let below = Command::new("below").arg(flag("max_agent_ping_timeouts").alias("max_slave_ping_timeouts"));
        let command = same_dashes(Command::new("x").arg(flag("log-level")).subcommand(below));
        let read = |words: &[&str]| {
            let matches = command.clone().try_get_matches_from(words).unwrap();
            let below = matches.subcommand_matches("below").unwrap();
            let value = |name: &str| below.get_one::<String>(name).cloned();
            (value("log-level"), value("max_agent_ping_timeouts"))
        };
        let both = (Some("x-y_z".to_owned()), Some("3".to_owned()));
        assert_eq!(read(&["x", "--log_level", "x-y_z", "below", "--max-agent-ping-timeouts=3"]), both);
        assert_eq!(read(&["x", "below", "--log-level=x-y_z", "--max-slave-ping-timeouts", "3"]), both);
        assert_eq!(read(&["x", "below", "--log-level=x-y_z", "--max_slave_ping_timeouts", "3"]), both);
    }

    #[test]
    fn what_the_operator_says_of_a_framework_counts() {
        let info = FrameworkInfo::named("hello").failover_timeout(Duration::from_secs(7));
        let flags = Flags::of_master("a");
        assert_eq!(flags.complete(info.clone()), info);
        let role = |text| Role::new(text).unwrap();
        let flags = Flags {
            name: Some("other".into()),
            user: Some("ann".into()),
            role: vec![role("eng"), role("ops")],
            failover_timeout: Some(Duration::ZERO),
            ..flags
        };
        let said = flags.complete(info);
        assert_eq!((said.name.as_str(), said.user.as_str(), said.failover_timeout), ("other", "ann", Duration::ZERO));
        assert_eq!(said.roles, [role("eng"), role("ops")]);
    }
}
