//! Which flags can come from environment variables.
//!
//! A variable outlives the command for which it was exported, and many commands have a flag of the same name. So none selects
//! what a command acts on, and none gives consent. A new flag has no variable until it is listed here.

use std::ffi::OsStr;

use clap::{Arg, ArgMatches, Command, Error, error::ErrorKind};

pub(crate) const DRY_RUN: &str = "MESOS_DRY_RUN";

/// These commands run daemons, and all their flags are settings. So are those of the legacy framework commands.
const DAEMONS: [&str; 10] =
    ["master", "agent", "local", "start", "config", "lb", "dns", "events api", "events backend", "kubernetes node"];

/// The flags of these commands describe something new, except for those in [`NEVER`].
const CREATORS: [&str; 9] =
    ["run", "execute", "batch submit", "sbatch", "mpi", "new", "cluster init", "cluster join", "cluster token"];

/// Flags that select something that exists, or give consent.
const NEVER: [&str; 5] = ["like", "yes", "destroy-data", "force", "new-cluster"];

/// The flags that have a variable in any other command.
const SETTINGS: [&str; 5] = [
    // Where the cluster and its schedulers are
    "master context config-root work-dir batch chronos events marathon myriad services stack",
    // How to log in
    "cluster-key insecure join-token credential fingerprint password-file current-password-file",
    // What new tasks and tokens get
    "role user cpus mem disk time-limit set unset build ttl lifetime",
    // How careful to be, and how long to wait
    "dry-run strict graceful keep-data wait detach timeout stall-timeout min-uptime max-failures deadline max-grace-period",
    // How to print
    "json csv plain sort by verbose watch check follow no-follow lines both stdout stderr interactive tty",
];

/// In these commands, `--role` selects grants or records.
const ROLE_SELECTORS: [&str; 5] = ["auth", "grant", "revoke", "usage", "user"];

/// The last words of the commands that change nothing. Some of them are groups, which list without a further word.
const READERS: [&str; 4] = [
    "agents cat complete-names completion connections deadletters doctor exits frameworks journal logs mailbox partitions",
    "ps resolve roles state status tail tasks top trace tree usage version",
    "drain maintenance masters quota reserve volumes weights",
    "can-i config credentials describe endpoints export follow history list namespaces plan schema search show tokens wait whoami",
];

/// The words of the command that a line runs, and its arguments.
pub(crate) fn innermost(mut matches: &ArgMatches) -> (String, &ArgMatches) {
    let mut words = Vec::new();
    while let Some((word, below)) = matches.subcommand() {
        words.push(word);
        matches = below;
    }
    (words.join(" "), matches)
}

fn is_below(path: &str, ancestor: &str) -> bool {
    path.strip_prefix(ancestor).is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
}

fn is_daemon(path: &str) -> bool {
    DAEMONS.iter().any(|daemon| is_below(path, daemon)) || crate::frameworks::legacy_named(path).is_some()
}

/// Whether the flags of a command describe something, instead of selecting it.
pub(crate) fn has_only_settings(path: &str) -> bool {
    is_daemon(path) || CREATORS.iter().any(|creator| is_below(path, creator))
}

/// A user who has exported [`DRY_RUN`] expects no change, so a command without a dry run is refused unless it only reads.
pub(crate) fn check_dry_run(root: &ArgMatches, value: Option<&OsStr>) -> Result<(), Error> {
    if value.is_none_or(|value| ["", "0", "false"].iter().any(|off| value.eq_ignore_ascii_case(off))) {
        return Ok(());
    }
    let (path, matches) = innermost(root);
    let verb = path.rsplit(' ').next().unwrap_or_default();
    let only_reads = is_below(&path, "why") || READERS.iter().flat_map(|words| words.split(' ')).any(|word| word == verb);
    if only_reads || is_daemon(&path) || matches.ids().any(|id| id == "dry_run") {
        return Ok(());
    }
    let message = format!("nothing was changed, because {DRY_RUN} is set and `mesos {path}` has no dry run; unset it\n");
    Err(Error::raw(ErrorKind::ArgumentConflict, message))
}

/// Removes the variables that the commands below `root` must not read. With `only`, it does so for that command alone.
pub(crate) fn restrict(root: Command, only: Option<&str>) -> Command {
    root.mut_subcommands(|command| {
        let name = command.get_name().to_owned();
        if only.is_none_or(|only| only == name) { restrict_at(command, &name) } else { command }
    })
}

fn restrict_at(command: Command, path: &str) -> Command {
    if DAEMONS.contains(&path) || crate::frameworks::legacy_named(path).is_some() {
        return command;
    }
    let command = command.mut_args(|flag| if has_variable(path, &flag) { flag } else { flag.env(None) });
    command.mut_subcommands(|below| {
        let path = format!("{path} {}", below.get_name());
        restrict_at(below, &path)
    })
}

fn has_variable(path: &str, flag: &Arg) -> bool {
    // The only variables of positional arguments are the cluster's address and its key.
    let Some(name) = flag.get_long().map(|name| name.replace('_', "-")) else { return true };
    if CREATORS.iter().any(|creator| is_below(path, creator)) {
        return !NEVER.contains(&name.as_str());
    }
    if name == "role" && ROLE_SELECTORS.iter().any(|selector| is_below(path, selector)) {
        return false;
    }
    SETTINGS.iter().flat_map(|names| names.split(' ')).any(|setting| setting == name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args;

    fn find<'a>(root: &'a Command, path: &str) -> &'a Command {
        path.split(' ').try_fold(root, Command::find_subcommand).unwrap_or_else(|| panic!("there is no command {path}"))
    }

    /// The flags of a command, and of those below it.
    fn flags(command: &Command) -> Vec<&Arg> {
        let own = command.get_arguments().filter(|flag| flag.get_long().is_some());
        own.chain(command.get_subcommands().flat_map(flags)).collect()
    }

    #[test]
    fn every_flag_of_a_daemon_has_a_variable() {
        let root = args::command();
        for path in DAEMONS.into_iter().chain(["marathon", "chronos"]) {
            for flag in flags(find(&root, path)) {
                let is_setting = !mesos_daemon::spelling::NO_SETTINGS.contains(&flag.get_long().unwrap());
                assert_eq!(flag.get_env().is_some(), is_setting, "--{} of {path}", flag.get_id());
            }
        }
    }

    #[test]
    fn dry_run_variable_allows_no_change() {
        let root = args::command();
        let is_refused = |line: &str, value: &str| {
            let matches = root.clone().try_get_matches_from(["mesos"].into_iter().chain(line.split(' '))).unwrap();
            check_dry_run(&matches, Some(OsStr::new(value))).is_err()
        };
        for line in ["scale web 2", "remove web", "app volumes destroy db", "drain start db-7", "secret remove a/b"] {
            assert!(is_refused(line, "1") && !is_refused(line, "false"), "{line}");
        }
        for line in ["deploy web.yaml --dry-run", "status web", "app volumes", "drain", "secret list", "local"] {
            assert!(!is_refused(line, "true"), "{line}");
        }
    }

    #[test]
    fn no_variable_gives_consent() {
        for flag in flags(&args::command()) {
            let name = flag.get_long().unwrap().replace('_', "-");
            assert!(!["yes", "destroy-data", "force"].contains(&name.as_str()) || flag.get_env().is_none(), "{flag:?}");
        }
    }

    #[test]
    fn no_variable_selects_what_is_changed() {
        let root = args::command();
        let has_variable = |path: &str, name: &str| {
            let flag = find(&root, path).get_arguments().find(|flag| flag.get_long() == Some(name));
            flag.unwrap_or_else(|| panic!("{path} has no --{name}")).get_env().is_some()
        };
        for (path, name) in
            [("deploy", "name"), ("run", "like"), ("keys drop", "all"), ("rollback", "to"), ("revoke", "role")]
        {
            assert!(!has_variable(path, name), "--{name} of {path}");
        }
        for (path, name) in [("deploy", "master"), ("deploy", "role"), ("run", "name"), ("batch submit", "env")] {
            assert!(has_variable(path, name), "--{name} of {path}");
        }
    }
}
