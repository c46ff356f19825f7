//! `mesos completion`: the shells' scripts, and the names in the cluster that they complete.

use std::{collections::BTreeSet, ffi::OsString, time::Duration};

use clap::{ArgMatches, parser::ValueSource};
use clap_complete::{Shell, generate};
use serde_json::Value;

use super::list_of;
use crate::{args, failure::Failure, frameworks, output};

/// The shell is blocked for this long if the cluster does not answer.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Stands for the word that is being typed.
const PLACEHOLDER: &str = "word-to-complete";

/// The flags that say where to ask, beside those that are named after a framework.
const CONNECTION_FLAGS: [&str; 3] = ["master", "context", "cluster_key"];

// bash splits COMP_WORDS at colons and equals signs, so the line is split again here.
const BASH: &str = r#"
_mesos_with_names() {
    local words name
    read -ra words <<<"${COMP_LINE:0:COMP_POINT-${#2}}"
    COMPREPLY=()
    if [[ $2 != -* ]]; then
        while read -r name; do
            [[ $name != "$2"* ]] || COMPREPLY+=("$name")
        done < <("$1" complete-names -- "${words[@]:1}" 2>/dev/null)
    fi
    [[ ${#COMPREPLY[@]} -gt 0 ]] || _mesos "$@"
}
complete -F _mesos_with_names -o bashdefault -o default mesos"#;

/// Goes to the start of the function `_mesos`.
const ZSH: &str = r#"
    if [[ $PREFIX != -* ]]; then
        compadd -- ${(f)"$($words[1] complete-names -- ${(Q)words[2,CURRENT-1]} 2>/dev/null)"} && return
    fi"#;

const FISH: &str = "complete -c mesos -a '(mesos complete-names -- (commandline -opc)[2..] 2>/dev/null)'";

pub(super) fn print_script(shell: Shell) -> Result<(), Failure> {
    let mut script = Vec::new();
    generate(shell, &mut args::command(), "mesos", &mut script);
    let script = String::from_utf8_lossy(&script);
    output::line(match shell {
        Shell::Bash => format!("{script}{BASH}"),
        Shell::Zsh => script.trim_end().replacen("_mesos() {", &format!("_mesos() {{{ZSH}"), 1),
        Shell::Fish => format!("{script}{FISH}"),
        _ => script.trim_end().to_owned(),
    })
}

/// Prints the values that may follow these words.
#[allow(clippy::disallowed_methods, reason = "the timeout must also end a blocked name lookup")]
pub(super) fn print_names(words: &[String]) -> Result<(), Failure> {
    let Some(lines) = list_commands(words) else { return Ok(()) };
    std::thread::spawn(|| {
        std::thread::sleep(TIMEOUT);
        std::process::exit(1);
    });
    let mut names = BTreeSet::new();
    for line in lines {
        let cli = args::read(line).map_err(Failure::new)?;
        let (text, outcome) = output::capture(|| super::carry(cli.command, &cli.config, true));
        // An incomplete list still has names.
        if text.is_empty() {
            outcome?;
        }
        names.extend(names_in(&serde_json::from_str(&text).map_err(Failure::new)?));
    }
    for name in names {
        output::line(name)?;
    }
    Ok(())
}

/// The command lines that list the values of the next argument.
fn list_commands(words: &[String]) -> Option<Vec<Vec<OsString>>> {
    let words = words.iter().map(|word| word.trim_end_matches('='));
    let line = ["mesos"].into_iter().chain(words).chain([PLACEHOLDER]);
    let root = args::command().ignore_errors(true).try_get_matches_from(line).ok()?;
    let mut path = Vec::new();
    let mut matches = &root;
    while let Some((name, below)) = matches.subcommand() {
        path.push(name);
        matches = below;
    }
    let mut arguments = matches.ids().map(|id| id.as_str()).filter(|id| typed(matches, id) == Some(PLACEHOLDER));
    let lists =
        if path == ["why", PLACEHOLDER] { "list" } else { arguments.find_map(|argument| lists_for(&path, argument))? };
    let names = CONNECTION_FLAGS.into_iter().chain(frameworks::names());
    let flags = Vec::from_iter(names.filter_map(|name| Some(format!("--{name}={}", typed(matches, name)?))));
    let line = |list: &str| {
        ["mesos"].into_iter().chain(list.split(' ')).map(OsString::from).chain(flags.iter().map(OsString::from)).collect()
    };
    Some(lists.split("; ").map(line).collect())
}

fn typed<'a>(matches: &'a ArgMatches, id: &str) -> Option<&'a str> {
    let value = matches.try_get_raw(id).ok()??.next_back()?;
    if matches.value_source(id) == Some(ValueSource::CommandLine) { value.to_str() } else { None }
}

/// Semicolons separate several commands.
fn lists_for(path: &[&str], argument: &str) -> Option<&'static str> {
    Some(match (path, argument) {
        (["status" | "stop" | "remove" | "rm" | "restart" | "scale" | "rollback"], "name") => "list",
        (["logs"], "task") => "tasks --all; list",
        (["exec"], "task") => "tasks; list",
        (["cat" | "tail"], "task") => "tasks --all",
        (["kill"], "task") => "tasks",
        (_, "framework") | (["why", "framework"], "name") => "frameworks",
        (_, "agent") => "agents",
        _ => return frameworks::all_commands().find_map(|(_, commands)| (commands.list_for)(path, argument)),
    })
}

/// A listing is an array, or an object with arrays.
fn names_in(listing: &Value) -> BTreeSet<String> {
    let arrays = listing.as_object().into_iter().flat_map(|members| members.values()).chain([listing]);
    let values = arrays.flat_map(list_of).flat_map(|row| {
        let host = row.get("attributes").map(|attributes| attributes.get("name").unwrap_or(&row["hostname"]));
        [&row["id"], &row["name"]].into_iter().chain(host)
    });
    let names = values.filter_map(|value| value.as_str().map(str::to_owned).or(value.as_u64().map(|id| id.to_string())));
    // Other users choose these names, and bash inserts them without quotes.
    let is_plain = |c: char| c.is_alphanumeric() || "-_./".contains(c);
    names.filter(|name| !name.is_empty() && !name.starts_with('-') && name.chars().all(is_plain)).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn next_argument_selects_the_list() {
        for (typed, expected) in [
            ("kill --master h:1", "mesos tasks --master=h:1"),
            ("exec -it", "mesos tasks mesos list"),
            ("why", "mesos list"),
            ("status", "mesos list"),
            ("logs --framework=", "mesos frameworks"),
            ("drain start", "mesos agents"),
            ("app scale", "mesos app list"),
            ("job run", "mesos job list"),
            ("batch cancel", "mesos batch list"),
            ("service down", "mesos service list"),
            ("app scale /web", ""),
            ("run", ""),
        ] {
            let line = list_commands(&Vec::from_iter(typed.split(' ').map(String::from))).unwrap_or_default();
            assert_eq!(line.concat().join(" ".as_ref()), expected, "{typed}");
        }
    }

    #[test]
    fn names_with_shell_syntax_are_left_out() {
        let listing = json!({ "tasks": [{ "id": "web.1", "name": "$(reboot)" }, { "id": 7, "name": "--force" }] });
        assert_eq!(Vec::from_iter(names_in(&listing)), ["7", "web.1"]);
    }
}
