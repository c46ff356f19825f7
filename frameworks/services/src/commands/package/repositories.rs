//! `mesos package repo`: reads a repository's files, and stores them in the scheduler.

use std::{collections::BTreeMap, fs, path::Path};

use clap::Subcommand;
use mesos_client::{failure::Failure, output, remote::escaped, rest::read_text, table::Table};
use mesos_download::Fetcher;
use mesos_protocol::{flags::unsaid, task::Uri};
use serde_json::json;

use crate::{
    commands::service::{
        client::{Client, SchedulerFlags},
        views,
    },
    model::{RepositoryRequest, RepositoryView},
};

const MAX_DEPTH: usize = 4;
const MAX_FILES: usize = 400;

#[derive(Subcommand, Debug)]
pub(crate) enum RepoCommand {
    /// Add or replace a repository. Its packages take precedence over the built-in ones.
    Add {
        /// The repository's name.
        name: String,
        /// A directory, or the path or URL of one package or an archive. It holds stack files or Universe packages.
        origin: String,
        #[command(flatten)]
        scheduler: SchedulerFlags,
    },
    /// Read a repository again from where it was added.
    Update {
        /// The repository's name.
        name: String,
        #[command(flatten)]
        scheduler: SchedulerFlags,
    },
    /// List the repositories, in order of precedence.
    List(SchedulerFlags),
    /// Remove a repository. Installed stacks are not affected.
    Remove {
        /// The repository's name.
        name: String,
        #[command(flatten)]
        scheduler: SchedulerFlags,
    },
}

pub(super) fn run(command: RepoCommand, as_json: bool) -> Result<(), Failure> {
    let repositories: Vec<RepositoryView> = match command {
        RepoCommand::Add { name, origin, scheduler } => {
            vec![Client::with(&scheduler, async |client| put(client, &name, &origin).await)?]
        }
        RepoCommand::Update { name, scheduler } => vec![Client::with(&scheduler, async |client| {
            let all: Vec<RepositoryView> = client.list("repositories").await?;
            let found = all.iter().find(|repository| repository.name == name && !repository.origin.is_empty());
            put(client, &name, &found.ok_or_else(|| Failure::new(format!("no repository {name} was added")))?.origin).await
        })?],
        RepoCommand::List(scheduler) => Client::with(&scheduler, async |client| client.list("repositories").await)?,
        RepoCommand::Remove { name, scheduler } => Client::with(&scheduler, async |client| {
            let () = client.send_once("DELETE", &format!("repositories/{}", escaped(&name)), &()).await?;
            client.list("repositories").await
        })?,
    };
    if as_json {
        return output::json(&json!(repositories));
    }
    let mut table = Table::new(&["REPOSITORY", ">PACKAGES", "ORIGIN"]);
    for one in repositories {
        table.row([one.name, one.packages.to_string(), one.origin]);
    }
    views::print(&table)
}

async fn put(client: &Client, name: &str, origin: &str) -> Result<RepositoryView, Failure> {
    let failed = |error: std::io::Error| Failure::new(format!("cannot read the repository: {error}"));
    let authority = origin.split_once("://").and_then(|(_, rest)| rest.split('/').next());
    if authority.is_some_and(|authority| authority.contains('@')) {
        return Err(Failure::new("every user can see a repository's URL, so it must have no password; download it first"));
    }
    let origin =
        if authority.is_some() { origin.into() } else { std::path::absolute(origin).map_err(failed)?.display().to_string() };
    let mut files = BTreeMap::new();
    if Path::new(&origin).is_dir() {
        collect(Path::new(&origin), Path::new(""), &mut files)?;
    } else {
        let (work_dir, unpacked) = (tempfile::tempdir().map_err(failed)?, tempfile::tempdir().map_err(failed)?);
        let uri = Uri { value: origin.clone(), executable: false, extract: true, cache: false, output_file: None };
        let fetcher = Fetcher::open(Path::new("/proc/self/exe"), &unsaid(), work_dir.path()).map_err(failed)?;
        fetcher.fetch(&[uri], unpacked.path(), None).await.map_err(failed)?;
        collect(unpacked.path(), Path::new(""), &mut files)?;
    }
    if files.is_empty() {
        return Err(Failure::new(format!("{origin} has no .yaml, .yml or .json file")));
    }
    client.send_once("PUT", &format!("repositories/{}", escaped(name)), &RepositoryRequest { origin, files }).await
}

/// Leaves out hidden files. It follows no links, because an archive could name any of the user's files with one.
fn collect(root: &Path, directory: &Path, files: &mut BTreeMap<String, String>) -> Result<(), Failure> {
    let failed = |error: std::io::Error| Failure::new(format!("cannot read {}: {error}", root.join(directory).display()));
    for entry in fs::read_dir(root.join(directory)).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        let (path, kind) = (directory.join(entry.file_name()), entry.file_type().map_err(failed)?);
        let is_package = path
            .extension()
            .is_some_and(|extension| ["yaml", "yml", "json", "mustache"].iter().any(|known| extension == *known));
        if entry.file_name().as_encoded_bytes().starts_with(b".") || !(kind.is_dir() || is_package) {
            continue;
        }
        if files.len() == MAX_FILES || path.components().count() > MAX_DEPTH {
            return Err(Failure::new(format!(
                "a repository has at most {MAX_FILES} packages, {MAX_DEPTH} directories deep"
            )));
        }
        if kind.is_dir() {
            collect(root, &path, files)?;
        } else if kind.is_file() {
            files.insert(path.display().to_string(), read_text(&entry.path())?);
        } else {
            return Err(Failure::new(format!("{} is not a regular file; copy the package there", path.display())));
        }
    }
    Ok(())
}
