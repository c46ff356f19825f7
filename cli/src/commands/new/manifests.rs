//! A project's manifests, whose paths must follow a library that has moved.

use std::{
    fs,
    path::{Path, PathBuf},
};

use mesos_sources::LIBRARIES;
use toml_edit::{
    DocumentMut, Item, KeyMut,
    visit_mut::{self, VisitMut},
};

use super::libraries::DIRECTORY;

const MAX_MEMBER_DEPTH: u32 = 4;

pub(super) struct Manifest {
    pub(super) path: PathBuf,
    /// With the directories that the libraries have in this release.
    pub(super) text: String,
    /// Whether the file has other directories.
    pub(super) is_outdated: bool,
}

/// The manifests in the current directory and below it.
pub(super) fn read_all() -> Vec<Manifest> {
    let mut manifests = Vec::new();
    read_below(Path::new("."), MAX_MEMBER_DEPTH, &mut manifests);
    manifests
}

fn read_below(directory: &Path, depth: u32, manifests: &mut Vec<Manifest>) {
    let path = directory.join("Cargo.toml");
    if let Ok(text) = fs::read_to_string(&path) {
        let updated = with_current_paths(&text);
        manifests.push(Manifest { path, is_outdated: updated.is_some(), text: updated.unwrap_or(text) });
    }
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        if depth > 0 && ![".git", "target", "third_party", "vendor"].iter().any(|name| entry.file_name() == *name) {
            read_below(&entry.path(), depth - 1, manifests);
        }
    }
}

/// The directory that the library with this manifest has in this release.
pub(super) fn current_directory(manifest: &Path) -> Option<&'static str> {
    let manifest: DocumentMut = fs::read_to_string(manifest).ok()?.parse().ok()?;
    directory_of(manifest.get("package")?.get("name")?.as_str()?)
}

fn directory_of(package: &str) -> Option<&'static str> {
    LIBRARIES.iter().find(|library| library.name == package).map(|library| library.directory)
}

/// `None` if no path changes. Cargo explains a manifest that does not parse.
fn with_current_paths(text: &str) -> Option<String> {
    let mut manifest: DocumentMut = text.parse().ok()?;
    let mut paths = Paths { has_changed: false };
    paths.visit_document_mut(&mut manifest);
    paths.has_changed.then(|| manifest.to_string())
}

struct Paths {
    has_changed: bool,
}

impl VisitMut for Paths {
    fn visit_table_like_kv_mut(&mut self, key: KeyMut<'_>, item: &mut Item) {
        if let Some(dependency) = item.as_table_like_mut()
            && let Some(directory) = directory_of(dependency.get("package").and_then(Item::as_str).unwrap_or(key.get()))
            && let Some(path) = dependency.get_mut("path").and_then(Item::as_value_mut)
            && let Some((before, old)) = path.as_str().and_then(|path| path.split_once(DIRECTORY))
            && old.trim_matches('/') != directory
        {
            let decor = path.decor().clone();
            *path = format!("{before}{DIRECTORY}/{directory}").into();
            *path.decor_mut() = decor;
            self.has_changed = true;
        }
        visit_mut::visit_table_like_kv_mut(self, key, item);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_follow_their_packages() {
        let manifest = |task: &str, kit: &str| {
            format!(
                "[dependencies]\nmesos-task = {{ path = \"third_party/mesos/{task}\", default-features = false }} # ours\n\
                 own = {{ path = \"frameworks/task\" }}\n\n\
                 [target.'cfg(unix)'.dev-dependencies.kit]\npackage = \"mesos-kit\"\npath = \"../third_party/mesos/{kit}\"\n"
            )
        };
        let current = manifest("sdk/task", "sdk/kit");
        assert_eq!(with_current_paths(&manifest("frameworks/task", "tests/kit/")).as_ref(), Some(&current));
        assert_eq!(with_current_paths(&current), None);
    }
}
