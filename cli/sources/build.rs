//! Writes the tables of `lib.rs`. They depend only on the names and contents of the files.

use std::{
    collections::BTreeMap,
    env,
    error::Error,
    fs,
    path::{Path, PathBuf},
};

use toml_edit::DocumentMut;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// All other libraries are dependencies of these.
const ROOTS: [&str; 2] = ["sdk/keyed", "sdk/kit"];
/// Doc comments include some of the examples.
const PARTS_OF_A_LIBRARY: [&str; 5] = ["README.md", "docs", "examples", "src", "ui"];
const OTHER_FILES: [&str; 18] = [
    ".rustfmt.toml",
    "Cargo.lock",
    "LICENSE",
    "docs/actor-guide.md",
    "docs/keyed-actors.md",
    "docs/keyed-concepts.md",
    "docs/keyed-messages.md",
    "docs/keyed-reference.md",
    "docs/modules.md",
    "docs/typed-tasks.md",
    "docs/writing-a-framework.md",
    "docs/your-actors.md",
    "examples/queue.rs",
    "examples/search",
    "examples/ping",
    "examples/bank",
    "examples/site",
    "tests/simulated/tests/contract/queue.rs",
];
/// In a directory. This leaves out test data, and what editors and file managers leave behind.
const EXTENSIONS: [&str; 8] = ["css", "html", "java", "js", "layout", "md", "rs", "svg"];

fn main() -> Result<()> {
    println!("cargo::rerun-if-changed=build.rs");
    let output = PathBuf::from(env::var_os("OUT_DIR").ok_or("OUT_DIR is not set")?);
    let mut libraries = String::new();
    let mut files = String::new();
    if ROOTS.iter().all(|root| in_repository(root).is_dir()) {
        let workspace: DocumentMut = read("Cargo.toml")?.parse()?;
        libraries = list_libraries(&workspace)?;
        files = list_other_files(workspace)?;
    }
    fs::write(output.join("libraries.rs"), format!("&[{libraries}]"))?;
    Ok(fs::write(output.join("files.rs"), format!("&[{files}]"))?)
}

fn list_libraries(workspace: &DocumentMut) -> Result<String> {
    let mut entries = BTreeMap::new();
    let mut pending = Vec::from(ROOTS);
    while let Some(directory) = pending.pop() {
        if entries.contains_key(directory) {
            continue;
        }
        let path = format!("{directory}/Cargo.toml");
        let mut manifest: DocumentMut = read(&path)?.parse()?;
        // Without our lints, a later compiler has less to warn users of.
        for table in ["dev-dependencies", "example", "lints", "test"] {
            manifest.remove(table);
        }
        let directory_of = |(name, _)| workspace["workspace"]["dependencies"].get::<&str>(name)?.get("path")?.as_str();
        let dependencies =
            Vec::from_iter(manifest["dependencies"].as_table().ok_or("expected a table")?.iter().filter_map(directory_of));
        let name = manifest["package"]["name"].as_str().ok_or("expected a name")?;
        let mut files = entry(&path, &manifest.to_string());
        for part in PARTS_OF_A_LIBRARY {
            files += &list(&format!("{directory}/{part}"), &["tests", "tests.rs"])?;
        }
        entries.insert(
            directory,
            format!(
                "Library {{ name: {name:?}, directory: {directory:?}, dependencies: &{dependencies:?}, files: &[{files}] }},"
            ),
        );
        pending.extend(dependencies);
    }
    Ok(entries.into_values().collect())
}

fn list_other_files(mut manifest: DocumentMut) -> Result<String> {
    manifest.remove("profile");
    let workspace = manifest["workspace"].as_table_mut().ok_or("expected a table")?;
    workspace.retain(|name, _| ["package", "dependencies"].contains(&name));
    workspace.set_implicit(true);
    let mut files = entry("Cargo.toml", &manifest.to_string());
    for path in OTHER_FILES {
        files += &list(path, &[])?;
    }
    Ok(files)
}

/// The entries for a file or a directory, if it exists, without the names that have one of these suffixes.
fn list(path: &str, skipped: &[&str]) -> Result<String> {
    let found = in_repository(path);
    if !found.is_dir() {
        return Ok(if found.exists() { entry(path, &read(path)?) } else { String::new() });
    }
    let mut entries = BTreeMap::new();
    for child in fs::read_dir(found)? {
        let child = child?;
        let name = child.file_name().to_string_lossy().into_owned();
        let is_source = name.rsplit_once('.').is_some_and(|(_, extension)| EXTENSIONS.contains(&extension));
        let is_skipped = name.starts_with('.') || skipped.iter().any(|suffix| name.ends_with(suffix));
        if !is_skipped && (is_source || child.path().is_dir()) {
            entries.insert(name.clone(), list(&format!("{path}/{name}"), skipped)?);
        }
    }
    Ok(entries.into_values().collect())
}

fn entry(path: &str, text: &str) -> String {
    format!("({path:?}, {text:?}),\n")
}

/// Only files are watched, so that editing a test rebuilds nothing. A new file comes with a change to one that names it.
fn read(path: &str) -> Result<String> {
    let path = in_repository(path);
    println!("cargo::rerun-if-changed={}", path.display());
    fs::read_to_string(&path).map_err(|error| format!("cannot read {}: {error}", path.display()).into())
}

fn in_repository(path: &str) -> PathBuf {
    Path::new("../..").join(path)
}
