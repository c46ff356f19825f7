//! Released commands, flags and environment variables still exist, including hidden ones and aliases.
//!
//! A line of `tests/fixtures/VERSION/commands.txt` has a command, a colon, and the names that the command accepts.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::Write,
    path::{Path, PathBuf},
};

use clap::Command;

const RELEASES: &[&str] = &["0.4.0"];

fn fixtures(release: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fixtures").join(release)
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

#[test]
fn commands_and_flags_exist() {
    let root = definition();
    let mut missing = Vec::new();
    for release in RELEASES {
        let list = fs::read_to_string(fixtures(release).join("commands.txt")).unwrap();
        for line in list.lines() {
            let (path, names) = line.split_once(':').unwrap();
            let Some(command) = path.split(' ').skip(1).try_fold(&root, Command::find_subcommand) else {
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
    }
    assert!(missing.is_empty(), "these were released and must stay, at least as hidden aliases: {missing:#?}");
}

fn write_lines(list: &mut File, path: &str, command: &Command) {
    writeln!(list, "{path}: {}", Vec::from_iter(accepted_names(command)).join(" ")).unwrap();
    for subcommand in command.get_subcommands().filter(|subcommand| subcommand.get_name() != "help") {
        write_lines(list, &format!("{path} {}", subcommand.get_name()), subcommand);
    }
}

#[test]
#[ignore = "run it once for each release, and add the version to RELEASES"]
fn write_list() {
    let directory = fixtures(env!("CARGO_PKG_VERSION"));
    fs::create_dir_all(&directory).unwrap();
    let mut list = File::create_new(directory.join("commands.txt")).unwrap();
    write_lines(&mut list, "mesos", &definition());
}
