//! `mesos new`: creates a crate from an example in the sources.
//!
//! The crate needs the Mesos sources to build, so its files come from there too, and always match the library.

mod libraries;
mod lock;
mod manifests;
mod sources;

use std::{
    fs,
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

use clap::{Args, Subcommand};
use serde_json::json;

use self::sources::Sources;
use crate::{failure::Failure, output};

const EXAMPLES: &str = "\
Examples:
  mesos new framework render && cd render && cargo test
  mesos new framework render --source ~/src/mesos";

/// Paths in the sources.
const ACTORS_EXAMPLE: &str = "examples/ping";
const KEYED_EXAMPLE: &str = "examples/bank";
const MODULE_EXAMPLE: &str = "examples/site";
const SEARCH_EXAMPLE: &str = "examples/search";
const QUEUE_EXAMPLE: &str = "examples/queue.rs";
const QUEUE_TESTS: &str = "tests/simulated/tests/contract/queue.rs";

const MAX_FRAMEWORK_NAME: usize = 40;
const MAX_STACK_NAME: usize = 30;
/// Other actors on a framework's node, the subcommands of `mesos why`, and the prefix of the daemons' variables.
const RESERVED: &[&str] =
    &["access", "app", "cluster", "election", "http", "inspect", "members", "mesos", "role", "upkeep", "waiting-work"];

#[derive(Subcommand, Debug)]
pub(crate) enum NewCommand {
    /// Create a Rust crate with actors that run on every agent, their stack file, a client and tests.
    #[command(after_help = "Examples:\n  mesos new actors ping && cd ping && cargo test\n  mesos new actors bank --keyed")]
    Actors {
        #[command(flatten)]
        args: NewArgs,
        /// Create durable actors that are addressed by key and replicated on three agents, with bank accounts as the example.
        #[arg(long)]
        keyed: bool,
    },
    /// Create a Rust crate with a highly available scheduler, its typed tasks, their stack file and tests.
    #[command(after_help = EXAMPLES)]
    Framework {
        #[command(flatten)]
        args: NewArgs,
        /// Create a queue of shell commands with an HTTP API, instead of a search whose tasks are Rust code.
        #[arg(long)]
        queue: bool,
    },
    /// Create a Rust crate with a hook and an isolator for masters and agents, and their tests.
    #[command(after_help = "Example:\n  mesos new module site && cd site && cargo test")]
    Module(NewArgs),
    /// Upgrade the Mesos libraries of the crate in this directory to this release, unless they were edited.
    Libraries,
}

#[derive(Args, Debug)]
pub(crate) struct NewArgs {
    /// Name of the directory to create, and of the stack, framework or program. A framework's program is mesos-NAME.
    name: String,
    /// Depend on the libraries in this checkout of Mesos [default: write this program's copy of them into the crate].
    #[arg(long, value_name = "DIR")]
    source: Option<PathBuf>,
    /// Depend on the libraries at the newest commit of this repository.
    #[arg(long, value_name = "URI", conflicts_with = "source")]
    git: Option<String>,
}

/// Each file of a crate, with its text.
type Files = Vec<(String, String)>;

pub(super) fn run(command: NewCommand, as_json: bool) -> Result<(), Failure> {
    match command {
        NewCommand::Actors { args, keyed } => {
            check_spelling("stack", &args.name, MAX_STACK_NAME)?;
            new_crate(&args, &args.name, if keyed { keyed_files } else { actor_files }, as_json)
        }
        NewCommand::Framework { args, queue } => {
            check_spelling("framework", &args.name, MAX_FRAMEWORK_NAME)?;
            new_crate(&args, &format!("mesos-{}", args.name), if queue { queue_files } else { search_files }, as_json)
        }
        NewCommand::Module(args) => {
            check_spelling("program", &args.name, MAX_FRAMEWORK_NAME)?;
            new_crate(&args, &args.name, module_files, as_json)
        }
        NewCommand::Libraries => libraries::upgrade(as_json),
    }
}

fn new_crate(
    args: &NewArgs,
    program: &str,
    own_files: fn(&str, &Sources) -> Result<Files, Failure>,
    as_json: bool,
) -> Result<(), Failure> {
    let name = &args.name;
    let sources = match (&args.source, &args.git) {
        (Some(directory), _) => Sources::directory(directory)?,
        (None, Some(url)) => Sources::git(url)?,
        (None, None) => Sources::Embedded,
    };
    let mut files = own_files(name, &sources)?;
    let mut libraries = Files::new();
    for (path, text) in &mut files {
        if path == "README.md" {
            *text += sources.describe();
        } else if path == "Cargo.toml" && matches!(sources, Sources::Embedded) {
            libraries = libraries::files(libraries::named_in(text)?);
            *text += &format!("exclude = [\"{}\"]\n", libraries::DIRECTORY);
        }
    }
    files.extend(libraries.into_iter().map(|(path, text)| (format!("{}/{path}", libraries::DIRECTORY), text)));
    // Cargo keeps the locked versions that the crate needs, and drops the others.
    let lock = sources.read("Cargo.lock")?;
    if lock.contains(&format!("name = \"{program}\"")) {
        return Err(reserved("Mesos itself", name));
    }
    files.push(("Cargo.lock".to_owned(), lock));
    files.push((".rustfmt.toml".to_owned(), sources.read(".rustfmt.toml")?));
    create(Path::new(name), &files)?;
    lock::update(Path::new(name), as_json);
    match as_json {
        true => output::json(&json!({ "directory": name, "program": program })),
        false => output::line(format!("Created the crate {program}. Next: cd {name} && cargo test")),
    }
}

fn reserved(by: &str, name: &str) -> Failure {
    Failure::new(format!("{by} uses the name {name}; choose another")).with_code(2)
}

fn check_program_name(name: &str) -> Result<(), Failure> {
    if ["build", "deps", "examples", "incremental"].contains(&name) {
        return Err(reserved("Cargo", name));
    }
    Ok(())
}

/// The manifest of a program that runs as a task. `library` is the crate with its `main`, in `directory` of the sources.
fn task_manifest(name: &str, library: &str, directory: &str, sources: &Sources) -> Result<String, Failure> {
    check_program_name(name)?;
    if ["null", "true", "false"].contains(&name) {
        return Err(reserved("YAML", name));
    }
    if ["journal", "stderr", "stdout"].contains(&name) {
        return Err(reserved("a task's sandbox", name));
    }
    Ok(format!(
        include_str!("new/actors/Cargo.toml.in"),
        name = name,
        libprocess = sources.dependency("libprocess"),
        library = library,
        optimised = if library == "mesos-keyed" { include_str!("new/keyed/profile.toml.in") } else { "" },
        path = sources.dependency(directory),
    ))
}

fn actor_files(name: &str, sources: &Sources) -> Result<Files, Failure> {
    let mut files = vec![
        ("Cargo.toml".to_owned(), task_manifest(name, "mesos-task", "sdk/task", sources)?),
        ("README.md".to_owned(), include_str!("new/actors/README.md.in").replace("{name}", name)),
        (format!("{name}.yaml"), include_str!("new/actors/stack.yaml.in").replace("{name}", name)),
        (".gitignore".to_owned(), "/journal\n/target\n".to_owned()),
    ];
    for file in ["main.rs", "counter.rs", "pinger.rs", "client.rs", "tests.rs", "request.layout"] {
        let mut text = sources.read(&format!("{ACTORS_EXAMPLE}/{file}"))?.replace("/../../examples/ping/", "/src/");
        for wire_type in ["peers", "request"] {
            text = text.replace(&format!("ping.{wire_type}"), &format!("{name}.{wire_type}"));
        }
        files.push((format!("src/{file}"), text));
    }
    Ok(files)
}

fn keyed_files(name: &str, sources: &Sources) -> Result<Files, Failure> {
    if name == "data" {
        return Err(reserved("a task's volume", name));
    }
    let mut files = vec![
        ("Cargo.toml".to_owned(), task_manifest(name, "mesos-keyed", "sdk/keyed", sources)?),
        ("README.md".to_owned(), include_str!("new/keyed/README.md.in").replace("{name}", name)),
        (format!("{name}.yaml"), include_str!("new/keyed/stack.yaml.in").replace("{name}", name)),
        (".gitignore".to_owned(), "/journal\n/keyed\n/target\n".to_owned()),
    ];
    for file in ["main.rs", "account.rs", "client.rs", "tests.rs", "event.layout", "message.layout"] {
        let mut text = sources.read(&format!("{KEYED_EXAMPLE}/{file}"))?.replace("/../../examples/bank/", "/src/");
        for wire_type in ["event", "message"] {
            text = text.replace(&format!("bank.{wire_type}"), &format!("{name}.{wire_type}"));
        }
        files.push((format!("src/{file}"), text));
    }
    Ok(files)
}

fn module_files(name: &str, sources: &Sources) -> Result<Files, Failure> {
    check_program_name(name)?;
    let manifest = format!(
        include_str!("new/module/Cargo.toml.in"),
        name = name,
        libprocess = sources.dependency("libprocess"),
        module = sources.dependency("common/module"),
    );
    let mut files = vec![
        ("Cargo.toml".to_owned(), manifest),
        ("README.md".to_owned(), include_str!("new/module/README.md.in").replace("{name}", name)),
        ("modules.json".to_owned(), include_str!("new/module/modules.json.in").replace("{name}", name)),
        (".gitignore".to_owned(), "/target\n".to_owned()),
    ];
    for file in ["main.rs", "policy.rs", "scratch.rs", "tests.rs"] {
        files.push((format!("src/{file}"), sources.read(&format!("{MODULE_EXAMPLE}/{file}"))?));
    }
    Ok(files)
}

fn queue_files(name: &str, sources: &Sources) -> Result<Files, Failure> {
    let mut files = framework_files(name, include_str!("new/framework/queue.md.in"), sources)?;
    let main = rename_framework(&sources.read(QUEUE_EXAMPLE)?, "queue", name);
    files.push(("src/main.rs".to_owned(), format!("{main}\n#[cfg(test)]\nmod tests;\n")));
    files.push(("src/tests.rs".to_owned(), sources.read(QUEUE_TESTS)?));
    Ok(files)
}

fn search_files(name: &str, sources: &Sources) -> Result<Files, Failure> {
    // A program's name may be longer than a stack's.
    let stack = name[..name.len().min(MAX_STACK_NAME)].trim_end_matches('-');
    let mut files = framework_files(name, &include_str!("new/framework/search.md.in").replace("{stack}", stack), sources)?;
    let main = rename_framework(&sources.read(&format!("{SEARCH_EXAMPLE}/main.rs"))?, "search", name)
        .replace(r#"name = "search."#, &format!(r#"name = "{name}."#))
        .replace("mesos call search", &format!("mesos call {stack}"));
    files.push(("src/main.rs".to_owned(), main));
    files.push(("src/tests.rs".to_owned(), sources.read(&format!("{SEARCH_EXAMPLE}/tests.rs"))?));
    let stack_file = include_str!("new/framework/stack.yaml.in").replace("{stack}", stack).replace("{name}", name);
    files.push((format!("{name}.yaml"), stack_file));
    Ok(files)
}

fn rename_framework(source: &str, from: &str, to: &str) -> String {
    source.replacen(&format!(r#"Descriptor::new("{from}""#), &format!(r#"Descriptor::new("{to}""#), 1)
}

/// The files of a framework's crate, apart from its sources.
fn framework_files(name: &str, readme: &str, sources: &Sources) -> Result<Files, Failure> {
    if RESERVED.contains(&name) || crate::daemon(&format!("mesos-{name}")).is_some() {
        return Err(reserved("Mesos itself", name));
    }
    let manifest = format!(
        include_str!("new/framework/Cargo.toml.in"),
        name = name,
        libprocess = sources.dependency("libprocess"),
        framework = sources.dependency("sdk/framework"),
        kit = sources.dependency("sdk/kit"),
    );
    let files =
        [("Cargo.toml", manifest), ("README.md", readme.replace("{name}", name)), (".gitignore", "/target\n".to_owned())];
    Ok(files.map(|(path, text)| (path.to_owned(), text)).into())
}

fn check_spelling(kind: &str, name: &str, max_length: usize) -> Result<(), Failure> {
    let is_word = |word: &str| !word.is_empty() && word.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit());
    if name.starts_with(|c: char| c.is_ascii_lowercase()) && name.split('-').all(is_word) && name.len() <= max_length {
        return Ok(());
    }
    if name.contains('/') || name == "." {
        return Err(Failure::new(format!("invalid {kind} name {name:?}; it is a path, so change to the parent directory"))
            .with_code(2));
    }
    let rule =
        format!("use up to {max_length} lower-case letters, digits and single inner hyphens, and start with a letter");
    Err(Failure::new(format!("invalid {kind} name {name:?}; {rule}")).with_code(2))
}

/// Takes a new directory, or one that has at most a new Git repository. Leaves none of its files behind if it fails.
fn create(directory: &Path, files: &Files) -> Result<(), Failure> {
    let shown = directory.display();
    let is_empty = fs::read_dir(directory).is_ok_and(|entries| entries.flatten().all(|entry| entry.file_name() == ".git"));
    if !is_empty {
        fs::create_dir(directory).map_err(|error| match error.kind() {
            ErrorKind::AlreadyExists => {
                Failure::new(format!("{shown} exists already, and is not empty; choose another name"))
            }
            _ => Failure::new(format!("cannot create {shown}: {error}; change to a directory that you can write to")),
        })?;
    }
    write_files(directory, files).map_err(|error| {
        for name in files.iter().filter_map(|(path, _)| path.split('/').next()) {
            let _ = mesos_os::paths::remove(&directory.join(name));
        }
        let _ = fs::remove_dir(directory);
        Failure::new(format!("cannot write to {shown}: {error}"))
    })
}

fn write_files(directory: &Path, files: &Files) -> io::Result<()> {
    for (path, text) in files {
        let path = directory.join(path);
        fs::create_dir_all(path.with_file_name(""))?;
        fs::write(path, text)?;
    }
    Ok(())
}
