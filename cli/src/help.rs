//! The layout of `mesos help --all`, which groups the commands, and of `mesos --help` and every `-h`, which fit one screen.

use clap::{Arg, Args, Command, Subcommand};

use crate::{
    frameworks::{LegacyCommand, MainCommand},
    remote::RemoteFlags,
    table,
};

/// Every visible command is in one group. [`expand`] replaces the words in capitals.
const GROUPS: [(&str, &str); 10] = [
    ("Run work", "run deploy ADDED"),
    ("Workloads", "list status tasks logs exec kill why agents frameworks framework"),
    ("Change workloads", "scale restart rollback stop remove"),
    ("Daemons", "local master agent start LEGACY lb dns"),
    ("Cluster", "cluster masters registry doctor config drain maintenance"),
    ("Resources", "roles usage quota weights reserve volumes"),
    ("Access", "login logout context user grant revoke auth secret"),
    ("Actors", "call keys tree top mailbox state trace exits connections deadletters actor partitions journal"),
    ("From Apache Mesos", "execute resolve ps cat tail"),
    ("Other", "new completion version"),
];

/// With the lines around them, these fill a screen of 24.
const MAX_ROWS: usize = 15;
/// The same for subcommands, which leave no room for an example. Of a longer list, the last ones share a row.
const MAX_SUBCOMMANDS: usize = 18;

/// What `mesos --help` describes, in the order in which a new user needs it.
const COMMON: &str = "local run deploy list status why logs exec login";

const OTHERS: &str = "\
Change:   scale, restart, rollback, stop, remove
Cluster:  agents, tasks, cluster, doctor, drain, user, secret
Actors:   tree, top, mailbox, trace

Example:  mesos local --with all
`mesos COMMAND --help` describes a command, and `mesos help --all` lists all.
";

/// The commands with these names. `ADDED` stands for those that frameworks add, and `LEGACY` for those that run one.
fn expand<'a>(root: &'a Command, names: &'a str) -> impl Iterator<Item = &'a Command> {
    names.split(' ').flat_map(move |word| {
        root.get_subcommands().filter(move |command| match word {
            "ADDED" => MainCommand::has_subcommand(command.get_name()),
            "LEGACY" => LegacyCommand::has_subcommand(command.get_name()),
            _ => command.get_name() == word,
        })
    })
}

fn rows(root: &Command, names: &str) -> String {
    let mut text = String::new();
    for command in expand(root, names) {
        text += &format!("  {:13}{}\n", command.get_name(), command.get_about().unwrap_or_default());
    }
    text
}

/// Lists the common commands.
pub(crate) fn common(root: Command) -> Command {
    let text = rows(&root, COMMON);
    let kinds = expand(&root, "ADDED").map(|command| command.get_visible_aliases().next().unwrap_or(command.get_name()));
    let lines = Vec::from_iter(Vec::from_iter(kinds).chunks(7).map(|line| line.join(", ")));
    let kinds = lines.join(",\n          ");
    root.help_template(format!("{{about}}\n\nUsage: {{usage}}\n\n{text}\nBy kind:  {kinds}\n{OTHERS}"))
}

/// Lists the commands by group.
pub(crate) fn grouped(root: Command) -> Command {
    let mut text = String::new();
    for (title, names) in GROUPS {
        text += &format!("{title}:\n{}\n", rows(&root, names));
    }
    root.help_template(format!("{{about}}\n\nUsage: {{usage}}\n\n{text}Options:\n{{options}}{{after-help}}"))
}

/// Replaces the help of all commands with a summary.
pub(crate) fn short(root: Command) -> Command {
    let connection = RemoteFlags::augment_args(Command::new(""));
    let rows = GROUPS.map(|(title, names)| {
        let names = Vec::from_iter(expand(&root, names).map(Command::get_name));
        format!("  {title:19}{}", names.join(" "))
    });
    let footer = "`mesos help --all` describes the commands, and `mesos COMMAND -h` one of them.";
    with_summary(root, &rows, footer).mut_subcommands(|command| summarise(command, &connection))
}

fn with_summary(command: Command, rows: &[String], footer: &str) -> Command {
    let text = format!("{}\n\n{footer}", rows.join("\n"));
    command.help_template("{about}\n\nUsage: {usage}{after-help}").after_help(text.trim_start_matches('\n').to_owned())
}

/// Shows the subcommands, the arguments, the flags of the examples, and further flags while there is space.
fn summarise(command: Command, connection: &Command) -> Command {
    let examples = command.get_after_help().map(ToString::to_string).unwrap_or_default();
    let rank = |flag: &&Arg| match flag.get_long() {
        None => 0,
        Some(name) if flag.is_required_set() || examples.split([' ', '=', '\n']).any(|word| word == format!("--{name}")) => {
            1
        }
        Some(_) if connection.get_arguments().any(|other| other.get_id() == flag.get_id()) => 3,
        Some(_) => 2,
    };
    let mut flags = Vec::from_iter(command.get_arguments().filter(|flag| !flag.is_hide_set()));
    flags.sort_by_key(rank);
    let subcommands = command.get_subcommands().filter(|below| !below.is_hide_set());
    let mut entries = Vec::from_iter(subcommands.map(|below| (below.get_name().to_owned(), below.get_about())));
    let others = if entries.len() > MAX_SUBCOMMANDS { entries.split_off(MAX_SUBCOMMANDS - 1) } else { Vec::new() };
    let free = MAX_ROWS.saturating_sub(entries.len());
    entries.extend(flags.into_iter().take(free).map(|flag| (syntax(flag), flag.get_help())));

    let column = entries.iter().map(|(name, _)| name.len()).max().unwrap_or(0).min(28);
    let width = table::terminal_size().map_or(100, |(columns, _)| columns);
    let mut rows = Vec::from_iter(entries.iter().map(|(name, help)| {
        let help = help.map(ToString::to_string).unwrap_or_default();
        let sentence = help.split(". ").next().unwrap_or_default();
        table::shorten(&format!("  {name:column$}  {sentence}"), width)
    }));
    if !others.is_empty() {
        rows.push(format!("  {}", Vec::from_iter(others.into_iter().map(|(name, _)| name)).join(", ")));
    }
    let example = examples.lines().find(|line| line.starts_with("  ") && line.contains("mesos ") && !line.ends_with('\\'));
    let example = example.map(|line| format!("Example: {}\n", line.trim())).unwrap_or_default();
    let footer = format!("{example}--help shows all flags, with their defaults.");
    with_summary(command, &rows, &footer).mut_subcommands(|below| summarise(below, connection))
}

fn syntax(flag: &Arg) -> String {
    let value = flag.get_value_names().and_then(<[_]>::first).map_or("", |name| name.as_str());
    let short = flag.get_short().map(|letter| format!("-{letter}, ")).unwrap_or_default();
    match flag.get_long() {
        None => value.to_owned(),
        Some(name) if flag.get_action().takes_values() => format!("{short}--{name}={value}"),
        Some(name) => format!("{short}--{name}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args;

    #[test]
    fn every_command_is_in_one_group() {
        let root = args::command();
        let mut visible = Vec::from_iter(root.get_subcommands().filter(|each| !each.is_hide_set()).map(Command::get_name));
        let mut listed = Vec::from_iter(GROUPS.iter().flat_map(|(_, names)| expand(&root, names)).map(Command::get_name));
        visible.sort_unstable();
        listed.sort_unstable();
        assert_eq!(visible, listed);
    }

    #[test]
    fn main_help_fits_one_screen_and_all_has_the_rest() {
        let help = |line: &str| args::read(line.split(' ').map(Into::into).collect()).unwrap_err().to_string();
        let common = help("mesos --help");
        assert!(common.lines().count() < 24 && common.lines().all(|line| line.len() <= 80), "{common}");
        let all = help("mesos help --all");
        let root = args::command();
        for name in GROUPS.iter().flat_map(|(_, names)| expand(&root, names)).map(Command::get_name) {
            assert!(all.contains(&format!("\n  {name} ")), "{name}: {all}");
        }
    }

    #[test]
    fn every_short_help_fits_one_screen() {
        let mut commands = vec![short(args::command())];
        while let Some(mut command) = commands.pop() {
            commands.extend(command.get_subcommands().cloned());
            let help = command.render_help().to_string();
            assert!(help.lines().count() <= 24, "{help}");
        }
    }
}
