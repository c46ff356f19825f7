//! Released commands, flags, environment variables, defaults and documented settings are still accepted.
//!
//! `tests/fixtures/README.md` describes the lists.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::Write,
    path::{Path, PathBuf},
};

use clap::{Arg, Command};

const RELEASES: [&str; 5] = ["0.1.0", "0.2.0", "0.3.0", "0.4.0", "0.5.0"];

fn fixtures(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fixtures").join(name)
}

/// The lines of this list in all releases since `first`.
fn released_lines(list: &str, first: &str) -> Vec<String> {
    let mut lines = Vec::new();
    for release in RELEASES.into_iter().skip_while(|release| *release != first) {
        let text = fs::read_to_string(fixtures(release).join(list)).unwrap();
        lines.extend(text.lines().map(str::to_owned));
    }
    assert!(!lines.is_empty(), "no release since {first} has {list}");
    lines
}

/// `path` is a command with the program's name in front.
fn find_command<'a>(root: &'a Command, path: &str) -> Option<&'a Command> {
    path.split(' ').skip(1).try_fold(root, Command::find_subcommand)
}

fn definition() -> Command {
    let mut root = crate::args::command();
    // This copies the global flags to the subcommands.
    root.build();
    root
}

fn accepted_names(command: &Command) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for subcommand in command.get_subcommands() {
        names.insert(subcommand.get_name().to_owned());
        names.extend(subcommand.get_all_aliases().map(str::to_owned));
    }
    for flag in command.get_arguments() {
        for long in flag.get_long().into_iter().chain(flag.get_all_aliases().unwrap_or_default()) {
            // `every_flag_takes_hyphens_and_underscores` covers the other spelling.
            names.insert(format!("--{}", long.replace('_', "-")));
        }
        for short in flag.get_short().into_iter().chain(flag.get_all_short_aliases().unwrap_or_default()) {
            names.insert(format!("-{short}"));
        }
        if let Some(variable) = flag.get_env() {
            names.insert(format!("${}", variable.display()));
        }
    }
    names
}

/// The flag with its default, as `--name=value`.
fn with_default(flag: &Arg) -> Option<String> {
    let values = Vec::from_iter(flag.get_default_values().iter().map(|value| value.to_string_lossy()));
    let name = flag.get_long()?.replace('_', "-");
    (!values.is_empty()).then(|| format!("--{name}={}", values.join(",")))
}

#[test]
fn commands_and_flags_exist() {
    let root = definition();
    let mut missing = Vec::new();
    for line in released_lines("commands.txt", "0.4.0") {
        let (path, names) = line.split_once(':').unwrap();
        let Some(command) = find_command(&root, path) else {
            missing.push(path.to_owned());
            continue;
        };
        let accepted = accepted_names(command);
        for name in names.split_whitespace() {
            if !accepted.contains(name) {
                missing.push(format!("{path}: {name}"));
            }
        }
    }
    assert!(missing.is_empty(), "these were released and must stay, at least as hidden aliases: {missing:#?}");
}

#[test]
fn defaults_are_unchanged() {
    let root = definition();
    let mut changed = Vec::new();
    for line in released_lines("defaults.txt", "0.2.0") {
        let (path, released) = line.split_once(": ").unwrap();
        let flags = find_command(&root, path).into_iter().flat_map(Command::get_arguments);
        let name = released.split_inclusive('=').next().unwrap();
        let current = flags.filter_map(with_default).find(|current| current.starts_with(name));
        // A switch is off unless it says otherwise.
        if current.clone().unwrap_or(format!("{name}false")) != released {
            changed.push(format!("{line} is now {current:?}"));
        }
    }
    assert!(changed.is_empty(), "scripts rely on the released defaults: {changed:#?}");
}

#[test]
fn documented_settings_are_accepted() {
    let files = format!("{}/", fixtures("etc-mesos").display());
    let mut refused = Vec::new();
    for line in released_lines("settings.txt", "0.1.0") {
        let words = shlex::split(&line).unwrap().into_iter().map(|word| word.replace("/etc/mesos/", &files).into());
        if let Err(error) = crate::args::read(words.collect()) {
            refused.push(format!("{line}\n{error}"));
        }
    }
    assert!(refused.is_empty(), "the manual of a release has these lines:\n{}", refused.join("\n"));
}

fn write_lines(names: &mut File, defaults: &mut File, path: &str, command: &Command) {
    writeln!(names, "{path}: {}", Vec::from_iter(accepted_names(command)).join(" ")).unwrap();
    for default in command.get_arguments().filter_map(with_default).filter(|default| !default.ends_with("=false")) {
        writeln!(defaults, "{path}: {default}").unwrap();
    }
    for subcommand in command.get_subcommands().filter(|subcommand| subcommand.get_name() != "help") {
        write_lines(names, defaults, &format!("{path} {}", subcommand.get_name()), subcommand);
    }
}

#[test]
#[ignore = "run it once for each release, and add the version to RELEASES"]
fn write_lists() {
    let directory = fixtures(env!("CARGO_PKG_VERSION"));
    fs::create_dir_all(&directory).unwrap();
    let [mut names, mut defaults] =
        ["commands.txt", "defaults.txt"].map(|name| File::create_new(directory.join(name)).unwrap());
    write_lines(&mut names, &mut defaults, "mesos", &definition());
}
