//! A project's copy of the libraries, and `mesos new libraries`, which upgrades it.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::Path,
};

use libprocess::os::{Durability, FileAccess, replace_file};
use mesos_sources::{FILES, LIBRARIES};
use serde::{Deserialize, Serialize};
use serde_json::json;
use sha2::{Digest, Sha256};

use super::{Files, lock, manifests, write_files};
use crate::{failure::Failure, output};

/// Not below `vendor`, which `cargo vendor` clears.
pub(super) const DIRECTORY: &str = "third_party/mesos";
const RECORD: &str = "checksums.json";
const FORMAT: u32 = 1;
const RELEASE: &str = env!("CARGO_PKG_VERSION");
/// Cargo creates the last two if it runs in the directory.
const UNRECORDED: [&str; 3] = [RECORD, "Cargo.lock", "target"];
const MAX_NAMED_FILES: usize = 5;

/// What was written, so that edits can be found.
#[derive(Serialize, Deserialize)]
struct Record {
    format: u32,
    release: String,
    /// The SHA-256 of each file.
    files: BTreeMap<String, String>,
}

/// The directories of the libraries that a project's manifest names.
pub(super) fn named_in(manifest: &str) -> Result<Vec<&'static str>, Failure> {
    let known = Vec::from_iter(LIBRARIES.iter().map(|library| library.directory));
    let lines = manifest.lines().filter_map(|line| line.split('#').next());
    let paths = lines.flat_map(|line| line.split(['"', '\''])).filter_map(|text| text.split_once(DIRECTORY));
    let find = |path: &str| {
        let unknown = || Failure::new(format!("there is no library {DIRECTORY}/{path}; use one of {}", known.join(", ")));
        known.iter().copied().find(|directory| *directory == path).ok_or_else(unknown)
    };
    paths.map(|(_, rest)| rest.trim_matches('/')).filter(|path| !path.is_empty()).map(find).collect()
}

/// The contents of [`DIRECTORY`]: a workspace of these libraries and their dependencies.
pub(super) fn files(mut wanted: Vec<&str>) -> Files {
    let mut members = BTreeSet::new();
    // Converted line ends would look like edits.
    let mut files = vec![(".gitattributes".to_owned(), "* -text linguist-vendored\n".to_owned())];
    // `cargo fmt --all` also visits path dependencies. It would edit them, and fail on the test modules that the copy lacks.
    files.push((".rustfmt.toml".to_owned(), "disable_all_formatting = true\n".to_owned()));
    while let Some(directory) = wanted.pop() {
        if let Some(library) = LIBRARIES.iter().find(|library| library.directory == directory)
            && members.insert(directory)
        {
            wanted.extend(library.dependencies);
            files.extend(library.files.iter().map(|&(path, text)| (path.to_owned(), text.to_owned())));
        }
    }
    for &(path, text) in FILES {
        if path == "Cargo.toml" {
            files.push((path.to_owned(), format!("[workspace]\nresolver = \"3\"\nmembers = {:#}\n{text}", json!(members))));
        } else if path == "LICENSE" || path.starts_with("docs/") {
            files.push((path.to_owned(), text.to_owned()));
        }
    }
    let checksums = files.iter().map(|(path, text)| (path.clone(), checksum(text.as_bytes()))).collect();
    let record = Record { format: FORMAT, release: RELEASE.to_owned(), files: checksums };
    files.push((RECORD.to_owned(), format!("{:#}\n", json!(record))));
    files
}

pub(super) fn upgrade(as_json: bool) -> Result<(), Failure> {
    if LIBRARIES.is_empty() {
        return Err(Failure::new("this program was built without the sources of the libraries; use `mesos` from a package"));
    }
    let manifest = fs::read_to_string("Cargo.toml").map_err(|error| {
        Failure::new(format!("cannot read Cargo.toml: {error}; change to the top directory of your project"))
    })?;
    if manifest.contains(&format!("../{DIRECTORY}")) {
        return Err(Failure::new(
            "this crate takes its libraries from a directory above; change to the top directory of your project",
        ));
    }
    let manifests = manifests::read_all();
    let mut wanted = Vec::new();
    for manifest in &manifests {
        wanted.extend(named_in(&manifest.text)?);
    }
    if Path::new(DIRECTORY).exists() {
        let record = read_unedited()?;
        // Other crates of the project may use them.
        let copied = record.files.keys().filter(|path| path.ends_with("/Cargo.toml"));
        wanted.extend(copied.filter_map(|path| manifests::current_directory(&Path::new(DIRECTORY).join(path))));
    }
    if wanted.is_empty() {
        return Err(Failure::new(format!(
            "Cargo.toml takes no library from {DIRECTORY}; write paths such as \"{DIRECTORY}/libprocess\", and put \
             `exclude = [\"{DIRECTORY}\"]` under [workspace]"
        )));
    }
    replace(&files(wanted)).map_err(|error| Failure::new(format!("cannot write {DIRECTORY}: {error}")))?;
    for manifest in manifests.iter().filter(|manifest| manifest.is_outdated) {
        replace_file(&manifest.path, manifest.text.as_bytes(), FileAccess::Umask, Durability::Synced)
            .map_err(|error| Failure::new(format!("cannot update the paths in {}: {error}", manifest.path.display())))?;
    }
    lock::update(Path::new("."), as_json);
    match as_json {
        true => output::json(&json!({ "directory": DIRECTORY, "release": RELEASE })),
        false => output::line(format!("{DIRECTORY} has the libraries of release {RELEASE}. Next: cargo test")),
    }
}

/// Fails if replacing the directory could lose something.
fn read_unedited() -> Result<Record, Failure> {
    let refuse = |why: String| {
        Failure::new(format!("{why}; to replace the libraries anyway, move {DIRECTORY} away and repeat the command"))
    };
    let read = || -> io::Result<Record> { Ok(serde_json::from_slice(&fs::read(Path::new(DIRECTORY).join(RECORD))?)?) };
    let record = read().map_err(|error| refuse(format!("cannot read {DIRECTORY}/{RECORD}: {error}")))?;
    let numbers = |release: &str| Vec::from_iter(release.split(['.', '-']).map(|number| number.parse::<u32>().ok()));
    if record.format > FORMAT || numbers(&record.release) > numbers(RELEASE) {
        return Err(refuse(format!("the project has release {:.20}, which is newer than this program", record.release)));
    }
    let edited = edited_files(&record).map_err(|error| refuse(format!("cannot read {DIRECTORY}: {error}")))?;
    if !edited.is_empty() {
        let named = Vec::from_iter(edited.iter().take(MAX_NAMED_FILES));
        return Err(refuse(format!("{DIRECTORY} has edited or added files ({} in all): {named:?}", edited.len())));
    }
    Ok(record)
}

fn edited_files(record: &Record) -> io::Result<BTreeSet<String>> {
    let mut edited = BTreeSet::new();
    let mut pending = vec![String::new()];
    while let Some(prefix) = pending.pop() {
        for entry in fs::read_dir(Path::new(DIRECTORY).join(&prefix))? {
            let entry = entry?;
            let path = format!("{prefix}{}", entry.file_name().to_string_lossy());
            let kind = entry.file_type()?;
            if UNRECORDED.contains(&path.as_str()) || entry.file_name() == ".DS_Store" {
                continue;
            }
            if kind.is_dir() {
                pending.push(format!("{path}/"));
            } else if !kind.is_file() || record.files.get(&path) != Some(&checksum(&fs::read(entry.path())?)) {
                edited.insert(path);
            }
        }
    }
    Ok(edited)
}

/// After a failure, the directory is either unchanged or missing, so the command can be repeated.
fn replace(files: &Files) -> io::Result<()> {
    let directory = Path::new(DIRECTORY);
    let is_current =
        |(path, text): &(String, String)| fs::read(directory.join(path)).is_ok_and(|old| old == text.as_bytes());
    // New dates would make Cargo compile them again.
    if files.iter().all(is_current) {
        return Ok(());
    }
    let parent = directory.with_file_name("");
    fs::create_dir_all(&parent)?;
    let scratch = tempfile::tempdir_in(parent)?;
    write_files(&scratch.path().join("new"), files)?;
    if directory.exists() {
        fs::rename(directory, scratch.path().join("old"))?;
    }
    fs::rename(scratch.path().join("new"), directory)
}

fn checksum(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}
