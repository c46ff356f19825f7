//! Generates `docs/configuration.md` from the flag definitions.

use clap::{Arg, Command};
use mesos_daemon::config::{
    Daemon, RENAMED, Scope, Target,
    unsupported::{self, Policy},
};

pub(crate) fn markdown(root: &Command) -> String {
    let [master, agent] = ["master", "agent"].map(|name| {
        let mut scope = Scope::new(root, super::RULES);
        scope.enter(name);
        scope
    });
    let (of_master, of_agent) = (flag_rows(&master), flag_rows(&agent));
    let flags = "| Flag | Default | Description |\n|---|---|---|";
    let unsupported = "| Flags | Accepted values | Reason |\n|---|---|---|";
    let renamed: Vec<_> = RENAMED.iter().map(|(old, new)| format!("| `{old}` | `{new}` |")).collect();
    [
        include_str!("reference.md").trim_end().to_owned(),
        format!("## Flags\n\n{}", sections(flags, &of_master, &of_agent)),
        format!("## Old names\n\n| Old name | Current name |\n|---|---|\n{}", renamed.join("\n")),
        format!(
            "## Unsupported Mesos flags\n\nAn accepted value causes one warning that the flag has no effect. Any other value \
             stops the daemon with exit status 2.\n\n{}",
            sections(unsupported, &unsupported_rows(&master, Daemon::Master), &unsupported_rows(&agent, Daemon::Agent))
        ),
    ]
    .join("\n\n")
}

/// One table for the rows that both daemons have, and one for the rest of each.
fn sections(header: &str, master: &[String], agent: &[String]) -> String {
    let (both, only_master): (Vec<_>, Vec<_>) = master.iter().cloned().partition(|row| agent.contains(row));
    let only_agent = agent.iter().filter(|row| !both.contains(row)).cloned().collect();
    let tables = [("Master and agent", both), ("Master", only_master), ("Agent", only_agent)];
    tables.map(|(title, rows)| format!("### {title}\n\n{header}\n{}", rows.join("\n"))).join("\n\n")
}

fn flag_rows(scope: &Scope<'_>) -> Vec<String> {
    let mut rows: Vec<_> = scope.flags().filter(|flag| !flag.is_hide_set()).map(flag_row).collect();
    rows.sort();
    rows
}

fn flag_row(flag: &Arg) -> String {
    let target = Target::Flag(flag);
    let choices: Vec<_> =
        flag.get_value_parser().possible_values().into_iter().flatten().map(|value| value.get_name().to_owned()).collect();
    let value = match flag.get_value_names() {
        _ if target.is_boolean() => String::new(),
        Some([name, ..]) if choices.is_empty() => format!("={name}"),
        _ => format!("={}", choices.join("\\|")),
    };
    let default = match flag.get_default_values().first() {
        Some(default) => format!("`{}`", default.display()),
        None if target.is_boolean() => "`false`".to_owned(),
        None => String::new(),
    };
    let help = flag.get_help().map(ToString::to_string).unwrap_or_default().replace('|', "\\|").replace('<', "&lt;");
    format!("| `--{}{value}` | {default} | {}. |", target.name(), help.trim_end_matches('.'))
}

fn unsupported_rows(scope: &Scope<'_>, daemon: Daemon) -> Vec<String> {
    let row = |group: &unsupported::Group| {
        let is_unsupported = |name: &&str| matches!(scope.find(name), Some((Target::Unsupported(..), _)));
        let names: Vec<_> = group.names.split(' ').filter(is_unsupported).collect();
        let accepted = match group.policy {
            Policy::Ignored => "any".to_owned(),
            Policy::Refused => "none".to_owned(),
            Policy::Off => "`false`".to_owned(),
            Policy::Only(values) => format!("`{}`", values.join("`, `")),
        };
        (!names.is_empty()).then(|| format!("| `{}` | {accepted} | {} |", names.join("`, `"), group.reason))
    };
    scope.unsupported(daemon).filter_map(row).collect()
}
