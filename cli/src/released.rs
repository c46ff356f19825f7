//! The commands, flags and variables that the manual of the last release shows still work, unless an upgrade step names them.

use std::{
    collections::BTreeSet,
    ffi::OsString,
    path::{Path, PathBuf},
    process,
};

use clap::{Arg, Command, error::ErrorKind};
use serde::Deserialize;

/// The output of `tests/manual/commands.py`, which describes the members.
#[derive(Deserialize)]
struct Manual {
    uses: Vec<Use>,
    steps: Vec<UpgradeStep>,
    advice: String,
}

#[derive(Deserialize)]
struct Use {
    page: String,
    words: Vec<String>,
    is_whole: bool,
    variables: Vec<String>,
}

#[derive(Deserialize)]
struct UpgradeStep {
    names: Vec<String>,
    commands: Vec<String>,
}

#[derive(Debug, PartialEq)]
enum Break {
    Command(String),
    /// A flag or a variable.
    Name {
        command: String,
        name: String,
    },
    Line {
        line: String,
        error: String,
    },
}

impl Break {
    fn is_listed_in(&self, step: &UpgradeStep) -> bool {
        match self {
            Break::Command(name) | Break::Line { line: name, .. } => step.names.contains(name),
            Break::Name { command, name } => {
                let is_named = step.names.iter().any(|listed| is_same_name(listed, name));
                is_named && (step.commands.is_empty() || step.commands.contains(command))
            }
        }
    }
}

fn is_same_name(one: &str, other: &str) -> bool {
    one.replace('_', "-") == other.replace('_', "-")
}

fn tests_directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests")
}

fn definition() -> Command {
    let mut root = crate::args::command();
    // This copies the global flags to the subcommands.
    root.build();
    root
}

fn find_flag<'a>(command: &'a Command, name: &str) -> Option<&'a Arg> {
    // The loader reads `--no-NAME` as `--NAME=false`.
    let positive = name.replacen("--no-", "--", 1);
    command.get_arguments().find(|flag| {
        let long = flag.get_long().into_iter().chain(flag.get_all_aliases().unwrap_or_default());
        let short = flag.get_short().into_iter().chain(flag.get_all_short_aliases().unwrap_or_default());
        let mut spellings = long.map(|long| format!("--{long}")).chain(short.map(|short| format!("-{short}")));
        spellings.any(|spelling| spelling == name || spelling == positive)
    })
}

/// The flags and variables that `command` lacks. Later words may be for a task's program, so the first other word ends the flags.
fn missing_names(command: &Command, arguments: &[&str], variables: &[String]) -> Vec<String> {
    let mut missing = Vec::new();
    let mut may_be_value = false;
    for word in arguments.iter().take_while(|word| **word != "--") {
        if word.starts_with('-') && *word != "-" {
            let name = word.split('=').next().unwrap();
            // Short flags may be joined, as in `-it`.
            let name = if name.starts_with("--") { name } else { &name[..2] };
            if find_flag(command, name).is_none() {
                missing.push(name.to_owned());
            }
            may_be_value = !word.contains('=');
        } else if may_be_value || command.get_positionals().all(|positional| positional.get_id() != "command") {
            may_be_value = false;
        } else {
            break;
        }
    }
    for variable in variables {
        if !command.get_arguments().filter_map(Arg::get_env).any(|read| read == variable.as_str()) {
            missing.push(variable.clone());
        }
    }
    missing
}

/// The error of the program's own parser. Files in `/etc/mesos` are taken from the fixtures.
fn parse_error(words: &[&str]) -> Option<String> {
    let files = format!("{}/", tests_directory().join("fixtures/etc-mesos").display());
    let line = ["mesos"].iter().chain(words).map(|word| OsString::from(word.replace("/etc/mesos/", &files)));
    let error = crate::args::read(line.collect()).err()?;
    let text = error.to_string();
    // Other files that an example names exist only on its reader's host.
    let is_accepted =
        matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion) || text.contains("os error");
    if is_accepted { None } else { Some(text) }
}

fn find_breaks(root: &Command, usage: &Use) -> Vec<Break> {
    let link = crate::daemon(&usage.words[0]);
    let words = Vec::from_iter(link.into_iter().chain(usage.words[1..].iter().map(String::as_str)));

    let mut command = root;
    let mut path = "mesos".to_owned();
    let mut arguments = &words[..];
    while let [word, rest @ ..] = arguments
        && command.has_subcommands()
        && word.starts_with(|first: char| first.is_ascii_lowercase())
    {
        match command.find_subcommand(word) {
            Some(subcommand) => command = subcommand,
            None if command.is_allow_external_subcommands_set() => break,
            None => return vec![Break::Command(format!("{path} {word}"))],
        }
        path = format!("{path} {}", command.get_name());
        arguments = rest;
    }

    let error = if usage.is_whole { parse_error(&words) } else { None };
    if usage.is_whole && error.is_none() {
        return Vec::new();
    }
    let missing = missing_names(command, arguments, &usage.variables);
    match error {
        Some(error) if missing.is_empty() => vec![Break::Line { line: usage.words.join(" "), error }],
        _ => missing.into_iter().map(|name| Break::Name { command: path.clone(), name }).collect(),
    }
}

#[test]
fn manual_of_the_last_release_works() {
    let mut script = process::Command::new("python3");
    script.arg("-B").arg(tests_directory().join("manual/commands.py")).stderr(process::Stdio::inherit());
    let output = script.output().expect("python3 is installed");
    assert!(output.status.success(), "tests/manual/commands.py has failed");
    let manual: Manual = serde_json::from_slice(&output.stdout).unwrap();

    let root = definition();
    let mut unlisted = BTreeSet::new();
    for usage in &manual.uses {
        for found in find_breaks(&root, usage) {
            if !manual.steps.iter().any(|step| found.is_listed_in(step)) {
                unlisted.insert(format!("{}: {found:?}", usage.page));
            }
        }
    }
    assert!(unlisted.is_empty(), "{}\n{}", manual.advice, Vec::from_iter(unlisted).join("\n"));
}

#[test]
fn break_needs_a_step_that_names_it() {
    let owned = |words: &[&str]| Vec::from_iter(words.iter().map(|word| word.to_string()));
    let root = definition();
    let only_break = |words: &[&str], variables: &[&str]| {
        let usage =
            Use { page: String::new(), words: owned(words), is_whole: variables.is_empty(), variables: owned(variables) };
        let [found]: [Break; 1] = find_breaks(&root, &usage).try_into().unwrap();
        found
    };
    let step = |names: &[&str], commands: &[&str]| UpgradeStep { names: owned(names), commands: owned(commands) };

    let flag = only_break(&["mesos", "tasks", "--colour"], &[]);
    assert!(flag.is_listed_in(&step(&["--colour"], &[])));
    assert!(flag.is_listed_in(&step(&["--colour"], &["mesos tasks"])));
    assert!(!flag.is_listed_in(&step(&["--colour"], &["mesos agents"])));
    assert!(!flag.is_listed_in(&step(&["mesos tasks"], &["mesos tasks"])));

    let variable = only_break(&["mesos", "tasks", "--all"], &["MESOS_MASTER", "MESOS_COLOUR"]);
    assert_eq!(variable, Break::Name { command: "mesos tasks".into(), name: "MESOS_COLOUR".into() });
    assert_eq!(only_break(&["mesos", "secret", "burn", "x"], &[]), Break::Command("mesos secret burn".into()));

    let line = only_break(&["mesos", "local", "--agents", "0"], &[]);
    assert!(line.is_listed_in(&step(&["mesos local --agents 0"], &["mesos local"])));
    assert!(!line.is_listed_in(&step(&["mesos local", "--agents"], &["mesos local"])));
}
